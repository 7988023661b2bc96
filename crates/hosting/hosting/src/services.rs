//! Routes for projects, deployments, services, their files and their logs.

pub(crate) mod actions;
pub(crate) mod addresses;
mod adoption;
pub mod apps;
mod canary;
pub mod kinds;
mod project_actions;
mod project_files;
mod project_source;
mod projects;
mod registry_grants;
pub mod service_json;
mod service_logs;
mod unattended;

use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

pub use self::actions::require_own_hosts;
pub use self::projects::{deployment_response, find, find_deployment, project_name};
use crate::context::Context;
use crate::context::plans::with_plan;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(projects::list))
        .routes(routes!(projects::show))
        .merge(with_plan(routes!(projects::remove)))
        .merge(with_plan(routes!(project_actions::restart)))
        .merge(with_plan(routes!(project_actions::stop)))
        .merge(with_plan(routes!(project_actions::start)))
        .routes(routes!(kinds::set))
        .routes(routes!(projects::plan))
        .routes(routes!(projects::deploy))
        .routes(routes!(apps::write))
        .routes(routes!(adoption::show))
        .routes(routes!(adoption::compose_projects))
        .routes(routes!(projects::deployments))
        .routes(routes!(projects::show_deployment))
        .merge(with_plan(routes!(projects::abort)))
        .routes(routes!(canary::list))
        .merge(with_plan(routes!(canary::approve)))
        .routes(routes!(actions::list))
        .routes(routes!(actions::show))
        .merge(with_plan(routes!(actions::remove)))
        .routes(routes!(actions::releases))
        .merge(with_plan(routes!(actions::roll_back)))
        .merge(with_plan(routes!(actions::scale)))
        .merge(with_plan(routes!(actions::restart)))
        .merge(with_plan(routes!(actions::stop)))
        .merge(with_plan(routes!(actions::start)))
        .routes(routes!(project_source::show))
        .routes(routes!(project_source::choices))
        .routes(routes!(project_source::parse_variables))
        .routes(routes!(project_source::variables, project_source::change_variables))
        .routes(routes!(service_logs::show))
        .routes(routes!(service_logs::read))
        .routes(routes!(project_files::list))
        .routes(routes!(project_files::set, project_files::remove))
        .routes(routes!(project_files::registries, project_files::set_registry))
        .routes(routes!(project_files::remove_registry))
        .routes(routes!(registry_grants::list))
        .routes(routes!(registry_grants::change))
}
