"""With real Collectors and default timers: a revision that stops delivery is rolled back, and an outage loses nothing."""

import json
import os
import re
import socket
import subprocess
from collections.abc import Callable

from delivering import Group, run_together
from supervised import fixed_port, merged, script, start_supervisor
from world import BIN, FULL, World, check, equal, full_only, starts_first, stays, wait_for

WAITING = "waiting for queues: otlp_http"


def wrong_key(group: Group, exporter: str) -> dict:
    return merged(group.config, {"exporters": {exporter: {"headers": {"api-key": "wrong-key"}}}})


def is_rolled_back(group: Group, config: dict, cause: str) -> None:
    group.roll_out(config)
    rollout = group.ends("rolled back")
    check(re.search(cause, rollout["pause"]["text"]), f"{cause} in {rollout}")
    equal(rollout["gates"]["agents"], 1, "agents that got the revision")


def wrong_key_under_a_30_s_scrape_beside_steady_metrics(group: Group) -> None:
    group.add_metrics("steady", "1s")
    group.add_metrics("scraped", "30s")
    group.start()
    is_rolled_back(group, wrong_key(group, "otlp_http/scraped"), "stopped delivering.*metrics to otlp_http/scraped")


def wrong_key_under_a_60_s_scrape(group: Group) -> None:
    group.add_metrics("scraped", "60s")
    group.start()
    is_rolled_back(group, wrong_key(group, "otlp_http/scraped"), "stopped delivering.*metrics to otlp_http/scraped")


def lost_pipeline(group: Group) -> None:
    group.add_metrics("steady", "1s")
    group.start(records=260)
    # The plan cannot know that nobody sends to the new port.
    elsewhere = {"receivers": {"otlp": {"protocols": {"http": {"endpoint": f"127.0.0.1:{fixed_port()}"}}}}}
    # The counters and the supervisor's comparison both show the loss, and either can come first.
    is_rolled_back(group, merged(group.config, elsewhere), "stopped delivering.*logs|logs of receiver otlp fell from .* to 0")


def revision_that_blocks_an_unchanged_exporter(group: Group) -> None:
    group.start()
    poison = {"attributes": [{"key": "poison", "value": 1, "action": "upsert"}]}
    is_rolled_back(group, merged(group.harmless(), {"processors": {"resource": poison}}), "stopped delivering.*logs to otlp_http")
    wait_for("the old revision", lambda: all(it["config"]["state"] == "in sync" for it in group.agents()), pause=0.5)


@full_only
@starts_first
def test_delivery_a_wrong_key_or_a_lost_pipeline_is_rolled_back(world: World) -> None:
    scrapes = [wrong_key_under_a_30_s_scrape_beside_steady_metrics, wrong_key_under_a_60_s_scrape]
    run_together(world, *scrapes, lost_pipeline, revision_that_blocks_an_unchanged_exporter)


def survives_the_outage(group: Group, seconds: int) -> None:
    stays("the rollout is in progress", lambda: group.rollout()["state"] == "rolling", seconds, pause=1)
    group.backend.is_down = False
    group.ends("done")
    group.lost_nothing()


def outage_before_the_rollout(group: Group) -> None:
    group.start()
    group.backend.is_down = True
    until_condition(group, "Delivering", "false")
    group.roll_out(group.harmless())
    survives_the_outage(group, 10)


def outage_that_the_server_has_not_seen_yet(group: Group) -> None:
    group.start()
    group.backend.is_down = True
    group.roll_out(group.harmless())
    survives_the_outage(group, 30)


def outage_during_the_canary(group: Group) -> None:
    group.start()
    group.roll_out(group.harmless())
    group.until("the canary runs it", lambda it: it["progress"]["applied"] == 1)
    group.backend.is_down = True
    survives_the_outage(group, 70)


def outage_in_the_last_stage(group: Group) -> None:
    group.start()
    group.roll_out(group.harmless())
    group.until("both agents run it", lambda it: it["progress"]["applied"] == 2)
    group.backend.is_down = True
    stays("the rollout is not stopped", lambda: group.rollout()["state"] in ("rolling", "done"), 40, pause=1)
    survives_the_outage(group, 0)


@full_only
@starts_first
def test_delivery_a_good_rollout_survives_an_outage_and_loses_no_accepted_record(world: World) -> None:
    early = [outage_before_the_rollout, outage_that_the_server_has_not_seen_yet]
    run_together(world, *early, outage_during_the_canary, outage_in_the_last_stage)


def is_deferred(group: Group, change: Callable[[], object]) -> str:
    """Makes a change just as an outage begins. Returns the Collector's start time."""
    started = group.health()["start_time"]
    group.backend.is_down = True
    change()
    wait_for("the deferral", lambda: group.health()["status"] == WAITING, pause=0.5)
    equal((group.health()["healthy"], group.health()["start_time"]), (True, started), "the Collector")
    return started


def until_restarted(group: Group, started: str) -> None:
    wait_for("the restart", lambda: group.health()["start_time"] != started, 120, pause=0.5)


def restarts_after_the_outage(group: Group, started: str) -> None:
    group.backend.is_down = False
    until_restarted(group, started)
    group.lost_nothing()


def restart(group: Group) -> None:
    group.cli(f"agents restart -l service.name={group.name} --yes --no-wait")


def restart_command_waits(group: Group) -> None:
    group.start(1, records=10)
    restarts_after_the_outage(group, is_deferred(group, lambda: restart(group)))


def repeated_restart_command_does_not_wait(group: Group) -> None:
    group.start(1, records=10)
    started = is_deferred(group, lambda: restart(group))
    restart(group)
    until_restarted(group, started)


def package_waits(group: Group) -> None:
    def minisign(*flags: str) -> None:
        subprocess.run(["minisign", *flags], cwd=group.world.folder, check=True, capture_output=True, timeout=60)

    script(group.world.folder / "upgrade", f'exec {BIN / "collector"} "$@"')
    minisign("-G", "-W", "-p", "key.pub", "-s", "key")
    minisign("-S", "-s", "key", "-m", "upgrade")
    group.cli(f"packages upload collector 2 upgrade --platform linux/{os.uname().machine}")
    keys = [(group.world.folder / "key.pub").read_text().split()[-1]]
    group.start(1, {"capabilities": {"accepts_packages": True}, "agent": {"package": {"public_keys": keys}}}, records=10)
    started = is_deferred(group, lambda: group.cli(f"packages rollout collector -l service.name={group.name} --yes"))
    wait_for("the reason", lambda: WAITING in group.cli("assignments agents package/collector"), pause=1)
    restarts_after_the_outage(group, started)

    wait_for("the upgrade", lambda: "in sync" in group.cli("assignments agents package/collector"), 120, pause=1)
    upgraded = group.health()["start_time"]
    check("return to the executable" in group.cli("rollback package/collector --dry-run"), "the plan of a first rollback")
    check("was rolled back" in group.cli("assignments rollback package/collector --yes --wait"), "the rollback")
    until_restarted(group, upgraded)


def until_held(group: Group) -> dict:
    def hold() -> dict | None:
        reason = group.agents()[0]["config"]["reason"]
        equal(reason, "held: a restart loses the data queued for otlp_http/held", "the agent's reason")
        holds = group.server.api("GET", "/api/v1/holds")["items"]
        return next((it for it in holds if "otlp_http/held" in it["effects"][0]), None)

    return wait_for("the hold", hold, pause=0.5)


def released_hold_does_not_wait(group: Group) -> None:
    # Its own exporter ID gives it a hold that no other group shares.
    group.config["exporters"] = {"otlp_http/held": group.config["exporters"]["otlp_http"]}
    group.config["service"]["pipelines"]["logs"]["exporters"] = ["otlp_http/held"]
    group.start(1, records=10)
    group.backend.is_down = True
    group.roll_out(group.harmless(), "--soak 0s --telemetry-gate off")
    group.cli(f"holds release {until_held(group)['id']} --yes")
    group.ends("done")


def undone_change_is_never_applied(group: Group) -> None:
    group.start(1, records=10)
    started = is_deferred(group, lambda: group.roll_out(group.harmless()))
    group.cli(f"assignments rollback {group.assignment} --yes")
    wait_for("the end of the wait", lambda: group.health()["status"] != WAITING, pause=0.5)
    wait_for("the old revision", lambda: group.agents()[0]["config"]["state"] == "in sync", pause=0.5)
    group.backend.is_down = False
    group.lost_nothing()
    equal(group.health()["start_time"], started, "the Collector's start")


def change_undone_before_the_next_export_is_never_applied(group: Group) -> None:
    group.start(1, {"agent": {"own_metrics_interval": "1h"}}, records=1)
    started = group.health()["start_time"]
    group.roll_out(group.harmless())
    wait_for("the offer", lambda: group.agents()[0]["config"]["state"] == "applying", pause=0.2)
    group.cli(f"assignments rollback {group.assignment} --yes")
    wait_for("the old revision", lambda: group.agents()[0]["config"]["state"] == "in sync", 120, pause=0.5)
    equal(group.health()["start_time"], started, "the Collector's start")


def rollback_waits(group: Group) -> None:
    group.start(1, records=10)
    group.roll_out(group.harmless(), "--soak 1h")
    group.until("the agent runs it", lambda it: it["progress"]["applied"] == 1)
    restarts_after_the_outage(group, is_deferred(group, lambda: group.cli(f"assignments rollback {group.assignment} --yes")))


def repair_does_not_wait(group: Group) -> None:
    group.start(1)
    with socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        endpoint = f"http://127.0.0.1:{dead.getsockname()[1]}"
        group.roll_out(merged(group.config, {"exporters": {"otlp_http": {"endpoint": endpoint}}}), "--soak 1h")
        group.until("the agent runs it", lambda it: it["progress"]["applied"] == 1)
        started, delivered = group.health()["start_time"], len(group.backend.records)
        until_condition(group, "Delivering", "false")
        group.cli(f"assignments rollback {group.assignment} --yes")
        until_restarted(group, started)
    wait_for("records", lambda: len(group.backend.records) > delivered)


@full_only
@starts_first
def test_delivery_every_restart_waits_for_a_blocked_queue_and_can_be_told_not_to(world: World) -> None:
    scenarios = [package_waits, undone_change_is_never_applied, repeated_restart_command_does_not_wait, released_hold_does_not_wait]
    if FULL:
        scenarios += [restart_command_waits, rollback_waits, change_undone_before_the_next_export_is_never_applied, repair_does_not_wait]
    run_together(world, *scenarios)


def until_condition(group: Group, kind: str, status: str) -> dict:
    """Waits until the list and the page show the condition for every agent."""

    def probe() -> dict:
        views = [view for agent in group.agents() for view in (agent, group.server.detail(agent["instance_uid"]))]
        found = [it for view in views for it in view["conditions"] if (it["type"], it["status"]) == (kind, status)]
        check(len(found) == len(views), str([view["conditions"] for view in views]))
        return found[0]

    return wait_for(f"{kind} to be {status}", probe, 180, pause=1)


def until_status_lists(group: Group, kind: str) -> None:
    def probe() -> bool:
        # The summary on standard error follows the JSON.
        items = json.JSONDecoder().raw_decode(group.cli("status -o json", 7))[0]["items"]
        return any((it["condition"]["type"], it["condition"]["status"]) == (kind, "false") for it in items)

    wait_for(f"{kind} in muster status", probe, pause=1)


def blocked_backend(group: Group) -> None:
    group.start(1, records=30)
    until_condition(group, "Delivering", "true")
    group.backend.is_down = True
    condition = until_condition(group, "Delivering", "false")
    check("otlp_http" in f"{condition['message']} {condition['detail']}", f"the exporter in {condition}")
    until_status_lists(group, "Delivering")
    for command in (f"agents list -l service.name={group.name}", f"agents show {group.name}"):
        said = group.cli(command)
        check("not delivering" in said.lower(), said)
    group.backend.is_down = False
    until_condition(group, "Delivering", "true")


def first_configuration_cannot_start(group: Group) -> None:
    def is_unhealthy() -> None:
        wait_for("the cause", lambda: "address already in use" in group.health()["last_error"], pause=0.5)
        equal(group.health()["healthy"], False, "the reported health")

    group.connect(1)
    with socket.create_server(("127.0.0.1", group.ports[0])):
        group.assign()
        is_unhealthy()
        until_condition(group, "Configured", "false")
        until_status_lists(group, "Configured")
        before = group.health()["status_time"]
        group.supervisors[0].stop()
        start_supervisor(group.world, group.file)
        wait_for("the next supervisor's report", lambda: group.health()["status_time"] != before, pause=0.5)
        is_unhealthy()
    group.roll_out(group.harmless(), "--soak 0s")
    wait_for("a healthy Collector", lambda: group.health()["healthy"], pause=0.5)


@starts_first
def test_delivery_an_agent_that_delivers_or_collects_nothing_is_not_green(world: World) -> None:
    run_together(world, blocked_backend, first_configuration_cannot_start)
