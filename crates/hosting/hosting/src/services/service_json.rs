//! Converts services and replicas to their API representation.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::SocketAddr;

use api_base::status::Condition as ConditionJson;
use host_proto::id::HostId;
use hosting_api::services::{Deployment, Replica as ReplicaJson, Service as ServiceJson};
use hosting_model::hosting::{ProjectSnapshot, Replica, Service};
use hosting_model::service::{Port, Protocol};
use hosting_model::states::ServiceState;
use model::condition::{Condition, Health};
pub use scheduler::conditions::replica::Hosts;
use scheduler::conditions::replica::{HostPresence, status};
use scheduler::conditions::service::{availability, is_updating, subject};
use scheduler::desired::route_of;
use scheduler::exposure::{ClosedPorts, LOOPBACK};
use scheduler::{Presence, describe};
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;

use crate::conditions::{judge_services, recent_deployments};
use crate::context::{Context, hide_task_output};

pub async fn hosts(context: &Context) -> Result<Hosts, ApiError> {
    Ok(context.services.live.presences(&context.store.host_profiles().await?))
}

/// Removes job output that the caller may not read from a deployment. Every role may read a replica's log.
pub fn redact_for_caller(caller: &Caller, mut deployment: Deployment) -> Deployment {
    let reasons =
        deployment.services.iter_mut().map(|service| &mut service.reason).chain([&mut deployment.reason]);
    let errors = deployment.backups.iter_mut().map(|backup| &mut backup.error);
    reasons.chain(errors).for_each(|reason| hide_task_output(caller, reason));
    deployment
}

pub(super) fn linked_backup(
    linked: &hosting_model::hosting::LinkedBackup,
) -> hosting_api::services::LinkedBackup {
    hosting_api::services::LinkedBackup {
        service: linked.service.clone(),
        volume: linked.volume.clone(),
        id: linked.id.clone(),
        taken_at: linked.taken_at.map(server_base::clock::rfc3339),
        error: linked.error.clone(),
    }
}

/// Returns a host's name, or an empty string if it was just removed.
pub fn host_name(hosts: &Hosts, id: &HostId) -> String {
    hosts.get(id).map(|host| host.name.clone()).unwrap_or_default()
}

/// Converts all services of a project.
pub async fn services(
    context: &Context,
    snapshot: &ProjectSnapshot,
    hosts: &Hosts,
) -> Result<Vec<ServiceJson>, ApiError> {
    Ok(services_of_each(context, vec![snapshot], hosts).await?.pop().unwrap_or_default())
}

/// Converts the services of each project. The number of queries does not grow with the projects that are at rest.
pub(super) async fn services_of_each(
    context: &Context,
    projects: Vec<&ProjectSnapshot>,
    hosts: &Hosts,
) -> Result<Vec<Vec<ServiceJson>>, ApiError> {
    let ids = projects.iter().map(|snapshot| snapshot.project.id.clone()).collect();
    let used: BTreeSet<HostId> = projects.iter().flat_map(|snapshot| snapshot.hosts()).cloned().collect();
    let deployments = recent_deployments(context, ids).await?;
    let volume_hosts = context.services.volume_hosts(Some(used.into_iter().collect())).await?;
    let ingress = context.services.ingress.snapshot().await?;
    let mut all = Vec::new();
    for (snapshot, deployments) in projects.into_iter().zip(deployments) {
        let conditions = judge_services(context, snapshot, hosts, &deployments).await?;
        let closed = ingress.closed_ports(snapshot);
        let convert = |(stored, mut conditions): (&Service, Vec<Condition>)| {
            // The volume raises the alert about it.
            conditions.extend(scheduler::storage::service_condition(snapshot, stored, &volume_hosts));
            service(context, snapshot, stored, hosts, &closed, conditions)
        };
        all.push(snapshot.services.iter().zip(conditions).map(convert).collect());
    }
    Ok(all)
}

/// The conditions of a project's services that are not true, and each other type once.
pub fn project_conditions(services: &[ServiceJson]) -> Vec<ConditionJson> {
    let mut all: Vec<_> = services.iter().flat_map(|service| service.conditions.iter().cloned()).collect();
    // A project with a stopped service still works.
    if services.iter().any(|service| service.wanted > 0) {
        all.retain(|condition| Health::of(&condition.health) != Some(Health::Inactive));
    }
    all.sort_by_key(|condition| Reverse(Health::of(&condition.health)));
    let mut rules = BTreeSet::new();
    all.retain(|condition| {
        rules.insert(condition.rule.clone()) || Health::of(&condition.health) != Some(Health::Healthy)
    });
    all
}

fn service(
    context: &Context,
    snapshot: &ProjectSnapshot,
    service: &Service,
    hosts: &Hosts,
    closed: &ClosedPorts<'_>,
    conditions: Vec<Condition>,
) -> ServiceJson {
    let desired = snapshot.desired(service);
    let current = service.current.as_ref().and_then(|id| snapshot.releases.get(id));
    let displayed = current.or(desired.release);
    let replicas: Vec<ReplicaJson> =
        snapshot.replicas_of(&service.id).map(|own| replica(snapshot, service, own, hosts)).collect();
    let availability = availability(snapshot, service, hosts, clock::now());
    let ready = availability.ready;
    let state = if is_updating(snapshot, service) { ServiceState::Updating } else { availability.state };
    let waiting_reason = || {
        context
            .services
            .waits_for(&service.id)
            .or_else(|| stranded_reason(snapshot.replicas_of(&service.id), hosts))
    };
    let as_bound = |port: &Port| match route_of(service, port).filter(|route| closed.contains_key(route)) {
        Some(_) => Port { host_ip: Some(LOOPBACK), ..port.clone() },
        None => port.clone(),
    };
    let ports: Vec<Port> = displayed
        .filter(|_| snapshot.project.may(hosting_model::hosting::Ability::PublishPorts))
        .map(|release| release.spec.ports.iter().map(as_bound).collect())
        .unwrap_or_default();
    ServiceJson {
        id: service.id.to_string(),
        project: snapshot.project.name.clone(),
        name: service.name.clone(),
        state: state.into(),
        conditions: context.status.json(&subject(snapshot, service), conditions),
        image: displayed.map(|release| release.spec.container.image.short()).unwrap_or_default(),
        release: current.map(|release| release.number),
        wanted: desired.count,
        ready,
        waits_for: if ready < desired.count { waiting_reason() } else { None },
        ports: ports.iter().map(describe::port).collect(),
        addresses: addresses(&ports, snapshot.replicas_of(&service.id), hosts),
        volumes: displayed
            .iter()
            .flat_map(|release| release.spec.shared_data_volumes())
            .map(str::to_owned)
            .collect(),
        replicas,
    }
}

fn addresses<'a>(ports: &[Port], replicas: impl Iterator<Item = &'a Replica>, hosts: &Hosts) -> Vec<String> {
    let mut addresses = BTreeSet::new();
    for host in replicas.filter_map(|replica| hosts.get(&replica.host_id)) {
        for port in ports.iter().filter(|port| port.protocol == Protocol::Tcp) {
            let ip = port.host_ip.filter(|ip| !ip.is_unspecified()).or(host.ip);
            addresses.extend(ip.filter(|ip| !ip.is_loopback()).map(|ip| SocketAddr::new(ip, port.host)));
        }
    }
    addresses.iter().map(SocketAddr::to_string).collect()
}

fn replica(snapshot: &ProjectSnapshot, service: &Service, replica: &Replica, hosts: &Hosts) -> ReplicaJson {
    let report = replica.report.as_ref();
    let host = hosts.get(&replica.host_id);
    let unknown_reason =
        host.map_or_else(|| Some("its host was removed".to_owned()), HostPresence::unknown_reason);
    let reported = report.and_then(|report| {
        report.last_error.clone().or_else(|| report.held_reason.clone()).or_else(|| report.warning.clone())
    });
    let reported = reported.or_else(|| scheduler::conditions::replica::oom_kills(snapshot, replica));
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
        state: status(snapshot, replica, hosts, clock::now()).into(),
        phase: replica.phase.as_str().to_owned(),
        host: host_name(hosts, &replica.host_id),
        host_online: host.is_some_and(|host| host.presence == Presence::Online),
        release: snapshot.release_of(replica).map_or(0, |release| release.number),
        container: report.and_then(|report| report.container_id.clone()),
        addresses: replica.addresses.iter().map(|address| address.ip.to_string()).collect(),
        restarts: report.map_or(0, |report| report.restarts),
        started_at: report.and_then(|report| report.started_at.clone()),
        exit_code: report.and_then(|report| report.exit_code),
        reason: unknown_reason.or(reported),
        listeners: report.iter().flat_map(|report| &report.listeners).map(ToString::to_string).collect(),
        last_lines: report.map(|report| report.last_log_lines.clone()).unwrap_or_default(),
    }
}

/// Explains why replicas are stranded.
fn stranded_reason<'a>(replicas: impl Iterator<Item = &'a Replica>, hosts: &Hosts) -> Option<String> {
    let reasons: BTreeSet<String> =
        replicas.filter_map(|replica| hosts.get(&replica.host_id)?.unknown_reason()).collect();
    (!reasons.is_empty()).then(|| reasons.into_iter().collect::<Vec<_>>().join("; "))
}
