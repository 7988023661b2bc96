//! Downloads a URL that the server names, such as an agent binary or a build context.

use std::path::Path;
use std::time::Duration;

use host_proto::join::TrustAnchor;
use http::{Request, header};
use http_body_util::{BodyExt as _, Full};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::dial::{Connection, Endpoint};
use crate::identity::Identity;

/// How long a download may make no progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) type Error = Box<dyn std::error::Error + Send + Sync>;

/// Which hosts get the host token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SendToken {
    ToServer,
    /// For a URL of the server itself, which may have another name than the one that this host joined.
    Always,
}

/// Copies at most `limit` bytes from an HTTPS URL, or from a path on the server. Redirects are not followed.
pub(crate) async fn download(
    identity: &Path,
    url: &str,
    send_token: SendToken,
    mut limit: u64,
    destination: &mut (impl AsyncWrite + Unpin),
) -> Result<(), Error> {
    let (_, mut joined) = Identity::read_joined(identity)?;
    let server = Endpoint::new(&joined.connect_url)?;
    let endpoint = server.resolve(url)?;
    let is_server = endpoint.authority() == server.authority();
    joined.trust_anchors.extend((!is_server).then_some(TrustAnchor::System));
    let tls = crate::trust::client_config(&joined.trust_anchors)?;
    let mut request = Request::get(endpoint.target())
        .header(header::HOST, endpoint.authority())
        .header(header::USER_AGENT, crate::user_agent());
    if is_server || send_token == SendToken::Always {
        request = request.header(header::AUTHORIZATION, format!("Bearer {}", joined.host_token.expose()));
    }
    let request = request.body(Full::<bytes::Bytes>::default())?;
    let mut connection = timeout(STALL_TIMEOUT, Connection::open(&endpoint, &tls)).await??;
    let response = timeout(STALL_TIMEOUT, connection.send(&endpoint, request)).await??;
    if !response.status().is_success() {
        return Err(format!("{endpoint} returned {}", response.status()).into());
    }
    let (mut body, too_large) = (response.into_body(), format!("the file is larger than {limit} bytes"));
    while let Some(frame) = timeout(STALL_TIMEOUT, body.frame()).await? {
        let Ok(data) = frame?.into_data() else { continue };
        limit = limit.checked_sub(data.len() as u64).ok_or(too_large.as_str())?;
        destination.write_all(&data).await?;
    }
    Ok(destination.flush().await?)
}
