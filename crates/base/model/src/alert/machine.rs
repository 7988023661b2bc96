//! The alert state machine. A gap in the condition ends an alert only after the rule's resolve time, so a problem that
//! comes and goes is one alert. Time during which the source was not evaluated counts towards neither firing nor resolving.
//!
//! ```text
//! condition ──▶ pending ── present for the delay ─▶ firing ── absent for the resolve time ──▶ resolved
//!                  └────── absent for the resolve time ──▶ dropped
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Alert, Problem, Rule, Rules};
use crate::RunningTime;

/// One successful evaluation of a source.
#[derive(Debug, Clone, Copy)]
pub struct Evaluation<'a> {
    /// The conditions that it found.
    pub conditions: &'a [Problem],
    pub rules: &'a Rules,
    /// The first evaluation since this server became the leader or the source last failed.
    pub watched_since: RunningTime,
    pub now: RunningTime,
}

/// Alert changes to persist.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Changes {
    /// New and changed alerts.
    pub put: Vec<Alert>,
    /// Pending alerts that ended without firing.
    pub dropped: Vec<i64>,
}

/// Applies an evaluation to the unresolved alerts of the source's rules.
pub fn step(open: &[Alert], evaluation: Evaluation<'_>) -> Changes {
    let Evaluation { conditions, rules, now, .. } = evaluation;
    let causes: BTreeSet<_> =
        conditions.iter().filter(|it| !it.is_unknown).filter_map(Problem::cause_key).collect();
    // A condition younger than the delay neither starts an alert nor keeps one open, unless it has effects to inhibit.
    let is_eligible = |it: &&Problem| {
        let is_old = it.since.is_none_or(|since| now.since(since) >= rules.delay(it.rule));
        rules.is_enabled(it.rule) && (is_old || causes.contains(&it.key()))
    };
    let mut found: BTreeMap<(Rule, &str), &Problem> =
        conditions.iter().filter(is_eligible).map(|it| (it.key(), it)).collect();
    let keys: BTreeSet<_> = open.iter().map(|it| it.condition.key()).collect();
    let mut changes = Changes::default();
    for before in open {
        let mut alert = before.clone();
        match found.remove(&before.condition.key()) {
            Some(condition) if condition.is_unknown && alert.fired_at.is_none() => {
                clear(&mut alert, evaluation)
            }
            // The resolve time keeps running. Otherwise frequent backups would keep an alert open for ever, and the next
            // outage would send no message.
            Some(condition) if condition.is_unknown => {}
            Some(condition) => {
                observe(&mut alert, condition, evaluation);
                // Keep the cause while its alert is open: the services of a host that has just reconnected are still
                // starting.
                if condition.cause.is_none()
                    && before.condition.cause_key().is_some_and(|it| keys.contains(&it))
                {
                    alert.condition.cause.clone_from(&before.condition.cause);
                }
            }
            None => clear(&mut alert, evaluation),
        }
        if alert.resolved_at.is_some() && alert.fired_at.is_none() {
            changes.dropped.push(alert.id);
        } else if alert != *before {
            changes.put.push(alert);
        }
    }
    for condition in found.into_values().filter(|it| !it.is_unknown) {
        let mut alert = Alert {
            id: 0,
            condition: condition.clone(),
            started_at: condition.since.unwrap_or(now),
            fired_at: None,
            clear_since: None,
            resolved_at: None,
        };
        observe(&mut alert, condition, evaluation);
        changes.put.push(alert);
    }
    changes
}

fn observe(
    alert: &mut Alert,
    condition: &Problem,
    Evaluation { rules, watched_since, now, .. }: Evaluation<'_>,
) {
    alert.condition.clone_from(condition);
    let clear_since = alert.clear_since.take();
    if let Some(since) = clear_since.filter(|_| alert.fired_at.is_none()) {
        let resumed = alert.started_at.after(setback(now.since(since), rules, condition.rule)).min(now);
        alert.started_at = condition.since.unwrap_or(resumed);
    }
    if now.since(alert.started_at.max(watched_since)) >= rules.delay(condition.rule) {
        alert.fired_at.get_or_insert(now);
    }
}

/// How much later a pending alert fires after a gap. The gap does not count towards the delay, and it takes back progress
/// at the rate at which the resolve time takes back all of it. Only a problem that keeps returning therefore fires.
fn setback(gap: Duration, rules: &Rules, rule: Rule) -> Duration {
    let lost = gap
        .as_millis()
        .saturating_mul(rules.delay(rule).as_millis())
        .checked_div(rules.resolve_after(rule).as_millis());
    gap.saturating_add(Duration::from_millis(lost.and_then(|it| it.try_into().ok()).unwrap_or(u64::MAX)))
}

fn clear(alert: &mut Alert, Evaluation { rules, watched_since, now, .. }: Evaluation<'_>) {
    let (rule, since) = (alert.condition.rule, *alert.clear_since.get_or_insert(now));
    if !rules.is_enabled(rule) {
        alert.condition.summary.push_str(" The rule was disabled.");
        alert.resolved_at = Some(now);
    } else if now.since(since.max(watched_since)) >= rules.resolve_after(rule) {
        alert.resolved_at = Some(now);
    }
}
