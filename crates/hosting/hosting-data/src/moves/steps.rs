//! A move as a replacement: how its record maps to the machine's stages, and how it switches, turns back and ends.

use hosting_core::services::views::HostViewQuery;
use hosting_model::hosting::{Phase, Replica, VolumePlacement};
use hosting_store::ProjectWrite;
use hosting_store::trash::Deletion;
use scheduler::moves::promoted;
use scheduler::restore::{VolumeSwitch, retired};
use server_base::clock;
use server_base::http::problem::ApiError;
use store::StoreError;

use super::change::Change;
use super::reasons::{Failure, ReturnObstacle, WaitingFor};
use super::records::{Leg, MoveRecord, MoveState};
use crate::replacement::{
    self, Began, Config, Disposal, Edit, Ending, Facts, History, Interruption, Judge, Method, Replacement,
    Side, Stage, StepError, Volumes, Waiting,
};
use crate::{Context, space};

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
    let own = [&record.leg.from.id, &record.leg.to.id];
    let is_host_held = hosts.iter().any(|view| view.host.adopting && own.contains(&&view.host.id));
    let began = Began { at: record.created_at, lost_at: record.lost_at, is_host_held, hosts: &own };
    let history = replacement::history(context, began).await?;
    let fresh = MoveRecord { waiting_for: None, may_have_switched: false, ..record.clone() };
    let mut change = Change::new(context, snapshot, hosts, fresh);
    replacement::step(&mut change, history).await?;
    if change.record == record {
        return Ok(());
    }
    let record = change.record.clone();
    match replacement::commit(context, &mut change, record).await {
        Ok(()) | Err(StoreError::Changed(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

impl Replacement for Change<'_> {
    type Failure = Failure;

    fn config(&self) -> Config {
        // The way back ends the move, whether or not the services start.
        let judge = if self.record.return_reason.is_some() { Judge::Report } else { Judge::MoveBack };
        Config { method: Method::Sync, judge, old_data: Disposal::Trash }
    }

    fn stage(&self) -> Stage {
        match self.record.state {
            MoveState::Copying => Stage::Loading,
            MoveState::Finishing => Stage::CatchingUp,
            _ => Stage::Open,
        }
    }

    fn volumes(&self) -> Volumes {
        let (previous, new) = self.record.leg.volumes.iter().cloned().unzip();
        Volumes { new, previous, old: self.record.replaced.clone() }
    }

    fn edit(&mut self) -> &mut Edit {
        &mut self.edit
    }

    async fn observe(&mut self, history: History) -> Result<Facts<Failure>, StoreError> {
        match self.stage() {
            Stage::Open => self.facts_after_switch().await,
            _ => self.facts_before_switch(history).await,
        }
    }

    async fn load(&mut self) -> Result<(), StepError<Failure>> {
        if self.record.leg.slots.is_none() {
            return Ok(self.prepare().await?);
        }
        Ok(self.start_pass(None)?)
    }

    fn catch_up(&mut self) -> Result<(), StoreError> {
        self.stop()
    }

    fn plan_switch(&self) -> Result<VolumeSwitch, Failure> {
        let mut plan = VolumeSwitch::default();
        for (original, copy) in self.originals().iter().zip(&self.copies()) {
            plan.volumes.push(retired(&self.edit.snapshot, original));
            plan.volumes.push(promoted(copy, original));
        }
        plan.remove = self.old_replicas().into_iter().map(|replica| replica.id).collect();
        Ok(plan)
    }

    async fn deletion(&self, side: Side) -> Result<Deletion, StoreError> {
        let reason = match side {
            Side::Old => format!("replaced by move {}", self.record.id),
            Side::New => format!("unfinished move to {}", self.record.leg.to.name),
        };
        Ok(Deletion::new(&self.record.created_by, reason))
    }

    fn waiting(&mut self, waiting: Waiting) {
        let from = self.record.leg.from.name.clone();
        let to = self.record.leg.to.name.clone();
        let awaited = match waiting {
            Waiting::Work => self.awaited.take(),
            Waiting::Hosts => Some(WaitingFor::BothHosts),
            Waiting::Holds => Some(WaitingFor::Holds),
            Waiting::LostSwitch => Some(WaitingFor::LostSwitch { from, to }),
            Waiting::NewerData => Some(WaitingFor::NewerData { from, to }),
        };
        self.record.waiting_for = awaited.map(|awaited| awaited.to_string());
        self.record.may_have_switched = waiting == Waiting::LostSwitch;
    }

    /// The new replicas serve at once, as after a restart, because no other replica can take their traffic.
    fn switched(&mut self, _: &VolumeSwitch, previous: Vec<VolumePlacement>) {
        self.record.replaced.extend(previous.into_iter().map(|volume| volume.id));
        self.set_phase(&self.new_replicas(), Phase::Serving);
        let sent_bytes = self.record.sent_bytes(self.context);
        if let Some(pass) = &mut self.record.leg.pass {
            pass.sent_bytes = sent_bytes;
        }
        self.record.state = MoveState::Starting;
        self.audit("move.switch");
    }

    async fn move_back(&mut self, cause: Failure) -> Result<(), StepError<Failure>> {
        self.note_cancellation(&cause);
        if let Some(obstacle) = self.return_obstacle().await {
            return Err(StepError::Refused(Failure::CannotReturn { cause: Box::new(cause), obstacle }));
        }
        // The way back copies whatever has broken the services, so their original data stays.
        if !self.record.is_cancelled {
            self.record.replaced.clear();
        }
        let current = self.copies();
        let leg = &self.record.leg;
        self.record.leg = Leg::new(leg.to.clone(), leg.from.clone());
        self.record.return_reason = Some(cause.to_string());
        self.record.cancellation = None;
        self.audit("move.return");
        Ok(self.begin(current)?)
    }

    async fn ended(&mut self, ending: Ending<Failure>) -> Result<(), StoreError> {
        self.record.error = self.describe(&ending);
        self.mark(None);
        match &ending {
            Ending::Succeeded if self.record.error.is_none() => self.record.downtime_ms = self.downtime_ms(),
            Ending::Succeeded => {}
            Ending::Stayed(cause) => self.note_cancellation(cause),
            Ending::Reverted(cause, _) => {
                self.note_cancellation(cause);
                self.return_to_originals().await?;
            }
        }
        self.record.state = match self.record.error {
            None => MoveState::Succeeded,
            Some(_) if self.record.is_cancelled => MoveState::Cancelled,
            Some(_) => MoveState::Failed,
        };
        self.record.finished_at = Some(self.now);
        self.audit("move.end");
        Ok(())
    }
}

impl Change<'_> {
    fn note_cancellation(&mut self, cause: &Failure) {
        self.record.is_cancelled |= matches!(cause, Failure::Interrupted(Interruption::Cancelled));
    }

    async fn return_obstacle(&self) -> Option<ReturnObstacle> {
        let from = &self.record.leg.from;
        if self.is_gone(&from.id) {
            return Some(ReturnObstacle::HostOffline(from.name.clone()));
        }
        space::require(self.context, &from.id, self.record.size_bytes)
            .await
            .err()
            .map(ReturnObstacle::NoSpace)
    }

    async fn return_to_originals(&mut self) -> Result<(), StoreError> {
        self.edit.writes.extend(self.record.leg.cancel_pass().into_iter().map(ProjectWrite::Task));
        // A removal that the new host cannot confirm would keep the services from starting.
        for replica in self.new_replicas() {
            self.edit.forget(&replica.id);
        }
        if self.record.leg.stopped_at.is_some() && self.has_all_originals() {
            self.restart_on_old_host().await?;
        }
        Ok(())
    }

    /// The cause of a failure, and where the services are now. `None` for a success.
    fn describe(&self, ending: &Ending<Failure>) -> Option<String> {
        let MoveRecord { service, leg, return_reason, .. } = &self.record;
        let (from, to) = (&leg.from.name, &leg.to.name);
        let (cause, place) = match (ending, return_reason) {
            (Ending::Succeeded, None) => return None,
            (Ending::Succeeded, Some(first)) => {
                (first.clone(), format!("{service} is back on {to} with all its data"))
            }
            (Ending::Stayed(lost @ Failure::Interrupted(Interruption::HistoryLost)), _) => {
                (lost.to_string(), format!("{service} runs on {to} with its data, and the old copy is kept"))
            }
            (Ending::Stayed(_), Some(first)) => {
                (first.clone(), format!("{service} is back on {to}, but is not ready"))
            }
            (Ending::Stayed(cause), None) => {
                let obstacle = match cause {
                    Failure::CannotReturn { obstacle, .. } => obstacle,
                    _ => &ReturnObstacle::HistoryLost,
                };
                (cause.to_string(), format!("{service} stays on {to}, because {obstacle}"))
            }
            (Ending::Reverted(cause, disposal), first) => {
                let mut place = format!("{service} stays on {from}");
                if *disposal == Disposal::Keep && !self.copies().is_empty() {
                    place = format!("{place}, and the copy on {to} is kept as a replaced volume");
                }
                match first {
                    Some(first) => (first.clone(), format!("{place}, because it cannot return: {cause}")),
                    None => (cause.to_string(), place),
                }
            }
        };
        // A container's output stays at the end.
        Some(match cause.split_once('\n') {
            Some((cause, output)) => format!("{cause}; {place}\n{output}"),
            None => format!("{cause}; {place}"),
        })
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
}
