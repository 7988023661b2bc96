//! The facts about a move, from its record, its project and its hosts.

use std::time::Duration;

use host_proto::id::HostId;
use host_proto::task::sync::FEATURE;
use hosting_model::hosting::{Replica, TaskKind};
use hosting_store::tasks::TaskFilter;
use scheduler::Presence;
use scheduler::moves::{Group, evaluate_target};
use scheduler::verdict::{SiteVerdict, Verdict};
use store::StoreError;

use super::change::Change;
use super::reasons::{Failure, ReturnObstacle, WaitingFor};
use super::records::{Cancellation, MoveState, Pass};
use crate::replacement::{self, Facts, History, InUse, NewVolumes};
use crate::space;
use crate::volumes::{failure, outcome};

/// While the services run, another pass follows one that began longer ago than this.
const RECENT_PASS: Duration = Duration::from_secs(3);
const MAX_LIVE_PASSES: u32 = 3;
/// How long a restarted server waits for the new host before it restarts the services on the old one.
const RECONNECT_TIME: Duration = Duration::from_secs(15);

type Progress = replacement::Progress<Failure>;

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

impl Change<'_> {
    fn is_connected(&self, host: &HostId) -> bool {
        self.context.services.live.supports(host, FEATURE)
    }

    pub(super) fn is_gone(&self, host: &HostId) -> bool {
        self.host(host).is_none_or(|view| view.presence == Presence::Offline)
    }

    fn name_of(&self, replica: &Replica) -> &str {
        self.edit.snapshot.service_of(replica).map_or("", |service| &service.name)
    }

    /// The latest pass, if this run of the server has started it.
    fn own_pass(&self) -> Option<Pass> {
        let pass = self.record.leg.pass.as_ref()?;
        self.context.moves.relays.get(pass.sender.as_str())?;
        Some(pass.clone())
    }

    pub(super) async fn facts_before_switch(
        &mut self,
        history: History,
    ) -> Result<Facts<Failure>, StoreError> {
        let Some(pass) = self.own_pass().filter(|_| history == History::Intact) else {
            return Ok(self.facts_from_hosts(history).await);
        };
        let has_original = self.is_connected(&self.record.leg.from.id) && self.has_all_originals();
        let progress = match self.verify(&pass).await? {
            Progress::Verified if self.record.state == MoveState::Copying => {
                self.readiness_to_stop(&pass).await?
            }
            Progress::Verified if !self.old_replicas().is_empty() => Progress::Pending,
            progress => progress,
        };
        Ok(Facts {
            obstacle: self.obstacle(),
            cancellation: self.record.cancellation,
            is_source_safe: has_original || pass.number == 1,
            ..Facts::of(progress)
        })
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
        if self.edit.snapshot.deployment.is_some() {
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
        Ok(Progress::Verified)
    }

    /// After a verified pass: whether all is done that can be done while the services run.
    async fn readiness_to_stop(&mut self, pass: &Pass) -> Result<Progress, StoreError> {
        let Some(slots) = self.record.leg.slots.as_ref().map(Vec::len) else { return Ok(Progress::Due) };
        self.awaited = match self.check_target(slots) {
            Target::Failed(failure) => return Ok(Progress::Failed(failure)),
            Target::Waiting(what) => Some(what),
            Target::Ready => self.running_task().await?,
        };
        if self.awaited.is_some() {
            return Ok(Progress::Pending);
        }
        // What has changed since the last pass began is copied while the services are down.
        if pass.number < MAX_LIVE_PASSES && self.now.since(pass.started_at) > RECENT_PASS {
            return Ok(Progress::Due);
        }
        Ok(Progress::Verified)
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
            match evaluate_target(&self.edit.snapshot, replica, target, self.now) {
                Verdict::Works => {}
                Verdict::Unknown(_) => return Target::Waiting(WaitingFor::Container { host, service }),
                Verdict::Broken(fault) => {
                    return Target::Failed(Failure::NotCreated { host, service, report: fault.evidence });
                }
            }
        }
        let group = Group::of(&self.edit.snapshot, &self.record.service, &leg.from.id);
        if let Some(new) = group.volumes.iter().find(|volume| volume.state.moving.is_none()) {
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
        if let Some(job) = self.edit.snapshot.jobs.iter().find(|job| self.is_member(&job.replica)) {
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

    /// Asks the hosts which copy is in use, where stored results prove nothing.
    async fn facts_from_hosts(&self, history: History) -> Facts<Failure> {
        if self.awaits_hosts() {
            return Facts { in_use: InUse::Awaited, ..Facts::of(Progress::Orphaned) };
        }
        let leg = &self.record.leg;
        let copy = self.usage(&leg.to.id, self.engine_names(&self.copies())).await;
        let is_source_safe = copy == Usage::Unused && self.is_connected(&leg.from.id);
        if history == History::Intact {
            return Facts { is_source_safe, ..Facts::of(Progress::Orphaned) };
        }
        let original = self.usage(&leg.from.id, self.engine_names(&self.originals())).await;
        // Production's hosts never connect to a drill, and its spare machines have no writes.
        let is_copy_in_doubt = !self.context.history.is_drill()
            && self.host(&leg.to.id).is_some_and(|view| view.host.adopting || copy == Usage::Unknown);
        let in_use = match copy {
            _ if original == Usage::InUse => InUse::Old,
            Usage::InUse if self.has_all_originals() && self.has_all_copies() => InUse::New,
            _ if is_copy_in_doubt => InUse::Unknown,
            _ => InUse::Old,
        };
        Facts {
            in_use,
            is_source_safe,
            cancellation: self.record.cancellation,
            ..Facts::of(Progress::Orphaned)
        }
    }

    fn awaits_hosts(&self) -> bool {
        let is_awaited = |host: &HostId| !self.is_connected(host) && !self.is_gone(host);
        if is_awaited(&self.record.leg.from.id) {
            return true;
        }
        self.context.services.live.running_for() < RECONNECT_TIME && is_awaited(&self.record.leg.to.id)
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

    pub(super) async fn facts_after_switch(&self) -> Result<Facts<Failure>, StoreError> {
        let to = &self.record.leg.to.id;
        let mut cancellation = self.record.cancellation;
        let new_volumes = if !self.has_all_copies() {
            NewVolumes::GivenUp
        } else if !self.is_connected(to) || self.host(to).is_none_or(|view| view.engine_down) {
            NewVolumes::Unreachable
        } else {
            NewVolumes::Reachable
        };
        // There would be nothing to return to.
        if !self.has_all_originals() {
            cancellation = cancellation.and(Some(Cancellation::Requested));
        }
        Ok(Facts { new_volumes, cancellation, ..self.verdict().await? })
    }

    /// Whether the services that worked on the old host work on the new one.
    async fn verdict(&self) -> Result<Facts<Failure>, StoreError> {
        let containers = self.containers();
        if !matches!(containers, Progress::Verified) {
            return Ok(Facts::of(containers));
        }
        let Self { context, record, edit, now, .. } = self;
        let services = replacement::services(&edit.snapshot, &record.awaited);
        let unanswered = |evidence| Failure::Unanswered { host: record.leg.to.name.clone(), evidence };
        Ok(match context.services.site_verdict(&edit.snapshot, &services, &record.baselines, *now).await? {
            SiteVerdict::Answers => Facts::of(Progress::Verified),
            SiteVerdict::Pending => Facts::of(Progress::Pending),
            SiteVerdict::Worse(evidence) => Facts::of(Progress::Failed(unanswered(evidence))),
            SiteVerdict::Unanswered(evidence) => {
                let obstacle = ReturnObstacle::NoBetter(record.leg.from.name.clone());
                let failure = Failure::CannotReturn { cause: Box::new(unanswered(evidence)), obstacle };
                Facts { obstacle: Some(failure), ..Facts::of(Progress::Pending) }
            }
        })
    }

    fn containers(&self) -> Progress {
        let mut progress = Progress::Verified;
        for replica in &self.new_replicas() {
            let service = self.name_of(replica).to_owned();
            if !self.record.awaited.contains(&service) {
                continue;
            }
            match replacement::verdict(&self.edit.snapshot, replica) {
                replacement::Progress::Verified => {}
                replacement::Progress::Failed(report) => {
                    let host = self.record.leg.to.name.clone();
                    return Progress::Failed(Failure::NotStarted { host, service, report });
                }
                _ => progress = Progress::Pending,
            }
        }
        progress
    }
}
