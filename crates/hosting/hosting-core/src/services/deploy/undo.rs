//! Plans an undo: a deployment that returns services to their releases, and volumes to their backups, from before an
//! earlier deployment.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::ServiceId;
use hosting_model::hosting::{Deployment, DeploymentId, DeploymentState, LinkedBackup, ProjectSnapshot};
use hosting_store::project_sources::{NewSource, VariableChanges};
use scheduler::data_steps::reload_of;
use store::{AuditEntry, StoreError};

use super::overrides::Decision;
use super::planner::compare_releases;
use super::rollback::service_plan;
use super::source::Source;
use super::{Change, DeployError, DeploymentPlan, Services};

/// Maximum number of deployments that one undo reverts.
const MAX_UNDONE: u32 = 500;

/// A planned undo.
#[derive(Debug)]
pub struct Undo {
    pub plan: DeploymentPlan,
    /// The backups that it restores.
    pub backups: Vec<LinkedBackup>,
    /// The project's next source.
    source: Option<NewSource>,
}

impl Services {
    /// Plans the undo of a deployment, and with it of all later ones.
    pub async fn plan_undo(
        &self,
        snapshot: ProjectSnapshot,
        undone: &Deployment,
    ) -> Result<Undo, DeployError> {
        let (number, project) = (undone.id.0, snapshot.project.name.clone());
        require_backup(undone)?;
        let mut history =
            self.store.deployments(Some(snapshot.project.id.clone()), i64::MAX, MAX_UNDONE).await?;
        history.reverse();
        let Some(start) = history.iter().position(|it| it.id == undone.id) else {
            let text = format!("deployment {number} is not among the last {MAX_UNDONE} of {project}");
            return Err(DeployError::Refused(vec![text]));
        };
        let (before, since) = history.split_at(start);
        let (mut plan, mut backups) = (DeploymentPlan::new(snapshot.project.clone(), Vec::new()), Vec::new());
        plan.data.undoes = Some(undone.id);
        plan.decision = Some(Decision::RollBack);
        // A service's first backup and first change since then have its state from before.
        let mut first_backups: BTreeMap<&str, DeploymentId> = BTreeMap::new();
        for (deployment, backup) in
            since.iter().flat_map(|it| it.data.backups.iter().map(move |own| (it.id, own)))
        {
            let is_first = *first_backups.entry(&backup.service).or_insert(deployment) == deployment;
            let is_new =
                || since.iter().flat_map(|it| &it.items).find(|it| it.service_name == backup.service);
            if !is_first || is_new().is_some_and(|it| it.from.is_none()) {
                continue;
            }
            match (snapshot.service(&backup.service), backup.id.clone().filter(|_| backup.taken_at.is_some()))
            {
                (Some(service), Some(id)) => {
                    plan.data.reloads.push(reload_of(&snapshot, service, &backup.volume, id));
                    backups.push(backup.clone());
                }
                (None, _) => plan.refusals.push(format!(
                    "{} has been removed or renamed since; restore volume {} with muster volumes restore",
                    backup.service, backup.volume
                )),
                (_, None) => plan.warnings.push(format!(
                    "volume {} keeps its current data, because deployment {} has no backup of it",
                    backup.volume, deployment.0
                )),
            }
        }
        self.plan_earlier_releases(&mut plan, &snapshot, since).await?;
        let later = match since.len() {
            0 | 1 => String::new(),
            2 => " and the one after it".to_owned(),
            count => format!(" and the {} after it", count - 1),
        };
        let outcome = match backups.is_empty() {
            true => "the code returns, and the data stays as it is, because no backup was taken",
            false => "code and data return together",
        };
        let summary = format!("Undo deployment {number} of {project}{later}: {outcome}.");
        if before.is_empty() && backups.is_empty() {
            plan.refusals.push(format!("{project} has no deployment before {number} to return to"));
        } else if plan.is_noop() {
            plan.refusals.push(format!("{project} already runs what it ran before deployment {number}"));
        }
        let took_effect =
            |it: &&Deployment| matches!(it.state, DeploymentState::Done | DeploymentState::Failed);
        let base = before.iter().rev().find(took_effect).map(|it| it.id);
        let source = self.earlier_source(&mut plan, &snapshot, base).await?;
        Ok(Undo { plan: self.complete_plan(plan, snapshot).await?.with_summary(summary), backups, source })
    }

    /// Returns to the files and variables of the deployment `base`, so that a redeployment does not repeat the change. A
    /// repository still has its files, so there the services count as rolled back instead.
    async fn earlier_source(
        &self,
        plan: &mut DeploymentPlan,
        snapshot: &ProjectSnapshot,
        base: Option<DeploymentId>,
    ) -> Result<Option<NewSource>, StoreError> {
        let stored = match base {
            Some(base) => self.store.project_source(plan.project.id.clone(), Some(base)).await?,
            None => None,
        };
        let Some(mut source) = self.after_decision(plan, snapshot).await? else { return Ok(None) };
        let Some(stored) = stored.filter(|it| it.complete) else { return source.to_store().map(Some) };
        let earlier = Source::parse(&stored)?;
        let variables = changes_back(&source.project_variables, &earlier.project_variables);
        if !variables.is_empty() {
            let names = Vec::from_iter(variables.keys().cloned()).join(", ");
            plan.warnings.push(format!("these project variables return to what they were too: {names}"));
        }
        if source.commit.is_none() {
            return Ok(Some(NewSource { blobs: Vec::new(), variables, ..earlier.to_store()? }));
        }
        source.project_variables.retain(|name, _| !variables.contains_key(name));
        source.project_variables.extend(earlier.project_variables);
        Ok(Some(NewSource { variables, ..source.to_store()? }))
    }

    async fn plan_earlier_releases(
        &self,
        plan: &mut DeploymentPlan,
        snapshot: &ProjectSnapshot,
        since: &[Deployment],
    ) -> Result<(), DeployError> {
        let items = || since.iter().flat_map(|it| &it.items);
        let mut seen: BTreeSet<&ServiceId> = snapshot.services.iter().map(|it| &it.id).collect();
        for removed in items().filter(|it| seen.insert(&it.service_id) && it.from.is_some()) {
            let name = &removed.service_name;
            plan.warnings
                .push(format!("{name} has been removed since, and returns only with its Compose file"));
        }
        for service in &snapshot.services {
            let item = items().find(|it| it.service_id == service.id);
            let (name, id) = (&service.name, item.map_or(&service.current, |it| &it.from));
            let is_reloaded = plan.data.reloads(name);
            if *id == service.current && !is_reloaded {
                continue;
            }
            let releases = self.store.releases(service.id.clone(), 1000).await?;
            let target = releases.into_iter().find(|it| Some(&it.id) == id.as_ref());
            let current = service.current.as_ref().and_then(|id| snapshot.releases.get(id));
            let (change, mut changes) = match (current, &target) {
                (_, None) if id.is_some() || is_reloaded => {
                    plan.refusals.push(format!("the earlier release of {name} is no longer kept"));
                    continue;
                }
                (_, None) => (Change::Removed, Vec::new()),
                (None, Some(_)) => (Change::New, Vec::new()),
                (Some(current), Some(target)) => compare_releases(current, target, false),
            };
            changes.extend(is_reloaded.then(|| "restarts on its earlier data".to_owned()));
            let change = if is_reloaded { Change::Changed } else { change };
            plan.planned.push(service_plan(snapshot, service, target, false, (change, changes)));
        }
        Ok(())
    }

    /// Starts a planned undo.
    pub async fn start_undo(
        &self,
        undo: &Undo,
        author: &str,
        entry: &AuditEntry,
    ) -> Result<Deployment, DeployError> {
        let plan = &undo.plan;
        if !plan.refusals.is_empty() {
            return Err(DeployError::Refused(plan.refusals.clone()));
        }
        let message = format!("undo deployment {}", plan.data.undoes.map_or(0, |it| it.0));
        let deployment = self.start_deployment(plan, undo.source.clone(), author, &message, entry).await?;
        self.store.dismiss_rollbacks(plan.project.id.clone()).await?;
        Ok(deployment)
    }
}

/// A generated database password is never unset, because the database's volume is kept.
fn changes_back(now: &BTreeMap<String, String>, earlier: &BTreeMap<String, String>) -> VariableChanges {
    let names = now.keys().filter(|it| !it.starts_with("MUSTER_")).chain(earlier.keys());
    names
        .filter(|it| now.get(*it) != earlier.get(*it))
        .map(|it| (it.clone(), earlier.get(it).cloned()))
        .collect()
}

fn require_backup(deployment: &Deployment) -> Result<(), DeployError> {
    let (number, data) = (deployment.id.0, &deployment.data);
    let text = match data.backups.first() {
        _ if data.backups.iter().any(|it| it.taken_at.is_some()) => return Ok(()),
        _ if data.undoes.is_some() => {
            format!("deployment {number} is an undo; the data that it set aside is in muster trash")
        }
        Some(backup) => format!(
            "deployment {number} has no backup of volume {}; return its code with muster services rollback",
            backup.volume
        ),
        None => return Ok(()),
    };
    Err(DeployError::Refused(vec![text]))
}
