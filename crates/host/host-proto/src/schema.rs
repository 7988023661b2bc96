//! Generates the JSON Schema of this wire format from the message types. Only tests compile it and the derives that it
//! needs, so neither is in the binary.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use utoipa::ToSchema;

use crate::join::{JoinRequest, JoinResponse};
use crate::limits::MAX_SHORT_TEXT_CHARS;
use crate::{ToAgent, ToServer};

const DOCS_COPY: &str = include_str!("../../../../docs/api/host-protocol.schema.json");
const REF_PREFIX: &str = "#/$defs/";

/// The schema's `$defs`, by type name.
#[derive(Default)]
pub(crate) struct Definitions(BTreeMap<String, Value>);

impl Definitions {
    /// Defines `T` and every type that it contains, and returns a reference to it.
    fn define<T: ToSchema>(&mut self, name: &str) -> Value {
        let mut schemas = vec![(name.to_owned(), T::schema())];
        T::schemas(&mut schemas);
        for (name, schema) in schemas {
            let text = serde_json::to_string(&schema).unwrap().replace("#/components/schemas/", REF_PREFIX);
            let schema: Value = serde_json::from_str(&text).unwrap();
            let previous = self.0.insert(name.clone(), schema.clone());
            assert!(previous.is_none_or(|it| it == schema), "two types are named {name}; use `schema(as)`");
        }
        reference(name)
    }

    /// Returns the schema of a text frame whose `data` is a `T`.
    pub(crate) fn frame<T: ToSchema>(&mut self, kind: &str, type_name: &str) -> Value {
        let data = self.define::<T>(type_name.trim_start_matches("Box<").trim_end_matches('>'));
        let id = json!({ "type": "string", "maxLength": MAX_SHORT_TEXT_CHARS });
        json!({
            "title": kind,
            "type": "object",
            "required": ["type", "data"],
            "properties": { "type": { "const": kind }, "id": id, "re": id, "data": data },
        })
    }
}

fn reference(name: &str) -> Value {
    json!({ "$ref": format!("{REF_PREFIX}{name}") })
}

fn document() -> Value {
    let mut definitions = Definitions::default();
    definitions.define::<JoinRequest>("JoinRequest");
    definitions.define::<JoinResponse>("JoinResponse");
    let to_server = json!({ "oneOf": ToServer::frame_schemas(&mut definitions) });
    let to_agent = json!({ "oneOf": ToAgent::frame_schemas(&mut definitions) });
    definitions.0.extend([("ToServer".to_owned(), to_server), ("ToAgent".to_owned(), to_agent)]);
    json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "Muster host protocol",
        "description": "A text frame of the subprotocol hostagent.v1. The bodies of a join are JoinRequest and \
            JoinResponse. Later versions may add fields, message types and enum values.",
        "anyOf": [reference("ToServer"), reference("ToAgent")],
        "$defs": definitions.0,
    })
}

#[test]
fn docs_copy_matches_the_types() {
    let generated = document();
    // This crate writes no files, so the script takes the schema from the test's output.
    println!("\n{generated:#}");
    let copy: Value = serde_json::from_str(DOCS_COPY).unwrap_or_default();
    assert!(copy == generated, "docs/api/host-protocol.schema.json is stale; run tools/host-schema");
}

#[test]
fn every_reference_is_defined() {
    let document = document();
    for rest in document.to_string().split(REF_PREFIX).skip(1) {
        let name = rest.split('"').next().unwrap();
        assert!(document["$defs"].get(name).is_some(), "{name} is not defined");
    }
}
