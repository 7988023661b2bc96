//! Client methods for connection profiles and token rotation.

use api_base::ClientError;
use api_base::client::{percent_encode, with_query};
use reqwest::Method;

use super::Client;
use crate::connections::{
    ConnectionList, ConnectionProfile, ConnectionSettings, RotatedToken, TokenRotationList,
};

fn path(name: &str) -> String {
    format!("/connections/{}", percent_encode(name))
}

impl Client {
    /// `GET /connections`.
    pub async fn connections(&self) -> Result<ConnectionList, ClientError> {
        self.get("/connections").await
    }

    /// `GET /connections/{name}`.
    pub async fn connection(
        &self,
        name: &str,
        revision: Option<u32>,
    ) -> Result<ConnectionProfile, ClientError> {
        self.get(&with_query(&path(name), &[("revision", revision.map(|number| number.to_string()))])).await
    }

    /// `PUT /connections/{name}`.
    pub async fn set_connection(
        &self,
        name: &str,
        settings: &ConnectionSettings,
    ) -> Result<ConnectionProfile, ClientError> {
        self.send(Method::PUT, &path(name), Some(settings)).await
    }

    /// `DELETE /connections/{name}`.
    pub async fn delete_connection(&self, name: &str) -> Result<(), ClientError> {
        self.delete(&path(name)).await
    }

    /// `POST /tokens/{id}/rotate`.
    pub async fn rotate_token(&self, id: &str) -> Result<RotatedToken, ClientError> {
        self.send(Method::POST, &format!("/tokens/{}/rotate", percent_encode(id)), None::<&()>).await
    }

    /// `GET /token-rotations`.
    pub async fn token_rotations(&self) -> Result<TokenRotationList, ClientError> {
        self.get("/token-rotations").await
    }
}
