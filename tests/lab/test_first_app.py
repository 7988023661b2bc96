"""A Dockerfile becomes an app without any YAML: in the browser, from Git and with the CLI."""

import re

import database_images
from grounds import OneHost
from pebble import Pebble, Visitor
from released_sources import GIT_ADDRESS, GIT_TOKEN, commit, git, serve_repository
from test_console import Machine, browse
from world import check, equal, full_only, starts_first, wait_for

unready = database_images.unready

DOMAIN, PASSWORD = "shop.example.com", "open-sesame"
URL = "http://{}:{}/.git".format(*GIT_ADDRESS)
# Several stages and ports, a variable, a continuation line and CRLF.
DOCKERFILE = """FROM lab/busybox:1 AS build
EXPOSE 80
COPY index.html /index.html
FROM lab/web:v1
ARG PORT=3000
COPY --from=build /index.html /www/
EXPOSE 9229 \\
  ${PORT}
CMD ["/bin/httpd", "-f", "-p", "3000", "-h", "/www"]
""".replace("\n", "\r\n")
APP = {"Dockerfile": DOCKERFILE, "index.html": "one"}


def stock_image(ground, name, official):
    """Puts a lab image where the generated file looks for the official one."""
    database_images.load(ground.lab, name)
    ground.host.run("docker", "tag", f"lab/{name}", official)


def repository(ground):
    folder = serve_repository(ground.plane)
    folder.mkdir()
    git(folder, "init", "--initial-branch=main", "--template=")
    return folder


def sync(ground, head, state):
    def probe():
        source = ground.plane.api("GET", "/api/v1/sources/shop")
        check((source["commit"], source["state"]) == (head, state), f"the source is {source}")
        return source

    ground.plane.api("POST", "/api/v1/sources/shop/sync")
    return wait_for(f"the commit to be {state}", probe, 120, pause=0.3)


def back_up(ground, database):
    """Tries again if the schedule's first backup is in the way."""
    wait_for("a backup", lambda: ground.plane.must("backups", "create", f"shop/{database}-data") or True, 120, pause=1)


def variable(ground, name):
    return dict(it.split("=", 1) for it in ground.one("shop", "web")["Config"]["Env"])[name]


def published_page(ground):
    [address] = ground.plane.services("shop")["web"]["addresses"]
    ip, _, port = address.partition(":")
    equal(ip, ground.host.ip, "the address")
    return ground.page(int(port))


class Site(Machine):
    """What the browser asks for."""

    def __init__(self, ground, ca):
        super().__init__(ground)
        self.ca, self.url = ca, None

    def app(self, _):
        return {"repository": URL, "token": GIT_TOKEN, "domain": DOMAIN, "password": PASSWORD}

    def opens(self, url):
        self.url = url

    def page(self):
        return Visitor(self.ground, self.ca.trust, self.host, DOMAIN).ask(login=f"admin:{PASSWORD}")


@full_only
@starts_first
def test_in_the_browser_a_repository_with_a_dockerfile_becomes_an_app_with_postgresql_https_and_a_backup(world):
    ground = OneHost(world)
    stock_image(ground, "postgres:18", "postgres:18")
    ca, folder = Pebble(ground), repository(ground)
    ca.point(DOMAIN, ground.host.ip)
    commit(folder, APP)
    site = Site(ground, ca)
    browse(world, site, "a repository with a Dockerfile")

    equal(site.url, f"https://{DOMAIN}", "the address of the Open button")
    wait_for("the page", lambda: equal(site.page(), "one", "the page") or True, 30)
    check(Visitor(ground, ca.trust, ground.host, DOMAIN).ask().startswith("failed"), "the site is public")
    equal(ground.plane.services("shop")["web"]["ports"], [], "published ports")
    ground.leads_to("shop", "web", "postgres", "postgres")

    def sql(text):
        return ground.inside("shop", "postgres", "psql", variable(ground, "DATABASE_URL"), "-qAtc", text).strip()

    sql("CREATE TABLE notes AS SELECT 42 AS n")
    back_up(ground, "postgres")
    database = ground.one("shop", "postgres")["Id"]
    sync(ground, commit(folder, {"index.html": "two"}), "synced")
    equal((site.page(), sql("TABLE notes"), ground.one("shop", "postgres")["Id"]), ("two", "42", database), "after a push")


@full_only
def test_mariadb_and_valkey_outlast_a_compose_file_that_comes_and_goes_and_their_backups_restore(world):
    ground = OneHost(world)
    plane, folder = ground.plane, repository(ground)
    stock_image(ground, "mariadb:10.11", "mariadb:11.8")
    stock_image(ground, "valkey:9", "valkey/valkey:9")
    head = commit(folder, APP)
    plane.must("sources", "set", "shop", URL, "--git-token-file", "-", "--database", "mariadb", "--database", "valkey", text=GIT_TOKEN)
    sync(ground, head, "synced")
    equal(published_page(ground), "one", "the page")
    user, password, host, name = re.fullmatch(r"mysql://(\w+):(\w+)@(\w+):3306/(\w+)", variable(ground, "DATABASE_URL")).groups()
    ground.inside("shop", "mariadb", "mariadb", f"-h{host}", f"-u{user}", f"-p{password}", name, "-e", "CREATE TABLE notes AS SELECT 42 AS n")
    check("OK" in ground.inside("shop", "valkey", "valkey-cli", "-u", variable(ground, "REDIS_URL"), "SET", "note", "42"), "Valkey refuses the URL")
    check("NOAUTH" in ground.inside("shop", "valkey", "valkey-cli", "PING", check_code=False)[1], "Valkey needs no password")
    for database, found in (("mariadb", "1 rows"), ("valkey", "1 keys")):
        back_up(ground, database)
        report = plane.must("backups", "test", f"shop/{database}-data", seconds=240)
        check(found in report, report)

    databases = [ground.one("shop", it)["Id"] for it in ("mariadb", "valkey")]
    sync(ground, commit(folder, {"compose.yaml": 'services: {web: {build: ., ports: ["8080:3000"], healthcheck: {disable: true}}}'}), "synced")
    equal(ground.page(8080), "one", "the page on the file's port")
    (folder / "compose.yaml").unlink()
    source = sync(ground, commit(folder, {"index.html": "two"}), "waiting")
    check("was deployed from compose.yaml" in source["reasons"][0] and ground.page(8080) == "one", source)
    plane.must("sources", "approve", "shop", "--yes")
    equal((published_page(ground), [ground.one("shop", it)["Id"] for it in ("mariadb", "valkey")]), ("two", databases), "after the approval")


@full_only
def test_the_cli_deploys_a_dockerfile_and_does_not_fall_back_to_it_unasked(world):
    ground = OneHost(world)
    plane, deploy = ground.plane, ("deploy", "--project", "shop", "--yes")
    (world.folder / ".dockerignore").write_text("*\n!index.html\n")
    for name, text in APP.items():
        (world.folder / name).write_text(text)
    plane.must(*deploy)
    equal(published_page(ground), "one", "the page")
    plane.must("init")
    check("up to date" in plane.must(*deploy), "the written file differs from the generated one")
    file = world.folder / "compose.yaml"
    file.write_text(file.read_text().replace('["3000"]', '["8080:3000"]'))
    plane.must(*deploy)
    file.unlink()
    code, _, said = plane.tool(*deploy)
    check(code != 0 and "was deployed from compose.yaml" in said and ground.page(8080) == "one", said)
