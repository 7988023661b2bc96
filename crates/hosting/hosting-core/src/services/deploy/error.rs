//! Why a deployment cannot start, and the API error for each cause.

use api_base::problem::ConfigProblem;
use compose::{Problem, Severity};
use server_base::http::problem::ApiError;
use store::StoreError;

use super::{PlanRefusal, render};
use crate::services::files::FileError;

/// Reasons why a deployment cannot start.
#[derive(Debug, thiserror::Error)]
pub enum DeployError {
    /// The Compose files are invalid.
    #[error("{}", summarize(.0))]
    Files(Vec<Problem>),
    /// Another part of the request is invalid.
    #[error("{0}")]
    Input(String),
    /// The deployment could not complete.
    #[error("{}", render(.0).join("; "))]
    Refused(Vec<PlanRefusal>),
    /// The project, service or release does not exist.
    #[error("{0}")]
    NotFound(String),
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A secret or config file cannot be stored.
    #[error("cannot store a project file")]
    File(#[from] FileError),
}

impl DeployError {
    pub(crate) fn no_project(project: &str) -> Self {
        Self::NotFound(format!("there is no project {project}"))
    }

    pub(crate) fn no_service(project: &str, service: &str) -> Self {
        Self::NotFound(format!("there is no service {project}/{service}"))
    }

    pub(crate) fn not_deployed(project: &str) -> Self {
        Self::NotFound(format!("{project} has not been deployed yet"))
    }
}

impl From<PlanRefusal> for DeployError {
    fn from(refusal: PlanRefusal) -> Self {
        Self::Refused(vec![refusal])
    }
}

impl From<DeployError> for ApiError {
    fn from(error: DeployError) -> Self {
        match error {
            DeployError::Files(problems) => {
                let detail = summarize(&problems);
                Self::unprocessable(Some("files".to_owned()), detail)
                    .with_problems(problems.into_iter().map(problem_to_api).collect())
            }
            DeployError::Input(detail) => Self::unprocessable(None, detail),
            DeployError::Refused(_) => Self::conflict(error.to_string()),
            DeployError::NotFound(detail) => Self::not_found(detail),
            DeployError::Store(error) => error.into(),
            DeployError::File(error) => Self::internal(&error),
        }
    }
}

/// Summarizes problems as the first error and the number of others.
fn summarize(problems: &[Problem]) -> String {
    let errors: Vec<&Problem> =
        problems.iter().filter(|problem| problem.severity == Severity::Error).collect();
    let cause = match errors.as_slice() {
        [] => "validation failed".to_owned(),
        [first] => first.to_string(),
        [first, rest @ ..] => format!("{first} (and {} more)", rest.len()),
    };
    format!("the Compose files cannot be deployed: {cause}")
}

fn problem_to_api(problem: Problem) -> ConfigProblem {
    let path = if problem.path.is_empty() { String::new() } else { format!("{}: ", problem.path) };
    ConfigProblem {
        file: problem.file,
        line: problem.line,
        column: problem.column,
        severity: problem.severity.to_string(),
        message: format!("{path}{}", problem.text),
    }
}
