//! Decides which notifications a channel gets. It is notified once when an alert fires and, only if it was, once when
//! the alert resolves. Alerts of one rule that change at about the same time share a message.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::event::{Event, EventKind};
use super::{Alert, Owner, Problem, Route, Rule, Rules, Silence, State};
use crate::{RunningTime, Scope};

/// Maximum time that a message waits for more alerts of its rule.
const GROUP_WAIT: Duration = Duration::from_secs(15);
/// Maximum time that a firing alert waits for a cause that is still pending.
const CAUSE_WAIT: Duration = Duration::from_mins(15);
/// An alert is sent again when its count has grown by this factor, so that one lost agent does not hide an outage.
const RESEND_FACTOR: u64 = 10;
/// Maximum number of alerts listed in a message.
const MAX_LINES: usize = 20;
/// Maximum line length, in characters.
const MAX_LINE: usize = 300;

/// Record of the notification queued for a channel about a firing alert. The outbox keeps it until it is accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SentNotification {
    /// Thread ID of the first message about the alert.
    pub thread: String,
    /// The alert's count in the latest message, or 0 if that went to an earlier destination.
    pub count: u64,
}

/// A notification, before it is formatted for a kind of channel. Every text is one line.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// The rule of its alerts; `None` in an event or a test message.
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
    /// The type of its event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<EventKind>,
    /// A command to run next.
    #[serde(default)]
    pub next_step: Option<String>,
    /// The path of the console page to open; `None` for the list of alerts.
    #[serde(default)]
    pub path: Option<String>,
}

impl Message {
    pub fn of_event(Event { kind, notice, .. }: &Event) -> Self {
        Self {
            title: sanitize_line(&notice.title),
            lines: vec![sanitize_line(&notice.line)],
            event: Some(*kind),
            next_step: intact(&notice.next_step),
            path: intact(&notice.path),
            ..Self::default()
        }
    }
}

/// The state that all channels share.
#[derive(Debug, Clone, Copy)]
pub struct AlertSnapshot<'a> {
    /// The unresolved alerts, and the resolved ones that a channel still considers firing.
    pub alerts: &'a [Alert],
    pub silences: &'a [Silence],
    pub rules: &'a Rules,
    pub now: RunningTime,
}

/// A channel's route and notification state.
#[derive(Debug, Clone, Copy)]
pub struct Receiver<'a> {
    /// Its own name as the subject of an alert.
    pub subject: &'a str,
    /// Which alerts it receives.
    pub route: &'a Route,
    /// The notifications sent to it, by alert ID.
    pub sent: &'a BTreeMap<i64, SentNotification>,
    /// Whether it tracks a thread as one incident, which may be resolved only with the last of its alerts.
    pub tracks_incidents: bool,
}

impl Receiver<'_> {
    /// Telling a channel that it fails would only add to the messages that it fails to take.
    fn wants(&self, problem: &Problem) -> bool {
        self.route.matches(problem) && problem.key() != (Rule::ChannelFailing, self.subject)
    }
}

/// Returns the messages that are due, each with the new `SentNotification` of its firing alerts.
pub fn due_messages(
    snapshot: AlertSnapshot<'_>,
    receiver: Receiver<'_>,
) -> Vec<(Message, BTreeMap<i64, SentNotification>)> {
    let open = || snapshot.alerts.iter().filter(|it| it.resolved_at.is_none());
    // A channel that does not receive a host's alert must still be notified about the host's services.
    let causes: BTreeMap<_, _> =
        open().filter(|it| receiver.wants(&it.condition)).map(|it| (it.condition.key(), it)).collect();
    let is_silenced = |alert: &Alert| {
        let applies =
            |it: &Silence| it.matches(&alert.condition, snapshot.now) && reaches(it, alert, receiver.route);
        snapshot.silences.iter().any(applies)
    };
    // A cause stands in for its effects only if the channel has been told of it, or soon will be.
    let inhibits = |cause: &Alert, effect: &Alert| {
        let is_expected = cause.fired_at.is_some()
            || effect.fired_at.is_some_and(|fired_at| snapshot.now.since(fired_at) < CAUSE_WAIT);
        receiver.sent.get(&cause.id).is_some_and(|it| it.count > 0) || (is_expected && !is_silenced(cause))
    };
    let is_new = |alert: &Alert| {
        let condition = &alert.condition;
        let is_inhibited = condition.cause_key().is_some_and(|cause| {
            causes.get(&cause).is_some_and(|it| inhibits(it, alert)) || alert.clear_since.is_some()
        });
        receiver.wants(condition) && !is_inhibited && !is_silenced(alert)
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
        group.iter().filter_map(|it| it.resolved_at.or(it.fired_at)).any(|at| at.after(wait) <= snapshot.now)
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
    let listed = if resolved { group.to_vec() } else { with_effects(snapshot, receiver, group) };
    let prefix = if resolved { "Was: " } else { "" };
    let mut lines: Vec<_> = listed
        .iter()
        .take(MAX_LINES)
        .map(|it| sanitize_line(&format!("{prefix}{}", it.condition.summary)))
        .collect();
    lines.extend((listed.len() > MAX_LINES).then(|| format!("And {} more.", listed.len() - MAX_LINES)));
    let others = if group.len() > 1 { format!(" and {} more", group.len() - 1) } else { String::new() };
    let state = if resolved { State::Resolved.as_str() } else { rule.severity().as_str() }.to_uppercase();
    let title = sanitize_line(&format!("[{state}] {}{others}", headline(&first.condition)));
    let firing = group.iter().filter(|_| !resolved);
    let sent = firing
        .map(|it| (it.id, SentNotification { thread: thread.clone(), count: it.condition.count }))
        .collect();
    let alerts = group.iter().map(|it| it.id).collect();
    let next_step = first.condition.next_step.as_deref().filter(|_| !resolved).and_then(intact);
    let is_shared = |path: &&str| group.iter().all(|it| it.condition.path.as_deref() == Some(*path));
    let path = first.condition.path.as_deref().filter(is_shared).and_then(intact);
    let message =
        Message { rule: Some(rule), resolved, thread, title, lines, alerts, event: None, next_step, path };
    Some((message, sent))
}

/// The alerts, followed by their effects and by the effects of those, which get no message of their own either.
fn with_effects<'a>(
    snapshot: AlertSnapshot<'a>,
    receiver: Receiver<'_>,
    group: &[&'a Alert],
) -> Vec<&'a Alert> {
    let mut listed = group.to_vec();
    loop {
        let keys: BTreeSet<_> = listed.iter().map(|&it| it.condition.key()).collect();
        let is_effect = |it: &&Alert| {
            it.resolved_at.is_none()
                && receiver.wants(&it.condition)
                && it.condition.cause_key().is_some_and(|cause| keys.contains(&cause))
                && !keys.contains(&it.condition.key())
        };
        let before = listed.len();
        listed.extend(snapshot.alerts.iter().filter(is_effect));
        if listed.len() == before {
            return listed;
        }
    }
}

/// A command or a path, if it fits into a line. A part of one would mislead.
fn intact(text: &str) -> Option<String> {
    Some(sanitize_line(text)).filter(|line| line == text)
}

/// Truncates text and replaces characters that could start another line or header.
pub fn sanitize_line(text: &str) -> String {
    let is_break = |c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}');
    text.chars().take(MAX_LINE).map(|c| if is_break(c) { ' ' } else { c }).collect()
}

/// The rule and the subject in words, such as `Service down: shop/web`.
fn headline(problem: &Problem) -> String {
    let mut words = match problem.rule {
        // It also covers a certificate that was never issued.
        Rule::CertificateExpiring => "certificate problem".to_owned(),
        rule => rule.as_str().replace('_', " "),
    };
    words[..1].make_ascii_uppercase();
    let is_about_data = matches!(
        problem.rule,
        Rule::SourceSilent | Rule::SourceFlooding | Rule::ScrapeTargetDown | Rule::DataLost
    );
    match &problem.owner {
        // The subject is a hash, and the count is that of holds.
        Owner::Agents(_) if problem.rule == Rule::ChangeHeld => format!("{words}: agent configuration"),
        // The subject would only say that the agents have no labels.
        Owner::Agents(labels) if labels.is_empty() && !is_about_data => {
            format!("{words}: {} {}", problem.count, if problem.count == 1 { "agent" } else { "agents" })
        }
        // The subject keeps the API's word, because silences name it.
        _ if matches!(problem.rule, Rule::RolloutFailed | Rule::RolloutStalled) => {
            format!("{words}: {}", problem.subject.replace("assignment/", "rollout "))
        }
        _ => format!("{words}: {}", problem.subject),
    }
}
