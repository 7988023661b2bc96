//! A preview's copy of production's data. It is loaded once, before the first deployment, and never replaced in place:
//! a preview that needs other data is reset.

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::id::TaskId;
use hosting_api::services::Deploy;
use hosting_api::services::git::SetSource;
use hosting_api::services::previews::{PreviewCopy, PreviewData, PreviewMigration, PreviewSettings};
use hosting_core::services::kinds::password;
use hosting_data::Filling;
use hosting_model::hosting::TaskKind;
use hosting_model::service::PREVIEW_USER;
use hosting_store::tasks::TaskFilter;
use http::StatusCode;
use model::{Role, RunningTime};
use serde::{Deserialize, Serialize};
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;

use super::{End, PreviewState};
use crate::calls::LocalApi;
use crate::settings::{invalid, require};
use crate::{Sources, StoredSource, SyncError};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const MAX_PUBLIC_COLUMNS: usize = 1000;

/// The copy that a preview is to have.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct DataCopy {
    /// `None` for unmasked data.
    pub(super) masking_job: Option<String>,
    /// When production's data was read. `None` until it is loaded.
    pub(super) taken_at: Option<RunningTime>,
    /// The run of the masking job that the loaded data comes from.
    pub(super) masking_task: Option<TaskId>,
    /// Set for data that an earlier release loaded.
    #[serde(default = "unchecked")]
    is_unchecked: bool,
}

const fn unchecked() -> bool {
    true
}

impl DataCopy {
    const fn is_masked(&self) -> bool {
        self.masking_job.is_some() && !(self.is_unchecked && self.taken_at.is_some())
    }
}

fn validate_public_columns(columns: &[String]) -> Result<(), ApiError> {
    let field = "previews.public_columns";
    let text = format!("there can be at most {MAX_PUBLIC_COLUMNS} public columns");
    require(columns.len() <= MAX_PUBLIC_COLUMNS, field, &text)?;
    let is_column = |column: &String| column.len() <= 300 && column.trim_matches('.').contains('.');
    let text = "name a public column as TABLE.COLUMN, such as shops.email";
    require(columns.iter().all(is_column), field, text)?;
    let names_something = |column: &String| column.contains(char::is_alphanumeric);
    let text = "with every column public, the data is not masked; give --preview-data unmasked";
    require(columns.iter().all(names_something), field, text)
}

pub(super) fn validate(settings: &PreviewSettings) -> Result<(), ApiError> {
    validate_public_columns(&settings.public_columns)?;
    let field = "previews.masking_job";
    let Some(job) = &settings.masking_job else {
        let text = "masked data needs a job that masks it; give --preview-masking-job SERVICE/JOB";
        return require(settings.data != PreviewData::Masked, field, text);
    };
    require(settings.data == PreviewData::Masked, field, "only masked data has a masking job")?;
    let is_name = |part: &str| {
        (1..=63).contains(&part.len())
            && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
    };
    let is_job = job.split_once('/').is_some_and(|(service, job)| is_name(service) && is_name(job));
    require(is_job, field, "name the masking job as SERVICE/JOB, such as web/mask")
}

/// A new job resets every preview, so a mistyped one is refused. A new project gets its jobs with its first commit.
pub(crate) async fn require_masking_job(
    sources: &Sources,
    new: &SetSource,
    old: Option<&StoredSource>,
) -> Result<(), ApiError> {
    let job = new.previews.as_ref().and_then(|previews| previews.masking_job.as_ref());
    let job = job.filter(|job| old.is_none_or(|old| old.extensions.masking_job.as_ref() != Some(job)));
    let Some((job, project)) = job.zip(new.settings.project.as_ref()) else { return Ok(()) };
    let production = sources.store.project(project).await?;
    if let Some(production) = production.filter(|production| !production.services.is_empty()) {
        let found = scheduler::copy::preview::masking_job(&production, job);
        found.map_err(|refusal| invalid("previews.masking_job", refusal.to_string()))?;
    }
    Ok(())
}

impl PreviewState {
    /// Follows the parent's choice of data. Returns whether that has changed.
    pub(super) fn choose_data(&mut self, settings: Option<&PreviewSettings>) -> bool {
        let copying = settings.filter(|settings| settings.data != PreviewData::Empty && !self.is_fork);
        let wanted = copying.map(|settings| &settings.masking_job);
        if wanted == self.data.as_ref().map(|copy| &copy.masking_job) {
            return false;
        }
        self.data = wanted.map(|job| DataCopy { masking_job: job.clone(), ..DataCopy::default() });
        true
    }

    /// Whether its data must be loaded before it is deployed.
    pub(crate) fn awaits_data(&self) -> bool {
        self.data.as_ref().is_some_and(|copy| copy.taken_at.is_none())
    }

    /// A sentence for the comment on its pull request.
    pub(super) fn describe_data(&self) -> String {
        let Some(copy) = &self.data else { return "It has none of production's data.".to_owned() };
        let kind = match (copy.is_masked(), &copy.masking_job) {
            (true, _) => "a masked",
            (false, Some(_)) => "an unchecked",
            (false, None) => "an unmasked",
        };
        match copy.taken_at.map(clock::rfc3339) {
            Some(time) => format!(
                "It has {kind} copy of production's data from {:.16} UTC. Its password is on the linked page.",
                time.replace('T', " ")
            ),
            None => format!("It is to have {kind} copy of production's data."),
        }
    }
}

/// Loads a preview's data, for the first deployment `request`.
pub(crate) async fn load(
    sources: &Sources,
    api: &LocalApi,
    source: &StoredSource,
    request: &Deploy,
) -> Result<(), SyncError> {
    let name = &source.name;
    let Some(PreviewState { parent, data: Some(wanted), .. }) = &source.preview else { return Ok(()) };
    // An earlier attempt has left databases, which may be half loaded and of another commit.
    if sources.store.project(name).await?.is_some_and(|project| !project.services.is_empty()) {
        let reset = |preview: &mut PreviewState| preview.end = Some(End::Reset);
        sources.change_preview(name, None, reset).await.map_err(not_copied)?;
        return Err(SyncError::Outdated);
    }
    let LocalApi { hosting, caller, .. } = api;
    let validated = hosting.read_built_deployment(caller, name, request).await?;
    let parent = sources.find(parent).await?.ok_or(SyncError::Outdated)?;
    let public_columns = parent.extensions.previews.clone().unwrap_or_default().public_columns;
    let id = {
        // Previews that start together share one copy.
        let _settings_guard = sources.shared.settings_lock.lock().await;
        let job = wanted.masking_job.clone();
        let by = caller.name();
        let copy = hosting_data::copy_for_previews(hosting, parent.project(), job, public_columns, &by);
        copy.await.map_err(not_copied)?
    };
    let (taken_at, masking_task) = loop {
        let entry = caller.entry("preview.load", format!("preview/{name}"));
        match Box::pin(hosting_data::fill_preview(hosting, name, &id, &validated, &entry)).await {
            Ok(Filling::Done { taken_at, masking_task }) => break (taken_at, masking_task),
            Ok(Filling::Failed(reason)) => return Err(SyncError::Permanent(explain(&reason))),
            Ok(Filling::Interrupted(reason)) => return Err(SyncError::Temporary(explain(&reason))),
            Err(error) if error.status() != StatusCode::PRECONDITION_FAILED => return Err(not_copied(error)),
            Ok(Filling::Pending) | Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    };
    let note_loaded = |preview: &mut PreviewState| {
        if let Some(copy) = preview.data.as_mut().filter(|copy| **copy == *wanted) {
            copy.taken_at = Some(taken_at);
            copy.is_unchecked = false;
            copy.masking_task.clone_from(&masking_task);
        }
    };
    sources.change_preview(name, None, note_loaded).await.map_err(not_copied)
}

fn explain(reason: &str) -> String {
    format!("production's data was not copied: {reason}")
}

/// Only a fault of the server is retried by itself, because each attempt reads all of production's data.
fn not_copied(error: ApiError) -> SyncError {
    match error.status().is_server_error() {
        true => SyncError::Temporary(explain(error.detail())),
        false => SyncError::Permanent(explain(error.detail())),
    }
}

impl Sources {
    pub(super) async fn describe_copy(
        &self,
        caller: &Caller,
        name: &str,
        preview: &PreviewState,
    ) -> Result<Option<PreviewCopy>, ApiError> {
        let Some(copy @ DataCopy { taken_at: Some(taken_at), masking_task, .. }) = &preview.data else {
            return Ok(None);
        };
        if preview.end.is_some() {
            return Ok(None);
        }
        Ok(Some(PreviewCopy {
            is_masked: copy.is_masked(),
            masking_task: masking_task.as_ref().map(ToString::to_string),
            taken_at: clock::rfc3339(*taken_at),
            user: PREVIEW_USER.to_owned(),
            password: (caller.role() >= Role::Operator).then(|| password(&self.sealer, name)),
            migrations: self.migrations(name).await?,
        }))
    }

    /// The longest run counts, because a later one finds the data already migrated.
    async fn migrations(&self, name: &str) -> Result<Vec<PreviewMigration>, ApiError> {
        let Some(snapshot) = self.store.project(name).await? else { return Ok(Vec::new()) };
        let filter = TaskFilter {
            kinds: vec![TaskKind::PreDeploy],
            project: Some(name.to_owned()),
            ..TaskFilter::default()
        };
        let mut longest = BTreeMap::<String, u64>::new();
        for task in self.store.tasks(filter).await? {
            let Some((from, to)) = task.started_at.zip(task.finished_at) else { continue };
            let has_succeeded =
                task.outcome.is_some_and(|outcome| outcome.status == host_proto::task::Status::Succeeded);
            if has_succeeded && from >= snapshot.project.created_at {
                let duration = longest.entry(format!("{}/{}", task.service, task.name)).or_default();
                *duration = (*duration).max(u64::try_from(to.since(from).as_millis()).unwrap_or(u64::MAX));
            }
        }
        Ok(longest.into_iter().map(|(name, duration_ms)| PreviewMigration { name, duration_ms }).collect())
    }
}
