"""Collectors move to a build that rejects their configuration, with one plan and one rollout, and back."""

import json
import os

from delivering import Group
from journey import follow
from muster import Muster
from supervised import fixed_port, merged, script, start_supervisor
from test_journey_fleet import minisign
from world import check, descendants, equal, full_only, wait_for

ROLLOUT = "packages rollout otelcol 0.177.0 -l service.name=edge --batch 50 --soak 2s --telemetry-gate off"
WITH_EDGE = "packages rollout otelcol 0.177.0 -l service.name=edge --batch 50 --with edge"
WITHOUT = "OTELCOL_WITHOUT=otlphttp,batch"
OLD, NEW = ("old", 1), ("new", 2)


def test_journey_a_fleet_moves_to_a_build_that_rejects_its_configuration_and_back(world):
    follow(
        world, Group(world, Muster(world), "edge"),
        three_collectors_run_and_one_is_switched_off,
        the_plan_has_the_error_and_offers_the_renames,
        one_rollout_moves_the_build_and_the_configuration,
        the_agent_that_was_off_and_a_new_one_get_both,
        the_rollback_moves_both_back,
    )


def test_an_upgrade_stops_if_its_revision_harms_the_data(world):
    follow(world, Group(world, Muster(world), "edge"), the_first_stage_compares_both_pairs, the_corrected_revision_finishes_the_rollout)


def start(fleet, index):
    """Starts or restarts one agent, from the old build."""
    file = fleet.world.folder / f"edge-{index}.yaml"
    if not file.exists():
        fleet.ports.append(fixed_port())
        own = {"agent": {"env": fleet.variables(index)}, "storage": {"directory": str(file.with_suffix(""))}}
        file.write_text(json.dumps(merged(json.loads(fleet.file.read_text()), own)))
    fleet.running[index] = start_supervisor(fleet.world, file)


def builds(fleet, supervisor):
    found = set()
    for pid in descendants(supervisor.pid):
        try:
            if os.path.realpath(f"/proc/{pid}/exe") == str(fleet.collector.resolve()):
                with open(f"/proc/{pid}/environ") as environment:
                    found.add("new" if WITHOUT in environment.read().split("\0") else "old")
        except OSError:
            found.add("exiting")
    return found


def until_all_run(fleet, pair):
    """Judged by the processes, by the files that they run with, and by the server's view."""
    build, revision = pair

    def probe():
        for index, supervisor in fleet.running.items():
            equal(builds(fleet, supervisor), {build}, f"the build of agent {index}")
        connected = [it["config"] for it in fleet.agents() if it["state"] == "connected" and it["healthy"]]
        equal([(it["state"], it["revision"]) for it in connected], [("in sync", revision)] * len(fleet.running), "configurations")
        return True

    wait_for(f"the {build} build with revision {revision}", probe, 180, pause=0.5)
    for index in fleet.running:
        text = (fleet.world.folder / f"edge-{index}/muster/config/effective.yaml").read_text()
        equal("otlphttp/backend" in text, build == "old", f"the old name in the file of agent {index}")


def until_all_deliver(fleet):
    """The source sends to the first three agents in turn."""
    last = max(fleet.source.accepted.copy(), default=0)
    wait_for("new records from each", lambda: {it % 3 for it in fleet.backend.records.copy() if it > last} == {0, 1, 2}, 120, pause=0.5)


def start_on_the_old_build(fleet, count):
    folder = fleet.world.folder
    minisign(fleet, "-G", "-W", "-p", "key.pub", "-s", "key")
    script(folder / "otelcol", f'exec env {WITHOUT} OTELCOL_VERSION=0.177.0 {fleet.collector} "$@"')
    minisign(fleet, "-S", "-s", "key", "-m", "otelcol")
    fleet.cli(f"packages upload otelcol 0.177.0 otelcol --platform linux/{os.uname().machine}")
    fleet.config["exporters"] = {"otlphttp/backend": fleet.backend.exporter("steady")}
    fleet.config["service"]["pipelines"]["logs"]["exporters"] = ["otlphttp/backend"]
    agent = {"package": {"public_keys": [(folder / "key.pub").read_text().split()[-1]]}, "config_apply_timeout": "1s"}
    fleet.start(count, {"capabilities": {"accepts_packages": True}, "agent": agent}, records=1)
    fleet.running = dict(enumerate(fleet.supervisors))
    until_all_run(fleet, OLD)


def renamed(config):
    return json.loads(json.dumps(config).replace("otlphttp/", "otlp_http/"))


def three_collectors_run_and_one_is_switched_off(fleet):
    start_on_the_old_build(fleet, 3)
    fleet.running.pop(2).stop()
    until_all_run(fleet, OLD)


def the_plan_has_the_error_and_offers_the_renames(fleet):
    plan = " ".join(fleet.cli(f"{ROLLOUT} --dry-run").split())
    for part in ["! The build rejects edge revision 1 (3 agents)", "unknown type", "accepts it with the renames", "exporters/otlphttp -> otlp_http"]:
        check(part in plan, f"{part!r} is not in the plan: {plan}")
    equal(fleet.server.api("GET", "/api/v1/configs/edge")["revision"], 1, "the latest revision after a dry run")
    until_all_run(fleet, OLD)


def one_rollout_moves_the_build_and_the_configuration(fleet):
    fleet.cli(f"{ROLLOUT} --rename --yes --wait --timeout 5m")
    until_all_run(fleet, NEW)
    fleet.until("revision 2", lambda it: (it["state"], it["revision"]) == ("done", 2), 60)


def the_agent_that_was_off_and_a_new_one_get_both(fleet):
    start(fleet, 2)
    start(fleet, 3)
    until_all_run(fleet, NEW)
    until_all_deliver(fleet)


def the_rollback_moves_both_back(fleet):
    fleet.running.pop(3).stop()
    fleet.cli("rollouts rollback package/otelcol --yes")
    until_all_run(fleet, OLD)
    start(fleet, 3)
    until_all_run(fleet, OLD)
    until_all_deliver(fleet)
    fleet.until("revision 1", lambda it: (it["state"], it["revision"]) == ("done", 1), 60)
    wait_for("the end of the rollback", lambda: fleet.server.api("GET", "/api/v1/assignments")["total"] == 1, pause=0.5)


def the_first_stage_compares_both_pairs(fleet):
    """The new build cannot run the old revision, and no counter shows what this one does."""
    start_on_the_old_build(fleet, 2)
    empties = {"transform": {"log_statements": ['set(log.body, "")']}}
    fleet.save_revision(merged(renamed(fleet.config), {"processors": empties, "service": {"pipelines": {"logs": {"processors": ["transform"]}}}}))
    fleet.cli(f"{WITH_EDGE} --yes")
    fleet.assignment = fleet.server.api("GET", "/api/v1/assignments?config=package/otelcol")["items"][0]["id"]
    cause = fleet.ends("rolled back")["conditions"][0]["detail"]
    check("removes the field body" in cause and "(changed: processor transform)" in cause, cause)
    until_all_run(fleet, OLD)


@full_only
def the_corrected_revision_finishes_the_rollout(fleet):
    fleet.cli(f"{WITH_EDGE} --on-failure pause --yes")
    fleet.ends("paused")
    fleet.save_revision(merged(renamed(fleet.config), {"processors": {"batch": {}}, "service": {"pipelines": {"logs": {"processors": ["batch"]}}}}))
    plan = " ".join(fleet.cli(f"{WITH_EDGE} --dry-run").split())
    check("rejects edge revision 3" in plan and "--with NAME" in plan, plan)
    fleet.save_revision(renamed(fleet.config))
    fleet.cli(f"{WITH_EDGE} --yes --wait --timeout 6m")
    until_all_run(fleet, ("new", 4))
