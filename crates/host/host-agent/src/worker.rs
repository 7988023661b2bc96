//! The reconcile task: observe, plan, apply and report, in a loop (STATE-9). It decides only when; `reconcile` plans
//! and `host-drivers` executes. It stays responsive while steps run: a newer state starts immediately, and pings are
//! answered (R18).

mod engine;
mod pass;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use host_drivers::docker::events::Hint;
use host_drivers::docker::{EarlyChecker, ObserveRequest};
use host_drivers::domain_probes::DomainProber;
use host_drivers::health::{Prober, Target};
use host_drivers::ready_ports::PortChecker;
use host_proto::desired::DesiredState;
use host_proto::id::ReplicaId;
use host_proto::message::{HostLogLevel, HostLogSource, Intervals, Ping, Pong, ToServer};
use host_proto::report::{ItemResult, ReplicaReport};
use host_proto::{Moment, limits};
use reconcile::ReceivedState;
use reconcile::report::CrashLoopDetector;
use reconcile::reporter::Reporter;
use reconcile::{Actual, Item, Phase, Plan, RetryState, Run, StepError, StepErrorKind};
use tokio::sync::{mpsc, watch};
use tokio::task::{self, AbortHandle, JoinError, JoinSet};

use crate::clock::Clock;
use crate::handles::{CacheWriteDone, LinkHandle, Snapshot, ToLink, ToWorker};
use crate::hostlog::{HostLog, LogSubject};
use crate::images::Collector;
use crate::net::Net;
use crate::status::StatusFile;
pub(crate) use engine::Engines;

/// Networks and volumes are listed at least once per this many passes.
const PASSES_PER_LISTING: u64 = 10;
/// Interval between image garbage collections.
const GC_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// Reconcile lag below this is reported as zero.
const LAG_THRESHOLD: Duration = Duration::from_secs(1);

/// Dependencies of the worker.
pub(crate) struct WorkerDeps {
    pub(crate) engines: Engines,
    pub(crate) net: Net,
    pub(crate) clock: Clock,
    pub(crate) log: HostLog,
    pub(crate) status: StatusFile,
    pub(crate) collector: Collector,
    pub(crate) link: LinkHandle,
    pub(crate) snapshot: watch::Sender<Snapshot>,
    /// The state from the cache.
    pub(crate) cached: Option<ReceivedState>,
    pub(crate) seed: u64,
}

/// The state to reconcile towards, and whether it is fresh.
struct TargetState {
    received: ReceivedState,
    /// The received state merged with the unclaimed resources.
    state: Arc<DesiredState>,
    /// The replicas in `state` that the server does not list.
    unclaimed: BTreeSet<ReplicaId>,
    fresh: bool,
}

impl TargetState {
    fn new(received: ReceivedState, fresh: bool) -> Self {
        let state = received.merged();
        let unclaimed = received.unclaimed.iter().flat_map(|it| &it.replicas);
        let unclaimed = unclaimed.map(|spec| spec.replica_id.clone()).collect();
        Self { received, state, unclaimed, fresh }
    }
}

pub(crate) struct Worker {
    deps: WorkerDeps,
    target: Option<TargetState>,
    /// Set while the target state is being written to the cache.
    cache_write: Option<CacheWriteDone>,
    retries: RetryState,
    crashes: CrashLoopDetector,
    reporter: Reporter,
    online: bool,
    active_pass: Option<ActivePass>,
    steps: JoinSet<StepResult>,
    /// The item of each running step.
    in_flight: HashMap<task::Id, (Item, AbortHandle)>,
    /// Replicas whose steps ended since the last observation started.
    ended: BTreeSet<ReplicaId>,
    next_observation: ObserveRequest,
    /// The port errors that are already logged.
    logged_port_errors: BTreeSet<String>,
    /// Replicas whose failing health checks are already logged.
    unhealthy: BTreeSet<ReplicaId>,
    /// Whether a pass should start.
    due: bool,
    /// A new state arrived, so the next pass may reuse the last observation.
    new_state: bool,
    /// Whether no change is known since the last observation.
    observation_current: bool,
    next_pass: Moment,
    interval: Duration,
    passes: u64,
    /// Consecutive passes that changed something.
    changing_passes: u32,
    engine_down: bool,
    prober: Prober,
    /// The health check targets given to the prober.
    probe_targets: BTreeMap<ReplicaId, Target>,
    early_checker: EarlyChecker,
    port_checker: PortChecker,
    domain_prober: DomainProber,
    /// When the current state arrived.
    state_received_at: Moment,
    next_gc: Moment,
}

/// A plan in execution, and its inputs.
struct ActivePass {
    run: Run,
    plan: Plan,
    actual: Arc<Actual>,
    phase: usize,
    started_at: Moment,
    /// The firewall result, until it is processed.
    firewall: Result<Vec<ItemResult>, String>,
    firewall_error: Option<String>,
    net_items: Vec<ItemResult>,
    idle: Vec<ReplicaId>,
    changed: bool,
    /// Whether the plan used an earlier observation, in which case another pass always follows.
    reused_observation: bool,
}

/// The result of a step.
struct StepResult {
    item: Item,
    title: String,
    description: String,
    result: Result<(), StepError>,
}

impl StepResult {
    /// Creates the result of a step that was cancelled or panicked.
    fn aborted(item: Item, reason: &str, kind: StepErrorKind) -> Self {
        let step_error = StepError { text: reason.to_owned(), kind };
        Self { title: item.id().to_owned(), item, description: String::new(), result: Err(step_error) }
    }

    /// Formats a failure, prefixed with the step's actions unless the error already names one.
    fn failure(&self, step_error: &str) -> String {
        let verb = |text: &str| text.split([':', ' ']).next().map(str::to_owned);
        match self.description.split(", ").any(|action| verb(action) == verb(step_error)) {
            true => step_error.to_owned(),
            false => format!("{}: {step_error}", self.description),
        }
    }
}

impl Worker {
    pub(crate) fn new(deps: WorkerDeps) -> Self {
        let target = deps.cached.clone().map(|received| TargetState::new(received, false));
        deps.snapshot.send_modify(|snapshot| snapshot.from_cache = target.is_some());
        let seed = deps.seed;
        Self {
            deps,
            target,
            cache_write: None,
            retries: RetryState::new(seed),
            crashes: CrashLoopDetector::default(),
            reporter: Reporter::default(),
            online: false,
            active_pass: None,
            steps: JoinSet::new(),
            in_flight: HashMap::new(),
            ended: BTreeSet::new(),
            next_observation: ObserveRequest { refresh_lists: true, ..ObserveRequest::default() },
            logged_port_errors: BTreeSet::new(),
            unhealthy: BTreeSet::new(),
            due: true,
            new_state: false,
            observation_current: false,
            next_pass: Moment::default(),
            interval: limits::RECONCILE_INTERVAL,
            passes: 0,
            changing_passes: 0,
            engine_down: false,
            prober: Prober::spawn(),
            probe_targets: BTreeMap::new(),
            early_checker: EarlyChecker::default(),
            port_checker: PortChecker::default(),
            domain_prober: DomainProber::default(),
            state_received_at: Moment::default(),
            next_gc: Moment::default(),
        }
    }

    /// Runs until the inbox closes.
    pub(crate) async fn run(mut self, mut inbox: mpsc::Receiver<ToWorker>) {
        let (hints, mut hint_rx) = mpsc::channel(64);
        self.deps.net.watch(hints.clone());
        self.deps.engines.set_hint_sender(hints);
        let mut health = self.prober.states();
        loop {
            if self.due {
                self.take_queued(&mut inbox, &mut hint_rx).await;
                self.due = false;
                self.pass().await;
            }
            let wake = self.deps.clock.instant(self.wake_at());
            tokio::select! {
                message = inbox.recv() => match message {
                    Some(message) => self.handle_command(message),
                    None => return,
                },
                Some(hint) = hint_rx.recv() => self.handle_hint(hint),
                Some(done) = self.steps.join_next_with_id() => self.handle_step_end(done).await,
                () = wait_for_cache_write(&mut self.cache_write) => {
                    self.cache_write = None;
                    self.advance().await;
                }
                Ok(()) = health.changed() => self.due = true,
                () = self.early_checker.changed() => self.due = true,
                () = self.port_checker.changed() => self.due = true,
                () = self.domain_prober.changed() => self.due = true,
                () = tokio::time::sleep_until(wake) => self.due = true,
            }
        }
    }

    /// Lets one pass cover everything that has happened. With a pass for each event, a busy host falls ever further
    /// behind its latest state.
    async fn take_queued(&mut self, inbox: &mut mpsc::Receiver<ToWorker>, hints: &mut mpsc::Receiver<Hint>) {
        while let Some(done) = self.steps.try_join_next_with_id() {
            self.handle_step_end(done).await;
        }
        while let Ok(message) = inbox.try_recv() {
            self.handle_command(message);
        }
        while let Ok(hint) = hints.try_recv() {
            self.handle_hint(hint);
        }
    }

    /// Returns the time of the next pass, unless an event comes first.
    fn wake_at(&self) -> Moment {
        // A pass that had nothing to wait for may already have asked for the next one.
        if self.due {
            return self.deps.clock.now();
        }
        // A due retry waits for the current pass.
        let retry = self.retries.next_retry().filter(|_| self.active_pass.is_none());
        retry.map_or(self.next_pass, |retry| retry.min(self.next_pass))
    }

    fn handle_command(&mut self, message: ToWorker) {
        match message {
            ToWorker::Apply { received, cache_write } => {
                self.set_target(TargetState::new(received, true), cache_write)
            }
            ToWorker::Online(intervals, reported) => self.handle_online(intervals, &reported),
            ToWorker::Offline => {
                self.online = false;
                if let Some(target) = &mut self.target {
                    target.fresh = false;
                }
            }
            ToWorker::Ping(ping) => self.handle_ping(ping),
        }
    }

    fn set_target(&mut self, target: TargetState, cache_write: CacheWriteDone) {
        let state = &target.state;
        tracing::debug!("applying state {} with {} replicas", state.generation, state.replicas.len());
        // List networks and volumes if the desired ones changed. Otherwise engine events report changes.
        let same = |before: &TargetState| {
            before.fresh && before.state.networks == state.networks && before.state.volumes == state.volumes
        };
        self.next_observation.refresh_lists |= !self.target.as_ref().is_some_and(same);
        self.target = Some(target);
        self.cache_write = Some(cache_write);
        self.state_received_at = self.deps.clock.now();
        self.changing_passes = 0;
        // What failed under the last state may work under this one.
        self.retries.retry_now();
        self.due = true;
        self.new_state = true;
    }

    fn handle_online(&mut self, intervals: Intervals, reported: &[ReplicaReport]) {
        self.online = true;
        self.interval = Duration::from_millis(intervals.reconcile_ms.clamp(1_000, 600_000));
        self.reporter.reset(Some(reported));
        self.due = true;
    }

    /// Answers a ping with the lag: how overdue the next pass is.
    fn handle_ping(&self, ping: Ping) {
        let lag = self.deps.clock.now().since(self.next_pass);
        let lag = if self.active_pass.is_some() || lag < LAG_THRESHOLD { Duration::ZERO } else { lag };
        let lag = u64::try_from(lag.as_millis()).unwrap_or(u64::MAX);
        let pong = Pong { seq: ping.seq, t_us: ping.t_us, reconcile_lag_ms: Some(lag) };
        self.deps.link.send_command(ToLink::Pong(pong));
    }

    fn handle_hint(&mut self, hint: Hint) {
        self.observation_current = false;
        self.next_observation.refresh_lists |= hint.refresh_lists;
        self.next_observation.changed.extend(hint.changed);
        if hint.reopened {
            self.deps.engines.reopened();
        }
        self.due = true;
    }

    async fn handle_step_end(&mut self, done: Result<(task::Id, StepResult), JoinError>) {
        self.observation_current = false;
        let id = done.as_ref().map_or_else(JoinError::id, |(id, _)| *id);
        let Some((item, _)) = self.in_flight.remove(&id) else { return };
        let done = match done {
            Ok((_, done)) => {
                self.log_step(&done);
                done
            }
            Err(error) if error.is_cancelled() => {
                tracing::info!("{} is no longer needed; not waiting for it", item.id());
                StepResult::aborted(item, "no longer needed", StepErrorKind::Unavailable)
            }
            Err(error) => {
                // A driver panicked. Observe the item again and retry it with the usual backoff.
                self.log_error(&format!("{}: a step failed unexpectedly: {error}", item.id()));
                let reason = "failed unexpectedly; see the agent log";
                StepResult::aborted(item, reason, StepErrorKind::Retry)
            }
        };
        let succeeded = done.result.is_ok();
        let is_network = matches!(done.item, Item::Network(_) | Item::Volume(_));
        // The failure may be due to a network or volume that was just removed.
        self.next_observation.refresh_lists |= is_network || !succeeded;
        if let Item::Replica(id) = &done.item {
            self.ended.insert(id.clone());
        }
        self.retries.end(self.deps.clock.now(), &done.item, done.result);
        match &mut self.active_pass {
            Some(active) => {
                active.run.end(&done.item, succeeded);
                self.advance().await;
            }
            // Its plan was superseded.
            None => self.due = true,
        }
    }

    fn log_step(&self, done: &StepResult) {
        let subject = match &done.item {
            Item::Replica(id) => LogSubject { replica: Some(id.clone()), release: None },
            _ => LogSubject::default(),
        };
        match &done.result {
            Ok(()) => {
                tracing::info!("{}: {}", done.title, done.description);
                if matches!(done.item, Item::Replica(_)) {
                    let text = format!("{}: {}", done.title, done.description);
                    self.deps.log.push(HostLogLevel::Deploy, HostLogSource::Replica, subject, &text);
                }
            }
            Err(step_error) => {
                let text =
                    self.deps.log.masked(&format!("{}: {}", done.title, done.failure(&step_error.text)));
                tracing::warn!("{text}");
                self.deps.log.push(HostLogLevel::Error, HostLogSource::Docker, subject, &text);
            }
        }
    }

    fn log_error(&self, text: &str) {
        tracing::error!("{text}");
        self.deps.log.push(HostLogLevel::Error, HostLogSource::Agent, LogSubject::default(), text);
    }

    fn send_if_online(&self, body: ToServer) {
        if self.online {
            self.deps.link.send(body);
        }
    }

    fn phase(active: &ActivePass) -> Option<Phase> {
        Phase::ALL.get(active.phase).copied()
    }
}

/// Waits for the pending cache write. Never completes if there is none.
async fn wait_for_cache_write(cache_write: &mut Option<CacheWriteDone>) {
    match cache_write {
        Some(cache_write) => {
            let _ = cache_write.await;
        }
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_names_the_action_only_once() {
        let done = |description: &str| StepResult {
            item: Item::Image("web:1".to_owned()),
            title: "image web:1".to_owned(),
            description: description.to_owned(),
            result: Ok(()),
        };
        assert_eq!(done("pull").failure("pull: manifest unknown"), "pull: manifest unknown");
        let create_and_start = done("create container shop-web-1, start");
        assert_eq!(create_and_start.failure("start: driver failed"), "start: driver failed");
        assert_eq!(done("write").failure("no space left"), "write: no space left");
    }
}
