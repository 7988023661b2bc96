//! What the install scripts verify before they run a download. Shell functions stand in for the network and for root.

use std::fs;
use std::process::{Command, Output};

use crate::process::{Sandbox, text};

const INSTALL: &str = include_str!("../../../../../install.sh");
const JOIN: &str = include_str!("../../../../hosting/hosting/src/hosts/install.sh");
const KEY: &str = "RWTes6U2O16ijeI5ezur/+xDMP3x5cXJ84smsbIlbVITmdzg+lwmKujK";
const OTHER_KEY: &str = "RWQF00kT51SzPZODhIybp9APBikcVyAUXqjY9Nt/6S3kQnuaxhk1AEck";
/// By `KEY`, of a `SHA256SUMS` in which the tarball's hash is all `a`.
const SIGNATURE: &str =
    "RUTes6U2O16ijeDnrUt1wdr/ZdxIY8oWD+OXfz0QaV9dqtyDfgGqq0rg4l933LSeioXOdCBDv95Yaal1FCs1mHWs81fpRYoPDQk=";

fn shell(sandbox: &Sandbox, script: &str, args: &[&str]) -> Output {
    sandbox.isolate(Command::new("sh").args(["-c", script, "sh"]).args(args)).output().unwrap()
}

#[test]
fn install_sh_without_minisign_verifies_the_release_or_stops() {
    let sandbox = Sandbox::new();
    let [signed, replaced] = ["a", "b"].map(|digit| digit.repeat(64));
    fs::write(sandbox.path("SHA256SUMS.minisig"), format!("untrusted comment: test\n{SIGNATURE}\n")).unwrap();
    let (functions, _) = INSTALL.rsplit_once("main \"$@\"").unwrap();
    let no_openssl = "openssl() { return 127; }";
    for (hash, setup, is_accepted) in [
        (&signed, format!("default_key={KEY}"), true),
        (&replaced, format!("default_key={KEY} default_sums={replaced}"), false),
        (&signed, format!("default_key={KEY} required_key={OTHER_KEY}"), false),
        (&signed, format!("default_key={KEY}; {no_openssl}"), false),
        (&signed, format!("default_key={KEY} default_sums='0 {signed}'; {no_openssl}"), true),
        (&signed, format!("required_key={KEY} default_sums={signed}; {no_openssl}"), false),
        (&signed, format!("default_sums={signed}"), true),
        (&replaced, format!("default_sums={signed}"), false),
        (&signed, String::new(), false),
    ] {
        let line = format!("{hash}  muster-9.0.0-linux-amd64.tar.gz");
        fs::write(sandbox.path("SHA256SUMS"), format!("{line}\n")).unwrap();
        let script = format!(
            "{functions}\nhave() {{ false; }}\ndownload() {{ :; }}\nwork=. required_key= tarball=t line=$1\n{setup}\nverify_origin"
        );
        let output = shell(&sandbox, &script, &[&line]);
        assert_eq!(output.status.success(), is_accepted, "{setup}: {}", text(&output.stderr));
    }
}

#[test]
fn a_downloaded_collector_runs_only_if_it_has_the_published_or_the_given_checksum() {
    const PREPARE: &str = r#"mkdir bin web
        printf '#!/bin/sh\n' > bin/muster && printf '#!/bin/sh\ntouch ran\n' > otelcol-contrib && chmod +x bin/muster
        tar -czf archive otelcol-contrib && sha256sum bin/muster archive | cut -c 1-64"#;
    const STAND_INS: &str = r#"MUSTER_INSTALL_DIR=bin
        id() { echo 0; }
        uname() { [ "$1" = -s ] && echo Linux || echo x86_64; }
        curl() {
          while [ "$1" != --url ]; do shift; done
          case $2 in *.tar.gz) cp archive "$4" ;; *) cat "web/${2##*/}" ;; esac
        }"#;
    const ARCHIVE: &str = "otelcol-contrib_1.0.0_linux_amd64.tar.gz";
    const LIST: &str = "opentelemetry-collector-releases_otelcol-contrib_checksums.txt";
    let sandbox = Sandbox::new();
    let hashes = text(&shell(&sandbox, PREPARE, &[]).stdout);
    let (agent, good) = hashes.trim().split_once('\n').unwrap();
    let script = format!("{STAND_INS}\n{}", JOIN.replace("@HASHES@", &format!("x86_64) echo {agent} ;;")));
    // With this directory, the script would link the Collector into a supervisor that is installed here.
    let script = script.replace("/etc/muster-supervisor", "supervisor");
    let (bad, beside, mirror) =
        ("0".repeat(64), format!("{ARCHIVE}.sha256"), format!("http://mirror/{ARCHIVE}"));
    for (source, published, content, runs) in [
        ("1.0.0", LIST, format!("{bad}  {ARCHIVE}.sbom.json\n{good}  {ARCHIVE}\n"), true),
        ("1.0.0", LIST, format!("{bad}  {ARCHIVE}\n"), false),
        ("1.0.0", LIST, format!("{good}  other.tar.gz\n"), false),
        ("1.0.0", beside.as_str(), good.to_owned(), true),
        ("1.0.0", beside.as_str(), bad.clone(), false),
        (&format!("1.0.0#sha256={bad}"), beside.as_str(), good.to_owned(), false),
        (&mirror, beside.as_str(), good.to_owned(), false),
        (&format!("{mirror}#sha256={good}"), LIST, String::new(), true),
    ] {
        let published = sandbox.path("web").join(published);
        fs::write(&published, &content).unwrap();
        let output = shell(&sandbox, &script, &["--supervisor", &format!("--collector={source}")]);
        let has_run = fs::remove_file(sandbox.path("ran")).is_ok();
        assert_eq!(
            [has_run, output.status.success()],
            [runs; 2],
            "{source} {content}: {}",
            text(&output.stderr)
        );
        fs::remove_file(published).unwrap();
    }
}
