"""Weeks of builds and deployments on a small disk. SOAK_ROUNDS sets their number."""

import concurrent.futures
import os
import threading

import debian_images
import projects
from grounds import ENGINES, OneHost, on_each_engine
from plane import join
from private_registry import PrivateRegistry
from world import check, equal, full_only, starts_first, wait_for

NGINX = """user root; pid /tmp/nginx.pid; error_log stderr; events {}
http { access_log off; server { listen 80; location / { proxy_pass http://backend; } } }
"""
FILES = {
    "nginx.conf": NGINX,
    "frontend.Dockerfile": 'FROM lab/nginx:1\nCOPY nginx.conf /etc/\nCMD ["/usr/sbin/nginx", "-c", "/etc/nginx.conf", "-g", "daemon off;"]\n',
    "Dockerfile": "FROM lab/web:v1\nARG VERSION\nRUN echo $VERSION >/www/index.html && head -c 60000000 /dev/zero >/padding\n",
    ".dockerignore": "compose.yaml\n",
}
APP = f"""services:
  frontend:
    build: {{context: ., dockerfile: frontend.Dockerfile}}
    depends_on: {{backend: {{condition: service_healthy}}}}
    ports: ["8080:80"]
  backend:
    build: {{context: ., args: {{VERSION: ROUND}}}}
{projects.WELL}"""
TAGGED = f"""services:
  web:
    image: REGISTRY/app:latest
    pull_policy: always
    ports: ["8081:80"]
{projects.WELL}"""
DNSMASQ = """[Service]
Type=forking
ExecStart=/usr/sbin/dnsmasq --conf-file=/dev/null --user=root --no-resolv --address=/printer.test/192.0.2.7
[Install]
WantedBy=multi-user.target
"""


def watch_disk(world, host):
    """Returns a list whose item is the highest usage of the host's disk so far, in percent."""
    peak, done = [0.0], threading.Event()

    def watch():
        while not done.wait(0.05):
            disk = os.statvfs(host.folder / "disk")
            peak[0] = max(peak[0], 100 - 100 * disk.f_bavail / disk.f_blocks)

    threading.Thread(target=watch, daemon=True).start()
    world.later(done.set)
    return peak


def foreign_cache(host):
    """Builds something as the machine's owner and removes the image. Returns a function that lists its cache records."""
    script = "/usr/bin/docker build --tag theirs - && docker rmi theirs"
    host.run("sh", "-c", script, text="FROM lab/busybox:1\nRUN echo theirs >/theirs\n", env={"DOCKER_BUILDKIT": "1"}, seconds=180)
    return lambda: [it["ID"] for it in host.engine.call("GET", "/system/df")["BuildCache"] if "theirs" in it["Description"]]


@full_only
@on_each_engine
@starts_first
def test_h62_soak_of_builds_and_a_moving_tag_fails_no_request_and_never_fills_the_disk(world, engine):
    # Thirty rounds write more than the disk holds.
    rounds = int(os.environ.get("SOAK_ROUNDS", "100" if engine == ENGINES[-1] else "30"))
    ground = OneHost(world, engine, joined=False)
    host, plane = ground.host, ground.plane
    debian_images.unpack_postgresql()
    ground.lab.load(debian_images.archive())
    host.unit("dnsmasq", DNSMASQ)
    their_cache = foreign_cache(host)
    cache, images = their_cache(), {it["Id"] for it in host.engine.call("GET", "/images/json")}
    check(cache, "the owner's build left no cache")
    join(plane, host)
    registry = PrivateRegistry(world, host.netns, "robot:password")
    plane.api("PUT", "/api/v1/registries", {"registry": registry.address, "username": "robot", "password": "password"})
    tagged = plane.files("tagged", TAGGED.replace("REGISTRY", registry.address), None)
    peak = watch_disk(world, host)

    def deploy(version):
        registry.push(version, padding=20_000_000)
        app = plane.files("app", APP.replace("ROUND", version), FILES)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(lambda flags: plane.must("deploy", "--yes", "-f", *flags, seconds=600), [[app], [tagged, "--force"]]))
        wait_for(f"both pages to say {version}", lambda: [ground.page(8080), ground.page(8081)] == [version] * 2, 60)

    deploy("r0")
    frontend = ground.one("app", "frontend")
    pollers = [ground.poll(port, pause=0.1) for port in (8080, 8081)]
    for number in range(1, rounds + 1):
        deploy(f"r{number}")
        if number == 1:
            # An image that the owner tags is theirs.
            images.add(kept := ground.one("tagged", "web")["Image"])
            host.run("docker", "tag", kept, f"{registry.address}/app:kept")
        check(peak[0] <= 90, f"the disk was {peak[0]:.0f} % full in round {number}")
        equal([it.failures for it in pollers], [[], []], f"failed requests in round {number}")
    for poller in pollers:
        poller.unbroken()

    now = ground.one("app", "frontend")
    equal((now["Id"], now["State"]["Pid"]), (frontend["Id"], frontend["State"]["Pid"]), "the frontend's container and process")
    check("192.0.2.7" in host.run("busybox", "nslookup", "-type=a", "printer.test", host.ip)[1], "dnsmasq no longer answers")
    equal(images - {it["Id"] for it in host.engine.call("GET", "/images/json")}, set(), "the owner's images that are gone")
    equal(their_cache(), cache, "the owner's build cache")
    ground.foreign.untouched()
    registry.content.clear()
    plane.must("services", "rollback", "tagged/web", "--yes")
    equal(ground.page(8081, seconds=20), f"r{rounds - 1}", "the page after a rollback without the registry")
    print(f"soak: {rounds} rounds, {sum(len(it.answers) for it in pollers)} requests, disk at most {peak[0]:.0f} % full")
