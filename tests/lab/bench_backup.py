"""Backup and restore of 1 GiB in PostgreSQL, as ratios to `pg_dump | zstd` and `zstd -d | psql`. Run by `tests/lab/bench`.

Muster's times are those of the whole commands: with encryption and read-back, and with a new server, its check and the restart."""

import contextlib
import os
import pathlib
import re
import statistics
import sys
import threading
import time
from collections.abc import Callable

import database_images
import databases
import wire
from cluster import Cluster
from databases import POSTGRES, Client
from world import World, equal

TARGET_RATIOS = {"backup": 1.5, "restore": 1.1}
TARGET_MIB, PATIENCE = 128, 3600
ROWS_PER_GIB = 3_750_000
FILL = """CREATE TABLE orders AS SELECT n, md5(n::text) AS token, repeat(md5((n % 1000)::text), 6) AS body FROM generate_series(1, {}) n;
ALTER TABLE orders ADD PRIMARY KEY (n)"""


def anonymous_mib(pids: list[int]) -> float:
    status = ""
    for pid in pids:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            status += pathlib.Path(f"/proc/{pid}/status").read_text()
    return sum(map(int, re.findall(r"RssAnon:\s+(\d+)", status))) / 1024


def measure(pids: list[int], action: Callable[[], object]) -> tuple[float, float]:
    """Seconds, and the peak memory of the processes."""
    samples, done = [anonymous_mib(pids)], threading.Event()

    def sample() -> None:
        while not done.wait(0.05):
            samples.append(anonymous_mib(pids))

    threading.Thread(target=sample, daemon=True).start()
    started = time.monotonic()
    action()
    done.set()
    return time.monotonic() - started, max(samples)


def agent_pids(cluster: Cluster) -> list[int]:
    """Muster's processes on the host, as this machine numbers them."""
    installed = cluster.hosts[0].path("/usr/local/bin/muster")
    return [int(it.parent.name) for it in pathlib.Path("/proc").glob("[0-9]*/exe") if os.path.exists(it) and it.samefile(installed)]  # noqa: PTH110


def timeline(cluster: Cluster, seconds: float) -> str:
    """The containers' events in the last seconds: the loader's start, the end of its load and its stop, and then the switch."""
    now = time.time()
    filters = [f"--filter=event={event}" for event in ("start", "exec_die", "die")]
    period = [f"--since={now - seconds:.3f}", f"--until={now:.3f}"]
    _, output = cluster.hosts[0].run("docker", "events", *period, *filters, "--format={{.TimeNano}} {{.Action}}", check=False)
    events = [f"{action} {int(nanos) / 1e9 - now + seconds:.1f}" for nanos, action in re.findall(r"(?m)^(\d+) (\w+)$", output)]
    return ", ".join([*events, f"done {seconds:.1f}"])


def run(world: World, rows: int, rounds: int) -> None:
    cluster = Cluster(world, hosts=1)
    plane, host = cluster.plane, cluster.hosts[0]
    wire.run("mount", "-o", "remount,size=8g", str(host.folder / "disk"))
    database_images.load(cluster.lab, POSTGRES.image)
    plane.deployed("shop", *databases.project({"db": POSTGRES}, backup=False))
    client, file = Client(host, "shop", "db", POSTGRES), world.folder / "dump.zst"

    def shell(script: str) -> None:
        prelude = f"db() {{ docker exec -i -e PGUSER=shop {cluster.one('shop', 'db')[1]['Id']} \"$@\"; }}"
        host.run("bash", "-eo", "pipefail", "-c", f"{prelude}; {script}", seconds=PATIENCE)

    client.when_up("prepare")
    shell(f"db psql -c '{FILL.format(rows)}' -c VACUUM")
    print("database:", client.run("sql 'SELECT pg_size_pretty(pg_database_size(current_database()))'"))
    pids = [plane.child.process.pid, *agent_pids(cluster)]
    idle = anonymous_mib(pids)
    results: dict[str, list[tuple[float, float, float]]] = {"backup": [], "restore": []}
    for _ in range(rounds):
        baseline, _ = measure(pids, lambda: shell(f"db pg_dump | zstd -qfo {file}"))
        results["backup"].append((baseline, *measure(pids, lambda: plane.must("backups", "create", "shop/db", "--mode", "dump", seconds=PATIENCE))))
        baseline, _ = measure(pids, lambda: shell(f"db psql -c 'CREATE DATABASE copy'; zstd -dc {file} | db psql -q -v ON_ERROR_STOP=1 copy"))
        shell("db psql -c 'DROP DATABASE copy'")
        results["restore"].append((baseline, *measure(pids, lambda: plane.must("backups", "restore", "shop/db", "--yes", seconds=PATIENCE))))
        print("restore, s:", timeline(cluster, results["restore"][-1][1]))
        equal(int(client.when_up("sql 'SELECT count(*) FROM orders'")), rows, "restored rows")
        for volume in plane.table("volumes", "list"):
            if volume["state"] == "replaced":
                plane.must("volumes", "rm", volume["id"], "--purge", "--yes")
    for name, samples in results.items():
        theirs, ours, peaks = zip(*samples, strict=True)
        ratios = sorted(own / base for base, own, _ in samples)
        print(
            f"{name}: {statistics.median(ours):.1f} s against {statistics.median(theirs):.1f} s; ratio {statistics.median(ratios):.2f} "
            f"({ratios[0]:.2f} to {ratios[-1]:.2f}, target {TARGET_RATIOS[name]}); server and agent add {max(peaks) - idle:.0f} MiB (target {TARGET_MIB})",
        )


if __name__ == "__main__":
    with World("bench-backup") as bench:
        run(bench, *((ROWS_PER_GIB // 10, 1) if "--quick" in sys.argv else (ROWS_PER_GIB, 3)))
