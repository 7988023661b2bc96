//! Agents' conditions for lists, pages, the overview and the status. All of them read the database, so they agree on
//! every server, and lag a report by about a second.

use std::collections::BTreeMap;

use api_base::client::percent_encode;
use fleet_api::agents::{AgentSummary, FailingExporter};
use fleet_api::overview::{Attention, ConditionCount};
use fleet_core::configs::config_tracker::sanitize_text;
use fleet_model::assignment::delivery::{Cause, Failure};
use fleet_model::condition::groups::Groups;
use fleet_model::condition::{Agent, conditions};
use model::Scope;
use model::alert::{Owner, Problem, Rule};
use model::condition::{Condition, Health, ObjectKind, Subject};
use server_base::clock::rfc3339;
use store::StoreError;

use crate::context::Context;

/// Registers the source of agents' conditions. Call it on the leader.
pub fn watch_agents(context: &Context) {
    let state = context.clone();
    server_base::status::watch(context, &[ObjectKind::Agent], move || subjects(state.clone()));
}

async fn subjects(context: Context) -> Result<Vec<Subject>, StoreError> {
    let store = &context.store;
    let open = store.current_alerts().await?.into_iter().filter(|it| it.resolved_at.is_none());
    let key = |it: Problem| if let Owner::Agents(labels) = it.owner { Some((it.rule, labels)) } else { None };
    let open = open.filter_map(|it| key(it.condition)).collect();
    let routes = store.channels().await?.into_iter().filter_map(|it| it.settings.route.scope);
    let teams = store.scopes().await?.into_iter().chain(routes).flat_map(|it| it.agents).collect();
    let groups = store.fold_suspect_agents(None, Groups::new(open, teams), Groups::add).await?;
    let mut subjects = groups.subjects(|kind, selector| match selector {
        "" => format!("/agents?condition={kind}"),
        _ => format!("/agents?condition={kind}&selector={}", percent_encode(selector)),
    });
    subjects.iter_mut().for_each(|subject| mask(&context, &mut subject.conditions));
    Ok(subjects)
}

/// A detail may have been stored before one of its values became a secret.
fn mask(context: &Context, conditions: &mut [Condition]) {
    for detail in conditions.iter_mut().filter_map(|condition| condition.detail.as_mut()) {
        *detail = context.configs.plan().secrets.mask(detail);
    }
}

/// Sets the conditions of these agents, and their failing exporters.
pub(crate) async fn fill(context: &Context, summaries: &mut [AgentSummary]) -> Result<(), StoreError> {
    let uids = summaries.iter().filter_map(|it| it.instance_uid.parse().ok()).collect();
    let agents = context.store.agent_states(uids).await?;
    for summary in summaries {
        let Some(agent) = summary.instance_uid.parse().ok().and_then(|uid| agents.get(&uid)) else {
            continue;
        };
        let mut all = conditions(agent);
        mask(context, &mut all);
        // The time at which its group was first seen may be another agent's.
        summary.conditions = context.status.json(&summary.instance_uid, all);
        summary.failing_exporters = failing_exporters(agent);
    }
    Ok(())
}

pub(crate) fn failing_exporters(agent: &Agent) -> Vec<FailingExporter> {
    let is_exporter = |it: &&Failure| matches!(it.cause, Cause::Stalled | Cause::Rejected | Cause::Discarded);
    let all = agent.failing_exporters().iter().filter(is_exporter).map(|failure| FailingExporter {
        id: sanitize_text(&failure.exporter),
        signal: failure.signal.as_str().to_owned(),
        message: sanitize_text(&match failure.error.as_str() {
            "" => failure.to_string(),
            error => format!("{failure}: {error}"),
        }),
        since: rfc3339(failure.since),
    });
    all.collect()
}

/// Counts the agents of a scope that need attention.
pub(crate) async fn count(context: &Context, scope: Option<Scope>) -> Result<Attention, StoreError> {
    let add = |(total, by_rule): &mut (u64, BTreeMap<(Health, Rule), u64>), agent: &Agent| {
        let all = conditions(agent);
        *total += u64::from(Health::of_all(&all).needs_attention());
        for condition in all.iter().filter(|it| it.health().needs_attention()) {
            *by_rule.entry((condition.health(), condition.rule)).or_default() += 1;
        }
    };
    let (agents, by_rule) = context.store.fold_suspect_agents(scope, (0, BTreeMap::new()), add).await?;
    let count = |((health, rule), agents): ((Health, Rule), u64)| ConditionCount {
        condition_type: rule.condition_type().to_owned(),
        health: health.into(),
        agents,
    };
    Ok(Attention { agents, conditions: by_rule.into_iter().rev().map(count).collect() })
}
