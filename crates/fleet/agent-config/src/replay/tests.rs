//! Tests of the configuration of a replay.

use super::*;
use crate::yaml::{parse, print};

const RUNNING: &str = "
receivers: {otlp: {}, otlp/b: {}, filelog: {include: [/a]}}
processors:
  resource: {attributes: [{key: zone, value: '${env:ZONE}', action: upsert}]}
  k8sattributes: {node: '${env:NODE}'}
  redaction: {api_token: '${env:HIDDEN}'}
  memory_limiter: {}
connectors: {forward: , datadog: }
exporters: {otlp/backend: {endpoint: 'backend:4317', headers: {key: '${env:KEY}'}}, file: {path: /out}}
extensions: {file_storage: }
service:
  extensions: [file_storage]
  pipelines:
    logs: {receivers: [otlp, filelog], processors: [memory_limiter, k8sattributes, resource], exporters: [forward, datadog]}
    logs/b: {receivers: [otlp, otlp/b], exporters: [file]}
    logs/out: {receivers: [forward], exporters: [otlp/backend]}
    metrics: {receivers: [datadog], processors: [resource], exporters: [otlp/metrics]}
";

fn tree(text: &str) -> Arc<Node> {
    parse(text.as_bytes()).unwrap().unwrap()
}

fn input(pipeline: &str, receiver: &str) -> [Input; 1] {
    let telemetry =
        Telemetry::from_json(r#"{"resourceLogs": [{"scopeLogs": [{"logRecords": [{}]}]}]}"#).unwrap();
    [Input { pipeline: pipeline.to_owned(), receiver: receiver.to_owned(), telemetry }]
}

fn config(replay: &Replay<'_>) -> Arc<Node> {
    replay.config(&[1, 2], &Sink { port: 3, token: "t".to_owned(), exporter_type: "otlphttp" })
}

#[test]
fn replay_lifts_the_limit_on_buffered_traces() {
    let sampler = RUNNING.replace("memory_limiter: {}", "tail_sampling: {num_traces: 100}");
    let root = tree(&sampler.replace("memory_limiter", "tail_sampling"));
    let text = print(&config(&Replay::new(&root, Some(&root), &input("logs", "filelog")))).unwrap();
    assert!(text.contains("decision_wait") && !text.contains("num_traces"), "{text}");
}

#[test]
fn replay_runs_queue_batch_without_its_storage_and_its_wait() {
    for (settings, sizer) in [
        ("", Some("items")),
        ("{sizer: requests, storage: file_storage}", Some("items")),
        ("{sizer: bytes, queue_size: 9000, batch: {flush_timeout: 1h}}", None),
    ] {
        let text = RUNNING.replace("memory_limiter: {}", &format!("queue_batch: {settings}"));
        let root = tree(&text.replace("memory_limiter", "queue_batch"));
        let replay = Replay::new(&root, Some(&root), &input("logs", "filelog"));
        assert!(replay.result.limits.iter().all(|limit| !limit.contains("queue_batch")), "{settings}");
        let config = config(&replay);
        let processor = config.at(&["processors", "queue_batch"]).unwrap();
        assert_eq!(processor.at(&["batch", "flush_timeout"]).and_then(Node::text), Some("10ms"));
        assert_eq!(processor.at(&["batch", "sizer"]).and_then(Node::text), sizer, "{settings}");
        assert!(processor.at(&["storage"]).is_none());
    }
}

#[test]
fn replay_has_nothing_that_leaves_the_machine_and_names_what_it_omits() {
    let root = tree(RUNNING);
    let replay = Replay::new(&root, Some(&root), &input("logs", "filelog"));
    assert_eq!(Vec::from_iter(replay.result.exporters.keys()), ["datadog", "otlp/backend"]);
    assert_eq!(
        replay.result.limits,
        [
            "k8sattributes is left out: it may need the network or the host",
            "datadog is left out: it may need the network or the host",
            "the pipeline logs/b is not replayed: no input reaches it",
            "the pipeline metrics is not replayed: no input reaches it",
        ]
    );
    let text = print(&config(&replay)).unwrap();
    for word in ["backend", "file", "k8s", "datadog", "extensions", "KEY", "NODE", "memory_limiter"] {
        assert!(!text.contains(word), "{word} in {text}");
    }
    assert!(text.contains("\"${env:ZONE}\"") && text.contains("forward"), "{text}");
}

#[test]
fn input_follows_its_receiver_through_renames_but_not_to_another_one() {
    let entered = |draft: &str, pipeline, receiver| {
        let (draft, running) = (tree(draft), tree(RUNNING));
        let replay = Replay::new(&draft, Some(&running), &input(pipeline, receiver));
        replay.feeds.iter().flat_map(|feed| feed.pipelines.clone()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(entered(RUNNING, "logs", "otlp"), "logs logs/b");
    assert_eq!(entered(&RUNNING.replace("logs/b:", "logs/c:"), "logs/b", "otlp/b"), "logs/c");
    assert_eq!(entered(&RUNNING.replace("filelog", "file_log/app"), "logs", "filelog"), "logs");
    assert_eq!(entered(&RUNNING.replace("[otlp, otlp/b]", "[otlp]"), "logs/b", "otlp/b"), "");
    assert_eq!(entered(RUNNING, "logs/b", ""), "logs/b");
    assert_eq!(entered(RUNNING, "", ""), "logs logs/b");
}

#[test]
fn draft_resolves_only_the_references_of_running_processors() {
    let running = tree(RUNNING);
    for (written, replayed) in [
        ("${env:ZONE}-$1", "${env:ZONE}-$$1"),
        ("${env:KEY} ${KEY} ${env:NODE} ${env:HIDDEN}", "$${env:KEY} $${KEY} $${env:NODE} $${env:HIDDEN}"),
        ("${file:/etc/passwd}", "$${file:/etc/passwd}"),
        ("$${file:/a} $$${file:/a}", "$${file:/a} $$$${file:/a}"),
        ("${env:KEY:-none}", "none"),
        ("${file:${env:ZONE}}", "$${file:${env:ZONE}}"),
        ("${env:A:-$}{file:/a}", "$${env:A:-$$}{file:/a}"),
    ] {
        let draft = tree(&RUNNING.replace("${env:ZONE}", written));
        let config = config(&Replay::new(&draft, Some(&running), &input("logs", "otlp")));
        let attribute = &config.at(&["processors", "resource", "attributes"]).unwrap().items()[0];
        assert_eq!(attribute.at(&["value"]).and_then(Node::text), Some(replayed), "{written}");
    }
}

#[test]
fn a_live_comparison_adds_pod_metadata_as_the_running_collector_does() {
    let root = tree(RUNNING);
    let mut replay = Replay::new(&root, Some(&root), &input("", "filelog"));
    replay.run_lookups();
    let config = config(&replay);
    let settings =
        ["node", "wait_for_metadata"].map(|key| config.at(&["processors", "k8sattributes", key])?.text());
    assert_eq!(settings, [Some("${env:NODE}"), Some("true")]);
    assert!(config.at(&["connectors", "datadog"]).is_none());
}
