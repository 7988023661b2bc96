"""No acknowledged row of a PostgreSQL service is lost or hidden, unless a plan that said so was confirmed."""

import itertools
import json
import shutil
import subprocess

import debian_images
import grounds
import high_availability
import projects
import released_sources as repository
import wire
from cluster import Cluster
from muster import binary
from plane import Plane, join
from witness import Foreign, Poller
from world import check, equal, full_only, stays, wait_for

unready = high_availability.missing

DATA = "/var/lib/postgresql/data"
STACK = """name: wiki
services:
  app:
    image: lab/app:v1
    stop_grace_period: 0s
    ports: ["8080:80"]
    environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: secret, PGCONNECT_TIMEOUT: "2"}
    configs: [{source: write, target: /www/cgi-bin/write, mode: 0755}]
    healthcheck: {test: "true", interval: 1s}
  db:
    image: lab/postgres:15
    environment: {POSTGRES_PASSWORD: secret, REVISION: "%d"}
    volumes: ["pg:%s"]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 1s, retries: 90}
volumes:
  pg:
configs:
  write:
    content: |
      #!/bin/sh -e
      psql -qc "CREATE TABLE IF NOT EXISTS notes (id int); INSERT INTO notes VALUES ($$QUERY_STRING)" >/dev/null 2>&1
      printf 'content-type: text/plain\\r\\n\\r\\nwritten %%s' "$$QUERY_STRING"
"""


def stack(revision, mount=DATA):
    return STACK % (revision, mount)


class Writer(Poller):
    """Writes a row with a higher id with every request."""

    numbers = itertools.count()
    path = property(lambda self: f"/cgi-bin/write?{next(self.numbers)}", lambda self, _: None)

    def acknowledged(self):
        return {int(text.split()[1]) for text in self.texts() if text.startswith("written ")}


class Wiki:
    """The project under a constant writer, on a server whose own database has a copy from before the project."""

    def __init__(self, world):
        self.world, lab = world, grounds.lab(world, 1)
        (self.host,) = lab.hosts()
        debian_images.unpack_postgresql()
        lab.load()
        lab.load(debian_images.archive(), [self.host])
        self.postgres = high_availability.Postgres(world, wire.CLIENT, lab.client())
        key = world.folder / "plane-data/master.key"
        key.parent.mkdir(mode=0o700)
        subprocess.run([binary(), "admin", "generate-key", key], check=True, capture_output=True)
        self.plane = Plane(world, lab, ["--key-file", key, "--drain-timeout", "0"], env={"MUSTER_DATABASE_URL": self.postgres.url})
        join(self.plane, self.host)
        self.postgres.take_copy()
        self.plane.deployed("wiki", stack(1))
        self.writer, self.hidden = Writer(world, lab.wire.path, self.host.ip, 8080, pause=0.15), set()

    def containers(self, service):
        labels = ["muster.project=wiki", f"muster.service_name={service}"]
        return [it["Id"] for it in self.host.engine.containers(label=labels, status=["running"])]

    def rows(self):
        """The rows that were acknowledged, and those that the database then has."""
        before = len(self.writer.acknowledged())
        wait_for("more acknowledged rows", lambda: len(self.writer.acknowledged()) >= before + 2, 90)
        acknowledged = self.writer.acknowledged()
        _, output = self.host.run("docker", "exec", self.containers("app")[0], "psql", "-Atc", "SELECT id FROM notes")
        return acknowledged, {int(it) for it in output.split()}

    def verify(self, step):
        acknowledged, rows = self.rows()
        equal(acknowledged - rows - self.hidden, set(), f"rows that are missing after {step}")
        equal(len(self.containers("db")), 1, f"databases after {step}")
        print(f"     {step}: {len(rows)} rows", flush=True)

    def confirm(self, *argv, destructive=False):
        code, out, err = self.plane.tool(*argv, "--yes")
        check(code == 0, f"{argv} ended with {code}: {out}{err}")
        equal("\n  ! " in err, destructive, f"whether the plan of {argv} marks an effect: {err}")

    def holds(self):
        status, answer = self.plane.call("GET", "/api/v1/holds", None, self.plane.token)
        return [it["id"] for it in answer["items"]] if status == 200 else []

    def verify_held(self, step, database):
        """The server has gone back in time: it holds the host, which keeps what it runs."""
        wait_for(f"the host to connect after {step}", lambda: self.plane.host("h1")["address"], 90, pause=0.3)
        wait_for(f"a hold after {step}", lambda: "host:h1" in self.holds(), 90, pause=0.3)
        stays("the database", lambda: self.containers("db") == database, 2)
        self.verify(step)


def commands(wiki):
    plane = wiki.plane
    code, _, said = plane.tool("services", "scale", "wiki/db=2", "--yes")
    check(code == 1 and "2 replicas would write to `pg`" in said, said)
    wiki.verify("a refused scale")
    wiki.confirm("deploy", "-f", plane.files("wiki", stack(2), None))
    wiki.confirm("services", "rollback", "wiki/db")
    wiki.verify("a rollback")
    wiki.confirm("services", "stop", "wiki/db")
    wiki.confirm("services", "start", "wiki/db")
    wiki.verify("a stop and a start")


def changed_mount(wiki):
    file = wiki.plane.files("wiki", stack(1, "/var/lib/postgresql"), None)
    code, out, _ = wiki.plane.tool("deploy", "-f", file)
    check(code == 2 and "  ! " in out, out)
    wiki.verify("an unconfirmed change of the mount")
    wiki.confirm("deploy", "-f", file, destructive=True)
    first_elsewhere = min(wiki.rows()[1])
    wiki.confirm("services", "rollback", "wiki/db", destructive=True)
    acknowledged, rows = wiki.rows()
    wiki.hidden = {it for it in acknowledged - rows if it >= first_elsewhere}
    wiki.verify("a changed mount and its rollback")


def git_push(wiki):
    plane = wiki.plane
    folder = repository.serve_repository(plane)
    folder.mkdir()
    repository.git(folder, "init", "--initial-branch=main", "--template=")
    settings = {"url": "http://{}:{}/.git".format(*repository.GIT_ADDRESS), "poll_seconds": 0}

    def push(text, state):
        commit = repository.commit(folder, {"compose.yaml": text})
        if not plane.api("GET", "/api/v1/sources")["items"]:
            plane.api("PUT", "/api/v1/sources/wiki", {"settings": settings, "token": repository.GIT_TOKEN})
        plane.api("POST", "/api/v1/sources/wiki/sync")

        def probe():
            source = plane.api("GET", "/api/v1/sources/wiki")
            check((source["commit"], source["state"]) == (commit, state), f"the source is {source}")
            return True

        wait_for(f"the source to be {state}", probe, 90, pause=0.3)

    push(stack(3), "synced")
    wiki.verify("a push")
    push(stack(3, "/var/lib/postgresql"), "waiting")
    wiki.verify("a push that changes the mount")


def failover(wiki):
    plane, database = wiki.plane, wiki.containers("db")
    plane.lose_records()
    wiki.postgres.fail_over_to_copy()
    page = plane.files("page", projects.page(), None)
    # Another project's deployment sends the host a state from the copy.
    wait_for("the server", lambda: plane.tool("deploy", "-f", page, "--yes", "--no-wait")[0] == 0, 90, pause=0.5)
    wiki.verify_held("a database failover", database)
    plane.must("holds", "release", "host:h1", "--yes")
    wait_for("the project to be deployed again", lambda: plane.deploy("wiki", stack(3))[0] == 0, 90, pause=1)
    wiki.verify("its release")


def restore(wiki):
    plane, file = wiki.plane, wiki.world.folder / "backup.tar.gz"
    plane.must("backup", "--data-dir", plane.data, "--database-url", wiki.postgres.url, "--to", file)
    wiki.confirm("deploy", "-f", plane.files("wiki", stack(4), None))
    database = wiki.containers("db")
    plane.stop()
    plane.env = None
    plane.lose_records()
    plane.restore(file)
    plane.environment()
    wiki.verify_held("a server restore", database)
    plane.must("holds", "release", "host:h1", "--yes")

    def replaced():
        check(wiki.containers("db") not in (database, []), f"{wiki.containers('db')} run: {plane.host('h1')} {plane.services('wiki')}")
        return True

    wait_for("the release of the backup", replaced, 60, pause=0.3)
    wiki.verify("its release")


@full_only
def test_postgresql_under_a_constant_writer_loses_no_row_without_a_confirmed_plan(world):
    wiki = Wiki(world)
    for stage in (commands, changed_mount, git_push, failover, restore):
        stage(wiki)


NOTES = """name: notes
services:
  app: {image: "lab/busybox:1", command: [sleep, "3600"], stop_grace_period: 0s, restart: always, volumes: ["data:/data"]}
volumes:
  data: %s
"""


@full_only
def test_a_taken_port_is_avoided_and_the_plan_for_leaving_leads_compose_to_restored_data(world):
    cluster = Cluster(world, 2)
    plane, host = cluster.plane, cluster.hosts[0]
    host.run(str(binary()), "agent", "host-access", "allow")
    page = plane.files("page", projects.page(port=Foreign.PORT), None)
    equal(json.loads(plane.must("diff", "-f", page, "-o", "json"))["services"][0]["hosts"], ["h1"], "the first choice")
    Foreign(host)
    wait_for("a plan for the other host", lambda: " on h2" in plane.must("diff", "-f", page), 20, pause=0.3)
    plane.must("deploy", "-f", page, "--yes")

    def compose(definition, *argv):
        host.path("/var/notes").mkdir(exist_ok=True)
        host.path("/var/notes/compose.yaml").write_text(NOTES % definition)
        return host.run("env", "-C", "/var/notes", shutil.which("docker-compose"), *argv, env={"DOCKER_API_VERSION": "1.41"}, seconds=120)

    compose("{}", "up", "--detach")
    adopt = ("adopt", "h1", "notes", "-f", plane.files("notes", NOTES % "{}", None), "--yes")
    wait_for("the adoption", lambda: plane.tool(*adopt)[0] == 0, 90, pause=1)
    cluster.inside("notes", "app", "touch", "/data/first")
    plane.must("backups", "create", "notes/data")
    code, _, said = plane.tool("backups", "restore", "notes/data", "--yes")
    check(code == 0 and "Docker Compose would start on its old data" in said, said)
    cluster.inside("notes", "app", "touch", "/data/later")
    code, _, said = plane.tool("projects", "rm", "notes", "--yes")
    check(code == 0 and "! Docker Compose would start without the current data of volume data" in said, said)
    name = said.partition("Docker volume ")[2].split()[0]
    wait_for("the refusal", lambda: name in plane.tool(*adopt)[2], 30, pause=0.5)
    check("--volumes" not in plane.tool(*adopt)[2], "the refusal advises deleting data")
    compose(f"{{external: true, name: {name}}}", "up", "--detach", "--force-recreate")
    host.run("docker", "exec", "notes-app-1", "test", "-e", "/data/later")
