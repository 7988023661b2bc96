//! The two halves of copying data into a preview: the isolated copy that masks it, and the databases that receive it.

use hosting_model::database::{Database, is_client};
use hosting_model::hosting::{ProjectSnapshot, Release};
use hosting_model::service::JobSpec;

use super::{Blueprint, CopyRefusal, Proposal, isolate_release};
use crate::host_view::HostView;
use crate::storage::{current_release, database_in};

/// Whether previews get a volume's data. They only get dumps of rows, because files keep what masking has overwritten.
pub fn is_copied(snapshot: &ProjectSnapshot, volume: &str) -> bool {
    database_in(snapshot, volume).is_some_and(|found| !found.database.engine.dumps_archive())
}

fn has_rows(release: &Release) -> bool {
    Database::of(&release.spec.container).is_some_and(|database| !database.engine.dumps_archive())
}

/// The service and the definition of the deployed job `SERVICE/JOB`.
pub fn masking_job<'a>(
    snapshot: &'a ProjectSnapshot,
    name: &'a str,
) -> Result<(&'a str, &'a JobSpec), CopyRefusal> {
    let find = || {
        let (service, job) = name.split_once('/')?;
        Some((service, current_release(snapshot, snapshot.service(service)?)?.spec.jobs.get(job)?))
    };
    find().ok_or_else(|| CopyRefusal::UnknownJob {
        project: snapshot.project.name.clone(),
        job: name.to_owned(),
    })
}

/// A copy of a project's databases, and of the service whose job masks them. Only the databases start, also those that
/// stay empty, because an app's commands often connect to its cache.
pub fn masking_copy(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    job: Option<&str>,
) -> Result<Blueprint, CopyRefusal> {
    let masking_service = job.map(|job| masking_job(snapshot, job)).transpose()?.map(|(service, _)| service);
    let mut copy = Blueprint::default();
    for service in &snapshot.services {
        let Some(current) = current_release(snapshot, service) else { continue };
        let name = service.name.as_str();
        // A service may have a database's image only for its tools.
        let is_server = current.spec.scale.count() > 0 && !is_client(&current.spec);
        let is_database = is_server && Database::of(&current.spec.container).is_some();
        if !is_database && masking_service != Some(name) {
            continue;
        }
        let mut isolated = isolate_release(snapshot, hosts, name, current)
            .map_err(|cause| CopyRefusal::CannotIsolate { service: name.to_owned(), cause })?;
        isolated.release.spec.jobs.clear();
        copy.current.insert(name.to_owned(), isolated.release);
        if is_database {
            copy.started.insert(name.to_owned());
        }
    }
    if !copy.current.values().any(has_rows) {
        return Err(CopyRefusal::NoDatabase { project: snapshot.project.name.clone() });
    }
    Ok(copy)
}

/// The databases of a preview's first deployment, which are filled before it starts.
pub fn receivers(first: Proposal) -> Blueprint {
    let mut copy = Blueprint::default();
    for (name, release) in first.releases {
        let Some(mut release) = release.filter(has_rows) else { continue };
        // The first deployment would take them for done.
        release.spec.jobs.clear();
        copy.current.insert(name, release);
    }
    copy
}

/// The project for one of whose previews a volume with this engine name would have been created. It is for a volume that
/// the server has no record of.
pub fn production_of_volume(engine_name: &str) -> Option<&str> {
    Some(engine_name.strip_prefix("muster-")?.split_once(model::scope::PREVIEW_INFIX)?.0)
}
