"""Dumps of databases without snapshots under a writer, and PostgreSQL's indexes after a change of collation."""

import dataclasses

import database_images
import databases
from cluster import Cluster
from databases import MARIADB, MONGO, POSTGRES, Client
from world import check, equal, full_only, wait_for

unready = database_images.unready

STANDALONE = dataclasses.replace(MONGO, image="mongo:5", client="""
    js() { mongo --quiet --host $host -u root -p root-$password --authenticationDatabase admin shop --eval "$1"; }""")
# Kills the script that has started the dump, as the kernel or a lost host agent would.
KILLING_DUMP = """path=$(command -v mongodump); cat >/usr/local/bin/mongodump <<END
#!/bin/sh
case "\\$*" in *admin\\ --archive)
  for it in /proc/[0-9]*; do if grep -qa 'await 60; dum[p]' \\$it/cmdline; then kill -KILL \\${it#/proc/}; fi; done ;;
esac
exec $path "\\$@"
END
chmod +x /usr/local/bin/mongodump"""


def start(world, database):
    cluster = Cluster(world, hosts=1)
    database_images.load(cluster.lab, database.image)
    cluster.plane.deployed("shop", *databases.project({"db": database}, backup=False))
    return cluster.plane, Client(cluster.hosts[0], "shop", "db", database)


def assert_one_moment(plane, client, writer, counts):
    """The writer adds a row to `a` and then to `z`. Between those in the dump is a large table."""
    client.run(f"({writer}) >/dev/null 2>&1 &")
    wait_for("some writes", lambda: int(client.run(counts).split()[1]) > 10, 60, pause=0.3)
    plane.must("backups", "create", "shop/db", "--mode", "dump", seconds=240)
    dumped_at = int(client.run(counts).split()[1])
    wait_for("writes after the dump", lambda: int(client.run(counts).split()[1]) > dumped_at, 60, pause=0.3)
    plane.must("backups", "restore", "shop/db", "--yes", seconds=240)
    first, last = map(int, client.when_up(counts).split())
    check(last > 10 and first - last in {0, 1}, f"the dump has {first} rows in a, and {last} in z")


@full_only
def test_myisam_tables_are_dumped_at_one_moment(world):
    plane, client = start(world, MARIADB)
    client.when_up("""sql "CREATE OR REPLACE TABLE a (n int) ENGINE=MyISAM; CREATE OR REPLACE TABLE z (n int) ENGINE=MyISAM;
        CREATE OR REPLACE TABLE m ENGINE=MyISAM SELECT repeat('x', 500) AS body FROM seq_1_to_40000" """)
    writer = "while sql 'INSERT INTO a VALUES (1); INSERT INTO z VALUES (1)'; do :; done"
    assert_one_moment(plane, client, writer, "sql 'SELECT count(*) FROM a; SELECT count(*) FROM z'")


@full_only
def test_a_standalone_mongodb_is_dumped_at_one_moment_and_a_killed_dump_leaves_no_lock(world):
    plane, client = start(world, STANDALONE)
    client.when_up("""js 'for (var n = 0; n < 300; n++) db.m.insert({body: "x".repeat(100000)})'""")
    writer = "js 'for (;;) { db.a.insert({}); db.z.insert({}); sleep(2) }'"
    assert_one_moment(plane, client, writer, "js 'print(db.a.count(), db.z.count())'")

    client.run(KILLING_DUMP)
    code, out, err = plane.tool("backups", "create", "shop/db", "--mode", "dump", seconds=240)
    equal(code, 1, f"the exit code of a killed dump: {out}{err}")
    is_locked = "js 'print(db.adminCommand({currentOp: 1}).fsyncLock === true)'"
    wait_for("the end of the lock", lambda: client.run(is_locked) == "false", 90, pause=0.5)


@full_only
def test_a_new_postgresql_container_rebuilds_the_indexes_of_another_collation_version(world):
    plane, client = start(world, POSTGRES)
    client.when_up("sql 'CREATE TABLE IF NOT EXISTS users (name text UNIQUE)'")
    index_file = """sql "SELECT pg_relation_filenode('users_name_key')" """
    before = client.run(index_file)
    client.run("""sql "UPDATE pg_database SET datcollversion = '2.28' WHERE datname = 'shop'" 2>/dev/null""")
    plane.must("restart", "shop/db", "--yes", seconds=240)
    is_stale = """sql "SELECT count(*) FROM pg_database WHERE datcollversion = '2.28'" 2>/dev/null"""
    wait_for("the new version", lambda: client.when_up(is_stale) == "0", 120, pause=0.5)
    check(client.run(index_file) != before, "the index was not rebuilt")
