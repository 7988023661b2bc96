//! The effects of changes to a base and its layers.

use super::*;
use crate::layers::compose;
use crate::{ConfigFile, ConfigFiles};

const BASE: &str = "
receivers: {otlp: , zipkin: }
exporters: {otlp/a: {endpoint: a}, otlp/b: {endpoint: b}}
service: {pipelines: {logs: {receivers: [otlp, zipkin], exporters: [otlp/a, otlp/b]}}}
";

/// The first part is the base, and the others are the layers `1`, `2` and so on.
fn outline(parts: &[&str]) -> Outline {
    let files = |body: &&str| ConfigFiles::try_new([ConfigFile::new("c.yaml", None, *body)]).unwrap();
    let all: Vec<_> = parts.iter().map(files).collect();
    let merged = compose(&all.iter().collect::<Vec<_>>()).unwrap().files.unwrap();
    Outline::of(&merged, (1..parts.len()).map(|number| number.to_string()))
}

fn lines(current: &[&str], next: &[&str]) -> Vec<String> {
    effects(&outline(current), &outline(next)).iter().map(ToString::to_string).collect()
}

#[test]
fn losses_are_named() {
    for (from, to, expected) in [
        ("logs:", "traces:", "the pipeline logs stops"),
        ("[otlp/a, otlp/b]", "[otlp/b]", "the pipeline logs stops sending to otlp/a"),
        ("[otlp, zipkin]", "otlp", "the pipeline logs stops receiving from zipkin"),
        (", zipkin: }", "}", "the receiver zipkin is used but not defined, unless local files provide that"),
    ] {
        assert_eq!(lines(&[BASE], &[&BASE.replace(from, to)]), [expected]);
    }
    assert_eq!(lines(&[BASE, "processors: {batch: }"], &[BASE]), ["the layer 1 is removed"]);
}

#[test]
fn renames_additions_and_new_settings_have_no_effect() {
    for (from, to) in [
        ("otlp/a", "otlp/main"),
        ("otlp/a", "otlp_grpc/a"),
        ("logs:", "logs/all:"),
        ("endpoint: a", "endpoint: c"),
        ("[otlp, zipkin]", "[zipkin, otlp, local]"),
    ] {
        assert_eq!(lines(&[BASE], &[&BASE.replace(from, to)]), [""; 0], "{to}");
    }
}

#[test]
fn a_receiver_that_moves_to_a_pipeline_with_the_same_exporters_is_not_lost() {
    let lost = ["the pipeline logs stops receiving from zipkin"];
    for (name, exporters, expected) in [
        ("logs/z", "otlp/a, otlp/b", &lost[..0]),
        ("logs/z", "otlp/a", &lost[..]),
        ("traces", "otlp/a, otlp/b", &lost[..]),
    ] {
        let split =
            format!("{name}: {{receivers: [zipkin], exporters: [{exporters}]}}, logs: {{receivers: [otlp]");
        let next = BASE.replace("logs: {receivers: [otlp, zipkin]", &split);
        assert_eq!(lines(&[BASE], &[&next]), expected, "{next}");
    }
}

#[test]
fn a_layer_that_replaces_a_list_loses_exporters_and_one_that_extends_it_does_not() {
    let layer = |list| format!("exporters: {{debug: }}\nservice::pipelines::logs::exporters: {list}");
    assert_eq!(
        lines(&[BASE], &[BASE, &layer("[otlp/b, debug]")]),
        ["the pipeline logs stops sending to otlp/a"]
    );
    assert_eq!(lines(&[BASE], &[BASE, &layer("[..., debug]")]), [""; 0]);
}

#[test]
fn a_merge_is_invalid_without_anything_that_a_layer_needs() {
    let pipeline = |lists| format!("service::pipelines::logs/x: {lists}\n");
    let connector = "connectors: {forward: }\n".to_owned();
    let auth = "exporters: {otlp/a: {auth: {authenticator: oidc}}}".to_owned();
    for (layer, expected) in [
        (
            pipeline("{receivers: [otlp], processors: [batch], exporters: [otlp/a]}"),
            "the processor batch is used but not defined",
        ),
        (pipeline("{exporters: [..., otlp/a]}"), "the pipeline logs/x has no receivers"),
        (
            connector + &pipeline("{receivers: [otlp], exporters: [forward]}"),
            "no pipeline has the connector forward among its receivers",
        ),
        (auth, "the extension oidc is used but not in service.extensions"),
    ] {
        assert_eq!(lines(&[BASE], &[BASE, &layer]), [format!("invalid merge: {expected}")]);
        assert_eq!(lines(&[BASE, &layer], &[BASE, &layer]), [""; 0], "it already runs");
    }
}

#[test]
fn local_files_excuse_only_what_the_server_never_provided() {
    let (shop, audit) = ("processors: {batch: }", "service::pipelines::logs::processors: [batch]");
    let (next, effective) = (outline(&[BASE, audit]), outline(&[BASE, shop]));
    for (current, is_prevented) in [(outline(&[BASE]), true), (outline(&[BASE, shop]), false)] {
        assert_eq!(effects(&current, &next)[0].is_prevented(&current, &effective), is_prevented);
    }
}

#[test]
fn only_a_queue_in_memory_is_lost() {
    for (queue, is_stuck, is_lost) in [
        ("{}", false, true),
        ("{storage: file_storage}", true, false),
        ("{batch: {flush_timeout: 20s}}", false, false),
        ("{batch: {flush_timeout: 20s}}", true, true),
        ("{batch: {enabled: false}}", false, true),
    ] {
        let current = outline(&[&BASE.replace("endpoint: a", &format!("sending_queue: {queue}"))]);
        let backlog = Backlog { exporter: "otlp/a".to_owned(), is_stuck };
        assert_eq!(lost_queues(&current, &current, &[backlog]).len(), usize::from(is_lost), "{queue}");
    }
}

#[test]
fn a_persistent_queue_is_lost_with_its_exporters_name_or_storage() {
    let stored = BASE.replace("endpoint: a", "sending_queue: {storage: file_storage}");
    let backlogs = [Backlog { exporter: "otlp/a".to_owned(), is_stuck: true }];
    for next in [&stored.replace("otlp/a", "otlp/vendor"), BASE] {
        assert_eq!(
            lost_queues(&outline(&[&stored]), &outline(&[next]), &backlogs),
            [Effect::LostQueue("otlp/a".to_owned())]
        );
    }
}

#[test]
fn tuning_an_exporter_does_not_redirect_it() {
    let is_redirected =
        |to| outline(&[BASE]).is_redirected_by(&outline(&[&BASE.replace("endpoint: a", to)]), "otlp/a");
    assert!(is_redirected("endpoint: c") && is_redirected("endpoint: a, headers: {key: new}"));
    assert!(!is_redirected("endpoint: a, timeout: 9s, sending_queue: {queue_size: 5}"));
}
