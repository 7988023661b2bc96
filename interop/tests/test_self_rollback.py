"""A real supervisor with automatic_config_rollback: the agent stays failed after it rolls back, and a retry offers the revision again."""

import json
import signal
from typing import Any

import peers
from test_drift import server
from world import World, wait_for

BODY = "receivers: {%s: %s}\nexporters: {nop: }\nservice: {pipelines: {logs: {receivers: [%s], exporters: [nop]}}}\n"


def test_supervisor_that_rolls_itself_back_stays_failed_until_a_retry(world: World) -> None:
    muster, name = server.get(), "self-rollback"
    settings = peers.SUPERVISOR.format(
        url=muster.url("ws"), token=muster.enrolment, name=name, collector=peers.BIN / "collector", tls="insecure: true",
        storage=world.folder / "storage", args=json.dumps(["--set=service.telemetry.metrics.level=none"]),
    )
    config = world.folder / "supervisor.yaml"
    config.write_text(settings.replace("\nagent:\n", "\nagent:\n  automatic_config_rollback: true\n"))
    world.start(name, [peers.BIN / "opampsupervisor", "--config", config], stop=signal.SIGINT)
    uid = muster.until(name, "to be healthy", lambda agent: agent["healthy"], 120)["instance_uid"]

    def until(state: str, revision: int) -> None:
        def holds(agent: dict[str, Any]) -> bool:
            status = (agent["remote_config"] or {}).get("status")
            return (agent["config"]["state"], agent["config"]["revision"], status) == (state, revision, "applied")
        muster.until(name, f"to be {state} at revision {revision}", holds, 90)

    def files(receiver: str, options: str) -> list[dict[str, str]]:
        return [{"name": "collector.yaml", "body": BODY % (receiver, options, receiver)}]

    muster.api("POST", "/api/v1/configs", {"name": name, "files": files("nop", "")})
    new = {"config": name, "selector": f"service.name={name}", "strategy": {"soak_seconds": 0, "on_failure": "pause"}}
    made = muster.api("POST", "/api/v1/assignments", new)
    path = f"/api/v1/assignments/{made['id']}"
    until("in sync", 1)
    started = muster.detail(uid)["health"]["start_time"]
    # The second revision cannot start while this file is missing.
    endpoint = world.folder / "endpoint"
    options = json.dumps({"protocols": {"grpc": {"endpoint": f"${{file:{endpoint}}}"}}})
    muster.api("POST", f"/api/v1/configs/{name}/revisions", {"files": files("otlp", options)})
    muster.api("POST", f"{path}/revision", {"revision": 2})
    # Reports are stored in order, so after the restart "applied" can only be the report of the rollback.
    wait_for("a restart", lambda: muster.detail(uid)["health"]["start_time"] != started, 90, pause=0.2)
    until("failed", 2)
    endpoint.write_text("127.0.0.1:0")
    muster.api("POST", f"{path}/revision", {"revision": 2})
    until("in sync", 2)
