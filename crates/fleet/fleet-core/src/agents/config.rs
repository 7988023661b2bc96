//! An agent's assigned configuration and its state, as API types. Read from memory while the agent is connected, and
//! from the store otherwise.

use agent_config::ConfigFiles;
use agent_config::scrub;
use agent_config::secret::Scrubber;
use bytes::Bytes;
use fleet_api::agents::{AgentConfig, Drift, Offered};
use fleet_model::{ConfigPlacement, ConfigState, ReasonKind};
use fleet_store::{RevisionRow, StoredFile};
use opamp_proto::InstanceUid;

use super::sessions::Session;
use crate::configs::{Plan, to_config_files};
use crate::preview::render::masked;

/// Returns an agent's placement, preferring the live session to the store.
pub(super) fn resolve_placement(live: Option<&Session>, stored: Option<ConfigPlacement>) -> ConfigPlacement {
    live.map(|session| session.placement.clone()).or(stored).unwrap_or(ConfigPlacement::UNMANAGED)
}

pub(super) fn current(
    plan: &Plan,
    uid: InstanceUid,
    live: Option<&Session>,
    stored: Option<ConfigPlacement>,
) -> AgentConfig {
    to_api(plan, uid, resolve_placement(live, stored))
}

/// Converts a placement to its API representation.
pub(super) fn to_api(plan: &Plan, uid: InstanceUid, placement: ConfigPlacement) -> AgentConfig {
    let ConfigPlacement { state, assignment, revision, reason, cause, .. } = placement;
    let revision_info = revision.and_then(|id| plan.revision(id));
    AgentConfig {
        state: state.as_str().to_owned(),
        config: revision_info.map(|revision_info| revision_info.config.clone()),
        revision: revision_info.map(|revision_info| revision_info.number),
        assignment: assignment.map(|id| id.to_string()),
        pinned: state != ConfigState::Unmanaged && plan.pinned(uid).is_some(),
        reason: (!reason.is_empty())
            .then(|| if state == ConfigState::Failed { plan.secrets.mask(&reason) } else { reason }),
        failed_layers: match cause {
            ReasonKind::FailedLayers(names) => Some(names.into()),
            _ => None,
        },
    }
}

/// Returns the offer with secrets masked, and the drift of the effective configuration.
pub(super) fn compare(
    plan: &Plan,
    config: String,
    row: RevisionRow,
    files: Vec<StoredFile>,
    effective: Option<Bytes>,
) -> (Option<Offered>, Option<Vec<Drift>>) {
    let Ok(files) = to_config_files(&files) else { return (None, None) };
    let offered = Offered {
        config,
        revision: row.number,
        hash: hex::encode(
            plan.revision(row.id).and_then(|known| known.offer()).map_or(&row.hash[..], |offer| offer.hash()),
        ),
        files: Vec::new(),
    };
    with_drift(plan, (offered, files), effective)
}

/// Adds the masked files to an offer, and compares them with the effective configuration.
pub(super) fn with_drift(
    plan: &Plan,
    (offered, files): (Offered, ConfigFiles),
    effective: Option<Bytes>,
) -> (Option<Offered>, Option<Vec<Drift>>) {
    let drift = effective.and_then(|effective| differences(&plan.secrets.scrubber, &files, effective));
    (Some(Offered { files: masked(&files), ..offered }), drift)
}

fn differences(scrubber: &Scrubber, files: &ConfigFiles, effective: Bytes) -> Option<Vec<Drift>> {
    let found = scrub::drift(scrubber, files, effective)?;
    let convert = |drift: agent_config::Drift| Drift {
        path: drift.path,
        offered: drift.offered,
        effective: drift.effective,
    };
    Some(found.into_iter().map(convert).collect())
}
