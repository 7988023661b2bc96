//! Client methods for volumes, backups and restores.

use api_base::ClientError;
use api_base::client::{percent_encode, with_query};
use reqwest::Method;

use super::Client;
use crate::project_backups::{ProjectBackup, ProjectPointList};
use crate::volumes::{
    Backup, BackupKey, BackupList, BackupTarget, BackupTargetList, KeyFile, NewBackup, NewRestoreTest,
    Restore, RestoreList, RestoreTest, RestoreTestList, ServerBackup, SetBackupTarget, VolumeList,
};

fn path_with_filters(path: &str, project: Option<&str>, volume: Option<&str>) -> String {
    with_query(path, &[("project", project.map(str::to_owned)), ("volume", volume.map(str::to_owned))])
}

impl Client {
    /// `GET /volumes`.
    pub async fn volumes(&self, project: Option<&str>) -> Result<VolumeList, ClientError> {
        self.get(&path_with_filters("/volumes", project, None)).await
    }

    /// `GET /backups`.
    pub async fn backups(
        &self,
        project: Option<&str>,
        volume: Option<&str>,
    ) -> Result<BackupList, ClientError> {
        self.get(&path_with_filters("/backups", project, volume)).await
    }

    /// `GET /backups/{id}`.
    pub async fn backup(&self, id: &str) -> Result<Backup, ClientError> {
        self.get(&format!("/backups/{}", percent_encode(id))).await
    }

    /// `POST /backups`.
    pub async fn start_backup(&self, backup: &NewBackup) -> Result<Backup, ClientError> {
        self.send(Method::POST, "/backups", Some(backup)).await
    }

    /// `DELETE /backups/{id}`.
    pub async fn delete_backup(&self, id: &str) -> Result<(), ClientError> {
        self.delete(&format!("/backups/{}", percent_encode(id))).await
    }

    /// `GET /project-backups/{id}`.
    pub async fn project_backup(&self, id: &str) -> Result<ProjectBackup, ClientError> {
        self.get(&format!("/project-backups/{}", percent_encode(id))).await
    }

    /// `GET /restore-points`.
    pub async fn restore_points(&self, project: Option<&str>) -> Result<ProjectPointList, ClientError> {
        self.get(&path_with_filters("/restore-points", project, None)).await
    }

    /// `GET /restores`.
    pub async fn restores(&self, project: Option<&str>) -> Result<RestoreList, ClientError> {
        self.get(&path_with_filters("/restores", project, None)).await
    }

    /// `GET /restores/{id}`.
    pub async fn restore(&self, id: &str) -> Result<Restore, ClientError> {
        self.get(&format!("/restores/{}", percent_encode(id))).await
    }

    /// `GET /restore-tests`.
    pub async fn restore_tests(
        &self,
        project: Option<&str>,
        volume: Option<&str>,
    ) -> Result<RestoreTestList, ClientError> {
        self.get(&path_with_filters("/restore-tests", project, volume)).await
    }

    /// `GET /restore-tests/{id}`.
    pub async fn restore_test(&self, id: &str) -> Result<RestoreTest, ClientError> {
        self.get(&format!("/restore-tests/{}", percent_encode(id))).await
    }

    /// `POST /restore-tests`.
    pub async fn start_restore_test(&self, test: &NewRestoreTest) -> Result<RestoreTest, ClientError> {
        self.send(Method::POST, "/restore-tests", Some(test)).await
    }

    /// `DELETE /backup-schedules`.
    pub async fn delete_backup_schedule(&self, project: &str, volume: &str) -> Result<(), ClientError> {
        self.delete(&path_with_filters("/backup-schedules", Some(project), Some(volume))).await
    }

    /// `GET /backup-targets`.
    pub async fn backup_targets(&self) -> Result<BackupTargetList, ClientError> {
        self.get("/backup-targets").await
    }

    /// `PUT /backup-targets/{name}`.
    pub async fn set_backup_target(
        &self,
        name: &str,
        target: &SetBackupTarget,
    ) -> Result<BackupTarget, ClientError> {
        self.send(Method::PUT, &format!("/backup-targets/{}", percent_encode(name)), Some(target)).await
    }

    /// `DELETE /backup-targets/{name}`.
    pub async fn delete_backup_target(&self, name: &str) -> Result<(), ClientError> {
        self.delete(&format!("/backup-targets/{}", percent_encode(name))).await
    }

    /// `POST /backup-targets/{name}/scan`.
    pub async fn scan_backup_target(&self, name: &str) -> Result<BackupList, ClientError> {
        self.send(Method::POST, &format!("/backup-targets/{}/scan", percent_encode(name)), None::<&()>).await
    }

    /// `GET /server-backup`.
    pub async fn server_backup(&self) -> Result<ServerBackup, ClientError> {
        self.get("/server-backup").await
    }

    /// `POST /backup-key/recovery-file`.
    pub async fn recovery_file(&self) -> Result<KeyFile, ClientError> {
        self.send(Method::POST, "/backup-key/recovery-file", None::<&()>).await
    }

    /// `POST /backup-key/import`.
    pub async fn import_backup_key(&self, file: &KeyFile) -> Result<BackupList, ClientError> {
        self.send(Method::POST, "/backup-key/import", Some(file)).await
    }

    /// `POST /backup-key/export`.
    pub async fn export_backup_key(&self) -> Result<BackupKey, ClientError> {
        self.send(Method::POST, "/backup-key/export", None::<&()>).await
    }
}
