//! Client methods for message attestation.

use api_base::ClientError;
use api_base::client::percent_encode;
use reqwest::Method;

use super::Client;
use crate::attestation::{AttestationStatus, NewSigningChain, NewSigningName};

impl Client {
    /// `GET /attestation`.
    pub async fn attestation(&self) -> Result<AttestationStatus, ClientError> {
        self.get("/attestation").await
    }

    /// `POST /attestation/names`.
    pub async fn add_signing_name(&self, name: &str) -> Result<AttestationStatus, ClientError> {
        self.send(Method::POST, "/attestation/names", Some(&NewSigningName { name: name.to_owned() })).await
    }

    /// `DELETE /attestation/names/{name}`.
    pub async fn remove_signing_name(&self, name: &str) -> Result<AttestationStatus, ClientError> {
        self.send(Method::DELETE, &format!("/attestation/names/{}", percent_encode(name)), None::<&()>).await
    }

    /// `POST /attestation/chain`.
    pub async fn import_signing_chain(
        &self,
        new: &NewSigningChain,
    ) -> Result<AttestationStatus, ClientError> {
        self.send(Method::POST, "/attestation/chain", Some(new)).await
    }

    /// `DELETE /attestation/chain`.
    pub async fn reset_signing_chain(&self, force: bool) -> Result<AttestationStatus, ClientError> {
        self.send(Method::DELETE, &format!("/attestation/chain?force={force}"), None::<&()>).await
    }
}
