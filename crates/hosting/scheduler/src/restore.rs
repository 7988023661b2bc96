//! Switches services to restored volumes (R75). A restore fills a volume named `restoring:NAME`. The switch renames it to
//! `NAME`, renames the old one to `replaced:NAME`, and removes the replicas that used it. Placement then follows the volume.
//! A directory stays in place: its host swaps its files with those of the new volume, which becomes `replaced:NAME`.

use std::collections::BTreeSet;

use host_proto::desired::{VolumeKind, VolumeOrigin};
use host_proto::id::{HostId, ReplicaId, VolumeId};
use hosting_model::hosting::{ProjectSnapshot, Release, Replica, Service, VolumePlacement};
use hosting_model::service::{HostAccess, Scale, VolumeSpec, bind};
use model::RunningTime;

use crate::desired::{engine_volume_name, volume_name};
use crate::mobility::uses;
use crate::storage::directories::{self, is_for_directory};
use crate::{HostView, Presence, place};

/// The prefix of a volume that is being restored.
pub const RESTORING: &str = "restoring:";
/// The prefix of a volume that a restore has replaced.
pub const REPLACED: &str = "replaced:";

/// The changes of a switch, to be written together.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VolumeSwitch {
    /// The new and the old volumes, renamed.
    pub volumes: Vec<VolumePlacement>,
    /// The volumes of relative bind mounts whose claims move with the services.
    pub claimed: Vec<VolumePlacement>,
    /// Replicas to stop and remove.
    pub remove: Vec<ReplicaId>,
    /// Replicas on offline hosts, which are abandoned.
    pub forget: Vec<ReplicaId>,
    /// The services that restart.
    pub services: BTreeSet<String>,
}

impl VolumeSwitch {
    /// Adds the switch on another host.
    pub fn merge(&mut self, other: Self) {
        self.volumes.extend(other.volumes);
        self.claimed.extend(other.claimed);
        self.remove.extend(other.remove);
        self.forget.extend(other.forget);
        self.services.extend(other.services);
    }
}

/// Returns a volume's name without its restore prefix.
pub fn base_name(name: &str) -> &str {
    name.strip_prefix(RESTORING).or_else(|| name.strip_prefix(REPLACED)).unwrap_or(name)
}

/// Whether a volume's name is that of an anonymous volume.
pub fn is_anonymous(name: &str) -> bool {
    name.contains(":/")
}

/// The replicas that mount a volume.
pub fn users<'a>(
    snapshot: &'a ProjectSnapshot,
    volume: &'a VolumePlacement,
) -> impl Iterator<Item = &'a Replica> {
    snapshot
        .replicas
        .iter()
        .filter(|it| it.host_id == volume.host_id && uses(snapshot, it, &volume.spec.name))
}

/// Returns the services whose desired release mounts a volume, whether or not they have a replica.
pub fn services_of<'a>(snapshot: &'a ProjectSnapshot, name: &str) -> Vec<(&'a Service, &'a Release)> {
    let owner = name.split_once(":/").and_then(|(replica, _)| replica.rsplit_once('-')).map(|it| it.0);
    let desired = snapshot.services.iter().filter_map(|it| Some((it, snapshot.desired(it).release?)));
    desired
        .filter(|(it, release)| {
            owner == Some(&it.name)
                || release.spec.shared.volume(name).is_some()
                || directories::touches(release, name)
        })
        .collect()
}

/// The volume into which a job's container loads a dump.
pub(crate) fn loaded_by<'a>(snapshot: &'a ProjectSnapshot, job: &Replica) -> Option<&'a VolumePlacement> {
    snapshot.volumes.iter().find(|it| !it.pending_deletion && it.spec.loader.as_ref() == Some(&job.id))
}

/// The volume that keeps a service from starting: it is lost, or its restore is swapping the files of a directory.
pub fn awaited<'a>(snapshot: &'a ProjectSnapshot, service: &Service) -> Option<&'a VolumePlacement> {
    let volumes = || snapshot.volumes.iter().filter(|it| !it.pending_deletion);
    let is_swapping = volumes().any(|it| it.spec.isolated && is_for_directory(it));
    volumes().filter(|it| it.spec.lost || (is_swapping && it.spec.isolated)).find(|it| {
        let name = if is_for_directory(it) { base_name(&it.spec.name) } else { &it.spec.name };
        services_of(snapshot, name).iter().any(|(own, _)| own.id == service.id)
    })
}

/// The new, empty volume that a backup of `name` is restored into.
pub fn staged(
    snapshot: &ProjectSnapshot,
    name: &str,
    id: VolumeId,
    host_id: HostId,
    now: RunningTime,
) -> VolumePlacement {
    let engine_name = match is_anonymous(name) {
        // Agents pass a volume on to the next replica only if its name looks like one that the engine generated.
        true => crate::hash::spec_hash(id.as_str(), []),
        false if bind::is_directory(name) => {
            let name = name.replace(|it: char| !it.is_ascii_alphanumeric(), "_");
            volume_name(&snapshot.project.name, &format!("{name:.100}"), &id)
        }
        false => volume_name(&snapshot.project.name, name, &id),
    };
    let engine_name = Some((VolumeOrigin::Named, engine_name));
    let spec = VolumeSpec { name: format!("{RESTORING}{name}"), engine_name, ..VolumeSpec::default() };
    VolumePlacement {
        id,
        project_id: snapshot.project.id.clone(),
        host_id,
        spec,
        pending_deletion: false,
        created_at: now,
    }
}

/// Plans the switch to `staged` volumes on `target`. With `empty_volumes`, services that move leave other data behind.
pub fn switch(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    target: &HostView,
    staged: &[VolumePlacement],
    empty_volumes: bool,
) -> Result<VolumeSwitch, String> {
    let is_offline =
        |id: &HostId| hosts.iter().any(|it| it.host.id == *id && it.presence == Presence::Offline);
    let placed = directories::with_directories(snapshot);
    let local_directories: Vec<_> =
        staged.iter().filter(|it| is_for_directory(it)).map(|it| promoted(snapshot, it, None)).collect();
    let (mut switch, mut old) = (VolumeSwitch::default(), Vec::from_iter(&local_directories));
    for new in staged {
        let name = base_name(&new.spec.name);
        let replaced = replaced(&placed, name, &target.host.id, is_offline)?;
        switch.volumes.push(if is_for_directory(new) {
            retired(snapshot, new)
        } else {
            promoted(snapshot, new, replaced)
        });
        switch.services.extend(services_of(snapshot, name).into_iter().map(|(it, _)| it.name.clone()));
        old.extend(replaced);
    }
    let mut replicas: Vec<&Replica> = Vec::new();
    while let Some(replica) = old.iter().flat_map(|it| users(snapshot, it)).find(|it| !replicas.contains(it))
    {
        replicas.push(replica);
        switch.services.extend(snapshot.service_of(replica).map(|it| it.name.clone()));
        if replica.host_id != target.host.id {
            leave_behind(snapshot, replica, empty_volumes, &mut old)?;
        }
        let list = if is_offline(&replica.host_id) { &mut switch.forget } else { &mut switch.remove };
        list.push(replica.id.clone());
    }
    switch.claimed = move_claims(snapshot, &switch.services, &target.host.id, empty_volumes, &old)?;
    switch.volumes.extend(old.into_iter().filter(|it| !is_for_directory(it)).map(|it| retired(snapshot, it)));
    let changed = || switch.volumes.iter().chain(&switch.claimed);
    let mut after = snapshot.clone();
    after.volumes.retain(|it| changed().all(|changed| changed.id != it.id));
    after.volumes.extend(changed().cloned());
    after.replicas.retain(|it| it.host_id == target.host.id || !replicas.contains(&it));
    for service in snapshot.services.iter().filter(|it| switch.services.contains(&it.name)) {
        let Some(release) = snapshot.desired(service).release else { continue };
        let placement = place(&after, service, release, std::slice::from_ref(target), &[]);
        if placement.host.is_none() {
            return Err(format!("cannot run {} there: {}", service.name, placement.failure_reason()));
        }
    }
    Ok(switch)
}

/// The copy of a volume that a restore on `target` replaces.
fn replaced<'a>(
    snapshot: &'a ProjectSnapshot,
    name: &str,
    target: &HostId,
    is_offline: impl Fn(&HostId) -> bool,
) -> Result<Option<&'a VolumePlacement>, String> {
    let services = services_of(snapshot, name);
    let mut copies: Vec<_> =
        snapshot.volumes.iter().filter(|it| it.spec.name == name && !it.pending_deletion).collect();
    if copies.is_empty() && services.is_empty() {
        return Err(format!("project {} has no volume {name}; deploy it first", snapshot.project.name));
    }
    let local = copies.iter().copied().find(|it| it.host_id == *target);
    if local.is_some() || services.iter().any(|(_, it)| it.spec.scale == Scale::Global) {
        return Ok(local);
    }
    if copies.len() > 1 {
        copies.retain(|it| is_offline(&it.host_id));
        if copies.len() != 1 {
            return Err(format!("several hosts have a volume {name}; restore on one of them"));
        }
    }
    Ok(copies.pop())
}

/// Adds the other volumes of a moving replica to `old`, unless that would silently drop data.
fn leave_behind<'a>(
    snapshot: &'a ProjectSnapshot,
    replica: &Replica,
    empty_volumes: bool,
    old: &mut Vec<&'a VolumePlacement>,
) -> Result<(), String> {
    let service = snapshot.service_of(replica).map_or("", |it| &it.name);
    let local = snapshot.volumes.iter().filter(|it| it.host_id == replica.host_id && !it.pending_deletion);
    for other in
        local.filter(|it| !bind::is_bind_volume(&it.spec.name) && uses(snapshot, replica, &it.spec.name))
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
    let mut access = snapshot.release_of(replica).into_iter().flat_map(|it| it.spec.needed_host_access());
    let is_restored = |path: &str| old.iter().any(|it| it.spec.name == path);
    match access.find(|it| !empty_volumes && matches!(it, HostAccess::Path(path) if !is_restored(path))) {
        Some(path) => Err(format!(
            "{service} also uses {path}, which stays behind; pass --empty-volumes to accept that"
        )),
        None => Ok(()),
    }
}

/// Ties the relative bind mounts of these services to `target`. Those that are not restored have only their uploads there.
fn move_claims(
    snapshot: &ProjectSnapshot,
    services: &BTreeSet<String>,
    target: &HostId,
    empty_volumes: bool,
    old: &[&VolumePlacement],
) -> Result<Vec<VolumePlacement>, String> {
    let is_kept = |it: &&VolumePlacement| {
        it.spec.name == bind::DATA_VOLUME && !it.pending_deletion && !old.contains(it)
    };
    let mut copies: Vec<_> = snapshot.volumes.iter().filter(is_kept).cloned().collect();
    for (service, release) in
        services_of(snapshot, bind::DATA_VOLUME).into_iter().filter(|it| services.contains(&it.0.name))
    {
        for (_, path) in release.spec.claims().filter(|it| it.0 == bind::DATA_VOLUME) {
            let (claim, name) = ((service.name.clone(), path.to_owned()), bind::relative_path(path));
            let is_provided = empty_volumes
                || old.iter().any(|it| std::path::Path::new(&name).starts_with(&it.spec.name))
                || is_uploaded_configuration(release, path);
            for copy in &mut copies {
                if copy.host_id == *target {
                    copy.spec.claims.insert(claim.clone());
                } else if copy.spec.claims.remove(&claim) && !is_provided {
                    return Err(format!(
                        "{} also uses {name}; restore both together, or pass --empty-volumes",
                        service.name
                    ));
                }
            }
        }
    }
    copies.retain(|it| !snapshot.volumes.contains(it));
    Ok(copies)
}

/// Whether a relative bind mount has uploaded files that the container only reads, such as a database's init scripts.
pub fn is_uploaded_configuration(release: &Release, subpath: &str) -> bool {
    let container = &release.spec.container;
    let mut mounts = container.mounts.iter().filter(|it| it.bind_subpath() == Some(subpath));
    let is_read =
        mounts.all(|it| it.read_only || it.target.starts_with("/etc/") || it.target.contains("entrypoint"));
    container.uploads.get(subpath).is_some_and(|it| it.text_file || (is_read && it.files > 0))
}

fn promoted(
    snapshot: &ProjectSnapshot,
    staged: &VolumePlacement,
    replaced: Option<&VolumePlacement>,
) -> VolumePlacement {
    let name = base_name(&staged.spec.name);
    let claims = services_of(snapshot, name).into_iter().flat_map(|(service, release)| {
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
        targets: replaced.map(|it| it.spec.targets.clone()).unwrap_or_default(),
        ..VolumeSpec::default()
    };
    VolumePlacement { spec, ..staged.clone() }
}

/// Renames a volume so that no service mounts it. It keeps its data and its name in the engine.
pub fn retired(snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> VolumePlacement {
    let mut retired = volume.clone();
    retired
        .spec
        .engine_name
        .get_or_insert_with(|| (VolumeOrigin::Named, engine_volume_name(snapshot, volume)));
    retired.spec.name = format!("{REPLACED}{}", base_name(&volume.spec.name));
    retired.spec.loader = None;
    retired.spec.claims.clear();
    retired.spec.isolated = false;
    retired
}
