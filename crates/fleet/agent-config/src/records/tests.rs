//! Tests of the OTLP encodings.

use serde_json::{Value, json};

use super::*;

fn documents() -> [Value; 3] {
    let values = [
        json!({ "stringValue": "" }),
        json!({ "boolValue": false }),
        json!({ "intValue": "-9007199254740993" }),
        json!({ "doubleValue": "-Infinity" }),
        json!({ "bytesValue": "AP8=" }),
        json!({ "arrayValue": { "values": [{}, { "kvlistValue": { "values": [{ "key": "k" }] } }] } }),
    ];
    let attributes = values.map(|value| json!({ "key": "a", "value": value }));
    let log = json!({ "timeUnixNano": "18446744073709551615", "traceId": "0102", "attributes": attributes });
    let metrics = json!([
        { "name": "s", "sum": { "dataPoints": [{ "asInt": "0" }, { "asDouble": 0.5 }], "isMonotonic": true } },
        { "name": "h", "histogram": { "dataPoints": [{ "bucketCounts": ["1", "0"], "explicitBounds": [2.5] }] } },
    ]);
    [
        json!({ "resourceLogs": [{ "scopeLogs": [{ "logRecords": [log, { "severityNumber": 17 }] }] }] }),
        json!({ "resourceMetrics": [{ "resource": {}, "scopeMetrics": [{ "metrics": metrics }] }] }),
        json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": [{ "name": "x", "status": { "code": 2 } }] }] }] }),
    ]
}

fn sample() -> Telemetry {
    Telemetry::from_json(&documents().map(|document| document.to_string()).join("\n")).unwrap()
}

#[test]
fn json_and_protobuf_keep_every_value() {
    let (sample, mut copy) = (sample(), Telemetry::default());
    for signal in Signal::ALL {
        copy.append(Telemetry::from_export(signal, &sample.to_export(signal)).unwrap());
    }
    let printed: Vec<Value> =
        copy.to_json().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!((copy.count(), printed), (6, documents().to_vec()));
}

#[test]
fn other_spellings_are_read_and_errors_name_their_place() {
    let logs = |record: &str| {
        Telemetry::from_json(&format!(
            r#"{{"resource_logs": [{{"scopeLogs": [{{"logRecords": [{record}]}}]}}]}}"#
        ))
    };
    assert_eq!(
        logs(r#"{"severity_number": "SEVERITY_NUMBER_WARN2", "timeUnixNano": 7, "body": null, "new": 1}"#),
        logs(r#"{"severityNumber": 14, "timeUnixNano": "7"}"#)
    );
    assert_eq!(
        logs(r#"{"traceId": "xy"}"#).unwrap_err(),
        "document 1: resourceLogs: scopeLogs: logRecords: traceId: expected hexadecimal digits"
    );
    assert!(Telemetry::from_json("{\"a\": 1}").unwrap().non_empty().is_err());
}

#[test]
fn truncating_meets_both_limits_and_leaves_no_empty_resource() {
    let mut cut = sample();
    assert!(!cut.truncate(6, usize::MAX) && cut == sample());
    assert!(cut.truncate(3, usize::MAX));
    assert_eq!(
        (cut.count(), cut.resource_metrics[0].scope_metrics[0].metrics.len(), cut.resource_spans.len()),
        (3, 1, 0)
    );
    for bytes in 0..sample().size() {
        let mut cut = sample();
        assert!(cut.truncate(6, bytes) && cut.size() <= bytes, "{bytes}");
    }
}

#[test]
fn a_latin_1_byte_does_not_lose_the_export() {
    let json = r#"{"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": {"stringValue": "caf~"}}]}]}]}"#;
    let export = Telemetry::from_json(json).unwrap().to_export(Signal::Logs);
    let export: Vec<u8> = export.into_iter().map(|byte| if byte == b'~' { 0xe9 } else { byte }).collect();
    assert!(Telemetry::from_export(Signal::Logs, &export).unwrap().to_json().contains("caf\u{fffd}"));
}
