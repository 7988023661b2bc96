//! Sign-in methods other than a plain password: OpenID Connect for users (`flow`, `recheck`) and for CI jobs (`ci`),
//! and second factors (`totp`). `provider`, `issuer`, `jwt` and `claims` implement the protocol.

mod ci;
mod claims;
mod flow;
mod issuer;
mod jwt;
mod provider;
pub(crate) mod recheck;
mod settings;
pub(crate) mod totp;

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use model::{Role, Scope};
use utoipa_axum::router::OpenApiRouter;

use crate::Context;
use crate::auth::scope_from_api;
use crate::http::problem::ApiError;
use crate::routes;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(flow::methods))
        .routes(routes!(flow::start))
        .routes(routes!(flow::callback))
        .routes(routes!(flow::redeem))
        .routes(routes!(settings::show))
        .routes(routes!(settings::set_provider, settings::delete_provider))
        .routes(routes!(settings::set_group))
        .routes(routes!(settings::delete_group))
        .routes(routes!(settings::set_password_login))
        .routes(routes!(ci::exchange))
        .routes(routes!(ci::list, ci::create))
        .routes(routes!(ci::delete))
        .routes(routes!(totp::log_in))
        .routes(routes!(totp::show, totp::begin))
        .routes(routes!(totp::confirm))
        .routes(routes!(totp::disable))
        .routes(routes!(totp::reset))
        .layer(Extension(Arc::<issuer::Issuers>::default()))
}

/// An error from an OIDC provider, or from validating its response.
#[derive(Debug, thiserror::Error)]
enum OidcError {
    /// The provider sent no usable response.
    #[error("{0}")]
    Unavailable(String),
    /// A token or a response that fails a check.
    #[error("{0}")]
    Invalid(String),
    /// The provider no longer vouches for the user.
    #[error("{0}")]
    Revoked(String),
}

impl From<OidcError> for ApiError {
    fn from(error: OidcError) -> Self {
        match error {
            OidcError::Unavailable(detail) => Self::unavailable(detail, Duration::from_secs(5)),
            OidcError::Invalid(detail) | OidcError::Revoked(detail) => sign_in_failed(detail),
        }
    }
}

fn sign_in_failed(detail: impl Into<String>) -> ApiError {
    ApiError::unauthorized("sign-in-failed", detail)
}

fn invalid(field: &str, detail: impl Into<String>) -> ApiError {
    ApiError::unprocessable(Some(field.to_owned()), detail)
}

/// Truncates and quotes untrusted text for a message.
fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(200).collect::<String>())
}

/// Parses and validates the `role` and `scope` fields.
fn parse_grant(
    role: &str,
    scope: Option<&api_base::scopes::Scope>,
) -> Result<(Role, Option<Scope>), ApiError> {
    let role = role.parse::<Role>().map_err(|error| invalid("role", error.to_string()))?;
    let scope = scope.map(scope_from_api).transpose()?;
    crate::auth::routes::scope::check_role(role, scope.as_ref())?;
    Ok((role, scope))
}

/// Parses a duration field between one second and `max`.
fn parse_duration_field(field: &str, text: &str, max: Duration) -> Result<Duration, ApiError> {
    let parsed = model::duration::parse_duration(text).filter(|it| !it.is_zero() && *it <= max);
    parsed.ok_or_else(|| {
        invalid(field, format!("{field} must be a duration from 1s to {}", model::duration::to_text(max)))
    })
}

/// Validates a field that holds a single line of text.
fn parse_line_field(field: &str, text: &str) -> Result<String, ApiError> {
    if text.is_empty() || text.len() > 512 || text.contains(char::is_control) {
        return Err(invalid(field, format!("{field} must be one line of 1 to 512 bytes")));
    }
    Ok(text.to_owned())
}
