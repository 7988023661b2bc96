//! The conditions of all objects, on the leader. A feature passes `watch` a function that lists its objects; the alerts,
//! /api/v1/status and the metrics all read that one list.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use api_base::status::{self as json, StatusItem};
use axum::Json;
use axum::extract::State;
use futures_util::future::{BoxFuture, join_all};
use futures_util::{FutureExt, TryFutureExt};
use model::RunningTime;
use model::alert::{Owner, Rule, Silence};
use model::condition::{Condition, Health, ObjectKind, Status, Subject};
use tokio::time::Instant;

use crate::clock::{self, rfc3339};
use crate::http::caller::Caller;
use crate::http::context::Context;
use crate::http::problem::ApiError;
use crate::{alerts, error_chain, lock};

/// A recent result is reused for this many times as long as it took to compute, which bounds the load of a large installation.
const REUSE_FACTOR: u32 = 10;
const MAX_REUSE: Duration = Duration::from_secs(30);

/// The subjects of a source that have a condition that is not true, or why it cannot list them.
type Outcome = Result<Arc<[Subject]>, String>;
type Evaluate = Box<dyn Fn() -> BoxFuture<'static, Result<Vec<Subject>, String>> + Send + Sync>;

/// How old a result may be.
#[derive(Debug, Clone, Copy)]
pub enum Freshness {
    /// It reflects every change that was stored before the call, as someone who checks their last step expects.
    Current,
    /// For readers that ask again soon, such as alerts and metrics.
    Recent,
}

struct Evaluation {
    outcome: Outcome,
    started_at: Instant,
    recent_until: Instant,
}

/// The sources of conditions.
#[derive(Default)]
pub struct StatusBoard {
    /// By their first rule.
    sources: Mutex<BTreeMap<Rule, Arc<ConditionSource>>>,
    /// Notified when an operator changes an alert rule.
    pub(crate) rules_changed: tokio::sync::watch::Sender<()>,
}

impl std::fmt::Debug for StatusBoard {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_set().entries(lock(&self.sources).keys()).finish()
    }
}

pub(crate) struct ConditionSource {
    pub(crate) rules: Vec<Rule>,
    evaluate: Evaluate,
    /// Locked during an evaluation, so that all who wait for the next one share it.
    latest: tokio::sync::Mutex<Option<Evaluation>>,
    /// When each condition that is not true was first seen with its status.
    first_seen: Mutex<BTreeMap<(Rule, String), (Status, RunningTime)>>,
}

/// Registers the source of the conditions of these kinds of object, and raises their alerts. Call it on the leader,
/// once for each kind.
///
/// `evaluate` lists the objects with their conditions, and may leave out those that are healthy. It must not depend on
/// how often it is called. After an error, the status is unknown and no alert resolves.
pub fn watch<F, E>(context: &Context, kinds: &[ObjectKind], evaluate: impl Fn() -> F + Send + Sync + 'static)
where
    F: Future<Output = Result<Vec<Subject>, E>> + Send + 'static,
    E: Into<Box<dyn Error + Send + Sync>> + 'static,
{
    let store = context.store.clone();
    let evaluate: Evaluate = Box::new(move || {
        let store = store.clone();
        let subjects = evaluate().map_err(|error| error_chain(&*error.into()));
        subjects.and_then(move |subjects| without_silent_projects(store, subjects)).boxed()
    });
    let rules = kinds.iter().copied().flat_map(Rule::of_kind).collect();
    let source = Arc::new(ConditionSource {
        rules,
        evaluate,
        latest: Default::default(),
        first_seen: Mutex::default(),
    });
    lock(&context.status.sources).extend(source.rules.first().map(|rule| (*rule, source.clone())));
    // A source holds the context, which must not outlive the server.
    let (owner, mut stopping) = (context.clone(), context.stopping.clone());
    tokio::spawn(async move {
        crate::tasks::stopped(&mut stopping).await;
        lock(&owner.status.sources).clear();
    });
    alerts::watch(context, source);
}

async fn without_silent_projects(
    store: store::Store,
    mut subjects: Vec<Subject>,
) -> Result<Vec<Subject>, String> {
    if subjects.iter().any(|subject| subject.owner.project().is_some()) {
        let silent = store.silent_projects().await.map_err(|error| error_chain(&error))?;
        subjects.retain(|subject| subject.owner.project().is_none_or(|project| !silent.contains(project)));
    }
    Ok(subjects)
}

impl ConditionSource {
    pub(crate) fn name(&self) -> String {
        self.rules.iter().map(|rule| rule.as_str()).collect::<Vec<_>>().join(", ")
    }

    pub(crate) async fn subjects(&self, freshness: Freshness) -> Outcome {
        let asked_at = Instant::now();
        let mut latest = self.latest.lock().await;
        if let Some(latest) = latest.as_ref() {
            let is_fresh = match freshness {
                Freshness::Current => latest.started_at > asked_at,
                Freshness::Recent => Instant::now() < latest.recent_until,
            };
            if is_fresh {
                return latest.outcome.clone();
            }
        }
        let started_at = Instant::now();
        let outcome = (self.evaluate)().await.map(|mut subjects| {
            subjects.iter_mut().for_each(|subject| subject.conditions.retain(|it| it.status != Status::True));
            subjects.retain(|subject| !subject.conditions.is_empty());
            self.note(&subjects);
            subjects.into()
        });
        let recent_until = Instant::now() + (started_at.elapsed() * REUSE_FACTOR).min(MAX_REUSE);
        *latest = Some(Evaluation { outcome: outcome.clone(), started_at, recent_until });
        outcome
    }

    fn note(&self, subjects: &[Subject]) {
        let (mut first_seen, now) = (lock(&self.first_seen), clock::now());
        let before = std::mem::take(&mut *first_seen);
        for subject in subjects {
            for condition in &subject.conditions {
                let key = (condition.rule, subject.name.clone());
                let seen = before.get(&key).filter(|(status, _)| *status == condition.status);
                first_seen.insert(key, seen.copied().unwrap_or((condition.status, now)));
            }
        }
    }
}

impl StatusBoard {
    /// An object's conditions for the API, the worst first. `subject` is its name as a [`Subject`].
    pub fn json(&self, subject: &str, mut conditions: Vec<Condition>) -> Vec<json::Condition> {
        conditions.sort_by_key(|condition| (Reverse(condition.health()), condition.is_consequence()));
        conditions.into_iter().map(|condition| self.condition_json(subject, condition)).collect()
    }

    fn condition_json(&self, subject: &str, condition: Condition) -> json::Condition {
        json::Condition {
            condition_type: condition.rule.condition_type().to_owned(),
            status: condition.status.into(),
            health: condition.health().into(),
            since: condition.since.or_else(|| self.first_seen(subject, &condition)).map(rfc3339),
            reason: condition.reason.to_owned(),
            message: condition.message,
            detail: condition.detail,
            next_step: condition.next_step,
            rule: condition.rule.into(),
        }
    }

    fn first_seen(&self, subject: &str, condition: &Condition) -> Option<RunningTime> {
        if condition.status == Status::True {
            return None;
        }
        let source = self.source_of(condition.rule)?;
        let (status, since) = *lock(&source.first_seen).get(&(condition.rule, subject.to_owned()))?;
        (status == condition.status).then_some(since)
    }

    fn source_of(&self, rule: Rule) -> Option<Arc<ConditionSource>> {
        lock(&self.sources).values().find(|source| source.rules.contains(&rule)).cloned()
    }

    /// Every object with a condition that is not true, and the sources that could not be evaluated, with the error.
    pub async fn evaluate(&self, freshness: Freshness) -> (Vec<Subject>, Vec<(Vec<Rule>, String)>) {
        let sources: Vec<_> = lock(&self.sources).values().cloned().collect();
        let outcomes = join_all(sources.iter().map(|source| source.subjects(freshness))).await;
        let (mut subjects, mut failures) = (Vec::new(), Vec::new());
        for (source, outcome) in sources.iter().zip(outcomes) {
            match outcome {
                Ok(found) => subjects.extend_from_slice(&found),
                Err(error) => failures.push((source.rules.clone(), error)),
            }
        }
        (subjects, failures)
    }

    /// The rules whose last evaluation failed.
    pub fn failing_rules(&self) -> Vec<Rule> {
        let has_failed = |source: &&Arc<ConditionSource>| {
            source
                .latest
                .try_lock()
                .is_ok_and(|latest| matches!(*latest, Some(Evaluation { outcome: Err(_), .. })))
        };
        lock(&self.sources).values().filter(has_failed).flat_map(|source| &source.rules).copied().collect()
    }

    /// Whether every rule has a source, which is so once the leader has started.
    pub fn is_complete(&self) -> bool {
        lock(&self.sources).values().map(|source| source.rules.len()).sum::<usize>() >= Rule::ALL.len()
    }

    fn items(&self, subject: &Subject, silences: &[Silence]) -> Vec<(Health, StatusItem)> {
        let now = clock::now();
        let listed = subject
            .conditions
            .iter()
            .filter(|it| it.is_notice || (it.health() > Health::Inactive && !it.is_consequence()));
        let item = |condition: &Condition| {
            let problem = subject.problems().find(|problem| problem.rule == condition.rule);
            let covers = |silence: &&Silence| problem.as_ref().is_some_and(|it| silence.matches(it, now));
            StatusItem {
                kind: condition.rule.kind().into(),
                subject: subject.name.clone(),
                count: subject.count,
                path: subject.path.clone(),
                condition: self.condition_json(&subject.name, condition.clone()),
                silenced_until: silences
                    .iter()
                    .filter(covers)
                    .map(|silence| silence.until)
                    .max()
                    .map(rfc3339),
            }
        };
        listed.map(|condition| (condition.health(), item(condition))).collect()
    }
}

/// Stands for the objects of a source that could not be evaluated. Every caller sees it, so it omits the error.
fn unchecked(rules: &[Rule]) -> Subject {
    let kind = rules.first().map_or("", |rule| rule.kind().as_str());
    let message = format!("The server could not check every {kind}; its log says why.");
    let condition =
        Condition::unknown(Rule::ServerDegraded, "check_failed", message).next_step("muster status");
    Subject::new(format!("{kind} checks"), Owner::Server, "/settings/server", vec![condition])
}

/// One failure is one item.
fn remove_restatements(subjects: &mut [Subject]) {
    let mut listed = BTreeSet::new();
    for subject in subjects.iter() {
        let failing = subject.conditions.iter().filter(|condition| condition.health() >= Health::Warning);
        listed.extend(failing.map(|condition| (condition.rule, subject.name.clone())));
    }
    let is_restated = |condition: &Condition| {
        condition.restates_cause && condition.cause.as_ref().is_some_and(|it| listed.contains(it))
    };
    subjects.iter_mut().for_each(|subject| subject.conditions.retain(|condition| !is_restated(condition)));
}

/// Lists what is wrong, across both products.
#[utoipa::path(get, path = "/status", operation_id = "get_status", tag = "server",
    responses((status = OK, description = "The conditions that are not true.", body = json::Status)))]
pub(crate) async fn show(
    State(context): State<Context>,
    caller: Caller,
) -> Result<Json<json::Status>, ApiError> {
    if !context.status.is_complete() {
        return Err(ApiError::unavailable("the server is starting its checks", Duration::from_secs(1)));
    }
    let (mut subjects, failures) = context.status.evaluate(Freshness::Current).await;
    subjects.retain(|subject| subject.owner.is_in(caller.scope()));
    remove_restatements(&mut subjects);
    subjects.extend(failures.iter().map(|(rules, _)| unchecked(rules)));
    let silences = context.store.silences(clock::now()).await?;
    let mut items: Vec<_> =
        subjects.iter().flat_map(|subject| context.status.items(subject, &silences)).collect();
    items.sort_by_key(|(health, item)| (Reverse(*health), item.kind.clone(), item.subject.clone()));
    let notices =
        items.extract_if(.., |(health, _)| *health == Health::Inactive).map(|(_, item)| item).collect();
    let health = items.first().map_or(Health::Healthy, |(health, _)| *health).into();
    Ok(Json(json::Status { health, items: items.into_iter().map(|(_, item)| item).collect(), notices }))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_status_never_predates_its_request_and_waiting_readers_share_an_evaluation() {
        let runs = Arc::new(AtomicU32::new(0));
        let counter = runs.clone();
        let source = ConditionSource {
            rules: Vec::new(),
            evaluate: Box::new(move || {
                counter.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(Duration::from_secs(1)).map(|()| Ok(Vec::new())).boxed()
            }),
            latest: tokio::sync::Mutex::default(),
            first_seen: Mutex::default(),
        };
        let runs_after = async |readers: usize, freshness| {
            join_all((0..readers).map(|_| source.subjects(freshness))).await;
            runs.load(Ordering::Relaxed)
        };

        assert_eq!(runs_after(1, Freshness::Recent).await, 1);
        assert_eq!(runs_after(1, Freshness::Recent).await, 1);
        assert_eq!(runs_after(1, Freshness::Current).await, 2);
        // The first starts an evaluation that may miss the changes of the other nine, who share the next.
        assert_eq!(runs_after(10, Freshness::Current).await, 4);
    }
}
