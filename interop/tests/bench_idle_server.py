"""How often an idle server wakes: the voluntary context switches of all its threads, per second.

Usage: python3 interop/tests/bench_idle_server.py [--quick]; the binary is MUSTER_BIN.
"""

import pathlib
import re
import sys
import time

from muster import Muster
from world import World

SETTLE_SECONDS = 15


def switches(pid: int) -> dict[str, int]:
    """The count of each thread."""
    counts = {}
    for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
        try:
            status = (thread / "status").read_text()
        except OSError:
            continue
        counts[thread.name] = int(re.findall(r"^voluntary_ctxt_switches:\s*(\d+)", status, re.MULTILINE)[0])
    return counts


def measure(world: World, seconds: int) -> float:
    pid = Muster(world, tls=True).child.process.pid
    time.sleep(SETTLE_SECONDS)
    before, latest = switches(pid), {}
    # A thread of the blocking pool takes its count with it when it ends.
    for _ in range(seconds):
        time.sleep(1)
        latest.update(switches(pid))
    return sum(count - before.get(thread, 0) for thread, count in latest.items()) / seconds


def main() -> None:
    with World("idle") as world:
        print(f"An idle server wakes {measure(world, 10 if '--quick' in sys.argv else 120):.1f} times a second.")


if __name__ == "__main__":
    main()
