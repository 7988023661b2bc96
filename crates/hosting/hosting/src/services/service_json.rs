//! Converts services and replicas to their API representation, including their displayed states.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::HostId;
use host_proto::report::ReplicaState;
use hosting_api::services::{Deployment, Replica as ReplicaJson, Service as ServiceJson};
use hosting_core::live::LiveHosts;
use hosting_model::hosting::{Phase, ProjectSnapshot, Replica, Service};
use hosting_model::states::{ReplicaStatus, ServiceState};
use scheduler::{Presence, describe};
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;

use crate::context::{Context, hide_task_output};

/// A host's connection state, as needed to display its replicas.
pub(crate) struct HostPresence {
    pub(crate) name: String,
    pub(crate) presence: Presence,
    /// The host is connected, but its container engine is unreachable.
    pub(crate) engine_down: bool,
}

impl HostPresence {
    /// Captures a host's current connection state.
    pub(crate) fn new(live: &LiveHosts, id: &HostId, name: String) -> Self {
        Self { name, presence: live.presence(id), engine_down: live.is_without_engine(id) }
    }

    /// Explains why the state of the host's replicas is unknown; `None` if it is known.
    fn unknown_reason(&self) -> Option<String> {
        self.presence.unknown_reason(&self.name, self.engine_down)
    }

    /// Whether the state of the host's replicas is known.
    pub(crate) fn is_known(&self) -> bool {
        self.unknown_reason().is_none()
    }
}

/// A snapshot of all hosts' connection states.
pub(crate) type Hosts = BTreeMap<HostId, HostPresence>;

pub(crate) async fn hosts(context: &Context) -> Result<Hosts, ApiError> {
    let hosts = context.store.hosts().await?.into_iter();
    let live = &context.services.live;
    Ok(hosts
        .map(|host| {
            let presence = HostPresence::new(live, &host.id, host.name);
            (host.id, presence)
        })
        .collect())
}

/// Removes job output that the caller may not read from a deployment. Every role may read a replica's log.
pub(crate) fn redact_for_caller(caller: &Caller, mut deployment: Deployment) -> Deployment {
    let reasons = deployment.services.iter_mut().map(|it| &mut it.reason).chain([&mut deployment.reason]);
    reasons.for_each(|reason| hide_task_output(caller, reason));
    deployment
}

/// Returns a host's name, or an empty string if it was just removed.
pub(crate) fn host_name(hosts: &Hosts, id: &HostId) -> String {
    hosts.get(id).map(|host| host.name.clone()).unwrap_or_default()
}

pub(crate) fn service(
    context: &Context,
    snapshot: &ProjectSnapshot,
    service: &Service,
    hosts: &Hosts,
) -> ServiceJson {
    let desired = snapshot.desired(service);
    let current = service.current.as_ref().and_then(|id| snapshot.releases.get(id));
    let displayed = current.or(desired.release);
    let replicas: Vec<ReplicaJson> =
        snapshot.replicas_of(&service.id).map(|it| replica(snapshot, service, it, hosts)).collect();
    let is_working = |it: &&ReplicaJson| {
        matches!(
            ReplicaStatus::of(&it.state),
            Some(ReplicaStatus::Healthy | ReplicaStatus::Running | ReplicaStatus::Completed)
        ) && it.phase == Phase::Serving.as_str()
    };
    let ready = u32::try_from(replicas.iter().filter(is_working).count()).unwrap_or(u32::MAX);
    let in_deployment = snapshot
        .deployment
        .as_ref()
        .is_some_and(|it| it.items.iter().any(|item| item.service_id == service.id));
    let states: Vec<_> = replicas.iter().filter_map(|it| ReplicaStatus::of(&it.state)).collect();
    let state =
        if in_deployment { ServiceState::Updating } else { service_state(desired.count, ready, &states) };
    let waiting_reason = || {
        context
            .services
            .waits_for(&service.id)
            .or_else(|| stranded_reason(snapshot.replicas_of(&service.id), hosts))
    };
    ServiceJson {
        id: service.id.to_string(),
        project: snapshot.project.name.clone(),
        name: service.name.clone(),
        state: state.into(),
        image: displayed.map(|it| it.spec.container.image.short()).unwrap_or_default(),
        release: current.map(|it| it.number),
        wanted: desired.count,
        ready,
        waits_for: if ready < desired.count { waiting_reason() } else { None },
        ports: displayed.map(|it| it.spec.ports.iter().map(describe::port).collect()).unwrap_or_default(),
        volumes: displayed.iter().flat_map(|it| it.spec.shared_data_volumes()).map(str::to_owned).collect(),
        replicas,
    }
}

fn replica(snapshot: &ProjectSnapshot, service: &Service, replica: &Replica, hosts: &Hosts) -> ReplicaJson {
    let report = replica.report.as_ref();
    let host = hosts.get(&replica.host_id);
    let unknown_reason =
        host.map_or_else(|| Some("its host was removed".to_owned()), HostPresence::unknown_reason);
    let is_known = unknown_reason.is_none();
    let replaces = |it: &Replica| {
        it.number == replica.number
            && it.host_id != replica.host_id
            && it.phase == Phase::Serving
            && hosts.get(&it.host_id).is_some_and(HostPresence::is_known)
    };
    let is_replaced = !is_known && snapshot.replicas_of(&service.id).any(replaces);
    let reported = report.and_then(|it| {
        it.last_error.clone().or_else(|| it.held_reason.clone()).or_else(|| it.warning.clone())
    });
    ReplicaJson {
        id: replica.id.to_string(),
        name: scheduler::desired::container_name(
            &snapshot.project.name,
            &service.name,
            replica.number,
            &replica.id,
        ),
        project: snapshot.project.name.clone(),
        service: service.name.clone(),
        number: replica.number,
        state: if snapshot.is_completed(replica) {
            ReplicaStatus::Completed
        } else if is_replaced {
            ReplicaStatus::Replaced
        } else {
            state(replica, is_known)
        }
        .into(),
        phase: replica.phase.as_str().to_owned(),
        host: host_name(hosts, &replica.host_id),
        host_online: host.is_some_and(|host| host.presence == Presence::Online),
        release: snapshot.release_of(replica).map_or(0, |it| it.number),
        container: report.and_then(|it| it.container_id.clone()),
        addresses: replica.addresses.iter().map(|it| it.ip.to_string()).collect(),
        restarts: report.map_or(0, |it| it.restarts),
        started_at: report.and_then(|it| it.started_at.clone()),
        exit_code: report.and_then(|it| it.exit_code),
        reason: unknown_reason.or(reported),
        last_lines: report.map(|it| it.last_log_lines.clone()).unwrap_or_default(),
    }
}

/// Derives the displayed state of a service that has no deployment in progress from its replicas.
fn service_state(desired: u32, ready: u32, replicas: &[ReplicaStatus]) -> ServiceState {
    match (desired, ready) {
        (0, _) => ServiceState::Stopped,
        (desired, ready) if ready >= desired && replicas.iter().all(|it| *it == ReplicaStatus::Completed) => {
            ServiceState::Completed
        }
        // Without a health check, all that is known is that the processes run.
        (desired, ready) if ready >= desired => match replicas.contains(&ReplicaStatus::Running) {
            true => ServiceState::Running,
            false => ServiceState::Healthy,
        },
        // A service whose hosts are all unreachable is stranded rather than failed.
        (_, 0) => match !replicas.is_empty() && replicas.iter().all(|it| *it == ReplicaStatus::Stranded) {
            true => ServiceState::Stranded,
            false => ServiceState::Failed,
        },
        _ => ServiceState::Degraded,
    }
}

/// Explains why replicas are stranded.
fn stranded_reason<'a>(replicas: impl Iterator<Item = &'a Replica>, hosts: &Hosts) -> Option<String> {
    let reasons: BTreeSet<String> =
        replicas.filter_map(|replica| hosts.get(&replica.host_id)?.unknown_reason()).collect();
    (!reasons.is_empty()).then(|| reasons.into_iter().collect::<Vec<_>>().join("; "))
}

/// Derives the displayed state of a replica.
fn state(replica: &Replica, is_known: bool) -> ReplicaStatus {
    match replica.state() {
        // The last report predates the outage of the host or its engine, and the replica has not been moved.
        _ if !is_known => ReplicaStatus::Stranded,
        ReplicaState::Creating | ReplicaState::Held | ReplicaState::Starting => ReplicaStatus::Starting,
        ReplicaState::Running if replica.is_ready() && !replica.has_health_check() => ReplicaStatus::Running,
        ReplicaState::Running if replica.is_ready() => ReplicaStatus::Healthy,
        ReplicaState::Running => ReplicaStatus::Starting,
        ReplicaState::Unhealthy => ReplicaStatus::Unhealthy,
        ReplicaState::Exited | ReplicaState::Removed | ReplicaState::Removing => ReplicaStatus::Stopped,
        ReplicaState::Restarting | ReplicaState::Failed | ReplicaState::Stuck => ReplicaStatus::Failed,
        ReplicaState::Unknown if replica.phase == Phase::Removing => ReplicaStatus::Stopped,
        ReplicaState::Unknown => ReplicaStatus::Starting,
    }
}

#[cfg(test)]
mod tests {
    use host_proto::id::{ReleaseId, ReplicaId, ServiceId};
    use host_proto::report::{HealthState, ReplicaReport, ReplicaState};
    use hosting_model::hosting::{Phase, Replica};
    use hosting_model::states::ReplicaStatus::{Failed, Healthy, Running, Stranded};
    use model::UnixMillis;
    use scheduler::Presence;

    use super::{HostPresence, service_state, state};

    fn replica(reported: ReplicaState, health: HealthState) -> Replica {
        let ids: (ReplicaId, ServiceId, ReleaseId) =
            ("rep_1".parse().unwrap(), "svc_1".parse().unwrap(), "rel_1".parse().unwrap());
        let report = ReplicaReport { health, ..ReplicaReport::new(ids.clone(), "h", reported) };
        Replica {
            id: ids.0,
            service_id: ids.1,
            release_id: ids.2,
            host_id: "hst_1".parse().unwrap(),
            number: 1,
            phase: Phase::Serving,
            phase_since: UnixMillis(0),
            addresses: Vec::new(),
            created_at: UnixMillis(0),
            report: Some(report),
            reported_since: None,
        }
    }

    #[test]
    fn h21_replica_on_unreachable_host_is_stranded() {
        let is_known = |presence, engine_down| {
            let host = HostPresence { name: "h1".to_owned(), presence, engine_down };
            host.is_known()
        };
        let healthy = replica(ReplicaState::Running, HealthState::Healthy);
        assert_eq!(state(&healthy, is_known(Presence::Online, false)).as_str(), "healthy");
        for reported in [ReplicaState::Running, ReplicaState::Failed, ReplicaState::Creating] {
            let replica = replica(reported, HealthState::Healthy);
            assert_eq!(state(&replica, is_known(Presence::Offline, false)).as_str(), "stranded");
            // The same applies to stored reports just after a server start.
            assert_eq!(state(&replica, is_known(Presence::Awaited, false)).as_str(), "stranded");
            assert_eq!(state(&replica, is_known(Presence::Online, true)).as_str(), "stranded");
        }
    }

    #[test]
    fn service_state_follows_replica_states() {
        assert_eq!(service_state(0, 0, &[]).as_str(), "stopped");
        assert_eq!(service_state(2, 2, &[Healthy, Healthy]).as_str(), "healthy");
        assert_eq!(service_state(2, 2, &[Healthy, Running]).as_str(), "running");
        assert_eq!(service_state(2, 1, &[Healthy, Stranded]).as_str(), "degraded");
        assert_eq!(service_state(2, 0, &[Stranded, Stranded]).as_str(), "stranded");
        // One replica failed regardless of its host.
        assert_eq!(service_state(2, 0, &[Failed, Stranded]).as_str(), "failed");
        assert_eq!(service_state(1, 0, &[]).as_str(), "failed");
    }
}
