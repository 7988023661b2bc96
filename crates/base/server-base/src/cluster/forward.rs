//! Proxies a client's request to another server, including streamed bodies and WebSockets. That server authenticates
//! the client itself, and trusts the forwarder only for the client's address and whether it used TLS.

use std::io;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::Response;
use futures_util::StreamExt;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;

use super::{Cluster, Member, PeerError};
use crate::http::client_address::Client;

/// Path prefix of forwarded requests, so that clients cannot reach internal routes.
pub const FORWARD_PREFIX: &str = "/forward";
const CLIENT_HEADER: &str = "muster-client";

impl Cluster {
    /// Proxies a request to another server.
    pub async fn forward(
        &self,
        peer: &Member,
        client: Client,
        mut request: Request,
    ) -> Result<Response, PeerError> {
        let upgrade = request.extensions_mut().remove::<OnUpgrade>();
        let (mut head, body) = request.into_parts();
        head.extensions.clear();
        strip_hop_by_hop(&mut head.headers, upgrade.is_some());
        // HTTP/2 has no Host header.
        if let Some(host) = head.uri.authority().and_then(|it| HeaderValue::from_str(it.as_str()).ok()) {
            head.headers.entry(header::HOST).or_insert(host);
        }
        let client_header = HeaderValue::try_from(format!("{} {}", client.address, client.secure));
        head.headers.insert(CLIENT_HEADER, client_header.map_err(|error| PeerError::new(peer, error))?);
        let path = format!("{FORWARD_PREFIX}{}", head.uri.path_and_query().map_or("/", |it| it.as_str()));
        let mut response = self.send(peer, &path, Request::from_parts(head, body)).await?;

        let departure = self.departure(peer.epoch);
        if let Some(upgrade) = upgrade.filter(|_| response.status() == StatusCode::SWITCHING_PROTOCOLS) {
            tokio::spawn(splice(upgrade, hyper::upgrade::on(&mut response), departure));
            return Ok(response);
        }
        strip_hop_by_hop(response.headers_mut(), false);
        Ok(response.map(|body| abort_on_departure(body, departure)))
    }
}

/// Restores a forwarded request's path and client. `None` if it is malformed.
pub fn accept_forwarded(mut request: Request) -> Option<Request> {
    let client_header = request.headers_mut().remove(CLIENT_HEADER)?;
    let (address, secure) = client_header.to_str().ok()?.split_once(' ')?;
    request.extensions_mut().insert(Client { address: address.parse().ok()?, secure: secure.parse().ok()? });
    *request.uri_mut() =
        request.uri().path_and_query()?.as_str().strip_prefix(FORWARD_PREFIX)?.parse().ok()?;
    Some(request)
}

fn strip_hop_by_hop(headers: &mut HeaderMap, is_upgrade: bool) {
    for name in ["keep-alive", "te", "transfer-encoding", "expect"] {
        headers.remove(name);
    }
    if !is_upgrade {
        headers.remove(header::CONNECTION);
        headers.remove(header::UPGRADE);
    }
}

async fn splice(client: OnUpgrade, server: OnUpgrade, departure: impl Future<Output = ()>) {
    let Ok((client, server)) = tokio::try_join!(client, server) else { return };
    let (mut client, mut server) = (TokioIo::new(client), TokioIo::new(server));
    tokio::select! {
        _ = tokio::io::copy_bidirectional(&mut client, &mut server) => {}
        () = departure => {}
    }
}

/// Fails a body when its server leaves, so that the client can tell it from a complete one.
fn abort_on_departure(body: Body, departure: impl Future<Output = ()> + Send + 'static) -> Body {
    if axum::body::HttpBody::is_end_stream(&body) {
        return body;
    }
    let state = (body.into_data_stream(), Box::pin(departure));
    Body::from_stream(futures_util::stream::try_unfold(state, |(mut data, mut departure)| async move {
        let next = tokio::select! {
            biased;
            next = data.next() => next.transpose().map_err(io::Error::other)?,
            () = &mut departure => return Err(io::Error::other("the server has left the cluster")),
        };
        Ok(next.map(|bytes| (bytes, (data, departure))))
    }))
}
