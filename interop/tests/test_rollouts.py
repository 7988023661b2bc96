"""Staged rollouts from the CLI: approvals with Go agents, and the telemetry gate with Collectors under the upstream supervisor."""

import http.server
import json
import os
import signal
import socket
import subprocess
import threading
from collections import Counter

import peers
from listening import HttpServer
from muster import Muster, binary
from world import BIN, World, check, equal, full_only, starts_first, wait_for

CONFIG = """
receivers:
  hostmetrics: {collection_interval: 200ms, scrapers: {load: {}}}
processors:
  batch: {timeout: 100ms}
exporters:
  otlphttp: {endpoint: "http://127.0.0.1:PORT/${env:NAME}"}
  debug: {}
service:
  pipelines:
    metrics: {receivers: [hostmetrics], processors: [batch], exporters: [otlphttp, debug]}
"""
NAMES = ["one", "two"]


class Backend(HttpServer):
    """An OTLP/HTTP endpoint that counts the requests of each Collector."""

    def __init__(self, world: World) -> None:
        requests = self.requests = Counter()

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                self.rfile.read(int(self.headers["content-length"]))
                requests[self.path.split("/")[1]] += 1
                self.send_response(200)
                self.end_headers()

            def log_message(self, *_: object) -> None:
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.serve_forever, daemon=True).start()
        world.later(self.shutdown)

    def wait_for_everybody(self) -> None:
        before = self.requests.copy()
        wait_for("data from every Collector", lambda: all(self.requests[name] > before[name] + 2 for name in NAMES))


class Operator:
    """The CLI, logged in to a server."""

    def __init__(self, world: World, server: Muster) -> None:
        self.world, self.server = world, server
        self.program = binary()
        fingerprint = server.api("GET", "/api/v1/overview")["ca_fingerprint"]
        self.env = {**os.environ, "MUSTER_URL": server.ready["console"], "MUSTER_TOKEN": server.token}
        if fingerprint:
            self.env["MUSTER_FINGERPRINT"] = fingerprint

    def cli(self, line: str, code: int = 0, stdin: str = "") -> str:
        done = subprocess.run([self.program, *line.split()], cwd=self.world.folder, env=self.env, input=stdin, capture_output=True, text=True, timeout=400)
        equal(done.returncode, code, f"exit code of {line}: {done.stdout}{done.stderr}")
        return done.stdout + done.stderr

    def save(self, text: str) -> None:
        (self.world.folder / "otel.yaml").write_text(text)
        self.cli("configs apply -f otel.yaml")


class Fleet(Operator):
    """Two Collectors that deliver to a backend and are asked for their own metrics by a server with TLS."""

    def __init__(self, world: World, env: dict[str, str], server: Muster | None = None) -> None:
        super().__init__(world, server or Muster(world, tls=True))
        self.backend = Backend(world)
        for name in NAMES:
            text = peers.SUPERVISOR.format(
                url=self.server.url("ws"), token=self.server.enrolment, name=name, collector=BIN / "collector",
                storage=world.folder / f"{name}-storage", tls=f"ca_file: {self.server.ca}", args="[]",
            )
            config = world.folder / f"{name}.yaml"
            config.write_text(text.replace("reports_own_metrics: false", "reports_own_metrics: true"))
            env = {**env, "NAME": name, "SSL_CERT_FILE": self.server.ca}
            world.start(name, [BIN / "opampsupervisor", "--config", config], env=env, stop=signal.SIGINT)
        self.uids = [self.server.until(name, "connected", lambda it: it["state"] == "connected", 90)["instance_uid"] for name in NAMES]
        self.save(CONFIG.replace("PORT", str(self.backend.server_port)))
        self.cli("assignments create otel --all --batch 100 --yes --wait")
        self.backend.wait_for_everybody()
        for uid in self.uids:
            wait_for("throughput", lambda uid=uid: (self.nodes(uid)["otlphttp"]["throughput"] or {}).get("sent"), 150, pause=0.3)

    def nodes(self, uid: str) -> dict[str, dict]:
        (pipeline,) = self.server.api("GET", f"/api/v1/agents/{uid}/pipelines")["pipelines"]
        return {node["id"]: node for kind in ("receivers", "processors", "exporters") for node in pipeline[kind]}

    def dead_endpoint_is_rolled_back(self, options: str) -> None:
        # Bound and not listening, so connections are refused and nobody else can take the port.
        with socket.socket() as dead:
            dead.bind(("127.0.0.1", 0))
            self.save(CONFIG.replace("PORT", str(dead.getsockname()[1])))
            revision = self.server.api("GET", "/api/v1/configs/otel")["revision"]
            said = self.cli(f"assignments set-revision otel {revision} --batch 50 --yes --wait {options}", code=5)
        check("rolled back: telemetry: it stopped delivering" in said, said)
        (one,) = self.server.api("GET", "/api/v1/assignments?config=otel")["items"]
        equal((one["stage"]["number"], one["stage"]["reverted"], one["settled_revision"]), (1, 1, revision - 1), "the rollback")
        self.backend.wait_for_everybody()
        last = self.server.api("GET", f"/api/v1/assignments/{one['id']}/timeline")["points"]
        check(any(point["failed"] == 1 and point["others_sent_per_second"] for point in last), f"the timeline: {last}")


@full_only
@starts_first
def test_rollout_to_a_dead_endpoint_is_stopped_by_the_telemetry_gate_and_rolled_back(world: World) -> None:
    fleet = Fleet(world, {"OTEL_METRIC_EXPORT_INTERVAL": "1000"})

    def drawn() -> bool:
        nodes = fleet.nodes(fleet.uids[0])
        equal(list(nodes), ["hostmetrics", "batch", "otlphttp", "debug"], "components")
        return bool(nodes["otlphttp"]["health"]["healthy"] and nodes["hostmetrics"]["throughput"]["accepted"])

    wait_for("health and throughput in the graph", drawn)
    detail = json.dumps(fleet.server.detail(fleet.uids[0]))
    check("/v1/opamp/metrics" in detail and f"{fleet.uids[0]}." not in detail, f"the credential is masked: {detail}")

    fleet.save(CONFIG.replace("PORT", str(fleet.backend.server_port)).replace("100ms", "150ms"))
    fleet.cli("assignments set-revision otel 2 --batch 50 --soak 5s --yes --wait")
    fleet.dead_endpoint_is_rolled_back("--soak 8s")


@full_only
@starts_first
def test_rollout_to_a_dead_endpoint_is_rolled_back_with_default_timers(world: World) -> None:
    Fleet(world, {}).dead_endpoint_is_rolled_back("")


def test_rollout_stages_are_approved_from_the_cli_and_a_refused_revision_is_rolled_back(world: World) -> None:
    server = Muster(world)
    for name in NAMES:
        peers.go_agent(world, server.url("ws"), server.enrolment, name)
    wait_for("the agents", lambda: len(server.agents()) == len(NAMES))
    cli = Operator(world, server)
    cli.save("level: info\n")
    options = "--canary service.name=two --stages 100 --soak 1s --approval first"
    check("Agents per stage: 1, 1" in cli.cli(f"assignments create otel --all {options} --dry-run"), "the plan")
    cli.cli(f"assignments create otel --all {options} --yes")
    wait_for("the canary", lambda: "stage 1 awaiting approval" in cli.cli("assignments show otel"), pause=0.3)
    equal([server.named(name)["config"]["revision"] for name in NAMES], [None, 1], "revisions")
    check("is done" in cli.cli("assignments approve otel --yes --wait"), "the end")
    cli.save("level: fail\n")
    said = cli.cli("assignments set-revision otel 2 --yes --wait", code=5)
    check("rolled back: told to fail (agent two" in said, said)
