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

/// As in the distributions that have them all.
const COMPONENTS: [(&str, &str); 6] = [
    ("connectors", "failover"),
    ("connectors", "forward"),
    ("connectors", "round_robin"),
    ("exporters", "nop"),
    ("processors", "batch"),
    ("processors", "queue_batch"),
];

fn destination(without: &[&str], has_severities: bool) -> Destination {
    let (url, authorization) = ("http://127.0.0.1:1/m".to_owned(), "Bearer ${env:T}".to_owned());
    let present = COMPONENTS.into_iter().filter(|(_, kind)| !without.contains(kind));
    let components = present.map(|(section, kind)| (section.to_owned(), kind.to_owned())).collect();
    Destination { url, authorization, exporter_type: "otlp_http", has_severities, components }
}

fn counting(text: &str, has_severities: bool) -> Option<Arc<Node>> {
    with_counts(&parse(text.as_bytes()).unwrap()?, &destination(&[], has_severities))
}

fn ids<'r>(root: &'r Node, pipeline: &str, list: &str) -> Vec<&'r str> {
    let items = root.at(&["service", "pipelines", pipeline, list]).map_or(&[][..], Node::items);
    items.iter().filter_map(|it| it.text()).collect()
}

/// The pipelines that a receiver or a connector leads to.
fn behind<'r>(root: &'r Node, receiver: &str) -> Vec<&'r str> {
    let all = pipelines(root).unwrap().iter().map(|it| it.key.as_str());
    all.filter(|pipeline| ids(root, pipeline, "receivers").contains(&receiver)).collect()
}

/// The `count` connector that a pipeline leads to.
fn added<'r>(root: &'r Node, pipeline: &str) -> Option<&'r str> {
    let last = ids(root, pipeline, "exporters").pop().filter(|id| id.contains(TAP))?;
    if last.starts_with("count/") {
        return Some(last);
    }
    behind(root, last).into_iter().find_map(|next| added(root, next))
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
    assert!(without_tap(root).is_equivalent(&parse(CONFIG.as_bytes()).unwrap().unwrap()));

    let printing = "service: {pipelines: {logs: {receivers: [otlp], exporters: [debug]}}}";
    assert!(added(&counting(printing, false).unwrap(), "logs").is_some());
    assert!(counting(&printing.replace("debug", "nop"), false).is_none());
    assert!(counting(&printing.replace("[debug]", "'${env:EXPORTERS}'"), false).is_none());
}

#[test]
fn every_build_counts_without_batch_and_keeps_the_errors_of_metrics_from_the_sender() {
    let original = parse(CONFIG.as_bytes()).unwrap().unwrap();
    for (without, first_added, samples) in [
        (&["batch", "queue_batch"][..], "failover", true),
        (&["round_robin"], "failover", false),
        (&["failover"], "forward", false),
        (&["failover", "batch"], "forward", false),
        (&["failover", "batch", "queue_batch"], "otlp", false),
    ] {
        let destination = destination(without, false);
        let root = with_counts(&original, &destination).unwrap();
        let last = ids(&root, "metrics/spans", "exporters").pop().unwrap();
        assert_eq!(
            (component_type(last).as_str(), destination.samples()),
            (first_added, samples),
            "{without:?}"
        );
        assert!(added(&root, "logs").is_some(), "{without:?}");
        let text = print(&root).unwrap();
        assert!(without.iter().all(|kind| !text.contains(&format!(" {kind}/{TAP}"))), "{text}");
        assert!(without_tap(root).is_equivalent(&original), "{without:?}");
    }
}

/// What the supervisor makes of a request that the sampler with this name sends.
fn measured(root: &Node, name: &str, export: &[u8]) -> Vec<(String, f64, f64)> {
    let header = root.at(&["exporters", &graph::id("otlp_http", name), "headers", SIZES_HEADER]).unwrap();
    let sources = measure(header.text().unwrap().as_bytes(), export).unwrap();
    sources.into_iter().map(|(source, it)| (source.to_string(), it.records, it.bytes)).collect()
}

#[test]
fn one_request_in_a_period_is_measured_on_each_side_and_every_request_reaches_its_pipelines() {
    let root = counting(CONFIG, false).unwrap();
    assert_eq!(behind(&root, &graph::id("round_robin", "output-0")).len(), sizes::PERIOD);
    let [forward] = ids(&root, "logs", "receivers")[..] else { panic!("one receiver") };
    assert_eq!(behind(&root, forward).len(), 2, "both pipelines of the receiver's logs");
    let input = diversion(forward).unwrap();
    let passes = behind(&root, &graph::id("round_robin", input));
    assert_eq!(passes.len(), sizes::PERIOD);
    assert!(passes.iter().all(|pass| ids(&root, pass, "exporters").contains(&forward)));

    let line = |file: &str, length: usize| json!({ "body": { "stringValue": "x".repeat(length) }, "attributes": attributes(&[("log.file.name", file)]) });
    let lines = [line("a.log", 100), line("b.log", 3000), line("a.log", 100)];
    let request = json!({ "resourceLogs": [{ "scopeLogs": [{ "logRecords": lines }] }] });
    let export = Telemetry::from_json(&request.to_string()).unwrap().to_export(Signal::Logs);
    let whole = export.len() as f64;
    assert_eq!(measured(&root, input, &export), [("input otlp".to_owned(), 3.0, whole)]);
    assert_eq!(measured(&root, "output-0", &export), [("receiver otlp".to_owned(), 3.0, whole)]);
    let files = measured(&root, "output-1", &export);
    assert_eq!(
        [(&*files[0].0, files[0].1), (&*files[1].0, files[1].1)],
        [("file a.log", 2.0), ("file b.log", 1.0)]
    );
    assert!(files[0].2 < 300.0 && (files[0].2 + files[1].2 - whole).abs() < 0.01, "{files:?}");
    assert_eq!(measure(b"zz", &export), None);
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
