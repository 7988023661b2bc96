//! Plans an undo: one deployment that returns a whole project to its releases, and optionally its volumes to their
//! backups, from before an earlier deployment. A project's rollback is an undo whose `target` the server chooses.

mod counts;
mod target;
mod touched;

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::{ReleaseId, ServiceId};
use hosting_api::services::ProjectRollback;
use hosting_model::hosting::{
    Deployment, DeploymentId, DeploymentItem, DeploymentState, LinkedBackup, Migration, ProjectSnapshot,
    Release, Service,
};
use hosting_store::project_sources::{NewSource, VariableChanges};
use hosting_store::removed_services::RemovedService;
use scheduler::data_steps::reload_of;
use scheduler::migration::has_seen_schema;
use store::StoreError;

use super::intent::Variables;
use super::overrides::Decision;
use super::plan::{Draft, Target};
use super::releases::{Diff, current_release, has_same_code};
use super::{Change, DeployError, DeploymentPlan, PlanRefusal, PlanWarning, ProjectIntent, ServicePlan};

#[derive(Debug, Clone, Copy)]
pub enum UndoRequest<'a> {
    /// Undoes this deployment and all later ones, with their data.
    Deployment(DeploymentId),
    Rollback(&'a ProjectRollback),
}

impl UndoRequest<'_> {
    pub const fn includes_data(self) -> bool {
        match self {
            Self::Deployment(_) => true,
            Self::Rollback(rollback) => rollback.data,
        }
    }

    /// Whoever names a deployment gets exactly its state.
    const fn keeps_counts(self) -> bool {
        matches!(self, Self::Rollback(ProjectRollback { to: None, .. }))
    }
}

/// A planned undo.
#[derive(Debug)]
pub struct Undo {
    pub plan: DeploymentPlan,
    /// The backups that it restores.
    pub backups: Vec<LinkedBackup>,
    /// The next version of the project's intent.
    pub(super) intent: Option<NewSource>,
    pub(super) message: String,
}

pub(crate) struct UndoDraft {
    pub(crate) draft: Draft,
    pub(crate) files: FilesAfter,
    pub(crate) backups: Vec<LinkedBackup>,
}

/// Which files a project has after an undo.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FilesAfter {
    Earlier,
    /// A service stays as these define it, so the others count as rolled back.
    Later,
}

/// What is kept of a project's past.
pub(crate) struct ProjectHistory {
    /// Newest first.
    pub(crate) deployments: Vec<Deployment>,
    pub(crate) releases: BTreeMap<ReleaseId, Release>,
    pub(crate) removed: Vec<RemovedService>,
}

impl ProjectHistory {
    fn release(&self, id: Option<&ReleaseId>) -> Option<&Release> {
        self.releases.get(id?)
    }

    fn are_one_shots(&self, later: Option<&ReleaseId>, earlier: Option<&ReleaseId>) -> bool {
        [later, earlier].into_iter().all(|id| self.release(id).is_some_and(|release| release.spec.one_shot))
    }

    /// `None` stands for a service that does not exist.
    fn is_same_code(&self, later: Option<&ReleaseId>, earlier: Option<&ReleaseId>) -> bool {
        match (self.release(later), self.release(earlier)) {
            (Some(later), Some(earlier)) => has_same_code(later, earlier),
            _ => later == earlier,
        }
    }
}

/// A project's deployments, divided at the one to undo. Both parts are sorted newest first.
pub(crate) struct UndoRange<'a> {
    request: UndoRequest<'a>,
    history: &'a ProjectHistory,
    first: DeploymentId,
    /// That deployment and all later ones.
    undone: &'a [Deployment],
    earlier: &'a [Deployment],
}

impl<'a> UndoRange<'a> {
    pub(crate) fn new(
        snapshot: &ProjectSnapshot,
        request: UndoRequest<'a>,
        history: &'a ProjectHistory,
    ) -> Result<Self, DeployError> {
        let first = match request {
            UndoRequest::Deployment(id) => id,
            UndoRequest::Rollback(rollback) => history.first_undone(snapshot, rollback)?,
        };
        let Some(index) = history.deployments.iter().position(|deployment| deployment.id == first) else {
            return Err(PlanRefusal::TooOldToUndo {
                project: snapshot.project.name.clone(),
                number: first.0,
            }
            .into());
        };
        if request.includes_data() {
            require_backup(&history.deployments[index])?;
        }
        let (undone, earlier) = history.deployments.split_at(index + 1);
        Ok(Self { request, history, first, undone, earlier })
    }

    /// The last deployment before the range that took effect.
    pub(crate) fn base(&self) -> Option<&'a Deployment> {
        self.earlier.iter().find(|deployment| deployment.took_effect())
    }

    pub(crate) fn message(&self) -> String {
        match (self.request, self.base()) {
            (UndoRequest::Rollback(_), Some(base)) => format!("roll back to deployment {}", base.id.0),
            _ => format!("undo deployment {}", self.first.0),
        }
    }

    /// The release that a service had before the range.
    fn release_before(&self, service: &Service) -> Option<ReleaseId> {
        match self.items().find(|item| item.service_id == service.id) {
            Some(first_change) => first_change.from.clone(),
            None => service.current.clone(),
        }
    }

    pub(crate) fn draft(&self, mut snapshot: ProjectSnapshot) -> UndoDraft {
        // A rollback that was accepted during a deployment replaces it.
        if matches!(self.request, UndoRequest::Rollback(_)) {
            snapshot.deployment = None;
        }
        let mut plan = DeploymentPlan::new(&snapshot, Vec::new());
        plan.data.undoes = Some(self.first);
        plan.decision = Some(Decision::RollBack);
        let backups =
            if self.request.includes_data() { self.plan_reloads(&mut plan, &snapshot) } else { Vec::new() };
        if !self.request.includes_data() {
            self.warn_of_migration(&mut plan);
        }
        snapshot.services.extend(self.history.removed.iter().map(|removed| removed.service.clone()));
        self.check_forgotten_services(&mut plan, &snapshot);
        for service in &snapshot.services {
            self.plan_service(&mut plan, &snapshot, service);
        }
        let files = if backups.is_empty() { self.skip_one_shots(&mut plan) } else { FilesAfter::Earlier };
        plan.planned.sort_by_key(|planned| planned.change == Change::Removed);
        let project = snapshot.project.name.clone();
        let number = self.first.0;
        plan.summary = self.summary(&project, &backups);
        if self.base().is_none() && backups.is_empty() {
            plan.refusals.push(PlanRefusal::NoEarlierDeployment { project, number });
        } else if plan.is_noop() {
            plan.refusals.push(PlanRefusal::AlreadyUndone { project, number });
        }
        UndoDraft { draft: Draft::action(plan, snapshot), files, backups }
    }

    fn warn_of_migration(&self, plan: &mut DeploymentPlan) {
        let returned_data =
            |it: &Deployment| it.took_effect() && it.data.undoes.is_some() && !it.data.reloads.is_empty();
        // The migration of an attempt that was rolled back is still in the data.
        let in_data = || self.undone.iter().take_while(|it| !returned_data(it));
        let finding = in_data().find_map(|it| match &it.data.migration {
            Some(finding @ Migration::Changed { .. }) => Some(finding),
            Some(finding @ Migration::Unknown { .. }) if it.state == DeploymentState::Failed => Some(finding),
            _ => None,
        });
        // Where the schemas have not been compared, a full backup shows that something may have migrated.
        let is_suspect = |it: &&Deployment| {
            let has_full_backup =
                it.data.backups.iter().any(|backup| !backup.is_quick && backup.taken_at.is_some());
            let was_compared = it.data.migration == Some(Migration::Unchanged) && has_seen_schema(it);
            it.took_effect() && !was_compared && has_full_backup
        };
        plan.data.migration = finding.filter(|finding| matches!(finding, Migration::Changed { .. })).cloned();
        plan.warnings.extend(match finding {
            Some(finding) => Some(PlanWarning::OldCodeOnNewData { finding: finding.clone() }),
            None => in_data().find(is_suspect).map(|it| PlanWarning::MayHaveMigrated { number: it.id.0 }),
        });
    }

    /// An earlier migration must not run on data that a later one has changed: it would fail, or write again.
    fn skip_one_shots(&self, plan: &mut DeploymentPlan) -> FilesAfter {
        let runs_again = |planned: &ServicePlan| {
            let target = planned.release.as_ref().map(|release| &release.id);
            self.history.are_one_shots(planned.service.current.as_ref(), target)
        };
        // If nothing else differs, they are what the user wants back.
        if plan.planned.iter().all(runs_again) {
            return FilesAfter::Earlier;
        }
        let mut files = FilesAfter::Earlier;
        for skipped in plan.planned.extract_if(.., |planned| runs_again(planned)) {
            let project = plan.project.name.clone();
            plan.warnings.push(PlanWarning::OneShotStays { project, service: skipped.service.name });
            files = FilesAfter::Later;
        }
        files
    }

    /// The undone changes, oldest first.
    fn items(&self) -> impl Iterator<Item = &'a DeploymentItem> {
        self.undone.iter().rev().flat_map(|deployment| &deployment.items)
    }

    fn added(&self, service: &str) -> bool {
        self.items().find(|item| item.service_name == service).is_some_and(|item| item.from.is_none())
    }

    /// Returns the backups that are reloaded.
    fn plan_reloads(&self, plan: &mut DeploymentPlan, snapshot: &ProjectSnapshot) -> Vec<LinkedBackup> {
        let mut reloaded = Vec::new();
        let mut first_backups: BTreeMap<&str, DeploymentId> = BTreeMap::new();
        for deployment in self.undone.iter().rev() {
            for backup in &deployment.data.backups {
                // Only a service's first backups in the range have its data from before.
                if *first_backups.entry(&backup.service).or_insert(deployment.id) != deployment.id {
                    continue;
                }
                if self.added(&backup.service) {
                    continue;
                }
                let volume = backup.volume.clone();
                let Some(service) = snapshot.service(&backup.service) else {
                    plan.refusals
                        .push(PlanRefusal::BackupWithoutService { service: backup.service.clone(), volume });
                    continue;
                };
                let LinkedBackup { id: Some(id), taken_at: Some(_), .. } = backup else {
                    plan.warnings.push(PlanWarning::DataDoesNotReturn { volume, number: deployment.id.0 });
                    continue;
                };
                if !self.has_touched(snapshot, backup) {
                    plan.warnings.push(PlanWarning::UntouchedDataStays { volume, backup: id.clone() });
                    continue;
                }
                plan.data.reloads.push(reload_of(snapshot, service, &volume, id.clone()));
                reloaded.push(backup.clone());
            }
        }
        reloaded
    }

    fn check_forgotten_services(&self, plan: &mut DeploymentPlan, snapshot: &ProjectSnapshot) {
        let mut seen: BTreeSet<&ServiceId> = snapshot.services.iter().map(|service| &service.id).collect();
        for item in self.items() {
            let is_first_of_removed = seen.insert(&item.service_id);
            if !is_first_of_removed || item.from.is_none() {
                continue;
            }
            let service = item.service_name.clone();
            // After a rename, the undo would remove the new service and leave nothing in its place.
            if self.items().any(|other| other.from.is_none()) {
                plan.refusals.push(PlanRefusal::ReleaseNotKept { service });
            } else {
                plan.warnings.push(PlanWarning::ServiceDoesNotReturn { service });
            }
        }
    }

    fn plan_service(&self, plan: &mut DeploymentPlan, snapshot: &ProjectSnapshot, service: &Service) {
        let before = self.release_before(service);
        let is_reloaded = plan.data.reloads(&service.name);
        let is_unchanged = if self.request.keeps_counts() {
            self.history.is_same_code(service.current.as_ref(), before.as_ref())
        } else {
            before == service.current
        };
        if is_unchanged && !is_reloaded {
            return;
        }
        let current = current_release(snapshot, service);
        let target = self.history.release(before.as_ref());
        let needs_release = before.is_some() || is_reloaded;
        if needs_release && target.is_none() {
            plan.refusals.push(PlanRefusal::ReleaseNotKept { service: service.name.clone() });
            return;
        }
        let mut diff = Diff::between(current, target);
        if is_reloaded {
            diff.change = Change::Changed;
            diff.lines.push("restarts on its earlier data".to_owned());
        }
        let removed = self.history.removed.iter().find(|removed| removed.service.id == service.id);
        plan.planned.push(ServicePlan {
            former_domains: removed.map(|removed| removed.domains.clone()).unwrap_or_default(),
            ..ServicePlan::new(snapshot, service, Target::stored_or_removed(target), diff)
        });
    }

    fn summary(&self, project: &str, backups: &[LinkedBackup]) -> String {
        let has_backup = self.undone.iter().any(|deployment| deployment.data.has_backup());
        let outcome = if !self.request.includes_data() || (has_backup && backups.is_empty()) {
            "the code returns, and the data stays as it is"
        } else if backups.is_empty() {
            "the code returns, and the data stays as it is, because no backup was taken"
        } else {
            "code and data return together"
        };
        if let (UndoRequest::Rollback(_), Some(base)) = (self.request, self.base()) {
            let label = base.message.lines().next().map(|line| format!(" ({line:.80})")).unwrap_or_default();
            return format!("Roll {project} back to deployment {}{label}: {outcome}.", base.id.0);
        }
        let later = match self.undone.len() {
            0 | 1 => String::new(),
            2 => " and the one after it".to_owned(),
            count => format!(" and the {} after it", count - 1),
        };
        format!("Undo deployment {} of {project}{later}: {outcome}.", self.first.0)
    }
}

/// Returns to the files and variables of `base`, so that a redeployment does not repeat the change. `rolled_back` is the
/// current intent, with the undo recorded as overrides.
pub(crate) fn intent_after(
    mut rolled_back: ProjectIntent,
    base: Option<ProjectIntent>,
    files: FilesAfter,
    warnings: &mut Vec<PlanWarning>,
) -> Result<NewSource, StoreError> {
    let Some(base) = base else { return rolled_back.to_store() };
    let variables = changes_back(&rolled_back.project_variables, &base.project_variables);
    if !variables.is_empty() {
        warnings.push(PlanWarning::VariablesReturn { names: variables.keys().cloned().collect() });
    }
    if files == FilesAfter::Earlier && rolled_back.commit.is_none() {
        return Ok(NewSource { blobs: Vec::new(), variables, ..base.to_store()? });
    }
    // A repository still has the later files, so there the services count as rolled back instead.
    rolled_back.project_variables.retain(|name, _| !variables.contains_key(name));
    rolled_back.project_variables.extend(base.project_variables);
    Ok(NewSource { variables, ..rolled_back.to_store()? })
}

fn changes_back(current: &Variables, earlier: &Variables) -> VariableChanges {
    // A generated database password is never unset, because the database's volume is kept.
    let removable = current.keys().filter(|name| !name.starts_with("MUSTER_"));
    let mut changes = VariableChanges::new();
    for name in removable.chain(earlier.keys()) {
        if current.get(name) != earlier.get(name) {
            changes.insert(name.clone(), earlier.get(name).cloned());
        }
    }
    changes
}

/// Whether a deployment has failed without changing a schema. One that is done may have written bad rows for long.
fn left_data_alone(deployment: &Deployment) -> bool {
    deployment.state != DeploymentState::Done && deployment.data.migration == Some(Migration::Unchanged)
}

fn require_backup(deployment: &Deployment) -> Result<(), DeployError> {
    let number = deployment.id.0;
    let data = &deployment.data;
    if data.backups.iter().any(|backup| backup.taken_at.is_some()) {
        return Ok(());
    }
    if data.undoes.is_some() && !data.reloads.is_empty() {
        return Err(PlanRefusal::UndoOfUndo { number }.into());
    }
    if let Some(missing) = data.backups.first() {
        return Err(PlanRefusal::NoBackup { number, volume: missing.volume.clone() }.into());
    }
    // Without new code on its data, a deployment has only code to undo.
    match data.schemas.first().filter(|_| !left_data_alone(deployment)) {
        Some(check) => Err(PlanRefusal::NoBackupOfService { number, service: check.service.clone() }.into()),
        None => Ok(()),
    }
}
