//! Dry runs. A route that changes what runs has a twin at `<route>/plan`, with the same method, body and handler, which
//! returns the plan and changes nothing. It is a path rather than a parameter, so that a server or route without it
//! answers 404 instead of making the change.

use std::convert::Infallible;

use axum::Json;
use axum::extract::{FromRequestParts, MatchedPath};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use hosting_api::services::Plan;
use server_base::http::openapi::operations;
use server_base::http::problem::ApiError;
use utoipa::ToSchema;
use utoipa::openapi::{ContentBuilder, Ref, ResponseBuilder};
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouter};

const SUFFIX: &str = "/plan";
/// Maximum attempts to plan and apply a change while its project changes concurrently.
const MAX_ATTEMPTS: u32 = 20;

/// Whether the request asks only for the plan.
#[derive(Debug, Clone, Copy)]
pub struct DryRun(pub bool);

impl<S: Send + Sync> FromRequestParts<S> for DryRun {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self(parts.extensions.get::<MatchedPath>().is_some_and(|path| path.as_str().ends_with(SUFFIX))))
    }
}

/// Serves a handler at its own path and at its plan's. The handler must honour [`DryRun`].
pub fn with_plan<S: Clone + Send + Sync + 'static>(route: UtoipaMethodRouter<S>) -> OpenApiRouter<S> {
    let (schemas, mut paths, handler) = route.clone();
    for (path, mut item) in std::mem::take(&mut paths.paths) {
        for (_, operation) in operations(&mut item) {
            let id = operation.operation_id.take().unwrap_or_default();
            let content = ContentBuilder::new().schema(Some(Ref::from_schema_name(Plan::name())));
            let response =
                ResponseBuilder::new().description("The plan.").content("application/json", content.build());
            operation.responses.responses = [("200".to_owned(), response.build().into())].into();
            operation.summary =
                Some(format!("Plans `{id}` without changing anything. Requires the same role."));
            operation.description = None;
            operation.operation_id = Some(format!("plan_{id}"));
        }
        paths.paths.insert(path + SUFFIX, item);
    }
    OpenApiRouter::new().routes(route).routes((schemas, paths, handler))
}

/// The response of a dry run.
pub fn preview(plan: Plan) -> Response {
    Json(plan).into_response()
}

/// Repeats a change whose project was modified between its plan and its write. The caller set no precondition, so the
/// conflict is the server's own, usually with the controller.
pub async fn retry_on_conflict<F>(attempt: impl Fn() -> F) -> Response
where
    F: Future<Output = Result<Response, ApiError>>,
{
    for _ in 1..MAX_ATTEMPTS {
        let response = attempt().await.into_response();
        if response.status() != StatusCode::PRECONDITION_FAILED {
            return response;
        }
    }
    attempt().await.into_response()
}
