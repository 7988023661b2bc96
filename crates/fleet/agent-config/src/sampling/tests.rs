//! Tests of the configurations and messages of a capture.

use super::*;
use crate::yaml::{parse, print};

const CONFIG: &str = "
receivers:
  otlp: {}
  file_log: {include: [/a], start_at: beginning}
  filelog/kept: {include: [/b], storage: file_storage}
  filelog/consumed: {delete_after_read: true, storage: file_storage}
  jaeger: {protocols: {thrift_compact: }}
connectors: {forward: }
service:
  pipelines:
    logs: {receivers: [otlp, file_log, filelog/kept, filelog/consumed], exporters: [forward]}
    logs/out: {receivers: [forward], exporters: [otlp]}
    traces: {receivers: [otlp, jaeger], processors: [batch, tail_sampling], exporters: [otlp]}
";

fn root() -> Arc<Node> {
    parse(CONFIG.as_bytes()).unwrap().unwrap()
}

fn sink() -> Sink {
    Sink { port: 1, token: "t".to_owned(), exporter_type: "otlphttp" }
}

#[test]
fn only_receivers_that_take_nothing_away_are_copied_and_without_their_storage() {
    let mut streams = select(&root(), "logs").unwrap().remove(0).1;
    streams.retain(|stream| can_copy(&root(), &stream.component));
    let copies = copies(&root(), &streams, &sink());
    let expected = "{file_log: {include: [/a], start_at: end}, filelog/kept: {include: [/b], start_at: end}}";
    assert_eq!(
        print(copies.at(&["receivers"]).unwrap()),
        print(&parse(expected.as_bytes()).unwrap().unwrap())
    );
    assert!(select(&root(), "logs/out").unwrap_err().ends_with("choose one of logs, traces"));
}

#[test]
fn restart_names_what_it_can_lose() {
    assert_eq!(
        restart_losses(&root()),
        [
            "file_log has no storage, so it skips or repeats lines when it restarts",
            "jaeger misses what is sent while it restarts",
            "tail_sampling loses its state when it restarts"
        ]
    );
}

#[test]
fn tap_only_adds_pipelines_that_are_marked_as_its_own() {
    let (before, after) = (root(), with_tap(root(), &sink()));
    let (added, kept): (Vec<_>, Vec<_>) =
        pipelines(&after).unwrap().iter().partition(|it| it.key.contains(TAP));
    assert_eq!((added.len(), kept.len()), (6, 3));
    assert!(
        kept.iter().all(|it| it.value.is_equivalent(before.at(&["service", "pipelines", &it.key]).unwrap()))
    );
    let stream = Stream { signal: Signal::Logs, component: "otlp/ä b".to_owned() };
    assert_eq!(Stream::from_header(&stream.header()), Some(stream));
}

#[test]
fn parts_fit_into_custom_messages_and_only_the_last_has_the_type() {
    for size in [0, 1, 1000 << 10, (2000 << 10) + 1] {
        let body: Vec<u8> = (0..size).map(|index: usize| index as u8).collect();
        let parts = wire::split(b"12345678", &body, "request");
        let (last, others) = parts.split_last().unwrap();
        assert!(last.r#type == "request" && others.iter().all(|it| it.r#type == wire::PART));
        assert!(parts.iter().all(|it| it.data.len() <= 1 << 20 && it.data.starts_with(b"12345678")));
        assert!(parts.iter().flat_map(|it| &it.data[8..]).eq(&body));
    }
}

#[test]
fn taps_and_copies_batch_in_their_exporters_and_need_no_processor() {
    let streams = select(&root(), "logs").unwrap().remove(0).1;
    for (config, consumers) in [(with_tap(root(), &sink()), "64"), (copies(&root(), &streams, &sink()), "1")]
    {
        assert!(config.at(&["processors"]).is_none());
        let exporter = format!("otlphttp/{TAP}-0");
        let queue = config.at(&["exporters", &exporter, "sending_queue"]).unwrap();
        assert_eq!(queue.at(&["batch", "max_size"]).and_then(Node::text), Some("500"));
        assert_eq!(queue.at(&["num_consumers"]).and_then(Node::text), Some(consumers));
    }
}
