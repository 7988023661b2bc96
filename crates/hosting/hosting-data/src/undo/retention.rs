//! Expires the backups that deployments have taken.

use std::collections::BTreeMap;
use std::time::Duration;

use hosting_model::hosting::{DeploymentId, DeploymentState};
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
        let Some(number) = backup.deployment.filter(|_| backup.finished_at.is_some()) else { continue };
        let deployment = context.store.deployment(DeploymentId(number)).await?;
        let is_old = clock::now().since(backup.started_at()) > KEPT_FOR;
        let is_expired = match deployment {
            Some(it) if !it.state.is_finished() => false,
            Some(it) if it.state == DeploymentState::Done => {
                // A failed attempt, or the first dump of an upgrade.
                let is_linked = it.data.backups.iter().any(|it| it.id.as_ref() == Some(&backup.id));
                let count = successes.entry((backup.project.clone(), backup.volume.clone())).or_insert(0);
                *count += u32::from(is_linked);
                is_old || !is_linked || *count > KEPT_SUCCESSES
            }
            _ => is_old,
        };
        if is_expired && !is_awaited(context, &backup).await? {
            let entry = AuditEntry::system(clock::now(), "backup.expire", format!("backup/{}", backup.id));
            if let Err(error) = backup::delete(context, &backup, entry).await {
                tracing::info!(backup = backup.id, "keeping an expired backup for now: {}", error.detail());
            }
        }
    }
    Ok(())
}

/// Whether an undo has yet to restore a backup.
async fn is_awaited(context: &Context, backup: &BackupRecord) -> Result<bool, ApiError> {
    let deployment = context.store.project(&backup.project).await?.and_then(|it| it.deployment);
    Ok(deployment.iter().flat_map(|it| &it.data.reloads).any(|it| it.backup.as_ref() == Some(&backup.id)))
}
