//! Plans volumes: created if missing and new, kept when the state stops listing them, and deleted only on request with
//! the matching confirmation (R43).

use std::collections::BTreeSet;

use host_proto::DesiredState;
use host_proto::desired::{MountSource, ReplicaSpec, Volume, VolumeOrigin, VolumeState, is_sha256};
use host_proto::message::OrphanedVolume;

use crate::action::Action;
use crate::actual::{Actual, Container, ContainerState, Observed};
use crate::item::{Item, Phase};
use crate::networks::{NameState, name_state, removal_steps};
use crate::plan::{HoldReason, Planner, Step};
use crate::uploads;

const LOST: &str = "it held data and was removed outside Muster; restore it with muster volumes restore, or \
    deploy again and confirm an empty one";

/// The volumes that must not be recreated, because a container that has run can write to them.
pub fn being_written<'a>(desired: &'a DesiredState, containers: &[Container]) -> Vec<&'a Volume> {
    let started = containers.iter().filter(|it| it.state != ContainerState::Created);
    let started: BTreeSet<_> = started.map(|it| (&it.replica_id, &it.spec_hash)).collect();
    let specs = desired.replicas.iter().filter(|it| started.contains(&(&it.replica_id, &it.spec_hash)));
    let writable = specs.flat_map(|it| &it.mounts).filter(|it| !it.read_only);
    let volumes = writable.filter_map(|mount| match &mount.source {
        MountSource::Volume { volume_id } => desired.volume(volume_id),
        _ => None,
    });
    volumes.filter(|it| it.incarnation.is_some()).collect()
}

/// Plans the creation of missing volumes.
pub(crate) fn create(planner: &mut Planner<'_>) {
    for volume in &planner.desired.volumes {
        if volume.state == VolumeState::Delete || volume.origin == Some(VolumeOrigin::Anonymous) {
            continue;
        }
        let (item, title) = item_and_title(volume);
        let exists = |listed: &crate::EngineObjects| {
            listed.foreign.contains(&volume.name) || listed.id_by_name(&volume.name).is_some()
        };
        // Whether an external volume exists is checked when a container needs it.
        if volume.origin == Some(VolumeOrigin::External)
            || (volume.origin.is_some() && planner.actual.volumes.known().is_some_and(exists))
        {
            continue;
        }
        match name_state(&planner.actual.volumes, volume.id.as_str(), &volume.name) {
            NameState::Managed => {
                if let Some(sync) =
                    uploads::sync(planner.desired, volume, planner.actual.synced.get(&volume.id))
                {
                    planner.step(Step {
                        item,
                        title,
                        phase: Phase::Volumes,
                        needs: Vec::new(),
                        actions: vec![sync],
                    });
                }
            }
            NameState::Held(reason) => planner.hold(item, title, reason),
            NameState::Free if planner.actual.written_volumes.contains(&volume.id) => {
                planner.hold(item, title, HoldReason::Refused(LOST.to_owned()));
            }
            NameState::Free => match orphaned_predecessor(planner, volume) {
                Some(other) => {
                    let reason = format!(
                        "this host has {other}, an earlier volume of this name that is unknown to the \
                         control plane and may hold the data. Copy what you need, remove it with docker \
                         volume rm, and deploy again"
                    );
                    planner.hold(item, title, HoldReason::Refused(reason));
                }
                None => {
                    let action =
                        Action::CreateVolume { volume: volume.id.clone(), name: volume.name.clone() };
                    planner.step(Step {
                        item,
                        title,
                        phase: Phase::Volumes,
                        needs: Vec::new(),
                        actions: [action]
                            .into_iter()
                            .chain(uploads::sync(planner.desired, volume, None))
                            .collect(),
                    });
                }
            },
        }
    }
}

/// Finds a managed volume with the same base name but an id that the control plane does not know. The control plane was
/// then restored from a backup, and a new volume would start without the existing data.
fn orphaned_predecessor<'p>(planner: &Planner<'p>, volume: &Volume) -> Option<&'p str> {
    let Observed::Known(listed) = &planner.actual.volumes else { return None };
    let stem = stem(&volume.name, volume.id.as_str())?;
    let is_orphaned = |id: &str| {
        let known = planner.desired.volumes.iter().any(|it| it.id.as_str() == id);
        let mounts = |spec: &ReplicaSpec| {
            let is_this_volume = |source: &MountSource| matches!(source, MountSource::Volume { volume_id } if volume_id.as_str() == id);
            spec.mounts.iter().any(|mount| is_this_volume(&mount.source))
        };
        let unclaimed = |spec: &&ReplicaSpec| planner.allowed.unclaimed.contains(&spec.replica_id);
        !known || planner.desired.replicas.iter().filter(unclaimed).any(mounts)
    };
    let mut others = listed.managed.iter().filter(|(id, _)| id.as_str() != volume.id.as_str());
    let same = others.find(|(id, name)| self::stem(name, id) == Some(stem) && is_orphaned(id));
    same.map(|(_, name)| name.as_str())
}

/// Returns up to `max` existing volumes that the state does not list, sorted, or `None` if the volumes are unknown.
/// `server_state` is the state as the control plane sent it.
pub fn orphaned(server_state: &DesiredState, actual: &Actual, max: usize) -> Option<Vec<OrphanedVolume>> {
    let listed = actual.volumes.known()?;
    let known = |id: &str| server_state.volumes.iter().any(|volume| volume.id.as_str() == id);
    let managed = listed
        .managed
        .iter()
        .filter(|(id, name)| {
            !known(id) && !server_state.volumes.iter().any(|it| it.origin.is_some() && it.name == **name)
        })
        .filter_map(|(id, name)| {
            Some(OrphanedVolume { volume_id: id.parse().ok()?, name: name.clone(), host_id: None })
        });
    let others = listed.other_hosts.iter().filter_map(|it| {
        let host_id = Some(it.host.clone());
        Some(OrphanedVolume { volume_id: it.id.parse().ok()?, name: it.name.clone(), host_id })
    });
    let mut orphans: Vec<OrphanedVolume> = managed.chain(others).take(max).collect();
    orphans.sort();
    Some(orphans)
}

/// Returns a volume's name without its id suffix, which leaves the project and volume name.
fn stem<'n>(name: &'n str, id: &str) -> Option<&'n str> {
    let (stem, tail) = name.rsplit_once('-')?;
    (!tail.is_empty() && id.to_ascii_lowercase().ends_with(tail)).then_some(stem)
}

fn item_and_title(volume: &Volume) -> (Item, String) {
    (Item::Volume(volume.id.clone()), format!("volume {}", volume.name))
}

/// Plans the requested deletions.
pub(crate) fn delete(planner: &mut Planner<'_>) {
    let to_delete = planner.desired.volumes.iter().filter(|volume| volume.state == VolumeState::Delete);
    let listed = match &planner.actual.volumes {
        Observed::Known(listed) => listed,
        // Hold them explicitly, because a volume without a report counts as deleted.
        Observed::Unknown(reason) => {
            to_delete
                .map(item_and_title)
                .for_each(|(item, title)| planner.hold(item, title, HoldReason::Unknown(reason.clone())));
            return;
        }
    };
    let name = |volume: &Volume| match volume.origin {
        Some(VolumeOrigin::External) => None,
        Some(VolumeOrigin::Anonymous) => listed.foreign.get(&volume.name).filter(|name| is_sha256(name)),
        _ => listed.managed.get(volume.id.as_str()),
    };
    let existing: Vec<(&Volume, &String)> =
        to_delete.filter_map(|volume| Some((volume, name(volume)?))).collect();
    let count = u32::try_from(existing.len()).unwrap_or(u32::MAX);
    let over_budget = count > planner.allowed.removals.volumes;
    if over_budget && planner.removal_hold().is_none() {
        planner.plan.refused.volumes = count;
    }
    for (volume, name) in existing {
        let (item, title) = item_and_title(volume);
        let lock = planner.removal_hold().or(over_budget.then_some(HoldReason::Budget));
        match lock.map_or_else(|| check_deletable(planner, volume, name), Err) {
            Err(reason) => planner.hold(item, title, reason),
            Ok(needs) => {
                let actions = vec![Action::DeleteVolume { name: name.clone() }];
                planner.step(Step { item, title, phase: Phase::Cleanup, needs, actions });
            }
        }
    }
}

fn check_deletable(planner: &Planner<'_>, volume: &Volume, name: &str) -> Result<Vec<Item>, HoldReason> {
    if volume.delete_confirmation.as_deref() != Some(volume.id.as_str()) {
        return Err(HoldReason::Refused(
            "not deleted: the confirmation does not name this volume".to_owned(),
        ));
    }
    let containers = match &planner.actual.containers {
        Observed::Unknown(reason) => return Err(HoldReason::Unknown(reason.clone())),
        Observed::Known(containers) => containers,
    };
    let users = || containers.iter().filter(|container| container.volumes.contains(name));
    removal_steps(planner, users()).ok_or_else(|| {
        HoldReason::WaitingFor(users().map(|user| format!("{} to be removed", user.name)).collect())
    })
}
