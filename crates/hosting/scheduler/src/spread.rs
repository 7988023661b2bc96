//! Spreads a service's replicas as evenly as possible over hosts, or over the values of a host label. It is a
//! preference: a host without the label is used when no other is eligible, and running replicas are not moved.

use std::collections::BTreeMap;

use host_proto::id::HostId;
use hosting_model::hosting::{ProjectSnapshot, Release, Service};
use hosting_model::service::Spread;

use crate::host_view::{HostView, find_view};
use crate::step::runs_container_of;

/// Replica counts by spread value.
pub(crate) struct SpreadCounts<'a> {
    spread: &'a Spread,
    counts: BTreeMap<&'a str, usize>,
}

/// How well a host evens out a spread; lower is better.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SpreadRank {
    /// The number of replicas on hosts with the same value.
    Replicas(usize),
    Unlabelled,
}

impl SpreadCounts<'_> {
    pub(crate) fn rank(&self, view: &HostView) -> SpreadRank {
        match value(self.spread, view) {
            Some(value) => SpreadRank::Replicas(self.counts.get(value).copied().unwrap_or(0)),
            None => SpreadRank::Unlabelled,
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
    let existing = snapshot
        .replicas_of(&service.id)
        .filter(|replica| replica.is_active() && runs_container_of(snapshot, replica, release));
    let mut counts = BTreeMap::new();
    for id in existing.map(|replica| &replica.host_id).chain(pending) {
        if let Some(value) = find_view(hosts, id).and_then(|view| value(spread, view)) {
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
