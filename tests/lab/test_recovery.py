"""Recovery after the loss of the server, as docs/guide/recover.md describes it."""

import re
import shlex
import shutil
import subprocess

import database_images
import peers
import s3
import test_backups
import test_install
import wire
from cluster import Cluster
from databases import POSTGRES, Client
from journey import follow
from muster import binary
from pebble import Pebble, Visitor
from plane import join, join_with
from released_sources import GIT_ADDRESS, GIT_TOKEN, commit, git, serve_repository
from test_backups import set_target
from test_install import says
from world import BIN, FULL, ROOT, check, equal, full_only, wait_for

unready = test_backups.unready

GUIDE = (ROOT / "docs/guide/recover.md").read_text()
FILE, DOMAIN, PATIENCE = "muster-recovery.txt", "shop.test", 300
HOST_COPY = "/var/lib/5050/server-backups"
FLAGS = ("--host-offline-after", "15s")
DATABASE = """  db:
    image: lab/postgres:15
    environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD: secret}
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 3s, retries: 120}
    volumes: ["data:/var/lib/postgresql/data", "./init:/docker-entrypoint-initdb.d"]
    x-muster: {backup: {restore_test: false}}
volumes: {data: {}}
"""
INIT = "CREATE TABLE notes (n int PRIMARY KEY);"
SOURCES = {
    "compose.yaml": """secrets: {key: {environment: API_KEY}}
services:
  web:
    build: .
    init: true
    healthcheck: {interval: 3s}
    depends_on: {db: {condition: service_healthy}}
    secrets: [key]
    volumes: ["./uploads:/www/uploads"]
    x-muster: {domains: {name: shop.test, port: 80}, backup: daily}
""" + DATABASE,
    "Dockerfile": "FROM lab/web:v1\nRUN echo built >/www/index.html && ln -s /run/secrets/key /www/key\n",
    "init/schema.sql": INIT,
}
NOTE = """services:
  note: {image: 'lab/busybox:1', command: [sleep, '36000'], init: true, volumes: ['data:/data'], x-muster: {backup: daily}}
volumes: {data: {}}
"""


class Site(Cluster):
    """A server with an off-site target and the host h1, unless it is `empty`. The other machines are spare."""

    def __init__(self, world, make_bucket, hosts=2, empty=False):
        super().__init__(world, hosts, flags=FLAGS, joined=False)
        self.bucket, self.printed = make_bucket(world, self.lab), ""
        if empty:
            return
        join(self.plane, self.hosts[0])
        if isinstance(self.bucket, s3.Seaweed):
            self.bucket.wait()
        code, out, err = set_target(self.plane, self.bucket.endpoint)
        equal(code, 0, out + err)

    def as_in_guide(self, command, *flags):
        check(command in GUIDE, f"the guide does not have `{command}`")
        return self.plane.must(*shlex.split(command)[1:], *flags, seconds=PATIENCE)

    def save_file(self):
        (self.world.folder / FILE).write_text(self.as_in_guide("muster backups recovery-file"))

    def lose_server(self):
        self.plane.kill()
        shutil.rmtree(self.plane.data)

    def recover(self, *flags, file=FILE, fails=False):
        """Runs without a login, as on a new machine."""
        command = self.plane.command("recover", file, *flags)
        env = {"PATH": "/usr/bin:/bin", "MUSTER_DATA_DIR": str(self.plane.data)}
        done = subprocess.run(command, cwd=self.world.folder, env=env, input=s3.SECRET, capture_output=True, text=True, timeout=PATIENCE)
        equal(done.returncode != 0, fails, f"whether muster recover failed, with {done.stdout}{done.stderr}")
        self.printed = done.stdout + done.stderr
        return self.printed

    def start_as_printed(self):
        argv = shlex.split(re.search(r"^  muster (server .*)", self.printed, re.M)[1])
        self.plane.child = self.world.start("recovered", self.plane.command(*argv, *FLAGS))
        self.plane.token = None
        wait_for("the server", lambda: subprocess.run(self.lab.client("curl", "-ks", "--noproxy", "*", self.plane.console.geturl()),
                                                      capture_output=True).returncode == 0, 120, pause=0.3)

    def replace_host(self, machine, printed=None):
        machine.run("cp", binary(), "/usr/local/bin/muster")
        join_with(machine, re.search(r"^  (curl .*)", printed or self.printed, re.M)[1])


def test_journey_an_app_returns_after_its_server_and_host_are_destroyed(world):
    follow(
        world, Site(world, s3.Seaweed, hosts=3 if FULL else 2),
        an_app_is_built_from_git,
        backups_go_off_site,
        everything_is_destroyed,
        a_dry_run_writes_nothing,
        three_commands_bring_it_back,
        users_and_collectors_are_known,
        the_next_commit_is_deployed_and_backed_up,
        a_dead_host_is_replaced_while_the_server_survives,
    )


def visitor(site, host, page):
    found = Visitor(site, site.ca.trust, host, DOMAIN)
    wait_for("the page", lambda: equal(found.ask(), page, "the page") or True, PATIENCE, pause=0.5)
    return found


def an_app_is_built_from_git(site):
    plane, host = site.plane, site.hosts[0]
    database_images.load(site.lab, POSTGRES.image)
    site.ca, site.repository = Pebble(site), serve_repository(plane)
    site.ca.point(DOMAIN, host.ip)
    site.repository.mkdir()
    git(site.repository, "init", "--initial-branch=main", "--template=")
    commit(site.repository, SOURCES)
    plane.must("env", "set", "shop", "API_KEY=sesame", "--no-deploy")
    plane.must("sources", "set", "shop", "http://{}:{}/.git".format(*GIT_ADDRESS), "--git-token-file", "-", "--poll", "5s", text=GIT_TOKEN)
    plane.must("users", "create", "ann", "--password-stdin", text="a long password")
    config = site.world.folder / "collector.yaml"
    config.write_text(peers.COLLECTOR.format(transport="ws", url=plane.url("ws"), name="edge", tls=f"ca_file: {plane.ca}", poll=""))
    site.world.start("collector", site.lab.client(BIN / "collector", "--config", config), env={"OPAMP_TOKEN": plane.enrolment})
    site.collector = plane.until("edge", "connected", lambda it: it["state"] == "connected", PATIENCE)
    visitor(site, host, "built")
    wait_for("the deployment", lambda: plane.api("GET", "/api/v1/sources/shop")["state"] == "synced", PATIENCE, pause=0.5)
    Client(host, "shop", "db", POSTGRES).fill(3)
    site.inside("shop", "web", "sh", "-c", "echo picture >/www/uploads/cat")


def backups_go_off_site(site):
    says(site.plane.tool("status")[1], "recovery-file")
    site.save_file()
    says(site.hosts[0].run("find", HOST_COPY)[1], ".db.zst.age", "/blobs/")
    # The server's own backup does not know these.
    for volume in ("shop/data", "shop/./uploads"):
        equal(test_backups.back_up(site.plane, volume)["target"], "offsite", "the default target")


def everything_is_destroyed(site):
    site.lose_server()
    site.hosts[0].kill()


def a_dry_run_writes_nothing(site):
    says(GUIDE, f"muster recover {FILE} --dry-run\n")
    objects = site.bucket.request(f"{s3.BUCKET}?list-type=2")
    says(site.recover("--dry-run"), "shop/data", "shop/./uploads", "intact")
    equal((site.plane.data.exists(), site.bucket.request(f"{s3.BUCKET}?list-type=2")), (False, objects), "the directory and the bucket")


def three_commands_bring_it_back(site):
    says(GUIDE, f"muster recover {FILE}\n")
    new = site.hosts[1]
    site.recover()
    site.start_as_printed()
    site.replace_host(new)
    page = visitor(site, new, "built")
    equal((page.ask("/uploads/cat"), page.ask("/key")), ("picture", "sesame"), "the upload and the secret")
    equal((Client(new, "shop", "db", POSTGRES).count(), site.ca.orders()), (3, 1), "rows and certificate orders")


def users_and_collectors_are_known(site):
    equal(site.plane.call("POST", "/api/v1/session", {"username": "ann", "password": "a long password"})[0], 200, "the login")
    again = site.plane.until("edge", "connected", lambda it: it["state"] == "connected", PATIENCE)
    equal(again["instance_uid"], site.collector["instance_uid"], "the Collector")


@full_only
def the_next_commit_is_deployed_and_backed_up(site):
    site.as_in_guide("muster approve history:server", "--yes")
    commit(site.repository, {"Dockerfile": SOURCES["Dockerfile"].replace("built", "next")})
    equal(visitor(site, site.hosts[1], "next").ask("/uploads/cat"), "picture", "the upload")
    equal(test_backups.back_up(site.plane, "shop/data")["target"], "offsite", "the target")

    def is_clean():
        status = site.plane.api("GET", "/api/v1/status")
        equal([it for it in status["items"] + status.get("notices", []) if it["kind"] in ("volume", "service", "host")], [], "the status")
        return True

    wait_for("a clean status", is_clean, PATIENCE, pause=1)


@full_only
def a_dead_host_is_replaced_while_the_server_survives(site):
    _, dead, new = site.hosts
    Client(dead, "shop", "db", POSTGRES).run("write 4")
    test_backups.back_up(site.plane, "shop/data")
    dead.kill()
    site.replace_host(new, site.plane.must("hosts", "add", "--replace", "h1"))
    equal(visitor(site, new, "next").ask("/uploads/cat"), "picture", "the upload")
    equal(Client(new, "shop", "db", POSTGRES).count(), 4, "the rows of the latest backup")


def site_with_a_note(world, hosts=1):
    site = Site(world, s3.Faulty, hosts)
    (world.folder / "app/motd").mkdir(parents=True)
    built = NOTE.replace("image: 'lab/busybox:1'", "build: .").replace("'data:/data'", "'data:/data', './motd:/motd:ro'")
    site.plane.deployed("app", built, {"motd/text": "hello", "Dockerfile": "FROM lab/busybox:1\nRUN touch /built\n"})
    site.inside("app", "note", "sh", "-c", "echo old >/data/note")
    test_backups.back_up(site.plane, "app/data")
    site.save_file()
    return site


@full_only
def test_a_surviving_host_keeps_its_newer_data_and_the_lost_servers_backups_stay(world):
    site = site_with_a_note(world)
    plane, objects = site.plane, site.bucket.objects.copy()
    site.inside("app", "note", "sh", "-c", "echo new >/data/note")
    plane.deployed("later", NOTE)
    containers = [site.one(it, "note")[1]["Id"] for it in ("app", "later")]
    wait_for("both project records", lambda: site.hosts[0].run("ls", "/var/lib/5050/records")[1].count("prj_") >= 2, 60)
    site.lose_server()
    site.bucket.objects = objects.copy()
    site.recover()
    site.start_as_printed()
    wait_for("the later project", lambda: plane.services("later") and not plane.host("h1")["adopting"], PATIENCE, pause=0.5)
    site.as_in_guide("muster approve history:server", "--yes")
    equal([site.one(it, "note")[1]["Id"] for it in ("app", "later")], containers, "the containers")
    equal((site.inside("app", "note", "cat", "/data/note"), plane.api("GET", "/api/v1/restores")["items"]), ("new\n", []), "data and restores")
    for _ in range(7):
        site.save_file()
    equal({key: site.bucket.objects.get(key) for key in objects}, objects, "the lost server's objects")
    equal(len([it for it in site.bucket.objects.keys() - objects if it.endswith(".db.zst.age")]), 5, "the new server's own backups")


@full_only
def test_a_server_without_a_bucket_returns_from_the_copy_on_its_host(world):
    site = Site(world, s3.Faulty, hosts=1, empty=True)
    plane, (host,) = site.plane, site.hosts
    join(plane, host)
    plane.deployed("app", NOTE.replace("image: 'lab/busybox:1'", "build: ."), {"Dockerfile": "FROM lab/busybox:1\nRUN touch /built\n"})
    site.inside("app", "note", "sh", "-c", "echo kept >/data/note")
    container = site.one("app", "note")[1]["Id"]
    site.save_file()
    site.lose_server()
    says(site.recover(fails=True), HOST_COPY)
    says(GUIDE, f"{HOST_COPY} .")
    shutil.copytree(host.path(HOST_COPY), world.folder / "server-backups")
    check("lacks" not in site.recover(), site.printed)
    site.start_as_printed()
    wait_for("the host", lambda: (it := plane.host("h1"))["state"] == "online" and not it["adopting"], PATIENCE, pause=0.5)
    site.as_in_guide("muster approve history:server", "--yes")
    equal((site.one("app", "note")[1]["Id"], site.inside("app", "note", "cat", "/data/note")), (container, "kept\n"), "the container and its data")
    site.save_file()
    equal([it["host"] for it in plane.api("GET", "/api/v1/server-backup")["copies"]], [None, "h1"], "the new server's copies")
    equal(len(list(host.path(HOST_COPY).glob("*/*/*/*.db.zst.age"))), 2, "the backups of both servers")


@full_only
def test_recover_names_what_is_wrong_and_can_be_repeated(world):
    site = site_with_a_note(world)
    site.save_file()
    folder, objects = world.folder, site.bucket.objects
    says(site.recover(fails=True), "is not empty")
    (folder / "key").write_text(site.plane.must("backups", "export-key"))
    site.lose_server()

    bucket = ("--location", f"s3://{s3.BUCKET}/muster", "--endpoint", site.bucket.endpoint, "--access-key-id", s3.KEY_ID)
    subprocess.run(["age-keygen", "-o", folder / "other"], check=True, capture_output=True)
    says(site.recover(file="app/compose.yaml", fails=True), "no backup key")
    says(site.recover(file="key", fails=True), "--location")
    says(site.recover(*bucket, file="other", fails=True), "another installation")
    says(site.recover("--location", f"s3://{s3.BUCKET}/typo", fails=True), "no backup of a server")
    says(site.recover(*bucket, "--dry-run", file="key"), "intact")

    small = folder / "small"
    small.mkdir()
    wire.run("mount", "-t", "tmpfs", "-o", "size=64k", "none", str(small))
    world.later(lambda: wire.run("umount", str(small)))
    says(site.recover("--data-dir", small, fails=True), "not enough space")

    # The last case leaves a partial directory.
    for part, flags, advice in ((".db.zst", (), "--backup"), ("/app/data/", ("--dry-run",), "app/data"), ("/blobs/", (), "--skip-damaged")):
        key = max(it for it in objects if part in it)
        whole, objects[key] = objects[key], objects[key][:-1]
        says(site.recover(*flags, fails=True), advice)
        objects[key] = whole
    check(not (site.plane.data / "muster.db").exists(), "a partial directory has a database")
    command = re.search(r"curl .*", site.recover())[0]
    says(site.recover(), "already recovered", command)
    site.start_as_printed()
    site.plane.until_host("h1", "online", PATIENCE)


@full_only
def test_a_new_server_imports_the_key_and_a_dead_hosts_init_directory_is_no_obstacle(world):
    site = Site(world, s3.Seaweed, hosts=3)
    plane, (first, second, third) = site.plane, site.hosts
    database_images.load(site.lab, POSTGRES.image)
    (world.folder / "shop/init").mkdir(parents=True)
    files = ("services:\n" + DATABASE, {"init/schema.sql": INIT})
    plane.deployed("shop", *files)
    Client(first, "shop", "db", POSTGRES).fill(3)
    backup = test_backups.back_up(plane, "shop/data")["id"]
    site.save_file()
    first.kill()
    site.replace_plane(binary())

    versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    site.bucket.request(f"{s3.BUCKET}?versioning=", "-X", "PUT", "--data", versioning)
    says("".join(set_target(plane, site.bucket.endpoint)[1:]), "lifecycle")
    site.as_in_guide(f"muster backups import-key {FILE}")
    wait_for("the old backup", lambda: backup in [it["id"] for it in test_backups.succeeded(plane)], PATIENCE, pause=0.5)
    join(plane, second)
    plane.deployed("shop", *files)
    join(plane, third)
    second.kill()
    plane.until_host("h2", "offline", PATIENCE)
    plane.must("backups", "restore", backup, "--yes", seconds=PATIENCE)
    equal(Client(third, "shop", "db", POSTGRES).count(), 3, "the rows")


@full_only
def test_install_sh_recovers_a_server_at_another_url(world):
    site = site_with_a_note(world, hosts=2)
    new = site.hosts[1]
    url = f"https://{new.ip}:5050"
    site.lose_server()
    site.hosts[0].kill()
    # A plain HTTP endpoint must be on loopback.
    endpoint = s3.serve(world, site.lab, site.bucket.handle, f"/proc/{new.pid}/ns/net")
    file = world.folder / FILE
    file.write_text(file.read_text().replace(site.bucket.endpoint, endpoint))
    test_install.serve(world, new, test_install.dist(world.folder / "dist", binary(), DIST_FORMATS="tarball"))
    says(GUIDE, f"--recover {FILE}")
    printed = test_install.install(new, "--release-url", test_install.RELEASE_URL, "--recover", file, "--public-url", url)
    says(printed, f"MUSTER_LISTEN is {wire.CLIENT}:5050")
    new.run("sed", "-i", f"s/{wire.CLIENT}/{new.ip}/", "/etc/default/muster")
    new.run("systemctl", "restart", "muster")
    wait_for("the server", lambda: check(new.run("curl", "-ks", "--noproxy", "*", url, check=False)[0] == 0, new.log("muster")[-600:]) or True, PATIENCE, pause=1)
    join_with(new, re.search(r"^  (curl .*)", printed, re.M)[1])
    equal(wait_for("the note", lambda: site.inside("app", "note", "cat", "/data/note", "/motd/text"), PATIENCE, pause=0.5), "old\nhello", "the files")
