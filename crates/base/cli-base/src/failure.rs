//! Command failures: an exit code for scripts, and a message with an optional hint for the user.

use std::process::ExitCode;

use api_base::ClientError;
use api_base::problem::{ConfigProblem, Problem};

use crate::output;

/// Why a command failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    kind: Kind,
    message: String,
    hint: Option<String>,
}

/// Failure category. Each has the same exit code in every command; see `Kind::code`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A general failure of this machine, the network or the server.
    Failed,
    /// Invalid command line or flag value.
    Usage,
    /// Invalid file content.
    Content,
    /// Not possible in the current state, or a concurrent change.
    Conflict,
    /// The user declined the confirmation prompt.
    Declined,
    /// The named resource does not exist.
    NotFound,
    /// Permission denied, not logged in, or untrusted server.
    Refused,
    /// Partial success: some items failed, or a rollout stopped.
    Partial,
    /// The wait timed out; the operation continues.
    TimedOut,
    /// A condition is false.
    Unhealthy,
    /// No condition is false, but one is unknown.
    Unknown,
}

impl Kind {
    /// The exit code. The table is in docs/reference/exit-codes.md too.
    pub(crate) const fn code(self) -> u8 {
        match self {
            Self::Failed | Self::Content | Self::Conflict | Self::Declined => 1,
            Self::Usage => 2,
            Self::NotFound => 3,
            Self::Refused => 4,
            Self::Partial => 5,
            Self::TimedOut => 6,
            Self::Unhealthy => 7,
            Self::Unknown => 8,
        }
    }

    /// Classifies a client error.
    fn of(error: &ClientError) -> Self {
        match error {
            ClientError::Problem(problem) => Self::of_problem(problem),
            ClientError::Unreachable { .. } | ClientError::Unexpected { .. } => Self::Failed,
            ClientError::Untrusted { .. } | ClientError::Credential { .. } => Self::Refused,
            ClientError::Url(_) => Self::Usage,
        }
    }

    fn of_problem(problem: &Problem) -> Self {
        match (problem.status, problem.field.as_deref()) {
            (401 | 403, _) => Self::Refused,
            (404, _) => Self::NotFound,
            // A malformed ID is reported like an unknown one.
            (400, Some("uid" | "id" | "path")) => Self::NotFound,
            // Wrong current password in a password change.
            (422, Some("current")) => Self::Refused,
            (422, _) if !problem.problems.is_empty() => Self::Content,
            (413, _) => Self::Content,
            (400 | 422, _) => Self::Usage,
            (409 | 412, _) => Self::Conflict,
            _ => Self::Failed,
        }
    }
}

impl Failure {
    pub fn new(kind: Kind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), hint: None }
    }

    /// Adds a line that tells the user what to do.
    pub fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }

    /// Prefixes the message with a location, such as a file path.
    pub fn at(self, location: &str) -> Self {
        Self { message: format!("{location}: {}", self.message), ..self }
    }

    /// A general failure (exit code 1) from an error and its sources.
    pub fn of(error: &dyn std::error::Error) -> Self {
        let mut message = error.to_string();
        let mut cause = error.source();
        while let Some(next) = cause {
            message.push_str(": ");
            message.push_str(&next.to_string());
            cause = next.source();
        }
        Self::new(Kind::Failed, message)
    }

    /// A failure for invalid configuration files: the first error, and the number of others.
    pub fn of_problems(problems: &[ConfigProblem]) -> Self {
        let errors: Vec<_> = problems.iter().filter(|one| one.severity == "error").collect();
        let first = errors.first().map_or_else(String::new, |one| output::problem(one));
        let failure = Self::new(Kind::Content, first);
        match errors.len() {
            0 | 1 => failure,
            count => failure.hint(format!("And {} more: muster configs check -f PATH shows all.", count - 1)),
        }
    }

    /// A usage error.
    pub fn usage(error: impl std::fmt::Display) -> Self {
        Self::new(Kind::Usage, error.to_string())
    }

    /// Prints the failure and returns its exit code.
    pub fn report(&self) -> ExitCode {
        crate::output::note(&format!("muster: {}", self.message));
        if let Some(hint) = &self.hint {
            crate::output::note(hint);
        }
        ExitCode::from(self.kind.code())
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        if let ClientError::Problem(problem) = &error
            && !problem.problems.is_empty()
        {
            return Self::of_problems(&problem.problems);
        }
        let failure = Self::new(Kind::of(&error), error.to_string());
        match &error {
            ClientError::Problem(problem) => match problem.status {
                401 => failure.hint("Run: muster login <url>, or set MUSTER_TOKEN to an API token."),
                404 => match list_command(&problem.detail) {
                    Some(command) => failure.hint(format!("See `muster {command}`.")),
                    None => failure,
                },
                412 => failure.hint("Review the current state, then retry."),
                _ => failure,
            },
            ClientError::Credential { advice, .. } => failure.hint(advice),
            ClientError::Unreachable { url, reason } => failure.hint(unreachable_hint(url, reason)),
            ClientError::Untrusted { .. } => failure
                .hint("Run: muster login <url> --fingerprint <the fingerprint that the server printed>"),
            ClientError::Unexpected { .. } => failure.hint(
                "Use the console URL (port 5050), such as https://muster.example.org:5050, not the OpAMP \
                 URL.",
            ),
            ClientError::Url(_) => failure,
        }
    }
}

/// Resource names in the server's not-found messages, and the commands that list them.
pub const LIST_COMMANDS: [(&str, &str); 13] = [
    ("agent ", "agents list"),
    ("rollout ", "rollouts list"),
    ("configuration ", "configs list"),
    ("deployment ", "deployments list"),
    ("enrolment token ", "tokens list"),
    ("API token ", "api-tokens list"),
    ("host ", "hosts list"),
    ("join token ", "hosts tokens list"),
    ("project ", "projects list"),
    ("secret ", "secrets list"),
    ("service ", "services list"),
    ("such user", "users list"),
    ("view ", "views list"),
];

/// The command that lists the kind of resource named in a not-found message.
fn list_command(detail: &str) -> Option<&'static str> {
    let resource = detail.strip_prefix("there is no ")?;
    LIST_COMMANDS.iter().find(|(noun, _)| resource.starts_with(noun)).map(|(_, command)| *command)
}

/// A hint for an unreachable server. A wrong URL scheme shows up as a protocol error, which the libraries expose only
/// as text.
fn unreachable_hint(url: &str, reason: &str) -> &'static str {
    if url.starts_with("http://") && reason.contains("invalid HTTP version") {
        return "That port does not serve plain HTTP; if it uses TLS, use https://";
    }
    if url.starts_with("https://") && reason.contains("InvalidContentType") {
        return "That port does not serve TLS; use http://";
    }
    "Check that the server is running, or set another URL with --url."
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem(status: u16, field: Option<&str>) -> ClientError {
        ClientError::Problem(Box::new(Problem {
            kind: String::new(),
            title: String::new(),
            status,
            detail: String::new(),
            field: field.map(str::to_owned),
            problems: Vec::new(),
        }))
    }

    #[test]
    fn not_found_errors_suggest_the_list_command() {
        assert_eq!(list_command("there is no host eu-9"), Some("hosts list"));
        assert_eq!(list_command("there is no join token 9"), Some("hosts tokens list"));
        assert_eq!(list_command("there is no hostage"), None);
        assert_eq!(list_command("edge has no revision 9"), None);
    }

    fn code(error: ClientError) -> u8 {
        Failure::from(error).kind.code()
    }

    #[test]
    fn each_kind_has_its_exit_code() {
        for (kind, code) in [
            (Kind::Failed, 1),
            (Kind::Content, 1),
            (Kind::Conflict, 1),
            (Kind::Declined, 1),
            (Kind::Usage, 2),
            (Kind::NotFound, 3),
            (Kind::Refused, 4),
            (Kind::Partial, 5),
            (Kind::TimedOut, 6),
        ] {
            assert_eq!(kind.code(), code, "{kind:?}");
        }
    }

    #[test]
    fn each_http_status_has_its_exit_code() {
        for (status, field, expected) in [
            (400, Some("selector"), 2),
            (400, Some("id"), 3),
            (400, Some("uid"), 3),
            (400, None, 2),
            (401, None, 4),
            (403, None, 4),
            (404, None, 3),
            (409, None, 1),
            (412, None, 1),
            (413, None, 1),
            (422, Some("name"), 2),
            (422, Some("current"), 4),
            (429, None, 1),
            (500, None, 1),
            (503, None, 1),
        ] {
            assert_eq!(code(problem(status, field)), expected, "{status} {field:?}");
        }
        let (url, reason) = (String::new(), String::new());
        assert_eq!(code(ClientError::Unreachable { url: url.clone(), reason: reason.clone() }), 1);
        assert_eq!(code(ClientError::Unexpected { url: url.clone(), reason: reason.clone() }), 1);
        assert_eq!(code(ClientError::Untrusted { url, reason: reason.clone() }), 4);
        assert_eq!(code(ClientError::Url(reason)), 2);
        let problem_in_file = ConfigProblem { severity: "error".to_owned(), ..ConfigProblem::default() };
        assert_eq!(Failure::of_problems(&[problem_in_file]).kind.code(), 1);
    }
}
