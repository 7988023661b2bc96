//! An operator's overrides, which are part of a project's [`Source`]. Each action stores a new version of it with its
//! deployment, so one that is rolled back takes its override with it.

use std::collections::BTreeMap;

use hosting_api::services::source::{Commit, ProjectOrigin, ServiceOverride};
use hosting_model::hosting::{Deployment, DeploymentState, ProjectSnapshot, Release};
use hosting_model::states::OverrideKind;
use hosting_store::Store;
use hosting_store::project_sources::NewSource;
use serde::{Deserialize, Serialize};
use store::StoreError;

use super::source::Source;
use super::{DeploymentPlan, ServicePlan, Services};

/// How many deployments are searched for the one that made a release.
const MAX_HISTORY: u32 = 500;

/// The overrides of each service that has any.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Overrides(pub(super) BTreeMap<String, Vec<Override>>);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Override {
    pub(super) kind: OverrideKind,
    /// The commit that it was rolled back to.
    commit: Option<Commit>,
}

/// What an operator does to the services of a plan without files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    RollBack,
    /// Also stop and start.
    Scale,
    Remove,
}

impl Overrides {
    /// Replaces all overrides of a service.
    pub(super) fn set(&mut self, service: &str, kind: OverrideKind, commit: Option<Commit>) {
        self.0.insert(service.to_owned(), vec![Override { kind, commit }]);
    }

    /// `count` is `None` for the count that the files have.
    fn scale(&mut self, service: &str, count: Option<u32>) {
        let own = self.0.entry(service.to_owned()).or_default();
        own.retain(|it| !it.is_scale());
        let kind = count.map(|it| if it == 0 { OverrideKind::Stopped } else { OverrideKind::Scaled });
        own.extend(kind.map(|kind| Override { kind, commit: None }));
        self.0.retain(|_, own| !own.is_empty());
    }

    pub(super) fn of(&self, service: &str) -> &[Override] {
        self.0.get(service).map_or(&[], Vec::as_slice)
    }

    /// Such as `rolled back and stopped`.
    pub(super) fn describe(&self, service: &str) -> String {
        self.of(service).iter().map(|it| it.kind.as_str()).collect::<Vec<_>>().join(" and ")
    }
}

impl Override {
    pub(super) const fn is_scale(&self) -> bool {
        matches!(self.kind, OverrideKind::Stopped | OverrideKind::Scaled)
    }
}

impl Source {
    /// The commit that a service runs.
    pub(super) fn commit_of(&self, service: &str) -> Option<Commit> {
        let other_code = self.overrides.of(service).iter().find(|it| !it.is_scale());
        other_code.map_or(&self.commit, |it| &it.commit).clone()
    }

    fn scale_to(&mut self, project: &str, service: &str, release: &Release) {
        let files = self.services(project, self.effective());
        let is_as_written = files.get(service).is_some_and(|it| it.spec.scale == release.spec.scale);
        self.overrides.scale(service, (!is_as_written).then(|| release.spec.scale.count()));
    }

    /// Fills in the overrides of a source that was stored without them, from the project's deployments.
    pub(super) async fn migrate(
        &mut self,
        store: &Store,
        snapshot: &ProjectSnapshot,
    ) -> Result<(), StoreError> {
        let project = &snapshot.project;
        let with_files = store.deployments_with_source(project.id.clone()).await?;
        let mut history = store.deployments(Some(project.id.clone()), i64::MAX, MAX_HISTORY).await?;
        history.retain(|it| !matches!(it.state, DeploymentState::RollingBack | DeploymentState::RolledBack));
        let mut follows_git = false;
        for deployment in history.iter().rev() {
            let is_push = deployment.created_by.starts_with("source/");
            follows_git |= is_push;
            if is_push
                && let Some((id, subject)) =
                    deployment.message.strip_prefix("commit ").and_then(|it| it.split_once(": "))
            {
                self.commit = Some(Commit { id: id.to_owned(), subject: subject.to_owned() });
            }
            for item in &deployment.items {
                let name = &item.service_name;
                if with_files.contains(&deployment.id) {
                    self.overrides.0.remove(name);
                    if follows_git && !is_push {
                        self.overrides.set(name, OverrideKind::Edited, None);
                    }
                    continue;
                }
                let releases = store
                    .releases_without_secrets(item.from.iter().chain(&item.to).cloned().collect())
                    .await?;
                match [&item.from, &item.to].map(|id| releases.iter().find(|it| Some(&it.id) == id.as_ref()))
                {
                    _ if item.to.is_none() => self.overrides.set(name, OverrideKind::Removed, None),
                    _ if item.from.is_none() => drop(self.overrides.0.remove(name)),
                    [Some(from), Some(to)] if to.number < from.number => {
                        self.overrides.set(name, OverrideKind::RolledBack, None)
                    }
                    [Some(from), Some(to)] if to.spec.scale != from.spec.scale => {
                        self.scale_to(&project.name, name, to)
                    }
                    _ => {}
                }
            }
        }
        if is_removed(snapshot) {
            self.overrides = Overrides::default();
        }
        Ok(())
    }
}

/// Whether none of a project's services is meant to exist.
pub fn is_removed(snapshot: &ProjectSnapshot) -> bool {
    snapshot.services.iter().all(|it| snapshot.desired(it).release.is_none())
}

/// Says which commit a project runs, and where it differs from that or from its files.
pub async fn origin(store: &Store, snapshot: &ProjectSnapshot) -> Result<ProjectOrigin, StoreError> {
    let source =
        Source::current(store, snapshot).await?.filter(|_| !is_removed(snapshot)).unwrap_or_default();
    let mut overrides = Vec::new();
    for (service, own) in source.overrides.0 {
        for Override { kind, commit } in own {
            let target = commit.as_ref().map(|it| format!(" to {it}")).unwrap_or_default();
            let text = format!("{service} was {}{target}", kind.as_str());
            overrides.push(ServiceOverride { service: service.clone(), kind: kind.into(), commit, text });
        }
    }
    Ok(ProjectOrigin { commit: source.commit, overrides })
}

impl Services {
    /// The next version of a project's source, if a plan is an operator's decision.
    pub(super) async fn record_decision(
        &self,
        plan: &DeploymentPlan,
    ) -> Result<Option<NewSource>, StoreError> {
        if plan.decision.is_none() {
            return Ok(None);
        }
        let Some(snapshot) = self.store.project(plan.project.id.as_str()).await? else { return Ok(None) };
        self.after_decision(plan, &snapshot).await?.as_ref().map(Source::to_store).transpose()
    }

    pub(super) async fn after_decision(
        &self,
        plan: &DeploymentPlan,
        snapshot: &ProjectSnapshot,
    ) -> Result<Option<Source>, StoreError> {
        let Some((decision, mut source)) = plan.decision.zip(Source::current(&self.store, snapshot).await?)
        else {
            return Ok(None);
        };
        for planned in &plan.planned {
            let name = &planned.service.name;
            match (decision, &planned.release) {
                (Decision::Remove, _) | (_, None) => source.overrides.set(name, OverrideKind::Removed, None),
                (Decision::Scale, Some(release)) => source.scale_to(&plan.project.name, name, release),
                (Decision::RollBack, Some(target)) => {
                    self.record_rollback(&mut source, snapshot, planned, target).await?
                }
            }
        }
        Ok(Some(source))
    }

    async fn record_rollback(
        &self,
        source: &mut Source,
        snapshot: &ProjectSnapshot,
        planned: &ServicePlan,
        target: &Release,
    ) -> Result<(), StoreError> {
        let (project, name) = (&snapshot.project, &planned.service.name);
        let history = self.store.deployments(Some(project.id.clone()), i64::MAX, MAX_HISTORY).await?;
        let made_it =
            |deployment: &&Deployment| deployment.items.iter().any(|it| it.to.as_ref() == Some(&target.id));
        let earlier = match history.iter().rfind(made_it) {
            Some(deployment) => self.store.project_source(project.id.clone(), Some(deployment.id)).await?,
            None => None,
        };
        let earlier = earlier.as_ref().map(Source::parse).transpose()?.unwrap_or_default();
        let [then, now] =
            [&earlier, &*source].map(|it| it.services(&project.name, it.effective()).remove(name));
        let is_forward =
            snapshot.desired(&planned.service).release.is_none_or(|it| it.number < target.number);
        if is_forward && then.is_some() && then == now && earlier.overrides.of(name).is_empty() {
            source.overrides.0.remove(name);
        } else {
            source.overrides.set(name, OverrideKind::RolledBack, earlier.commit_of(name));
        }
        Ok(())
    }
}
