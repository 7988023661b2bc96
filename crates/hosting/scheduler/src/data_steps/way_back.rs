//! Keeps the way back open when new code may migrate data as it starts: the schemas to compare after a failure, and
//! backups for an undo. Nothing is stopped for these, and the deployment goes on without them.

use std::time::Duration;

use hosting_model::database::{Database, is_client};
use hosting_model::hosting::{DataSteps, LinkedBackup, Reading, Release, SchemaCheck, SchemaSource, Service};
use model::RunningTime;

use super::plan::{allows_backup, may_change_image};
use super::{DataInputs, DataPlan, DataWarning};
use crate::storage::{current_release, data_volumes, database_in, database_service, primary_copy};

/// The longest that a deployment waits for such a backup.
pub const QUICK: Duration = Duration::from_mins(1);

/// The latest backup of a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EarlierBackup {
    pub id: String,
    pub taken_at: RunningTime,
    /// The same time, for people.
    pub date: String,
    /// Whether another like it would take longer than [`QUICK`], or stop a service.
    pub is_costly: bool,
}

impl DataInputs<'_> {
    pub(super) fn plan_way_back(&self, plan: &mut DataPlan) {
        if plan.steps.undoes.is_some() {
            return;
        }
        // The deployment that this one replaces may already have migrated, and waiting would bring the old code back.
        let begun = self.snapshot.deployment.as_ref().map(|running| &running.data);
        if let Some(begun) = begun.filter(|data| is_carried_out(data) && !data.schemas.is_empty()) {
            return inherit(plan, begun);
        }
        if !self.targets.iter().any(|(service, _)| self.may_migrate(service)) {
            return;
        }
        for service in &self.snapshot.services {
            let Some(release) = current_release(self.snapshot, service) else { continue };
            if plan.steps.reloads(&service.name) || is_client(&release.spec) {
                continue;
            }
            for source in self.schema_sources(service, release) {
                let (before, after) = (Reading::NotBegun, Reading::NotBegun);
                let check = SchemaCheck { service: service.name.clone(), source, before, after };
                let is_shared = |other: &SchemaCheck| {
                    matches!(other.source, SchemaSource::Files(_)) && other.source == check.source
                };
                if !plan.steps.schemas.iter().any(is_shared) {
                    plan.steps.schemas.push(check);
                }
            }
            if allows_backup(&self.target(service).unwrap_or(release).spec) {
                self.add_quick_backups(plan, service);
            }
        }
    }

    /// Whether the deployment runs code of a service that has never run on this data.
    fn may_migrate(&self, service: &Service) -> bool {
        let Some(to) = self.target(service).filter(|to| !self.deployed.contains(&to.id)) else {
            return false;
        };
        let has_new_image =
            current_release(self.snapshot, service).is_none_or(|from| may_change_image(from, to));
        let starts = to.spec.scale.count() > 0 && !to.spec.is_collector();
        (has_new_image && starts) || self.migrates(service, to)
    }

    fn schema_sources(&self, service: &Service, release: &Release) -> Vec<SchemaSource> {
        let is_changing = self.may_migrate(service);
        let mut sources = Vec::new();
        if let Some(database) = Database::running(self.snapshot, release).filter(|_| self.is_working(service))
        {
            if database.has_schema() || is_changing {
                sources.push(SchemaSource::Server);
            }
            if is_changing && database.login_command().is_some() {
                sources.push(SchemaSource::Login);
            }
        }
        if is_changing {
            let volumes = data_volumes(self.snapshot, &service.name).into_iter().filter(|volume| {
                database_service(self.snapshot, volume).is_none()
                    && primary_copy(self.snapshot, volume).is_some()
            });
            sources.extend(volumes.map(SchemaSource::Files));
        }
        sources
    }

    fn add_quick_backups(&self, plan: &mut DataPlan, service: &Service) {
        for volume in data_volumes(self.snapshot, &service.name) {
            let can_be_migrated = match database_in(self.snapshot, &volume) {
                Some(found) => found.database.has_schema(),
                None => self.may_migrate(service) && database_service(self.snapshot, &volume).is_none(),
            };
            let volume = self.scheduled_name(volume);
            let is_wanted = can_be_migrated || self.scheduled.contains(&volume);
            if !is_wanted || plan.has_step_for(&volume) || primary_copy(self.snapshot, &volume).is_none() {
                continue;
            }
            let mut backup = LinkedBackup {
                service: service.name.clone(),
                volume,
                is_quick: true,
                ..LinkedBackup::default()
            };
            if let Some(earlier) = self.latest.get(&backup.volume).filter(|earlier| earlier.is_costly) {
                backup.id = Some(earlier.id.clone());
                backup.taken_at = Some(earlier.taken_at);
                let (volume, id, date) = (backup.volume.clone(), earlier.id.clone(), earlier.date.clone());
                plan.warnings.push(DataWarning::EarlierBackup { volume, id, date });
            }
            plan.steps.backups.push(backup);
        }
    }
}

/// An abort or a failure also ends the steps, but leaves work undone. No new code has then run on the data.
fn is_carried_out(steps: &DataSteps) -> bool {
    let is_read = steps.schemas.iter().all(|check| !check.before.is_pending());
    !steps.is_pending() && is_read && !steps.backups.iter().any(LinkedBackup::is_pending)
}

fn inherit(plan: &mut DataPlan, begun: &DataSteps) {
    let checks = begun.schemas.iter().filter(|check| !plan.steps.reloads(&check.service));
    plan.steps.schemas =
        checks.map(|check| SchemaCheck { after: Reading::NotBegun, ..check.clone() }).collect();
    for backup in begun.backups.iter().filter(|backup| backup.taken_at.is_some()) {
        if !plan.has_step_for(&backup.volume) {
            plan.steps.backups.push(backup.clone());
        }
    }
}
