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
    assert!(
        copy == made,
        "docs/api/openapi.json is stale, run: {WRITE}=1 cargo nextest run -p control-plane openapi"
    );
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
