//! Agent alert conditions. Agents with the same operator labels share an alert, because scopes select by those labels.

use std::collections::HashSet;
use std::error::Error;
use std::time::Duration;

use fleet_store::Store;
use fleet_store::agents::AlertGroup;
use model::Labels;
use model::alert::{Condition, Owner, Rule};
use opamp_server::Server;
use server_base::alerts::watch;
use store::StoreError;
use tokio::time::Instant;

use crate::opamp::Endpoint;
use crate::peers::{Uid, route, wrap};

/// Own metrics are kept in memory, so a new leader waits this long for them before it resolves an alert.
const METRICS_WARM_UP: Duration = Duration::from_mins(5);
/// Maximum number of stalled agents that one server reports.
const MAX_STALLED: usize = 20_000;

pub(crate) fn start(base: &server_base::Context, server: &Server<Endpoint>) {
    let store = server.handler().store.clone();
    watch(base, &[Rule::AgentsUnhealthy, Rule::AgentsGone], move || unhealthy_or_gone(store.clone()));
    let (store, server, started) = (server.handler().store.clone(), server.clone(), Instant::now());
    watch(base, &[Rule::AgentsNotDelivering], move || not_delivering(store.clone(), server.clone(), started));
}

/// Returns this server's agents that are not delivering telemetry.
pub(crate) fn stalled(server: &Server<Endpoint>) -> Vec<Uid> {
    wrap(server.handler().configs.telemetry.stalled(MAX_STALLED))
}

async fn unhealthy_or_gone(store: Store) -> Result<Vec<Condition>, StoreError> {
    Ok(store.agent_alert_groups(None, open_alerts(&store).await?).await?.into_iter().map(condition).collect())
}

async fn not_delivering(
    store: Store,
    server: Server<Endpoint>,
    started: Instant,
) -> Result<Vec<Condition>, Box<dyn Error + Send + Sync>> {
    let remote: Vec<Vec<Uid>> = server.handler().peers.call_all(route::STALLED, &()).await?;
    let local = tokio::task::spawn_blocking(move || stalled(&server)).await?;
    let uids: HashSet<_> = remote.into_iter().flatten().chain(local).map(|it| it.0).collect();
    let open = open_alerts(&store).await?;
    let mut found = store.agent_alert_groups(Some(uids.into_iter().collect()), open.clone()).await?;
    for key in
        open.into_iter().filter(|it| it.0 == Rule::AgentsNotDelivering && started.elapsed() < METRICS_WARM_UP)
    {
        found.entry(key).or_default();
    }
    Ok(found.into_iter().map(condition).collect())
}

async fn open_alerts(store: &Store) -> Result<HashSet<(Rule, Labels)>, StoreError> {
    let open = store.current_alerts().await?.into_iter().filter(|it| it.resolved_at.is_none());
    let key =
        |it: Condition| if let Owner::Agents(labels) = it.owner { Some((it.rule, labels)) } else { None };
    Ok(open.filter_map(|it| key(it.condition)).collect())
}

fn condition(((rule, labels), agents): ((Rule, Labels), AlertGroup)) -> Condition {
    let pairs: Vec<_> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let (subject, label_text) = match pairs.join(",") {
        none if none.is_empty() => ("unlabelled".to_owned(), String::new()),
        labels => (labels.clone(), format!(" with {labels}")),
    };
    let AlertGroup { count, examples, since } = agents;
    let state = match rule {
        Rule::AgentsGone => "gone",
        Rule::AgentsUnhealthy => "unhealthy",
        _ => "not delivering telemetry",
    };
    let (noun, verb) = if count == 1 { ("agent", "is") } else { ("agents", "are") };
    let names = model::alert::notify::sanitize_line(&examples.join(", "));
    let more = if count > examples.len() as u64 { " and others" } else { "" };
    let summary = format!("{count} {noun}{label_text} {verb} {state}: {names}{more}.");
    Condition {
        count,
        since,
        is_unknown: count == 0,
        ..Condition::new(rule, subject, Owner::Agents(labels), summary)
    }
}
