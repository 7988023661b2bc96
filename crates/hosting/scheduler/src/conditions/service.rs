//! The conditions of a service, and its displayed state.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hosting_model::hosting::{
    Deployment, DeploymentItem, DeploymentState, ItemOutcome, Phase, ProjectSnapshot, Replica, Service, Task,
};
use hosting_model::service::image_update::{Action, Check, State, TrackedImage};
use hosting_model::states::{ReplicaStatus, ServiceState};
use model::RunningTime;
use model::alert::Rule;
use model::condition::Condition;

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
    let current = service.current.as_ref().and_then(|id| snapshot.releases.get(id));
    let required = current.map_or(0, |it| snapshot.replica_count(it)).min(snapshot.desired(service).count);
    let replicas = || snapshot.replicas_of(&service.id);
    let ready = count(replicas().filter(|it| replica::is_working(snapshot, it, hosts, now)).count());
    let states: Vec<_> = replicas().map(|it| replica::status(snapshot, it, hosts, now)).collect();
    Availability { required, ready, state: state(required, ready, &states) }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn state(required: u32, ready: u32, replicas: &[ReplicaStatus]) -> ServiceState {
    let are_all = |status| !replicas.is_empty() && replicas.iter().all(|it| *it == status);
    match ready {
        _ if required == 0 => ServiceState::Stopped,
        0 if are_all(ReplicaStatus::Stranded) => ServiceState::Stranded,
        0 => ServiceState::Failed,
        _ if ready < required => ServiceState::Degraded,
        _ if are_all(ReplicaStatus::Completed) => ServiceState::Completed,
        // Without a health check, all that is known is that the processes run.
        _ if replicas.contains(&ReplicaStatus::Running) => ServiceState::Running,
        _ => ServiceState::Healthy,
    }
}

/// Whether a deployment in progress changes the service.
pub fn is_updating(snapshot: &ProjectSnapshot, service: &Service) -> bool {
    snapshot.deployment.iter().any(|it| !it.state.is_finished() && item(it, service).is_some())
}

fn item<'a>(deployment: &'a Deployment, service: &Service) -> Option<&'a DeploymentItem> {
    deployment.items.iter().find(|it| it.service_id == service.id)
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
    conditions
}

impl ServiceFacts<'_> {
    /// `Available` and `Ready`.
    fn replicas(&self, service: &Service, subject: &str) -> Vec<Condition> {
        let desired = self.snapshot.desired(service);
        let (down, degraded) = (Rule::ServiceDown, Rule::ServiceDegraded);
        // An app telemetry collector has no replica until the project has one.
        if desired.count == 0 && !desired.release.is_some_and(|it| it.spec.is_collector()) {
            let next_step = match service.current {
                Some(_) => format!("muster services start {subject}"),
                None => format!("muster services releases {subject}"),
            };
            let stopped = Condition::unmet(down, "stopped", format!("Service {subject} is stopped."));
            return vec![stopped.expected().next_step(next_step)];
        }
        let (working, outages) = self.outages(service, subject);
        if working >= desired.count {
            return vec![Condition::met(down), self.within_memory(service, subject)];
        }
        let partial = format!("has {working} of {} replicas working", desired.count);
        // A replica's own failure comes first, because a host's alert would inhibit the message about it.
        let outage = outages.iter().min_by_key(|it| (it.is_expected, it.host.is_some())).cloned();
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
        if !outage.is_expected
            && let Some(awaited) = outages.iter().find(|it| it.reason == SERVER_STARTING)
        {
            let unknown = outage_condition(down, format!("Service {subject} may be down"), awaited);
            return vec![unknown, condition(degraded, &partial)];
        }
        let unavailable = condition(down, if outage.is_expected { &partial } else { "is down" });
        // A degraded service that goes down has not recovered.
        let masked = masked_by(&unavailable, degraded, subject);
        vec![unavailable, masked]
    }

    /// `Ready`, for a service whose replicas all run. One that lost a process, or came back at once, would look well.
    fn within_memory(&self, service: &Service, subject: &str) -> Condition {
        let rule = Rule::ServiceDegraded;
        let is_recent = |at| is_within(at, OOM_RETENTION, self.now);
        let replicas = self.snapshot.replicas_of(&service.id).filter(|it| it.is_active());
        let latest = replicas
            .filter(|it| it.history.oom_reported_at.is_some_and(is_recent))
            .max_by_key(|it| it.history.oom_reported_at);
        match latest.and_then(|it| replica::oom_kills(self.snapshot, it)) {
            None => Condition::met(rule),
            Some(kills) => Condition::unmet(rule, "out_of_memory", format!("In service {subject}, {kills}."))
                .next_step(format!("muster logs {subject}")),
        }
    }

    /// Returns how many replica numbers have a working replica, and why each of the others has none.
    fn outages(&self, service: &Service, subject: &str) -> (u32, Vec<Outage>) {
        let Self { snapshot, hosts, backups, now, .. } = *self;
        let replicas = || snapshot.replicas_of(&service.id);
        let working: BTreeSet<u32> = replicas()
            .filter(|it| replica::is_working(snapshot, it, hosts, now))
            .map(|it| it.number)
            .collect();
        let explain = |replica: &Replica| {
            let (release, host) = (snapshot.release_of(replica)?, hosts.get(&replica.host_id)?);
            DownReplica { snapshot, replica, release, host, backups, subject, now }.outage()
        };
        let mut down: Vec<_> = replicas()
            .filter(|it| !working.contains(&it.number))
            .filter_map(|it| Some((it, explain(it)?)))
            .collect();
        // A replacement that is starting does not excuse the replica that should be serving meanwhile.
        down.sort_by_key(|(replica, outage)| (replica.phase != Phase::Serving, !outage.is_expected));
        let mut by_number = BTreeMap::new();
        for (replica, outage) in down {
            by_number.entry(replica.number).or_insert(outage);
        }
        let mut outages: Vec<_> = by_number.into_values().collect();
        if count(working.len() + outages.len()) < availability(snapshot, service, hosts, now).required {
            let text = "a replica is waiting for a host or a dependency";
            outages.push(Outage::fault("waiting", text, format!("muster services show {subject}")));
        }
        (count(working.len()), outages)
    }

    /// `Deployed`.
    fn deployed(&self, service: &Service, subject: &str) -> Condition {
        let rule = Rule::DeploymentFailed;
        let latest = (self.deployments.iter().chain(&self.snapshot.deployment))
            .filter(|it| item(it, service).is_some())
            .max_by_key(|it| it.id)
            .filter(|it| it.finished_at.is_none_or(|at| is_within(at, FAILURE_RETENTION, self.now)));
        let Some(deployment) = latest else { return Condition::met(rule) };
        let (id, cause) = (deployment.id.0, deployment.reason.as_deref().unwrap_or_default());

        let has_failed = |it: &&DeploymentItem| matches!(it.outcome, ItemOutcome::Failed(_));
        let is_culprit = item(deployment, service).filter(has_failed).is_some();
        let (reason, outcome) = match deployment.state {
            DeploymentState::Done | DeploymentState::Superseded => return Condition::met(rule),
            DeploymentState::Running => return self.deploying(service, subject, deployment),
            // The other services run their new releases, and these work.
            DeploymentState::Failed if !is_culprit => return Condition::met(rule),
            DeploymentState::Failed => ("failed_after_deployment", "failed after it was done"),
            // An abort is deliberate.
            DeploymentState::RolledBack if deployment.aborted => return Condition::met(rule),
            DeploymentState::RollingBack if deployment.aborted => {
                return self.deploying(service, subject, deployment);
            }
            DeploymentState::RollingBack => ("rolling_back", "is being rolled back"),
            DeploymentState::RolledBack => ("rolled_back", "was rolled back"),
        };
        let culprit =
            deployment.items.iter().find(has_failed).filter(|_| !is_culprit).map(|it| &it.service_name);
        let remedy = match deployment.state {
            DeploymentState::RolledBack => "; deploy a fix, or the previous files to keep what runs",
            _ => "",
        };
        let because = culprit.map(|name| format!(", because {name} failed")).unwrap_or_default();
        let condition = Condition::unmet(
            rule,
            reason,
            format!("Deployment {id} of {subject} {outcome}{because}{remedy}."),
        )
        // Further lines are logs, which not every role may read.
        .detail(cause.lines().next().unwrap_or_default())
        .since(deployment.finished_at)
        .next_step(format!("muster deployments show {id}"));
        match culprit {
            Some(name) => condition.caused_by(rule, format!("{}/{name}", self.snapshot.project.name)),
            None => condition,
        }
    }

    fn deploying(&self, service: &Service, subject: &str, deployment: &Deployment) -> Condition {
        let (rule, id) = (Rule::DeploymentFailed, deployment.id.0);
        if Canary::of(self.snapshot, &service.id).is_some_and(|it| it.stage().state.accepts_approval()) {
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
        let Some(release) = current.filter(|it| it.spec.scale.count() > 0) else { return Vec::new() };
        let (tracked, action) =
            (TrackedImage::new(release, self.image_checks), release.spec.image_updates.action);
        let (checked, outdated) = (Rule::ImageCheckFailed, Rule::ImageOutdated);
        let tag = format!("The tag {} of service {subject}", release.spec.container.image.short());
        let check = format!("muster images check {}", self.snapshot.project.name);
        let is_changing =
            is_updating(self.snapshot, service) || (action == Action::Deploy && self.is_image_update_due);
        let unchecked = match tracked.state() {
            _ if action == Action::Off => return Vec::new(),
            State::Current => return vec![Condition::met(checked), Condition::met(outdated)],
            State::Available => {
                let moved = match is_changing {
                    true => Condition::unknown(outdated, "updating", format!("{tag} is being updated."))
                        .expected(),
                    false => Condition::unmet(outdated, "tag_moved", format!("{tag} has moved.")),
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
                let error = tracked.check.and_then(|it| it.result.clone().err());
                Condition::unmet(checked, "check_failed", format!("{tag} cannot be checked."))
                    .detail(error.unwrap_or_else(|| "the image has no tag in a registry".to_owned()))
            }
        };
        let unchecked = unchecked.next_step(check);
        let masked = masked_by(&unchecked, outdated, subject);
        vec![unchecked, masked]
    }
}

fn outage_condition(rule: Rule, state: String, outage: &Outage) -> Condition {
    let message = state + ": " + &outage.text + ".";
    let condition = match outage.is_expected {
        true => Condition::unknown(rule, outage.reason, message).expected(),
        false => Condition::unmet(rule, outage.reason, message),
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
