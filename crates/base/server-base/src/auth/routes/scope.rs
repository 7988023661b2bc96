//! /api/v1/session/scope, and scopes in request and response bodies.

use api_base::scopes::SessionScope;
use axum::Json;
use model::{Role, Scope};

use crate::http::caller::Caller;
use crate::http::problem::ApiError;

/// Shows where the caller's role applies.
#[utoipa::path(get, path = "/session/scope", operation_id = "show_session_scope", tag = "access",
    responses((status = OK, description = "The caller's scope.", body = SessionScope)))]
pub(super) async fn show(caller: Caller) -> Json<SessionScope> {
    let response = SessionScope { scope: caller.scope().map(scope_to_api) };
    Json(response)
}

/// Converts a scope to its API form.
pub fn scope_to_api(scope: &Scope) -> api_base::scopes::Scope {
    fn texts<'s, T: Clone + Into<String> + 's>(set: impl IntoIterator<Item = &'s T>) -> Vec<String> {
        set.into_iter().cloned().map(Into::into).collect()
    }
    api_base::scopes::Scope {
        projects: texts(&scope.projects),
        hosts: texts(&scope.hosts),
        agents: texts(&scope.agents),
        configs: texts(&scope.configs),
        domains: scope.domains.as_ref().map(texts),
    }
}

/// Parses the `scope` field of a request body.
pub fn scope_from_api(scope: &api_base::scopes::Scope) -> Result<Scope, ApiError> {
    Scope::parse(&scope.projects, &scope.hosts, &scope.agents, &scope.configs)
        .and_then(|parsed| parsed.with_domains(scope.domains.as_deref()))
        .map_err(|error| ApiError::unprocessable(Some("scope".to_owned()), error.to_string()))
}

/// Rejects a role that cannot have a scope.
pub(crate) fn check_role(role: Role, scope: Option<&Scope>) -> Result<(), ApiError> {
    if Scope::cap(role, scope) == role {
        return Ok(());
    }
    let detail = "the admin role cannot have a scope; use operator or viewer, or remove the scope";
    Err(ApiError::unprocessable(Some("role".to_owned()), detail))
}
