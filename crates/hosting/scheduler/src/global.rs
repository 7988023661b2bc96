//! The replica numbers that a release should have. A global service has one for each eligible host.

use std::collections::BTreeMap;

use host_proto::id::HostId;
use hosting_model::hosting::{ProjectSnapshot, Release, Service};
use hosting_model::service::Scale;

use crate::anonymous;
use crate::host_view::HostView;
use crate::place::{eligible, matches_placement};

/// Replica numbers, each with the host that it must run on, if any.
pub type Slots = BTreeMap<u32, Option<HostId>>;

/// The slots of a release. `hosts` must be all hosts if it is global.
pub fn slots(snapshot: &ProjectSnapshot, service: &Service, release: &Release, hosts: &[HostView]) -> Slots {
    if release.spec.scale != Scale::Global {
        return (1..=release.spec.scale.count()).map(|number| (number, None)).collect();
    }
    let is_collector = release.spec.is_collector();
    let is_needed_on =
        |view: &HostView| !is_collector || crate::telemetry::needs_collector(snapshot, &view.host.id);
    let mut slots = Slots::new();
    // A Collector without sources has no replica, and that is no failure.
    if is_collector && !hosts.iter().any(is_needed_on) {
        return slots;
    }
    let mut vacant_hosts = Vec::new();
    for view in hosts.iter().filter(|view| is_needed_on(view) && matches_placement(release, view)) {
        let local = snapshot.replicas_of(&service.id).filter(|replica| replica.host_id == view.host.id);
        let own_number =
            local.map(|replica| replica.number).filter(|number| !slots.contains_key(number)).min();
        // A host keeps its replica even while it could not take a new one.
        if let Some(number) = own_number {
            slots.insert(number, Some(view.host.id.clone()));
        } else if eligible(snapshot, service, release, view) {
            vacant_hosts.push(&view.host.id);
        }
    }
    for host in vacant_hosts {
        let mut unassigned = (1..u32::MAX).filter(|number| !slots.contains_key(number));
        if let Some(number) = unassigned.find(|number| is_free_for(snapshot, service, *number, host)) {
            slots.insert(number, Some(host.clone()));
        }
    }
    if slots.is_empty() {
        // Placing this slot fails, which reports every host's refusal.
        slots.insert(1, None);
    }
    slots
}

fn is_free_for(snapshot: &ProjectSnapshot, service: &Service, number: u32, host: &HostId) -> bool {
    if snapshot.replicas_of(&service.id).any(|replica| replica.number == number) {
        return false;
    }
    // A number stays with its anonymous volumes.
    anonymous::volume_host(snapshot, service, number).is_none_or(|volume_host| volume_host == host)
}
