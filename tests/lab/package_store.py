"""Package registries on the lab's wire, which has no way out. The ordinary clients fill a directory on this machine, and
builds download from it. The store is static: what nobody added is a 404."""

import base64
import functools
import hashlib
import http.server
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import threading
from typing import Any

import wire
from labs import Lab
from world import World, check

PORTS = {"npm": 4870, "pypi": 4871, "debian": 4872, "go": 4873, "maven": 4874, "cargo": 4875}
# The directories that have a registry's layout.
SERVED = {"go": "go/cache/download"}


def url(registry: str) -> str:
    return f"http://{wire.CLIENT}:{PORTS[registry]}/"


def _run(*argv: str | pathlib.Path, cwd: pathlib.Path, **env: str) -> str:
    done = subprocess.run(argv, cwd=cwd, env=os.environ | env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=1800, check=False)
    check(done.returncode == 0, f"{argv[:6]} ended with {done.returncode}: {(done.stdout + done.stderr)[-2000:]}")
    return done.stdout


def _named_after(command: str, dockerfile: str) -> list[str]:
    """The packages that follow a command's options in the Dockerfile, in either form of RUN."""
    text = re.sub(r"""", "|['"\\]""", " ", dockerfile)
    calls = re.findall(rf"\b{command} ([^&;|\n]*)", text)
    words = [word for call in calls for word in re.sub(r"(-r|-c|--requirement|--python|--prefix) +\S+", "", call).split()]
    return sorted({word for word in words if re.match(r"[\w@]", word)})


class Handler(http.server.SimpleHTTPRequestHandler):
    """A directory's page is its index.json, as npm expects, or else its listing, which is a Python index."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def __init__(self, requests: list[str], *arguments: Any, directory: pathlib.Path) -> None:
        self.requests = requests
        super().__init__(*arguments, directory=str(directory))

    def translate_path(self, path: str) -> str:
        found = super().translate_path(path)
        index = pathlib.Path(found, "index.json")
        return str(index) if index.exists() else found

    def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
        self.requests.append(f"{int(code)} {self.path}")

    def log_message(self, format: str, *arguments: Any) -> None:
        pass


class Server(http.server.ThreadingHTTPServer):
    # Package managers open many connections at once.
    request_queue_size = 256

    def handle_error(self, request: Any, client_address: Any) -> None:
        # uv hangs up once it has read a wheel's metadata.
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(request, client_address)


class Store:
    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder
        # The status and the path of each.
        self.requests: list[str] = []
        for registry in PORTS:
            (folder / registry).mkdir(parents=True, exist_ok=True)

    def serve(self, world: World, lab: Lab) -> None:
        for registry, port in PORTS.items():
            handler = functools.partial(Handler, self.requests, directory=self.folder / SERVED.get(registry, registry))
            server = wire.inside(lab.wire.path, functools.partial(Server, (wire.CLIENT, port), handler))
            threading.Thread(target=server.serve_forever, args=(0.1,), daemon=True).start()
            world.later(server.server_close)
            world.later(server.shutdown)

    def add_tools(self, dockerfile: str, python: pathlib.Path | None) -> None:
        """Adds the packages that a Dockerfile installs by name. `python` is its runtime, if it has one."""
        # Not those of a fallback inside a longer script, which most builds never need.
        if packages := _named_after("RUN apt-get update && apt-get install", dockerfile):
            self.add_debian(*packages)
        if packages := _named_after("npm install (?:-g|--global)", dockerfile):
            with tempfile.TemporaryDirectory() as empty:
                self.add_npm(pathlib.Path(empty), "install", "--prefix", empty, *packages)
        if python and (packages := _named_after("pip install", dockerfile)):
            self.add_pip(python, self.folder, *packages)

    def add_npm(self, directory: pathlib.Path, *command: str) -> None:
        """Adds all that this npm command downloads. It runs no package's script."""
        cache = self.folder / "npm-cache"
        _run("npm", *command, "--cache", cache, "--ignore-scripts", "--no-audit", "--no-fund", "--no-update-notifier", cwd=directory)
        for blob in cache.glob("_cacache/content-v2/*/*/*/*"):
            with blob.open("rb") as file:
                is_tarball = file.read(2) == b"\x1f\x8b"
            # A second link shows that it is published.
            if is_tarball and blob.stat().st_nlink == 1:
                self._publish_npm(blob)

    def _publish_npm(self, tarball: pathlib.Path) -> None:
        with tarfile.open(tarball) as tar:
            manifest = tar.extractfile(next(it for it in tar if re.fullmatch(r"(\./)?[^/]+/package\.json", it.name)))
            assert manifest is not None
            package = json.load(manifest)
        name, version = package["name"], package["version"].removeprefix("v")
        path = f"{name}/-/{name.rpartition('/')[2]}-{version}.tgz"
        file = self.folder / "npm" / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.unlink(missing_ok=True)
        file.hardlink_to(tarball)

        content = tarball.read_bytes()
        integrity = "sha512-" + base64.b64encode(hashlib.sha512(content).digest()).decode()
        package["dist"] = {"tarball": url("npm") + path, "integrity": integrity, "shasum": hashlib.sha1(content).hexdigest()}
        index = self.folder / "npm" / name / "index.json"
        versions = {**(json.loads(index.read_text())["versions"] if index.exists() else {}), version: package}
        latest = max(versions, key=lambda it: ("-" not in it, [int(number) for number in re.findall(r"\d+", it)]))
        # pnpm refuses a version that may be only hours old.
        times = dict.fromkeys(versions, "2020-01-01T00:00:00Z")
        index.write_text(json.dumps({"name": name, "dist-tags": {"latest": latest}, "versions": versions, "time": times}))

    def add_pip(self, runtime: pathlib.Path, directory: pathlib.Path, *arguments: str) -> None:
        """Adds what `pip install ARGUMENTS` needs on this runtime's Python."""
        with tempfile.TemporaryDirectory(dir=self.folder) as downloads:
            _run(runtime / "bin/python", "-m", "pip", "download", "--quiet", "--dest", downloads, *arguments, cwd=directory)
            for file in pathlib.Path(downloads).iterdir():
                name = file.name.partition("-")[0] if file.suffix == ".whl" else file.name.rpartition("-")[0]
                project = self.folder / "pypi" / re.sub(r"[-_.]+", "-", name).lower()
                project.mkdir(exist_ok=True)
                file.replace(project / file.name)

    def add_debian(self, *packages: str) -> None:
        """Adds these packages and all that they depend on."""
        folder = self.folder / "debian"
        options = ["-oDir::State::status=/dev/null", f"-oDir::Cache::archives={folder}", "-oAPT::Sandbox::User=root"]
        _run("apt-get", "install", "--yes", "--download-only", "--no-install-recommends", *options, *packages, cwd=folder)
        (folder / "Packages").write_text(_run("dpkg-scanpackages", ".", cwd=folder))

    def add_go(self, runtime: pathlib.Path, directory: pathlib.Path) -> None:
        env = {"GOMODCACHE": str(self.folder / "go"), "GOROOT": str(runtime / "go"), "GOTOOLCHAIN": "local"}
        _run(runtime / "go/bin/go", "mod", "download", "-modcacherw", cwd=directory, **env)

    def add_maven(self, runtime: pathlib.Path, directory: pathlib.Path, *goals: str) -> None:
        """Builds the project, because plugins download more while they run."""
        repository = f"-Dmaven.repo.local={self.folder / 'maven'}"
        _run(runtime / "bin/mvn", "--batch-mode", "--quiet", repository, *goals, cwd=directory)
        # A range of versions is resolved from this file, which a local repository names after its origin.
        for listing in list(self.folder.glob("maven/**/maven-metadata-*.xml")):
            shutil.copy(listing, listing.with_name("maven-metadata.xml"))

    def add_cargo(self, directory: pathlib.Path) -> None:
        home, folder = self.folder / "cargo-home", self.folder / "cargo"
        _run("cargo", "fetch", cwd=directory, CARGO_HOME=str(home))
        (folder / "config.json").write_text(json.dumps({"dl": url("cargo") + "crates/{crate}-{version}.crate"}))
        for crates in home.glob("registry/cache/*"):
            shutil.copytree(crates, folder / "crates", dirs_exist_ok=True)
        for cache in home.glob("registry/index/*/.cache"):
            for entry in filter(pathlib.Path.is_file, cache.rglob("*")):
                # Cargo keeps the index's lines, with NUL bytes between them.
                lines = [it for it in entry.read_bytes().split(b"\0") if it.startswith(b"{")]
                page = folder / entry.relative_to(cache)
                page.parent.mkdir(parents=True, exist_ok=True)
                page.write_bytes(b"\n".join(lines))
