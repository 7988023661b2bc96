//! Services and replicas as the API writes them, with the state words that people see.

use std::collections::{BTreeMap, BTreeSet};

use api::services::{Deployment, Replica as ReplicaJson, Service as ServiceJson};
use host_proto::id::HostId;
use host_proto::report::ReplicaState;
use model::hosting::{Phase, ProjectWorld, Replica, Service};
use model::states::{ReplicaStatus, ServiceState};
use scheduler::{Presence, words};
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;

use crate::context::Context;
use crate::live::LiveHosts;

/// A host as those who look at its replicas see it.
pub(crate) struct HostSeen {
    pub(crate) name: String,
    pub(crate) presence: Presence,
    /// It is connected, and no container engine answers there.
    pub(crate) engine_down: bool,
}

impl HostSeen {
    /// As its connection shows it at this moment.
    pub(crate) fn new(live: &LiveHosts, id: &HostId, name: String) -> Self {
        Self { name, presence: live.presence(id), engine_down: live.is_without_engine(id) }
    }

    /// Why nobody knows what its replicas do, in words; `None` when it is known.
    fn blindness(&self) -> Option<String> {
        self.presence.blindness(&self.name, self.engine_down)
    }

    /// Whether what its replicas do is known.
    pub(crate) fn is_known(&self) -> bool {
        self.blindness().is_none()
    }
}

/// The hosts, with what is known of their connections at one moment.
pub(crate) type Hosts = BTreeMap<HostId, HostSeen>;

pub(crate) async fn hosts(context: &Context) -> Result<Hosts, ApiError> {
    let hosts = context.store.hosts().await?.into_iter();
    let live = &context.services.live;
    Ok(hosts
        .map(|host| {
            let seen = HostSeen::new(live, &host.id, host.name);
            (host.id, seen)
        })
        .collect())
}

/// A deployment without the job output that the caller may not read. Every role may read a replica's log.
pub(crate) fn for_caller(caller: &Caller, mut deployment: Deployment) -> Deployment {
    let reasons = deployment.services.iter_mut().map(|it| &mut it.reason).chain([&mut deployment.reason]);
    reasons.for_each(|reason| caller.hide_task_output(reason));
    deployment
}

/// A host's name; empty if it was removed a moment ago.
pub(crate) fn host_name(hosts: &Hosts, id: &HostId) -> String {
    hosts.get(id).map(|host| host.name.clone()).unwrap_or_default()
}

pub(crate) fn service(
    context: &Context,
    world: &ProjectWorld,
    service: &Service,
    hosts: &Hosts,
) -> ServiceJson {
    let wanted = world.wanted(service);
    let current = service.current.as_ref().and_then(|id| world.releases.get(id));
    let shown = current.or(wanted.release);
    let replicas: Vec<ReplicaJson> =
        world.replicas_of(&service.id).map(|it| replica(world, service, it, hosts)).collect();
    let works = |it: &&ReplicaJson| {
        matches!(
            ReplicaStatus::of(&it.state),
            Some(ReplicaStatus::Healthy | ReplicaStatus::Running | ReplicaStatus::Completed)
        ) && it.phase == Phase::Serving.as_str()
    };
    let ready = u32::try_from(replicas.iter().filter(works).count()).unwrap_or(u32::MAX);
    let in_deployment =
        world.deployment.as_ref().is_some_and(|it| it.items.iter().any(|item| item.service_id == service.id));
    let states: Vec<_> = replicas.iter().filter_map(|it| ReplicaStatus::of(&it.state)).collect();
    let state =
        if in_deployment { ServiceState::Updating } else { service_state(wanted.count, ready, &states) };
    let lacks =
        || context.services.waits_for(&service.id).or_else(|| strands(world.replicas_of(&service.id), hosts));
    ServiceJson {
        id: service.id.to_string(),
        project: world.project.name.clone(),
        name: service.name.clone(),
        state: state.into(),
        image: shown.map(|it| it.spec.container.image.short()).unwrap_or_default(),
        release: current.map(|it| it.number),
        wanted: wanted.count,
        ready,
        waits_for: if ready < wanted.count { lacks() } else { None },
        ports: shown.map(|it| it.spec.ports.iter().map(words::port).collect()).unwrap_or_default(),
        volumes: shown.iter().flat_map(|it| it.spec.shared_data_volumes()).map(str::to_owned).collect(),
        replicas,
    }
}

fn replica(world: &ProjectWorld, service: &Service, replica: &Replica, hosts: &Hosts) -> ReplicaJson {
    let report = replica.report.as_ref();
    let host = hosts.get(&replica.host_id);
    let blindness = host.map_or_else(|| Some("its host was removed".to_owned()), HostSeen::blindness);
    let is_known = blindness.is_none();
    let replaces = |it: &Replica| {
        it.number == replica.number
            && it.host_id != replica.host_id
            && it.phase == Phase::Serving
            && hosts.get(&it.host_id).is_some_and(HostSeen::is_known)
    };
    let is_replaced = !is_known && world.replicas_of(&service.id).any(replaces);
    let said = report.and_then(|it| {
        it.last_error.clone().or_else(|| it.held_reason.clone()).or_else(|| it.warning.clone())
    });
    ReplicaJson {
        id: replica.id.to_string(),
        name: scheduler::desired::container_name(
            &world.project.name,
            &service.name,
            replica.number,
            &replica.id,
        ),
        project: world.project.name.clone(),
        service: service.name.clone(),
        number: replica.number,
        state: if world.is_completed(replica) {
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
        release: world.release_of(replica).map_or(0, |it| it.number),
        container: report.and_then(|it| it.container_id.clone()),
        addresses: replica.addresses.iter().map(|it| it.ip.to_string()).collect(),
        restarts: report.map_or(0, |it| it.restarts),
        started_at: report.and_then(|it| it.started_at.clone()),
        exit_code: report.and_then(|it| it.exit_code),
        reason: blindness.or(said),
        last_lines: report.map(|it| it.last_log_lines.clone()).unwrap_or_default(),
    }
}

/// The word that people see for a service without a deployment, by those of its replicas.
fn service_state(wanted: u32, ready: u32, replicas: &[ReplicaStatus]) -> ServiceState {
    match (wanted, ready) {
        (0, _) => ServiceState::Stopped,
        (wanted, ready) if ready >= wanted && replicas.iter().all(|it| *it == ReplicaStatus::Completed) => {
            ServiceState::Completed
        }
        // Without a check nobody knows more than that its processes run.
        (wanted, ready) if ready >= wanted => match replicas.contains(&ReplicaStatus::Running) {
            true => ServiceState::Running,
            false => ServiceState::Healthy,
        },
        // That none is known to work is no failure of its own when its hosts are away.
        (_, 0) => match !replicas.is_empty() && replicas.iter().all(|it| *it == ReplicaStatus::Stranded) {
            true => ServiceState::Stranded,
            false => ServiceState::Failed,
        },
        _ => ServiceState::Degraded,
    }
}

/// Why replicas are stranded.
fn strands<'a>(replicas: impl Iterator<Item = &'a Replica>, hosts: &Hosts) -> Option<String> {
    let why: BTreeSet<String> =
        replicas.filter_map(|replica| hosts.get(&replica.host_id)?.blindness()).collect();
    (!why.is_empty()).then(|| why.into_iter().collect::<Vec<_>>().join("; "))
}

/// The word that people see for a replica.
fn state(replica: &Replica, is_known: bool) -> ReplicaStatus {
    match replica.state() {
        // Its host said all else before it went away, or its engine did, and nobody moves it.
        _ if !is_known => ReplicaStatus::Stranded,
        ReplicaState::Creating | ReplicaState::Held | ReplicaState::Starting => ReplicaStatus::Starting,
        ReplicaState::Running if replica.is_ready() && !replica.is_checked() => ReplicaStatus::Running,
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
    use super::{HostSeen, service_state, state};
    use host_proto::id::{ReleaseId, ReplicaId, ServiceId};
    use host_proto::report::{HealthState, ReplicaReport, ReplicaState};
    use model::UnixMillis;
    use model::hosting::{Phase, Replica};
    use model::states::ReplicaStatus::{Failed, Healthy, Running, Stranded};
    use scheduler::Presence;

    fn replica(said: ReplicaState, health: HealthState) -> Replica {
        let ids: (ReplicaId, ServiceId, ReleaseId) =
            ("rep_1".parse().unwrap(), "svc_1".parse().unwrap(), "rel_1".parse().unwrap());
        let report = ReplicaReport { health, ..ReplicaReport::of(ids.clone(), "h", said) };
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
    fn h21_what_a_host_said_before_it_went_offline_is_not_told_as_if_it_were_so() {
        let is_known = |presence, engine_down| {
            let host = HostSeen { name: "h1".to_owned(), presence, engine_down };
            host.is_known()
        };
        let healthy = replica(ReplicaState::Running, HealthState::Healthy);
        assert_eq!(state(&healthy, is_known(Presence::Online, false)).as_str(), "healthy");
        for said in [ReplicaState::Running, ReplicaState::Failed, ReplicaState::Creating] {
            let replica = replica(said, HealthState::Healthy);
            assert_eq!(state(&replica, is_known(Presence::Gone, false)).as_str(), "stranded");
            // Nor what the database of a server says that started a moment ago.
            assert_eq!(state(&replica, is_known(Presence::Awaited, false)).as_str(), "stranded");
            assert_eq!(state(&replica, is_known(Presence::Online, true)).as_str(), "stranded");
        }
    }

    #[test]
    fn a_service_is_as_good_as_what_is_known_of_its_replicas() {
        assert_eq!(service_state(0, 0, &[]).as_str(), "stopped");
        assert_eq!(service_state(2, 2, &[Healthy, Healthy]).as_str(), "healthy");
        assert_eq!(service_state(2, 2, &[Healthy, Running]).as_str(), "running");
        assert_eq!(service_state(2, 1, &[Healthy, Stranded]).as_str(), "degraded");
        assert_eq!(service_state(2, 0, &[Stranded, Stranded]).as_str(), "stranded");
        // Not its host's fault alone.
        assert_eq!(service_state(2, 0, &[Failed, Stranded]).as_str(), "failed");
        assert_eq!(service_state(1, 0, &[]).as_str(), "failed");
    }
}
