//! The settings for `x-muster.telemetry`, stored as one sealed document. They apply to a project when it is deployed.

mod collector;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderName, HeaderValue};
use hosting_api::services::telemetry::{AppTelemetry, SetAppTelemetry};
use hosting_model::ImageRef;
use hosting_model::hosting::ProjectSnapshot;
use model::Role;
use serde_json::json;
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::Body;
use server_base::routes;
use store::StoreError;
use url::Url;
use utoipa_axum::router::OpenApiRouter;

use crate::context::Context;

const SEALED_AS: &str = "app-telemetry";
const IMAGE: &str = "otel/opentelemetry-collector-contrib:0.164.0";
const EXECUTABLE: &str = "/otelcol-contrib";

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(show, set))
}

pub(crate) async fn settings(context: &Context) -> Result<Option<SetAppTelemetry>, StoreError> {
    let Some(sealed) = context.store.secret(SEALED_AS).await? else { return Ok(None) };
    let opened = context.sealer.open(SEALED_AS, &sealed).ok();
    opened.and_then(|it| serde_json::from_slice(&it).ok()).ok_or(StoreError::Corrupt("telemetry settings"))
}

pub(crate) fn has_collector(snapshot: &ProjectSnapshot) -> bool {
    snapshot.services.iter().filter_map(|it| snapshot.desired(it).release).any(|it| it.spec.is_collector())
}

/// Shows where projects send their telemetry, without credentials.
#[utoipa::path(get, path = "/app-telemetry", operation_id = "show_app_telemetry", tag = "services",
    responses((status = OK, description = "The settings.", body = AppTelemetry)))]
async fn show(State(context): State<Context>, _: Caller) -> Result<Json<AppTelemetry>, ApiError> {
    let mut response = view(settings(&context).await?.unwrap_or_default());
    for project in context.store.projects().await? {
        let snapshot = context.store.project(project.id.as_str()).await?;
        response.projects.extend(snapshot.filter(has_collector).map(|it| it.project.name));
    }
    Ok(Json(response))
}

/// Changes the telemetry settings. They apply to each project at its next deployment. Requires the admin role.
#[utoipa::path(patch, path = "/app-telemetry", operation_id = "set_app_telemetry", tag = "services",
    request_body = SetAppTelemetry, responses((status = OK, description = "The settings.", body = AppTelemetry)))]
async fn set(
    State(context): State<Context>,
    caller: Caller,
    Body(change): Body<SetAppTelemetry>,
) -> Result<Json<AppTelemetry>, ApiError> {
    caller.require(Role::Admin)?;
    let old = settings(&context).await?.unwrap_or_default();
    let new = apply_change(old.clone(), change)
        .map_err(|(field, reason)| ApiError::unprocessable(Some(field.to_owned()), reason))?;
    let sealed = context.sealer.seal(SEALED_AS, json!(new).to_string().as_bytes());
    context
        .store
        .put_secret(SEALED_AS, sealed.map_err(|error| ApiError::internal(&error))?, clock::now())
        .await?;
    let entry = caller.entry("app-telemetry.set", "app-telemetry/settings");
    context.store.record_action(entry.with(Some(json!(view(old))), Some(json!(view(new))))).await?;
    show(State(context), caller).await
}

fn view(settings: SetAppTelemetry) -> AppTelemetry {
    AppTelemetry {
        endpoint: settings.endpoint,
        headers: settings.headers.unwrap_or_default().into_keys().collect(),
        image: settings.image.unwrap_or_else(|| IMAGE.to_owned()),
        executable: settings.executable.unwrap_or_else(|| EXECUTABLE.to_owned()),
        ..AppTelemetry::default()
    }
}

/// Merges and validates a change. An error is the field name and a message.
fn apply_change(
    old: SetAppTelemetry,
    mut new: SetAppTelemetry,
) -> Result<SetAppTelemetry, (&'static str, &'static str)> {
    let require = |condition: bool, field, reason| if condition { Ok(()) } else { Err((field, reason)) };
    let parse = |text: &String| {
        Url::parse(text)
            .ok()
            .filter(|it| matches!(it.scheme(), "http" | "https") && !text.contains(['@', '?', '#']))
    };
    let url = new.endpoint.as_ref().or(old.endpoint.as_ref()).and_then(parse);
    let url = url.ok_or((
        "endpoint",
        "expected an OTLP/HTTP URL without credentials or query, such as https://otlp.example.com",
    ))?;
    let base = url.as_str().trim_end_matches('/');
    let is_signal = ["/v1/traces", "/v1/logs", "/v1/metrics"].iter().any(|it| base.ends_with(it));
    require(!is_signal, "endpoint", "give the URL without /v1/traces, /v1/logs or /v1/metrics")?;
    let changes_origin = old.endpoint.as_ref().and_then(parse).is_some_and(|it| it.origin() != url.origin());
    let keeps_headers = new.headers.is_none() && old.headers.as_ref().is_some_and(|it| !it.is_empty());
    require(
        !(changes_origin && keeps_headers),
        "headers",
        "the stored headers belong to another backend; replace or remove them",
    )?;
    new.endpoint = Some(base.to_owned());
    new.headers = new.headers.or(old.headers);
    new.enrolment_token = new.enrolment_token.or(old.enrolment_token);
    let is_value = |it: &String| !it.is_empty() && HeaderValue::from_str(it).is_ok();
    let is_header = |(name, value): (&String, &String)| name.parse::<HeaderName>().is_ok() && is_value(value);
    require(
        new.headers.iter().flatten().all(is_header),
        "headers",
        "each header needs a name such as x-api-key and a one-line value",
    )?;
    require(
        new.enrolment_token.as_ref().is_some_and(is_value),
        "enrolment_token",
        "the Collectors need an enrolment token",
    )?;
    let image = new.image.get_or_insert(old.image.unwrap_or_else(|| IMAGE.to_owned()));
    require(
        image.parse::<ImageRef>().is_ok(),
        "image",
        "expected an image such as otel/opentelemetry-collector-contrib:0.164.0",
    )?;
    let executable = new.executable.get_or_insert(old.executable.unwrap_or_else(|| EXECUTABLE.to_owned()));
    require(executable.starts_with('/'), "executable", "expected an absolute path in the image")?;
    Ok(new)
}
