//! `GET /metrics`: requires a token of any role, unless `--public-metrics` is set.

use axum::extract::{FromRequestParts, Request, State};
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;

use crate::http::Context;
use crate::metrics::{CONTENT_TYPE, Snapshot, write};

pub(super) async fn show(State(context): State<Context>, request: Request) -> Result<Response, ApiError> {
    if !context.public_metrics {
        let (mut parts, _) = request.into_parts();
        Caller::from_request_parts(&mut parts, &context.base).await?;
    }
    let hosting = match &context.hosting {
        Some(hosting) => Some(hosting.metrics().await?),
        None => None,
    };
    let snapshot =
        Snapshot::take(&context.base, &context.cluster, &context.fleet, hosting, context.holds.kinds())
            .await?;
    let page = write(snapshot).map_err(|error| ApiError::internal(&error))?;
    let mut response = page.into_response();
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}
