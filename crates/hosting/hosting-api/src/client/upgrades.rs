//! Client methods for host agent upgrades.

use api_base::ClientError;
use api_base::client::percent_encode;
use reqwest::Method;

use super::Client;
use crate::upgrades::{HostUpgrade, HostUpgradeList, NewHostUpgrade};

impl Client {
    /// `PUT /agent-binaries/{sha256}`. The file is streamed from its current position.
    pub async fn upload_agent_binary(&self, sha256: &str, file: tokio::fs::File) -> Result<(), ClientError> {
        let path = format!("/agent-binaries/{}", percent_encode(sha256));
        let body = reqwest::Body::wrap_stream(tokio_util::io::ReaderStream::with_capacity(file, 256 << 10));
        let request = self.request(Method::PUT, &path).header("content-type", "application/octet-stream");
        self.execute(&path, request.body(body)).await.map(drop)
    }

    /// `POST /host-upgrades`.
    pub async fn upgrade_hosts(&self, new: &NewHostUpgrade) -> Result<HostUpgrade, ClientError> {
        self.send(Method::POST, "/host-upgrades", Some(new)).await
    }

    /// `GET /host-upgrades`.
    pub async fn host_upgrades(&self) -> Result<HostUpgradeList, ClientError> {
        self.get("/host-upgrades").await
    }

    /// `GET /host-upgrades/{id}`.
    pub async fn host_upgrade(&self, id: u64) -> Result<HostUpgrade, ClientError> {
        self.get(&format!("/host-upgrades/{id}")).await
    }

    /// `POST /host-upgrades/{id}/cancel`.
    pub async fn cancel_host_upgrade(&self, id: u64) -> Result<HostUpgrade, ClientError> {
        self.send(Method::POST, &format!("/host-upgrades/{id}/cancel"), None::<&()>).await
    }
}
