"""A project whose PostgreSQL has a continuous backup, for its tests and its benchmark."""

import dataclasses
import json
from collections.abc import Callable

import database_images
from cluster import Cluster
from databases import PASSWORD, POSTGRES, Client, Json
from world import check, wait_for

PATIENCE = 300


@dataclasses.dataclass
class Shop:
    cluster: Cluster
    major: int
    name: str = "shop"
    password: str = PASSWORD
    backup: Json | str | bool = dataclasses.field(default_factory=lambda: {"schedule": "continuous", "restore_test": False})
    source: str = "data"
    options: tuple[str, ...] = ()

    def file(self, **others: Json) -> str:
        database = {
            "image": f"lab/postgres:{self.major}",
            "environment": {"POSTGRES_USER": "shop", "POSTGRES_PASSWORD": self.password},
            "healthcheck": {"test": ["CMD", "pg_isready", "-h", "127.0.0.1", "-U", "shop"], "interval": "3s", "retries": 120},
            "volumes": [f"{self.source}:{database_images.IMAGES[f'postgres:{self.major}'].volumes[0]}"],
            "command": ["postgres", *self.options],
            "x-muster": {"backup": self.backup},
        }
        return json.dumps({"services": {"db": database, **others}, "volumes": {"data": {}}})

    def deploy(self, *flags: str, **others: Json) -> str:
        file = self.cluster.plane.files(self.name, self.file(**others), None)
        return self.must("deploy", "--file", str(file), "--yes", *flags)

    def app(self, migration: str) -> Json:
        """A service with a pre-deploy job."""
        return {
            "image": f"lab/postgres:{self.major}", "entrypoint": ["sh", "-c"], "command": ["exec sleep 36000"], "init": True, "depends_on": ["db"],
            "environment": {"PGHOST": "db", "PGUSER": "shop", "PGPASSWORD": self.password, "MIGRATION": migration},
            "healthcheck": {"test": ["CMD", "true"], "interval": "3s"}, "tmpfs": list(database_images.IMAGES[f"postgres:{self.major}"].volumes),
            "x-muster": {"jobs": {"migrate": {"pre_deploy": True, "command": ['psql -c "$$MIGRATION"']}}},
        }

    def must(self, *argv: str) -> str:
        return str(self.cluster.plane.must(*argv, seconds=PATIENCE))

    def client(self) -> Client:
        host = wait_for("the database", lambda: self.cluster.host_of(self.name, "db"), PATIENCE, pause=0.5)
        return Client(host, self.name, "db", POSTGRES, self.password)

    def sql(self, statement: str) -> str:
        """Logs in over the network, as the app does."""
        client = self.client()
        client.when_up("sql 'SELECT 1'")
        return str(client.run(f'sql "{statement}"'))

    def now(self) -> str:
        return self.sql("""SELECT to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS.MS')""").replace(" ", "T") + "Z"

    def volume(self) -> Json:
        volumes = self.cluster.plane.api("GET", f"/api/v1/volumes?project={self.name}")["items"]
        return next((it for it in volumes if it["name"] == self.source and it["state"] == "in_use"), {})

    def backups(self, kind: str) -> list[Json]:
        found = self.cluster.plane.api("GET", f"/api/v1/backups?project={self.name}")["items"]
        return [it for it in found if (it["continuous"] or {"kind": "dump"})["kind"] == kind]

    def until(self, what: str, holds: Callable[[Json], object]) -> Json:
        def probe() -> Json:
            volume = self.volume()
            check(volume and holds(volume), json.dumps(volume))
            return volume

        return dict(wait_for(what, probe, PATIENCE, pause=1))

    def until_covered(self, time: str = "") -> list[Json]:
        """Waits until the target has all that was committed before a time, and returns the periods."""
        return list(self.until(f"the log of {time}", lambda it: it["restorable_periods"] and (it["last_success_at"] or "") > time)["restorable_periods"])

    def restore(self, time: str, *flags: str) -> str:
        return self.must("backups", "restore", f"{self.name}/{self.source}", "--at", time, "--yes", *flags)
