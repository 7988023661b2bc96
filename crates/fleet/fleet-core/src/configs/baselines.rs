//! Rollback baselines: what agents ran before a rollout, when that was not a revision. This is a Collector's local or
//! foreign configuration, or the resources that a revision replaces on an OpAMP Bridge. A baseline is sealed and stored
//! before the offer that replaces it is sent. The plan holds the baselines of rolled-back rollouts.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use agent_config::bridge::Files;
use agent_config::{ConfigFiles, restore};
use bytes::Bytes;
use fleet_plan::baselines::SEAL_CONTEXT;
use fleet_plan::secrets::Secrets;
use fleet_store::assignments::AgentBaseline;
use model::{AssignmentId, RevisionId};
use opamp_proto::wire::{AgentConfigMap, EffectiveConfig, Message as _};
use opamp_proto::{InstanceUid, Part};
use opamp_server::Server;
use server_base::lock;
use store::StoreError;

use super::guard::Attempt;
use super::{Configs, Plan};
use crate::opamp::{Endpoint, LiveAgent};

/// Maximum number of effective configurations held in memory at once.
const CHUNK_SIZE: usize = 500;

/// Bridge baselines waiting to be stored.
pub(super) type UnsavedBaselines = HashMap<InstanceUid, (AgentBaseline, Attempt)>;

/// An agent whose current configuration is not a revision.
pub(crate) struct BaselineCandidate {
    pub(crate) agent: Arc<LiveAgent>,
    /// Whether that configuration came from a server rather than local files.
    pub(crate) is_remote: bool,
    /// Whether its name identifies it as a Collector.
    pub(crate) is_collector: bool,
}

impl BaselineCandidate {
    /// Returns the stored effective configuration, or `None` if it came from a server and may be outdated, since it
    /// would be offered verbatim.
    fn current(&self, stored: Option<Bytes>) -> Option<Bytes> {
        let reported = self.agent.read(|session| session.part(Part::EffectiveConfig).cloned());
        let is_current =
            |stored: &Bytes| reported.is_some_and(|it| self.agent.data().is_stored_as(&it, stored));
        stored.filter(|stored| !self.is_remote || is_current(stored))
    }
}

/// The hash and the sealed files that restore a stored effective configuration.
fn seal(
    secrets: &Secrets,
    effective: Option<&Bytes>,
    candidate: &BaselineCandidate,
) -> Option<(Vec<u8>, Vec<u8>)> {
    let files: ConfigFiles = match effective {
        Some(bytes) => restore::restore(
            &EffectiveConfig::decode(bytes.clone()).ok()?.config_map?.config_map,
            candidate.is_remote,
        )?,
        // Its local files may have pipelines, and the empty map would stop it.
        None => restore::local_only().filter(|_| candidate.is_collector && !candidate.is_remote)?,
    };
    // Stored secrets were scrubbed to their references, which this fills in again.
    let encoded = secrets.render(&files).ok()?.to_wire().encode_to_vec();
    // Viewers see the hash, and an unkeyed one would let them test guesses of secrets.
    let hash = match Some(&files) == restore::local_only().as_ref() {
        true => files.hash().to_vec(),
        false => secrets.sealer.fingerprint(SEAL_CONTEXT, &encoded).to_vec(),
    };
    Some((hash, secrets.sealer.seal(SEAL_CONTEXT, &encoded).ok()?.ciphertext))
}

impl Configs {
    /// Stores the baselines of agents that an assignment is about to release. Returns those that have one.
    pub(crate) async fn save_baselines(
        &self,
        plan: &Plan,
        assignment: AssignmentId,
        mut candidates: Vec<BaselineCandidate>,
    ) -> Result<HashSet<InstanceUid>, StoreError> {
        let mut saved = HashSet::new();
        while !candidates.is_empty() {
            let chunk = candidates.split_off(candidates.len().saturating_sub(CHUNK_SIZE));
            let uids = chunk.iter().map(|item| item.agent.instance_uid()).collect();
            let (mut stored, secrets) = (self.store.effective_configs(uids).await?, plan.secrets.clone());
            let seal_all = move || {
                let mut cache = HashMap::new();
                let baseline = |item: &BaselineCandidate| {
                    let uid = item.agent.instance_uid();
                    let effective = item.current(stored.remove(&uid));
                    let entry = cache.entry((effective.clone(), item.is_remote, item.is_collector));
                    let (hash, sealed) =
                        entry.or_insert_with(|| seal(&secrets, effective.as_ref(), item)).clone()?;
                    Some(AgentBaseline { assignment, uid, revision: None, hash, sealed })
                };
                chunk.iter().filter_map(baseline).collect::<Vec<_>>()
            };
            let baselines = server_base::tasks::blocking(seal_all)
                .await
                .map_err(|_| StoreError::Missing("a baseline"))?;
            saved.extend(baselines.iter().map(|item| item.uid));
            if !baselines.is_empty() {
                self.store.put_baselines(baselines).await?;
            }
        }
        Ok(saved)
    }

    /// Queues the resources that a revision is about to replace on a Bridge.
    pub(super) fn save_resources(
        &self,
        uid: InstanceUid,
        (assignment, revision): (AssignmentId, RevisionId),
        attempt: Attempt,
        config_map: Files,
    ) {
        let encoded = AgentConfigMap { config_map }.encode_to_vec();
        if let Ok(sealed) =
            self.plan().secrets.sealer.seal(SEAL_CONTEXT, &encoded).map(|sealed| sealed.ciphertext)
        {
            let baseline = AgentBaseline {
                assignment,
                uid,
                revision: Some(revision),
                hash: attempt.hash.to_vec(),
                sealed,
            };
            lock(&self.unsaved_baselines).insert(uid, (baseline, attempt));
            self.wake.notify_one();
        }
    }

    /// Stores queued baselines and unblocks the offers to those Bridges. After an error, their next report queues them
    /// again.
    pub(crate) async fn flush_baselines(&self, server: &Server<Endpoint>) -> Result<(), StoreError> {
        let unsaved = std::mem::take(&mut *lock(&self.unsaved_baselines));
        if unsaved.is_empty() {
            return Ok(());
        }
        self.store.put_baselines(unsaved.values().map(|(baseline, _)| baseline.clone()).collect()).await?;
        for (uid, (_, attempt)) in unsaved {
            let Some(agent) = server.agents().get(uid) else { continue };
            if let Some(bridge) =
                agent.data().config_tracker().as_mut().and_then(|tracker| tracker.bridge.as_mut())
            {
                bridge.saved = Some(attempt);
            }
            self.offer_again(&agent);
        }
        Ok(())
    }
}
