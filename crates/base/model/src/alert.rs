//! Alerts. A condition that is not true is a [`Problem`] of its [`Rule`], [`machine`] turns those into pending, firing
//! and resolved [`Alert`]s, and [`notify`] decides which messages each [`channel`] gets. An [`event`] goes to the same
//! channels, and [`retry`] decides what follows a failed delivery.

pub mod channel;
pub mod event;
pub mod machine;
pub mod notify;
pub mod retry;
mod rule;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::rule::Rule;
use crate::scope::Scope;
use crate::{Labels, RunningTime};

stored_states! {
    /// How urgent an alert is, in ascending order.
    pub enum Severity {
        Warning = "warning",
        Critical = "critical",
    }

    /// The kind of a notification channel.
    pub enum ChannelKind {
        Mail = "mail",
        Slack = "slack",
        Teams = "teams",
        Discord = "discord",
        Ntfy = "ntfy",
        PagerDuty = "pagerduty",
        Webhook = "webhook",
    }
}

impl ChannelKind {
    /// Whether a message opens an incident, which only a later message resolves.
    pub const fn tracks_incidents(self) -> bool {
        matches!(self, Self::PagerDuty)
    }
}

states! {
    /// The state of an alert.
    pub enum State {
        /// The condition has not lasted for the rule's delay yet.
        Pending = "pending",
        Firing = "firing",
        Resolved = "resolved",
    }
}

/// An operator's changes to a rule.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RuleSettings {
    /// Whether the rule is disabled.
    pub disabled: bool,
    /// See [`Rules::delay`].
    pub delay_seconds: Option<u64>,
    /// See [`Rules::resolve_after`].
    pub resolve_after_seconds: Option<u64>,
}

/// Operator overrides of rule settings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rules(pub BTreeMap<Rule, RuleSettings>);

impl Rules {
    /// Whether a rule raises alerts.
    pub fn is_enabled(&self, rule: Rule) -> bool {
        self.0.get(&rule).is_none_or(|it| !it.disabled)
    }

    /// How old a condition must be for its alert to fire.
    pub fn delay(&self, rule: Rule) -> Duration {
        let configured = self.0.get(&rule).and_then(|it| it.delay_seconds);
        Duration::from_secs(configured.unwrap_or(rule.definition().delay_minutes * 60))
    }

    /// How long a condition must be absent for its alert to end. Shorter gaps, as in a crash loop, do not count.
    pub fn resolve_after(&self, rule: Rule) -> Duration {
        let configured = self.0.get(&rule).and_then(|it| it.resolve_after_seconds);
        Duration::from_secs(configured.unwrap_or(rule.definition().resolve_minutes * 60))
    }
}

/// The resource that an alert belongs to. Determines who can see the alert and where it is sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Owner {
    /// A project, by name.
    Project(String),
    /// A host, by name, with its labels.
    Host(String, Labels),
    /// Agents that have these operator labels.
    Agents(Labels),
    /// An assignment, by the name of its configuration, with the labels that its selector requires.
    Assignment(String, Labels),
    /// The server itself, which no scope includes.
    Server,
}

impl Owner {
    /// The project's name.
    pub fn project(&self) -> Option<&str> {
        if let Self::Project(name) = self { Some(name) } else { None }
    }

    /// The host's name.
    pub fn host(&self) -> Option<&str> {
        if let Self::Host(name, _) = self { Some(name) } else { None }
    }

    /// Whether `scope` includes it. `None` includes everything.
    pub fn is_in(&self, scope: Option<&Scope>) -> bool {
        scope.is_none_or(|scope| match self {
            Self::Project(name) => scope.allows_project(name),
            Self::Host(_, labels) => scope.allows_host(labels),
            Self::Agents(labels) => scope.allows_agent(labels),
            Self::Assignment(config, labels) => scope.allows_config(config) && scope.allows_agent(labels),
            Self::Server => false,
        })
    }
}

/// A problem that currently exists. Its text is sent to external channels, so it must contain no secrets or log output.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    pub rule: Rule,
    /// What is affected, such as `shop/web`. With the rule, it identifies the alert.
    pub subject: String,
    /// What the subject belongs to.
    pub owner: Owner,
    /// A one-sentence description.
    pub summary: String,
    /// Number of affected items.
    pub count: u64,
    /// When it began, if the source knows.
    pub since: Option<RunningTime>,
    /// The rule and subject of an alert that explains this one and inhibits its notifications.
    pub cause: Option<(Rule, String)>,
    /// The command that fixes it or shows how to.
    #[serde(default)]
    pub next_step: Option<String>,
    /// The path of the subject's page in the console.
    #[serde(default)]
    pub path: Option<String>,
    /// Whether the source cannot determine if the condition holds. Such a condition neither raises nor resolves an
    /// alert.
    #[serde(skip)]
    pub is_unknown: bool,
}

impl Problem {
    /// Creates a condition with a count of one.
    pub fn new(rule: Rule, subject: impl Into<String>, owner: Owner, summary: impl Into<String>) -> Self {
        let (subject, summary) = (subject.into(), summary.into());
        Self {
            rule,
            subject,
            owner,
            summary,
            count: 1,
            since: None,
            cause: None,
            next_step: None,
            path: None,
            is_unknown: false,
        }
    }

    /// Creates a condition for a subject whose state is currently unknown.
    pub fn unknown(rule: Rule, subject: impl Into<String>) -> Self {
        Self { is_unknown: true, ..Self::new(rule, subject, Owner::Server, "") }
    }

    fn key(&self) -> (Rule, &str) {
        (self.rule, &self.subject)
    }

    fn cause_key(&self) -> Option<(Rule, &str)> {
        self.cause.as_ref().map(|(rule, subject)| (*rule, subject.as_str()))
    }
}

/// One occurrence of a condition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    /// Its ID, or 0 until it is stored.
    #[serde(skip)]
    pub id: i64,
    /// The condition as it was last seen.
    pub condition: Problem,
    /// When the condition began.
    pub started_at: RunningTime,
    /// When it fired.
    pub fired_at: Option<RunningTime>,
    /// When the condition cleared.
    pub clear_since: Option<RunningTime>,
    /// When it resolved.
    pub resolved_at: Option<RunningTime>,
}

impl Alert {
    pub const fn state(&self) -> State {
        match (self.fired_at, self.resolved_at) {
            (_, Some(_)) => State::Resolved,
            (Some(_), None) => State::Firing,
            (None, None) => State::Pending,
        }
    }
}

/// Suppresses the notifications of matching alerts for a period.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Silence {
    /// Its ID, or 0 until it is stored.
    #[serde(skip)]
    pub id: i64,
    /// Only alerts of this rule.
    pub rule: Option<Rule>,
    /// Only alerts of this project.
    pub project: Option<String>,
    /// Only alerts about this subject.
    pub subject: Option<String>,
    /// Only alerts in its author's scope.
    pub scope: Option<Scope>,
    pub comment: String,
    pub created_by: String,
    /// When it began.
    pub created_at: RunningTime,
    /// When it ends.
    pub until: RunningTime,
}

impl Silence {
    /// Whether it applies to a condition now.
    pub fn matches(&self, condition: &Problem, now: RunningTime) -> bool {
        let is_its_project =
            |pattern: &str| condition.owner.project().is_some_and(|project| matches_name(pattern, project));
        now < self.until
            && self.rule.is_none_or(|it| it == condition.rule)
            && self.project.as_deref().is_none_or(is_its_project)
            && self.subject.as_deref().is_none_or(|subject| matches_name(subject, &condition.subject))
            && condition.owner.is_in(self.scope.as_ref())
    }
}

/// As in a scope, a final `*` matches any ending.
fn matches_name(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
}

/// Which alerts and events a channel receives.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Route {
    /// The lowest severity.
    pub min_severity: Severity,
    /// Only alerts and events in this scope.
    pub scope: Option<Scope>,
    /// The types of events; `None` for the defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub events: Option<BTreeSet<event::EventKind>>,
}

impl Route {
    /// Whether it includes a condition.
    pub fn matches(&self, condition: &Problem) -> bool {
        condition.rule.severity() >= self.min_severity && condition.owner.is_in(self.scope.as_ref())
    }
}

#[cfg(test)]
mod tests;
