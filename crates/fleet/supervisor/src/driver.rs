//! The event loop: feeds offers, process events and timers to the state machine, and executes its actions. Changes are
//! tried one at a time, so a failure always has one cause. A build and its configuration are one change.

mod agent;
mod build_check;
mod comparing;
mod custom;
mod drain;
mod launcher;
mod oom;
mod pair;
mod restarts;
mod sampling;
mod standby;
mod startup;
mod telemetry;
mod usage;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use agent_config::own_metrics;
use bytes::Bytes;
use fleet_model::assignment::delivery::Comparison;
use fleet_model::remote_config::{
    COMPARE_CAPABILITY, DRAIN_CAPABILITY, OUTPUT_CAPABILITY, PAIR_CAPABILITY, USAGE_CAPABILITY,
    VALIDATE_CAPABILITY,
};
use launcher::{Identity, Launcher};
use nix::sys::signal::Signal;
use opamp_client::{Client, Event, Events, Notification};
use opamp_proto::agent::Status;
use opamp_proto::{Moment, wire};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::machine::{Action, Input, Machine, Slot, Transition};
use crate::plan::{Desired, LaunchPlan};
use crate::settings::{Mode, Settings};
use crate::storage::{Storage, Takeover};
use crate::uplink::{Change, Job};
use crate::user::Account;

struct Driver {
    launcher: Arc<Launcher>,
    machine: Machine,
    started_at: Instant,
    client: Client,
    notifications: Events,
    /// Jobs from the client's hooks.
    offers: mpsc::UnboundedReceiver<Job>,
    queue: VecDeque<Job>,
    current: Arc<LaunchPlan>,
    trial: Option<ConfigTrial>,
    validation: JoinSet<Result<Box<Prepared>, String>>,
    run: Option<agent::Run>,
    telemetry: Option<telemetry::Telemetry>,
    /// The agent's last reported description.
    description: wire::AgentDescription,
    /// The error from probing the Collector at startup, if any.
    probe_error: Option<String>,
    /// Why the last remote configuration failed, if it did.
    config_error: Option<String>,
    /// The last reported health, without the status of a deferred restart.
    health: wire::ComponentHealth,
    drain: drain::Drain,
    pairing: pair::Pairing,
    restarts: restarts::Restarts,
    oom: oom::OomWatch,
    sampling: sampling::Sampling,
    comparing: comparing::Comparing,
    usage: usage::Usage,
    server_capabilities: Vec<String>,
    was_connected: bool,
    is_connected: bool,
    validator: mpsc::Sender<Desired>,
    build_checker: mpsc::Sender<build_check::Job>,
    /// The Collector's own metrics.
    metrics: Option<watch::Receiver<Bytes>>,
}

struct ConfigTrial {
    job: Job,
    plan: Arc<LaunchPlan>,
    prepared: Prepared,
    /// The agent's output belongs to this trial.
    validated: bool,
}

/// Results of validation that the rest of the trial uses.
#[derive(Default)]
struct Prepared {
    /// The identity of an upgraded Collector.
    identity: Option<Identity>,
    standby: Option<standby::Standby>,
    comparison: Option<crate::comparison::Job>,
}

pub(crate) async fn run(
    settings: Settings,
    storage: Storage,
    takeover: Takeover,
    account: Option<Account>,
) -> Result<(), String> {
    let listen = |kind| signal(kind).map_err(|error| format!("cannot handle signals: {error}"));
    let (mut terminate, mut interrupt) = (listen(SignalKind::terminate())?, listen(SignalKind::interrupt())?);
    let mut hangup = listen(SignalKind::hangup())?;
    let mut stop_requested = async || {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    };
    let mut driver = tokio::select! {
        driver = startup::start(settings, storage, takeover, account) => driver?,
        () = stop_requested() => return Ok(()),
    };
    let mut out_of_memory = None;
    while driver.advance() {
        tokio::select! {
            input = driver.next_input() => driver.handle(input).await,
            _ = hangup.recv() => driver.enqueue(Change::Reread),
            () = stop_requested() => {
                driver.poll_oom();
                out_of_memory = driver.oom.recent();
                driver.shut_down();
            }
        }
    }
    driver.stop_usage().await;
    if let Some(hash) = out_of_memory {
        oom::leave_note(&driver.launcher.storage.directory, &hash);
        return Err(oom::REASON.to_owned());
    }
    driver.client.stop().await;
    Ok(())
}

enum Wakeup {
    Agent(crate::process::Event),
    Server(Notification),
    Offer(Job),
    Validated(Result<Box<Prepared>, String>),
    Metrics(Bytes),
    Compared(Option<Comparison>),
    Timer,
    UsageDue,
}

impl Driver {
    /// Safe to cancel.
    async fn next_input(&mut self) -> Wakeup {
        let deadline =
            self.machine.poll_timeout().map(|moment| self.started_at + Duration::from_millis(moment.0));
        let review = self.drain.is_waiting().then(|| Instant::now() + drain::REVIEW_INTERVAL);
        let deadline = deadline
            .into_iter()
            .chain(review)
            .chain(self.sampling.retry_at.filter(|at| *at > Instant::now()))
            .min();
        let (run, metrics, ticks) = (&mut self.run, &mut self.metrics, &mut self.usage.ticks);
        let export = async {
            let metrics = metrics.as_mut()?;
            metrics.changed().await.ok()?;
            Some(Bytes::clone(&metrics.borrow_and_update()))
        };
        tokio::select! {
            // After a stall of this process, pending agent events take precedence over any deadline.
            biased;
            Some(event) = async { run.as_mut()?.events.recv().await } => Wakeup::Agent(event),
            Some(result) = self.validation.join_next() => {
                Wakeup::Validated(result.unwrap_or_else(|error| Err(error.to_string())))
            }
            Some(_) = self.sampling.capture.join_next() => Wakeup::Timer,
            Some(Ok(comparison)) = self.comparing.running.join_next() => Wakeup::Compared(comparison),
            Some(job) = self.offers.recv() => Wakeup::Offer(job),
            Some(()) = async { sleep_until(deadline?).await; Some(()) } => Wakeup::Timer,
            Some(notification) = self.notifications.next_notification() => Wakeup::Server(notification),
            Some(export) = export => Wakeup::Metrics(export),
            Some(_) = async { Some(ticks.as_mut()?.tick().await) } => Wakeup::UsageDue,
            else => std::future::pending().await,
        }
    }

    async fn handle(&mut self, wakeup: Wakeup) {
        self.poll_oom();
        match wakeup {
            Wakeup::Agent(event) => self.handle_event(event).await,
            Wakeup::Server(notification) => self.handle_notification(notification),
            Wakeup::Offer(job) => self.receive_job(job),
            Wakeup::Metrics(export) => {
                let now = self.now();
                if let Some(report) = own_metrics::decode(&export) {
                    self.comparing.review_tap(&report);
                    if let Some(queues) = &mut self.drain.queues {
                        queues.record(now, &report);
                    }
                    self.count_receivers(report);
                }
                self.relay_metrics(export).await;
                self.send_notes().await;
            }
            Wakeup::Compared(comparison) => {
                self.comparing.finish(comparison);
                self.send_notes().await;
            }
            Wakeup::UsageDue => self.report_usage().await,
            Wakeup::Timer => self.feed(Input::Timer),
            Wakeup::Validated(result) => {
                let Some(trial) = &mut self.trial else { return };
                trial.validated = result.is_ok();
                match result.map(|prepared| trial.prepared = *prepared) {
                    Ok(()) if self.prepare_comparison() => {}
                    Ok(()) => self.defer(Input::Validated(Ok(()))),
                    invalid => self.feed(Input::Validated(invalid)),
                }
            }
        }
    }

    fn now(&self) -> Moment {
        Moment(u64::try_from(self.started_at.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    fn feed(&mut self, input: Input) {
        self.machine.handle(self.now(), input);
    }

    fn handle_notification(&mut self, notification: Notification) {
        let connection = self.run.as_ref().and_then(|run| run.connection.as_ref());
        let has_fallback =
            matches!(&self.launcher.settings.mode, Mode::Collector(mode) if !mode.fallback.is_empty());
        if let Notification::Event(Event::Disconnected { reason, .. }) = &notification {
            self.launcher.storage.record_connection(Err(reason));
        }
        let change = match notification {
            Notification::Event(Event::RemoteConfig(offer)) => {
                let remote = wire::AgentRemoteConfig { config: Some(offer.config), config_hash: offer.hash };
                return self.pairing.offer_config(remote);
            }
            Notification::PackageFailed { name, version, reason } => {
                return self.pairing.package_failed(name, version, reason);
            }
            Notification::Restart { id } => return self.request_restart(id),
            Notification::RestartResumed { id } => return self.resume_restart(id),
            Notification::Event(Event::InstanceUidChanged { new, .. }) => {
                self.report_description();
                Change::InstanceUid(new)
            }
            Notification::Event(Event::MessageRefused { reason }) if !self.is_connected => {
                return self.launcher.storage.record_connection(Err(&reason));
            }
            Notification::Event(Event::Connected { .. }) => {
                self.was_connected = true;
                self.launcher.storage.record_connection(Ok(()));
                self.is_connected = true;
                self.usage.meter.lock().reconnected();
                Change::Fallback(false)
            }
            Notification::Event(Event::Disconnected { .. }) if has_fallback && !self.was_connected => {
                Change::Fallback(self.current.desired.remote.is_none())
            }
            Notification::Event(Event::Disconnected { .. }) => {
                self.is_connected = false;
                return;
            }
            Notification::ServerCustomCapabilities(names) => {
                connection.inspect(|connection| connection.set_custom_capabilities(names.clone()));
                self.server_capabilities = names;
                return;
            }
            Notification::CustomMessage(message) => return self.handle_custom_message(message),
            _ => return,
        };
        self.enqueue(change);
    }

    fn handle_custom_message(&mut self, message: wire::CustomMessage) {
        match message.capability.as_str() {
            VALIDATE_CAPABILITY => self.request_validation(message.data),
            agent_config::build_check::CAPABILITY => self.request_build_check(&message.data),
            OUTPUT_CAPABILITY => self.send_output(&message.data),
            DRAIN_CAPABILITY => self.drain.confirm(message.data),
            PAIR_CAPABILITY => self.handle_pair_message(&message),
            COMPARE_CAPABILITY => self.handle_compare_request(&message.data),
            USAGE_CAPABILITY => self.handle_usage_ack(&message.data),
            agent_config::sampling::CAPABILITY => self.handle_sample_message(message),
            capability => {
                let connection = self.run.as_ref().and_then(|run| run.connection.as_ref());
                if connection.is_none_or(|connection| connection.send_custom_message(&message).is_err()) {
                    tracing::warn!(capability, "dropped a custom message for the Collector");
                }
            }
        }
    }

    /// Only the latest change of each kind matters, which also bounds the queue.
    fn enqueue(&mut self, change: Change) {
        self.queue.retain(|job| !job.change.is_same_kind(&change));
        self.queue.push_back(Job { change, reply: None });
    }

    /// Executes pending actions and starts queued jobs. Returns false when the supervisor should exit.
    fn advance(&mut self) -> bool {
        loop {
            self.review_pair();
            self.review_deferred();
            while let Some(action) = self.machine.poll_action() {
                if action == Action::Exit {
                    return false;
                }
                self.perform(action);
            }
            self.review_pair();
            self.complete_restarts();
            self.publish_tap_state();
            if self.machine.is_busy() || self.drain.is_waiting() {
                return true;
            }
            let next =
                self.queue.pop_front().or_else(|| Some(Job { change: self.tap_change()?, reply: None }));
            let Some(job) = next else {
                self.set_blocked(BTreeSet::new());
                return true;
            };
            self.propose(job);
        }
    }

    fn propose(&mut self, job: Job) {
        if let Some(candidate) = job.change.candidate() {
            self.pairing.machine.begin_trial(candidate);
        }
        let (settings, mut desired) = (&self.launcher.settings, self.current.desired.clone());
        if job.change.remote().is_some() || matches!(job.change, Change::Restart | Change::Reread) {
            desired.reread(&settings.mode);
        }
        if let Some(remote) = job.change.remote() {
            desired.remote = Some(remote.clone());
            desired.fallback = false;
        }
        let is_restart = matches!(job.change, Change::Restart);
        match &job.change {
            // The removal of the running package comes as a build.
            Change::Restart | Change::Reread | Change::Remote(_) | Change::Uninstall(_) => {}
            Change::Connections(connections) => desired.connections.clone_from(connections),
            Change::Telemetry(telemetry) => desired.telemetry.clone_from(telemetry),
            Change::Build { executable, .. } => desired.executable.clone_from(executable),
            Change::InstanceUid(uid) => desired.instance_uid = *uid,
            Change::Fallback(fallback) => desired.fallback = *fallback,
            Change::Tap(tap) => desired.tap.clone_from(tap),
        }

        if desired == self.current.desired
            && !matches!(job.change, Change::Remote(_) | Change::Restart | Change::Tap(_))
        {
            return self.finish(job, Ok(()));
        }
        // The effective configuration is not reported while it has a tap.
        desired.tap.take_if(|_| !matches!(job.change, Change::Tap(_)));
        match LaunchPlan::render(settings, desired, self.launcher.port()) {
            Ok(mut plan) => {
                let transition = self.transition(&job.change, &plan);
                if transition == Transition::None && matches!(job.change, Change::Remote(_)) {
                    self.comparing.answer_unchanged();
                }
                if transition == Transition::None && (is_restart || matches!(job.change, Change::Reread)) {
                    return self.leave_unchanged(job, Ok(()));
                }
                if transition == Transition::None {
                    plan.counts.clone_from(&self.current.counts);
                }
                tracing::info!(?transition, "trying a change");
                self.trial = Some(ConfigTrial {
                    job,
                    plan: Arc::new(plan),
                    prepared: Prepared::default(),
                    validated: true,
                });
                self.feed(Input::Propose(transition));
            }
            Err(reason) => {
                if let Some(remote) = job.change.remote() {
                    self.launcher.storage.record_refusal(&remote.config_hash);
                }
                self.leave_unchanged(job, Err(reason));
            }
        }
    }

    fn transition(&self, change: &Change, plan: &LaunchPlan) -> Transition {
        let can_reload = self.launcher.settings.agent.reload.is_some() && !matches!(change, Change::Restart);
        // The tap of a comparison is in no plan.
        if matches!(change, Change::Tap(_)) && self.is_tap_removal_due() {
            return if can_reload { Transition::Reload } else { Transition::Restart };
        }
        self.current.transition(plan, can_reload)
    }

    /// Finishes a job that did not change the agent. A restart command still restarts it.
    fn leave_unchanged(&mut self, job: Job, result: Result<(), String>) {
        if matches!(job.change, Change::Restart) {
            self.defer(Input::Restart);
        }
        self.finish(job, result);
    }

    fn plan(&self, slot: Slot) -> Arc<LaunchPlan> {
        self.trial
            .as_ref()
            .filter(|_| slot == Slot::Candidate)
            .map_or(&self.current, |trial| &trial.plan)
            .clone()
    }

    fn perform(&mut self, action: Action) {
        match action {
            Action::Validate => self.validate(),
            Action::Start(slot) => {
                self.note_start(slot);
                if let Err(reason) = self.start_agent(self.plan(slot)) {
                    self.feed(Input::Exited(reason));
                }
            }
            Action::Reload(slot) => {
                if let Err(reason) = self.reload_agent(self.plan(slot)) {
                    self.feed(Input::ReloadFailed(reason));
                }
            }
            Action::Terminate => self.signal(self.launcher.settings.agent.stop_signal),
            Action::Kill => self.signal(Signal::SIGKILL),
            Action::Check => self.check_agent(),
            Action::Commit => {
                let storage = &self.launcher.storage;
                let result = match self.trial.as_ref().map(|trial| &trial.job.change) {
                    Some(Change::Remote(remote)) => storage.commit(remote),
                    Some(Change::Build { remote, .. }) => {
                        storage.commit_build(&self.current.desired.executable, remote.as_ref())
                    }
                    _ => Ok(()),
                };
                self.feed(Input::Committed(result));
            }
            Action::Accept => self.accept(),
            Action::Reject(reason) => {
                let Some(trial) = self.trial.take() else { return };
                match trial.validated {
                    true => self.finish(trial.job, Err(self.explain(&reason))),
                    false => self.leave_unchanged(trial.job, Err(reason)),
                }
            }
            Action::ForwardHealth => {
                if let Some(health) = self.run.as_ref().map(|run| run.health.clone()) {
                    self.report_health(health);
                }
            }
            Action::ReportDown(reason) => self.report_down(&reason),
            Action::ReportIdle => {
                self.fail_restarts_as_idle();
                self.report_idle();
            }
            Action::Exit => {}
        }
    }

    fn validate(&mut self) {
        let (launcher, plan) = (self.launcher.clone(), self.plan(Slot::Candidate));
        let upgrade = plan.desired.executable != self.current.desired.executable;
        let restarts = self
            .trial
            .as_ref()
            .is_some_and(|trial| self.transition(&trial.job.change, &plan) == Transition::Restart);
        let overlap = restarts && self.run.as_ref().is_some_and(|run| run.connection.is_some());
        let components = self.sampling.components.clone();
        self.validation.spawn(async move {
            let identity = launcher.validate(&plan, upgrade, &components).await?;
            let standby = if overlap { standby::Standby::start(&launcher, plan).await } else { None };
            Ok(Box::new(Prepared { identity, standby, comparison: None }))
        });
    }

    fn signal(&self, signal: Signal) {
        self.run.iter().for_each(|run| run.process.signal(signal));
    }

    fn accept(&mut self) {
        let Some(ConfigTrial { job, plan, prepared, .. }) = self.trial.take() else { return };
        if let Some(Identity { description, components }) = prepared.identity.filter(|_| plan.files.is_none())
        {
            self.description = description;
            self.probe_error = None;
            self.report_description();
            self.sampling.components.clone_from(&components);
            self.client.set(Status::AvailableComponents(components));
        }
        self.current = plan;
        self.finish(job, Ok(()));
    }

    fn finish(&mut self, job: Job, result: Result<(), String>) {
        if let Err(reason) = &result {
            tracing::warn!("change rejected: {reason}");
        }
        if job.change.candidate().is_some() {
            self.pairing.machine.finish_trial(result);
            return self.perform_pair_actions();
        }
        match (job.change, job.reply, result) {
            (Change::Tap(_), _, Err(reason)) => self.tap_failed(&reason),
            (_, Some(reply), result) => drop(reply.send(result)),
            (_, None, _) => {}
        }
    }
}
