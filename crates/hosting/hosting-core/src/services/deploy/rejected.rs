//! Keeps the values of variables and secrets that were rolled back out of later edits. They are stored apart from the
//! files, so a rollback leaves them saved, and every edit would otherwise try them again.

use std::collections::{BTreeMap, BTreeSet};

use hosting_model::hosting::{Deployment, DeploymentId, Release};
use hosting_store::project_sources::Variable;

use super::intent::Variables;
use super::releases::ReleaseHistory;
use super::request::{FileKey, Files};
use super::{PlanWarning, ProjectIntent};

/// For each variable whose saved value, or removal, was rolled back: the deployment that tried it.
pub(crate) type RejectedVariables = BTreeMap<String, DeploymentId>;

/// The names that have another value in one of the two, or none.
pub(super) fn differing(first: &Variables, second: &Variables) -> BTreeSet<String> {
    first.keys().chain(second.keys()).filter(|name| first.get(*name) != second.get(*name)).cloned().collect()
}

/// Whether a deployment that was rolled back had edited a variable to what is saved.
pub(super) fn has_tried(
    deployment: &Deployment,
    intent: &ProjectIntent,
    name: &str,
    saved: Option<&Variable>,
) -> bool {
    // Whoever saves it again wants another attempt.
    if saved.is_some_and(|saved| saved.updated_at > deployment.created_at) {
        return false;
    }
    intent.edited_variables.contains(name)
        && intent.project_variables.get(name) == saved.map(|saved| &saved.value)
}

/// Gives `next` the values that run in place of the rejected ones, unless its request sets those itself.
pub(super) fn hold_variables(
    project: &str,
    rejected: &RejectedVariables,
    previous: &ProjectIntent,
    next: &mut ProjectIntent,
    warnings: &mut Vec<PlanWarning>,
) {
    for (name, deployment) in rejected {
        if next.variable_changes.contains_key(name) {
            continue;
        }
        match previous.project_variables.get(name) {
            Some(running) => next.project_variables.insert(name.clone(), running.clone()),
            None => next.project_variables.remove(name),
        };
        warnings.push(PlanWarning::VariableStaysRolledBack {
            project: project.to_owned(),
            name: name.clone(),
            number: deployment.0,
        });
    }
}

/// What becomes of a service's stored secrets that have a newer version than it runs.
#[derive(Clone, Default)]
pub(crate) struct SecretChanges {
    /// Those that it takes.
    pub(crate) rotated: BTreeSet<FileKey>,
    /// The versions that it keeps, because the newest were rolled back.
    pub(crate) held: Files,
}

impl SecretChanges {
    pub(super) fn new(running: &Release, newest: &Files, history: &ReleaseHistory) -> Self {
        // A release that failed with other code says nothing about its secrets. One that a person has left does.
        let is_rejected = |release: &&Release| {
            history.successful.contains(&release.id)
                || release.spec.container.image == running.spec.container.image
        };
        let mut changes = Self::default();
        for (key, version) in &running.files {
            let Some(newest) = newest.get(key).filter(|newest| *newest != version) else { continue };
            let mut rejected = history.releases.iter().filter(is_rejected);
            if rejected.any(|release| release.files.get(key) == Some(newest)) {
                changes.held.insert(key.clone(), version.clone());
            } else {
                changes.rotated.insert(key.clone());
            }
        }
        changes
    }
}
