//! Expires the backups that deployments have taken.

use std::collections::BTreeMap;
use std::time::Duration;

use hosting_model::hosting::{Deployment, DeploymentId, DeploymentState};
use hosting_store::backups::Filter;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::AuditEntry;

use crate::Context;
use crate::volumes::backup;
use crate::volumes::records::BackupRecord;

const KEPT_FOR: Duration = Duration::from_hours(7 * 24);
/// How many of a volume's backups from before successful deployments are kept. Those of other deployments do not count,
/// so that retries of a migration cannot displace the backup from before its first attempt.
const KEPT_SUCCESSES: u32 = 5;

pub(super) async fn expire(context: &Context) -> Result<(), ApiError> {
    if context.history.frozen_since().is_some() {
        return Ok(());
    }
    let mut successes = BTreeMap::new();
    for backup in context.store.records::<BackupRecord>(Filter::Project(None)).await? {
        let Some(number) = backup.deployment.filter(|_| backup.finished_at.is_some() && !backup.is_ahead)
        else {
            continue;
        };
        let deployment = context.store.deployment(DeploymentId(number)).await?;
        let newer = successes.entry((backup.project.clone(), backup.volume.clone())).or_insert(0);
        if is_expired(&backup, deployment.as_ref(), newer) && !is_awaited(context, &backup).await? {
            let entry = AuditEntry::system(clock::now(), "backup.expire", format!("backup/{}", backup.id));
            if let Err(error) = backup::expire(context, &backup, entry).await {
                tracing::info!(backup = backup.id, "keeping an expired backup for now: {}", error.detail());
            }
        }
    }
    Ok(())
}

/// `successes` counts the volume's backups from before successful deployments, which must come newest first.
fn is_expired(backup: &BackupRecord, deployment: Option<&Deployment>, successes: &mut u32) -> bool {
    let is_old = clock::now().since(backup.started_at()) > KEPT_FOR;
    let Some(deployment) = deployment else { return is_old };
    if !deployment.state.is_finished() {
        return false;
    }
    if deployment.state != DeploymentState::Done {
        return is_old;
    }
    // No undo uses a failed attempt, or the first dump of an upgrade.
    if !deployment.data.backups.iter().any(|linked| linked.id.as_ref() == Some(&backup.id)) {
        return true;
    }
    *successes += 1;
    is_old || *successes > KEPT_SUCCESSES
}

/// Whether an undo has yet to restore a backup.
async fn is_awaited(context: &Context, backup: &BackupRecord) -> Result<bool, ApiError> {
    let Some(snapshot) = context.store.project(&backup.project).await? else { return Ok(false) };
    let Some(deployment) = &snapshot.deployment else { return Ok(false) };
    Ok(deployment.data.reloads.iter().any(|reload| reload.backup.as_ref() == Some(&backup.id)))
}
