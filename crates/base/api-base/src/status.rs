//! Conditions, which say whether an object works, and /api/v1/status, which lists those that need attention.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// One aspect of whether an object works. It is true when all is well. An object lists its conditions with the worst
/// first, so the first one has the health of the object.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Condition {
    /// The aspect, such as `Delivering`.
    #[serde(rename = "type")]
    pub condition_type: String,
    /// Whether it holds.
    #[schema(value_type = states::ConditionStatus)]
    pub status: String,
    /// What the status means for the object.
    #[schema(value_type = states::ObjectHealth)]
    pub health: String,
    /// When the status began (RFC 3339), if that is known.
    #[schema(required)]
    pub since: Option<String>,
    /// Why, for programs, such as `crash_loop`. Empty if the condition is true.
    pub reason: String,
    /// Why, in one sentence. Empty if the condition is true.
    pub message: String,
    /// An error text or other evidence.
    #[schema(required)]
    pub detail: Option<String>,
    /// A command that fixes the problem or shows how to.
    #[schema(required)]
    pub next_step: Option<String>,
    /// The alert rule that fires when the condition stays false.
    #[schema(value_type = states::AlertRuleName)]
    pub rule: String,
}

/// A condition that needs attention.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StatusItem {
    /// The kind of object.
    #[schema(value_type = states::ObjectKind)]
    pub kind: String,
    /// The object's name, such as `shop/web`. For agents, the labels that they share.
    pub subject: String,
    /// The number of affected objects.
    pub count: u64,
    /// The path of the object's page in the console.
    pub path: String,
    /// The condition, which is false or unknown.
    pub condition: Condition,
    /// When the silence that covers it ends (RFC 3339).
    #[schema(required)]
    pub silenced_until: Option<String>,
}

/// What is wrong, across both products.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Status {
    /// The worst health among the items, or `healthy` if there are none.
    #[schema(value_type = states::ObjectHealth)]
    pub health: String,
    /// The conditions in the caller's scope that are not true, the worst first. Inactive objects are left out.
    pub items: Vec<StatusItem>,
    /// Advice that does not affect the health, such as a database without a backup schedule.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<StatusItem>,
}

/// Something that only the user can supply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SetupItem {
    /// `bucket`, `recovery-file` or `alert-channel`.
    pub name: String,
    /// Whether it has been supplied.
    pub done: bool,
    /// Whether an admin has chosen to do without it.
    pub dismissed: bool,
    /// What is at risk without it.
    pub message: String,
    /// The command that supplies it or shows how to.
    pub next_step: String,
    /// The path of its page in the console.
    pub path: String,
}

/// Response of `GET /setup`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SetupList {
    /// Those that cannot matter yet are left out.
    pub items: Vec<SetupItem>,
    /// Whether the server has run for a day, after which an open item is a warning in the status.
    pub overdue: bool,
}

/// Body of `PUT /setup/{name}`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SetupChange {
    /// Whether to do without the item.
    pub dismissed: bool,
}
