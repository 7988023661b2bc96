"""Backups of databases as public Compose files set them up, and their comparison with a manifest."""

import json

import database_images
import databases
from cluster import Cluster
from database_setups import SETUPS, tuned
from databases import Client
from world import World, check, equal, full_only

unready = database_images.unready

# A table that is empty half of the time.
CHURN = "INSERT INTO queue VALUES (1)", "DELETE FROM queue"


class Site:
    """One project with a service and three rows for each set-up."""

    def __init__(self, world: World, *names: str) -> None:
        cluster = Cluster(world, hosts=1)
        self.plane, self.setups = cluster.plane, {name: SETUPS[name] for name in names}
        self.clients = {name: Client(cluster.hosts[0], "shop", name, SETUPS[name]) for name in names}
        database_images.load(cluster.lab, *{setup.image for setup in self.setups.values()})
        self.deploy()
        for client in self.clients.values():
            client.fill(3)

    def deploy(self) -> None:
        self.plane.deployed("shop", *databases.project(self.setups, backup=False))

    def back_up(self, name: str) -> None:
        self.plane.must("backups", "create", f"shop/{name}", "--mode", "dump")

    def round_trip(self) -> None:
        for name, client in self.clients.items():
            self.back_up(name)
            client.run("write 4")
        self.plane.must("backups", "restore", *(f"shop/{name}" for name in self.clients), "--yes", seconds=600)
        equal({name: client.count() for name, client in self.clients.items()}, dict.fromkeys(self.clients, 3), "the restored rows")

    def restore_fails(self, name: str, cause: str) -> None:
        code, out, err = self.plane.tool("backups", "restore", f"shop/{name}", "--yes", seconds=240)
        check(code == 1 and cause in out + err, f"{code}: {out}{err}")

    def churn(self, name: str) -> None:
        fill, empty = CHURN
        self.clients[name].run("sql 'CREATE TABLE queue (n int)'")
        self.clients[name].run(f"(set +e; while :; do sql '{fill}'; sleep 0.2; sql '{empty}'; sleep 0.2; done) >/dev/null 2>&1 </dev/null &")


@full_only
def test_a_restore_fails_without_the_rows_of_its_manifest_but_not_for_a_writer_or_expired_keys(world: World) -> None:
    site = Site(world, "postgres-tuned", "redis-shell")
    postgres, redis = site.clients.values()
    site.churn("postgres-tuned")
    site.round_trip()
    settings = "SELECT string_agg(current_setting(name), ' ') FROM unnest('{fsync,full_page_writes,autovacuum,maintenance_work_mem}'::text[]) name"
    equal(postgres.run(f'sql "{settings}"'), "on on on 64MB", "the settings after a restore")

    # With an append-only file, Redis ignores the snapshot and starts empty.
    redis.run("cli SET session x EX 3600")
    site.back_up("redis-shell")
    site.setups = {"postgres-tuned": tuned(SETUPS["postgres-tuned"], read_only=False, user="root"), "redis-shell": SETUPS["redis-tuned"]}
    site.deploy()
    site.restore_fails("redis-shell", "the keyspace has 0 of at least 3 entries")

    postgres.when_up("count")
    postgres.run(databases.with_option("pg_dumpall", "--schema-only"))
    site.back_up("postgres-tuned")
    site.restore_fails("postgres-tuned", "shop.public.notes has 0 of at least 3 entries")
    equal(postgres.count(), 3, "the rows after the failed restore")


@full_only
def test_mysql_and_mariadb_restore_a_large_blob_despite_their_limits_and_a_dump_without_rows_fails(world: World) -> None:
    site = Site(world, "mariadb-rootless", "mysql-tuned")
    for name in site.clients:
        site.churn(name)
    site.round_trip()
    for name, tool in (("mariadb-rootless", "mariadb-dump"), ("mysql-tuned", "mysqldump")):
        client = site.clients[name]
        facts = client.when_up("sql 'SELECT length(body), @@max_allowed_packet, @@innodb_flush_log_at_trx_commit FROM files'")
        equal(facts.split(), ["800000", "1048576", "1"], f"the BLOB and the settings of {name}")
        check("OFF" not in client.run("""sql "SHOW GLOBAL STATUS LIKE 'Innodb_redo_log_enabled'" """), f"{name} has no redo log")
        client.run(databases.with_option(tool, "--no-data"))
        site.back_up(name)
        site.restore_fails(name, "shop.notes has 0 of at least 3 entries")


@full_only
def test_mongodb_with_a_volume_for_its_config_directory_passes_a_restore_test(world: World) -> None:
    site = Site(world, "mongo-open")
    text, beside = databases.project(site.setups, backup=False)
    stack = json.loads(text)
    stack["services"]["mongo-open"]["volumes"].append("config:/data/configdb")
    stack["volumes"]["config"] = {}
    site.plane.deployed("shop", json.dumps(stack), beside)
    equal(int(site.clients["mongo-open"].when_up("count")), 3, "the rows")
    site.back_up("mongo-open")
    check("passed" in site.plane.must("backups", "test", "shop/mongo-open", seconds=300), "the restore test did not pass")


@full_only
def test_the_other_setups_of_public_compose_files_are_restored_with_their_rows(world: World) -> None:
    Site(world, "postgres-file", "redis-tuned", "valkey-file", "mongo-open", "clickhouse-user").round_trip()
