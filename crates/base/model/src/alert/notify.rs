//! Decides which notifications a channel gets. It is notified once when an alert fires and, only if it was, once when
//! the alert resolves. Alerts of one rule that change at about the same time share a message.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Alert, Route, Rule, Rules, Silence, State};
use crate::{Scope, UnixMillis};

/// Maximum time that a message waits for more alerts of its rule.
const GROUP_WAIT: Duration = Duration::from_secs(15);
/// An alert is sent again when its count has grown by this factor, so that one lost agent does not hide an outage.
const RESEND_FACTOR: u64 = 10;
/// Maximum number of alerts listed in a message.
const MAX_LINES: usize = 20;
/// Maximum line length, in characters.
const MAX_LINE: usize = 300;

/// Record of the notification sent to a channel for a firing alert.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SentNotification {
    /// Thread ID of the first message about the alert.
    pub thread: String,
    /// The alert's count in the latest message.
    pub count: u64,
}

/// A notification, before it is formatted for a kind of channel. Every text is one line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// The rule of its alerts; `None` in a test message.
    pub rule: Option<Rule>,
    /// Whether the alerts resolved.
    pub resolved: bool,
    /// Shared by a message and the one that resolves all of its alerts.
    pub thread: String,
    /// The headline.
    pub title: String,
    /// The alerts' summaries.
    pub lines: Vec<String>,
    /// The IDs of its alerts.
    pub alerts: Vec<i64>,
}

/// The state that all channels share.
#[derive(Debug, Clone, Copy)]
pub struct AlertSnapshot<'a> {
    /// The unresolved alerts, and the resolved ones that a channel still considers firing.
    pub alerts: &'a [Alert],
    pub silences: &'a [Silence],
    pub rules: &'a Rules,
    pub now: UnixMillis,
}

/// A channel's route and notification state.
#[derive(Debug, Clone, Copy)]
pub struct Receiver<'a> {
    /// Which alerts it receives.
    pub route: &'a Route,
    /// The notifications sent to it, by alert ID.
    pub sent: &'a BTreeMap<i64, SentNotification>,
    /// Whether it tracks a thread as one incident, which may be resolved only with the last of its alerts.
    pub tracks_incidents: bool,
}

/// Returns the messages that are due, each with the new `SentNotification` of its firing alerts.
pub fn due_messages(
    snapshot: AlertSnapshot<'_>,
    receiver: Receiver<'_>,
) -> Vec<(Message, BTreeMap<i64, SentNotification>)> {
    let open = || snapshot.alerts.iter().filter(|it| it.resolved_at.is_none());
    // A channel that does not receive a host's alert must still be notified about the host's services.
    let causes: BTreeMap<_, _> = open()
        .filter(|it| receiver.route.matches(&it.condition))
        .map(|it| (it.condition.key(), it))
        .collect();
    let silences_of = |alert: &Alert| -> Vec<&Silence> {
        let applies =
            |it: &&Silence| it.matches(&alert.condition, snapshot.now) && reaches(it, alert, receiver.route);
        snapshot.silences.iter().filter(applies).collect()
    };
    // A silenced cause is never sent, so it can stand in only for the alerts in the scope of a silence.
    let inhibits = |cause: &Alert, effect: &Alert| {
        let silences = silences_of(cause);
        silences.is_empty()
            || receiver.sent.contains_key(&cause.id)
            || silences.iter().any(|it| effect.condition.owner.is_in(it.scope.as_ref()))
    };
    let is_new = |alert: &Alert| {
        let condition = &alert.condition;
        let is_inhibited = condition.cause_key().is_some_and(|cause| {
            causes.get(&cause).is_some_and(|it| inhibits(it, alert)) || alert.clear_since.is_some()
        });
        receiver.route.matches(condition) && !is_inhibited && silences_of(alert).is_empty()
    };
    let is_ongoing =
        |thread: &str| open().any(|it| receiver.sent.get(&it.id).is_some_and(|it| it.thread == thread));
    let mut groups: BTreeMap<(bool, Rule, Option<&str>), Vec<&Alert>> = BTreeMap::new();
    for alert in snapshot.alerts {
        let sent = receiver.sent.get(&alert.id);
        let thread = sent.filter(|_| receiver.tracks_incidents).map(|it| it.thread.as_str());
        let is_due = match alert.state() {
            State::Pending => false,
            State::Firing => {
                sent.is_none_or(|it| alert.condition.count >= it.count.saturating_mul(RESEND_FACTOR))
                    && is_new(alert)
            }
            State::Resolved => sent.is_some() && !thread.is_some_and(is_ongoing),
        };
        if is_due {
            groups
                .entry((alert.resolved_at.is_none(), alert.condition.rule, thread))
                .or_default()
                .push(alert);
        }
    }
    let has_waited = |rule: Rule, group: &[&Alert]| {
        let wait = GROUP_WAIT.min(snapshot.rules.delay(rule) / 2);
        group
            .iter()
            .filter_map(|it| it.resolved_at.or(it.fired_at))
            .any(|at| at.after(wait).is_due(snapshot.now, wait))
    };
    let ready = groups.into_iter().filter(|((_, rule, _), group)| has_waited(*rule, group));
    ready.filter_map(|(_, group)| message(snapshot, receiver, &group)).collect()
}

/// Whether a silence applies to a channel. Teams can share a host, and each keeps its alerts on its own channels.
fn reaches(silence: &Silence, alert: &Alert, route: &Route) -> bool {
    let team =
        route.scope.as_ref().filter(|it| !it.projects.is_empty() && alert.condition.owner.host().is_some());
    team.is_none()
        || Scope::intersection(silence.scope.as_ref(), team).is_some_and(|it| !it.projects.is_empty())
}

fn message(
    snapshot: AlertSnapshot<'_>,
    receiver: Receiver<'_>,
    group: &[&Alert],
) -> Option<(Message, BTreeMap<i64, SentNotification>)> {
    let first = group.first()?;
    let (rule, resolved) = (first.condition.rule, first.resolved_at.is_some());
    // The time keeps it unique after a restore.
    let new_thread = || format!("muster-{}-{}", first.id, first.started_at.0);
    let thread = receiver.sent.get(&first.id).map_or_else(new_thread, |it| it.thread.clone());
    let is_effect = |it: &&Alert| {
        it.resolved_at.is_none()
            && receiver.route.matches(&it.condition)
            && group.iter().any(|cause| it.condition.cause_key() == Some(cause.condition.key()))
    };
    let effects = snapshot.alerts.iter().filter(|_| !resolved).filter(is_effect);
    let listed: Vec<&Alert> = group.iter().copied().chain(effects).collect();
    let prefix = if resolved { "Was: " } else { "" };
    let mut lines: Vec<_> = listed
        .iter()
        .take(MAX_LINES)
        .map(|it| sanitize_line(&format!("{prefix}{}", it.condition.summary)))
        .collect();
    lines.extend((listed.len() > MAX_LINES).then(|| format!("And {} more.", listed.len() - MAX_LINES)));
    let others = if group.len() > 1 { format!(" and {} more", group.len() - 1) } else { String::new() };
    let state = if resolved { State::Resolved.as_str() } else { rule.severity().as_str() }.to_uppercase();
    let title = sanitize_line(&format!("[{state}] {}: {}{others}", rule.as_str(), first.condition.subject));
    let firing = group.iter().filter(|_| !resolved);
    let sent = firing
        .map(|it| (it.id, SentNotification { thread: thread.clone(), count: it.condition.count }))
        .collect();
    let alerts = group.iter().map(|it| it.id).collect();
    Some((Message { rule: Some(rule), resolved, thread, title, lines, alerts }, sent))
}

/// Truncates text and replaces characters that could start another line or header.
pub fn sanitize_line(text: &str) -> String {
    let is_break = |c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}');
    text.chars().take(MAX_LINE).map(|c| if is_break(c) { ' ' } else { c }).collect()
}
