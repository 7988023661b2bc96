//! Reads the effective configurations of a plan's agents, to judge a change over the local files of each.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use agent_config::ConfigFiles;
use agent_config::edit::local::Overlay;
use agent_config::outline::Outline;
use fleet_model::data_diff::DataEffect;
use opamp_proto::InstanceUid;
use opamp_proto::hash::sha256;
use opamp_proto::wire::{EffectiveConfig, Message as _};
use server_base::http::problem::ApiError;
use server_base::lock;

use crate::context::Context;

/// Number of effective configurations in memory at once.
const CHUNK_SIZE: usize = 50;
/// Number of results that are kept: those of about two plans.
const MAX_KEPT: usize = 1200;

#[derive(Debug, Clone)]
pub(super) struct Member {
    pub(super) uid: InstanceUid,
    pub(super) name: String,
    pub(super) applied: Arc<Outline>,
}

/// The revisions before and after a change.
#[derive(Debug, Clone)]
pub(super) struct Edit {
    overlay: Overlay,
    hash: [u8; 32],
}

impl Edit {
    pub(super) fn new(old: Option<&ConfigFiles>, new: Option<&ConfigFiles>) -> Self {
        let hashes = [old, new].map(|files| sha256(&files.map(ConfigFiles::hash).unwrap_or_default()));
        Self { overlay: Overlay::of(old, new), hash: sha256(hashes.as_flattened()) }
    }
}

/// Recent results by a hash of their inputs. Parsing reports is most of a plan's time, and a change repeats the plan
/// of its preview.
#[derive(Debug, Default)]
pub(crate) struct LocalEffects(Mutex<HashMap<[u8; 32], Option<Vec<DataEffect>>>>);

impl LocalEffects {
    fn get(&self, edit: &Edit, report: &[u8], applied: &Outline) -> Option<Vec<DataEffect>> {
        let mut inputs = edit.hash.to_vec();
        inputs.extend(sha256(report));
        inputs.extend(applied.digest().to_le_bytes());
        let key = sha256(&inputs);
        if let Some(known) = lock(&self.0).get(&key) {
            return known.clone();
        }
        let effective = EffectiveConfig::decode(report).ok()?.config_map?;
        let effects = edit.overlay.effects(&effective, applied);
        let mut kept = lock(&self.0);
        if kept.len() >= MAX_KEPT {
            kept.clear();
        }
        kept.insert(key, effects.clone());
        effects
    }
}

/// The effects on each member, in order; `None` for one that reports no local files.
pub(super) async fn effects(
    context: &Context,
    edit: &Edit,
    members: &[Member],
) -> Result<Vec<Option<Vec<DataEffect>>>, ApiError> {
    let mut all = Vec::new();
    for chunk in members.chunks(CHUNK_SIZE).map(<[Member]>::to_vec) {
        let uids = chunk.iter().map(|member| member.uid).collect();
        let mut reports = context.store.effective_configs(uids).await?;
        let (edit, known) = (edit.clone(), context.local_effects.clone());
        let judge = move |member: Member| known.get(&edit, &reports.remove(&member.uid)?, &member.applied);
        let judged = server_base::tasks::blocking(move || chunk.into_iter().map(judge).collect::<Vec<_>>());
        all.extend(judged.await.map_err(|error| ApiError::internal(&error))?);
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use agent_config::ConfigFile;

    use super::*;

    const LOCAL: &str = "extensions: {opamp: {}}\nreceivers: {otlp: {}}\nexporters: {debug: {}}\n\
        service: {pipelines: {logs: {receivers: [otlp], exporters: [debug]}}}\n";

    fn files(body: &str) -> ConfigFiles {
        ConfigFiles::try_new([ConfigFile::new("collector.yaml", None, body)]).unwrap()
    }

    fn report(body: &str) -> Vec<u8> {
        EffectiveConfig { config_map: Some(files(body).to_wire()) }.encode_to_vec()
    }

    fn export_to(exporter: &str) -> Edit {
        let body = format!("service: {{pipelines: {{logs: {{exporters: [{exporter}]}}}}}}\n");
        Edit::new(None, Some(&files(&body)))
    }

    #[test]
    fn a_result_is_reused_only_for_the_same_edit_and_report() {
        let (known, applied) = (LocalEffects::default(), Outline::default());
        let replaced = known.get(&export_to("file"), &report(LOCAL), &applied);
        assert!(replaced.as_ref().is_some_and(|effects| !effects.is_empty()));
        assert_eq!(known.get(&export_to("file"), &report(LOCAL), &applied), replaced);
        assert_eq!(lock(&known.0).len(), 1);
        assert_ne!(known.get(&export_to("debug"), &report(LOCAL), &applied), replaced);
        assert_eq!(known.get(&export_to("file"), &report("receivers: {}\n"), &applied), None);
    }
}
