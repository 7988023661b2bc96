//! Adds a deployment's effects on data to its plan. `scheduler::storage` finds most of them.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::{HostId, ServiceId};
use hosting_model::hosting::{Phase, ProjectSnapshot, Release, RiskKind};
use hosting_store::ProjectWrite;
use hosting_store::trash::Entry;
use scheduler::HostView;
use scheduler::storage::{
    Findings, Proposed, desired_order, review, review_declarations, review_schedules, review_stops,
};

use super::trashed_names::{self, TrashHost};
use crate::services::deploy::releases::{ReleaseHistory, current_release, is_stopped};
use crate::services::deploy::{Change, DeploymentPlan, PlanRefusal, PlanWarning};

pub(crate) struct StorageInputs {
    /// The projects on the [`neighbour_hosts`].
    pub(crate) neighbours: Vec<ProjectSnapshot>,
    /// The scheduler's review of the plan among those projects, which says what else is needed.
    pub(crate) findings: Findings,
    /// The history of each stopped service, if that review refuses the plan.
    pub(crate) stopped: BTreeMap<ServiceId, ReleaseHistory>,
    /// The volumes whose backups were scheduled by a command instead of the files.
    pub(crate) scheduled: BTreeSet<String>,
    pub(crate) backup_targets: BTreeSet<String>,
    /// Needed if the plan [`concerns_trash`].
    pub(crate) trash: Vec<Entry>,
    /// The hosts of the plan's [`trashed_names::collisions`].
    pub(crate) trash_hosts: BTreeMap<HostId, TrashHost>,
}

pub(crate) fn proposed<'a>(plan: &'a DeploymentPlan, hosts: &'a [HostView]) -> Vec<Proposed<'a>> {
    let mut proposed = Vec::new();
    for planned in plan.changed() {
        let hosts = hosts.iter().filter(|view| planned.starts_on.contains(&view.host.id)).collect();
        proposed.push(Proposed { service: &planned.service, release: planned.release.as_ref(), hosts });
    }
    proposed
}

/// The hosts on which the plan starts a container with data, or where Docker Compose has a project of the same name.
pub(crate) fn neighbour_hosts(
    project: &str,
    proposed: &[Proposed<'_>],
    hosts: &[HostView],
) -> BTreeSet<HostId> {
    let mut ids = BTreeSet::new();
    for change in proposed {
        if change.release.is_some_and(|release| release.spec.container.has_volume()) {
            ids.extend(change.hosts.iter().map(|view| view.host.id.clone()));
        }
    }
    for view in hosts {
        let Some(inventory) = &view.inventory else { continue };
        if inventory.project_containers(project).next().is_some() {
            ids.insert(view.host.id.clone());
        }
    }
    ids
}

pub(crate) fn concerns_trash(proposed: &[Proposed<'_>], findings: &Findings) -> bool {
    let mut releases = proposed.iter().filter_map(|change| change.release);
    !findings.new_volumes.is_empty() || releases.any(|release| !release.spec.shared.volumes.is_empty())
}

pub(crate) fn stopped_releases(snapshot: &ProjectSnapshot) -> Vec<&Release> {
    let current = snapshot.services.iter().filter_map(|service| current_release(snapshot, service));
    current.filter(|release| is_stopped(release)).collect()
}

pub(super) fn check(
    plan: &mut DeploymentPlan,
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    inputs: &StorageInputs,
) {
    let proposed = proposed(plan, hosts);
    let mut findings = inputs.findings.clone();
    if !findings.refusals.is_empty() {
        // Replicas that shared their data until they were stopped may start again.
        findings.refusals =
            review(&before_stops(snapshot, &inputs.stopped), &proposed, hosts, &inputs.neighbours).refusals;
    }
    findings.destructive.extend(review_schedules(snapshot, &proposed, &inputs.scheduled));
    review_declarations(snapshot, &proposed, &inputs.scheduled, &inputs.backup_targets, &mut findings);
    findings.warnings.extend(review_stops(snapshot, &proposed, &inputs.scheduled));
    // A new volume is a risk if the data that it had may be waiting in the trash.
    if inputs.trash.iter().any(|entry| entry.project == snapshot.project.name && entry.backup().is_none()) {
        findings.destructive.append(&mut findings.new_volumes);
    }
    let trashed = trashed_names::refusals(snapshot, &proposed, &inputs.trash, &inputs.trash_hosts);

    plan.new_volumes = findings.new_volumes;
    // An action, such as a restart, is no occasion to edit the files.
    if plan.summary.is_empty() {
        plan.without_backup = Vec::from_iter(findings.without_backup);
    }
    plan.destructive.extend(findings.destructive);
    plan.warnings.extend(findings.warnings.into_iter().map(PlanWarning::Storage));
    plan.refusals.extend(findings.refusals.into_iter().map(PlanRefusal::Storage));
    plan.refusals.extend(trashed.into_iter().map(PlanRefusal::TrashedName));
    plan.writes.extend(findings.recreated.into_iter().map(ProjectWrite::PutVolume));
    plan.writes.extend(findings.effects.into_iter().map(ProjectWrite::Confirm));
    force_stop_first(plan, snapshot);
}

/// The only writer of some data is updated stop-first, whatever its files say.
fn force_stop_first(plan: &mut DeploymentPlan, snapshot: &ProjectSnapshot) {
    for planned in &mut plan.planned {
        let Some(release) = &planned.release else { continue };
        if desired_order(snapshot, release) == release.spec.update.order {
            continue;
        }
        planned.stop_first = true;
        if planned.change == Change::Changed {
            plan.warnings.push(PlanWarning::ForcedStopFirst { service: planned.service.name.clone() });
        }
    }
}

/// The project with each stopped service as it was before the stop, if it had several replicas.
fn before_stops(
    snapshot: &ProjectSnapshot,
    histories: &BTreeMap<ServiceId, ReleaseHistory>,
) -> ProjectSnapshot {
    let mut before = snapshot.clone();
    for stopped in stopped_releases(snapshot) {
        let Some(history) = histories.get(&stopped.service_id) else { continue };
        let Some(ran) = history.predecessor(stopped) else { continue };
        if ran.spec.scale.count() > 1 {
            before.releases.insert(stopped.id.clone(), Release { spec: ran.spec.clone(), ..stopped.clone() });
        }
    }
    before
}

/// Adds a risk for each database file and directory of uploads that is deleted with a container's writable layer.
pub(super) fn check_container_layers(plan: &mut DeploymentPlan, snapshot: &ProjectSnapshot) {
    for planned in &plan.planned {
        let removes_containers = planned.change == Change::Changed || planned.after() < planned.before;
        if !removes_containers {
            continue;
        }
        let service = &planned.service.name;
        let serving =
            snapshot.replicas_of(&planned.service.id).filter(|replica| replica.phase == Phase::Serving);
        let mut found = BTreeMap::new();
        for report in serving.flat_map(|replica| &replica.report) {
            found.extend(report.layer_databases.iter().map(|path| (path, "the database")));
            found.extend(report.layer_uploads.iter().map(|path| (path, "what the app has saved in")));
        }
        for (path, what) in found {
            let text = format!(
                "{service}: {what} {path} is in no volume, and is deleted with its container; copy it \
                 out with muster exec and mount a volume, or mount a tmpfs if it is disposable"
            );
            plan.destructive.push(RiskKind::DeletedData.to(&[service, path], text));
        }
    }
}
