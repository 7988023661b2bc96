//! Canary releases. The new replicas stay in [`Phase::Starting`], so no name or published port leads to them, while the
//! ingress sends them a share of the requests. After the last stage the ordinary rolling update takes over.

pub mod gate;

use std::time::Duration;

use host_proto::canary::Comparison;
use host_proto::id::ServiceId;
use model::UnixMillis;
use model::hosting::{DeploymentItem, DeploymentState, ItemOutcome, Phase, ProjectWorld, Release, Replica};
use model::service::canary::{Approval, CanarySpec, LowTraffic, Stage, StageState};

use self::gate::Finding;
use crate::judge::{Verdict, judge};
use crate::step::{Change, Step};

/// How often the traffic of a stage is judged.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);

/// A service's canary that has a stage left.
#[derive(Debug, Clone, Copy)]
pub struct Canary<'a> {
    world: &'a ProjectWorld,
    item: &'a DeploymentItem,
    release: &'a Release,
    deployment: i64,
    /// What the service asks for.
    pub spec: &'a CanarySpec,
    /// The index of the current stage.
    pub index: usize,
}

impl<'a> Canary<'a> {
    /// The running canary of a service.
    pub fn of(world: &'a ProjectWorld, service: &ServiceId) -> Option<Self> {
        let deployment = world.deployment.as_ref().filter(|it| it.state == DeploymentState::Running)?;
        let item = deployment.items.iter().find(|it| it.service_id == *service)?;
        let index = item.canary.iter().position(|it| !it.state.is_over())?;
        let release = world.releases.get(item.to.as_ref()?)?;
        Some(Self {
            world,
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
        let all = self.world.replicas_of(&self.item.service_id);
        all.filter(move |it| it.phase == Phase::Starting && it.release_id == self.release.id)
    }

    /// How many replicas the largest stage needs, so that none has more than its usual load.
    pub(crate) fn size(&self, replicas: usize) -> usize {
        (replicas * self.spec.stages.last().map_or(1, |it| usize::from(*it))).div_ceil(100)
    }

    /// The state that the current stage should have, or why it fails.
    fn decide(&self, traffic: &Comparison, now: UnixMillis) -> Result<StageState, String> {
        let (stage, spec) = (self.stage(), self.spec);
        let Some(started) = stage.started_at else {
            let is_ready = |it| judge(it, self.release, now) == Verdict::Ready;
            let starts = self.replicas().next().is_some() && self.replicas().all(is_ready);
            return Ok(if starts { StageState::Soaking } else { StageState::Pending });
        };
        let soaked = now >= started.after(Duration::from_millis(spec.soak_ms));
        let approved = stage.approved_by.is_some();
        let asks = !approved
            && (spec.approval == Approval::Every || (spec.approval == Approval::First && self.index == 0));
        Ok(match (gate::compare(spec, traffic, soaked), spec.on_low_traffic) {
            (Finding::Worse(why), _) => return Err(why),
            _ if !soaked => StageState::Soaking,
            // Only a worse result takes the decision away from the operator.
            _ if asks && stage.state == StageState::AwaitingApproval => stage.state,
            (Finding::Good, _) if asks => StageState::AwaitingApproval,
            (Finding::Good, _) => StageState::Passed,
            _ if approved => StageState::Unjudged,
            (Finding::Inconclusive, LowTraffic::Continue) if !asks => StageState::Unjudged,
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

    fn wait(&self, state: StageState) -> Option<String> {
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
    fn change(&self, state: StageState, traffic: Comparison, now: UnixMillis) -> Change {
        let mut stages = self.item.canary.clone();
        let stage = &mut stages[self.index];
        (stage.state, stage.traffic, stage.started_at) = (state, traffic, stage.started_at.or(Some(now)));
        if let (StageState::Passed | StageState::Unjudged, Some(next)) =
            (state, stages.get_mut(self.index + 1))
        {
            (next.state, next.started_at) = (StageState::Soaking, Some(now));
        }
        Change::Canary { service_id: self.item.service_id.clone(), stages }
    }
}

/// Advances the canaries of a project. `traffic` sums a stage's requests over the ingress
/// hosts; it also says whether all have reported. Until then a stage can fail on its errors, but not end otherwise.
pub fn advance(
    step: &mut Step,
    world: &ProjectWorld,
    now: UnixMillis,
    traffic: impl Fn(&str) -> (Comparison, bool),
) {
    if step.changes.iter().any(|it| matches!(it, Change::Deployment { .. })) {
        return;
    }
    for canary in world.services.iter().filter_map(|it| Canary::of(world, &it.id)) {
        let service_id = canary.item.service_id.clone();
        let (traffic, is_complete) = traffic(&canary.id());
        if !is_complete && !matches!(gate::compare(canary.spec, &traffic, false), Finding::Worse(_)) {
            step.waits.insert(service_id, "the ingress hosts to report their traffic".to_owned());
            continue;
        }
        let decided = canary.decide(&traffic, now);
        let state = decided.clone().unwrap_or(StageState::Failed);
        step.waits.extend(canary.wait(state).map(|what| (service_id.clone(), what)));
        if let Err(why) = decided {
            let why = format!("{} failed: {why}", canary.name());
            let reason = Some(format!("{}: {why}", canary.item.service_name));
            step.changes = vec![
                canary.change(state, traffic, now),
                Change::Item { service_id, outcome: ItemOutcome::Failed(why) },
                Change::Deployment { state: DeploymentState::RollingBack, reason },
            ];
            return;
        }
        step.changes.extend((state != canary.stage().state).then(|| canary.change(state, traffic, now)));
    }
}

/// The result of a finished canary.
pub fn summary(stages: &[Stage]) -> Option<String> {
    let requests = stages.iter().map(|it| it.traffic.canary.requests()).fold(0, u64::saturating_add);
    match (stages.iter().filter(|it| it.state != StageState::Passed).count(), stages.len()) {
        (_, 0) => None,
        (0, _) => Some(format!("the canary passed on {requests} requests")),
        (unjudged, all) => Some(format!("{unjudged} of {all} canary stages had too little traffic to judge")),
    }
}
