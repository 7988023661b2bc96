//! Turns the counters of ingress hosts into each domain's recent requests. They are kept in memory: a deployment stores
//! the baseline that it is judged against, so a restart of the server only delays a finding.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use host_proto::id::{HostId, ServiceId};
use host_proto::limits::METRICS_INTERVAL;
use host_proto::message::ServiceTraffic;
use hosting_model::hosting::ProjectSnapshot;
use hosting_model::hosting::traffic::Requests;
use model::RunningTime;
use scheduler::traffic::{History, ProjectTraffic};
use server_base::{clock, lock};

use super::{Ingress, Snapshot};

/// After a longer silence, it is not known when the requests in a report were made.
const MAX_REPORT_GAP: Duration = METRICS_INTERVAL.saturating_mul(3);

/// Counters that fall within this time were read earlier, rather than reset.
const OVERTAKING: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Traffic {
    /// Has an entry for each domain that is routed. Reports add none, so hosts cannot make it grow.
    histories: ProjectTraffic,
    hosts: BTreeMap<HostId, Reading>,
}

/// A host's counters at its latest report.
#[derive(Debug)]
struct Reading {
    at: RunningTime,
    counters: BTreeMap<ServiceId, BTreeMap<String, Requests>>,
}

impl Traffic {
    /// Follows the domains and ingress hosts of a new snapshot.
    pub(super) fn track(&mut self, snapshot: &Snapshot) {
        let mut before = std::mem::take(&mut self.histories);
        for claim in snapshot.rows.domains.claims() {
            let service = &claim.service.id;
            for key in [claim.domain.to_string(), service.to_string()] {
                let kept = before.get_mut(service).and_then(|by_domain| by_domain.remove(&key));
                self.histories
                    .entry(service.clone())
                    .or_default()
                    .entry(key)
                    .or_insert(kept.unwrap_or_default());
            }
        }
        let hosts: BTreeSet<&HostId> = snapshot.hosts.iter().map(|host| &host.id).collect();
        self.hosts.retain(|id, _| hosts.contains(id));
    }

    /// Adds the domains of the projects with these names.
    pub(super) fn track_projects(&mut self, snapshot: &Snapshot, names: &[String]) {
        let all = &snapshot.rows.domains;
        for project in all.projects.iter().filter(|project| names.contains(&project.project.name)) {
            for claim in all.of_project(project).claims() {
                let histories = self.histories.entry(claim.service.id.clone()).or_default();
                histories.entry(claim.domain.to_string()).or_default();
                histories.entry(claim.service.id.to_string()).or_default();
            }
        }
    }

    fn record(&mut self, host: &HostId, reported: &[ServiceTraffic], now: RunningTime) {
        let previous = self.hosts.remove(host).filter(|reading| now.since(reading.at) <= MAX_REPORT_GAP);
        // netd did not respond, or has no routes. Its counters may not be zero.
        if reported.is_empty() {
            return;
        }
        let mut reading = Reading { at: now, counters: BTreeMap::new() };
        for service in reported.iter().filter(|service| service.requests > 0) {
            let id = &service.service_id;
            let Some(histories) = self.histories.get_mut(id) else { continue };
            for (domain, mut counted) in by_domain(service) {
                let Some(history) = histories.get_mut(&domain) else { continue };
                if let Some(previous) = &previous {
                    let earlier = previous.counters.get(id).and_then(|counters| counters.get(&domain));
                    let earlier = earlier.copied().unwrap_or_default();
                    // A status can overtake the metrics that were read just before it.
                    if counted.total < earlier.total && now.since(previous.at) < OVERTAKING {
                        counted = earlier;
                    }
                    let new = increase(earlier, counted);
                    history.record(new, now);
                    if new.errors > 0 {
                        history.record_failing_path(service.failing_paths.get(&domain).cloned(), now);
                    }
                }
                reading.counters.entry(id.clone()).or_default().insert(domain, counted);
            }
        }
        self.hosts.insert(host.clone(), reading);
    }
}

fn by_domain(service: &ServiceTraffic) -> Vec<(String, Requests)> {
    if service.domains.is_empty() {
        return vec![(
            service.service_id.to_string(),
            Requests { total: service.requests, errors: service.errors, rejected: service.client_errors },
        )];
    }
    let domains = service.domains.iter();
    domains
        .map(|(name, counted)| {
            (
                name.clone(),
                Requests { total: counted.requests, errors: counted.errors, rejected: counted.client_errors },
            )
        })
        .collect()
}

fn increase(earlier: Requests, later: Requests) -> Requests {
    match (later.total.checked_sub(earlier.total), later.errors.checked_sub(earlier.errors)) {
        (Some(total), Some(errors)) => {
            Requests { total, errors, rejected: later.rejected.saturating_sub(earlier.rejected) }
        }
        // netd has restarted.
        _ => later,
    }
}

impl Ingress {
    /// Handles the request counters in a host's metrics or status.
    pub fn handle_traffic(&self, host: &HostId, reported: &[ServiceTraffic]) {
        // Only a host that runs the ingress sends its status.
        if lock(&self.reports).contains_key(host) {
            lock(&self.traffic).record(host, reported, clock::now());
        }
    }

    /// The domains of a project that have had requests.
    pub(crate) fn traffic_of(&self, project: &ProjectSnapshot) -> ProjectTraffic {
        let traffic = lock(&self.traffic);
        let mut found = ProjectTraffic::new();
        for service in &project.services {
            let mut histories = traffic.histories.get(&service.id).cloned().unwrap_or_default();
            histories.retain(|_, history| !history.is_empty());
            found.insert(service.id.clone(), histories);
        }
        found
    }

    /// A domain's requests or, behind an older netd, those of its service.
    pub(super) fn history_of(&self, service: &ServiceId, domain: &str) -> Option<History> {
        let traffic = lock(&self.traffic);
        let histories = traffic.histories.get(service)?;
        let mut candidates = [domain, service.as_str()].into_iter().filter_map(|key| histories.get(key));
        candidates.find(|history| !history.is_empty()).cloned()
    }

    pub(super) fn has_visitors(&self, host: &HostId, service: &ServiceId) -> bool {
        lock(&self.traffic).hosts.get(host).is_some_and(|reading| reading.counters.contains_key(service))
    }
}
