//! Plans a service that may have an override: as its files say, as it runs, or as it runs with new settings.

use hosting_model::hosting::{ProjectSnapshot, Release};
use hosting_model::service::ServiceSpec;
use store::StoreError;

use super::Override;
use super::merge::{self, Outcome};
use super::resolution::{Keep, SettingsChange};
use crate::services::deploy::draft::service::ServicePlanner;
use crate::services::deploy::plan::Target;
use crate::services::deploy::releases::{Diff, desired_release, is_being_deployed};
use crate::services::deploy::request::Files;
use crate::services::deploy::{Change, PlanWarning, ServicePlan, ValidatedDeployment};

/// Plans a service that the files define. `None` if it stays removed.
pub(crate) fn plan_or_keep(
    planner: &mut ServicePlanner<'_>,
    request: &ValidatedDeployment,
    requested: &compose::Service,
    files: &Files,
    warnings: &mut Vec<PlanWarning>,
) -> Result<Option<ServicePlan>, StoreError> {
    let snapshot = planner.snapshot;
    let service = requested.name.clone();
    let as_written = planner.plan(requested, files)?;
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

    let patched = match (keep, desired_release(snapshot, &service)) {
        (Keep::WithSettings(settings), Some(running)) => {
            apply_settings(running, request.intent.overrides.of(&service), settings, &requested.spec, files)
        }
        (Keep::Untouched, _) | (_, None) => None,
    };
    let project = snapshot.project.name.clone();
    let overrides = request.intent.overrides.kinds(&service);
    let Some(Patched { spec, files, outcome }) = patched else {
        warnings.push(PlanWarning::LeftAsItIs { project, service, overrides });
        return Ok(leave_as_it_is(snapshot, &requested.name));
    };
    let mut planned =
        planner.plan(&compose::Service { spec, explicit_order: true, ..requested.clone() }, &files)?;
    // The rollback of a bad variable is over once that variable is corrected. Edited files still differ from the
    // repository.
    let is_corrected = outcome == Outcome::Corrected && !request.intent.is_edited;
    planned.ends_override = (is_provisional || is_corrected) && run_the_same(&planned, &as_written);
    if !planned.ends_override {
        warnings.push(PlanWarning::TakesOnlySettings { project, service, overrides });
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

/// The running release with new settings.
struct Patched {
    spec: ServiceSpec,
    files: Files,
    outcome: Outcome,
}

/// `planned` and `files` are the new definition as the server would run it. `None` if the settings do not fit the
/// running release.
fn apply_settings(
    running: &Release,
    overrides: &[Override],
    SettingsChange { old, new }: &SettingsChange,
    planned: &ServiceSpec,
    files: &Files,
) -> Option<Patched> {
    // The caller's rights were checked only for what the files ask.
    if running.spec.host_access && !planned.host_access {
        return None;
    }
    let mut spec = running.spec.clone();
    let outcome =
        merge::service(merge::Field { running: &mut spec, old: &old.spec, new: &new.spec, planned });
    if outcome == Outcome::Conflict {
        return None;
    }
    if overrides.iter().any(Override::is_scale) {
        spec.scale = running.spec.scale;
    }
    if spec.container.image != running.spec.container.image {
        spec.image_pins.clear();
    }
    let mut files = files.clone();
    for (key, version) in &running.files {
        let has_new_content = new.files.iter().any(|file| file.key() == *key && !old.files.contains(file));
        if !has_new_content {
            files.insert(key.clone(), version.clone());
        }
    }
    Some(Patched { spec, files, outcome })
}
