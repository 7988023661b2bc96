//! Defers a restart or reload until `queues` finds it safe, and handles the ways to end that wait early.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use opamp_proto::Moment;

use super::Driver;
use crate::machine::{Input, Slot};
use crate::plan::LaunchPlan;
use crate::queues::{DrainVerdict, Exporters, Queues};
use crate::uplink::{Change, Job};

/// Time between reviews of a deferred restart, whose verdict also depends on the time.
pub(super) const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// How long a blocked change keeps its place. Then the next one gets a turn, since it may repair the exporter.
const TURN: Duration = Duration::from_secs(5);
/// How long a capture waits for blocked queues. A single export can show a busy exporter as blocked.
const TAP_PATIENCE: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct Drain {
    pub(super) queues: Option<Queues>,
    deferred: Option<Deferred>,
    /// The exporters that the health report names.
    pub(super) blocked: BTreeSet<String>,
    /// The hash of a configuration that the server wants applied despite them.
    confirmed: Option<Bytes>,
    /// A restart command was repeated.
    is_forced: bool,
}

struct Deferred {
    /// The input that makes the machine stop the agent.
    input: Input,
    since: Moment,
    next: Exporters,
}

impl Drain {
    pub(super) const fn is_waiting(&self) -> bool {
        self.deferred.is_some()
    }

    pub(super) fn confirm(&mut self, hash: Bytes) {
        self.confirmed = Some(hash).filter(|_| !self.blocked.is_empty());
    }
}

impl Driver {
    pub(super) fn watch_queues(&mut self, plan: &LaunchPlan) {
        let settings = &self.launcher.settings;
        let exporters = Exporters::of(plan.files.as_ref().filter(|_| settings.relays_metrics()));
        self.drain.queues = Queues::new(self.now(), exporters, settings.agent.own_metrics_interval);
    }

    /// Feeds an input that stops the agent, once that loses nothing.
    pub(super) fn defer(&mut self, input: Input) {
        let next = Exporters::of(self.plan(Slot::Candidate).files.as_ref());
        self.drain.deferred = Some(Deferred { input, since: self.now(), next });
    }

    pub(super) fn review_deferred(&mut self) {
        let Some(deferred) = self.drain.deferred.take() else { return };
        let tap = self.trial.as_ref().filter(|it| matches!(it.job.change, Change::Tap(_)));
        let tap = tap.map(|trial| trial.plan.desired.tap.clone());
        if tap.as_ref().is_some_and(|tap| tap.as_ref() != self.sampling.wanted() || !self.queue.is_empty()) {
            return self.requeue();
        }
        if self.pairing.is_trial_outdated() {
            return self.requeue();
        }
        let now = self.now();
        let queues = self.drain.queues.as_ref().filter(|_| self.must_keep_queues());
        match queues
            .map_or(DrainVerdict::Restart, |queues| queues.verdict(now, deferred.since, &deferred.next))
        {
            DrainVerdict::Restart => {
                self.set_blocked(BTreeSet::new());
                return self.feed(deferred.input);
            }
            DrainVerdict::Wait => {}
            // Nobody can confirm a loss for a tap, so its wait is not reported.
            DrainVerdict::Blocked(exporters) if tap.is_some() => {
                if tap.flatten().is_some() && now - deferred.since >= TAP_PATIENCE {
                    let exporters = Vec::from_iter(exporters).join(", ");
                    self.sampling.refuse_tap(format!("a restart would lose what is queued for {exporters}"));
                }
            }
            DrainVerdict::Blocked(exporters) => {
                self.set_blocked(exporters);
                if !self.queue.is_empty() && now - deferred.since >= TURN {
                    return self.requeue();
                }
            }
        }
        self.drain.deferred = Some(deferred);
    }

    fn must_keep_queues(&self) -> bool {
        let is_exempt = match self.trial.as_ref().map(|trial| &trial.job.change) {
            Some(Change::Remote(remote) | Change::Build { remote: Some(remote), .. }) => {
                self.drain.confirmed.as_ref() == Some(&remote.config_hash)
            }
            // The client times these offers out, and handles no new credentials until they have a result.
            Some(Change::Connections(_) | Change::Telemetry(_)) => true,
            _ => false,
        };
        let is_running = self.run.as_ref().is_some_and(|run| run.connection.is_some());
        is_running && !is_exempt && !self.drain.is_forced
    }

    /// Moves the deferred change to the end of the queue, unless a later one of its kind replaces it.
    fn requeue(&mut self) {
        let job = match self.trial.take() {
            Some(trial) => {
                if let Some(standby) = trial.prepared.standby {
                    standby.cancel();
                }
                self.feed(Input::Withdraw);
                trial.job
            }
            None => Job { change: Change::Restart, reply: None },
        };
        // A tap that is still needed is proposed again once the queue is empty.
        if matches!(job.change, Change::Tap(_)) {
            return;
        }
        // `review_pair` queues whichever halves are next.
        if job.change.candidate().is_some() {
            return self.pairing.machine.withdraw_trial();
        }
        if job.reply.is_some() || !self.queue.iter().any(|later| later.change.is_same_kind(&job.change)) {
            self.queue.push_back(job);
        }
    }

    /// Ends the wait if an earlier restart command is still blocked. Returns whether it did.
    pub(super) fn force_restart(&mut self) -> bool {
        let mut jobs = self.trial.iter().map(|trial| &trial.job).chain(&self.queue);
        let is_pending = jobs.any(|job| matches!(job.change, Change::Restart))
            || (self.trial.is_none() && self.drain.is_waiting());
        self.drain.is_forced = is_pending && !self.drain.blocked.is_empty();
        self.drain.is_forced
    }

    pub(super) fn set_blocked(&mut self, exporters: BTreeSet<String>) {
        if exporters.is_empty() {
            self.drain.confirmed = None;
            self.drain.is_forced = false;
        }
        if self.drain.blocked != exporters {
            if !exporters.is_empty() {
                tracing::warn!(?exporters, "deferring the restart, which would lose queued data");
            }
            self.drain.blocked = exporters;
            self.publish_health();
        }
    }

    pub(super) fn shut_down(&mut self) {
        self.drain.deferred = None;
        self.feed(Input::Shutdown);
    }
}
