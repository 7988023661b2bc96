"""`backup: continuous`, as docs/guide/point-in-time.md describes it."""

import re
import time

import database_images
import s3
import test_backups
import wire
from continuous import PATIENCE, Shop
from journey import follow
from plane import AGENT, join
from test_install import says
from test_recovery import Site
from world import ROOT, check, equal, full_only, starts_first, wait_for

GUIDE = (ROOT / "docs/guide/point-in-time.md").read_text()
WRITER = "INSERT INTO notes (at) VALUES (clock_timestamp()) RETURNING 'wrote', n \\watch 0.05"


def unready():
    return test_backups.unready() or database_images.unready()


def open_shop(world, major, bucket=s3.Faulty, hosts=1, **options):
    site = Site(world, bucket, hosts)
    for host in site.hosts:
        wire.run("mount", "-o", "remount,size=6g", str(host.folder / "disk"))
    database_images.load(site.lab, f"postgres:{major}")
    shop = Shop(site, major, **options)
    # A scheduled base must not fall into the test.
    nightly = {"base_schedule": f"0 {(time.gmtime().tm_hour + 12) % 24} * * *"}
    backup, shop.backup = shop.backup | nightly if isinstance(shop.backup, dict) else shop.backup, False
    shop.deploy()
    shop.sql("CREATE TABLE notes (n serial, at timestamptz); CREATE TABLE orders AS SELECT generate_series(1, 100) n")
    started, shop.backup = shop.sql("SELECT pg_postmaster_start_time()"), backup
    shop.deploy()
    shop.until_covered()
    equal(shop.sql("SELECT pg_postmaster_start_time()"), started, "when PostgreSQL started")
    return shop


def start_writer(shop):
    """It exits at its first failed write."""
    host, container = shop.cluster.one(shop.name, "db")
    script = 'printf "%s\\n" "$0" | PGPASSWORD=$POSTGRES_PASSWORD psql -U shop -qAt -v ON_ERROR_STOP=1'
    shop.writer = shop.cluster.world.start("writer", host.command("docker", "exec", container["Id"], "sh", "-c", script, WRITER))
    shop.writer.line("wrote")


def moment(shop):
    """A time that the writer has passed."""
    at = shop.now()
    wait_for("a later row", lambda: shop.sql(f"SELECT max(at) > '{at}' FROM notes") == "t", pause=0.3)
    return at


def rows(shop, committed_until=None):
    where = f"WHERE pg_xact_commit_timestamp(xmin) <= '{committed_until}'" if committed_until else ""
    return shop.sql(f"SELECT count(*), max(n) FROM notes {where}")


def refused(shop, *argv):
    code, out, err = shop.cluster.plane.tool("volumes", *argv, seconds=PATIENCE)
    check(code != 0, f"{argv} succeeded: {out}")
    return out + err


def pieces(shop, base):
    return sorted(it for it in shop.cluster.bucket.objects.copy() if f"/muster.log/{base['id']}/" in it)


def a_dropped_table_returns_and_a_second_restore_goes_further_back(shop):
    start_writer(shop)
    first = moment(shop)
    shop.sql("CREATE TABLE bulk AS SELECT repeat(md5(n::text), 30) FROM generate_series(1, 40000) n; INSERT INTO orders VALUES (101)")
    second = moment(shop)
    first_rows, second_rows = rows(shop, first), rows(shop, second)
    shop.sql("DROP TABLE orders")
    says(refused(shop, "restore", "shop/data", "--at", "1 day ago", "--yes"), "outside", shop.until_covered()[0]["from"])
    code, _, err = shop.cluster.plane.tool("backups", "restore", "shop/data", "--at", second, "--yes", seconds=PATIENCE)
    check(code == 0 and "will not be restorable" in err, err)
    equal(rows(shop), second_rows, "the rows")
    equal(shop.sql("SELECT count(*), (SELECT count(*) FROM bulk) FROM orders"), "101|40000", "orders and bulk rows")
    says(shop.must("trash", "list"), "replaced by restore")
    shop.restore(first)
    equal(rows(shop), first_rows, "the rows")
    equal(shop.sql("SELECT count(*) FROM orders"), "100", "orders")
    equal(shop.sql("SELECT count(*) FROM pg_file_settings WHERE name ~ 'recovery|restore|standby'"), "0", "settings of the replay")
    shop.until_covered(shop.volume()["last_restored_at"])
    shop.earlier = second


def the_guide_restores_without_muster(shop):
    site, base = shop.cluster, shop.backups("base")[-1]
    folder, host = site.world.folder / "by-hand", site.hosts[0]
    (folder / "log").mkdir(parents=True)
    (folder / "backup-key.txt").write_text(shop.must("backups", "export-key"))
    (folder / "base.zst.age").write_bytes(site.bucket.objects[base["location"].removeprefix("s3:/")])
    for key in pieces(shop, base):
        (folder / "log" / key.rpartition("/")[2]).write_bytes(site.bucket.objects[key])
    steps = re.search(r"## Restore without Muster.*?```sh\n(.*?)```", GUIDE, re.S)[1]
    host.run("bash", "-eo", "pipefail", "-c", f"cd {folder}; TIME='{shop.earlier.replace('T', ' ').replace('Z', '+00')}'\n{steps}")
    host.run("docker", "run", "-d", "--name", "by-hand", "--network", "none", "-v", f"{folder}/data:/data", "-e", "PGDATA=/data", f"lab/postgres:{shop.major}")
    query = ("docker", "exec", "by-hand", "psql", "-U", "shop", "-Atc", "SELECT count(*), pg_is_in_recovery() FROM orders")
    test_backups.until("the orders", lambda: host.run(*query, check=False)[1].strip(), "101|f")
    host.run("docker", "rm", "-fv", "by-hand")


@full_only
def a_deployment_marks_a_point_that_an_undo_returns_to(shop):
    shop.sql("INSERT INTO orders VALUES (102)")
    shop.deploy(app=shop.app("DROP TABLE orders"))
    [point] = shop.backups("restore_point")
    equal((shop.backups("dump"), shop.sql("SELECT to_regclass('orders')")), ([], ""), "dumps and the table")
    says(refused(shop, "rm", point["continuous"]["base"], "--yes"), point["id"])
    code, out, err = shop.cluster.plane.tool("deployments", "undo", point["deployment"], "--yes", seconds=PATIENCE)
    check(code == 0 and "will not be restorable" in out + err, out + err)
    equal(shop.sql("SELECT count(*), max(n) FROM orders"), "101|102", "orders")


@full_only
def a_missing_or_damaged_piece_fails_the_restore_test(shop):
    base, objects = shop.backups("base")[-1], shop.cluster.bucket.objects
    for key in (pieces(shop, base)[0], pieces(shop, base)[-1]):
        whole = objects.pop(key)
        says(refused(shop, "test-restore", base["id"]), "is missing")
        objects[key] = whole
    objects[key] = whole[:-1] + bytes([whole[-1] ^ 1])
    says(refused(shop, "test-restore", base["id"]), "damaged", "--at")
    objects[key] = whole
    says(shop.must("backups", "test", base["id"]), "passed")


@full_only
def a_purged_base_takes_its_log_and_another_schedule_leaves_nothing(shop):
    base = shop.backups("base")[-1]
    shop.must("volumes", "rm", base["id"], "--purge", "--yes")
    test_backups.until("the log", lambda: pieces(shop, base), [])
    left = "SELECT current_setting('wal_keep_size'), count(*) FROM pg_replication_slots"
    test_backups.until("the bound", lambda: shop.sql(left), "1GB|0")
    shop.backup = False
    shop.deploy()
    test_backups.until("the bound", lambda: shop.sql(left), "0|0")


def outages_leave_no_gap(shop):
    site = shop.cluster
    start_writer(shop)
    site.hosts[0].kill_unit(AGENT, stay=True)
    moment(shop)
    site.hosts[0].start_unit(AGENT)
    site.plane.kill()
    moment(shop)
    site.bucket.fault = "down"
    site.plane.start()
    shop.until("the failed upload", lambda it: "ServiceUnavailable" in (it["last_backup"]["error"] or ""))
    at = moment(shop)
    site.bucket.fault = None
    equal((len(shop.until_covered(at)), len(shop.backups("base")), shop.writer.alive()), (1, 1, True), "periods, bases and the writer")


def past_the_bound_the_gap_is_reported_and_a_new_base_follows(shop):
    site = shop.cluster
    shop.sql("ALTER SYSTEM SET max_wal_size = '32MB'")
    shop.sql("ALTER SYSTEM SET min_wal_size = '32MB'")
    shop.sql("SELECT pg_reload_conf()")
    site.bucket.fault = "down"
    shop.client().run("for n in $(seq 12); do sql 'UPDATE orders SET n = n; SELECT pg_switch_wal()'; sql CHECKPOINT; done")
    volume = shop.until("the gap", lambda it: {"log_gap"} & {condition["reason"] for condition in it["conditions"]})
    says(str(volume["conditions"]), "would lose the writes since")
    check(int(shop.sql("SELECT sum(size) FROM pg_ls_waldir()")) <= 96 << 20, "PostgreSQL keeps more log than its bound allows")
    site.bucket.fault = None
    equal((len(shop.until_covered(volume["last_success_at"])), shop.writer.alive()), (2, True), "periods and the writer")
    says(shop.must("backups", "list", "shop/data"), "after a gap", "max_log")


def recover_has_what_the_log_had(shop):
    site = shop.cluster
    site.save_file()
    shop.sql("INSERT INTO orders VALUES (101)")
    written = time.monotonic()
    shop.until_covered(shop.now())
    print(f"a write reached the bucket in {time.monotonic() - written:.0f} s")
    site.lose_server()
    site.hosts[0].kill()
    says(site.recover("--dry-run"), "intact")
    site.recover()
    site.start_as_printed()
    site.replace_host(site.hosts[1])
    equal(shop.sql("SELECT count(*) FROM orders"), "101", "orders")
    shop.until_covered(shop.volume()["created_at"])


def restores(world, major):
    follow(
        world, open_shop(world, major, options=("-c", "track_commit_timestamp=on", "-c", "max_connections=200")),
        a_dropped_table_returns_and_a_second_restore_goes_further_back,
        the_guide_restores_without_muster,
        a_deployment_marks_a_point_that_an_undo_returns_to,
        a_missing_or_damaged_piece_fails_the_restore_test,
        a_purged_base_takes_its_log_and_another_schedule_leaves_nothing,
    )


def faults(world, major):
    shop = open_shop(world, major, hosts=2, backup={"schedule": "continuous", "max_log": "32mb", "restore_test": False})
    follow(world, shop, outages_leave_no_gap, past_the_bound_the_gap_is_reported_and_a_new_base_follows, recover_has_what_the_log_had)


@starts_first
def test_journey_postgresql_18_returns_to_any_second(world):
    restores(world, 18)


@full_only
@starts_first
def test_journey_the_log_of_postgresql_15_outlasts_faults(world):
    faults(world, 15)


@full_only
def test_journey_postgresql_15_returns_to_any_second(world):
    restores(world, 15)


@full_only
def test_journey_the_log_of_postgresql_18_outlasts_faults(world):
    faults(world, 18)


@full_only
def test_an_idle_database_in_a_directory_is_recovered_from_a_real_bucket(world):
    shop = open_shop(world, 15, s3.Seaweed, hosts=2, source="./pgdata", backup="continuous")
    at = shop.now()
    shop.sql("DROP TABLE orders")
    shop.restore(at)
    recover_has_what_the_log_had(shop)


@full_only
def test_a_database_that_allows_no_base_is_dumped_until_it_does(world):
    site = Site(world, s3.Faulty, 1)
    wire.run("mount", "-o", "remount,size=6g", str(site.hosts[0].folder / "disk"))
    database_images.load(site.lab, "postgres:15")
    shop = Shop(site, 15, options=("-c", "wal_level=minimal", "-c", "max_wal_senders=0"))
    shop.deploy()
    says(str(shop.until("a dump", lambda it: it["last_success_at"])["conditions"]), "base_failed")
    says(shop.must("backups", "test", "shop/data"), "passed")
    shop.options = ()
    shop.deploy()
    shop.until_covered()
    check("base_failed" not in str(shop.volume()["conditions"]), "the volume still falls back to dumps")


def restarts_and_moves_continue_the_log(shop):
    join(shop.cluster.plane, shop.cluster.hosts[1])
    shop.must("services", "restart", "shop/db", "--yes")
    shop.must("services", "move", "shop/db", "--to", "h2", "--yes")
    shop.sql("INSERT INTO orders VALUES (101)")
    shop.earlier = shop.now()
    equal((len(shop.until_covered(shop.earlier)), len(shop.backups("base"))), (1, 1), "periods and bases")


def a_rehearsal_has_the_rows_without_a_dump(shop):
    shop.client().run("rm $(command -v pg_dumpall)")
    shop.deploy("--rehearse", app=shop.app("SELECT 1 / count(*) FROM orders WHERE n = 101"))
    shop.must("services", "restart", "shop/db", "--yes")


def a_major_upgrade_starts_a_new_base_and_staging_takes_the_old_times(shop):
    staging = Shop(shop.cluster, shop.major, "staging", "another", backup=False)
    staging.deploy()
    database_images.load(shop.cluster.lab, "postgres:17")
    shop.major = 17
    shop.deploy()
    shop.sql("DELETE FROM orders")
    equal(len(shop.until_covered(shop.now())), 2, "periods")
    says(refused(shop, "restore", "shop/data", "--at", shop.earlier, "--yes"), "PostgreSQL 15", "--project")
    shop.restore(shop.earlier, "--project", "staging", "--kind", "staging")
    equal([it.sql("SELECT count(*) FROM orders") for it in (shop, staging)], ["0", "101"], "orders")


@full_only
def test_journey_the_log_follows_its_database(world):
    follow(
        world, open_shop(world, 15, hosts=2, backup={"schedule": "continuous", "target": "server", "restore_test": False}),
        restarts_and_moves_continue_the_log, a_rehearsal_has_the_rows_without_a_dump, a_major_upgrade_starts_a_new_base_and_staging_takes_the_old_times,
    )
