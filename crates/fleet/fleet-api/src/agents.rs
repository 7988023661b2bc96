//! /api/v1/agents: the agent list and agent details.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

use crate::states;

/// Body of `POST /agents/forget`. Connected agents are never forgotten.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ForgetAgents {
    /// Agents by instance_uid. Conflicts with `selector`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agents: Option<Vec<String>>,
    /// Agent selector; empty matches every agent. Conflicts with `agents`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// Only agents that have been disconnected for at least this many seconds.
    #[serde(default)]
    pub disconnected_seconds: u64,
    /// Only count the agents.
    #[serde(default)]
    pub dry_run: bool,
}

/// Response of `POST /agents/forget`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ForgottenAgents {
    /// The instance_uids of the agents that were forgotten, or would be.
    pub forgotten: Vec<String>,
    /// Matching agents that were kept, because they are connected or disconnected too recently.
    pub kept: u64,
}

/// Query of `GET /agents/attribute-keys`. Every field is optional.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct AttributeKeyQuery {
    /// Case-insensitive key prefix.
    pub prefix: Option<String>,
    /// Page size, 1 to 500. Default: 100.
    pub limit: Option<u32>,
}

/// Response of `GET /agents/attribute-keys`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AttributeKeys {
    /// Attribute and label keys in use, sorted.
    pub items: Vec<String>,
}

/// Query of `GET /agents`. Every field is optional; names are those of the query parameters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct AgentQuery {
    /// Kubernetes label-selector over attributes: `service.name=web,env in (prod, stage),!canary`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// Free text: part of the name, host, instance id or instance_uid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub q: Option<String>,
    /// `connected`, `silent` or `disconnected`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// `healthy`, `unhealthy` or `unknown`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<String>,
    /// Only agents for which this condition is false or unknown: `Connected`, `Healthy`, `Delivering`, `Configured`,
    /// `InSync` or `Approved`. `any` selects all that need attention.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
    /// State of its configuration: `in sync`, `offered`, `applying`, `failed`, `drifted`, `not configurable` or
    /// `unmanaged`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_state: Option<String>,
    /// Name of the assigned configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<String>,
    /// Whether to include replaced agents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced: Option<bool>,
    /// `name`, `last_seen`, …; a leading `-` reverses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sort: Option<String>,
    /// Page size, 1 to 500. Default: 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// `next_cursor` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

impl AgentQuery {
    /// Returns the URL query string, without the question mark; empty if no field is set.
    pub fn to_query_string(&self) -> String {
        let Self {
            selector,
            q,
            state,
            health,
            condition,
            config_state,
            config,
            replaced,
            sort,
            limit,
            cursor,
        } = self;
        let text = |name: &'static str, value: &Option<String>| {
            value.as_ref().map(|value| format!("{name}={}", api_base::client::percent_encode(value)))
        };
        let parts = [
            text("selector", selector),
            text("q", q),
            text("state", state),
            text("health", health),
            text("condition", condition),
            text("config_state", config_state),
            text("config", config),
            replaced.map(|replaced| format!("replaced={replaced}")),
            text("sort", sort),
            limit.map(|limit| format!("limit={limit}")),
            text("cursor", cursor),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join("&")
    }
}

/// Response of `GET /agents`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AgentPage {
    /// The page's agents.
    pub items: Vec<AgentSummary>,
    /// Cursor of the next page; `null` on the last page.
    #[schema(required)]
    pub next_cursor: Option<String>,
    /// Total number of matching agents.
    pub total: u64,
}

/// Summary of an agent.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AgentSummary {
    /// The agent's identity: a UUID as text.
    pub instance_uid: String,
    /// `service.name`.
    #[schema(required)]
    pub name: Option<String>,
    /// `service.namespace`.
    #[schema(required)]
    pub namespace: Option<String>,
    /// `service.version`.
    #[schema(required)]
    pub version: Option<String>,
    /// `service.instance.id`.
    #[schema(required)]
    pub instance_id: Option<String>,
    /// `host.name`.
    #[schema(required)]
    pub host: Option<String>,
    /// `os.type`.
    #[schema(required)]
    pub os: Option<String>,
    /// `connected`, `silent` or `disconnected`.
    #[schema(value_type = states::ConnectionState)]
    pub state: String,
    /// Transport of the last connection: `websocket` or `http`.
    #[schema(value_type = Option<states::Transport>, required)]
    pub transport: Option<String>,
    /// Remote address of the connection.
    #[schema(required)]
    pub peer_address: Option<String>,
    /// When it connected; `null` while disconnected.
    #[schema(required)]
    pub connected_since: Option<String>,
    /// When it was last seen.
    #[schema(required)]
    pub last_seen: Option<String>,
    /// Its last health report; `null` if it never reported health, and while it is disconnected.
    #[schema(required)]
    pub healthy: Option<bool>,
    /// The status text of that report.
    #[schema(required)]
    pub health_status: Option<String>,
    /// Reported remote configuration status; `null` if never reported.
    #[schema(required)]
    pub remote_config: Option<RemoteConfig>,
    /// Capability names, as in the OpAMP specification.
    pub capabilities: Vec<String>,
    /// The agent that replaced this one.
    #[schema(required)]
    pub replaced_by: Option<String>,
    /// The agent that this one replaced.
    #[schema(required)]
    pub replaces: Option<String>,
    /// Labels set by operators.
    #[serde(default)]
    #[schema(required)]
    pub labels: BTreeMap<String, String>,
    /// The assigned configuration and its state.
    #[serde(default)]
    #[schema(required)]
    pub config: AgentConfig,
    /// Whether it works, the worst condition first. Conditions that do not apply to it are left out.
    #[serde(default)]
    #[schema(required)]
    pub conditions: Vec<api_base::status::Condition>,
    /// The exporters that make `Delivering` false. The agent itself may report them as healthy.
    #[serde(default)]
    #[schema(required)]
    pub failing_exporters: Vec<FailingExporter>,
}

/// An exporter that does not deliver, according to the Collector's own metrics.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FailingExporter {
    /// Such as `otlp/backend`.
    pub id: String,
    /// Such as `logs`.
    pub signal: String,
    /// Whether it queues or drops its data.
    pub message: String,
    /// When it began to fail (RFC 3339).
    pub since: String,
}

impl FailingExporter {
    /// Whether it is the exporter with this ID in the pipeline with this name.
    pub fn is(&self, pipeline: &str, id: &str) -> bool {
        self.id == id && pipeline.split('/').next() == Some(&self.signal)
    }
}

/// An agent's assigned configuration and its state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AgentConfig {
    /// `in sync`, `offered`, `applying`, `failed`, `drifted`, `not configurable` or `unmanaged`.
    #[schema(value_type = states::ConfigState)]
    pub state: String,
    /// Name of the configuration.
    #[schema(required)]
    pub config: Option<String>,
    /// Number of the revision.
    #[schema(required)]
    pub revision: Option<u32>,
    /// The assignment that selects it.
    #[schema(required)]
    pub assignment: Option<String>,
    /// Whether the agent is pinned to the revision.
    #[serde(rename = "override")]
    pub pinned: bool,
    /// Why it failed or cannot be configured.
    #[schema(required)]
    pub reason: Option<String>,
    /// The layers that caused the failure, separated by commas; absent if the base may have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_layers: Option<String>,
}

/// An agent's reported remote configuration status.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RemoteConfig {
    /// `unset`, `applied`, `applying` or `failed`.
    #[schema(value_type = states::RemoteConfigState)]
    pub status: String,
    /// Why it failed.
    #[schema(required)]
    pub error: Option<String>,
}

/// Response of `GET /agents/{uid}`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AgentDetail {
    /// The fields shown in the agent list.
    #[serde(flatten)]
    pub summary: AgentSummary,
    /// Its attributes.
    pub description: Description,
    /// All reported capability bits, as a decimal string (JSON numbers lose precision above 2^53).
    pub capability_bits: String,
    /// Capability bits unknown to this version, as a decimal string.
    pub unknown_capability_bits: String,
    /// Whether the agent requires message attestation, so that the server signs its messages to it.
    #[serde(default)]
    pub signed_messages: bool,
    /// The health tree.
    #[schema(required)]
    pub health: Option<Health>,
    /// The effective configuration, with secrets masked.
    #[schema(required)]
    pub effective_config: Option<EffectiveConfig>,
    /// Available components.
    #[schema(required)]
    pub components: Option<Components>,
    /// Package statuses, as reported.
    #[schema(required)]
    pub package_statuses: Option<Value>,
    /// Connection settings status, as reported.
    #[schema(required)]
    pub connection_settings_status: Option<Value>,
    /// Custom message capabilities that it supports.
    pub custom_capabilities: Vec<String>,
    /// The full remote configuration status.
    #[schema(required)]
    pub remote_config_status: Option<RemoteConfigStatus>,
    /// The sequence number of its last message; `null` while it is not connected here.
    #[schema(required)]
    pub sequence_num: Option<u64>,
    /// When its instance_uid was bound to a credential.
    #[schema(required)]
    pub enrolled_at: Option<String>,
    /// The credential it is bound to.
    #[schema(required)]
    pub credential: Option<CredentialRef>,
    /// When it was first seen.
    #[schema(required)]
    pub first_seen: Option<String>,
    /// The offered configuration; `null` if unmanaged.
    #[serde(default)]
    #[schema(required)]
    pub offered: Option<Offered>,
    /// Differences between the effective and offered configurations; `null` if unknown.
    #[serde(default)]
    #[schema(required)]
    pub drift: Option<Vec<Drift>>,
}

/// The configuration offered to an agent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Offered {
    /// Its name.
    pub config: String,
    /// Number of the revision.
    pub revision: u32,
    /// The hash that the agent reports for it, hex.
    pub hash: String,
    /// Its files, secrets masked.
    pub files: Vec<ConfigFile>,
}

/// A difference between an agent's effective and offered configurations.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Drift {
    /// Key path, such as `exporters.otlp.endpoint`, or a file name.
    pub path: String,
    /// The offered value, with secrets masked.
    pub offered: String,
    /// The effective value; `null` if missing.
    #[schema(required)]
    pub effective: Option<String>,
}

/// An agent's attributes, in the order reported.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Description {
    /// Attributes that identify the agent.
    pub identifying: Vec<Attribute>,
    /// Attributes that describe where and how it runs.
    pub non_identifying: Vec<Attribute>,
}

/// One attribute with its type.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Attribute {
    /// Its name, such as `host.name`.
    pub key: String,
    /// `string`, `bool`, `int`, `double`, `bytes`, `array`, `map` or `empty`.
    #[serde(rename = "type")]
    #[schema(value_type = states::AttributeType)]
    pub kind: String,
    /// The value. Integers and non-finite doubles are strings; bytes are base64.
    pub value: Value,
}

/// The health of a component and its subcomponents.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Health {
    /// Whether the component is healthy.
    pub healthy: bool,
    /// Human-readable status; may be empty.
    pub status: String,
    /// The last error; may be empty.
    pub last_error: String,
    /// When the component started.
    #[schema(required)]
    pub start_time: Option<String>,
    /// When the status was observed.
    #[schema(required)]
    pub status_time: Option<String>,
    /// Attributes of the component.
    pub attributes: Vec<Attribute>,
    /// Subcomponents.
    #[schema(no_recursion)]
    pub components: BTreeMap<String, Health>,
}

/// An agent's effective configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EffectiveConfig {
    /// Its files.
    pub files: Vec<ConfigFile>,
    /// SHA-256 of the report, hex.
    pub hash: String,
}

/// One file of a configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConfigFile {
    /// Its name, empty for an agent with a single file.
    pub name: String,
    /// MIME type, may be empty.
    pub content_type: String,
    /// The text, secrets masked.
    pub body: String,
    /// Whether anything was masked.
    pub redacted: bool,
    /// `utf8`, or `base64` for a binary body.
    #[schema(value_type = states::Encoding)]
    pub encoding: String,
}

/// An agent's available components.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Components {
    /// The agent's hash of the list, hex.
    pub hash: String,
    /// Name → {metadata, components}.
    pub tree: Value,
}

/// The full remote configuration status.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RemoteConfigStatus {
    /// Hash of the configuration that this status refers to, hex.
    pub hash: String,
    /// `unset`, `applied`, `applying` or `failed`.
    #[schema(value_type = states::RemoteConfigState)]
    pub status: String,
    /// Why it failed.
    #[schema(required)]
    pub error: Option<String>,
}

/// The credential that an agent is bound to.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CredentialRef {
    /// The enrolment token's id.
    pub id: String,
    /// Its label.
    pub label: String,
}
