"""Collectors that already collect when they meet the server keep collecting: under both supervisors, from local files or
from another server's configuration, and after a first rollout that fails."""

import json
import signal
from collections.abc import Callable

from client_harness import Json
from muster import Muster
from supervised import Pipeline, merged, start_supervisor
from test_drift import server
from world import BIN, World, check, equal, full_only, starts_first, wait_for

NO_METRICS = "--set=service.telemetry.metrics.level=none"
BROKEN = "receivers: {missing: }\nexporters: {nop: }\nservice: {pipelines: {metrics: {receivers: [missing], exporters: [nop]}}}\n"


def supervise(world: World, muster: Muster, name: str, agent: Json, upstream: bool = True) -> Callable[[], object]:
    """Starts a supervisor and waits for its Collector. Returns a function that stops it."""
    config = world.folder / "supervisor.yaml"
    config.write_text(json.dumps(merged({
        "server": {"endpoint": muster.url("ws"), "headers": {"Authorization": [f"Bearer {muster.enrolment}"]}, "tls": {"insecure": True}},
        "capabilities": {"accepts_remote_config": True, "reports_own_metrics": False},
        "agent": {"executable": str(BIN / "collector"), "args": [NO_METRICS], "bootstrap_timeout": "60s", "config_apply_timeout": "5s",
                  "description": {"identifying_attributes": {"service.name": name}}},
        "storage": {"directory": str(world.folder / "storage")},
    }, {"agent": agent})))
    command = [BIN / "opampsupervisor", "--config", config]
    child = world.start(name, command, stop=signal.SIGINT) if upstream else start_supervisor(world, config)
    muster.until(name, "to be healthy", lambda it: it["state"] == "connected" and it["healthy"], 120)
    return child.stop


def assign(muster: Muster, name: str, body: str, strategy: Json) -> str:
    muster.api("POST", "/api/v1/configs", {"name": name, "files": [{"name": "collector.yaml", "body": body}]})
    made = muster.api("POST", "/api/v1/assignments", {"config": name, "selector": f"service.name={name}", "strategy": strategy})
    return f"/api/v1/assignments/{made['id']}"


def fails_and_returns(muster: Muster, name: str, pipeline: Pipeline, revision: str) -> None:
    pipeline.delivers(revision)
    uid = muster.named(name)["instance_uid"]
    wait_for("its effective configuration", lambda: "max_concurrent_files" in json.dumps(muster.detail(uid)["effective_config"]))
    path = assign(muster, name, BROKEN, {"on_failure": "rollback"})
    wait_for("the rollback", lambda: muster.api("GET", path)["state"] == "rolled back", 180)
    equal(muster.api("GET", path)["stage"]["reverted"], 1, "reverted agents")
    muster.until(name, "to be back", lambda it: it["healthy"] and "what it ran before" in (it["config"]["reason"] or ""), 120)
    pipeline.delivers(revision)


@starts_first
def test_rollback_of_a_first_rollout_returns_a_collector_to_its_local_files(world: World) -> None:
    pipeline, local = Pipeline(world.folder), world.folder / "local.yaml"
    local.write_text(json.dumps(pipeline.config("local")))
    supervise(world, server.get(), "local-files", {"config_files": [str(local)]})
    fails_and_returns(server.get(), "local-files", pipeline, "local")


@full_only
@starts_first
def test_rollback_of_a_first_rollout_returns_a_collector_to_the_configuration_of_another_server(world: World) -> None:
    pipeline, former, name = Pipeline(world.folder), Muster(world, "former"), "foreign-config"
    stop = supervise(world, former, name, {})
    assign(former, name, json.dumps(pipeline.config("foreign", extensions={"opamp": {"reports_raw_config": True}})), {"soak_seconds": 0})
    former.until(name, "to be in sync", lambda it: it["config"]["state"] == "in sync", 120)
    stop()
    stop = supervise(world, server.get(), name, {})
    fails_and_returns(server.get(), name, pipeline, "foreign")
    # The supervisor's local port changes with each start, so it must not be part of what was restored.
    stop()
    supervise(world, server.get(), name, {})
    pipeline.delivers("foreign")


def test_rollback_says_why_it_cannot_rebuild_a_configuration_from_the_collectors_own_report(world: World) -> None:
    pipeline, former, muster, name = Pipeline(world.folder), Muster(world, "former"), server.get(), "lossy-report"
    stop = supervise(world, former, name, {})
    assign(former, name, json.dumps(pipeline.config("foreign")), {"soak_seconds": 0})
    former.until(name, "to be in sync", lambda it: it["config"]["state"] == "in sync", 120)
    stop()
    supervise(world, muster, name, {})
    uid = muster.named(name)["instance_uid"]
    wait_for("the Collector's report", lambda: "max_concurrent_files" in json.dumps(muster.detail(uid)["effective_config"]))
    path = assign(muster, name, BROKEN, {"on_failure": "rollback"})
    muster.until(name, "to say why", lambda it: "cannot be rebuilt" in (it["config"]["reason"] or "") and not it["healthy"], 180)
    equal(muster.api("GET", path)["stage"]["not_reverted"], 1, "agents that were not reverted")


def test_our_supervisor_runs_a_configuration_given_in_the_arguments(world: World) -> None:
    pipeline, local, name = Pipeline(world.folder), world.folder / "local.yaml", "local-args"
    local.write_text(json.dumps(pipeline.config("args")))
    for upstream in (True, False):
        stop = supervise(world, server.get(), name, {"args": ["--config", str(local), NO_METRICS]}, upstream)
        pipeline.delivers("args")
        check(stop() == 0, "the supervisor stops in order")
