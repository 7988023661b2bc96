//! The configuration that counts, and what is read from its counts.

use fleet_model::usage::meter::Saved;
use fleet_model::usage::report::Report;
use serde_json::{Value as Json, json};

use super::*;
use crate::comparison::without_tap;
use crate::yaml::parse;

type Attributes<'a> = &'a [(&'a str, &'a str)];

const CONFIG: &str = "
receivers:
  otlp: {}
  prometheus: {}
  file_log/app: {include: [/var/log/*.log]}
  file_log/pods: {operators: [{type: container}]}
connectors: {spanmetrics: {}}
service:
  pipelines:
    logs: {receivers: [otlp], exporters: [otlp/a, otlp/b]}
    logs/app: {receivers: [file_log/app], exporters: [otlp/a]}
    logs/pods: {receivers: [file_log/pods], exporters: [otlp/a]}
    logs/print: {receivers: [otlp], exporters: [debug]}
    traces: {receivers: [otlp], exporters: [spanmetrics]}
    metrics: {receivers: [prometheus], processors: [batch], exporters: [otlp/a]}
    metrics/spans: {receivers: [spanmetrics], exporters: [otlp/a]}
";

fn counting(text: &str, has_severities: bool) -> Option<Arc<Node>> {
    let (url, authorization) = ("http://127.0.0.1:1/m".to_owned(), "Bearer ${env:T}".to_owned());
    with_counts(
        &parse(text.as_bytes()).unwrap()?,
        &Destination { url, authorization, exporter_type: "otlp_http", has_severities },
    )
}

fn added<'r>(root: &'r Node, pipeline: &str) -> Option<&'r str> {
    root.at(&["service", "pipelines", pipeline, "exporters"])?
        .items()
        .last()?
        .text()
        .filter(|id| id.contains(TAP))
}

fn definitions<'r>(root: &'r Node, pipeline: &str, section: &str) -> &'r [Entry] {
    root.at(&["connectors", added(root, pipeline).unwrap(), section]).unwrap().entries()
}

#[test]
fn each_pipeline_with_a_backend_counts_no_more_than_it_needs_and_the_additions_come_off_again() {
    let root = counting(CONFIG, false).unwrap();
    assert_eq!([added(&root, "logs/print"), added(&root, "traces")], [None, None]);
    let names = |pipeline, section| {
        Vec::from_iter(definitions(&root, pipeline, section).iter().map(|it| it.key.as_str()))
    };
    assert_eq!(names("logs", "logs"), [ALL, DEBUG.0]);
    assert_eq!(names("logs/app", "logs"), [ALL]);
    assert_eq!(names("metrics", "datapoints"), [ALL, FAILED_SCRAPES.0]);
    let is_by_attribute =
        |pipeline| definitions(&root, pipeline, "logs")[0].value.get("attributes").is_some();
    assert_eq!(["logs", "logs/app", "logs/pods"].map(is_by_attribute), [false, true, false]);
    assert!(
        added(&root, "metrics/spans").unwrap().starts_with("forward/"),
        "no batch keeps its errors from the sender"
    );
    assert!(without_tap(root).is_equivalent(&parse(CONFIG.as_bytes()).unwrap().unwrap()));

    let printing = "service: {pipelines: {logs: {receivers: [otlp], exporters: [debug]}}}";
    assert!(added(&counting(printing, false).unwrap(), "logs").is_some());
    assert!(counting(&printing.replace("debug", "nop"), false).is_none());
    assert!(counting(&printing.replace("[debug]", "'${env:EXPORTERS}'"), false).is_none());
}

fn attributes(pairs: &[(&str, &str)]) -> Json {
    pairs.iter().map(|(key, value)| json!({ "key": key, "value": { "stringValue": value } })).collect()
}

/// What a meter reports after it got these metrics of one pipeline's connector twice, a while apart.
fn report(
    root: &Node,
    (pipeline, section): (&str, &str),
    resource: Attributes<'_>,
    counts: &[(&str, Attributes<'_>, u64)],
) -> Report {
    let description =
        definitions(root, pipeline, section)[0].value.at(&["description"]).unwrap().text().unwrap();
    let metric = |(name, labels, count): &(&str, &[(&str, &str)], u64)| {
        let points = json!([{ "attributes": attributes(labels), "asInt": count.to_string() }]);
        json!({ "name": name, "description": description, "sum": { "dataPoints": points } })
    };
    let scopes = json!([{ "metrics": Vec::from_iter(counts.iter().map(metric)) }]);
    let export = json!({ "resourceMetrics": [{ "resource": { "attributes": attributes(resource) }, "scopeMetrics": scopes }] });
    let export = Telemetry::from_json(&export.to_string()).unwrap().to_export(Signal::Metrics);
    let mut meter = Meter::new(Saved::new(0), WallTime(0));
    meter.tick(WallTime(0), true);
    for at in [0, 20_000] {
        meter.tick(WallTime(at), true);
        assert!(record(&mut meter, &export, WallTime(at)));
    }
    meter.poll(WallTime(20_000)).remove(0)
}

fn lines(report: &Report) -> Vec<String> {
    report.counts.iter().map(|count| format!("{} {:?}", count.source, count.records)).collect()
}

#[test]
fn counts_are_named_like_the_sources_of_comparisons_and_nothing_else_of_a_resource_is_kept() {
    let root = counting(CONFIG, false).unwrap();
    let resource = [
        ("service.name", "cart"),
        ("k8s.namespace.name", "shop"),
        ("k8s.pod.name", "cart-1"),
        ("user", "ann"),
    ];
    let counted = report(&root, ("logs", "logs"), &resource, &[(ALL, &[], 10), (DEBUG.0, &[], 3)]);
    assert_eq!(lines(&counted), ["service cart in shop [0, 6, 0, 0, 0, 14]"]);
    for (attribute, expected) in [
        (("log.file.name", "app-2027-01-04.log"), "file app-*.log"),
        (("log.file.path", "/var/log/pods/shop_cart-1_0123/web/0.log"), "container web in shop"),
        (("log.file.name", ""), "receiver file_log/app"),
        (("log.file.name", "ann@example.com.log"), "file ?"),
    ] {
        let counted = report(&root, ("logs/app", "logs"), &[], &[(ALL, &[attribute], 1)]);
        assert_eq!(lines(&counted)[0], format!("{expected} [2, 0, 0, 0, 0, 0]"));
    }
    let all = [
        (ALL, &[][..], 20),
        ("debug", &[], 1),
        ("none", &[], 2),
        ("warn or more", &[], 7),
        ("error", &[], 3),
    ];
    let counted = report(&counting(CONFIG, true).unwrap(), ("logs", "logs"), &resource, &all);
    assert_eq!(counted.counts[0].records, [4, 2, 20, 8, 6, 0]);
}

#[test]
fn a_target_is_down_while_its_scrapes_fail() {
    let root = counting(CONFIG, false).unwrap();
    let resource = [("service.name", "node"), ("service.instance.id", "10.0.0.7:9100")];
    let counts = [(ALL, &[][..], 5), (SCRAPES.0, &[], 1), (FAILED_SCRAPES.0, &[], 1)];
    let down = report(&root, ("metrics", "datapoints"), &resource, &counts).targets_down;
    assert_eq!(
        (down[0].job.as_str(), down[0].instance.as_str(), down[0].down_ms),
        ("node", "10.0.0.7:9100", 20_000)
    );
    assert_eq!(report(&root, ("metrics", "datapoints"), &resource, &counts[..2]).targets_down, []);
}

#[test]
fn record_sizes_add_up_to_the_sample() {
    let logs = |name: &str, length: usize| {
        let records = vec![json!({ "body": { "stringValue": "x".repeat(length) } }); 10];
        json!({ "resource": { "attributes": attributes(&[("service.name", name)]) }, "scopeLogs": [{ "logRecords": records }] })
    };
    let sample =
        Telemetry::from_json(&json!({ "resourceLogs": [logs("a", 50), logs("b", 1000)] }).to_string())
            .unwrap();
    let sizes = record_sizes(&sample);
    let [small, large] =
        ["a", "b"].map(|name| sizes[&Source::new(Signal::Logs, Kind::Service, name)] as usize);
    assert!(small < 70 && large > 1000 && (10 * (small + large)).abs_diff(sample.size()) < 20, "{sizes:?}");
    assert_eq!(sizes[&whole_signal(Signal::Logs)] as usize, usize::midpoint(small, large));
}
