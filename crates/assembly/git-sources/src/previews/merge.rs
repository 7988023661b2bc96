//! What merging a preview's branch would change in production. The branch itself would not do: once it is behind, it
//! seems to undo all that production has gained since.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::calls::temporary;
use crate::follow::SourceTask;
use crate::git::MERGE_DEPTH;
use crate::{StoredSource, SyncError, project};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct MergePlan {
    /// The preview's commit, and the one that production ran.
    commits: [Option<String>; 2],
    /// A keyed hash of production's settings, variables and secrets.
    #[serde(default)]
    inputs: String,
    lines: Vec<String>,
    #[serde(default)]
    is_undeployable: bool,
}

impl MergePlan {
    /// Empty while it is that of an earlier commit.
    pub(super) fn lines_for(&self, source: &StoredSource) -> Vec<String> {
        if self.commits[0] == source.attempts.current.commit { self.lines.clone() } else { Vec::new() }
    }

    pub(super) fn is_undeployable(&self, source: &StoredSource) -> bool {
        self.is_undeployable && self.commits[0] == source.attempts.current.commit
    }
}

/// Plans again if either side has another commit, or production has other values. It runs beside the preview's deployment,
/// and does not delay it.
pub(super) async fn update_plan(task: &SourceTask) -> Result<(), SyncError> {
    let (sources, name) = (&task.sources, &task.source.name);
    let Some(source) = sources.find(name).await? else { return Ok(()) };
    let Some(preview) = &source.preview else { return Ok(()) };
    let Some(parent) = sources.find(&preview.parent).await? else { return Ok(()) };
    let commits = [source.attempts.current.commit.clone(), parent.attempts.synced_commit().cloned()];
    // A plan reads the files with production's variables, so a fork's commit must have been approved.
    let is_trusted = !preview.is_fork || source.attempts.runs();
    let Some(commit) = &source.attempts.current.commit else { return Ok(()) };
    let inputs = sources.production_inputs(&parent).await?;
    if !is_trusted || (commits == preview.merge_plan.commits && inputs == preview.merge_plan.inputs) {
        return Ok(());
    }
    let (lines, is_undeployable) = match plan(task, commit, &parent).await {
        Err(SyncError::Permanent(reason)) => {
            (vec![format!("Production could not deploy it: {reason}")], true)
        }
        planned => (planned?, false),
    };
    let plan = MergePlan { commits, inputs, lines, is_undeployable };
    let stored = sources.change_preview(name, None, |preview| preview.merge_plan = plan);
    stored.await.map_err(|error| temporary(error.detail()))
}

async fn plan(task: &SourceTask, commit: &str, parent: &StoredSource) -> Result<Vec<String>, SyncError> {
    let _merging_guard = task.sources.shared.merging.lock().await;
    let git = task.git().map_err(temporary)?;
    let tip = git.head().await.map_err(temporary)?;
    let base = parent.branch();
    match git.check_out_merged(task.merge_cache(), &tip, base).await? {
        Some(checkout) if checkout.commit != commit => Err(SyncError::Outdated),
        Some(checkout) => {
            let planned = project::plan_for(task, parent, Arc::new(checkout)).await;
            planned.map_err(|error| SyncError::Permanent(error.to_string()))
        }
        None => Ok(vec![format!(
            "There is no plan: the branch conflicts with {base}, or they parted over {MERGE_DEPTH} commits ago. Merge {base} into it."
        )]),
    }
}
