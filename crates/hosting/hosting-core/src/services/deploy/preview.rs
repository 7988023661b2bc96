//! What a preview runs of its Compose files. It applies to every deployment of a preview, whoever starts it.

use compose::{Priority, Problem, Severity};
use host_proto::desired::{VolumeKind, VolumeOrigin};
use hosting_model::hosting::{ProjectKind, ProjectSnapshot};
use hosting_model::service::VolumeSpec;
use model::scope::PREVIEW_INFIX;

use super::DeployError;

/// The kind of the project that a request is for. No other project may take a preview's name, because a scope gives that
/// name to the users of its production, and a later preview would delete the project.
pub(super) fn kind_to_deploy(
    name: &str,
    snapshot: Option<&ProjectSnapshot>,
) -> Result<ProjectKind, DeployError> {
    let kind = snapshot.map_or(ProjectKind::Production, |snapshot| snapshot.project.kind());
    if kind != ProjectKind::Preview && model::scope::is_preview(name) {
        return Err(DeployError::Input(format!(
            "names with {PREVIEW_INFIX} are for previews; choose another"
        )));
    }
    Ok(kind)
}

pub(super) fn confine(compose: &mut compose::Project) -> Result<(), DeployError> {
    if let Some(shared) = shared_resource(compose) {
        return Err(DeployError::Input(format!("a preview cannot use {shared}, which is not its own")));
    }
    // Another registry's credentials could overwrite production's images.
    compose.builder.registry = None;
    compose.volumes.iter_mut().for_each(make_local);
    for service in &mut compose.services {
        service.spec.shared.volumes.iter_mut().for_each(make_local);
        service.allow_host_paths = false;
        for access in scheduler::copy::confine(ProjectKind::Preview, &mut service.spec) {
            compose.warnings.push(Problem {
                file: service.file.clone(),
                line: service.line,
                column: 0,
                path: format!("services.{}", service.name),
                severity: Severity::Warning,
                priority: Priority::Normal,
                text: format!("a preview gets no host access, so it runs without {access}"),
                unset_variable: None,
            });
        }
    }
    Ok(())
}

/// A volume or a network that is known outside the project.
fn shared_resource(compose: &compose::Project) -> Option<String> {
    let names = compose.volumes.iter().filter_map(|volume| volume.engine_name.as_ref());
    let volumes = names
        .filter(|(origin, _)| *origin != VolumeOrigin::Anonymous)
        .map(|(_, name)| format!("the volume {name}"));
    let networks =
        compose.networks.iter().filter(|network| network.external || network.shared_name.is_some());
    volumes
        .chain(networks.map(|network| format!("the network {}", network.global_name(&compose.name))))
        .next()
}

/// A driver or an option could lead to production's data.
fn make_local(volume: &mut VolumeSpec) {
    if volume.driver.is_some() || volume.kind() != VolumeKind::Memory {
        volume.driver = None;
        volume.options.clear();
    }
}
