//! Metric values, collected on each scrape from the store, the live agents and a few atomics.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use fleet_core::metrics::Metrics;
use fleet_model::ConfigState;
use fleet_store::AgentCounts;
use hosting::metrics::HostingMetrics;
use model::alert::{Rule, Severity, State};
use model::condition::Subject;
use model::hold::HoldKind;
use server_base::Context;
use server_base::cluster::Cluster;
use server_base::status::Freshness;
use store::StoreError;

use super::process::Process;

#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(super) version: String,
    pub(super) agents: AgentCounts,
    pub(super) configs: HashMap<ConfigState, u64>,
    /// `None` on a follower.
    pub(super) hosting: Option<HostingMetrics>,
    /// The severities of the firing alerts.
    pub(super) firing: Vec<Severity>,
    /// The objects with a condition that is not true.
    pub(super) subjects: Vec<Subject>,
    /// The rules that could not be evaluated.
    pub(super) unchecked: Vec<Rule>,
    /// The kinds of the open holds.
    pub(super) holds: Vec<HoldKind>,
    pub(super) servers: usize,
    /// Live sessions over WebSocket and over HTTP.
    pub(super) sessions: [u64; 2],
    pub(super) fleet: Metrics,
    pub(super) backlog_bytes: u64,
    pub(super) backlog_age: Duration,
    pub(super) writes_failing: bool,
    pub(super) logins_failed: u64,
    pub(super) database_bytes: u64,
    pub(super) wal_bytes: u64,
    pub(super) free_bytes: u64,
    pub(super) event_streams: u64,
    pub(super) certificate_expiry: Option<i64>,
    pub(super) started: SystemTime,
    pub(super) process: Process,
}

impl Snapshot {
    /// Collects all values.
    pub(crate) async fn take(
        base: &Context,
        cluster: &Cluster,
        fleet: &fleet::Runtime,
        hosting: Option<HostingMetrics>,
        holds: Vec<HoldKind>,
    ) -> Result<Self, StoreError> {
        let (store, fleet) = (&fleet.store, fleet.metrics());
        let (backlog_bytes, backlog_age) = fleet.write_backlog();
        let size = |suffix: &str| {
            let mut name = store.path().as_os_str().to_owned();
            name.push(suffix);
            std::fs::metadata(name).map_or(0, |file| file.len())
        };
        let firing = store.current_alerts().await?.into_iter().filter(|it| it.state() == State::Firing);
        let (subjects, failures) = base.status.evaluate(Freshness::Recent).await;
        Ok(Self {
            subjects,
            unchecked: failures.into_iter().flat_map(|(rules, _)| rules).collect(),
            firing: firing.map(|it| it.condition.rule.severity()).collect(),
            version: base.info.version.clone(),
            agents: store.agent_counts().await?,
            configs: store.config_counts().await?,
            hosting,
            holds,
            servers: cluster.members().len(),
            sessions: fleet.sessions(),
            backlog_bytes,
            backlog_age,
            writes_failing: fleet.writes_failing(),
            fleet,
            logins_failed: base.logins_failed.load(Ordering::Relaxed),
            database_bytes: size(""),
            wal_bytes: size("-wal"),
            free_bytes: store.free_space().await?,
            event_streams: base.streams.count() as u64,
            certificate_expiry: base.certificates.as_ref().and_then(|source| source.expires_at()),
            started: SystemTime::from(server_base::clock::now_utc())
                .checked_sub(base.started.elapsed())
                .unwrap_or(SystemTime::UNIX_EPOCH),
            process: Process::sample(),
        })
    }
}
