//! Client methods for users and API tokens, with their scopes.

use reqwest::Method;

use super::{Client, ClientError, path_part};
use crate::scopes::{
    CreatedScopedApiToken, NewScopedAccount, NewScopedApiToken, ScopedAccount, ScopedAccountChange,
    ScopedAccountList, ScopedApiTokenList, SessionScope,
};

impl Client {
    /// `GET /session/scope`.
    pub async fn session_scope(&self) -> Result<SessionScope, ClientError> {
        self.get("/session/scope").await
    }

    /// `GET /users`.
    pub async fn scoped_users(&self) -> Result<ScopedAccountList, ClientError> {
        self.get("/users").await
    }

    /// `POST /users`.
    pub async fn create_scoped_user(&self, new: &NewScopedAccount) -> Result<ScopedAccount, ClientError> {
        self.send(Method::POST, "/users", Some(new)).await
    }

    /// `PATCH /users/{name}`.
    pub async fn change_scoped_user(
        &self,
        name: &str,
        change: &ScopedAccountChange,
    ) -> Result<ScopedAccount, ClientError> {
        self.send(Method::PATCH, &format!("/users/{}", path_part(name)), Some(change)).await
    }

    /// `GET /api-tokens`.
    pub async fn scoped_api_tokens(&self) -> Result<ScopedApiTokenList, ClientError> {
        self.get("/api-tokens").await
    }

    /// `POST /api-tokens`.
    pub async fn create_scoped_api_token(
        &self,
        new: &NewScopedApiToken,
    ) -> Result<CreatedScopedApiToken, ClientError> {
        self.send(Method::POST, "/api-tokens", Some(new)).await
    }
}
