"""A failed release rolls back if no schema has changed. Otherwise its old image stays stopped until a person decides."""

import dataclasses
import functools

import database_images
import databases
from cluster import Cluster
from databases import CLICKHOUSE, MARIADB, MYSQL, POSTGRES, REDIS, REPLICA_SET, VALKEY, Client
from stand_ins import PATIENCE, Release, Site, Visitors, together
from world import check, equal, full_only, starts_first, wait_for

unready = database_images.unready

QUICK_CHECK = {"interval": "2s", "timeout": "20s"}
ON_POSTGRES = Release(database="postgres")


def one_host(world, *images):
    cluster = Cluster(world, 1)
    database_images.load(cluster.lab, *images)
    return cluster


def rolls_back_under_writers(site, good, bad):
    with Visitors(site):
        deployment = site.fail(bad)
    equal((deployment["state"], deployment["next_step"]), ("rolled back", None), f"the end of {deployment}")
    site.until_serving(good)


def one_command_returns_code_and_data(site, good, bad, state="failed"):
    with Visitors(site):
        rows = int(site.sql(good, "SELECT count(*) FROM visits"))
        deployment = site.fail(bad)
    equal(deployment["state"], state, f"the state of {deployment}")
    check(f"muster rollback {site.name} --data" in deployment["next_step"], str(deployment))
    site.check_no_start_on_newer_data(good)

    site.muster("rollback", site.name, "--data", "--yes")
    equal(site.page(), (200, f"v{good.version}"), "a page after the rollback")
    equal(site.sql(good, "SELECT max(version) FROM schema_migrations"), str(good.schema), "the version of the data")
    check(int(site.sql(good, "SELECT count(*) FROM visits")) >= rows, "rows from before the deployment are lost")
    site.check_no_start_on_newer_data(good)


@full_only
def a_job_that_migrates_nothing_does_not_block_the_rollback(cluster):
    site, good = Site(cluster, "job", has_job=True), ON_POSTGRES.but(migrates_at_start=False)
    site.deploy(good)
    rolls_back_under_writers(site, good, good.but(version=2, failing_pages="all"))

    site.deploy(good.but(version=3, schema=2))
    plan = functools.partial(cluster.plane.api, "POST", f"/api/v1/projects/{site.name}/rollback/plan", {})
    wait_for("a warning in the rollback's plan", lambda: "was migrated" in str(plan()["warnings"]), 120, pause=0.5)


def an_app_that_alters_postgresql_and_crashes_is_failed_and_its_uploads_pass_a_restore_test(cluster):
    site = Site(cluster, "altered", has_volume=True, health_check=QUICK_CHECK)
    site.deploy(ON_POSTGRES)
    cluster.inside(site.name, "app", "sh", "-c", "echo photo >/data/upload")
    site.muster("backups", "create", "altered/files")
    output = site.muster("backups", "test", "altered/files")
    check("passed" in output, output)
    # The migration table has a name that no tool uses, so only the new table shows the migration.
    one_command_returns_code_and_data(site, ON_POSTGRES, ON_POSTGRES.but(version=2, schema=2, crashes=True, migration_table="steps"))


@full_only
def in_sqlite_rows_are_no_migration_but_a_row_of_the_migration_table_is(cluster):
    site, good = Site(cluster, "sqlite", has_volume=True, health_check=QUICK_CHECK), Release(database="sqlite")
    site.deploy(good)
    rolls_back_under_writers(site, good, good.but(version=2, crashes=True))
    one_command_returns_code_and_data(site, good, good.but(version=3, schema=2, changes_tables=False, crashes=True))


@starts_first
def test_the_schema_decides_whether_a_failed_release_rolls_back(world):
    together(
        one_host(world, "postgres:15"),
        a_job_that_migrates_nothing_does_not_block_the_rollback,
        an_app_that_alters_postgresql_and_crashes_is_failed_and_its_uploads_pass_a_restore_test,
        in_sqlite_rows_are_no_migration_but_a_row_of_the_migration_table_is,
    )


def a_row_of_the_migration_table_counts_when_pages_fail_later(cluster):
    site = Site(cluster, "row", has_volume=True)
    site.deploy(ON_POSTGRES)
    one_command_returns_code_and_data(site, ON_POSTGRES, ON_POSTGRES.but(version=2, schema=2, changes_tables=False, failing_pages="all"))


def an_old_replica_that_never_stopped_keeps_serving(cluster):
    site = Site(cluster, "stateless", health_check=QUICK_CHECK)
    site.deploy(ON_POSTGRES)
    one_command_returns_code_and_data(site, ON_POSTGRES, ON_POSTGRES.but(version=2, schema=2, crashes=True), "rolled back")


def a_new_table_in_sqlite_counts(cluster):
    site, good = Site(cluster, "sqlite", has_volume=True, backup="daily"), Release(database="sqlite")
    site.deploy(good)
    one_command_returns_code_and_data(site, good, good.but(version=2, schema=2, failing_pages="all", migration_table="steps"))


def no_deadline_stops_an_upgrade_of_a_volume(cluster):
    site, good = Site(cluster, "slow", has_volume=True), Release(database="sqlite", upgrades_volume=True, refuses_newer_data=True)
    site.deploy(good)
    code, output = site.attempt(good.but(version=2, schema=2, migration_seconds=45), deadline="15s")
    equal((code, site.page()), (0, (200, "v2")), f"the upgrade: {output}")


@full_only
def test_migrations_are_noticed_whenever_their_release_fails(world):
    together(
        one_host(world, "postgres:15"),
        a_row_of_the_migration_table_counts_when_pages_fail_later,
        an_old_replica_that_never_stopped_keeps_serving,
        a_new_table_in_sqlite_counts,
        no_deadline_stops_an_upgrade_of_a_volume,
    )


SQL_MIGRATIONS = ("sql 'ALTER TABLE notes ADD title text'", "sql 'INSERT INTO migrations VALUES (2)'")
# The table `version` is like that of pg-boss, which notes its own activity there.
SQL_HISTORY = (
    "sql 'CREATE TABLE migrations (version int); CREATE TABLE version (version int, cron_on timestamp NULL); INSERT INTO version VALUES (20, NULL)'"
)
HEARTBEAT = "sql 'UPDATE version SET cron_on = now()'"
MONGO_MIGRATION = "echo '{\"step\": 1}' | mongoimport --quiet -h $host -u shop -p $password -d shop -c migrations"
# Shell code that creates the migration table, and code for each kind of migration.
ENGINES = [
    (POSTGRES, SQL_HISTORY, SQL_MIGRATIONS),
    (dataclasses.replace(POSTGRES, image="postgres:18", data="/var/lib/postgresql"), SQL_HISTORY, SQL_MIGRATIONS),
    (MARIADB, SQL_HISTORY, SQL_MIGRATIONS),
    (MYSQL, SQL_HISTORY, SQL_MIGRATIONS),
    (REPLICA_SET, ":", (MONGO_MIGRATION,)),
    (CLICKHOUSE, ":", ("sql 'ALTER TABLE notes ADD COLUMN title String'", "sql 'INSERT INTO migrations SELECT 8'")),
    (REDIS, ":", ()),
    (VALKEY, ":", ()),
]


def only_migrations_change_the_schema(database, history, migrations, cluster):
    name = database.image.replace(":", "-").replace(".", "-")
    host, client = cluster.hosts[0], Client(cluster.hosts[0], name, "db", database)

    def deploy(version, code):
        """The app has the database's tools, under the name of another image."""
        host.run("sh", "-c", f"printf 'FROM lab/{database.image}\\nENV VERSION={version}' | docker build -qt lab/app:{name}-{version} -")
        app = {
            "image": f"lab/app:{name}-{version}", "entrypoint": ["sh", "-c", database.script("db", code).replace("$", "$$")],
            "depends_on": ["db"], "restart": "no", "stop_grace_period": "0s", "healthcheck": {"test": "test -e /tmp/up", "interval": "1s"},
        }
        return cluster.plane.deploy(name, *databases.project({"db": database}, backup=False, app=app), seconds=PATIENCE)

    def fail(version, code):
        exit_code, output = deploy(version, f"{code}; exit 3")
        check(exit_code == 1 and "exited with code 3" in output, output)
        return Site(cluster, name).deployment()

    exit_code, output = deploy(1, "touch /tmp/up; sleep 9999")
    equal(exit_code, 0, output)
    client.fill(1)
    client.run(history)
    deployment = fail(2, f"write 2; {HEARTBEAT}" if history == SQL_HISTORY else "write 2")
    equal((deployment["state"], deployment["next_step"], client.count()), ("rolled back", None, 2), f"the end of {deployment}")
    for version, migration in enumerate(migrations, 3):
        deployment = fail(version, migration)
        check("the data of db was migrated" in f"{deployment['reason']} {deployment['next_step']}", f"after {migration}: {deployment}")
        check("has changed in the table" in f"{deployment['reason']} {deployment['next_step']}", f"after {migration}: {deployment}")


@full_only
def test_each_database_tells_a_migration_from_a_write(world):
    cluster = one_host(world, *(database.image for database, _, _ in ENGINES))
    together(cluster, named={entry[0].image: functools.partial(only_migrations_change_the_schema, *entry) for entry in ENGINES})


NATIVE_PASSWORD = {"user.sql": f"ALTER USER shop IDENTIFIED WITH mysql_native_password BY '{databases.PASSWORD}';"}


def upgrade_mysql(cluster, old, new):
    """Returns the deployment of an upgrade that locks the app out."""
    client = Client(cluster.hosts[0], "shop", "db", old)
    code, output = cluster.plane.deploy("shop", *databases.project({"db": old}, backup=False), seconds=PATIENCE)
    equal(code, 0, output)
    client.fill(3)
    code, output = cluster.plane.deploy("shop", *databases.project({"db": new}, backup=False), seconds=PATIENCE)
    deployment = Site(cluster, "shop").deployment()
    check(code == 1 and "can no longer log in" in deployment["reason"] and "--mysql-native-password=ON" in deployment["reason"], output)
    return deployment, client


@full_only
def test_a_mysql_image_that_locks_its_user_out_is_rolled_back(world):
    cluster = one_host(world, "mysql:8.4")
    dockerfile = "FROM lab/mysql:8.4\nRUN echo mysql-native-password=ON >>/etc/my.cnf"
    cluster.hosts[0].run("sh", "-c", f"echo '{dockerfile}' | docker build -q --network none -t lab/mysql:8.4-native -")
    new = dataclasses.replace(MYSQL, init=NATIVE_PASSWORD)
    deployment, client = upgrade_mysql(cluster, dataclasses.replace(new, image="mysql:8.4-native"), new)
    equal((deployment["state"], client.count()), ("rolled back", 3), f"the rows after {deployment}")


@full_only
def test_an_upgrade_from_mysql_8_0_that_locks_its_user_out_fails_and_takes_the_advised_option(world):
    cluster = one_host(world, "mysql:8.0", "mysql:8.4")
    new = dataclasses.replace(MYSQL, init=NATIVE_PASSWORD)
    deployment, client = upgrade_mysql(cluster, dataclasses.replace(new, image="mysql:8.0"), new)
    # MySQL 8.0 does not start on the files of 8.4.
    equal(deployment["state"], "failed", f"the state of {deployment}")
    fixed = dataclasses.replace(new, settings=new.settings | {"command": ["--mysql-native-password=ON"]})
    code, output = cluster.plane.deploy("shop", *databases.project({"db": fixed}, backup=False), seconds=PATIENCE)
    equal((code, client.count()), (0, 3), output)
