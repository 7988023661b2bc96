//! Explains where the replicas of a service are.

use hosting_api::availability::{ReplicaPlacement, ServicePlacement};
use hosting_model::hosting::{ProjectSnapshot, Replica, Service};
use scheduler::mobility::{Pin, pin};
use scheduler::{HostView, place};

/// Explains a service's placement. `hosts` must contain all hosts.
pub(super) fn explain(snapshot: &ProjectSnapshot, service: &Service, hosts: &[HostView]) -> ServicePlacement {
    let decision =
        snapshot.desired(service).release.map(|release| place(snapshot, service, release, hosts, &[]));
    let refusals =
        decision.into_iter().flat_map(|it| it.refusals).map(|(host, reason)| (host, reason.to_string()));
    let replicas = snapshot.replicas_of(&service.id).filter_map(|it| replica(snapshot, it, hosts));
    ServicePlacement { replicas: replicas.collect(), refusals: refusals.collect() }
}

fn replica(snapshot: &ProjectSnapshot, replica: &Replica, hosts: &[HostView]) -> Option<ReplicaPlacement> {
    let view = |replica: &Replica| hosts.iter().find(|view| view.host.id == replica.host_id);
    let host = &view(replica)?.host;
    let placement = &snapshot.release_of(replica)?.spec.placement;
    let pin = pin(snapshot, replica, host);
    let copies = snapshot
        .replicas_of(&replica.service_id)
        .filter(|it| it.number == replica.number && it.created_at < replica.created_at);
    let source = copies.filter_map(view).find(|it| it.failed_over || it.host.mode.is_draining());
    let mut reason = match (&pin, source, &placement.spread) {
        (Some(pin @ (Pin::Global | Pin::Named | Pin::Data(_) | Pin::Namespace)), ..) => pin.to_string(),
        (_, Some(from), _) if from.failed_over => format!("failed over from {}", from.host.name),
        (_, Some(from), _) => format!("drained from {}", from.host.name),
        (.., Some(over)) => format!("spread by {over}"),
        _ => "hosts of the same project come first, then those with fewer replicas".to_owned(),
    };
    reason.extend(placement.selector.iter().map(|selector| format!("; limited to {selector}")));
    Some(ReplicaPlacement {
        id: replica.id.to_string(),
        number: replica.number,
        host: host.name.clone(),
        reason,
        pinned_by: pin.map(|it| it.to_string()),
    })
}
