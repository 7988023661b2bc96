//! HTTP agents in a cluster. Each has its session on the server that its instance_uid hashes to, and the others pass
//! its polls there, so a load balancer may spread them freely without causing sequence gaps.

use std::sync::Arc;

use axum::body::Body;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use opamp_proto::RawAgentToServer;
use opamp_server::{Forwarding, Peer, Server};
use server_base::cluster::Cluster;
use tower::ServiceExt;

use super::Endpoint;
use crate::peers::route;

/// Headers that carry the peer address and certificate seen by the forwarding server.
const PEER_ADDRESS_HEADER: &str = "muster-peer-address";
const PEER_CERTIFICATE_HEADER: &str = "muster-peer-certificate";
/// In seconds. Slightly longer than it takes to evict a dead server.
const RETRY_AFTER: u32 = 10;

/// Marks a poll that is answered here even if this server's view names another owner.
#[derive(Debug, Clone, Copy)]
struct Forwarded;

/// Forwards a poll to the server that owns its agent. Returns `None` if this server owns it.
pub(super) fn forward(
    cluster: &Arc<Cluster>,
    head: &Parts,
    peer: &Peer,
    message: &Bytes,
) -> Option<Forwarding> {
    if !cluster.is_shared() || head.extensions.get::<Forwarded>().is_some() {
        return None;
    }
    let owner = cluster.owner(RawAgentToServer::decode(message).ok()?.instance_uid)?;
    let mut request = Request::new(Body::from(message.clone()));
    *request.method_mut() = head.method.clone();
    let headers = request.headers_mut();
    headers.clone_from(&head.headers);
    for name in [
        PEER_ADDRESS_HEADER,
        PEER_CERTIFICATE_HEADER,
        "content-encoding",
        "content-length",
        "transfer-encoding",
        "connection",
        "expect",
    ] {
        headers.remove(name);
    }
    let address = peer.address.map(|address| (PEER_ADDRESS_HEADER, address.to_string()));
    let certificate =
        peer.certificate.as_ref().map(|der| (PEER_CERTIFICATE_HEADER, BASE64_STANDARD.encode(der)));
    for (name, value) in address.into_iter().chain(certificate) {
        headers.insert(name, HeaderValue::try_from(value).ok()?);
    }
    let cluster = cluster.clone();
    Some(Box::pin(async move {
        let exchange = async {
            let (head, body) = cluster.send(&owner, route::POLL, request).await.ok()?.into_parts();
            Some(Response::from_parts(head, Full::new(body.collect().await.ok()?.to_bytes())))
        };
        tokio::time::timeout(std::time::Duration::from_secs(30), exchange)
            .await
            .ok()
            .flatten()
            .unwrap_or_else(|| {
                let mut response =
                    Response::new(Full::from("the server that holds this agent is unavailable\n"));
                *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
                response.headers_mut().insert(header::RETRY_AFTER, RETRY_AFTER.into());
                response
            })
    }))
}

/// Handles a poll that another server forwarded. The agent is authenticated again.
pub(crate) async fn accept(server: &Server<Endpoint>, mut request: Request<Body>) -> Response<Full<Bytes>> {
    let headers = request.headers();
    let text = |name| headers.get(name)?.to_str().ok();
    let address = text(PEER_ADDRESS_HEADER).and_then(|text| text.parse().ok());
    let certificate =
        text(PEER_CERTIFICATE_HEADER).and_then(|text| BASE64_STANDARD.decode(text).ok()).map(Arc::from);
    request.extensions_mut().insert(Arc::new(Peer { address, certificate }));
    request.extensions_mut().insert(Forwarded);
    let Ok(response) = server.service().oneshot(request).await;
    response
}
