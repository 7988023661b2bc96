//! /api/v1/alert-channels. Every route requires the admin role: a channel makes the server send requests.

use api_base::alerts::{
    AlertChannel, AlertChannelChange, AlertChannelList, AlertRoute, ChannelDestination, NewAlertChannel,
    SavedAlertChannel,
};
use api_base::webhooks::WebhookDelivery;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use model::Role;
use model::alert::notify::{self, Message};
use model::alert::{ChannelKind, Route, Severity};
use serde_json::json;
use store::alerts::{Channel, ChannelSettings};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::routes::invalid;
use crate::auth::{scope_from_api, scope_to_api};
use crate::clock;
use crate::http::caller::Caller;
use crate::http::context::Context;
use crate::http::problem::ApiError;
use crate::http::request::{Body, PathParam};
use crate::webhooks::endpoint::Endpoint;
use crate::webhooks::routes::{check_name, delivery_to_api, send_now};

const MAX_CHANNELS: usize = 100;

pub(super) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(list, create))
        .routes(routes!(change, delete))
        .routes(routes!(send_test))
}

/// Lists alert channels. Requires the admin role.
#[utoipa::path(get, path = "/alert-channels", operation_id = "list_alert_channels", tag = "server",
    responses((status = OK, description = "The channels, by name.", body = AlertChannelList)))]
async fn list(State(context): State<Context>, caller: Caller) -> Result<Json<AlertChannelList>, ApiError> {
    caller.require(Role::Admin)?;
    let mut items = Vec::new();
    for channel in context.store.channels().await? {
        items.push(channel_to_api(&context, channel).await?);
    }
    Ok(Json(AlertChannelList { items }))
}

/// Creates an alert channel. It also receives the alerts that are already firing. Requires the admin role.
#[utoipa::path(post, path = "/alert-channels", operation_id = "create_alert_channel", tag = "server",
    request_body = NewAlertChannel,
    responses((status = CREATED, description = "The channel.", body = SavedAlertChannel)))]
async fn create(
    State(context): State<Context>,
    caller: Caller,
    Body(new): Body<NewAlertChannel>,
) -> Result<(StatusCode, Json<SavedAlertChannel>), ApiError> {
    caller.require(Role::Admin)?;
    check_name(&new.name)?;
    let kind = ChannelKind::of(&new.kind).ok_or_else(|| {
        invalid(
            "kind",
            format!("the kind must be one of {}", ChannelKind::ALL.map(ChannelKind::as_str).join(", ")),
        )
    })?;
    if context.store.channels().await?.len() >= MAX_CHANNELS {
        return Err(ApiError::conflict(format!(
            "there are already {MAX_CHANNELS} channels; remove one first"
        )));
    }
    let channel = Channel {
        name: new.name,
        destination: String::new(),
        settings: ChannelSettings { kind, route: route_from_api(&new.route)? },
        created_by: caller.name(),
        created_at: clock::now(),
    };
    Ok((StatusCode::CREATED, save(&context, &caller, (channel, true), Some(new.destination)).await?))
}

/// Changes a channel's destination or route, and retries its waiting messages. Requires the admin role.
#[utoipa::path(patch, path = "/alert-channels/{name}", operation_id = "change_alert_channel", tag = "server",
    params(("name" = String, Path, description = "The channel's name.")), request_body = AlertChannelChange,
    responses((status = OK, description = "The channel.", body = SavedAlertChannel)))]
async fn change(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    Body(change): Body<AlertChannelChange>,
) -> Result<Json<SavedAlertChannel>, ApiError> {
    caller.require(Role::Admin)?;
    let mut channel = find(&context, &name).await?;
    if let Some(new) = &change.route {
        channel.settings.route = route_from_api(new)?;
    }
    save(&context, &caller, (channel, false), change.destination).await
}

/// Deletes a channel and its waiting messages. Requires the admin role.
#[utoipa::path(delete, path = "/alert-channels/{name}", operation_id = "delete_alert_channel", tag = "server",
    params(("name" = String, Path, description = "The channel's name.")),
    responses((status = NO_CONTENT, description = "Deleted.")))]
async fn delete(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Admin)?;
    let entry = caller.entry("alert-channel.delete", format!("alert-channel/{name}"));
    context.store.delete_webhook(find(&context, &name).await?.outbox_name(), entry).await?;
    context.hub.alerts_changed();
    Ok(StatusCode::NO_CONTENT)
}

/// Sends a test message once and waits for the result. Requires the admin role.
#[utoipa::path(post, path = "/alert-channels/{name}/test", operation_id = "test_alert_channel", tag = "server",
    params(("name" = String, Path, description = "The channel's name.")),
    responses((status = OK, description = "The delivery, `delivered` or `failed`.", body = WebhookDelivery)))]
async fn send_test(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<Json<WebhookDelivery>, ApiError> {
    caller.require(Role::Admin)?;
    let (channel, now) = (find(&context, &name).await?, clock::now());
    let message = Message {
        rule: None,
        resolved: false,
        thread: format!("muster-test-{}", now.0),
        title: format!("[TEST] Alert channel {name}"),
        lines: vec![notify::sanitize_line(&format!("{} sent this test. Nothing is wrong.", caller.name()))],
        alerts: Vec::new(),
    };
    let entry = caller.entry("alert-channel.test", format!("alert-channel/{name}"));
    let result = send_now(&context, channel.delivery(&message, now), entry).await?;
    context.hub.alerts_changed();
    Ok(Json(result))
}

async fn save(
    context: &Context,
    caller: &Caller,
    (mut channel, is_new): (Channel, bool),
    destination: Option<ChannelDestination>,
) -> Result<Json<SavedAlertChannel>, ApiError> {
    let (name, kind) = (channel.name.clone(), channel.settings.kind);
    let (mut sealed, mut secret) = (None, None);
    if let Some(destination) = destination {
        let (endpoint, masked) = Endpoint::for_channel(kind, destination)?;
        channel.destination = masked;
        sealed = Some(endpoint.seal(context, &channel.outbox_name())?);
        secret = (kind == ChannelKind::Webhook).then(|| endpoint.signing_secret());
    }
    let action = if is_new { "alert-channel.create" } else { "alert-channel.set" };
    let details = json!({"kind": kind, "destination": channel.destination, "route": channel.settings.route});
    let entry = caller.entry(action, format!("alert-channel/{name}")).with(None, Some(details));
    if !context.store.put_channel((channel.clone(), is_new), sealed, entry).await? {
        return Err(if is_new {
            ApiError::conflict(format!("channel {name:?} already exists"))
        } else {
            not_found(&name)
        });
    }
    context.hub.alerts_changed();
    Ok(Json(SavedAlertChannel { item: channel_to_api(context, channel).await?, secret }))
}

fn route_from_api(route: &AlertRoute) -> Result<Route, ApiError> {
    let min_severity = route.min_severity.as_deref().map_or(Some(Severity::Warning), Severity::of);
    let min_severity = min_severity
        .ok_or_else(|| invalid("route.min_severity", "the severity must be warning or critical"))?;
    Ok(Route { min_severity, scope: route.scope.as_ref().map(scope_from_api).transpose()? })
}

async fn find(context: &Context, name: &str) -> Result<Channel, ApiError> {
    context.store.channels().await?.into_iter().find(|it| it.name == name).ok_or_else(|| not_found(name))
}

fn not_found(name: &str) -> ApiError {
    ApiError::not_found(format!("channel {name:?} not found; see `muster alerts channels list`"))
}

async fn channel_to_api(context: &Context, channel: Channel) -> Result<AlertChannel, ApiError> {
    let status = context.store.channel_status(&channel).await?;
    let (mut item, ChannelSettings { kind, route }) = (AlertChannel::default(), channel.settings);
    item.name = channel.name;
    item.kind = kind.into();
    item.destination = channel.destination;
    item.min_severity = route.min_severity.into();
    item.scope = route.scope.as_ref().map(scope_to_api);
    item.created_by = channel.created_by;
    item.created_at = clock::rfc3339(channel.created_at);
    item.pending = status.pending;
    item.last_delivery = status.last.map(delivery_to_api);
    Ok(item)
}
