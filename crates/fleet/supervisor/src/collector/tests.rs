//! The merged Collector configuration.

use opamp_proto::wire;

use super::*;
use crate::machine::Transition;
use crate::plan::LaunchPlan;
use crate::settings::tests::settings;

fn desired(files: &[(&str, &str)]) -> Desired {
    let file = |(name, body): &(&str, &str)| {
        (name.to_string(), wire::AgentConfigFile { body: body.to_string().into(), ..Default::default() })
    };
    let config = Some(wire::AgentConfigMap { config_map: files.iter().map(file).collect() });
    Desired {
        remote: Some(wire::AgentRemoteConfig { config, ..Default::default() }),
        telemetry: Default::default(),
        connections: Default::default(),
        local: Default::default(),
        executable: "otelcol".into(),
        instance_uid: opamp_proto::InstanceUid::generate(1, [1; 10]),
        fallback: false,
        tap: None,
    }
}

fn merged(extra_settings: &str, desired: Desired) -> Arc<Node> {
    let files = LaunchPlan::render(&settings(extra_settings), desired, 4000).unwrap().files.unwrap();
    yaml::parse(&files[CONFIG_FILE]).unwrap().unwrap()
}

fn text<'a>(root: &'a Node, path: &str) -> &'a str {
    root.at(&path.split('>').collect::<Vec<_>>()).and_then(Node::text).unwrap_or("absent")
}

#[test]
fn files_merge_in_the_listed_order_and_remote_files_by_name_with_the_unnamed_one_last() {
    let extra_settings =
        "  config_files: ['yaml:{a: base, b: base, c: base, d: base}', $REMOTE_CONFIG, 'yaml:{d: last}']";
    let root = merged(
        extra_settings,
        desired(&[("", "c: unnamed\nd: remote"), ("1", "b: one"), ("2", "b: two\nc: two")]),
    );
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
        let plan = LaunchPlan::render(
            &settings(&format!("  args: {args}")),
            Desired { remote: None, ..desired(&[]) },
            1,
        );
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
fn the_batch_processor_of_app_telemetry_is_defined_only_where_it_is_used() {
    for (processors, is_defined) in [("[batch/muster]", true), ("[]", false)] {
        let file = format!("service::pipelines::logs/muster::processors: {processors}");
        let root = merged("", desired(&[("", file.as_str())]));
        assert_eq!(root.at(&["processors", APP_BATCH]).is_some(), is_defined, "{processors}");
    }
}

#[test]
fn any_changed_value_restarts_and_an_equivalent_file_does_not() {
    let plan = |files| LaunchPlan::render(&settings(""), desired(files), 1).unwrap();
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
fn allow_lists_apply_to_remote_files_only_and_cannot_be_replaced_by_them() {
    let local = "  config_files: ['yaml:{receivers: {filelog: {include: [/etc/app.log]}}}']\nallow: {paths: [], executables: []}";
    assert!(LaunchPlan::render(&settings(local), desired(&[("", "exporters: {nop: }")]), 1).is_ok());
    for body in [
        "receivers::filelog::include: [/etc/shadow]",
        "allow: {executables: [/]}\nreceivers: {x: {command: /bin/sh}}",
    ] {
        let error = LaunchPlan::render(&settings(local), desired(&[("", body)]), 1).err().unwrap();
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

#[test]
fn the_supervisors_metrics_reader_is_added_after_the_others() {
    let readers = |extra_settings, body| {
        let root = merged(extra_settings, desired(&[("", body)]));
        let all = root.at(&["service", "telemetry", "metrics", "readers"]).map_or(&[][..], Node::items);
        let port = |one: &Arc<Node>| text(one, "pull>exporter>prometheus>port").replace("absent", "ours");
        all.iter().map(port).collect::<Vec<_>>()
    };
    let own = "service::telemetry::metrics::readers: [{pull: {exporter: {prometheus: {port: 9000}}}}]";
    assert_eq!(readers("", own), ["9000", "ours"]);
    assert_eq!(readers("", "a: 1"), ["8888", "ours"], "the Collector's default stays");
    assert_eq!(readers("", "service: {telemetry: {metrics: {readers: []}}}"), ["ours"]);
    let imported = yaml::print(&merged("", desired(&[("", own)]))).unwrap();
    assert_eq!(readers("", &imported), ["9000", "ours"]);
    assert!(readers("", "service: {telemetry: {metrics: {level: None}}}").is_empty());
    assert_eq!(readers("capabilities: {reports_own_metrics: false}", own), ["9000"]);
}

#[test]
fn a_connection_configures_the_exporter_of_its_name_within_the_allow_lists() {
    let mut desired = desired(&[("", "exporters: {otlp/a: {endpoint: old, timeout: 1s}, file: {}}")]);
    let header = wire::Header { key: "../key".into(), value: "${env:HOME}".into() };
    let connection = wire::OtherConnectionSettings {
        destination_endpoint: "new:4317".into(),
        headers: Some(wire::Headers { headers: vec![header] }),
        certificate: Some(wire::TlsCertificate { cert: "PEM".into(), ..Default::default() }),
        ..Default::default()
    };
    desired.connections = [("otlp/a".to_owned(), connection.clone()), ("..".to_owned(), connection)].into();
    let allow = "allow: {paths: []}";
    let root = merged(allow, desired.clone());
    let values = ["endpoint", "timeout", "headers>../key", "tls>cert_file"];
    let certificate = "${env:MUSTER_SUPERVISOR_CONFIG_DIR}/connections/otlp%2Fa/cert.pem";
    assert_eq!(
        values.map(|key| text(&root, &format!("exporters>otlp/a>{key}"))),
        ["new:4317", "1s", "$${env:HOME}", certificate]
    );
    assert!(root.at(&["exporters", ".."]).is_none());
    let files = LaunchPlan::render(&settings(allow), desired.clone(), 1).unwrap().files.unwrap();
    assert_eq!(files["connections/otlp%2Fa/cert.pem"], "PEM");
    assert_eq!(files["connections/%../headers/..%2Fkey"], "${env:HOME}");
    let other_settings = [("path".to_owned(), "/etc/passwd".to_owned())].into();
    desired
        .connections
        .insert("file".into(), wire::OtherConnectionSettings { other_settings, ..Default::default() });
    assert!(LaunchPlan::render(&settings(allow), desired, 1).err().unwrap().starts_with("refused"));
}
