"""With real Collectors, default flags and no sample: harmful edits stop, harmless ones pass, and each fault shows its cause."""

import contextlib
import http.client
import itertools
import json
import os
import pathlib
import re
import subprocess
import threading

import edits
import sampled
from delivering import run_together
from muster import binary
from nodes import MetricNodes, Nodes, Shop, measure
from supervised import merged, old_collector
from test_delivery import WAITING, until_condition, wrong_key
from test_samples import is_tapped
from world import BIN, FULL, check, equal, full_only, starts_first, stays, wait_for

# An export response whose partial success rejects one record.
PARTIAL_SUCCESS = b"\x0a\x0b\x08\x01\x12\x07too old"
# Root reads any file, unless it gives that up.
UNPRIVILEGED = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] if os.getuid() == 0 else []


def stops(nodes, edit, *words, history=10):
    # The installer writes this.
    nodes.connect(2, {"allow": {"samples": False}})
    nodes.open(history)
    result = nodes.attempt(edits.HARMFUL[edit])
    check(result.is_stopped and result.is_caught_by_first_stage and all(word in result.rollout["pause"]["text"] for word in words), str(result))
    check("Not compared yet" in result.plan, result.plan)
    return result


def inverted_filter_stops_and_is_rolled_back(nodes):
    result = stops(nodes, "inverted-filter", "drops 100 % of error logs", "all logs with the severity warn", "(changed: processor filter)")
    check("record-" not in json.dumps(result.rollout), "a record left the machine")
    equal(sum(it.read_text().count("Everything is ready") for it in nodes.world.folder.glob(f"{nodes.name}-?/muster/agent.log")), 3, "starts")
    equal([it["config"]["state"] for it in nodes.agents()], ["in sync"] * 2, "the states, with a tap")
    check(f"muster rollouts rollback {nodes.assignment}" in nodes.cli(f"assignments show {nodes.assignment}"), "the way back")
    nodes.cli(f"assignments rollback {nodes.assignment} --yes --wait")


def operator_that_drops_errors_stops_and_is_accepted(nodes):
    stops(nodes, "operator-drops-errors", "drops 100 % of error logs")
    nodes.cli(f"assignments set {nodes.assignment} --soak 20s --yes")
    check("Expected: drops 100 % of error logs" in nodes.cli(f"assignments accept {nodes.assignment} --yes --wait"), "the accepted finding")
    equal(nodes.rollout()["settled_revision"], 2, "the settled revision")


def overwritten_service_name_stops(nodes):
    stops(nodes, "service-name-overwritten", "service.name of spans of service web from web to node")


def low_request_size_limit_stops(nodes):
    """One in four requests of one service is large. That is too little of all spans to show in their rate."""
    nodes.connect(1)
    nodes.open(3)

    def send():
        for number in itertools.count():
            if nodes.done.wait(0.5):
                return
            span = {"traceId": f"{number + 1:032x}", "spanId": "1" * 16, "name": "POST /invoices",
                    "attributes": [sampled.attribute("document", "x" * (20_000 if number % 4 == 0 else 10))]}
            resource = {"resource": {"attributes": [sampled.attribute("service.name", "billing")]}, "scopeSpans": [{"spans": [span]}]}
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", nodes.ports[0], timeout=10)) as link:
                with contextlib.suppress(OSError, http.client.HTTPException):
                    link.request("POST", "/v1/traces", json.dumps({"resourceSpans": [resource]}), {"content-type": "application/json"})
                    link.getresponse().read()

    threading.Thread(target=send, daemon=True).start()
    result = nodes.attempt(edits.put("receivers.otlp.protocols.http.max_request_body_size", 16_384))
    found = {finding["id"]: finding["detail"] for finding in result.rollout["stage"].get("findings", [])}
    detail = found.get("lost/traces/receiver otlp", "")
    check(result.is_stopped and "max_request_body_size" in detail and detail.endswith("(changed: receiver otlp)"), f"{found}: {result}")


def mistyped_path_stops(nodes):
    stops(nodes, "mistyped-path", "drops all logs of file worker.log")


def dropped_service_stops_where_it_runs(nodes):
    nodes.connect(2)
    nodes.open(5)
    wide = edits.process("traces", "filter", {"trace_conditions": ['resource.attributes["service.name"] != "web"']})
    first = nodes.attempt(wide, "--soak 30s --later-soak 15s").rollout
    nodes.cli(f"assignments accept {nodes.assignment} --yes")
    second = nodes.ends("paused")
    equal(sorted(it["pause"]["text"] for it in (first, second)),
          [f"drops all spans of service {name} for otlp_http (changed: processor filter)" for name in ("payments", "worker")], "the stops")


def joined_stack_traces_pass_and_scaled_metrics_do_not(nodes):
    nodes.connect(1)
    nodes.open(3, edits.put("receivers.file_log", {"include": ["${env:DIR}/errors.txt"]}))
    join = edits.put("receivers.file_log.multiline", {"line_start_pattern": "^Exception"})
    scale = edits.process("metrics", "transform", {"metric_statements": ['scale_metric(1000.0) where metric.name == "system.memory.usage"']})
    result = nodes.attempt(lambda config: scale(join(config)), "--soak 30s")
    found = {it["id"]: it["accepted"] for it in result.rollout["stage"]["findings"]}
    equal(found, {"dropped/logs/joined lines": True, "overwritten/metrics/field value of metric system.memory.usage": False}, str(result))


def added_attribute_passes(nodes):
    nodes.connect(2)
    nodes.open(10)
    result = nodes.attempt(edits.HARMLESS["environment-added"])
    check(not result.is_stopped and not result.effects and "live records" in str(result), str(result))
    check("adds the resource attribute deployment.environment.name" in str(result), str(result))


def retired_source_passes_once_confirmed(nodes):
    nodes.connect(2)
    nodes.open(40)
    result = nodes.attempt(edits.put("service.pipelines.logs.receivers", ["otlp"]), "--soak 20s")
    check(not result.is_stopped and "stops receiving from file_log" in result.effects[0], str(result))


def busy_collector_sheds_its_tap(group):
    group.connect(1, sampled.SETTINGS)
    group.assign()
    group.until("done", lambda it: it["state"] == "done")
    load = sampled.Load(group.world, group.ports[0], 1000)
    wait_for("traffic", lambda: len(group.backend.records) >= 3000, 120, pause=0.5)
    group.roll_out(group.harmless(), "--soak 10s")
    group.ends("done")
    wait_for("one more start", lambda: sampled.starts(group) == 3, 180, pause=1)
    check(not is_tapped(group), "the tap is still there")
    load.stop()
    wait_for("every record", lambda: len(group.backend.records) >= load.sent, 120, pause=1)


def local_policy_forbids_the_comparison(nodes):
    nodes.connect(1, {"allow": {"comparison": False}})
    nodes.open(5)
    result = nodes.attempt(edits.HARMFUL["service-name-overwritten"], "--soak 10s")
    check(not result.is_stopped and "Not compared: the content, because `allow.comparison`" in str(result), str(result))


@starts_first
def test_findings_stop_a_harmful_edit_at_the_first_stage_without_a_sample(world):
    harmful = [inverted_filter_stops_and_is_rolled_back, operator_that_drops_errors_stops_and_is_accepted, overwritten_service_name_stops,
               low_request_size_limit_stops]
    harmless = [busy_collector_sheds_its_tap]
    if FULL:
        harmful += [mistyped_path_stops, dropped_service_stops_where_it_runs, joined_stack_traces_pass_and_scaled_metrics_do_not]
        harmless += [added_attribute_passes, retired_source_passes_once_confirmed]
    run_together(world, *harmful, *harmless, local_policy_forbids_the_comparison, kind=Nodes)


def sample_limit_stops_on_the_later_host(nodes):
    nodes.connect(2)
    nodes.open_metrics(60)
    result = nodes.attempt(edits.HARMFUL["sample-limit"], nodes.canary_flag())
    check(result.is_stopped and result.rollout["stage"]["number"] == 2, str(result))
    found = [finding["id"] for finding in result.rollout["stage"]["findings"]]
    check(f"dropped/metrics/target {nodes.targets[1].address} of job broker" in found, f"{found}: {result}")


def deleted_route_stops_after_a_wait_for_the_export(nodes):
    nodes.connect(2)
    nodes.open_metrics(60)
    # A stage names what it waits for once its soak is over, so this soak ends well before the next export.
    plan = nodes.begin(edits.HARMFUL["route-deleted"], f"{nodes.canary_flag()} --soak 10s")
    source = r"metric points of service (web|worker) on \w"
    nodes.until("a wait for the source", lambda it: re.search(source, str(it["stage"].get("waiting_for"))), 180)
    wait_for("the source in the CLI", lambda: re.search(f"waiting for {source}", nodes.cli(f"rollouts show {nodes.assignment}")), pause=1)
    result = nodes.finish(plan)
    check(result.is_stopped and result.rollout["stage"]["number"] == 1 and "http.route" in result.rollout["pause"]["text"], str(result))


def added_metric_attribute_passes_without_a_gap(nodes):
    nodes.connect(2)
    nodes.open_metrics(60)
    result = nodes.attempt(edits.HARMLESS["collector-mode-added"])
    check(not result.is_stopped and not result.effects and "adds the resource attribute otelcol.service.mode" in str(result), str(result))
    shown = f"{result}\n" + nodes.cli(f"rollouts show {nodes.assignment}")
    check("Not compared" not in shown and "Not seen" not in shown, shown)


def declared_sampling_passes_without_a_stop(nodes):
    nodes.connect(2)
    nodes.open(10)
    result = nodes.attempt(edits.process("traces", "probabilistic_sampler", {"sampling_percentage": 50}), "--accept dropped/traces/some")
    found = {finding["id"]: finding["accepted"] for finding in result.rollout["stage"].get("findings", [])}
    check(not result.is_stopped and found.get("dropped/traces/some") and all(found.values()), f"{found}: {result}")


@starts_first
def test_findings_a_stage_waits_until_it_has_seen_the_data(world):
    scenarios = [deleted_route_stops_after_a_wait_for_the_export, declared_sampling_passes_without_a_stop]
    if FULL:
        scenarios += [sample_limit_stops_on_the_later_host, added_metric_attribute_passes_without_a_gap]
    run_together(world, *scenarios, kind=MetricNodes)


def shows_the_cause(group, place, cause):
    wait_for("the cause", lambda: cause in (until_condition(group, "Delivering", "false")["detail"] or ""), pause=1)
    [pipeline] = group.server.api("GET", f"/api/v1/agents/{group.agents()[0]['instance_uid']}/pipelines")["pipelines"]
    health = pipeline[place][0]["health"]
    check(not health["healthy"] and cause in health["error"], str(pipeline))


def backend_answers_401(group):
    group.start(1, sampled.SETTINGS, records=4)
    group.backend.keys.clear()
    shows_the_cause(group, "exporters", "401")


def backend_discards_everything(group):
    group.start(1, sampled.SETTINGS, records=4)
    group.backend.answer = PARTIAL_SUCCESS
    shows_the_cause(group, "exporters", "partial success: too old")


def only_log_file_becomes_unreadable(group):
    group.config = merged(group.config, {"receivers": {"file_log": {"include": ["${env:DIR}/app.log"], "start_at": "beginning"}},
                                         "service": {"pipelines": {"logs": {"receivers": ["file_log"]}}}})
    group.wrapper = UNPRIVILEGED
    group.connect(1, sampled.SETTINGS)
    log = pathlib.Path(group.variables(0)["DIR"]) / "app.log"
    log.write_text("record-1;\n")
    group.assign()
    until_condition(group, "Delivering", "true")
    log.chmod(0)
    shows_the_cause(group, "receivers", "app.log: permission denied")
    log.chmod(0o644)
    wait_for("the end of the fault", lambda: all(it["status"] == "true" for it in group.agents()[0]["conditions"]), pause=1)
    group.save_revision(group.harmless())
    check("set its `storage`" in group.cli(f"assignments set-revision {group.assignment} 2 --dry-run"), "the loss in a restart")


def upstream_supervisor_without_metrics_is_unknown(nodes):
    nodes.connect_upstream(1)
    nodes.config = merged(wrong_key(nodes, "otlp_http"), {"service": {"telemetry": {"metrics": {"level": "none"}}}})
    nodes.assign()
    define, assign = until_condition(nodes, "Delivering", "unknown")["next_step"].replace("muster ", "").split(" && ")
    wait_for("the status", lambda: "own metrics are not collected" in nodes.cli("status", 8), pause=1)
    nodes.cli(define)
    nodes.cli(assign.replace("--all", f"-l service.name={nodes.name} --yes"))
    wait_for("the request for metrics", lambda: all(it["reason"] != "no_metrics" for it in nodes.agents()[0]["conditions"]), pause=1)


def renamed_persistent_queue_waits_for_an_outage_to_end(group):
    group.config = merged(group.config, {"extensions": edits.base({})["extensions"], "service": {"extensions": ["file_storage"]},
                                         "exporters": {"otlp_http": {"sending_queue": {"storage": "file_storage"}}}})
    group.start(1, records=10)
    group.backend.is_down = True
    group.roll_out(edits.rename("otlp_http", "otlp_http/vendor")(group.config), "--soak 0s")
    wait_for("the wait", lambda: group.health()["status"] == WAITING or "queued" in (group.agents()[0]["config"]["reason"] or ""), pause=0.5)
    group.backend.is_down = False
    group.ends("done")
    group.lost_nothing()


@full_only
@starts_first
def test_findings_a_fault_shows_its_cause_on_the_condition_and_the_graph(world):
    faults = [backend_answers_401, backend_discards_everything, only_log_file_becomes_unreadable]
    run_together(world, *faults, renamed_persistent_queue_waits_for_an_outage_to_end, kind=Nodes)


def test_findings_a_collector_without_own_metrics_is_unknown(world):
    run_together(world, upstream_supervisor_without_metrics_is_unknown, kind=Nodes)


def preview_names_the_cause(nodes):
    nodes.connect(1, sampled.SETTINGS)
    nodes.open(1)
    folder, span = nodes.world.folder, {"traceId": "1" * 32, "spanId": "1" * 16, "name": "GET /"}
    service = {"attributes": [sampled.attribute("service.name", "shop")]}
    (folder / "input.json").write_text(json.dumps(sampled.logs(0, 72) | {"resourceSpans": [{"resource": service, "scopeSpans": [{"spans": [span]}]}]}))

    def preview(edit, code=0):
        (folder / "draft.yaml").write_text(json.dumps(edit(nodes.config)))
        return nodes.cli(f"configs preview {nodes.name} --agent {nodes.name} -f draft.yaml --input input.json", code)

    said = preview(edits.process("logs", "transform", {"error_mode": "ignore", "log_statements": ["set(log.body, ParseJSON(log.body))"]}))
    check("transform failed 72 times" in said and "invalid character" in said, said)
    said = preview(edits.process("traces", "probabilistic_sampler", {"sampling_percentage": "${env:SHARE}"}), 1)
    check("${env:SHARE} in probabilistic_sampler is not resolved" in said, said)
    said = preview(edits.HARMLESS["longer-batch"])
    check("metric points" in said and "! " not in said, said)

    (folder / "test.yaml").write_text("{input: input.json, expect: {otlp_http: {records: {min: 1}}}}")
    command = [binary(), "configs", "test", "test.yaml", "-f", "draft.yaml", "--collector", BIN / "collector"]
    for key in ("hedaers", "sending_queue.qeue_size"):
        (folder / "draft.yaml").write_text(json.dumps(edits.put(f"exporters.otlp_http.{key}", "${secret:KEY}")(nodes.config)))
        done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120)
        check(done.returncode == 1 and key.split(".")[-1] in done.stderr, str(done))


@full_only
def test_findings_a_preview_or_a_test_that_fails_names_the_cause(world):
    run_together(world, preview_names_the_cause, kind=Nodes)


def long_flush_timeout_is_no_outage(group):
    group.collector = BIN / "collector-old"
    group.config["exporters"]["otlp_http"]["sending_queue"] = {"batch": {"flush_timeout": "60s", "min_size": 100000, "sizer": "items"}}
    group.start(1, records=0)
    stays("no alarm", lambda: all(it["status"] != "false" for it in group.agents()[0]["conditions"]), 130, pause=1)
    until_condition(group, "Delivering", "true")


def content_is_compared(group):
    group.collector = BIN / "collector-old"
    group.start()
    group.roll_out(sampled.with_processors(group.config, {"transform": {"log_statements": ['set(log.body, "same")']}}))
    check("overwrites the field body" in group.ends("rolled back")["pause"]["text"], str(group.rollout()))


@full_only
def test_findings_on_the_oldest_supported_collector(world):
    old_collector()
    run_together(world, long_flush_timeout_is_no_outage, content_is_compared)


def stops_for(nodes, edit, cause, flags=""):
    result = nodes.attempt(edit, flags)
    check(result.is_stopped and re.search(cause, result.rollout["pause"]["text"]), str(result))
    return result


def backend_discards_the_new_spans(nodes):
    nodes.connect(2)
    nodes.backend.answer = PARTIAL_SUCCESS
    nodes.backend.answered = b"region"
    nodes.open(10)
    edit = edits.process("traces", "resource", {"attributes": [{"key": key, "value": "x", "action": "upsert"} for key in ("team", "region")]})
    stops_for(nodes, edit, "partial success: too old")


def new_log_file_is_unreadable(nodes):
    nodes.wrapper = UNPRIVILEGED
    nodes.connect(2)
    nodes.open(10)
    log = nodes.world.folder / "secure.log"
    log.write_text("login\n")
    log.chmod(0)
    added = {"receivers": {"file_log/auth": {"include": [str(log)], "storage": "file_storage"}},
             "service": {"pipelines": {"logs": {"receivers": ["otlp", "file_log", "file_log/auth"]}}}}
    stops_for(nodes, lambda config: merged(config, added), "permission denied")


def cuts_off_a_sender(nodes, stage):
    """Only the last machine has a sender that uses another address."""
    endpoint = "receivers.otlp.protocols.http.endpoint"
    nodes.connect(stage)
    nodes.open(0, edits.put(endpoint, "0.0.0.0:${env:PORT}"))
    remote = Shop(nodes.ports[-1], nodes.world.folder, "billing", "127.0.0.2")
    threading.Thread(target=remote.run, args=(nodes.done,), daemon=True).start()
    wait_for("half a minute of traffic", lambda: len(nodes.backend.records) >= 800, 180, pause=1)
    # The receiver's counters and the supervisor's comparison both show the loss, and either can come first.
    cause = "from otlp fell|of service billing fell"
    result = stops_for(nodes, edits.put(endpoint, "localhost:${env:PORT}"), cause, nodes.canary_flag())
    check("otlp stops listening on 0.0.0.0" in result.plan and result.rollout["stage"]["number"] == stage, str(result))


def young_collector_loses_a_sender(nodes):
    cuts_off_a_sender(nodes, stage=1)


def later_stage_loses_a_sender(nodes):
    cuts_off_a_sender(nodes, stage=2)


def logs_are_dated_1970(nodes):
    nodes.connect(1)
    nodes.open(5)
    number = {"type": "regex_parser", "regex": r"record-(?P<seq>\d+)", "timestamp": {"parse_from": "attributes.seq", "layout_type": "epoch", "layout": "s"}}
    stops_for(nodes, edits.put("receivers.file_log.operators", [edits.PARSER, number]), "far from when they were read")


def small_trace_buffer_passes(nodes):
    nodes.connect(1)
    nodes.open(5)
    sampler = {"decision_wait": "5s", "num_traces": 200, "policies": [{"name": "all", "type": "always_sample"}]}
    result = nodes.attempt(edits.process("traces", "tail_sampling", sampler))
    check(not result.is_stopped, str(result))


def tail_sampling_with_its_default_wait_passes(nodes):
    nodes.connect(1)
    nodes.open(5)
    result = nodes.attempt(edits.process("traces", "tail_sampling", {"policies": [{"name": "all", "type": "always_sample"}]}))
    check(not result.is_stopped, str(result))


def multiline_pattern_misses_a_file(nodes):
    nodes.connect(1)
    nodes.open(5, edits.put("receivers.file_log", {"include": ["${env:DIR}/errors.txt", "${env:DIR}/web.log"]}))
    stops_for(nodes, edits.put("receivers.file_log.multiline", {"line_start_pattern": "^Exception"}), "separate logs of file web.log")


@full_only
def test_findings_of_multiline_patterns_and_default_waits(world):
    run_together(world, tail_sampling_with_its_default_wait_passes, multiline_pattern_misses_a_file, kind=Nodes)


@full_only
def test_findings_of_losses_outside_the_processors(world):
    losses = [backend_discards_the_new_spans, new_log_file_is_unreadable, young_collector_loses_a_sender, later_stage_loses_a_sender]
    run_together(world, *losses, logs_are_dated_1970, small_trace_buffer_passes, kind=Nodes)


@full_only
def test_findings_of_sixty_everyday_edits(world):
    results = measure(world, edits.HARMFUL | edits.HARMLESS)
    missed = [name for name in edits.HARMFUL if not results[name].is_caught]
    stopped = [name for name in edits.HARMLESS if results[name].is_stopped]
    check(len(missed) <= 1 and len(stopped) <= 1, f"missed {missed}, stopped {stopped}")
    findings = [(name, it["detail"]) for name, result in results.items() for it in result.rollout["stage"].get("findings", [])]
    equal([it for it in findings if "(changed: " not in it[1]], [], "the findings that name no component")
