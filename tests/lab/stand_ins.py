"""Stand-ins for web apps: each release is an image of `entrypoints/stand_in.sh` with other variables."""

import dataclasses
import functools
import hashlib
import json
import sys
import threading
import time
import traceback
from collections.abc import Callable, Mapping
from typing import Any

import database_images
import debian_images
import images
from cluster import Cluster
from journey import is_due
from world import Failed, check, equal, wait_for

Json = dict[str, Any]
PATIENCE = 600
REQUESTS_PER_SECOND = 5
NGINX = "events {} pid /tmp/nginx.pid; http { access_log off; server { location / { proxy_pass http://app; proxy_set_header Host $$host; } } }"
SERVERS: dict[str, Json] = {
    "postgres": {
        "image": "lab/postgres:15", "environment": {"POSTGRES_USER": "shop", "POSTGRES_PASSWORD": "secret"},
        "volumes": ["db:/var/lib/postgresql/data"],
    },
    "mysql": {
        "image": "lab/mariadb:10.11", "volumes": ["db:/var/lib/mysql"],
        "environment": {"MYSQL_ROOT_PASSWORD": "root", "MYSQL_DATABASE": "shop", "MYSQL_USER": "shop", "MYSQL_PASSWORD": "secret"},
    },
}
QUERY_SQLITE = "import sqlite3, sys; print(sqlite3.connect(sys.argv[1], timeout=20).execute(sys.argv[2]).fetchone()[0])"
LOGIN = {"PGHOST": "db", "PGUSER": "shop", "PGPASSWORD": "secret", "PGCONNECT_TIMEOUT": "10", "MYSQL_PWD": "secret"}


@dataclasses.dataclass(frozen=True)
class Release:
    """`/` answers with the version. So do the real pages, `/?NUMBER`, which also write a row."""

    version: int = 1
    port: int = 80
    start_seconds: int = 0
    # `closed`, or the status of every answer.
    while_starting: str = "closed"
    # For this long after it has opened its port, requests hang.
    warm_up_seconds: int = 0
    root_status: int = 200
    # If set, `/` and the real pages all have this status.
    every_status: str = ""
    # Of the real pages: `half` or `all`.
    failing_pages: str = ""
    # It exits after its migration.
    crashes: bool = False
    # `postgres`, `mysql` or `sqlite`.
    database: str = ""
    sqlite_file: str = "app.db"
    # The version that it migrates the data to.
    schema: int = 1
    migrates_at_start: bool = True
    migration_table: str = "schema_migrations"
    migration_seconds: int = 0
    # Otherwise, a migration only adds a row to its table.
    changes_tables: bool = True
    upgrades_volume: bool = False
    refuses_newer_data: bool = False

    def but(self, **changes: Any) -> "Release":
        return dataclasses.replace(self, **changes)

    @property
    def image(self) -> str:
        return f"lab/stand-in:v{self.version}-{hashlib.sha256(repr(self).encode()).hexdigest()[:8]}"

    def archive(self) -> bytes:
        env = [f"{name.upper()}={'' if value is False else value}" for name, value in dataclasses.asdict(self).items()]
        script = (database_images.HERE / "entrypoints/stand_in.sh").read_bytes()
        layers = [images._base(), images._layer({"bin/app": (script, 0o755), "www/cgi-bin/index.cgi": (script, 0o755)})]
        path = ["/bin"]
        if self.database:
            client, directories = _client(self.database)
            layers.append(client)
            path += directories
        config = images._image(layers, Cmd=["app", "start"], Env=[f"PATH={':'.join(path)}", *env])
        archive: bytes = images.save({self.image: (layers, config)})
        return archive


@functools.cache
def _client(database: str) -> tuple[bytes, list[str]]:
    if database == "sqlite":
        return database_images.programs_layer("sqlite:3", database_images.Image("sqlite3 libsqlite3-0 libreadline8", "", "", "sqlite3", ()))
    name, program = ("postgres:15", "psql") if database == "postgres" else ("mariadb:10.11", "mariadb")
    return database_images.programs_layer(name, dataclasses.replace(database_images.IMAGES[name], programs=program, files=""))


def load_nginx(cluster: Cluster) -> None:
    layers = [images._base(), debian_images._programs(["/usr/sbin/nginx"], []), images._layer({"var/lib/nginx": (None, 0o755)})]
    config = images._image(layers, Cmd=["/usr/sbin/nginx", "-e", "stderr", "-g", "daemon off;"], StopSignal="SIGQUIT")
    cluster.lab.load(images.save({"lab/nginx:1": (layers, config)}))


@dataclasses.dataclass
class Site:
    """A project with the service `app` and the domain NAME.test. Its database server is the service `db`."""

    cluster: Cluster
    name: str
    behind_nginx: bool = False
    has_volume: bool = False
    # A one-shot service `migrate` runs before the app.
    has_job: bool = False
    health_check: Json | None = None
    backup: str | None = None

    def compose(self, release: Release, deadline: str | None) -> str:
        options: Json = {key: value for key, value in (("deadline", deadline), ("backup", self.has_volume and self.backup)) if value}
        domains = [{"name": f"{self.name}.test", "port": 80, "https": False}]
        app: Json = {"image": release.image, "restart": "unless-stopped", "x-muster": options}
        stack: Json = {"services": {"app": app}, "volumes": {}}
        if release.database in SERVERS:
            stack["services"]["db"] = SERVERS[release.database]
            stack["volumes"]["db"] = {}
            app |= {"environment": LOGIN, "depends_on": ["db"]}
        if self.has_job:
            stack["services"]["migrate"] = {"image": release.image, "command": ["app", "migrate"], "environment": LOGIN, "depends_on": ["db"]}
            app["depends_on"] = {"db": {"condition": "service_started"}, "migrate": {"condition": "service_completed_successfully"}}
        if self.has_volume:
            app["volumes"] = ["files:/data"]
            stack["volumes"]["files"] = {}
        if self.health_check:
            app["healthcheck"] = {"test": ["CMD", "app", "health"], **self.health_check}
        if self.behind_nginx:
            stack["configs"] = {"nginx": {"content": NGINX}}
            stack["services"]["nginx"] = {
                "image": "lab/nginx:1", "depends_on": ["app"], "x-muster": {"domains": domains},
                "configs": [{"source": "nginx", "target": "/etc/nginx/nginx.conf"}],
            }
        else:
            options["domains"] = domains
        return json.dumps(stack)

    def attempt(self, release: Release, deadline: str | None = None) -> tuple[int, str]:
        """Deploys a release: the exit code and the output."""
        self.cluster.lab.load(release.archive())
        code, output = self.cluster.plane.deploy(self.name, self.compose(release, deadline), seconds=PATIENCE)
        return code, output

    def deploy(self, release: Release) -> None:
        code, output = self.attempt(release)
        equal(code, 0, f"the exit code of deploying version {release.version}: {output}")
        self.until_serving(release)

    def fail(self, release: Release, deadline: str | None = None) -> Json:
        """Deploys a bad release, and returns the deployment once it has failed or rolled back, which may be after it was done."""
        output = self.attempt(release, deadline)[1]

        def ended() -> Json:
            deployment = self.deployment()
            check(deployment["state"] in ("failed", "rolled back"), f"{deployment} after: {output}")
            return deployment

        deployment: Json = wait_for(f"version {release.version} to fail", ended, 300, pause=0.5)
        return deployment

    def muster(self, *argv: str) -> str:
        return str(self.cluster.plane.must(*argv, seconds=PATIENCE))

    def deployment(self) -> Json:
        """The latest one."""
        deployment: Json = self.cluster.plane.api("GET", f"/api/v1/deployments?project={self.name}")["items"][0]
        return deployment

    def page(self, number: int = 1) -> tuple[int, str]:
        return self.cluster.get(self.cluster.hosts[0], f"{self.name}.test", f"/?{number}")

    def until_serving(self, release: Release) -> None:
        def serves() -> bool:
            equal(self.page(), (200, f"v{release.version}"), "a real page")
            return True

        wait_for(f"version {release.version} of {self.name}", serves, PATIENCE, pause=0.5)

    def sql(self, release: Release, statement: str) -> str:
        """Queries the app's database, whether or not the app runs."""
        if release.database in SERVERS:
            host, server = self.cluster.one(self.name, "db")
            options = [f"--network=container:{server['Id']}", *(f"--env={name}={value}" for name, value in LOGIN.items())]
            return str(host.run("docker", "run", "--rm", *options, release.image, "app", "sql", statement)[1].strip())
        # Muster would refuse to deploy while another container uses the volume.
        host = self.cluster.hosts[0]
        [app, *_] = host.engine.containers(label=[f"muster.project={self.name}", "muster.service_name=app", "muster.kind=replica"])
        [volume] = [mount["Source"] for mount in app["Mounts"] if mount["Destination"] == "/data"]
        return str(host.run(sys.executable, "-c", QUERY_SQLITE, f"{volume}/{release.sqlite_file}", statement)[1].strip())

    def check_no_start_on_newer_data(self, old: Release) -> None:
        query = f"SELECT count(*) FROM starts WHERE version = {old.version} AND found > {old.schema}"
        equal(self.sql(old, query), "0", "starts of the old image on migrated data")


class Visitors:
    """Requests a site's real pages in turn, while its `with` block runs."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.answers: list[str] = []
        # When each request was sent, and its answer.
        self.failures: list[tuple[float, int, str]] = []
        self.done = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)

    def __enter__(self) -> "Visitors":
        self.thread.start()
        self.site.cluster.world.later(self.done.set)
        self.until_served(20)
        return self

    def __exit__(self, *_: object) -> None:
        self.done.set()
        self.thread.join()

    def run(self) -> None:
        while not self.done.is_set():
            sent_at = time.monotonic()
            status, text = self.site.page(len(self.answers) + len(self.failures) + 1)
            if status == 200:
                self.answers.append(text)
            else:
                self.failures.append((sent_at, status, text))
            self.done.wait(sent_at + 1 / REQUESTS_PER_SECOND - time.monotonic())

    def until_served(self, more: int = 10) -> None:
        count = len(self.answers) + more
        wait_for(f"{more} more answers", lambda: len(self.answers) >= count, 120)

    def check_unharmed(self, *versions: str) -> None:
        self.until_served()
        equal(len(self.failures), 0, f"failed requests, such as {self.failures[:1]} and {self.failures[-1:]}")
        equal(set(self.answers), set(versions), "the versions that answered")

    def seconds_of_harm(self) -> float:
        """From the first failed request to the last."""
        return self.failures[-1][0] - self.failures[0][0] if self.failures else 0


def together(cluster: Cluster, *steps: Callable[[Cluster], object], named: Mapping[str, Callable[[Cluster], object]] | None = None) -> None:
    """Runs steps at the same time, which suits those that mostly wait. Each needs a project of its own."""
    problems = []

    def run(name: str, step: Callable[[Cluster], object]) -> None:
        begun = time.monotonic()
        try:
            step(cluster)
        except Exception:
            problems.append(f"{name}: {traceback.format_exc()}")
            name = f"FAILED: {name}"
        cluster.world.steps.append((name, time.monotonic() - begun))

    by_name = {step.__name__.replace("_", " "): step for step in filter(is_due, steps)} | dict(named or {})
    threads = [threading.Thread(target=run, args=entry, daemon=True) for entry in by_name.items()]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if problems:
        raise Failed("\n".join(problems))
