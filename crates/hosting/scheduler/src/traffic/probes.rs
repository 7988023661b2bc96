//! Which probes a replica's host runs, and what their results say about a domain.

use std::collections::BTreeSet;

use host_proto::desired::Domain;
use host_proto::id::ServiceId;
use host_proto::probe::{BEHIND, DomainProbe, MAX_PROBES, ProbeOutcome, ProbeResult, describe_closed_port};
use host_proto::report::ReplicaState;
use hosting_model::hosting::ingress::Rules;
use hosting_model::hosting::{Phase, ProjectSnapshot, Release, Replica};
use model::RunningTime;

use super::fronts::{self, internal_probes};
use crate::access::only_redirects;

/// A project with what the ingress knows about its domains.
#[derive(Debug, Clone, Copy)]
pub struct ProjectDomains<'a> {
    pub project: &'a ProjectSnapshot,
    /// The domains that were added outside Compose files.
    pub manual: &'a [(ServiceId, Domain)],
    pub rules: &'a [Rules],
}

impl<'a> ProjectDomains<'a> {
    /// The domains that send requests to a release's replicas.
    pub(crate) fn of_release(&self, release: &'a Release) -> Vec<&'a Domain> {
        let own = &release.service_id;
        let mut domains: Vec<&Domain> = release.spec.domains.iter().collect();
        for (_, added) in self.manual.iter().filter(|(owner, _)| self.project.has_domains_of(own, owner)) {
            // If the release declares the same domain, the ingress uses the release's port.
            if !domains.iter().any(|domain| domain.key() == added.key()) {
                domains.push(added);
            }
        }
        domains.retain(|domain| !only_redirects(&self.project.project.name, domain, self.rules));
        domains
    }

    /// A replica's probes. They include those of a release that is about to take over its container.
    pub fn probes(&self, replica: &'a Replica) -> Vec<DomainProbe> {
        let project = self.project;
        let Some(own) = project.release_of(replica).filter(|_| replica.is_active()) else {
            return Vec::new();
        };
        let desired = project.service_of(replica).and_then(|service| project.desired(service).release);
        let next = desired.filter(|next| next.id != own.id && next.container_hash == own.container_hash);
        let mut domains: Vec<&Domain> =
            next.into_iter().chain([own]).flat_map(|release| self.of_release(release)).collect();
        let mut routes = BTreeSet::new();
        domains.retain(|domain| routes.insert((domain.to_string(), domain.port)));
        // One domain of each port comes first, so that the limit leaves out only further names.
        let mut ports = BTreeSet::new();
        let (first, further): (Vec<_>, Vec<_>) =
            domains.into_iter().partition(|domain| ports.insert(domain.port));
        let to_probe = |domain: &Domain| DomainProbe {
            replica_id: replica.id.clone(),
            domain: domain.to_string(),
            port: domain.port,
            path: request_path(domain),
            https: domain.https,
            round: round(project, replica),
        };
        let own = first.into_iter().chain(further).map(to_probe);
        own.chain(internal_probes(self, replica)).take(MAX_PROBES).collect()
    }
}

/// Identifies the replicas that serve a replica's dependencies. When they change, a proxy's last answer is outdated.
fn round(project: &ProjectSnapshot, replica: &Replica) -> Option<String> {
    let front = project.service_of(replica)?;
    let services = fronts::behind(project, front).into_iter();
    // A proxy can still get answers from a replica that has left the names, until that one is gone.
    let mut behind: Vec<&Replica> = services.flat_map(|service| project.replicas_of(&service.id)).collect();
    behind.retain(|other| !other.is_pending() && other.state() != ReplicaState::Removed);
    let serving = behind.iter().filter(|other| other.phase == Phase::Serving);
    let newest = serving.map(|other| other.phase_since).max()?;
    let draining = behind.iter().filter(|other| other.phase == Phase::Draining).count();
    Some(format!("{}-{}-{draining}", newest.0, behind.len()))
}

/// `None` if the probe only connects.
pub(super) fn request_path(domain: &Domain) -> Option<String> {
    // Probes speak HTTP/1.1, and a gRPC server has no page.
    if domain.h2c {
        return None;
    }
    if let Some(chosen) = &domain.probe {
        return (!chosen.is_empty()).then(|| chosen.clone());
    }
    // An app may fail on a name that it has no tenant for.
    if domain.name.starts_with('*') {
        return None;
    }
    Some(if domain.strip_path { "/".to_owned() } else { format!("{}/", domain.path) })
}

/// The domain that a probe stands for.
pub(crate) fn visible_name(probed_name: &str) -> &str {
    probed_name.rsplit_once(BEHIND).map_or(probed_name, |(domain, _)| domain)
}

/// A replica's result for a probe.
#[derive(Debug, Clone, Copy)]
pub struct Answer<'a> {
    pub replica: &'a Replica,
    pub result: &'a ProbeResult,
}

impl Answer<'_> {
    /// Since when it has failed or been rejected.
    pub fn since(&self) -> RunningTime {
        self.replica.probe_failing_since(self.result)
    }

    /// A clause such as "port 80 answers with 500".
    pub fn describe(&self) -> String {
        let port = self.result.port;
        if let Some(status) = self.result.status {
            return format!("port {port} answers with {status}");
        }
        match self.result.outcome {
            ProbeOutcome::Refused => {
                let listeners = self.replica.report.as_ref().map(|report| &report.listeners);
                describe_closed_port(port, listeners.filter(|sockets| !sockets.is_empty()))
            }
            ProbeOutcome::ServerError => format!("port {port} answers with a 5xx status"),
            ProbeOutcome::TimedOut => format!("port {port} does not answer in time"),
            ProbeOutcome::NoResponse => format!("port {port} sends no HTTP response"),
            ProbeOutcome::Answered => format!("port {port} answers"),
        }
    }

    /// The same as the reason why a deployment fails.
    pub(crate) fn as_cause(&self) -> String {
        format!("the probe of {} fails: {}", visible_name(&self.result.domain), self.describe())
    }
}

/// The best result among the replicas that get a domain's requests. Of several that fail, it is the last to have begun.
pub fn best_answer<'a>(
    project: &'a ProjectSnapshot,
    backends: &[&'a Replica],
    domain: &str,
) -> Option<Answer<'a>> {
    let answers = backends.iter().filter_map(|&replica| {
        // While a deployment changes the port, there is a result for both.
        let mut declared = project.release_of(replica).into_iter().flat_map(|release| &release.spec.domains);
        let port = declared.find(|own| own.to_string() == domain).map(|own| own.port);
        let mut results = replica.probes().filter(|result| result.domain == domain);
        let result = results.find(|result| port.is_none_or(|port| port == result.port))?;
        Some(Answer { replica, result })
    });
    answers.max_by_key(|answer| (!answer.result.has_failed(), !answer.result.is_rejected(), answer.since()))
}

/// The replicas of a service that are meant to get requests.
pub fn serving<'a>(project: &'a ProjectSnapshot, service: &ServiceId) -> Vec<&'a Replica> {
    let own = project.replicas.iter().filter(|replica| replica.service_id == *service);
    own.filter(|replica| replica.phase == Phase::Serving).collect()
}
