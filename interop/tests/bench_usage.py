"""The CPU time of a Collector that counts its sources at 20,000 records a second, beside one that does not.

Usage: python3 interop/tests/bench_usage.py [CASE]...; the binary is MUSTER_BIN.
"""

import contextlib
import dataclasses
import http.client
import http.server
import pathlib
import random
import statistics
import sys
import threading
import time
from collections.abc import Callable, Sequence

from client_harness import Json
from delivering import Group
from listening import HttpServer
from muster import Muster
from workload import REQUEST_RECORDS, SERVICES, Workload
from world import World, check, descendants, equal, wait_for

BUDGET = 1.05
RATE = 20_000
WARM_UP_SECONDS = 10
ROUNDS = 5
ROUND_SECONDS = 20

# Hands one request of the service with this index to every Collector.
Send = Callable[[int], None]


@dataclasses.dataclass
class Case:
    signal: str
    reads_files: bool = False
    has_batch: bool = True
    exporter_batches: bool = False
    # Opt-in, so the budget does not apply.
    counts_severities: bool = False


CASES = {
    "logs": Case("logs"),
    "traces": Case("traces"),
    "metrics": Case("metrics"),
    "files": Case("logs", reads_files=True),
    "metrics-unbatched": Case("metrics", has_batch=False),
    "exporter-batching": Case("logs", has_batch=False, exporter_batches=True),
    "severities": Case("logs", counts_severities=True),
}


class Sink(HttpServer):
    """An OTLP/HTTP endpoint that discards what it receives."""

    def __init__(self, world: World) -> None:
        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self) -> None:
                self.rfile.read(int(self.headers["content-length"]))
                self.send_response(200)
                self.send_header("content-length", "0")
                self.end_headers()

            def log_message(self, *_: object) -> None:
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.serve_forever, daemon=True).start()
        world.later(self.shutdown)


def configuration(case: Case, folder: pathlib.Path, sink: Sink) -> Json:
    """The pipeline that the Collector's documentation recommends. The exporter compresses with gzip by default."""
    otlp: Json = {"otlp": {"protocols": {"http": {"endpoint": "127.0.0.1:${env:PORT}"}}}}
    receivers = {"file_log": {"include": [f"{folder}/*.log"], "start_at": "beginning"}} if case.reads_files else otlp
    processors: Json = {
        "memory_limiter": {"check_interval": "1s", "limit_mib": 1024},
        "resource": {"attributes": [{"key": "cloud.region", "value": "eu-west-1", "action": "upsert"}]},
    }
    if case.has_batch:
        processors["batch"] = {}
    exporter: Json = {"endpoint": f"http://127.0.0.1:{sink.server_port}"}
    if case.exporter_batches:
        exporter["sending_queue"] = {"batch": {"flush_timeout": "200ms"}}
    return {
        "receivers": receivers,
        "processors": processors,
        "exporters": {"otlp_http": exporter},
        "service": {"pipelines": {case.signal: {"receivers": list(receivers), "processors": list(processors), "exporters": ["otlp_http"]}}},
    }


def otlp_sender(signal: str, ports: Sequence[int]) -> Send:
    workload = Workload()
    requests = [workload.request(signal, service) for service in SERVICES]
    links = [http.client.HTTPConnection("127.0.0.1", port, timeout=30) for port in ports]

    def send(service: int) -> None:
        # Whichever Collector comes second shares the CPU caches with the first one's work.
        for link in random.sample(links, len(links)):
            link.request("POST", f"/v1/{signal}", requests[service], {"content-type": "application/x-protobuf"})
            response = link.getresponse()
            response.read()
            equal(response.status, 200, "the Collector's answer")

    return send


def file_sender(folder: pathlib.Path) -> Send:
    """Every Collector reads the same files."""
    workload = Workload()
    chunks = [workload.lines() for _ in SERVICES]

    def send(service: int) -> None:
        with (folder / f"{SERVICES[service]}.log").open("ab") as file:
            file.write(chunks[service])

    return send


def records_in(seconds: int) -> int:
    """Rounded down to whole requests."""
    return seconds * RATE // REQUEST_RECORDS * REQUEST_RECORDS


def load(send: Send, seconds: int) -> None:
    began = time.monotonic()
    for number in range(records_in(seconds) // REQUEST_RECORDS):
        send(number % len(SERVICES))
        time.sleep(max(0.0, began + (number + 1) * REQUEST_RECORDS / RATE - time.monotonic()))
    check(time.monotonic() - began < seconds * 1.1, f"this machine is too busy for {RATE} records a second")


def cpu_seconds(pid: int) -> float:
    """Reads the clock that clock_getcpuclockid(3) names. The ticks in /proc are too coarse for a few percent."""
    return time.clock_gettime(~pid << 3 | 2)


def measure(send: Send, seconds: int, pids: Sequence[int]) -> list[float]:
    """Each process's microseconds for a record. All are measured at once, so they share the machine's noise."""
    before = [cpu_seconds(pid) for pid in pids]
    load(send, seconds)
    return [(cpu_seconds(pid) - start) * 1e6 / records_in(seconds) for pid, start in zip(pids, before, strict=True)]


def collector_pid(group: Group) -> int:
    for pid in descendants(group.supervisors[0].pid):
        with contextlib.suppress(OSError):
            if pathlib.Path(f"/proc/{pid}/exe").resolve() == group.collector.resolve():
                return int(pid)
    raise LookupError(f"{group.name} runs no Collector")


def check_counts(server: Muster, case: Case, sent: int) -> None:
    """A Collector that counts nothing, or lags behind its files, would look cheap."""
    def probe() -> bool:
        usage = server.api("GET", "/api/v1/telemetry/usage?selector=team%3Dcounting")
        equal(usage["total"]["records"], sent, "counted records")
        equal({row["kind"] for row in usage["rows"]}, {"file" if case.reads_files else "service"}, "the kinds of sources")
        check(all(row["is_size_measured"] for row in usage["rows"]), "every source has a measured size")
        return True

    wait_for("the counts", probe, 120, pause=1)


def ratio(name: str, case: Case) -> float:
    with World(name) as world:
        server, sink = Muster(world), Sink(world)
        groups = [Group(world, server, "plain"), Group(world, server, "counting")]
        counting_settings: Json = {"agent": {"count_severities": True}} if case.counts_severities else {}
        for group, settings in zip(groups, [{"allow": {"usage": False}}, counting_settings], strict=True):
            group.config = configuration(case, world.folder, sink)
            group.connect(1, settings)
            group.cli(f"agents label {group.name} team={group.name} --yes")
            group.assign()
        for group in groups:
            group.until("done", lambda rollout: rollout["state"] == "done")
        send = file_sender(world.folder) if case.reads_files else otlp_sender(case.signal, [group.ports[0] for group in groups])
        pids = [collector_pid(group) for group in groups] + [group.supervisors[0].pid for group in groups]
        load(send, WARM_UP_SECONDS)
        rounds = [measure(send, ROUND_SECONDS, pids) for _ in range(ROUNDS)]
        check_counts(server, case, records_in(WARM_UP_SECONDS) + ROUNDS * records_in(ROUND_SECONDS))
    ratios = [costs[1] / costs[0] for costs in rounds]
    plain, counting, plain_supervisor, counting_supervisor = (statistics.median(costs) for costs in zip(*rounds, strict=True))
    print(f"{name}: {statistics.median(ratios):.3f} times (rounds: {' '.join(f'{it:.3f}' for it in ratios)})")
    print(f"  microseconds for a record: Collector {plain:.2f} -> {counting:.2f}, supervisor {plain_supervisor:.3f} -> {counting_supervisor:.3f}", flush=True)
    return statistics.median(ratios)


def main() -> None:
    names = sys.argv[1:] or list(CASES)
    check(set(names) <= set(CASES), f"the cases are {', '.join(CASES)}")
    ratios = {name: ratio(name, CASES[name]) for name in names}
    over_budget = [name for name in names if ratios[name] > BUDGET and not CASES[name].counts_severities]
    check(not over_budget, f"more than {BUDGET} times: {', '.join(over_budget)}")


if __name__ == "__main__":
    main()
