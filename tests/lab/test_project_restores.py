"""A whole project is backed up, restored and returned to its later data, and a restore from a bucket that hangs ends."""

import threading

import s3
import test_backups
from cluster import Cluster
from world import check, equal, full_only, wait_for

SHOP = """name: shop
services:
  db:
    image: lab/busybox:1
    command: [sleep, "36000"]
    stop_grace_period: 0s
    volumes: ["rows:/rows"]
    x-muster: {backup: {schedule: monthly, dump_command: cat /rows/all, restore_command: cat >/rows/all}}
  app:
    image: lab/busybox:1
    command: [sleep, "36000"]
    stop_grace_period: 0s
    volumes: ["uploads:/uploads", "./media:/media"]
    x-muster: {backup: monthly}
volumes: {rows: {}, uploads: {}}
"""
FILES = (("db", "/rows/all"), ("app", "/uploads/one"), ("app", "/media/one"))


def write(cluster, text):
    for service, path in FILES:
        cluster.inside("shop", service, "sh", "-c", f"echo {text} >{path}")


def read(cluster):
    return [cluster.inside("shop", service, "cat", path).strip() for service, path in FILES]


def latest_restore(plane):
    return plane.api("GET", "/api/v1/restores")["items"][0]


def test_a_project_is_restored_whole_and_its_undo_keeps_later_writes(world):
    cluster = Cluster(world, hosts=1)
    plane = cluster.plane
    plane.deployed("shop", SHOP)
    write(cluster, "first")
    taken = test_backups.back_up(plane, "shop")["volumes"]
    equal([it["volume"] for it in taken], ["rows", "./media", "uploads"], "the order of the backups")
    write(cluster, "second")

    plane.must("backups", "restore", "shop", "--at", taken[0]["backup"]["created_at"], "--yes")
    equal(read(cluster), ["first"] * 3, "the restored data")
    write(cluster, "third")
    plane.must("backups", "undo", "shop", "--yes")
    equal(read(cluster), ["second"] * 3, "the data from before the restore")
    code, _, err = plane.tool("backups", "undo", "shop", "--yes")
    check(code == 1 and "has been undone" in err, f"a second undo: {err}")
    plane.must("backups", "undo", latest_restore(plane)["id"], "--yes")
    equal(read(cluster), ["third"] * 3, "what was written after the restore")


class HangingBucket(s3.Faulty):
    """Answers only while `is_up` is set."""

    def __init__(self, world, lab):
        self.is_up = threading.Event()
        self.is_up.set()
        super().__init__(world, lab)

    def answer(self, method, path, body):
        self.is_up.wait(600)
        return super().answer(method, path, body)


@full_only
def test_a_restore_from_a_bucket_that_hangs_says_so_can_be_cancelled_and_fails_by_itself(world):
    cluster = Cluster(world, hosts=1)
    plane, bucket = cluster.plane, HangingBucket(world, cluster.lab)
    plane.deployed("shop", SHOP)
    write(cluster, "first")
    equal(test_backups.set_target(plane, bucket.endpoint)[0], 0, "setting the target")
    dump = test_backups.back_up(plane, "shop/rows", "--target", "offsite")["id"]
    write(cluster, "second")

    bucket.is_up.clear()
    try:
        plane.must("backups", "restore", dump, "--yes", "--no-wait")
        wait_for("the stall", lambda: (latest_restore(plane)["progress"] or {}).get("stalled_seconds"), 60, pause=0.5)
        plane.must("backups", "cancel", "shop", "--yes")
        check(latest_restore(plane)["cancelled"], "the restore is cancelled")
        plane.must("backups", "restore", dump, "--yes", "--no-wait")
        error = wait_for("the failure", lambda: latest_restore(plane)["error"], 200, pause=1)
        check("has not answered" in error, error)
    finally:
        bucket.is_up.set()
    equal(read(cluster), ["second"] * 3, "the data")
