//! /api/v1/alerts, /alert-rules, /alert-silences and /alert-channels. Times are RFC 3339.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::scopes::Scope;
use crate::states;
use crate::status::Condition;
use crate::webhooks::WebhookDelivery;

/// A pending, firing or resolved alert.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Alert {
    /// Alert ID.
    pub id: i64,
    /// Name of the rule that raised the alert.
    #[schema(value_type = states::AlertRuleName)]
    pub rule: String,
    /// The rule's severity.
    #[schema(value_type = states::AlertSeverity)]
    pub severity: String,
    /// `pending`, `firing` or `resolved`.
    #[schema(value_type = states::AlertState)]
    pub state: String,
    /// What is affected: `project/service`, a host, a domain, or the labels that its agents share.
    pub subject: String,
    /// Human-readable summary.
    pub summary: String,
    /// Number of affected agents; 1 for other alerts.
    pub count: u64,
    /// Project that the alert belongs to.
    #[schema(required)]
    pub project: Option<String>,
    /// Host that the alert belongs to.
    #[schema(required)]
    pub host: Option<String>,
    /// When its condition began.
    pub started_at: String,
    /// When it fired.
    #[schema(required)]
    pub fired_at: Option<String>,
    /// When its condition cleared. The alert resolves if it stays clear.
    #[schema(required)]
    pub clear_since: Option<String>,
    /// When it resolved.
    #[schema(required)]
    pub resolved_at: Option<String>,
    /// When the silences that match the alert end.
    #[schema(required)]
    pub silenced_until: Option<String>,
    /// ID of the host alert that inhibits it and is sent instead.
    #[schema(required)]
    pub inhibited_by: Option<i64>,
    /// A command that fixes the problem or shows how to.
    #[serde(default)]
    #[schema(required)]
    pub next_step: Option<String>,
    /// The path of the subject's page in the console.
    #[serde(default)]
    #[schema(required)]
    pub path: Option<String>,
}

/// A list of alerts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AlertList {
    /// The alerts.
    pub items: Vec<Alert>,
}

/// A built-in rule and its settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AlertRule {
    /// Rule name.
    #[schema(value_type = states::AlertRuleName)]
    pub name: String,
    /// Condition that the rule detects.
    pub description: String,
    /// The severity of its alerts.
    #[schema(value_type = states::AlertSeverity)]
    pub severity: String,
    /// Whether it raises alerts.
    pub enabled: bool,
    /// How long a condition must last for its alert to fire.
    pub delay_seconds: u64,
    /// How long a condition must be absent for its alert to resolve.
    pub resolve_after_seconds: u64,
}

/// Every rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AlertRuleList {
    /// The rules.
    pub items: Vec<AlertRule>,
}

/// Body of `PATCH /alert-rules/{name}`. Omitted fields keep their values.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AlertRuleChange {
    /// Whether it raises alerts.
    pub enabled: Option<bool>,
    /// How long a condition must last for its alert to fire; at most 30 days.
    pub delay_seconds: Option<u64>,
    /// How long a condition must be absent for its alert to resolve; at most 30 days.
    pub resolve_after_seconds: Option<u64>,
}

/// Suppresses notifications for alerts that match all of its filters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Silence {
    /// Silence ID.
    pub id: i64,
    /// Only alerts of this rule.
    #[schema(required, value_type = Option<states::AlertRuleName>)]
    pub rule: Option<String>,
    /// Only alerts of this project.
    #[schema(required)]
    pub project: Option<String>,
    /// Only alerts with this subject.
    #[schema(required)]
    pub subject: Option<String>,
    /// Only alerts in this scope, which is the scope of the silence's creator.
    #[schema(required)]
    pub scope: Option<Scope>,
    /// Reason for the silence.
    pub comment: String,
    /// User who created the silence.
    pub created_by: String,
    /// Start time.
    pub created_at: String,
    /// End time.
    pub until: String,
}

/// The silences that have not ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SilenceList {
    /// Oldest first.
    pub items: Vec<Silence>,
}

/// Body of `POST /alert-silences`. Without filters, it matches every alert in the caller's scope.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSilence {
    /// Only alerts of this rule.
    #[schema(value_type = Option<states::AlertRuleName>)]
    pub rule: Option<String>,
    /// Only alerts of this project. A final `*` matches any ending.
    pub project: Option<String>,
    /// Only alerts with this subject. A final `*` matches any ending.
    pub subject: Option<String>,
    /// How long it lasts, at most 366 days.
    pub duration_seconds: u64,
    /// Reason for the silence.
    #[serde(default)]
    pub comment: String,
}

/// A notification channel for alerts and events. Its credentials are never shown.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AlertChannel {
    /// Channel name.
    pub name: String,
    /// Channel kind.
    #[schema(value_type = states::AlertChannelKind)]
    pub kind: String,
    /// Scheme, host and port of the channel's URL, and any email recipients.
    pub destination: String,
    /// The lowest severity that it receives.
    #[schema(value_type = states::AlertSeverity)]
    pub min_severity: String,
    /// It receives only alerts and events in this scope; `null`: all.
    #[schema(required)]
    pub scope: Option<Scope>,
    /// The event types that it receives.
    #[serde(default)]
    pub events: Vec<String>,
    /// Whether `events` are the defaults, because its route names none.
    #[serde(default)]
    pub has_default_events: bool,
    /// User who created the channel.
    pub created_by: String,
    /// Creation time.
    pub created_at: String,
    /// Number of queued messages.
    pub pending: u64,
    /// The delivery that was attempted last, with its error.
    #[schema(required)]
    pub last_delivery: Option<WebhookDelivery>,
    /// Whether it accepts messages.
    #[serde(default)]
    pub conditions: Vec<Condition>,
}

/// A list of channels.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AlertChannelList {
    /// Sorted by name.
    pub items: Vec<AlertChannel>,
    /// The event types that a channel can choose.
    #[serde(default)]
    pub event_types: Vec<String>,
}

/// The address and credentials of a channel.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ChannelDestination {
    /// For mail: `smtp://HOST[:587]` (STARTTLS), `smtps://HOST[:465]` or `smtp+insecure://HOST[:25]`. For ntfy: the
    /// topic's URL. For PagerDuty: empty, or another region's endpoint. Otherwise the webhook's URL.
    pub url: String,
    /// Username for the SMTP or ntfy server.
    pub username: Option<String>,
    /// That user's password, an ntfy access token, or PagerDuty's integration key.
    pub secret: Option<String>,
    /// Email sender address.
    pub from: Option<String>,
    /// Email recipient addresses.
    pub to: Vec<String>,
    /// CA certificates in PEM to verify a mail server with, instead of the system's.
    pub ca_pem: Option<String>,
}

impl std::fmt::Debug for ChannelDestination {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ChannelDestination").finish_non_exhaustive()
    }
}

/// Body of `POST /alert-channels`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewAlertChannel {
    /// Up to 63 letters, digits, `-` and `_`.
    pub name: String,
    /// Channel kind.
    #[schema(value_type = states::AlertChannelKind)]
    pub kind: String,
    /// Address and credentials of the channel.
    pub destination: ChannelDestination,
    /// Which alerts it receives; omitted: all.
    #[serde(default)]
    pub route: AlertRoute,
}

/// Which alerts and events a channel receives.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AlertRoute {
    /// The lowest severity; omitted: `warning`.
    #[schema(value_type = Option<states::AlertSeverity>)]
    pub min_severity: Option<String>,
    /// Only alerts and events in this scope; omitted: all.
    pub scope: Option<Scope>,
    /// The event types to send, whatever `min_severity` is; empty: none. If omitted, a channel for warnings gets
    /// rollbacks, paused rollouts, approval requests and failed backups. PagerDuty gets no events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub events: Option<Vec<String>>,
}

/// Body of `PATCH /alert-channels/{name}`. Each field that is given is replaced as a whole.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AlertChannelChange {
    /// Address and credentials of the channel.
    pub destination: Option<ChannelDestination>,
    /// Which alerts it receives.
    pub route: Option<AlertRoute>,
}

/// A channel that was created or changed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SavedAlertChannel {
    /// The channel.
    pub item: AlertChannel,
    /// For a new destination of the kind `webhook`: the signing secret, which is shown only once.
    #[schema(required)]
    pub secret: Option<String>,
}

impl std::fmt::Debug for SavedAlertChannel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SavedAlertChannel").field("item", &self.item).finish_non_exhaustive()
    }
}
