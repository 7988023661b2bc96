//! The data that is stranded on an offline host, and how much of it the backups have. The host's condition and the plan
//! of its recovery both come from here, so they agree.

use std::time::Duration;

use futures_util::future::BoxFuture;
use hosting_model::hosting::{Host, ProjectSnapshot, VolumePlacement};
use hosting_model::service::{Scale, ServiceSpec};
use model::RunningTime;
use scheduler::conditions::host::DataAtRisk;
use scheduler::moves::services_on;
use server_base::clock;
use store::StoreError;

use crate::recovery::{backups, lost_volumes};
use crate::volumes::records::BackupRecord;

/// A volume or directory that a service cannot start without.
pub(super) struct StrandedVolume {
    pub(super) volume: VolumePlacement,
    /// The latest of its data set that can be restored.
    pub(super) backup: Option<BackupRecord>,
}

pub(super) async fn volumes(
    store: &hosting_store::Store,
    snapshot: &ProjectSnapshot,
    host: &Host,
) -> Result<Vec<StrandedVolume>, StoreError> {
    let mut local = lost_volumes::local_volumes(snapshot, &host.id);
    // A global service does not move, and has its own data on each host.
    local.retain(|volume| user_specs(snapshot, volume).iter().any(|spec| spec.scale != Scale::Global));
    if local.is_empty() {
        return Ok(Vec::new());
    }
    let backups = backups::on_host(store, snapshot, &host.id).await?;
    let mut stranded = Vec::new();
    for volume in lost_volumes::needed(store, snapshot, local, &backups).await? {
        let backup =
            backups.iter().find(|backup| backup.volume == volume.spec.name.base && backup.is_restorable());
        stranded.push(StrandedVolume { backup: backup.cloned(), volume });
    }
    Ok(stranded)
}

fn user_specs<'a>(snapshot: &'a ProjectSnapshot, volume: &'a VolumePlacement) -> Vec<&'a ServiceSpec> {
    let services = services_on(snapshot, volume).into_iter().filter_map(|name| snapshot.service(name));
    services.filter_map(|service| snapshot.desired(service).release).map(|release| &release.spec).collect()
}

/// The time from a backup's last write until the host fell silent, which was before its next ping. It may have outlived
/// a server that was down or lost, so only its silence in the last `watched_for` is certain.
pub(super) fn loss(backup: &BackupRecord, last_seen: Option<RunningTime>, watched_for: Duration) -> Duration {
    let while_seen = last_seen.unwrap_or_else(clock::now).since(clock::from_wall(backup.restores_to()));
    let until_watched = clock::wall().before(watched_for).since(backup.restores_to());
    while_seen.max(until_watched) + host_proto::limits::PING_INTERVAL
}

pub(crate) fn assess<'a>(
    context: &'a hosting::Context,
    host: &'a Host,
    projects: &'a [&'a ProjectSnapshot],
) -> BoxFuture<'a, Result<Option<DataAtRisk>, StoreError>> {
    Box::pin(async move {
        let mut risk = DataAtRisk::default();
        let loss_of =
            |backup: &BackupRecord| loss(backup, host.last_seen, context.services.live.running_for());
        for snapshot in projects {
            for StrandedVolume { volume, backup } in volumes(&context.store, snapshot, host).await? {
                match backup {
                    Some(backup) => risk.max_loss = risk.max_loss.max(Some(loss_of(&backup))),
                    None => risk.volumes_without_backup += 1,
                }
                risk.needs_new_machine |=
                    user_specs(snapshot, &volume).iter().any(|spec| spec.placement.host.is_some());
            }
        }
        if risk == DataAtRisk::default() {
            return Ok(None);
        }
        risk.needs_new_machine |= context.services.live.connected().is_empty();
        Ok(Some(risk))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_may_have_taken_writes_for_as_long_as_no_server_watched_it() {
        let minutes = Duration::from_mins;
        let backup =
            BackupRecord { created_at: clock::wall().before(minutes(60)), ..BackupRecord::default() };
        let lost = |seen_ago, watched_for| {
            loss(&backup, Some(clock::now().before(minutes(seen_ago))), minutes(watched_for)).as_secs() / 60
        };
        assert_eq!(lost(50, 600), 10);
        // A recovered server knows only the contacts from before its own backup.
        assert_eq!(lost(90, 5), 55);
    }
}
