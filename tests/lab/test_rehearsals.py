"""Rehearsals of migrations and upgrades, on a real engine with real PostgreSQL."""

import json

import database_images
from grounds import OneHost
from world import check, equal, full_only, wait_for

ROWS = 500
BESIDE = {
    "init.sql": f"CREATE TABLE users AS SELECT n AS id, n || '@x.test' AS email FROM generate_series(1, {ROWS}) n;\n",
    "emails": "#!/bin/sh\ncount=$(psql -Atc 'SELECT count(email) FROM users') && printf 'Content-Type: text/plain\\n\\n%s' $count\n",
    "password": "secret",
}


def project(version=1, migrate="true", database=15, more=""):
    """`web` reads a column as it starts and for each request."""
    job = json.dumps(["sh", "-c", migrate])
    return f"""{more}services:
  db:
    image: lab/postgres:{database}
    environment: {{POSTGRES_PASSWORD_FILE: /run/secrets/password}}
    secrets: [password]
    configs: [{{source: init, target: /docker-entrypoint-initdb.d/init.sql}}]
    healthcheck: {{test: [CMD, pg_isready, -h, 127.0.0.1], interval: 500ms, start_period: 60s}}
    volumes: ["data:/var/lib/postgresql{'/data' if database < 18 else ''}"]
  web:
    image: lab/postgres:15
    entrypoint: [sh, -c, 'exec "$$@"', sh]
    command: [sh, -c, "/www/cgi-bin/emails && exec httpd -f -p 80 -h /www"]
    stop_grace_period: 0s
    stop_signal: SIGKILL
    environment: {{VERSION: "{version}", PGHOST: db, PGUSER: postgres, PGPASSWORD: secret}}
    configs: [{{source: emails, target: /www/cgi-bin/emails, mode: 0o755}}]
    healthcheck: {{test: [CMD, pidof, httpd], interval: 500ms, start_period: 60s}}
    depends_on: {{db: {{condition: service_healthy}}}}
    volumes: ["empty:/logs"]
    ports: ["8080:80"]
    x-muster: {{jobs: {{migrate: {{pre_deploy: true, command: {job}}}}}}}
volumes: {{data: {{}}, empty: {{}}}}
secrets: {{password: {{file: password}}}}
configs: {{init: {{file: init.sql}}, emails: {{file: emails}}}}
"""


def shop(world, *images, **options):
    ground = OneHost(world)
    database_images.load(ground.lab, "postgres:15", *images)
    ground.plane.deployed("shop", project(**options), BESIDE)
    return ground


def rehearse(plane, text, *flags):
    code, out, err = plane.tool("deploy", "--file", plane.files("shop", text, BESIDE), "--rehearse", *flags, seconds=240)
    return code, out + err


def until_no_copy(ground, volumes):
    def left():
        listed = [ground.host.run("docker", *it)[1] for it in (("ps", "-a"), ("network", "ls"))]
        extra = set(ground.host.run("docker", "volume", "ls", "-q")[1].split()) - volumes
        return [line for it in listed for line in it.splitlines() if ".copy-" in line] + [it for it in extra if ".copy-" in it]

    wait_for("the copy to be gone", lambda: check(not (found := left()), str(found)) or True, 120, pause=0.5)


def volumes_of(ground):
    return set(ground.host.run("docker", "volume", "ls", "-q")[1].split())


@full_only
def test_a_required_rehearsal_survives_a_killed_server_and_a_restored_server_removes_the_copy(world):
    required = "x-muster: {rehearse: required}\n"
    ground = shop(world, more=required)
    plane, volumes = ground.plane, volumes_of(ground)
    add = "psql -c 'ALTER TABLE users ADD name text'"
    deploying = ground.plane.deploying("shop", project(2, add, more=required))
    for step in ("restore", "deploy"):
        wait_for(step, lambda step=step: step in json.dumps([it["steps"] for it in plane.table("rehearsals", "list", "shop")]), 120, pause=0.2)
        plane.kill()
        plane.start()
    wait_for("the deployment", lambda: not deploying.alive(), 240, pause=0.5)
    equal([plane.table(*it)[0]["state"] for it in (("rehearsals", "list", "shop"), ("deployments", "list"))], ["passed", "done"], "the states")
    ground.inside("shop", "web", "psql", "-c", "SELECT name FROM users LIMIT 1")
    until_no_copy(ground, volumes)

    backup = plane.backup("before")
    equal(rehearse(plane, project(3, "sleep 3600", more=required), "--no-wait")[0], 0, "the exit code")
    wait_for("the job", lambda: "-job-" in ground.host.run("docker", "ps")[1], 120, pause=0.5)
    plane.stop()
    plane.restore(backup)
    plane.until_host(ground.host.name, "online")
    for hold in wait_for("the holds", lambda: plane.table("holds", "list"), 60, pause=0.5):
        plane.must("holds", "release", hold["id"], "--yes")
    until_no_copy(ground, volumes)
    equal(ground.page(8080, "/cgi-bin/emails"), str(ROWS), "the page")


@full_only
def test_a_major_upgrade_is_rehearsed_and_wrong_credentials_and_a_full_disk_are_named(world):
    ground = shop(world, "postgres:17", "postgres:18", database=17)
    plane, starts, volumes = ground.plane, ground.starts("shop"), volumes_of(ground)
    code, said = rehearse(plane, project(2, "psql -Atc 'SHOW server_version' -c 'SELECT count(email) FROM users'", 18))
    check(code == 0 and "db is upgraded by loading the dump" in said, said)
    [job] = plane.table("rehearsals", "list", "shop")[0]["jobs"]
    version, *_, rows = plane.must("jobs", "logs", job["task"]).split()
    equal((version[:3], rows, ground.starts("shop")), ("18.", str(ROWS), starts), "the copy's version and rows, and production")

    # The host deletes the copy's volumes after the command has returned, which would make room again.
    until_no_copy(ground, volumes)
    free = int(ground.host.run("df", "--output=avail", "-k", "/var/lib/docker")[1].split()[1])
    ground.host.run("fallocate", "-l", f"{free - 30_000}KiB", "/var/lib/docker/filler")
    code, said = rehearse(plane, project(2, database=17))
    check(code == 1 and ground.host.name in said and "free" in said, said)
    ground.host.run("rm", "/var/lib/docker/filler")

    ground.inside("shop", "db", "sh", "-c", "echo 'local all all reject' >$PGDATA/pg_hba.conf && su postgres -c 'pg_ctl reload'")
    code, said = rehearse(plane, project(2, database=17))
    check(code == 1 and "cannot back up volume data" in said and "pg_hba.conf" in said, said)


@full_only
def test_the_unused_anonymous_volume_of_postgresql_18_does_not_prevent_a_rehearsal(world):
    def with_own_directory(version):
        text = project(version, database=18).replace("data:/var/lib/postgresql", "data:/pgdata")
        return text.replace("{POSTGRES_PASSWORD_FILE", "{PGDATA: /pgdata, POSTGRES_PASSWORD_FILE")

    ground = OneHost(world)
    database_images.load(ground.lab, "postgres:15", "postgres:18")
    ground.plane.deployed("shop", with_own_directory(1), BESIDE)
    wait_for("the anonymous volume", lambda: any(":" in it["name"] for it in ground.plane.table("volumes", "list")), 120, pause=0.5)
    code, output = rehearse(ground.plane, with_own_directory(2))
    equal(code, 0, output)
