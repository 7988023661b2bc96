//! `muster init` writes a Compose file, and never replaces or shadows one.

use std::fs;

use crate::process::{Sandbox, exists, text};

#[test]
fn init_writes_a_compose_file_only_where_there_is_none() {
    let sandbox = Sandbox::new();
    let refusal = || {
        let output = sandbox.run(&["init"]);
        assert!(!output.status.success());
        text(&output.stderr)
    };
    assert!(refusal().contains("no Dockerfile found"));
    fs::write(sandbox.path("Dockerfile"), "FROM node\r\nEXPOSE 3000\r\n").unwrap();
    fs::write(sandbox.path("docker-compose.yml"), "").unwrap();
    assert!(
        refusal().contains("docker-compose.yml already exists") && !exists(&sandbox.path("compose.yaml"))
    );
    fs::remove_file(sandbox.path("docker-compose.yml")).unwrap();

    let output = sandbox.run(&["init", "--domain", "shop.test", "--database", "postgres"]);
    assert!(text(&output.stdout).contains("Wrote compose.yaml."), "{}", text(&output.stderr));
    let written = fs::read_to_string(sandbox.path("compose.yaml")).unwrap();
    assert!(written.contains("    build: .\n    expose: [\"3000\"]\n"), "{written}");
    assert!(written.contains("{environment: MUSTER_POSTGRES_PASSWORD}"), "{written}");
    assert!(refusal().contains("compose.yaml already exists"));
    assert_eq!(fs::read_to_string(sandbox.path("compose.yaml")).unwrap(), written);
}

#[test]
fn init_writes_the_whole_app_and_keeps_the_ignore_rules_that_are_there() {
    let sandbox = Sandbox::new();
    for (name, content) in [
        ("package.json", r#"{"dependencies": {"express": "5", "pg": "8"}}"#),
        ("Procfile", "web: node server.js\nworker: node worker.js\nrelease: node migrate.js\n"),
        (".dockerignore", "notes"),
    ] {
        fs::write(sandbox.path(name), content).unwrap();
    }
    let output = sandbox.run(&["init"]);
    let reasons = text(&output.stderr);
    assert!(output.status.success() && reasons.contains("pg is a dependency"), "{reasons}");
    let read = |name| fs::read_to_string(sandbox.path(name)).unwrap();
    assert!(read("Dockerfile").contains("FROM node:"));
    assert!(read(".dockerignore").starts_with("notes\n") && read(".dockerignore").contains("**/.env\n"));
    for part in ["\n  worker:\n", "pre_deploy: true", "\n  postgres:\n"] {
        assert!(read("compose.yaml").contains(part), "{part}");
    }
}
