//! The Collectors' own metrics: a short window of delivery counts per agent, in memory, for the telemetry gate and
//! the pipeline graph. `otlp` reads a report and `window` turns cumulative counters into samples. The OTLP/HTTP
//! endpoint is `configs::own_metrics`, because an assignment decides who may use it.

pub(crate) mod otlp;
mod window;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use agent_config::effects::Backlog;
use fleet_model::assignment::delivery::{Baseline, Sample};
use model::UnixMillis;
use opamp_proto::InstanceUid;
use server_base::charts::Chart;
use server_base::lock;
use tokio::sync::Notify;
pub use window::Window;

/// How long samples are kept.
const RETENTION: Duration = Duration::from_secs(600);
/// Consecutive failing samples that count as a stall. One slow export does not.
const STALLED_SAMPLES: usize = 3;

/// The window of each agent that reported within the retention time.
#[derive(Debug)]
pub struct Telemetry {
    windows: Mutex<HashMap<InstanceUid, Arc<Mutex<Window>>>>,
    /// Notified on the first report after a period with none.
    pub(crate) first_report: Notify,
    /// The fleet's throughput over time; empty unless this server is the leader.
    pub chart: Chart<Rates>,
}

impl Default for Telemetry {
    fn default() -> Self {
        Self { windows: Mutex::default(), first_report: Notify::new(), chart: Chart::new("throughput") }
    }
}

/// Spans, metric points and log records sent, and items lost, per second.
pub type Rates = [f32; 4];

/// The sum, or `None` if there is nothing to add.
pub(crate) fn total(rates: impl Iterator<Item = Rates>) -> Option<Rates> {
    rates.reduce(|sum, next| std::array::from_fn(|index| sum[index] + next[index]))
}

impl Telemetry {
    pub(crate) fn record(&self, uid: InstanceUid, report: otlp::Report, now: UnixMillis) {
        let (is_first, window) = {
            let mut all = lock(&self.windows);
            (all.is_empty(), all.entry(uid).or_default().clone())
        };
        lock(&window).record(report, now);
        if is_first {
            self.first_report.notify_one();
        }
    }

    /// The sum over this server's agents that are reporting.
    pub(crate) fn rates(&self, now: UnixMillis) -> Option<Rates> {
        let windows: Vec<_> = lock(&self.windows).values().cloned().collect();
        total(windows.iter().filter_map(|window| lock(window).rates(now)))
    }

    pub fn read<R>(&self, uid: InstanceUid, read: impl FnOnce(&Window) -> R) -> Option<R> {
        let window = lock(&self.windows).get(&uid).cloned()?;
        Some(read(&lock(&window)))
    }

    pub(crate) fn baseline(&self, uid: InstanceUid, now: UnixMillis) -> Option<Baseline> {
        self.read(uid, |window| Baseline::of(window.samples(), now))?
    }

    /// The latest sample of every agent.
    pub(crate) fn latest(&self) -> Vec<(InstanceUid, Sample)> {
        let all = lock(&self.windows);
        all.iter().filter_map(|(uid, window)| Some((*uid, *lock(window).samples().last()?))).collect()
    }

    /// The agents with an exporter that, in each of its latest samples, sent nothing from its queue or dropped more than
    /// it sent.
    pub(crate) fn stalled(&self, limit: usize) -> Vec<InstanceUid> {
        let is_stalled = |window: &Window| {
            let failing = |it: &Sample| it.exporters.stalled | it.exporters.losing;
            let latest = window.samples().last_chunk::<STALLED_SAMPLES>();
            latest.is_some_and(|samples| samples.iter().fold(u64::MAX, |all, it| all & failing(it)) != 0)
        };
        lock(&self.windows)
            .iter()
            .filter(|(_, window)| is_stalled(&lock(window)))
            .map(|(uid, _)| *uid)
            .take(limit)
            .collect()
    }

    /// The agents with queues that do not drain.
    pub(crate) fn backlogs(&self, now: UnixMillis) -> Vec<(InstanceUid, Vec<Backlog>)> {
        let all = lock(&self.windows);
        let found = all.iter().filter_map(|(uid, window)| Some((*uid, lock(window).backlogs(now)?)));
        found.filter(|(_, backlogs)| !backlogs.is_empty()).collect()
    }

    /// Forgets agents that have stopped reporting.
    pub(crate) fn prune(&self, now: UnixMillis) {
        lock(&self.windows)
            .retain(|_, window| lock(window).last_report_at().is_none_or(|at| now.since(at) < RETENTION));
    }
}
