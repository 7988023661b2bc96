//! Routes for the console's forms that change several resources. Each calls the routes of those resources in this
//! process, so that their checks and audit entries apply, and undoes its earlier steps if a later one is refused.
//! The step that starts something comes last. A client's disconnect cannot interrupt the steps; see `cluster`.

mod app_telemetry;
mod new_project;
mod site_password;
mod source_domain;

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Method, Request, header};
use axum::response::{IntoResponse, Response};
use serde::de::DeserializeOwned;
use serde_json::Value;
use server_base::http::caller::Caller;
use server_base::http::preconditions::Preconditions;
use server_base::http::problem::ApiError;
use server_base::routes;
use store::StoreError;
use tower::ServiceExt as _;
use utoipa_axum::router::OpenApiRouter;

pub(super) fn router() -> OpenApiRouter<Forms> {
    OpenApiRouter::new()
        .routes(routes!(new_project::create))
        .routes(routes!(source_domain::change))
        .routes(routes!(app_telemetry::set_with_token))
}

#[derive(Clone)]
pub(super) struct Forms {
    /// The other routes, without the base path. They check neither scope rules nor preconditions.
    pub(super) routes: Router,
    pub(super) hosting: hosting::Context,
    pub(super) preconditions: Arc<Preconditions>,
}

impl AsRef<server_base::Context> for Forms {
    fn as_ref(&self) -> &server_base::Context {
        &self.hosting.base
    }
}

/// The error response of a step.
struct StepError(Box<Response>);

impl From<ApiError> for StepError {
    fn from(error: ApiError) -> Self {
        Self(Box::new(error.into_response()))
    }
}

impl From<StoreError> for StepError {
    fn from(error: StoreError) -> Self {
        ApiError::from(error).into()
    }
}

impl IntoResponse for StepError {
    fn into_response(self) -> Response {
        *self.0
    }
}

impl StepError {
    /// After any other failure, such as a timeout, the step may have taken effect.
    fn is_refusal(&self) -> bool {
        self.0.status().is_client_error()
    }
}

impl Forms {
    /// A response without content is read as `null`.
    async fn call<T: DeserializeOwned>(
        &self,
        caller: &Caller,
        method: Method,
        path: &str,
        body: Value,
    ) -> Result<T, StepError> {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::CONTENT_TYPE, "application/json")
            .extension(caller.clone())
            .body(Body::from(body.to_string()))
            .map_err(|error| ApiError::internal(&error))?;
        let Ok(response) = self.routes.clone().oneshot(request).await;
        if !response.status().is_success() {
            return Err(StepError(Box::new(response)));
        }
        let bytes =
            to_bytes(response.into_body(), usize::MAX).await.map_err(|error| ApiError::internal(&error))?;
        let text: &[u8] = if bytes.is_empty() { b"null" } else { &bytes };
        Ok(serde_json::from_slice(text).map_err(|error| ApiError::internal(&error))?)
    }
}
