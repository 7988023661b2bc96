//! Shell completion, tested with a real bash.

use std::process::Command;

use crate::process::{Sandbox, text};

/// Bash's completions for the last of `words`. Flags are included only if that word starts with a dash.
fn completions(sandbox: &Sandbox, words: &[&str]) -> Vec<String> {
    let script = r#"source <(muster completion bash); COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); COMP_TYPE=9
        _clap_complete_muster muster "${COMP_WORDS[COMP_CWORD]}" "${COMP_WORDS[COMP_CWORD-1]}"
        printf '%s\n' "${COMPREPLY[@]}""#;
    let binary = std::path::Path::new(env!("CARGO_BIN_EXE_muster"));
    let path = format!("{}:{}", binary.parent().unwrap().display(), std::env::var("PATH").unwrap());
    let mut command = Command::new("bash");
    command.args(["-c", script, "bash", "muster"]).args(words);
    let output = sandbox.isolate(&mut command).env("PATH", path).output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{words:?}: {}", text(&output.stderr));
    let flags = words.last().is_some_and(|word| word.starts_with('-'));
    let is_candidate = |line: &&str| !line.is_empty() && line.starts_with('-') == flags;
    text(&output.stdout).lines().filter(is_candidate).map(str::to_owned).collect()
}

#[test]
fn completes_commands_flags_and_server_resource_names() {
    let sandbox = Sandbox::new();
    assert_eq!(completions(&sandbox, &["assign"]), ["assignments"]);
    assert_eq!(completions(&sandbox, &["hosts", "list", "--outp"]), ["--output"]);
    // Completion stays silent when not logged in; running the command reports that.
    assert_eq!(completions(&sandbox, &["configs", "show", ""]), [""; 0]);

    let server = sandbox.server(&["--insecure-http"]);
    assert!(sandbox.log_in(&server, &["--context", "here"]).status.success());
    let file = sandbox.path("collector.yaml");
    std::fs::write(&file, "receivers: {}\n").unwrap();
    for name in ["edge", "edges", "core"] {
        let output = sandbox.run(&["configs", "apply", name, "-f", file.to_str().unwrap()]);
        assert!(output.status.success(), "{}", text(&output.stderr));
    }
    assert_eq!(completions(&sandbox, &["configs", "show", ""]), ["core", "edge", "edges"]);
    assert_eq!(completions(&sandbox, &["configs", "show", "ed"]), ["edge", "edges"]);
    assert_eq!(completions(&sandbox, &["agents", "list", "--config", "c"]), ["core"]);
    assert_eq!(completions(&sandbox, &["users", "set", ""]), ["admin"]);
    assert_eq!(completions(&sandbox, &["context", "use", "h"]), ["here"]);
    // Candidates come from the server that the command line selects.
    assert_eq!(completions(&sandbox, &["--context", "other", "configs", "show", ""]), [""; 0]);
    let url = server.ready.console.clone();
    assert_eq!(completions(&sandbox, &["configs", "show", "--url", &url, "co"]), ["core"]);
    server.stop();
    assert_eq!(completions(&sandbox, &["configs", "show", ""]), [""; 0]);
}
