//! Backs up a whole project on request: one volume after the other, the databases first. A run is stored, so it goes on
//! without its client and after a restart.

use hosting_api::project_backups::NewProjectBackup;
use hosting_api::services::Plan;
use hosting_api::volumes::{BackupMode, BackupOptions};
use hosting_model::hosting::ProjectSnapshot;
use hosting_store::backups::Filter;
use scheduler::Presence;
use scheduler::restore::services_of;
use scheduler::storage::directories::with_directories;
use scheduler::storage::primary_copy;
use serde::{Deserialize, Serialize};
use server_base::clock;
use server_base::http::problem::ApiError;
use store::AuditEntry;

use crate::Context;
use crate::volumes::backup::{self, Need, Trigger};
use crate::volumes::records::{BackupRecord, BackupState};
use crate::volumes::{self, declared, notify_changed};

const SETTING: &str = "project_backups";
/// How many runs that have started all their backups are kept, for the clients that follow them.
const KEPT_RUNS: usize = 50;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Run {
    pub(crate) id: String,
    pub(crate) project: String,
    target: Option<String>,
    created_by: String,
    pub(crate) parts: Vec<Part>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Part {
    pub(crate) volume: String,
    pub(crate) state: PartState,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PartState {
    Waiting,
    /// With the backup's ID.
    Started(String),
    /// With the reason.
    Refused(String),
}

impl Run {
    fn is_active(&self) -> bool {
        self.parts.iter().any(|part| part.state == PartState::Waiting)
    }

    fn need(&self) -> Need {
        Need::Named(BackupOptions { target: self.target.clone(), ..BackupOptions::default() })
    }
}

async fn load(context: &Context) -> Result<Vec<Run>, ApiError> {
    Ok(volumes::load(context, SETTING).await?)
}

pub(crate) async fn find(context: &Context, id: &str) -> Result<Option<Run>, ApiError> {
    Ok(load(context).await?.into_iter().find(|run| run.id == id))
}

/// Checks a request, and returns its run, which is not stored, with its plan.
pub(crate) async fn plan(
    context: &Context,
    request: NewProjectBackup,
    author: String,
) -> Result<(Run, Plan), ApiError> {
    let snapshot = volumes::project(context, &request.project).await?;
    if let Some(target) = &request.target {
        backup::target_location(context, target).await?;
    }
    let project = snapshot.project.name.clone();
    let data = super::data_of(context, &snapshot).await?;
    if data.is_empty() {
        return Err(ApiError::conflict(format!("{project} has no data to back up; see muster volumes list")));
    }
    let run = Run {
        id: hosting_core::services::tasks::new_id()?.as_str().replace("tsk_", "pbk_"),
        project: project.clone(),
        target: request.target,
        created_by: author,
        parts: data.into_iter().map(|data| Part { volume: data.volume, state: PartState::Waiting }).collect(),
    };
    let placed = with_directories(&snapshot);
    let mut lines = Vec::new();
    let mut is_harmless = true;
    for Part { volume, .. } in &run.parts {
        if needs_consent_to_stop(context, &placed, volume).await? {
            let users = services_of(&placed, volume);
            let services: Vec<_> = users.iter().map(|user| user.service.name.as_str()).collect();
            lines.push(format!("~ {volume} is backed up, and {} stops meanwhile", services.join(", ")));
            is_harmless = false;
        } else {
            lines.push(format!("+ {volume} is backed up"));
        }
    }
    let summary = format!("Back up {project}, its databases first.");
    Ok((run, Plan { project, is_harmless, ..Plan::new(summary, Vec::new(), lines) }))
}

/// Whether a volume's backup stops its services, and no schedule has chosen that.
async fn needs_consent_to_stop(
    context: &Context,
    placed: &ProjectSnapshot,
    name: &str,
) -> Result<bool, ApiError> {
    let Some(volume) = primary_copy(placed, name) else { return Ok(false) };
    let policy = declared::policy(context, placed, volume).await?;
    Ok(!policy.is_scheduled && policy.schedule.options.mode == Some(BackupMode::Stop))
}

/// Stores a run, and starts its first backup in the caller's name.
pub(crate) async fn start(context: &Context, mut run: Run, entry: AuditEntry) -> Result<Run, ApiError> {
    // A schedule that was just deployed then counts these backups as its first.
    declared::mirror(context, &run.project).await?;
    let _runs = context.backups.project_runs.lock().await;
    let mut runs = load(context).await?;
    if let Some(other) = runs.iter().find(|other| other.project == run.project && other.is_active()) {
        let Run { project, id, .. } = other;
        return Err(ApiError::conflict(format!("{project} is being backed up by {id}; wait for it to end")));
    }
    step(context, &mut run, entry).await?;
    let mut ended = 0;
    runs.retain(|other| {
        ended += usize::from(!other.is_active());
        other.is_active() || ended <= KEPT_RUNS
    });
    runs.insert(0, run.clone());
    volumes::save(context, SETTING, &runs).await?;
    notify_changed(context, &run.project);
    Ok(run)
}

/// Starts the backups that are due. Returns whether a run has more to start.
pub(crate) async fn advance(context: &Context) -> Result<bool, ApiError> {
    let _runs = context.backups.project_runs.lock().await;
    let mut runs = load(context).await?;
    let mut has_changed = false;
    for run in runs.iter_mut().filter(|run| run.is_active()) {
        let mut entry = AuditEntry::system(clock::now(), "backup.start", "volume");
        entry.actor.name.clone_from(&run.created_by);
        has_changed |= step(context, run, entry).await?;
    }
    if has_changed {
        volumes::save(context, SETTING, &runs).await?;
    }
    Ok(runs.iter().any(Run::is_active))
}

/// Starts a run's next backup, if it is due. Returns whether the run has changed.
async fn step(context: &Context, run: &mut Run, mut entry: AuditEntry) -> Result<bool, ApiError> {
    let Some(next) = run.parts.iter().position(|part| part.state == PartState::Waiting) else {
        return Ok(false);
    };
    let volume = run.parts[next].volume.clone();
    if must_wait(context, run, &volume).await? {
        return Ok(false);
    }
    // The backup takes its time from the entry, and must not seem older than the one that it has waited for.
    entry.at = clock::now();
    let started = backup::start(context, &run.project, &volume, run.need(), entry, Trigger::Request).await;
    run.parts[next].state = match started {
        Ok(backup) => PartState::Started(backup.id),
        Err(error) => PartState::Refused(error.detail().to_string()),
    };
    Ok(true)
}

/// Whether the previous backup still runs, or the next one would fail only for the moment.
async fn must_wait(context: &Context, run: &Run, volume: &str) -> Result<bool, ApiError> {
    let active: Vec<BackupRecord> = context.store.records(Filter::Active).await?;
    for backup in active.iter().filter(|backup| backup.state == BackupState::Running) {
        let own = PartState::Started(backup.id.clone());
        if run.parts.iter().any(|part| part.state == own) || backup.blocks_others_of(&run.project, volume) {
            return Ok(true);
        }
    }
    if context.store.is_restoring(&run.project).await? {
        return Ok(true);
    }
    let Some(snapshot) = context.store.project(&run.project).await? else { return Ok(false) };
    let placed = with_directories(&snapshot);
    let host = primary_copy(&placed, volume).map(|copy| &copy.host_id);
    Ok(host.is_some_and(|host| context.services.live.presence(host) == Presence::Awaited))
}
