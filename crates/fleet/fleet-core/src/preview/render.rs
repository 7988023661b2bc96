//! Computes agents' configurations from their stored reports, using the same rules as for live agents. Used by previews
//! and the API, so it also covers agents that are offline or on another server.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use agent_config::ConfigFiles;
use agent_config::layers::{Conflict, provides, with_draft};
use agent_config::outline::Outline;
use bytes::Bytes;
use fleet_api::agents::Offered;
use fleet_api::impact::LayerConflict;
use fleet_api::layers::{RenderedConfig, RenderedPart, RenderedVariable};
use fleet_model::Slot;
use fleet_plan::compose::Composition;
use fleet_plan::stack::{Outcome, Part, Stack, Subject};
use fleet_store::agents::affected::{Described, Scope};
use model::Attributes;
use opamp_proto::InstanceUid;
use opamp_proto::wire::{
    AgentCapabilities as Bit, AgentDescription, Message as _, RemoteConfigStatus,
    RemoteConfigStatuses as Statuses,
};
use store::StoreError;

use super::{Configs, Plan};

/// An agent as it last described itself.
#[derive(Debug)]
pub struct StoredAgent {
    uid: InstanceUid,
    pub(super) attributes: Attributes,
    accepts_packages: bool,
    pub(super) accepts_config: bool,
    applied_hash: Bytes,
    running: Option<Arc<Outline>>,
}

impl Configs {
    /// An agent, if it is approved and accepts remote configuration.
    pub async fn stored_agent(&self, uid: InstanceUid) -> Result<Option<StoredAgent>, StoreError> {
        let found = self.store.affected_agents(Scope::Agent(uid), Vec::new(), true).await?;
        Ok(self.stored_agents(found.iter().map(|agent| agent.uid).collect()).await?.remove(&uid))
    }

    pub(super) async fn stored_agents(
        &self,
        uids: Vec<InstanceUid>,
    ) -> Result<HashMap<InstanceUid, StoredAgent>, StoreError> {
        let mut unsettled = Vec::new();
        let agent = |(uid, Described { description, status, capabilities }): (InstanceUid, Described)| {
            let attributes = AgentDescription::decode(description)
                .map(fleet_model::attribute::from_description)
                .unwrap_or_default();
            let status = RemoteConfigStatus::decode(status).unwrap_or_default();
            let is_unsettled =
                !matches!(Statuses::try_from(status.status), Ok(Statuses::Applied | Statuses::Unset));
            let running = self.ledger.lock().outline(uid);
            unsettled.extend((is_unsettled && running.is_none()).then_some(uid));
            let accepts_packages = capabilities.has(Bit::AcceptsPackages);
            let accepts_config = capabilities.has(Bit::AcceptsRemoteConfig);
            let applied_hash = status.last_remote_config_hash;
            (uid, StoredAgent { uid, attributes, accepts_packages, accepts_config, applied_hash, running })
        };
        let descriptions = self.store.descriptions(uids).await?;
        let mut agents: HashMap<_, _> = descriptions.into_iter().map(agent).collect();
        // A supervisor whose first configuration failed reports that hash, and runs nothing.
        for (uid, state) in self.store.agent_states(unsettled).await? {
            agents.entry(uid).and_modify(|agent| agent.running = state.is_idle.then(Arc::default));
        }
        Ok(agents)
    }
}

/// Describes the conflicts between an agent's parts. With `slot`, only those that involve that slot.
pub(super) fn conflicts(plan: &Plan, stack: &Stack, slot: Option<Slot>) -> Vec<LayerConflict> {
    let parts: Vec<_> =
        stack.parts.iter().filter_map(|part| Some((part.slot, plan.revision(part.revision?)?))).collect();
    let text = |Conflict { path, loser, winner }: &Conflict| {
        let ((loser_slot, loser), (winner_slot, winner)) = (parts.get(*loser)?, parts.get(*winner)?);
        let is_involved = slot.is_none_or(|slot| [*loser_slot, *winner_slot].contains(&slot));
        is_involved.then(|| LayerConflict {
            id: format!("{}/{}/{path}", winner.config, loser.config),
            detail: format!("{path}: {} overrides {}", winner.config, loser.config),
            agents: 0,
        })
    };
    stack.rendering().iter().flat_map(|it| &it.composition.conflicts).filter_map(text).collect()
}

impl StoredAgent {
    /// Returns its stack under a plan, even if it has only a plain base.
    pub(super) fn stack(&self, plan: &Plan) -> Stack {
        let desired =
            plan.desired(Slot::Config, self.uid, plan.winner(Slot::Config, self.uid, &self.attributes));
        let desired = plan.paired(desired, (self.uid, &self.attributes), self.accepts_packages);
        let agent = Subject {
            uid: self.uid,
            accepts_packages: self.accepts_packages,
            attributes: &self.attributes,
            applied_hash: &self.applied_hash,
            running: self.running.as_ref(),
        };
        Stack::new(plan, agent, desired).unwrap_or_else(|| Stack::plain(desired))
    }

    /// What it would get from a draft of the configuration `name`, with references in place of secrets.
    pub fn with_draft(
        &self,
        plan: &Plan,
        draft: &ConfigFiles,
        name: Option<&str>,
    ) -> Result<ConfigFiles, String> {
        let loaded = self.stack(plan).parts.into_iter().filter_map(|part| plan.revision(part.revision?));
        let parts: Vec<_> = loaded.filter_map(|it| Some((it.config.as_str(), it.files.as_ref()?))).collect();
        let composition =
            Arc::new(Composition::of(plan, &with_draft(&parts, name, draft), true, Vec::new())?);
        let rendering = composition
            .render(&plan.secrets, plan.labels(self.uid), &self.attributes)
            .map_err(|it| it.text)?;
        rendering.files().ok_or_else(|| "the merged files are too large".to_owned())
    }

    /// Its offer without the files' text, and the files with references in place of secrets.
    pub(crate) fn offered(&self, plan: &Plan) -> Option<(Offered, ConfigFiles)> {
        self.offered_by(plan, &self.stack(plan))
    }

    fn offered_by(&self, plan: &Plan, stack: &Stack) -> Option<(Offered, ConfigFiles)> {
        let first = plan.revision(stack.parts.iter().find_map(|part| part.revision)?)?;
        let hash = hex::encode(stack.offer(plan, self.uid)?.hash());
        let files = stack.rendering().map_or_else(|| first.files.clone(), |rendering| rendering.files())?;
        let offered =
            Offered { config: first.config.clone(), revision: first.number, hash, files: Vec::new() };
        Some((offered, files))
    }

    /// Describes its configuration and the source of each part, with secrets masked.
    pub fn describe(&self, plan: &Plan) -> RenderedConfig {
        let (stack, mut json) = (self.stack(plan), RenderedConfig::default());
        if let Some((offered, files)) = self.offered_by(plan, &stack) {
            json.hash = Some(offered.hash);
            json.files = masked(&files);
        }
        if let Outcome::Withheld(reason) = &stack.outcome {
            json.withheld = Some(reason.text.clone());
        }
        json.parts = stack.parts.iter().filter_map(|part| describe_part(plan, part)).collect();
        json.conflicts = conflicts(plan, &stack, None).into_iter().map(|it| it.detail).collect();
        let Some(rendering) = stack.rendering() else { return json };
        let mut variables = BTreeMap::new();
        for variable in rendering.composition.variables() {
            let found = rendering.composition.lookup(variable, plan.labels(self.uid), &self.attributes);
            let Some((value, source)) = found else { continue };
            let (mut rendered, prefix) = (RenderedVariable::default(), format!("{}=", variable.key));
            // Mask the value together with its key, which may identify it as a secret.
            let line = plan.secrets.mask(&format!("{prefix}{value}"));
            line.strip_prefix(&prefix).unwrap_or(redact::MASK).clone_into(&mut rendered.value);
            rendered.key = variable.key.clone();
            rendered.source = source.into();
            variables
                .insert((rendered.key.clone(), rendered.source.clone(), rendered.value.clone()), rendered);
        }
        json.variables = variables.into_values().collect();
        json
    }
}

/// Returns the files with secrets masked.
pub(crate) fn masked(files: &ConfigFiles) -> Vec<fleet_api::agents::ConfigFile> {
    let mask_file = |file: &agent_config::ConfigFile| {
        let masked = redact::redact_file(&file.content_type, &file.body);
        fleet_api::agents::ConfigFile {
            name: file.name.clone(),
            content_type: file.content_type.clone(),
            redacted: masked.masked > 0,
            body: masked.text,
            encoding: fleet_model::states::Encoding::Utf8.into(),
        }
    };
    files.iter().map(mask_file).collect()
}

fn describe_part(plan: &Plan, part: &Part) -> Option<RenderedPart> {
    let assignment = part.desired.assignment().and_then(|id| plan.assignment(id));
    let loaded = part.revision.and_then(|id| plan.revision(id));
    let mut json = RenderedPart::default();
    json.config.clone_from(&loaded.or_else(|| plan.revision(assignment?.goal()?))?.config);
    json.revision = loaded.map(|loaded| loaded.number);
    json.assignment = assignment.map(|one| one.id.to_string());
    json.layer = part.slot.is_layer();
    json.provides = loaded.and_then(|loaded| loaded.files.as_ref()).map(provides).unwrap_or_default();
    json.reason = part.refusal.as_ref().map(|it| it.text.clone());
    Some(json)
}
