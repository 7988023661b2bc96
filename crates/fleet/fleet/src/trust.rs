//! Routes for agent approvals, approval rules, certificates and the client CA.

mod agents;
mod policy;

use server_base::http::problem::ApiError;
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

use crate::context::Context;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(policy::status))
        .routes(routes!(policy::change))
        .routes(routes!(policy::add_rule))
        .routes(routes!(policy::remove_rule))
        .routes(routes!(policy::rotate_ca))
        .routes(routes!(policy::retire_ca))
        .routes(routes!(agents::list))
        .routes(routes!(agents::show))
        .routes(routes!(agents::decide))
}

/// Runs a change to completion even if the client disconnects, so that a commit always reaches live sessions.
async fn detached<T, E>(change: impl Future<Output = Result<T, E>> + Send + 'static) -> Result<T, ApiError>
where
    T: Send + 'static,
    E: Into<ApiError> + Send + 'static,
{
    tokio::spawn(change).await.map_err(|error| ApiError::internal(&error))?.map_err(Into::into)
}
