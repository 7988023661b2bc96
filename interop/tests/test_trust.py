"""Approvals, credentials, restarts, custom messages and components, through the CLI, with opamp-go and with our client."""

import itertools
import json
import os
import signal
import subprocess
from collections.abc import Callable
from typing import Any

import peers
from muster import Muster
from world import BIN, Child, World, check, descendants, equal, wait_for

Json = dict[str, Any]
ECHO = "com.example.echo"
CONFIG = """\
receivers: {otlp: {protocols: {grpc: {}}}, kafka/unused: {}}
exporters: {otlphttp/old-name: {endpoint: "http://127.0.0.1:1"}}
service: {pipelines: {logs: {receivers: [otlp], exporters: [otlphttp/old-name]}}}
"""


class Fleet:
    """A server with TLS, and its agents by name."""

    def __init__(self, world: World, *policy: str) -> None:
        self.world, self.server = world, Muster(world, tls=True)
        self.agents: dict[str, Child] = {}
        self.server.api("POST", "/api/v1/configs", {"name": "all", "files": [{"name": "a.yaml", "body": CONFIG}]})
        self.env = {"MUSTER_URL": self.server.ready["console"], "MUSTER_TOKEN": self.server.token,
                    "MUSTER_FINGERPRINT": self.server.api("GET", "/api/v1/overview")["ca_fingerprint"], "XDG_CONFIG_HOME": str(world.folder)}
        if not policy:
            return
        self.cli("certificates", "policy", *policy)
        # Otherwise an offered credential sets the polling interval to 30 seconds.
        self.cli("connections", "set", "quick", "--heartbeat", "1s")
        self.cli("connections", "rollout", "quick", "--all", "--batch-percent", "100", "--on-failure", "pause", "--yes")

    def cli(self, *words: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        done = subprocess.run(self.server.command(*words), env=os.environ | self.env, stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=150, check=False)
        equal(done.returncode, code, f"{words}: {done.stdout}{done.stderr}")
        return done

    def json(self, *words: str) -> Json:
        return json.loads(self.cli(*words, "-o", "json").stdout)

    def start(self, *flags: str, suffix: str = "") -> None:
        """Starts both implementations on both transports."""
        for scheme in ("ws", "http"):
            url, more = self.server.url(scheme), ["--ca", self.server.ca, *flags]
            go, ours = f"go-{scheme}{suffix}", f"ours-{scheme}{suffix}"
            self.agents[go] = self.world.start(go, [BIN / "trustagent", "-url", url, "-name", go, *more])
            self.agents[ours] = peers.our_agent(self.world, url, *more, "--state-dir", self.world.folder / ours, "--connection-settings",
                                                "--custom-capability", ECHO, "--component", "receivers/otlp", name=ours)

    def until(self, what: str, holds: Callable[[Json], object]) -> dict[str, Json]:
        """Waits until every agent's record fits."""
        def probe() -> dict[str, Json]:
            records = {one["name"]: one for one in self.server.api("GET", "/api/v1/trust/agents")["items"]}
            equal([records.get(name) or name for name in self.agents if not (name in records and holds(records[name]))], [], "left")
            return records
        return wait_for(what, probe, pause=0.2)

    def revoke_all(self) -> None:
        """Revokes every agent, kills the server, and sees each agent refused by the next one."""
        self.cli("certificates", "revoke", "--all", "--yes")
        self.until("the sessions to end", lambda one: one["state"] == "revoked" and not one["connected"])
        self.server.child.kill()
        self.server.start()
        for name, child in self.agents.items():
            if name.startswith("ours"):
                child.kill()
                self.world.start(name, child.process.args).line("401")
        self.until("the revocation to last", lambda one: one["state"] == "revoked" and not one["connected"])


def switched(one: Json) -> bool:
    return bool(one["connected"] and one["credential"] and not one["credential"]["old"])


def test_trust_on_first_use_and_csr_then_ca_rotation_and_revocation(world: World) -> None:
    fleet = Fleet(world, "--trust-on-first-use")
    fleet.cli("assignments", "create", "all", "--all", "--batch-percent", "100", "--on-failure", "pause", "--yes")
    fleet.start()
    fleet.start("--csr", suffix="-csr")
    fleet.until("the queue", lambda one: one["state"] == "pending" and bool(one["csr_fingerprint"]) == one["name"].endswith("csr"))
    equal(len(fleet.json("certificates", "pending")["items"]), 8, "the queue")
    check(not any(child.of("remote_config") for child in fleet.agents.values()), "a pending agent was configured")
    fleet.cli("certificates", "approve", *fleet.agents)
    fleet.until("certificates", switched)
    for child in fleet.agents.values():
        child.event("remote_config")

    fleet.agents["go-http"].signal(signal.SIGSTOP)
    fleet.cli("certificates", "rotate-ca", "--yes")
    fleet.until("the new CA", lambda one: switched(one) or one["name"] == "go-http")
    check("8 (1 still on the old one)" in fleet.cli("certificates", "status").stdout, "the count of a rotation")
    fleet.agents["go-http"].signal(signal.SIGCONT)
    fleet.until("the last agent", lambda one: switched(one) and one["credential"]["authority"] == "2")
    fleet.cli("certificates", "retire-ca", "1")
    fleet.revoke_all()


def test_registration_on_first_use_by_rule_then_token_rotation(world: World) -> None:
    fleet = Fleet(world, "--require-approval", "--issue", "token")
    fleet.cli("certificates", "add-rule", "named", "-l", "service.name")
    fleet.start("--token", fleet.server.enrolment)
    first = fleet.until("tokens", lambda one: switched(one) and one["credential"]["kind"] == "token")
    fleet.cli("tokens", "revoke", "1", "--yes")
    fleet.cli("certificates", "rotate", "--all", "--yes")
    fleet.until("new tokens", lambda one: switched(one) and one["credential"] != first[one["name"]]["credential"])
    check(not any("mag_" in line for line in fleet.server.child.lines), "a token is in the server's log")
    check(all(len(child.of("connection_settings")) < 10 for child in fleet.agents.values()), "offers are repeated in a loop")
    fleet.revoke_all()


def test_certificates_are_renewed_automatically(world: World) -> None:
    fleet = Fleet(world, "--issue", "certificate", "--lifetime", "21s")
    # If a stalled machine lets a certificate expire, its agent registers again.
    fleet.cli("certificates", "add-rule", "all", "--all")
    fleet.start("--token", fleet.server.enrolment)
    fleet.start("--token", fleet.server.enrolment, "--csr", suffix="-csr")
    first = fleet.until("certificates", switched)
    renewed = fleet.until("renewals", lambda one: switched(one) and one["credential"] != first[one["name"]]["credential"])
    check(any(one["decided_by"] is None for one in renewed.values()), "every certificate expired instead")


def test_a_rejected_csr_reaches_the_agent(world: World) -> None:
    fleet = Fleet(world)
    fleet.start("--token", fleet.server.enrolment, "--csr")
    fleet.until("CSRs", lambda one: one["csr_fingerprint"])
    fleet.cli("certificates", "reject", *fleet.agents)
    for child in fleet.agents.values():
        child.line("the CSR was rejected")


def test_supervisor_switches_to_a_client_certificate(world: World) -> None:
    server = Muster(world, tls=True)
    server.api("PATCH", "/api/v1/trust/policy", {"issue": "certificate"})
    text = peers.SUPERVISOR.format(url=server.url("ws"), token=server.enrolment, name="real", collector=BIN / "collector",
                                   storage=world.folder / "storage", tls=f"ca_file: {server.ca}",
                                   args='["--set=service.telemetry.metrics.level=none"]')
    config = world.folder / "supervisor.yaml"
    config.write_text(text.replace("capabilities:", "capabilities:\n  accepts_opamp_connection_settings: true"))
    world.start("supervisor", [BIN / "opampsupervisor", "--config", config], stop=signal.SIGINT)
    wait_for("mTLS", lambda: any(map(switched, server.api("GET", "/api/v1/trust/agents")["items"])), pause=0.2)


def missing_components(fleet: Fleet, count: int) -> list[list[str]]:
    def probe() -> list[list[str]]:
        missing = fleet.server.api("POST", "/api/v1/assignments/preview", {"config": "all", "selector": ""})["missing_components"]
        equal(missing["total"], count, "agents that lack a component")
        return [agent["components"] for agent in missing["agents"]]
    return wait_for("the components", probe, pause=0.2)


def test_custom_messages_components_and_restart(world: World) -> None:
    fleet = Fleet(world)
    fleet.start("--token", fleet.server.enrolment)
    equal(missing_components(fleet, 4), [["exporters/otlphttp", "receivers/kafka"]] * 4, "what they lack")
    for name, child in fleet.agents.items():
        equal(child.event("server_capabilities")["custom"], ECHO, "the server's capabilities")
        equal(fleet.cli("agents", "send", name, ECHO, "find", "--data", "é\n1", "--wait").stdout, "é\n1", "the reply")
    for kind, name in itertools.product(("pause", "resume"), fleet.agents):
        fleet.cli("agents", "send", name, ECHO, kind)

    def echoed(name: str) -> list[str]:
        return [one["type"] for one in fleet.json("agents", "custom-messages", name)["items"] if one["direction"] == "from_agent"]
    wait_for("the echoes", lambda: all(echoed(name) == ["find", "pause", "resume"] for name in fleet.agents), pause=0.5)

    equal([one["state"] for one in fleet.json("agents", "restart", "-l", "service.name", "--yes")["agents"]], ["restarted"] * 4, "outcomes")
    equal([len(child.of("restart")) for child in fleet.agents.values()], [1] * 4, "restarts")


def test_collector_components_are_checked_and_it_restarts(world: World) -> None:
    fleet = Fleet(world)
    server = fleet.server
    supervisor = peers.supervisor(world, server.url("ws"), server.enrolment, "real", ca=server.ca)
    uid = server.until("real", "to be healthy", lambda agent: agent["healthy"], 120)["instance_uid"]
    equal(missing_components(fleet, 1), [["receivers/kafka"]], "what the Collector lacks")
    warning = fleet.cli("assignments", "create", "all", "--all", "--dry-run").stderr
    check("receivers/kafka" in warning and uid in warning, warning)
    for body, valid in ((CONFIG, False), (CONFIG.replace(", kafka/unused: {}", ""), True)):
        verdict = subprocess.run([BIN / "collector", "validate", f"--config=yaml:{body}"], capture_output=True, timeout=60, check=False)
        equal(verdict.returncode == 0, valid, f"the Collector's own verdict: {verdict.stderr!r}")

    body = "receivers: {nop: {}}\nexporters: {nop: {}}\nservice: {pipelines: {logs: {receivers: [nop], exporters: [nop]}}}\n"
    server.api("POST", "/api/v1/configs", {"name": "nop", "files": [{"name": "a.yaml", "body": body}]})
    server.api("POST", "/api/v1/assignments", {"config": "nop", "selector": ""})
    server.until("real", "to run it", lambda agent: agent["healthy"] and agent["config"]["state"] == "in sync", 120)
    before = descendants(supervisor.pid)
    equal(fleet.json("agents", "restart", "real")["agents"][0]["state"], "restarted", "the outcome")
    check(descendants(supervisor.pid) != before, "the Collector is the same process")
