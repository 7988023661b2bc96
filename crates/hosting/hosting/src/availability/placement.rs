//! Explains where the replicas of a service are.

use hosting_api::availability::{ReplicaPlacement, ServicePlacement};
use hosting_model::hosting::{ProjectSnapshot, Replica, Service};
use hosting_model::service::Placement;
use scheduler::host_view::find_view;
use scheduler::mobility::{Pin, pin};
use scheduler::{HostView, place};

/// Explains a service's placement. `hosts` must contain all hosts.
pub(super) fn explain(snapshot: &ProjectSnapshot, service: &Service, hosts: &[HostView]) -> ServicePlacement {
    let decision =
        snapshot.desired(service).release.map(|release| place(snapshot, service, release, hosts, &[]));
    let refusals = decision
        .into_iter()
        .flat_map(|decision| decision.refusals)
        .map(|(host, reason)| (host, reason.to_string()));
    let replicas =
        snapshot.replicas_of(&service.id).filter_map(|replica| explain_replica(snapshot, replica, hosts));
    ServicePlacement { replicas: replicas.collect(), refusals: refusals.collect() }
}

fn explain_replica(
    snapshot: &ProjectSnapshot,
    replica: &Replica,
    hosts: &[HostView],
) -> Option<ReplicaPlacement> {
    let host = &find_view(hosts, &replica.host_id)?.host;
    let placement = &snapshot.release_of(replica)?.spec.placement;
    let pin = pin(snapshot, replica, host);
    let mut reason = main_reason(pin.as_ref(), vacated_host(snapshot, replica, hosts), placement);
    if let Some(selector) = &placement.selector {
        reason.push_str(&format!("; limited to {selector}"));
    }
    Some(ReplicaPlacement {
        id: replica.id.to_string(),
        number: replica.number,
        host: host.name.clone(),
        reason,
        pinned_by: pin.map(|pin| pin.to_string()),
    })
}

/// The failed or draining host that has an earlier replica with the same number.
fn vacated_host<'a>(
    snapshot: &ProjectSnapshot,
    replica: &Replica,
    hosts: &'a [HostView],
) -> Option<&'a HostView> {
    let earlier = snapshot
        .replicas_of(&replica.service_id)
        .filter(|other| other.number == replica.number && other.created_at < replica.created_at);
    let mut their_hosts = earlier.filter_map(|other| find_view(hosts, &other.host_id));
    their_hosts.find(|view| view.failed_over || view.host.mode.is_draining())
}

fn main_reason(pin: Option<&Pin>, vacated: Option<&HostView>, placement: &Placement) -> String {
    // The other pins keep a replica on its host, but did not choose that host.
    if let Some(pin @ (Pin::Global | Pin::Named | Pin::Data(_) | Pin::Namespace)) = pin {
        return pin.to_string();
    }
    if let Some(view) = vacated {
        let cause = if view.failed_over { "failed over" } else { "drained" };
        return format!("{cause} from {}", view.host.name);
    }
    match &placement.spread {
        Some(spread) => format!("spread by {spread}"),
        None => "hosts of the same project come first, then those with fewer replicas".to_owned(),
    }
}
