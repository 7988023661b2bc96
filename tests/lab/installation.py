"""An installation in ordinary use, with default settings: two hosts, a shop with PostgreSQL and scheduled backups, Collectors, a Git
source, and clients that never pause. `tests/lab/trial` keeps it at work or upgrades it."""

import json
import pathlib
import threading
import time

import database_images
import databases
import released_sources
import wire
from cluster import Cluster, Json
from delivering import Group
from plane import join
from witness import Poller
from world import World, check, equal, wait_for

INSTALLED = "/usr/local/bin/muster"
PORT, DOMAIN = 8080, "shop.test"
REQUEST_PAUSE = 0.25
# As process 1, httpd would ignore SIGTERM.
SERVE = ["sh", "-c", "trap 'exit 0' TERM; httpd -f -p 80 -h /www & wait"]


def say(text: str) -> None:
    # One write, because threads call it.
    print(f"{time.strftime('%T')} {text}\n", end="", flush=True)


def web(version: str, options: Json, **more: object) -> Json:
    health = {"test": ["CMD", "wget", "-qO/dev/null", "http://127.0.0.1/healthz"], "interval": "10s"}
    return {"image": f"lab/web:{version}", "command": SERVE, "healthcheck": health, "x-muster": options, **more}


class Installation(Cluster):
    """`shop` spans both hosts and has a domain. `page` is on h1 alone and has a port."""

    postgres = databases.POSTGRES

    def __init__(self, world: World, program: pathlib.Path, collectors: int) -> None:
        super().__init__(world, 2, joined=False)
        self.replace_plane(program)
        for host in self.hosts:
            host.run("cp", program, INSTALLED)
            join(self.plane, host)
        self.until_meshed()
        database_images.load(self.lab, databases.POSTGRES.image)
        self.releases = self.rows = self.commits = 0
        self.deploy()
        self.database = databases.Client(self.host_of("shop", "db"), "shop", "db", databases.POSTGRES)
        self.database.when_up("prepare")
        self.write_row()
        self.plane.must("backups", "schedule", "shop/db", "*/2 * * * *", "--mode", "dump", "--keep-last", "3")
        self.fleet = self.start_collectors("edge", collectors)
        self.follow_repository()
        self.start_clients()

    def items(self, path: str) -> list[Json]:
        return list(self.plane.api("GET", f"/api/v1/{path}")["items"])

    def deploy(self) -> None:
        """Deploys the next release of both projects, and checks that it answers."""
        self.releases += 1
        version, environment = f"v{2 - self.releases % 2}", {"RELEASE": str(self.releases)}
        client = {"image": "lab/busybox:1", "command": ["sleep", "inf"], "x-muster": {"placement": {"host": "h1"}}}
        front = web(version, {"domains": {"name": DOMAIN, "port": 80, "https": False}}, deploy={"mode": "global"}, environment=environment)
        self.plane.deployed("shop", *databases.project({"db": self.postgres}, web=front, client=client))
        page = web(version, {"placement": {"host": "h1"}}, ports=[f"{PORT}:80"], environment=environment)
        self.plane.deployed("page", json.dumps({"services": {"web": page, "client": client}}))
        for project in ("shop", "page"):
            equal(self.inside(project, "client", "wget", "-qO-", "http://web").strip(), version, f"the page of {project}")

    def write_row(self) -> None:
        self.rows += 1
        self.database.run(f"write {self.rows}")

    def start_collectors(self, name: str, count: int) -> Group:
        def start() -> Group:
            group = Group(self.world, self.plane, name)
            group.program = self.plane.program
            group.start(count, {"server": {"tls": {"ca_file": self.plane.ca}}}, records=10)
            return group

        group: Group = wire.inside(self.lab.wire.path, start)
        return group

    def roll_out(self) -> None:
        """Starts to roll out a harmless revision."""
        wire.inside(self.lab.wire.path, lambda: self.fleet.roll_out(self.fleet.harmless()))

    def follow_repository(self) -> None:
        self.repository = released_sources.serve_repository(self.plane)
        self.repository.mkdir()
        released_sources.git(self.repository, "init", "--initial-branch=main", "--template=")
        head = released_sources.commit(self.repository, released_sources.REPOSITORY)
        released_sources.add_source(self.plane)
        released_sources.until_synced(self.plane, head)

    def push(self) -> None:
        self.commits += 1
        head = released_sources.commit(self.repository, {"fleet/gateway/app.conf": f"commit {self.commits}\n"})
        self.plane.must("sources", "sync", "fleet")
        released_sources.until_synced(self.plane, head)

    def start_clients(self) -> None:
        self.pollers = {"the published port": Poller(self.world, self.lab.wire.path, self.hosts[0].ip, PORT, pause=REQUEST_PAUSE)}
        for project in ("shop", "page"):
            address = self.inside(project, "client", "nslookup", "-type=a", "web.").split()[-1]
            self.pollers[f"{project}'s network"] = Poller(self.world, self.namespace(project, "client"), address, pause=REQUEST_PAUSE)
        self.visits: list[tuple[int, str]] = []
        done = threading.Event()

        def visit() -> None:
            while not done.wait(REQUEST_PAUSE):
                self.visits.append(self.get(self.hosts[len(self.visits) % 2], DOMAIN))

        wait_for("the domain", lambda: all(self.get(host, DOMAIN)[0] == 200 for host in self.hosts))
        visitor = threading.Thread(target=visit, daemon=True)
        visitor.start()
        self.world.later(visitor.join)
        self.world.later(done.set)

    def check_clients(self) -> None:
        """Ends the clients. None may have had an error or lost data."""
        for name, poller in self.pollers.items():
            say(f"{name}: {len(poller.answers)} requests answered, {len(poller.failures)} failed")
        failed = [it for it in list(self.visits) if it[0] != 200]
        say(f"the domain: {len(self.visits) - len(failed)} requests answered, {len(failed)} failed")
        self.fleet.lost_nothing()
        accepted = self.fleet.source.accepted
        say(f"Collectors: all {len(accepted)} accepted records arrived; {max(accepted) + 1 - len(accepted)} were refused, as during a restart")
        for poller in self.pollers.values():
            poller.unbroken()
        check(self.visits and not failed, f"requests for the domain failed: {failed[:3]}")
        equal(self.database.count(), self.rows, "rows in the database")
