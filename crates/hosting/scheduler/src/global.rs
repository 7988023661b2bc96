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
    let mut slots = Slots::new();
    let mut vacant = Vec::new();
    let is_needed = |view: &&HostView| {
        !release.spec.is_collector() || crate::telemetry::needs_collector(snapshot, &view.host.id)
    };
    if release.spec.is_collector() && !hosts.iter().any(|it| is_needed(&it)) {
        return slots;
    }
    for view in hosts.iter().filter(is_needed).filter(|view| matches_placement(release, view)) {
        let existing = snapshot.replicas_of(&service.id).filter(|it| it.host_id == view.host.id);
        match existing.map(|it| it.number).filter(|number| !slots.contains_key(number)).min() {
            Some(number) => drop(slots.insert(number, Some(view.host.id.clone()))),
            None if eligible(snapshot, service, release, view) => vacant.push(&view.host.id),
            None => {}
        }
    }
    for host in vacant {
        let is_free = |number: &u32| {
            !slots.contains_key(number)
                && snapshot.replicas_of(&service.id).all(|it| it.number != *number)
                && anonymous::volume_host(snapshot, service, *number)
                    .is_none_or(|volume_host| volume_host == host)
        };
        let number = (1..u32::MAX).find(is_free);
        slots.extend(number.map(|number| (number, Some(host.clone()))));
    }
    if slots.is_empty() {
        // Placing this slot fails, which reports every host's refusal.
        slots.insert(1, None);
    }
    slots
}
