"""Restores of PostgreSQL, MySQL and Redis, and a major upgrade of PostgreSQL. Rows are read with the app's password."""

import dataclasses

import database_images
import databases
import journey
import postgres_content
import supabase
import test_major_upgrades
import test_undo
import wire
from cluster import Cluster
from databases import MYSQL, POSTGRES, REDIS, Client
from test_major_upgrades import PATIENCE
from test_undo import NAMED, SHOP
from world import FULL, check, equal, full_only, starts_first, wait_for

unready = database_images.unready

# Only its image says where each of these has its data. Each also gets an anonymous volume, which stays empty.
AT_PGDATA = {"official": dataclasses.replace(POSTGRES, image="postgres:18", data="/var/lib/postgresql/18/docker")}
if FULL:
    AT_PGDATA["custom"] = dataclasses.replace(POSTGRES, image="postgres:17-custom", data="/srv/pg")


class Site(Cluster):
    def __init__(self, world):
        super().__init__(world, hosts=1)
        self.host = self.hosts[0]
        # Each restore keeps the volume that it replaces.
        wire.run("mount", "-o", "remount,size=6g", str(self.host.folder / "disk"))
        self.postgres = Client(self.host, "shop", "db", POSTGRES)

    def muster(self, *argv):
        return self.plane.must(*argv, seconds=PATIENCE)

    def deploy(self, project, services, backup=False):
        """Deploys these databases, gives each three rows, and returns their clients."""
        self.muster("deploy", "--file", self.plane.files(project, *databases.project(services, backup=backup)), "--yes")
        clients = [Client(self.host, project, *it) for it in services.items()]
        for client in clients:
            client.fill(3)
        return clients

    def round_trip(self, clients, *flags):
        """Backs up the three rows, adds a fourth, and restores."""
        volumes = [f"{it.project}/{it.service}" for it in clients]
        for volume, client in zip(volumes, clients, strict=True):
            self.muster("backups", "create", volume, *flags)
            equal(client.run("write 4; count"), "4", f"the rows of {volume}")
        self.muster("backups", "restore", *volumes, "--yes")
        equal([it.count() for it in clients], [3] * len(clients), f"the restored rows of {volumes}")

    def check_content(self):
        found = postgres_content.checksums(self.postgres)
        equal(sorted(found - self.checksums), sorted(self.checksums - found), "the checksums that differ")


@full_only
def databases_with_a_volume_at_their_images_pgdata_get_a_schedule(site):
    database_images.load(site.lab, "postgres:17", "postgres:18")
    database_images.derive(site.lab, "postgres:17-custom", "postgres:17", {"PGDATA": "/srv/pg/data"})
    site.scheduled = site.deploy("wiki", AT_PGDATA, backup="daily")
    wait_for("the schedules", lambda: equal(sorted(scheduled_volumes(site)), sorted(AT_PGDATA), "the scheduled volumes") or True, 60, pause=0.5)


def scheduled_volumes(site):
    return {it["name"]: it for it in site.plane.api("GET", "/api/v1/volumes?project=wiki")["items"] if it["schedule"]}


def mysql_and_redis_are_restored(site):
    database_images.load(site.lab, MYSQL.image, REDIS.image)
    mysql, site.redis = site.deploy("blog", {"mysql": MYSQL, "redis": REDIS})
    site.round_trip([mysql, site.redis], "--mode", "dump")


@full_only
def a_truncated_redis_snapshot_fails_its_restore_test(site):
    site.redis.run(databases.truncating("redis-cli"))
    site.muster("backups", "create", "blog/redis", "--mode", "dump")
    code, out, err = site.plane.tool("backups", "test", "blog/redis", seconds=PATIENCE)
    check(code == 1 and "restore test" in err, f"{code}: {out}{err}")


def postgresql_is_restored_with_content_that_looks_like_a_dump(site):
    database_images.load(site.lab, "postgres:17", "postgres:18")
    site.muster("deploy", "--file", site.plane.files("shop", SHOP.format(version=17, client=17, mount=NAMED), None), "--yes")
    test_undo.sql(site, test_undo.FILL)
    postgres_content.create(site.postgres)
    site.checksums = postgres_content.checksums(site.postgres)
    site.muster("backups", "create", "shop/data", "--mode", "dump")
    for database in postgres_content.DATABASES:
        site.postgres.run(f"sql 'DROP DATABASE {database} WITH (FORCE)'")
    site.muster("backups", "restore", "shop/data", "--yes")
    site.check_content()


def it_goes_from_17_to_18_under_a_writer(site):
    test_major_upgrades.add_roles_and_settings(site)
    site.inside("shop", "writer", "touch", "/tmp/go")
    test_undo.await_writes(site)
    site.upgrade = test_major_upgrades.upgrade(site, SHOP.format(version=18, client=17, mount="data:/var/lib/postgresql"))
    site.check_content()


def undo_returns_to_17(site):
    test_major_upgrades.undo(site, site.upgrade)
    site.check_content()
    site.muster("services", "scale", "shop/writer=0", "--yes")


@full_only
def supabase_is_restored_with_its_extensions(site):
    supabase.load(site.lab)
    [client] = site.deploy("base", {"db": supabase.SUPABASE})
    client.run("""sql "INSERT INTO vault.secrets VALUES ('yek')" """)
    site.round_trip([client], "--mode", "dump")
    equal(client.run("sql 'SELECT secret FROM vault.decrypted_secrets'"), "key", "the secret")
    equal(client.run("""sql "SET ROLE anon; SELECT graphql_public.graphql(query => 'it')" """), "resolved it", "the GraphQL endpoint")


@full_only
def the_scheduled_databases_were_dumped_and_tested_and_are_restored(site):
    def are_tested():
        tests = [(it["last_restore_test"] or {}).get("state") for it in scheduled_volumes(site).values()]
        equal(tests, ["passed"] * len(AT_PGDATA), "the restore tests")
        return True

    wait_for("the first restore tests", are_tested, PATIENCE, pause=1)
    site.round_trip(site.scheduled)
    equal({(it["volume"], it["mode"]) for it in site.plane.table("backups", "list", "wiki")}, {(it, "dump") for it in AT_PGDATA}, "the backups")


@starts_first
def test_journey_of_postgresql_mysql_and_redis(world):
    journey.follow(
        world, Site(world),
        # First, because a schedule takes its first backup after a minute.
        databases_with_a_volume_at_their_images_pgdata_get_a_schedule,
        mysql_and_redis_are_restored,
        a_truncated_redis_snapshot_fails_its_restore_test,
        postgresql_is_restored_with_content_that_looks_like_a_dump,
        it_goes_from_17_to_18_under_a_writer,
        undo_returns_to_17,
        supabase_is_restored_with_its_extensions,
        the_scheduled_databases_were_dumped_and_tested_and_are_restored,
    )
