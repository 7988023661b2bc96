//! `POST /api/v1/sources/{name}/domain`: the domain of a Git source's app, together with its password.

use api_base::client::percent_encode;
use axum::Json;
use axum::extract::State;
use axum::http::Method;
use hosting_api::services::apps::{App, SiteLogin, SourceDomain};
use hosting_api::services::git::{SavedSource, SetSource, Source};
use model::Role;
use serde_json::{Value, json};
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};

use super::{Forms, StepError, site_password};

/// Changes the domain that a Git source adds to its app, and sets its password. A refusal changes neither. Requires an
/// administrator's session.
#[utoipa::path(post, path = "/sources/{name}/domain", operation_id = "set_source_domain", tag = "sources",
    request_body = SourceDomain, params(("name" = String, Path, description = "The source's name.")),
    responses((status = OK, description = "The source.", body = SavedSource)))]
pub(super) async fn change(
    State(forms): State<Forms>,
    caller: Caller,
    PathParam(name): PathParam,
    Body(body): Body<SourceDomain>,
) -> Result<Json<SavedSource>, StepError> {
    caller.require(Role::Admin)?;
    caller.require_session()?;
    let path = format!("/sources/{}", percent_encode(&name));
    let source: Source = forms.call(&caller, Method::GET, &path, Value::Null).await?;
    let old_rules = match (body.domain.clone(), body.user, body.password) {
        (_, _, None) => None,
        (Some(domain), Some(user), Some(password)) => {
            Some(site_password::set(&forms, &caller, &SiteLogin { domain, user, password }).await?)
        }
        _ => {
            let detail = "a password needs a domain and a user";
            return Err(ApiError::unprocessable(Some("password".to_owned()), detail).into());
        }
    };
    let app = App { domain: body.domain, ..source.app.unwrap_or_default() };
    let new = SetSource { settings: source.settings, app: Some(app), ..SetSource::default() };
    let saved = forms.call(&caller, Method::PUT, &path, json!(new)).await;
    if let Some(old) = old_rules.filter(|_| saved.as_ref().is_err_and(StepError::is_refusal)) {
        site_password::restore(&forms, &caller, old).await?;
    }
    saved.map(Json)
}
