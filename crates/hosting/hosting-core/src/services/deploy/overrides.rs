//! An operator's overrides, which are part of a [`ProjectIntent`]. Each action stores a new version of it with its
//! deployment, so one that is rolled back takes its override with it.
//!
//! This file records them, `resolution` decides which survive a request, and `keep` plans those services.

mod definition;
pub(crate) mod keep;
pub(crate) mod legacy;
mod merge;
mod resolution;

use std::collections::BTreeMap;

use host_proto::id::ReleaseId;
use hosting_api::services::source::{Commit, ProjectOrigin, ServiceOverride};
use hosting_model::hosting::{Deployment, DeploymentId, ProjectSnapshot, Release, Service};
use hosting_model::states::OverrideKind;
pub(crate) use resolution::{Resolution, resolve};
use serde::{Deserialize, Serialize};

use super::{DeploymentPlan, ProjectIntent};

/// The overrides of each service that has any.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Overrides(BTreeMap<String, Vec<Override>>);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Override {
    kind: OverrideKind,
    /// The commit that it was rolled back to.
    commit: Option<Commit>,
    /// Whether a rollback of the whole project made it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_project_wide: bool,
}

/// What an operator does to the services of a plan without files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Decision {
    RollBack,
    /// Also stop and start.
    Scale,
    Remove,
}

/// The versions of a project's intent that recording a [`Decision`] needs.
pub(crate) struct DecisionInputs {
    pub(crate) current: ProjectIntent,
    /// For each target of a rollback, the version that first deployed it, if that is known.
    pub(crate) origins: BTreeMap<ReleaseId, ProjectIntent>,
}

impl Overrides {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &Vec<Override>)> {
        self.0.iter()
    }

    pub(crate) fn of(&self, service: &str) -> &[Override] {
        self.0.get(service).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn has(&self, service: &str, kind: OverrideKind) -> bool {
        self.of(service).iter().any(|entry| entry.kind == kind)
    }

    pub(crate) fn kinds(&self, service: &str) -> Vec<OverrideKind> {
        self.of(service).iter().map(|entry| entry.kind).collect()
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Replaces all overrides of a service with one.
    fn set(&mut self, service: &str, kind: OverrideKind, commit: Option<Commit>) {
        self.replace(service, vec![Override { kind, commit, is_project_wide: false }]);
    }

    /// Gives a service another override, before those that it has.
    fn add(&mut self, service: &str, kind: OverrideKind, commit: Option<Commit>) {
        let own = self.0.entry(service.to_owned()).or_default();
        own.insert(0, Override { kind, commit, is_project_wide: false });
    }

    fn mark_project_wide(&mut self, service: &str) {
        for entry in self.0.get_mut(service).into_iter().flatten() {
            entry.is_project_wide = true;
        }
    }

    fn replace(&mut self, service: &str, overrides: Vec<Override>) {
        if overrides.is_empty() {
            self.remove(service);
        } else {
            self.0.insert(service.to_owned(), overrides);
        }
    }

    fn remove(&mut self, service: &str) -> Option<Vec<Override>> {
        self.0.remove(service)
    }
}

impl Override {
    const fn is_scale(&self) -> bool {
        matches!(self.kind, OverrideKind::Stopped | OverrideKind::Scaled)
    }

    /// Whether it changes what the service runs, and not only whether or how often.
    fn changes_code(&self) -> bool {
        !self.is_scale() && self.kind != OverrideKind::Removed
    }
}

/// The project's intent after the operator's decision in `plan`.
pub(crate) fn record_decision(
    plan: &DeploymentPlan,
    snapshot: &ProjectSnapshot,
    inputs: DecisionInputs,
) -> ProjectIntent {
    let mut intent = inputs.current;
    let Some(decision) = plan.decision else { return intent };
    for planned in &plan.planned {
        let service = &planned.service;
        match (decision, &planned.release) {
            (Decision::Remove, _) | (_, None) => {
                intent.overrides.set(&service.name, OverrideKind::Removed, None)
            }
            (Decision::Scale, Some(release)) => {
                intent.record_scale(&plan.project.name, &service.name, release)
            }
            // Only its data returns, so it still runs what it did.
            (Decision::RollBack, Some(target))
                if snapshot.desired(service).release.is_some_and(|running| running.id == target.id) =>
            {
                continue;
            }
            (Decision::RollBack, Some(target)) => {
                intent.record_rollback(snapshot, service, target, inputs.origins.get(&target.id));
            }
        }
        if plan.data.undoes.is_some() {
            intent.overrides.mark_project_wide(&service.name);
        }
    }
    intent
}

/// The deployment that made a release. `history` is sorted newest first.
pub(crate) fn first_deployment_of(history: &[Deployment], release: &ReleaseId) -> Option<DeploymentId> {
    let first = history
        .iter()
        .rfind(|deployment| deployment.items.iter().any(|item| item.to.as_ref() == Some(release)))?;
    Some(first.id)
}

impl ProjectIntent {
    /// This version without the overrides of the services that `plan` deploys as their files say.
    pub(crate) fn without_ended_overrides(&self, plan: &DeploymentPlan) -> Self {
        let mut intent = self.clone();
        for planned in plan.planned.iter().filter(|planned| planned.ends_override) {
            intent.overrides.remove(&planned.service.name);
        }
        intent
    }

    /// Says which commit the project runs, and where it differs from that or from its files.
    pub(crate) fn origin(&self) -> ProjectOrigin {
        let mut overrides = Vec::new();
        for (service, own) in self.overrides.iter() {
            for Override { kind, commit, .. } in own.clone() {
                let target = commit.as_ref().map(|commit| format!(" to {commit}")).unwrap_or_default();
                let text = format!("{service} was {}{target}", kind.as_str());
                overrides.push(ServiceOverride { service: service.clone(), kind: kind.into(), commit, text });
            }
        }
        ProjectOrigin { commit: self.commit.clone(), overrides }
    }

    /// The commit that a service runs.
    fn commit_of(&self, service: &str) -> Option<Commit> {
        match self.overrides.of(service).iter().find(|entry| !entry.is_scale()) {
            Some(entry) => entry.commit.clone(),
            None => self.commit.clone(),
        }
    }

    pub(super) fn record_scale(&mut self, project: &str, service: &str, release: &Release) {
        let scale = release.spec.scale;
        let mut own = self.overrides.of(service).to_vec();
        own.retain(|entry| !entry.is_scale());
        let is_as_written =
            self.definitions(project).get(service).is_some_and(|written| written.spec.scale == scale);
        if !is_as_written {
            let kind = if scale.count() == 0 { OverrideKind::Stopped } else { OverrideKind::Scaled };
            own.push(Override { kind, commit: None, is_project_wide: false });
        }
        self.overrides.replace(service, own);
    }

    fn record_rollback(
        &mut self,
        snapshot: &ProjectSnapshot,
        service: &Service,
        target: &Release,
        origin: Option<&Self>,
    ) {
        let name = &service.name;
        let Some(origin) = origin else {
            self.overrides.set(name, OverrideKind::RolledBack, None);
            return;
        };
        // Rolling forward to the release that today's files made takes back an earlier rollback.
        let is_forward =
            snapshot.desired(service).release.is_none_or(|running| running.number < target.number);
        if is_forward && origin.ran_as_written_in(self, &snapshot.project.name, name) {
            self.overrides.remove(name);
        } else {
            self.overrides.set(name, OverrideKind::RolledBack, origin.commit_of(name));
        }
    }

    /// Whether this version ran a service exactly as the files of `other` define it.
    fn ran_as_written_in(&self, other: &Self, project: &str, service: &str) -> bool {
        if !self.overrides.of(service).is_empty() {
            return false;
        }
        let Some(definition) = self.definitions(project).remove(service) else { return false };
        other.definitions(project).get(service) == Some(&definition)
    }
}

/// Whether none of a project's services is meant to exist.
pub fn is_removed(snapshot: &ProjectSnapshot) -> bool {
    snapshot.services.iter().all(|service| snapshot.desired(service).release.is_none())
}
