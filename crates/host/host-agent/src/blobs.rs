//! Downloads blobs from the control plane over HTTPS, beside the WebSocket (R25).

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use futures_util::future::BoxFuture;
use host_drivers::uploads::BlobSource;
use host_proto::join::BLOBS_PATH;
use host_proto::limits::MAX_BLOB;
use http::{Request, header};
use http_body_util::{BodyExt as _, Full, Limited};

use crate::dial::{Connection, Endpoint};
use crate::identity::Identity;

const TIMEOUT: Duration = Duration::from_secs(120);

/// Fetches blobs from the control plane. Holds the path of the host's identity file, which is read for each request
/// because tokens rotate.
#[derive(Debug)]
pub(crate) struct ServerBlobs(pub(crate) PathBuf);

impl BlobSource for ServerBlobs {
    fn fetch<'a>(&'a self, sha256: &'a str) -> BoxFuture<'a, io::Result<Vec<u8>>> {
        Box::pin(
            async move { tokio::time::timeout(TIMEOUT, self.get(sha256)).await?.map_err(io::Error::other) },
        )
    }
}

impl ServerBlobs {
    async fn get(&self, sha256: &str) -> Result<Vec<u8>, Box<dyn std::error::Error + Send + Sync>> {
        let (_, joined) = Identity::read_joined(&self.0)?;
        let endpoint = Endpoint::new(&joined.connect_url)?.with_path(&format!("{BLOBS_PATH}/{sha256}"));
        let tls = crate::trust::client_config(&joined.trust_anchors)?;
        let request = Request::get(endpoint.target())
            .header(header::HOST, endpoint.authority())
            .header(header::USER_AGENT, crate::user_agent())
            .header(header::AUTHORIZATION, format!("Bearer {}", joined.host_token.expose()))
            .body(Full::default())?;
        let mut connection = Connection::open(&endpoint, &tls).await?;
        let response = connection.send(&endpoint, request).await?;
        if !response.status().is_success() {
            return Err(format!("{endpoint} returned {} for blob {sha256}", response.status()).into());
        }
        Ok(Limited::new(response.into_body(), MAX_BLOB).collect().await?.to_bytes().into())
    }
}
