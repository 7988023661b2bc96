//! Tests for drift detection.

use bytes::Bytes;
use proptest::prelude::*;

use super::*;

fn offered(list: &[(&str, &str)]) -> ConfigFiles {
    ConfigFiles::try_new(list.iter().map(|(name, body)| ConfigFile::new(*name, None, *body))).unwrap()
}

fn effective(list: &[(&str, &str)]) -> AgentConfigMap {
    let file = |body: &str| AgentConfigFile {
        body: Bytes::copy_from_slice(body.as_bytes()),
        ..AgentConfigFile::default()
    };
    let config_map = list.iter().map(|(name, body)| ((*name).to_owned(), file(body))).collect();
    AgentConfigMap { config_map }
}

fn drift_lines(desired: &[(&str, &str)], actual: &[(&str, &str)]) -> Option<Vec<String>> {
    let drifts = drift(&offered(desired), &effective(actual))?.into_iter();
    let lines = drifts.map(|Drift { path, offered, effective }| {
        format!("{path}: {offered} | {}", effective.as_deref().unwrap_or("-"))
    });
    Some(lines.collect())
}

fn check(desired: &str, actual: &str, expected: &[&str]) {
    assert_eq!(
        drift_lines(&[("a.yaml", desired)], &[("", actual)]).unwrap(),
        expected,
        "{desired} | {actual}"
    );
}

#[test]
fn keys_added_by_the_agent_are_not_drift() {
    check("a: {b: 1}\n", "a: {b: 1, c: 2}\nd: 3\n", &[]);
    let desired = "service: {extensions: [health_check]}\n";
    check(desired, "service: {extensions: [opamp, health_check], telemetry: {}}\n", &[]);
    check(desired, "service: {extensions: [opamp]}\n", &["service.extensions: [health_check] | [opamp]"]);
    check("a: [{b: 1}]\n", "a: [{b: 1, c: 2}]\n", &[]);
}

#[test]
fn changed_and_missing_values_are_drift() {
    check("a: {b: 1, c: x}\n", "a: {b: 2}\n", &["a.b: 1 | 2", "a.c: x | -"]);
    check("a: [1, 2]\n", "a: [2, 1]\n", &["a: [1, 2] | [2, 1]"]);
    check("a: [1]\n", "a: [1, 2]\n", &["a: [1] | [1, 2]"]);
    check("a: {b: 1}\n", "a: x\n", &["a: {b: 1} | x"]);
    check("receivers: {otlp: }\n", "receivers: {}\n", &["receivers.otlp:  | -"]);
}

#[test]
fn values_are_compared_semantically() {
    check("a: 1s\nb: 0x10\nc: 'x'\nd:\ne: 1.0\n", "a: \"1s\"\nb: 16\nc: x\nd: {}\ne: 1\n", &[]);
    check("a: \"16\"\n", "a: 16\n", &["a: \"16\" | 16"]);
}

#[test]
fn masked_and_agent_resolved_values_are_ignored() {
    for mask in [
        "<redacted>",
        "'[REDACTED]'",
        "'****'",
        "REDACTED",
        "'(hidden)'",
        "http://u:xxxxx@h",
        "http://u:***@h",
    ] {
        check("a: secret\n", &format!("a: {mask}\n"), &[]);
    }
    check("a: x\n", "a: hidden\n", &["a: x | hidden"]);
    check("a: x\n", "a: '**'\n", &["a: x | \"**\""]);
    check("a: ${env:HOST}:4317\nb: '$$x'\n", "a: h:4317\nb: $x\n", &[]);
    check("a: ${env:HOST}\n", "b: 1\n", &["a: \"${env:HOST}\" | -"]);
}

#[test]
fn s18_drift_shows_no_secret() {
    check("a: {api_key: abc}\n", "a: {api_key: def}\n", &["a.api_key: <redacted> | <redacted>"]);
    check(
        "a: {headers: [{name: Cookie, value: abc}]}\n",
        "a: {}\n",
        &["a.headers: [{name: Cookie, value: <redacted>}] | -"],
    );
}

#[test]
fn files_are_merged_unless_the_agent_reports_them_by_name() {
    let desired = [("a.yaml", "x: 1\ny: 1\n"), ("b.yaml", "x: 2\n")];
    assert_eq!(drift_lines(&desired, &[("effective", "{x: 2, y: 1}")]), None, "no format is known");
    assert_eq!(drift_lines(&desired, &[("", "{x: 2, y: 1}")]).unwrap(), [""; 0]);
    assert_eq!(drift_lines(&desired, &[("", "{x: 1, y: 1}")]).unwrap(), ["x: 2 | 1"]);
    assert_eq!(
        drift_lines(&desired, &[("a.yaml", "{x: 5, y: 1}"), ("b.yaml", "x: 2")]).unwrap(),
        ["x: 1 | 5"]
    );
}

#[test]
fn other_files_are_compared_byte_for_byte() {
    let desired = [("a.yaml", "x: 1\n"), ("b.pem", "abc")];
    assert_eq!(drift_lines(&desired, &[("a.yaml", "x: 1"), ("b.pem", "abc")]).unwrap(), [""; 0]);
    assert_eq!(
        drift_lines(&desired, &[("a.yaml", "x: 1"), ("b.pem", "abcd")]).unwrap(),
        ["b.pem: 3 bytes | 4 bytes"]
    );
    assert_eq!(drift_lines(&desired, &[("a.yaml", "x: 1")]).unwrap(), ["b.pem: 3 bytes | -"]);
    assert_eq!(drift_lines(&desired, &[("", "x: 1")]).unwrap(), [""; 0]);
}

#[test]
fn unparsable_reports_give_no_result() {
    assert_eq!(drift_lines(&[("a.yaml", "x: 1")], &[]), None);
    assert_eq!(drift_lines(&[("a.yaml", "x: 1")], &[("", "x: [")]), None);
    let bomb: String = (1..30).map(|n| format!("a{n}: &a{n} [*a{0},*a{0},*a{0},*a{0}]\n", n - 1)).collect();
    assert_eq!(drift_lines(&[("a.yaml", "x: 1")], &[("", &format!("a0: &a0 [x]\n{bomb}"))]), None);
}

#[test]
fn drift_list_is_capped() {
    let many = |value: u32| (0..20_000).map(|n| format!("k{n}: {value}\n")).collect::<String>();
    assert_eq!(drift_lines(&[("", &many(1))], &[("", &many(2))]).unwrap().len(), MAX_DRIFTS);
    let list = |value: u32| {
        format!(
            "service: {{extensions: [{}]}}",
            (0..20_000).map(|n| format!("e{},", n * 2 + value)).collect::<String>()
        )
    };
    assert_eq!(drift_lines(&[("", &list(0))], &[("", &list(1))]).unwrap().len(), 1);
}

/// Generates random sequences of YAML fragments.
fn yaml_fragments() -> impl Strategy<Value = String> {
    let piece = prop::sample::select(vec![
        "a",
        "b: ",
        "c:\n  ",
        "- ",
        "\n",
        "[",
        "]",
        "{",
        "}",
        ", ",
        "\"",
        "&x ",
        "*x",
        "|\n",
        "<<: ",
        "$$",
        "${a}",
        "~",
        "****",
        "1",
        "0x1",
        "service: ",
        "extensions: ",
        "'",
        "é",
    ]);
    prop::collection::vec(piece, 0..24).prop_map(|pieces| pieces.concat())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn identical_configs_have_no_drift(text in yaml_fragments()) {
        let drifts = drift_lines(&[("", &text)], &[("", &text)]);
        prop_assert!(drifts.as_ref().is_none_or(Vec::is_empty), "{drifts:?}");
    }

    #[test]
    fn arbitrary_inputs_give_a_bounded_result(desired in yaml_fragments(), actual in yaml_fragments()) {
        let drifts = drift_lines(&[("", &desired)], &[("", &actual)]);
        prop_assert!(drifts.is_none_or(|drifts| drifts.len() <= MAX_DRIFTS));
    }
}

/// Whether a component with these settings is in sync with this report of it.
fn in_sync(desired: &str, actual: &str) -> bool {
    let actual = format!("exporters: {{x: {{added: 1, {actual}}}}}");
    drift_lines(&[("", &format!("exporters::x: {{{desired}}}"))], &[("", &actual)]).unwrap().is_empty()
}

#[test]
fn a_collectors_spelling_of_a_value_is_in_sync_and_another_value_is_drift() {
    for (desired, same, changed) in [
        ("timeout: 60s", "timeout: 1m0s", "timeout: 1m1s"),
        ("timeout: 1_000", "timeout: 1µs", "timeout: 1s"),
        ("scrape_interval: 24h", "scrape_interval: 1d", "scrape_interval: 1w"),
        ("size: 2MiB", "size: 2097152", "size: 2000000"),
        ("body_size_limit: 10MB", "body_size_limit: 10MiB", "body_size_limit: 10KiB"),
        ("share: 33.333333333", "share: 33.333332", "share: 33.3333"),
        ("share: 0.5", "share: 0.50", "share: 1"),
        ("verbosity: detailed", "verbosity: Detailed", ""),
        ("verbosity: basic", "", "verbosity: Normal"),
        ("since: 2024-03-01", "since: 2024-03-01T00:00:00Z", "since: 2024-03-02T00:00:00Z"),
        ("name: prod", "name: prod", "name: Prod"),
        ("regex: true", "regex: 'true'", "regex: 'false'"),
        ("endpoint: 'h:1'", "endpoint: 'https://h:1'", "endpoint: 'https://hh:1'"),
        ("url: 'http://${env:H}/a'", "url: 'http://h/a'", "url: 'http://h/b'"),
        ("to: '$${1}'", "to: '${1}'", "to: '${2}'"),
        ("keys: 'a,b'", "keys: [a, b]", "keys: [a]"),
        ("headers: {x-team: abc}", "headers: [{name: x-team, value: '[REDACTED]'}]", ""),
        ("tls: {insecure: false}", "", "tls: {insecure: true}"),
        ("sending_queue: {enabled: true}", "sending_queue: {size: 1}", "sending_queue: null"),
        ("sending_queue: {enabled: false, size: 1}", "sending_queue: null", "sending_queue: {size: 1}"),
        ("idle_timeout: 5s", "keepalive: {idle_timeout: 5s}", "keepalive: {idle_timeout: 6s}"),
        ("operators: [{a: 1}]", "operators: [{builder: {a: 1}}]", "operators: [{builder: {a: 2}}]"),
        ("to: attributes.x", "to: {fieldinterface: {keys: [x]}}", "to: {fieldinterface: {keys: [y]}}"),
        ("log_statements: [a, b]", "log_statements: [{statements: [a, b]}]", "log_statements: []"),
    ] {
        assert!(in_sync(desired, same), "{desired} | {same}");
        assert!(!in_sync(desired, changed), "{desired} | {changed}");
    }
}

#[test]
fn settings_missing_from_a_collectors_report_are_not_drift() {
    for (desired, actual) in [
        ("scrapers: {cpu: , load: {cpu_average: true}}", ""),
        ("sizer: items", "sizer: {}"),
        ("initial_value: keep", "initial_value: 1"),
        ("rotation: ", "rotation: {max_backups: 100}"),
        ("password: abc", "password: <secret>"),
        ("policies: [{name: a, timeout: 1s}]", "policies: [{and: {}}]"),
    ] {
        assert!(in_sync(desired, actual), "{desired} | {actual}");
    }
}

#[test]
fn a_bare_protocol_is_drift_only_when_the_collector_reports_it_as_off() {
    let desired = "receivers: {otlp: {protocols: {grpc: }}}\n";
    check(desired, &format!("{desired}extensions: {{opamp: }}"), &[]);
    let encoded = format!("{desired}connectors: {{}}\nservice::telemetry::logs::sampling::enabled: true");
    check(desired, &encoded, &["receivers.otlp.protocols.grpc:  | "]);
}

#[test]
fn a_secret_reference_matches_any_value_and_that_value_is_never_shown() {
    assert!(in_sync("a: 'x${secret:A}'", "a: hunter2"));
    let found = drift(&offered(&[("", "a: ['${secret:A}', 1]")]), &effective(&[("", "a: [hunter2, 2]")]));
    assert_eq!(found.unwrap()[0].effective.as_deref(), Some(MASK));
}
