//! Contexts, and error messages that name the rejected credential.

use serde_json::Value as Json;

use crate::process::{Sandbox, Server, text};

fn log_in(sandbox: &Sandbox, server: &Server, extra: &[&str]) -> String {
    let output = sandbox.log_in(server, extra);
    assert!(output.status.success(), "{}", text(&output.stderr));
    text(&output.stdout)
}

/// Runs a command and asserts its exit code. Returns standard output on success, otherwise standard error.
fn run(sandbox: &Sandbox, args: &[&str], code: i32) -> String {
    let output = sandbox.run(args);
    let (out, err) = (text(&output.stdout), text(&output.stderr));
    assert_eq!(output.status.code(), Some(code), "{args:?}: {out}{err}");
    if code == 0 { out } else { err }
}

#[test]
fn contexts_are_listed_switched_shown_and_removed_without_showing_a_token() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&["--insecure-http"]);
    assert!(run(&sandbox, &["context", "list"], 0).contains("muster login"));
    run(&sandbox, &["context", "show"], 3);
    assert!(log_in(&sandbox, &server, &["--context", "one"]).contains("Current context: one."));
    let message = log_in(&sandbox, &server, &["--context", "two"]);
    assert!(
        message.contains("Switched to context two; switch back with muster context use one."),
        "{message}"
    );
    let message = log_in(&sandbox, &server, &["--context", "three", "--keep-current"]);
    assert!(message.contains("saved but not selected; use it with --context three"), "{message}");

    let list: Json = serde_json::from_str(&run(&sandbox, &["contexts", "list", "-o", "json"], 0)).unwrap();
    let current: Vec<_> = list.as_array().unwrap().iter().filter(|one| one["current"] == true).collect();
    assert_eq!(
        (current.len(), &current[0]["name"], &current[0]["logged_in"]),
        (1, &"two".into(), &true.into())
    );
    assert!(!list.to_string().contains("mss_"), "{list}");
    assert!(run(&sandbox, &["context", "use", "one"], 0).contains(&server.ready.console));
    assert!(run(&sandbox, &["context", "show"], 0).contains("one"));
    assert!(run(&sandbox, &["context", "use", "nope"], 3).contains("Available: one, three, two"));

    // The flag is accepted before and after the subcommand.
    run(&sandbox, &["--context", "three", "agents", "list"], 0);
    run(&sandbox, &["agents", "list", "--context", "three"], 0);
    run(&sandbox, &["agents", "list", "--context", "nope"], 3);
    assert!(run(&sandbox, &["context", "rm", "one"], 0).contains("No current context"));
    run(&sandbox, &["agents", "list"], 4);
    run(&sandbox, &["context", "rm", "one"], 3);
    server.stop();
}

#[test]
fn dev_keeps_the_current_context_and_prints_how_to_use_its_own() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&["--insecure-http"]);
    log_in(&sandbox, &server, &["--context", "prod"]);
    let args = ["dev", "--no-demo-agent", "--opamp-listen", "127.0.0.1:0", "--listen", "127.0.0.1:0"];
    let args = [&args[..], &["--data-dir", "other"]].concat();
    let dev = sandbox.start(sandbox.command(&args));
    crate::process::wait_until_some(|| dev.out(), || dev.out().contains("--context dev").then_some(()));
    assert!(dev.out().contains("your current context stays prod"), "{}", dev.out());
    assert!(run(&sandbox, &["context", "show"], 0).contains("prod"));
    assert!(run(&sandbox, &["context", "show", "dev"], 0).contains(&dev.ready.console));
    run(&sandbox, &["agents", "list", "--context", "dev"], 0);
    dev.stop();
    server.stop();
}

#[test]
fn rejected_credential_is_named_by_its_source() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&["--insecure-http"]);
    log_in(&sandbox, &server, &["--context", "prod"]);
    let mut command = sandbox.command(&["agents", "list"]);
    let output = command.env("MUSTER_TOKEN", "muster_api_expired").output().unwrap();
    let err = text(&output.stderr);
    assert_eq!(output.status.code(), Some(4), "{err}");
    assert!(err.contains("rejected the token in MUSTER_TOKEN"), "{err}");
    assert!(
        err.contains("unset it to use the login of context \"prod\"") && err.lines().count() == 2,
        "{err}"
    );
    let err = run(&sandbox, &["agents", "list", "--token", "wrong\n"], 4);
    assert!(err.contains("the token in --token"), "{err}");
    // A token captured together with the surrounding output.
    let err = run(&sandbox, &["agents", "list", "--token", "mst_secret\nThis token is shown once."], 2);
    assert!(err.contains("must contain only the token") && err.contains("-o name"), "{err}");
    assert!(!err.contains("mst_secret"), "{err}");

    // End the session on the server but keep the stored token, as a logout from another machine would.
    let saved = std::fs::read(sandbox.path(".config/muster/contexts.json")).unwrap();
    run(&sandbox, &["logout"], 0);
    std::fs::write(sandbox.path(".config/muster/contexts.json"), saved).unwrap();
    let err = run(&sandbox, &["agents", "list"], 4);
    assert!(err.contains("the login of context \"prod\""), "{err}");
    assert!(err.contains(&format!("muster login {} --context prod", server.ready.console)), "{err}");
    server.stop();
}

#[test]
fn whoami_shows_the_identity_without_a_secret() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&["--insecure-http"]);
    log_in(&sandbox, &server, &["--context", "here"]);
    let printed = run(&sandbox, &["whoami"], 0);
    for line in
        ["user     admin", "role     admin", &format!("server   {}", server.ready.console), "context  here"]
    {
        assert!(printed.contains(line), "{line}: {printed}");
    }
    let me: Json = serde_json::from_str(&run(&sandbox, &["whoami", "-o", "json"], 0)).unwrap();
    let names: Vec<_> = me.as_object().unwrap().keys().collect();
    assert_eq!(names, ["context", "expires_at", "role", "scope", "url", "user"]);
    let created = run(&sandbox, &["api-tokens", "create", "ci", "--role", "viewer", "-o", "json"], 0);
    let created: Json = serde_json::from_str(&created).unwrap();
    let printed = run(&sandbox, &["whoami", "--token", created["token"].as_str().unwrap()], 0);
    for line in ["role     viewer", "context  none (using a token)", "until    never expires"] {
        assert!(printed.contains(line), "{line}: {printed}");
    }
    assert_eq!(run(&sandbox, &["whoami", "-o", "name"], 0).trim(), "admin");
    run(&sandbox, &["logout"], 0);
    run(&sandbox, &["whoami"], 4);
    server.stop();
}
