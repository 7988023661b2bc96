//! Joins the parts that hosts were sent into the project as it runs, which stands in for a held project's records.

use std::cmp::Reverse;

use host_proto::id::ServiceId;
use hosting_model::hosting::{Effect, Phase, ProjectSnapshot, Replica, VolumePlacement};
use scheduler::restore::users;

use super::{Comparison, has_service};

pub(super) fn running_project(
    mut hosts: Vec<Comparison>,
    stored: Option<&ProjectSnapshot>,
    confirmed: &[Effect],
) -> Option<ProjectSnapshot> {
    // A host that the held change does not affect may have been sent it. So affected hosts go first, then newer parts.
    hosts.sort_by_key(|host| (host.effects.is_empty(), Reverse(host.part.project.version)));
    let mut parts = hosts.iter().map(|host| without_confirmed(&host.part, stored, confirmed));
    let mut project = parts.next()?;
    for part in parts {
        add_part(&mut project, part);
    }
    if let Some(stored) = stored {
        copy_reports(&mut project, stored);
        drop_removed_services(&mut project, stored);
    }
    project.services.sort_by(|a, b| a.name.cmp(&b.name));
    project.replicas.sort_by(|a, b| a.id.cmp(&b.id));
    Some(project)
}

/// A part without what was removed on purpose since it was sent, as when its host is offline or fenced.
fn without_confirmed(
    part: &ProjectSnapshot,
    stored: Option<&ProjectSnapshot>,
    confirmed: &[Effect],
) -> ProjectSnapshot {
    let mut part = part.clone();
    let is_kept = |replica: &Replica| !confirmed.contains(&Effect::ContainerForgotten(replica.id.clone()));
    part.replicas.retain(is_kept);
    part.jobs.retain(|job| is_kept(&job.replica));
    for service in &mut part.services {
        if !confirmed.contains(&Effect::ServiceRemoved(service.id.clone())) {
            continue;
        }
        // The removal has not happened.
        if stored.is_some_and(|stored| has_current_release(stored, &service.id)) {
            continue;
        }
        service.current = None;
        for replica in part.replicas.iter_mut().filter(|replica| replica.service_id == service.id) {
            replica.phase = Phase::Removing;
        }
    }
    let is_abandoned = |volume: &VolumePlacement| {
        confirmed.contains(&Effect::VolumeDetached(volume.id.clone()))
            && users(&part, volume).next().is_none()
    };
    let volumes = part.volumes.iter().filter(|volume| !is_abandoned(volume)).cloned().collect();
    ProjectSnapshot { volumes, ..part }
}

/// A service and its releases come from the first part that runs it.
fn add_part(project: &mut ProjectSnapshot, part: ProjectSnapshot) {
    let mut taken = part.services.clone();
    taken.retain(|service| runs(&part, &service.id) && !runs(project, &service.id));
    let is_taken = |id: &ServiceId| taken.iter().any(|service| service.id == *id);
    for (id, release) in part.releases {
        let is_missing = has_service(project, &release.service_id) && !project.releases.contains_key(&id);
        if is_missing || is_taken(&release.service_id) {
            project.releases.insert(id, release);
        }
    }
    project.services.retain(|service| !is_taken(&service.id));
    project.services.extend(taken);
    project.replicas.extend(part.replicas);
    project.jobs.extend(part.jobs);
    project.networks.extend(part.networks);
    project.volumes.extend(part.volumes);
}

fn copy_reports(project: &mut ProjectSnapshot, stored: &ProjectSnapshot) {
    for replica in &mut project.replicas {
        if let Some(latest) = stored.replica(&replica.id) {
            replica.report.clone_from(&latest.report);
        }
    }
}

/// A service that runs nowhere keeps its record. Without one, it was removed.
fn drop_removed_services(project: &mut ProjectSnapshot, stored: &ProjectSnapshot) {
    let mut removed: Vec<_> = project.services.iter().map(|service| service.id.clone()).collect();
    removed.retain(|id| !runs(project, id) && !has_service(stored, id));
    project.services.retain(|service| !removed.contains(&service.id));
    project.releases.retain(|_, release| !removed.contains(&release.service_id));
}

fn runs(project: &ProjectSnapshot, service: &ServiceId) -> bool {
    project.containers().any(|replica| replica.service_id == *service)
}

fn has_current_release(project: &ProjectSnapshot, id: &ServiceId) -> bool {
    project.services.iter().any(|service| service.id == *id && service.current.is_some())
}
