"""The rollout gates and validation on an agent, with real Collectors."""

import json
import re
import signal
import socket
import threading
import urllib.request

from muster import Muster
from supervised import fixed_port, merged, start_supervisor
from test_rollouts import NAMES, Backend, Fleet, Operator
from world import BIN, World, check, equal, full_only, starts_first, wait_for

READER = {"pull": {"exporter": {"prometheus": {"host": "127.0.0.1", "port": "${env:PORT}"}}}}


class Supervisors(Operator):
    """Two Collectors under our supervisor, with no profile for own metrics. Each delivers logs, and metrics twice."""

    def __init__(self, world: World) -> None:
        super().__init__(world, Muster(world))
        self.backend, self.ports, self.revision = Backend(world), {name: fixed_port() for name in NAMES}, 1
        log, done = world.folder / "input.log", threading.Event()
        world.later(done.set)

        def write() -> None:
            with log.open("a", buffering=1) as file:
                while not done.wait(0.05):
                    file.write("a line\n")

        threading.Thread(target=write, daemon=True).start()
        exporter = {"endpoint": f"http://127.0.0.1:{self.backend.server_port}/${{env:NAME}}"}
        self.config = {
            "receivers": {"host_metrics": {"collection_interval": "200ms", "scrapers": {"load": {}}},
                          "file_log": {"include": [str(log)], "poll_interval": "100ms"}},
            "exporters": {"otlp_http": exporter, "otlp_http/second": exporter},
            "service": {"telemetry": {"metrics": {"readers": [READER]}}, "pipelines": {
                "logs": {"receivers": ["file_log"], "exporters": ["otlp_http"]},
                "metrics": {"receivers": ["host_metrics"], "exporters": ["otlp_http", "otlp_http/second"]}}},
        }
        for name in NAMES:
            (world.folder / f"{name}.yaml").write_text(json.dumps({
                "server": {"endpoint": self.server.url("ws"), "headers": {"Authorization": f"Bearer {self.server.enrolment}"}},
                "capabilities": {"accepts_remote_config": True},
                "agent": {"executable": str(BIN / "collector"), "config_apply_timeout": "1s", "own_metrics_interval": "1s",
                          "env": {"NAME": name, "PORT": self.ports[name]}, "description": {"identifying_attributes": {"service.name": name}}},
                "storage": {"directory": str(world.folder / f"{name}-storage")},
            }))
            start_supervisor(world, world.folder / f"{name}.yaml")
        self.uids = [self.server.until(name, "connected", lambda it: it["state"] == "connected", 90)["instance_uid"] for name in NAMES]
        self.save(json.dumps(self.config))
        self.cli("assignments create otel --all --batch 100 --yes --wait")

    def until_delivering(self) -> None:
        def delivers(uid: str) -> bool:
            pipelines = self.server.api("GET", f"/api/v1/agents/{uid}/pipelines")["pipelines"]
            return bool(pipelines) and all((node["throughput"] or {}).get("sent") for one in pipelines for node in one["exporters"])

        wait_for("throughput of every exporter", lambda: all(delivers(uid) for uid in self.uids), 120, pause=0.2)

    def roll_out(self, changes: dict, code: int) -> str:
        self.until_delivering()
        self.save(json.dumps(merged(self.config, changes)))
        self.revision += 1
        line = f"assignments set-revision otel {self.revision} --batch 50 --soak 5s"
        return self.cli(f"{line} --dry-run") + self.cli(f"{line} --yes --wait", code)


@starts_first
def test_gates_validate_first_and_judge_each_signal_beside_the_users_reader_with_no_set_up(world: World) -> None:
    fleet = Supervisors(world)
    fleet.until_delivering()
    with urllib.request.urlopen(f"http://127.0.0.1:{fleet.ports['one']}/metrics", timeout=30) as answer:
        check(b"otelcol_exporter_sent_log_records" in answer.read(), "the configuration's own reader works")
    equal([it["config"]["state"] for it in fleet.server.agents()], ["in sync"] * 2, "states")

    check(f"Validated by agent {fleet.uids[1]}" in fleet.cli("configs check -f otel.yaml --on service.name=two"), "a good file")
    files = [world.folder / f"{name}-storage/muster/config/effective.yaml" for name in NAMES]
    before = [file.stat().st_mtime_ns for file in files]
    said = fleet.roll_out({"exporters": {"otlp_http": {"sending_queue": {"qeue_size": 5}}}}, 5)
    check("no agent was offered it" in said and "qeue_size" in said and "0 agents reverted" in said, said)
    said = fleet.cli("configs check -f otel.yaml --on service.name=one -o json", 1)
    check("qeue_size" in said and '"valid": false' in said, said)
    equal([file.stat().st_mtime_ns for file in files], before, "the running configurations")

    drop = {"processors": {"filter": {"logs": {"log_record": ["true"]}}}, "service": {"pipelines": {"logs": {"processors": ["filter"]}}}}
    said = fleet.roll_out(drop, 5)
    # The comparison of the content and the counters both see it, and either can be first.
    check(re.search(r"rolled back: telemetry: (drops (all|100 % of) logs|it stopped delivering.*\(logs)", said), said)
    check("health 2 of 2, component health 2 of 2, telemetry 2 of 2; 2 agents can validate it first" in said, said)
    check("telemetry 1 of 1; 1 agent validated it first" in said, said)


@full_only
@starts_first
def test_gates_stop_one_dead_exporter_of_two_and_wait_for_a_long_batch(world: World) -> None:
    fleet = Supervisors(world)
    with socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        said = fleet.roll_out({"exporters": {"otlp_http/second": {"endpoint": f"http://127.0.0.1:{dead.getsockname()[1]}"}}}, 5)
    check("(metrics to otlp_http/second)" in said, said)
    batch = {"sending_queue": {"batch": {"flush_timeout": "20s", "min_size": 100000, "sizer": "items"}}}
    said = fleet.roll_out({"exporters": {"otlp_http": batch}}, 0)
    check("telemetry 2 of 2; 1 agent validated it first" in said and "covers no agent" not in said, said)


@full_only
@starts_first
def test_gates_under_the_upstream_supervisor_warn_of_a_replaced_reader_and_let_it_leave(world: World) -> None:
    fleet = Fleet(world, {"OTEL_METRIC_EXPORT_INTERVAL": "1000"})
    fleet.save((world.folder / "otel.yaml").read_text() + "  telemetry: {metrics: {readers: [{periodic: {exporter: {console: {}}}}]}}\n")
    said = fleet.cli("assignments set-revision otel 2 --batch 100 --soak 1h --dry-run")
    check("the telemetry gate covers no agent" in said and "telemetry 0 of 2" in said, said)
    fleet.cli("assignments set-revision otel 2 --batch 100 --soak 1h --yes")

    def status() -> dict:
        return fleet.server.api("GET", "/api/v1/assignments?config=otel")["items"][0]

    wait_for("the soak", lambda: status()["stage"]["phase"] == "soaking" and status()["gates"]["components"] == 2, 120)
    next(child for child in world.children if child.name == "one").signal(signal.SIGINT)
    fleet.server.until("one", "gone", lambda it: it["state"] == "disconnected", 60)
    fleet.cli(f"assignments set {status()['id']} --soak 1s --yes")
    wait_for("the end", lambda: status()["state"] != "rolling", 120)
    equal((status()["state"], status()["pause"]), ("done", None), "the rollout")
