//! Runs the comparison that the server asks for with its next configuration, and sends the notes that go with the
//! Collector's metrics. A comparison that cannot run says so, and never fails the configuration.

use std::sync::Arc;
use std::time::Duration;

use agent_config::comparison::Setup;
use agent_config::sampling::MAX_SECONDS;
use agent_config::{notes, own_metrics};
use fleet_model::assignment::delivery::{CompareRequest, Comparison, Notes, Role};
use fleet_model::remote_config::{METRICS_CAPABILITY, NOTES_TYPE};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::{Driver, Prepared};
use crate::collector::CONFIG_FILE;
use crate::comparison::Job;
use crate::plan::Plan;
use crate::sidecar::Listener;
use crate::uplink::Change;

/// For how long a result is repeated, in case the server restarts.
const REPEAT: Duration = Duration::from_mins(10);
/// How long the listener outlives the tap, which would log an error for each refused export.
const LINGER: Duration = Duration::from_secs(10);

/// A tap cannot be closed early. Receivers with this many records a second fill a comparison within seconds.
const BUSY_RATE: u64 = 500;
const BUSY_SECONDS: u32 = 10;

#[derive(Default)]
pub(super) struct Comparing {
    pub(super) request: Option<CompareRequest>,
    /// At most one.
    pub(super) running: JoinSet<Comparison>,
    result: Option<(Comparison, Instant)>,
    has_sent_notes: bool,
}

impl Comparing {
    pub(super) fn finish(&mut self, comparison: Comparison) {
        self.result = Some((comparison, Instant::now()));
    }

    /// Answers a request, if one is open, without having collected anything.
    pub(super) fn answer(&mut self, not_compared: Vec<String>) {
        if let Some(CompareRequest { id, .. }) = self.request.take() {
            self.finish(Comparison { id, not_compared, ..Comparison::default() });
        }
    }
}

fn failure(reason: &str) -> Vec<String> {
    vec![format!("the content, because {}", reason.replace('\n', " "))]
}

/// The plan with a tap that opens now; `None` if the comparison needs none.
fn with_tap(plan: &Plan, job: &Job) -> Option<Plan> {
    let until = crate::description::unix_nanos() / 1_000_000_000 + job.duration.as_secs();
    let root = job.setup.tapped(&job.listener.sink, until)?;
    let mut files = plan.files.clone()?;
    files.insert(CONFIG_FILE.to_owned(), crate::yaml::print(&root).ok()?.into());
    Some(Plan { desired: plan.desired.clone(), files: Some(files) })
}

impl Driver {
    fn is_busy(&self, setup: &Setup) -> bool {
        let Some(report) = self.metrics.as_ref().and_then(|it| own_metrics::decode(&it.borrow())) else {
            return false;
        };
        let seconds = Duration::from_nanos(report.time.saturating_sub(report.start)).as_secs().max(1);
        setup.sources.iter().all(|source| {
            let series = (Role::Receiver, source.ids[0].as_str().into(), source.streams[0].signal);
            report.series.get(&series).is_some_and(|counts| counts.accepted / seconds >= BUSY_RATE)
        })
    }

    /// The comparison with a candidate, or else what goes without one.
    fn plan_comparison(&self, candidate: &Plan, seconds: u32) -> Result<Job, Vec<String>> {
        let new = candidate.root().ok_or_else(Vec::new)?;
        let setup = Setup::new(&self.merged(None).map_err(|it| failure(&it))?, &new);
        if setup.sources.is_empty() {
            return Err(setup.not_compared.into_iter().collect());
        }
        if !self.launcher.settings.allows_comparison {
            return Err(failure("`allow.comparison` is off in a supervisor.yaml"));
        }
        let program = self.program(("receivers", "otlp")).map_err(|it| failure(&it))?;
        let listener = Listener::bind(program.exporter_type).map_err(|it| failure(&it))?;
        let longest = if self.is_busy(&setup) { BUSY_SECONDS } else { MAX_SECONDS };
        Ok(Job { setup, program, listener, duration: Duration::from_secs(seconds.clamp(2, longest).into()) })
    }

    /// Has a valid candidate validated again with its tap. Returns whether the trial has to wait for that.
    pub(super) fn prepare_comparison(&mut self) -> bool {
        let trial = self
            .trial
            .as_ref()
            .filter(|it| matches!(it.job.change, Change::Remote(_)) && it.prepared.comparison.is_none());
        let Some((plan, request)) = trial.map(|it| it.plan.clone()).zip(self.comparing.request) else {
            return false;
        };
        let mut job = match self.plan_comparison(&plan, request.seconds) {
            Ok(job) => job,
            Err(not_compared) => {
                self.comparing.answer(not_compared);
                return false;
            }
        };
        let prepared = self.trial.as_mut().map(|it| std::mem::take(&mut it.prepared)).unwrap_or_default();
        let launcher = self.launcher.clone();
        self.validation.spawn(async move {
            if let Some(tapped) = with_tap(&plan, &job)
                && let Err(reason) = launcher.validate_tap(&tapped).await
            {
                tracing::warn!("comparing without a tap: {reason}");
                job.setup.skip_taps("a tap takes Collector 0.146 with the filter and batch processors");
            }
            Ok(Box::new(Prepared { comparison: Some(job), ..prepared }))
        });
        true
    }

    /// Starts the comparison of a plan that is about to run, if it has one. Returns the plan whose files to write.
    pub(super) fn start_comparison(&mut self, plan: &Arc<Plan>) -> Arc<Plan> {
        let trial = self.trial.as_mut().filter(|trial| Arc::ptr_eq(&trial.plan, plan));
        let Some(job) = trial.and_then(|trial| trial.prepared.comparison.take()) else { return plan.clone() };
        let id = self.comparing.request.take().map_or(0, |request| request.id);
        let tapped = with_tap(plan, &job);
        tracing::info!("comparing the data of the old and the new configuration");
        self.comparing.running = JoinSet::new();
        self.comparing.running.spawn(async move {
            let closed = sleep(job.duration + LINGER);
            let result = job.run().await;
            tokio::spawn(async move {
                closed.await;
                drop(job);
            });
            match result {
                Ok(comparison) => Comparison { id, ..comparison },
                Err(reason) => Comparison { id, not_compared: failure(&reason), ..Comparison::default() },
            }
        });
        tapped.map_or_else(|| plan.clone(), Arc::new)
    }

    pub(super) async fn send_notes(&mut self) {
        self.comparing.result.take_if(|(_, at)| at.elapsed() > REPEAT);
        let run = self.run.as_ref().filter(|_| self.launcher.settings.reports_output());
        let current = Notes {
            comparison: self.comparing.result.as_ref().map(|(comparison, _)| comparison.clone()),
            errors: run.map(|run| run.errors.current()).unwrap_or_default(),
        };
        let has_notes = current != Notes::default();
        if self.is_connected && (has_notes || self.comparing.has_sent_notes) {
            self.comparing.has_sent_notes = has_notes;
            super::custom::send(&self.client, METRICS_CAPABILITY, NOTES_TYPE, notes::encode(&current).into())
                .await;
        }
    }
}
