"""Collectors whose sources send at a set rate, with what the server has counted and what the backend has received of each."""

import contextlib
import datetime
import hashlib
import http.client
import http.server
import itertools
import json
import pathlib
import threading
import time
import urllib.parse
from collections.abc import Callable

from client_harness import Json
from delivering import Group
from listening import HttpServer
from nodes import DEFAULT_BATCH, LEVELS
from sampled import attribute
from world import World, check, wait_for

# Every record has a number of its own, which the backend looks for.
NUMBERS = itertools.count()
TOLERANCE = 0.01


def export_request(signal: str, service: str, records: dict[int, str]) -> Json:
    """`records` has each record's number and severity."""
    resource = {"attributes": [attribute("service.name", service)]}
    now = str(time.time_ns())
    if signal == "logs":
        logs = [{"timeUnixNano": now, "severityNumber": LEVELS[level], "body": {"stringValue": f"record-{number};"}} for number, level in records.items()]
        return {"resourceLogs": [{"resource": resource, "scopeLogs": [{"logRecords": logs}]}]}
    if signal == "traces":
        # Samplers expect trace IDs to be random.
        spans = [{"traceId": hashlib.sha256(str(number).encode()).hexdigest()[:32], "spanId": f"{number + 1:016x}", "name": "GET /",
                  "attributes": [attribute("id", f"record-{number};")]} for number in records]
        return {"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": spans}]}]}
    points = [{"timeUnixNano": now, "asInt": "1", "attributes": [attribute("id", f"record-{number};")]} for number in records]
    return {"resourceMetrics": [{"resource": resource, "scopeMetrics": [{"metrics": [{"name": "queue.length", "gauge": {"dataPoints": points}}]}]}]}


def post(port: int, signal: str, request: Json) -> int:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as link:
        link.request("POST", f"/v1/{signal}", json.dumps(request), {"content-type": "application/json"})
        return link.getresponse().status


class Sender:
    """Emits `rates` records of each severity every second. After a delay it catches up, so that every minute has the same number."""

    def __init__(self, world: World, name: str, signal: str, rates: dict[str, int], emit: Callable[[dict[int, str]], None]) -> None:
        self.name = name
        self.signal = signal
        self.rates = rates
        self.numbers: set[int] = set()
        self.done = threading.Event()
        self.thread = threading.Thread(target=self.run, args=(emit,), daemon=True)
        self.thread.start()
        world.later(self.stop)

    def run(self, emit: Callable[[dict[int, str]], None]) -> None:
        began = time.monotonic()
        for second in itertools.count():
            if self.done.wait(max(0.0, began + second - time.monotonic())):
                return
            records = {next(NUMBERS): level for level, rate in self.rates.items() for _ in range(rate)}
            self.numbers.update(records)
            emit(records)

    def stop(self) -> None:
        self.done.set()
        self.thread.join()


class Target(HttpServer):
    """A Prometheus endpoint with one series."""

    def __init__(self, world: World) -> None:
        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.send_response(200)
                self.send_header("content-type", "text/plain; version=0.0.4")
                self.end_headers()
                self.wfile.write(b"# TYPE connections gauge\nconnections 7\n")

            def log_message(self, *_: object) -> None:
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()
        world.later(self.stop)

    def stop(self) -> None:
        self.shutdown()
        self.server_close()


class Counted(Group):
    """Each Collector takes the three signals over OTLP, and reads the log files in its directory."""

    def open(self, count: int = 1, settings: Json | None = None, edit: Callable[[Json], Json] = dict) -> None:
        def pipeline(*receivers: str) -> Json:
            return {"receivers": list(receivers), "processors": ["batch"], "exporters": ["otlp_http"]}

        self.config = edit({
            "extensions": {"file_storage": {"directory": "${env:DIR}/state", "create_directory": True}},
            "receivers": self.config["receivers"] | {"file_log": {"include": ["${env:DIR}/*.log"], "start_at": "beginning", "storage": "file_storage"}},
            "processors": {"batch": {}},
            "exporters": self.config["exporters"],
            "service": {
                "extensions": ["file_storage"],
                "pipelines": {"logs": pipeline("otlp", "file_log"), "traces": pipeline("otlp"), "metrics": pipeline("otlp")},
            },
        })
        self.senders: list[Sender] = []
        self.start_supervisors(count, settings)
        # Usage is kept by label, and not by `service.name`.
        for agent in self.agents():
            self.cli(f"agents label {agent['instance_uid']} team={self.name} --yes")
        self.assign()
        self.until("done", lambda rollout: rollout["state"] == "done")
        self.cli(f"assignments set {self.assignment} --batch {DEFAULT_BATCH} --yes")

    def start_supervisors(self, count: int, settings: Json | None) -> None:
        self.connect(count, settings)

    def service(self, name: str, signal: str = "logs", **rates: int) -> Sender:
        """Sends to the Collectors in turn."""
        ports = itertools.cycle(self.ports)

        def emit(records: dict[int, str]) -> None:
            # A Collector that restarts refuses the records, so that neither it nor the backend counts them.
            with contextlib.suppress(OSError, http.client.HTTPException):
                post(next(ports), signal, export_request(signal, name, records))

        self.senders.append(Sender(self.world, name, signal, rates, emit))
        return self.senders[-1]

    def log_file(self, name: str, rate: int) -> Sender:
        """A file on the first Collector's machine."""
        path = pathlib.Path(self.variables(0)["DIR"]) / name

        def emit(records: dict[int, str]) -> None:
            with path.open("a") as file:
                file.writelines(f"record-{number};\n" for number in records)

        self.senders.append(Sender(self.world, name, "logs", {"info": rate}, emit))
        return self.senders[-1]

    def usage(self, **query: str) -> Json:
        """The last hour, whose steps are minutes."""
        since = datetime.datetime.now(datetime.UTC) - datetime.timedelta(hours=1)
        query = {"selector": f"team={self.name}", "since": since.isoformat(timespec="seconds"), **query}
        return dict(self.server.api("GET", "/api/v1/telemetry/usage?" + urllib.parse.urlencode(query)))

    def row(self, name: str, signal: str = "logs") -> Json:
        rows = self.usage()["rows"]
        found = [row for row in rows if (row["name"], row["signal"]) == (name, signal)]
        check(len(found) == 1, f"one row for the {signal} of {name} in {[(row['name'], row['signal']) for row in rows]}")
        return dict(found[0])

    def until_whole_minutes(self, minutes: int) -> None:
        """Waits until each sender has been counted for so long after its first minute. A minute has a point once it is over."""
        def has_minutes(sender: Sender) -> bool:
            return sum(point > 0 for point in self.row(sender.name, sender.signal)["points"]) > minutes

        wait_for(f"{minutes} whole minutes", lambda: all(has_minutes(sender) for sender in self.senders), 60 * minutes + 240, pause=2)

    def delivered(self, sender: Sender) -> int:
        return len(sender.numbers & self.backend.records)

    def until_delivered(self, sender: Sender, more: int) -> None:
        before = self.delivered(sender)
        wait_for(f"{more} more records of {sender.name}", lambda: self.delivered(sender) >= before + more, 180, pause=0.5)

    def counts_match_the_backend(self) -> None:
        """Stops the senders first."""
        for sender in self.senders:
            sender.stop()

        def probe() -> bool:
            for sender in self.senders:
                counted, delivered = self.row(sender.name, sender.signal)["amount"]["records"], self.delivered(sender)
                check(abs(counted - delivered) <= delivered * TOLERANCE, f"{sender.name} {sender.signal}: {counted} counted, {delivered} delivered")
            return True

        wait_for("counts that match the backend's", probe, 180, pause=1)
