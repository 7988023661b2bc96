"""A stack that Docker Compose started is adopted, renamed, updated and rolled back without losing an acknowledged write."""

import itertools
import shutil

import debian_images
from cluster import Cluster
from grounds import ENGINES, OneHost
from muster import binary
from witness import Poller, paced
from world import check, equal, full_only, starts_first, wait_for

STACK = """
services:
  app:
    image: lab/app:v1
    restart: always
    stop_grace_period: 1s
    ports: ["8080:80"]
    environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: secret, PGCONNECT_TIMEOUT: "2"}
    volumes: [./data:/data, ./cgi:/www/cgi-bin:ro]
    healthcheck: {test: "true", interval: 3s}
    depends_on:
      db: {condition: service_healthy}
  db:
    image: lab/postgres:15
    restart: always
    environment: {POSTGRES_PASSWORD: secret, REVISION: "1"}
    volumes: [pg:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 3s, retries: 90}
volumes:
  pg:
"""
WRITE = """#!/bin/sh -e
psql -qc "CREATE TABLE IF NOT EXISTS notes (id int); INSERT INTO notes VALUES ($QUERY_STRING)" >/dev/null 2>&1
echo "$QUERY_STRING" >>/data/notes
printf 'content-type: text/plain\\r\\n\\r\\nwritten %s' "$QUERY_STRING"
"""
DIRECTORY = "/var/srv/wiki"


class Writer(Poller):
    """Writes a new row with every request."""

    numbers = itertools.count()
    path = property(lambda self: f"/cgi-bin/write?{next(self.numbers)}", lambda self, _: None)

    def acknowledged(self):
        return {text.split()[1] for text in self.texts() if text.startswith("written ")}

    def until_writing(self):
        before = len(self.acknowledged())
        wait_for("more acknowledged writes", lambda: len(self.acknowledged()) >= before + 3, 90)


def compose_up(cluster, host):
    directory = host.path(DIRECTORY)
    (directory / "cgi").mkdir(parents=True)
    (directory / "compose.yaml").write_text(STACK)
    (directory / "cgi/write").write_text(WRITE)
    (directory / "cgi/write").chmod(0o755)
    api = {"DOCKER_API_VERSION": "1.41"}
    host.run("env", "-C", DIRECTORY, shutil.which("docker-compose"), "up", "--detach", "--wait", env=api, seconds=180)
    wait_for("the host to report the project", lambda: "2/2" in cluster.plane.must("hosts", "show", host.name), 60)


def originals(host):
    """Whether each Compose container runs, and its restart policy."""
    found = [host.engine.inspect(f"wiki-{name}-1") for name in ("app", "db")]
    return {(it["State"]["Running"], it["HostConfig"]["RestartPolicy"]["Name"]) for it in found}


@starts_first
def test_a_compose_stack_is_adopted_renamed_updated_and_rolled_back_under_a_constant_writer(world):
    cluster = Cluster(world, 2, ENGINES[-1])
    plane, host = cluster.plane, cluster.hosts[1]
    debian_images.unpack_postgresql()
    cluster.lab.load(debian_images.archive(), [host])
    host.run(str(binary()), "agent", "host-access", "allow")
    # Followed from the start: the engine keeps only 256 events, and each health check makes three.
    events = world.start("events", host.command("docker", "events", "--since=1", "--filter=event=start", "--filter=event=die",
                                                '--format={{.Action}} {{index .Actor.Attributes "com.docker.compose.service"}}'))
    compose_up(cluster, host)
    writer = Writer(world, cluster.lab.wire.path, host.ip, 8080, pause=paced(0.2))
    writer.until_writing()

    def run(*argv, text=STACK):
        code, out, err = plane.tool(*argv, "-f", plane.files("wiki", text, None), seconds=240)
        return code, out + err

    def succeeds(*argv, text=STACK):
        code, said = run(*argv, "--yes", text=text)
        check(code == 0, said)
        writer.until_writing()
        return said

    code, said = run("diff")
    check("volume wiki_pg" in said and "muster adopt h2 wiki" in said, said)
    code, said = run("deploy", "--yes", text=STACK.replace("  pg:\n", "  pg: {name: wiki_pg}\n"))
    check(code != 0 and "volume wiki_pg on h2 is in use by container wiki-db-1" in said, said)
    wait_for("host access", lambda: run("adopt", "h2", "wiki", "--dry-run")[0] == 0, 90, pause=1)

    broken = STACK.replace("image: lab/app:v1", "image: lab/app:v1\n    command: /bin/false")
    code, said = run("adopt", "h2", "wiki", "--yes", text=broken)
    check(code == 1 and "the Compose containers are as they were before" in said, said)
    equal(originals(host), {(True, "always")}, "the originals after a failed adoption")
    writer.until_writing()

    # A local ./data must never replace the adopted one, however large it is.
    (world.folder / "wiki/data").mkdir()
    with (world.folder / "wiki/data/notes").open("wb") as large:
        large.truncate(300 << 20)
    succeeds("adopt", "h2", "wiki")
    equal(originals(host), {(False, "no")}, "the originals after the adoption")
    check("nothing to do" in succeeds("deploy"), "the same files were deployed again")

    renamed = STACK.replace(" db:", " postgres:").replace("PGHOST: db", "PGHOST: postgres").replace("  app:", "  web:")
    succeeds("deploy", text=renamed)
    succeeds("deploy", text=renamed.replace('REVISION: "1"', 'REVISION: "2"'))
    plane.must("services", "rollback", "wiki/postgres", "--yes")
    writer.until_writing()

    writer.stop()
    rows = cluster.inside("wiki", "web", "psql", "-Atc", "SELECT id FROM notes").split()
    equal(writer.acknowledged() - set(rows), set(), "acknowledged rows that are lost")
    equal(writer.acknowledged() - set(host.path(f"{DIRECTORY}/data/notes").read_text().split()), set(), "lines that are lost")
    equal(cluster.host_of("wiki", "postgres"), host, "the database's host")

    def databases():
        return [line.split()[0] for line in events.lines if line.endswith((" db", " postgres"))]

    # Compose, the failed adoption, the original again, the adoption, the rename, the update and the rollback.
    wait_for("the events of seven databases", lambda: databases().count("start") >= 7)
    check("start start" not in " ".join(databases()), f"two databases ran at once: {events.lines}")


@full_only
def test_removing_an_adopted_project_whose_only_data_is_a_directory_ends(world):
    ground = OneHost(world, ENGINES[-1])
    plane, host = ground.plane, ground.host
    stack = "services: {app: {image: 'lab/web:v1', restart: always, stop_grace_period: 1s, volumes: [./data:/data]}}"
    host.run(str(binary()), "agent", "host-access", "allow")
    host.path(f"{DIRECTORY}/data").mkdir(parents=True)
    host.path(f"{DIRECTORY}/data/notes").write_text("kept")
    host.path(f"{DIRECTORY}/compose.yaml").write_text(stack)
    host.run("env", "-C", DIRECTORY, shutil.which("docker-compose"), "up", "--detach", env={"DOCKER_API_VERSION": "1.41"})
    adopt = ("adopt", host.name, "wiki", "-f", plane.files("wiki", stack, None))
    wait_for("host access and the inventory", lambda: plane.tool(*adopt, "--dry-run")[0] == 0, 90, pause=1)
    plane.must(*adopt, "--yes")

    said = plane.must("projects", "rm", "wiki", "--yes", "--timeout", "30s")
    check("directories kept: ./data" in said, said)
    equal(ground.ours("wiki", running=False), [], "containers")
    said = plane.must("projects", "rm", "wiki", "--volumes", "--yes", "--timeout", "30s")
    check("project/wiki removed" in said, said)
    equal(host.path(f"{DIRECTORY}/data/notes").read_text(), "kept", "the data")
