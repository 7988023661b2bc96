"""Backups and restores of 1 GiB of files, as ratios to restic on the same files and bucket. Run by `tests/lab/bench files`.

Each round has new files and repositories, and the two programs take turns to go first. Times are those of whole commands.
Muster's backup includes reading it back from the bucket, and its restore includes switching the service and waiting for its
health check. The time until the old container stops is also shown alone, because restic only copies. Muster's memory is
what the server and the agent use beyond idle. restic keeps its cache. A last round has the same bytes in many more files."""

import argparse
import dataclasses
import functools
import os
import pathlib
import re
import shutil
import statistics
import subprocess
import time
import urllib.parse

import plain_restic
import s3
import wire
from bench_backup import PATIENCE, agent_pids, anonymous_mib, measure
from cluster import Cluster
from plain_restic import Restic
from world import World, check

# Without a health check, a restore also waits three seconds to see that the service keeps running.
FILES = """services:
  files:
    image: lab/busybox:1
    command: [sleep, "36000"]
    stop_grace_period: 0s
    healthcheck: {test: [CMD, "true"], interval: 1s}
    volumes: ["data:/data"]
    x-muster: {backup: false}
volumes: {data: {}}
"""
TARGETS = {"first": "time 1.5", "daily": "time 1, with a goal of 0.5; bytes 1.2", "restore": "time 1.5", "restore until the switch": "time 1.5"}
UNITS = {"seconds": ("s", 1), "stored": ("MiB stored", 1 << 20), "mib": ("MiB of memory", 1)}
FILES_PER_DIRECTORY = 100
DAYS = 3


@dataclasses.dataclass
class Cost:
    seconds: float
    mib: float
    stored: int


# Each operation with Muster's cost and restic's.
Results = list[tuple[str, Cost, Cost]]


def write_files(root: pathlib.Path, numbers: range, size: int) -> None:
    for number in numbers:
        directory = root / f"{number // FILES_PER_DIRECTORY:05}"
        directory.mkdir(exist_ok=True)
        (directory / f"{number}.bin").write_bytes(os.urandom(size))


class Bench:
    def __init__(self, world: World) -> None:
        self.world, self.cluster = world, Cluster(world, hosts=1)
        self.plane, self.disk = self.cluster.plane, self.cluster.hosts[0].folder / "disk"
        wire.run("mount", "-o", "remount,size=8g,nr_inodes=2m", str(self.disk))
        self.bucket = s3.Seaweed(world, self.cluster.lab)
        self.bucket.wait()
        flags = ("--endpoint", self.bucket.endpoint, "--access-key-id", s3.KEY_ID)
        self.plane.must("backups", "targets", "set", "offsite", f"s3://{s3.BUCKET}/muster", *flags, text=s3.SECRET + "\n")
        self.pids = [self.plane.child.process.pid, *agent_pids(self.cluster)]
        self.idle = anonymous_mib(self.pids)
        self.started = 0.0

    def stored(self, *prefixes: str) -> int:
        queries = (urllib.parse.urlencode({"list-type": 2, "prefix": f"{prefix}/"}) for prefix in prefixes)
        listings = "".join(self.bucket.request(f"{s3.BUCKET}?{query}") for query in queries)
        check("<IsTruncated>true" not in listings, "the bucket's listing is incomplete")
        return sum(map(int, re.findall(r"<Size>(\d+)", listings)))

    def muster(self, project: str, *argv: str) -> Cost:
        prefixes = (f"muster/muster.restic/{project}", f"muster/{project}")
        before = self.stored(*prefixes)
        self.started = time.time()
        seconds, peak = measure(self.pids, lambda: self.plane.must("backups", *argv, seconds=PATIENCE))
        return Cost(seconds, peak - self.idle, self.stored(*prefixes) - before)

    def restic(self, project: str, restic: Restic, *argv: str | pathlib.Path) -> Cost:
        before = self.stored(f"restic/{project}")
        process = restic.start("--quiet", *argv)
        seconds, peak = measure([process.pid], lambda: plain_restic.finish(process))
        return Cost(seconds, peak, self.stored(f"restic/{project}") - before)

    def seconds_until_switch(self) -> float:
        """From the start of Muster's last command until it stopped or created a container."""
        period = [f"--since={self.started:.3f}", f"--until={time.time():.3f}"]
        filters = ["--filter=type=container", "--filter=event=kill", "--filter=event=create"]
        _, output = self.cluster.hosts[0].run("docker", "events", *period, *filters, "--format={{.TimeNano}}")
        return min(map(int, output.split())) / 1e9 - self.started

    def round(self, project: str, count: int, size: int, turn: int) -> Results:
        self.plane.deployed(project, FILES)
        volume = plain_restic.volume_directory(self.cluster, project, "files")
        restic = Restic(self.cluster, plain_restic.in_bucket(f"restic/{project}"), "bench", "--cache-dir", self.world.folder / "cache")
        restic.run("init")
        results: Results = []

        def pair(name: str, ours: tuple[str, ...], *theirs: str | pathlib.Path) -> None:
            own, other = functools.partial(self.muster, project, *ours), functools.partial(self.restic, project, restic, *theirs)
            costs = {}
            for command in (own, other) if (turn + len(results)) % 2 else (other, own):
                # Neither waits for what the other has left in the page cache.
                os.sync()
                costs[command] = command()
            results.append((name, costs[own], costs[other]))
            print(f"{project}, {name}: {costs[own].seconds:.2f} against {costs[other].seconds:.2f} s", flush=True)

        create = ("create", f"{project}/data", "--target", "offsite")
        write_files(volume, range(count), size)
        pair("first", create, "backup", volume)
        for day in range(DAYS):
            write_files(volume, range(day, count, 100), size)
            pair("daily", create, "backup", volume)
        copy = self.disk / "restic"
        pair("restore", ("restore", f"{project}/data", "--yes"), "restore", "latest", "--target", copy)
        _, ours, theirs = results[-1]
        results.append(("restore until the switch", Cost(self.seconds_until_switch(), 0, 0), Cost(theirs.seconds, 0, 0)))
        restored = plain_restic.volume_directory(self.cluster, project, "files")
        subprocess.run(["diff", "--recursive", "--brief", volume, restored], check=True)
        # Its health checks would load the later rounds.
        self.plane.must("services", "stop", project, "--yes")
        for directory in (copy, *volume.iterdir(), *restored.iterdir()):
            shutil.rmtree(directory)
        return results


def samples(results: Results, name: str, field: str) -> list[tuple[float, float]]:
    """Muster's and restic's values, where restic has one."""
    scale = UNITS[field][1]
    values = [(getattr(ours, field) / scale, getattr(theirs, field) / scale) for operation, ours, theirs in results if operation == name]
    return [(own, other) for own, other in values if other]


def medians(values: list[tuple[float, float]]) -> list[float]:
    return [statistics.median(column) for column in zip(*values, strict=True)]


def report(count: int, results: Results) -> None:
    for name, target in TARGETS.items():
        print(f"{count:,} files, {name} (target: {target})")
        for field, (unit, _) in UNITS.items():
            if values := samples(results, name, field):
                own, other = medians(values)
                ratios = sorted(ours / theirs for ours, theirs in values)
                print(f"  {own:.2f} against {other:.2f} {unit}; ratio {statistics.median(ratios):.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f})", flush=True)


def report_growth(few: Results, many: Results) -> None:
    print("growth with the number of files (target: no more than restic's)")
    for name in TARGETS:
        for field in ("seconds", "mib"):
            before, after = samples(few, name, field), samples(many, name, field)
            if before and after:
                own, other = (f"{new - old:+.2f} (from {old:.2f})" for old, new in zip(medians(before), medians(after), strict=True))
                print(f"  {name}: {own} against {other} {UNITS[field][0]}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("name", nargs="?", help=argparse.SUPPRESS)
    parser.add_argument("--files", type=int, default=20_000)
    parser.add_argument("--many-files", type=int, default=200_000, help="the files of the last round, or 0 for no such round")
    parser.add_argument("--mib", type=int, default=1024, help="the size of all files")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--quick", action="store_true", help="one round of 2,000 files in 100 MiB")
    options = parser.parse_args()
    if options.quick:
        options.files, options.many_files, options.mib, options.rounds = 2000, 0, 100, 1
    size = options.mib << 20
    with World("bench-files") as world:
        bench = Bench(world)
        few = [it for turn in range(options.rounds) for it in bench.round(f"round{turn}", options.files, size // options.files, turn)]
        report(options.files, few)
        if options.many_files:
            many = bench.round("many", options.many_files, size // options.many_files, options.rounds)
            report(options.many_files, many)
            report_growth(few, many)


if __name__ == "__main__":
    main()
