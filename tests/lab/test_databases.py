"""`x-muster.backup` and restore tests, with real databases under a constant writer."""

import dataclasses
import json

import database_images
import databases
from cluster import Cluster
from database_setups import SETUPS
from databases import CLICKHOUSE, MARIADB, MONGO, MYSQL, POSTGRES, REDIS, REPLICA_SET, VALKEY, Client
from witness import paced
from world import check, equal, full_only, wait_for

unready = database_images.unready

WRITER = f"""until prepare >/dev/null 2>&1; do sleep 1; done
n=0; while sleep {paced(0.1):g}; do n=$((n + 1)); write $n 2>>/tmp/errors || echo "failed $n" >>/tmp/errors; echo $n >>/tmp/written; done"""

# PostGIS's image creates such a template.
TUNED_POSTGRES = dataclasses.replace(POSTGRES, image="postgres:18", data="/var/lib/postgresql", init={"tune.sql": """
    CREATE DATABASE template_gis IS_TEMPLATE true;
    ALTER DATABASE template_gis SET statement_timeout = 1;
    ALTER DATABASE template_gis SET transaction_timeout = 1;
    ALTER DATABASE postgres SET default_transaction_read_only = on;"""})


class Shop:
    """A database with `backup: daily`, and a service that writes to it all the time."""

    def __init__(self, world, database):
        self.cluster = Cluster(world, hosts=1)
        self.plane, self.database = self.cluster.plane, database
        self.client = Client(self.cluster.hosts[0], "shop", "db", database)
        database_images.load(self.cluster.lab, database.image)
        script = database.script("db", WRITER).replace("$", "$$")
        writer = {"image": f"lab/{database.image}", "entrypoint": ["sh", "-c", script], "stop_grace_period": "0s"}
        self.plane.deployed("shop", *databases.project({"db": database}, writer=writer))

    def written(self):
        return int(self.cluster.attempt("shop", "writer", "sh", "-c", "tail -n 1 /tmp/written 2>/dev/null")[1].strip() or 0)

    def volume(self):
        return next(it for it in self.plane.table("volumes", "list") if it["name"] == "db")

    def back_up(self, *flags):
        """The schedule's first backup may be running, and then goes first."""
        def attempt():
            code, out, err = self.plane.tool("backups", "create", "shop/db", *flags)
            return None if "is busy with" in err else (code, out, err)

        return wait_for("a backup's turn", attempt, 240, pause=1)

    def back_up_and_test(self):
        """Returns how many writes preceded the backup."""
        wait_for("some writes", lambda: self.written() >= 5, 120, pause=0.3)
        before, container = self.written(), self.cluster.one("shop", "db")[1]
        code, out, err = self.back_up()
        check(code == 0, f"the first backup: {out}{err}")
        passed = self.plane.must("backups", "test", "shop/db", seconds=240)
        check("passed: " in passed and " 0 " not in passed, passed)
        check(self.volume()["last_restored_at"], "the volume does not show the test")
        equal(self.cluster.one("shop", "db")[1]["State"]["StartedAt"], container["State"]["StartedAt"], "the start of the database")
        check(self.written() > before, "the writer has stopped")
        equal(self.cluster.inside("shop", "writer", "cat", "/tmp/errors"), "", "failed writes")
        self.report = f"{passed.strip().splitlines()[-1]}; {self.written()} writes, none failed"
        return before

    def restores(self, rows):
        self.plane.must("services", "scale", "shop/writer=0", "--yes")
        self.plane.must("backups", "restore", "shop/db", "--yes", seconds=240)
        check((found := self.client.count()) >= rows, f"{found} of {rows} rows")

    def restores_into_staging(self, rows):
        """Staging has a password of its own, and keeps it."""
        self.plane.deployed("staging", *databases.project({"db": self.database}, "other", backup=False))
        self.plane.must("backups", "restore", "shop/db", "--project", "staging", "--kind", "staging", "--yes", seconds=240)
        client = dataclasses.replace(self.client, project="staging", password="other")
        check((found := client.count()) >= rows, f"{found} of {rows} rows in staging")

    def truncated_dump_fails(self, tool):
        self.client.run(databases.truncating(tool))
        code, out, err = self.back_up()
        if code == 0:
            code, out, err = self.plane.tool("backups", "test", "shop/db", seconds=240)
        equal(code, 1, f"the exit code for a truncated dump: {out}{err}")
        code, status, _ = self.plane.tool("status")
        equal(code, 7, f"the exit code of muster status: {status}")
        return err


def round_trip(world, database):
    shop = Shop(world, database)
    rows = shop.back_up_and_test()
    shop.restores(rows)
    print(f"    {database.image}: {shop.report}")
    return shop, rows


@full_only
def test_mariadb_is_dumped_under_a_writer_and_restored_and_a_truncated_dump_fails(world):
    shop, _ = round_trip(world, SETUPS["mariadb-tuned"])
    equal(shop.client.run("sql 'SELECT length(body) FROM files'"), "800000", "the BLOB")
    err = shop.truncated_dump_fails("mariadb-dump")
    check("truncated" in err, err)


@full_only
def test_postgresql_18_is_backed_up_and_tested_unattended_and_a_truncated_dump_of_a_users_command_fails(world):
    shop = Shop(world, TUNED_POSTGRES)
    wait_for("the first restore test", lambda: (shop.volume()["last_restore_test"] or {}).get("finished_at"), 180, pause=1)
    equal(shop.volume()["last_restore_test"]["state"], "passed", str(shop.volume()))
    rows = shop.back_up_and_test()
    # The writer keeps trying during this restore.
    shop.plane.must("backups", "restore", "shop/db", "--yes", seconds=240)
    shop.restores(rows)
    shop.client.run("sql 'INSERT INTO notes SELECT generate_series(-5000, -1)'")
    dump = "pg_dump -U shop >/tmp/dump; head -n 2000 /tmp/dump"
    shop.plane.must("backups", "create", "shop/db", "--dump-command", dump, "--restore-command", "psql -U shop")
    code, _, err = shop.plane.tool("backups", "test", "shop/db", seconds=240)
    check(code == 1 and "truncated" in err, err)
    print(f"    postgres:18: {shop.report}")


@full_only
def test_mysql_is_dumped_under_a_writer_and_restored_into_staging(world):
    shop = Shop(world, MYSQL)
    shop.restores_into_staging(shop.back_up_and_test())


@full_only
def test_valkey_is_dumped_under_a_writer_and_restored(world):
    round_trip(world, VALKEY)


@full_only
def test_mongodb_is_dumped_under_a_writer_and_restored_with_its_index_and_users(world):
    shop, rows = round_trip(world, MONGO)
    equal(shop.client.run("write 0; write 0 || echo refused"), "refused", "a duplicate in the unique index")
    shop.restores_into_staging(rows)
    # Without the init script, the app's user can only come from the dump.
    shop.plane.deployed("bare", *databases.project({"db": dataclasses.replace(MONGO, init={})}, backup=False))
    shop.plane.must("backups", "restore", "shop/db", "--project", "bare", "--kind", "production", "--yes", seconds=240)
    check(dataclasses.replace(shop.client, project="bare").count() >= rows, "rows are missing")


@full_only
def test_a_restore_keeps_the_password_of_staging_and_one_that_was_changed_with_sql(world):
    cluster, both = Cluster(world, hosts=1), {"postgres": POSTGRES, "mariadb": MARIADB}
    plane, host = cluster.plane, cluster.hosts[0]
    database_images.load(cluster.lab, POSTGRES.image, MARIADB.image)
    plane.deployed("shop", *databases.project(both, backup=False))
    plane.deployed("staging", *databases.project(both, "other", backup=False))
    for name, change in (("postgres", "ALTER ROLE shop PASSWORD 'changed'"), ("mariadb", "SET PASSWORD = PASSWORD('changed')")):
        client = Client(host, "shop", name, both[name])
        client.fill(3)
        client.run(f'sql "{change}"')
        plane.must("backups", "create", f"shop/{name}", "--mode", "dump")
    for project, password in (("staging", "other"), ("shop", "changed")):
        plane.must("backups", "restore", "shop/postgres", "shop/mariadb", "--project", project, "--kind", "production", "--yes", seconds=400)
        equal([Client(host, project, *it, password).count() for it in both.items()], [3, 3], f"the rows in {project}")


@full_only
def test_an_app_keeps_its_account_and_rights_when_the_new_server_has_other_defaults(world):
    postgres = dataclasses.replace(
        POSTGRES, image="postgres:17", client=POSTGRES.client.replace("-U shop", "-U app -d shop"),
        init={"app.sql": "CREATE USER app PASSWORD 'secret'"},
    )
    # Its configuration file was saved on Windows.
    redis = dataclasses.replace(
        REDIS, settings={"command": ["redis-server", "/docker-entrypoint-initdb.d/redis.conf"]},
        init={"redis.conf": "requirepass secret \r\n"},
    )
    native = MYSQL.settings | {"command": ["--mysql-native-password=ON"]}
    old = {"postgres": dataclasses.replace(postgres, image="postgres:14"), "mysql": dataclasses.replace(MYSQL, settings=native), "redis": redis}
    new = {"postgres": postgres, "mysql": MYSQL, "redis": redis}
    cluster = Cluster(world, hosts=1)
    plane, host = cluster.plane, cluster.hosts[0]
    database_images.load(cluster.lab, "postgres:14", postgres.image, MYSQL.image, REDIS.image)
    plane.deployed("shop", *databases.project(old, backup=False))
    for name, database in old.items():
        client = Client(host, "shop", name, database)
        client.fill(3)
        if name == "mysql":
            client.run("""MYSQL_PWD=$MYSQL_ROOT_PASSWORD mysql -e "ALTER USER shop IDENTIFIED WITH mysql_native_password BY 'secret'" """)
        plane.must("backups", "create", f"shop/{name}", "--mode", "dump")
    plane.deployed("staging", *databases.project(new, backup=False))
    plane.must("backups", "restore", *(f"shop/{name}" for name in new), "--project", "staging", "--kind", "staging", "--yes", seconds=400)
    equal([Client(host, "staging", *it).count() for it in new.items()], [3, 3, 3], "the restored rows")
    Client(host, "staging", "postgres", postgres).run("sql 'CREATE TABLE migrated (n int)'")


@full_only
def test_the_backup_of_an_anonymous_volume_restores_into_the_volume_that_replaces_it(world):
    cluster = Cluster(world, hosts=1)
    plane, client = cluster.plane, Client(cluster.hosts[0], "shop", "db", POSTGRES)
    database_images.load(cluster.lab, POSTGRES.image)
    named, files = databases.project({"db": POSTGRES}, backup=False)
    anonymous = json.loads(named)
    del anonymous["volumes"], anonymous["services"]["db"]["volumes"]
    plane.deployed("shop", json.dumps(anonymous), files)
    client.fill(3)
    plane.must("backups", "create", "shop/db", "--mode", "dump")
    [backup] = plane.table("backups", "list", "shop")
    plane.deployed("shop", databases.project({"db": POSTGRES})[0], files)
    wait_for("the schedule's first backup", lambda: [it["state"] for it in plane.table("backups", "list", "shop/db")] == ["succeeded"], 240, pause=1)
    plane.must("backups", "restore", backup["id"], "--yes", seconds=240)
    equal(client.count(), 3, "the rows in the named volume")
    # The schedule takes dumps, and no server runs on this volume.
    [replaced] = [it for it in plane.table("volumes", "list") if it["state"] == "replaced"]
    plane.must("backups", "create", replaced["id"], seconds=240)


@full_only
def test_mariadb_without_the_usual_root_password_restores_a_view_and_names_a_database_that_it_cannot_dump(world):
    def mariadb(script, **variables):
        environment = {"MARIADB_RANDOM_ROOT_PASSWORD": "1", **databases.MYSQL_APP, **variables}
        return dataclasses.replace(MARIADB, settings={"environment": environment, "secrets": ["password"]}, init={"init.sql": script})

    blog = "CREATE DATABASE blog; CREATE TABLE blog.posts (n int);"
    admin = f"GRANT ALL ON *.* TO admin@localhost IDENTIFIED BY '{databases.PASSWORD}' WITH GRANT OPTION;"
    services = {
        "view": mariadb("""CREATE TABLE notes (n int); CREATE VIEW total AS SELECT sum(n) FROM notes;
            CREATE TRIGGER twice BEFORE INSERT ON notes FOR EACH ROW SET NEW.n = 2 * NEW.n;"""),
        "hidden": mariadb(blog),
        # Bitnami's name for another root user, and linuxserver's for a file.
        "renamed": mariadb(blog + admin, MARIADB_ROOT_USER="admin", FILE__MYSQL_ROOT_PASSWORD="/run/secrets/password"),
    }
    cluster = Cluster(world, hosts=1)
    plane, clients = cluster.plane, {name: Client(cluster.hosts[0], "shop", name, it) for name, it in services.items()}
    database_images.load(cluster.lab, MARIADB.image)
    plane.deployed("shop", *databases.project(services, backup=False))
    for client in clients.values():
        client.fill(3)

    plane.must("backups", "create", "shop/view", "--mode", "dump")
    plane.must("backups", "restore", "shop/view", "--yes", seconds=240)
    equal(clients["view"].when_up("write 4; sql 'SELECT * FROM total'"), "20", "the view, after the trigger")
    code, _, err = plane.tool("backups", "create", "shop/hidden", "--mode", "dump")
    check(code == 1 and "shop can dump only 1 of these databases: blog shop" in err, err)
    plane.must("backups", "create", "shop/renamed", "--mode", "dump")
    passed = plane.must("backups", "test", "shop/renamed", seconds=240)
    check("read 3 rows in 2 tables" in passed, passed)


@full_only
def test_clickhouse_is_frozen_under_a_writer_and_restored_with_its_view_and_log_table(world):
    shop = Shop(world, CLICKHOUSE)
    rows = shop.back_up_and_test()
    shop.client.run("sql 'DROP TABLE migrations'")
    shop.restores(rows)
    equal(shop.client.run("sql 'SELECT version FROM migrations'"), "7", "the table that is no MergeTree")
    rows = shop.client.count()
    equal(int(shop.client.run("write 0; count")), rows + 1, "rows in the view after a write")


@full_only
def test_a_mongodb_replica_set_is_restored_as_a_primary_of_a_later_term_and_a_second_member_fails_the_dump(world):
    shop = Shop(world, REPLICA_SET)
    wait_for("some writes", lambda: shop.written() >= 5, 240, pause=0.3)
    term = "admin 'print(Number(rs.status().term))'"
    rows, before = shop.written(), int(shop.client.run(term))
    code, out, err = shop.back_up("-o", "json")
    check(code == 0, err)
    equal(json.loads(out)["mode"], "dump", "the mode")
    equal(shop.cluster.inside("shop", "writer", "cat", "/tmp/errors"), "", "failed writes")
    shop.restores(rows)
    # The restart alone would add one.
    check(int(shop.client.run(f"write 0; {term}")) > before + 1, "clients of a set with more elections would ignore this primary")
    # This mongodump reads an empty database in place of the app's.
    shop.client.run("""cat >/tmp/wrapper <<END && chmod +x /tmp/wrapper && mv /tmp/wrapper /usr/local/bin/mongodump
#!/bin/sh
exec $(command -v mongodump) \\$(echo "\\$@" | sed s/--oplog/--db=admin/)
END""")
    code, _, err = shop.back_up()
    check(code == 1 and "shop.notes is missing" in err, err)
    shop.client.run("""admin 'rs.add({host: "writer", votes: 0, priority: 0})'""")
    code, _, err = shop.back_up()
    check(code == 1 and "several members" in err, err)
