"""A database's life: PostgreSQL behind an app that customers write to all the time, with default settings."""

import datetime
import json
import os
import pathlib
import re
import select
import sys
import threading

import database_images
import databases
import journey
import resolver
import sockets
import wire
from cluster import Cluster
from grounds import on_each_engine
from plane import join
from witness import Poller, paced
from world import check, equal, full_only, starts_first, wait_for

USERS = 500
# pg_cron keeps a connection open, and earthdistance's functions need a search path. Either can keep a dump from loading.
SCHEMA = f"""CREATE TABLE users AS SELECT n AS id, n || '@x.test' AS email FROM generate_series(1, {USERS}) n;
CREATE TABLE orders (n int);
CREATE EXTENSION pg_cron; SELECT cron.schedule('0 3 1 1 *', 'VACUUM');
CREATE EXTENSION earthdistance CASCADE;
CREATE TABLE stores AS SELECT 48.1::float AS lat, 11.6::float AS lon; CREATE INDEX ON stores USING gist (ll_to_earth(lat, lon));
"""
# The app logs in to `db` for each request, and answers 500 with the error if that fails.
APP = """#!/bin/sh
case $QUERY_STRING in
  users) query="SELECT count(email), md5(string_agg(email, '' ORDER BY id)) FROM users" ;;
  orders) query='SELECT n FROM orders' ;;
  settings) query="SELECT current_setting('work_mem'), command FROM cron.job" ;;
  *) query="INSERT INTO orders VALUES ($((QUERY_STRING)))" ;;
esac
answer=$(PGPASSWORD=$(cat /run/secrets/password) psql -Atc "$query" 2>&1) && status='200 OK' || status='500 Error'
printf 'HTTP/1.0 %s\\r\\n\\r\\n%s\\n' "$status" "$answer"
[ "$status" = '200 OK' ]
"""
FILES = {"init.sql": SCHEMA, "app": APP, "password": "secret"}
DROP_COLUMN = "psql -Atc 'SELECT count(email) FROM users' -c 'ALTER TABLE users DROP email'"
# A volume with a fixed name, an anonymous one and a relative bind mount.
MEDIA = ("/media", "/scratch", "/files")
LIST_MEDIA = "cd /media; stat -c '%N %a %u:%g %h %s %b %Y' file hard link sparse; cat /media/row /scratch/row /files/row"


def healthcheck(*command):
    return {"test": ["CMD", *command], "interval": "3s", "start_period": "120s"}


def first_stack():
    db = {
        "image": "lab/postgres:15", "restart": "on-failure", **databases.POSTGRES.settings,
        "command": ["-c", "shared_preload_libraries=pg_cron", "-c", "cron.database_name=shop"],
        "configs": [{"source": "init", "target": "/docker-entrypoint-initdb.d/init.sql"}],
        "healthcheck": healthcheck("pg_isready", "-h", "127.0.0.1"), "volumes": ["data:/var/lib/postgresql/data", "empty:/logs"],
    }
    web = {
        "image": "lab/postgres:15", "stop_signal": "SIGKILL",
        "command": ["sh", "-c", "until pg_isready -q; do sleep 0.5; done; QUERY_STRING=users /www/cgi-bin/app && exec httpd -f -p 80 -h /www"],
        "environment": {"PGHOST": "db", "PGUSER": "shop", "PGCONNECT_TIMEOUT": "10"}, "secrets": ["password"],
        "configs": [{"source": "app", "target": "/www/cgi-bin/app", "mode": "0755"}],
        "healthcheck": healthcheck("pidof", "httpd"), "depends_on": {"db": {"condition": "service_healthy"}},
        "ports": ["8080:80"], "x-muster": {"domains": [{"name": "shop.test", "port": 80, "https": False}]},
    }
    return {
        "services": {"db": db, "web": web}, "volumes": {"data": {}, "empty": {}},
        "secrets": {"password": {"file": "password"}}, "configs": {"init": {"file": "init.sql"}, "app": {"file": "app"}},
    }


class Customers:
    """Places numbered orders through the domain, and records which were acknowledged."""

    def __init__(self, shop):
        self.shop, self.acknowledged, self.errors, self.done = shop, [], [], threading.Event()
        thread = threading.Thread(target=self.run, daemon=True)
        thread.start()
        shop.world.later(thread.join)
        shop.world.later(self.done.set)

    def run(self):
        number = 0
        while not self.done.wait(0.5):
            number += 1
            status, text = self.shop.get(self.shop.host, "shop.test", f"/cgi-bin/app?{number}")
            if (status, text) == (200, "INSERT 0 1"):
                self.acknowledged.append(str(number))
            else:
                self.errors.append(text)

    def orders(self):
        """Waits for new orders, and returns all that were acknowledged."""
        count = len(self.acknowledged)
        wait_for("new orders", lambda: check(len(self.acknowledged) > count + 1, str(self.errors[-1:])) or True, 180)
        return set(self.acknowledged)


class Shop(Cluster):
    """The project on h1. h2 joins for the move."""

    def __init__(self, world, engine):
        super().__init__(world, hosts=2, engine=engine, joined=False)
        database_images.load(self.lab, "postgres:15")
        self.host, self.stack, self.given_up = self.hosts[0], first_stack(), set()
        join(self.plane, self.host)

    def muster(self, *argv, code=0):
        got, out, err = self.plane.tool(*argv, seconds=400)
        equal(got, code, f"the exit code of muster {' '.join(map(str, argv))}: {out}{err}")
        return out + err

    def refused(self, text, *argv):
        code, out, err = self.plane.tool(*argv, "--yes")
        check(code != 0 and text in err, f"{' '.join(map(str, argv))} ended with {code}, without {text!r}: {out}{err}")

    def file(self, migration=None):
        """Writes the Compose file. With a migration, it has a new release of the app."""
        stack = json.loads(json.dumps(self.stack))
        if migration:
            web = stack["services"]["web"]
            # It fails at its first exit, which is quicker than a crash loop.
            web["restart"] = "no"
            web["environment"] |= {"VERSION": "2", "PGPASSWORD": FILES["password"]}
            web["x-muster"]["jobs"] = {"migrate": {"pre_deploy": True, "command": ["sh", "-c", migration]}}
        return self.plane.files("shop", json.dumps(stack), FILES)

    def deploy(self):
        self.muster("deploy", "--file", self.file(), "--yes")

    def sql(self, statement):
        return self.plane.must("exec", "shop/db", "--", "psql", "-U", "shop", "-Atc", statement).strip()

    def read(self, what):
        def answer():
            status, text = self.get(self.host, "shop.test", f"/cgi-bin/app?{what}")
            equal(status, 200, text)
            return text

        return wait_for(f"the app's {what}", answer, 120, pause=0.3)

    def check_data(self, orders=None):
        """The app has its users, its settings and these orders: by default, all that no restore has given up."""
        acknowledged = self.customers.orders()
        found = set(self.read("orders").split())
        equal((orders or acknowledged) - self.given_up - found, set(), "acknowledged orders that are lost")
        self.given_up = acknowledged - found
        equal((self.read("users"), self.read("settings")), (self.users, "9MB|VACUUM"), "the users and settings")
        equal([it for it in self.customers.errors if "does not exist" in it], [], "requests that reached an empty database")

    def starts(self):
        return {name: self.one("shop", name)[1]["State"]["StartedAt"] for name in self.stack["services"]}

    def volume(self):
        return next(it for it in self.plane.table("volumes", "list") if (it["project"], it["name"], it["state"]) == ("shop", "data", "in_use"))

    def media_file(self):
        host, container = self.one("shop", "media")
        source = next(it["Source"] for it in container["Mounts"] if it["Destination"] == "/media")
        return pathlib.Path(f"/proc/{host.pid}/root{source}/file")

    def list_media(self):
        return self.inside("shop", "media", "sh", "-ec", LIST_MEDIA), os.getxattr(self.media_file(), "trusted.origin")

    def until_no_copy(self):
        def probe():
            listed = self.host.run("sh", "-c", "docker ps -a && docker network ls && docker volume ls")[1]
            check(".copy-" not in listed, listed)
            return True

        wait_for("the copy to be gone", probe, 120, pause=0.5)


def the_app_reads_its_database_with_its_password(shop):
    shop.deploy()
    # From here on, the data differs from what the init script makes.
    for statement in ("UPDATE users SET email = 'new-' || email", "ALTER SYSTEM SET work_mem = '9MB'", "SELECT pg_reload_conf()"):
        shop.sql(statement)
    shop.users, shop.customers = shop.read("users"), Customers(shop)
    check(shop.users.startswith(f"{USERS}|"), shop.users)
    said = shop.attempt("shop", "web", "env", "PGPASSWORD=wrong", "psql", "-c", "SELECT 1")[1]
    check("password authentication failed" in said, said)
    shop.check_data()


def a_rehearsal_of_a_dropped_column_fails_while_production_serves_and_the_copy_reaches_nothing(shop):
    plane, starts = shop.plane, shop.starts()
    shop.world.start("resolver", shop.lab.client(sys.executable, resolver.__file__)).line("ready")
    [database] = [it["IPAddress"] for it in shop.one("shop", "db")[1]["NetworkSettings"]["Networks"].values()]
    with sockets.listen(shop.lab.wire.path, 0) as outside:
        probes = {
            "dns": f"nslookup {resolver.NAME} | grep -q {resolver.ADDRESS}",
            "wire": f"nc {wire.CLIENT} {outside.getsockname()[1]} -e true",
            "port": f"wget -qO- http://{shop.host.ip}:8080/cgi-bin/app?users",
            "database": f"pg_isready -h {database}",
        }
        probe = "".join(f"timeout 3 sh -c '{it}' >/dev/null 2>&1 && echo reached {name} & " for name, it in probes.items()) + "wait"
        reached = shop.inside("shop", "web", "sh", "-c", probe.replace("timeout 3", "timeout 30"))
        equal(sorted(reached.splitlines()), [f"reached {it}" for it in sorted(probes)], "production")
        outside.accept()[0].close()

        poller = Poller(shop.world, shop.lab.wire.path, shop.host.ip, 8080, "/cgi-bin/app?users", pause=paced(0.2))
        said = shop.muster("deploy", "--file", shop.file(f"{probe}; {DROP_COLUMN}"), "--rehearse", code=1)
        check('column "email" does not exist' in said and "The copy was removed." in said, said)
        equal(select.select([outside], [], [], 0)[0], [], "connections from the copy")
    wait_for("enough requests", lambda: len(poller.answers) >= 20)
    poller.unbroken()
    equal(set(poller.texts()), {shop.users}, "what production served")
    [job] = plane.table("rehearsals", "list", "shop")[0]["jobs"]
    equal(plane.must("jobs", "logs", job["task"]), f"{USERS}\nALTER TABLE\n", "what the migration saw and reached")
    equal(shop.starts(), starts, "production's containers")
    shop.until_no_copy()
    for path in ("backups", "trash", "restores", "alerts"):
        listed = json.dumps(plane.api("GET", f"/api/v1/{path}"))
        check(".copy-" not in listed and "rehearsal" not in listed, f"{path}: {listed}")


def undo_brings_back_every_row_from_before_that_migration(shop):
    orders = shop.customers.orders()
    said = shop.muster("deploy", "--file", shop.file(DROP_COLUMN), "--yes", code=1)
    failed = re.search(r"deployment/(\d+) of shop: failed", said)
    check("backup of volume data first" in said and "muster rollback shop --data" in said and failed, said)
    equal(shop.sql("SELECT count(*) FROM pg_attribute WHERE attrelid = 'users'::regclass AND attname = 'email'"), "0", "the column")

    said = shop.muster("deployments", "undo", failed[1], "--yes")
    check(re.search(r"without later writes: those from \S+Z until the undo", said), said)
    shop.check_data(orders)
    [later] = [it for it in shop.plane.table("trash", "list") if it["kind"] == "volume"]
    check(re.fullmatch(rf"writes from \S+ to \S+, set aside by the undo of deployment {failed[1]}", later["reason"]), str(later))


def one_line_backs_it_up_and_the_scheduled_restore_test_passes_without_a_failed_order(shop):
    starts, shop.backed_up, failures = shop.starts(), shop.customers.orders(), len(shop.customers.errors)
    shop.stack["services"]["db"]["x-muster"] = {"backup": "daily"}
    shop.deploy()
    shop.muster("backups", "create", "shop/data")
    check("recovery-file" in (said := shop.plane.tool("status")[1]), said)

    def ended_test():
        test = shop.volume()["last_restore_test"]
        return test if test and test["finished_at"] else None

    # A declared schedule tests its first backup at once.
    test = wait_for("the scheduled restore test", ended_test, 300, pause=1)
    rows = re.search(r"read (\d+) rows", test["output"] or "")
    check(test["state"] == "passed" and rows and int(rows[1]) > USERS, str(test))
    check(shop.volume()["last_restored_at"], "the volume does not show the test")
    shop.check_data()
    equal((shop.starts(), shop.customers.errors[failures:]), (starts, []), "the containers, and failed orders")


@full_only
def a_restore_brings_back_deleted_rows(shop):
    said = shop.muster("backups", "test", "shop/data")
    passed = re.search(r"(bak_\w+) passed: read (\d+) rows", said)
    check(passed and int(passed[2]) > USERS, said)
    shop.sql("DELETE FROM users; DELETE FROM orders")
    shop.muster("backups", "restore", passed[1], "--yes")
    shop.check_data(shop.backed_up)


@full_only
def it_runs_again_after_docker_restarts(shop):
    started = shop.starts()["db"]
    shop.host.run("systemctl", "restart", "docker")
    shop.check_data()
    check(shop.starts()["db"] != started, "the database was never stopped")
    wait_for("healthy services", lambda: {it["state"] for it in shop.plane.services("shop").values()} == {"healthy"}, 120, pause=0.3)


def the_app_gains_files_in_each_kind_of_volume(shop):
    idle = {"image": "lab/busybox:1", "stop_grace_period": "0s", "healthcheck": healthcheck("true")}
    shop.stack["volumes"]["media"] = {"name": "shop-media"}
    shop.stack["services"]["sidecar"] = {**idle, "command": ["sleep", "36000"], "volumes": ["media:/media:ro"]}
    shop.stack["services"]["media"] = {
        **idle, "command": ["sh", "-c", "echo media is up; exec httpd -f -p 80 -h /media"], "environment": {"LEVEL": "${LEVEL:-info}"},
        "volumes": ["media:/media", "/scratch", "./files:/files"], "ports": ["8081:80"],
    }
    (shop.world.folder / "shop/files").mkdir()
    (shop.world.folder / "shop/files/row").write_text("uploaded")
    shop.deploy()
    shop.muster("env", "set", "shop", "LEVEL=debug", "--no-deploy")
    shop.deploy()
    fill = "cd /media; echo 1 >file; chown 7:8 file; chmod 4750 file; ln file hard; ln -s file link; truncate -s 1G sparse"
    shop.inside("shop", "media", "sh", "-ec", "; ".join([fill, *(f"echo {it} >{it}/row" for it in MEDIA)]))
    os.setxattr(shop.media_file(), "trusted.origin", b"\0\n")
    shop.media = shop.list_media()
    shop.muster("backups", "schedule", "shop/media", "0 3 1 1 *")


def a_move_is_planned_and_refused_without_room(shop):
    other = shop.hosts[1]
    join(shop.plane, other)
    shop.until_meshed()
    shop.refused("already on h1", "services", "move", "shop/db", "--to", "h1")
    other.fill("disk")
    shop.refused("not enough space on h2", "services", "move", "shop/db")
    other.empty("disk")
    plan = shop.muster("services", "move", "shop/media", "--dry-run")
    check("~ sidecar stops" in plan and "+ volume media-1:/scratch" in plan, plan)
    offer = shop.muster("hosts", "drain", "h1", "--dry-run")
    check("muster services move shop/db" in offer, offer)
    equal(shop.plane.table("services", "moves"), [], "moves after dry runs")


def the_database_moves_to_another_host_with_every_order(shop):
    shop.muster("services", "move", "shop/db", "--to", "h2", "--yes")
    equal([shop.host_of("shop", it).name for it in ("web", "db")], ["h1", "h2"], "the hosts of the app and its database")
    shop.check_data()


def a_drain_moves_the_rest_with_its_files(shop):
    said = shop.muster("hosts", "drain", "h1", "--move-data", "--yes")
    check("h1 drained" in said, said)
    shop.host = shop.hosts[1]
    equal({shop.host_of("shop", it).name for it in shop.stack["services"]}, {"h2"}, "the services' hosts")
    shop.check_data()
    page = shop.hosts[0].run("curl", "-sS", "--max-time", "30", f"http://{shop.host.ip}:8081/row")[1]
    equal((page.strip(), shop.list_media()), ("/media", shop.media), "the published port and the files")
    trashed = json.dumps(shop.plane.table("trash", "list"))
    check(all(f'{name}"' in trashed for name in ("media", "media-1:/scratch", "project.data")), trashed)
    shop.muster("services", "restart", "shop/media", "--yes")
    equal(shop.list_media(), shop.media, "the files after a restart")


def a_truncated_dump_fails_its_restore_test(shop):
    wait_for("a status without problems", lambda: shop.muster("status"), 120, pause=1)
    shop.inside("shop", "db", "sh", "-c", databases.truncating("pg_dumpall"))
    shop.muster("backups", "create", "shop/data")
    said = shop.muster("backups", "test", "shop/data", code=1)
    check("restore test" in said and "truncated" in said, said)
    shop.muster("status", code=7)


def the_removed_project_comes_back_whole_from_the_trash_with_its_logs(shop):
    plane = shop.plane

    def belongings():
        scheduled = [it for it in plane.table("volumes", "list") if it["schedule"] and not it["schedule"]["by_default"]]
        schedules = {it["name"]: it["schedule"]["cron"] for it in scheduled}
        equal(schedules, {"data": "0 3 * * *", "media": "0 3 1 1 *"}, "the schedules")
        return sorted(it["Name"] for it in shop.host.engine.volumes()), [it["id"] for it in plane.table("trash", "list")]

    def logged_releases():
        return [it["release"] for it in plane.table("logs", "shop/media", "--contains", "is up")]

    shop.until_no_copy()
    before, releases = belongings(), logged_releases()
    equal(releases[:3], [1, 2, 2], "the releases of the containers up to the move")
    said = shop.muster("projects", "rm", "shop", "--volumes", "--yes")
    check("muster trash restore prj_" in said, said)
    equal((plane.table("projects", "list"), shop.running("shop", "db")), ([], []), "projects and containers")
    shop.muster("hosts", "undrain", "h1")
    shop.stack["services"]["media"]["x-muster"] = {"placement": {"host": "h1"}}
    shop.refused("the Docker volume shop-media on h1 is in the trash", "deploy", "--file", shop.file())
    [project] = [it for it in plane.table("trash", "list") if it["kind"] == "project"]
    left = datetime.datetime.fromisoformat(project["expires_at"]) - datetime.datetime.now(datetime.UTC)
    equal(round(left / datetime.timedelta(hours=1)), 48, "hours until it expires")

    shop.muster("trash", "restore", "shop", "--yes")
    shop.check_data()
    equal((shop.list_media(), shop.inside("shop", "media", "sh", "-c", "echo $LEVEL")), (shop.media, "debug\n"), "the files and the variable")
    equal(belongings(), before, "Docker's volumes and the trash")
    equal(logged_releases(), [*releases, releases[-1]], "the releases of all its containers")


@on_each_engine
@starts_first
def test_journey_of_a_database(world, engine):
    journey.follow(
        world, Shop(world, engine),
        the_app_reads_its_database_with_its_password,
        a_rehearsal_of_a_dropped_column_fails_while_production_serves_and_the_copy_reaches_nothing,
        undo_brings_back_every_row_from_before_that_migration,
        one_line_backs_it_up_and_the_scheduled_restore_test_passes_without_a_failed_order,
        a_restore_brings_back_deleted_rows,
        it_runs_again_after_docker_restarts,
        the_app_gains_files_in_each_kind_of_volume,
        a_move_is_planned_and_refused_without_room,
        the_database_moves_to_another_host_with_every_order,
        a_drain_moves_the_rest_with_its_files,
        a_truncated_dump_fails_its_restore_test,
        # Last, because the schedule that comes back starts a backup of its own a minute later.
        the_removed_project_comes_back_whole_from_the_trash_with_its_logs,
    )
