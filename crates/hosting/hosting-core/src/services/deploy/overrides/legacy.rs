//! Migrates an intent that was stored without overrides, by replaying the project's deployments.

use host_proto::id::ReleaseId;
use hosting_api::services::source::Commit;
use hosting_model::hosting::{
    Deployment, DeploymentId, DeploymentItem, DeploymentState, ProjectSnapshot, Release,
};
use hosting_model::states::OverrideKind;

use super::{Overrides, ProjectIntent, is_removed};

pub(crate) struct LegacyHistory {
    /// Newest first.
    pub(crate) deployments: Vec<Deployment>,
    /// The deployments that came with Compose files. The others are an operator's actions.
    pub(crate) with_files: Vec<DeploymentId>,
}

impl LegacyHistory {
    /// The deployments that were not rolled back, oldest first.
    fn effective(&self) -> impl Iterator<Item = &Deployment> {
        let all = self.deployments.iter().rev();
        all.filter(|deployment| {
            !matches!(deployment.state, DeploymentState::RollingBack | DeploymentState::RolledBack)
        })
    }

    /// The items whose releases [`infer_overrides`] compares.
    pub(crate) fn actions(&self) -> Vec<&DeploymentItem> {
        let actions = self.effective().filter(|deployment| !self.with_files.contains(&deployment.id));
        actions.flat_map(|deployment| &deployment.items).collect()
    }
}

pub(crate) fn infer_overrides(
    intent: &mut ProjectIntent,
    snapshot: &ProjectSnapshot,
    history: &LegacyHistory,
    releases: &[Release],
) {
    let mut follows_git = false;
    for deployment in history.effective() {
        let is_push = deployment.created_by.starts_with("source/");
        follows_git |= is_push;
        if is_push && let Some(commit) = parse_commit(&deployment.message) {
            intent.commit = Some(commit);
        }
        for item in &deployment.items {
            if !history.with_files.contains(&deployment.id) {
                replay_action(intent, &snapshot.project.name, item, releases);
            } else if follows_git && !is_push {
                intent.overrides.set(&item.service_name, OverrideKind::Edited, None);
            } else {
                intent.overrides.remove(&item.service_name);
            }
        }
    }
    if is_removed(snapshot) {
        intent.overrides = Overrides::default();
    }
}

fn parse_commit(message: &str) -> Option<Commit> {
    let (id, subject) = message.strip_prefix("commit ")?.split_once(": ")?;
    Some(Commit { id: id.to_owned(), subject: subject.to_owned() })
}

fn replay_action(intent: &mut ProjectIntent, project: &str, item: &DeploymentItem, releases: &[Release]) {
    let service = &item.service_name;
    let Some(to) = &item.to else {
        intent.overrides.set(service, OverrideKind::Removed, None);
        return;
    };
    let Some(from) = &item.from else {
        intent.overrides.remove(service);
        return;
    };
    let find = |id: &ReleaseId| releases.iter().find(|release| release.id == *id);
    let Some(from) = find(from) else { return };
    let Some(to) = find(to) else { return };
    if to.number < from.number {
        intent.overrides.set(service, OverrideKind::RolledBack, None);
    } else if to.spec.scale != from.spec.scale {
        intent.record_scale(project, service, to);
    }
}
