//! /api/v1/users/{name}/sessions: where a user is signed in. Users manage their own; administrators manage all.

use api_base::session::{UserSession, UserSessionList};
use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use model::{Role, TokenHash};
use store::{AuditEntry, StoreError};

use crate::auth::PresentedSecret;
use crate::clock::{self, rfc3339};
use crate::http::caller::Caller;
use crate::http::context::Context;
use crate::http::problem::ApiError;
use crate::http::request::{PathParam, PathParams};

/// Lists a user's sessions. Requires that user's login session, or the admin role.
#[utoipa::path(get, path = "/users/{name}/sessions", operation_id = "list_user_sessions", tag = "access",
    params(("name" = String, Path, description = "The user's name.")),
    responses((status = OK, description = "The sessions, newest first.", body = UserSessionList)))]
pub(super) async fn list(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<Json<UserSessionList>, ApiError> {
    let own = caller.presented().secret().hash();
    let items = load(&context, &caller, &name).await?.into_iter().map(|session| UserSession {
        id: id_of(session.hash),
        created_at: rfc3339(session.created_at),
        expires_at: rfc3339(session.expires_at),
        current: session.hash == own,
    });
    Ok(Json(UserSessionList { items: items.collect() }))
}

/// Ends a session. Requires that user's login session, or the admin role.
#[utoipa::path(delete, path = "/users/{name}/sessions/{id}", operation_id = "revoke_user_session", tag = "access",
    params(("name" = String, Path, description = "The user's name."),
        ("id" = String, Path, description = "The session's ID.")),
    responses((status = NO_CONTENT, description = "Ended. The session's open streams are closed.")))]
pub(super) async fn revoke(
    State(context): State<Context>,
    caller: Caller,
    PathParams((name, id)): PathParams<(String, String)>,
) -> Result<StatusCode, ApiError> {
    let sessions = load(&context, &caller, &name).await?;
    let session = sessions.iter().find(|session| id_of(session.hash) == id);
    let session =
        session.ok_or_else(|| ApiError::not_found("there is no such session; it may have ended"))?;
    let entry = caller.entry("user.revoke-session", format!("user/{name}"));
    context.store.delete_session(session.hash, entry).await?;
    context.notify_access_changed();
    Ok(StatusCode::NO_CONTENT)
}

async fn load(context: &Context, caller: &Caller, name: &str) -> Result<Vec<store::NewSession>, ApiError> {
    if !caller.session().is_ok_and(|session| session.user_name == name) {
        caller.require(Role::Admin)?;
    }
    let user = context.store.user_by_name(name).await?;
    let user = user.ok_or_else(|| ApiError::not_found("there is no such user"))?;
    Ok(context.store.sessions_of(user.id, clock::wall()).await?)
}

fn id_of(hash: TokenHash) -> String {
    hex::encode(&hash.0[..8])
}

/// The session that a login in this browser replaces.
pub(crate) fn cookie_session(headers: &HeaderMap) -> Option<TokenHash> {
    let Some(PresentedSecret::Cookie(secret)) = PresentedSecret::find(headers) else { return None };
    Some(secret.hash())
}

/// Ends the session whose cookie a login replaces. Nobody could sign out of it afterwards.
pub(crate) async fn end_replaced(context: &Context, replaced: Option<TokenHash>) -> Result<(), StoreError> {
    let Some(hash) = replaced else { return Ok(()) };
    let Some(session) = context.store.session(hash, clock::wall()).await? else { return Ok(()) };
    let entry =
        AuditEntry::system(clock::now(), "user.revoke-session", format!("user/{}", session.user_name));
    context.store.delete_session(session.hash, entry).await?;
    context.notify_access_changed();
    Ok(())
}
