//! What a request does to a service with an override. Files that change the service deploy it anew. Otherwise it keeps
//! what it runs, and takes only what the project's variables and its database and domain settings change.

use std::collections::BTreeMap;

use compose::app::{GENERATED_FILE, OVERRIDE_FILE};
use hosting_api::services::{Deploy, TextFile};
use hosting_model::hosting::{FileKind, ProjectSnapshot, Release};
use hosting_model::service::{MountSource, ServiceSpec};
use hosting_model::states::OverrideKind;
use serde_json::{Value, json};
use server_base::secrets::Sealer;

use super::overrides::{Override, Overrides};
use super::rollback::service_plan;
use super::source::Source;
use super::{Change, DeployError, Files, ServicePlan, ValidatedDeployment};

/// All that a request says about a service. Comments, formatting and other services do not count.
#[derive(Clone, PartialEq)]
pub(super) struct Definition {
    pub(super) spec: ServiceSpec,
    files: Vec<((FileKind, String), Vec<u8>)>,
    build: Option<Value>,
}

/// The services that a request does not simply deploy.
#[derive(Default)]
pub(super) struct Kept {
    /// Each with its definition under the old and the new settings, if those differ.
    services: BTreeMap<String, Option<[Definition; 2]>>,
    ended: Overrides,
    /// The overrides that end if the service turns out as its files say.
    provisional: Vec<String>,
    /// The overrides that a commit ends only by changing a build's files, and the images of the commit before.
    rebuilt: Vec<String>,
    earlier_images: Vec<String>,
}

impl ValidatedDeployment {
    /// A keyed hash of each service's definition.
    pub fn fingerprints(
        sealer: &Sealer,
        project: &str,
        request: &Deploy,
    ) -> Result<BTreeMap<String, [u8; 32]>, DeployError> {
        let hash = |bytes: &[u8]| sealer.fingerprint("requested-service", bytes);
        let fingerprint = |(name, it): (String, Definition)| {
            let files: Vec<_> = it.files.iter().map(|(_, bytes)| hash(bytes)).collect();
            (name, hash(json!([it.spec, files, it.build]).to_string().as_bytes()))
        };
        Ok(Self::parse(project, request)?.definitions(request).into_iter().map(fingerprint).collect())
    }

    fn definitions(&self, request: &Deploy) -> BTreeMap<String, Definition> {
        let file = |kind: FileKind, name: &String| {
            let found = self.contents.iter().find(|it| it.kind == kind && it.name == *name)?;
            Some(((kind, name.clone()), found.bytes.clone()))
        };
        let definition = |service: &compose::Service| {
            let files = service.spec.container.mounts.iter().filter_map(|mount| match &mount.source {
                MountSource::Secret { secret, .. } => file(FileKind::Secret, secret),
                MountSource::Config { config, .. } => file(FileKind::Config, config),
                MountSource::Volume { .. } | MountSource::HostPath { .. } | MountSource::Tmpfs { .. } => None,
            });
            let build = service.build.as_ref().map(|it| {
                let inputs = request.build.as_ref().and_then(|all| all.services.get(&service.name));
                json!([it.context, it.additional_contexts, it.dockerfile, it.recipe, it.platforms, inputs])
            });
            (service.name.clone(), Definition { spec: service.spec.clone(), files: files.collect(), build })
        };
        self.compose.services.iter().map(definition).collect()
    }

    /// Plans a service that the files define, by means of `plan`. `None` if it stays removed.
    pub(super) fn plan_or_keep(
        &self,
        snapshot: &ProjectSnapshot,
        (requested, files): (&compose::Service, &Files),
        plan: impl Fn(&compose::Service, &Files) -> Result<ServicePlan, store::StoreError>,
        warnings: &mut Vec<String>,
    ) -> Result<Option<ServicePlan>, store::StoreError> {
        let (name, overrides) = (&requested.name, &self.source.overrides);
        let mut as_written = plan(requested, files)?;
        let Some(settings) = self.kept.services.get(name) else {
            if as_written.change != Change::Unchanged && !self.kept.ended.of(name).is_empty() {
                let ended = format!(
                    "was {}; that ends, and it runs as the files say",
                    self.kept.ended.describe(name)
                );
                warnings.push(format!("{name} {ended}"));
            }
            return Ok(Some(as_written));
        };
        let is_provisional = self.kept.provisional.contains(name);
        if as_written.change == Change::Unchanged {
            as_written.ends_override = is_provisional;
            return Ok(Some(as_written));
        }
        let running = snapshot.service(name).and_then(|it| snapshot.desired(it).release);
        let keeps_scale = overrides.of(name).iter().any(Override::is_scale);
        let merged = running
            .zip(settings.as_ref())
            .and_then(|(running, it)| merge(running, it, (&requested.spec, files), keeps_scale));
        let Some(Merged { spec, files, has_corrected }) = merged else {
            warnings.push(format!(
                "{name} differs from the files and is left as it is{}",
                self.explain(snapshot, name)
            ));
            return Ok(unchanged(snapshot, name));
        };
        let mut planned =
            plan(&compose::Service { spec, explicit_order: true, ..requested.clone() }, &files)?;
        let is_as_written =
            planned.release.as_ref().zip(as_written.release.as_ref()).is_some_and(|(one, other)| {
                one.files == other.files
                    && other.spec
                        == ServiceSpec {
                            image_pins: other.spec.image_pins.clone(),
                            update: other.spec.update,
                            ..one.spec.clone()
                        }
            });
        planned.ends_override =
            is_as_written && (is_provisional || (has_corrected && !self.source.is_edited));
        if !planned.ends_override {
            warnings.push(format!(
                "{name} differs from the files and takes only the new settings{}",
                self.explain(snapshot, name)
            ));
        }
        Ok(Some(planned))
    }

    /// The overridden services whose new build turned out as the same image, as when only a README has changed.
    pub fn rebuilt_unchanged(&self) -> Vec<&String> {
        let is_same = |service: &&compose::Service| {
            self.kept
                .earlier_images
                .iter()
                .any(|it| it.parse().ok().as_ref() == Some(&service.spec.container.image))
        };
        self.compose
            .services
            .iter()
            .filter(is_same)
            .map(|it| &it.name)
            .filter(|it| self.kept.rebuilt.contains(it))
            .collect()
    }

    /// Whether a request leaves alone a service that its files do not define.
    pub(super) fn keeps_undefined(&self, service: &str) -> bool {
        self.kept.services.contains_key(service) && !self.source.overrides.of(service).is_empty()
    }

    fn explain(&self, snapshot: &ProjectSnapshot, service: &str) -> String {
        let (overrides, project) = (&self.source.overrides, &snapshot.project.name);
        let command = match overrides.of(service) {
            [] => return String::new(),
            // An edit is in the stored files.
            all if all.iter().any(|it| it.kind == OverrideKind::Edited) => format!("sources sync {project}"),
            _ => format!("projects redeploy {project} --reset"),
        };
        format!(", because it was {}; to end that: muster {command}", overrides.describe(service))
    }
}

/// The plan that leaves a service as it is; `None` if it does not exist.
pub(super) fn unchanged(snapshot: &ProjectSnapshot, name: &str) -> Option<ServicePlan> {
    let service = snapshot.service(name)?;
    let release = snapshot.desired(service).release.cloned();
    // This deployment supersedes a running one, so it has to finish that one's work.
    let is_changing =
        snapshot.deployment.iter().flat_map(|it| &it.items).any(|it| it.service_id == service.id);
    let change = match (&release, is_changing) {
        (None, false) => return None,
        (None, true) => Change::Removed,
        (Some(_), false) => Change::Unchanged,
        (Some(_), true) => Change::Scaled,
    };
    Some(service_plan(snapshot, service, release, false, (change, Vec::new())))
}

impl Kept {
    pub(super) fn is_untouched(&self, service: &str) -> bool {
        self.services.get(service).is_some_and(Option::is_none)
    }
}

impl Source {
    /// The services of a request, with this source's project variables. Empty if it is invalid.
    pub(super) fn services(&self, project: &str, mut request: Deploy) -> BTreeMap<String, Definition> {
        request.allow_host_access = false;
        request.variables.extend(self.project_variables.clone());
        let Ok(mut parsed) = ValidatedDeployment::parse(project, &request) else { return BTreeMap::new() };
        self.pass_variables(&mut parsed.compose);
        parsed.definitions(&request)
    }

    /// Makes this the version after `previous`: decides which overrides hold, and which begin.
    pub(super) fn succeed(&mut self, previous: &Self, project: &str, body: &Deploy) -> Kept {
        let mut kept =
            Kept { earlier_images: previous.images.values().cloned().collect(), ..Kept::default() };
        self.commit = body.push.as_ref().map(|it| it.commit.clone()).or_else(|| previous.commit.clone());
        self.overrides = Overrides::default();
        self.is_edited = false;
        if !previous.overrides.0.is_empty() || (self.commit.is_some() && body.push.is_none()) {
            self.compare(previous, project, body, &mut kept);
        }
        for name in &body.keep_services {
            kept.services.insert(name.clone(), None);
            self.overrides.0.extend(kept.ended.0.remove_entry(name));
            // A Git source keeps the services whose deployment was aborted.
            if body.push.is_some() && self.overrides.of(name).is_empty() {
                self.overrides.set(name, OverrideKind::RolledBack, previous.commit.clone());
                kept.provisional.push(name.clone());
            }
        }
        kept
    }

    fn compare(&mut self, previous: &Self, project: &str, body: &Deploy, kept: &mut Kept) {
        let before = previous.services(project, previous.effective());
        let after = self.services(project, self.effective());
        let with_old_settings = self.with_settings_of(previous, project);
        let is_amendment = body.redeploy.as_ref().is_some_and(|it| !it.reset && it.deployment.is_none());
        // Scripts start stopped services with a redeployment that changes nothing.
        let is_plain = !body.force
            && body.files.is_empty()
            && body.redeploy.as_ref().is_some_and(|it| it.variables.is_empty())
            && self.project_variables == previous.project_variables
            && before == after;
        for (name, own) in &previous.overrides.0 {
            let holds = match &body.push {
                Some(push) => !push.changed.contains(name),
                None if is_plain && own.iter().all(Override::is_scale) => false,
                None => is_amendment && with_old_settings.get(name) == before.get(name),
            };
            if !holds {
                let is_rebuilt = |(old, new): (&Definition, &Definition)| {
                    old.build != new.build && (&old.spec, &old.files) == (&new.spec, &new.files)
                };
                if before.get(name).zip(with_old_settings.get(name)).is_some_and(is_rebuilt) {
                    kept.rebuilt.push(name.clone());
                }
                kept.ended.0.insert(name.clone(), own.clone());
                continue;
            }
            if !after.contains_key(name)
                && own.iter().all(|it| it.kind == OverrideKind::Removed || it.is_scale())
            {
                continue;
            }
            let settings = with_old_settings
                .get(name)
                .zip(after.get(name))
                .filter(|(old, new)| old != new || body.force);
            kept.services.insert(name.clone(), settings.map(|(old, new)| [old.clone(), new.clone()]));
            self.overrides.0.insert(name.clone(), own.clone());
            if body.push.is_some() && own.iter().all(|it| it.kind != OverrideKind::RolledBack) {
                kept.provisional.push(name.clone());
            }
        }
        if self.commit.is_none() || body.push.is_some() {
            return;
        }
        // These files are not the repository's, so its next commit must know which services they changed.
        let mut with_old_variables = previous.services(project, self.request.clone());
        if with_old_variables.is_empty() {
            with_old_variables = after.clone();
        }
        self.is_edited = previous.is_edited;
        for name in before.keys().chain(after.keys()) {
            let was_edited = previous.is_edited
                && kept.ended.of(name).iter().any(|it| !it.is_scale() && it.kind != OverrideKind::Removed);
            if (was_edited || with_old_variables.get(name) != before.get(name))
                && self.overrides.of(name).iter().all(Override::is_scale)
            {
                self.overrides.set(name, OverrideKind::Edited, None);
                self.is_edited = true;
            }
        }
    }

    /// The services of this source's own files, under the variables and generated files of another.
    fn with_settings_of(&self, other: &Self, project: &str) -> BTreeMap<String, Definition> {
        let is_generated = |file: &TextFile| [GENERATED_FILE, OVERRIDE_FILE].contains(&file.name.as_str());
        let mut request = self.request.clone();
        request.files.retain(|it| it.name != OVERRIDE_FILE);
        for old in other.request.files.iter().filter(|it| is_generated(it)) {
            match request.files.iter_mut().find(|it| it.name == old.name) {
                Some(file) => file.clone_from(old),
                None => request.files.push(old.clone()),
            }
        }
        let services = other.services(project, request.clone());
        if !services.is_empty() {
            return services;
        }
        // The files require a variable that is new.
        request.variables.extend(self.project_variables.clone());
        other.services(project, request)
    }
}

struct Merged {
    spec: ServiceSpec,
    files: Files,
    /// Whether a value in which the release differed from the files got a new one.
    has_corrected: bool,
}

/// Applies the difference between `old` and `new` to a release. `planned` is `new` as the server would run it. `None` if
/// they do not fit together.
fn merge(
    running: &Release,
    [old, new]: &[Definition; 2],
    (planned, files): (&ServiceSpec, &Files),
    keeps_scale: bool,
) -> Option<Merged> {
    // The caller's rights were checked only for what the files ask.
    let has_more_access = running.spec.host_access && !planned.host_access;
    if has_more_access || (old.spec.shared != new.spec.shared && running.spec.shared != old.spec.shared) {
        return None;
    }
    let mut value = json!(running.spec);
    let has_corrected = merge_value(&mut value, [&json!(old.spec), &json!(new.spec)], &json!(planned), 0);
    let mut spec: ServiceSpec = serde_json::from_value(value).ok()?;
    if keeps_scale {
        spec.scale = running.spec.scale;
    }
    if spec.container.image != running.spec.container.image {
        spec.image_pins.clear();
    }
    let mut files = files.clone();
    let is_changed = |key| new.files.iter().any(|file| file.0 == key && !old.files.contains(file));
    files.extend(running.files.clone().into_iter().filter(|(key, _)| !is_changed(key.clone())));
    Some(Merged { spec, files, has_corrected })
}

/// Returns whether it replaced a value that differed from `old`.
fn merge_value(running: &mut Value, [old, new]: [&Value; 2], planned: &Value, depth: usize) -> bool {
    if old == new {
        return false;
    }
    let is_map = |value: &Value| value.is_object() || value.is_null();
    let differs = running != old;
    if !(differs && is_map(running) && is_map(old) && is_map(new)) {
        // A list such as the command would bring along all that was rolled back in it.
        if differs && depth > 1 && new.is_array() {
            return false;
        }
        running.clone_from(planned);
        return differs;
    }
    let keys = [old, new].into_iter().filter_map(Value::as_object).flat_map(|it| it.keys());
    let mut has_corrected = false;
    for key in keys.collect::<std::collections::BTreeSet<_>>() {
        has_corrected |= merge_value(&mut running[key], [&old[key], &new[key]], &planned[key], depth + 1);
    }
    running.as_object_mut().into_iter().for_each(|map| map.retain(|_, value| !value.is_null()));
    has_corrected
}
