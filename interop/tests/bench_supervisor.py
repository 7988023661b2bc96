"""`muster supervisor` beside the upstream supervisor: resident memory, and the telemetry gap when a configuration is applied.

Both run the same Collector from the same supervisor.yaml against opamp-go, and take turns. The gap is the longest time without
an accepted OTLP request, from a client that sends one every millisecond. Memory is the RSS of everything but the Collector.
Usage: python3 interop/tests/bench_supervisor.py [--quick]; the binary is MUSTER_BIN.
"""

import http.client
import os
import pathlib
import signal
import statistics
import sys
import threading
import time

from muster import binary
from supervised import PORTABLE, Supervised, fixed_port
from world import BIN, World, wait_for

BODY = b'{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":"x"}}]}]}]}'


def send(port: int, accepted: list[float], stop: threading.Event) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=5)
    while not stop.wait(0.001):
        try:
            connection.request("POST", "/v1/logs", BODY, {"Content-Type": "application/json"})
            response = connection.getresponse()
            response.read()
            if response.status == 200:
                accepted.append(time.monotonic())
        except (OSError, http.client.HTTPException):
            connection.close()
    connection.close()


def evict(program: pathlib.Path) -> None:
    """Drops a file from the page cache, as a reboot would. RSS counts whole cached folios, whose size depends on who read it last."""
    with program.open("rb") as file:
        os.fsync(file)
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


class Candidate:
    def __init__(self, world: World, upstream: bool) -> None:
        self.agent = Supervised(world, PORTABLE, start=not upstream)
        if upstream:
            self.agent.child = world.start("upstream", [BIN / "opampsupervisor", "--config", self.agent.file], stop=signal.SIGINT)
        self.agent.latest("health", lambda it: it.get("healthy"))
        self.port, self.revision = fixed_port(), 0
        self.apply()

    def apply(self) -> None:
        self.revision += 1
        self.agent.applies({
            "receivers": {"otlp": {"protocols": {"http": {"endpoint": f"127.0.0.1:{self.port}"}}}},
            "processors": {"batch": {"send_batch_size": 1000 + self.revision}},
            "exporters": {"nop": {}},
            "service": {"pipelines": {"logs": {"receivers": ["otlp"], "processors": ["batch"], "exporters": ["nop"]}}},
        })

    def gap_ms(self) -> float:
        accepted: list[float] = []
        stop = threading.Event()
        sender = threading.Thread(target=send, args=(self.port, accepted, stop))
        sender.start()
        try:
            wait_for("an accepted request", lambda: accepted)
            self.apply()
            applied = time.monotonic()
            wait_for("an accepted request after the change", lambda: accepted[-1] > applied)
        finally:
            stop.set()
            sender.join()
        return max(later - earlier for earlier, later in zip(accepted, accepted[1:], strict=False)) * 1000

    def memory_mib(self, field: str) -> float:
        total = 0
        for pid in (self.agent.child.pid, *self.agent.processes()):
            status = dict(line.split(":", 1) for line in pathlib.Path(f"/proc/{pid}/status").read_text().splitlines())
            if status["Name"].strip() != "collector":
                total += int(status[field].split()[0])
        return total / 1024


def main() -> None:
    rounds = 5 if "--quick" in sys.argv else 25
    evict(binary())
    evict(BIN / "opampsupervisor")
    with World("muster") as first, World("upstream") as second:
        both = Candidate(first, upstream=False), Candidate(second, upstream=True)
        gaps = list(zip(*([candidate.gap_ms() for candidate in both] for _ in range(rounds)), strict=True))
        rows = {
            "resident memory, MiB": [candidate.memory_mib("VmRSS") for candidate in both],
            "  of which anonymous, MiB": [candidate.memory_mib("RssAnon") for candidate in both],
            f"gap on apply, p50 of {rounds}, ms": [statistics.median(samples) for samples in gaps],
            "gap on apply, maximum, ms": [max(samples) for samples in gaps],
        }
    print(f"{'supervisor':<30}{'muster':>10}{'upstream':>10}{'ratio':>8}")
    for name, (ours, theirs) in rows.items():
        print(f"{name:<30}{ours:>10.1f}{theirs:>10.1f}{ours / theirs:>8.2f}")


if __name__ == "__main__":
    main()
