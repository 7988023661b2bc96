//! The CLI accepts input as people type and save it, and prints nothing that a terminal would execute.

use crate::configs::{json, run_err, run_ok, write};
use crate::process::{Sandbox, text};

#[test]
fn lists_with_spaces_credentials_files_and_international_names_work() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&["--insecure-http", "--trusted-proxy", "192.0.2.1, 192.0.2.2"]);
    assert!(sandbox.log_in(&server, &[]).status.success());
    let rules =
        json(&sandbox, &["domains", "rules", "set", "bücher.test", "--allow", "192.0.2.1, 10.0.0.0/8"]);
    assert_eq!(rules["name"], "xn--bcher-kva.test");
    assert_eq!(rules["allow"], serde_json::json!(["192.0.2.1/32", "10.0.0.0/8"]));

    write(&sandbox, "cloudflare.ini", "# Cloudflare API token\r\ndns_cloudflare_api_token = t0k-en\r\n");
    let provider =
        ["--dns-provider=cloudflare", "--dns-zone=a.test, b.test", "--dns-endpoint=http://127.0.0.1:1"];
    let mut set = sandbox.command(&[&["ingress", "set"][..], &provider].concat());
    let output = set.stdin(std::fs::File::open(sandbox.path("cloudflare.ini")).unwrap()).output().unwrap();
    assert!(text(&output.stdout).contains("cloudflare for a.test, b.test"), "{}", text(&output.stderr));
}

#[test]
fn no_format_or_error_prints_controls_or_bidirectional_overrides() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&["--insecure-http"]);
    assert!(sandbox.log_in(&server, &[]).status.success());
    let body = "a\u{9b}2J\u{202e}b";
    write(&sandbox, "notes.txt", body);
    run_ok(&sandbox, &["configs", "apply", "-f", "notes.txt"]);
    assert_eq!(json(&sandbox, &["configs", "show", "notes"])["files"][0]["body"], body);
    let outputs =
        ["json", "yaml", "table"].map(|format| run_ok(&sandbox, &["configs", "show", "notes", "-o", format]));
    let error = run_err(&sandbox, &["configs", "apply", "notes", "-f", body], 3);
    for output in outputs.iter().chain([&error]) {
        assert!(output.contains("2J") && !output.contains(['\u{9b}', '\u{202e}']), "{output:?}");
    }
}
