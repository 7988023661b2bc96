"""Who sends what, who has gone silent and what a rollout saved, with real Collectors and default timers."""

import concurrent.futures
import json
import re
import signal
import time

import edits
import sampled
from counted import NUMBERS, Counted, Target, export_request, post
from delivering import run_together
from journey import follow
from muster import Muster
from nodes import Nodes
from supervised import merged, old_collector, start_supervisor
from tape import Tape
from test_samples import TAP, detail
from world import check, equal, full_only, starts_first, wait_for

DAY = 86_400
DEBUG_RATE = 40
DROP_CRAWLER = edits.process("logs", "filter", {"log_conditions": ['resource.attributes["service.name"] == "crawler"']})
DROP_DEBUG = edits.process("logs", "filter", {"log_conditions": ["log.severity_number == SEVERITY_NUMBER_DEBUG"]})


def has_line(text, pattern):
    check(re.search(pattern, text, re.MULTILINE), f"no line matches {pattern!r} in:\n{text}")


def roll_out(group, edit):
    """With default flags. Returns the plan."""
    group.save_revision(edit(group.config))
    return group.cli(f"assignments set-revision {group.assignment} {group.revision} --yes")


class Incident:
    """Two Collectors on which things go wrong, and three whose sources end on purpose."""

    def __init__(self, world):
        self.server, self.target = Muster(world), Target(world)
        self.groups = [Counted(world, self.server, name) for name in ("edge", "retired", "trimmed", "filtered")]
        self.edge, self.retired, self.trimmed, self.filtered = self.groups

    def problems(self):
        """Notices count too: nothing else is worth a mention."""
        status = self.server.api("GET", "/api/v1/status")
        return [item for item in status["items"] + status.get("notices", []) if item["kind"] == "telemetry"]

    def until_problem(self, rule, name):
        def probe():
            problems = self.problems()
            found = [item for item in problems if item["condition"]["rule"] == rule and name in item["condition"]["message"]]
            check(found, str(problems))
            return found[0]

        return wait_for(f"{rule} for {name}", probe, self.deadline - time.monotonic(), pause=2)


def test_journey_usage_tells_who_went_silent_and_who_floods(world):
    follow(
        world, Incident(world),
        sources_send_steadily,
        some_end_on_purpose_and_others_fail,
        the_stopped_collector_is_reported_until_it_is_retired,
        the_dead_target_is_reported,
        the_flood_is_reported,
        the_silent_service_and_file_are_reported,
        nothing_else_is_reported,
    )


def sources_send_steadily(incident):
    edge = incident.edge
    scrape = {"job_name": "postgres", "scrape_interval": "5s", "static_configs": [{"targets": [incident.target.address]}]}
    scraping = {
        "receivers": {"prometheus": {"config": {"scrape_configs": [scrape]}}},
        "service": {"pipelines": {"metrics": {"receivers": ["otlp", "prometheus"]}}},
    }

    def start_edge():
        edge.open(2, edit=lambda config: merged(config, scraping))
        incident.checkout = edge.service("checkout", info=3)
        incident.failing = [edge.service("billing", info=2), edge.log_file("audit.log", 2)]
        edge.service("search", "traces", info=2)

    def start(group, service, file=None):
        group.open()
        group.service(service, info=5)
        group.service(f"{group.name}-web", info=2)
        if file:
            group.log_file(file, 2)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        starts = [pool.submit(start_edge), pool.submit(start, incident.retired, "legacy"),
                  pool.submit(start, incident.trimmed, "mail", "access.log"), pool.submit(start, incident.filtered, "crawler")]
    for started in starts:
        started.result()
    for group in incident.groups:
        group.until_whole_minutes(2)
    equal(incident.problems(), [], "problems while all is well")


def some_end_on_purpose_and_others_fail(incident):
    equal(incident.retired.supervisors[0].stop(60), 0, "the supervisor's exit code")
    plan = roll_out(incident.trimmed, edits.put("service.pipelines.logs.receivers", ["otlp"]))
    check("stops receiving from file_log" in plan, plan)

    incident.deadline = time.monotonic() + 600
    incident.target.stop()
    incident.checkout.rates = {"info": 3, "debug": DEBUG_RATE}
    for sender in incident.failing:
        sender.stop()

    incident.trimmed.until("applied", lambda rollout: rollout["progress"]["applied"] == 1)
    roll_out(incident.filtered, DROP_CRAWLER)
    pause = incident.filtered.ends("paused")["pause"]["text"]
    check("crawler" in pause, pause)
    incident.filtered.cli(f"assignments accept {incident.filtered.assignment} --yes")


def the_stopped_collector_is_reported_until_it_is_retired(incident):
    def gone():
        items = incident.server.api("GET", "/api/v1/status")["items"]
        return [(item["condition"]["reason"], item["condition"]["health"]) for item in items if item["condition"]["rule"] == "agents_gone"]

    equal(wait_for("the stopped Collector", gone, 60, pause=1), [("stopped", "warning")], "its condition")
    incident.retired.cli("agents forget -l team=retired --yes")
    wait_for("its retirement", lambda: not gone(), 60, pause=1)


def the_dead_target_is_reported(incident):
    condition = incident.until_problem("scrape_target_down", "postgres")["condition"]
    equal((condition["type"], condition["health"]), ("Scraped", "warning"), "the condition")
    check(incident.target.address in json.dumps(condition), f"the target's address in {condition}")


def the_flood_is_reported(incident):
    problem = incident.until_problem("source_flooding", "checkout")
    equal((problem["condition"]["type"], problem["condition"]["health"]), ("UsualVolume", "warning"), "the condition")
    check(problem["path"].startswith("/usage?") and "source=checkout" in problem["path"], problem["path"])
    has_line(incident.edge.cli("usage --since 1h"), r"^checkout +logs .* 1\d times since .*9\d% debug")


def the_silent_service_and_file_are_reported(incident):
    for name, cell in (("billing", "billing"), ("audit.log", "file audit.log")):
        condition = incident.until_problem("source_silent", name)["condition"]
        equal((condition["type"], condition["health"]), ("Sending", "warning"), f"the condition of {name}")
        has_line(incident.edge.cli("usage --since 1h"), rf"^{cell} +logs .* silent for \d+ ?m")
    status = incident.edge.cli("status", 7)
    check(all(name in status for name in ("billing", "audit.log", "checkout", "postgres")), status)


def nothing_else_is_reported(incident):
    # It was the last source to end, so by then all of them have been judged.
    change = wait_for("the crawler's silence", lambda: incident.filtered.row("crawler")["change"], 240, pause=2)
    equal((change["kind"], change["needs_attention"], change["rollout"]), ("silent", False, "filtered revision 2"), "the crawler")
    problems = incident.problems()
    rules = sorted(item["condition"]["rule"] for item in problems)
    equal(rules, ["scrape_target_down", "source_flooding", "source_silent", "source_silent"], f"the rules of {problems}")


def test_journey_usage_tells_who_sends_the_most_and_what_a_filter_saved(world):
    follow(
        world, Counted(world, Muster(world), "edge"),
        the_largest_source_comes_first,
        a_rollout_drops_the_debug_logs,
        the_rollout_shows_what_it_saved,
        a_collector_and_the_server_restart,
        Counted.counts_match_the_backend,
    )


def the_largest_source_comes_first(fleet):
    fleet.open(2)
    fleet.checkout = fleet.service("checkout", info=4, debug=DEBUG_RATE)
    fleet.service("checkout", "traces", info=3)
    fleet.service("billing", info=4, error=1)
    fleet.service("search", "metrics", info=3)
    fleet.log_file("audit.log", 3)
    fleet.until_whole_minutes(1)

    usage = json.loads(fleet.cli("usage --since 1h -o json"))
    kinds = {(row["name"], row["signal"]): row["kind"] for row in usage["rows"]}
    equal(kinds, {(it.name, it.signal): "file" if it.name == "audit.log" else "service" for it in fleet.senders}, "the sources")
    equal((usage["rows"][0]["name"], usage["rows"][0]["signal"]), ("checkout", "logs"), "the largest source")
    has_line(fleet.cli("usage -l team=edge --since 1h"), r"^SOURCE +SIGNAL +PER DAY +SHARE +RECORDS +CHANGE\ncheckout +logs +~[\d.]+ [MG]B\?? +[5-9]\d%")
    for by, first in (("service", "checkout"), ("severity", "debug"), ("exporter", "otlp_http")):
        has_line(fleet.cli(f"usage --since 1h --by {by}"), rf"^{by.upper()} .*\n{first} +logs ")
    equal({row["kind"] for row in fleet.usage(by="host")["rows"]}, {"host"}, "the rows by host")
    equal(fleet.usage(selector="team=elsewhere")["rows"], [], "the rows of other agents")


def a_rollout_drops_the_debug_logs(fleet):
    # Savings leave out a minute that ends just before the rollout.
    fleet.until_delivered(fleet.checkout, 20 * DEBUG_RATE)
    roll_out(fleet, DROP_DEBUG)
    fleet.ends("done")


def the_rollout_shows_what_it_saved(fleet):
    def probe():
        rollout = fleet.server.api("GET", f"/api/v1/assignments/{fleet.assignment}/usage")["rollout"]
        return rollout and rollout["savings"]

    savings = wait_for("the savings", probe, 360, pause=2)
    equal([(it["name"], it["signal"]) for it in savings["sources"]], [("checkout", "logs")], f"the sources of {savings}")
    # A minute's count can be off by one report.
    check(0.7 < savings["records_per_day"] / (DEBUG_RATE * DAY) < 1.3, f"about {DEBUG_RATE * DAY} records a day in {savings}")
    has_line(fleet.cli("usage --since 1h"), r"^edge revision 2 .* saved ~[\d.]+ [MG]B a day \(\d+%\): checkout logs$")


def a_collector_and_the_server_restart(fleet):
    def starts():
        return sum(log.read_text().count("Everything is ready") for log in fleet.world.folder.glob("edge-?/muster/agent.log"))

    before = starts()
    fleet.cli(f"agents restart {fleet.agents()[0]['instance_uid']} --yes")
    wait_for("the restart", lambda: starts() > before, 120, pause=0.5)
    equal(fleet.server.child.stop(60), 0, "the server's exit code")
    # Half a minute of traffic, so that reports fall due while the server is away.
    fleet.until_delivered(fleet.checkout, 30 * 4)
    fleet.server.start()


def counting_is_invisible(group):
    group.open()
    group.until_delivered(group.service("shop", info=10), 20)
    group.counts_match_the_backend()
    agent = detail(group)
    graph = group.server.api("GET", f"/api/v1/agents/{agent['instance_uid']}/pipelines")
    check("file_storage" in json.dumps(agent["effective_config"]), f"the effective configuration in {agent}")
    check(TAP not in json.dumps([agent, graph]), f"{TAP} shows in {agent} or {graph}")
    equal((agent["config"]["state"], agent["health"]["healthy"], sampled.starts(group)), ("in sync", True, 1), "the state, health and starts")


def bytes_follow_the_records_on_both_sides_of_the_processors(group):
    added = 5000
    processors = {"resource": {"attributes": [{"key": "notes", "value": "n" * added, "action": "upsert"}]}}
    changes = {"processors": processors, "service": {"pipelines": {"logs": {"processors": ["resource"]}}}}
    group.open(edit=lambda config: merged(config, changes))
    sent = set()
    for requests, length in ((26, 100), (520, 3000)):
        for _ in range(requests):
            records = {next(NUMBERS): "info" for _ in range(5)}
            request = export_request("logs", "shop", records)
            for record in request["resourceLogs"][0]["scopeLogs"][0]["logRecords"]:
                record["body"]["stringValue"] += "x" * length
            equal(post(group.ports[0], "logs", request), 200, "the Collector's answer")
            sent.update(records)
    wait_for("every record", lambda: group.backend.records >= sent)

    def counted_bytes(by):
        amount = group.usage(by=by)["total"]
        return amount["records"] == len(sent) and amount["bytes_per_day"] / amount["records_per_day"] * len(sent)

    exported = sum(group.backend.sizes)
    for by, expected in (("source", exported), ("receiver", exported - added * len(group.backend.sizes))):
        counted = wait_for(f"all records by {by}", lambda by=by: counted_bytes(by), 120, pause=1)
        check(abs(counted / expected - 1) < 0.15, f"{counted:.0f} bytes by {by}, and {expected} were sent")


def is_counted_by_receiver(group):
    senders = [group.service("confidential", info=10), group.log_file("confidential.log", 10)]

    def rows():
        return {(row["kind"], row["name"]) for row in group.usage()["rows"] if row["amount"]["records"]}

    wait_for("counts by receiver", lambda: len(rows()) >= len(senders), 180, pause=1)
    equal(rows(), {("receiver", "otlp"), ("receiver", "file_log")}, "the rows")


def names_stay_on_a_machine_that_forbids_them(group):
    # The recording is made on the wire, because the server could also hide a name that it has received.
    tape = Tape((group.server.opamp.hostname, group.server.opamp.port))
    group.world.later(tape.close)
    group.open(1, {"allow": {"comparison": False}, "server": {"endpoint": group.server.url("ws", tape.port)}})
    is_counted_by_receiver(group)
    sent = b"".join(part for message in tape.sent() for part in message.values() if isinstance(part, bytes))
    check(b"otelcol_receiver_accepted" in sent, "the recording is readable")
    check(b"confidential" not in sent, "a source's name left the machine")


def a_metric_without_a_type_is_still_accepted(group):
    group.open(edit=edits.put("service.pipelines.metrics.processors", []))
    request = export_request("metrics", "shop", {10**9: "info"})
    request["resourceMetrics"][0]["scopeMetrics"][0]["metrics"].append({"name": "empty"})
    equal(post(group.ports[0], "metrics", request), 200, "the Collector's answer")
    wait_for("the point beside it", lambda: 10**9 in group.backend.records)


def a_paused_supervisor_does_not_hold_up_the_pipeline(group):
    # Logs have no `batch`, so a delay or an error of the connector would reach their sender.
    changes = {"processors": {"batch": {"send_batch_size": 1}}, "service": {"pipelines": {"logs": {"processors": []}}}}
    group.open(edit=lambda config: merged(config, changes))
    points = range(10**9, 10**9 + 300)
    load, supervisor = sampled.Load(group.world, group.ports[0], 200), group.supervisors[0]
    wait_for("records", lambda: load.sent)
    supervisor.signal(signal.SIGSTOP)
    try:
        sent = load.sent
        # Each is one export of counts. If those fail, the errors fill the Collector's output pipe, and it blocks.
        for number in points:
            equal(post(group.ports[0], "metrics", export_request("metrics", "shop", {number: "info"})), 200, "the Collector's answer")
        wait_for("every point", lambda: group.backend.records >= set(points), 120, pause=0.5)
        wait_for("half a minute of traffic", lambda: len(group.backend.records) >= sent + 30 * 200, 120, pause=0.5)
    finally:
        supervisor.signal(signal.SIGCONT)
    load.stop()
    equal(load.refused, 0, "refused requests")
    # A request that waited for the supervisor would take the whole pause.
    check(load.longest_wait < 15, f"a request took {load.longest_wait:.1f} s")
    wait_for("every record", lambda: group.backend.records >= set(range(load.sent)))


def a_supervisor_restart_loses_no_counts(group):
    group.open()
    shop = group.service("shop", info=10)
    group.until_delivered(shop, 150)
    equal(group.supervisors[0].stop(60), 0, "the supervisor's exit code")
    group.supervisors[0] = start_supervisor(group.world, group.file)
    group.until_delivered(shop, 50)
    group.counts_match_the_backend()


@starts_first
def test_usage_counting_is_private_and_never_disturbs_a_pipeline(world):
    run_together(
        world, counting_is_invisible, names_stay_on_a_machine_that_forbids_them, a_metric_without_a_type_is_still_accepted,
        a_paused_supervisor_does_not_hold_up_the_pipeline, a_supervisor_restart_loses_no_counts,
        bytes_follow_the_records_on_both_sides_of_the_processors, kind=Counted,
    )


class Upstream(Counted, Nodes):
    def start_supervisors(self, count, settings):
        self.connect_upstream(count)


@full_only
def test_usage_under_the_upstream_supervisor_is_by_receiver(world):
    group = Upstream(world, Muster(world), "edge")
    group.open()
    is_counted_by_receiver(group)


@full_only
def test_usage_a_supervisor_that_restarts_without_the_server_loses_no_counts(world):
    group = Counted(world, Muster(world), "edge")
    group.open()
    shop = group.service("shop", info=10)
    group.server.child.kill()
    group.until_delivered(shop, 300)
    equal(group.supervisors[0].stop(60), 0, "the supervisor's exit code")
    group.supervisors[0] = start_supervisor(world, group.file)
    group.until_delivered(shop, 50)
    group.server.start()
    group.counts_match_the_backend()


@full_only
def test_usage_a_build_without_batching_or_failover_counts_and_says_what_it_lacks(world):
    group = Counted(world, Muster(world), "edge")
    wrapper = world.folder / "small-collector"
    wrapper.write_text(f'#!/bin/sh\nexec env OTELCOL_WITHOUT=batch,queue_batch,failover {group.collector} "$@"\n')
    wrapper.chmod(0o755)
    group.collector = wrapper

    def unbatched(config):
        pipelines = {name: pipeline | {"processors": []} for name, pipeline in config["service"]["pipelines"].items()}
        return config | {"processors": {}, "service": config["service"] | {"pipelines": pipelines}}

    group.open(edit=unbatched)
    group.service("shop", "metrics", info=10)
    group.until_delivered(group.service("shop", info=10), 20)
    expected = {("service", "logs"), ("receiver", "metrics")}
    wait_for("both signals", lambda: {(row["kind"], row["signal"]) for row in group.usage()["rows"]} == expected, 120, pause=1)
    has_line(group.cli("usage"), "^Sizes are measured only by samples and comparisons on .* failover")


@full_only
def test_usage_is_counted_by_the_oldest_supported_collector(world):
    group = Counted(world, Muster(world), "edge")
    group.collector = old_collector()
    group.open(edit=edits.rename("file_log", "filelog"))
    senders = [group.service("shop", kind, info=10) for kind in ("logs", "traces", "metrics")] + [group.log_file("audit.log", 10)]
    for sender in senders:
        group.until_delivered(sender, 20)
    group.counts_match_the_backend()
