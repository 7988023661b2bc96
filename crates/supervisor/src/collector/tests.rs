//! The merged Collector configuration.

use opamp_proto::wire;

use super::*;
use crate::machine::Transition;
use crate::plan::Plan;
use crate::settings::tests::settings;

fn desired(files: &[(&str, &str)]) -> Desired {
    let file = |(name, body): &(&str, &str)| {
        (name.to_string(), wire::AgentConfigFile { body: body.to_string().into(), ..Default::default() })
    };
    let config = Some(wire::AgentConfigMap { config_map: files.iter().map(file).collect() });
    Desired {
        remote: Some(wire::AgentRemoteConfig { config, ..Default::default() }),
        telemetry: Default::default(),
        executable: "otelcol".into(),
        instance_uid: opamp_proto::InstanceUid::generate(1, [1; 10]),
        fallback: false,
    }
}

fn merged(more: &str, desired: Desired) -> Arc<Node> {
    let files = Plan::render(&settings(more), desired, 4000).unwrap().files.unwrap();
    yaml::parse(&files[CONFIG_FILE]).unwrap().unwrap()
}

fn text<'a>(root: &'a Node, path: &str) -> &'a str {
    root.at(&path.split('>').collect::<Vec<_>>()).and_then(Node::text).unwrap_or("absent")
}

#[test]
fn files_merge_in_the_listed_order_and_remote_files_by_name_with_the_unnamed_one_last() {
    let more =
        "  config_files: ['yaml:{a: base, b: base, c: base, d: base}', $REMOTE_CONFIG, 'yaml:{d: last}']";
    let root =
        merged(more, desired(&[("", "c: unnamed\nd: remote"), ("1", "b: one"), ("2", "b: two\nc: two")]));
    assert_eq!(["a", "b", "c", "d"].map(|key| text(&root, key)), ["base", "two", "unnamed", "last"]);
}

#[test]
fn a_configuration_in_the_arguments_runs_without_a_remote_one() {
    for (args, runs) in [
        ("[--config, local.yaml]", true),
        ("[--config=env:LOCAL]", true),
        ("['--set=service.pipelines.logs.receivers=[otlp]']", true),
        ("[--set=service.telemetry.metrics.level=none]", false),
    ] {
        let plan =
            Plan::render(&settings(&format!("  args: {args}")), Desired { remote: None, ..desired(&[]) }, 1);
        assert_eq!(plan.unwrap().files.is_some(), runs, "{args}");
    }
}

#[test]
fn a_remote_file_cannot_redirect_or_disable_the_opamp_extension() {
    let body = "extensions: {opamp: {server: {http: {endpoint: x}}, capabilities: {reports_health: false}}}\n\
                service: {extensions: [health_check]}";
    let root = merged("", desired(&[("", body)]));
    assert_eq!(text(&root, "extensions>opamp>server>ws>endpoint"), "ws://127.0.0.1:4000/v1/opamp");
    assert_eq!(text(&root, "extensions>opamp>server>http>endpoint"), "absent");
    assert_eq!(text(&root, "extensions>opamp>capabilities>reports_health"), "absent");
    let enabled = root.at(&["service", "extensions"]).unwrap().items();
    assert_eq!(enabled.iter().filter_map(|id| id.text()).collect::<Vec<_>>(), ["opamp", "health_check"]);
}

#[test]
fn any_changed_value_restarts_and_an_equivalent_file_does_not() {
    let plan = |files| Plan::render(&settings(""), desired(files), 1).unwrap();
    let current = plan(&[("a", "processors: {batch: {timeout: 1s, send_batch_size: 5}}")]);
    for (files, want) in [
        (&[("b", "# same\nprocessors::batch: {send_batch_size: 5, timeout: '1s'}")][..], Transition::None),
        (&[("a", "processors: {batch: {timeout: 2s, send_batch_size: 5}}")], Transition::Restart),
        (&[("a", "# nothing")], Transition::Stop),
        (&[], Transition::Stop),
    ] {
        assert_eq!(current.transition(&plan(files), false), want, "{files:?}");
    }
}

#[test]
fn allow_lists_bind_remote_files_only_and_cannot_be_replaced_by_them() {
    let local = "  config_files: ['yaml:{receivers: {filelog: {include: [/etc/app.log]}}}']\nallow: {paths: [], executables: []}";
    assert!(Plan::render(&settings(local), desired(&[("", "exporters: {nop: }")]), 1).is_ok());
    for body in [
        "receivers::filelog::include: [/etc/shadow]",
        "allow: {executables: [/]}\nreceivers: {x: {command: /bin/sh}}",
    ] {
        let error = Plan::render(&settings(local), desired(&[("", body)]), 1).err().unwrap();
        assert!(error.starts_with("refused by the supervisor's allow list"), "{error}");
    }
}

#[test]
fn offered_header_values_stay_literal() {
    let mut desired = desired(&[("", "a: 1")]);
    let header = wire::Header { key: "x".into(), value: "${file:/etc/shadow}\": 1".into() };
    desired.telemetry.metrics = Some(wire::TelemetryConnectionSettings {
        destination_endpoint: "http://example.com/v1/metrics".into(),
        headers: Some(wire::Headers { headers: vec![header] }),
        ..Default::default()
    });
    let root = merged("", desired);
    let reader = &root.at(&["service", "telemetry", "metrics", "readers"]).unwrap().items()[0];
    let header = &reader.at(&["periodic", "exporter", "otlp", "headers"]).unwrap().items()[0];
    assert_eq!(text(header, "value"), "$${file:/etc/shadow}\": 1");
}
