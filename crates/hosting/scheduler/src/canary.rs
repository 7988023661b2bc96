//! Canary releases. The new replicas stay in `Phase::Starting`, so no DNS name or published port routes to them, while
//! the ingress sends them a share of the requests. After the last stage the ordinary rolling update takes over.

pub mod gate;

use std::time::Duration;

use host_proto::canary::Comparison;
use host_proto::id::ServiceId;
use hosting_model::hosting::{
    DeploymentItem, DeploymentState, ItemOutcome, Phase, ProjectSnapshot, Release, Replica,
};
use hosting_model::service::canary::{CanarySpec, LowTraffic, Stage, StageState};
use model::RunningTime;
use model::stages::Approval;

use self::gate::Finding;
use crate::readiness::{Verdict, evaluate};
use crate::step::{Change, Step};

/// Interval at which a stage's traffic is evaluated.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);

/// A service's canary that has stages remaining.
#[derive(Debug, Clone, Copy)]
pub struct Canary<'a> {
    snapshot: &'a ProjectSnapshot,
    item: &'a DeploymentItem,
    release: &'a Release,
    deployment: i64,
    /// The service's canary settings.
    pub spec: &'a CanarySpec,
    /// The index of the current stage.
    pub index: usize,
}

impl<'a> Canary<'a> {
    /// The running canary of a service.
    pub fn of(snapshot: &'a ProjectSnapshot, service: &ServiceId) -> Option<Self> {
        let deployment = snapshot.deployment.as_ref().filter(|it| it.state == DeploymentState::Running)?;
        let item = deployment.items.iter().find(|it| it.service_id == *service)?;
        let index = item.canary.iter().position(|it| !it.state.is_finished())?;
        let release = snapshot.releases.get(item.to.as_ref()?)?;
        Some(Self {
            snapshot,
            item,
            release,
            deployment: deployment.id.0,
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
        all.filter(move |it| it.phase == Phase::Starting && it.release_id == self.release.id)
    }

    /// Returns the number of replicas that the largest stage needs, so that none exceeds its usual load.
    pub(crate) fn size(&self, replicas: usize) -> usize {
        (replicas * self.spec.stages.last().map_or(1, |it| usize::from(*it))).div_ceil(100)
    }

    /// Returns the state that the current stage should have, or the reason why it fails.
    fn decide(&self, traffic: &Comparison, now: RunningTime) -> Result<StageState, String> {
        let (stage, spec) = (self.stage(), self.spec);
        let Some(started) = stage.started_at else {
            let is_ready = |it| evaluate(it, self.release, now) == Verdict::Ready;
            let starts = self.replicas().next().is_some() && self.replicas().all(is_ready);
            return Ok(if starts { StageState::Soaking } else { StageState::Pending });
        };
        let soaked = now >= started.after(Duration::from_millis(spec.soak_ms));
        let approved = stage.approved_by.is_some();
        let needs_approval = !approved
            && (spec.approval == Approval::Every || (spec.approval == Approval::First && self.index == 0));
        Ok(match (gate::compare(spec, traffic, soaked), spec.on_low_traffic) {
            (Finding::Worse(failure), _) => return Err(failure),
            _ if !soaked => StageState::Soaking,
            // Only a worse result overrides a pending approval.
            _ if needs_approval && stage.state == StageState::AwaitingApproval => stage.state,
            (Finding::Good, _) if needs_approval => StageState::AwaitingApproval,
            (Finding::Good, _) => StageState::Passed,
            _ if approved => StageState::Unjudged,
            (Finding::Inconclusive, LowTraffic::Continue) if !needs_approval => StageState::Unjudged,
            (_, LowTraffic::Rollback) => {
                return Err(format!(
                    "too little traffic to judge: it got {} requests",
                    traffic.canary.requests()
                ));
            }
            _ => StageState::LowTraffic,
        })
    }

    fn name(&self) -> String {
        format!("canary stage {} of {} ({}%)", self.index + 1, self.item.canary.len(), self.stage().percent)
    }

    fn pending_reason(&self, state: StageState) -> Option<String> {
        let (name, approve) = (self.name(), format!("muster deployments approve {}", self.deployment));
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
        if let (StageState::Passed | StageState::Unjudged, Some(next)) =
            (state, stages.get_mut(self.index + 1))
        {
            next.state = StageState::Soaking;
            next.started_at = Some(now);
        }
        Change::Canary { service_id: self.item.service_id.clone(), stages }
    }
}

/// Advances the canaries of a project. `traffic` returns a stage's requests summed over the ingress hosts, and whether
/// all of them have reported. Until they have, a stage can fail on its errors but cannot end otherwise.
pub fn advance(
    step: &mut Step,
    snapshot: &ProjectSnapshot,
    now: RunningTime,
    traffic: impl Fn(&str) -> (Comparison, bool),
) {
    if step.changes.iter().any(|it| matches!(it, Change::Deployment { .. })) {
        return;
    }
    for canary in snapshot.services.iter().filter_map(|it| Canary::of(snapshot, &it.id)) {
        let service_id = canary.item.service_id.clone();
        let (traffic, is_complete) = traffic(&canary.id());
        if !is_complete && !matches!(gate::compare(canary.spec, &traffic, false), Finding::Worse(_)) {
            step.pending_reasons.insert(service_id, "the ingress hosts to report their traffic".to_owned());
            continue;
        }
        let decided = canary.decide(&traffic, now);
        let state = decided.clone().unwrap_or(StageState::Failed);
        step.pending_reasons
            .extend(canary.pending_reason(state).map(|description| (service_id.clone(), description)));
        if let Err(failure) = decided {
            let failure = format!("{} failed: {failure}", canary.name());
            let reason = Some(format!("{}: {failure}", canary.item.service_name));
            step.changes = vec![
                canary.change(state, traffic, now),
                Change::Item { service_id, outcome: ItemOutcome::Failed(failure) },
                Change::Deployment { state: DeploymentState::RollingBack, reason },
            ];
            return;
        }
        step.changes.extend((state != canary.stage().state).then(|| canary.change(state, traffic, now)));
    }
}

/// Summarizes the result of a finished canary.
pub fn summary(stages: &[Stage]) -> Option<String> {
    let requests = stages.iter().map(|it| it.traffic.canary.requests()).fold(0, u64::saturating_add);
    match (stages.iter().filter(|it| it.state != StageState::Passed).count(), stages.len()) {
        (_, 0) => None,
        (0, _) => Some(format!("the canary passed on {requests} requests")),
        (unjudged, all) => Some(format!("{unjudged} of {all} canary stages had too little traffic to judge")),
    }
}
