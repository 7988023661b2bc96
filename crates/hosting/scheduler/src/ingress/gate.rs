//! Tells the updater which changes of a deployment visitors would suffer from. A new replica gets traffic only once it
//! answers as the release before did, the last old one stops only once visitors are served without it, and a deployment
//! is done or rolled back only once the ingress hosts have its routes. One whose site does not answer is never done.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use host_proto::desired::HttpRoute;
use host_proto::id::{ReplicaId, ServiceId};
use host_proto::message::IngressStatus;
use host_proto::probe::{ProbeOutcome, route_key};
use hosting_model::hosting::{
    Deployment, DeploymentItem, FailureNote, ItemOutcome, Phase, ProjectSnapshot, Replica, Service,
};
use model::RunningTime;

use crate::canary::StageTraffic;
use crate::decide::Finder;
use crate::host_view::HostView;
use crate::step::{find_service, runs_container_of};
use crate::traffic::ProjectTraffic;
use crate::traffic::fronts::{behind, fronts, is_internal, is_renewed};
use crate::traffic::probes::{Answer, serving};
use crate::verdict::limits::{self, ERROR_GRACE, FIRST_RESULT};
use crate::verdict::{Evidence, Probing, Verdict, Wait};
use crate::watch::domains::backing_services_settled;
use crate::watch::stores_data;

/// How long a deployment waits for an ingress host.
const ROUTE_TIMEOUT: Duration = Duration::from_mins(3);
/// A rollback waits less, because it has no alternative.
const ROLLBACK_ROUTE_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a proxy may fail after the switch, while the old replica behind it could take over at once.
const SWITCH_GRACE: Duration = Duration::from_secs(10);
/// An ingress host's status does not wake the controller.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// What the ingress hosts have reported about a project.
#[derive(Debug, Clone)]
pub struct IngressFacts<'a> {
    pub probing: Probing<'a>,
    /// The hosts that the deployment waits for.
    pub hosts: Vec<IngressView<'a>>,
    /// For each draining replica that is still routed to, the name of such a host.
    pub undrained: BTreeMap<&'a ReplicaId, &'a str>,
    /// Whether every reachable ingress host has reported that it can hold requests.
    pub holds_requests: bool,
    /// By `Canary::id`.
    pub canaries: BTreeMap<String, StageTraffic>,
}

#[derive(Debug, Clone)]
pub struct IngressView<'a> {
    pub name: &'a str,
    /// The project's routes as this host should have them, and whether it does.
    pub routes: Vec<(HttpRoute, bool)>,
}

pub fn has_route(status: Option<&IngressStatus>, route: &HttpRoute) -> bool {
    route.upstreams.iter().all(|upstream| {
        let Some(status) = status else { return false };
        let key = route_key(&route.domain, upstream.port);
        status.backends.contains(&upstream.replica_id)
            && status.routes.as_ref().is_none_or(|routes| routes.contains(&key))
    })
}

pub(crate) struct Gate<'a> {
    pub(crate) probing: &'a Probing<'a>,
    pub(crate) deployment: &'a Deployment,
    pub(crate) hosts: &'a [HostView],
    pub(crate) traffic: &'a ProjectTraffic,
    pub(crate) ingress: &'a [IngressView<'a>],
    pub(crate) now: RunningTime,
}

pub(crate) enum Obstacle {
    Wait(Wait),
    Fail(String, Finder),
}

impl Obstacle {
    fn of(verdict: Verdict) -> Option<Self> {
        match verdict {
            Verdict::Works => None,
            Verdict::Unknown(wait) => Some(Self::Wait(wait)),
            Verdict::Broken(fault) => Some(Self::Fail(fault.evidence, Finder::Updater)),
        }
    }
}

impl<'a> Gate<'a> {
    /// Whoever sees "rolled back" expects the previous release to answer. After a while, that is only worth a note.
    pub(crate) fn before_rolled_back(
        &self,
        notes: &mut Vec<FailureNote>,
    ) -> Option<(&'a ServiceId, Obstacle)> {
        let mut routes =
            self.ingress.iter().flat_map(|host| host.routes.iter().map(|route| (host.name, route)));
        let (host, (route, _)) = routes
            .find(|(_, (route, is_live))| !is_live && self.deployment.item(&route.service_id).is_some())?;
        if self.now >= self.last_progress().after(ROLLBACK_ROUTE_TIMEOUT) {
            notes.push(FailureNote::Unrouted { host: host.to_owned(), domain: route.domain.to_string() });
            return None;
        }
        let description = format!("the ingress on {host} to route {}", route.domain);
        Some((&route.service_id, Obstacle::Wait(Wait::new(self.now.after(POLL_INTERVAL), description))))
    }

    /// `is_final` is false if an adoption in this very step may change the routes again.
    pub(crate) fn before_done(&self, is_final: bool) -> Option<(&'a ServiceId, Obstacle)> {
        // An app is blamed before the database behind it.
        let mut items: Vec<_> = self.deployment.items.iter().collect();
        items.sort_by_key(|item| self.replaces_store(item));
        let obstacle = items.iter().find_map(|&item| Some((item, self.await_item(item, is_final)?)));
        let (item, obstacle) = obstacle.or_else(|| self.await_first_answers(&items))?;
        Some((&item.service_id, obstacle))
    }

    /// The item of a replica, if the gate can judge that replica.
    fn probed_item(&self, replica: &Replica) -> Option<&'a DeploymentItem> {
        if self.is_probed(replica) { self.deployment.item(&replica.service_id) } else { None }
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
            probing: Some(self.probing),
            before: Some(&self.deployment.watch.baselines),
            traffic: Some(self.traffic),
            ..Evidence::of(self.project(), self.now)
        }
    }

    pub(crate) fn before_promotion(&self, replica: &Replica) -> Option<Obstacle> {
        let evidence = self.evidence(&self.probed_item(replica)?.service_name);
        let verdict = evidence.unwrap_or_else(|| self.all_evidence()).replica(replica);
        Obstacle::of(verdict).filter(|obstacle| evidence.is_some() || matches!(obstacle, Obstacle::Wait(_)))
    }

    /// The last old replicas are the way back, so they stay until visitors have been served without them.
    pub(crate) fn before_stop(&self, old: &Replica) -> Option<Obstacle> {
        let item = self.probed_item(old)?;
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
    pub(crate) fn before_adoption(&self, replica: &Replica) -> Option<Obstacle> {
        let item = self.probed_item(replica)?;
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
        if self.now < until {
            Obstacle::Wait(Wait::new(until, description))
        } else {
            Obstacle::Fail(cause, Finder::Updater)
        }
    }

    fn await_item(&self, item: &DeploymentItem, is_final: bool) -> Option<Obstacle> {
        if let Some(obstacle) = self.await_routes(item, is_final).or_else(|| self.await_fronts(item)) {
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
            .then(|| Obstacle::Wait(Wait::new(until, "its domains to be probed")))
    }

    /// The entrances to new replicas must answer, also if there is nothing to compare them with.
    fn await_first_answers(&self, items: &[&'a DeploymentItem]) -> Option<(&'a DeploymentItem, Obstacle)> {
        let project = self.project();
        let changed = items.iter().filter_map(|&item| Some((item, find_service(project, &item.service_id)?)));
        let renewed: Vec<_> = changed.filter(|(_, service)| is_renewed(project, service)).collect();
        project.services.iter().find_map(|entrance| {
            // Most services are no entrance, and nothing is asked of them.
            let backends = serving(project, &entrance.id);
            if backends.iter().all(|&replica| self.probing.domains.probes(replica).is_empty()) {
                return None;
            }
            let served: BTreeSet<&ServiceId> =
                behind(project, entrance).into_iter().chain([entrance]).map(|it| &it.id).collect();
            let reached: Vec<_> = renewed.iter().filter(|(_, it)| served.contains(&it.id)).collect();
            let own = reached.iter().find(|(_, service)| service.id == entrance.id);
            let item = own.or(reached.first())?.0;
            let tried: Vec<_> =
                reached.iter().flat_map(|(_, service)| serving(project, &service.id)).collect();
            let evidence = self.evidence(&entrance.name).unwrap_or_else(|| self.all_evidence());
            match evidence.first_answers(entrance, &tried) {
                Verdict::Broken(fault) => Some((item, Obstacle::Fail(fault.evidence, Finder::FirstAnswer))),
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

    fn await_routes(&self, item: &DeploymentItem, is_final: bool) -> Option<Obstacle> {
        let mut is_live_somewhere = false;
        let mut missing = None;
        for host in self.ingress {
            let own = host.routes.iter().filter(|(route, _)| route.service_id == item.service_id);
            let own: Vec<_> = own.filter(|(route, _)| !route.upstreams.is_empty()).collect();
            match own.iter().find(|(_, is_live)| !is_final || !is_live) {
                Some((route, _)) => {
                    missing = Some(format!("the ingress on {} to route {}", host.name, route.domain))
                }
                None => is_live_somewhere |= !own.is_empty(),
            }
        }
        let description = missing?;
        if !is_final || self.now < self.last_progress().after(ROUTE_TIMEOUT) {
            return Some(Obstacle::Wait(Wait::new(self.now.after(POLL_INTERVAL), description)));
        }
        // One broken host must not make every deployment fail. Its own condition reports it.
        if is_live_somewhere {
            return None;
        }
        let cause = format!("timed out after {} s waiting for {description}", ROUTE_TIMEOUT.as_secs());
        Some(Obstacle::Fail(cause, Finder::Updater))
    }

    fn last_progress(&self) -> RunningTime {
        let changes = self.project().replicas.iter().map(|replica| replica.phase_since);
        changes.fold(self.deployment.created_at, Ord::max)
    }
}
