//! Maps deployment errors to API errors.

use api_base::problem::ConfigProblem;
use server_base::http::problem::ApiError;

use super::DeployError;

impl From<DeployError> for ApiError {
    fn from(error: DeployError) -> Self {
        match error {
            DeployError::Files(problems) => {
                let detail = summarize(&problems);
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
pub(super) fn summarize(problems: &[compose::Problem]) -> String {
    let errors: Vec<&compose::Problem> =
        problems.iter().filter(|it| it.severity == model::document::Severity::Error).collect();
    let cause = match errors.as_slice() {
        [] => "validation failed".to_owned(),
        [first] => first.to_string(),
        [first, rest @ ..] => format!("{first} (and {} more)", rest.len()),
    };
    format!("the Compose files cannot be deployed: {cause}")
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
