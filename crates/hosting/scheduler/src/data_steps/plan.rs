//! Chooses a deployment's data steps: which volumes are backed up first, and which are replaced.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::ReleaseId;
use hosting_model::database::{
    Database, data_target, format_change, is_client, is_libc_unknown, is_version_unknown, mount_at,
};
use hosting_model::hosting::{
    DataSteps, LinkedBackup, ProjectSnapshot, Release, Reload, Risk, RiskKind, Service,
};
use hosting_model::service::backup::{BackupPolicy, BackupSpec, Mode};
use hosting_model::service::{Pull, Scale, ServiceSpec, StorageKind, bind};

use super::{DataRefusal, DataWarning, EarlierBackup, ReloadObstacle};
use crate::anonymous;
use crate::storage::directories::with_directories;
use crate::storage::major_version::{MajorChange, major_change_of};
use crate::storage::{
    Declared, current_release, data_volumes, database_in, database_service, declared, mounted_volume,
    primary_copy, writes_data,
};
use crate::watch::rollback::has_same_image;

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
    /// The latest backup of each volume.
    pub latest: &'a BTreeMap<String, EarlierBackup>,
}

/// A deployment's data steps, and what its plan says about them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DataPlan {
    pub steps: DataSteps,
    pub corrections: Vec<VersionCorrection>,
    pub warnings: Vec<DataWarning>,
    pub refusals: Vec<DataRefusal>,
}

/// Replaces what the storage review says about a service's major version, which it knows only from the images.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VersionCorrection {
    pub service: String,
    /// The line to print instead, if any.
    pub risk: Option<Risk>,
}

impl DataPlan {
    fn correct_version(&mut self, service: &str, text: Option<String>) {
        let risk = text.map(|text| RiskKind::MajorVersion.to(&[service], text));
        self.corrections.push(VersionCorrection { service: service.to_owned(), risk });
    }

    /// Whether a volume is already backed up or replaced.
    pub(super) fn has_step_for(&self, volume: &str) -> bool {
        self.steps.backups.iter().any(|backup| backup.volume == volume)
            || self.steps.reloads.iter().any(|reload| reload.into == volume)
    }
}

/// A running service's change of release.
#[derive(Clone, Copy)]
struct Update<'a> {
    service: &'a Service,
    from: &'a Release,
    to: &'a Release,
}

/// Adds to `steps`, which has the reloads of an undo.
pub fn plan(inputs: &DataInputs<'_>, steps: DataSteps) -> DataPlan {
    let inputs = &DataInputs { snapshot: &with_directories(inputs.snapshot), ..*inputs };
    let mut plan = DataPlan { steps, ..DataPlan::default() };
    for &(service, to) in inputs.targets {
        if let Some(from) = current_release(inputs.snapshot, service) {
            inputs.plan_version(&mut plan, Update { service, from, to });
        }
    }
    inputs.plan_backups(&mut plan);
    inputs.plan_way_back(&mut plan);
    plan.steps.stage = plan.steps.first_stage();
    plan
}

pub(super) fn may_change_image(from: &Release, to: &Release) -> bool {
    if from.container_hash == to.container_hash {
        return false;
    }
    // A release without pins resolves its tag again when it is pulled.
    let is_pulled = to.spec.container.pull == Pull::Always && to.spec.image_pins.is_empty();
    is_pulled || !has_same_image(from, to)
}

pub(super) fn allows_backup(spec: &ServiceSpec) -> bool {
    spec.update.backup.unwrap_or(spec.backup != Some(BackupPolicy::Off))
}

fn has_one_replica(release: &Release) -> bool {
    release.spec.scale.count() == 1 && release.spec.scale != Scale::Global
}

/// The reload that gives a service's target release the data of a backup of `volume`. It also retires the anonymous
/// volume of a database whose image has its `VOLUME` elsewhere.
pub fn reload_of(snapshot: &ProjectSnapshot, service: &Service, volume: &str, backup: String) -> Reload {
    let mut from = volume.to_owned();
    if primary_copy(&with_directories(snapshot), volume).is_none()
        && let Some(current) = current_database_volume(snapshot, service)
    {
        from = current;
    }
    Reload { service: service.name.clone(), from, into: volume.to_owned(), backup: Some(backup) }
}

fn current_database_volume(snapshot: &ProjectSnapshot, service: &Service) -> Option<String> {
    let release = current_release(snapshot, service)?;
    let database = Database::running(snapshot, release)?;
    volume_at(service, release, &data_target(&release.spec, &database))
}

/// The name of the volume or directory at a mount point.
fn volume_at(service: &Service, release: &Release, target: &str) -> Option<String> {
    let Some(mount) = mount_at(&release.spec, target) else {
        return Some(anonymous::name(&service.name, 1, target));
    };
    mount.directory().or_else(|| mounted_volume(mount).map(str::to_owned))
}

impl<'a> DataInputs<'a> {
    pub(super) fn target(&self, service: &Service) -> Option<&'a Release> {
        let &(_, release) = self.targets.iter().find(|(changed, _)| changed.id == service.id)?;
        Some(release)
    }

    /// Whether a release runs a pre-deploy job, or is a one-shot service, which is how Compose files run migrations.
    pub(super) fn migrates(&self, service: &Service, to: &Release) -> bool {
        let current = current_release(self.snapshot, service);
        let has_new_container = current.is_none_or(|current| current.container_hash != to.container_hash);
        if to.spec.one_shot && to.spec.scale.count() > 0 && has_new_container {
            return true;
        }
        to.spec.jobs.iter().any(|job| crate::jobs::is_required(current, to, self.deployed, job))
    }

    fn is_database(&self, service: &Service, release: &Release) -> bool {
        if Database::of(&release.spec.container).is_some() && writes_data(self.snapshot, release) {
            return true;
        }
        let volumes = data_volumes(self.snapshot, &service.name);
        volumes.iter().any(|volume| database_service(self.snapshot, volume) == Some(&service.name))
    }

    pub(super) fn is_working(&self, service: &Service) -> bool {
        self.snapshot.replicas_of(&service.id).any(|replica| self.snapshot.is_working(replica))
    }

    /// Backs up the services whose data the deployment may change.
    fn plan_backups(&self, plan: &mut DataPlan) {
        // An undo restores data that its releases' jobs have already migrated.
        let has_migration = plan.steps.undoes.is_none()
            && self.targets.iter().any(|(service, to)| self.migrates(service, to));
        for service in &self.snapshot.services {
            let Some(from) = current_release(self.snapshot, service) else { continue };
            if plan.steps.reloads(&service.name) || is_client(&from.spec) {
                continue;
            }
            let to = self.target(service);
            let spec = &to.unwrap_or(from).spec;
            if !allows_backup(spec) {
                continue;
            }
            let is_database = self.is_database(service, from);
            let is_at_risk = if is_database || spec.update.backup == Some(true) {
                // The migration of any service can reach a database.
                has_migration || to.is_some_and(|to| may_change_image(from, to))
            } else {
                has_migration && to.is_some_and(|to| self.migrates(service, to))
            };
            if !is_at_risk {
                continue;
            }
            let backups = self.possible_backups(service, to.unwrap_or(from));
            if is_database && backups.is_empty() {
                plan.warnings.push(DataWarning::NotBackedUp { service: service.name.clone() });
            }
            for backup in backups {
                self.add_backup(plan, backup);
            }
        }
    }

    fn possible_backups(&self, service: &Service, release: &Release) -> Vec<LinkedBackup> {
        let is_declared =
            release.spec.update.backup == Some(true) || release.spec.backup_schedule().is_some();
        let mut backups = Vec::new();
        for volume in data_volumes(self.snapshot, &service.name) {
            let volume = if is_declared { volume } else { self.scheduled_name(volume) };
            let is_required = is_declared || self.scheduled.contains(&volume);
            // Muster stops a service for a backup only if it has been asked to back that service up. A dump needs no stop.
            if !is_required && database_in(self.snapshot, &volume).is_none() {
                continue;
            }
            if primary_copy(self.snapshot, &volume).is_some() {
                let service = service.name.clone();
                backups.push(LinkedBackup { service, volume, is_required, ..LinkedBackup::default() });
            }
        }
        backups
    }

    /// A schedule may cover all relative bind mounts at once, under the name of their common volume.
    pub(super) fn scheduled_name(&self, volume: String) -> String {
        let is_relative = StorageKind::of(&volume) == StorageKind::Directory;
        if is_relative && !self.scheduled.contains(&volume) && self.scheduled.contains(bind::DATA_VOLUME) {
            return bind::DATA_VOLUME.to_owned();
        }
        volume
    }

    fn add_backup(&self, plan: &mut DataPlan, backup: LinkedBackup) {
        if plan.has_step_for(&backup.volume) {
            return;
        }
        if self.backup_stops_service(&backup.volume) {
            plan.warnings.push(DataWarning::StoppedForBackup {
                service: backup.service.clone(),
                volume: backup.volume.clone(),
            });
        }
        plan.steps.backups.push(backup);
    }

    fn backup_stops_service(&self, volume: &str) -> bool {
        if let Some(schedule) = declared(self.snapshot).get(volume) {
            return schedule.mode() == Mode::Stop;
        }
        let daily = BackupSpec::daily();
        !self.scheduled.contains(volume)
            && Declared::for_volume(self.snapshot, volume, &daily).mode() == Mode::Stop
    }

    fn plan_version(&self, plan: &mut DataPlan, update: Update<'_>) {
        let service = update.service.name.clone();
        let Some(change) = major_change_of(self.snapshot, update.service, update.from, update.to) else {
            return self.review_other_change(plan, update);
        };
        // An undo already gives it data of the version that it returns to.
        if plan.steps.reloads(&service) {
            return plan.correct_version(&service, None);
        }
        if let Some(mount) = change.misplaced_mount(&update.to.spec) {
            let change = Box::new(change.clone());
            plan.refusals.push(DataRefusal::MisplacedMount { service: service.clone(), change, mount });
        }
        if !change.reloads {
            return;
        }
        if self.reverts_failed_upgrade(update, &change) {
            let in_place = MajorChange { reloads: false, ..change };
            return plan.correct_version(&service, Some(in_place.describe(&service)));
        }
        match self.reload(&plan.steps, update, &change) {
            Ok(reload) => {
                let volume = reload.from.clone();
                let backup = LinkedBackup { service, volume, is_required: true, ..LinkedBackup::default() };
                plan.steps.backups.push(backup);
                plan.steps.reloads.push(reload);
            }
            Err(obstacle) => {
                plan.refusals.push(DataRefusal::CannotReload { service, change: Box::new(change), obstacle });
            }
        }
    }

    /// Whether this is the way back from a version that never started on these files.
    fn reverts_failed_upgrade(&self, update: Update<'_>, change: &MajorChange) -> bool {
        let is_down = update.from.spec.scale.count() > 0 && !self.is_working(update.service);
        is_down && change.is_downgrade() && self.deployed.contains(&update.to.id)
    }

    fn reload(
        &self,
        steps: &DataSteps,
        update: Update<'_>,
        change: &MajorChange,
    ) -> Result<Reload, ReloadObstacle> {
        let service = update.service;
        if steps.undoes.is_some() {
            return Err(ReloadObstacle::UndoWithoutBackup);
        }
        if !self.is_working(service) {
            return Err(ReloadObstacle::NotRunning);
        }
        if Database::of(&update.from.spec.container).is_some_and(|database| !database.can_reload) {
            return Err(ReloadObstacle::NoDump);
        }
        if !has_one_replica(update.from) || !has_one_replica(update.to) {
            return Err(ReloadObstacle::NotOneReplica);
        }
        let from = volume_at(service, update.from, &change.old_target).ok_or(ReloadObstacle::NoOwnVolume)?;
        let into = volume_at(service, update.to, &change.new_target).ok_or(ReloadObstacle::NoOwnVolume)?;
        // The new volume gets only what the dump has.
        if database_in(self.snapshot, &from).is_none() {
            return Err(ReloadObstacle::NoOwnVolume);
        }
        Ok(Reload { service: service.name.clone(), from, into, backup: None })
    }

    /// Names a change of a database's image that Muster has no upgrade for.
    fn review_other_change(&self, plan: &mut DataPlan, update: Update<'_>) {
        let Update { service, from, to } = update;
        let name = &service.name;
        // An undo gives it the data of the image that it returns to.
        if plan.steps.reloads(name) {
            return;
        }
        let Some(running) = Database::running(self.snapshot, from) else { return };
        if let Some(change) = format_change(&running, &from.spec, &to.spec)
            && writes_data(self.snapshot, from)
        {
            let text = format!(
                "{name}: changes from {change} on the same files, which it may not read or may damage"
            );
            return plan.correct_version(name, Some(text));
        }
        if is_version_unknown(&running, &from.spec, &to.spec) {
            return plan.warnings.push(DataWarning::UnknownVersion {
                service: name.clone(),
                from: from.spec.container.image.short(),
                to: to.spec.container.image.short(),
            });
        }
        let has_indexes = writes_data(self.snapshot, from) && !is_client(&to.spec);
        if has_indexes && is_libc_unknown(&running, &from.spec.container, &to.spec.container) {
            plan.warnings.push(DataWarning::UnknownCollation {
                service: name.clone(),
                from: from.spec.container.image.short(),
                to: to.spec.container.image.short(),
            });
        }
    }
}
