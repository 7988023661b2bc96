//! Spreads a service's replicas as evenly as possible over hosts, or over the values of a host label. It is a
//! preference: a host without the label is used when no other is eligible, and running replicas are not moved.

use std::collections::BTreeMap;

use host_proto::id::HostId;
use hosting_model::hosting::{ProjectSnapshot, Release, Service};
use hosting_model::service::Spread;

use crate::host_view::HostView;

/// Replica counts by spread value.
pub(crate) struct SpreadCounts<'a> {
    spread: &'a Spread,
    counts: BTreeMap<&'a str, usize>,
}

impl SpreadCounts<'_> {
    /// Ranks a host; lower is better.
    pub(crate) fn rank(&self, view: &HostView) -> (bool, usize) {
        match value(self.spread, view) {
            Some(value) => (false, self.counts.get(value).copied().unwrap_or(0)),
            None => (true, 0),
        }
    }
}

/// Counts a service's replicas, if it requests spreading. Only this release counts: other replicas are being replaced,
/// and would push the new ones away from their hosts.
pub(crate) fn count_replicas<'a>(
    snapshot: &'a ProjectSnapshot,
    service: &Service,
    release: &'a Release,
    hosts: &'a [HostView],
    pending: &[HostId],
) -> Option<SpreadCounts<'a>> {
    let spread = release.spec.placement.spread.as_ref()?;
    let is_same = |it: &&hosting_model::hosting::Replica| {
        snapshot.release_of(it).is_some_and(|other| other.container_hash == release.container_hash)
    };
    let existing =
        snapshot.replicas_of(&service.id).filter(|it| it.is_active()).filter(is_same).map(|it| &it.host_id);
    let mut counts = BTreeMap::new();
    for id in existing.chain(pending) {
        let view = hosts.iter().find(|view| view.host.id == *id);
        if let Some(value) = view.and_then(|view| value(spread, view)) {
            *counts.entry(value).or_default() += 1;
        }
    }
    Some(SpreadCounts { spread, counts })
}

/// Returns a host's value for a spread: its name or its label value.
pub fn value<'a>(spread: &Spread, view: &'a HostView) -> Option<&'a str> {
    match spread {
        Spread::Hosts => Some(view.host.name.as_str()),
        Spread::Label(key) => view.host.labels.get(key).map(String::as_str),
    }
}
