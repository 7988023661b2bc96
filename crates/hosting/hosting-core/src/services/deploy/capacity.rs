//! Finds capacity for all new replicas of a plan, so that a plan that cannot fit is refused before anything changes.

use host_proto::id::HostId;
use hosting_model::hosting::{Phase, ProjectSnapshot, Release, Service};
use hosting_model::service::Order;
use scheduler::capacity::remaining_capacity;
use scheduler::{HostView, Refusal, place};

/// The hosts of a service's new replicas.
pub(super) struct ChosenHosts {
    /// One entry for each replica that fits.
    pub(super) hosts: Vec<HostId>,
    /// Whether the project's current hosts were sufficient.
    pub(super) fits_current_hosts: bool,
    /// Why the next replica could not be placed.
    pub(super) refusal: Option<String>,
}

/// Chooses hosts for `count` replicas. If `count` is 0, still checks that a host could run one.
pub(super) fn choose(
    snapshot: &ProjectSnapshot,
    service: &Service,
    release: &Release,
    hosts: &[HostView],
    count: usize,
) -> ChosenHosts {
    let mut chosen = ChosenHosts { hosts: Vec::new(), fits_current_hosts: true, refusal: None };
    while chosen.hosts.len() < count.max(1) {
        let placement = place(snapshot, service, release, hosts, &chosen.hosts);
        chosen.fits_current_hosts &= placement.fits_current_hosts;
        let Some(view) = hosts.iter().find(|it| Some(&it.host.id) == placement.host.as_ref()) else {
            let is_full = placement.refusals.values().any(|it| matches!(it, Refusal::NetworkFull { .. }));
            chosen.refusal = (count > 0 || !is_full).then(|| placement.failure_reason());
            break;
        };
        // Without a spread, a host takes replicas until it is full.
        let fit = match release.spec.placement.spread {
            Some(_) => 1,
            None => remaining_capacity(snapshot, service, release, view).map_or(count, |it| it.free),
        };
        let taken = fit.min(count.saturating_sub(chosen.hosts.len())).max(1);
        chosen.hosts.extend(std::iter::repeat_n(view.host.id.clone(), taken));
    }
    chosen
}

/// Reserves addresses for replicas on these hosts, so that later services see the reduced capacity.
pub(super) fn reserve(hosts: &mut [HostView], release: &Release, replicas: &[HostId]) {
    for view in hosts {
        let count = replicas.iter().filter(|it| **it == view.host.id).count();
        for network in &release.spec.shared.networks {
            *view.subnets.planned.entry(network.name.clone()).or_default() += count;
        }
    }
}

/// Returns a refusal for a stop-first update on an adopting host, which would take the old replica out of service and
/// never start the new one.
pub(super) fn blocked_by_adopting(
    snapshot: &ProjectSnapshot,
    service: &Service,
    release: &Release,
    hosts: &[HostView],
) -> Option<String> {
    if scheduler::storage::desired_order(snapshot, release) == Order::StartFirst
        && !scheduler::anonymous::in_use(snapshot, service)
    {
        return None;
    }
    let is_replaced = |it: &Release| it.container_hash != release.container_hash;
    let mut old = snapshot.replicas_of(&service.id).filter(|it| {
        it.phase == Phase::Serving && it.has_container() && snapshot.release_of(it).is_some_and(is_replaced)
    });
    let host = &old
        .find_map(|it| {
            let is_there = it.state() != host_proto::report::ReplicaState::Unknown;
            hosts
                .iter()
                .find(|view| view.host.id == it.host_id && view.host.adopting && !(view.retires && is_there))
        })?
        .host
        .name;
    Some(format!(
        "its update stops the old replica first, but {host} removes nothing after a server restore; run muster hosts set \
         {host} --adopting=false"
    ))
}
