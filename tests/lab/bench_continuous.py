"""What a continuous backup costs: pgbench's rate, the uploads of an idle database, and a deployment's wait. Run by `tests/lab/bench`."""

import datetime
import re
import statistics
import sys
import time

import database_images
import wire
from cluster import Cluster
from continuous import PATIENCE, Shop
from world import World

# A whole round of the log falls into each run.
RUN_SECONDS, DAY = 30, 86_400


def inside(shop: Shop, script: str, *options: str) -> str:
    host, container = shop.cluster.one(shop.name, "db")
    return str(host.run("docker", "exec", "-e", "PGUSER=shop", *options, container["Id"], "sh", "-ec", script, seconds=PATIENCE)[1])


def wait_for_point(shop: Shop, scale: int, rounds: int) -> float:
    """The median seconds from a deployment's start until its restore point is at the target."""
    inside(shop, f"pgbench -iq -s {scale}")
    shop.until_covered(shop.now())
    waits = []
    for number in range(rounds):
        shop.deploy(app=shop.app(f"SELECT {scale}, {number}"))
        point = shop.backups("restore_point")[0]
        started = shop.cluster.plane.api("GET", f"/api/v1/deployments/{point['deployment']}")["created_at"]
        waits.append((datetime.datetime.fromisoformat(point["finished_at"]) - datetime.datetime.fromisoformat(started)).total_seconds())
    return statistics.median(waits)


def rate(shop: Shop) -> float:
    """Transactions per second. The baseline's files are deleted first, as an uploader would."""
    output = inside(shop, f"rm -f /tmp/wal/*[0-9A-F]; psql -c CHECKPOINT; pgbench -n -c 4 -T {RUN_SECONDS}")
    return float(re.findall(r"tps = ([\d.]+)", output)[0])


def compare(shop: Shop, plain: Shop, rounds: int) -> None:
    ratios = []
    for _ in range(rounds):
        theirs = rate(plain)
        # The first seconds give the round in the run its usual amount of log, and the baseline must not pay for the last.
        shop.until_covered(shop.now())
        inside(shop, "pgbench -n -c 4 -T 5")
        ours = rate(shop)
        shop.must("backups", "restore", "shop/data", "--dry-run")
        ratios.append(ours / theirs)
        print(f"pgbench: {ours:.0f} against {theirs:.0f} per second", flush=True)
    print(f"pgbench, ratio to a plain pg_receivewal: {statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})")


def run(world: World, major: int, rounds: int) -> None:
    cluster = Cluster(world, hosts=1)
    wire.run("mount", "-o", "remount,size=10g", str(cluster.hosts[0].folder / "disk"))
    database_images.load(cluster.lab, f"postgres:{major}")
    shop, plain = Shop(cluster, major), Shop(cluster, major, "plain", backup=False)
    idle = Shop(cluster, major, "idle")
    for project in (idle, shop, plain):
        project.deploy()
    idle.until_covered()
    idle_since = time.monotonic()
    small, large = (wait_for_point(shop, scale, rounds) for scale in (2, 20))
    print(f"a deployment's restore point: {small:.2f} s with 30 MB, {large:.2f} s with 300 MB; ratio {large / small:.2f}", flush=True)
    inside(plain, "pgbench -iq -s 20")
    inside(plain, "mkdir /tmp/wal; exec pg_receivewal -D /tmp/wal", "--detach")
    compare(shop, plain, rounds)
    seconds, [base] = time.monotonic() - idle_since, idle.backups("base")
    sizes = [it.stat().st_size for it in (cluster.plane.data / "volume-backups/muster.log" / base["id"]).iterdir()]
    print(f"idle: {sum(sizes)} bytes in {len(sizes)} pieces in {seconds:.0f} s, or {sum(sizes) * DAY / seconds / 1e6:.1f} MB a day")


if __name__ == "__main__":
    with World("bench-continuous") as bench:
        run(bench, 15 if "--postgres-15" in sys.argv else 18, 1 if "--quick" in sys.argv else 5)
