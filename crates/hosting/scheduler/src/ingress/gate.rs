//! Holds back the changes of a deployment step that visitors would suffer from. A new replica gets traffic only once it
//! answers the domains that answered before, a domain moves to another port only once that port answers, and a
//! deployment is done or rolled back only once the ingress hosts have its routes.

use std::collections::BTreeSet;
use std::time::Duration;

use host_proto::desired::HttpRoute;
use host_proto::id::{HostId, ReplicaId};
use host_proto::message::IngressStatus;
use host_proto::probe::{DomainProbe, ProbeOutcome, route_key};
use hosting_model::hosting::{Deployment, DeploymentItem, DeploymentState, Phase, Release, Replica, Service};
use model::RunningTime;

use crate::host_view::HostView;
use crate::jobs::dependencies;
use crate::readiness::{ERROR_GRACE_MS, deadline_ms};
use crate::step::{Change, Step};
use crate::traffic::probes::{FailedProbe, ProjectDomains, serving};
use crate::watch::domains::backing_services_settled;
use crate::watch::rollback::{RollbackBlocker, has_same_image};
use crate::watch::{failure, stores_data};

/// How long a deployment waits for an ingress host.
const ROUTE_TIMEOUT: Duration = Duration::from_mins(3);
/// A rollback waits less, because it has no alternative.
const ROLLBACK_ROUTE_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a deployment waits for the first probe results. They take 10 s if the app hangs.
const RESULT_TIMEOUT: Duration = Duration::from_secs(20);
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
    pub domains: ProjectDomains<'a>,
    pub deployment: &'a Deployment,
    pub hosts: &'a [HostView],
    /// The hosts that can be expected to report probe results.
    pub probing: BTreeSet<&'a HostId>,
    pub ingress: Vec<IngressView<'a>>,
    pub now: RunningTime,
}

enum Obstacle {
    Wait { until: RunningTime, description: String },
    Fail(String),
    FailWithoutRollback(String, RollbackBlocker),
}

/// Whether the gate has a say in this change of a deployment.
pub fn is_gated(deployment: &Deployment, change: &Change) -> bool {
    if deployment.state != DeploymentState::Running {
        return ends_rollback(change);
    }
    matches!(change, Change::Phase { phase: Phase::Serving, .. } | Change::Adopt { .. }) || *change == DONE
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
                Obstacle::FailWithoutRollback(cause, blocker) => {
                    step.changes.retain(|other| !finishes(other, item));
                    step.changes.extend(failure(item, cause, Some(&blocker.to_string())));
                }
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
            Change::Adopt { replica_id, .. } => {
                let (item, replica) = self.probed_replica(replica_id)?;
                Some((item, self.before_adoption(item, replica)?))
            }
            // An earlier obstacle has already removed it.
            _ if *change == DONE && step.changes.contains(&DONE) => {
                // A service that can be rolled back is blamed first.
                let mut items: Vec<_> = self.deployment.items.iter().collect();
                items.sort_by_key(|item| self.is_upgraded_store(item));
                items.into_iter().find_map(|item| Some((item, self.before_done(item, step)?)))
            }
            _ => None,
        }
    }

    fn probed_replica(&self, id: &ReplicaId) -> Option<(&'a DeploymentItem, &'a Replica)> {
        let replica = self.domains.project.replica(id).filter(|replica| self.is_probed(replica))?;
        Some((self.deployment.items.iter().find(|item| item.service_id == replica.service_id)?, replica))
    }

    fn is_probed(&self, replica: &Replica) -> bool {
        replica.is_ready() && self.probing.contains(&replica.host_id)
    }

    fn target(&self, item: &DeploymentItem) -> Option<&'a Release> {
        self.domains.project.releases.get(item.to.as_ref()?)
    }

    fn answered_before(&self, probe: &DomainProbe) -> bool {
        self.deployment.watch.baselines.get(&probe.domain).is_some_and(|baseline| baseline.answered)
    }

    /// An app may answer with errors while it warms up, so it has its whole deadline.
    fn before_promotion(&self, item: &DeploymentItem, replica: &'a Replica) -> Option<Obstacle> {
        let allowed = Duration::from_millis(deadline_ms(self.target(item)?));
        let mut required =
            self.domains.probes(replica).into_iter().filter(|probe| self.answered_before(probe));
        let probe = required.find(|probe| outcome(replica, probe) != Some(ProbeOutcome::Answered))?;
        let ready_at = replica.state_since();
        let project = self.domains.project;
        match backing_services_settled(project, self.deployment, self.hosts, &item.service_name) {
            Some(settled_at) => {
                // A neighbour that keeps restarting extends the deadline only once.
                let start = settled_at.clamp(ready_at, ready_at.after(allowed));
                Some(self.await_answer(replica, &probe, start.after(allowed)))
            }
            // While its database is down, the old release would do no better.
            None if self.now >= ready_at.after(allowed) => None,
            None => Some(self.await_answer(replica, &probe, ready_at.after(allowed))),
        }
    }

    /// The container is already running, so a port that is closed will stay closed.
    fn before_adoption(&self, item: &DeploymentItem, replica: &'a Replica) -> Option<Obstacle> {
        let in_use = self.domains.of_release(self.domains.project.release_of(replica)?);
        for probe in self.domains.probes(replica) {
            if in_use.iter().any(|domain| domain.port == probe.port && domain.to_string() == probe.domain) {
                continue;
            }
            let until = match replica.probes().find(|result| result.is_of(&probe)) {
                None => self.last_progress().after(Duration::from_millis(deadline_ms(self.target(item)?))),
                Some(result) if !result.has_failed() => continue,
                // A new domain has nothing to lose, and its condition shows the error.
                Some(result) if result.outcome != ProbeOutcome::Refused && !self.answered_before(&probe) => {
                    continue;
                }
                Some(result) => {
                    replica.probe_failing_since(result).after(Duration::from_millis(ERROR_GRACE_MS))
                }
            };
            return Some(self.await_answer(replica, &probe, until));
        }
        None
    }

    fn await_answer(&self, replica: &Replica, probe: &DomainProbe, until: RunningTime) -> Obstacle {
        let failed =
            replica.probes().find(|result| result.is_of(probe)).map(|result| FailedProbe { replica, result });
        if self.now < until {
            let so_far = failed.map(|failed| format!(" ({})", failed.describe())).unwrap_or_default();
            let description = format!("replica {} to answer for {}{so_far}", replica.number, probe.domain);
            return Obstacle::Wait { until, description };
        }
        Obstacle::Fail(match failed {
            Some(failed) => failed.as_cause(),
            None => format!("its host did not report whether it answers for {}", probe.domain),
        })
    }

    fn before_done(&self, item: &DeploymentItem, step: &Step) -> Option<Obstacle> {
        if let Some(obstacle) = self.await_routes(item, step).or_else(|| self.await_proxies(item)) {
            return Some(obstacle);
        }
        // Whoever sees "done" looks at the domain's condition next.
        let until = self.last_progress().after(RESULT_TIMEOUT);
        let mut replicas = serving(self.domains.project, &item.service_id).into_iter();
        let lacks_result = replicas.any(|replica| {
            self.is_probed(replica)
                && self.domains.probes(replica).iter().any(|probe| outcome(replica, probe).is_none())
        });
        (lacks_result && self.now < until)
            .then(|| Obstacle::Wait { until, description: "its domains to be probed".to_owned() })
    }

    /// An app behind a proxy has no domain of its own, so only the proxy's probes show that its new replicas fail. Once
    /// the deployment is done, a migration would keep it from rolling back.
    fn await_proxies(&self, item: &DeploymentItem) -> Option<Obstacle> {
        let project = self.domains.project;
        let target = self.target(item).filter(|release| !release.spec.one_shot)?;
        if serving(project, &item.service_id)
            .iter()
            .all(|replica| replica.created_at < self.deployment.created_at)
        {
            return None;
        }
        let is_proxy =
            |other: &&Service| dependencies(project, &other.name).contains(item.service_name.as_str());
        let mut proxies = project.services.iter().filter(is_proxy);
        let allowed = Duration::from_millis(deadline_ms(target));
        match proxies.find_map(|proxy| self.await_proxy(proxy, allowed))? {
            // An app that does not reconnect is no reason to start a database's older version on its data.
            Obstacle::Fail(cause) if self.is_upgraded_store(item) => {
                let blocker = RollbackBlocker::DataWritten { service: item.service_name.clone() };
                Some(Obstacle::FailWithoutRollback(cause, blocker))
            }
            obstacle => Some(obstacle),
        }
    }

    /// Whether a service gets a new image, stores data and needs no other, as a database does.
    fn is_upgraded_store(&self, item: &DeploymentItem) -> bool {
        let project = self.domains.project;
        let previous = self.deployment.replaced_item(item).unwrap_or(item).from.as_ref();
        let Some(from) = previous.and_then(|id| project.releases.get(id)) else { return false };
        let Some(to) = self.target(item).filter(|to| !has_same_image(from, to)) else { return false };
        let service = project.service(&item.service_name);
        to.spec.depends_on.is_empty() && service.is_some_and(|service| stores_data(project, service, to))
    }

    fn await_proxy(&self, proxy: &Service, allowed: Duration) -> Option<Obstacle> {
        let project = self.domains.project;
        let settled_at = backing_services_settled(project, self.deployment, self.hosts, &proxy.name)?;
        let switched_at = self.last_progress();
        let replica = serving(project, &proxy.id).into_iter().find(|replica| self.is_probed(replica))?;
        for probe in self.domains.probes(replica).iter().filter(|probe| self.answered_before(probe)) {
            let description = format!("{} to answer for {}", proxy.name, probe.domain);
            let until =
                match replica.probes().find(|result| result.is_of(probe) && result.round == probe.round) {
                    Some(result) if result.has_failed() => {
                        let until = settled_at.clamp(switched_at, switched_at.after(allowed)).after(allowed);
                        if self.now >= until {
                            return Some(Obstacle::Fail(FailedProbe { replica, result }.as_cause()));
                        }
                        until
                    }
                    None if self.now < switched_at.after(RESULT_TIMEOUT) => switched_at.after(RESULT_TIMEOUT),
                    _ => continue,
                };
            return Some(Obstacle::Wait { until, description });
        }
        None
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
        let changes = self.domains.project.replicas.iter().map(|replica| replica.phase_since);
        changes.fold(self.deployment.created_at, Ord::max)
    }
}

fn ends_rollback(change: &Change) -> bool {
    matches!(change, Change::Deployment { state: DeploymentState::RolledBack, .. })
}

fn has_adoption(step: &Step) -> bool {
    step.changes.iter().any(|change| matches!(change, Change::Adopt { .. }))
}

fn outcome(replica: &Replica, probe: &DomainProbe) -> Option<ProbeOutcome> {
    replica.probes().find(|result| result.is_of(probe)).map(|result| result.outcome)
}

/// Whether a change declares the item or the whole deployment done.
fn finishes(change: &Change, item: &DeploymentItem) -> bool {
    *change == DONE || matches!(change, Change::Item { service_id, .. } if *service_id == item.service_id)
}
