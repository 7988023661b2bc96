//! Exec sessions and tunnels: a WebSocket from a client, relayed to one stream on a host's connection (REQ-4).

mod open;
mod relay;

use std::time::Duration;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use hosting_api::streams::{MAX_MESSAGE, StreamEvent};
use model::Role;
use server_base::auth::{PresentedSecret, is_cross_origin};
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::PathParams;
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;
use yawc::{Options, WebSocket};

use crate::Context;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(connect))
}

/// Opens a WebSocket for one exec session or TCP connection. Requires the operator role.
///
/// The client sends `{"type":"exec"}` or `{"type":"tcp"}` with the request's fields. docs/reference/http-api.md has the
/// messages.
#[utoipa::path(get, path = "/services/{project}/{service}/stream", operation_id = "open_stream", tag = "services",
    params(("project" = String, Path, description = "The project's name."),
        ("service" = String, Path, description = "The service's name.")),
    responses((status = SWITCHING_PROTOCOLS, description = "The server's text messages.", body = StreamEvent)))]
async fn connect(
    State(context): State<Context>,
    caller: Caller,
    PathParams((project, service)): PathParams<(String, String)>,
    mut request: Request,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    // A handshake is a GET, and browsers send cookies with it from any page.
    if matches!(caller.presented(), PresentedSecret::Cookie(_))
        && is_cross_origin(request.headers(), &context.info.public_url)
    {
        return Err(ApiError::cross_origin());
    }
    let options = Options::default()
        .without_compression()
        .with_limits(MAX_MESSAGE + 1, MAX_MESSAGE + 1)
        .with_read_buffer_capacity(relay::BUFFER_BYTES)
        .with_write_buffer_capacity(relay::BUFFER_BYTES);
    let (response, upgrade) = WebSocket::upgrade_with_options(&mut request, options)
        .map_err(|_| ApiError::parameter("upgrade", "this endpoint requires a WebSocket upgrade"))?;
    let slot = context.services.live.stream_slots.clone().try_acquire_owned().map_err(|_| {
        ApiError::unavailable(
            "the server has too many exec sessions and tunnel connections",
            Duration::from_secs(5),
        )
    })?;
    tokio::spawn(async move {
        if let Ok(socket) = upgrade.await {
            relay::serve(&open::StreamClient { context, caller, project, service }, socket).await;
        }
        drop(slot);
    });
    Ok(response.map(|_| Body::empty()))
}
