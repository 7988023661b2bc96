//! The configurations that agents ran before their first rollout, which a rollback restores.

use std::collections::HashMap;
use std::sync::Arc;

use agent_config::bridge::Files;
use fleet_store::Store;
use fleet_store::assignments::AgentBaseline;
use model::AssignmentId;
use opamp_proto::InstanceUid;
use opamp_proto::server::ConfigOffer;
use opamp_proto::wire::{AgentConfigMap, Message as _};
use server_base::secrets::Sealer;
use store::StoreError;

pub const SEAL_CONTEXT: &str = "agent-baseline";

/// The baselines of rollouts that were rolled back.
#[derive(Default)]
pub struct Baselines {
    configs: HashMap<InstanceUid, Vec<(AssignmentId, Arc<ConfigOffer>)>>,
    /// Oldest revision first.
    resources: HashMap<InstanceUid, Vec<Replaced>>,
}

/// The resources that the revision with this hash replaced on a Bridge.
struct Replaced {
    assignment: AssignmentId,
    hash: Vec<u8>,
    files: Files,
}

impl std::fmt::Debug for Baselines {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Baselines").finish_non_exhaustive()
    }
}

impl Baselines {
    pub(crate) async fn load(store: &Store, sealer: &Sealer) -> Result<Self, StoreError> {
        let open = |sealed: Vec<u8>| {
            let bytes = sealer.open_ciphertext(SEAL_CONTEXT, sealed).ok();
            bytes
                .and_then(|bytes| AgentConfigMap::decode(&bytes[..]).ok())
                .ok_or(StoreError::Corrupt("baseline"))
        };
        let (mut all, mut by_hash) = (Self::default(), HashMap::new());
        for AgentBaseline { assignment, uid, revision, hash, sealed } in store.rolled_back_baselines().await?
        {
            if revision.is_some() {
                let files = open(sealed)?.config_map;
                all.resources.entry(uid).or_default().push(Replaced { assignment, hash, files });
                continue;
            }
            if !by_hash.contains_key(&hash) {
                by_hash.insert(hash.clone(), ConfigOffer::with_hash(open(sealed)?, hash.clone().into()));
            }
            all.configs.entry(uid).or_default().push((assignment, by_hash[&hash].clone()));
        }
        Ok(all)
    }

    /// The configurations that rollbacks return an agent to, by assignment.
    pub(crate) fn configs(&self, uid: InstanceUid) -> &[(AssignmentId, Arc<ConfigOffer>)] {
        self.configs.get(&uid).map_or(&[], Vec::as_slice)
    }

    /// Returns the resources to restore on a Bridge, if its current hash belongs to a rolled-back revision.
    pub fn resources(&self, uid: InstanceUid, reported_hash: &[u8]) -> Option<Files> {
        let all = self.resources.get(&uid)?;
        let assignment = all.iter().find(|item| item.hash == reported_hash)?.assignment;
        let newest_first = all.iter().rev().filter(|item| item.assignment == assignment);
        Some(newest_first.flat_map(|item| item.files.clone()).collect())
    }
}
