"""From source to a running app: builds on a host, the built-in registry and pre-deploy jobs, on real engines."""

import json
import subprocess

import projects
import wire
from cluster import Cluster
from grounds import OneHost, on_each_engine
from world import check, equal, full_only, wait_for

# The build stops at `sleep 3613` until the test ends that process.
DOCKERFILE = """FROM lab/web:v1 AS prod
ARG VERSION
COPY . /src
RUN --mount=type=secret,id=token cat /run/secrets/token && test -s /run/secrets/token
RUN echo line-$((40+1)); sleep 3613; echo line-$((40+2))
RUN echo "$VERSION $(cat /src/page.txt)" >/www/index.html
FROM prod AS broken
RUN false
"""
APP = f"""name: app
x-muster: {{build: {{host: h1}}}}
services:
  db:
    image: lab/web:v2
{projects.WELL}    x-muster: {{placement: {{host: h2}}}}
  web:
    build: {{context: ., target: prod, args: {{VERSION: r1}}, secrets: [token]}}
    depends_on: {{db: {{condition: service_healthy}}}}
    ports: ["8080:80"]
{projects.WELL}    deploy: {{replicas: 2}}
    x-muster:
      placement: {{selector: role=app, spread: host}}
      jobs:
        migrate: {{pre_deploy: true, command: [sh, -c, "echo migrated $$(timeout 60 wget -qO- http://db/) to $$(cat /www/index.html)"]}}
secrets:
  token: {{file: token.txt}}
"""
FILES = {"Dockerfile": DOCKERFILE, ".dockerignore": "token.txt\ncompose.yaml\n", "page.txt": "hello", "token.txt": "s3cret-value\n"}


def end_sleep(host):
    """Ends the `sleep` that holds a build step, in the host's own pid namespace."""
    script = "for p in $(pidof sleep); do grep -q 3613 /proc/$p/cmdline && kill $p && exit 0; done; exit 1"
    wait_for("the build step to wait", lambda: host.run("sh", "-c", script, check=False)[0] == 0, 60, pause=0.2)


def page(lab, host):
    command = lab.client("curl", "-s", "--max-time", "3", f"http://{host.ip}:8080/")
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()


@full_only
@on_each_engine
def test_req_1_req_2_one_deploy_builds_through_a_cut_link_migrates_and_serves_from_two_other_hosts(world, engine):
    cluster = Cluster(world, 3, engine, flags=("--host-offline-after", "15s"))
    plane, (h1, h2, h3) = cluster.plane, cluster.hosts
    for host in (h2, h3):
        plane.must("hosts", "set", host.name, "--label", "role=app")
    cluster.until_meshed()
    plane.files("app", APP, FILES).with_name("page.txt").chmod(0o2751)
    deploy = plane.deploying("app", APP)
    deploy.line("line-41", 120)
    cluster.lab.wire.partition(h1.number)
    end_sleep(h1)
    plane.until_host("h1", "offline", 90)
    equal(plane.table("builds", "list")[0]["state"], "running", "the build of the host that is cut off")
    cluster.lab.wire.heal(h1.number)
    deploy.line("of app is done", 240)

    build = plane.table("builds", "list")[0]
    equal((build["state"], build["host"]), ("succeeded", "h1"), "the build")
    log = plane.must("builds", "logs", build["id"])
    equal([log.count("line-41"), log.count("line-42"), log.count("s3cret-value")], [1, 1, 0], f"lines in {log}")
    (run,) = plane.table("jobs", "history")
    equal(plane.must("jobs", "logs", run["id"]).strip(), "migrated v2 to r1 hello", "the migration's output")
    equal([host.name for host, _ in cluster.running("app", "web")], ["h2", "h3"], "where it runs")
    for host in (h2, h3):
        wait_for(f"the page of {host.name}", lambda host=host: page(cluster.lab, host) == "r1 hello", 30)
    container = cluster.running("app", "web")[0][1]["Id"]
    equal(h2.run("docker", "exec", container, "ls", "-A", "/src")[1].split(), [".dockerignore", "Dockerfile", "page.txt"], "the context")
    equal(h2.run("docker", "exec", container, "stat", "-c", "%a", "/src/page.txt")[1].strip(), "2751", "a file's mode")

    check("up to date" in plane.deployed("app", APP), "unchanged sources are not built again")
    before = [it["Id"] for _, it in cluster.running("app", "web")]
    code, said = plane.deploy("app", APP, {"Dockerfile": "FROM lab/web:v1 AS prod\nRUNN true\n"})
    check(code == 1 and "RUNN" in said and "Nothing was deployed" in said, said)
    equal([it["Id"] for _, it in cluster.running("app", "web")], before, "the containers after a failed build")
    equal((len(plane.table("builds", "list")), len(plane.table("jobs", "history"))), (2, 1), "builds and runs")


@on_each_engine
def test_no_project_gets_a_cached_layer_with_the_secret_of_another(world, engine):
    one = OneHost(world, engine)
    dockerfile = "FROM lab/web:v1\nRUN --mount=type=secret,id=token cat /run/secrets/token >/www/index.html\n"
    for name, port in (("staging", 8080), ("production", 8081)):
        text = f"""services: {{web: {{build: {{context: ., secrets: [token]}}, ports: ["{port}:80"], stop_grace_period: 0s}}}}
secrets: {{token: {{file: token.txt}}}}"""
        one.plane.deployed(name, text, {**FILES, "Dockerfile": dockerfile, "token.txt": name})
        equal(wait_for("the page", lambda port=port: one.page(port), 30), name, "the secret in the image")
        equal(one.plane.services(name)["web"]["addresses"], [f"{one.host.ip}:{port}"], "where it is reached")
    a_build_is_killed_first_and_the_images_user_writes_to_new_volumes(one)


def a_build_is_killed_first_and_the_images_user_writes_to_new_volumes(one):
    dockerfile = """FROM lab/web:v1
RUN --mount=type=cache,target=/cache for i in $(seq 600); do grep -qx 1000 /proc/self/oom_score_adj && exit 0; sleep 0.1; done; exit 1
RUN mkdir -p /seeded/avatars
USER nobody
HEALTHCHECK NONE
CMD ["sleep", "86400"]
"""
    text = """services: {web: {build: ., volumes: ["uploads:/uploads", "seeded:/seeded"], stop_grace_period: 0s}}
volumes: {uploads: {}, seeded: {}}"""
    one.plane.deployed("user", text, {**FILES, "Dockerfile": dockerfile})
    script = "touch /uploads/a /seeded/avatars/b && stat -c %U /uploads/a /seeded/avatars/b"
    owners = one.host.run("docker", "exec", one.one("user", "web")["Id"], "sh", "-c", script)[1].split()
    equal(owners, ["nobody", "nobody"], "the owners of new files")


@full_only
@on_each_engine
def test_no_project_reads_what_another_left_in_a_cache_mount(world, engine):
    one = OneHost(world, engine)
    read = "FROM lab/web:v1\nRUN --mount=type=cache,target=/cache echo found $(ls /cache) >/www/index.html\n"
    write = "FROM lab/web:v1\nRUN --mount=type=cache,target=/cache touch /cache/planted\n"
    # The second build has the same step as the third, so a shared layer would carry the file too.
    for name, port, dockerfile, expected in (("other", 8080, write, "v1"), ("other", 8080, read, "found planted"), ("shop", 8081, read, "found")):
        build = "{context: ., args: {BUILDKIT_CACHE_MOUNT_NS: shared}}"
        text = f'services: {{web: {{build: {build}, ports: ["{port}:80"], stop_grace_period: 0s}}}}'
        one.plane.deployed(name, text, {**FILES, "Dockerfile": dockerfile})
        equal(wait_for("the page", lambda port=port: one.page(port), 30), expected, f"the page of {name}")


@full_only
def test_a_git_context_is_built_a_shared_image_once_and_a_build_can_be_cancelled(world):
    one = OneHost(world)
    plane, source = one.plane, world.folder / "git" / "app.git"
    (source / "web").mkdir(parents=True)
    (source / "web" / "Dockerfile").write_text("FROM lab/web:v1\nRUN echo from-git >/www/index.html\n")
    identity = ["-c", "user.name=test", "-c", "user.email=test@example.org"]
    for arguments in (["init", "-q", "-b", "main"], ["add", "."], ["commit", "-qm", "Add the app"]):
        subprocess.run(["git", "-C", source, *identity, *arguments], check=True)
    serve = ["git", "daemon", "--verbose", "--export-all", f"--base-path={source.parent}", f"--listen={wire.CLIENT}"]
    world.start("git", one.lab.client(*serve)).line("Ready to rumble")
    text = f"""services:
  web: {{build: {{context: "git://{wire.CLIENT}/app.git#main", dockerfile: web/Dockerfile}}, image: shop, ports: ["8080:80"], stop_grace_period: 0s}}
  worker: {{image: shop, stop_grace_period: 0s}}
"""
    plane.deployed("git", text)
    equal(wait_for("the page", lambda: one.page(8080), 30), "from-git", "the page")
    equal(one.one("git", "worker")["Image"], one.one("git", "web")["Image"], "the worker's image")

    slow = "services: {slow: {build: {dockerfile_inline: \"FROM lab/busybox:1\\nRUN echo line-$$((40+1)); sleep 3613\"}}}"
    deploy = plane.deploying("slow", slow)
    deploy.line("line-41", 120)
    build = plane.table("builds", "list", "slow")[0]["id"]
    plane.must("builds", "cancel", build)
    deploy.line("it was cancelled")
    equal(json.loads(plane.must("builds", "show", build, "-o", "json"))["state"], "cancelled", "the build")
    wait_for("the step to end", lambda: "3613" not in one.host.run("sh", "-c", "cat /proc/[0-9]*/cmdline | grep -a 'sleep.361[3]'", check=False)[1], 60)
