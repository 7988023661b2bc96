//! Keeps the operations that change where a project's data is from running at the same time.

use hosting_model::hosting::ProjectSnapshot;
use server_base::http::problem::ApiError;

use crate::Context;

/// Refuses while a project has a deployment, a restore or a move. The caller holds the lock on backup changes.
pub(crate) async fn require_idle(context: &Context, snapshot: &ProjectSnapshot) -> Result<(), ApiError> {
    if snapshot.deployment.is_some() {
        let project = &snapshot.project.name;
        return Err(ApiError::conflict(format!(
            "{project} has a deployment in progress; wait for it to end"
        )));
    }
    require_no_replacement(context, snapshot).await
}

/// Refuses while a project has a restore or a move.
pub(crate) async fn require_no_replacement(
    context: &Context,
    snapshot: &ProjectSnapshot,
) -> Result<(), ApiError> {
    let project = &snapshot.project.name;
    // A restore that has yet to load its dump can still switch back.
    let is_loading = snapshot.volumes.iter().any(|volume| volume.state.isolated && !volume.pending_deletion);
    if is_loading || context.store.is_restoring(project).await? {
        return Err(ApiError::conflict(format!("{project} has a restore in progress; wait for it to end")));
    }
    context.services.require_no_move(project).await?;
    Ok(())
}
