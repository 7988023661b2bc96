//! volumes.

use utoipa_axum::router::OpenApiRouter;

use crate::Context;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
}

pub(crate) async fn run(_context: Context) {}
