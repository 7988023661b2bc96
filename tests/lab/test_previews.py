"""Previews of pull requests on a real Gitea, from their opening to their end."""

import json
import subprocess

import database_images
import databases
import projects
import sockets
import wire
from gitea import USER, Gitea
from grounds import OneHost
from test_git_sources import unready, until
from world import check, equal, full_only, wait_for

__all__ = ["unready"]

APP = f"""services:
  web:
    build: .
    ports: ["8080:80"]
    environment: {{KEY: "${{KEY:-}}"}}
    volumes: ["data:/data"]
    x-muster: {{domains: [{{name: shop.test, port: 80, https: false}}]}}
{projects.WELL}
volumes: {{data: }}
"""
DOCKERFILE = "FROM lab/web:v1\nCOPY index.html /www/\n"
PREVIEW = "shop--preview-1"


@full_only
def test_a_pull_request_gets_a_preview_that_follows_it_and_leaves_nothing(world):
    ground = OneHost(world)
    plane, gitea = ground.plane, Gitea(ground)
    plane.must("env", "set", "shop", "KEY=production", "--no-deploy")
    commit = gitea.push({"compose.yaml": APP, "Dockerfile": DOCKERFILE, "index.html": "production"})
    command = ("sources", "set", "shop", gitea.url, "--git-ca", gitea.ca, "--forge-token-file", "-", "--previews", "pr-{number}.shop.test")
    code, _, error = plane.tool(*command, text=gitea.new_token("weak", "write:repository"))
    check(code != 0 and "write:issue" in error, error)
    saved = json.loads(plane.must(*command, "-o", "json", text=gitea.new_token("forge", "write:repository", "write:issue")))
    gitea.add_hook(saved["source"]["hook_url"], saved["secret"])
    plane.must("env", "set", "shop", "--previews", "KEY=test")
    until(plane, "shop", commit, "synced")

    def comments():
        return [comment["body"] for comment in gitea.api(f"/repos/{USER}/shop/issues/1/comments")]

    def until_ready(commit, page):
        ready = f"{commit[:12]} is ready: http://pr-1.shop.test"

        def probe():
            check(any(ready in text for text in comments()), plane.tool("previews", "show", PREVIEW))
            return True

        wait_for("the comment", probe, 180, pause=1)
        visit = ground.lab.client("curl", "-s", "-H", "Host: pr-1.shop.test", f"http://{ground.host.ip}/")
        equal(subprocess.run(visit, capture_output=True, text=True, check=False).stdout, page, "the preview's page")
        equal(ground.page(8080), "production", "production's page")

    ground.inside("shop", "web", "touch", "/data/production")
    commit = gitea.push({"index.html": "one"}, "change")
    gitea.api(f"/repos/{USER}/shop/pulls", {"title": "Change", "head": "change", "base": "main"})
    until_ready(commit, "one")
    equal(ground.inside(PREVIEW, "web", "sh", "-c", "echo $KEY; ls /data").strip(), "test", "the preview's variable and data")
    shown = plane.must("previews", "show", PREVIEW)
    check("In production" in shown and "web" in shown.split("In production")[1], shown)
    until_ready(gitea.push({"index.html": "two"}, "change"), "two")

    gitea.api(f"/repos/{USER}/shop/pulls/1", {"state": "closed"}, "PATCH")
    wait_for("the removal", lambda: plane.api("GET", "/api/v1/previews")["items"] == [], 180, pause=1)
    equal(comments(), ["The preview was removed, because its pull request is closed."], "the comments")
    for listing in (("ps", "-a"), ("volume", "ls"), ("network", "ls")):
        wait_for(f"docker {listing}", lambda listing=listing: PREVIEW not in ground.host.run("docker", *listing, check=False)[1], 60, pause=1)
    check(PREVIEW not in json.dumps(plane.api("GET", "/api/v1/images")), "an image is left")
    equal(ground.page(8080), "production", "production's page")


SECRET, PERSON = "marked-secret-7c1e", "marked-person-7c1e"
MASK = "psql -c \"UPDATE users SET email = id || '@masked.test'\""
WITH_DATABASE = {
    "Dockerfile": "FROM lab/postgres:15\nCOPY --chmod=755 emails /www/cgi-bin/\nCOPY migrate.sql mask.sh /\n",
    "emails": "#!/bin/sh\nfirst=$(psql -Atc 'SELECT * FROM users WHERE id = 1') && printf 'Content-Type: text/plain\\n\\n%s' \"$first\"\n",
    "migrate.sql": "CREATE TABLE IF NOT EXISTS users (id int, email text);\n",
    "mask.sh": MASK,
    "compose.yaml": """services:
  db:
    image: lab/postgres:15
    environment: {POSTGRES_PASSWORD: "${PASSWORD:?}"}
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 500ms, start_period: 60s}
    volumes: ["data:/var/lib/postgresql/data"]
  web:
    build: .
    entrypoint: [sh, -c, 'exec "$$@"', sh]
    command: [httpd, -f, -p, "80", -h, /www]
    stop_signal: SIGKILL
    environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: "${PASSWORD}"}
    healthcheck: {test: [CMD, pidof, httpd], interval: 500ms, start_period: 60s}
    depends_on: {db: {condition: service_healthy}}
    ports: ["8080:80"]
    volumes: ["uploads:/uploads"]
    x-muster:
      domains: [{name: shop.test, port: 80, https: false, probe: /cgi-bin/emails}]
      jobs:
        migrate: {pre_deploy: true, command: [psql, -v, ON_ERROR_STOP=1, -f, /migrate.sql]}
        mask: {command: [sh, /mask.sh]}
volumes: {data: , uploads: }
""",
}


@full_only
def test_a_preview_migrates_a_masked_copy_and_holds_no_byte_of_productions_secrets(world):
    ground = OneHost(world)
    plane, gitea, host = ground.plane, Gitea(ground), ground.host
    database_images.load(ground.lab, "postgres:15")
    plane.must("env", "set", "shop", f"PASSWORD={SECRET}", "--no-deploy")
    commit = gitea.push({**WITH_DATABASE, "mask.sh": "exit 3"})
    flags = ("--git-ca", gitea.ca, "--forge-token-file", "-", "--previews", "pr-{number}.shop.test", "--preview-masking-job", "web/mask")
    token = gitea.new_token("forge", "write:repository", "write:issue")
    saved = json.loads(plane.must("sources", "set", "shop", gitea.url, *flags, "-o", "json", text=token))
    gitea.add_hook(saved["source"]["hook_url"], saved["secret"])
    plane.must("env", "set", "shop", "--previews", "PASSWORD=for-previews")
    until(plane, "shop", commit, "synced")
    ground.inside("shop", "web", "psql", "-c", f"INSERT INTO users SELECT n, '{PERSON}' || n FROM generate_series(1, 500) n")
    ground.inside("shop", "web", "sh", "-c", f"echo {PERSON} > /uploads/passport")
    password_hash = ground.inside("shop", "web", "psql", "-Atc", "SELECT rolpassword FROM pg_authid WHERE rolname = 'postgres'").strip()
    code, _, error = plane.tool("jobs", "run", "shop/web/mask")
    check(code != 0 and "only in a copy" in error, error)
    visitors = ground.poll(8080, "/cgi-bin/emails", pause=0.2)

    def comments():
        return "\n".join(comment["body"] for comment in gitea.api(f"/repos/{USER}/shop/issues/1/comments"))

    def until_comment(text):
        wait_for("the comment", lambda: check(text in comments(), plane.tool("previews", "show", PREVIEW)) or True, 240, pause=1)
        return plane.must("previews", "show", PREVIEW)

    def visit(*options):
        curl = ground.lab.client("curl", "-si", "-H", "Host: pr-1.shop.test", *options, f"http://{host.ip}/cgi-bin/emails")
        return subprocess.run(curl, capture_output=True, text=True, check=False).stdout

    # The branch's own masking job counts for nothing, and production's fails.
    migration = WITH_DATABASE["migrate.sql"] + "ALTER TABLE users ADD COLUMN IF NOT EXISTS plan text DEFAULT 'free';\n"
    commit = gitea.push({"migrate.sql": migration, "mask.sh": "true"}, "change")
    gitea.api(f"/repos/{USER}/shop/pulls", {"title": "Change", "head": "change", "base": "main"})
    check("the masking job web/mask failed" in until_comment(f"{commit[:12]} has failed"), "the reason")
    check(PREVIEW not in host.run("docker", "volume", "ls")[1], "a failed masking job has given data")

    # Production's own update stops `web` first, because of its volume.
    visitors.unbroken()
    copying = "psql -c 'CREATE TABLE audit AS SELECT row_to_json(users) AS old FROM users WHERE id = 7'\n"
    for mask, column in (("true", "users.email"), (copying + MASK, "audit.old")):
        until(plane, "shop", gitea.push({"migrate.sql": WITH_DATABASE["migrate.sql"], "mask.sh": mask}), "synced")
        commit = gitea.push({"migrate.sql": migration, "mask.sh": f"true {column}"}, "change")
        shown = until_comment(f"{commit[:12]} has failed")
        check(f"private values remain in {column} of db" in shown and PERSON not in shown + comments(), shown)
        check(PREVIEW not in host.run("docker", "volume", "ls")[1], "an unmasked copy has given data")
    until(plane, "shop", gitea.push({"migrate.sql": WITH_DATABASE["migrate.sql"], "mask.sh": MASK}), "synced")
    visitors = ground.poll(8080, "/cgi-bin/emails", pause=0.2)
    commit = gitea.push({"migrate.sql": migration, "mask.sh": "true"}, "change")
    shown = until_comment(f"{commit[:12]} is ready")
    check("masked copy" in comments() and "web/migrate took" in shown, comments() + shown)
    data = plane.api("GET", "/api/v1/previews")["items"][0]["data"]
    check(f"muster jobs logs {data['masking_task']}" in shown, shown)
    check("UPDATE 500" in plane.must("jobs", "logs", data["masking_task"]), "the masking job's log")
    password = data["password"]
    check(" 401 " in visit(), visit())
    page = visit("-u", f"preview:{password}")
    check("1|1@masked.test|free" in page and "x-robots-tag: noindex" in page.lower(), page)
    for project, has_egress in (("shop", True), (PREVIEW, False)):
        with sockets.make(sockets.namespace_of(host, ground.one(project, "web")))[0] as client:
            client.settimeout(3)
            equal(client.connect_ex((wire.CLIENT, 3000)) == 0, has_egress, f"whether {project} reaches the forge")

    # A push keeps the preview's data.
    ground.inside(PREVIEW, "web", "psql", "-c", "UPDATE users SET plan = 'paid'", "-c", "CHECKPOINT")
    until_comment(f"{gitea.push({'README.md': 'Read me.', 'mask.sh': ':'}, 'change')[:12]} is ready")
    check("1|1@masked.test|paid" in visit("-u", f"preview:{password}"), "the data after a push")

    marks = (SECRET, PERSON, password_hash)
    grep = ("grep", "-rlF", *(word for mark in marks for word in ("-e", mark)))

    def marked_files(project):
        names = [name for name in host.run("docker", "volume", "ls", "-q")[1].split() if name.startswith(f"muster-{project}-")]
        names = [name for name in names if project == PREVIEW or PREVIEW not in name]
        return host.run(*grep, *host.run("docker", "volume", "inspect", "-f", "{{.Mountpoint}}", *names)[1].split(), check=False)[1]

    check("passport" in marked_files("shop"), "the search finds nothing in production")
    equal(marked_files(PREVIEW), "", "the preview's files with marked values")
    texts = [comments(), plane.must("logs", PREVIEW)]
    for container in ground.ours(PREVIEW):
        texts.append(json.dumps(host.engine.inspect(container["Id"])))
        texts.append(host.run("sh", "-c", f"docker save {container['ImageID']} | grep -aoF -e {SECRET} -e {PERSON}", check=False)[1])
    check(not any(mark in text for mark in marks for text in texts) and password not in comments(), "a marked value has leaked")
    check(".copy-" not in json.dumps(plane.api("GET", "/api/v1/backups")), "a masked dump is a backup")

    gitea.api(f"/repos/{USER}/shop/pulls/1", {"state": "closed"}, "PATCH")
    wait_for("the removal", lambda: plane.api("GET", "/api/v1/previews")["items"] == [], 180, pause=1)
    for listing in (("ps", "-a"), ("volume", "ls"), ("network", "ls"), ("images", "--digests")):

        def is_gone(listing=listing):
            listed = host.run("docker", *listing)[1]
            check(PREVIEW not in listed and ".copy-" not in listed, listed)
            return True

        wait_for(f"docker {listing}", is_gone, 90, pause=1)
    visitors.unbroken()
    equal(set(visitors.texts()), {f"1|{PERSON}1"}, "production's answers")


@full_only
def test_the_check_names_the_unmasked_columns_of_mysql_mariadb_and_mongodb(world):
    ground = OneHost(world)
    plane, gitea = ground.plane, Gitea(ground)
    engines = {"maria": databases.MARIADB, "mysql": databases.MYSQL, "mongo": databases.MONGO}
    database_images.load(ground.lab, *(database.image for database in engines.values()))
    extension = {"domains": [{"name": "shop.test", "port": 80, "https": False}], "jobs": {"mask": {"command": ["true"]}}}
    text, files = databases.project(engines, backup=False, web={"image": "lab/web:v1", "x-muster": extension})
    commit = gitea.push({**files, "compose.yaml": text})
    flags = ("--git-ca", gitea.ca, "--forge-token-file", "-", "--previews", "pr-{number}.shop.test", "--preview-masking-job", "web/mask")
    token = gitea.new_token("forge", "write:repository", "write:issue")
    saved = json.loads(plane.must("sources", "set", "shop", gitea.url, *flags, "-o", "json", text=token))
    gitea.add_hook(saved["source"]["hook_url"], saved["secret"])
    until(plane, "shop", commit, "synced")
    rows = """sql "CREATE TABLE users (id int, bio text, twice int AS (id * 2), last_name text, scan blob);
        INSERT INTO users (id, bio, last_name, scan) VALUES (1, 'it''s (so), yes', 'Okafor', NULL), (2, '', NULL, 'ann@customer.test')" """
    document = """echo '{"n": 1.5, "at": {"$date": "2020-01-02T00:00:00Z"}, "to": [{"text": "ann@customer.test"}]}' | notes mongoimport"""
    for name, database in engines.items():
        databases.Client(ground.host, "shop", name, database).when_up(document if name == "mongo" else rows)
    gitea.push({"README.md": "Read me."}, "change")
    gitea.api(f"/repos/{USER}/shop/pulls", {"title": "Change", "head": "change", "base": "main"})

    def failure():
        shown = plane.tool("previews", "show", PREVIEW)[1]
        check("was not copied" in shown, shown)
        return shown

    shown = wait_for("the check", failure, 400, pause=1)
    for columns in ("users.last_name, users.scan of maria", "notes.to of mongo", "users.last_name, users.scan of mysql"):
        check(f"in {columns}" in shown, shown)
