"""Packages, connection settings, token rotation and own telemetry, from the CLI to agents on opamp-go and on our client."""

import json
import os
import random
import signal
import subprocess

import peers
from muster import Muster, binary
from test_trust import Fleet as TrustedFleet
from test_trust import switched
from world import BIN, Child, World, check, equal, wait_for

COLLECTOR = """
receivers:
  otlp: {protocols: {http: {endpoint: "127.0.0.1:${env:PORT}"}}}
exporters:
  file: {path: "${env:OUT}", flush_interval: 100ms}
service:
  telemetry: {metrics: {level: none}}
  pipelines:
    metrics: {receivers: [otlp], exporters: [file]}
    traces: {receivers: [otlp], exporters: [file]}
    logs: {receivers: [otlp], exporters: [file]}
"""


class Fleet:
    """A server with TLS, and each client over each transport."""

    def __init__(self, world: World, *ours: str) -> None:
        self.world, self.server = world, Muster(world, tls=True)
        self.agents: dict[str, Child] = {}
        self.fingerprint = self.server.api("GET", "/api/v1/overview")["ca_fingerprint"]
        self.run("minisign", "-G", "-W", "-p", "key.pub", "-s", "key")
        key = (world.folder / "key.pub").read_text().split()[-1]
        token, ca = self.server.enrolment, self.server.ca
        for scheme in ("ws", "http"):
            url, name = self.server.url(scheme), f"go-{scheme}"
            self.agents[name] = peers.go_agent(world, url, token, name, "-connection-settings", "-packages", world.folder / name, ca=ca)
            name = f"ours-{scheme}"
            flags = ["--connection-settings", "--packages", world.folder / name, "--package-key", key, *ours]
            state = ["--state-dir", world.folder / f"{name}-state"]
            self.agents[name] = peers.our_agent(world, url, "--token", token, "--ca", ca, *state, *flags, name=name)
        wait_for("all agents", lambda: len(self.server.agents()) == len(self.agents))

    def run(self, *command: str, code: int = 0) -> str:
        env = {"MUSTER_URL": self.server.ready["console"], "MUSTER_TOKEN": self.server.token, "MUSTER_FINGERPRINT": self.fingerprint}
        done = subprocess.run(command, cwd=self.world.folder, env={**os.environ, **env}, capture_output=True, text=True, timeout=120)
        equal(done.returncode, code, f"exit code of {command}: {done.stdout}{done.stderr}")
        return done.stderr if code else done.stdout

    def cli(self, line: str, code: int = 0) -> str:
        return self.run(str(binary()), *line.split(), code=code)

    def roll(self, line: str, code: int = 0) -> str:
        return self.cli(f"{line} --yes --wait --timeout 90s", code)

    def until(self, resource: str, **counts: int) -> None:
        def reached() -> bool:
            progress = self.server.api("GET", f"/api/v1/assignments?config={resource}")["items"][0]["progress"]
            equal({key: progress[key] for key in counts}, counts, "progress")
            return True

        wait_for(resource, reached, pause=0.2)


def test_offered_packages_are_installed_upgraded_rolled_back_and_removed(world: World) -> None:
    fleet = Fleet(world)
    contents = {"1.0": random.Random(1).randbytes(700_000), "2.0": b"second", "3.0": b"fail"}
    for version, content in contents.items():
        (world.folder / version).write_bytes(content)
        fleet.run("minisign", "-S", "-s", "key", "-m", version)
        # Our client refuses the last one for its signature, the Go agent for its content.
        wrong = "--signature 1.0.minisig" if version == "3.0" else ""
        fleet.cli(f"packages upload tool {version} {version} --platform linux/{os.uname().machine} {wrong}")
    (world.folder / "large").write_bytes(bytes(30_000_000))
    check("OS/ARCH" in fleet.cli("packages upload tool 4 large --platform linux", code=2), "the reason for an early refusal")
    files = [world.folder / name / "tool/current/tool" for name in fleet.agents]

    def installed(version: str) -> None:
        equal([file.read_bytes() == contents[version] for file in files], [True] * 4, f"agents with {version}")

    for version in ("1.0", "2.0"):
        said = fleet.roll(f"packages rollout tool {version} --all --batch 50 --soak 0s")
        check(f"4 of 4 agents applied version {version}" in said, version)
        installed(version)
    fleet.roll("packages rollout tool --all --batch 100 --on-failure pause", code=5)
    fleet.until("package/tool", failed=4)
    errors = fleet.cli("assignments agents package/tool --state failed")
    check("signature" in errors and "told to fail" in errors, errors)
    installed("2.0")
    for version in ("2.0", "1.0"):
        fleet.roll("assignments rollback package/tool")
        installed(version)
    for line in ("assignments rm package/tool --yes", "packages rm tool --yes", "packages upload addon 1 2.0 --type addon"):
        fleet.cli(line)
    fleet.roll("packages rollout addon --all --batch 100")
    equal(len(list(world.folder.glob("*/addon/current/addon"))), 4, "add-ons")
    fleet.roll("assignments rm package/addon --clear")
    equal(list(world.folder.glob("*/addon/current/addon")), [], "add-ons left")
    installed("1.0")


def test_offered_connection_settings_are_applied_or_reverted_and_a_token_is_rotated(world: World) -> None:
    fleet = Fleet(world)
    fleet.cli("connections set link --heartbeat 1s --header X-Region=eu")
    fleet.roll("connections rollout link --all --batch 50 --soak 0s")
    fleet.until("connection/link", applied=4)
    fleet.cli(f"connections set link --heartbeat 1s --endpoint {fleet.server.url('ws')}-absent")
    fleet.roll("connections rollout link --all --batch 100 --on-failure pause", code=5)
    fleet.until("connection/link", failed=4)
    fleet.roll("assignments rollback connection/link")
    fleet.until("connection/link", applied=4)

    fleet.cli("connections rotate-token 1 --yes")
    wait_for("the rotation", lambda: json.loads(fleet.cli("connections rotations -o json"))["items"][0]["moved"] == 4, pause=0.3)
    fleet.cli("tokens revoke 1 --yes")
    (world.folder / "other.yaml").write_text("other_connections:\n  queue: {endpoint: queue.example, tls: {min_version: 1.3}}\n")
    fleet.cli("connections set queue -f other.yaml")
    fleet.roll("connections rollout queue --all --batch 100")
    for agent in fleet.agents.values():
        equal(agent.event("other_connection")["endpoint"], "queue.example", agent.name)
    equal(len(fleet.server.agents()), 4, "agents")


def test_offered_telemetry_destinations_deliver_to_a_collector_by_selector(world: World) -> None:
    fleet = Fleet(world, "--own-telemetry")
    config, output, port = world.folder / "collector.yaml", world.folder / "out.json", peers.free_port()
    config.write_text(COLLECTOR)
    world.start("collector", [BIN / "collector", "--config", config], env={"PORT": str(port), "OUT": str(output)}).line("Everything is ready")
    fleet.cli(f"connections set own --own-telemetry http://127.0.0.1:{port}")
    fleet.roll("connections rollout own -l service.name!=go-http --batch 100")
    for text in ("go-ws", "ours-ws", "ours-http", "resourceSpans", "resourceLogs"):
        wait_for(text, lambda text=text: text in output.read_text())
    equal(fleet.agents["go-http"].of("connection_settings"), [], "offers to an agent that the selector omits")
    fleet.roll("assignments rm connection/own --clear")


def test_offered_settings_rotate_the_upstream_supervisors_token_and_keep_tls_verification(world: World) -> None:
    server, config = Muster(world, tls=True), world.folder / "supervisor.yaml"
    text = peers.SUPERVISOR.format(
        url=server.url("ws"), token=server.enrolment, name="upstream", collector=BIN / "collector", storage=world.folder / "storage",
        tls=f"ca_file: {server.ca}", args='["--set=service.telemetry.metrics.level=none"]',
    )
    config.write_text(text.replace("capabilities:", "capabilities:\n  accepts_opamp_connection_settings: true"))
    supervisor = world.start("supervisor", [BIN / "opampsupervisor", "--config", config], stop=signal.SIGINT)
    server.until("upstream", "connected", lambda agent: agent["state"] == "connected", 60)
    server.api("POST", "/api/v1/tokens/1/rotate")
    wait_for("the rotation", lambda: server.api("GET", "/api/v1/token-rotations")["items"][0]["moved"] == 1)
    other = Muster(world, "other", tls=True)
    server.api("PUT", "/api/v1/connections/move", {"opamp": {"endpoint": other.url("ws")}})
    server.api("POST", "/api/v1/assignments", {"config": "connection/move", "selector": "", "batch_percent": 100})
    supervisor.line("certificate signed by unknown authority")


def test_offered_settings_keep_a_bootstrap_certificate(world: World) -> None:
    ca, cert, key = peers.certificate(world)
    fleet = TrustedFleet(world, "--bootstrap-ca", str(ca), "--issue", "none")
    flags = ["--ca", fleet.server.ca, "--cert", cert, "--key", key, "--state-dir", world.folder / "state", "--connection-settings"]
    fleet.cli("connections", "set", "beat", "--heartbeat", "1s")
    fleet.cli("connections", "rollout", "beat", "--all", "--batch", "100", "--yes")
    equal(peers.our_agent(world, fleet.server.url("ws"), *flags).event("connection_settings")["status"], "APPLIED", "status")


def test_offered_rollouts_skip_unapproved_agents_and_rotations_those_with_a_certificate(world: World) -> None:
    fleet = TrustedFleet(world, "--require-approval", "--issue", "certificate")
    fleet.start("--token", fleet.server.enrolment)
    fleet.until("the queue", lambda one: one["state"] == "pending")
    preview = fleet.json("assignments", "preview", "all", "--all")
    equal([one["reason"] for one in preview["agents"]], ["the agent is not approved"] * 4, "the preview")
    fleet.cli("certificates", "approve", "--all", "--yes")
    fleet.until("certificates", switched)
    equal(fleet.json("connections", "rotate-token", "1", "--yes")["rotation"]["remaining"], 0, "agents on the old token")
