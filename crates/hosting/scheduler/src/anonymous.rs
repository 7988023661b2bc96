//! Anonymous volumes, such as an image's `VOLUME`. The engine creates them and the host reports them. Each is recorded
//! as a project volume named `<service>-<number>:<mount point>` and passed to the next replica of that number.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use host_proto::desired::VolumeOrigin;
use host_proto::id::HostId;
use hosting_model::database::{Database, data_target, mount_at};
use hosting_model::hosting::{ProjectSnapshot, Release, Replica, Service, VolumePlacement};
use hosting_model::service::VolumeSpec;

use crate::host_view::{HostView, find_view};
use crate::moves::mount_name;
use crate::place::matches_placement;
use crate::restore::anonymous_owner;
use crate::storage::mounted_volume;

/// An anonymous volume that the project has recorded.
struct RecordedVolume<'a> {
    mount_point: &'a str,
    placement: &'a VolumePlacement,
}

/// The name in the project of a replica's anonymous volume.
pub(crate) fn name(service: &str, number: u32, mount_point: &str) -> String {
    format!("{service}-{number}:{mount_point}")
}

fn recorded<'a>(snapshot: &'a ProjectSnapshot, service: &Service, number: u32) -> Vec<RecordedVolume<'a>> {
    let prefix = name(&service.name, number, "");
    let mut volumes = Vec::new();
    for placement in snapshot.volumes.iter().filter(|volume| !volume.pending_deletion) {
        if let Some(mount_point) = mount_name(placement).and_then(|name| name.strip_prefix(&prefix)) {
            volumes.push(RecordedVolume { mount_point, placement });
        }
    }
    volumes
}

/// The mount points at which the first replica of a service has volumes.
pub(crate) fn targets<'a>(snapshot: &'a ProjectSnapshot, service: &Service) -> BTreeSet<&'a str> {
    recorded(snapshot, service, 1).into_iter().map(|volume| volume.mount_point).collect()
}

/// Engine names of the volumes that a replica inherits, by mount point.
pub(crate) fn inherited(
    snapshot: &ProjectSnapshot,
    service: &Service,
    replica: &Replica,
) -> BTreeMap<String, String> {
    let mut names = BTreeMap::new();
    for RecordedVolume { mount_point, placement } in recorded(snapshot, service, replica.number) {
        if placement.host_id == replica.host_id
            && let Some(name) = engine_name(&placement.spec)
        {
            names.insert(mount_point.to_owned(), name.to_owned());
        }
    }
    names
}

/// Volumes that a replica reports and that are not recorded.
pub(crate) fn unrecorded(
    snapshot: &ProjectSnapshot,
    service: &Service,
    replica: &Replica,
) -> Vec<VolumeSpec> {
    let Some(report) = &replica.report else { return Vec::new() };
    let mut volumes = Vec::new();
    for (mount_point, engine_name) in &report.anonymous_volumes {
        let reported = VolumeSpec {
            engine_name: Some((VolumeOrigin::Anonymous, engine_name.clone())),
            ..VolumeSpec::named(name(&service.name, replica.number, mount_point))
        };
        if !is_recorded(snapshot, &replica.host_id, &reported) {
            volumes.push(reported);
        }
    }
    volumes
}

fn is_recorded(snapshot: &ProjectSnapshot, host: &HostId, reported: &VolumeSpec) -> bool {
    for volume in snapshot.volumes.iter().filter(|volume| volume.host_id == *host) {
        if volume.spec.name == reported.name && !volume.pending_deletion {
            return true;
        }
        // A restore renames a volume that a departing replica still reports.
        if engine_name(&volume.spec) == engine_name(reported) {
            return true;
        }
    }
    false
}

/// Returns the host that has the anonymous volumes of a replica number.
pub fn volume_host<'a>(
    snapshot: &'a ProjectSnapshot,
    service: &'a Service,
    number: u32,
) -> Option<&'a HostId> {
    let running = snapshot
        .replicas_of(&service.id)
        .find(|replica| replica.number == number && replica.is_active() && replica.has_container());
    if let Some(replica) = running {
        return reports_volumes(replica).then_some(&replica.host_id);
    }
    let newest =
        recorded(snapshot, service, number).into_iter().max_by_key(|volume| volume.placement.created_at)?;
    Some(&newest.placement.host_id)
}

/// The host that a replica of `release` must run on to have its anonymous volumes. That includes one which the running
/// replica hides with another mount, and to which this release returns.
pub fn required_host<'a>(
    snapshot: &'a ProjectSnapshot,
    service: &'a Service,
    number: u32,
    release: &Release,
) -> Option<&'a HostId> {
    let is_hidden = |mount_point: &str| {
        let mut running =
            snapshot.replicas_of(&service.id).filter_map(|replica| snapshot.release_of(replica));
        running.any(|current| mount_at(&current.spec, mount_point).is_some())
    };
    let mut returning = recorded(snapshot, service, number);
    returning.retain(|volume| {
        is_hidden(volume.mount_point) && mount_at(&release.spec, volume.mount_point).is_none()
    });
    let newest = returning.into_iter().max_by_key(|volume| volume.placement.created_at);
    newest.map(|volume| &volume.placement.host_id).or_else(|| volume_host(snapshot, service, number))
}

/// The [`required_host`], unless the release's placement excludes it.
pub fn bound_host<'a>(
    snapshot: &ProjectSnapshot,
    service: &Service,
    number: u32,
    release: &Release,
    hosts: &'a [HostView],
) -> Option<&'a HostView> {
    let host = find_view(hosts, required_host(snapshot, service, number, release)?)?;
    matches_placement(release, host).then_some(host)
}

/// The volume or directory that a service mounts in place of the anonymous volume with this name.
pub fn successor(snapshot: &ProjectSnapshot, name: &str) -> Option<String> {
    let release = snapshot.desired(snapshot.service(anonymous_owner(name)?)?).release?;
    let (_, mount_point) = name.split_once(':')?;
    // A later version of a database may keep its data in the mount around it.
    let data = Database::of(&release.spec.container).map(|database| data_target(&release.spec, &database));
    let around = data.filter(|target| Path::new(mount_point).starts_with(target));
    let mount = mount_at(&release.spec, mount_point).or_else(|| mount_at(&release.spec, &around?));
    let mount = mount.filter(|mount| !mount.read_only)?;
    // A restore would also replace the other parts of that volume.
    let whole_volume = mounted_volume(mount).filter(|_| mount.subpath.is_none());
    mount.directory().or_else(|| whole_volume.map(str::to_owned))
}

/// Whether any replica of a service has an anonymous volume. Such a replica must stop before its successor starts.
pub fn in_use(snapshot: &ProjectSnapshot, service: &Service) -> bool {
    for replica in snapshot.replicas_of(&service.id) {
        if reports_volumes(replica) {
            return true;
        }
        // A host reports no volumes for a replica that it is removing.
        if !replica.is_active() && !recorded(snapshot, service, replica.number).is_empty() {
            return true;
        }
    }
    false
}

/// Whether a replica has this volume mounted.
pub fn is_mounted(snapshot: &ProjectSnapshot, volume: &VolumeSpec) -> bool {
    let Some(name) = engine_name(volume) else { return false };
    let mut reports = snapshot.replicas.iter().flat_map(|replica| &replica.report);
    reports.any(|report| report.anonymous_volumes.values().any(|mounted| mounted == name))
}

pub(crate) fn reports_volumes(replica: &Replica) -> bool {
    replica.report.as_ref().is_some_and(|report| !report.anonymous_volumes.is_empty())
}

fn engine_name(volume: &VolumeSpec) -> Option<&str> {
    let (_, name) = volume.engine_name.as_ref()?;
    Some(name)
}
