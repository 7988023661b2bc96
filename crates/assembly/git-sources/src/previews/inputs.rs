//! The variables and secrets of previews. A project has one set for all its previews, and none of production's values is in
//! it. A preview that is known to require one stops before it is built, and says what to set.

use std::collections::{BTreeMap, BTreeSet};

use compose::variables::{has_only_references, is_defined_by_muster};
use hosting_api::services::Deploy;
use hosting_core::services::files::{Content, sealed_as};
use hosting_model::hosting::{FileKind, FileVersion};
use hosting_model::service::is_resource_name;
use model::scope::{owning_project, preview_variables};
use serde::{Deserialize, Serialize};
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{AuditEntry, StoreError};

use super::PLACEHOLDER;
use crate::calls::temporary;
use crate::follow::SourceTask;
use crate::follow::attempt::Work;
use crate::{Sources, StoredSource, SyncError};

/// The author of the secrets that a preview has from the set of all previews.
const SHARED_AUTHOR: &str = "all previews";
/// How many variables, and how many secrets, a message names.
const MAX_NAMED: usize = 30;

type Variables = BTreeMap<String, String>;

/// What must be set for previews before a commit can run.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Lack {
    pub(super) commit: String,
    pub(super) variables: Vec<String>,
    pub(super) secrets: Vec<String>,
}

impl Lack {
    /// The commands that set it all.
    pub(super) fn commands(&self, production: &str) -> Vec<String> {
        let mut commands = Vec::new();
        if !self.variables.is_empty() {
            let assignments: String = self.variables.iter().map(|name| format!(" {name}=VALUE")).collect();
            commands.push(format!("muster env set {production} --previews{assignments}"));
        }
        for name in &self.secrets {
            commands.push(format!("muster secrets set {production}/{name} --previews"));
        }
        commands
    }
}

impl Sources {
    /// The variables of a project's previews. A variable of production that only refers to things means the same in a
    /// preview, and resolves to the preview's own values.
    pub(super) async fn variables_of_previews(&self, production: &str) -> Result<Variables, StoreError> {
        let mut variables = self.variables(production.to_owned()).await?;
        variables.retain(|name, value| !is_generated(name) && has_only_references(value));
        variables.extend(self.variables(preview_variables(production)).await?);
        Ok(variables)
    }

    /// The names of a project's variables that its previews have no value for.
    pub(crate) async fn missing_preview_variables(&self, project: &str) -> Result<Vec<String>, ApiError> {
        let provided = self.variables_of_previews(project).await?;
        let names = self.variables(project.to_owned()).await?.into_keys();
        Ok(names.filter(|name| !is_generated(name) && !provided.contains_key(name)).collect())
    }

    /// What stands for the secrets of a project's previews in a hash.
    pub(super) async fn secret_versions_of_previews(
        &self,
        production: &str,
    ) -> Result<Variables, StoreError> {
        Ok(versions(self.secrets(&preview_variables(production)).await?))
    }

    /// What stands for the secrets that one preview has from that set.
    pub(crate) async fn shared_secret_versions(&self, preview: &str) -> Result<Variables, StoreError> {
        let mut secrets = self.secrets(preview).await?;
        secrets.retain(|secret| secret.created_by == SHARED_AUTHOR);
        Ok(versions(secrets))
    }

    /// A keyed hash of the settings, variables and secrets with which production would deploy a commit.
    pub(super) async fn production_inputs(&self, parent: &StoredSource) -> Result<String, StoreError> {
        let mut values = self.variables(parent.project().to_owned()).await?;
        values.extend(versions(self.secrets(parent.project()).await?));
        Ok(self.keyed_hash("merge-inputs", &serde_json::json!([parent.version, values])))
    }

    async fn secrets(&self, project: &str) -> Result<Vec<FileVersion>, StoreError> {
        let Some(snapshot) = self.store.project(project).await? else { return Ok(Vec::new()) };
        let mut files = self.store.files_of(snapshot.project.id).await?;
        files.retain(|file| file.kind == FileKind::Secret);
        Ok(files)
    }
}

/// No variable's name has a slash.
fn versions(secrets: Vec<FileVersion>) -> Variables {
    secrets.into_iter().map(|secret| (format!("secret/{}", secret.name), secret.id.to_string())).collect()
}

fn is_generated(variable: &str) -> bool {
    variable.starts_with("MUSTER_")
}

/// Gives a preview's project the variables of previews, and leaves it its generated ones.
pub(super) async fn copy_variables(task: &SourceTask, production: &str, label: &str) -> Result<(), ApiError> {
    let SourceTask { sources, api, source, .. } = task;
    let wanted = sources.variables_of_previews(production).await?;
    let stored = sources.variables(source.name.clone()).await?;
    let own = stored.keys().filter(|name| !is_generated(name));
    let mut changes: BTreeMap<_, _> = own.map(|name| (name.clone(), None)).collect();
    let own_value = |value: String| Some(value.replace(PLACEHOLDER, label));
    changes.extend(wanted.into_iter().map(|(name, value)| (name, own_value(value))));
    changes.retain(|name, value| stored.get(name) != value.as_ref());
    if !changes.is_empty() {
        let path = format!("/projects/{}/variables", source.name);
        let body = serde_json::json!({ "variables": changes });
        let changed = api.send::<serde_json::Value>(http::Method::PATCH, &path, &body).await;
        changed.map_err(|error| ApiError::conflict(error.to_string()))?;
    }
    Ok(())
}

/// Gives a preview's project the secrets of previews. One that was set for this preview alone stays.
pub(super) async fn copy_secrets(task: &SourceTask, production: &str) -> Result<(), ApiError> {
    let SourceTask { sources, api, source, .. } = task;
    let wanted = sources.secrets(&preview_variables(production)).await?;
    let (copied, own): (Vec<_>, Vec<_>) = sources
        .secrets(&source.name)
        .await?
        .into_iter()
        .partition(|secret| secret.created_by == SHARED_AUTHOR);
    let entry = |action: &'static str, name: &str| {
        AuditEntry::system(clock::now(), action, format!("secret/{}/{name}", source.name))
    };
    for FileVersion { project_id, kind, name, .. } in copied {
        if wanted.iter().all(|secret| secret.name != name) {
            let entry = entry("secret.remove", &name);
            sources.store.remove_file(project_id, kind, name, clock::now(), entry).await?;
        }
    }
    let Some(snapshot) = sources.store.project(source.name.as_str()).await? else { return Ok(()) };
    for secret in &wanted {
        if own.iter().any(|other| other.name == secret.name) {
            continue;
        }
        let Some((id, kind, sealed)) = sources.store.file_contents([secret.id.clone()].into()).await?.pop()
        else {
            continue;
        };
        let bytes =
            sources.sealer.open(&sealed_as(&id), &sealed).map_err(|error| ApiError::internal(&error))?;
        let content = Content {
            project: &snapshot.project.id,
            kind,
            name: &secret.name,
            bytes: bytes.as_slice(),
            author: SHARED_AUTHOR,
        };
        let stored = api.hosting.services.store_file(content, entry("secret.set", &secret.name)).await;
        stored.map_err(|error| ApiError::internal(&error))?;
    }
    Ok(())
}

/// Fails if a preview's request lacks an external secret. Any variable that the files do not require may be optional.
pub(crate) async fn require_inputs(work: &Work<'_>, request: &Deploy) -> Result<(), SyncError> {
    let (sources, name) = (work.sources, work.source.project());
    // The plan reports why a request is invalid.
    let Ok(validated) = work.api.hosting.services.load_request(name, request).await else {
        return report(work, BTreeSet::new(), BTreeSet::new()).await;
    };
    let stored = sources.secrets(name).await?;
    let mut secrets = validated.external_secrets();
    secrets.retain(|name| is_resource_name(name) && stored.iter().all(|secret| secret.name != *name));
    report(work, BTreeSet::new(), secrets).await
}

/// For a commit whose files cannot be read: fails if that is because they or the detected app require these variables.
pub(crate) async fn require_variables(work: &Work<'_>, mut unset: BTreeSet<String>) -> Result<(), SyncError> {
    // Setting one of those is not the way to give it a value.
    unset.retain(|name| !is_defined_by_muster(name));
    report(work, unset, BTreeSet::new()).await
}

/// Records what the commit lacks, for the comment, and fails unless that is nothing.
async fn report(
    work: &Work<'_>,
    variables: BTreeSet<String>,
    secrets: BTreeSet<String>,
) -> Result<(), SyncError> {
    let lack = Lack {
        commit: work.checkout.commit.clone(),
        variables: variables.into_iter().take(MAX_NAMED).collect(),
        secrets: secrets.into_iter().take(MAX_NAMED).collect(),
    };
    let commands = lack.commands(owning_project(work.source.project()));
    let lack = (!commands.is_empty()).then_some(lack);
    if work.source.preview.as_ref().is_some_and(|preview| preview.lack != lack) {
        let changed =
            work.sources.change_preview(&work.source.name, None, |preview| preview.lack = lack).await;
        changed.map_err(|error| temporary(error.detail()))?;
    }
    if commands.is_empty() {
        return Ok(());
    }
    let commands = commands.join("; ");
    Err(SyncError::Permanent(format!("it lacks values; set them once for all previews: {commands}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_command_sets_all_variables_and_each_secret_has_its_own() {
        let lack = Lack {
            variables: vec!["A".to_owned(), "B".to_owned()],
            secrets: vec!["token".to_owned()],
            ..Lack::default()
        };
        assert_eq!(
            lack.commands("shop"),
            ["muster env set shop --previews A=VALUE B=VALUE", "muster secrets set shop/token --previews"]
        );
        assert!(Lack::default().commands("shop").is_empty());
    }
}
