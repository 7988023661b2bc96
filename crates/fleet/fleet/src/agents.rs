//! Routes for the agent inventory, labels, saved views and the overview.

mod history;
mod inventory;
mod labels;
mod messages;
mod overview;
mod views;

use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

use crate::context::Context;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(overview::show))
        .routes(routes!(overview::ca))
        .routes(routes!(inventory::list))
        .routes(routes!(inventory::attribute_keys))
        .routes(routes!(inventory::forget_many))
        .routes(routes!(inventory::show, inventory::forget))
        .routes(routes!(history::timeline))
        .routes(routes!(history::messages))
        .routes(routes!(labels::show, labels::replace))
        .routes(routes!(labels::change))
        .routes(routes!(labels::preview))
        .routes(routes!(views::list, views::create))
        .routes(routes!(views::remove))
}
