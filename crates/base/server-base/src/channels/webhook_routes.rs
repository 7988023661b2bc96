//! /api/v1/webhooks: channels that get only events, as signed JSON.

use api_base::webhooks::{
    CreatedWebhook, NewWebhook, Webhook, WebhookDelivery, WebhookDeliveryList, WebhookList,
};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use model::Role;
use model::alert::channel::{Channel, ChannelSettings, Namespace};
use serde_json::json;
use store::outbox::Delivery;
use utoipa_axum::router::OpenApiRouter;

use super::endpoint::Endpoint;
use super::manage::{self, delivery_to_api};
use crate::clock::{self, rfc3339};
use crate::http::caller::Caller;
use crate::http::context::Context;
use crate::http::problem::ApiError;
use crate::http::request::{Body, PathParam};
use crate::routes;

pub(super) fn router() -> OpenApiRouter<Context> {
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
    let mut items = Vec::new();
    for webhook in manage::list(&context, &caller, Namespace::Webhook).await? {
        let last = context.store.deliveries(webhook.key(), 1).await?.pop();
        items.push(webhook_to_api(&context, &webhook, last));
    }
    Ok(Json(WebhookList { items, event_types: manage::event_types() }))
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
    manage::check_name(&new.name)?;
    let settings = ChannelSettings::webhook(manage::parse_events("events", &new.events)?);
    let (endpoint, destination) = Endpoint::http(&new.url)?;
    let webhook = Channel {
        namespace: Namespace::Webhook,
        name: new.name,
        destination,
        settings,
        created_by: caller.name(),
        created_at: clock::now(),
        failure: None,
    };
    let item = webhook_to_api(&context, &webhook, None);
    let details = json!({"origin": item.origin, "events": item.events});
    manage::create(&context, &caller, &webhook, &endpoint, details).await?;
    Ok((StatusCode::CREATED, Json(CreatedWebhook { item, secret: endpoint.signing_secret() })))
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
    manage::delete(&context, &caller, Namespace::Webhook, &name).await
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
    let webhook = manage::find(&context, &caller, Namespace::Webhook, &name).await?;
    let test = Delivery {
        channel: webhook.key(),
        event: "webhook.test".to_owned(),
        text: format!("Test of webhook {name}, sent by {}.", caller.name()),
        data: json!({"webhook": name}),
        created_at: clock::now(),
        ..Delivery::default()
    };
    Ok(Json(manage::send_test(&context, &caller, &webhook, test).await?))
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
    let webhook = manage::find(&context, &caller, Namespace::Webhook, &name).await?;
    let items =
        context.store.deliveries(webhook.key(), 100).await?.into_iter().map(delivery_to_api).collect();
    Ok(Json(WebhookDeliveryList { items }))
}

fn webhook_to_api(context: &Context, webhook: &Channel, last: Option<Delivery>) -> Webhook {
    let mut events: Vec<_> =
        webhook.settings.route.events.iter().flatten().copied().map(String::from).collect();
    events.sort();
    Webhook {
        name: webhook.name.clone(),
        origin: webhook.destination.clone(),
        events,
        created_by: webhook.created_by.clone(),
        created_at: rfc3339(webhook.created_at),
        last_delivery: last.map(delivery_to_api),
        conditions: manage::conditions(context, webhook),
    }
}
