//! Plans a service that may have an override: as its files say, as it runs, or as it runs with an edit.

use hosting_model::hosting::{ProjectSnapshot, Release};
use hosting_model::service::{Mount, ServiceSpec, SharedResources};

use super::Override;
use super::merge::{self, Edit, Outcome};
use super::resolution::{Edited, Keep};
use crate::services::deploy::draft::service::ServicePlanner;
use crate::services::deploy::plan::Target;
use crate::services::deploy::rejected::SecretChanges;
use crate::services::deploy::releases::{Diff, desired_release, is_being_deployed};
use crate::services::deploy::request::Files;
use crate::services::deploy::{
    Change, DeployError, PlanRefusal, PlanWarning, ServicePlan, ValidatedDeployment,
};

/// Plans a service that the files define. `None` if it stays removed.
pub(crate) fn plan_or_keep(
    planner: &mut ServicePlanner<'_>,
    request: &ValidatedDeployment,
    requested: &compose::Service,
    files: &Files,
    warnings: &mut Vec<PlanWarning>,
) -> Result<Option<ServicePlan>, DeployError> {
    let snapshot = planner.snapshot;
    let service = requested.name.clone();
    let secrets = request.resolution.secrets.get(&service).cloned().unwrap_or_default();
    let mut files = files.clone();
    files.extend(secrets.held.clone());
    let as_written = planner.plan(requested, &files)?;
    let Some(keep) = request.resolution.kept.get(&service) else {
        let overrides = request.resolution.ended.kinds(&service);
        if as_written.change != Change::Unchanged && !overrides.is_empty() {
            warnings.push(PlanWarning::OverrideEnds { service, overrides });
        }
        return Ok(Some(as_written));
    };
    let is_provisional = request.resolution.provisional.contains(&service);
    if as_written.change == Change::Unchanged {
        return Ok(Some(ServicePlan { ends_override: is_provisional, ..as_written }));
    }

    let project = snapshot.project.name.clone();
    let overrides = request.intent.overrides.kinds(&service);
    let edited = match keep {
        Keep::WithEdit(edited) => Some(edited),
        Keep::Unedited(edited) if !secrets.rotated.is_empty() => Some(edited),
        Keep::Unedited(_) | Keep::Untouched => None,
    };
    let Some((edited, running)) = edited.zip(desired_release(snapshot, &service)) else {
        warnings.push(PlanWarning::LeftAsItIs { project, service, overrides });
        return Ok(leave_as_it_is(snapshot, &requested.name));
    };
    // The caller's rights were checked only for what the files ask.
    if running.spec.host_access && !requested.spec.host_access {
        return Err(PlanRefusal::EditNeedsHostAccess { project, service }.into());
    }
    let own = request.intent.overrides.of(&service);
    // Only the code that the files name can be built.
    if !edited.after.has_build_of(&edited.before) && own.iter().any(Override::changes_code) {
        let has_no_effect = edited.after.differs_only_in_build(&edited.before);
        if has_no_effect && !request.intent.edited_variables.is_empty() {
            return Err(DeployError::Input(format!(
                "{service} does not run what its files build, so it cannot take a new build argument; save that with \
                 --no-deploy, and run muster projects redeploy {project} --reset"
            )));
        }
        warnings.push(PlanWarning::ImageKeepsArguments { service: service.clone() });
    }
    let (spec, outcome) = edit_spec(running, own, edited, &requested.spec);
    let files = edit_files(running, edited, &secrets, files);
    let mut planned =
        planner.plan(&compose::Service { spec, explicit_order: true, ..requested.clone() }, &files)?;
    if run_the_same(&planned, &as_written) {
        // The rollback of a bad value is over once that value is corrected. Edited files still differ from the
        // repository.
        let is_corrected = outcome == Outcome::Corrected || !secrets.rotated.is_empty();
        planned.ends_override = is_provisional || (is_corrected && !request.intent.is_edited);
    } else {
        warnings.push(PlanWarning::TakesOnlyEdit { project, service, overrides });
    }
    Ok(Some(planned))
}

/// The plan that leaves a service as it is; `None` if it does not exist.
pub(crate) fn leave_as_it_is(snapshot: &ProjectSnapshot, name: &str) -> Option<ServicePlan> {
    let service = snapshot.service(name)?;
    let release = snapshot.desired(service).release;
    // This deployment supersedes a running one, so it has to finish that one's work.
    let is_unfinished = is_being_deployed(snapshot, service);
    let change = match release {
        Some(_) if is_unfinished => Change::Scaled,
        Some(_) => Change::Unchanged,
        None if is_unfinished => Change::Removed,
        None => return None,
    };
    Some(ServicePlan::new(snapshot, service, Target::stored_or_removed(release), Diff::new(change)))
}

/// Compares two plans, apart from the pins and the update strategy, which also depend on the service's history.
fn run_the_same(first: &ServicePlan, second: &ServicePlan) -> bool {
    let (Some(first), Some(second)) = (&first.release, &second.release) else { return false };
    let comparable = ServiceSpec {
        image_pins: second.spec.image_pins.clone(),
        update: second.spec.update,
        ..first.spec.clone()
    };
    first.files == second.files && comparable == second.spec
}

/// The running release with the edit. `planned` is the new definition as the server would run it.
fn edit_spec(
    running: &Release,
    overrides: &[Override],
    edited: &Edited,
    planned: &ServiceSpec,
) -> (ServiceSpec, Outcome) {
    let Edited { before, with_new_files, after } = edited;
    let mut spec = running.spec.clone();
    let mut outcome = Outcome::Clean;
    for (old, new, edit) in [(before, with_new_files, Edit::Files), (with_new_files, after, Edit::Settings)] {
        let field = merge::Field { running: &mut spec, old: &old.spec, new: &new.spec, planned, edit };
        outcome = outcome.max(merge::service(field));
    }
    // A new build argument changes the image, but not its name in the files.
    if !after.has_build_of(before) && overrides.iter().all(Override::is_scale) {
        spec.container.image.clone_from(&planned.container.image);
        spec.container.platform_images.clone_from(&planned.container.platform_images);
    }
    if overrides.iter().any(Override::is_scale) {
        spec.scale = running.spec.scale;
    }
    if spec.container.image != running.spec.container.image {
        spec.image_pins.clear();
    }
    complete(&mut spec, &running.spec, planned);
    (spec, outcome)
}

/// Gives a merged specification what its mounts and attachments need, from whichever side they came.
fn complete(spec: &mut ServiceSpec, running: &ServiceSpec, planned: &ServiceSpec) {
    let sides = [&*spec, running, planned];
    let networks: Vec<_> = sides.iter().flat_map(|side| side.shared.networks.clone()).collect();
    let volumes: Vec<_> = sides.iter().flat_map(|side| side.shared.volumes.clone()).collect();
    let paths = spec.container.mounts.iter().filter_map(Mount::bind_subpath);
    let archives =
        paths.filter_map(|path| sides.iter().find_map(|side| side.container.uploads.get_key_value(path)));
    let uploads = archives.map(|(path, archive)| (path.clone(), archive.clone())).collect();
    spec.container.uploads = uploads;
    spec.shared = SharedResources::of(&spec.container, &networks, &volumes);
    spec.host_access |= planned.host_access && !spec.needed_host_access().is_empty();
}

/// The versions of secrets and configs that run, apart from those with new content.
fn edit_files(running: &Release, edited: &Edited, secrets: &SecretChanges, mut files: Files) -> Files {
    for (key, version) in &running.files {
        let is_edited =
            edited.after.files.iter().any(|file| file.key() == *key && !edited.before.files.contains(file));
        if !is_edited && !secrets.rotated.contains(key) {
            files.insert(key.clone(), version.clone());
        }
    }
    files
}
