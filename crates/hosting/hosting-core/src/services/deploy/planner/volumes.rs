//! Volumes whose definition changes after they exist. A Docker volume is never recreated, so a definition that names
//! other data either replaces an unused volume, which is kept, or is refused.

use host_proto::desired::{VolumeKind, VolumeOrigin};
use hosting_model::hosting::{ProjectSnapshot, Replica, VolumePlacement};
use hosting_model::hosting::{Risk, RiskKind};
use hosting_model::service::VolumeSpec;
use hosting_store::ProjectWrite;
use scheduler::desired::engine_volume_name;
use scheduler::restore::{retired, services_of, users};

use super::{DeployError, ServicePlan};

/// Applies the project's new volume definitions to the snapshot. `previous` are those of its last deployment. Returns
/// the writes that record the result, and the plan's destructive lines.
pub(super) fn redefine(
    snapshot: &mut ProjectSnapshot,
    previous: &[VolumeSpec],
) -> Result<(Vec<ProjectWrite>, Vec<Risk>), DeployError> {
    let (mut changed, mut destructive) = (Vec::new(), Vec::new());
    for placement in snapshot.volumes.iter().filter(|it| !it.pending_deletion) {
        let key = &placement.spec.name;
        let Some(declared) = snapshot.project.volumes.iter().find(|it| it.name == *key) else { continue };
        let actual = engine_volume_name(snapshot, placement);
        let is_same_volume = docker_name(declared) == Some(actual.as_str());
        // A restored volume differs from its definition on purpose.
        let is_unchanged = previous.iter().any(|it| {
            it.name == *key && docker_name(it) == docker_name(declared) && backend(it) == backend(declared)
        });
        let is_renamed = docker_name(declared).is_some() && !is_same_volume;
        let is_moved = backend(declared).is_some() && backend(declared) != backend(&placement.spec);
        if is_unchanged || !(is_renamed || is_moved) {
            // The project must not delete a volume that has become external.
            if is_same_volume && is_external(declared) && !is_external(&placement.spec) {
                let spec = VolumeSpec { engine_name: declared.engine_name.clone(), ..placement.spec.clone() };
                changed.push(VolumePlacement { spec, ..placement.clone() });
            }
            continue;
        }
        let target = match docker_name(declared).filter(|_| is_renamed) {
            Some(name) => format!("the Docker volume {name}"),
            None => "the storage of its new driver options".to_owned(),
        };
        let is_used =
            !services_of(snapshot, key).is_empty() || users(snapshot, placement).any(Replica::is_active);
        if is_used || is_same_volume {
            let name = if is_same_volume { " and another name" } else { "" };
            return Err(DeployError::Refused(vec![format!(
                "volume {key} has its data in the Docker volume {actual}, and cannot switch to {target}; give it a \
                 new key{name} under volumes:, which keeps both"
            )]));
        }
        destructive.push(RiskKind::UnusedData.to(
            &[key, &actual],
            format!("volume {key} switches to {target}; the Docker volume {actual} is kept, but not used"),
        ));
        changed.push(retired(snapshot, placement));
    }
    snapshot.volumes.retain(|it| changed.iter().all(|other| other.id != it.id));
    snapshot.volumes.extend(changed.iter().cloned());
    Ok((ProjectWrite::confirmed(changed.into_iter().map(ProjectWrite::PutVolume).collect()), destructive))
}

fn docker_name(spec: &VolumeSpec) -> Option<&str> {
    spec.engine_name.as_ref().map(|(_, name)| name.as_str())
}

const fn is_external(spec: &VolumeSpec) -> bool {
    matches!(spec.engine_name, Some((VolumeOrigin::External, _)))
}

/// The driver, device and server of a volume whose data is outside the engine's own directory.
fn backend(spec: &VolumeSpec) -> Option<[Option<&str>; 3]> {
    let option = |key: &str| spec.options.get(key).map(String::as_str);
    let server = option("o").and_then(|all| all.split(',').find_map(|it| it.trim().strip_prefix("addr=")));
    let is_outside =
        spec.driver.is_some() || matches!(spec.kind(), VolumeKind::HostPath(_) | VolumeKind::Remote);
    is_outside.then(|| [spec.driver.as_deref(), option("device"), server])
}

/// Warns about existing volumes whose options differ from the requested ones. A volume with data is never recreated.
pub(super) fn option_warnings(snapshot: &ProjectSnapshot, planned: &ServicePlan) -> Vec<String> {
    let desired = planned.release.iter().flat_map(|it| &it.spec.shared.volumes);
    let mismatched = desired.filter(|desired| {
        let is_other = |it: &VolumePlacement| {
            it.spec.name == desired.name
                && (&it.spec.options, &it.spec.driver) != (&desired.options, &desired.driver)
                && !it.pending_deletion
        };
        snapshot.volumes.iter().any(is_other)
    });
    let messages = mismatched.map(|it| {
        let (service, volume) = (&planned.service.name, &it.name);
        format!(
            "{service}: volume {volume} already exists and keeps its options; use a new volume name to \
             apply these"
        )
    });
    messages.collect()
}
