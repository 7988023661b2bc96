//! Client methods for users, API tokens, passwords and the audit log.

mod sign_in;

use std::time::Duration;

use reqwest::Method;

use super::{Client, ClientError, percent_encode};
use crate::api_tokens::{ApiTokenList, CreatedApiToken, NewApiToken};
use crate::audit::{AuditFilter, AuditPage};
use crate::session::PasswordChange;
use crate::users::{Account, AccountChange, AccountList, NewAccount};

/// Timeout for an audit log export.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(600);

impl Client {
    /// `POST /session/password`.
    pub async fn change_password(&self, change: &PasswordChange) -> Result<(), ClientError> {
        let request = self.request(Method::POST, "/session/password").timeout(Duration::from_secs(60));
        self.execute("/session/password", request.json(change)).await.map(drop)
    }

    /// `GET /users`.
    pub async fn users(&self) -> Result<AccountList, ClientError> {
        self.get("/users").await
    }

    /// `POST /users`.
    pub async fn create_user(&self, new: &NewAccount) -> Result<Account, ClientError> {
        self.send(Method::POST, "/users", Some(new)).await
    }

    /// `PATCH /users/{name}`.
    pub async fn change_user(&self, name: &str, change: &AccountChange) -> Result<Account, ClientError> {
        self.send(Method::PATCH, &format!("/users/{}", percent_encode(name)), Some(change)).await
    }

    /// `DELETE /users/{name}`.
    pub async fn delete_user(&self, name: &str) -> Result<(), ClientError> {
        self.delete(&format!("/users/{}", percent_encode(name))).await
    }

    /// `GET /users/{name}/access`.
    pub async fn created_access(&self, name: &str) -> Result<crate::users::CreatedAccessList, ClientError> {
        self.get(&format!("/users/{}/access", percent_encode(name))).await
    }

    /// `POST /users/{name}/access/take-over`.
    pub async fn take_over_access(&self, name: &str) -> Result<(), ClientError> {
        let path = format!("/users/{}/access/take-over", percent_encode(name));
        self.execute(&path, self.request(Method::POST, &path).timeout(Duration::from_secs(60)))
            .await
            .map(drop)
    }

    /// `GET /api-tokens`.
    pub async fn api_tokens(&self) -> Result<ApiTokenList, ClientError> {
        self.get("/api-tokens").await
    }

    /// `POST /api-tokens`.
    pub async fn create_api_token(&self, new: &NewApiToken) -> Result<CreatedApiToken, ClientError> {
        self.send(Method::POST, "/api-tokens", Some(new)).await
    }

    /// `DELETE /api-tokens/{id}`.
    pub async fn revoke_api_token(&self, id: &str) -> Result<(), ClientError> {
        self.delete(&format!("/api-tokens/{}", percent_encode(id))).await
    }

    /// `GET /audit`: a page of `limit` entries after a cursor.
    pub async fn audit(
        &self,
        filter: &AuditFilter,
        limit: u32,
        cursor: Option<&str>,
    ) -> Result<AuditPage, ClientError> {
        let cursor = cursor.map_or(String::new(), |cursor| format!("&cursor={}", percent_encode(cursor)));
        self.get(&format!("/audit?limit={limit}{cursor}&{}", filter.to_query_string())).await
    }

    /// `GET /audit/export`: streams the whole log as `csv` or `ndjson` to `write`.
    pub async fn export_audit<E: From<ClientError>>(
        &self,
        filter: &AuditFilter,
        format: &str,
        mut write: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let path = format!("/audit/export?format={format}&{}", filter.to_query_string());
        let request = self.request(Method::GET, &path).timeout(EXPORT_TIMEOUT);
        let mut response = self.execute(&path, request).await?;
        while let Some(chunk) =
            response.chunk().await.map_err(|error| super::unreachable(&self.base, &error))?
        {
            write(&chunk)?;
        }
        Ok(())
    }
}
