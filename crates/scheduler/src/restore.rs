//! Switches services to restored volumes (R75). A restore fills a volume named `restoring:NAME`. The switch renames it to
//! `NAME`, renames the old one to `replaced:NAME`, and removes the replicas that used it. Placement then follows the volume.

use std::collections::BTreeSet;

use host_proto::desired::VolumeKind;
use host_proto::id::{HostId, ReplicaId, VolumeId};
use model::UnixMillis;
use model::hosting::{ProjectWorld, Release, Replica, Service, VolumePlace};
use model::service::{HostAccess, Scale, VolumeOrigin, VolumeSpec, bind};

use crate::desired::{engine_volume_name, volume_name};
use crate::mobility::uses;
use crate::{HostView, Presence, place};

/// The prefix of a volume that is being restored.
pub const RESTORING: &str = "restoring:";
/// The prefix of a volume that a restore has replaced.
pub const REPLACED: &str = "replaced:";

/// The changes of a switch, to be written together.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Switch {
    /// The new and the old volumes, renamed.
    pub volumes: Vec<VolumePlace>,
    /// Replicas to stop and remove.
    pub remove: Vec<ReplicaId>,
    /// Replicas on offline hosts, which are given up.
    pub forget: Vec<ReplicaId>,
    /// The services that restart.
    pub services: BTreeSet<String>,
}

/// A volume's name without the prefix of a restore.
pub fn plain_name(name: &str) -> &str {
    name.strip_prefix(RESTORING).or_else(|| name.strip_prefix(REPLACED)).unwrap_or(name)
}

fn is_anonymous(name: &str) -> bool {
    name.contains(":/")
}

/// The replicas that mount a volume.
pub fn users<'a>(world: &'a ProjectWorld, volume: &'a VolumePlace) -> impl Iterator<Item = &'a Replica> {
    world.replicas.iter().filter(|it| it.host_id == volume.host_id && uses(world, it, &volume.spec.name))
}

/// The services that are meant to mount a volume, whether or not they have a replica.
pub fn services_of<'a>(world: &'a ProjectWorld, name: &str) -> Vec<(&'a Service, &'a Release)> {
    let owner = name.split_once(":/").and_then(|(replica, _)| replica.rsplit_once('-')).map(|it| it.0);
    let wanted = world.services.iter().filter_map(|it| Some((it, world.wanted(it).release?)));
    wanted
        .filter(|(it, release)| owner == Some(&it.name) || release.spec.shared.volume(name).is_some())
        .collect()
}

/// The new, empty volume that a backup of `name` is restored into.
pub fn staged(
    world: &ProjectWorld,
    name: &str,
    id: VolumeId,
    host_id: HostId,
    now: UnixMillis,
) -> VolumePlace {
    let engine_name = match is_anonymous(name) {
        // Agents pass only a name like the engine's own on to the next replica.
        true => crate::hash::spec_hash(id.as_str(), []),
        false => volume_name(&world.project.name, name, &id),
    };
    let engine_name = Some((VolumeOrigin::Named, engine_name));
    let spec = VolumeSpec { name: format!("{RESTORING}{name}"), engine_name, ..VolumeSpec::default() };
    VolumePlace { id, project_id: world.project.id.clone(), host_id, spec, doomed: false, created_at: now }
}

/// Plans the switch to `staged` volumes on `target`. With `empty_volumes`, services that move leave other data behind.
pub fn switch(
    world: &ProjectWorld,
    hosts: &[HostView],
    target: &HostView,
    staged: &[VolumePlace],
    empty_volumes: bool,
) -> Result<Switch, String> {
    let is_gone = |id: &HostId| hosts.iter().any(|it| it.host.id == *id && it.presence == Presence::Gone);
    let (mut switch, mut old) = (Switch::default(), Vec::new());
    for new in staged {
        let name = plain_name(&new.spec.name);
        let replaced = replaced(world, name, &target.host.id, is_gone)?;
        switch.volumes.push(promoted(world, new, replaced));
        switch.services.extend(services_of(world, name).into_iter().map(|(it, _)| it.name.clone()));
        old.extend(replaced);
    }
    let mut replicas: Vec<&Replica> = Vec::new();
    while let Some(replica) = old.iter().flat_map(|it| users(world, it)).find(|it| !replicas.contains(it)) {
        replicas.push(replica);
        switch.services.extend(world.service_of(replica).map(|it| it.name.clone()));
        if replica.host_id != target.host.id {
            leave_behind(world, replica, empty_volumes, &mut old)?;
        }
        let list = if is_gone(&replica.host_id) { &mut switch.forget } else { &mut switch.remove };
        list.push(replica.id.clone());
    }
    switch.volumes.extend(old.into_iter().map(|it| retired(world, it)));
    let mut after = world.clone();
    after.volumes.retain(|it| switch.volumes.iter().all(|changed| changed.id != it.id));
    after.volumes.extend(switch.volumes.iter().cloned());
    after.replicas.retain(|it| it.host_id == target.host.id || !replicas.contains(&it));
    for service in world.services.iter().filter(|it| switch.services.contains(&it.name)) {
        let Some(release) = world.wanted(service).release else { continue };
        let placed = place(&after, service, release, std::slice::from_ref(target), &[]);
        if placed.host.is_none() {
            return Err(format!("cannot run {} there: {}", service.name, placed.why_not()));
        }
    }
    Ok(switch)
}

/// The copy of a volume that a restore on `target` replaces.
fn replaced<'a>(
    world: &'a ProjectWorld,
    name: &str,
    target: &HostId,
    is_gone: impl Fn(&HostId) -> bool,
) -> Result<Option<&'a VolumePlace>, String> {
    let services = services_of(world, name);
    let mut copies: Vec<_> = world.volumes.iter().filter(|it| it.spec.name == name && !it.doomed).collect();
    if copies.is_empty() && services.is_empty() {
        return Err(format!("project {} has no volume {name}; deploy it first", world.project.name));
    }
    let here = copies.iter().copied().find(|it| it.host_id == *target);
    if here.is_some() || services.iter().any(|(_, it)| it.spec.scale == Scale::Global) {
        return Ok(here);
    }
    if copies.len() > 1 {
        copies.retain(|it| is_gone(&it.host_id));
        if copies.len() != 1 {
            return Err(format!("several hosts have a volume {name}; restore on one of them"));
        }
    }
    Ok(copies.pop())
}

/// Adds the other volumes of a replica that moves to `old`, unless that would silently drop data.
fn leave_behind<'a>(
    world: &'a ProjectWorld,
    replica: &Replica,
    empty_volumes: bool,
    old: &mut Vec<&'a VolumePlace>,
) -> Result<(), String> {
    let service = world.service_of(replica).map_or("", |it| &it.name);
    let here = world.volumes.iter().filter(|it| it.host_id == replica.host_id && !it.doomed);
    for other in here.filter(|it| it.spec.name != bind::UPLOAD_VOLUME && uses(world, replica, &it.spec.name))
    {
        if old.contains(&other) {
            continue;
        }
        if !empty_volumes && !matches!(other.spec.kind(), VolumeKind::Memory | VolumeKind::Remote) {
            let name = &other.spec.name;
            return Err(format!(
                "{service} also uses volume {name}; restore both together, or pass --empty-volumes"
            ));
        }
        old.push(other);
    }
    let mut access = world.release_of(replica).into_iter().flat_map(|it| it.spec.needed_host_access());
    match access.find(|it| !empty_volumes && matches!(it, HostAccess::Path(_))) {
        Some(path) => Err(format!(
            "{service} also uses {path}, which stays behind; pass --empty-volumes to accept that"
        )),
        None => Ok(()),
    }
}

fn promoted(world: &ProjectWorld, staged: &VolumePlace, replaced: Option<&VolumePlace>) -> VolumePlace {
    let name = plain_name(&staged.spec.name);
    let claims = services_of(world, name).into_iter().flat_map(|(service, release)| {
        release
            .spec
            .claims()
            .filter(|it| it.0 == name)
            .map(|(_, path)| (service.name.clone(), path.to_owned()))
    });
    let spec = VolumeSpec {
        name: name.to_owned(),
        engine_name: staged.spec.engine_name.clone().filter(|_| is_anonymous(name)),
        claims: replaced.map_or_else(|| claims.collect(), |it| it.spec.claims.clone()),
        ..VolumeSpec::default()
    };
    VolumePlace { spec, ..staged.clone() }
}

fn retired(world: &ProjectWorld, volume: &VolumePlace) -> VolumePlace {
    let mut retired = volume.clone();
    retired.spec.engine_name.get_or_insert_with(|| (VolumeOrigin::Named, engine_volume_name(world, volume)));
    retired.spec.name.insert_str(0, REPLACED);
    retired.spec.claims.clear();
    retired
}
