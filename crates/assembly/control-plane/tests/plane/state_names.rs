//! Checks that the model, OpenAPI document, CLI and console use the same state names.

use std::collections::BTreeSet;

use fleet_model::{AssignmentState, ConfigState, ConnectionState};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");

fn read(path: &str) -> String {
    std::fs::read_to_string(format!("{ROOT}/{path}")).unwrap()
}

fn name_set<'w>(names: impl IntoIterator<Item = &'w str>) -> BTreeSet<String> {
    names.into_iter().map(str::to_owned).collect()
}

/// Returns the keys of a status table in the console's source. Each key must equal the label that its entry displays.
fn table(source: &str, name: &str) -> BTreeSet<String> {
    let start = source.find(&format!("const {name}: Record<")).unwrap();
    let body = &source[start..];
    let body = &body[..body.find("\n};").unwrap()];
    let mut keys = BTreeSet::new();
    for line in body.lines().skip(1).filter(|line| line.starts_with("  ") && !line.starts_with("   ")) {
        let Some((key, entry)) = line.trim().split_once(':') else { continue };
        let key = key.trim_matches('\'').to_owned();
        if let Some((_, state_name)) = entry.split_once("word: '") {
            assert_eq!(state_name.split('\'').next(), Some(key.as_str()), "{name}: {line}");
        }
        keys.insert(key);
    }
    keys
}

#[test]
fn console_uses_the_api_state_names() {
    let source = read("console/src/lib/states.ts");
    assert_eq!(table(&source, "CONFIG"), name_set(ConfigState::ALL.map(ConfigState::as_str)));
    assert_eq!(table(&source, "ASSIGNMENT"), name_set(AssignmentState::ALL.map(AssignmentState::as_str)));
    assert_eq!(table(&source, "AGENT"), name_set(ConnectionState::ALL.map(ConnectionState::as_str)));
}

/// Returns the backticked names in a property's OpenAPI description.
fn documented_values(schema: &str, property: &str) -> BTreeSet<String> {
    let document: serde_json::Value = serde_json::from_str(&read("docs/api/openapi.json")).unwrap();
    let property = &document["components"]["schemas"][schema]["properties"][property];
    let text = property["description"].as_str().unwrap();
    name_set(text.split('`').skip(1).step_by(2))
}

#[test]
fn console_uses_the_documented_host_and_replica_states() {
    let source = read("console/src/lib/states.ts");
    let mut host = documented_values("Host", "state");
    host.extend(documented_values("Host", "mode"));
    // The console shows the mode next to the state only if it is not the default.
    host.remove("normal");
    host.insert("adopting".to_owned());
    assert_eq!(table(&source, "HOST"), host);
    assert_eq!(table(&source, "REPLICA"), documented_values("Replica", "state"));
}

#[test]
fn cli_and_docs_name_every_state() {
    let document = read("docs/api/openapi.json");
    let cli: String = ["args/labels.rs", "args/assignments.rs", "command/agents.rs", "command/rollout.rs"]
        .map(|file| read(&format!("crates/fleet/fleet-cli/src/{file}")))
        .concat();
    let guide = read("docs/guide/configurations.md");
    for state_name in AssignmentState::ALL.map(AssignmentState::as_str) {
        assert!(document.contains(state_name) && cli.contains(state_name), "{state_name}");
    }
    for state_name in ConnectionState::ALL.map(ConnectionState::as_str) {
        assert!(document.contains(state_name) && cli.contains(state_name), "{state_name}");
    }
    for state_name in ConfigState::ALL.map(ConfigState::as_str) {
        assert!(document.contains(state_name) && guide.contains(state_name), "{state_name}");
    }
}
