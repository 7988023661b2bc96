"""Collectors under our supervisor, with default timers, between a source of numbered records and a backend that can fail."""

import concurrent.futures
import contextlib
import gzip
import http.client
import http.server
import itertools
import json
import re
import threading
import traceback
from collections.abc import Callable, Sequence

from client_harness import Json
from listening import HttpServer
from muster import Muster
from supervised import fixed_port, merged, start_supervisor
from test_rollouts import Operator
from world import BIN, Failed, World, check, equal, wait_for

KEY = "right-key"
# Keeps the Collectors off the fixed port 8888, and leaves them the supervisor's reader.
NO_READERS = "yaml:{service: {telemetry: {metrics: {readers: []}}}}"


class Backend(HttpServer):
    """An OTLP/HTTP endpoint that answers 503 while it is down or to poisoned data, and 401 to a wrong key."""

    def __init__(self, world: World) -> None:
        self.is_down = False
        # The body of the response to each request that holds `answered`.
        self.answer = b""
        self.answered = b""
        self.keys = {KEY}
        self.records: set[int] = set()
        self.paths: set[str] = set()
        # Of each accepted request, uncompressed.
        self.sizes: list[int] = []
        backend = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def handle(self) -> None:
                with contextlib.suppress(ConnectionError):
                    super().handle()

            def do_POST(self) -> None:
                body = gzip.decompress(self.rfile.read(int(self.headers["content-length"])))
                status = 503 if backend.is_down or b"poison" in body else 200 if self.headers["api-key"] in backend.keys else 401
                if status == 200:
                    backend.paths.add(self.path)
                    backend.sizes.append(len(body))
                    backend.records.update(int(number) for number in re.findall(rb"record-(\d+);", body))
                self.send_response(status)
                self.send_header("content-type", "application/x-protobuf")
                self.send_header("content-length", str(len(answer := backend.answer if backend.answered in body else b"")))
                self.end_headers()
                if answer:
                    self.wfile.write(answer)

            def log_message(self, *_: object) -> None:
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.serve_forever, daemon=True).start()
        world.later(self.shutdown)

    def exporter(self, path: str) -> Json:
        return {"endpoint": f"http://127.0.0.1:{self.server_port}/{path}", "headers": {"api-key": KEY}}


class Source:
    """Sends each Collector two numbered records a second, and remembers those that it accepted."""

    def __init__(self, world: World, ports: Sequence[int]) -> None:
        self.accepted: set[int] = set()
        self.done = threading.Event()
        self.thread = threading.Thread(target=self.run, args=(ports,), daemon=True)
        self.thread.start()
        world.later(self.done.set)

    def run(self, ports: Sequence[int]) -> None:
        for number, port in enumerate(itertools.cycle(ports)):
            if self.done.wait(0.5 / len(ports)):
                return
            body = {"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": {"stringValue": f"record-{number};"}}]}]}]}
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=10)) as link:
                # A Collector that restarts refuses the record, and so never owes it.
                with contextlib.suppress(OSError, http.client.HTTPException):
                    link.request("POST", "/v1/logs", json.dumps(body), {"content-type": "application/json"})
                    if link.getresponse().status == 200:
                        self.accepted.add(number)


class Group(Operator):
    """Agents with their own configuration, assignment and backend, on a server that other groups share."""

    def __init__(self, world: World, server: Muster, name: str) -> None:
        super().__init__(world, server)
        self.name, self.backend, self.revision, self.assignment = name, Backend(world), 0, ""
        self.ports: list[int] = []
        self.collector = BIN / "collector"
        self.wrapper: list[str] = []
        self.config: Json = {
            "receivers": {"otlp": {"protocols": {"http": {"endpoint": "127.0.0.1:${env:PORT}"}}}},
            "exporters": {"otlp_http": self.backend.exporter("steady")},
            "service": {"pipelines": {"logs": {"receivers": ["otlp"], "exporters": ["otlp_http"]}}},
        }

    def add_metrics(self, name: str, interval: str) -> None:
        """Adds a pipeline with its own exporter."""
        self.config = merged(self.config, {
            "receivers": {f"host_metrics/{name}": {"collection_interval": interval, "scrapers": {"load": {}}}},
            "exporters": {f"otlp_http/{name}": self.backend.exporter(name)},
            "service": {"pipelines": {f"metrics/{name}": {"receivers": [f"host_metrics/{name}"], "exporters": [f"otlp_http/{name}"]}}},
        })

    def variables(self, index: int) -> dict[str, str]:
        """One Collector's port, and a directory of its own."""
        folder = self.world.folder / f"{self.name}-{index}-files"
        folder.mkdir(exist_ok=True)
        return {"PORT": str(self.ports[index]), "DIR": str(folder)}

    def connect(self, count: int, settings: Json | None = None) -> None:
        self.supervisors = []
        for index in range(count):
            self.ports.append(fixed_port())
            self.file = self.world.folder / f"{self.name}-{index}.yaml"
            self.file.write_text(json.dumps(merged({
                "server": {"endpoint": self.server.url("ws"), "headers": {"Authorization": f"Bearer {self.server.enrolment}"}},
                "capabilities": {"accepts_remote_config": True, "accepts_restart_command": True},
                "agent": {"executable": str(self.collector), "config_files": [NO_READERS], "env": self.variables(index),
                          "description": {"identifying_attributes": {"service.name": self.name}}},
                "storage": {"directory": str(self.file.with_suffix(""))},
            }, settings or {})))
            self.supervisors.append(start_supervisor(self.world, self.file, wrapper=self.wrapper, program=self.program))
        wait_for("the agents", lambda: len(self.agents()) == count, 120, pause=0.5)

    def assign(self) -> None:
        self.save_revision(self.config)
        self.cli(f"assignments create {self.name} -l service.name={self.name} --batch 100 --on-failure pause --yes")
        self.assignment = self.server.api("GET", f"/api/v1/assignments?config={self.name}")["items"][0]["id"]

    def start(self, count: int = 2, settings: Json | None = None, records: int = 60) -> None:
        """Returns when each agent has delivered this many records."""
        self.connect(count, settings)
        self.assign()
        self.until("done", lambda it: it["state"] == "done")
        self.source = Source(self.world, self.ports)
        wait_for("records", lambda: len(self.backend.records) >= records * count, 120 + records, pause=0.5)

    def save_revision(self, config: Json) -> None:
        (self.world.folder / f"{self.name}.yaml").write_text(json.dumps(config))
        self.cli(f"configs apply -f {self.name}.yaml")
        self.revision += 1

    def roll_out(self, config: Json, flags: str = "") -> None:
        self.save_revision(config)
        self.cli(f"assignments set-revision {self.assignment} {self.revision} --batch 50 --on-failure rollback --yes {flags}")

    def harmless(self) -> Json:
        """A revision that needs a restart and changes no delivery."""
        processor = {"attributes": [{"key": "team", "value": "shop", "action": "insert"}, {"key": f"unused-{self.revision + 1}", "action": "delete"}]}
        return merged(self.config, {"processors": {"resource": processor}, "service": {"pipelines": {"logs": {"processors": ["resource"]}}}})

    def agents(self) -> list[Json]:
        return list(self.server.agents(selector=f"service.name={self.name}"))

    def health(self) -> Json:
        """The first agent's."""
        return dict(self.server.detail(self.agents()[0]["instance_uid"])["health"])

    def rollout(self) -> Json:
        return dict(self.server.api("GET", f"/api/v1/assignments/{self.assignment}"))

    def until(self, what: str, condition: Callable[[Json], object], seconds: float = 420) -> Json:
        def probe() -> Json:
            rollout = self.rollout()
            check(condition(rollout), json.dumps(rollout))
            return rollout

        return dict(wait_for(f"the rollout: {what}", probe, seconds, pause=0.5))

    def ends(self, state: str) -> Json:
        rollout = self.until("its end", lambda it: it["state"] not in ("rolling", "rolling back"))
        equal(rollout["state"], state, f"the end of {json.dumps(rollout)}")
        return rollout

    def lost_nothing(self) -> None:
        self.source.done.set()
        self.source.thread.join()

        def probe() -> bool:
            missing = sorted(self.source.accepted - self.backend.records)
            check(not missing, f"{len(missing)} of {len(self.source.accepted)} are missing, from {missing[:1]} to {missing[-1:]}")
            return True

        wait_for("every accepted record", probe, 90, pause=0.5)


def run_together(world: World, *scenarios: Callable[[Group], None], kind: type[Group] = Group) -> None:
    """Runs each scenario with its own group. They wait for real timers, so together they take as long as the longest."""
    server = Muster(world)
    groups = [kind(world, server, scenario.__name__.replace("_", "-")) for scenario in scenarios]
    with concurrent.futures.ThreadPoolExecutor(len(scenarios)) as pool:
        results = [pool.submit(scenario, group) for scenario, group in zip(scenarios, groups, strict=True)]
    errors = [error for result in results if (error := result.exception())]
    if errors:
        raise Failed("\n".join("".join(traceback.format_exception(error)) for error in errors))
