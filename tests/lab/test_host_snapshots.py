"""A host returns to its provider's snapshot, which is older than the latest backup."""

import test_continuous
from cluster import Cluster
from test_backups import back_up, succeeded
from world import check, equal, full_only, wait_for

unready = test_continuous.unready

PATIENCE = 300
NOTE = """services:
  note: {image: 'lab/busybox:1', command: [sleep, '36000'], init: true, volumes: ['data:/data']}
volumes: {data: {}}
"""


@full_only
def test_a_host_that_returns_to_a_snapshot_is_reported_and_the_newer_backup_outlives_retention(world):
    cluster = Cluster(world, hosts=1, flags=("--host-offline-after", "15s"))
    plane, host = cluster.plane, cluster.hosts[0]

    def write(text):
        cluster.inside("app", "note", "sh", "-c", f"echo {text} >/data/note")

    def read():
        return wait_for("the note", lambda: cluster.inside("app", "note", "cat", "/data/note"), PATIENCE, pause=0.5).strip()

    def schedule(cron):
        plane.must("backups", "schedule", "app/data", cron, "--mode", "live", "--keep-last", "1")

    def known():
        return {it["id"] for it in plane.api("GET", "/api/v1/backups")["items"]}

    def next_backup():
        before = known()
        return wait_for("a scheduled backup", lambda: [it["id"] for it in succeeded(plane) if it["id"] not in before], PATIENCE, pause=0.5)[0]

    def until_named(backup):
        wait_for(f"a status that names {backup}", lambda: check(backup in (said := plane.tool("status")[1]), said) or True, PATIENCE, pause=1)

    plane.deployed("app", NOTE)
    write("old")
    back_up(plane, "app/data", "--mode", "live")
    host.snapshot()
    write("new")
    schedule("* * * * *")
    next_backup()
    host.kill()
    plane.until_host("h1", "offline", PATIENCE)
    newer = max(succeeded(plane), key=lambda it: it["created_at"])["id"]
    host.return_to_snapshot()
    equal(read(), "old", "the note in the snapshot")
    until_named(newer)

    # Retention has run once it has removed the first of these.
    first = next_backup()
    wait_for("retention", lambda: first not in [it["id"] for it in succeeded(plane)], PATIENCE, pause=1)
    check(newer in [it["id"] for it in succeeded(plane)], "retention has removed the backup with the newer data")
    until_named(newer)

    schedule("0 3 1 1 *")
    wait_for("the last backup", lambda: {it["state"] for it in plane.table("backups", "list")} <= {"succeeded", "failed"}, PATIENCE, pause=0.5)
    plane.must("backups", "restore", newer, "--yes", seconds=PATIENCE)
    equal(read(), "new", "the restored note")
    wait_for("the condition to end", lambda: check(newer not in (said := plane.tool("status")[1]), said) or True, 60, pause=1)


@full_only
def test_a_continuous_backup_that_is_ahead_of_a_snapshot_is_reported_and_restored(world):
    shop = test_continuous.open_shop(world, 15)
    plane, host = shop.cluster.plane, shop.cluster.hosts[0]
    [base] = [it["id"] for it in shop.backups("base")]
    host.snapshot()
    shop.sql("INSERT INTO orders SELECT generate_series(101, 200)")
    shop.until_covered(shop.now())
    host.return_to_snapshot()
    equal(shop.sql("SELECT count(*) FROM orders"), "100", "the rows in the snapshot")
    advice = f"muster backups restore {base}"
    wait_for("the advice", lambda: check(advice in (said := plane.tool("status")[1]), said) or True, PATIENCE, pause=1)
    shop.must(*advice.split()[1:], "--yes")
    equal(shop.sql("SELECT count(*) FROM orders"), "200", "the restored rows")
    wait_for("the condition to end", lambda: check(base not in (said := plane.tool("status")[1]), said) or True, 60, pause=1)
