//! Tracks machines that were refused as clones of a host. A clone has the host's WireGuard key, so it can disrupt the
//! host's tunnels.

use std::net::IpAddr;
use std::time::Duration;

use axum::Json;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use host_proto::id::HostId;
use host_proto::join::{HOST_ID_HEADER, JoinError};
use hosting_core::services::Services;
use serde_json::json;
use tokio::time::Instant;

/// How long a refused clone is reported. Longer than a refused agent's retry delay.
const REPORT_DURATION: Duration = Duration::from_mins(20);

pub(crate) fn record_refusal(services: &Services, host: &HostId, address: IpAddr) {
    services.live.with_entry(host, |entry| entry.refused_clone = Some((address, Instant::now())));
}

/// Returns the 401 for an invalid token of a host that is connected with a valid one. Its error code makes the clone
/// leave the mesh.
pub(crate) fn refuse_expired(services: &Services, headers: &HeaderMap, address: IpAddr) -> Option<Response> {
    let host: HostId = headers.get(HOST_ID_HEADER)?.to_str().ok()?.parse().ok()?;
    services.live.status(&host).connected_at?;
    record_refusal(services, &host, address);
    let problem = json!({
        "title": "Unauthorized",
        "status": StatusCode::UNAUTHORIZED.as_u16(),
        "code": JoinError::DuplicateHost,
        "detail": "the host token is revoked or expired, and another machine is connected as this host; join the machine again",
    });
    let headers = [(header::CONTENT_TYPE, "application/problem+json"), (header::WWW_AUTHENTICATE, "Bearer")];
    Some((StatusCode::UNAUTHORIZED, headers, Json(problem)).into_response())
}

/// Returns the `mesh status` warning about a recently refused clone of a host.
pub(super) fn problem(services: &Services, host: &HostId) -> Option<String> {
    let (address, at) = services.live.with_entry(host, |entry| entry.refused_clone)?;
    (at.elapsed() < REPORT_DURATION).then(|| {
        format!(
            "a clone at {address} was refused (duplicate_host); it can take this host's tunnels when it first boots, or \
             all the time if its agent is outdated. Shut it down, or run `muster agent leave --remove-containers` there"
        )
    })
}
