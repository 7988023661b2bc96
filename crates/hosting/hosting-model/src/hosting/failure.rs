//! Why a deployment failed or was rolled back. Its parts are kept apart, because not every reader may see all of them.

use std::fmt;

use serde::{Deserialize, Serialize};

/// It is stored as JSON, and displayed as `SUBJECT: CAUSE: QUOTE; NOTE; NOTE`, followed by the log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeploymentFailure {
    subject: Option<String>,
    cause: String,
    /// What a program said.
    quote: Option<String>,
    pub notes: Vec<FailureNote>,
    log: Option<String>,
    /// Whether it already names the jobs that have run.
    pub names_jobs: bool,
}

/// What a rollback has not undone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum FailureNote {
    #[error("not rolled back, because {0}")]
    NotRolledBack(String),
    #[error("the pre-deploy job {0} has run, and its changes remain")]
    JobRan(String),
    #[error("the pre-deploy job {0} was started, and any changes that it made remain")]
    JobStarted(String),
    #[error("the one-shot service {0} has run, and its changes remain")]
    OneShotRan(String),
    #[error("{service} was not fully rolled back: {cause}")]
    Unrestored { service: String, cause: String },
    #[error("the ingress on {host} did not route {domain} yet")]
    Unrouted { host: String, domain: String },
    /// What became of the Compose containers that it was adopting.
    #[error("{0}")]
    Originals(String),
}

impl DeploymentFailure {
    /// `evidence` has the form of a host's errors: a clause, then optionally a colon and a quote, then lines of a log.
    pub fn new(subject: Option<&str>, evidence: &str) -> Self {
        let (line, log) = split(evidence, "\n");
        let (cause, quote) = split(line, ": ");
        Self { subject: subject.map(str::to_owned), cause: cause.to_owned(), quote, log, ..Self::default() }
    }

    /// A failure that is no service's. Its text may begin with a subject of its own.
    pub fn of_project(text: &str) -> Self {
        match text.split_once(": ") {
            Some((subject, evidence)) if !subject.contains('\n') => Self::new(Some(subject), evidence),
            _ => Self::new(None, text),
        }
    }

    /// Without the log, which not every role may read, and with which a container could forge the server's log lines.
    pub fn headline(&self) -> String {
        self.line(self.quote.as_deref())
    }

    /// Without anything that a program said, for chat and mail.
    pub fn summary(&self) -> String {
        self.line(None)
    }

    fn line(&self, quote: Option<&str>) -> String {
        let parts: Vec<_> =
            [self.subject.as_deref(), Some(&self.cause), quote].into_iter().flatten().collect();
        // A note may hold a host's error, whose further lines are a log too.
        let notes = self.notes.iter().map(|note| split(&note.to_string(), "\n").0.to_owned());
        notes.fold(parts.join(": "), |line, note| format!("{line}; {note}"))
    }
}

impl fmt::Display for DeploymentFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.headline())?;
        self.log.iter().try_for_each(|log| write!(f, "\n{log}"))
    }
}

fn split<'a>(text: &'a str, separator: &str) -> (&'a str, Option<String>) {
    text.split_once(separator).map_or((text, None), |(first, rest)| (first, Some(rest.to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_reach_chat_without_the_output_before_them() {
        let evidence = "it is unhealthy: a; not rolled back, because b: c\n  log: line";
        let mut failure = DeploymentFailure::new(Some("web"), evidence);
        failure.notes.push(FailureNote::OneShotRan("migrate".to_owned()));
        let note = "the one-shot service migrate has run, and its changes remain";
        assert_eq!(failure.summary(), format!("web: it is unhealthy; {note}"));
        let headline = format!("web: it is unhealthy: a; not rolled back, because b: c; {note}");
        assert_eq!(failure.headline(), headline);
        assert_eq!(failure.to_string(), format!("{headline}\n  log: line"));
    }

    #[test]
    fn a_note_adds_no_line_to_the_headline() {
        let mut failure = DeploymentFailure::new(Some("web"), "it exited");
        let cause = "it is unhealthy\n  log: line".to_owned();
        failure.notes.push(FailureNote::Unrestored { service: "db".to_owned(), cause });
        assert_eq!(failure.headline(), "web: it exited; db was not fully rolled back: it is unhealthy");
    }

    #[test]
    fn any_text_is_displayed_as_it_was_given() {
        for text in ["", "aborted by ann", "a: b", "a: b: c: d\ne: f\n", "a\nb: c", ": ", "a: : \n"] {
            assert_eq!(DeploymentFailure::of_project(text).to_string(), text);
        }
    }
}
