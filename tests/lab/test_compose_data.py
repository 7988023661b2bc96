"""Ordinary Compose projects keep their data and their images through updates and rollbacks."""

import json

import debian_images
import images
from grounds import ENGINES, OneHost, on_each_engine
from muster import binary
from private_registry import PrivateRegistry
from world import check, equal, full_only, wait_for

STACK = """
x-database: &database
  PGHOST: db
  PGUSER: postgres
  PGPASSWORD: ${DB_PASSWORD}
services:
  nginx:
    image: lab/nginx:1
    ports: ["${PORT}:80"]
    volumes: [./nginx.conf:/etc/nginx/nginx.conf, /etc/localtime:/etc/localtime:ro]
    depends_on: [app]
  app:
    image: lab/app:${TAG}
    environment: *database
    depends_on:
      migrate: {condition: service_completed_successfully}
  migrate:
    image: lab/app:${TAG}
    command: psql -v ON_ERROR_STOP=1 -f /sql/schema.sql
    environment: *database
    volumes: [./sql:/sql:ro]
    depends_on:
      db: {condition: service_healthy}
  db:
    image: lab/postgres:15
    environment:
      POSTGRES_PASSWORD: ${DB_PASSWORD}
      REVISION: ${TAG}
    volumes: [./data:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 1s, retries: 90}
"""
NGINX = """events {}
pid /tmp/nginx.pid;
http {
  access_log off;
  server {
    location /conf { return 200 VERSION; }
    location /cgi-bin { proxy_pass http://app; }
  }
}
"""


def serves(ground, path, text):
    wait_for(f"{path} to answer {text}", lambda: equal(ground.page(8080, path), text, path) or True, 30)


@full_only
def test_compose_stack_with_nginx_a_migration_and_postgresql_updates_and_rolls_back_with_its_data(world):
    ground = OneHost(world, ENGINES[-1])
    plane = ground.plane
    debian_images.unpack_postgresql()
    ground.lab.load(debian_images.archive())
    (world.folder / "notes/sql").mkdir(parents=True)

    def files(tag, conf):
        return {
            ".env": f"TAG={tag}\nPORT=8080\nDB_PASSWORD=#abc123\n",
            "nginx.conf": NGINX.replace("VERSION", conf),
            "sql/schema.sql": "CREATE TABLE IF NOT EXISTS notes (body text);",
        }

    plan = plane.must("diff", "-f", plane.files("notes", STACK, files("v1", "one")))
    for line in ("./nginx.conf: uploaded (1 file", "./sql: uploaded", "./data: persistent directory"):
        check(line in plan, plan)
    plane.deployed("notes", STACK, files("v1", "one"))
    serves(ground, "/cgi-bin/notes", "v1")
    equal(ground.page(8080, "/cgi-bin/notes?first", 30), "v1 first", "the first note")
    equal(plane.services("notes")["migrate"]["state"], "completed", "the migration")
    ground.host.run("docker", "rm", ground.ours("notes", "migrate", running=False)[0]["Id"])
    wait_for("a container that is not run again", lambda: [c["State"] for c in ground.ours("notes", "migrate", running=False)] == ["created"], 60)
    check("nothing to do" in plane.deployed("notes", STACK), "unchanged files were deployed again")

    equal(ground.ours("notes", "migrate", running=False)[0]["State"], "created", "the pruned migration")

    # nginx resolves `app` once, at its start, and is not changed here.
    plane.deployed("notes", STACK, files("v2", "one"))
    serves(ground, "/cgi-bin/notes", "v2 first")
    equal(ground.page(8080, "/cgi-bin/notes?second", 30), "v2 first,second", "the second note")
    plane.deployed("notes", STACK, files("v2", "two"))
    serves(ground, "/conf", "two")

    for service in ("nginx", "db", "app"):
        plane.must("services", "rollback", f"notes/{service}", "--yes")
    serves(ground, "/conf", "one")
    serves(ground, "/cgi-bin/notes", "v1 first,second")
    ground.foreign.untouched()


test_compose_stack_with_nginx_a_migration_and_postgresql_updates_and_rolls_back_with_its_data.long = True

WRITER = """
services:
  app:
    image: lab/volume:1
    command: COMMAND
    healthcheck: {test: "true", interval: 1s}
    volumes: [./site:/site, ./app.conf:/app.conf:ro, BINDS]
"""


@on_each_engine
def test_compose_keeps_what_containers_wrote_to_image_volumes_and_relative_binds(world, engine):
    ground = OneHost(world, engine)
    plane, layers = ground.plane, [images._base()]
    ground.lab.load(images.save({"lab/volume:1": (layers, images._image(layers, Volumes={"/data": {}}))}))
    (world.folder / "keep/site").mkdir(parents=True)
    volumes = len(ground.host.engine.volumes())

    def deploy(version, command="sleep 600"):
        text = WRITER.replace("COMMAND", command).replace("BINDS", "./state:/state, /anonymous")
        return plane.deploy("keep", text, {name: f"{version}\n" for name in ("site/a", "site/b", "app.conf")})

    written = ["/data/x", "/anonymous/x", "/state/x", "/site/b"]

    def content():
        return ground.inside("keep", "app", "cat", "/site/a", "/app.conf", *written).split()

    code, said = deploy(1)
    equal(code, 0, said)
    ground.inside("keep", "app", "sh", "-c", "echo mine | tee " + " ".join(written))
    code, said = deploy(2)
    check(code == 0 and "to keep what a container wrote: site/b" in said, said)
    equal(content(), ["2", "2", *["mine"] * 4], "after an update")
    code, said = deploy(3, "/bin/false")
    check(code == 1 and "rolled back" in said, said)
    equal(content(), ["2", "2", *["mine"] * 4], "after a failed update")

    read_only = WRITER.replace("COMMAND", "sleep 600").replace("BINDS", "./state:/state, /anonymous").replace(":/site", ":/site:ro")
    plane.must("deploy", "-f", plane.files("keep", read_only, None), "--no-upload", "site/a", "--yes")
    equal(content(), ["2", "3", *["mine"] * 4], "read-only, with an excluded file")

    plane.must("projects", "rm", "keep", "--volumes", "--purge", "--yes")
    wait_for("its volumes to be deleted", lambda: len(ground.host.engine.volumes()) == volumes, 30)
    ground.foreign.untouched()


# Options that change what a container may mount or see.
PRUNED = {
    "plain": {},
    "confined": {"read_only": True, "user": "65534", "cap_drop": ["ALL"], "security_opt": ["no-new-privileges:true"]},
    "capable": {"cap_add": ["SYS_ADMIN"], "ipc": "host", "pid": "host", "security_opt": ["seccomp=unconfined"]},
    "privileged": {"privileged": True},
}


@full_only
@on_each_engine
def test_a_prune_keeps_the_relative_binds_of_running_services_and_each_sees_only_its_own(world, engine):
    ground = OneHost(world, engine)
    plane, host = ground.plane, ground.host
    # For `privileged`, engine 20 asks for capabilities that the machine around the lab may not have.
    cases = {name: options for name, options in PRUNED.items() if (name, engine) != ("privileged", "20")}
    idle = {"image": "lab/busybox:1", "command": ["sleep", "9999"], "stop_grace_period": "0s", "healthcheck": {"test": "true", "interval": "1s"}}
    services = {name: {**idle, **options, "volumes": [f"./{name}:/data"]} for name, options in cases.items()}
    deploy = ("deploy", "-f", plane.files("kept", json.dumps({"services": services}), None), "--yes", "--allow-host-access")
    host.run(str(binary()), "agent", "host-access", "allow")
    wait_for("the server to learn of it", lambda: plane.tool(*deploy, "--dry-run")[0] == 0, 60)
    plane.must(*deploy)
    for name in cases:
        host.run("sh", "-c", f"echo {name} >/proc/{ground.one('kept', name)['State']['Pid']}/root/data/row")

    # Docker 23 and later prune only anonymous volumes, except for older clients such as this one.
    host.run("docker", "system", "prune", "--volumes", "--force")
    for name in cases:
        equal(ground.inside("kept", name, "cat", "/data/row").strip(), name, "the data after the prune")
        equal(ground.inside("kept", name, "find", "/dev", "-name", "row"), "", f"other services' files in {name}")
    equal(ground.inside("kept", "plain", "ls", "/sys/firmware"), "", "a path that Docker masks")
    plane.must("services", "restart", "kept/plain", "--yes")
    equal(ground.inside("kept", "plain", "cat", "/data/row"), "plain\n", "the data in a new container")


@full_only
def test_compose_rollback_runs_the_image_that_a_moved_tag_had(world):
    ground = OneHost(world)
    plane, host = ground.plane, ground.host
    # Three of these put a slash into standard base64 at any offset.
    registry = PrivateRegistry(world, host.netns, "robot:pass???word")
    plane.api("PUT", "/api/v1/registries", {"registry": registry.address, "username": "robot", "password": "pass???word"})
    file = plane.files("tags", f"""
services:
  local: {{image: "lab/moving", pull_policy: never, ports: ["8081:80"]}}
  pulled: {{image: "{registry.address}/app", pull_policy: always, ports: ["8080:80"]}}
""", None)
    pulled = []
    for version in ("v1", "v2"):
        host.run("docker", "tag", f"lab/web:{version}", "lab/moving")
        registry.push(f"pulled-{version}")
        plane.must("deploy", "-f", file, "--force", "--yes")
        serves(ground, "/", f"pulled-{version}")
        pulled.append(ground.one("tags", "pulled")["Image"])
    wait_for("the old image to be removed", lambda: host.run("docker", "rmi", pulled[0], check=False)[0] == 0, 30)
    for service in ("local", "pulled"):
        plane.must("services", "rollback", f"tags/{service}", "--yes")
    equal([ground.page(8081, seconds=20), ground.page(8080, seconds=20)], ["v1", "pulled-v1"], "after the rollback")
