"""The processors that the console writes from a record, on a real Collector. The console's tests keep record_edits.yaml current."""

import json
import subprocess

from muster import binary
from world import BIN, ROOT, check, equal

ADDRESS = "ann@example.com"


def value(it):
    if isinstance(it, dict):
        return {"kvlistValue": {"values": pairs(it)}}
    if isinstance(it, list):
        return {"arrayValue": {"values": [value(item) for item in it]}}
    return {"doubleValue" if isinstance(it, float) else "stringValue": it}


def pairs(values):
    return [{"key": key, "value": value(it)} for key, it in values.items()]


def exported(world, logs, spans=()):
    resource = {"attributes": pairs({"owner": ADDRESS})}
    (world.folder / "in.json").write_text(json.dumps({"resourceLogs": [{"resource": resource, "scopeLogs": [{"logRecords": logs}]}],
                                                      "resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": spans}]}] if spans else []}))
    (world.folder / "test.yaml").write_text("{input: in.json, expect: {debug: {output: out.json}}}")
    command = [binary(), "configs", "test", "test.yaml", "--update", "-f", ROOT / "interop/tests/record_edits.yaml", "--collector", BIN / "collector"]
    done = subprocess.run(command, cwd=world.folder, capture_output=True, text=True, timeout=120)
    check(done.returncode == 0 and "failed" not in done.stdout, done.stdout + done.stderr)
    return (world.folder / "out.json").read_text()


def test_record_edits_redact_addresses_in_nested_values_and_span_events(world):
    nested = {"user": {"email": ADDRESS}, "to": [ADDRESS, {"cc": [[ADDRESS]]}]}
    logs = [{"body": value(it)} for it in (json.dumps(nested), nested, [ADDRESS])] + [{"attributes": pairs(nested)}]
    spans = [{"name": ADDRESS, "attributes": pairs(nested), "status": {"message": ADDRESS}}, {"events": [{"name": ADDRESS, "attributes": pairs(nested)}]}]
    output = exported(world, logs, spans)
    check(ADDRESS not in output, output)
    equal(output.count("[redacted]"), 24, "masks")


def test_record_edits_drop_only_the_same_status_and_match_a_whole_double(world):
    logs = [{"body": value(f"GET /api/orders {status}")} for status in (200, 500)]
    logs += [{"body": value(f"ratio {ratio}"), "attributes": pairs({"ratio": ratio})} for ratio in (2.0, 2.5)]
    kept = json.loads(exported(world, logs))["resourceLogs"][0]["scopeLogs"][0]["logRecords"]
    equal([it["body"]["stringValue"] for it in kept], ["GET /api/orders 500", "ratio 2.5"], "the records that stay")


def test_record_edits_keep_a_share_of_only_the_matching_spans(world):
    spans = [{"name": name, "traceId": f"{number:032x}"} for number in range(1, 201) for name in ("sampled", "other")]
    output = exported(world, [{"body": value("a line")}], spans)
    equal(output.count('"other"'), 200, "the spans that do not match")
    check(8 <= output.count('"sampled"') <= 35, output)
