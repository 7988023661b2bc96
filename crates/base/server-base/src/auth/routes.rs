//! Routes for sessions, users and API tokens.

mod api_tokens;
mod invites;
mod passwords;
pub(super) mod scope;
pub(super) mod session;
pub(super) mod user_sessions;
mod users;

use utoipa_axum::router::OpenApiRouter;

use crate::Context;
use crate::routes;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(session::log_in, session::show, session::log_out))
        .routes(routes!(session::change_password))
        .routes(routes!(invites::accept))
        .routes(routes!(scope::show))
        .routes(routes!(users::list, users::create))
        .routes(routes!(users::show, users::change, users::delete))
        .routes(routes!(users::created_access))
        .routes(routes!(users::take_over))
        .routes(routes!(user_sessions::list))
        .routes(routes!(user_sessions::revoke))
        .routes(routes!(api_tokens::list, api_tokens::create))
        .routes(routes!(api_tokens::revoke))
        .merge(super::sign_in::router())
}
