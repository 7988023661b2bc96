//! /api/v1/alert-channels.

use api_base::alerts::{
    AlertChannel, AlertChannelChange, AlertChannelList, AlertRoute, NewAlertChannel, SavedAlertChannel,
};
use api_base::webhooks::WebhookDelivery;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use model::Role;
use model::alert::channel::{Channel, ChannelSettings, Namespace};
use model::alert::event::EventKind;
use model::alert::notify::{self, Message};
use model::alert::{ChannelKind, Route, Severity};
use serde_json::{Value, json};
use store::channels::Destination;
use store::outbox::Delivery;
use utoipa_axum::router::OpenApiRouter;

use super::endpoint::{Endpoint, invalid};
use super::manage;
use crate::auth::{scope_from_api, scope_to_api};
use crate::clock;
use crate::http::caller::Caller;
use crate::http::context::Context;
use crate::http::problem::ApiError;
use crate::http::request::{Body, PathParam};
use crate::routes;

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
    let mut items = Vec::new();
    for channel in manage::list(&context, &caller, Namespace::Channel).await? {
        items.push(channel_to_api(&context, &channel).await?);
    }
    Ok(Json(AlertChannelList { items, event_types: manage::event_types() }))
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
    manage::check_name(&new.name)?;
    let kinds = ChannelKind::ALL.map(ChannelKind::as_str).join(", ");
    let kind = ChannelKind::of(&new.kind)
        .ok_or_else(|| invalid("kind", &format!("the kind must be one of {kinds}")))?;
    let settings = ChannelSettings { kind, route: route_from_api(kind, &new.route)? };
    let (endpoint, destination) = Endpoint::for_channel(kind, new.destination)?;
    let channel = Channel {
        namespace: Namespace::Channel,
        name: new.name,
        destination,
        settings,
        created_by: caller.name(),
        created_at: clock::now(),
        failure: None,
    };
    manage::create(&context, &caller, &channel, &endpoint, audit_details(&channel)).await?;
    Ok((StatusCode::CREATED, saved(&context, &channel, Some(&endpoint)).await?))
}

/// Changes a channel's destination or route, and retries its waiting messages. New recipients also get the alerts that
/// are firing. Requires the admin role.
#[utoipa::path(patch, path = "/alert-channels/{name}", operation_id = "change_alert_channel", tag = "server",
    params(("name" = String, Path, description = "The channel's name.")), request_body = AlertChannelChange,
    responses((status = OK, description = "The channel.", body = SavedAlertChannel)))]
async fn change(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    Body(change): Body<AlertChannelChange>,
) -> Result<Json<SavedAlertChannel>, ApiError> {
    let mut channel = manage::find(&context, &caller, Namespace::Channel, &name).await?;
    let (key, kind) = (channel.key(), channel.settings.kind);
    if let Some(route) = &change.route {
        channel.settings.route = route_from_api(kind, route)?;
    }
    let (mut endpoint, mut destination) = (None, None);
    if let Some(given) = change.destination {
        let (new, shown) = Endpoint::for_channel(kind, given)?;
        let is_same = Endpoint::open(&context, &key).await.is_ok_and(|old| old.has_recipients_of(&new));
        channel.destination = shown;
        destination = Some(Destination { sealed: new.seal(&context, &key)?, has_new_recipients: !is_same });
        endpoint = Some(new);
    }
    let entry = caller.entry("alert-channel.set", format!("alert-channel/{name}"));
    let entry = entry.with(None, Some(audit_details(&channel)));
    if !context.store.change_channel(channel, destination, entry).await? {
        return Err(manage::not_found(Namespace::Channel, &name));
    }
    context.hub.alerts_changed();
    let channel = manage::find(&context, &caller, Namespace::Channel, &name).await?;
    saved(&context, &channel, endpoint.as_ref()).await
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
    manage::delete(&context, &caller, Namespace::Channel, &name).await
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
    let channel = manage::find(&context, &caller, Namespace::Channel, &name).await?;
    let now = clock::now();
    let message = Message {
        thread: format!("muster-test-{}", now.0),
        title: format!("[TEST] Alert channel {name}"),
        lines: vec![notify::sanitize_line(&format!("{} sent this test. Nothing is wrong.", caller.name()))],
        ..Message::default()
    };
    let test = Delivery::of_message(channel.key(), &message, now);
    Ok(Json(manage::send_test(&context, &caller, &channel, test).await?))
}

async fn saved(
    context: &Context,
    channel: &Channel,
    new_endpoint: Option<&Endpoint>,
) -> Result<Json<SavedAlertChannel>, ApiError> {
    let secret =
        new_endpoint.filter(|_| channel.settings.kind == ChannelKind::Webhook).map(Endpoint::signing_secret);
    Ok(Json(SavedAlertChannel { item: channel_to_api(context, channel).await?, secret }))
}

fn audit_details(Channel { destination, settings, .. }: &Channel) -> Value {
    json!({"kind": settings.kind, "destination": destination, "route": settings.route})
}

fn route_from_api(kind: ChannelKind, route: &AlertRoute) -> Result<Route, ApiError> {
    let min_severity = route.min_severity.as_deref().map_or(Some(Severity::Warning), Severity::of);
    let min_severity = min_severity
        .ok_or_else(|| invalid("route.min_severity", "the severity must be warning or critical"))?;
    let events =
        route.events.as_deref().map(|names| manage::parse_events("route.events", names)).transpose()?;
    if kind.tracks_incidents() && events.as_ref().is_some_and(|events| !events.is_empty()) {
        let detail =
            "an event would open an incident that never resolves; send events to a chat or mail channel";
        return Err(invalid("route.events", detail));
    }
    Ok(Route { min_severity, scope: route.scope.as_ref().map(scope_from_api).transpose()?, events })
}

async fn channel_to_api(context: &Context, channel: &Channel) -> Result<AlertChannel, ApiError> {
    let backlog = context.store.backlog(channel.key()).await?;
    let ChannelSettings { kind, route } = &channel.settings;
    Ok(AlertChannel {
        name: channel.name.clone(),
        kind: (*kind).into(),
        destination: channel.destination.clone(),
        min_severity: route.min_severity.into(),
        scope: route.scope.as_ref().map(scope_to_api),
        events: EventKind::ALL
            .into_iter()
            .filter(|it| channel.subscribes_to(*it))
            .map(String::from)
            .collect(),
        has_default_events: route.events.is_none(),
        created_by: channel.created_by.clone(),
        created_at: clock::rfc3339(channel.created_at),
        pending: backlog.pending,
        last_delivery: backlog.last.map(manage::delivery_to_api),
        conditions: manage::conditions(context, channel),
    })
}
