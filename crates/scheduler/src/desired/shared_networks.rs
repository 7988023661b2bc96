//! Networks that projects share. Each project has its own record of such a network; the host gets one.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::desired::{DesiredState, DnsRecord, Egress};
use host_proto::id::{NetworkId, ProjectId};
use model::hosting::ProjectWorld;

/// Replaces joined networks by the ones they join, and makes names resolve across them.
pub(super) fn merge(projects: &[ProjectWorld], state: &mut DesiredState) {
    let places = projects.iter().flat_map(|it| &it.networks).filter(|it| it.spec.joined.is_some());
    let joined: BTreeMap<&NetworkId, &NetworkId> = places.map(|it| (&it.id, it.engine_id())).collect();
    if joined.is_empty() {
        return;
    }
    let networks = state.networks.iter_mut().map(|it| &mut it.id);
    let attachments = state.replicas.iter_mut().flat_map(|it| &mut it.networks).map(|it| &mut it.network_id);
    let answers = state.dns.records.iter_mut().flat_map(|it| &mut it.values).map(|it| &mut it.network_id);
    for id in networks.chain(attachments).chain(answers) {
        if let Some(shared) = joined.get(id) {
            id.clone_from(shared);
        }
    }
    // A network is internal if any project says so.
    state.networks.sort_by_key(|it| (it.id.clone(), it.egress == Egress::Allow, it.project_id.clone()));
    state.networks.dedup_by(|a, b| a.id == b.id);
    share_names(state);
}

/// A query is answered from the zone of the network that it arrives on, filtered by the asker's networks. So each zone
/// needs the names of every network that its askers are on.
fn share_names(state: &mut DesiredState) {
    let mut visible: BTreeMap<&ProjectId, BTreeSet<&NetworkId>> = BTreeMap::new();
    for replica in &state.replicas {
        let ids = || replica.networks.iter().map(|it| &it.network_id);
        for network in state.networks.iter().filter(|it| ids().any(|id| *id == it.id)) {
            visible.entry(&network.project_id).or_default().extend(ids());
        }
    }
    let mut copies = Vec::new();
    for (project, networks) in visible {
        for record in state.dns.records.iter().filter(|it| it.project_id != *project) {
            let values: Vec<_> =
                record.values.iter().filter(|it| networks.contains(&it.network_id)).cloned().collect();
            if !values.is_empty() {
                copies.push(DnsRecord { project_id: project.clone(), values, ..record.clone() });
            }
        }
    }
    state.dns.records.extend(copies);
}
