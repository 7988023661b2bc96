"""Collectors with the configuration of `edits`, different services of a small shop on each, and rollouts with default flags."""

import concurrent.futures
import contextlib
import dataclasses
import http.client
import itertools
import json
import pathlib
import random
import signal
import threading
import time

import edits
import peers
from client_harness import Json
from delivering import Group
from metric_sources import EXPORT_SECONDS, ScrapeTarget, Sdk
from muster import Muster
from sampled import attribute
from supervised import fixed_port
from world import BIN, World, wait_for

DEFAULT_BATCH = 10
# With more, the backends in this process fall behind on a busy machine.
SIDE_BY_SIDE = 10
LEVELS = {"debug": 5, "info": 9, "warn": 13, "error": 17}
# Each machine runs one of these, and `web`.
SERVICES = ["worker", "payments", "search", "mail"]
ROUTES = ["/cart", "/orders", "/search"]
# The size of each machine's Prometheus target.
TARGET_SERIES = [40, 150]
# Applications start at different times, so their exports do not coincide.
EXPORT_OFFSET_SECONDS = 20


@dataclasses.dataclass
class Result:
    plan: str
    rollout: Json
    seconds: float

    @property
    def effects(self) -> list[str]:
        return [line for line in self.plan.splitlines() if line.startswith("! ") and "waits until the queue" not in line]

    @property
    def is_stopped(self) -> bool:
        return bool(self.rollout["state"] != "done")

    @property
    def is_caught(self) -> bool:
        return bool(self.effects) or self.is_stopped

    @property
    def is_caught_by_first_stage(self) -> bool:
        return bool(self.effects) or (self.is_stopped and self.rollout["stage"]["number"] <= 1)

    def __str__(self) -> str:
        reason = (self.rollout["pause"] or {}).get("text", "")
        stage = self.rollout["stage"]
        return f"{self.rollout['state']} in stage {stage['number']} after {self.seconds:.0f} s: {reason} {self.effects} {stage.get('data_notes', [])}"


class Shop:
    """Each second, about ten logs and ten spans from two services, five lines in each of two files, and a stack trace."""

    def __init__(self, port: int, folder: pathlib.Path, service: str, host: str = "127.0.0.1") -> None:
        self.service = service
        self.host = host
        self.port, self.folder, self.random, self.numbers = port, folder, random.Random(folder.name), itertools.count()

    def events(self) -> list[Json]:
        levels = self.random.choices(list(LEVELS), [2, 5, 1, 2], k=self.random.randint(4, 6))
        return [{"level": level, "route": self.random.choice(ROUTES), "message": f"record-{next(self.numbers)};"} for level in levels]

    def log(self, event: Json) -> Json:
        body = f"{event['message']} for user{self.random.randrange(200)}@example.com"
        return {"timeUnixNano": str(time.time_ns()), "severityNumber": LEVELS[event["level"]], "body": {"stringValue": body}}

    def span(self, event: Json) -> Json:
        return {
            "traceId": self.random.randbytes(16).hex(), "spanId": self.random.randbytes(8).hex(), "name": f"GET {event['route']}", "kind": 2,
            "startTimeUnixNano": str(time.time_ns() - 10**7), "endTimeUnixNano": str(time.time_ns()), "status": {"code": 2 * (event["level"] == "error")},
            "attributes": [attribute("http.route", event["route"]), attribute("user.id", str(self.random.randrange(200)))],
        }

    def tick(self) -> None:
        for name in ("web.log", "worker.log"):
            with (self.folder / name).open("a") as file:
                file.writelines(json.dumps(event) + "\n" for event in self.events())
        with (self.folder / "errors.txt").open("a") as file:
            file.write(f"Exception in request {next(self.numbers)}\n\tat shop.Cart.add(Cart.java:7)\n\tat shop.Main.run(Main.java:3)\n")
        for path, kind, items, make in [("logs", "Logs", "logRecords", self.log), ("traces", "Spans", "spans", self.span)]:
            resources = [{"resource": {"attributes": [attribute("service.name", service)]}, f"scope{kind}": [{items: [make(it) for it in self.events()]}]}
                         for service in ("web", self.service)]
            with contextlib.closing(http.client.HTTPConnection(self.host, self.port, timeout=10)) as link:
                with contextlib.suppress(OSError, http.client.HTTPException):
                    link.request("POST", f"/v1/{path}", json.dumps({f"resource{kind}": resources}), {"content-type": "application/json"})
                    link.getresponse().read()

    def run(self, done: threading.Event) -> None:
        began = time.monotonic()
        for second in itertools.count():
            if done.wait(max(0.0, began + second - time.monotonic())):
                return
            self.tick()


class Nodes(Group):
    def connect_upstream(self, count: int = 2) -> None:
        self.supervisors = []
        for index in range(count):
            self.ports.append(fixed_port())
            file = self.world.folder / f"{self.name}-{index}.yaml"
            text = peers.SUPERVISOR.format(url=self.server.url("ws"), token=self.server.enrolment, name=self.name, collector=self.collector,
                                           storage=file.with_suffix(""), tls="insecure: true", args="[]")
            file.write_text(text.replace("reports_own_metrics: false", "reports_own_metrics: true"))
            # The printed set-up has this interval.
            env = self.variables(index) | {"OTEL_METRIC_EXPORT_INTERVAL": "10000"}
            self.supervisors.append(self.world.start(file.stem, [BIN / "opampsupervisor", "--config", file], env=env, stop=signal.SIGINT))
        wait_for("the agents", lambda: [it["healthy"] for it in self.agents()] == [True] * count, 180, pause=1)

    def settle(self, config: Json) -> None:
        """Rolls out the first revision."""
        self.config = config
        self.assign()
        self.until("done", lambda it: it["state"] == "done")
        self.cli(f"assignments set {self.assignment} --batch {DEFAULT_BATCH} --yes")
        self.done = threading.Event()
        self.world.later(self.done.set)

    def open(self, history: int, edit: edits.Edit = dict) -> None:
        """Returns when the connected Collectors have delivered about this many seconds of traffic."""
        self.settle(edit(edits.base(self.backend.exporter("shop"))))
        for index, port in enumerate(self.ports):
            shop = Shop(port, pathlib.Path(self.variables(index)["DIR"]), SERVICES[index])
            threading.Thread(target=shop.run, args=(self.done,), daemon=True).start()
        wait_for("traffic", lambda: len(self.backend.records) >= history * 20, history + 180, pause=1)

    def canary_flag(self) -> str:
        """Puts the first machine into the first stage. Without it, the order is random."""
        configs = "".join(path.read_text() for path in (self.world.folder / f"{self.name}-0").rglob("effective.yaml"))
        [uid] = [agent["instance_uid"] for agent in self.agents() if agent["instance_uid"] in configs]
        return f"--canary service.instance.id={uid}"

    def begin(self, edit: edits.Edit, flags: str = "") -> str:
        """Returns the plan."""
        self.save_revision(edit(self.config))
        return self.cli(f"assignments set-revision {self.assignment} {self.revision} --yes {flags}")

    def attempt(self, edit: edits.Edit, flags: str = "") -> Result:
        return self.finish(self.begin(edit, flags))

    def finish(self, plan: str) -> Result:
        began = time.monotonic()
        rollout = wait_for("the end", lambda: (it := self.rollout())["state"] != "rolling" and it, 900, pause=3)
        return Result(plan, rollout, time.monotonic() - began)


class MetricNodes(Nodes):
    """Each machine also has a Prometheus target."""

    def __init__(self, world: World, server: Muster, name: str) -> None:
        super().__init__(world, server, name)
        self.targets = [ScrapeTarget(world, series) for series in TARGET_SERIES]

    def variables(self, index: int) -> dict[str, str]:
        return super().variables(index) | {"TARGET": self.targets[index].address}

    def open_metrics(self, history: int) -> None:
        """Returns when each service has exported metrics for this many seconds, in whole intervals."""
        self.settle(edits.metrics_base(self.backend.exporter("shop")))
        sdks = []
        for index, port in enumerate(self.ports):
            for service, delay in [("web", 0), (SERVICES[index], EXPORT_OFFSET_SECONDS)]:
                sdks.append(Sdk(port, service))
                threading.Thread(target=sdks[-1].run, args=(self.done, delay), daemon=True).start()
        wait_for("exports", lambda: all(sdk.accepted_exports > history // EXPORT_SECONDS for sdk in sdks), history + 180, pause=1)


def measure(world: World, chosen: dict[str, edits.Edit], upstream: bool = False, side_by_side: int = SIDE_BY_SIDE) -> dict[str, Result]:
    """Rolls each edit out to two Collectors of its own, side by side."""
    server, starting = Muster(world), threading.Semaphore(2)
    groups = [(MetricNodes if name in edits.ON_METRICS else Nodes)(world, server, name) for name in chosen]

    def run(nodes: Nodes) -> Result:
        with starting:
            if upstream:
                nodes.connect_upstream()
            else:
                nodes.connect(2)
        if isinstance(nodes, MetricNodes):
            nodes.open_metrics(130)
            # The large target comes last, so that the first stage cannot show what an edit does to it.
            result = nodes.attempt(chosen[nodes.name], nodes.canary_flag())
        else:
            nodes.open(130)
            result = nodes.attempt(chosen[nodes.name])
        nodes.done.set()
        for supervisor in nodes.supervisors:
            supervisor.stop()
        print(f"{nodes.name}: {result}", flush=True)
        return result

    with concurrent.futures.ThreadPoolExecutor(side_by_side) as pool:
        return dict(zip(chosen, pool.map(run, groups), strict=True))
