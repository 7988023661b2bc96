//! Changes to what runs. The same request is first planned and then applied.

use api_base::ClientError;
use api_base::client::percent_encode;
use reqwest::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::Client;
use super::hosting::{host_path, project_path, service_path};
use crate::backup_data::NewFileRestore;
use crate::hosts::ChangeHost;
use crate::services::image_updates::UpdateImages;
use crate::services::{Plan, ProjectRollback};
use crate::volumes::{NewRestore, SetBackupSchedule};

/// A request whose route has a twin at `<route>/plan`.
#[derive(Debug, Clone)]
pub struct Change {
    method: Method,
    path: String,
    query: String,
    body: Option<Value>,
}

impl Change {
    const fn new(method: Method, path: String) -> Self {
        Self { method, path, query: String::new(), body: None }
    }

    /// Sets the request body.
    #[must_use]
    pub fn with_body(self, body: &impl Serialize) -> Self {
        Self { body: Some(json!(body)), ..self }
    }

    /// `POST /services/{project}/{service}/{action}`: `scale`, `rollback`, `restart`, `stop`, `start` or `move`.
    pub fn service(project: &str, service: &str, action: &str) -> Self {
        Self::new(Method::POST, format!("{}/{action}", service_path(project, service)))
    }

    /// `POST /projects/{project}/{action}`: `restart`, `stop` or `start`.
    pub fn project(project: &str, action: &str) -> Self {
        Self::new(Method::POST, format!("{}/{action}", project_path(project)))
    }

    /// `DELETE /services/{project}/{service}`.
    pub fn remove_service(project: &str, service: &str) -> Self {
        Self::new(Method::DELETE, service_path(project, service))
    }

    /// `DELETE /projects/{project}`.
    pub fn remove_project(project: &str, volumes: bool) -> Self {
        Self { query: format!("?volumes={volumes}"), ..Self::new(Method::DELETE, project_path(project)) }
    }

    /// `POST /projects/{project}/rollback`.
    pub fn roll_back_project(project: &str, rollback: &ProjectRollback) -> Self {
        Self::new(Method::POST, project_path(project) + "/rollback").with_body(rollback)
    }

    /// `POST /projects/{project}/image-updates`.
    pub fn update_images(project: &str, update: &UpdateImages) -> Self {
        Self::new(Method::POST, project_path(project) + "/image-updates").with_body(update)
    }

    /// `POST /deployments/{id}/{action}`: `abort` or `approve`.
    pub fn deployment(id: &str, action: &str) -> Self {
        Self::new(Method::POST, format!("/deployments/{}/{action}", percent_encode(id)))
    }

    /// `POST /hosts/{host}/{action}`: `drain`, `undrain`, `failover` or `fence`.
    pub fn host(host: &str, action: &str) -> Self {
        Self::new(Method::POST, format!("{}/{action}", host_path(host)))
    }

    /// `PATCH /hosts/{host}`.
    pub fn update_host(host: &str, change: &ChangeHost) -> Self {
        Self::new(Method::PATCH, host_path(host)).with_body(change)
    }

    /// `DELETE /hosts/{host}`. With `force`, removes the host even if workloads are assigned to it.
    pub fn remove_host(host: &str, force: bool) -> Self {
        Self { query: format!("?force={force}"), ..Self::new(Method::DELETE, host_path(host)) }
    }

    /// `DELETE /volumes/{id}`.
    pub fn delete_volume(id: &str) -> Self {
        Self::new(Method::DELETE, format!("/volumes/{}", percent_encode(id)))
    }

    /// `POST /trash/{id}/restore`. With `switch`, services restart on a restored volume whose name is taken.
    pub fn restore_from_trash(id: &str, switch: bool) -> Self {
        let path = format!("/trash/{}/restore", percent_encode(id));
        Self { query: format!("?switch={switch}"), ..Self::new(Method::POST, path) }
    }

    /// `DELETE /trash/{id}`.
    pub fn purge(id: &str) -> Self {
        Self::new(Method::DELETE, format!("/trash/{}", percent_encode(id)))
    }

    /// `POST /moves/{id}/cancel`.
    pub fn cancel_move(id: &str) -> Self {
        Self::new(Method::POST, format!("/moves/{}/cancel", percent_encode(id)))
    }

    /// `PUT /backup-schedules`.
    pub fn set_backup_schedule(set: &SetBackupSchedule) -> Self {
        Self::new(Method::PUT, "/backup-schedules".to_owned()).with_body(set)
    }

    /// `POST /file-restores`.
    pub fn restore_file(restore: &NewFileRestore) -> Self {
        Self::new(Method::POST, "/file-restores".to_owned()).with_body(restore)
    }

    /// `POST /restores`.
    pub fn restore(restore: &NewRestore) -> Self {
        Self::new(Method::POST, "/restores".to_owned()).with_body(restore)
    }

    /// `POST /restores/{id}/cancel`.
    pub fn cancel_restore(id: &str) -> Self {
        Self::new(Method::POST, format!("/restores/{}/cancel", percent_encode(id)))
    }

    /// `POST /restores/{id}/undo`.
    pub fn undo_restore(id: &str) -> Self {
        Self::new(Method::POST, format!("/restores/{}/undo", percent_encode(id)))
    }

    /// `POST /project-backups`.
    pub fn back_up_project(backup: &crate::project_backups::NewProjectBackup) -> Self {
        Self::new(Method::POST, "/project-backups".to_owned()).with_body(backup)
    }
}

impl Client {
    /// Returns the plan of a change.
    pub async fn plan_change(&self, change: &Change) -> Result<Plan, ClientError> {
        let path = format!("{}/plan{}", change.path, change.query);
        self.send(change.method.clone(), &path, change.body.as_ref()).await
    }

    /// Makes a change. An empty response is read as `null`.
    pub async fn apply<T: DeserializeOwned>(&self, change: &Change) -> Result<T, ClientError> {
        let path = format!("{}{}", change.path, change.query);
        let response = self.exchange((change.method.clone(), &path), None, change.body.as_ref()).await?;
        Ok(response.value)
    }
}
