//! The Collectors' own metrics: a window per agent, in memory, for the telemetry gate, the agents' conditions and the
//! pipeline graph. The OTLP/HTTP endpoint is `configs::own_metrics`, because the plan decides who may use it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use agent_config::effects::Backlog;
use fleet_model::assignment::delivery::{Baseline, Delivery, Notes, Reading, Report, Window};
use model::RunningTime;
use opamp_proto::InstanceUid;
use server_base::charts::Chart;
use server_base::{clock, lock};
use tokio::sync::Notify;

/// How long the window of a silent agent is kept.
const RETENTION: Duration = Duration::from_secs(600);

type Entry = Mutex<Window>;

/// Passes a window with the present time.
fn read_entry<R>(entry: &Entry, read: impl FnOnce(&Window, RunningTime) -> R) -> R {
    read(&lock(entry), clock::now())
}

/// The window of each agent that reported within the retention time.
#[derive(Debug)]
pub struct Telemetry {
    windows: Mutex<HashMap<InstanceUid, Arc<Entry>>>,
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

fn backlogs(window: &Window, now: RunningTime) -> Option<Vec<Backlog>> {
    let backlog = |(exporter, is_stuck): (&str, bool)| Backlog { exporter: exporter.to_owned(), is_stuck };
    Some(window.backlogs(now)?.into_iter().map(backlog).collect())
}

impl Telemetry {
    pub(crate) fn record(&self, uid: InstanceUid, report: Report, now: RunningTime) {
        let (is_first, entry) = {
            let mut all = lock(&self.windows);
            (all.is_empty(), all.entry(uid).or_default().clone())
        };
        lock(&entry).record(report, now);
        if is_first {
            self.first_report.notify_one();
        }
    }

    pub(crate) fn set_notes(&self, uid: InstanceUid, notes: Notes) {
        let entry = lock(&self.windows).get(&uid).cloned();
        if let Some(entry) = entry {
            lock(&entry).set_notes(notes);
        }
    }

    pub fn read<R>(&self, uid: InstanceUid, read: impl FnOnce(&Window, RunningTime) -> R) -> Option<R> {
        let entry = lock(&self.windows).get(&uid).cloned()?;
        Some(read_entry(&entry, read))
    }

    /// The agents that have a window.
    pub(crate) fn agents(&self) -> Vec<InstanceUid> {
        lock(&self.windows).keys().copied().collect()
    }

    /// Reads every window, without blocking the reports of other agents meanwhile.
    fn read_all<R>(&self, read: impl Fn(&Window, RunningTime) -> Option<R>) -> Vec<(InstanceUid, R)> {
        let all: Vec<_> = lock(&self.windows).iter().map(|(uid, entry)| (*uid, entry.clone())).collect();
        all.iter().filter_map(|(uid, entry)| Some((*uid, read_entry(entry, &read)?))).collect()
    }

    /// The sum over this server's agents that are reporting.
    pub(crate) fn rates(&self) -> Option<Rates> {
        total(self.read_all(Window::rates).into_iter().map(|(_, rates)| rates))
    }

    pub(crate) fn baseline(&self, uid: InstanceUid, now: RunningTime) -> Option<Baseline> {
        self.read(uid, |window, _| Baseline::of(window, now))?
    }

    pub(crate) fn reading(&self, uid: InstanceUid) -> Option<Reading> {
        self.read(uid, |window, _| window.reading().cloned())?
    }

    pub(crate) fn readings(&self) -> Vec<(InstanceUid, Reading)> {
        self.read_all(|window, _| window.reading().cloned())
    }

    /// Whether an agent delivers; `None` if this server has no metrics of it.
    pub fn delivery(&self, uid: InstanceUid) -> Option<Delivery> {
        self.read(uid, |window, now| Some(window.reading()?.delivery(now)))?
    }

    /// An agent's queues that do not drain; `None` if that is unknown.
    pub(crate) fn backlogs_of(&self, uid: InstanceUid) -> Option<Vec<Backlog>> {
        self.read(uid, backlogs)?
    }

    /// The agents with queues that do not drain.
    pub(crate) fn backlogs(&self) -> Vec<(InstanceUid, Vec<Backlog>)> {
        self.read_all(|window, now| backlogs(window, now).filter(|found| !found.is_empty()))
    }

    /// Forgets agents that have stopped reporting, and returns them.
    pub(crate) fn prune(&self) -> Vec<InstanceUid> {
        let mut windows = lock(&self.windows);
        let oldest = clock::now().before(RETENTION);
        windows
            .extract_if(|_, entry| lock(entry).last_report_at().is_some_and(|at| at <= oldest))
            .map(|(uid, _)| uid)
            .collect()
    }
}
