//! The settings for `x-muster.telemetry`, stored as sealed documents. They apply to a project when it is deployed.
//! A project's operators can read its Collector's credentials, so a team's project gets only those that were set for it.

mod collector;

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderName, HeaderValue};
use hosting_api::services::telemetry::{AppTelemetry, ProjectBackend, SetAppTelemetry};
use hosting_model::ImageRef;
use hosting_model::hosting::ProjectSnapshot;
use model::Role;
use model::scope::owning_project;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::Body;
use server_base::routes;
use store::StoreError;
use url::Url;
use utoipa_axum::router::OpenApiRouter;

use crate::context::Context;

pub(crate) const SEALED_AS: &str = "app-telemetry";
pub(crate) const OWN_SEALED_AS: &str = "app-telemetry-projects";
const IMAGE: &str = "otel/opentelemetry-collector-contrib:0.167.0";
const EXECUTABLE: &str = "/otelcol-contrib";

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(show, set))
}

struct Settings {
    /// For the projects in no scope.
    shared: Option<SetAppTelemetry>,
    /// By project.
    own: BTreeMap<String, SetAppTelemetry>,
}

impl Settings {
    async fn load(context: &Context) -> Result<Self, StoreError> {
        let own = open(context, OWN_SEALED_AS).await?.unwrap_or_default();
        Ok(Self { shared: open(context, SEALED_AS).await?, own })
    }

    /// What a change starts from.
    fn base_for(&self, project: Option<&str>) -> SetAppTelemetry {
        let shared = self.shared.clone().unwrap_or_default();
        let Some(project) = project else { return shared };
        let without_credentials = SetAppTelemetry { headers: None, enrolment_token: None, ..shared };
        self.own.get(project).cloned().unwrap_or(without_credentials)
    }

    /// Lets the teams that already have the shared credentials keep them, so that new ones do not reach them.
    async fn detach_teams(&mut self, context: &Context) -> Result<(), StoreError> {
        let Some(shared) = &self.shared else { return Ok(()) };
        for snapshot in context.store.project_snapshots().await? {
            let project = owning_project(&snapshot.project.name);
            if has_collector(&snapshot) && is_in_scope(context, project).await? {
                self.own.entry(project.to_owned()).or_insert_with(|| shared.clone());
            }
        }
        Ok(())
    }
}

async fn open<T: DeserializeOwned>(context: &Context, name: &str) -> Result<Option<T>, StoreError> {
    let Some(sealed) = context.store.secret(name).await? else { return Ok(None) };
    let opened = context.sealer.open(name, &sealed).ok();
    opened.and_then(|it| serde_json::from_slice(&it).ok()).ok_or(StoreError::Corrupt("telemetry settings"))
}

async fn save(context: &Context, name: &str, document: Value) -> Result<(), ApiError> {
    let sealed = context.sealer.seal(name, document.to_string().as_bytes());
    let sealed = sealed.map_err(|error| ApiError::internal(&error))?;
    Ok(context.store.put_secret(name, sealed, clock::now()).await?)
}

async fn is_in_scope(context: &Context, project: &str) -> Result<bool, StoreError> {
    Ok(context.store.scopes().await?.iter().any(|scope| scope.allows_project(project)))
}

pub(crate) fn has_collector(snapshot: &ProjectSnapshot) -> bool {
    snapshot.services.iter().filter_map(|it| snapshot.desired(it).release).any(|it| it.spec.is_collector())
}

/// Shows where projects send their telemetry, without credentials.
#[utoipa::path(get, path = "/app-telemetry", operation_id = "show_app_telemetry", tag = "services",
    responses((status = OK, description = "The settings.", body = AppTelemetry)))]
async fn show(State(context): State<Context>, _: Caller) -> Result<Json<AppTelemetry>, ApiError> {
    let Settings { shared, own } = Settings::load(&context).await?;
    let mut response = view(shared.unwrap_or_default());
    for (project, settings) in own {
        let AppTelemetry { endpoint, headers, .. } = view(settings);
        response.backends.push(ProjectBackend { project, endpoint: endpoint.unwrap_or_default(), headers });
    }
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
    Body(mut change): Body<SetAppTelemetry>,
) -> Result<Json<AppTelemetry>, ApiError> {
    caller.require(Role::Admin)?;
    let project = change.project.take().as_deref().map(crate::services::project_name).transpose()?;
    let mut settings = Settings::load(&context).await?;
    let old = settings.base_for(project.as_deref());
    let new = apply_change(old.clone(), change).map_err(invalid)?;
    match &project {
        Some(project) => drop(settings.own.insert(project.clone(), new.clone())),
        None => settings.detach_teams(&context).await?,
    }
    save(&context, OWN_SEALED_AS, json!(settings.own)).await?;
    if project.is_none() {
        save(&context, SEALED_AS, json!(new)).await?;
    }
    let object = format!("app-telemetry/{}", project.as_deref().unwrap_or("settings"));
    let entry = caller.entry("app-telemetry.set", object);
    context.store.record_action(entry.with(Some(json!(view(old))), Some(json!(view(new))))).await?;
    show(State(context), caller).await
}

/// Refuses what `PATCH /app-telemetry` would, and changes nothing.
pub async fn check_app_telemetry(context: &Context, change: SetAppTelemetry) -> Result<(), ApiError> {
    let project = change.project.as_deref().map(crate::services::project_name).transpose()?;
    let old = Settings::load(context).await?.base_for(project.as_deref());
    apply_change(old, change).map(drop).map_err(invalid)
}

fn invalid((field, reason): (&str, &str)) -> ApiError {
    ApiError::unprocessable(Some(field.to_owned()), reason)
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
        "expected an image such as otel/opentelemetry-collector-contrib:0.167.0",
    )?;
    let executable = new.executable.get_or_insert(old.executable.unwrap_or_else(|| EXECUTABLE.to_owned()));
    require(executable.starts_with('/'), "executable", "expected an absolute path in the image")?;
    Ok(new)
}
