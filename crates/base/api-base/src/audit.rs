//! /api/v1/audit: the audit log.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

use crate::states;

/// Query of `GET /audit` and of its export. Every field is optional.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct AuditFilter {
    /// The actor's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub actor: Option<String>,
    /// An action such as `config.create`, or a resource type such as `config`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<String>,
    /// An object such as `config/otel`, or a resource type such as `config`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub object: Option<String>,
    /// Start time (inclusive), RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// End time (exclusive), RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
}

impl AuditFilter {
    /// Returns the URL query string, without the question mark; empty if no filter is set.
    pub fn to_query_string(&self) -> String {
        let Self { actor, action, object, since, until } = self;
        let all =
            [("actor", actor), ("action", action), ("object", object), ("since", since), ("until", until)];
        let pairs = all.into_iter().filter_map(|(name, value)| {
            value.as_ref().map(|value| format!("{name}={}", crate::client::percent_encode(value)))
        });
        pairs.collect::<Vec<_>>().join("&")
    }
}

/// An audit log entry.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AuditItem {
    /// Increasing entry ID, as a decimal string.
    pub id: String,
    /// RFC 3339 timestamp.
    pub at: String,
    /// The actor.
    pub actor: AuditActor,
    /// Client address; empty for the server itself.
    pub address: String,
    /// The action, such as `config.create`.
    pub action: String,
    /// The affected object, such as `config/otel`.
    pub object: String,
    /// Relevant values before the change. Never includes secrets or configuration contents.
    #[schema(required)]
    pub before: Option<Value>,
    /// Relevant values after the change.
    #[schema(required)]
    pub after: Option<Value>,
}

/// The actor of a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditActor {
    /// `user`, `token` (an API token) or `system` (the server, or a local command on its machine).
    #[schema(value_type = states::ActorKind)]
    pub kind: String,
    /// The user's name, or the token's label and number.
    pub name: String,
}

/// Response of `GET /audit`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AuditPage {
    /// Newest first.
    pub items: Vec<AuditItem>,
    /// Cursor of the next page; `null` on the last page.
    #[schema(required)]
    pub next_cursor: Option<String>,
    /// Total number of matching entries.
    pub total: u64,
}
