//! supervisor.yaml as users write it for the upstream supervisor, and with mistakes.

use super::*;

struct Fixture;

impl Sources for Fixture {
    fn env(&self, name: &str) -> Option<String> {
        (name == "TOKEN").then(|| "s3cret".to_owned())
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        match path.to_str() {
            Some("/run/token") => Ok(b"from-file\n".to_vec()),
            _ => Err(io::ErrorKind::NotFound.into()),
        }
    }
}

fn parse(text: &str) -> Result<Settings, String> {
    Settings::parse(text.as_bytes(), &Fixture)
}

/// Minimal settings; `extra` continues the `agent` section.
pub(crate) fn settings(extra: &str) -> Settings {
    parse(&minimal(extra)).unwrap()
}

fn minimal(extra: &str) -> String {
    format!("server: {{endpoint: 'wss://example.com/v1/opamp'}}\nagent:\n  executable: /bin/otelcol\n{extra}")
}

#[test]
fn nothing_is_accepted_from_the_server_by_default() {
    let names: Vec<_> = settings("").capabilities.names().collect();
    assert!(names.iter().all(|name| name.starts_with("Reports")) && names.len() == 5, "{names:?}");
    let unsigned = settings("capabilities: {accepts_packages: true}");
    assert!(!unsigned.capabilities.has(Bit::AcceptsPackages));
    assert!(unsigned.warnings[0].contains("public_keys"));
}

#[test]
fn an_upstream_file_is_accepted_and_unsupported_keys_are_named() {
    let text = "\u{feff}server:\r
  endpoint: ws://localhost:4320/v1/opamp
  headers:
    Authorization: ['Bearer ${env:TOKEN}']
    X-One: ${file:/run/token}
    X-Two: ${env:UNSET:-a}$${b}${TOKEN}
  tls: {insecure: true}
capabilities: {accepts_remote_config: 'true', reports_remote_config: true, reports_own_metrics: False}
agent:
  executable: ./otelcol
  args:
  config_apply_timeout: 1m1.5s
  orphan_detection_interval: 5s
  opamp_server_port: 0
  env: {PORT: 8080, EMPTY: ''}
telemetry:
  logs: {level: debug}
  metrics: {level: detailed}
";
    let settings = parse(text).unwrap();
    let header = |name: &str| settings.server.headers[name].to_str().unwrap();
    assert_eq!(
        ["authorization", "x-one", "x-two"].map(header),
        ["Bearer s3cret", "from-file", "a${b}s3cret"]
    );
    assert_eq!(settings.agent.timing.healthy_window, Duration::from_millis(61_500));
    assert_eq!((&*settings.agent.env["PORT"], &*settings.agent.env["EMPTY"]), ("8080", ""));
    assert!(settings.debug_logs && !settings.capabilities.has(Bit::ReportsOwnMetrics));
    assert_eq!(settings.warnings, ["line 18: telemetry.metrics: unsupported key, ignored"]);
}

#[test]
fn authenticator_extensions_become_headers() {
    for (extension, want) in [
        ("bearertokenauth/x: {token: abc}", "Bearer abc"),
        ("basicauth: {client_auth: {username: a, password: b}}", "Basic YTpi"),
    ] {
        let id = extension.split(':').next().unwrap();
        let text = minimal(&format!("extensions:\n  {extension}"))
            .replace("opamp'}", &format!("opamp', auth: {id}}}"));
        assert_eq!(parse(&text).unwrap().server.headers["authorization"], want);
    }
}

#[test]
fn errors_name_the_line_the_key_and_the_fix() {
    for (extra, want) in [
        ("  config_apply_timeout: 5", "line 4: agent.config_apply_timeout: expected a duration"),
        ("  config_files: [/none.yaml]", "line 4: agent.config_files: cannot read /none.yaml"),
        ("  env: [A=b]", "line 4: agent.env: expected a map"),
        ("alow: {}", "line 4: alow: unknown key"),
        ("allow: {path: [/var/log]}", "line 4: allow.path: unknown key"),
        ("allow: {paths: [logs]}", "line 4: allow.paths: expected absolute paths"),
        (
            "  mode: generic\n  remote_files: [../passwd]",
            "line 5: agent.remote_files: expected relative names",
        ),
        ("  mode: generic\n  validate: nginx -t", "line 5: agent.validate: expected a list"),
        ("  mode: generic\n  reload: {}", "line 5: agent.reload: set either signal or command"),
        ("  mode: generic\nallow: {paths: []}", "line 5: allow.paths: unknown key"),
    ] {
        let error = parse(&minimal(extra)).err().unwrap();
        assert!(error.starts_with(want), "{extra}: {error}");
    }
    assert_eq!(parse("").err().unwrap(), "server.endpoint: a value is required");
}

#[test]
fn forbidding_samples_as_the_installer_does_leaves_comparisons_on() {
    assert!(settings("allow: {samples: false}").allows_comparison);
    assert!(!settings("allow: {comparison: false}").allows_comparison);
}

#[test]
fn attestation_is_off_by_default_and_no_mistake_switches_it_off() {
    assert!(matches!(settings("").attestation, Attestation::Off));
    assert!(matches!(settings("attestation: {trust_on_first_use: false}").attestation, Attestation::Off));
    assert!(matches!(
        settings("attestation: {trust_on_first_use: true}").attestation,
        Attestation::TrustOnFirstUse
    ));
    for (section, expected) in [
        ("attestation: {trust_anchor: /run/token}", "unknown key"),
        ("atestation: {trust_on_first_use: true}", "unknown key"),
        ("attestation: true", "expected a map"),
        ("attestation: {trust_anchor_file: /missing}", "cannot read /missing"),
        ("attestation: {trust_anchor_file: /run/token}", "attestation.trust_anchor_file: "),
        ("attestation: {trust_anchor_pem: '${env:UNSET}'}", "a value is required"),
        ("attestation: {trust_on_first_use: '${env:UNSET}'}", "a value is required"),
        ("attestation: {trust_anchor_file: /run/token, trust_on_first_use: true}", "only one of"),
    ] {
        let error = parse(&minimal(section)).err().unwrap();
        assert!(error.contains(expected), "{section}: {error}");
    }
}
