"""Time of `muster logs --since 1h` as a ratio to `docker logs --since 1h` on the same container. Run by `tests/lab/bench`.

Both commands write into a pipe that this script drains. Rounds alternate between them."""

import os
import statistics
import subprocess
import sys
import time
from typing import NamedTuple

from grounds import OneHost
from world import World, check, equal, wait_for

TARGET = 1.5
LINE = "GET /api/orders/%d 200 in 12 ms from 192.0.2.17 request=5f0c2a9e"
PROJECT = """
services:
  web:
    image: 'lab/busybox:1'
    command: [sh, -c, 'awk "BEGIN { for (n = 1; n <= COUNT; n++) printf \\"LINE\\\\n\\", n }"; exec sleep 3600']
    logging: {options: {max-size: 1g}}
"""


class Timing(NamedTuple):
    first_line: float
    total: float


def measure(command: list, environment: dict[str, str], count: int) -> Timing:
    """Runs a command that must print `count` lines."""
    begun, first_line, lines = time.perf_counter(), 0.0, 0
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=os.environ | environment) as child:
        assert child.stdout is not None
        while block := os.read(child.stdout.fileno(), 1 << 20):
            first_line = first_line or time.perf_counter() - begun
            lines += block.count(b"\n")
            # Waking for every line would slow the command that writes each by itself.
            if len(block) < 1 << 15:
                time.sleep(0.0005)
    total = time.perf_counter() - begun
    check(child.returncode == 0, f"{command} ended with {child.returncode}")
    equal(lines, count, "the number of lines")
    return Timing(first_line, total)


def compare(ground: OneHost, count: int, rounds: int) -> float:
    """Prints the row for a log of `count` lines, and returns its ratio."""
    project = f"bench{count}"
    ground.plane.deployed(project, PROJECT.replace("COUNT", str(count)).replace("LINE", LINE))
    container = ground.one(project, "web")["Id"]
    wait_for("the last line", lambda: LINE % count in ground.host.run("docker", "logs", "--tail", "1", container)[1], 600, 1)
    commands = [
        (ground.plane.command("logs", f"{project}/web", "--since", "1h"), ground.plane.environment()),
        (ground.host.command("docker", "logs", "--since", "1h", container), {}),
    ]
    timings: list[list[Timing]] = [[], []]
    for number in range(rounds):
        for tool in (0, 1) if number % 2 else (1, 0):
            command, environment = commands[tool]
            timings[tool].append(measure(command, environment, count))
    ratio = statistics.median(ours.total / docker.total for ours, docker in zip(*timings, strict=True))
    totals = " | ".join(f"{statistics.median(it.total for it in tool):.2f}" for tool in timings)
    firsts = " | ".join(f"{statistics.median(it.first_line for it in tool) * 1000:.0f}" for tool in timings)
    print(f"| {count:,} lines | {totals} | {ratio:.2f} | {firsts} |", flush=True)
    return ratio


def main() -> None:
    rounds, counts = (3, (100_000,)) if "--quick" in sys.argv else (5, (100_000, 1_000_000))
    with World("bench") as world:
        ground = OneHost(world, os.environ["LAB_ENGINE"])
        print(f"| logs, {rounds} paired rounds | Muster, s | docker logs, s | ratio | Muster's first line, ms | Docker's, ms |")
        print("|---|--:|--:|--:|--:|--:|")
        worst = max(compare(ground, count, rounds) for count in counts)
        print(f"\ntime target, ratio <= {TARGET}: {'met' if worst <= TARGET else 'MISSED'}")


if __name__ == "__main__":
    main()
