//! A replica's desired state and its host's last report.

use std::net::Ipv4Addr;

use host_proto::id::{HostId, NetworkId, ReleaseId, ReplicaId, ServiceId};
use host_proto::report::{HealthState, ReplicaReport, ReplicaState};
use model::time::UnixMillis;
use serde::{Deserialize, Serialize};

/// One container that should exist on a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    pub id: ReplicaId,
    pub service_id: ServiceId,
    pub release_id: ReleaseId,
    pub host_id: HostId,
    /// Its number within the service, from 1.
    pub number: u32,
    /// Lifecycle phase.
    pub phase: Phase,
    /// When it entered the phase.
    pub phase_since: UnixMillis,
    pub addresses: Vec<Address>,
    pub created_at: UnixMillis,
    /// The host's last report.
    pub report: Option<ReplicaReport>,
    /// When any field of the report last changed, or its host last connected.
    pub reported_since: Option<UnixMillis>,
}

/// An address of a replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    pub network_id: NetworkId,
    pub ip: Ipv4Addr,
}

stored_states! {
    /// A replica's lifecycle phase. Phases only advance.
    ///
    /// ```text
    /// Preparing ── predecessor removed ──▶ Starting ── ready ──▶ Serving
    /// Serving ── replaced or surplus ──▶ Draining ── drained ──▶ Removing ──▶ deleted
    /// Preparing, Starting ── failed or no longer desired ──▶ Removing
    /// ```
    pub enum Phase {
        /// Its image and container are prepared alongside the replica that it replaces. It starts once that one is
        /// removed.
        Preparing = "preparing",
        /// Created but not ready; receives no traffic.
        Starting = "starting",
        /// It has become ready.
        Serving = "serving",
        /// Still running, but removed from DNS and port routing.
        Draining = "draining",
        /// Its host has been asked to remove it.
        Removing = "removing",
    }
}

impl Replica {
    /// Returns the state that its host last reported.
    pub fn state(&self) -> ReplicaState {
        self.report.as_ref().map_or(ReplicaState::Creating, |report| report.state)
    }

    /// Whether it was last reported running and, if it has a health check, healthy.
    pub fn is_ready(&self) -> bool {
        self.report.as_ref().is_some_and(|report| {
            report.state == ReplicaState::Running
                && matches!(report.health, HealthState::None | HealthState::Healthy)
        })
    }

    /// Whether it has exited with 0 and its release counts that as success.
    pub fn is_completed(&self, release: &super::Release) -> bool {
        let exited = |it: &ReplicaReport| it.state == ReplicaState::Exited && it.exit_code == Some(0);
        // A one-shot replica only reaches these phases by completing, regardless of its container's later state.
        let recorded = release.spec.one_shot
            && matches!(self.phase, Phase::Serving | Phase::Draining)
            && !self.is_ready();
        recorded || (release.spec.can_complete() && self.report.as_ref().is_some_and(exited))
    }

    /// Whether it has a health check.
    pub fn has_health_check(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.health != HealthState::None)
    }

    /// Whether its host has created a container for it, in any state.
    pub fn has_container(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.container_id.is_some())
    }

    /// Whether it is starting or serving, rather than being retired.
    pub fn is_active(&self) -> bool {
        self.is_pending() || self.phase == Phase::Serving
    }

    /// Whether it has not served yet.
    pub fn is_pending(&self) -> bool {
        matches!(self.phase, Phase::Preparing | Phase::Starting)
    }
}
