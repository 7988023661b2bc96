"""The parts of a release's fixtures that users wrote: a project's stored source, and configurations in a Git repository."""

import base64
import functools
import http.server
import os
import pathlib
import subprocess
import threading
from typing import Any

import wire
from plane import Plane
from world import check, equal, wait_for

Json = dict[str, Any]
NOTES = """name: notes
services:
  note:
    image: lab/busybox:1
    command: [sleep, "36000"]
    stop_grace_period: 0s
    env_file: note.env
    environment: {AUTHOR: "${AUTHOR:?}", TOPIC: "${TOPIC:?}", STATE: "${STATE:-draft}"}
    volumes: ["./note.txt:/note.txt:ro"]
    configs: [{source: style, target: /style.txt}]
    secrets: [pin]
configs:
  style: {file: ./style.txt}
secrets:
  pin: {file: ./pin.txt}
"""
NOTES_FILES = {".env": "AUTHOR=ann\n", "note.env": "FORMAT=text\n", "note.txt": "a note\n", "style.txt": "plain\n", "pin.txt": "1234\n"}

# The manifest has every field. Its canary is empty, because a rollout pauses when no agent matches one.
REPOSITORY = {
    "fleet/muster.yaml": """configs:
  gateway:
    files: [gateway/app.conf]
    assignments:
      - selector: service.name=gateway
        priority: 10
        batch_percent: 50
        strategy:
          stages: [10, 50]
          canary: ""
          soak_seconds: 2
          later_soak_seconds: 1
          approval: first
          failure_budget: 2
          on_failure: rollback
          telemetry_gate: false
  values:
    files: [muster-variables.yaml]
    assignments:
      - {selector: service.name=gateway, layer: true}
""",
    "fleet/gateway/app.conf": "${attr:service.name} in ${var:region} samples ${var:sample|number:-10} with ${secret:key-${var:region}}\n",
    "fleet/muster-variables.yaml": "variables:\n  region: eu\nsecrets:\n  key-eu: key-eu-2\n",
}
SECRETS = {"key-eu": "the old key", "key-eu-2": "the new key"}
RENDERED = "gateway in eu samples 10 with the new key\n"
# Loopback in the lab's own network namespace, so the port is always free.
GIT_ADDRESS = ("127.0.0.1", 3000)
GIT_TOKEN = "token-of-the-repository"


def git(repository: pathlib.Path, *argv: str, stdin: bytes = b"", **env: str) -> bytes:
    command = ["git", "-c", "user.name=Dev", "-c", "user.email=dev@example.com", *argv]
    env |= {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
    done = subprocess.run(command, cwd=repository, env=env, input=stdin, capture_output=True, timeout=120)
    check(done.returncode == 0, f"git {argv[0]}: {done.stderr.decode()}")
    return done.stdout


def commit(repository: pathlib.Path, files: dict[str, str]) -> str:
    for name, text in files.items():
        (repository / name).parent.mkdir(parents=True, exist_ok=True)
        (repository / name).write_text(text)
    git(repository, "add", "--all")
    git(repository, "commit", "--message", f"Change {', '.join(files)}")
    return git(repository, "rev-parse", "HEAD").decode().strip()


class GitHandler(http.server.BaseHTTPRequestHandler):
    """`git http-backend` behind a token."""

    def __init__(self, repository: pathlib.Path, *arguments: Any) -> None:
        self.repository = repository
        super().__init__(*arguments)

    def do_GET(self) -> None:
        if self.headers["authorization"] != "Basic " + base64.b64encode(f"git:{GIT_TOKEN}".encode()).decode():
            self.send_error(401)
            return
        path, _, query = self.path.partition("?")
        response = git(
            self.repository, "http-backend", stdin=self.rfile.read(int(self.headers.get("content-length", 0))),
            GIT_PROJECT_ROOT=str(self.repository), GIT_HTTP_EXPORT_ALL="1", REQUEST_METHOD=self.command, PATH_INFO=path,
            QUERY_STRING=query, CONTENT_TYPE=self.headers.get("content-type", ""),
        )
        self.wfile.write(b"HTTP/1.0 200 OK\r\n" + response)

    do_POST = do_GET

    def log_message(self, format: str, *arguments: Any) -> None:
        pass


def serve_repository(plane: Plane) -> pathlib.Path:
    repository: pathlib.Path = plane.world.folder / "repository"
    handler = functools.partial(GitHandler, repository)
    server = wire.inside(plane.lab.wire.path, lambda: http.server.ThreadingHTTPServer(GIT_ADDRESS, handler))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    plane.world.later(server.server_close)
    plane.world.later(server.shutdown)
    return repository


def add_source(plane: Plane) -> str:
    """Sets the secrets that the repository refers to, and follows it. Returns the secret of the push hook."""
    for name, value in SECRETS.items():
        plane.must("configs", "secrets", "set", name, text=value)
    settings = {"url": "http://{}:{}/.git".format(*GIT_ADDRESS), "path": "fleet", "kind": "configs", "poll_seconds": 0}
    return str(plane.api("PUT", "/api/v1/sources/fleet", {"settings": settings, "token": GIT_TOKEN})["secret"])


def until_synced(plane: Plane, head: str) -> None:
    def probe() -> bool:
        source = plane.api("GET", "/api/v1/sources/fleet")
        equal((source["commit"], source["state"], source["reasons"], source["warnings"]), (head, "synced", [], []), "the source")
        return True

    wait_for("the Git source", probe, 120, pause=0.2)


def assignments(plane: Plane) -> dict[str, Json]:
    """The settings that `muster.yaml` controls, by configuration and with the strategy's fields inline."""
    fields = ("selector", "layer", "priority", "batch_percent")
    found = [it for it in plane.api("GET", "/api/v1/assignments")["items"] if it["selector"] == "service.name=gateway"]
    return {it["config"]: {field: it.get(field) for field in fields} | it["strategy"] for it in found}


def record(plane: Plane) -> Json:
    """Leaves a stopped project whose files only the server has, and the directory `repository`. Returns what the tests expect."""
    plane.must("projects", "variables", "notes", "--set", "TOPIC=releases")
    plane.deployed("notes", NOTES, NOTES_FILES)
    plane.must("services", "stop", "notes/note", "--yes")

    repository = plane.world.folder / "repository"
    repository.mkdir()
    git(repository, "init", "--initial-branch=main", "--template=")
    head = commit(repository, REPOSITORY)
    serve_repository(plane)
    hook_secret = add_source(plane)
    until_synced(plane, head)
    return {"commit": head, "hook_secret": hook_secret, "assignments": assignments(plane)}
