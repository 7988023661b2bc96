//! Chooses a deployment's data steps: which volumes are backed up first, and which are replaced.

use std::collections::BTreeSet;

use host_proto::id::ReleaseId;
use hosting_model::hosting::{DataStage, DataSteps, LinkedBackup, ProjectSnapshot, Release, Reload, Service};
use hosting_model::service::backup::{BackupPolicy, Mode};
use hosting_model::service::{Mount, MountSource, Pull, Scale, bind};

use crate::storage::directories::with_directories;
use crate::storage::major_version::{MajorChange, data_target, is_client, major_change_of, mount_at};
use crate::storage::{
    Database, Declared, data_volumes, database_in, database_service, declared, primary_copy, writes_data,
};
use crate::watch::rollback::has_same_image;

const IN_PLACE: &str = "or upgrade its files yourself and set x-muster.major_upgrade: in_place";

/// A deployment to plan.
#[derive(Debug, Clone, Copy)]
pub struct DataInputs<'a> {
    pub snapshot: &'a ProjectSnapshot,
    /// The services that change, with their target releases.
    pub targets: &'a [(&'a Service, &'a Release)],
    /// Their releases that were deployed successfully.
    pub deployed: &'a BTreeSet<ReleaseId>,
    /// The volumes that have a backup schedule.
    pub scheduled: &'a BTreeSet<String>,
}

/// A deployment's data steps, and what its plan says about them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DataPlan {
    pub steps: DataSteps,
    /// The services whose change of major version is not a reload, each with the line to print instead.
    pub corrections: Vec<(String, Option<String>)>,
    pub warnings: Vec<String>,
    pub refusals: Vec<String>,
}

/// Adds to `steps`, which has the reloads of an undo.
pub fn plan(inputs: &DataInputs<'_>, steps: DataSteps) -> DataPlan {
    let inputs = &DataInputs { snapshot: &with_directories(inputs.snapshot), ..*inputs };
    let mut plan = DataPlan { steps, ..DataPlan::default() };
    for (service, to) in inputs.targets {
        inputs.plan_version(&mut plan, service, to);
    }
    let has_migration =
        plan.steps.undoes.is_none() && inputs.targets.iter().any(|(it, to)| inputs.migrates(it, to));
    for service in &inputs.snapshot.services {
        let Some(from) =
            inputs.current(service).filter(|it| !plan.steps.reloads(&service.name) && !is_client(&it.spec))
        else {
            continue;
        };
        let to = inputs.targets.iter().find(|(it, _)| it.id == service.id).map(|(_, to)| *to);
        let is_database = data_volumes(inputs.snapshot, &service.name)
            .iter()
            .any(|it| database_service(inputs.snapshot, it) == Some(&service.name))
            || (Database::of(&from.spec.container).is_some() && writes_data(inputs.snapshot, from));
        let release = to.unwrap_or(from);
        let is_at_risk = match is_database || release.spec.update.backup == Some(true) {
            true => has_migration || to.is_some_and(|to| may_change_image(from, to)),
            false => has_migration && to.is_some_and(|to| inputs.migrates(service, to)),
        };
        if is_at_risk {
            inputs.plan_backups(&mut plan, service, release, is_database);
        }
    }
    plan.steps.stage = match (plan.steps.reloads.is_empty(), plan.steps.backups.is_empty()) {
        (false, _) => DataStage::Preparing,
        (true, false) => DataStage::BackingUp,
        (true, true) => DataStage::Done,
    };
    plan
}

/// A release without pins resolves its tag again when it is pulled.
fn may_change_image(from: &Release, to: &Release) -> bool {
    let is_pulled = to.spec.container.pull == Pull::Always && to.spec.image_pins.is_empty();
    from.container_hash != to.container_hash && (is_pulled || !has_same_image(from, to))
}

/// The reload that gives a service's target release the data of a backup of `volume`. It also retires the anonymous
/// volume of a database whose image has its `VOLUME` elsewhere.
pub fn reload_of(snapshot: &ProjectSnapshot, service: &Service, volume: &str, backup: String) -> Reload {
    let current = service.current.as_ref().and_then(|id| snapshot.releases.get(id));
    let from = current
        .filter(|_| primary_copy(&with_directories(snapshot), volume).is_none())
        .and_then(|it| volume_at(service, it, &data_target(&it.spec, &Database::of(&it.spec.container)?)));
    let from = from.unwrap_or_else(|| volume.to_owned());
    Reload { service: service.name.clone(), from, into: volume.to_owned(), backup: Some(backup) }
}

/// The name of the volume or directory at a mount point.
fn volume_at(service: &Service, release: &Release, target: &str) -> Option<String> {
    let mount = mount_at(&release.spec, target);
    if let Some(directory) = mount.and_then(Mount::directory) {
        return Some(directory);
    }
    match mount.map(|it| &it.source) {
        None => Some(format!("{}-1:{target}", service.name)),
        Some(MountSource::Volume { volume, .. }) => Some(volume.clone()),
        Some(_) => None,
    }
}

impl<'a> DataInputs<'a> {
    fn current(&self, service: &Service) -> Option<&'a Release> {
        self.snapshot.releases.get(service.current.as_ref()?)
    }

    /// Whether a release runs a pre-deploy job, or is a one-shot service, which is how Compose files run migrations.
    fn migrates(&self, service: &Service, to: &Release) -> bool {
        let current = self.current(service);
        let runs_again = to.spec.one_shot
            && to.spec.scale.count() > 0
            && current.is_none_or(|it| it.container_hash != to.container_hash);
        let mut jobs = to.spec.jobs.iter();
        runs_again || jobs.any(|job| crate::jobs::is_required(current, to, self.deployed, job))
    }

    /// Muster stops a service for a backup only if it has been asked to back that service up.
    fn plan_backups(&self, plan: &mut DataPlan, service: &Service, release: &Release, is_database: bool) {
        let (name, spec) = (&service.name, &release.spec);
        if !spec.update.backup.unwrap_or(spec.backup != Some(BackupPolicy::Off)) {
            return;
        }
        let is_asked = spec.update.backup == Some(true) || spec.backup_schedule().is_some();
        let mut is_covered = false;
        for mut volume in data_volumes(self.snapshot, name) {
            // A schedule may cover all relative bind mounts at once.
            let is_part = bind::is_directory(&volume)
                && !volume.starts_with('/')
                && self.scheduled.contains(bind::DATA_VOLUME);
            if is_part && !is_asked && !self.scheduled.contains(&volume) {
                bind::DATA_VOLUME.clone_into(&mut volume);
            }
            let is_required = is_asked || self.scheduled.contains(&volume);
            let is_possible = is_required || database_in(self.snapshot, &volume).is_some();
            if !is_possible || primary_copy(self.snapshot, &volume).is_none() {
                continue;
            }
            is_covered = true;
            let steps = &mut plan.steps;
            if steps.backups.iter().all(|it| it.volume != volume)
                && steps.reloads.iter().all(|it| it.into != volume)
            {
                let mode = declared(self.snapshot).get(&volume).map(Declared::mode);
                let is_plain =
                    !self.scheduled.contains(&volume) && database_in(self.snapshot, &volume).is_none();
                if mode.map_or(is_plain, |it| it == Mode::Stop) {
                    plan.warnings.push(format!(
                        "{name} is stopped while `{volume}` is backed up first; to avoid that, set \
                         x-muster.backup.mode: live or x-muster.backup_before_deploy: false"
                    ));
                }
                let service = name.clone();
                steps.backups.push(LinkedBackup { service, volume, is_required, ..LinkedBackup::default() });
            }
        }
        if is_database && !is_covered {
            plan.warnings.push(format!(
                "{name}: its data is not backed up first, so this deployment cannot be undone; keep it in a volume \
                 with x-muster.backup, or set x-muster.backup_before_deploy: false"
            ));
        }
    }

    fn plan_version(&self, plan: &mut DataPlan, service: &Service, to: &Release) {
        let name = &service.name;
        let Some(from) = self.current(service) else { return };
        let Some(change) = major_change_of(self.snapshot, service, from, to) else {
            if let Some(line) = other_format(name, from, to).filter(|_| writes_data(self.snapshot, from)) {
                return plan.corrections.push((name.clone(), Some(line)));
            }
            return plan.warnings.extend(unknown_version(name, from, to));
        };
        if plan.steps.reloads(name) {
            return plan.corrections.push((name.clone(), None));
        }
        let heading = change.heading(name);
        plan.refusals.extend(change.misplaced_mount(&to.spec).map(|reason| format!("{heading}: {reason}")));
        if !change.reloads {
            return;
        }
        let is_working = self.snapshot.replicas_of(&service.id).any(|it| self.snapshot.is_working(it));
        if !is_working
            && change.to < change.from
            && self.deployed.contains(&to.id)
            && from.spec.scale.count() > 0
        {
            // The way back from a version that never started on these files.
            let in_place = MajorChange { reloads: false, ..change.clone() };
            return plan.corrections.push((name.clone(), Some(in_place.describe(name))));
        }
        match self.reload(&plan.steps, service, [from, to], &change, is_working) {
            Ok(reload) => {
                let (service, volume) = (name.clone(), reload.from.clone());
                let backup = LinkedBackup { service, volume, is_required: true, ..LinkedBackup::default() };
                plan.steps.backups.push(backup);
                plan.steps.reloads.push(reload);
            }
            Err(reason) => plan.refusals.push(format!("{heading} needs a dump and reload, but {reason}")),
        }
    }

    fn reload(
        &self,
        steps: &DataSteps,
        service: &Service,
        [from, to]: [&Release; 2],
        change: &MajorChange,
        is_working: bool,
    ) -> Result<Reload, String> {
        let volumes =
            volume_at(service, from, &change.targets[0]).zip(volume_at(service, to, &change.targets[1]));
        let volumes = volumes.filter(|(it, _)| database_in(self.snapshot, it).is_some());
        let is_single = |it: &Release| it.spec.scale.count() == 1 && it.spec.scale != Scale::Global;
        match volumes {
            _ if steps.undoes.is_some() => {
                Err("there is no backup of it from before; roll it back first".to_owned())
            }
            _ if !is_working => Err(format!("it is not running; start it, {IN_PLACE}")),
            _ if !is_single(from) || !is_single(to) => {
                Err(format!("it does not have one replica; scale it, {IN_PLACE}"))
            }
            None => Err(format!("its data has no volume to itself; move it to a named volume, {IN_PLACE}")),
            Some((from, into)) => Ok(Reload { service: service.name.clone(), from, into, backup: None }),
        }
    }
}

/// Names a change to a server that may not read the same files, and that Muster has no upgrade for.
fn other_format(service: &str, from: &Release, to: &Release) -> Option<String> {
    let (old, new) = (Database::of(&from.spec.container)?, Database::of(&to.spec.container)?);
    let source = |release: &Release, database| {
        mount_at(&release.spec, &data_target(&release.spec, database)).map(|it| it.source.clone())
    };
    let postgres = |it: &Release| {
        it.spec
            .container
            .image
            .tag()?
            .split(['-', '.'])
            .find_map(|it| it.strip_prefix("pg")?.parse::<u32>().ok())
    };
    let is_other_engine =
        old.is_stock_image && new.is_stock_image && old.engine != new.engine && !new.engine.dumps_archive();
    let change = match postgres(from).zip(postgres(to)) {
        _ if is_client(&to.spec) || source(from, &old) != source(to, &new) => return None,
        Some((old, new)) if old != new => format!("PostgreSQL {old} to {new}"),
        _ if is_other_engine => format!("{} to {}", old.engine.title(), new.engine.title()),
        _ => return None,
    };
    Some(format!("{service}: changes from {change} on the same files, which it may not read or may damage"))
}

/// Warns of a change between a tag with a version and one such as `latest`.
fn unknown_version(service: &str, from: &Release, to: &Release) -> Option<String> {
    let (old, new) = (Database::of(&from.spec.container)?, Database::of(&to.spec.container)?);
    let is_unknown =
        old.major.is_some() != new.major.is_some() && !new.engine.dumps_archive() && !is_client(&to.spec);
    is_unknown.then(|| {
        let (old, new) = (from.spec.container.image.short(), to.spec.container.image.short());
        format!("{service}: cannot tell whether {old} to {new} is a major upgrade; use tags with a version")
    })
}
