//! Watches this server's agents for what no single report shows, and stores each finding when it changes.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_config::bridge;
use fleet_model::AssignmentState;
use fleet_model::condition::monitor::{DeliveryState, Findings, Monitor, Reading};
use model::RunningTime;
use opamp_proto::wire::{AgentCapabilities as Bit, ComponentHealth, EffectiveConfig, Message as _};
use opamp_proto::{InstanceUid, Part};
use opamp_server::Server;
use server_base::{clock, error_chain};
use store::StoreError;

use crate::configs::Configs;
use crate::configs::config_tracker::sanitize_text;
use crate::configs::offers::attributes;
use crate::opamp::{Endpoint, LiveAgent};

/// How often Collectors report their own metrics by default.
const INTERVAL: Duration = Duration::from_secs(10);
/// How long a monitor waits for its agent to reconnect.
const RETENTION: Duration = Duration::from_mins(10);
/// Maximum number of agents in one query.
const CHUNK_SIZE: usize = 500;
/// Maximum number of resources in one finding.
const MAX_NAMED: usize = 10;

/// The monitors that have any state, each with the time of its last reading.
type Monitors = HashMap<InstanceUid, (Monitor, RunningTime)>;

pub(crate) async fn run(server: Server<Endpoint>) {
    let (mut monitors, mut resumed_before) = (Monitors::new(), RunningTime(0));
    let mut ticker = server_base::tasks::every(INTERVAL);
    loop {
        ticker.tick().await;
        let now = clock::now();
        server.handler().configs.failures.prune(now);
        match step(&server, &mut monitors, resumed_before, now).await {
            // New sessions are resumed twice, in case their previous server was still writing.
            Ok(()) => resumed_before = now.before(INTERVAL),
            Err(error) => {
                tracing::warn!(error = %error_chain(&error), "cannot store the conditions of agents")
            }
        }
    }
}

/// A Bridge's resources whose pods are not ready. A rollout replaces pods, and judges them itself.
fn unready_resources(configs: &Configs, agent: &LiveAgent) -> Vec<String> {
    if agent.data().unhealthy_components().unwrap_or(0) == 0 || !bridge::is_bridge(&attributes(agent)) {
        return Vec::new();
    }
    let assignment = agent.data().config_tracker().as_ref().and_then(|it| it.placement().assignment);
    if assignment.and_then(|id| Some(configs.plan().assignment(id)?.state)) == Some(AssignmentState::Rolling)
    {
        return Vec::new();
    }
    // A session keeps only the digest of a large report.
    let health = agent.read(|session| ComponentHealth::decode(session.part(Part::Health)?.whole()?).ok());
    let Some(health) = health else { return vec!["its resources".to_owned()] };
    let unready = health.component_health_map.iter().filter(|(_, resource)| !resource.healthy);
    unready.take(MAX_NAMED).map(|(name, _)| sanitize_text(name)).collect()
}

fn runs_pipelines(configs: &Configs, agent: &LiveAgent) -> bool {
    !agent.data().is_idle()
        && agent.data().unhealthy_components().is_some()
        && configs.ledger.lock().outline(agent.instance_uid()).is_some_and(|it| it.has_pipelines())
}

fn read(configs: &Configs, agent: &Arc<LiveAgent>) -> Option<(InstanceUid, Reading)> {
    let (uid, data) = (agent.instance_uid(), agent.data());
    let (is_described, capabilities) =
        agent.read(|it| (it.part(Part::Description).is_some(), it.capabilities()));
    let is_unapplied = data.config_tracker().as_ref().is_some_and(|it| it.placement().is_unapplied());
    let reading = Reading {
        connected_since: data.since(),
        connected_for: data.connected_for(),
        delivery: configs.telemetry.delivery(uid),
        expects_metrics: !data.is_idle() && configs.expects_metrics_of(agent),
        is_unapplied: is_unapplied && capabilities.has(Bit::ReportsRemoteConfig),
        is_unhealthy: data.health() == Some(false),
        runs_pipelines: runs_pipelines(configs, agent),
        unready: unready_resources(configs, agent),
    };
    // A silent agent's findings stay as they were when it was last seen.
    (data.session() != 0 && is_described && !data.is_silent()).then_some((uid, reading))
}

/// Whether an agent without a monitor, metrics or pipelines can have findings. Stored ones are from an earlier session,
/// or from before this task was restarted.
fn may_have_findings(agent: &LiveAgent, resumed_before: RunningTime) -> bool {
    let (data, is_first_step) = (agent.data(), resumed_before == RunningTime(0));
    data.is_unapplied.load(Ordering::Relaxed)
        || data.unhealthy_components().is_some_and(|set| set != 0)
        || is_first_step
        || (data.since() >= resumed_before && !data.was_enrolled())
}

async fn step(
    server: &Server<Endpoint>,
    monitors: &mut Monitors,
    resumed_before: RunningTime,
    now: RunningTime,
) -> Result<(), StoreError> {
    let (Endpoint { store, hub, .. }, scanned) = (server.handler(), server.clone());
    let mut watched: HashSet<InstanceUid> = monitors.keys().copied().collect();
    // Scanning 100,000 agents takes many milliseconds, so keep it off the threads that serve requests.
    let scan = server_base::tasks::blocking(move || {
        let (mut arrivals, mut readings) = (Vec::new(), Vec::new());
        watched.extend(scanned.handler().configs.telemetry.agents());
        let is_due = |agent: &LiveAgent| {
            may_have_findings(agent, resumed_before) || watched.contains(&agent.instance_uid())
        };
        // The ledger's lock cannot be taken in the first filter.
        let candidates =
            scanned.agents().filter(|it| it.data().unhealthy_components().is_some() || is_due(it));
        let configs = &scanned.handler().configs;
        for agent in candidates.into_iter().filter(|it| is_due(it) || runs_pipelines(configs, it)) {
            arrivals.extend((agent.data().since() >= resumed_before).then(|| agent.instance_uid()));
            readings.extend(read(configs, &agent));
        }
        (arrivals, readings)
    });
    let (arrivals, readings) = scan.await.unwrap_or_default();
    for chunk in arrivals.chunks(CHUNK_SIZE) {
        let mut stored = store.findings(chunk.to_vec()).await?;
        for uid in chunk {
            if stored.contains_key(uid) || monitors.contains_key(uid) {
                let (monitor, _) = monitors.entry(*uid).or_insert((Monitor::default(), now));
                monitor.resume(stored.remove(uid).unwrap_or_default());
            }
        }
    }
    let mut changes = Vec::new();
    for (uid, reading) in readings {
        let mut monitor = monitors.remove(&uid).unwrap_or_default().0;
        changes.extend(monitor.observe(reading, now).map(|findings| (uid, findings)));
        monitors.extend((monitor != Monitor::default()).then_some((uid, (monitor, now))));
    }
    monitors.retain(|uid, (_, at)| now.since(*at) < RETENTION || server.agents().get(*uid).is_some());
    for chunk in changes.chunks_mut(CHUNK_SIZE) {
        excuse_disabled_metrics(store, chunk).await?;
        store.put_findings(chunk.to_vec()).await?;
        for (uid, findings) in &*chunk {
            monitors.entry(*uid).or_insert((Monitor::default(), now)).0.stored = findings.clone();
        }
        hub.changed(chunk.iter().map(|(uid, _)| *uid));
    }
    Ok(())
}

/// Metrics that a Collector's configuration turns off are not missing.
async fn excuse_disabled_metrics(
    store: &fleet_store::Store,
    changes: &mut [(InstanceUid, Findings)],
) -> Result<(), StoreError> {
    let is_stale = |findings: &Findings| matches!(findings.delivery, Some(DeliveryState::Stale(_)));
    let stale = changes.iter().filter(|(_, findings)| is_stale(findings)).map(|(uid, _)| *uid);
    let stored = store.effective_configs(stale.collect()).await?;
    let parse = move || {
        let is_disabled = |bytes| {
            let files = EffectiveConfig::decode(bytes).unwrap_or_default().config_map;
            agent_config::graph::disables_own_metrics(&files.unwrap_or_default())
        };
        stored
            .into_iter()
            .filter_map(|(uid, bytes): (_, bytes::Bytes)| is_disabled(bytes).then_some(uid))
            .collect()
    };
    let disabled: Vec<_> = server_base::tasks::blocking(parse).await.unwrap_or_default();
    changes.iter_mut().filter(|(uid, _)| disabled.contains(uid)).for_each(|(_, it)| it.delivery = None);
    Ok(())
}
