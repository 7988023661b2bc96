//! Routes for configurations, their secrets, assignments, rollouts and overrides.

mod assignments;
mod base;
mod conditions;
pub(crate) mod config_json;
mod config_secrets;
mod data_preview;
mod drafts;
mod impact;
mod overrides;
mod pipelines;
pub(crate) mod policy;
mod rendered;
mod revisions;
mod rollouts;
pub(crate) mod scope;
pub(super) mod strategy;
mod targeting;
mod upgrades;

pub(crate) use assignments::find;
pub(crate) use revisions::import_files;
pub use rollouts::watch_rollouts;
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

pub(crate) use self::drafts::check_secrets;
use crate::context::Context;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(revisions::list, revisions::create))
        .routes(routes!(revisions::import))
        .routes(routes!(drafts::check_draft))
        .routes(routes!(drafts::diff_drafts))
        .routes(routes!(data_preview::preview_data))
        .routes(routes!(revisions::show, revisions::change, revisions::remove))
        .routes(routes!(revisions::revisions, revisions::add_revision))
        .routes(routes!(revisions::show_revision))
        .routes(routes!(revisions::diff_revisions))
        .routes(routes!(config_secrets::list))
        .routes(routes!(config_secrets::set, config_secrets::remove))
        .routes(routes!(config_secrets::preview))
        .routes(routes!(config_secrets::stage))
        .routes(routes!(assignments::list, assignments::create))
        .routes(routes!(targeting::preview))
        .routes(routes!(assignments::show, assignments::change, assignments::remove))
        .routes(routes!(assignments::set_revision))
        .routes(routes!(assignments::retry))
        .routes(routes!(impact::preview_clear))
        .routes(routes!(impact::preview_delete))
        .routes(routes!(impact::preview_pin))
        .routes(routes!(impact::preview_unpin))
        .routes(routes!(policy::show, policy::set))
        .routes(routes!(rollouts::pause))
        .routes(routes!(rollouts::resume))
        .routes(routes!(rollouts::abort))
        .routes(routes!(rollouts::approve))
        .routes(routes!(rollouts::timeline))
        .routes(routes!(pipelines::agent_pipelines))
        .routes(routes!(pipelines::revision_pipelines))
        .routes(routes!(targeting::agents))
        .routes(routes!(targeting::agent_assignments))
        .routes(routes!(rendered::render_agent_config))
        .routes(routes!(overrides::pin, overrides::unpin))
}
