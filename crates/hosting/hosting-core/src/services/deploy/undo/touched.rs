//! Which volumes an undo returns. A deployment backs up more than it can change, and returning a volume loses every
//! write since, so what the undone deployments have not touched stays.

use hosting_model::database::{Database, is_client};
use hosting_model::hosting::{DeploymentItem, LinkedBackup, ProjectSnapshot};
use hosting_model::service::{StorageKind, bind};
use scheduler::migration::{file_checks, left_files_alone};
use scheduler::storage::{data_volumes, database_in, database_service};

use super::UndoRange;
use crate::services::deploy::releases::current_release;

impl UndoRange<'_> {
    /// Whether the undone deployments may have changed the data in a backup's volume.
    pub(super) fn has_touched(&self, snapshot: &ProjectSnapshot, backup: &LinkedBackup) -> bool {
        // After a rename, nothing tells what the volume holds.
        if !data_volumes(snapshot, &backup.service).iter().any(|volume| is_in(volume, &backup.volume)) {
            return true;
        }
        if is_database_volume(snapshot, &backup.volume) {
            // Any app can reach a database, but another database server does not.
            let mut changed = self.items().filter(|item| self.has_new_code(item));
            return !backup.is_quick
                || changed.any(|item| item.service_name == backup.service || !self.is_database_server(item));
        }
        self.has_touched_files(snapshot, backup)
    }

    fn has_touched_files(&self, snapshot: &ProjectSnapshot, backup: &LinkedBackup) -> bool {
        // Whoever asks for this backup knows of migrations that no fingerprint shows.
        let release =
            snapshot.service(&backup.service).and_then(|service| current_release(snapshot, service));
        if release.is_some_and(|release| release.spec.update.backup == Some(true)) {
            return true;
        }
        let mut left_alone = Vec::new();
        for deployment in self.undone {
            let checks = file_checks(deployment).filter(|(volume, _)| is_in(volume, &backup.volume));
            left_alone.extend(checks.map(|(volume, check)| left_files_alone(deployment, volume, check)));
        }
        // No new code has mounted it, unless a full backup was taken for a job.
        if left_alone.is_empty() {
            return !backup.is_quick;
        }
        // Beside a database, unmigrated files are uploads. Alone, they are the data that the user wants back.
        left_alone.contains(&false) || !self.returns_schema(snapshot)
    }

    fn has_new_code(&self, item: &DeploymentItem) -> bool {
        !self.history.is_same_code(item.to.as_ref(), item.from.as_ref())
    }

    fn is_database_server(&self, item: &DeploymentItem) -> bool {
        let Some(release) = self.history.release(item.to.as_ref()) else { return false };
        let is_stock = Database::of(&release.spec.container).is_some_and(|database| database.is_stock_image);
        is_stock && !is_client(&release.spec)
    }

    /// Whether the undo has a backup of a database that apps migrate.
    fn returns_schema(&self, snapshot: &ProjectSnapshot) -> bool {
        let backups = self.undone.iter().flat_map(|deployment| &deployment.data.backups);
        let mut databases = backups.filter_map(|backup| database_in(snapshot, &backup.volume));
        databases.any(|found| found.database.has_schema())
    }
}

fn is_database_volume(snapshot: &ProjectSnapshot, volume: &str) -> bool {
    database_in(snapshot, volume).is_some() || database_service(snapshot, volume).is_some()
}

/// One backup may cover all relative bind mounts.
fn is_in(checked: &str, backed_up: &str) -> bool {
    checked == backed_up
        || (backed_up == bind::DATA_VOLUME && StorageKind::of(checked) == StorageKind::Directory)
}
