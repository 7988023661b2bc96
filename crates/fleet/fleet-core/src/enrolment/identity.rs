//! Recognises a restarted Kubernetes OpAMP Bridge. A Bridge generates a new `instance_uid` at each start and is
//! reassigned its previous one, so it keeps its labels, pin, approval and place in rollouts.
//!
//! Labels can select secrets, so a name that any holder of a shared token could claim is not enough. The Bridge must
//! report a resource with the same UID. Without resources, its token must serve only one cluster name.

use std::collections::BTreeSet;

use agent_config::bridge::{self, resource};
use fleet_model::{AgentDetail, ConnectionState};
use fleet_store::Store;
use model::{Attributes, CredentialId};
use opamp_proto::wire::{AgentDescription, ComponentHealth, EffectiveConfig, Message};
use opamp_proto::{InstanceUid, Part};
use opamp_server::StatusReport;
use store::StoreError;

const CLUSTER_NAME_KEY: &str = "k8s.cluster.name";
/// Appears in every Bridge's description. Lets other agents be skipped without decoding.
const BRIDGE_MARKER: &[u8] = b"opamp-bridge";

fn decode<M: Message + Default>(bytes: Option<&[u8]>) -> Option<M> {
    M::decode(bytes?).ok()
}

/// What a Bridge reports about its cluster.
struct Cluster {
    attributes: Attributes,
    uids: BTreeSet<String>,
    listed: BTreeSet<String>,
}

impl Cluster {
    fn of<'a>(part: impl Fn(Part) -> Option<&'a [u8]>) -> Option<Self> {
        let attributes = decode::<AgentDescription>(part(Part::Description)).map(Attributes::from);
        let attributes = attributes.filter(bridge::is_bridge)?;
        let files = decode::<EffectiveConfig>(part(Part::EffectiveConfig))?.config_map.unwrap_or_default();
        let listed =
            decode::<ComponentHealth>(part(Part::Health)).map(bridge::listed_resources).unwrap_or_default();
        Some(Self { attributes, uids: resource::uids(&files.config_map), listed })
    }

    /// Whether `agent` is an earlier instance of this Bridge. `is_named` means that both report their token's only
    /// cluster name.
    fn is_same_bridge(&self, agent: &AgentDetail, is_named: bool) -> bool {
        let Some(old) = Self::of(|part| agent.parts.get(part).map(|bytes| &bytes[..])) else { return false };
        // A Bridge that still appears connected may be a second one, which manages other resources.
        let is_other =
            agent.summary.state != ConnectionState::Disconnected && !old.listed.is_subset(&self.listed);
        !is_other
            && old.attributes.text("service.namespace") == self.attributes.text("service.namespace")
            && (!old.uids.is_disjoint(&self.uids) || (is_named && old.uids.is_empty()))
    }
}

/// The `instance_uid` that a Bridge had before it restarted. `None` for any other agent.
pub(crate) async fn previous_uid(
    store: &Store,
    token: CredentialId,
    uid: InstanceUid,
    first: &StatusReport<'_>,
) -> Result<Option<InstanceUid>, StoreError> {
    let is_marked = first
        .raw(Part::Description)
        .is_some_and(|it| it.windows(BRIDGE_MARKER.len()).any(|it| it == BRIDGE_MARKER));
    let Some(new) = is_marked.then(|| Cluster::of(|part| first.raw(part))).flatten() else { return Ok(None) };
    if token == fleet_store::trust::NO_TOKEN || store.agent_binding(uid).await?.is_some() {
        return Ok(None);
    }
    let known = store.agents_of_token(token, new.attributes.text("service.name").unwrap_or_default()).await?;
    let name = new.attributes.text(CLUSTER_NAME_KEY);
    let is_named = name.is_some()
        && known
            .iter()
            .all(|(_, it)| it.text(CLUSTER_NAME_KEY).is_none() || it.text(CLUSTER_NAME_KEY) == name);
    for (old, attributes) in known {
        let previous_name = attributes.text(CLUSTER_NAME_KEY);
        if name.is_some() && previous_name.is_some() && previous_name != name {
            continue;
        }
        if store
            .get_agent(old)
            .await?
            .is_some_and(|agent| new.is_same_bridge(&agent, is_named && previous_name == name))
        {
            return Ok(Some(old));
        }
    }
    Ok(None)
}
