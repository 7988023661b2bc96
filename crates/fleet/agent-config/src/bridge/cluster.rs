//! Whether two instances of a Bridge manage the same cluster.

use std::collections::BTreeSet;

use fleet_model::{AgentDetail, ConnectionState};
use model::Attributes;
use opamp_proto::Part;
use opamp_proto::wire::{AgentDescription, ComponentHealth, EffectiveConfig, Message};

use super::resource;

/// Appears in every Bridge's description. Lets other agents be skipped without decoding.
const BRIDGE_MARKER: &[u8] = b"opamp-bridge";

fn decode<M: Message + Default>(bytes: Option<&[u8]>) -> Option<M> {
    M::decode(bytes?).ok()
}

/// What a Bridge reports about its cluster.
#[derive(Debug)]
pub struct Cluster {
    pub attributes: Attributes,
    uids: BTreeSet<String>,
    listed: BTreeSet<String>,
}

impl Cluster {
    /// Reads an agent's encoded parts; `None` if it is not a Bridge that reports its resources.
    pub fn of<'a>(part: impl Fn(Part) -> Option<&'a [u8]>) -> Option<Self> {
        part(Part::Description)?.windows(BRIDGE_MARKER.len()).find(|it| *it == BRIDGE_MARKER)?;
        let attributes =
            decode::<AgentDescription>(part(Part::Description)).map(fleet_model::attribute::from_description);
        let attributes = attributes.filter(super::is_bridge)?;
        let files = decode::<EffectiveConfig>(part(Part::EffectiveConfig))?.config_map.unwrap_or_default();
        let listed =
            decode::<ComponentHealth>(part(Part::Health)).map(super::listed_resources).unwrap_or_default();
        Some(Self { attributes, uids: resource::uids(&files.config_map), listed })
    }

    /// Whether `agent` is an earlier instance of this Bridge. `is_named` means that both report their token's only
    /// cluster name.
    pub fn is_same_bridge(&self, agent: &AgentDetail, is_named: bool) -> bool {
        let Some(old) = Self::of(|part| agent.parts.get(part).map(|bytes| &bytes[..])) else { return false };
        // A Bridge that still appears connected may be a second one, which manages other resources.
        let is_other =
            agent.summary.state != ConnectionState::Disconnected && !old.listed.is_subset(&self.listed);
        !is_other
            && old.attributes.text("service.namespace") == self.attributes.text("service.namespace")
            && (!old.uids.is_disjoint(&self.uids) || (is_named && old.uids.is_empty()))
    }
}
