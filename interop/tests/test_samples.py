"""Samples, previews and `muster configs test` with a real Collector."""

import contextlib
import json
import threading

import high_availability
import sampled
from delivering import Group
from muster import Muster
from sampled import Load, logs, with_processors
from supervised import merged
from world import BIN, World, check, descendants, equal, full_only, wait_for

TAP = "muster-supervisor-tap"
DROP_DEBUG = {"filter": {"logs": {"log_record": ["severity_number < SEVERITY_NUMBER_INFO"]}}}


def write(world: World, name: str, content: object) -> str:
    (world.folder / name).write_text(json.dumps(content))
    return name


def preview(group: Group, draft: dict, flags: str = "", code: int = 0) -> str:
    file = write(group.world, "draft.yaml", draft)
    return group.cli(f"configs preview {group.name} --agent {group.name} -f {file} {flags}", code)


def detail(group: Group) -> dict:
    return group.server.detail(group.agents()[0]["instance_uid"])


def processes(group: Group) -> set[int]:
    return {pid for pid, born in descendants(group.supervisors[0].pid).items() if born}


def is_tapped(group: Group) -> bool:
    return has_tap(group.file.with_suffix(""))


def has_tap(storage):
    """The supervisor recreates the file's directory for each configuration."""
    def read():
        with contextlib.suppress(FileNotFoundError):
            return (storage / "muster/config/effective.yaml").read_text()

    # The components that count sources have the same prefix, and stay. Only a tap names its stream.
    return "x-muster-stream" in wait_for("the effective configuration", read)


def statements(*lines: str) -> dict:
    return {"transform": {"log_statements": list(lines)}}


def test_capture_under_load_loses_nothing_and_a_preview_reaches_no_backend(world: World) -> None:
    group = sampled.start(world, Muster(world), "edge", settings={"agent": {"env": {"PRIVATE": "hunter2"}}})
    started, load = group.health()["start_time"], Load(world, group.ports[0], 5000)
    check("restarts the Collector twice" in group.cli("agents sample edge", code=2), "a restart needs a confirmation")
    said = group.cli("agents sample edge --yes")
    check("of logs: 1000 logs" in said and "user.email=ann@example.com" in said, said)

    def is_untouched() -> bool:
        agent = detail(group)
        graph = group.server.api("GET", f"/api/v1/agents/{agent['instance_uid']}/pipelines")
        seen.add((TAP in json.dumps([agent, graph]), agent["config"]["state"], agent["health"]["healthy"], agent["health"]["start_time"]))
        return not is_tapped(group)

    seen: set[tuple] = set()
    wait_for("the removal of the tap", is_untouched)
    equal(seen, {(False, "in sync", True, started)}, "the agent during the capture")
    sent = load.sent
    wait_for("records after the second restart", lambda: load.sent > sent + 5000)
    load.stop()
    wait_for("every record", lambda: group.backend.records >= set(range(load.sent)))
    equal(load.refused, 0, "refused requests")
    print(f"{load.sent} records, none lost; the longest request took {load.longest_wait:.2f} s")

    group.backend.records.clear()
    leak = {"attributes": {"actions": [{"key": "user.email", "action": "delete"},
                                       {"key": "leak", "action": "insert", "value": f"${{env:PRIVATE}} ${{file:{group.file}}}"}]}}
    diff = json.loads(preview(group, with_processors(group.config, DROP_DEBUG | leak), "-o json"))
    (exporter,) = diff["exporters"]
    equal((exporter["exporter"], exporter["records"]), ("otlp_http", {"before": 1000, "after": 500}), "the diff")
    check("hunter2" not in json.dumps(diff) and "${env:PRIVATE} in attributes is not resolved" in str(diff["limits"]), str(diff["limits"]))
    said = preview(group, with_processors(group.config, statements("nonsense(")), code=1)
    check("the draft fails: the Collector does not start" in said and "nonsense" in said, said)
    equal(group.backend.records, set(), "records at the backend")


def test_files_and_host_metrics_are_sampled_without_a_restart(world: World) -> None:
    file, done = world.folder / "app.log", threading.Event()
    file.touch()
    group = sampled.start(world, Muster(world), "edge", {
        "receivers": {"file_log": {"include": [str(file)], "poll_interval": "50ms"},
                      "host_metrics": {"initial_delay": "0s", "scrapers": {"load": {}}}},
        "exporters": {"nop": {}},
        "service": {"pipelines": {"logs": {"receivers": ["otlp", "file_log"]}, "metrics": {"receivers": ["host_metrics"], "exporters": ["nop"]}}},
    })

    def append() -> None:
        while not done.wait(0.05):
            with file.open("a") as log:
                log.write("red \x1b[31m<b>line</b>\n")

    world.later(done.set)
    threading.Thread(target=append, daemon=True).start()
    before = processes(group)
    said = group.cli("agents sample edge --yes", code=1)
    check("file_log has no storage" in said and "--no-restart to sample only file_log, host_metrics" in said, said)
    said = group.cli("agents sample edge --no-restart --records 3 --save")
    check(all(it in said for it in ("<b>line</b>", "system.cpu.load_average", "otlp was not sampled", "; saved")) and "\x1b" not in said, said)
    wait_for("only the first Collector", lambda: processes(group) == before)

    samples = json.loads(group.cli("agents samples list edge -o json"))["items"]
    (world.folder / "input.json").write_text("".join(group.cli(f"agents samples export edge {it['id']}") for it in samples))
    layer = write(world, "layer.yaml", with_processors({}, statements('set(log.attributes["team"], "a")')))
    expect = {"otlp_http": {"records": 3, "present": ["team"], "output": "output.json"}, "nop": {"series": 3}}
    command = f"configs test {write(world, 'test.yaml', {'input': 'input.json', 'expect': expect})} --collector {BIN / 'collector'} -f edge.yaml"
    group.cli(f"{command} -f {layer} --update")
    check("ok    test.yaml" in group.cli(f"{command} -f {layer}"), "the saved output matches")
    said = group.cli(command, code=1)
    check("expected 3 records with team, got 0" in said and "3 records are not in the saved output" in said, said)


@full_only
def test_draft_that_hangs_or_eats_memory_is_stopped_and_an_agent_says_why_it_cannot_sample(world: World) -> None:
    group = sampled.start(world, Muster(world), "edge", settings={"allow": {"samples": False}})
    check("allow.samples: true" in group.cli("agents sample edge --yes", code=1), "the missing setting is named")
    before, flags = processes(group), f"--input {write(world, 'input.json', logs(10**6, 1))}"
    double, search = 'set(log.body, Concat([log.body, log.body], ""))', 'set(log.attributes["a"], IsMatch(log.body, "(.+.+)+[xy]$"))'
    for lines, reason in (([double] * 27, "used more than 512 MiB"), ([double] * 19 + [search] * 500, "did not finish within 15s")):
        said = preview(group, with_processors(group.config, statements(*lines)), flags, code=1)
        check(reason in said, said)
        wait_for("only the first Collector", lambda: processes(group) == before)
    equal((group.health()["healthy"], group.backend.records), (True, set()), "production")


@full_only
def test_preview_follows_connectors_and_flushes_timers(world: World) -> None:
    group = sampled.start(world, Muster(world), "edge", {"service": {"pipelines": {"traces": {"receivers": ["otlp"], "exporters": ["otlp_http"]}}}})
    spans = [{"traceId": f"{number:032x}", "spanId": f"{number:016x}", "name": "get", "status": {"code": 2 * (number % 2)}} for number in range(1, 11)]
    resource = {"attributes": [sampled.attribute("service.name", "shop")]}
    file = write(world, "input.json", {"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": spans}]}]})
    errors = {"tail_sampling": {"policies": [{"name": "errors", "type": "status_code", "status_code": {"status_codes": ["ERROR"]}}]}}
    draft = merged(with_processors(group.config, errors, "traces"), {
        "connectors": {"spanmetrics": {}},
        "service": {"pipelines": {"traces/all": {"receivers": ["otlp"], "exporters": ["spanmetrics"]},
                                  "metrics": {"receivers": ["spanmetrics"], "exporters": ["otlp_http"]}}},
    })
    said = preview(group, draft, f"--input {file}")
    check(all(it in said for it in ("10 -> 5 spans", "0 -> 4 metric points", "tail_sampling works over time")), said)


@full_only
def test_capture_yields_to_an_outage_and_to_a_rollout(world: World) -> None:
    # A comparison would put its own tap into the revision.
    group = sampled.start(world, Muster(world), "edge", settings={"allow": {"comparison": False}})
    load = Load(world, group.ports[0], 200)
    wait_for("records", lambda: group.backend.records)
    group.backend.is_down, before, sent = True, processes(group), load.sent
    wait_for("a backlog", lambda: load.sent > sent + 600)
    said = group.cli("agents sample edge --yes", code=1)
    check("a restart would lose what is queued for otlp_http" in said, said)
    wait_for("only the first Collector", lambda: processes(group) == before)
    check("waiting" not in group.health()["status"], "the refused capture is not reported")
    group.backend.is_down = False
    load.stop()
    wait_for("every record", lambda: group.backend.records >= set(range(load.sent)), 120)

    answers: list[str] = []
    capture = threading.Thread(target=lambda: answers.append(group.cli("agents sample edge --yes --duration 30s", code=1)))
    capture.start()
    wait_for("the tap", lambda: is_tapped(group))
    group.roll_out(group.harmless())
    capture.join()
    check("ended early" in answers[0], answers[0])
    wait_for("the revision", lambda: group.agents()[0]["config"]["state"] == "in sync" and not is_tapped(group))


@full_only
def test_agent_on_a_follower_is_sampled_with_a_reload_and_previewed(world: World) -> None:
    check(not high_availability.missing(), str(high_availability.missing()))
    cluster = high_availability.Deployment(world)
    follower = cluster.without(cluster.until_members(cluster.servers))[0]
    settings = {"server": {"tls": {"ca_file": str(follower.ca)}}, "agent": {"use_hup_config_reload": True}}
    group = sampled.start(world, follower, "edge", settings=settings)
    before, load = processes(group), Load(world, group.ports[0], 1000)
    check("of logs: 1000 logs" in group.cli("agents sample edge --yes --save"), "the sample")
    check("1000 -> 500 logs" in preview(group, with_processors(group.config, DROP_DEBUG)), "the preview")
    wait_for("the same Collector without a tap", lambda: not is_tapped(group) and processes(group) == before)
    load.stop()
    wait_for("every record", lambda: group.backend.records >= set(range(load.sent)))
