//! Decides the next step of a move from its record, its project and its hosts. Each step can be repeated.

use std::time::Duration;

use host_proto::id::HostId;
use host_proto::task::sync::FEATURE;
use hosting_core::services::views::HostViewQuery;
use hosting_model::hosting::{Replica, TaskKind};
use hosting_store::tasks::TaskFilter;
use scheduler::Presence;
use scheduler::moves::{Group, evaluate_target};
use scheduler::verdict::{FaultKind, Verdict};
use server_base::clock;
use server_base::http::problem::ApiError;
use store::StoreError;

use super::change::{Change, Disposal};
use super::reasons::{Failure, ReturnObstacle, WaitingFor};
use super::records::{Cancellation, MoveRecord, MoveState, Pass};
use crate::volumes::{failure, outcome};
use crate::{Context, space};

/// While the services run, another pass follows one that began longer ago than this.
const RECENT_PASS: Duration = Duration::from_secs(3);
const MAX_LIVE_PASSES: u32 = 3;
/// How long a restarted server waits for the new host before it restarts the services on the old one.
const RECONNECT_TIME: Duration = Duration::from_secs(15);

enum Progress {
    Pending,
    Complete,
    Failed(Failure),
}

/// Whether the services could start on the new host.
enum Target {
    Ready,
    Waiting(WaitingFor),
    Failed(Failure),
}

/// Whether a container runs on any volume of one side.
#[derive(Clone, Copy, PartialEq)]
enum Usage {
    InUse,
    Unused,
    /// The host does not say.
    Unknown,
}

/// Takes the next step of a move, if it is due.
pub(super) async fn advance(context: &Context, mut record: MoveRecord) -> Result<(), ApiError> {
    let Some(snapshot) = context.store.project(&record.project).await? else {
        let cancellations = record.leg.cancel_pass();
        record.state = MoveState::Failed;
        record.error = Some(Failure::ProjectRemoved.to_string());
        record.finished_at = Some(clock::now());
        return Ok(context.store.put_record(record, cancellations, None, clock::now()).await?);
    };
    let hosts = context.services.host_views(&HostViewQuery::project_hosts(&snapshot, true)).await?;
    let mut change = Change::new(
        context,
        snapshot,
        hosts,
        MoveRecord { waiting_for: None, may_have_switched: false, ..record.clone() },
    );
    match record.state {
        MoveState::Starting => change.await_services().await?,
        _ => change.copy().await?,
    }
    if change.record == record {
        return Ok(());
    }
    match change.commit().await {
        Ok(_) | Err(StoreError::Changed(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

impl Change<'_> {
    fn is_connected(&self, host: &HostId) -> bool {
        self.context.services.live.supports(host, FEATURE)
    }

    fn is_gone(&self, host: &HostId) -> bool {
        self.host(host).is_none_or(|view| view.presence == Presence::Offline)
    }

    fn is_held(&self, host: &HostId) -> bool {
        self.host(host).is_some_and(|view| view.host.adopting)
    }

    fn wait_for(&mut self, what: &WaitingFor) {
        self.record.waiting_for = Some(what.to_string());
    }

    /// Whether the hosts may have gone further than the database knows.
    fn is_history_lost(&self) -> bool {
        if self.context.history.lost_at() != self.record.lost_at {
            return true;
        }
        self.is_held(&self.record.leg.from.id) || self.is_held(&self.record.leg.to.id)
    }

    fn name_of(&self, replica: &Replica) -> &str {
        self.snapshot.service_of(replica).map_or("", |service| &service.name)
    }

    /// The latest pass, if this run of the server has started it.
    fn own_pass(&self) -> Option<Pass> {
        let pass = self.record.leg.pass.as_ref()?;
        self.context.moves.relays.get(pass.sender.as_str())?;
        Some(pass.clone())
    }

    /// The steps before the switch.
    async fn copy(&mut self) -> Result<(), StoreError> {
        let Some(pass) = self.own_pass() else { return self.recover().await };
        if self.is_history_lost() {
            return self.recover().await;
        }
        if self.record.cancellation.is_some() {
            self.record.is_cancelled = true;
            return self.abort_pass(&pass, &Failure::Cancelled).await;
        }
        if let Some(failure) = self.obstacle() {
            return self.abort_pass(&pass, &failure).await;
        }
        match self.verify(&pass).await? {
            Progress::Pending => return Ok(()),
            Progress::Failed(failure) => return self.abort_pass(&pass, &failure).await,
            Progress::Complete => {}
        }
        if self.record.state == MoveState::Copying {
            return self.prepare_stop(&pass).await;
        }
        if self.old_replicas().is_empty() {
            self.switch();
        }
        Ok(())
    }

    async fn abort_pass(&mut self, pass: &Pass, failure: &Failure) -> Result<(), StoreError> {
        let has_original = self.is_connected(&self.record.leg.from.id) && self.has_all_originals();
        let disposal = if has_original || pass.number == 1 { Disposal::Purge } else { Disposal::Trash };
        self.abort(failure, disposal).await
    }

    fn obstacle(&self) -> Option<Failure> {
        let leg = &self.record.leg;
        for side in [&leg.from, &leg.to] {
            if self.is_gone(&side.id) {
                return Some(Failure::HostOffline(side.name.clone()));
            }
        }
        // The services are down, so they do not wait for the host to reconnect.
        if self.record.state == MoveState::Finishing && !self.is_connected(&leg.to.id) {
            return Some(Failure::HostDisconnected(leg.to.name.clone()));
        }
        if !self.has_all_originals() || !self.has_all_copies() {
            return Some(Failure::VolumeRemoved);
        }
        if self.snapshot.deployment.is_some() {
            return Some(Failure::Rollback);
        }
        None
    }

    /// A pass is complete once both hosts have ended it with the same data.
    async fn verify(&self, pass: &Pass) -> Result<Progress, StoreError> {
        let leg = &self.record.leg;
        let sent = outcome(self.context, &pass.sender).await?;
        let received = outcome(self.context, &pass.receiver).await?;
        if let Some(report) = sent.clone().and_then(failure) {
            return Ok(Progress::Failed(Failure::Pass { host: leg.from.name.clone(), report }));
        }
        if let Some(report) = received.clone().and_then(failure) {
            // A sender that fails ends its stream, and knows the cause better than the receiver.
            let relay = self.context.moves.relays.get(pass.sender.as_str());
            let will_report = sent.is_none() && self.is_connected(&leg.from.id);
            if will_report && relay.is_some_and(|relay| relay.is_complete()) {
                return Ok(Progress::Pending);
            }
            return Ok(Progress::Failed(Failure::Pass { host: leg.to.name.clone(), report }));
        }
        let (Some(sent), Some(received)) = (sent, received) else { return Ok(Progress::Pending) };
        if sent.digest.is_none() || sent.digest != received.digest {
            return Ok(Progress::Failed(Failure::ChecksumMismatch { host: leg.to.name.clone() }));
        }
        Ok(Progress::Complete)
    }

    /// After a verified pass, does everything that can be done while the services run, and then stops them.
    async fn prepare_stop(&mut self, pass: &Pass) -> Result<(), StoreError> {
        let Some(slots) = self.record.leg.slots.as_ref().map(Vec::len) else { return self.prepare().await };
        let waiting_for = match self.check_target(slots) {
            Target::Failed(failure) => return self.abort_pass(pass, &failure).await,
            Target::Waiting(what) => Some(what),
            Target::Ready => self.running_task().await?,
        };
        if let Some(what) = waiting_for {
            self.wait_for(&what);
            return Ok(());
        }
        // What has changed since the last pass began is copied while the services are down.
        if pass.number < MAX_LIVE_PASSES && self.now.since(pass.started_at) > RECENT_PASS {
            return self.start_pass(None);
        }
        self.stop()
    }

    fn check_target(&self, slots: usize) -> Target {
        let leg = &self.record.leg;
        for side in [&leg.from, &leg.to] {
            if !self.is_connected(&side.id) {
                return Target::Waiting(WaitingFor::Host(side.name.clone()));
            }
        }
        let host = leg.to.name.clone();
        let Some(target) = self.host(&leg.to.id) else { return Target::Waiting(WaitingFor::Host(host)) };
        let replicas = self.new_replicas();
        if replicas.len() < slots {
            return Target::Failed(Failure::NoAddress { host });
        }
        for replica in &replicas {
            let service = self.name_of(replica).to_owned();
            match evaluate_target(&self.snapshot, replica, target, self.now) {
                Verdict::Works => {}
                Verdict::Unknown(_) => return Target::Waiting(WaitingFor::Container { host, service }),
                Verdict::Broken(fault) => {
                    return Target::Failed(Failure::NotCreated { host, service, report: fault.evidence });
                }
            }
        }
        let group = Group::of(&self.snapshot, &self.record.service, &leg.from.id);
        if let Some(new) = group.volumes.iter().find(|volume| volume.spec.moving.is_none()) {
            return Target::Failed(Failure::NewVolume { host, volume: new.spec.name.to_string() });
        }
        // The host that the services return to may be draining.
        if self.record.return_reason.is_some() {
            return Target::Ready;
        }
        match group.check_target(target, &self.hosts) {
            Ok(()) => Target::Ready,
            Err(refusal) => Target::Failed(Failure::TargetRefused { host, refusal: Box::new(refusal) }),
        }
    }

    /// A job or a backup of the project that stopping the services would break.
    async fn running_task(&self) -> Result<Option<WaitingFor>, StoreError> {
        if let Some(job) = self.snapshot.jobs.iter().find(|job| self.is_member(&job.replica)) {
            return Ok(Some(WaitingFor::Job(job.task_id.clone())));
        }
        let filter = TaskFilter {
            kinds: vec![TaskKind::Backup],
            project: Some(self.record.project.clone()),
            unfinished: true,
            ..TaskFilter::default()
        };
        let backups = self.context.store.tasks(filter).await?;
        let local = backups.into_iter().find(|task| task.host_id.as_ref() == Some(&self.record.leg.from.id));
        Ok(local.map(|task| WaitingFor::Backup { volume: task.name }))
    }

    /// Ends a move whose pass was started by another run of the server. That server's database may have been ahead of
    /// this one, so stored results prove nothing: the hosts are asked which copy is in use.
    async fn recover(&mut self) -> Result<(), StoreError> {
        // A host shows that it is ahead of the database when it connects.
        if self.awaits_hosts() {
            self.wait_for(&WaitingFor::BothHosts);
            return Ok(());
        }
        let leg = &self.record.leg;
        let copy = self.usage(&leg.to.id, self.engine_names(&self.copies())).await;
        if self.is_history_lost() {
            return self.recover_lost_history(copy).await;
        }
        let is_redundant = copy == Usage::Unused && self.is_connected(&leg.from.id);
        let disposal = if is_redundant { Disposal::Purge } else { Disposal::Trash };
        self.abort(&Failure::ServerRestarted, disposal).await
    }

    fn awaits_hosts(&self) -> bool {
        let is_awaited = |host: &HostId| !self.is_connected(host) && !self.is_gone(host);
        if is_awaited(&self.record.leg.from.id) {
            return true;
        }
        self.context.services.live.running_for() < RECONNECT_TIME && is_awaited(&self.record.leg.to.id)
    }

    /// Deletes neither side, because the lost history may have switched.
    async fn recover_lost_history(&mut self, copy: Usage) -> Result<(), StoreError> {
        let leg = self.record.leg.clone();
        let original = self.usage(&leg.from.id, self.engine_names(&self.originals())).await;
        let has_switched = copy == Usage::InUse && original != Usage::InUse;
        if has_switched && self.has_all_originals() && self.has_all_copies() {
            self.switch();
            self.record.replaced.clear();
            let place = format!(
                "{} runs on {} with its data, and the old copy is kept",
                self.record.service, leg.to.name
            );
            self.fail(&Failure::HistoryLost.to_string(), &place);
            return Ok(());
        }
        let is_copy_in_doubt =
            self.host(&leg.to.id).is_some_and(|view| view.host.adopting || copy == Usage::Unknown);
        let may_have_switched = is_copy_in_doubt && original != Usage::InUse;
        if may_have_switched && self.record.cancellation != Some(Cancellation::Forced) {
            self.wait_for(&WaitingFor::LostSwitch { from: leg.from.name, to: leg.to.name });
            self.record.may_have_switched = true;
            return Ok(());
        }
        if self.context.history.state().held_loss().is_some() && self.record.cancellation.is_none() {
            self.wait_for(&WaitingFor::Holds);
            return Ok(());
        }
        self.record.replaced.clear();
        self.abort(&Failure::HistoryLost, Disposal::Keep).await
    }

    async fn usage(&self, host: &HostId, volumes: Vec<String>) -> Usage {
        for name in volumes {
            match space::is_in_use(self.context, host, name).await {
                Some(true) => return Usage::InUse,
                Some(false) => {}
                None => return Usage::Unknown,
            }
        }
        Usage::Unused
    }

    /// The steps after the switch. The new copy may have acknowledged writes, so only a person can give it up.
    async fn await_services(&mut self) -> Result<(), StoreError> {
        let to = self.record.leg.to.clone();
        if !self.has_all_copies() {
            return self.abort(&Failure::DataGivenUp { host: to.name }, Disposal::Keep).await;
        }
        if !self.is_connected(&to.id) || self.host(&to.id).is_none_or(|view| view.engine_down) {
            return self.await_new_host().await;
        }
        if let Some(reason) = self.record.return_reason.clone() {
            return self.await_return(&reason).await;
        }
        if self.record.cancellation.is_some() {
            self.record.is_cancelled = true;
            return self.return_or_stay(&Failure::Cancelled).await;
        }
        match self.readiness().await? {
            Progress::Pending => {}
            Progress::Failed(failure) => self.return_or_stay(&failure).await?,
            Progress::Complete => {
                self.record.downtime_ms = self.downtime_ms();
                self.keep_replaced_if_history_lost();
                self.succeed();
            }
        }
        Ok(())
    }

    async fn await_new_host(&mut self) -> Result<(), StoreError> {
        if self.record.cancellation == Some(Cancellation::Forced) && self.has_all_originals() {
            self.record.is_cancelled = true;
            return self.abort(&Failure::Cancelled, Disposal::Keep).await;
        }
        let from = self.record.leg.from.name.clone();
        let to = self.record.leg.to.name.clone();
        self.wait_for(&WaitingFor::NewerData { from, to });
        Ok(())
    }

    /// The way back ends the move, whether or not the services start.
    async fn await_return(&mut self, reason: &str) -> Result<(), StoreError> {
        let service = &self.record.service;
        let host = &self.record.leg.to.name;
        let place = match self.readiness().await? {
            Progress::Pending => return Ok(()),
            Progress::Complete => format!("{service} is back on {host} with all its data"),
            Progress::Failed(_) => format!("{service} is back on {host}, but is not ready"),
        };
        self.keep_replaced_if_history_lost();
        self.fail(reason, &place);
        Ok(())
    }

    async fn return_or_stay(&mut self, failure: &Failure) -> Result<(), StoreError> {
        let Some(obstacle) = self.return_obstacle().await else { return self.turn_back(failure) };
        let place =
            format!("{} stays on {}, because {obstacle}", self.record.service, self.record.leg.to.name);
        self.keep_replaced_if_history_lost();
        self.fail(&failure.to_string(), &place);
        Ok(())
    }

    /// The services may have returned to the replaced volumes in the lost history.
    fn keep_replaced_if_history_lost(&mut self) {
        if self.is_history_lost() {
            self.record.replaced.clear();
        }
    }

    fn downtime_ms(&self) -> Option<u64> {
        // Without a health check, a replica runs before it answers.
        let ready_at = |replica: &Replica| {
            let is_only_probed = !replica.has_health_check() && replica.probes().next().is_some();
            if is_only_probed { self.now } else { replica.state_since() }
        };
        let ready_at = self.new_replicas().iter().map(ready_at).max()?;
        Some(ready_at.since(self.record.leg.stopped_at?).as_millis() as u64)
    }

    /// Whether the services that worked on the old host work on the new one.
    async fn readiness(&self) -> Result<Progress, StoreError> {
        let mut progress = Progress::Complete;
        for replica in &self.new_replicas() {
            let service = self.name_of(replica);
            if self.snapshot.is_completed(replica) || !self.record.awaited.contains(service) {
                continue;
            }
            match self.context.services.verdict_after_return(&self.snapshot, replica, self.now).await? {
                Verdict::Unknown(_) => progress = Progress::Pending,
                Verdict::Broken(fault) if fault.kind == FaultKind::Container => {
                    let (host, service) = (self.record.leg.to.name.clone(), service.to_owned());
                    return Ok(Progress::Failed(Failure::NotStarted {
                        host,
                        service,
                        report: fault.evidence,
                    }));
                }
                // Nothing shows that it answered better before, and its domain's condition reports the rest.
                Verdict::Works | Verdict::Broken(_) => {}
            }
        }
        Ok(progress)
    }

    async fn return_obstacle(&self) -> Option<ReturnObstacle> {
        let from = &self.record.leg.from;
        if self.is_history_lost() {
            return Some(ReturnObstacle::HistoryLost);
        }
        if self.is_gone(&from.id) {
            return Some(ReturnObstacle::HostOffline(from.name.clone()));
        }
        space::require(self.context, &from.id, self.record.size_bytes)
            .await
            .err()
            .map(ReturnObstacle::NoSpace)
    }
}
