//! The session's desired state: the server's, with what the format leaves to the host, and the report on it.

use std::collections::{BTreeMap, VecDeque};

use host_proto::desired::RestartPolicy::{No, OnFailure, UnlessCompleted, UnlessStopped};
use host_proto::desired::{DesiredRun, MountSource, ReplicaSpec, Volume, VolumeOrigin, VolumeState};
use host_proto::message::StateApplied;
use host_proto::report::ItemState::{Failed, Refused};
use host_proto::report::ReplicaReport;
use host_proto::report::ReplicaState::{Creating, Exited};
use host_proto::{DesiredState, ToAgent};

use super::tasks::is_job;
use super::{AgentEdge, resources};
use crate::channel::Envelope;
use crate::format::{self, Status, timestamp};
use crate::{Result, ids};

/// How long a volume stays in the trash.
const TRASH_MS: u64 = 48 * 3_600_000;
/// Ends the hash of a stopped replica whose container would not be started again, so that it gets a new one.
const STOPPED: &str = "-stopped";

/// A state of the server, with what could not be translated.
#[derive(Debug)]
pub(super) struct Fresh {
    pub(super) state: DesiredState,
    pub(super) errors: Vec<String>,
    pub(super) refused: Vec<Status>,
}

#[derive(Debug, Default)]
pub(super) struct States {
    /// The last one of this connection. Without it, the session gets no state and so stops nothing (STATE-5).
    pub(super) fresh: Option<Fresh>,
    /// The session's first generation for it, and the digest of its last one.
    since: u64,
    digest: String,
    applied: Option<format::StateApplied>,
    /// When each volume in the trash is deleted, even if the server no longer lists it.
    trash: BTreeMap<String, u64>,
    /// `host.maintenance` of the last state.
    flag: bool,
    /// Whether maintenance stops the replicas. Only the first of those that are waiting follows it yet.
    stops: bool,
    waiting: VecDeque<String>,
    request: Option<String>,
}

impl States {
    /// The cache keeps the deadline of a volume in the trash in its confirmation.
    pub(super) fn new(cached: &DesiredState) -> Self {
        let deadline = |it: &Volume| Some((it.name.clone(), it.delete_confirmation.as_ref()?.parse().ok()?));
        Self { trash: cached.volumes.iter().filter_map(deadline).collect(), ..Self::default() }
    }
}

impl AgentEdge {
    pub(super) fn receive_state(&mut self, message: &mut Envelope) {
        let (epoch, generation) = (self.local.epoch.clone(), self.local.base_generation.unwrap_or(0));
        if let Err(error) = message.read().and_then(|it| self.accept(&it)) {
            let errors = vec![format!("the state was refused: {error}")];
            self.channel.publish(&format::StateApplied { generation, epoch, errors, unknown: Vec::new() });
        }
    }

    fn accept(&mut self, published: &format::DesiredState) -> Result {
        let is_same_epoch = self.local.generation > 0 && self.local.epoch == published.epoch;
        if is_same_epoch && Some(published.generation) < self.local.base_generation {
            return Err(format!("generation {} is lower than the applied one", published.generation));
        }
        let (mut fresh, now) = (resources::translate(published)?, self.channel.now);
        fresh.refused.drain(..).for_each(|it| self.channel.publish(&Status { at: timestamp(now), ..it }));
        self.certs.receive(&mut fresh.state, &self.settings);
        for it in published.volumes.iter().filter(|it| it.trash && !published.adopt) {
            self.states.trash.entry(it.name.clone()).or_insert(now + TRASH_MS);
        }
        self.states.fresh = Some(fresh);
        self.states.applied = None;
        let on = published.host.maintenance;
        if std::mem::replace(&mut self.states.flag, on) != on && self.states.stops != on {
            let order = published.replicas.iter().map(|it| it.id.clone()).collect();
            self.start_maintenance(None, format::Maintenance { on, order });
        }
        // The session adopts the first state of an epoch, whatever it says, so it gets that one twice.
        if !published.adopt && !is_same_epoch {
            self.apply();
        }
        self.states.digest.clear();
        self.states.since = self.local.generation + 1;
        Ok(())
    }

    /// Goes on with whatever waits for a report or a time.
    pub(super) fn advance(&mut self) {
        self.advance_tasks();
        let States { fresh: Some(fresh), stops, waiting, request, .. } = &mut self.states else { return };
        waiting.retain(|id| {
            let spec = fresh.state.replicas.iter().find(|it| ids::published(&it.replica_id) == *id);
            let found = spec.and_then(|spec| Some((spec, self.reports.get(&spec.replica_id)?)));
            found.is_some_and(|(spec, it)| if *stops { it.state.is_active() } else { will_start(spec, it) })
        });
        request.take_if(|_| waiting.is_empty()).into_iter().for_each(|it| self.channel.ack(&it, Ok(())));
        self.apply();
    }

    /// Replicas that the order lacks go first.
    pub(super) fn start_maintenance(&mut self, request: Option<String>, it: format::Maintenance) {
        if let Some(replaced) = std::mem::replace(&mut self.states.request, request) {
            self.channel.ack(&replaced, Err("a later request replaced it".to_owned()));
        }
        self.states.stops = it.on;
        self.states.waiting = it.order.into();
    }

    /// Gives the session a new state if anything has changed.
    fn apply(&mut self) {
        let (states, local, now) = (&mut self.states, &self.local, self.channel.now);
        let Some(mut state) = states.fresh.as_ref().map(|it| it.state.clone()) else { return };
        for spec in state.replicas.iter_mut().filter(|it| it.desired != DesiredRun::Unknown) {
            let (id, name) = (&spec.replica_id, ids::published(&spec.replica_id));
            if states.stops != states.waiting.iter().skip(1).any(|it| *it == name) {
                spec.desired = DesiredRun::Stopped;
            }
            let is_active = self.reports.get(id).is_some_and(|it| it.state.is_active());
            let is_marked = |it: &ReplicaSpec| it.replica_id == *id && it.spec_hash.ends_with(STOPPED);
            let runs_once =
                spec.desired == DesiredRun::Stopped && matches!(spec.restart.policy, OnFailure | No);
            if runs_once && (is_active || local.replicas.iter().any(is_marked)) {
                spec.spec_hash += STOPPED;
            }
        }
        let jobs = self.tasks.values().filter_map(|it| it.container.as_ref());
        for job in jobs.filter_map(|id| local.replicas.iter().find(|it| it.replica_id == *id)) {
            for mount in &job.mounts {
                match &mount.source {
                    MountSource::File { file_id: id } if state.file(id).is_none() => {
                        state.files.extend(local.file(id).cloned());
                    }
                    MountSource::Volume { volume_id: id } if state.volume(id).is_none() => {
                        state.volumes.extend(local.volume(id).cloned());
                    }
                    _ => {}
                }
            }
            state.replicas.push(job.clone());
        }
        // A volume that is listed again, or mounted, has left the trash. A deletion is requested for as long again.
        let is_listed = |name: &String| state.volumes.iter().any(|it| it.name == *name);
        states.trash.retain(|name, until| now < *until + TRASH_MS && !is_listed(name));
        for (name, until) in &states.trash {
            if let (Ok(id), Some(it)) = (resources::add_volume(&mut state, name), state.volumes.last_mut()) {
                (it.state, it.origin, it.delete_confirmation) = match now < *until {
                    true => (VolumeState::Present, Some(VolumeOrigin::External), Some(until.to_string())),
                    false => (VolumeState::Delete, None, Some(id.to_string())),
                };
            }
        }
        self.certs.add(&mut state, &mut self.channel);
        let digest = state.seal();
        if std::mem::replace(&mut states.digest, digest) != states.digest {
            state.generation = local.generation + 1;
            self.local = state.clone();
            self.channel.notify(ToAgent::DesiredState(Box::new(state)));
        }
    }

    pub(super) fn state_applied(&mut self, applied: &StateApplied) {
        let (local, is_current) = (&self.local, applied.generation >= self.states.since);
        let Some(fresh) = self.states.fresh.as_ref().filter(|_| is_current) else { return };
        let routes = local.ingress.iter().flat_map(|it| &it.routes);
        self.certs.served = routes.map(|it| it.domain.name.clone()).collect();
        let failed =
            applied.items.iter().filter(|it| matches!(it.state, Failed | Refused) && !is_job(&it.id));
        let failed = failed.map(|it| {
            let name = it.id.starts_with("rep_").then(|| format!("replica {}", ids::published(&it.id)));
            format!("{}: {}", name.as_ref().unwrap_or(&it.name), it.error.as_deref().unwrap_or("not applied"))
        });
        let blocked =
            applied.sections.iter().filter_map(|(name, it)| Some(format!("{name}: {}", it.error.as_ref()?)));
        let errors = fresh.errors.iter().cloned().chain(failed).chain(blocked).collect();
        let is_listed = |id| local.replicas.iter().any(|it| it.replica_id == id);
        let unknown = self.reports.values().filter(|it| local.adopt && !is_listed(it.replica_id.clone()));
        let unknown = unknown.filter_map(|it| self.status(it)).collect();
        let (generation, epoch) = (local.base_generation.unwrap_or(0), local.epoch.clone());
        let result = format::StateApplied { generation, epoch, errors, unknown };
        if self.states.applied.replace(result.clone()).as_ref() != Some(&result) {
            self.channel.publish(&result);
        }
    }
}

fn will_start(spec: &ReplicaSpec, report: &ReplicaReport) -> bool {
    let policy = spec.restart.policy;
    let restarts = policy == UnlessStopped || (policy == UnlessCompleted && report.exit_code != Some(0));
    spec.desired == DesiredRun::Running && (report.state == Creating || (report.state == Exited && restarts))
}
