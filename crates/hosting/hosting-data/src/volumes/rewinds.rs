//! Notices a host that has returned to a snapshot of its disk. Its services then look healthy on old data. A host notes
//! each backup beside its volumes, so a backup that it no longer knows is ahead of the data.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use host_proto::id::HostId;
use host_proto::task::backup::MAX_NOTED_BACKUPS;
use hosting_model::hosting::{Host, ProjectSnapshot};
use hosting_store::backups::Filter;
use model::RunningTime;
use model::alert::Rule;
use model::condition::{Condition, Status};
use scheduler::storage::VolumeConditions;
use scheduler::storage::directories::with_directories;
use server_base::clock;
use server_base::http::problem::ApiError;
use server_base::tasks::workflow::{Runner, Wake, Workflow};
use store::StoreError;

use super::notify_changed;
use super::records::{BackupRecord, RestoreRecord};
use crate::{Context, space};

const RETRY_DELAY: Duration = Duration::from_secs(10);

pub(crate) async fn run(context: Context) {
    context.run_workflow(Rewinds { context: &context, checked: BTreeMap::new() }).await;
}

struct Rewinds<'a> {
    context: &'a Context,
    /// When the last connection that was checked began. A host cannot go back in time without another.
    checked: BTreeMap<HostId, RunningTime>,
}

impl Workflow for Rewinds<'_> {
    const NAME: &'static str = "the check for hosts that went back in time";

    async fn step(&mut self, _: &mut Runner) -> Result<Wake, ApiError> {
        let context = self.context;
        let live = &context.services.live;
        let mut due = live.connection_times();
        self.checked.retain(|host, connected_at| due.get(host) == Some(connected_at));
        due.retain(|host, _| !self.checked.contains_key(host));
        if due.is_empty() {
            return Ok(Wake::OnWrite);
        }
        let mut backups: Vec<BackupRecord> = context.store.records(Filter::Project(None)).await?;
        backups.retain(|backup| backup.noted_by.is_some() && backup.is_restorable());
        let sources: BTreeSet<_> =
            backups.iter().filter_map(|backup| Some(&backup.task.as_ref()?.host)).collect();
        let mut is_incomplete = false;
        for (id, connected_at) in due {
            if sources.contains(&id)
                && let Some(host) = context.store.host(id.as_str()).await?
                && !check(context, &host, &backups).await?
            {
                is_incomplete = true;
                continue;
            }
            self.checked.insert(id, connected_at);
        }
        Ok(Wake::after_if(is_incomplete, RETRY_DELAY))
    }
}

/// Returns whether the host has answered for all its data. `backups` were read before it is asked, and are newest first.
async fn check(context: &Context, host: &Host, backups: &[BackupRecord]) -> Result<bool, StoreError> {
    for snapshot in context.store.projects_on(host.id.clone()).await? {
        for volume in with_directories(&snapshot).volumes {
            if volume.host_id != host.id || !volume.spec.name.is_live() || volume.pending_deletion {
                continue;
            }
            let data_set = Some(volume.data_set());
            let mut own: Vec<_> = backups.iter().filter(|backup| backup.data_set == data_set).collect();
            own.retain(|backup| backup.noted_by.as_ref() == Some(&host.instance_id));
            if own.is_empty() {
                continue;
            }
            let Some(noted) = space::noted_backups(context, &host.id, volume.data_set()).await else {
                return Ok(false);
            };
            // Only the newest is kept for good, and none is reported twice.
            for (position, backup) in forgotten(own, &noted).into_iter().enumerate() {
                let mark = move |stored: &mut BackupRecord| {
                    stored.is_ahead = position == 0;
                    stored.noted_by = None;
                    true
                };
                context.store.change_record(&backup.id, None, mark).await?;
                notify_changed(context, &backup.project);
            }
        }
    }
    Ok(true)
}

/// The backups that a host has noted once, and no longer knows.
fn forgotten<'a>(mut backups: Vec<&'a BackupRecord>, noted: &[String]) -> Vec<&'a BackupRecord> {
    backups.retain(|backup| !noted.contains(&backup.id));
    // IDs sort by time, and a full list has dropped the earlier ones.
    if let Some(oldest) = noted.first().filter(|_| noted.len() >= MAX_NOTED_BACKUPS) {
        backups.retain(|backup| backup.id > *oldest);
    }
    backups
}

/// Marks a base whose database is behind its log. That is a rewind if the host has reconnected since the log last grew,
/// and no restore explains it.
pub(crate) async fn mark_log(
    context: &Context,
    base: &BackupRecord,
    host: &HostId,
    grown_at: RunningTime,
) -> Result<(), StoreError> {
    let has_reconnected = context.services.live.status(host).connected_at.is_some_and(|at| at > grown_at);
    let restores: Vec<RestoreRecord> =
        context.store.records(Filter::Project(Some(base.project.clone()))).await?;
    let is_restored =
        restores.iter().any(|restore| restore.restores(&base.volume) && restore.since > base.started_at());
    if has_reconnected && !is_restored {
        let mark = |stored: &mut BackupRecord| {
            stored.is_ahead = true;
            true
        };
        context.store.change_record(&base.id, None, mark).await?;
    }
    Ok(())
}

/// A restore is a person's choice between the two histories of its volumes.
pub(crate) async fn settle(context: &Context, restore: &RestoreRecord) -> Result<(), StoreError> {
    let backups: Vec<BackupRecord> =
        context.store.records(Filter::Project(Some(restore.project.clone()))).await?;
    for backup in backups.iter().filter(|backup| backup.is_ahead && restore.restores(&backup.volume)) {
        context
            .store
            .change_record(&backup.id, None, |stored: &mut BackupRecord| std::mem::take(&mut stored.is_ahead))
            .await?;
    }
    Ok(())
}

/// Says of each volume that is behind a backup that its data is not all there. `backups` are of the data in use.
pub(super) fn add_conditions(
    snapshot: &ProjectSnapshot,
    backups: &[BackupRecord],
    volumes: &mut [VolumeConditions],
) {
    for backup in backups.iter().filter(|backup| backup.is_ahead && backup.is_restorable()) {
        let name = format!("{}/{}", snapshot.project.name, backup.volume);
        let Some(volume) = volumes.iter_mut().find(|volume| volume.subject.name == name) else { continue };
        let conditions = &mut volume.subject.conditions;
        conditions
            .retain(|condition| condition.rule != Rule::VolumeMissing || condition.status != Status::True);
        // A volume that is gone already says so.
        if conditions.iter().any(|condition| condition.rule == Rule::VolumeMissing) {
            continue;
        }
        let BackupRecord { id, host, .. } = backup;
        let time = clock::rfc3339(backup.restores_to());
        let message = format!(
            "Volume {name} has older data than its backup {id} from {time:.19}Z, because the disk of {host} has returned to an earlier state."
        );
        conditions.push(
            Condition::unmet(Rule::VolumeMissing, "went_back", message)
                .detail(format!(
                    "That backup does not expire. To go on with the older data: muster backups rm {id}"
                ))
                .next_step(format!("muster backups restore {id}")),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_forgotten_only_if_the_notes_should_have_it() {
        let id = |number: usize| format!("bak_{number:04}");
        let backups =
            [500, 30, 20, 10].map(|number| BackupRecord { id: id(number), ..BackupRecord::default() });
        let found = |noted: Vec<usize>| {
            let noted: Vec<_> = noted.into_iter().map(id).collect();
            forgotten(backups.iter().collect(), &noted)
                .iter()
                .map(|backup| backup.id.clone())
                .collect::<Vec<_>>()
        };
        assert!(found(vec![10, 20, 30, 500]).is_empty());
        // The host has taken another backup since it went back.
        assert_eq!(found(vec![10, 500]), [id(30), id(20)]);
        assert_eq!(found(Vec::new()).len(), 4);
        assert_eq!(found((100..100 + MAX_NOTED_BACKUPS).collect()), [id(500)]);
    }
}
