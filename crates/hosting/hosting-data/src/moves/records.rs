//! The stored form of a move, and its API view.

use std::collections::BTreeSet;

use host_proto::id::{HostId, ReleaseId, ServiceId, TaskId, VolumeId};
use hosting_api::moves::ServiceMove;
use hosting_model::hosting::VolumePlacement;
use hosting_model::hosting::traffic::Baselines;
pub(super) use hosting_model::states::MoveState;
use hosting_store::backups::{Record, Table};
use hosting_store::tasks::TaskWrite;
use model::RunningTime;
use serde::{Deserialize, Serialize};
use server_base::clock;

use crate::Context;
pub(super) use crate::replacement::Cancellation;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct MoveRecord {
    pub(super) id: String,
    pub(super) project: String,
    pub(super) service: String,
    pub(super) services: BTreeSet<String>,
    pub(super) state: MoveState,
    pub(super) leg: Leg,
    /// Why the services are on their way back.
    pub(super) return_reason: Option<String>,
    /// Replaced volumes, which go to the trash once the services are known to work.
    pub(super) replaced: Vec<VolumeId>,
    /// The services that worked before the move, and must work after it.
    pub(super) awaited: BTreeSet<String>,
    /// How their site answered before the move.
    #[serde(default)]
    pub(super) baselines: Baselines,
    pub(super) size_bytes: u64,
    pub(super) cancellation: Option<Cancellation>,
    pub(super) waiting_for: Option<String>,
    /// Whether its cancellation is what ends it.
    #[serde(default)]
    pub(super) is_cancelled: bool,
    /// Whether it waits because it may have switched in a history that the database has lost.
    #[serde(default)]
    pub(super) may_have_switched: bool,
    pub(super) downtime_ms: Option<u64>,
    pub(super) error: Option<String>,
    pub(super) created_by: String,
    pub(super) created_at: RunningTime,
    /// `History::lost_at` when it was created.
    #[serde(default)]
    pub(super) lost_at: Option<RunningTime>,
    pub(super) finished_at: Option<RunningTime>,
}

/// One direction of a move.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Leg {
    pub(super) from: Side,
    pub(super) to: Side,
    /// Each volume as it was, and the ID of its copy.
    pub(super) volumes: Vec<(VolumePlacement, VolumeId)>,
    /// The latest pass.
    pub(super) pass: Option<Pass>,
    /// The replicas that move, once their successors are being created.
    pub(super) slots: Option<Vec<Slot>>,
    pub(super) stopped_at: Option<RunningTime>,
    /// The services that did not work when they were stopped.
    #[serde(default)]
    pub(super) down: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Side {
    pub(super) id: HostId,
    pub(super) name: String,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Pass {
    pub(super) number: u32,
    /// Its ID is also that of the stream.
    pub(super) sender: TaskId,
    pub(super) receiver: TaskId,
    pub(super) started_at: RunningTime,
    /// Set at the switch. Until then, the relay counts.
    pub(super) sent_bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Slot {
    pub(super) service_id: ServiceId,
    pub(super) release_id: ReleaseId,
    pub(super) number: u32,
}

impl Record for MoveRecord {
    const TABLE: Table = Table::Moves;

    fn id(&self) -> String {
        self.id.clone()
    }

    fn project(&self) -> &str {
        &self.project
    }

    fn is_active(&self) -> bool {
        self.finished_at.is_none()
    }
}

impl Leg {
    pub(super) const fn new(from: Side, to: Side) -> Self {
        Self {
            from,
            to,
            volumes: Vec::new(),
            pass: None,
            slots: None,
            stopped_at: None,
            down: BTreeSet::new(),
        }
    }

    /// The writes that cancel the latest pass on both hosts.
    pub(super) fn cancel_pass(&self) -> Vec<TaskWrite> {
        let Some(pass) = &self.pass else { return Vec::new() };
        vec![TaskWrite::Cancel(pass.sender.clone()), TaskWrite::Cancel(pass.receiver.clone())]
    }
}

impl MoveRecord {
    pub(super) fn stream_id(&self) -> Option<&str> {
        self.leg.pass.as_ref().map(|pass| pass.sender.as_str())
    }

    /// How much the latest pass has sent.
    pub(super) fn sent_bytes(&self, context: &Context) -> u64 {
        let Some(pass) = &self.leg.pass else { return 0 };
        match context.moves.relays.get(pass.sender.as_str()) {
            Some(relay) => relay.received(),
            None => pass.sent_bytes,
        }
    }

    pub(super) fn view(&self, context: &Context) -> ServiceMove {
        let leg = &self.leg;
        ServiceMove {
            id: self.id.clone(),
            project: self.project.clone(),
            service: self.service.clone(),
            services: self.services.iter().cloned().collect(),
            volumes: leg.volumes.iter().map(|(original, _)| original.spec.name.to_string()).collect(),
            from: leg.from.name.clone(),
            to: leg.to.name.clone(),
            returning: self.return_reason.is_some(),
            state: self.state.into(),
            pass: leg.pass.as_ref().map_or(0, |pass| pass.number),
            sent_bytes: self.sent_bytes(context),
            size_bytes: self.size_bytes,
            waiting_for: self.waiting_for.clone(),
            downtime_ms: self.downtime_ms,
            error: self.error.clone(),
            created_by: self.created_by.clone(),
            created_at: clock::rfc3339(self.created_at),
            finished_at: self.finished_at.map(clock::rfc3339),
        }
    }
}
