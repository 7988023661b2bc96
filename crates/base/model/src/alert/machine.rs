//! The alert state machine. A gap in the condition ends an alert only after the rule's resolve time, so a crash loop is
//! one alert. Time during which the source was not evaluated counts towards neither firing nor resolving.
//!
//! ```text
//! condition ──▶ pending ── seen after the delay ──▶ firing ── absent for the resolve time ──▶ resolved
//!                  └────── absent for the resolve time ──▶ dropped
//! ```

use std::collections::{BTreeMap, BTreeSet};

use super::{Alert, Condition, Rule, Rules};
use crate::UnixMillis;

/// One successful evaluation of a source.
#[derive(Debug, Clone, Copy)]
pub struct Evaluation<'a> {
    /// The conditions that it found.
    pub conditions: &'a [Condition],
    pub rules: &'a Rules,
    /// The first evaluation since this server became the leader or the source last failed.
    pub watched_since: UnixMillis,
    pub now: UnixMillis,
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
    // A condition younger than the delay neither starts an alert nor keeps one open.
    let is_eligible = |it: &&Condition| {
        rules.is_enabled(it.rule) && it.since.is_none_or(|since| now.since(since) >= rules.delay(it.rule))
    };
    let mut found: BTreeMap<(Rule, &str), &Condition> =
        conditions.iter().filter(is_eligible).map(|it| (it.key(), it)).collect();
    let keys: BTreeSet<_> = open.iter().map(|it| it.condition.key()).collect();
    let mut changes = Changes::default();
    for before in open {
        let mut alert = before.clone();
        // Delays count from now if the clock has been set back.
        let times = [Some(&mut alert.started_at), alert.fired_at.as_mut(), alert.clear_since.as_mut()];
        times.into_iter().flatten().filter(|at| **at > now.horizon()).for_each(|at| *at = now);
        match found.remove(&before.condition.key()) {
            Some(condition) if condition.is_unknown && alert.fired_at.is_none() => {
                clear(&mut alert, evaluation)
            }
            Some(condition) if condition.is_unknown => alert.clear_since = None,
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
    condition: &Condition,
    Evaluation { rules, watched_since, now, .. }: Evaluation<'_>,
) {
    alert.condition.clone_from(condition);
    alert.clear_since = None;
    if now.since(alert.started_at.max(watched_since)) >= rules.delay(condition.rule) {
        alert.fired_at.get_or_insert(now);
    }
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
