//! The OpenAPI document, and its copy in the docs.

use control_plane::openapi_document as document;
use server_base::http::{openapi::operations, preconditions::VERSIONED};

/// Where the copy is, and how it is made anew.
const COPY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/api/openapi.json");
const WRITE: &str = "MUSTER_WRITE_OPENAPI";

#[test]
fn the_copy_in_the_documentation_is_what_the_router_serves() {
    let made = document().to_pretty_json().unwrap() + "\n";
    if std::env::var_os(WRITE).is_some() {
        std::fs::write(COPY, &made).unwrap();
    }
    let copy = std::fs::read_to_string(COPY).unwrap_or_default();
    assert!(copy == made, "docs/api/openapi.json is stale, run `npm run api` in console/");
}

#[test]
fn every_operation_that_compares_versions_is_there() {
    let mut left: std::collections::BTreeSet<_> = VERSIONED.into();
    for mut item in document().paths.paths.into_values() {
        for (_, operation) in operations(&mut item) {
            left.remove(operation.operation_id.as_deref().unwrap());
        }
    }
    assert!(left.is_empty(), "{left:?}");
}

#[test]
fn every_operation_has_a_name_of_its_own_a_tag_and_a_summary() {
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
    assert_eq!(found, ["ViewQuery.state"], "give each a `value_type` from crates/api/src/states.rs");
}
