//! The `Present` condition: whether a host has a volume's data set, and if not, which backup brings it back.

use std::time::Duration;

use host_proto::desired::is_sha256;
use host_proto::inventory::DataSetState;
use hosting_model::hosting::{ProjectSnapshot, Replica, VolumePlacement};
use hosting_model::service::{StorageKind, bind};
use model::RunningTime;
use model::alert::Rule;
use model::condition::Condition;

use super::{VolumeHost, title};
use crate::desired::engine_volume_name;
use crate::restore::{replaced_copies, services_using, users};
use crate::storage::copies_of;
use crate::storage::data_sets::{self, LatestBackup};

/// How long a host may take to create a volume and report it.
const CREATION_TIME: Duration = Duration::from_mins(5);
const RULE: Rule = Rule::VolumeMissing;

pub(super) fn condition(
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
    host: &VolumeHost,
    latest_backup: impl Fn(&VolumePlacement) -> Option<LatestBackup>,
    now: RunningTime,
) -> Condition {
    let data = title(snapshot, volume);
    let host_name = &host.host.name;
    let list = format!("muster volumes list {}", snapshot.project.name);
    let remove = format!("muster volumes rm {}", volume.id);
    if volume.pending_deletion {
        return Condition::unmet(RULE, "deleting", format!("Host {host_name} is deleting {data}."))
            .next_step(list)
            .expected();
    }
    if volume.state.lost && is_being_restored(snapshot, &volume.spec.name.base) {
        let message = format!("The data of {data} was lost on {host_name}, and is being restored.");
        return Condition::unmet(RULE, "lost", message).next_step(list);
    }
    if volume.state.lost {
        let message = format!("The data of {data} was lost on {host_name}, and its services wait for it.");
        // The mark of a directory is on a placeholder.
        let live = copies_of(snapshot, &volume.spec.name.base).find(|copy| copy.host_id == volume.host_id);
        let backup = live.and_then(latest_backup);
        // One command answers for all of the host's data that has no backup.
        let start_empty = if backup.is_some() {
            remove
        } else {
            format!("muster hosts recover {host_name} --empty-volumes")
        };
        return with_remedy(Condition::unmet(RULE, "lost", message), volume, backup, &start_empty, now);
    }
    if let Some(unknown) = host.unreachable(RULE, &data) {
        return unknown;
    }
    // Docker removes no volume that a container mounts.
    if users(snapshot, volume).any(Replica::has_container) {
        return Condition::met(RULE);
    }
    let name = engine_volume_name(snapshot, volume);
    let found = data_sets::state(host.inventory.as_ref(), volume, &name);
    let is_unreported = host.inventory.is_none() && !is_sha256(&name);
    if !found.is_absent() && !is_unreported {
        return Condition::met(RULE);
    }
    if is_being_created(snapshot, volume, now) {
        return Condition::unknown(RULE, "creating", format!("Host {host_name} is creating {data}."))
            .next_step(list)
            .expected();
    }
    if is_unreported {
        return host.unreported(RULE, &data);
    }
    let unmet = if found == DataSetState::Substituted {
        let message = format!(
            "Host {host_name} does not have {data}: the Docker volume {name} was replaced outside Muster."
        );
        Condition::unmet(RULE, "substituted", message)
    } else {
        Condition::unmet(
            RULE,
            "not_found",
            format!("Host {host_name} does not have {data}, the Docker volume {name}."),
        )
    };
    // Its services have moved on, often because it was gone.
    if volume.spec.name.is_replaced() {
        return unmet
            .detail("To remove all replaced volumes: muster volumes rm --replaced")
            .next_step(remove)
            .notice();
    }
    let Some(user) = services_using(snapshot, &volume.spec.name).pop() else {
        return unmet.next_step(remove);
    };
    // The plans of both commands ask before they start a service without its data.
    let verb = if snapshot.desired(user.service).count == 0 { "start" } else { "restart" };
    let start_empty = format!("muster services {verb} {}/{}", snapshot.project.name, user.service.name);
    with_remedy(unmet, volume, latest_backup(volume), &start_empty, now)
}

/// Set while a directory is gone. Its placeholder or its volume raises the alert.
pub(super) fn of_directory(
    snapshot: &ProjectSnapshot,
    directory: &VolumePlacement,
    host: &VolumeHost,
) -> Option<Condition> {
    let project = &snapshot.project.name;
    let name = &directory.spec.name.base;
    let placeholder = replaced_copies(snapshot, name).find(|copy| copy.state.lost && !copy.pending_deletion);
    let lacks_volume =
        copies_of(snapshot, bind::DATA_VOLUME).any(|copy| data_sets::is_reported_missing(host, copy));
    let cause = match placeholder {
        Some(placeholder) => placeholder.id.as_str(),
        None if lacks_volume && directory.storage() == StorageKind::Directory => bind::DATA_VOLUME,
        None => return None,
    };
    let message = format!("Host {} does not have {}.", host.host.name, title(snapshot, directory));
    Some(
        Condition::unknown(RULE, "not_found", message)
            .next_step("muster status")
            .caused_by(RULE, format!("{project}/{cause}")),
    )
}

fn is_being_restored(snapshot: &ProjectSnapshot, name: &str) -> bool {
    let mut copies =
        snapshot.volumes.iter().filter(|copy| copy.spec.name.base == name && !copy.pending_deletion);
    copies.any(|copy| copy.spec.name.is_restoring() || copy.state.isolated)
}

fn is_being_created(snapshot: &ProjectSnapshot, volume: &VolumePlacement, now: RunningTime) -> bool {
    if now.since(volume.created_at) >= CREATION_TIME {
        return false;
    }
    let is_being_deployed = snapshot.deployment.is_some() && users(snapshot, volume).next().is_some();
    is_being_deployed || volume.spec.name.is_restoring()
}

/// Adds the two ways on: the latest backup, and the command that gives the data up.
fn with_remedy(
    unmet: Condition,
    volume: &VolumePlacement,
    backup: Option<LatestBackup>,
    start_empty: &str,
    now: RunningTime,
) -> Condition {
    let mut unmet = unmet.detail(format!("To start without it: {start_empty}"));
    if let Some(LatestBackup { id, restores_to }) = backup {
        // Whole minutes, so that the message does not change with every evaluation.
        let age = model::duration::describe_rounded_up(Duration::from_mins(
            now.since(restores_to).as_secs() / 60 + 1,
        ));
        unmet.message = format!("{} Its latest backup, {id}, is less than {age} old.", unmet.message);
        return unmet.next_step(format!("muster backups restore {id}"));
    }
    // Its directories may have backups under their own names.
    if volume.storage() == StorageKind::DirectoryVolume {
        let steps = format!(
            "Muster restores its directories if they have backups. To start without them: {start_empty}"
        );
        return unmet.detail(steps).next_step("muster backups list");
    }
    unmet.message.push_str(" This server knows no backup of that data.");
    unmet.next_step(start_empty)
}
