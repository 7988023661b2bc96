//! Decides the next step of a move from its record, its project and its hosts. Each step can be repeated.

use std::time::Duration;

use host_proto::id::HostId;
use host_proto::task::sync::FEATURE;
use hosting_core::services::views::HostViewQuery;
use hosting_model::hosting::{Replica, TaskKind};
use hosting_store::tasks::{TaskFilter, TaskWrite};
use scheduler::Presence;
use scheduler::moves::{Group, evaluate_target};
use scheduler::readiness::{Verdict, evaluate};
use server_base::clock;
use server_base::http::problem::ApiError;
use store::StoreError;

use super::change::{Change, Disposal};
use super::records::{Cancellation, MoveRecord, MoveState, Pass};
use crate::volumes::{failure, outcome};
use crate::{Context, space};

/// While the services run, another pass follows one that began longer ago than this.
const RECENT_PASS: Duration = Duration::from_secs(3);
const MAX_LIVE_PASSES: u32 = 3;
/// How long a restarted server waits for the new host before it restarts the services on the old one.
const RECONNECT_TIME: Duration = Duration::from_secs(15);

/// Takes the next step of a move, if it is due.
pub(super) async fn advance(context: &Context, mut record: MoveRecord) -> Result<(), ApiError> {
    let Some(snapshot) = context.store.project(&record.project).await? else {
        let tasks = record.leg.pass.iter().flat_map(|it| [&it.sender, &it.receiver]);
        let cancellations = tasks.cloned().map(TaskWrite::Cancel).collect();
        record.state = MoveState::Failed;
        record.error = Some("the project was removed".to_owned());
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
        self.host(host).is_none_or(|it| it.presence == Presence::Offline)
    }

    fn wait_for(&mut self, what: impl Into<String>) {
        self.record.waiting_for = Some(what.into());
    }

    /// Whether the hosts may have gone further than the database knows.
    fn is_history_lost(&self) -> bool {
        let leg = &self.record.leg;
        self.context.history.lost_at() != self.record.lost_at
            || [&leg.from.id, &leg.to.id]
                .into_iter()
                .filter_map(|it| self.host(it))
                .any(|it| it.host.adopting)
    }

    fn name_of(&self, replica: &Replica) -> &str {
        self.snapshot.service_of(replica).map_or("", |it| &it.name)
    }

    /// The steps before the switch.
    async fn copy(&mut self) -> Result<(), StoreError> {
        let pass = self.record.leg.pass.clone();
        let pass = pass.filter(|it| self.context.moves.relays.get(it.sender.as_str()).is_some());
        let Some(pass) = pass.filter(|_| !self.is_history_lost()) else { return self.recover().await };
        let step = match self.obstacle() {
            Some(reason) => Err(reason),
            None => self.verify(&pass).await?,
        };
        let step = match step {
            Ok(true) if self.record.state == MoveState::Copying => self.prepare_stop(&pass).await?,
            Ok(true) if self.old_replicas().is_empty() => {
                self.switch();
                Ok(())
            }
            Ok(_) => Ok(()),
            Err(reason) => Err(reason),
        };
        let Err(reason) = step else { return Ok(()) };
        let has_original = self.is_connected(&self.record.leg.from.id)
            && self.volumes()[0].len() == self.record.leg.volumes.len();
        self.abort(&reason, if has_original || pass.number == 1 { Disposal::Purge } else { Disposal::Trash })
            .await
    }

    /// Returns the reason for ending the move.
    fn cancel(&mut self) -> String {
        self.record.is_cancelled = true;
        "it was cancelled".to_owned()
    }

    fn obstacle(&mut self) -> Option<String> {
        let (record, leg) = (&self.record, &self.record.leg);
        if record.cancellation.is_some() {
            Some(self.cancel())
        } else if let Some(side) = [&leg.from, &leg.to].into_iter().find(|it| self.is_gone(&it.id)) {
            Some(format!("host {} went offline", side.name))
        } else if record.state == MoveState::Finishing && !self.is_connected(&leg.to.id) {
            Some(format!("host {} disconnected", leg.to.name))
        } else if self.volumes().iter().any(|it| it.len() != leg.volumes.len()) {
            Some("one of its volumes was removed".to_owned())
        } else {
            self.snapshot.deployment.as_ref().map(|_| "a deployment is rolling back".to_owned())
        }
    }

    /// Returns whether both hosts have completed a pass and have the same data.
    async fn verify(&self, pass: &Pass) -> Result<Result<bool, String>, StoreError> {
        let (context, leg) = (self.context, &self.record.leg);
        let (sent, received) =
            (outcome(context, &pass.sender).await?, outcome(context, &pass.receiver).await?);
        // A sender that fails ends its stream, and knows the cause better than the receiver.
        let has_ended = context.moves.relays.get(pass.sender.as_str()).is_some_and(|it| it.is_complete());
        Ok(match (sent.clone().map(failure), received.clone().and_then(failure)) {
            (Some(Some(error)), _) => Err(format!("on {}: {error}", leg.from.name)),
            (None, Some(_)) if has_ended && self.is_connected(&leg.from.id) => Ok(false),
            (_, Some(error)) => Err(format!("on {}: {error}", leg.to.name)),
            _ => match sent.zip(received).map(|(sent, received)| (sent.digest, received.digest)) {
                None => Ok(false),
                Some((Some(sent), Some(received))) if sent == received => Ok(true),
                Some(_) => {
                    Err(format!("checksum mismatch: the copy on {} differs from the original", leg.to.name))
                }
            },
        })
    }

    /// After a verified pass, does everything that can be done while the services run, and then stops them.
    async fn prepare_stop(&mut self, pass: &Pass) -> Result<Result<(), String>, StoreError> {
        let Some(slots) = self.record.leg.slots.as_ref().map(Vec::len) else {
            return self.prepare().await.map(Ok);
        };
        let waiting_for = match self.check_target(slots) {
            Err(reason) => return Ok(Err(format!("on {}: {reason}", self.record.leg.to.name))),
            Ok(None) => self.running_task().await?,
            Ok(waiting_for) => waiting_for,
        };
        match waiting_for {
            Some(what) => self.wait_for(what),
            None if pass.number < MAX_LIVE_PASSES && self.now.since(pass.started_at) > RECENT_PASS => {
                self.start_pass(None)?;
            }
            None => self.stop()?,
        }
        Ok(Ok(()))
    }

    /// Returns what is missing before the services can start on the new host.
    fn check_target(&self, slots: usize) -> Result<Option<String>, String> {
        let (leg, replicas) = (&self.record.leg, self.new_replicas());
        let away = [&leg.from, &leg.to].into_iter().find(|it| !self.is_connected(&it.id));
        let Some(target) = self.host(&leg.to.id).filter(|_| away.is_none()) else {
            return Ok(Some(format!("host {} to reconnect", away.unwrap_or(&leg.to).name)));
        };
        if replicas.len() < slots {
            return Err("its networks have no free address".to_owned());
        }
        for replica in &replicas {
            let name = self.name_of(replica);
            match evaluate_target(&self.snapshot, replica, target, self.now) {
                Verdict::Ready => {}
                Verdict::Pending { .. } => return Ok(Some(format!("{} to create {name}", leg.to.name))),
                Verdict::Failed(reason) => return Err(format!("cannot create {name}: {reason}")),
            }
        }
        let group = Group::of(&self.snapshot, &self.record.service, &leg.from.id);
        if let Some(new) = group.volumes.iter().find(|it| it.spec.moving.is_none()) {
            return Err(format!("volume {} appeared during the move; try again", new.spec.name));
        }
        // The host that the services return to may be draining.
        if self.record.return_reason.is_none() {
            group.check_target(target, &self.hosts)?;
        }
        Ok(None)
    }

    /// A job or a backup of the project that stopping the services would break.
    async fn running_task(&self) -> Result<Option<String>, StoreError> {
        if let Some(job) = self.snapshot.jobs.iter().find(|it| self.is_member(&it.replica)) {
            return Ok(Some(format!("job {} to end", job.task_id)));
        }
        let (kinds, project) = (vec![TaskKind::Backup], Some(self.record.project.clone()));
        let filter = TaskFilter { kinds, project, unfinished: true, ..TaskFilter::default() };
        let mut backups = self.context.store.tasks(filter).await?;
        backups.retain(|it| it.host_id.as_ref() == Some(&self.record.leg.from.id));
        Ok(backups.first().map(|it| format!("the backup of {} to end", it.name)))
    }

    /// Ends a move whose pass was started by another run of the server. That server's database may have been ahead of
    /// this one, so stored results prove nothing: the hosts are asked which copy is in use.
    async fn recover(&mut self) -> Result<(), StoreError> {
        let (leg, [originals, copies]) = (self.record.leg.clone(), self.volumes());
        // A host shows that it is ahead of the database when it connects.
        let is_starting = self.context.services.live.running_for() < RECONNECT_TIME;
        let is_awaited = |host: &HostId| !self.is_connected(host) && !self.is_gone(host);
        if is_awaited(&leg.from.id) || (is_starting && is_awaited(&leg.to.id)) {
            self.wait_for("its hosts to reconnect");
            return Ok(());
        }
        let is_copy_used = self.is_in_use(&leg.to.id, self.engine_names(&copies)).await;
        if !self.is_history_lost() {
            let is_known = is_copy_used == Some(false) && self.is_connected(&leg.from.id);
            return self
                .abort("the server restarted", if is_known { Disposal::Purge } else { Disposal::Trash })
                .await;
        }
        let reason = "the server's database lost the end of the move";
        let is_original_used =
            self.is_in_use(&leg.from.id, self.engine_names(&originals)).await == Some(true);
        let may_be_newer = !is_original_used
            && self.host(&leg.to.id).is_some_and(|it| it.host.adopting || is_copy_used.is_none());
        if is_copy_used == Some(true)
            && [&originals, &copies].iter().all(|it| it.len() == leg.volumes.len())
            && !is_original_used
        {
            self.switch();
            self.record.replaced.clear();
            let place = format!(
                "{} runs on {} with its data, and the old copy is kept",
                self.record.service, leg.to.name
            );
            self.finish(Some([reason.to_owned(), place]));
        } else if may_be_newer && self.record.cancellation != Some(Cancellation::Forced) {
            let (from, to) = (&leg.from.name, &leg.to.name);
            let cause = "the database may have lost the switch, see muster holds";
            self.wait_for(format!("host {to}, which may have newer data than {from}; {cause}"));
            self.record.may_have_switched = true;
        } else if self.context.history.state().held_loss().is_some() && self.record.cancellation.is_none() {
            self.wait_for("the holds after a restore to be answered; see muster holds");
        } else {
            self.record.replaced.clear();
            self.abort(reason, Disposal::Keep).await?;
        }
        Ok(())
    }

    /// Whether a container runs on any of these volumes; `None` if the host does not say.
    async fn is_in_use(&self, host: &HostId, volumes: Vec<String>) -> Option<bool> {
        for name in volumes {
            if space::ask(self.context, host, Some(name), false).await?.in_use? {
                return Some(true);
            }
        }
        Some(false)
    }

    /// The steps after the switch. The new copy may have acknowledged writes, so only a person can give it up.
    async fn await_services(&mut self) -> Result<(), StoreError> {
        let (leg, cancellation) = (self.record.leg.clone(), self.record.cancellation);
        let to = &leg.to.name;
        if self.volumes()[1].len() < leg.volumes.len() {
            return self.abort(&format!("its data on {to} was given up"), Disposal::Keep).await;
        } else if !self.is_connected(&leg.to.id) || self.host(&leg.to.id).is_none_or(|it| it.engine_down) {
            if cancellation == Some(Cancellation::Forced) && self.volumes()[0].len() == leg.volumes.len() {
                let reason = self.cancel();
                return self.abort(&reason, Disposal::Keep).await;
            }
            self.wait_for(format!("host {to}, which may have newer data than {}", leg.from.name));
            return Ok(());
        }
        let service = self.record.service.clone();
        let readiness = match cancellation {
            Some(_) if self.record.return_reason.is_none() => Err(self.cancel()),
            _ => self.readiness(),
        };
        let failure = match (readiness, self.record.return_reason.clone()) {
            (Ok(false), _) => return Ok(()),
            (Ok(true), None) => {
                let ready_at = self.new_replicas().iter().map(Replica::state_since).max();
                let downtime = ready_at.zip(leg.stopped_at).map(|(ready, stopped)| ready.since(stopped));
                self.record.downtime_ms = downtime.map(|it| it.as_millis() as u64);
                None
            }
            (Ok(true), Some(first)) => Some([first, format!("{service} is back on {to} with all its data")]),
            (Err(_), Some(first)) => Some([first, format!("{service} is back on {to}, but is not ready")]),
            (Err(reason), None) => match self.return_obstacle().await {
                Some(cause) => Some([reason, format!("{service} stays on {to}, because {cause}")]),
                None => return self.turn_back(reason),
            },
        };
        if self.is_history_lost() {
            self.record.replaced.clear();
        }
        self.finish(failure);
        Ok(())
    }

    /// Whether the services that worked on the old host are ready on the new one.
    fn readiness(&self) -> Result<bool, String> {
        let mut is_ready = true;
        for replica in self.new_replicas().iter().filter(|it| !self.snapshot.is_completed(it)) {
            let (name, to) = (self.name_of(replica), &self.record.leg.to.name);
            let release = self.snapshot.release_of(replica).filter(|_| self.record.awaited.contains(name));
            match release.map(|it| evaluate(replica, it, self.now)) {
                Some(Verdict::Failed(reason)) => {
                    return Err(format!("{name} did not start on {to}: {reason}"));
                }
                Some(Verdict::Pending { .. }) => is_ready = false,
                Some(Verdict::Ready) | None => {}
            }
        }
        Ok(is_ready)
    }

    async fn return_obstacle(&self) -> Option<String> {
        let from = &self.record.leg.from;
        if self.is_history_lost() {
            return Some("the server's database has lost changes".to_owned());
        } else if self.is_gone(&from.id) {
            return Some(format!("host {} is offline", from.name));
        }
        let room = space::require(self.context, &from.id, self.record.size_bytes).await;
        room.err().map(|it| format!("there is {}", it.detail()))
    }
}
