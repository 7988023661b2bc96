//! Canary releases. The new replicas stay in `Phase::Starting`, so no DNS name or published port routes to them, while
//! the ingress sends them a share of the requests. After the last stage the ordinary rolling update takes over.

pub mod gate;

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::canary::Comparison;
use host_proto::id::ServiceId;
use hosting_model::hosting::{DeploymentId, DeploymentItem, Phase, ProjectSnapshot, Release, Replica};
use hosting_model::service::canary::{CanarySpec, LowTraffic, Stage, StageState};
use model::RunningTime;
use model::stages::Approval;

use self::gate::{Failure, Finding};
use crate::decide::{Finder, FoundFailure};
use crate::step::{Change, Step, running_deployment};
use crate::verdict::{Evidence, Verdict};

/// Interval at which a stage's traffic is evaluated.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);

/// A service's canary that has stages remaining.
#[derive(Debug, Clone, Copy)]
pub struct Canary<'a> {
    snapshot: &'a ProjectSnapshot,
    item: &'a DeploymentItem,
    release: &'a Release,
    deployment: DeploymentId,
    /// The service's canary settings.
    pub spec: &'a CanarySpec,
    /// The index of the current stage.
    pub index: usize,
}

impl<'a> Canary<'a> {
    /// The running canary of a service.
    pub fn of(snapshot: &'a ProjectSnapshot, service: &ServiceId) -> Option<Self> {
        let deployment = running_deployment(snapshot)?;
        let item = deployment.item(service)?;
        let index = item.canary.iter().position(|stage| !stage.state.is_finished())?;
        let release = snapshot.releases.get(item.to.as_ref()?)?;
        Some(Self {
            snapshot,
            item,
            release,
            deployment: deployment.id,
            spec: release.spec.canary.as_ref()?,
            index,
        })
    }

    /// The current stage.
    pub fn stage(&self) -> &'a Stage {
        &self.item.canary[self.index]
    }

    /// The ID under which hosts count the current stage's requests.
    pub fn id(&self) -> String {
        format!("{}/{}", self.release.id, self.index)
    }

    /// The new release's replicas that wait for the result.
    pub fn replicas(self) -> impl Iterator<Item = &'a Replica> {
        let all = self.snapshot.replicas_of(&self.item.service_id);
        all.filter(move |replica| replica.phase == Phase::Starting && replica.release_id == self.release.id)
    }

    /// Returns the number of replicas that the largest stage needs, so that none exceeds its usual load.
    pub(crate) fn size(&self, replicas: usize) -> usize {
        (replicas * self.spec.stages.last().map_or(1, |percent| usize::from(*percent))).div_ceil(100)
    }

    /// Returns the state that the current stage should have, or the reason why it fails.
    fn decide(&self, traffic: &Comparison, now: RunningTime) -> Result<StageState, Failure> {
        let stage = self.stage();
        let Some(started_at) = stage.started_at else {
            return Ok(if self.is_ready(now) { StageState::Soaking } else { StageState::Pending });
        };
        let soaked = now >= started_at.after(Duration::from_millis(self.spec.soak_ms));
        let finding = gate::compare(self.spec, traffic, soaked);
        if let Finding::Worse(failure) = finding {
            return Err(failure);
        }
        if !soaked {
            return Ok(StageState::Soaking);
        }
        let needs_approval = self.needs_approval();
        // Only a worse result overrides a pending approval.
        if needs_approval && stage.state == StageState::AwaitingApproval {
            return Ok(StageState::AwaitingApproval);
        }
        if finding == Finding::Good {
            return Ok(if needs_approval { StageState::AwaitingApproval } else { StageState::Passed });
        }
        // There is too little traffic to judge, but an operator has chosen to go on.
        if stage.approved_by.is_some() {
            return Ok(StageState::Unjudged);
        }
        match self.spec.on_low_traffic {
            // A suspect release never goes on by itself.
            LowTraffic::Continue if finding == Finding::Inconclusive && !needs_approval => {
                Ok(StageState::Unjudged)
            }
            LowTraffic::Rollback => Err(Failure::LowTraffic { requests: traffic.canary.requests() }),
            _ => Ok(StageState::LowTraffic),
        }
    }

    fn is_ready(&self, now: RunningTime) -> bool {
        let has_replicas = self.replicas().next().is_some();
        has_replicas
            && self
                .replicas()
                .all(|replica| Evidence::of(self.snapshot, now).replica(replica) == Verdict::Works)
    }

    fn needs_approval(&self) -> bool {
        if self.stage().approved_by.is_some() {
            return false;
        }
        self.spec.approval == Approval::Every || (self.spec.approval == Approval::First && self.index == 0)
    }

    fn name(&self) -> String {
        format!("canary stage {} of {} ({}%)", self.index + 1, self.item.canary.len(), self.stage().percent)
    }

    fn pending_reason(&self, state: StageState) -> Option<String> {
        let name = self.name();
        let approve = format!("muster deployments approve {}", self.deployment.0);
        match state {
            StageState::Soaking => Some(format!("{name} to soak")),
            StageState::LowTraffic => Some(format!(
                "more requests: {name} has too little traffic to judge; to go on anyway: {approve}"
            )),
            StageState::AwaitingApproval => Some(format!("approval after {name}: {approve}")),
            _ => None,
        }
    }

    /// Records a new state. The next stage starts as this one passes, so that no gap moves sticky clients back.
    fn change(&self, state: StageState, traffic: Comparison, now: RunningTime) -> Change {
        let mut stages = self.item.canary.clone();
        let stage = &mut stages[self.index];
        stage.state = state;
        stage.traffic = traffic;
        stage.started_at = stage.started_at.or(Some(now));
        if matches!(state, StageState::Passed | StageState::Unjudged)
            && let Some(next) = stages.get_mut(self.index + 1)
        {
            next.state = StageState::Soaking;
            next.started_at = Some(now);
        }
        Change::Canary { service_id: self.item.service_id.clone(), stages }
    }
}

/// What the ingress hosts have reported about a stage.
#[derive(Debug, Clone)]
pub struct StageTraffic {
    /// Summed over the hosts.
    pub requests: Comparison,
    /// Whether every reachable ingress host has reported.
    pub is_complete: bool,
}

/// Advances the canaries of a project. `traffic` is by [`Canary::id`].
pub(crate) fn advance(
    step: &mut Step,
    snapshot: &ProjectSnapshot,
    now: RunningTime,
    traffic: &BTreeMap<String, StageTraffic>,
) -> Result<(), FoundFailure> {
    for service in &snapshot.services {
        let Some(canary) = Canary::of(snapshot, &service.id) else { continue };
        let Some(StageTraffic { requests, is_complete }) = traffic.get(&canary.id()).cloned() else {
            continue;
        };
        // On partial reports, a stage can fail on its errors but cannot end otherwise.
        if !is_complete && !matches!(gate::compare(canary.spec, &requests, false), Finding::Worse(_)) {
            step.pending_reasons
                .insert(service.id.clone(), "the ingress hosts to report their traffic".to_owned());
            continue;
        }
        let state = match canary.decide(&requests, now) {
            Ok(state) => state,
            Err(failure) => {
                let cause = format!("{} failed: {failure}", canary.name());
                let mut found = FoundFailure::of(&service.id, cause, Finder::Updater);
                found.records.push(canary.change(StageState::Failed, requests, now));
                return Err(found);
            }
        };
        if let Some(description) = canary.pending_reason(state) {
            step.pending_reasons.insert(service.id.clone(), description);
        }
        if state != canary.stage().state {
            step.changes.push(canary.change(state, requests, now));
        }
    }
    Ok(())
}

/// Summarizes the result of a finished canary.
pub fn summary(stages: &[Stage]) -> Option<String> {
    if stages.is_empty() {
        return None;
    }
    let unjudged = stages.iter().filter(|stage| stage.state != StageState::Passed).count();
    if unjudged > 0 {
        return Some(format!("{unjudged} of {} canary stages had too little traffic to judge", stages.len()));
    }
    let requests = stages.iter().map(|stage| stage.traffic.canary.requests()).fold(0, u64::saturating_add);
    Some(format!("the canary passed on {requests} requests"))
}
