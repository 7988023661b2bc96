//! Watches a project's domains. While a deployment runs, it records how each answered before. Afterwards, a domain
//! that clearly does worse fails the deployment, unless a service behind it explains that.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use host_proto::id::ServiceId;
use host_proto::probe::ProbeOutcome;
use hosting_model::hosting::traffic::{Baseline, Baselines};
use hosting_model::hosting::{Deployment, DeploymentItem, Phase, ProjectSnapshot, Replica, Service};
use model::RunningTime;

use super::{EXCUSE_INTERVAL, WatchFinding, WatchInputs, is_host_up, may_store_data, stores_data};
use crate::host_view::HostView;
use crate::jobs::dependencies;
use crate::traffic::fronts::{behind, behind_since, is_behind, is_entrance_of, is_for_port};
use crate::traffic::probes::{Answer, best_answer, serving};
use crate::traffic::{History, ProjectTraffic, is_unreliable};
use crate::verdict::limits::{RECOVERY, WRONG_ANSWER};
use crate::verdict::{Evidence, Verdict, used_ports};

/// Request counts do not wake the controller, so it looks at this interval during a release's first minute.
const FIRST_MINUTE_INTERVAL: Duration = Duration::from_secs(1);

/// A domain that probes or visitors have said something about.
struct Observed<'a> {
    domain: &'a str,
    service: &'a Service,
    backends: Vec<&'a Replica>,
    probed: Option<Answer<'a>>,
    history: Option<&'a History>,
}

impl<'a> Observed<'a> {
    fn failed_probe(&self) -> Option<Answer<'a>> {
        self.probed.filter(|answer| answer.result.has_failed())
    }

    /// Whether its probe fails, and visitors do not contradict that.
    fn is_unanswered(&self) -> bool {
        let Some(failed) = self.failed_probe() else { return false };
        if is_for_port(self.domain) {
            return failed.result.outcome == ProbeOutcome::ServerError;
        }
        !self.history.is_some_and(|history| history.is_answering(failed.since()))
    }

    fn baseline(&self, snapshot: &ProjectSnapshot, now: RunningTime) -> Baseline {
        let serving_since = self.backends.iter().map(|replica| replica.phase_since).fold(now, Ord::min);
        let serving_since = serving_since.max(behind_since(snapshot, self.service));
        let mut history = self.history;
        // The counts lag behind the probe, and those from before an outage are no measure for the time during it.
        if let Some(failed) = self.failed_probe() {
            history = history.filter(|history| history.is_answering(failed.since()));
        }
        let counted = history.map(|history| history.baseline(serving_since)).unwrap_or_default();
        let answer =
            self.probed.filter(|answer| !answer.result.has_failed() && !is_unreliable(counted.requests));
        Baseline {
            answered: answer.is_some(),
            status: answer.and_then(|answer| answer.result.status),
            ..counted
        }
    }
}

fn observe<'a>(snapshot: &'a ProjectSnapshot, traffic: &'a ProjectTraffic) -> Vec<Observed<'a>> {
    let mut observed = Vec::new();
    for service in &snapshot.services {
        let backends = serving(snapshot, &service.id);
        if backends.is_empty() {
            continue;
        }
        let counted = traffic.get(&service.id);
        let results = backends.iter().copied().flat_map(Replica::probes);
        let mut domains: BTreeSet<&'a String> = results.map(|result| &result.domain).collect();
        domains.extend(counted.into_iter().flat_map(BTreeMap::keys));
        for domain in domains {
            observed.push(Observed {
                domain,
                service,
                backends: backends.clone(),
                probed: best_answer(snapshot, &backends, domain),
                history: counted.and_then(|by_domain| by_domain.get(domain)),
            });
        }
    }
    observed
}

/// How the probed entrances to `services` answer now, before their data is replaced.
pub fn current_baselines(
    snapshot: &ProjectSnapshot,
    traffic: &ProjectTraffic,
    services: &[&Service],
    now: RunningTime,
) -> Baselines {
    let mut observed = observe(snapshot, traffic);
    observed.retain(|it| {
        it.probed.is_some() && services.iter().any(|own| is_entrance_of(snapshot, it.service, own))
    });
    observed.iter().map(|it| (it.domain.to_owned(), it.baseline(snapshot, now))).collect()
}

impl<'a> WatchInputs<'a> {
    fn observed_domains(&self) -> Vec<Observed<'a>> {
        observe(self.snapshot, self.traffic)
    }

    /// Brings the baselines of a running deployment up to date. A pull or a migration takes minutes, and what breaks
    /// meanwhile is not the fault of replicas that have yet to serve.
    pub(super) fn update_baselines(&self, baselines: &mut Baselines) {
        self.record_ports(baselines);
        // By domain, because two services can both know a domain that has moved between them.
        let mut current: BTreeMap<&str, Observed<'a>> = BTreeMap::new();
        for observed in self.observed_domains() {
            if current.get(observed.domain).is_none_or(|other| other.probed.is_none()) {
                current.insert(observed.domain, observed);
            }
        }
        for (domain, observed) in current {
            if self.has_switched(observed.service) {
                continue;
            }
            let mut baseline = observed.baseline(self.snapshot, self.now);
            if let Some(recorded) = baselines.get(domain) {
                let has_changed = observed.probed.is_some()
                    && (recorded.answered, recorded.status) != (baseline.answered, baseline.status);
                // Counts change all the time, and are worth a write only when they say much more.
                let has_grown = baseline.requests.total > 2 * recorded.requests.total;
                // A database that is briefly down must not excuse the release for good.
                if !(has_changed || has_grown) || self.settled_at(observed.service).is_none() {
                    continue;
                }
                if observed.probed.is_none() {
                    baseline = Baseline {
                        requests: baseline.requests,
                        seconds: baseline.seconds,
                        earlier: baseline.earlier,
                        ..recorded.clone()
                    };
                }
            }
            // An older netd counts requests under the ID of their service, as which its ports are recorded.
            let recorded = baselines.entry(domain.to_owned()).or_default();
            *recorded = Baseline { ports: std::mem::take(&mut recorded.ports), ..baseline };
        }
    }

    /// Records the ports of each service that the deployment replaces, while an old replica still serves.
    fn record_ports(&self, baselines: &mut Baselines) {
        for item in self.deployment.items.iter().filter(|item| self.watched_release(item).is_some()) {
            let Some(service) = self.service(item) else { continue };
            let replicas = serving(self.snapshot, &service.id);
            let is_old =
                |replica: &&Replica| replica.is_ready() && Some(&replica.release_id) == item.from.as_ref();
            let Some(old) = replicas.into_iter().find(is_old) else { continue };
            let ports = used_ports(self.snapshot, service, old);
            if !ports.is_empty() {
                baselines.entry(service.id.to_string()).or_default().ports = ports;
            }
        }
    }

    /// Whether the deployment has moved any traffic of a service, or of those behind it.
    fn has_switched(&self, service: &Service) -> bool {
        self.involved_replicas(service)
            .iter()
            .any(|replica| !replica.is_pending() && replica.phase_since > self.deployment.created_at)
    }

    /// The replicas of a service and of those behind it.
    fn involved_replicas(&self, service: &Service) -> Vec<&'a Replica> {
        let others: BTreeSet<&ServiceId> =
            behind(self.snapshot, service).into_iter().map(|it| &it.id).collect();
        let replicas = self.snapshot.replicas.iter();
        replicas.filter(|it| it.service_id == service.id || others.contains(&it.service_id)).collect()
    }

    fn settled_at(&self, service: &Service) -> Option<RunningTime> {
        backing_services_settled(self.snapshot, self.deployment, self.hosts, &service.name)
    }

    /// Judges the domains of a done deployment, whose watch ends at `until`.
    pub(super) fn judge_domains(&self, until: RunningTime) -> WatchFinding<'a> {
        let Some(done_at) = self.deployment.finished_at else { return WatchFinding::Quiet };
        // A failure that began in the last minute still has to last.
        if self.deployment.watch.baselines.is_empty() || self.now >= until.after(WRONG_ANSWER) {
            return WatchFinding::Quiet;
        }
        for observed in self.observed_domains() {
            let Some(item) = self.responsible_item(observed.service) else { continue };
            let Some(from) = self.judged_from(&observed, done_at) else { continue };
            let evidence = Evidence { from, ..self.evidence() };
            if let Verdict::Broken(fault) = evidence.domain(observed.service, observed.domain)
                && !self.may_be_outside_outage(&observed, done_at)
            {
                return self.failed(item, &fault.evidence);
            }
        }
        let has_visitors = self.traffic.values().any(|domains| !domains.is_empty());
        let is_new = self.now < done_at.after(WRONG_ANSWER);
        WatchFinding::Recheck(self.now.after(if is_new && has_visitors {
            FIRST_MINUTE_INTERVAL
        } else {
            EXCUSE_INTERVAL
        }))
    }

    /// A database outside the project cannot be seen to fail. With one, errors that set in after the release has worked
    /// only alert.
    fn may_be_outside_outage(&self, observed: &Observed<'_>, done_at: RunningTime) -> bool {
        if !super::outside::uses_outside_database(self.snapshot, &observed.service.name) {
            return false;
        }
        let baseline = self.deployment.watch.baselines.get(observed.domain);
        // The release passed this probe before the deployment was done.
        if baseline.is_some_and(|before| before.answered) && observed.failed_probe().is_some() {
            return true;
        }
        observed.history.is_some_and(|history| history.began_well(done_at))
    }

    /// Since when nothing but the release explains a domain's errors; `None` if something else does now.
    fn judged_from(&self, observed: &Observed<'_>, done_at: RunningTime) -> Option<RunningTime> {
        // What happens during a later deployment is that one's to answer for.
        if self.is_transferring || self.snapshot.deployment.is_some() {
            return None;
        }
        // Replicas that are down are judged as such.
        if !observed.backends.iter().all(|replica| replica.is_ready() && self.is_host_up(replica)) {
            return None;
        }
        let restarts = observed.backends.iter().map(|replica| replica.state_since());
        let involved =
            self.involved_replicas(observed.service).into_iter().filter(|it| it.phase == Phase::Serving);
        let switches = involved.map(|replica| replica.phase_since);
        let settled_at = restarts.chain(switches).fold(self.settled_at(observed.service)?, Ord::max);
        Some(if settled_at > done_at { settled_at.after(RECOVERY) } else { done_at })
    }

    /// The service's own item or, as with an unchanged proxy in front of an app, that of a dependency.
    fn responsible_item(&self, service: &Service) -> Option<&'a DeploymentItem> {
        let is_needed = |item: &&DeploymentItem| {
            self.service(item).is_some_and(|other| is_behind(self.snapshot, other, service))
        };
        let needed = self.deployment.items.iter().filter(is_needed);
        self.deployment
            .item(&service.id)
            .into_iter()
            .chain(needed)
            .find(|item| !self.watched(item).is_empty())
    }

    /// Whether a domain still does not answer, or does worse than before, so that a failed deployment has not recovered.
    pub(super) fn has_failing_domain(&self) -> bool {
        self.observed_domains().iter().any(|observed| {
            if observed.is_unanswered() && self.responsible_item(observed.service).is_some() {
                return true;
            }
            let Some(baseline) = self.deployment.watch.baselines.get(observed.domain) else { return false };
            let evidence = Evidence { from: self.deployment.created_at, ..self.evidence() };
            (baseline.answered && observed.probed.is_none())
                || evidence.domain(observed.service, observed.domain) != Verdict::Works
        })
    }
}

/// When the services that `name` may rely on last changed their state; `None` while one of them is down. Compose files
/// often omit `depends_on`, so a service that stores data, or that the deployment leaves alone, counts too.
pub(crate) fn backing_services_settled(
    snapshot: &ProjectSnapshot,
    deployment: &Deployment,
    hosts: &[HostView],
    name: &str,
) -> Option<RunningTime> {
    let declared = dependencies(snapshot, name);
    let mut settled_at = deployment.created_at;
    let changed: BTreeSet<&ServiceId> = deployment.items.iter().map(|item| &item.service_id).collect();
    let with_data = may_store_data(snapshot);
    for other in snapshot.services.iter().filter(|other| other.name != name) {
        let is_declared = declared.contains(other.name.as_str());
        let is_changed = changed.contains(&other.id);
        // Each new replica asks about every other service, so most must be ruled out without a search.
        if is_changed && !is_declared && !with_data.contains(&other.id) {
            continue;
        }
        let desired = snapshot.desired(other);
        let Some(release) = desired.release.filter(|release| !release.spec.one_shot) else { continue };
        if release.spec.is_collector() || dependencies(snapshot, &other.name).contains(name) {
            continue;
        }
        let is_needed = is_declared || stores_data(snapshot, other, release);
        if is_changed && !is_needed {
            continue;
        }
        if desired.count == 0 {
            // The domain has done without a service that was stopped earlier.
            if release.created_at > deployment.created_at || is_declared {
                return None;
            }
            continue;
        }
        let replicas: Vec<&Replica> =
            snapshot.replicas_of(&other.id).filter(|replica| replica.is_active()).collect();
        let working =
            replicas.iter().filter(|replica| snapshot.is_working(replica) && is_host_up(hosts, replica));
        // A host that reconnects renews its reports, although their state may be the same.
        let steady_since = working.map(|replica| replica.reported_since.unwrap_or(replica.phase_since)).min();
        let was_down_before =
            replicas.iter().all(|replica| replica.down_since().is_some_and(|at| at < deployment.created_at));
        match steady_since {
            Some(since) => settled_at = settled_at.max(since),
            None if was_down_before && !is_needed => {}
            None => return None,
        }
    }
    Some(settled_at)
}
