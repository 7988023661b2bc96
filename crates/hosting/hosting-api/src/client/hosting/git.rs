//! Client methods for Git sources.

use reqwest::Method;

use super::{Client, ClientError, percent_encode};
use crate::services::apps::{Added, Additions};
use crate::services::git::{
    ApproveCommit, DeployCommit, PromoteCommit, SavedSource, SetSource, Source, SourceList,
};
use crate::services::previews::{NewPreview, Preview, PreviewList};

fn source_path(name: &str) -> String {
    format!("/sources/{}", percent_encode(name))
}

impl Client {
    /// `GET /sources`.
    pub async fn sources(&self) -> Result<SourceList, ClientError> {
        self.get("/sources").await
    }

    /// `GET /sources/{name}`.
    pub async fn source(&self, name: &str) -> Result<Source, ClientError> {
        self.get(&source_path(name)).await
    }

    /// `PUT /sources/{name}`.
    pub async fn set_source(&self, name: &str, source: &SetSource) -> Result<SavedSource, ClientError> {
        self.send(Method::PUT, &source_path(name), Some(source)).await
    }

    /// `POST /sources/{name}/sync`.
    pub async fn sync_source(&self, name: &str) -> Result<Source, ClientError> {
        self.send(Method::POST, &(source_path(name) + "/sync"), None::<&()>).await
    }

    /// `POST /sources/{name}/pause`.
    pub async fn pause_source(&self, name: &str) -> Result<Source, ClientError> {
        self.send(Method::POST, &(source_path(name) + "/pause"), None::<&()>).await
    }

    /// `POST /sources/{name}/resume`.
    pub async fn resume_source(&self, name: &str) -> Result<Source, ClientError> {
        self.send(Method::POST, &(source_path(name) + "/resume"), None::<&()>).await
    }

    /// `POST /sources/{name}/deploy`.
    pub async fn deploy_commit(&self, name: &str, commit: &DeployCommit) -> Result<Source, ClientError> {
        self.send(Method::POST, &(source_path(name) + "/deploy"), Some(commit)).await
    }

    /// `POST /sources/{name}/promote`. Returns production's source.
    pub async fn promote_commit(&self, staging: &str, commit: &PromoteCommit) -> Result<Source, ClientError> {
        self.send(Method::POST, &(source_path(staging) + "/promote"), Some(commit)).await
    }

    /// `POST /sources/{name}/approve`.
    pub async fn approve_commit(&self, name: &str, commit: &ApproveCommit) -> Result<Source, ClientError> {
        self.send(Method::POST, &(source_path(name) + "/approve"), Some(commit)).await
    }

    /// `POST /projects/{project}/additions`.
    pub async fn add_to_project(&self, project: &str, additions: &Additions) -> Result<Added, ClientError> {
        self.send(Method::POST, &format!("/projects/{}/additions", percent_encode(project)), Some(additions))
            .await
    }

    /// `GET /previews`.
    pub async fn previews(&self) -> Result<PreviewList, ClientError> {
        self.get("/previews").await
    }

    /// `POST /previews`.
    pub async fn create_preview(&self, new: &NewPreview) -> Result<Preview, ClientError> {
        self.send(Method::POST, "/previews", Some(new)).await
    }

    /// `POST /previews/{name}/reset`.
    pub async fn reset_preview(&self, name: &str) -> Result<Preview, ClientError> {
        self.send(Method::POST, &format!("/previews/{}/reset", percent_encode(name)), None::<&()>).await
    }

    /// `DELETE /previews/{name}`.
    pub async fn remove_preview(&self, name: &str) -> Result<(), ClientError> {
        self.delete(&format!("/previews/{}", percent_encode(name))).await
    }

    /// `DELETE /sources/{name}`.
    pub async fn remove_source(&self, name: &str) -> Result<(), ClientError> {
        self.delete(&source_path(name)).await
    }
}
