"""What a person waits for with apps, through the CLI and the API, beside the plain tools. Run by `tests/lab/bench app_waits [WORD...]`.

Each group runs on a small input, and later on one ten times larger. Times are those of whole commands, and each API request
opens a TLS connection. The server keeps what the groups leave, which is the input of the last group."""

import dataclasses
import functools
import itertools
import json
import os
import pathlib
import shutil
import subprocess
import sys
from collections.abc import Callable
from typing import Any

import database_images
import databases
import wire
from bench_backup import FILL, anonymous_mib, measure
from databases import POSTGRES, Client
from gitea import Gitea
from grounds import OneHost
from waits import ROUNDS, SIZES, Plain, Size, Table, Work
from world import World, check

Json = dict[str, Any]
PATIENCE = 900
MONITOR = "1 s of uptime"
COUNTER = itertools.count(1)
# As process 1, httpd would ignore SIGTERM, and both sides would wait for the grace period.
WEB: Json = {
    "image": "lab/web:v1",
    "command": ["sh", "-c", "trap 'exit 0' TERM; httpd -f -p 80 -h /www & wait"],
    # Frequent health checks of twenty containers would keep the engine busy during every case.
    "deploy": {"update_config": {"monitor": "1s"}},
}


@dataclasses.dataclass(frozen=True)
class Case:
    feature: str
    work: Work
    plain: Plain | None = None
    interface: str = "CLI"
    before: Work | None = None
    safety: str = ""
    # Runs exactly once, even if it is not selected: later cases depend on it, or it cannot be repeated.
    once: bool = False


# A bare function prepares the cases after it.
Steps = list[Case | Work]


class Bench:
    """One group's project and directory at one size. Its methods return work to do later."""

    def __init__(self, ground: OneHost, name: str, scale: int, notes: list[str]) -> None:
        self.ground, self.plane, self.name, self.scale, self.notes = ground, ground.plane, name, scale, notes
        self.folder = ground.world.folder / name
        self.folder.mkdir()
        docker = {"DOCKER_HOST": f"unix://{ground.host.socket}", "DOCKER_BUILDKIT": "0"}
        self.env = {**os.environ, **self.plane.environment(), **docker, "GIT_SSL_CAINFO": str(ground.world.folder / "gitea/cert.pem")}

    def run(self, *argv: object) -> str:
        done = subprocess.run(
            self.ground.lab.client(*argv), cwd=self.folder, env=self.env, stdin=subprocess.DEVNULL, capture_output=True, text=True,
            timeout=PATIENCE, check=False,
        )
        check(done.returncode == 0, f"{argv} exited with {done.returncode}: {done.stderr[-2000:]}{done.stdout[-2000:]}")
        return done.stdout.strip()

    def muster(self, line: str) -> Work:
        return lambda: self.run(self.plane.program, *line.format(name=self.name, round=next(COUNTER)).split())

    def shell(self, script: str) -> Work:
        return lambda: self.run("bash", "-eo", "pipefail", "-c", script)

    def compose(self, line: str) -> Plain:
        return Plain(f"compose {line}", lambda: self.run("docker-compose", "-p", f"plain-{self.name}", *line.split()))

    def api(self, path: str, body: Json | None = None) -> Work:
        return lambda: self.plane.api("GET" if body is None else "POST", "/api/v1" + path.format(name=self.name), body)

    def read(self, line: str, path: str, plain: Plain | None = None) -> Steps:
        """A command, and the request that gives the same answer."""
        feature = line.removesuffix(" {name}")
        return [Case(feature, self.muster(line), plain), Case(feature, self.api(path), interface="API")]

    def write(self, name: str, text: str) -> Work:
        return lambda: (self.folder / name).write_text(text.replace("ROUND", str(next(COUNTER))))

    def project(self, services: Json, **more: Json) -> Work:
        return self.write("compose.yaml", json.dumps({"services": services, **more}))

    def container(self, service: str) -> str:
        return str(self.ground.one(self.name, service)["Id"])


def fill(folder: pathlib.Path, files: int, size: int) -> None:
    """Writes incompressible files, a hundred to a directory."""
    for number in range(files):
        file = folder / f"d{number // 100}" / f"f{number}"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(os.urandom(size))


def plan(b: Bench) -> Steps:
    """20 and 200 services"""
    services = {
        f"s{n}": {**WEB, "ports": [f"{20000 + n}:80"], "environment": {f"V{v}": "${VALUE:-x}" for v in range(10)}, "depends_on": [f"s{n // 2}"] if n else []}
        for n in range(20 * b.scale)
    }
    request = {"files": [{"name": "compose.yaml", "text": json.dumps({"services": services})}]}
    return [
        b.project(services),
        Case("first deployment", b.muster("deploy --dry-run"), b.compose("config")),
        Case("first deployment", b.api("/projects/{name}/plan", request), interface="API"),
    ]


def project(b: Bench) -> Steps:
    """1 and 10 services"""

    def release(image: str) -> Work:
        return b.project({f"s{n}": {**WEB, "image": image, "environment": {"LEVEL": "${LEVEL:-info}"}} for n in range(b.scale)})

    deploy, up = b.muster("deploy --yes"), b.compose("up --wait")
    variables = "".join(f"NAME_{n}=ROUND\n" for n in range(100 * b.scale))
    return [
        release("lab/web:v1"),
        Case("first deploy", deploy, up, safety=MONITOR, once=True),
        Case("deploy, unchanged", deploy, b.compose("up --detach")),
        Case("diff", b.muster("diff"), b.compose("config")),
        *b.read("ps {name}", "/services?project={name}", b.compose("ps")),
        *b.read("status", "/status"),
        *b.read("projects show {name}", "/projects/{name}"),
        *b.read("hosts list", "/hosts"),
        Case("exec", b.muster("exec {name}/s0 -- true"), b.compose("exec -T s0 true")),
        Case("jobs run", b.muster("jobs run {name}/s0 -- true"), b.compose("run --rm -T s0 true")),
        *b.read("jobs history {name}", "/tasks?project={name}"),
        Case("logs --tail", b.muster("logs {name} --tail 10"), b.compose("logs --tail 10")),
        Case("env set, 100 and 1,000", b.muster("env set {name} -f many.env --no-deploy"), before=b.write("many.env", variables)),
        *b.read("env list {name}", "/projects/{name}/variables"),
        Case("secrets set", b.muster("secrets set {name}/key{round} --from-file compose.yaml")),
        *b.read("secrets list {name}", "/projects/{name}/secrets"),
        Case("domains add", b.muster("domains add d{round}.{name}.test {name}/s0 --port 80 --no-https")),
        *b.read("domains list {name}", "/domains"),
        Case("projects export", b.muster("projects export {name}")),
        release("lab/web:v2"),
        Case("deploy, all changed", deploy, up, safety=f"{MONITOR}, drains", once=True),
        release("lab/web:v1"),
        Case("rollback", b.muster("rollback {name} --yes"), up, safety=f"{MONITOR}, drains", once=True),
        Case("restart", b.muster("restart {name} --yes"), b.compose("up --wait --force-recreate"), safety=f"{MONITOR}, drains"),
        Case("env set and deploy", b.muster("env set {name} LEVEL={round} --yes"), safety=f"{MONITOR}, drains"),
        Case("stop", b.muster("services stop {name} --yes"), b.compose("stop"), safety="drains", once=True),
        Case("start", b.muster("services start {name} --yes"), up, safety=MONITOR, once=True),
        Case("scale up", b.muster(f"scale {{name}}/s0={1 + b.scale} --yes"), b.compose(f"up --wait --scale s0={1 + b.scale}"), safety=MONITOR, once=True),
        *b.read("deployments list", "/deployments"),
        Case("projects rm", b.muster("projects rm {name} --yes"), b.compose("down"), safety="drains", once=True),
    ]


def repository(b: Bench) -> Steps:
    """2,000 and 20,000 files of 2 KiB"""
    package = json.dumps({"name": "app", "scripts": {"start": "node index.js"}, "dependencies": {"express": "^4"}})
    change = b.write("index.js", "// ROUND")
    deploy, build = b.muster("deploy --yes"), b.compose("up --build --wait")
    return [
        lambda: fill(b.folder / "src", 2000 * b.scale, 2048),
        b.write("package.json", package),
        change,
        Case("init", b.muster("init"), before=b.shell("rm -f Dockerfile compose.yaml .dockerignore")),
        b.write("Dockerfile", "FROM lab/web:v1\nCOPY src /app/src\nCOPY index.js /app/\n"),
        b.project({"web": {"build": ".", "command": WEB["command"], "deploy": WEB["deploy"]}}),
        Case("first build and deploy", deploy, build, safety=MONITOR, once=True),
        Case("deploy, unchanged", deploy, b.compose("up --build --detach")),
        Case("diff", b.muster("diff"), Plain("tar", b.shell("tar c . | sha256sum"))),
        Case("deploy, one file changed", deploy, build, before=change, safety=MONITOR),
        *b.read("images list", "/images"),
        Case("images prune", b.muster("images prune --yes")),
        b.compose("down").work,
        b.muster("projects rm {name} --yes"),
    ]


@functools.cache
def forge(ground: OneHost) -> Gitea:
    return Gitea(ground)


def git(b: Bench) -> Steps:
    """15 and 150 MiB of mounted files"""
    compose = json.dumps({"services": {"web": {**WEB, "volumes": ["./assets:/assets:ro"]}}})
    sync = b.muster("sources sync {name}")

    def publish() -> None:
        gitea = forge(b.ground)
        shutil.rmtree(gitea.clone)
        b.run("git", "init", "-q", gitea.clone)
        # Searching random files for deltas would make the push take minutes.
        b.run("git", "-C", gitea.clone, "config", "pack.window", 0)
        fill(gitea.clone / "assets", 60 * b.scale, 1 << 18)
        gitea.push({"compose.yaml": compose}, b.name)
        (b.folder / "token").write_text(gitea.token)

    def first_sync() -> None:
        gitea, server = forge(b.ground), [b.plane.child.pid]
        add = b.muster(f"sources set {{name}} {gitea.url} --branch {{name}} --poll off --git-ca {gitea.ca} --git-token-file token")
        idle = anonymous_mib(server)
        _, peak = measure(server, lambda: (add(), sync()))
        b.notes.append(f"The first sync of {15 * b.scale} MiB takes the server from {idle:.0f} MiB to a peak of {peak:.0f} MiB.")

    def clone() -> None:
        gitea = forge(b.ground)
        b.run("git", "clone", "-q", "--depth=1", "--branch", b.name, gitea.url.replace("//", f"//git:{gitea.token}@"), "clone")

    def commit() -> None:
        forge(b.ground).push({"README.md": str(next(COUNTER))}, b.name)

    pull = Plain("git pull", lambda: b.run("git", "-C", "clone", "pull", "-q"))
    return [
        publish,
        Case("first sync and deploy", first_sync, Plain("git clone", clone), safety=MONITOR, once=True),
        Case("sources sync, nothing new", sync, pull),
        Case("sources sync, one line", sync, pull, before=commit),
        *b.read("sources list", "/sources"),
        b.muster("sources rm {name} --yes"),
        b.muster("projects rm {name} --yes"),
    ]


def volume(b: Bench) -> Steps:
    """1,000 and 10,000 files of 10 KiB"""

    def tar(script: str) -> Plain:
        return Plain("tar", lambda: b.shell(script.replace("APP", f"docker exec -i {b.container('web')}"))())

    return [
        b.project({"web": {**WEB, "volumes": ["data:/data"]}}, volumes={"data": {}}),
        b.muster("deploy --yes"),
        lambda: fill(b.folder / "seed", 1000 * b.scale, 10240),
        tar("tar c -C seed . | APP tar x -C /data").work,
        Case("backups create", b.muster("backups create {name}/data --mode live"), tar("APP tar c -C /data . | zstd -qo data.tar.zst"), once=True),
        Case("backups create, unchanged", b.muster("backups create {name}/data --mode live")),
        *b.read("backups list {name}", "/backups?project={name}"),
        *b.read("volumes list {name}", "/volumes?project={name}"),
        Case("backups timeline", b.muster("backups timeline {name}")),
        Case("backups files", b.muster("backups files {name}/data --recursive"), tar("tar tvf data.tar.zst")),
        Case("backups download", b.muster("backups download {name}/data --to download --force"), tar("APP tar c -C /data . >copy.tar")),
        Case("backups download, one file", b.muster("backups download {name}/data d0/f1 --to f1 --force"), tar("tar xf data.tar.zst ./d0/f1")),
        Case("backups restore-file", b.muster("backups restore-file {name}/data d0/f1 --yes"), tar("tar c -C seed d0/f1 | APP tar x -C /data")),
        Case("backups restore", b.muster("backups restore {name}/data --yes"), tar("zstd -dc data.tar.zst | APP tar x -C /tmp"), safety=MONITOR, once=True),
        Case("backups undo", b.muster("backups undo {name} --yes"), safety=MONITOR, once=True),
        Case("projects rm --volumes", b.muster("projects rm {name} --volumes --yes"), once=True),
        *b.read("trash list", "/trash"),
        Case("trash restore", b.muster("trash restore {name} --yes"), safety=MONITOR, once=True),
        b.muster("projects rm {name} --yes"),
    ]


def database(b: Bench) -> Steps:
    """PostgreSQL with 40,000 and 400,000 rows"""
    client = Client(b.ground.host, b.name, "db", POSTGRES)

    def tool(name: str, script: str) -> Plain:
        return Plain(name, lambda: b.shell(script.replace("DB", f"docker exec -i -e PGUSER=shop {b.container('db')}"))())

    load = tool("psql", "DB psql -qc 'DROP DATABASE IF EXISTS copy' -c 'CREATE DATABASE copy'; zstd -dc dump.zst | DB psql -q -v ON_ERROR_STOP=1 copy")
    drop_copy = tool("psql", "DB psql -qc 'DROP DATABASE IF EXISTS copy'").work
    checked = "starts and checks a new server"
    return [
        lambda: database_images.load(b.ground.lab, POSTGRES.image),
        lambda: b.plane.deployed(b.name, *databases.project({"db": POSTGRES}, backup=False)),
        lambda: client.when_up("prepare"),
        tool("psql", f"DB psql -c '{FILL.format(40_000 * b.scale)}' -c VACUUM").work,
        Case("backups create", b.muster("backups create {name}/db"), tool("pg_dump", "DB pg_dump | zstd -qo dump.zst"), once=True),
        Case("backups download", b.muster("backups download {name}/db --to download --force"), tool("pg_dump", "DB pg_dump >dump.sql")),
        Case("backups test", b.muster("backups test {name}/db"), load, safety=checked),
        Case("backups restore", b.muster("backups restore {name}/db --yes"), load, before=drop_copy, safety=checked),
        Case("backups import", b.muster("backups import {name}/db dump.zst --yes"), load, before=drop_copy, safety=f"a backup; {checked}"),
        Case("projects rm --purge", b.muster("projects rm {name} --volumes --purge --yes"), once=True),
    ]


def server(b: Bench) -> Steps:
    """What the groups above left, and 500 and 5,000 more audit entries"""
    data = b.plane.data

    def audited() -> None:
        # Four digits are valid base64.
        for number in range(500 * b.scale):
            b.plane.api("PUT", f"/api/v1/projects/{b.name}/secrets/key", {"content": f"{number:04}"})

    # The server writes to its database meanwhile, for which tar exits with 1.
    pack = Plain("tar", b.shell(f"tar c -C {data} . | zstd -qfo plain.tar.zst || [ $? = 1 ]"))
    unpack = Plain("tar", b.shell("mkdir unpacked; tar xf plain.tar.zst -C unpacked"))
    return [
        audited,
        *b.read("audit", "/audit"),
        Case("audit --export", b.muster("audit --export ndjson")),
        *b.read("alerts list", "/alerts"),
        Case("doctor", b.muster(f"doctor --data-dir {data} --listen {b.plane.listen[1]} --opamp-listen {b.plane.listen[0]}")),
        Case("backup", b.muster(f"backup --data-dir {data} --to backup"), pack, once=True),
        Case("restore", b.muster(f"restore backup --data-dir restored --key-file {data}/master.key"), unpack, once=True),
    ]


GROUPS: list[Callable[[Bench], Steps]] = [plan, project, repository, git, volume, database, server]


def run(table: Table, group: str, size: Size, steps: Steps) -> None:
    def selected(case: Case) -> bool:
        return table.wants(f"{group}: {case.feature}", case.interface)

    if not any(isinstance(step, Case) and selected(step) for step in steps):
        return
    for step in steps:
        if not isinstance(step, Case):
            step()
        elif selected(step):
            rounds = 1 if step.once else ROUNDS
            table.time(f"{group}: {step.feature}", step.interface, size, step.work, step.plain, before=step.before, rounds=rounds, safety=step.safety)
        elif step.once:
            step.work()
            if step.plain:
                step.plain.work()


def main() -> None:
    if missing := [name for name in ("docker-compose", "gitea", "zstd") if not shutil.which(name)]:
        print(f"skipped: waits: {', '.join(missing)} not installed; run tools/bootstrap lab")
        return
    table = Table(sys.argv[2:])
    notes = [f"{group.__name__}: {group.__doc__}." for group in GROUPS]
    with World("bench") as world:
        # A failure must not lose the rows before it.
        world.later(table.print)
        ground = OneHost(world, os.environ["LAB_ENGINE"])
        for part in ("disk", "data"):
            wire.run("mount", "-o", "remount,size=8g", str(ground.host.folder / part))
        for size, scale in zip(SIZES, (1, 10), strict=True):
            for group in GROUPS:
                bench = Bench(ground, f"{group.__name__}-{size}", scale, notes)
                run(table, group.__name__, size, group(bench))
                shutil.rmtree(bench.folder)
    print("", *(f"- {note}" for note in notes), sep="\n")


if __name__ == "__main__":
    main()
