"""The example of docs/guide/high-availability.md: PostgreSQL, three servers and nginx.

The server command and the nginx configuration are read from the guide; only addresses, paths and limits are replaced.
A deployment uses one IP address of its own, so its ports are fixed and survive restarts.
"""

import copy
import http.client
import os
import pathlib
import random
import re
import secrets
import shutil
import signal
import subprocess
import tempfile
import time
import urllib.parse
from collections.abc import Callable, Sequence
from typing import Any

from muster import Muster, binary
from world import ROOT, Child, Failed, World, check, equal, wait_for

Json = dict[str, Any]
GUIDE = ROOT / "docs/guide/high-availability.md"
# nginx listens on the first two. Server N adds N to each. All are below the range of ephemeral ports.
OPAMP, CONSOLE, CLUSTER, DATABASE = 24320, 25050, 25060, 25432
# An evicted server closes its connections before it rejoins.
CONNECTION_ERRORS = (OSError, http.client.HTTPException)


def postgres_programs() -> pathlib.Path | None:
    return max((it.parent for it in pathlib.Path("/usr/lib/postgresql").glob("*/bin/initdb")), default=None)


def missing() -> str | None:
    """What this machine lacks to run the example."""
    if not postgres_programs():
        return "PostgreSQL is not installed"
    if not pathlib.Path("/usr/lib/nginx/modules/ngx_stream_module.so").exists():
        return "nginx with libnginx-mod-stream is not installed"
    return None


def example(pattern: str) -> str:
    (text,) = re.findall(pattern, GUIDE.read_text(), re.S | re.M)
    return str(text)


class Postgres:
    """A PostgreSQL server with a password login. `enter` is the command prefix that enters its network namespace."""

    def __init__(self, world: World, ip: str, enter: Sequence[str]) -> None:
        self.world, self.ip, self.programs = world, ip, postgres_programs() or pathlib.Path()
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="muster-postgres-"))
        world.later(lambda: shutil.rmtree(self.folder, ignore_errors=True))
        self.prefix, password = list(enter), secrets.token_hex(8)
        self.url = f"postgres://muster:{password}@{ip}:{DATABASE}/postgres"
        (self.folder / "password").write_text(password)
        if os.getuid() == 0:  # PostgreSQL refuses to run as root.
            for path in (self.folder, self.folder / "password"):
                shutil.chown(path, "nobody")
            self.prefix += ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"]
        options = ["--username=muster", "--pwfile=password", "--encoding=UTF8", "--locale=C", "--no-sync"]
        done = subprocess.run([*self.prefix, self.programs / "initdb", *options, "data"], cwd=self.folder, capture_output=True, text=True)
        equal(done.returncode, 0, f"exit code of initdb: {done.stderr}")
        (self.folder / "data/pg_hba.conf").write_text("host all all all scram-sha-256\nhost replication all all scram-sha-256\n")
        self.start()

    def start(self) -> None:
        command = [*self.prefix, self.programs / "postgres", "-D", "data", "-h", self.ip, "-p", DATABASE, "-k", ""]
        self.child: Child = self.world.start("postgres", command, cwd=self.folder, stop=signal.SIGQUIT)
        self.child.line("ready to accept connections", 120)

    def crash(self) -> None:
        """An immediate shutdown: no checkpoint, and recovery from the WAL at the next start."""
        self.child.stop(60)

    def take_copy(self) -> None:
        """A replica that receives nothing after this moment."""
        command = [*self.prefix, str(self.programs / "pg_basebackup"), "--dbname", self.url, "--pgdata=copy", "--checkpoint=fast", "--no-sync"]
        done = subprocess.run(command, cwd=self.folder, capture_output=True, text=True)
        equal(done.returncode, 0, f"exit code of pg_basebackup: {done.stderr}")

    def fail_over_to_copy(self) -> None:
        self.crash()
        (self.folder / "data").rename(self.folder / "lost")
        (self.folder / "copy").rename(self.folder / "data")
        self.start()


class Deployment:
    """`servers` are the three servers, and `front` reaches them through nginx. `make` starts one, with the options of `Muster`."""

    def __init__(self, world: World, *flags: str, ip: str = "", enter: Sequence[str] = (), make: Callable[..., Any] | None = None) -> None:
        self.world, self.enter = world, enter
        self.ip = ip or f"127.{random.randrange(64, 255)}.{random.randrange(256)}.{random.randrange(1, 255)}"
        self.make = make or (lambda **options: Muster(world, tls=True, **options))
        self.postgres = Postgres(world, self.ip, enter)
        self.key = world.folder / "master.key"
        subprocess.run([binary(), "admin", "generate-key", self.key], check=True, capture_output=True)
        (world.folder / "shared").mkdir()
        line = example(r"^muster server (--key-file .*?)$").replace("muster.example.org:5050", f"{self.ip}:{CONSOLE}")
        line = line.replace("/etc/muster/master.key", str(self.key)).replace("/mnt/shared/muster", str(world.folder / "shared"))
        self.flags = [*line.split(), "--drain-timeout", "0"] if "--drain-timeout" not in flags else line.split()
        self.flags += flags
        self.servers = [self.server(number) for number in (1, 2, 3)]
        first = self.servers[0]
        first.api("GET", "/api/v1/overview")
        self.front = copy.copy(first)
        self.front.opamp = first.opamp._replace(netloc=f"{self.ip}:{OPAMP}")
        self.front.console = urllib.parse.urlsplit(f"https://{self.ip}:{CONSOLE}")
        self.front.ready = {**first.ready, "console": self.front.console.geturl()}
        for server in self.servers:
            server.first, server.token = first.first, first.token
        self.nginx: Child | None = None
        self.balance(self.servers)
        self.until_members(self.servers)

    def server(self, number: int) -> Any:
        address = f"{self.ip}:{CLUSTER + number}"
        server: Any = self.make(
            label=f"server{number}", flags=[*self.flags, "--cluster-listen", address], env={"MUSTER_DATABASE_URL": self.postgres.url},
            listen=(f"{self.ip}:{OPAMP + number}", f"{self.ip}:{CONSOLE + number}"),
        )
        server.number, server.address = number, address
        self.locate(server)
        return server

    def locate(self, server: Any) -> None:
        """The ready file has the public URL; these are the server's own addresses."""
        server.listen = (f"{self.ip}:{OPAMP + server.number}", f"{self.ip}:{CONSOLE + server.number}")
        server.opamp, server.console = server.opamp._replace(netloc=server.listen[0]), server.console._replace(netloc=server.listen[1])
        server.ready["console"] = server.console.geturl()

    def restart(self, server: Any) -> None:
        server.start()
        self.locate(server)
        server.token = self.front.token

    def balance(self, servers: Sequence[Any]) -> None:
        """Starts nginx, or restarts it, in front of these servers."""
        if self.nginx:
            self.nginx.stop()
        numbers = [server.number for server in servers]

        def upstream(match: re.Match[str]) -> str:
            number, port = int(match[1]), OPAMP if match[2] == "4320" else CONSOLE
            return f"server {self.ip}:{port + number};" if number in numbers else ""

        text = re.sub(r"server 10\.0\.0\.1(\d):(\d+);", upstream, example(r"```nginx\n(.*?)```"))
        text = text.replace("listen 4320", f"listen {self.ip}:{OPAMP}").replace("listen 5050", f"listen {self.ip}:{CONSOLE}")
        folder = self.world.folder
        (folder / "nginx.conf").write_text(re.sub(r"(worker_connections|worker_rlimit_nofile) \d+", r"\1 1000", text))
        (folder / "nginx.pid").unlink(missing_ok=True)
        settings = "daemon off; master_process off; pid nginx.pid;"
        self.nginx = self.world.start("nginx", [*self.enter, "nginx", "-p", folder, "-e", "stderr", "-c", "nginx.conf", "-g", settings])
        wait_for("nginx to listen", (folder / "nginx.pid").exists)

    def members(self, through: Any) -> dict[str, Json]:
        """The cluster's servers by their cluster address."""
        try:
            return {member["address"]: member for member in through.api("GET", "/api/v1/cluster")["servers"]}
        except CONNECTION_ERRORS:
            return {}

    def until_members(self, servers: Sequence[Any]) -> Any:
        """Waits until exactly these servers are members and agree on a leader that answers, and returns it."""
        def leader() -> Any:
            leaders = set()
            for server in servers:
                members = self.members(server)
                equal(sorted(members), sorted(it.address for it in servers), f"the members that {server.label} lists")
                leaders |= {address for address, member in members.items() if member["leader"]}
                try:
                    server.api("GET", "/api/v1/assignments")
                except CONNECTION_ERRORS as error:
                    raise Failed(f"{server.label}: {error!r}") from error
            check(len(leaders) == 1, f"the leaders are {leaders}")
            return next(server for server in servers if server.address in leaders)

        return wait_for("the membership", leader, 120, pause=0.2)

    def without(self, server: Any) -> list[Any]:
        return [other for other in self.servers if other is not server]

    def kill_leader(self, leader: Any) -> Any:
        """Sends SIGKILL and returns the next leader."""
        leader.child.kill()
        killed = time.monotonic()
        successor = self.until_members(self.without(leader))
        print(f"     {successor.label} leads {time.monotonic() - killed:.1f} s after kill -9 of {leader.label}", flush=True)
        return successor
