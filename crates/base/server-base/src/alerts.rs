//! Alert evaluation on the leader. `watch` applies the rules to the conditions of `crate::status`; `notifier`
//! queues the messages in the outbox. All state is in the database, and `model::alert` makes the decisions.

pub(crate) mod notifier;
pub(crate) mod routes;

use std::sync::Arc;
use std::time::Duration;

use model::RunningTime;
use model::alert::machine::{self, Changes, Evaluation};
use model::alert::{Problem, Rule, Rules};
use model::condition::Subject;
use store::StoreError;
use tokio::time::Instant;

use crate::http::context::Context;
use crate::status::{ConditionSource, Freshness};
use crate::tasks::tick;
use crate::{clock, error_chain};

/// Minimum interval between evaluations of a source.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(30);
/// A source pauses this many seconds for each second of evaluation time beyond the first, which bounds its load.
const COOLDOWN_FACTOR: u32 = 20;

/// Raises and resolves the alerts of a source until the server stops. An alert whose condition is true or absent
/// resolves; after an error, none does.
pub(crate) fn watch(context: &Context, source: Arc<ConditionSource>) {
    let name = format!("alert rules {}", source.name());
    context.supervise(name, &(context.clone(), source), move |(context, source)| async move {
        let source_rules = source.rules.as_slice();
        let mut rules_changed = context.status.rules_changed.subscribe();
        let mut watched_since = None;
        let mut last_run = (Instant::now(), Duration::ZERO);
        // Only this task raises the source's alerts, so a quiet source needs no query for them.
        let (mut known_rules, mut may_have_alerts) = (None, true);
        loop {
            let Some(rules) = &known_rules else {
                tick(MIN_INTERVAL).await;
                known_rules = context.store.alert_rules().await.ok();
                watched_since = watched_since.filter(|_| known_rules.is_some());
                continue;
            };
            let cooldown = last_run.1.saturating_mul(COOLDOWN_FACTOR).min(MAX_INTERVAL * 10);
            let due_at = last_run.0 + evaluation_interval(rules, source_rules).max(cooldown);
            tokio::select! {
                biased;
                Ok(()) = rules_changed.changed() => {
                    known_rules = None;
                    continue;
                }
                () = tick((due_at - Instant::now()).max(MIN_INTERVAL)) => {}
            }
            let started_at = Instant::now();
            let is_enabled = source_rules.iter().any(|rule| rules.is_enabled(*rule));
            let conditions: Result<Vec<_>, _> = if is_enabled {
                source
                    .subjects(Freshness::Recent)
                    .await
                    .map(|subjects| subjects.iter().flat_map(Subject::problems).collect())
            } else {
                Ok(Vec::new())
            };
            last_run = (Instant::now(), started_at.elapsed().saturating_sub(MIN_INTERVAL));
            let since = clock::resumed_at().max(*watched_since.get_or_insert_with(clock::now));
            let applied = match conditions {
                Ok(conditions) if conditions.is_empty() && !may_have_alerts => Ok(false),
                Ok(conditions) => apply(&context, source_rules, (&conditions[..], rules), since)
                    .await
                    .map_err(|error| error_chain(&error)),
                Err(error) => Err(error),
            };
            may_have_alerts = applied != Ok(false);
            if let Err(error) = applied {
                watched_since = None;
                tracing::warn!(error, "cannot evaluate {}; their alerts stay as they are", source.name());
            }
        }
    });
}

/// Returns the evaluation interval, chosen so that several evaluations fit into each delay and resolve time.
fn evaluation_interval(rules: &Rules, source_rules: &[Rule]) -> Duration {
    let shortest = |rule: &Rule| match (rules.delay(*rule), rules.resolve_after(*rule)) {
        (Duration::ZERO, resolve_after) => resolve_after,
        (delay, resolve_after) => delay.min(resolve_after),
    };
    source_rules.iter().map(|rule| shortest(rule) / 6).fold(MAX_INTERVAL, Duration::min)
}

/// Returns whether the source may have open alerts.
async fn apply(
    context: &Context,
    source_rules: &[Rule],
    (conditions, rules): (&[Problem], &Rules),
    watched_since: RunningTime,
) -> Result<bool, StoreError> {
    let mut open = context.store.current_alerts().await?;
    open.retain(|it| it.resolved_at.is_none() && source_rules.contains(&it.condition.rule));
    let now = clock::now();
    let changes = machine::step(&open, Evaluation { conditions, rules, watched_since, now });
    if changes != Changes::default() {
        context.store.change_alerts(changes, now).await?;
        context.hub.alerts_changed();
    }
    Ok(!open.is_empty() || !conditions.is_empty())
}
