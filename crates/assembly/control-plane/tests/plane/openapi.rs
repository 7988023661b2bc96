//! The OpenAPI document, and its copy in the docs.

use control_plane::openapi_document as document;
use server_base::http::openapi::operations;
use server_base::http::preconditions::VERSIONED;

/// Path of the checked-in copy. Setting the variable below regenerates it.
const DOCS_COPY_PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/api/openapi.json");
const REGENERATE_ENV: &str = "MUSTER_WRITE_OPENAPI";

#[test]
fn docs_copy_matches_the_served_document() {
    let generated = document().to_pretty_json().unwrap() + "\n";
    if std::env::var_os(REGENERATE_ENV).is_some() {
        std::fs::write(DOCS_COPY_PATH, &generated).unwrap();
    }
    let copy = std::fs::read_to_string(DOCS_COPY_PATH).unwrap_or_default();
    assert!(copy == generated, "docs/api/openapi.json is stale, run `npm run api` in console/");
}

#[test]
fn every_versioned_operation_exists() {
    let mut missing: std::collections::BTreeSet<_> = VERSIONED.into();
    for mut item in document().paths.paths.into_values() {
        for (_, operation) in operations(&mut item) {
            missing.remove(operation.operation_id.as_deref().unwrap());
        }
    }
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn every_operation_has_a_unique_id_a_tag_and_a_summary() {
    let mut names = std::collections::BTreeSet::new();
    for (path, mut item) in document().paths.paths {
        for (_, operation) in operations(&mut item) {
            let name = operation.operation_id.clone().unwrap();
            assert!(names.insert(name.clone()), "{name} is the name of two operations");
            assert!(operation.summary.is_some() && operation.tags.is_some(), "{name} of {path}");
        }
    }
}

#[test]
fn no_state_is_published_as_free_text() {
    fn find(value: &serde_json::Value, at: &str, found: &mut Vec<String>) {
        for name in ["state", "phase", "mode", "role", "outcome"] {
            let field = &value["properties"][name];
            if field["type"].to_string().contains("string") && field["enum"].is_null() {
                found.push(format!("{at}.{name}"));
            }
        }
        for part in ["allOf", "oneOf"].into_iter().filter_map(|key| value[key].as_array()).flatten() {
            find(part, at, found);
        }
    }
    let mut found = Vec::new();
    for (name, schema) in document().components.unwrap().schemas {
        find(&serde_json::json!(schema), &name, &mut found);
    }
    // A saved view holds a filter of the agent list, not the state of anything.
    assert_eq!(found, ["ViewQuery.state"], "give each a `value_type` from its API crate's src/states.rs");
}
