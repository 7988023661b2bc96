//! Client methods for configurations.

use api_base::client::{percent_encode, with_query};
use api_base::secrets::SetSecret;
use api_base::{ClientError, TaggedResponse};
use reqwest::Method;

use super::Client;
use crate::config_secrets::{ConfigSecret, ConfigSecretList};
use crate::configs::{
    Check, CheckRequest, ConfigDetail, ConfigImport, ConfigPage, ConfigQuery, Diff, DiffQuery, DraftDiff,
    NewConfig, NewRevision, Revision, RevisionList,
};
use crate::impact::Impact;

fn path(name: &str) -> String {
    format!("/configs/{}", percent_encode(name))
}

impl Client {
    /// `GET /configs`.
    pub async fn configs(&self, query: &ConfigQuery) -> Result<ConfigPage, ClientError> {
        let ConfigQuery { q, limit, cursor } = query.clone();
        let limit = limit.map(|limit| limit.to_string());
        self.get(&with_query("/configs", &[("q", q), ("limit", limit), ("cursor", cursor)])).await
    }

    /// `POST /configs`.
    pub async fn create_config(&self, new: &NewConfig) -> Result<ConfigDetail, ClientError> {
        self.send(Method::POST, "/configs", Some(new)).await
    }

    /// `GET /configs/{name}`.
    pub async fn config(&self, name: &str) -> Result<TaggedResponse<ConfigDetail>, ClientError> {
        self.exchange((Method::GET, &path(name)), None, None::<&()>).await
    }

    /// `DELETE /configs/{name}`.
    pub async fn delete_config(&self, name: &str, if_match: Option<&str>) -> Result<(), ClientError> {
        let call = (Method::DELETE, &*path(name));
        self.exchange::<(), serde_json::Value>(call, if_match, None).await.map(drop)
    }

    /// `GET /configs/{name}/revisions`.
    pub async fn revisions(&self, name: &str) -> Result<RevisionList, ClientError> {
        self.get(&(path(name) + "/revisions")).await
    }

    /// `POST /configs/{name}/revisions`. Status 201 means created; 200 means that the latest revision has the same
    /// files.
    pub async fn create_revision(
        &self,
        name: &str,
        new: &NewRevision,
    ) -> Result<TaggedResponse<Revision>, ClientError> {
        self.exchange((Method::POST, &(path(name) + "/revisions")), None, Some(new)).await
    }

    /// `GET /configs/{name}/revisions/{number}`.
    pub async fn revision(&self, name: &str, number: u32) -> Result<Revision, ClientError> {
        self.get(&format!("{}/revisions/{number}", path(name))).await
    }

    /// `POST /configs/check`.
    pub async fn check_config(&self, draft: &CheckRequest) -> Result<Check, ClientError> {
        self.send(Method::POST, "/configs/check", Some(draft)).await
    }

    /// `GET /configs/{name}/diff`.
    pub async fn diff_revisions(&self, name: &str, query: DiffQuery) -> Result<Diff, ClientError> {
        let number = |number: Option<u32>| number.map(|number| number.to_string());
        let DiffQuery { from, to } = query;
        self.get(&with_query(&(path(name) + "/diff"), &[("from", number(from)), ("to", number(to))])).await
    }

    /// `POST /configs/diff`.
    pub async fn diff_drafts(&self, drafts: &DraftDiff) -> Result<Diff, ClientError> {
        self.send(Method::POST, "/configs/diff", Some(drafts)).await
    }

    /// `GET /config-secrets`.
    pub async fn config_secrets(&self) -> Result<ConfigSecretList, ClientError> {
        self.get("/config-secrets").await
    }

    /// `PUT /config-secrets/{name}`.
    pub async fn set_config_secret(
        &self,
        name: &str,
        secret: &SetSecret,
    ) -> Result<ConfigSecret, ClientError> {
        self.send(Method::PUT, &format!("/config-secrets/{}", percent_encode(name)), Some(secret)).await
    }

    /// `PUT /config-secrets/{name}?at_once=true`.
    pub async fn set_config_secret_at_once(
        &self,
        name: &str,
        secret: &SetSecret,
    ) -> Result<ConfigSecret, ClientError> {
        self.send(
            Method::PUT,
            &format!("/config-secrets/{}?at_once=true", percent_encode(name)),
            Some(secret),
        )
        .await
    }

    /// `POST /config-secrets/{name}/preview`.
    pub async fn preview_config_secret(&self, name: &str, secret: &SetSecret) -> Result<Impact, ClientError> {
        self.send(Method::POST, &format!("/config-secrets/{}/preview", percent_encode(name)), Some(secret))
            .await
    }

    /// `DELETE /config-secrets/{name}`.
    pub async fn remove_config_secret(&self, name: &str) -> Result<(), ClientError> {
        self.delete(&format!("/config-secrets/{}", percent_encode(name))).await
    }

    /// `POST /configs/import`.
    pub async fn import_config(&self, import: &ConfigImport) -> Result<ConfigDetail, ClientError> {
        self.send(Method::POST, "/configs/import", Some(import)).await
    }
}
