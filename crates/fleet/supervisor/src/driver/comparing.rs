//! Runs the comparison that the server asks for with its next configuration, and sends the notes that go with the
//! Collector's metrics. A comparison that cannot run says so, and never fails the configuration.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use agent_config::comparison::Setup;
use agent_config::comparison::waiting::{RECENT, Waiting};
use agent_config::gate::Effects;
use agent_config::sampling::{MAX_SECONDS, Stream};
use agent_config::size_limits::{self, Lowered};
use agent_config::{notes, own_metrics};
use fleet_model::assignment::delivery::{
    CompareRequest, Comparison, MAX_SOURCES, Notes, Oversized, Report, Role, Signal, source_key,
};
use fleet_model::remote_config::{METRICS_CAPABILITY, NOTES_TYPE};
use model::document::tree::Node;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::sampling::Binary;
use super::{ConfigTrial, Driver, Prepared};
use crate::comparison::{Job, Progress};
use crate::plan::LaunchPlan;
use crate::sidecar::Listener;

/// For how long a result is repeated, in case the server restarts.
const REPEAT: Duration = Duration::from_mins(10);
/// How long the listener outlives the tap, which would log an error for each refused export.
const LINGER: Duration = Duration::from_secs(10);

/// A tap cannot be closed early. Receivers with this many records a second fill a comparison within seconds.
const BUSY_RATE: u64 = 500;
const BUSY_SECONDS: u32 = 10;
/// A tap stays for this many times the requested collection, by when a stage with the default soak has ended.
const TAP_LIFETIME: u32 = 4;
/// The most requests that one base serves.
const MAX_REQUESTS: usize = 1000;
const NO_BASE: &str = "a supervisor ran a revision whose rollout had stopped, and lacks the one before";

#[derive(Default)]
pub(super) struct Comparing {
    request: Option<CompareRequest>,
    base: Option<Base>,
    /// At most one. It has no result if the server wants none.
    pub(super) running: JoinSet<Option<Comparison>>,
    progress: Progress,
    result: Option<(Comparison, Instant)>,
    has_sent_notes: bool,
    pub(super) removal: TapRemoval,
    limits: Option<WatchedLimits>,
}

/// The size limits that the running Collector's revision has lowered.
struct WatchedLimits {
    request: u32,
    lowered: Vec<Lowered>,
    /// In Unix nanoseconds.
    started: u64,
}

/// Even for a closed tap, a Collector copies every request. Only a restart ends that, which a busy one is worth.
#[derive(Default)]
pub(super) enum TapRemoval {
    /// There is no tap, or it has to stay.
    #[default]
    None,
    IfBusy {
        after: Instant,
        streams: Vec<Stream>,
    },
    Due,
}

fn is_busy(report: &Report, receiver: &str, signal: Signal) -> bool {
    let seconds = Duration::from_nanos(report.time.saturating_sub(report.start)).as_secs().max(1);
    let counts = report.series.get(&(Role::Receiver, receiver.into(), signal));
    counts.is_some_and(|counts| counts.accepted / seconds >= BUSY_RATE)
}

/// The old configuration of the last request. If that rollout stops, the next revision is compared with it too.
struct Base {
    /// The IDs of the requests that it has served. The server may not have stored the last.
    requests: BTreeSet<u32>,
    root: Arc<Node>,
    /// The build that ran it. The package's previous version stays on the disk.
    binary: Binary,
    /// How the running configuration differs from it, if that is known.
    result: Option<Comparison>,
}

impl Comparing {
    pub(super) fn finish(&mut self, comparison: Option<Comparison>) {
        self.progress = Progress::default();
        if let Some(base) = &mut self.base {
            base.result = Some(comparison.clone().unwrap_or_default());
        }
        self.result = comparison.map(|comparison| (comparison, Instant::now()));
    }

    /// Decides from the Collector's own metrics whether its tap should go.
    pub(super) fn review_tap(&mut self, report: &Report) {
        let TapRemoval::IfBusy { after, streams } = &self.removal else { return };
        if Instant::now() < *after || !self.running.is_empty() {
            return;
        }
        if streams.iter().any(|stream| is_busy(report, &stream.component, stream.signal)) {
            self.removal = TapRemoval::Due;
        }
    }

    /// Answers a request, if one is open, without having collected anything.
    fn answer(&mut self, comparison: Comparison) {
        if let Some(request) = self.request.take() {
            // The result of an earlier request must not replace this one.
            self.running = JoinSet::new();
            self.finish(
                request.needs_answer(&comparison).then_some(Comparison { id: request.id, ..comparison }),
            );
        }
    }

    /// A revision that changes nothing has the findings of the stopped one that it follows.
    pub(super) fn answer_unchanged(&mut self) {
        if self.request.as_ref().is_none_or(|request| request.base.is_none()) {
            return self.answer(Comparison::default());
        }
        let unknown = Comparison { not_compared: failure(NO_BASE), ..Comparison::default() };
        self.answer(self.base.as_ref().and_then(|base| base.result.clone()).unwrap_or(unknown));
    }
}

fn failure(reason: &str) -> Vec<String> {
    vec![format!("the content, because {}", reason.replace('\n', " "))]
}

/// The plan with a tap that opens now, and the metrics that show rejected requests; `None` if it needs neither.
fn with_tap(plan: &LaunchPlan, job: &Job) -> Option<LaunchPlan> {
    let until = crate::description::unix_nanos() / 1_000_000_000 + job.tap_time().as_secs();
    let tapped = job.setup.tapped(&job.listener.sink, until);
    if job.limits.is_empty() {
        return plan.with_root(&*tapped?);
    }
    plan.with_root(&size_limits::with_request_metrics(tapped.unwrap_or_else(|| job.setup.roots[1].clone())))
}

impl Driver {
    pub(super) fn handle_compare_request(&mut self, body: &[u8]) {
        let Some(request) = notes::decode_json::<CompareRequest>(body) else { return };
        self.comparing.base = match request.base {
            Some(earlier) => self.comparing.base.take().filter(|base| base.requests.contains(&earlier)),
            None => self.merged(None).ok().map(|root| Base {
                requests: BTreeSet::new(),
                root,
                binary: self.running_binary(),
                result: None,
            }),
        };
        if let Some(base) = self.comparing.base.as_mut().filter(|base| base.requests.len() < MAX_REQUESTS) {
            base.requests.insert(request.id);
        }
        self.comparing.request = Some(request);
    }

    fn is_busy(&self, setup: &Setup) -> bool {
        let Some(report) = self.metrics.as_ref().and_then(|it| own_metrics::decode(&it.borrow())) else {
            return false;
        };
        setup.sources.iter().all(|source| is_busy(&report, &source.ids[0], source.streams[0].signal))
    }

    pub(super) fn is_tap_removal_due(&self) -> bool {
        matches!(self.comparing.removal, TapRemoval::Due) && self.current.files.is_some()
    }

    /// The comparison with a candidate, or else what goes without one.
    fn plan_comparison(&self, candidate: &ConfigTrial, request: CompareRequest) -> Result<Job, Vec<String>> {
        let new = candidate.plan.root().ok_or_else(Vec::new)?;
        let (old, old_binary) = match (request.base, &self.comparing.base) {
            (None, _) => (self.merged(None).map_err(|reason| failure(&reason))?, self.running_binary()),
            (Some(_), Some(base)) => (base.root.clone(), base.binary.clone()),
            (Some(_), None) => {
                return Err(failure(NO_BASE));
            }
        };
        let setup = Setup::new(&old, &new);
        let longest = if self.is_busy(&setup) { BUSY_SECONDS } else { MAX_SECONDS };
        let duration = Duration::from_secs(request.seconds.clamp(2, longest).into());
        let carried = self.usage.meter.lock().carried(RECENT, crate::meter::now());
        let waiting = Waiting::new(&setup, &carried, &request, (duration, Effects::of_merged(&new).hold));
        let limits = size_limits::lowered(&old, &new);
        let has_counts = !waiting.watched.is_empty() || !limits.is_empty();
        if setup.sources.is_empty() && (!has_counts || !self.launcher.settings.allows_comparison) {
            return Err(setup.not_compared.into_iter().collect());
        }
        if !self.launcher.settings.allows_comparison {
            return Err(failure("`allow.comparison` is off in a supervisor.yaml"));
        }
        let upgraded = candidate.prepared.identity.as_ref();
        let new_binary = Binary {
            executable: candidate.plan.desired.executable.clone(),
            components: upgraded.map_or(&self.sampling.components, |it| &it.components).clone(),
        };
        let program =
            |binary| self.program_of(binary, Some(("receivers", "otlp"))).map_err(|it| failure(&it));
        let programs = [program(&old_binary)?, program(&new_binary)?];
        let listener = Listener::bind(programs[1].exporter_type).map_err(|it| failure(&it))?;
        Ok(Job {
            request,
            scrape_round: setup.scrape_round(),
            setup,
            programs,
            listener,
            duration,
            waiting,
            limits,
            meter: self.usage.meter.clone(),
            host: crate::description::host_name(&self.launcher.settings.agent),
            progress: Progress::default(),
        })
    }

    /// Has a valid candidate validated again with its tap. Returns whether the trial has to wait for that.
    pub(super) fn prepare_comparison(&mut self) -> bool {
        let trial = self
            .trial
            .as_ref()
            .filter(|it| it.job.change.remote().is_some() && it.prepared.comparison.is_none());
        let Some((trial, request)) = trial.zip(self.comparing.request.clone()) else { return false };
        let plan = trial.plan.clone();
        let mut job = match self.plan_comparison(trial, request) {
            Ok(job) => job,
            Err(not_compared) => {
                self.comparing.answer(Comparison { not_compared, ..Comparison::default() });
                return false;
            }
        };
        let prepared = self.trial.as_mut().map(|it| std::mem::take(&mut it.prepared)).unwrap_or_default();
        let launcher = self.launcher.clone();
        self.validation.spawn(async move {
            if let Some(tapped) = with_tap(&plan, &job)
                && let Err(reason) = launcher.validate_addition(&tapped).await
            {
                tracing::warn!("comparing without a tap: {reason}");
                job.setup.skip_taps("a tap takes Collector 0.146 with the filter processor");
                job.waiting.expected.clear();
                if !std::mem::take(&mut job.limits).is_empty() {
                    job.setup.not_compared.insert("the requests above a lowered size limit".to_owned());
                }
            }
            Ok(Box::new(Prepared { comparison: Some(job), ..prepared }))
        });
        true
    }

    /// Starts the comparison of a plan that is about to run, if it has one. Returns the plan whose files to write.
    pub(super) fn start_comparison(&mut self, plan: &Arc<LaunchPlan>) -> Arc<LaunchPlan> {
        // An earlier tap is in no plan, so it ends with this start.
        self.comparing.removal = TapRemoval::None;
        self.comparing.limits = None;
        let trial = self.trial.as_mut().filter(|trial| Arc::ptr_eq(&trial.plan, plan));
        let Some(job) = trial.and_then(|trial| trial.prepared.comparison.take()) else { return plan.clone() };
        let request = self.comparing.request.take().unwrap_or_default();
        let tapped = with_tap(plan, &job);
        self.comparing.limits = (!job.limits.is_empty()).then(|| WatchedLimits {
            request: request.id,
            lowered: job.limits.clone(),
            started: crate::description::unix_nanos(),
        });
        let lifetime = Duration::from_secs(request.seconds.min(MAX_SECONDS).into()) * TAP_LIFETIME;
        self.comparing.removal =
            TapRemoval::IfBusy { after: Instant::now() + lifetime, streams: job.setup.removable_taps() };
        tracing::info!("comparing the data of the old and the new configuration");
        self.comparing.progress = job.progress.clone();
        self.comparing.running = JoinSet::new();
        self.comparing.running.spawn(async move {
            let closed = sleep(job.tap_time() + LINGER);
            let result = job.run().await;
            tokio::spawn(async move {
                closed.await;
                drop(job);
            });
            let comparison = result.unwrap_or_else(|reason| Comparison {
                not_compared: failure(&reason),
                ..Comparison::default()
            });
            request.needs_answer(&comparison).then_some(Comparison { id: request.id, ..comparison })
        });
        tapped.map_or_else(|| plan.clone(), Arc::new)
    }

    fn low_sources(&self) -> Vec<u32> {
        let meter = self.usage.meter.lock();
        meter
            .low_sources()
            .take(MAX_SOURCES)
            .map(|source| source_key(source.signal, &source.subject()))
            .collect()
    }

    fn oversized(&self) -> Option<Oversized> {
        let limits = self.comparing.limits.as_ref()?;
        let findings =
            size_limits::findings(&limits.lowered, &self.metrics.as_ref()?.borrow(), limits.started);
        (!findings.is_empty()).then_some(Oversized { id: limits.request, findings })
    }

    pub(super) async fn send_notes(&mut self) {
        self.comparing.result.take_if(|(_, at)| at.elapsed() > REPEAT);
        let run = self.run.as_ref().filter(|_| self.launcher.settings.reports_output());
        let current = Notes {
            comparison: self.comparing.result.as_ref().map(|(comparison, _)| comparison.clone()),
            errors: run.map(|run| run.errors.current()).unwrap_or_default(),
            pending: self.comparing.progress.get(),
            low_sources: self.low_sources(),
            oversized: self.oversized(),
        };
        let has_notes = current != Notes::default();
        if self.is_connected && (has_notes || self.comparing.has_sent_notes) {
            self.comparing.has_sent_notes = has_notes;
            super::custom::send(&self.client, METRICS_CAPABILITY, NOTES_TYPE, notes::encode(&current).into())
                .await;
        }
    }
}
