"""A fleet of real Collectors under our supervisor, with default timers. Each change is judged by the records at the backend."""

import json
import os
import signal
import subprocess

from delivering import KEY, Group
from journey import follow
from muster import Muster
from sampled import with_processors
from supervised import merged, old_collector, script
from test_delivery import is_rolled_back, until_condition, wrong_key
from test_samples import has_tap
from world import check, descendants, equal, full_only, wait_for


def test_journey_a_fleet_of_collectors_is_changed_and_keeps_delivering(world):
    journey(Group(world, Muster(world), "edge"))


@full_only
def test_the_oldest_supported_collector_makes_the_same_journey(world):
    fleet = Group(world, Muster(world), "edge")
    fleet.collector = old_collector()
    journey(fleet)


def journey(fleet):
    follow(
        fleet.world, fleet,
        collectors_connect_and_deliver,
        a_wrong_key_is_rolled_back_after_one_agent,
        a_draft_is_previewed_on_live_data,
        a_new_key_is_rolled_out_in_stages,
        a_signed_package_is_installed,
        a_local_edit_shows_as_drift,
    )


def minisign(fleet, *flags):
    subprocess.run(["minisign", *flags], cwd=fleet.world.folder, check=True, capture_output=True, timeout=60)


def until_all_deliver(fleet):
    """The source sends to the two Collectors in turn."""
    last = max(fleet.source.accepted.copy(), default=0)
    wait_for("new records from both", lambda: {it % 2 for it in fleet.backend.records.copy() if it > last} == {0, 1}, 120, pause=0.5)


def collectors_connect_and_deliver(fleet):
    minisign(fleet, "-G", "-W", "-p", "key.pub", "-s", "key")
    keys = [(fleet.world.folder / "key.pub").read_text().split()[-1]]
    fleet.start(2, {"allow": {"samples": True}, "capabilities": {"accepts_packages": True}, "agent": {"package": {"public_keys": keys}}})
    until_condition(fleet, "Delivering", "true")
    equal([it["healthy"] for it in fleet.agents()], [True, True], "health")


def a_wrong_key_is_rolled_back_after_one_agent(fleet):
    is_rolled_back(fleet, wrong_key(fleet, "otlp_http"), "stopped delivering.*logs to otlp_http")
    equal(fleet.rollout()["conditions"][0]["next_step"], f"muster rollouts dismiss {fleet.assignment}", "the next step")
    wait_for("the old revision", lambda: all(it["config"]["state"] == "in sync" for it in fleet.agents()), 120, pause=0.5)
    until_all_deliver(fleet)


def a_draft_is_previewed_on_live_data(fleet):
    agent = fleet.agents()[0]["instance_uid"]
    check("record-" in fleet.cli(f"agents sample {agent} --records 4 --yes --accept-loss"), "the sample has no record")
    (fleet.world.folder / "draft.yaml").write_text(json.dumps(with_processors(fleet.config, {"filter": {"logs": {"log_record": ["true"]}}})))
    [exporter] = json.loads(fleet.cli(f"configs preview edge --agent {agent} -f draft.yaml -o json"))["exporters"]
    check(exporter["records"]["before"] > 0 and exporter["records"]["after"] == 0, f"the draft drops everything: {exporter}")
    storages = [it.parent for it in fleet.world.folder.glob("edge-*/muster")]
    wait_for("the end of the capture", lambda: [has_tap(it) for it in storages] == [False, False], 120, pause=0.5)
    until_all_deliver(fleet)


def a_new_key_is_rolled_out_in_stages(fleet):
    fleet.backend.keys.add("next-key")
    fleet.cli("configs secrets set API_KEY", stdin="next-key")
    fleet.roll_out(merged(fleet.config, {"exporters": {"otlp_http": {"headers": {"api-key": "${secret:API_KEY}"}}}}))
    equal(fleet.ends("done")["stage"]["number"], 2, "stages")
    fleet.backend.keys.remove(KEY)
    until_all_deliver(fleet)


def a_signed_package_is_installed(fleet):
    folder = fleet.world.folder
    script(folder / "otelcol", f'exec env PACKAGE=2 {fleet.collector} "$@"')
    minisign(fleet, "-S", "-s", "key", "-m", "otelcol")
    fleet.cli(f"packages upload otelcol 2 otelcol --platform linux/{os.uname().machine}")
    fleet.cli("packages rollout otelcol 2 -l service.name=edge --batch 100 --yes --wait")
    for supervisor in fleet.supervisors:
        with open(f"/proc/{collector_of(fleet, supervisor)}/environ") as environment:
            check("PACKAGE=2" in environment.read().split("\0"), "the old Collector still runs")
    until_all_deliver(fleet)


def collector_of(fleet, supervisor):
    [pid] = (it for it in descendants(supervisor.pid) if os.path.realpath(f"/proc/{it}/exe") == str(fleet.collector.resolve()))
    return pid


def a_local_edit_shows_as_drift(fleet):
    file = fleet.file.with_suffix("") / "muster/config/effective.yaml"
    file.write_text(file.read_text().replace("/steady", "/edited"))
    os.kill(collector_of(fleet, fleet.supervisors[-1]), signal.SIGHUP)
    wait_for("drift", lambda: sorted(it["config"]["state"] for it in fleet.agents()) == ["drifted", "in sync"], 120, pause=0.5)
