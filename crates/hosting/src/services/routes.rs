//! Routes for projects, deployments, services, their files and their logs.

mod adoption;
mod canary;
mod project_files;
mod project_source;
mod projects;
mod registry_grants;
pub(crate) mod service_json;
mod service_logs;
pub(crate) mod services;

use api::configs::ConfigProblem;
use server_base::http::problem::ApiError;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(crate) use self::projects::{deployment_response, find, project_name};
use super::deploy::DeployError;
use crate::context::Context;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(projects::list))
        .routes(routes!(projects::show, projects::remove))
        .routes(routes!(projects::plan))
        .routes(routes!(projects::deploy))
        .routes(routes!(adoption::show))
        .routes(routes!(adoption::compose_projects))
        .routes(routes!(projects::deployments))
        .routes(routes!(projects::show_deployment))
        .routes(routes!(projects::abort))
        .routes(routes!(canary::list))
        .routes(routes!(canary::approve))
        .routes(routes!(services::list))
        .routes(routes!(services::show, services::remove))
        .routes(routes!(services::releases))
        .routes(routes!(services::roll_back))
        .routes(routes!(services::scale))
        .routes(routes!(services::restart))
        .routes(routes!(services::stop))
        .routes(routes!(services::start))
        .routes(routes!(project_source::show))
        .routes(routes!(project_source::variables, project_source::change_variables))
        .routes(routes!(service_logs::show))
        .routes(routes!(project_files::list))
        .routes(routes!(project_files::set, project_files::remove))
        .routes(routes!(project_files::registries, project_files::set_registry))
        .routes(routes!(project_files::remove_registry))
        .routes(routes!(registry_grants::list))
        .routes(routes!(registry_grants::change))
}

impl From<DeployError> for ApiError {
    fn from(error: DeployError) -> Self {
        match error {
            DeployError::Files(problems) => {
                let detail = format!("the Compose files cannot be deployed: {}", summarize(&problems));
                Self::unprocessable(Some("files".to_owned()), detail)
                    .with_problems(problems.into_iter().map(problem).collect())
            }
            DeployError::Input(detail) => Self::unprocessable(None, detail),
            DeployError::Refused(reasons) => Self::conflict(reasons.join("; ")),
            DeployError::NotFound(detail) => Self::not_found(detail),
            DeployError::Store(error) => error.into(),
            DeployError::File(error) => Self::internal(&error),
        }
    }
}

/// Summarizes problems as the first error and the number of others.
fn summarize(problems: &[compose::Problem]) -> String {
    let errors: Vec<&compose::Problem> =
        problems.iter().filter(|it| it.severity == model::document::Severity::Error).collect();
    match errors.as_slice() {
        [] => "validation failed".to_owned(),
        [first] => first.to_string(),
        [first, rest @ ..] => format!("{first} (and {} more)", rest.len()),
    }
}

fn problem(problem: compose::Problem) -> ConfigProblem {
    let path = if problem.path.is_empty() { String::new() } else { format!("{}: ", problem.path) };
    ConfigProblem {
        file: problem.file,
        line: problem.line,
        column: problem.column,
        severity: problem.severity.to_string(),
        message: format!("{path}{}", problem.text),
    }
}
