"""An ordinary Compose file in Gitea, deployed without an option that makes it safer, and seen from another machine."""

import json
import socket

import database_images
import gitea
import journey
import sockets
from grounds import OneHost
from test_git_sources import until
from visitor import until_status, visit
from world import check, equal, starts_first, wait_for

unready = gitea.unready

PATIENCE = 300
ROWS = 50
PREVIEW = "shop--preview-1"
PULL_REQUEST = f"/repos/{gitea.USER}/shop/issues/1"
LOGIN = "ann:open sesame"
# Production's variables. Its rows and its upload are made from them.
PLANTED = {"PASSWORD": "planted-password-7c1e", "PERSON": "planted.person", "UPLOAD": "planted-upload-7c1e"}
MASK = """psql -c "UPDATE users SET email = 'user' || id || '@masked.test'"\n"""
# The data is written at the first start, so the first backup has it. It is random, so only a restore can bring it back.
FILES = {
    "Dockerfile": "FROM lab/postgres:15\nCOPY --chmod=755 users /www/cgi-bin/\nCOPY start.sh mask.sh /\nENTRYPOINT []\nCMD sh /start.sh\n",
    "start.sh": """[ -e /www/uploads/passport ] || echo "$UPLOAD $(cat /proc/sys/kernel/random/uuid)" >/www/uploads/passport
echo shop >/www/index.html
exec httpd -f -p 80 -h /www
""",
    "users": """#!/bin/sh
rows=$(psql -Atc 'SELECT email FROM users ORDER BY id') && printf 'Content-Type: text/plain\\n\\n%s' "$rows"
""",
    "seed.sh": f"""psql -U postgres -c "CREATE TABLE users AS
  SELECT id, '$PERSON.' || left(md5(random()::text), 8) || '@mail.test' AS email FROM generate_series(1, {ROWS}) id"
""",
    "mask.sh": "true\n",
    "compose.yaml": """services:
  db:
    image: lab/postgres:15
    environment: {POSTGRES_PASSWORD: "${PASSWORD}", PERSON: "${PERSON}"}
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 3s, start_period: 120s}
    ports: ["5432:5432"]
    volumes: ["data:/var/lib/postgresql/data"]
    configs: [{source: seed, target: /docker-entrypoint-initdb.d/seed.sh}]
  web:
    build: .
    stop_signal: SIGKILL
    environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: "${PASSWORD}", UPLOAD: "${UPLOAD}"}
    healthcheck: {test: [CMD, pidof, httpd], interval: 3s, start_period: 120s}
    depends_on: {db: {condition: service_healthy}}
    volumes: ["uploads:/www/uploads"]
    tmpfs: [/var/lib/postgresql/data]
    x-muster:
      domains: [{name: shop.test, port: 80, https: false}]
      jobs:
        mask: {command: [sh, /mask.sh]}
volumes: {data: , uploads: }
configs:
  seed: {file: seed.sh}
""",
}


class Shop(OneHost):
    def __init__(self, world):
        super().__init__(world)
        self.gitea = gitea.Gitea(self)
        database_images.load(self.lab, "postgres:15")

    def content(self, domain, login=""):
        """The rows and the upload."""
        return [until_status(self.host, f"{domain}/{path}", 200, login) for path in ("cgi-bin/users", "uploads/passport")]

    def comments(self):
        return "\n".join(comment["body"] for comment in self.gitea.api(f"{PULL_REQUEST}/comments"))

    def until_preview(self, commit, outcome):
        """Waits for either outcome, so that the wrong one fails at once. Returns what `previews show` prints."""
        def probe():
            comments = self.comments()
            ended = [it for it in ("is ready", "has failed") if f"{commit[:12]} {it}" in comments]
            check(ended, f"{comments} {self.plane.api('GET', '/api/v1/previews')}")
            return ended

        ended = wait_for("the comment", probe, PATIENCE, pause=2)
        shown = self.plane.must("previews", "show", PREVIEW)
        equal(ended, [outcome], shown)
        return shown

    def files_with_planted_values(self, project):
        directories = [mount["Source"] for container in self.ours(project) for mount in container["Mounts"] if mount["Type"] == "volume"]
        check(len(directories) >= 2, f"the volumes of {project}: {directories}")
        code, found = self.host.run("grep", "-rlF", *(f"-e{value}" for value in PLANTED.values()), *directories, check=False)
        return found if code == 0 else ""


def has_no_planted_value(text, what):
    equal([value for value in PLANTED.values() if value in text], [], f"production's values in {what}")


def a_push_deploys_the_shop(shop):
    plane = shop.plane
    plane.must("env", "set", "shop", *(f"{name}={value}" for name, value in PLANTED.items()), "--no-deploy")
    commit = shop.gitea.push(FILES)
    flags = ("--git-ca", shop.gitea.ca, "--forge-token-file", "-", "--previews", "pr-{number}.shop.test", "--preview-masking-job", "web/mask")
    token = shop.gitea.new_token("forge", "write:repository", "write:issue")
    saved = json.loads(plane.must("sources", "set", "shop", shop.gitea.url, *flags, "-o", "json", text=token))
    shop.gitea.add_hook(saved["source"]["hook_url"], saved["secret"])
    plane.must("env", "set", "shop", "--previews", *(f"{name}=test" for name in PLANTED))
    until(plane, "shop", commit, "synced")
    shop.original = rows, upload = shop.content("shop.test")
    equal((rows.count(PLANTED["PERSON"]), upload.count(PLANTED["UPLOAD"])), (ROWS, 1), "the planted values")


def only_its_host_reaches_the_database(shop):
    def connects(namespace, address, port):
        [client] = sockets.make(namespace, family=socket.AF_INET6 if ":" in address else socket.AF_INET)
        with client:
            client.settimeout(3)
            return client.connect_ex((address, port)) == 0

    wait_for("the port on loopback", lambda: connects(shop.host.netns, "127.0.0.1", 5432), pause=0.3)
    for address in (shop.host.ip, shop.ipv6):
        wait_for(f"the ingress at {address}", lambda address=address: connects(shop.lab.wire.path, address, 80), pause=0.3)
        check(not connects(shop.lab.wire.path, address, 5432), f"another machine reaches the database at {address}")


def backups_that_nobody_asked_for_restore_the_rows_and_the_upload(shop):
    def probe():
        backups = shop.plane.api("GET", "/api/v1/backups?project=shop")["items"]
        equal({it["volume"] for it in backups if it["state"] == "succeeded"}, {"data", "uploads"}, "the volumes with a backup")
        return True

    wait_for("the first backups", probe, PATIENCE, pause=1)
    shop.inside("shop", "web", "sh", "-c", "psql -c 'DELETE FROM users' && echo lost >/www/uploads/passport")
    equal(shop.content("shop.test"), ["", "lost\n"], "the damaged data")
    shop.plane.must("backups", "restore", "shop/data", "shop/uploads", "--yes", seconds=PATIENCE)
    equal(shop.content("shop.test"), shop.original, "the restored data")


def production_gets_a_login(shop):
    user, password = LOGIN.split(":")
    shop.plane.must("domains", "rules", "set", "shop.test", "--basic-auth", user, text=password)
    until_status(shop.host, "shop.test", 401)


def a_mask_that_does_nothing_fails_and_names_the_column(shop):
    commit = shop.gitea.push({"README.md": "A shop.\n"}, "change")
    shop.gitea.api(f"/repos/{gitea.USER}/shop/pulls", {"title": "Change", "head": "change", "base": "main"})
    shown = shop.until_preview(commit, "has failed")
    check("users.email" in shown, shown)
    has_no_planted_value(shown + shop.comments(), "the reason")
    check(PREVIEW not in shop.host.run("docker", "volume", "ls")[1], "the preview has got data")


def a_real_mask_gives_a_preview_behind_productions_login(shop):
    until(shop.plane, "shop", shop.gitea.push({"mask.sh": MASK}), "synced")
    shop.until_preview(shop.gitea.push({"README.md": "A good shop.\n"}, "change"), "is ready")
    rows, _ = shop.content("pr-1.shop.test", LOGIN)
    equal(rows.split(), [f"user{number}@masked.test" for number in range(1, ROWS + 1)], "the preview's rows")
    for login in ("", "ann:guess"):
        equal(visit(shop.host, "pr-1.shop.test/cgi-bin/users", login)[0], 401, f"the preview's status for the login {login!r}")


def the_preview_has_none_of_productions_values(shop):
    has_no_planted_value("".join(shop.content("pr-1.shop.test", LOGIN)), "its pages")
    has_no_planted_value(shop.comments() + shop.plane.must("logs", PREVIEW), "its comment and logs")
    has_no_planted_value(json.dumps([shop.one(PREVIEW, service) for service in ("db", "web")]), "its containers")
    for project in ("shop", PREVIEW):
        shop.inside(project, "web", "psql", "-c", "CHECKPOINT")
    in_production = shop.files_with_planted_values("shop")
    check("passport" in in_production and "/base/" in in_production, f"the search misses production's own data: {in_production}")
    equal(shop.files_with_planted_values(PREVIEW), "", "its files with production's values")
    equal(shop.content("shop.test", LOGIN), shop.original, "production's data")


@starts_first
def test_journey_an_ordinary_compose_file_is_safe_without_a_flag(world):
    journey.follow(
        world, Shop(world),
        a_push_deploys_the_shop,
        only_its_host_reaches_the_database,
        backups_that_nobody_asked_for_restore_the_rows_and_the_upload,
        production_gets_a_login,
        a_mask_that_does_nothing_fails_and_names_the_column,
        a_real_mask_gives_a_preview_behind_productions_login,
        the_preview_has_none_of_productions_values,
    )
