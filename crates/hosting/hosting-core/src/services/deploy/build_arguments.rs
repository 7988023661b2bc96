//! Gives builds the variables that their Dockerfiles declare with `ARG`. That holds for builds from Git, and for
//! services that take all project variables. Any other build gets only its `build.args`, as under Docker Compose.
//! An image keeps its arguments, so a person decides once about each variable that looks secret.

use std::collections::BTreeSet;

use compose::app::COMMIT_VARIABLE;
use compose::dockerfile::declared_arguments;
use host_proto::Secret;
use hosting_api::services::Deploy;
use hosting_model::hosting::{Risk, RiskKind};

use super::intent::Variables;
use super::{ProjectIntent, ValidatedDeployment};
use crate::services::secret_values::{is_credential, is_public_name};

pub(super) fn pass(intent: &ProjectIntent, parsed: &mut ValidatedDeployment) {
    pass_to(&intent.request, &intent.resolved_variables(parsed), &mut parsed.compose);
}

/// `compose` is what `request` says.
pub(super) fn pass_to(request: &Deploy, variables: &Variables, compose: &mut compose::Project) {
    let Some(inputs) = &request.build else { return };
    for service in &mut compose.services {
        if !inputs.declared_arguments && !service.project_variables {
            continue;
        }
        let (Some(build), Some(files)) = (&mut service.build, inputs.services.get(&service.name)) else {
            continue;
        };
        for name in declared_arguments(build.dockerfile_inline.as_ref().unwrap_or(&files.dockerfile)) {
            let commit = request.variables.get(&name).filter(|_| name == COMMIT_VARIABLE);
            if let Some(value) = variables.get(&name).or(commit) {
                build.recipe.args.entry(name).or_insert_with(|| Secret::new(value));
            }
        }
    }
}

/// The secrets that `compose` puts into an image, and that the previous version did not.
pub(super) fn new_secrets(
    project: &str,
    intent: &ProjectIntent,
    compose: &compose::Project,
    previous: &ProjectIntent,
) -> Vec<Risk> {
    let mut new = secrets_in_images(intent, compose);
    if !new.is_empty()
        && let Ok(mut before) = ValidatedDeployment::parse(project, &previous.effective())
    {
        pass(previous, &mut before);
        new = &new - &secrets_in_images(previous, &before.compose);
    }
    let risk = |(service, name): &(String, String)| {
        let text = format!(
            "{service}: {name} looks secret, and as a build argument anyone with the image can read it; pass it under \
             build.secrets and read it with RUN --mount=type=secret, or remove the ARG if only the running app needs it"
        );
        RiskKind::SecretInImage.to(&[service, name], text)
    };
    new.iter().map(risk).collect()
}

/// Pairs of a service and a project variable.
fn secrets_in_images(intent: &ProjectIntent, compose: &compose::Project) -> BTreeSet<(String, String)> {
    let mut found = BTreeSet::new();
    let Some(inputs) = &intent.request.build else { return found };
    for service in &compose.services {
        let Some(build) = &service.build else { continue };
        if !build.should_build(inputs.always || inputs.services.contains_key(&service.name), inputs.never) {
            continue;
        }
        for (argument, passed) in build.recipe.args.iter().filter(|(argument, _)| !is_public_name(argument)) {
            for (name, value) in &intent.project_variables {
                // `build.args` can pass it under another name, but a short value may be there by chance.
                let is_named = argument == name || value.len() >= 12;
                if is_named && passed.expose().contains(value.as_str()) && is_credential(name, value) {
                    found.insert((service.name.clone(), name.clone()));
                }
            }
        }
    }
    found
}
