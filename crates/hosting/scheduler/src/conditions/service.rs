//! The conditions of a service, and its displayed state.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use host_proto::id::ReplicaId;
use hosting_model::hosting::{
    Deployment, DeploymentItem, DeploymentState, ItemOutcome, Phase, ProjectSnapshot, Service, Task,
    VolumePlacement,
};
use hosting_model::service::image_update::{Action, Check, State, TrackedImage};
use hosting_model::states::{ReplicaStatus, ServiceState};
use model::RunningTime;
use model::alert::Rule;
use model::condition::Condition;

use super::memory::{self, MemoryPressure};
use super::replica::{self, DownReplica, Hosts, Outage, SERVER_STARTING, is_within};
use super::{FAILURE_RETENTION, masked_by};
use crate::canary::Canary;

/// How long an OOM kill keeps a working service from being `Ready`.
const OOM_RETENTION: Duration = Duration::from_hours(1);

/// What the server knows about a project's services.
#[derive(Debug, Clone, Copy)]
pub struct ServiceFacts<'a> {
    pub snapshot: &'a ProjectSnapshot,
    pub hosts: &'a Hosts,
    /// The latest deployment of each service, if it is recent.
    pub deployments: &'a [Deployment],
    /// Backups that are running or ended recently.
    pub backups: &'a [Task],
    pub image_checks: &'a [Check],
    /// The replicas that are near their memory limit.
    pub memory: &'a BTreeMap<ReplicaId, MemoryPressure>,
    /// Whether new digests are about to be deployed automatically.
    pub is_image_update_due: bool,
    pub now: RunningTime,
}

/// A service's replica counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Availability {
    /// The replicas that should work now. It excludes those that a running deployment adds.
    pub required: u32,
    pub ready: u32,
    /// The state of the required replicas, which is never `Updating`.
    pub state: ServiceState,
}

/// Counts a service's working replicas.
pub fn availability(
    snapshot: &ProjectSnapshot,
    service: &Service,
    hosts: &Hosts,
    now: RunningTime,
) -> Availability {
    let required = required_replicas(snapshot, service);
    let replicas = || snapshot.replicas_of(&service.id);
    let ready =
        count(replicas().filter(|replica| replica::is_working(snapshot, replica, hosts, now)).count());
    let states: Vec<_> = replicas().map(|replica| replica::status(snapshot, replica, hosts, now)).collect();
    Availability { required, ready, state: state(required, ready, &states) }
}

fn required_replicas(snapshot: &ProjectSnapshot, service: &Service) -> u32 {
    let Some(current) = service.current.as_ref().and_then(|id| snapshot.releases.get(id)) else { return 0 };
    snapshot.replica_count(current).min(snapshot.desired(service).count)
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn state(required: u32, ready: u32, replicas: &[ReplicaStatus]) -> ServiceState {
    let are_all = |wanted| !replicas.is_empty() && replicas.iter().all(|status| *status == wanted);
    if required == 0 {
        return ServiceState::Stopped;
    }
    if ready == 0 {
        return if are_all(ReplicaStatus::Stranded) { ServiceState::Stranded } else { ServiceState::Failed };
    }
    if ready < required {
        return ServiceState::Degraded;
    }
    if are_all(ReplicaStatus::Completed) {
        return ServiceState::Completed;
    }
    // Without a health check, all that is known is that the processes run.
    if replicas.contains(&ReplicaStatus::Running) {
        return ServiceState::Running;
    }
    ServiceState::Healthy
}

/// Whether a deployment in progress changes the service.
pub fn is_updating(snapshot: &ProjectSnapshot, service: &Service) -> bool {
    snapshot
        .deployment
        .iter()
        .any(|deployment| !deployment.state.is_finished() && deployment.item(&service.id).is_some())
}

fn has_failed(item: &DeploymentItem) -> bool {
    matches!(item.outcome, ItemOutcome::Failed(_))
}

/// A service's name in alerts and silences.
pub fn subject(snapshot: &ProjectSnapshot, service: &Service) -> String {
    format!("{}/{}", snapshot.project.name, service.name)
}

/// Computes a service's conditions.
pub fn conditions(facts: &ServiceFacts<'_>, service: &Service) -> Vec<Condition> {
    let subject = subject(facts.snapshot, service);
    let mut conditions = facts.replicas(service, &subject);
    conditions.push(facts.deployed(service, &subject));
    conditions.extend(facts.image(service, &subject));
    conditions.extend(memory::service_condition(facts.snapshot, service, facts.memory));
    conditions
}

impl ServiceFacts<'_> {
    /// `Available` and `Ready`.
    fn replicas(&self, service: &Service, subject: &str) -> Vec<Condition> {
        let desired = self.snapshot.desired(service);
        let down = Rule::ServiceDown;
        let degraded = Rule::ServiceDegraded;
        // A service that is being removed serves until its replacement is proven.
        let is_leaving = desired.release.is_none() && is_updating(self.snapshot, service);
        if is_leaving && !self.working_numbers(service).is_empty() {
            return vec![Condition::met(down)];
        }
        // An app telemetry collector has no replica until the project has one.
        if desired.count == 0 && !desired.release.is_some_and(|release| release.spec.is_collector()) {
            let next_step = match service.current {
                Some(_) => format!("muster services start {subject}"),
                None => format!("muster services releases {subject}"),
            };
            let stopped = Condition::unmet(down, "stopped", format!("Service {subject} is stopped."));
            return vec![stopped.expected().next_step(next_step)];
        }
        let working_numbers = self.working_numbers(service);
        let working = count(working_numbers.len());
        if working >= desired.count {
            return vec![Condition::met(down), self.within_memory(service, subject)];
        }
        let outages = self.outages(service, subject, &working_numbers);
        let partial = format!("has {working} of {} replicas working", desired.count);
        // A replica's own failure comes first, because a host's alert would inhibit the message about it.
        let outage = outages.iter().min_by_key(|outage| (outage.is_expected, outage.host.is_some())).cloned();
        let outage = outage.unwrap_or_else(|| {
            Outage::expected(
                "deploying",
                "its deployment is in progress",
                format!("muster services show {subject}"),
            )
        });
        let condition =
            |rule, state: &str| outage_condition(rule, format!("Service {subject} {state}"), &outage);
        if working > 0 {
            return vec![Condition::met(down), condition(degraded, &partial)];
        }
        // A replica on a host that is still reconnecting may be working.
        if !outage.is_expected
            && let Some(awaited) = outages.iter().find(|other| other.reason == SERVER_STARTING)
        {
            let unknown = outage_condition(down, format!("Service {subject} may be down"), awaited);
            return vec![unknown, condition(degraded, &partial)];
        }
        let mut unavailable = condition(down, if outage.is_expected { &partial } else { "is down" });
        // After a recovery, the status lists the data that needs a person, and not each service behind it.
        if outage.host.is_none()
            && let Some(lost) = awaited_data(self.snapshot, service)
        {
            unavailable =
                unavailable.restating(Rule::VolumeMissing, crate::storage::subject_name(self.snapshot, lost));
        }
        // A degraded service that goes down has not recovered.
        let masked = masked_by(&unavailable, degraded, subject);
        vec![unavailable, masked]
    }

    /// `Ready`, for a service whose replicas all run. One that lost a process, or came back at once, would look well.
    fn within_memory(&self, service: &Service, subject: &str) -> Condition {
        let rule = Rule::ServiceDegraded;
        let is_recent = |at| is_within(at, OOM_RETENTION, self.now);
        let replicas = self.snapshot.replicas_of(&service.id).filter(|replica| replica.is_active());
        let latest = replicas
            .filter(|replica| replica.history.oom_reported_at.is_some_and(is_recent))
            .max_by_key(|replica| replica.history.oom_reported_at);
        match latest.and_then(|replica| replica::oom_kills(self.snapshot, replica)) {
            None => Condition::met(rule),
            Some(kills) => Condition::unmet(rule, "out_of_memory", format!("In service {subject}, {kills}."))
                .next_step(format!("muster logs {subject}")),
        }
    }

    /// The replica numbers that have a working replica.
    fn working_numbers(&self, service: &Service) -> BTreeSet<u32> {
        let Self { snapshot, hosts, now, .. } = *self;
        let replicas = snapshot.replicas_of(&service.id);
        let working = replicas.filter(|replica| replica::is_working(snapshot, replica, hosts, now));
        working.map(|replica| replica.number).collect()
    }

    /// Returns why each of the other replica numbers has none.
    fn outages(&self, service: &Service, subject: &str, working: &BTreeSet<u32>) -> Vec<Outage> {
        let Self { snapshot, hosts, backups, now, .. } = *self;
        let mut down = Vec::new();
        for replica in snapshot.replicas_of(&service.id).filter(|replica| !working.contains(&replica.number))
        {
            let Some(release) = snapshot.release_of(replica) else { continue };
            let Some(host) = hosts.get(&replica.host_id) else { continue };
            let facts = DownReplica { snapshot, replica, release, host, backups, subject, now };
            if let Some(outage) = facts.outage() {
                down.push((replica, outage));
            }
        }
        // A replacement that is starting does not excuse the replica that should be serving meanwhile.
        down.sort_by_key(|(replica, outage)| (replica.phase != Phase::Serving, !outage.is_expected));
        let mut by_number = BTreeMap::new();
        for (replica, outage) in down {
            by_number.entry(replica.number).or_insert(outage);
        }
        let mut outages: Vec<_> = by_number.into_values().collect();
        if count(working.len() + outages.len()) < required_replicas(snapshot, service) {
            let text = "a replica is waiting for a host or a dependency";
            outages.push(Outage::fault("waiting", text, format!("muster services show {subject}")));
        }
        outages
    }

    /// `Deployed`.
    fn deployed(&self, service: &Service, subject: &str) -> Condition {
        let rule = Rule::DeploymentFailed;
        let Some(deployment) = self.recent_deployment(service) else { return Condition::met(rule) };
        let is_culprit = deployment.item(&service.id).is_some_and(has_failed);
        let (reason, outcome) = match deployment.state {
            DeploymentState::Done | DeploymentState::Superseded => return Condition::met(rule),
            DeploymentState::Running => return self.deploying(service, subject, deployment),
            // The other services run their new releases, and these work.
            DeploymentState::Failed if !is_culprit => return Condition::met(rule),
            DeploymentState::Failed => ("failed_after_deployment", "failed, and was not rolled back"),
            // An abort is deliberate.
            DeploymentState::RolledBack if deployment.aborted => return Condition::met(rule),
            DeploymentState::RollingBack if deployment.aborted => {
                return self.deploying(service, subject, deployment);
            }
            DeploymentState::RollingBack => ("rolling_back", "is being rolled back"),
            DeploymentState::RolledBack => ("rolled_back", "was rolled back"),
        };
        let culprit = if is_culprit {
            None
        } else {
            deployment.items.iter().find(|other| has_failed(other)).map(|other| &other.service_name)
        };
        let remedy = match deployment.state {
            DeploymentState::RolledBack => {
                "; deploy a fix, or the previous files and variables to keep what runs"
            }
            _ => "",
        };
        let because = culprit.map(|name| format!(", because {name} failed")).unwrap_or_default();
        let id = deployment.id.0;
        let mut message = format!("Deployment {id} of {subject} {outcome}{because}{remedy}.");
        if let Some(advice) = crate::migration::advice(&self.snapshot.project.name, deployment) {
            message.push_str(&format!(" {advice}"));
        }
        let cause = deployment.failure.as_ref().map(|failure| failure.headline());
        let condition = Condition::unmet(rule, reason, message)
            .detail(cause.unwrap_or_default())
            .since(deployment.finished_at)
            .next_step(format!("muster deployments show {id}"));
        match culprit {
            Some(name) => condition.restating(rule, format!("{}/{name}", self.snapshot.project.name)),
            None => condition,
        }
    }

    /// The service's latest deployment, unless it ended too long ago to need attention.
    fn recent_deployment(&self, service: &Service) -> Option<&Deployment> {
        let all = self.deployments.iter().chain(&self.snapshot.deployment);
        let own = all.filter(|deployment| deployment.item(&service.id).is_some());
        let latest = own.max_by_key(|deployment| deployment.id)?;
        // A service that kept its old release is no part of the rollback.
        let undoes_it = |later: &Deployment| {
            let first = later.data.undoes.filter(|_| later.state == DeploymentState::Done);
            first.is_some_and(|first| (first..later.id).contains(&latest.id))
        };
        let is_recent = latest.finished_at.is_none_or(|at| is_within(at, FAILURE_RETENTION, self.now));
        (is_recent && !self.deployments.iter().any(undoes_it)).then_some(latest)
    }

    fn deploying(&self, service: &Service, subject: &str, deployment: &Deployment) -> Condition {
        let rule = Rule::DeploymentFailed;
        let id = deployment.id.0;
        if Canary::of(self.snapshot, &service.id)
            .is_some_and(|canary| canary.stage().state.accepts_approval())
        {
            let message = format!("The canary of {subject} waits for traffic or for approval.");
            return Condition::unknown(rule, "canary_waiting", message)
                .next_step(format!("muster deployments approve {id}"));
        }
        Condition::unknown(rule, "deploying", format!("Deployment {id} of {subject} is in progress."))
            .expected()
            .since(deployment.created_at)
            .next_step(format!("muster deployments show {id}"))
    }

    /// `ImageChecked` and `ImageCurrent`, for a running service whose tag is tracked.
    fn image(&self, service: &Service, subject: &str) -> Vec<Condition> {
        let current = service.current.as_ref().and_then(|id| self.snapshot.releases.get(id));
        let Some(release) = current.filter(|release| release.spec.scale.count() > 0) else {
            return Vec::new();
        };
        let action = release.spec.image_updates.action;
        if action == Action::Off {
            return Vec::new();
        }
        let tracked = TrackedImage::new(release, self.image_checks);
        let checked = Rule::ImageCheckFailed;
        let outdated = Rule::ImageOutdated;
        let tag = format!("The tag {} of service {subject}", release.spec.container.image.short());
        let unchecked = match tracked.state() {
            State::Current => return vec![Condition::met(checked), Condition::met(outdated)],
            State::Available => {
                let is_due = action == Action::Deploy && self.is_image_update_due;
                let moved = if is_due || is_updating(self.snapshot, service) {
                    Condition::unknown(outdated, "updating", format!("{tag} is being updated.")).expected()
                } else {
                    Condition::unmet(outdated, "tag_moved", format!("{tag} has moved."))
                };
                return vec![
                    Condition::met(checked),
                    moved.next_step(format!("muster images update {subject}")),
                ];
            }
            State::Unchecked => {
                Condition::unknown(checked, "not_checked", format!("{tag} has not been checked yet."))
                    .expected()
            }
            State::Failed | State::Untracked => {
                let error = tracked.check.and_then(|check| check.result.clone().err());
                Condition::unmet(checked, "check_failed", format!("{tag} cannot be checked."))
                    .detail(error.unwrap_or_else(|| "the image has no tag in a registry".to_owned()))
            }
        };
        let unchecked = unchecked.next_step(format!("muster images check {}", self.snapshot.project.name));
        let masked = masked_by(&unchecked, outdated, subject);
        vec![unchecked, masked]
    }
}

/// The lost volume that a service waits for, or that one of its dependencies does.
fn awaited_data<'a>(snapshot: &'a ProjectSnapshot, service: &'a Service) -> Option<&'a VolumePlacement> {
    let mut seen = BTreeSet::from([&service.name]);
    let mut waiting = vec![service];
    while let Some(next) = waiting.pop() {
        let Some(release) = snapshot.desired(next).release else { continue };
        let awaited = crate::restore::awaited(snapshot, next, Some(release));
        if let Some(lost) = awaited.filter(|volume| volume.state.lost) {
            return Some(lost);
        }
        for dependency in &release.spec.depends_on {
            if seen.insert(&dependency.service) {
                waiting.extend(snapshot.service(&dependency.service));
            }
        }
    }
    None
}

fn outage_condition(rule: Rule, state: String, outage: &Outage) -> Condition {
    let message = state + ": " + &outage.text + ".";
    let condition = if outage.is_expected {
        Condition::unknown(rule, outage.reason, message).expected()
    } else {
        Condition::unmet(rule, outage.reason, message)
    };
    Condition {
        detail: outage.detail.clone(),
        cause: outage.host.clone().map(|host| (Rule::HostOffline, host)),
        ..condition.next_step(&outage.next_step)
    }
}

#[cfg(test)]
mod tests {
    use hosting_model::states::ReplicaStatus::{Failed, Healthy, Running, Stranded};

    use super::state;

    #[test]
    fn service_state_follows_replica_states() {
        assert_eq!(state(0, 0, &[]).as_str(), "stopped");
        assert_eq!(state(2, 2, &[Healthy, Healthy]).as_str(), "healthy");
        assert_eq!(state(2, 2, &[Healthy, Running]).as_str(), "running");
        assert_eq!(state(2, 1, &[Healthy, Stranded]).as_str(), "degraded");
        assert_eq!(state(2, 0, &[Stranded, Stranded]).as_str(), "stranded");
        // One replica failed regardless of its host.
        assert_eq!(state(2, 0, &[Failed, Stranded]).as_str(), "failed");
        assert_eq!(state(1, 0, &[]).as_str(), "failed");
    }
}
