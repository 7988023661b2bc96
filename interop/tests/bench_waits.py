"""What a person waits for in the fleet, access and the console, on a small installation and on one ten times larger.

Usage: python3 interop/tests/bench_waits.py [--quick] [WORD...]; the binary is MUSTER_BIN. One server with TLS grows from
the small size to the large one. console/browser/waits.mjs simulates its agents and hosts, and drives the browser.
"""

import itertools
import json
import os
import random
import shutil
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

import sampled
from muster import Muster, binary
from supervised import script
from waits import SIZES, Plain, Size, Table, Took, Work
from world import BIN, ROOT, World, check, equal, wait_for

# The small installation. The large one has ten times as much of each.
AGENTS, HOSTS, PROJECTS, CONFIG_BYTES, REVISIONS, CONFIGS, USERS, VIEWS = 200, 5, 10, 5000, 20, 10, 10, 10
RECORDS, PACKAGE_BYTES = 1000, 20_000_000
SIMULATED = "-l fleet=simulated"
AGENT = "0195f0a0-7d0c-7cc0-8000-000000000007"
AT_ONCE = "--batch 100 --yes --wait"

# Commands that read, each with its route. The plain tool is curl on that route.
READS = [
    ("status", "status"),
    ("approve", "holds"),
    ("whoami", "session"),
    ("agents list --limit 100", "agents?limit=100"),
    ("agents list --condition any", "agents?limit=500&condition=any"),
    ("agents list -l team=team-3", "agents?limit=500&selector=team%3Dteam-3"),
    ("agents show edge-7", f"agents/{AGENT}"),
    ("agents timeline edge-7", f"agents/{AGENT}/timeline"),
    ("configs list", "configs"),
    ("configs show edge", "configs/edge"),
    ("configs history edge", "configs/edge/revisions"),
    ("configs render edge-7", f"agents/{AGENT}/config/rendered"),
    ("rollouts list", "assignments"),
    ("rollouts show edge", "assignments/{rollout}"),
    ("usage", "telemetry/usage?limit=20"),
    ("usage --by host", "telemetry/usage?limit=20&by=host"),
    ("usage --loss", "telemetry/loss?limit=20"),
    ("packages list", "packages"),
    ("connections list", "connections"),
    ("views list", "views"),
    ("tokens list", "tokens"),
    ("certificates status", "trust"),
    ("attestation status", "attestation"),
    ("users list", "users"),
    ("api-tokens list", "api-tokens"),
    ("alerts", "alerts"),
    ("alerts history", "alerts/history"),
    ("audit", "audit?limit=100"),
    ("audit --export csv", "audit/export?format=csv"),
    ("cluster status", "cluster"),
]

# Other commands that need no preparation, with any plain tool. {n} is a new number in each round.
COMMANDS = [
    ("--version", "curl --version"),
    ("--help", "curl --help"),
    ("completion bash", ""),
    ("agents list", ""),
    ("labels list", ""),
    ("certificates list", ""),
    ("rollouts agents edge", ""),
    ("configs check -f draft.yaml", "collector validate --config draft.yaml"),
    ("configs check -f draft.yaml --on service.name=real", "collector validate --config draft.yaml"),
    ("configs diff edge -f draft.yaml", "git diff --no-index edge.yaml draft.yaml"),
    ("configs apply new-{n} -f draft.yaml", ""),
    ("configs test -f draft.yaml --collector collector test.yaml", "collector validate --config draft.yaml"),
    ("configs preview real --agent real -f draft.yaml", "collector validate --config draft.yaml"),
    ("configs rollout edge -f draft.yaml --dry-run", ""),
    (f"rollouts preview config-0 {SIMULATED} --priority 9", ""),
    (f"labels apply {SIMULATED} round={{n}} --yes", ""),
    ("agents label edge-7 rack={n} --yes", ""),
    ("agents logs real", ""),
    ("users create new-{n}", ""),
    ("tokens create new-{n}", ""),
    ("api-tokens create new-{n} --role viewer", ""),
    ("views create new-{n} -l team=team-1", ""),
    ("alerts silence --project app-0 --for 1m", ""),
    ("doctor --data-dir muster-data", ""),
]

# Pages of the console, each with a text that only its content has.
PAGES = [
    ("/", "edge-"),
    ("/agents", "edge-10"),
    (f"/agents/{AGENT}", "host-07"),
    ("/configs", "config-1"),
    ("/configs/edge", "Change 1"),
    ("/configs/edge/edit", "receivers"),
    ("/rollouts", "fleet=simulated"),
    ("/rollouts/{rollout}", "edge-"),
    ("/usage", "service-"),
    ("/usage?by=host", "host-"),
    ("/certificates", "No agents are waiting"),
    ("/alerts", "edge-"),
    ("/activity", "admin"),
    ("/settings", "user-1"),
    ("/hosts", "node-1"),
    ("/hosts/node-0", "Debian"),
    ("/services", "app-1"),
    ("/projects/app-0", "nginx"),
    ("/services/app-0/web", "node-"),
    ("/deployments", "app-"),
    ("/domains", "app-1.test"),
    ("/mesh", "node-1"),
]


def configuration(size: int, version: int) -> str:
    """A Collector's configuration of about `size` bytes. Versions differ in one value."""
    names = [f"resource/rule-{number:03}" for number in range(size // 140)]
    rule = "  {}:\n    attributes:\n      - key: attribute.{}\n        value: value-{}\n        action: upsert\n"
    rules = "".join(rule.format(name, number, number or version) for number, name in enumerate(names))
    return (
        f"receivers:\n  otlp:\n    protocols:\n      http:\n        endpoint: 127.0.0.1:4318\nprocessors:\n{rules}"
        "exporters:\n  otlp_http:\n    endpoint: http://127.0.0.1:4319\nservice:\n  pipelines:\n    logs:\n"
        f"      receivers: [otlp]\n      exporters: [otlp_http]\n      processors: [{', '.join(names)}]\n"
    )


class Installation:
    """A server with simulated agents and hosts, and one real Collector under the supervisor."""

    def __init__(self, world: World) -> None:
        self.folder, self.server = world.folder, Muster(world, tls=True)
        self.scale, self.numbers, self.rollout = 0, itertools.count(1), ""
        self.fingerprint = self.server.api("GET", "/api/v1/overview")["ca_fingerprint"]
        self.env = {"PATH": f"{BIN}:{os.environ['PATH']}", "HOME": str(self.folder)}
        self.log_in()
        self.peers = subprocess.Popen(
            ["node", ROOT / "console/browser/waits.mjs", json.dumps(self.server.ready)], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            env={**os.environ, "NODE_EXTRA_CA_CERTS": self.server.ca, "MUSTER_FINGERPRINT": self.fingerprint}, text=True,
        )
        world.later(self.peers.terminate)
        self.tool("minisign -G -W -p key.pub -s key")
        package = {"public_keys": [(self.folder / "key.pub").read_text().split()[-1]]}
        settings = {"server": {"tls": {"ca_file": self.server.ca}}, "capabilities": {"accepts_packages": True}, "agent": {"package": package}}
        real = sampled.start(world, self.server, "real", settings=settings)
        load = sampled.Load(world, real.ports[0], 5000)
        self.cli("agents sample real --yes")
        load.stop()

    def run(self, command: list[str], stdin: str = "") -> None:
        done = subprocess.run(command, cwd=self.folder, env=self.env, input=stdin.encode(), capture_output=True)
        # These exit codes report problems or differences.
        is_report = (command[1], done.returncode) in (("status", 7), ("status", 8), ("diff", 1))
        check(done.returncode == 0 or is_report, f"{command} exited with {done.returncode}: {(done.stdout + done.stderr).decode()[-2000:]}")

    def tool(self, line: str) -> None:
        self.run(line.split())

    def cli(self, line: str, stdin: str = "") -> None:
        self.run([str(binary()), *line.format(n=next(self.numbers)).split()], stdin)

    def log_in(self) -> None:
        self.cli(f"login {self.server.ready['console']} --fingerprint {self.fingerprint} --password-stdin", self.server.first["admin_password"])

    def curl(self, route: str, *flags: str) -> None:
        url = f"{self.server.ready['console']}/api/v1/{route.format(rollout=self.rollout, n=next(self.numbers))}"
        self.run(["curl", "-sSf", "--cacert", self.server.ca, "-H", f"authorization: Bearer {self.server.token}", *flags, url])

    def api(self, method: str, route: str, body: object = None) -> Any:
        return self.server.api(method, f"/api/v1/{route}", body)

    def request(self) -> Callable[..., None]:
        """Sends requests on one open connection, and does not decode the responses."""
        link = self.server.link()
        link.connect()

        def send(route: str, body: object = None) -> None:
            headers = {"authorization": f"Bearer {self.server.token}", "content-type": "application/json"}
            method, data = ("GET", None) if body is None else ("POST", json.dumps(body).encode())
            link.request(method, f"/api/v1/{route.format(rollout=self.rollout)}", data, headers)
            response = link.getresponse()
            text = response.read()
            equal(response.status, 200, f"{route}: {text[:500]!r}")

        return send

    def ask_peers(self, *command: object) -> Any:
        assert self.peers.stdin and self.peers.stdout
        print(json.dumps(command), file=self.peers.stdin, flush=True)
        answer = json.loads(self.peers.stdout.readline())
        check("result" in answer, f"{command}: {answer}")
        return answer["result"]

    def files(self) -> list[dict[str, str]]:
        """A new version of the configuration, which is also written to edge.yaml."""
        body = configuration(CONFIG_BYTES * self.scale, next(self.numbers))
        (self.folder / "edge.yaml").write_text(body)
        return [{"name": "edge.yaml", "body": body}]

    def grow(self, scale: int) -> None:
        before, self.scale = self.scale, scale

        def added(count: int) -> range:
            return range(count * before, count * scale)

        # A rollout gives an unhealthy agent time to recover.
        self.ask_peers("health", True)
        self.ask_peers("agents", AGENTS * scale)
        for number in added(HOSTS):
            self.ask_peers("host", f"node-{number}", self.api("POST", "join-tokens", {"host_name": f"node-{number}"})["token"])
        for number in added(PROJECTS):
            web = {"image": "nginx:1.29", "expose": [80], "x-muster": {"domains": {"name": f"app-{number}.test", "https": False}}}
            self.api("POST", f"projects/app-{number}/deployments", {"files": [{"name": "compose.yaml", "text": json.dumps({"services": {"web": web}})}]})
        for number in added(CONFIGS):
            self.api("POST", "configs", {"name": f"config-{number}" if number != 2 else "edge", "files": self.files()})
        for number in added(REVISIONS):
            self.api("POST", "configs/edge/revisions", {"files": self.files(), "message": f"Change {number}"})
        for number in added(USERS):
            self.api("POST", "users", {"name": f"user-{number}", "role": "viewer"})
            self.api("POST", "tokens", {"label": f"token-{number}"})
            self.api("POST", "api-tokens", {"label": f"token-{number}", "role": "viewer"})
        for number in added(VIEWS):
            self.cli(f"views create view-{number} -l team=team-{number}")
        self.cli(f"configs rollout edge {SIMULATED} {AT_ONCE}")
        self.rollout = self.api("GET", "assignments?config=edge")["items"][0]["id"]
        (self.folder / "draft.yaml").write_text(configuration(CONFIG_BYTES * scale, 0))
        (self.folder / "logs.json").write_text(json.dumps(sampled.logs(0, RECORDS * scale)))
        (self.folder / "test.yaml").write_text(json.dumps({"input": "logs.json", "expect": {"otlp_http": {"records": RECORDS * scale}}}))

    def await_usage(self) -> None:
        """The server stores counts in batches."""
        def hosts() -> int:
            table = self.api("GET", "telemetry/usage?by=host&limit=1&selector=fleet%3Dsimulated")
            return int(len(table["rows"]) + table["omitted"])

        wait_for("the usage of all agents", lambda: hosts() >= AGENTS * self.scale, 180, pause=1)


def time_reads(table: Table, site: Installation, size: Size) -> None:
    site.ask_peers("health", False)
    if any(table.wants(f"usage {flags}", interface) for flags in ("--by host", "--loss") for interface in ("CLI", "API", "console")):
        site.await_usage()
    for line, route in READS:
        table.time(f"`{line}`", "CLI", size, partial(site.cli, line), Plain("curl", partial(site.curl, route)))
        table.time(f"`{line}`", "API", size, partial(site.request(), route))
    draft = [{"name": "edge.yaml", "body": (site.folder / "draft.yaml").read_text()}]
    table.time("`configs check`", "API", size, partial(site.request(), "configs/check", {"files": draft}))
    plan = {"config": "config-0", "selector": "fleet=simulated", "priority": 9}
    table.time("`rollouts preview`", "API", size, partial(site.request(), "assignments/preview", plan))


def time_commands(table: Table, site: Installation, size: Size) -> None:
    def complete(*words: str) -> None:
        site.run(["env", "MUSTER_COMPLETE=bash", f"_CLAP_COMPLETE_INDEX={len(words)}", str(binary()), "--", "muster", *words])

    table.time("Complete a command", "CLI", size, partial(complete, "ag"))
    table.time("Complete an agent's name", "CLI", size, partial(complete, "agents", "show", "edge-1"))
    table.time("`login`", "CLI", size, site.log_in, rounds=3, safety="Hashing the password")
    for line, tool in COMMANDS:
        plain = Plain(" ".join(tool.split()[:2]), partial(site.tool, tool)) if tool else None
        table.time(f"`{line.format(n='N')}`", "CLI", size, partial(site.cli, line), plain)


def time_pages(table: Table, site: Installation, size: Size) -> None:
    def show(how: str, path: str, text: str) -> Took:
        return Took(site.ask_peers(how, path.format(rollout=site.rollout), text))

    table.time("Load `/`", "console", size, partial(show, "load", *PAGES[0]), rounds=3)
    for path, text in PAGES:
        table.time(f"`{path.replace(AGENT, 'UID').format(rollout='ID')}`", "console", size, partial(show, "navigate", path, text), rounds=3)
    site.ask_peers("closeBrowser")


def time_rollouts(table: Table, site: Installation, size: Size) -> None:
    def once(feature: str, line: str, before: Work | None = None, safety: str = "") -> None:
        table.time(feature, "CLI", size, partial(site.cli, line), before=before, rounds=1, safety=safety)

    def roll_out_new() -> None:
        site.files()
        site.cli(roll_out)

    roll_out = f"configs rollout edge -f edge.yaml {AT_ONCE}"
    once("Roll out to all agents in one stage", roll_out, site.files)
    once("Roll back all agents", "rollouts rollback edge --yes --wait", roll_out_new)
    staged = "configs rollout edge -f edge.yaml --stages 10,50 --soak 2s --later-soak 1s --yes --wait"
    once("Roll out in three stages", staged, site.files, safety="Soaks of 4 s in all")
    profile = f"connections set heartbeat --heartbeat {30 + site.scale}s"
    once("Roll out connection settings", f"connections rollout heartbeat {SIMULATED} {AT_ONCE}", partial(site.cli, profile))
    once("Restart a tenth of the agents", "agents restart -l team=team-1 --batch 100 --yes")


def time_files(table: Table, site: Installation, size: Size) -> None:
    def remove(*names: str) -> None:
        for name in names:
            shutil.rmtree(site.folder / name, ignore_errors=True)
            (site.folder / name).unlink(missing_ok=True)

    def new_package() -> None:
        (site.folder / "package").write_bytes(random.randbytes(1000) * (PACKAGE_BYTES * site.scale // 1000))

    def new_build() -> None:
        script(site.folder / "build", f'# {next(site.numbers)}\nexec {BIN / "collector"} "$@"')
        site.tool("minisign -S -s key -m build")
        site.cli("packages upload collector {n} build")

    def new_backup() -> None:
        remove("backup", "restored", "copy.db")
        back_up()

    back_up = partial(site.cli, "backup --data-dir muster-data --to backup")
    copy = Plain("sqlite3 .backup", partial(site.run, ["sqlite3", "muster-data/muster.db", ".backup copy.db"]))
    table.time("`backup`", "CLI", size, back_up, copy, before=partial(remove, "backup", "copy.db"))
    restore = partial(site.cli, "restore backup --data-dir restored --key-file muster-data/master.key")
    table.time("`restore`", "CLI", size, restore, copy, before=new_backup, rounds=3)
    validate = Plain("collector validate", partial(site.tool, "collector validate --config draft.yaml"))
    check_build = partial(site.cli, "packages rollout collector -l service.name=real --dry-run")
    table.time("Check a build for `packages rollout`", "CLI", size, check_build, validate, before=new_build, rounds=3)
    upload = Plain("curl -T", partial(site.curl, "packages/large/versions/{n}", "-T", "package"))
    table.time("`packages upload`", "CLI", size, partial(site.cli, "packages upload large {n} package"), upload, before=new_package, rounds=1)
    if table.wants("`packages upload`", "CLI"):
        # The next backup would hold it.
        site.cli("packages rm large --yes")


def main() -> None:
    table = Table(sys.argv[1:])
    with World("waits") as world:
        site = Installation(world)
        for size, scale in zip(SIZES, (1, 10), strict=True):
            site.grow(scale)
            for cases in (time_rollouts, time_files, time_commands, time_reads, time_pages):
                cases(table, site, size)
    table.print()


if __name__ == "__main__":
    main()
