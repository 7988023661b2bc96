//! `POST /api/v1/app-telemetry/token`: the telemetry settings, together with an enrolment token for their Collectors.

use axum::Json;
use axum::extract::State;
use axum::http::Method;
use hosting_api::services::telemetry::{AppTelemetry, SetAppTelemetry};
use model::Role;
use serde::Deserialize;
use serde_json::{Value, json};
use server_base::http::caller::Caller;
use server_base::http::request::Body;

use super::{Forms, StepError};

/// A replaced container is a new agent, so the old one expires.
const AGENT_EXPIRY_SECONDS: u64 = 3600;

#[derive(Deserialize)]
struct Token {
    id: String,
    token: String,
}

/// Like `PATCH /app-telemetry`, with a new enrolment token for the Collectors. Requires the admin role.
#[utoipa::path(post, path = "/app-telemetry/token", operation_id = "set_app_telemetry_with_token", tag = "services",
    request_body = SetAppTelemetry, responses((status = OK, description = "The settings.", body = AppTelemetry)))]
pub(super) async fn set_with_token(
    State(forms): State<Forms>,
    caller: Caller,
    Body(mut change): Body<SetAppTelemetry>,
) -> Result<Json<AppTelemetry>, StepError> {
    caller.require(Role::Admin)?;
    // Even a revoked token stays in the list, so the settings are checked first.
    change.enrolment_token = Some("pending".to_owned());
    hosting::check_app_telemetry(&forms.hosting, change.clone()).await?;
    let label =
        change.project.as_ref().map_or("app telemetry".to_owned(), |project| format!("telemetry {project}"));
    let new = json!({
        "label": label, "agent_labels": { "role": "app-telemetry" }, "agent_expiry_seconds": AGENT_EXPIRY_SECONDS,
    });
    let Token { id, token } = forms.call(&caller, Method::POST, "/tokens", new).await?;
    change.enrolment_token = Some(token);
    let saved = forms.call(&caller, Method::PATCH, "/app-telemetry", json!(change)).await;
    if saved.as_ref().is_err_and(StepError::is_refusal) {
        forms.call::<Value>(&caller, Method::DELETE, &format!("/tokens/{id}"), Value::Null).await?;
    }
    saved.map(Json)
}
