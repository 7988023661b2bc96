//! /api/v1/holds: changes that wait for a person.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// A change that waits for a person, because no confirmed plan covers its effects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Hold {
    /// The kind and the subject, such as `project:shop`.
    pub id: String,
    /// What is held.
    #[schema(value_type = states::HoldKind)]
    pub kind: String,
    /// The name of the affected object.
    pub subject: String,
    /// Why it is held, in one sentence.
    pub summary: String,
    /// The effects that a release confirms.
    pub effects: Vec<String>,
    /// When it began (RFC 3339), if that is known.
    #[schema(required)]
    pub since: Option<String>,
    /// What releasing it does.
    pub on_release: String,
    /// What discarding it does; null if it cannot be discarded.
    #[schema(required)]
    pub on_discard: Option<String>,
}

/// A list of holds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HoldList {
    /// The holds.
    pub items: Vec<Hold>,
}

/// Releases or discards a hold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct HoldAnswer {
    /// The hold's effects, as they were reviewed. The request fails with 409 if the hold has any others.
    pub effects: Vec<String>,
}
