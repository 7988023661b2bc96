//! Routes for restore tests.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use hosting::context::scope::require_no_host_access;
use hosting_api::volumes::{NewRestoreTest, RestoreTest, RestoreTestList};
use hosting_store::backups::Filter;
use model::Role;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, Parameters, PathParam};
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

use crate::Context;
use crate::volumes::find_for;
use crate::volumes::tested::TestRecord;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(list, start)).routes(routes!(show))
}

/// Lists restore tests.
#[utoipa::path(get, path = "/restore-tests", operation_id = "list_restore_tests", tag = "services",
    params(("project" = Option<String>, Query, description = "Filter by project."),
        ("volume" = Option<String>, Query, description = "Filter by volume name.")),
    responses((status = OK, description = "The restore tests.", body = RestoreTestList)))]
async fn list(
    State(context): State<Context>,
    caller: Caller,
    query: Parameters,
) -> Result<Json<RestoreTestList>, ApiError> {
    let query = query.only(&["project", "volume"])?;
    let mut tests: Vec<TestRecord> =
        context.store.records(Filter::Project(query.get("project").map(str::to_owned))).await?;
    tests.retain(|test| {
        caller.can_access_project(&test.project) && query.get("volume").is_none_or(|name| test.volume == name)
    });
    Ok(Json(RestoreTestList { items: tests.iter().map(|test| test.view(&caller)).collect() }))
}

/// Restores a backup into an isolated copy of its service, and checks it there. Requires the operator role.
#[utoipa::path(post, path = "/restore-tests", operation_id = "start_restore_test", tag = "services",
    request_body = NewRestoreTest,
    responses((status = CREATED, description = "The running test.", body = RestoreTest)))]
async fn start(
    State(context): State<Context>,
    caller: Caller,
    Body(request): Body<NewRestoreTest>,
) -> Result<(StatusCode, Json<RestoreTest>), ApiError> {
    caller.require(Role::Operator)?;
    require_no_host_access(&context.store, &caller, &request.project).await?;
    let test = super::start(&context, request, caller.entry("restore-test.start", "volume")).await?;
    Ok((StatusCode::CREATED, Json(test.view(&caller))))
}

/// Shows a restore test.
#[utoipa::path(get, path = "/restore-tests/{id}", operation_id = "show_restore_test", tag = "services",
    params(("id" = String, Path, description = "The test's ID.")),
    responses((status = OK, description = "The restore test.", body = RestoreTest)))]
async fn show(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<Json<RestoreTest>, ApiError> {
    let test = find_for(&context, &caller, "restore test", &id).await?;
    Ok(Json(super::collect(&context, test).await?.view(&caller)))
}
