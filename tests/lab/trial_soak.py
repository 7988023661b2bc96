"""Keeps two hosts and ten Collectors at ordinary work. No request may fail, no alert may fire, and memory, descriptors and disk must
level off."""

import argparse
import concurrent.futures
import contextlib
import itertools
import json
import pathlib
import sqlite3
import statistics
import subprocess
import sys
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable

from installation import Installation, say
from muster import binary
from world import Failed, World, check, equal

COLLECTORS = 10
# The last quarter's median may exceed the third's by this share, plus the slack of its unit. History, which is kept, fits in that.
GROWTH = 0.05
SLACK = {"memory kB": 2048, "descriptors": 3, "disk kB": 512}
# These files grow to a fixed size and then start over, which can take longer than the trial. They must stay within it.
BOUNDED = {"access.log": 65 << 20, "access.log.1": 65 << 20, "muster.db-wal": 64 << 20}
OVERVIEW = ("status", "hosts", "services", "domains", "agents", "alerts")


def anonymous_kb(process: pathlib.Path) -> int:
    return int((process / "status").read_text().partition("RssAnon:")[2].split()[0])


def database_bytes(file: pathlib.Path) -> int:
    """Includes the pages that are only in its write-ahead log so far."""
    with contextlib.closing(sqlite3.connect(f"file:{file}?mode=ro", uri=True)) as database:
        return int(database.execute("SELECT page_count * page_size FROM pragma_page_count, pragma_page_size").fetchone()[0])


def disk_kb(folders: Iterable[pathlib.Path]) -> int:
    total = 0
    for file in itertools.chain.from_iterable(it.rglob("*") for it in folders):
        with contextlib.suppress(FileNotFoundError):
            size = database_bytes(file) if file.name == "muster.db" else file.lstat().st_size
            check(size <= BOUNDED.get(file.name, size), f"{file.name} has {size} bytes")
            total += 0 if file.name in BOUNDED else size
    return total // 1024


class Soak(Installation):
    def __init__(self, world: World) -> None:
        super().__init__(world, binary(), COLLECTORS)
        self.samples: dict[tuple[str, str], list[int]] = defaultdict(list)
        self.backups: dict[str, str] = {}
        # A process that restarts has no more samples, which fails the trial.
        self.processes = {"server": [pathlib.Path(f"/proc/{self.plane.child.pid}")]}
        for unit in ("agent", "netd"):
            self.processes[unit] = [pathlib.Path(f"/proc/{it.pid}/root/proc/{it.unit_pid(f'muster-{unit}')}") for it in self.hosts]
        self.processes["supervisors"] = [pathlib.Path(f"/proc/{it.pid}") for it in self.fleet.supervisors]
        self.folders = {
            "server": [self.plane.data],
            "agent": [it.path("/var/lib/5050") for it in self.hosts],
            "supervisors": [world.folder / f"edge-{index}" for index in range(COLLECTORS)],
        }

    def sample(self) -> None:
        """Sums over the processes of each kind."""
        figures = {
            "memory kB": {name: sum(map(anonymous_kb, its)) for name, its in self.processes.items()},
            "descriptors": {name: sum(len(list((it / "fd").iterdir())) for it in its) for name, its in self.processes.items()},
            "disk kB": {name: disk_kb(its) for name, its in self.folders.items()},
        }
        for unit, values in figures.items():
            for name, value in values.items():
                self.samples[unit, name].append(value)
        say(json.dumps(figures | {"WAL kB": (self.plane.data / "muster.db-wal").stat().st_size // 1024}))

    def look(self) -> None:
        for path in OVERVIEW:
            self.plane.api("GET", f"/api/v1/{path}")
        self.backups |= {it["id"]: it["state"] for it in self.items("backups")}

    def finish_rollout(self) -> None:
        self.roll_out()
        self.fleet.ends("done")

    def work(self, seconds: float) -> None:
        """Repeats each task at its interval in seconds, until the time is over or one fails."""
        tasks = {self.deploy: 120, self.finish_rollout: 300, self.push: 300, self.write_row: 60, self.look: 10, self.sample: 30}
        over = threading.Event()

        def repeat(task: Callable[[], None]) -> None:
            count, began = 0, time.monotonic()
            while not over.wait(max(0, began + count * tasks[task] - time.monotonic())):
                task()
                count += 1
            say(f"{task.__name__}: {count} times")

        with concurrent.futures.ThreadPoolExecutor(len(tasks)) as pool:
            running = [pool.submit(repeat, task) for task in tasks]
            try:
                concurrent.futures.wait(running, seconds, concurrent.futures.FIRST_EXCEPTION)
            finally:
                over.set()
        for each in running:
            each.result()

    def check_backups(self) -> None:
        states = Counter(self.backups.values())
        say(f"backups: {dict(states)}")
        check(states["succeeded"] and not states["failed"], f"backups: {self.items('backups')}")

    def check_alerts(self) -> None:
        alerts = self.items("alerts") + self.items("alerts/history")
        equal([it for it in alerts if it["state"] != "pending"], [], "alerts")
        equal(self.items("holds"), [], "holds")
        say("no alert fired")

    def check_levels(self) -> None:
        growing = []
        for (unit, name), values in self.samples.items():
            check(len(values) >= 4, "too few samples")
            quarters = [statistics.median_low(values[len(values) * at // 4:len(values) * (at + 1) // 4]) for at in range(4)]
            say(f"{name}, {unit}, median of each quarter: {quarters}")
            if quarters[3] > quarters[2] * (1 + GROWTH) + SLACK[unit]:
                growing.append(f"{name} {unit}")
        equal(growing, [], "still growing")


def main() -> int:
    parser = argparse.ArgumentParser(prog="trial soak", description=__doc__)
    parser.add_argument("--minutes", type=float, default=60, help="how long the work lasts (default: 60)")
    minutes, passed = parser.parse_args().minutes, True
    with World("soak") as world:
        soak = Soak(world)
        say(f"working for {minutes:g} minutes")
        for part in (lambda: soak.work(minutes * 60), soak.check_alerts, soak.check_clients, soak.check_backups, soak.check_levels):
            try:
                part()
            except (Failed, OSError, subprocess.TimeoutExpired) as failure:
                say(f"failed: {failure}")
                passed = False
        for line in soak.plane.child.lines:
            if "WARN" in line or "ERROR" in line:
                say(f"the server logged: {line}")
    say("PASSED" if passed else "FAILED")
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
