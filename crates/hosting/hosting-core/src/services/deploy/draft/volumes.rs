//! Volumes whose definition changes after they exist. A Docker volume is never recreated, so a definition that names
//! other data either replaces an unused volume, which is kept, or is refused.

use std::fmt;

use host_proto::desired::{VolumeKind, VolumeOrigin};
use hosting_model::hosting::{ProjectSnapshot, Replica, RiskKind, VolumePlacement};
use hosting_model::service::VolumeSpec;
use hosting_store::{Consent, ProjectWrite};
use scheduler::desired::engine_volume_name;
use scheduler::restore::{retired, services_of, users};

use super::VolumeChanges;
use crate::services::deploy::{DeployError, PlanRefusal};

/// The other data that a volume's new definition names.
#[derive(Debug, Clone)]
pub enum VolumeTarget {
    DockerVolume(String),
    DriverOptions,
}

impl fmt::Display for VolumeTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DockerVolume(name) => write!(f, "the Docker volume {name}"),
            Self::DriverOptions => f.write_str("the storage of its new driver options"),
        }
    }
}

/// Where a volume's data is, if it is outside the engine's own directory.
#[derive(PartialEq)]
struct Backend<'a> {
    driver: Option<&'a str>,
    device: Option<&'a str>,
    server: Option<&'a str>,
}

/// Applies the project's new volume definitions to the snapshot. `previous` are those of its last deployment.
pub(super) fn redefine(
    snapshot: &mut ProjectSnapshot,
    previous: &[VolumeSpec],
) -> Result<VolumeChanges, DeployError> {
    let mut changed = Vec::new();
    let mut destructive = Vec::new();
    for placement in snapshot.volumes.iter().filter(|placement| !placement.pending_deletion) {
        let Some(declared) = snapshot.project.volumes.iter().find(|spec| spec.name == placement.spec.name)
        else {
            continue;
        };
        let volume = declared.name.base.clone();
        let docker_volume = engine_volume_name(snapshot, placement);
        let keeps_name = docker_name(declared) == Some(docker_volume.as_str());
        let Some(target) = new_target(declared, &placement.spec, &docker_volume, previous) else {
            // The project must not delete a volume that has become external.
            if keeps_name && is_external(declared) && !is_external(&placement.spec) {
                let spec = VolumeSpec { engine_name: declared.engine_name.clone(), ..placement.spec.clone() };
                changed.push(VolumePlacement { spec, ..placement.clone() });
            }
            continue;
        };
        let is_used =
            !services_of(snapshot, &volume).is_empty() || users(snapshot, placement).any(Replica::is_active);
        if is_used || keeps_name {
            return Err(PlanRefusal::VolumeRedefined {
                volume,
                docker_volume,
                target,
                needs_new_name: keeps_name,
            }
            .into());
        }
        let text = format!(
            "volume {volume} switches to {target}; the Docker volume {docker_volume} is kept, but not used"
        );
        destructive.push(RiskKind::UnusedData.to(&[&volume, &docker_volume], text));
        changed.push(retired(snapshot, placement));
    }
    snapshot.volumes.retain(|placement| changed.iter().all(|other| other.id != placement.id));
    snapshot.volumes.extend(changed.iter().cloned());
    let consent = Consent::default().detach(changed.iter().map(|placement| &placement.id));
    let writes = consent.confirm(changed.into_iter().map(ProjectWrite::PutVolume).collect());
    Ok(VolumeChanges { writes, destructive })
}

/// `None` if the volume stays with the data that it has.
fn new_target(
    declared: &VolumeSpec,
    existing: &VolumeSpec,
    docker_volume: &str,
    previous: &[VolumeSpec],
) -> Option<VolumeTarget> {
    // A restored volume differs from its definition on purpose, so only a changed definition counts.
    if let Some(before) = previous.iter().find(|spec| spec.name == declared.name)
        && docker_name(before) == docker_name(declared)
        && backend(before) == backend(declared)
    {
        return None;
    }
    if let Some(name) = docker_name(declared)
        && name != docker_volume
    {
        return Some(VolumeTarget::DockerVolume(name.to_owned()));
    }
    let requested = backend(declared)?;
    (backend(existing) != Some(requested)).then_some(VolumeTarget::DriverOptions)
}

/// The Docker name that a definition fixes, if any.
pub(crate) fn docker_name(spec: &VolumeSpec) -> Option<&str> {
    spec.engine_name.as_ref().map(|(_, name)| name.as_str())
}

const fn is_external(spec: &VolumeSpec) -> bool {
    matches!(spec.engine_name, Some((VolumeOrigin::External, _)))
}

fn backend(spec: &VolumeSpec) -> Option<Backend<'_>> {
    if spec.driver.is_none() && !matches!(spec.kind(), VolumeKind::HostPath(_) | VolumeKind::Remote) {
        return None;
    }
    let mount_options = spec.options.get("o").map_or("", String::as_str);
    Some(Backend {
        driver: spec.driver.as_deref(),
        device: spec.options.get("device").map(String::as_str),
        server: mount_options.split(',').find_map(|option| option.trim().strip_prefix("addr=")),
    })
}
