//! Saved views: named agent list queries, shared by all users. A scoped caller sees only the views that it created.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use fleet_api::views::{NewView, View, ViewList, ViewQuery};
use fleet_model::ConfigState;
use fleet_model::condition::ConditionFilter;
use fleet_store::{AgentSort, CreateViewOutcome, ViewRow};
use model::name::check_visible;
use model::{Role, Selector};
use server_base::clock;
use server_base::clock::rfc3339;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam, label};

use super::inventory::{config_state_choices, health, sort_choices};
use crate::context::Context;

/// Maximum number of columns, twice what the console offers.
const MAX_COLUMNS: usize = 32;
/// Maximum query size in bytes of JSON. A selector can take up to 4096.
const MAX_QUERY: usize = 8192;

/// Lists saved views.
#[utoipa::path(get, path = "/views", operation_id = "list_views", tag = "agents",
    responses((status = OK, description = "All views, sorted by name.", body = ViewList)))]
pub(super) async fn list(State(context): State<Context>, caller: Caller) -> Result<Json<ViewList>, ApiError> {
    let views = visible(&context, &caller).await?;
    Ok(Json(ViewList { items: views.into_iter().map(view).collect() }))
}

async fn visible(context: &Context, caller: &Caller) -> Result<Vec<ViewRow>, ApiError> {
    let mut views = context.store.views().await?;
    views.retain(|row| caller.scope().is_none() || row.view.created_by == caller.name());
    Ok(views)
}

/// Saves a view. Requires the operator role.
#[utoipa::path(post, path = "/views", operation_id = "create_view", tag = "agents", request_body = NewView,
    responses((status = CREATED, description = "The view.", body = View)))]
pub(super) async fn create(
    State(context): State<Context>,
    caller: Caller,
    Body(NewView { name, query }): Body<NewView>,
) -> Result<(StatusCode, Json<View>), ApiError> {
    caller.require(Role::Operator)?;
    let name = label("name", &name)?;
    let query = validate_query(&query)?;
    let new = fleet_store::NewView { name, query, created_by: caller.name(), created_at: clock::now() };
    match context.store.create_view(new, caller.entry("view.create", "view")).await? {
        CreateViewOutcome::View(row) => Ok((StatusCode::CREATED, Json(view(row)))),
        CreateViewOutcome::NameTaken => {
            Err(ApiError::conflict("a view with this name already exists; remove it first"))
        }
        CreateViewOutcome::Full => Err(ApiError::conflict("too many saved views; remove some first")),
    }
}

/// Removes a view. Requires the operator role.
#[utoipa::path(delete, path = "/views/{id}", operation_id = "delete_view", tag = "agents",
    params(("id" = String, Path, description = "The view's id.")),
    responses((status = NO_CONTENT, description = "Deleted.")))]
pub(super) async fn remove(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    let number = id.parse().map_err(|_| ApiError::parameter("id", "the view ID must be a number"))?;
    let is_visible = visible(&context, &caller).await?.iter().any(|row| row.id == number);
    if is_visible && context.store.delete_view(number, caller.entry("view.delete", "view")).await?.is_some() {
        return Ok(StatusCode::NO_CONTENT);
    }
    Err(ApiError::not_found(format!("there is no view {number}")))
}

/// Validates and serialises a query. Rejects invisible characters and anything that the agent list would reject.
fn validate_query(query: &ViewQuery) -> Result<String, ApiError> {
    let ViewQuery {
        selector,
        q,
        state,
        health: health_filter,
        condition,
        config_state,
        config,
        sort,
        columns,
    } = query;
    let field_error = |field: &str, detail: String| {
        ApiError::unprocessable(Some(format!("query.{field}")), format!("{field} {detail}"))
    };
    let texts = [
        ("selector", selector),
        ("q", q),
        ("state", state),
        ("health", health_filter),
        ("config_state", config_state),
        ("config", config),
        ("sort", sort),
    ];
    for (field, text) in texts.iter().filter_map(|(field, text)| Some((field, text.as_ref()?))) {
        check_visible(text).map_err(|error| field_error(field, error.to_string()))?;
    }
    if let Some(selector) = selector {
        let field = Some("query.selector".to_owned());
        Selector::parse(selector).map_err(|error| ApiError::unprocessable(field, error.to_string()))?;
    }
    let require = |field: &str, text: &Option<String>, is_valid: fn(&str) -> bool, expected: &str| match text
    {
        Some(text) if !is_valid(text) => Err(field_error(field, format!("must be {expected}"))),
        _ => Ok(()),
    };
    let is_state = |text: &str| text.parse::<fleet_model::ConnectionState>().is_ok();
    require("state", state, is_state, "connected, silent or disconnected")?;
    require("health", health_filter, |text| health(text).is_some(), "healthy, unhealthy or unknown")?;
    require(
        "config_state",
        config_state,
        |text| text.parse::<ConfigState>().is_ok(),
        &config_state_choices(),
    )?;
    require("condition", condition, |text| ConditionFilter::parse(text).is_some(), ConditionFilter::CHOICES)?;
    require("sort", sort, |text| AgentSort::parse(text).is_some(), &sort_choices())?;
    let is_column =
        |name: &String| (1..=64).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_graphic());
    if columns.len() > MAX_COLUMNS || !columns.iter().all(is_column) {
        let detail =
            format!("must have at most {MAX_COLUMNS} entries of 1 to 64 visible ASCII characters each");
        return Err(field_error("columns", detail));
    }
    let text = serde_json::to_string(query).map_err(|error| ApiError::internal(&error))?;
    if text.len() > MAX_QUERY {
        let detail = format!("a query must be at most {MAX_QUERY} bytes");
        return Err(ApiError::unprocessable(Some("query".to_owned()), detail));
    }
    Ok(text)
}

/// A query written by a newer version may have unknown fields. The view then shows all agents.
fn view(row: ViewRow) -> View {
    let ViewRow { id, view: fleet_store::NewView { name, query, created_by, created_at } } = row;
    View {
        id: id.to_string(),
        name,
        query: serde_json::from_str(&query).unwrap_or_default(),
        created_by,
        created_at: rfc3339(created_at),
    }
}
