//! /api/v1/assignments: assignments of configurations to agents, rollouts, previews and per-agent overrides. The
//! configuration files are in `crate::configs`.

mod staged;

use std::collections::BTreeMap;

use api_base::status::Condition;
use fleet_model::AssignmentState;
use fleet_model::assignment::actions::Action;
use fleet_model::assignment::conditions::TOLERATED;
use model::alert::Rule;
use model::condition::Health;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

pub use self::staged::{
    GateCoverage, RolloutFinding, RolloutPoint, RolloutPolicy, RolloutStage, RolloutStrategy, RolloutTimeline,
};
use crate::components::MissingComponents;
use crate::impact::{Impact, ImpactList};
use crate::states;
use crate::upgrades::{BuildCheck, CarriedConfig, PairedRevision};

/// Query of `GET /assignments`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct AssignmentQuery {
    /// Only assignments of this configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<String>,
    /// Only assignments in this state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// Page size, 1 to 500. Default: 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// `next_cursor` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// Response of `GET /assignments`, with the full status of each assignment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AssignmentPage {
    /// The page's assignments, highest priority first.
    pub items: Vec<Assignment>,
    /// Cursor of the next page; `null` on the last page.
    #[schema(required)]
    pub next_cursor: Option<String>,
    /// Total number of matches.
    pub total: u64,
}

/// Assigns a configuration to all agents that match a selector.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Assignment {
    /// Its id.
    pub id: String,
    /// The configuration's name.
    pub config: String,
    /// Agent selector; empty matches every agent.
    pub selector: String,
    /// The matching assignment with the highest priority wins; ties go to the older one.
    pub priority: i32,
    /// `rolling`, `paused`, `done`, `aborted`, `clearing`, `rolling back` or `rolled back`.
    #[schema(value_type = states::AssignmentState)]
    pub state: String,
    /// The target revision during a rollout, otherwise the settled revision.
    pub revision: u32,
    /// The revision for agents not released by a rollout; `null` until the first rollout completes.
    #[schema(required)]
    pub settled_revision: Option<u32>,
    /// Where a rollback goes: the last earlier revision that its agents ran; `null` if none is on record.
    #[serde(default)]
    #[schema(required)]
    pub rollback_revision: Option<u32>,
    /// What an operator can do with it now. `withdraw` is a rollback without an earlier revision: delete it with `clear`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<states::AssignmentAction>>)]
    pub actions: Option<Vec<String>>,
    /// Batch size, as a percentage of eligible agents (1 to 100).
    pub batch_percent: u32,
    /// Why the rollout is paused, or was aborted or rolled back.
    #[schema(required)]
    pub pause: Option<Pause>,
    /// Rollout progress.
    pub progress: Progress,
    /// Who created it.
    pub created_by: String,
    /// RFC 3339 timestamp.
    pub created_at: String,
    /// Time of the last change, RFC 3339. For a paused or finished rollout this is when it stopped, unless
    /// the selector or priority changed later.
    pub updated_at: String,
    /// How many of the agents in `progress.applied` last reported that they are unhealthy.
    #[serde(default)]
    #[schema(required)]
    pub unhealthy: u64,
    /// The batch size of the current or last rollout; `batch_percent` is the default for the next one.
    #[serde(default)]
    #[schema(required)]
    pub rollout_batch_percent: Option<u32>,
    /// What is assigned: `config`, `package`, `opamp`, `telemetry` or `other`.
    #[serde(default)]
    #[schema(value_type = states::AssignmentKind, required)]
    pub kind: String,
    /// Whether the configuration is a layer, merged into each agent's base configuration.
    #[serde(default)]
    #[schema(required)]
    pub layer: bool,
    /// The secret whose next value it rolls out. Its layer is then Muster's own, and not to be edited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub staged_secret: Option<String>,
    /// If a package's rollout has carried one of its revisions: what its agents get with each build.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paired_revisions: Vec<PairedRevision>,
    /// For a package, the version of `revision`.
    #[serde(default)]
    #[schema(required)]
    pub version: Option<String>,
    /// The defaults for its rollouts; only the fields that were set.
    #[serde(default)]
    #[schema(required)]
    pub strategy: RolloutStrategy,
    /// The strategy of the current or last rollout, with every field.
    #[serde(default)]
    #[schema(required)]
    pub rollout_strategy: RolloutStrategy,
    /// Progress of that rollout.
    #[serde(default)]
    #[schema(required)]
    pub stage: RolloutStage,
    /// Gate coverage of the rollout; absent if it was not recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gates: Option<GateCoverage>,
    /// In the response to a change, the effects of its plan.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<crate::impact::PlannedEffect>,
    /// Whether its agents run the revision (`Succeeded`), and whether a rollout can go on (`Progressing`), the worst
    /// first. `state` says only whether the rollout has ended.
    #[serde(default)]
    #[schema(required)]
    pub conditions: Vec<Condition>,
}

impl Assignment {
    /// Whether the server lists this action.
    pub fn allows(&self, action: Action) -> bool {
        self.actions.iter().flatten().any(|name| name == action.as_str())
    }

    /// Whether a gate has rolled it back, or is doing so.
    pub fn is_reverted(&self) -> bool {
        matches!(self.state.parse(), Ok(AssignmentState::RollingBack | AssignmentState::RolledBack))
    }

    /// The condition that makes a command or a Git source fail that waits for the rollout.
    pub fn failure(&self) -> Option<&Condition> {
        self.conditions.iter().find(|condition| {
            condition.rule == Rule::RolloutFailed.as_str()
                && Health::of(&condition.health) >= Some(Health::Warning)
                && !TOLERATED.contains(&condition.reason.as_str())
        })
    }
}

/// Why a rollout is paused.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Pause {
    /// `failed`, `health lost`, `no answer`, `left`, `restart loop`, `disconnected`, `telemetry`, `no canary` or
    /// `operator`.
    #[schema(value_type = states::PauseKind)]
    pub kind: String,
    /// The instance_uid of the agent that stopped it.
    #[schema(required)]
    pub agent: Option<String>,
    /// `service.name` of that agent.
    #[schema(required)]
    pub agent_name: Option<String>,
    /// `host.name` of that agent.
    #[schema(required)]
    pub host: Option<String>,
    /// Human-readable reason.
    pub text: String,
}

/// Agent counts of an assignment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Progress {
    /// Agents that match the selector.
    pub matched: u64,
    /// Matching agents that are configurable and not assigned anything else.
    pub eligible: u64,
    /// Eligible agents released for the target revision.
    pub released: u64,
    /// Agents running the target revision.
    pub applied: u64,
    /// Agents that have not responded to the offer, or are applying it.
    pub applying: u64,
    /// Agents that failed to apply it.
    pub failed: u64,
    /// Connected agents not yet released.
    pub waiting: u64,
    /// Disconnected agents.
    pub offline: u64,
    /// Agents that do not accept remote configuration.
    pub incapable: u64,
    /// Agents with a higher-priority assignment or an override.
    pub outranked: u64,
}

/// Body of `POST /assignments`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewAssignment {
    /// A configuration's name, `layer/NAME` to add it as a layer, `package/NAME` or `connection/NAME`.
    pub config: String,
    /// Default: the latest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u32>,
    /// Agent selector; empty matches every agent.
    pub selector: String,
    /// Default: 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<i32>,
    /// 1 to 100. Default: 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch_percent: Option<u32>,
    /// For a package, the configurations that move with its build.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub configs: Vec<CarriedConfig>,
    /// For this rollout, and the default for later ones.
    #[serde(default, skip_serializing_if = "RolloutStrategy::is_empty")]
    pub strategy: RolloutStrategy,
}

/// Body of `PATCH /assignments/{id}`. Omitted fields are unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AssignmentPatch {
    /// Agent selector.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// Priority; the highest wins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<i32>,
    /// 1 to 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch_percent: Option<u32>,
    /// For the rollout in progress and for later ones.
    #[serde(default, skip_serializing_if = "RolloutStrategy::is_empty")]
    pub strategy: RolloutStrategy,
}

/// Body of `POST /assignments/{id}/revision`: a rollout to another revision, newer or older.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetRevision {
    /// The revision's number.
    pub revision: u32,
    /// 1 to 100. Default: the assignment's batch size or stages, the last rollout's for the current revision, or 100
    /// for an older one that has run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch_percent: Option<u32>,
    /// For a package, the configurations that move with its build.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub configs: Vec<CarriedConfig>,
    /// For this rollout only.
    #[serde(default, skip_serializing_if = "RolloutStrategy::is_empty")]
    pub strategy: RolloutStrategy,
}

/// Body of `POST /assignments/{id}/retry`: another rollout of the assignment's current revision.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Retry {
    /// The revision that the assignment must be at; otherwise the response is 409.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u32>,
    /// For `traces`, `metrics`, `logs` or `profiles`, the percentage by which this revision may send less, 0 to 100.
    /// Omitted signals keep what an earlier retry of the revision accepted.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub accept_drop: BTreeMap<String, u32>,
    /// Accepts the findings and the drop in volume that stopped the rollout, for this revision.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub accept_findings: bool,
    /// 1 to 100. Default: the batch size or stages of the last rollout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub batch_percent: Option<u32>,
    /// For this rollout only.
    #[serde(skip_serializing_if = "RolloutStrategy::is_empty")]
    pub strategy: RolloutStrategy,
}

/// Body of `POST /assignments/{id}/pause` and `/abort`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Reason {
    /// The reason to record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Query of `DELETE /assignments/{id}`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct DeleteAssignment {
    /// Whether to clear the configuration from the agents. By default they keep it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clear: Option<bool>,
}

/// Query of `GET /assignments/{id}/agents`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct AssignedQuery {
    /// A state of an agent's configuration, or `waiting`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// Page size, 1 to 500. Default: 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// `next_cursor` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// Response of `GET /assignments/{id}/agents`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AssignedPage {
    /// The page's agents.
    pub items: Vec<AssignedAgent>,
    /// Cursor of the next page; `null` on the last page.
    #[schema(required)]
    pub next_cursor: Option<String>,
    /// Total across all pages.
    pub total: u64,
}

/// An agent's status within an assignment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AssignedAgent {
    /// The agent's instance_uid.
    pub instance_uid: String,
    /// `service.name`.
    #[schema(required)]
    pub name: Option<String>,
    /// `host.name`.
    #[schema(required)]
    pub host: Option<String>,
    /// `connected`, `silent` or `disconnected`.
    #[schema(value_type = states::ConnectionState)]
    pub connection: String,
    /// The state of its configuration, as in [`crate::agents::AgentConfig`].
    #[schema(value_type = states::ConfigState)]
    pub state: String,
    /// Its desired revision.
    #[schema(required)]
    pub revision: Option<u32>,
    /// Why it failed.
    #[schema(required)]
    pub error: Option<String>,
    /// Whether the rollout has released it.
    pub released: bool,
}

/// Body of `POST /assignments/preview`: a dry run of creating or updating an assignment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PreviewRequest {
    /// A configuration's name, `layer/NAME` to add it as a layer, `package/NAME` or `connection/NAME`.
    pub config: String,
    /// Default: the latest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u32>,
    /// Agent selector; empty matches every agent.
    pub selector: String,
    /// Default: 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<i32>,
    /// 1 to 100. Default: 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch_percent: Option<u32>,
    /// The assignment to update. Omit to preview a new one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assignment: Option<String>,
    /// Maximum number of agents to list, 0 to 500. Default: 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// As in the request that starts the rollout.
    #[serde(default, skip_serializing_if = "RolloutStrategy::is_empty")]
    pub strategy: RolloutStrategy,
    /// Up to 500 other rollouts that start together with this one. `impact` judges their merge.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub with: Vec<Companion>,
    /// Plan these files as the next revision, without saving them. Conflicts with `revision` and `with`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<crate::configs::NewFile>,
    /// For a package, the configurations that move with its build.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub configs: Vec<CarriedConfig>,
    /// For a top-level package: one supervisor for each distinct configuration downloads the build and validates that
    /// with it. Requires the operator role.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub check_build: bool,
}

/// A rollout that starts together with the previewed one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Companion {
    /// A configuration's name, or `layer/NAME`.
    pub config: String,
    /// The revision's number.
    pub revision: u32,
    /// Agent selector; empty matches every agent.
    pub selector: String,
    /// Default: the assignment's, or 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<i32>,
    /// The assignment to update. Omit for a new one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assignment: Option<String>,
}

/// Response of `POST /assignments/preview`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Preview {
    /// Number of agents that match the selector.
    pub matched: u64,
    /// How many would get this revision from this assignment.
    pub gets: u64,
    /// Of those, how many do not have it yet.
    pub changes: u64,
    /// Of those, how many are disconnected and get it on reconnect.
    pub offline: u64,
    /// How many match and cannot be configured.
    pub incapable: u64,
    /// How many match but have a higher-priority assignment.
    pub outranked: u64,
    /// How many match and are pinned to a revision.
    pub overridden: u64,
    /// How many batches the rollout would have.
    pub batches: u32,
    /// The first agents; those that would change come first.
    pub agents: Vec<PreviewAgent>,
    /// Total count.
    pub total: u64,
    /// The agents that lack components to run it.
    #[serde(default)]
    #[schema(required)]
    pub missing_components: MissingComponents,
    /// The number of agents in each stage.
    #[serde(default)]
    #[schema(required)]
    pub stages: Vec<u64>,
    /// The strategy that the rollout would have, with every field.
    #[serde(default)]
    #[schema(required)]
    pub strategy: RolloutStrategy,
    /// What the rollout would delete, stop or withhold.
    #[serde(default)]
    #[schema(required)]
    pub impact: Impact,
    /// For an existing assignment, the agents that it would no longer govern. `detail` says what becomes of each.
    #[serde(default)]
    #[schema(required)]
    pub leaving: ImpactList,
    /// For an existing assignment, the revision that its agents run, and so the one to compare with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base_revision: Option<u32>,
    /// Connection settings that agents would keep against expectation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The answer to `check_build`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build_check: Option<BuildCheck>,
    /// What the rollout's gates would cover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gates: Option<GateCoverage>,
}

/// The previewed outcome for one agent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PreviewAgent {
    /// The agent's instance_uid.
    pub instance_uid: String,
    /// `service.name`.
    #[schema(required)]
    pub name: Option<String>,
    /// `host.name`.
    #[schema(required)]
    pub host: Option<String>,
    /// `connected`, `silent` or `disconnected`.
    #[schema(value_type = states::ConnectionState)]
    pub connection: String,
    /// `gets`, `has it`, `offline`, `not configurable`, `outranked` or `overridden`.
    #[schema(value_type = states::PreviewEffect)]
    pub outcome: String,
    /// Explanation of the outcome, if needed.
    #[schema(required)]
    pub reason: Option<String>,
    /// Its currently assigned revision.
    #[schema(required)]
    pub now: Option<RevisionRef>,
    /// Its current configuration state, as in `AssignedAgent.state`; `null` if not evaluated yet.
    #[schema(value_type = Option<states::ConfigState>, required)]
    pub state: Option<String>,
}

/// A reference to a revision.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RevisionRef {
    /// The configuration's name.
    pub config: String,
    /// The revision's number.
    pub revision: u32,
}

/// Body of `PUT /agents/{uid}/config`: pins one agent to a revision.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewOverride {
    /// The configuration's name.
    pub config: String,
    /// Default: the latest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u32>,
}

/// Response of `PUT /agents/{uid}/config`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Override {
    /// The configuration's name.
    pub config: String,
    /// The revision that the agent is pinned to.
    pub revision: u32,
    /// Who pinned it.
    pub created_by: String,
    /// RFC 3339 timestamp.
    pub created_at: String,
    /// In the response to a change, the effects of its plan.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<crate::impact::PlannedEffect>,
}

/// Response of `GET /agents/{uid}/assignments`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AgentAssignmentList {
    /// One item per package and per kind of connection settings.
    pub items: Vec<AgentAssignment>,
}

/// A package or connection profile that is assigned to an agent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AgentAssignment {
    /// The assignment's ID.
    pub assignment: String,
    /// `package`, `opamp`, `telemetry` or `other`.
    #[schema(value_type = states::AssignmentKind)]
    pub kind: String,
    /// `package/NAME` or `connection/NAME`.
    pub config: String,
    /// The revision released to the agent; `null` while it waits for its batch.
    #[schema(required)]
    pub revision: Option<u32>,
    /// For a package, the version of `revision`.
    #[schema(required)]
    pub version: Option<String>,
    /// As in [`AssignedAgent`].
    #[schema(value_type = states::ConfigState)]
    pub state: String,
    /// The error or progress.
    #[schema(required)]
    pub reason: Option<String>,
}
