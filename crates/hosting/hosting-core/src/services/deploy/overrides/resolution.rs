//! Decides which overrides survive a request, and which begin with it. New code, or a commit that changes a service,
//! deploys it anew. Otherwise it keeps what it runs, and takes only the *edit*: what a person has changed in the stored
//! files, and the new *settings*, which are the project's variables and the files that are generated for its databases,
//! volumes and domain.

use std::collections::{BTreeMap, BTreeSet};

use hosting_api::services::Deploy;
use hosting_model::ImageRef;
use hosting_model::states::OverrideKind;

use super::definition::{Definition, Definitions};
use super::{Override, Overrides};
use crate::services::deploy::intent::is_edit;
use crate::services::deploy::rejected::SecretChanges;
use crate::services::deploy::{ProjectIntent, ValidatedDeployment};

/// What a request does to the project's overrides.
#[derive(Default)]
pub(crate) struct Resolution {
    /// The services that are not simply deployed as their files say.
    pub(super) kept: BTreeMap<String, Keep>,
    pub(super) ended: Overrides,
    /// The services whose override ends if they turn out as their files say.
    pub(super) provisional: BTreeSet<String>,
    /// By service.
    pub(crate) secrets: BTreeMap<String, SecretChanges>,
    /// The services whose override ends only because the files of their build changed.
    rebuilt: BTreeSet<String>,
    /// The images that were built for the previous version.
    earlier_images: Vec<ImageRef>,
}

pub(super) enum Keep {
    Untouched,
    /// It changes only if one of its secrets has a new value.
    Unedited(Box<Edited>),
    WithEdit(Box<Edited>),
}

/// A service's definition before an edit, with its new files, and with its new settings too.
pub(super) struct Edited {
    pub(super) before: Definition,
    pub(super) with_new_files: Definition,
    pub(super) after: Definition,
}

impl Resolution {
    pub(crate) fn is_untouched(&self, service: &str) -> bool {
        matches!(self.kept.get(service), Some(Keep::Untouched | Keep::Unedited(_)))
    }

    pub(crate) fn keeps(&self, service: &str) -> bool {
        self.kept.contains_key(service)
    }
}

impl ValidatedDeployment {
    /// The overridden services whose new build turned out as the same image, as when only a README has changed.
    pub fn rebuilt_unchanged(&self) -> Vec<&String> {
        let Resolution { rebuilt, earlier_images, .. } = &self.resolution;
        let mut unchanged = Vec::new();
        for service in &self.compose.services {
            if rebuilt.contains(&service.name) && earlier_images.contains(&service.spec.container.image) {
                unchanged.push(&service.name);
            }
        }
        unchanged
    }

    /// Whether a request leaves alone a service that its files do not define.
    pub(crate) fn keeps_undefined(&self, service: &str) -> bool {
        self.resolution.kept.contains_key(service) && !self.intent.overrides.of(service).is_empty()
    }
}

/// Sets the commit and the overrides of `next`, the version that `body` asks for.
pub(crate) fn resolve(
    project: &str,
    body: &Deploy,
    previous: &ProjectIntent,
    next: &mut ProjectIntent,
) -> Resolution {
    let earlier_images = previous.images.values().filter_map(|image| image.parse().ok()).collect();
    let mut resolution = Resolution { earlier_images, ..Resolution::default() };
    next.commit = match &body.push {
        Some(push) => Some(push.commit.clone()),
        None => previous.commit.clone(),
    };
    next.overrides = Overrides::default();
    next.is_edited = false;

    let bypasses_git = next.commit.is_some() && body.push.is_none();
    let rolled_back = body.push.as_ref().map(|push| push.rolled_back.clone()).unwrap_or_default();
    let keeps_services = !body.keep_services.is_empty() || !rolled_back.is_empty();
    // A comparison parses the files three more times, which most deployments do not need.
    if !bypasses_git && !keeps_services && previous.overrides.is_empty() {
        return resolution;
    }
    let comparison = Comparison {
        body,
        previous,
        before: previous.definitions(project),
        with_old_settings: next.definitions_with_settings_of(previous, project),
        after: next.definitions(project),
        changes_variables: next.project_variables != previous.project_variables,
    };
    comparison.carry_over(next, &mut resolution);
    if bypasses_git {
        comparison.record_edits(project, next, &resolution.ended);
    }
    for service in body.keep_services.iter().chain(&rolled_back) {
        if let Some(own) = resolution.ended.remove(service) {
            next.overrides.replace(service, own);
        }
        if body.push.is_none() {
            resolution.kept.insert(service.clone(), Keep::Untouched);
            continue;
        }
        // A Git source keeps the services whose commit was aborted or has rolled back, as if a person had rolled them back.
        resolution.kept.insert(service.clone(), comparison.how_to_keep(service));
        if next.overrides.of(service).iter().all(Override::is_scale) {
            next.overrides.add(service, OverrideKind::RolledBack, previous.commit.clone());
            resolution.provisional.insert(service.clone());
        }
        if rolled_back.contains(service) {
            next.overrides.mark_project_wide(service);
        }
    }
    resolution
}

/// Separates what a request's files change from what its settings change.
struct Comparison<'a> {
    body: &'a Deploy,
    previous: &'a ProjectIntent,
    /// The old files under the old settings.
    before: Definitions,
    /// The new files under the old settings.
    with_old_settings: Definitions,
    /// The new files under the new settings.
    after: Definitions,
    changes_variables: bool,
}

impl Comparison<'_> {
    fn carry_over(&self, next: &mut ProjectIntent, resolution: &mut Resolution) {
        let ends_project_rollback = self.ends_project_rollback();
        for (service, own) in self.previous.overrides.iter() {
            let ends_with_others = ends_project_rollback && is_from_project_rollback(own);
            if ends_with_others || !self.holds(service, own) {
                resolution.ended.replace(service, own.clone());
                if self.is_only_rebuilt(service) {
                    resolution.rebuilt.insert(service.clone());
                }
                continue;
            }
            // A removal or a replica count overrides nothing once the files lack the service.
            if !self.after.contains_key(service) && !own.iter().any(Override::changes_code) {
                continue;
            }
            let mut own = own.clone();
            if self.edits_count(service) {
                own.retain(|entry| !entry.is_scale());
            }
            next.overrides.replace(service, own);
            resolution.kept.insert(service.clone(), self.how_to_keep(service));
            if self.body.push.is_some() && !next.overrides.has(service, OverrideKind::RolledBack) {
                resolution.provisional.insert(service.clone());
            }
        }
    }

    /// The overrides of a project's rollback end together. Otherwise a fix would run without the services that came with
    /// it, or beside those that they replaced.
    fn ends_project_rollback(&self) -> bool {
        let overrides = &self.previous.overrides;
        for (service, own) in overrides.iter().filter(|(_, own)| is_from_project_rollback(own)) {
            if !self.holds(service, own) {
                return true;
            }
            if overrides.has(service, OverrideKind::Removed) && self.has_changed_dependent(service) {
                return true;
            }
        }
        false
    }

    fn has_changed_dependent(&self, service: &str) -> bool {
        let Some(push) = &self.body.push else { return false };
        let changed = push.changed.iter().filter_map(|name| self.after.get(name));
        changed
            .flat_map(|definition| &definition.spec.depends_on)
            .any(|dependency| dependency.service == service)
    }

    /// Whether a service's overrides survive the request.
    fn holds(&self, service: &str, own: &[Override]) -> bool {
        if let Some(push) = &self.body.push {
            return !push.changed.contains(service);
        }
        // A full set of files, a reset and an earlier deployment each say what the whole project is to run.
        if !is_edit(self.body) {
            return false;
        }
        // Scripts start stopped services with a redeployment that changes nothing.
        if own.iter().all(Override::is_scale) && self.changes_nothing() {
            return false;
        }
        let (old, new) = (self.before.get(service), self.with_old_settings.get(service));
        let Some((old, new)) = old.zip(new) else { return old == new };
        // Whoever edits a removed service wants it back.
        if own.iter().any(|entry| entry.kind == OverrideKind::Removed) {
            return old == new;
        }
        if own.iter().all(Override::is_scale) && self.edits_count(service) {
            return false;
        }
        new.has_code_of(old)
    }

    fn edits_count(&self, service: &str) -> bool {
        let count = |definitions: &Definitions| definitions.get(service).map(|written| written.spec.scale);
        is_edit(self.body) && count(&self.before) != count(&self.with_old_settings)
    }

    fn changes_nothing(&self) -> bool {
        if self.body.force || !self.body.files.is_empty() {
            return false;
        }
        let sets_variables =
            self.body.redeploy.as_ref().is_some_and(|redeploy| !redeploy.variables.is_empty());
        if sets_variables || self.changes_variables {
            return false;
        }
        self.before == self.after
    }

    fn is_only_rebuilt(&self, service: &str) -> bool {
        let Some(old) = self.before.get(service) else { return false };
        self.with_old_settings.get(service).is_some_and(|new| old.differs_only_in_build(new))
    }

    fn how_to_keep(&self, service: &str) -> Keep {
        let Some(with_new_files) = self.with_old_settings.get(service) else { return Keep::Untouched };
        let Some(after) = self.after.get(service) else { return Keep::Untouched };
        // What a commit's files change for a service that is kept is what was rolled back.
        let before = self.before.get(service).filter(|_| is_edit(self.body)).unwrap_or(with_new_files);
        let edited = Box::new(Edited {
            before: before.clone(),
            with_new_files: with_new_files.clone(),
            after: after.clone(),
        });
        // A forced deployment replaces the containers even if nothing changes.
        if before == after && !self.body.force { Keep::Unedited(edited) } else { Keep::WithEdit(edited) }
    }

    /// These files are not the repository's, so its next commit must know which services they changed.
    fn record_edits(&self, project: &str, next: &mut ProjectIntent, ended: &Overrides) {
        let mut with_old_variables = self.previous.definitions_of(project, next.request.clone());
        if with_old_variables.is_empty() {
            // The files require a variable that is new.
            with_old_variables = self.after.clone();
        }
        next.is_edited = self.previous.is_edited;
        for service in self.before.keys().chain(self.after.keys()) {
            let is_edited_now = with_old_variables.get(service) != self.before.get(service);
            let returns_to_edit =
                self.previous.is_edited && ended.of(service).iter().any(Override::changes_code);
            if !is_edited_now && !returns_to_edit {
                continue;
            }
            next.is_edited = true;
            // Any other override that holds already says that the service does not run the commit.
            if next.overrides.of(service).iter().all(Override::is_scale) {
                next.overrides.add(service, OverrideKind::Edited, None);
            }
        }
    }
}

fn is_from_project_rollback(overrides: &[Override]) -> bool {
    overrides.iter().any(|entry| entry.is_project_wide)
}
