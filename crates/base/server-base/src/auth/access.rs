//! Resolves a secret to a session or API token. Runs on every request, so that revocation takes effect immediately.

use std::time::Duration;

use axum::extract::MatchedPath;
use axum::http::request::Parts;
use model::{ApiTokenText, RunningTime, Scope, Session};
use store::{ApiAccess, Store, StoreError};

use super::session::PresentedSecret;
use crate::clock;
use crate::http::openapi::BASE;
use crate::http::problem::ApiError;

/// Resolution of a token's last-used time.
const LAST_USED_RESOLUTION: Duration = Duration::from_secs(60);

/// The authenticated identity behind a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Access {
    /// A user's login session.
    Session(Session),
    ApiToken(ApiAccess),
}

impl Access {
    /// The scope of the role, or `None` if it is unrestricted.
    pub const fn scope(&self) -> Option<&Scope> {
        match self {
            Self::Session(session) => session.scope.as_ref(),
            Self::ApiToken(access) => access.scope.as_ref(),
        }
    }

    /// Limits a user who lacks a required second factor to the routes under `/session`, where they can add one.
    pub(crate) fn require_second_factor(&self, request: &Parts) -> Result<(), ApiError> {
        let route = request.extensions.get::<MatchedPath>().map_or("", MatchedPath::as_str);
        let route = route.strip_prefix(BASE).unwrap_or(route);
        match self {
            Self::Session(session) if session.lacks_totp && route.split('/').nth(1) != Some("session") => {
                Err(ApiError::forbidden(
                    "this server requires a second factor; add one with muster totp enable",
                ))
            }
            _ => Ok(()),
        }
    }

    /// Looks up a presented secret. Returns `None` if it is not valid.
    pub async fn authenticate(
        store: &Store,
        presented: &PresentedSecret,
        now: RunningTime,
    ) -> Result<Option<Self>, StoreError> {
        let secret = presented.secret();
        if !secret.as_str().starts_with(ApiTokenText::PREFIX) {
            return Ok(store.session(secret.hash(), clock::wall()).await?.map(Self::Session));
        }
        // Browsers never hold API tokens, so one in a cookie is not legitimate.
        if matches!(presented, PresentedSecret::Cookie(_)) {
            return Ok(None);
        }
        let access = store.api_access(secret.hash(), clock::wall()).await?;
        if let Some(ApiAccess { token, .. }) = &access
            && token.last_used_at.is_none_or(|at| now.since(at) >= LAST_USED_RESOLUTION)
            && let Err(error) = store.touch_api_token(token.id, now).await
        {
            // Reads must keep working when the disk is full.
            tracing::debug!(error = &error as &dyn std::error::Error, "cannot record token use");
        }
        Ok(access.map(Self::ApiToken))
    }
}
