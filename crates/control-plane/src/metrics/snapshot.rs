//! What the page says, gathered when it is asked for: a query of the store, a walk over the live agents, a few loads.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use fleet::metrics::Metrics;
use hosting::metrics::Hosting;
use model::ConfigState;
use model::alert::{Severity, State};
use server_base::Context;
use server_base::cluster::Cluster;
use store::{AgentCounts, StoreError};

use super::process::Process;

/// What is gathered.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(super) version: String,
    pub(super) agents: AgentCounts,
    pub(super) configs: HashMap<ConfigState, u64>,
    /// `None` on a server that does not lead.
    pub(super) hosting: Option<Hosting>,
    /// The severities of the firing alerts.
    pub(super) firing: Vec<Severity>,
    pub(super) servers: usize,
    /// Live sessions over WebSocket and over HTTP.
    pub(super) sessions: [u64; 2],
    pub(super) fleet: Metrics,
    pub(super) waiting_bytes: u64,
    pub(super) waiting_for: Duration,
    pub(super) is_failing: bool,
    pub(super) logins_failed: u64,
    pub(super) database_bytes: u64,
    pub(super) log_bytes: u64,
    pub(super) free_bytes: u64,
    pub(super) event_streams: u64,
    pub(super) certificate_ends: Option<i64>,
    pub(super) started: SystemTime,
    pub(super) process: Process,
}

impl Snapshot {
    /// Looks at everything.
    pub(crate) async fn take(
        base: &Context,
        cluster: &Cluster,
        fleet: Metrics,
        hosting: Option<Hosting>,
    ) -> Result<Self, StoreError> {
        let store = &base.store;
        let (waiting_bytes, waiting_for) = fleet.write_backlog();
        let size = |suffix: &str| {
            let mut name = store.path().as_os_str().to_owned();
            name.push(suffix);
            std::fs::metadata(name).map_or(0, |file| file.len())
        };
        let firing = store.current_alerts().await?.into_iter().filter(|it| it.state() == State::Firing);
        Ok(Self {
            firing: firing.map(|it| it.condition.rule.severity()).collect(),
            version: base.about.version.clone(),
            agents: store.agent_counts().await?,
            configs: store.config_counts().await?,
            hosting,
            servers: cluster.members().len(),
            sessions: fleet.sessions(),
            waiting_bytes,
            waiting_for,
            is_failing: fleet.writes_failing(),
            fleet,
            logins_failed: base.logins_failed.load(Ordering::Relaxed),
            database_bytes: size(""),
            log_bytes: size("-wal"),
            free_bytes: store.free_space().await?,
            event_streams: base.streams.count() as u64,
            certificate_ends: base.certificates.as_ref().and_then(|source| source.ends()),
            started: SystemTime::now().checked_sub(base.started.elapsed()).unwrap_or(SystemTime::UNIX_EPOCH),
            process: Process::look(),
        })
    }
}
