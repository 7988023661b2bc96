//! /api/v1/webhooks. Every route requires the admin role: a webhook makes the server send requests.

use api_base::webhooks::{
    CreatedWebhook, NewWebhook, Webhook, WebhookDelivery, WebhookDeliveryList, WebhookList,
};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use model::Role;
use model::states::DeliveryState;
use serde_json::json;
use store::AuditEntry;
use store::webhooks::{self as stored, Delivery, EventKind};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::endpoint::Endpoint;
use super::send;
use crate::clock::{self, rfc3339};
use crate::http::caller::Caller;
use crate::http::context::Context;
use crate::http::problem::ApiError;
use crate::http::request::{Body, PathParam};

const MAX_WEBHOOKS: usize = 100;
const MAX_NAME_LEN: usize = 63;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(list, create))
        .routes(routes!(delete))
        .routes(routes!(send_test))
        .routes(routes!(deliveries))
}

/// Lists webhooks. Requires the admin role.
#[utoipa::path(get, path = "/webhooks", operation_id = "list_webhooks", tag = "server",
    responses((status = OK, description = "The webhooks, by name.", body = WebhookList)))]
async fn list(State(context): State<Context>, caller: Caller) -> Result<Json<WebhookList>, ApiError> {
    caller.require(Role::Admin)?;
    let mut items = Vec::new();
    for webhook in context.store.webhooks().await? {
        let last = context.store.deliveries(webhook.name.clone(), 1).await?.pop();
        items.push(webhook_to_api(webhook, last));
    }
    Ok(Json(WebhookList { items, event_types: EventKind::ALL.map(|it| it.as_str().to_owned()).to_vec() }))
}

/// Creates a webhook. Requires the admin role.
#[utoipa::path(post, path = "/webhooks", operation_id = "create_webhook", tag = "server",
    request_body = NewWebhook,
    responses((status = CREATED, description = "The webhook and its signing secret, which is shown only once.",
        body = CreatedWebhook)))]
async fn create(
    State(context): State<Context>,
    caller: Caller,
    Body(new): Body<NewWebhook>,
) -> Result<(StatusCode, Json<CreatedWebhook>), ApiError> {
    caller.require(Role::Admin)?;
    validate(&new)?;
    let (endpoint, origin) = Endpoint::http(&new.url)?;
    if context.store.webhooks().await?.len() >= MAX_WEBHOOKS {
        return Err(ApiError::conflict(format!(
            "there are already {MAX_WEBHOOKS} webhooks; remove one first"
        )));
    }
    let NewWebhook { name, mut events, .. } = new;
    events.sort();
    events.dedup();
    let (sealed, created_by) = (endpoint.seal(&context, &name)?, caller.name());
    let details = json!({"origin": origin, "events": events});
    let entry = caller.entry("webhook.create", format!("webhook/{name}")).with(None, Some(details));
    let webhook = stored::Webhook { name, origin, events, created_by, created_at: entry.at };
    if !context.store.create_webhook(webhook.clone(), sealed, entry).await? {
        return Err(ApiError::conflict(format!("webhook {:?} already exists", webhook.name)));
    }
    let secret = endpoint.signing_secret();
    Ok((StatusCode::CREATED, Json(CreatedWebhook { item: webhook_to_api(webhook, None), secret })))
}

/// Deletes a webhook and its pending deliveries. Requires the admin role.
#[utoipa::path(delete, path = "/webhooks/{name}", operation_id = "delete_webhook", tag = "server",
    params(("name" = String, Path, description = "The webhook's name.")),
    responses((status = NO_CONTENT, description = "Deleted.")))]
async fn delete(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Admin)?;
    require_exists(&context, &name).await?;
    let entry = caller.entry("webhook.delete", format!("webhook/{name}"));
    match context.store.delete_webhook(name.clone(), entry).await? {
        true => Ok(StatusCode::NO_CONTENT),
        false => Err(not_found(&name)),
    }
}

/// Sends a `webhook.test` event once and waits for the result. Requires the admin role.
#[utoipa::path(post, path = "/webhooks/{name}/test", operation_id = "test_webhook", tag = "server",
    params(("name" = String, Path, description = "The webhook's name.")),
    responses((status = OK, description = "The delivery, `delivered` or `failed`.", body = WebhookDelivery)))]
async fn send_test(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<Json<WebhookDelivery>, ApiError> {
    caller.require(Role::Admin)?;
    require_exists(&context, &name).await?;
    let entry = caller.entry("webhook.test", format!("webhook/{name}"));
    let test = Delivery {
        event: "webhook.test".to_owned(),
        text: format!("Test of webhook {name}, sent by {}.", caller.name()),
        data: json!({"webhook": name}),
        webhook: name,
        created_at: clock::now(),
        ..Delivery::default()
    };
    Ok(Json(send_now(&context, test, entry).await?))
}

/// Attempts a delivery once, ahead of the queue, and records it.
pub(crate) async fn send_now(
    context: &Context,
    mut pending: Delivery,
    entry: AuditEntry,
) -> Result<WebhookDelivery, ApiError> {
    pending.number = context.store.add_delivery(pending.clone(), entry).await?;
    let attempted = send::attempt(context, pending).await;
    context.store.record_attempt(attempted.clone()).await?;
    Ok(delivery_to_api(attempted))
}

/// Lists a webhook's latest 100 deliveries. Requires the admin role.
#[utoipa::path(get, path = "/webhooks/{name}/deliveries", operation_id = "list_webhook_deliveries", tag = "server",
    params(("name" = String, Path, description = "The webhook's name.")),
    responses((status = OK, description = "The deliveries, newest first.", body = WebhookDeliveryList)))]
async fn deliveries(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<Json<WebhookDeliveryList>, ApiError> {
    caller.require(Role::Admin)?;
    require_exists(&context, &name).await?;
    let items = context.store.deliveries(name, 100).await?.into_iter().map(delivery_to_api).collect();
    Ok(Json(WebhookDeliveryList { items }))
}

pub(crate) fn check_name(name: &str) -> Result<(), ApiError> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
    if name.is_empty() || name.len() > MAX_NAME_LEN || !name.chars().all(allowed) {
        let detail = format!("the name must be 1 to {MAX_NAME_LEN} letters, digits, '-' or '_'");
        return Err(ApiError::unprocessable(Some("name".to_owned()), detail));
    }
    Ok(())
}

fn validate(NewWebhook { name, events, .. }: &NewWebhook) -> Result<(), ApiError> {
    check_name(name)?;
    let known = EventKind::ALL.map(EventKind::as_str);
    if let Some(other) = events.iter().find(|it| !known.contains(&it.as_str())) {
        let detail = format!("unknown event {other:?}; expected one of {}", known.join(", "));
        return Err(ApiError::unprocessable(Some("events".to_owned()), detail));
    }
    Ok(())
}

async fn require_exists(context: &Context, name: &str) -> Result<(), ApiError> {
    let exists = context.store.webhooks().await?.iter().any(|it| it.name == name);
    exists.then_some(()).ok_or_else(|| not_found(name))
}

fn not_found(name: &str) -> ApiError {
    ApiError::not_found(format!("webhook {name:?} not found; see `muster webhooks list`"))
}

fn webhook_to_api(webhook: stored::Webhook, last: Option<Delivery>) -> Webhook {
    let stored::Webhook { name, origin, events, created_by, created_at } = webhook;
    Webhook {
        name,
        origin,
        events,
        created_by,
        created_at: rfc3339(created_at),
        last_delivery: last.map(delivery_to_api),
    }
}

pub(crate) fn delivery_to_api(stored_delivery: Delivery) -> WebhookDelivery {
    let state = match (stored_delivery.due_at, stored_delivery.status, &stored_delivery.error) {
        (None, Some(_), None) => DeliveryState::Delivered,
        (None, _, Some(_)) => DeliveryState::Failed,
        _ => DeliveryState::Pending,
    };
    WebhookDelivery {
        id: send::message_id(&stored_delivery),
        state: state.into(),
        event: stored_delivery.event,
        text: stored_delivery.text,
        created_at: rfc3339(stored_delivery.created_at),
        attempts: stored_delivery.attempts,
        attempted_at: stored_delivery.attempted_at.map(rfc3339),
        next_attempt_at: stored_delivery.due_at.map(rfc3339),
        status: stored_delivery.status,
        error: stored_delivery.error,
    }
}
