//! Networks that projects share. Each project has its own record of such a network; the host gets one.

use std::collections::BTreeMap;

use host_proto::desired::{DesiredState, Egress};
use host_proto::id::NetworkId;
use hosting_model::hosting::ProjectSnapshot;

/// Replaces joined networks by the ones they join.
pub(super) fn merge(projects: &[&ProjectSnapshot], state: &mut DesiredState) {
    let placements = projects.iter().flat_map(|it| &it.networks).filter(|it| it.spec.joined.is_some());
    let joined: BTreeMap<&NetworkId, &NetworkId> = placements.map(|it| (&it.id, it.engine_id())).collect();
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
    // A network is internal if any project declares it internal.
    state.networks.sort_by_key(|it| (it.id.clone(), it.egress == Egress::Allow, it.project_id.clone()));
    state.networks.dedup_by(|a, b| a.id == b.id);
}
