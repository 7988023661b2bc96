//! Holds back the changes of a deployment step that visitors would suffer from. A new replica gets traffic only once it
//! answers as the release before did, the last old one stops only once visitors are served without it, and a deployment
//! is done or rolled back only once the ingress hosts have its routes. One whose site does not answer is never done.

use std::time::Duration;

use host_proto::desired::HttpRoute;
use host_proto::id::ReplicaId;
use host_proto::message::IngressStatus;
use host_proto::probe::{ProbeOutcome, route_key};
use hosting_model::hosting::{
    Deployment, DeploymentItem, DeploymentState, ItemOutcome, Phase, ProjectSnapshot, Replica, Service,
};
use model::RunningTime;
use model::alert::event::ReasonNote;

use crate::host_view::HostView;
use crate::step::{Change, Step, find_service, runs_container_of};
use crate::traffic::ProjectTraffic;
use crate::traffic::fronts::{fronts, is_entrance_of, is_internal, is_renewed};
use crate::traffic::probes::{Answer, serving};
use crate::verdict::limits::{self, ERROR_GRACE, FIRST_RESULT};
use crate::verdict::{Evidence, Probing, Verdict};
use crate::watch::domains::backing_services_settled;
use crate::watch::rollback::RollbackBlocker;
use crate::watch::stores_data;

/// How long a deployment waits for an ingress host.
const ROUTE_TIMEOUT: Duration = Duration::from_mins(3);
/// A rollback waits less, because it has no alternative.
const ROLLBACK_ROUTE_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a proxy may fail after the switch, while the old replica behind it could take over at once.
const SWITCH_GRACE: Duration = Duration::from_secs(10);
/// An ingress host's status does not wake the controller.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const DONE: Change = Change::Deployment { state: DeploymentState::Done, reason: None };

/// An ingress host that a deployment waits for.
#[derive(Debug)]
pub struct IngressView<'a> {
    pub name: &'a str,
    /// The project's routes, as this host should have them.
    pub routes: Vec<HttpRoute>,
    pub status: Option<&'a IngressStatus>,
}

impl IngressView<'_> {
    fn has_route(&self, route: &HttpRoute) -> bool {
        route.upstreams.iter().all(|upstream| {
            let Some(status) = self.status else { return false };
            let key = route_key(&route.domain, upstream.port);
            status.backends.contains(&upstream.replica_id)
                && status.routes.as_ref().is_none_or(|routes| routes.contains(&key))
        })
    }
}

/// The inputs for gating one step of a deployment.
#[derive(Debug)]
pub struct Gate<'a> {
    pub probing: Probing<'a>,
    pub deployment: &'a Deployment,
    pub hosts: &'a [HostView],
    pub traffic: &'a ProjectTraffic,
    pub ingress: Vec<IngressView<'a>>,
    pub now: RunningTime,
}

enum Obstacle {
    Wait {
        until: RunningTime,
        description: String,
    },
    Fail(String),
    /// The deployment has failed, but what ran before it did no better.
    Unanswered(String),
}

impl Obstacle {
    fn of(verdict: Verdict) -> Option<Self> {
        match verdict {
            Verdict::Works => None,
            Verdict::Unknown(wait) => Some(Self::Wait { until: wait.until, description: wait.awaited }),
            Verdict::Broken(fault) => Some(Self::Fail(fault.evidence)),
        }
    }
}

/// Whether the gate has a say in this change of a deployment.
pub fn is_gated(deployment: &Deployment, change: &Change) -> bool {
    if deployment.state != DeploymentState::Running {
        return ends_rollback(change);
    }
    matches!(change, Change::Phase { phase: Phase::Serving | Phase::Removing, .. } | Change::Adopt { .. })
        || *change == DONE
}

impl<'a> Gate<'a> {
    /// Removes the changes that must wait, or replaces all by a rollback.
    pub fn apply(&self, step: &mut Step) {
        if self.deployment.state == DeploymentState::RollingBack {
            return self.hold_rollback(step);
        }
        for change in step.changes.clone() {
            let Some((item, obstacle)) = self.obstacle(&change, step) else { continue };
            match obstacle {
                Obstacle::Fail(cause) => {
                    step.changes.clear();
                    return step.roll_back(&item.service_id, &item.service_name, cause);
                }
                Obstacle::Unanswered(cause) => return fail_in_place(step, item, cause),
                Obstacle::Wait { until, description } => {
                    step.changes.retain(|other| *other != change && !finishes(other, item));
                    step.pending_reasons.insert(item.service_id.clone(), description);
                    step.requeue_by(until);
                }
            }
        }
    }

    /// Whoever sees "rolled back" expects the previous release to answer.
    fn hold_rollback(&self, step: &mut Step) {
        let Some(end) = step.changes.iter().position(ends_rollback) else { return };
        // An adoption in this very step may change the routes again.
        if has_adoption(step) {
            step.changes.remove(end);
            return;
        }
        let Some((host, route)) = self.missing_route() else { return };
        if self.now < self.last_progress().after(ROLLBACK_ROUTE_TIMEOUT) {
            step.changes.remove(end);
            let description = format!("the ingress on {host} to route {}", route.domain);
            step.pending_reasons.insert(route.service_id.clone(), description);
            return step.requeue_by(self.now.after(POLL_INTERVAL));
        }
        if let Some(Change::Deployment { reason: Some(reason), .. }) = step.changes.get_mut(end) {
            // Further lines are container output.
            let first_line_end = reason.find('\n').unwrap_or(reason.len());
            reason.insert_str(
                first_line_end,
                &format!("; the ingress on {host} did not route {} yet", route.domain),
            );
        }
    }

    /// An ingress host that lacks a route to one of the deployment's services, and that route.
    fn missing_route(&self) -> Option<(&str, &HttpRoute)> {
        for host in &self.ingress {
            for route in host.routes.iter().filter(|route| !host.has_route(route)) {
                if self.deployment.items.iter().any(|item| item.service_id == route.service_id) {
                    return Some((host.name, route));
                }
            }
        }
        None
    }

    fn obstacle(&self, change: &Change, step: &Step) -> Option<(&'a DeploymentItem, Obstacle)> {
        match change {
            Change::Phase { replica_id, phase: Phase::Serving } => {
                let (item, replica) = self.probed_replica(replica_id)?;
                Some((item, self.before_promotion(item, replica)?))
            }
            Change::Phase { replica_id, phase: Phase::Removing } => {
                let (item, replica) = self.probed_replica(replica_id)?;
                Some((item, self.before_stop(item, replica)?))
            }
            Change::Adopt { replica_id, .. } => {
                let (item, replica) = self.probed_replica(replica_id)?;
                Some((item, self.before_adoption(item, replica)?))
            }
            // An earlier obstacle has already removed it.
            _ if *change == DONE && step.changes.contains(&DONE) => {
                // An app is blamed before the database behind it.
                let mut items: Vec<_> = self.deployment.items.iter().collect();
                items.sort_by_key(|item| self.replaces_store(item));
                let obstacle = items.iter().find_map(|&item| Some((item, self.before_done(item, step)?)));
                obstacle.or_else(|| self.await_first_answers(&items))
            }
            _ => None,
        }
    }

    fn probed_replica(&self, id: &ReplicaId) -> Option<(&'a DeploymentItem, &'a Replica)> {
        let replica = self.project().replica(id).filter(|replica| self.is_probed(replica))?;
        Some((self.deployment.items.iter().find(|item| item.service_id == replica.service_id)?, replica))
    }

    fn is_probed(&self, replica: &Replica) -> bool {
        replica.is_ready() && self.probing.hosts.contains(&replica.host_id)
    }

    const fn project(&self) -> &'a ProjectSnapshot {
        self.probing.domains.project
    }

    /// The evidence about a service; `None` while one that it needs is down, and the old release would do no better.
    fn evidence(&self, service: &str) -> Option<Evidence<'_>> {
        let from = backing_services_settled(self.project(), self.deployment, self.hosts, service)?;
        Some(Evidence { from, ..self.all_evidence() })
    }

    fn all_evidence(&self) -> Evidence<'_> {
        Evidence {
            probing: Some(&self.probing),
            before: Some(&self.deployment.watch.baselines),
            traffic: Some(self.traffic),
            ..Evidence::of(self.project(), self.now)
        }
    }

    fn before_promotion(&self, item: &DeploymentItem, replica: &'a Replica) -> Option<Obstacle> {
        let evidence = self.evidence(&item.service_name);
        let verdict = evidence.unwrap_or_else(|| self.all_evidence()).replica(replica);
        Obstacle::of(verdict)
            .filter(|obstacle| evidence.is_some() || matches!(obstacle, Obstacle::Wait { .. }))
    }

    /// The last old replicas are the way back, so they stay until visitors have been served without them.
    fn before_stop(&self, item: &DeploymentItem, old: &Replica) -> Option<Obstacle> {
        let project = self.project();
        let service = find_service(project, &item.service_id)?;
        let target = project.releases.get(item.to.as_ref()?).filter(|to| !to.spec.update.keeps_failed)?;
        let is_new = |replica: &Replica| runs_container_of(project, replica, target);
        let others = serving(project, &service.id);
        if old.phase != Phase::Draining || is_new(old) || others.is_empty() || !others.into_iter().all(is_new)
        {
            return None;
        }
        let evidence = self.evidence(&service.name)?;
        let evidence = Evidence { from: evidence.from.max(old.phase_since), ..evidence };
        let fronts = fronts(&self.probing.domains, service);
        // Otherwise, errors may be those of another service that is being replaced.
        if !self.deployment.items.iter().all(|other| other == item || self.has_settled(other, &fronts)) {
            return None;
        }
        let visitors = || {
            Verdict::all(fronts.iter().chain([&service]).map(|entrance| evidence.first_visitors(entrance)))
        };
        Obstacle::of(evidence.fronts(service, Some(SWITCH_GRACE)).and_then(visitors))
    }

    /// Whether another item of the deployment cannot be why the visitors of `fronts` get errors.
    fn has_settled(&self, item: &DeploymentItem, fronts: &[&Service]) -> bool {
        let is_front = fronts.iter().any(|front| front.id == item.service_id);
        !self.replaces_store(item) && (!is_front || item.outcome == ItemOutcome::Done)
    }

    fn replaces_store(&self, item: &DeploymentItem) -> bool {
        let project = self.project();
        let target = item.to.as_ref().and_then(|id| project.releases.get(id)).filter(|to| !to.spec.one_shot);
        find_service(project, &item.service_id)
            .zip(target)
            .is_some_and(|(service, to)| stores_data(project, service, to))
    }

    /// The container is already running, so a port that is closed will stay closed.
    fn before_adoption(&self, item: &DeploymentItem, replica: &'a Replica) -> Option<Obstacle> {
        let domains = &self.probing.domains;
        let in_use = domains.of_release(self.project().release_of(replica)?);
        for probe in domains.probes(replica).into_iter().filter(|probe| !is_internal(&probe.domain)) {
            if in_use.iter().any(|domain| domain.port == probe.port && domain.to_string() == probe.domain) {
                continue;
            }
            let description = format!("replica {} to answer for {}", replica.number, probe.domain);
            let Some(result) = replica.probes().find(|result| result.is_of(&probe)) else {
                let target = self.project().releases.get(item.to.as_ref()?)?;
                let until = self.last_progress().after(limits::to_progress(target));
                let cause = format!("its host did not report whether it answers for {}", probe.domain);
                return Some(self.fail_at(until, description, cause));
            };
            // A new domain has nothing to lose, and its condition shows the error.
            let has_answered =
                self.deployment.watch.baselines.get(&probe.domain).is_some_and(|before| before.answered);
            if result.outcome == ProbeOutcome::Refused || (result.has_failed() && has_answered) {
                let answer = Answer { replica, result };
                let description = format!("{description} ({})", answer.describe());
                return Some(self.fail_at(answer.since().after(ERROR_GRACE), description, answer.as_cause()));
            }
        }
        None
    }

    fn fail_at(&self, until: RunningTime, description: String, cause: String) -> Obstacle {
        if self.now < until { Obstacle::Wait { until, description } } else { Obstacle::Fail(cause) }
    }

    fn before_done(&self, item: &DeploymentItem, step: &Step) -> Option<Obstacle> {
        if let Some(obstacle) = self.await_routes(item, step).or_else(|| self.await_fronts(item)) {
            return Some(obstacle);
        }
        // Whoever sees "done" looks at the domain's condition next.
        let until = self.last_progress().after(FIRST_RESULT);
        let lacks_result = serving(self.project(), &item.service_id).into_iter().any(|replica| {
            let mut probes = self.probing.domains.probes(replica);
            probes.retain(|probe| !is_internal(&probe.domain));
            self.is_probed(replica)
                && probes.iter().any(|probe| !replica.probes().any(|result| result.is_of(probe)))
        });
        (lacks_result && self.now < until)
            .then(|| Obstacle::Wait { until, description: "its domains to be probed".to_owned() })
    }

    /// The entrances to new replicas must answer, also if there is nothing to compare them with.
    fn await_first_answers(&self, items: &[&'a DeploymentItem]) -> Option<(&'a DeploymentItem, Obstacle)> {
        let project = self.project();
        let changed = items.iter().filter_map(|&item| Some((item, find_service(project, &item.service_id)?)));
        let renewed: Vec<_> = changed.filter(|(_, service)| is_renewed(project, service)).collect();
        project.services.iter().find_map(|entrance| {
            let reached: Vec<_> =
                renewed.iter().filter(|(_, it)| is_entrance_of(project, entrance, it)).collect();
            let own = reached.iter().find(|(_, service)| service.id == entrance.id);
            let item = own.or(reached.first())?.0;
            let tried: Vec<_> =
                reached.iter().flat_map(|(_, service)| serving(project, &service.id)).collect();
            let evidence = self.evidence(&entrance.name).unwrap_or_else(|| self.all_evidence());
            match evidence.first_answers(entrance, &tried) {
                Verdict::Broken(fault) => Some((item, Obstacle::Unanswered(fault.evidence))),
                verdict => Some((item, Obstacle::of(verdict)?)),
            }
        })
    }

    /// An app behind a proxy has no domain of its own, so only the proxy's probes show what its visitors get.
    fn await_fronts(&self, item: &DeploymentItem) -> Option<Obstacle> {
        let project = self.project();
        let service = find_service(project, &item.service_id)?;
        project.releases.get(item.to.as_ref()?).filter(|release| !release.spec.one_shot)?;
        if serving(project, &service.id).iter().all(|replica| replica.created_at < self.deployment.created_at)
        {
            return None;
        }
        let mut from = self.last_progress();
        for front in fronts(&self.probing.domains, service) {
            from = from.max(self.evidence(&front.name)?.from);
        }
        Obstacle::of(Evidence { from, ..self.all_evidence() }.fronts(service, None))
    }

    fn await_routes(&self, item: &DeploymentItem, step: &Step) -> Option<Obstacle> {
        // An adoption in this very step may change the routes again.
        let is_final = !has_adoption(step);
        let mut is_live_somewhere = false;
        let mut missing = None;
        for host in &self.ingress {
            let own = host.routes.iter().filter(|route| route.service_id == item.service_id);
            let own: Vec<&HttpRoute> = own.filter(|route| !route.upstreams.is_empty()).collect();
            match own.iter().find(|route| !is_final || !host.has_route(route)) {
                Some(route) => {
                    missing = Some(format!("the ingress on {} to route {}", host.name, route.domain))
                }
                None => is_live_somewhere |= !own.is_empty(),
            }
        }
        let description = missing?;
        if !is_final || self.now < self.last_progress().after(ROUTE_TIMEOUT) {
            return Some(Obstacle::Wait { until: self.now.after(POLL_INTERVAL), description });
        }
        // One broken host must not make every deployment fail. Its own condition reports it.
        if is_live_somewhere {
            return None;
        }
        Some(Obstacle::Fail(format!(
            "timed out after {} s waiting for {description}",
            ROUTE_TIMEOUT.as_secs()
        )))
    }

    fn last_progress(&self) -> RunningTime {
        let changes = self.project().replicas.iter().map(|replica| replica.phase_since);
        changes.fold(self.deployment.created_at, Ord::max)
    }
}

/// Ends a deployment as failed. Its replicas keep running, because the app may only need a command to set it up.
fn fail_in_place(step: &mut Step, item: &DeploymentItem, cause: String) {
    let mut reason = format!("{}: {cause}", item.service_name);
    ReasonNote::NotRolledBack.append(&mut reason, &RollbackBlocker::NeverAnswered.to_string());
    step.changes.retain(|change| !finishes(change, item));
    step.changes
        .push(Change::Item { service_id: item.service_id.clone(), outcome: ItemOutcome::Failed(cause) });
    step.changes.push(Change::Deployment { state: DeploymentState::Failed, reason: Some(reason) });
}

fn ends_rollback(change: &Change) -> bool {
    matches!(change, Change::Deployment { state: DeploymentState::RolledBack, .. })
}

fn has_adoption(step: &Step) -> bool {
    step.changes.iter().any(|change| matches!(change, Change::Adopt { .. }))
}

/// Whether a change declares the item or the whole deployment done.
fn finishes(change: &Change, item: &DeploymentItem) -> bool {
    *change == DONE || matches!(change, Change::Item { service_id, .. } if *service_id == item.service_id)
}
