//! Remote configurations against allow lists.

use super::*;

fn check_with(policy: &Policy, text: &str) -> Result<(), String> {
    policy.check(&crate::yaml::parse(text.as_bytes()).unwrap().unwrap(), &resolve)
}

fn check(text: &str) -> Result<(), String> {
    let paths = Some(vec!["/srv/logs".into()]);
    check_with(&Policy { components: None, paths, executables: Some(vec!["/opt/checks".into()]) }, text)
}

fn assert_refused(text: &str, cause: &str) {
    let error = check(text).expect_err(text);
    assert!(error.contains(cause), "{text}: {error}");
}

#[test]
fn paths_outside_the_list_are_refused_in_any_section() {
    for text in [
        "receivers: {filelog: {include: [/srv/logs/a.log, /etc/shadow]}}",
        "receivers: {filelog: {include: ['/srv/logs*/x']}}",
        "receivers: {filelog: {include: [/srv/logs-other/x]}}",
        "receivers: {filelog: {include: ['/{srv/logs,etc}/x']}}",
        "receivers: {prometheus: {config: {scrape_configs: [{bearer_token_file: /etc/shadow}]}}}",
        "receivers: {future: {source: /etc/shadow}}",
        "receivers: {docker_stats: {endpoint: 'unix:///var/run/docker.sock'}}",
        "processors: {geoip: {database_path: /etc/shadow}}",
        "exporters: {file: {path: /etc/cron.d/x}}",
        "service: {telemetry: {logs: {output_paths: [stderr, /etc/motd]}}}",
    ] {
        assert_refused(text, "is outside allow.paths");
    }
}

#[test]
fn indirection_cannot_hide_a_path() {
    for path in ["/srv/logs/../../etc/shadow", "etc/shadow", "'${env:HOME}/x'", "'/srv/logs/${env:X}'"] {
        assert_refused(&format!("receivers: {{filelog: {{include: [{path}]}}}}"), "must be an absolute path");
    }
    assert_refused("receivers: {future: {source: '${env:NONE:-/etc/shadow}'}}", "must be an absolute path");
    for value in
        ["${file:/etc/shadow}", "a $$${yaml:x}", "${env:NONE:-include: [/etc]}", "${${env:A}}", "${file:-x}"]
    {
        assert_refused(&format!("receivers: {{filelog: '{value}'}}"), "only ${env:NAME}");
    }
    assert_refused("receivers: '${env:NONE:-journald:}'", "must be a map");
    assert_refused("'receivers::filelog::include': [x]", "nested keys");
}

#[test]
fn a_symbolic_link_out_of_an_allowed_directory_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink("/etc", dir.path().join("link")).unwrap();
    let policy = Policy { paths: Some(vec![dir.path().to_owned()]), ..Policy::default() };
    let read = |name| {
        check_with(
            &policy,
            &format!("receivers: {{filelog: {{include: ['{}/{name}']}}}}", dir.path().display()),
        )
    };
    assert_eq!(read("new/*.log"), Ok(()));
    assert!(read("link/*").is_err() && read("link/none/x").is_err());
}

#[test]
fn only_listed_executables_may_be_named() {
    assert_eq!(check("receivers: {exec: {command: /opt/checks/disk}}"), Ok(()));
    assert_refused("receivers: {exec: {command: /srv/logs/upload}}", "is outside allow.executables");
    assert_refused("receivers: {jmx: {jar_path: /tmp/x.jar}}", "is outside allow.executables");
    assert_refused("receivers: {exec: {command: sh}}", "must be an absolute path");
}

#[test]
fn only_listed_components_may_be_configured() {
    let policy = Policy { components: Some(vec![("receivers", "filelog".into())]), ..Policy::default() };
    assert_eq!(check_with(&policy, "receivers: {file_log/app: , filelog: }\nextensions: {opamp: }"), Ok(()));
    let error = check_with(&policy, "exporters: {filelog: }").unwrap_err();
    assert!(error.ends_with("filelog is not in allow.components.exporters"), "{error}");
}

#[test]
fn ordinary_configurations_pass() {
    let text = r#"
receivers:
  filelog:
    include: [/srv/logs/**/*.log]
    exclude: ['**/*.gz']
    include_file_path: true
    operators: [{type: regex_parser, regex: '^(?P<x>.*)$$'}]
  otlp: {protocols: {http: {endpoint: '${env:IP:-0.0.0.0}:4318', traces_url_path: /traces}}}
  prometheus: {config: {scrape_configs: [{metrics_path: /stats, relabel_configs: [{replacement: '$${1}:${2}'}]}]}}
processors:
  attributes: {actions: [{key: http.route, value: /health, action: upsert}]}
exporters:
  otlphttp: {endpoint: 'https://example.com/otlp', headers: {Authorization: 'Bearer ${TOKEN}'}}
extensions:
  health_check: {path: /healthz}
"#;
    assert_eq!(check(text), Ok(()));
}
