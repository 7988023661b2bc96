//! Upgrades: the check of a build in a package's plan, and the configurations that move with its rollout.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::assignments::RevisionRef;
use crate::states;

/// A configuration that each agent gets together with a package's build, and gives back together with it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CarriedConfig {
    /// The name of a configuration that is assigned to the package's agents, as their base or as a layer.
    pub config: String,
    /// Default: the latest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u32>,
    /// One assignment of the configuration. Default: all that govern any of the package's agents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assignment: Option<String>,
    /// Changes to the revision. The result is saved as a new one when the rollout starts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub renames: Vec<ComponentRename>,
}

/// A component type that has another name in a build.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ComponentRename {
    /// `receivers`, `processors`, `exporters`, `connectors` or `extensions`.
    pub section: String,
    /// Such as `otlphttp`.
    pub from: String,
    /// Such as `otlp_http`.
    pub to: String,
}

/// What supervisors say about a build that they have not installed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BuildCheck {
    /// Whether a supervisor is still at work. Repeat the request until it is not.
    pub pending: bool,
    /// One for each distinct configuration and platform, the largest first.
    pub results: Vec<BuildCheckResult>,
    /// The request's `configs`, with the renames that the build declares. Empty if it declares none that they use.
    pub offer: Vec<CarriedConfig>,
}

/// The check of one configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BuildCheckResult {
    /// The base and the layers that the agents would have. Empty if they run only their own files.
    pub configs: Vec<RevisionRef>,
    /// How many agents would have them.
    pub agents: u64,
    /// The result with these revisions.
    pub verdict: BuildVerdict,
    /// The result with `offer`, if that changes them.
    #[schema(required)]
    pub with_offer: Option<BuildVerdict>,
}

/// One supervisor's answer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BuildVerdict {
    /// `valid`, `invalid`, `not installable`, `pending` or `unchecked`.
    #[schema(value_type = states::BuildCheckState)]
    pub state: String,
    /// The host name, or else the instance_uid, of the agent that was asked.
    #[schema(required)]
    pub agent: Option<String>,
    /// The error, with secrets masked, or why there is no result.
    #[schema(required)]
    pub detail: Option<String>,
}

/// A revision that an assignment gives only to the agents that have certain builds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PairedRevision {
    /// The revision's number.
    pub revision: u32,
    /// The package and its first version that has the revision, such as `otelcol 0.167.0`; `null` for all other agents.
    #[schema(required)]
    pub build: Option<String>,
}
