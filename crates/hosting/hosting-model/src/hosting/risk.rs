//! What a plan marks with `!`, or otherwise needs a person's approval for.

use std::fmt;

use serde::{Deserialize, Serialize};

stored_states! {
    /// What a change puts at risk.
    pub enum RiskKind {
        /// A service starts without data that it may be expected to have.
        EmptyVolume = "empty_volume",
        /// A new volume has the names of another project's, as after renaming a project.
        NamesakeVolume = "namesake_volume",
        /// Data is kept, but no longer used.
        UnusedData = "unused_data",
        /// Data returns to an earlier state.
        EarlierData = "earlier_data",
        DeletedData = "deleted_data",
        DeletedFiles = "deleted_files",
        SecondWriter = "second_writer",
        MajorVersion = "major_version",
        /// A backup schedule ends, or covers or keeps less.
        FewerBackups = "fewer_backups",
        /// A database keeps the credentials that it was created with.
        Credentials = "credentials",
        /// A generated file replaces the project's Compose files.
        ReplacedFiles = "replaced_files",
        /// The request lacks a variable or file that the project runs with.
        MissingInput = "missing_input",
        /// Containers that Muster does not manage or know are stopped or replaced.
        ForeignContainers = "foreign_containers",
        /// A variable that looks secret becomes a build argument, which the image keeps.
        SecretInImage = "secret_in_image",
        RemovedService = "removed_service",
        HostAccess = "host_access",
        /// A service that only admits some clients gets a domain that admits all.
        OpenDomain = "open_domain",
        OutsideScope = "outside_scope",
        /// An effect of a configuration on agents.
        Telemetry = "telemetry",
        /// A commit has not passed its checks.
        UncheckedCommit = "unchecked_commit",
        /// A preview would run a commit from a fork.
        ForkCommit = "fork_commit",
        /// A staging or a preview would use a database or a queue of production.
        SharedWithProduction = "shared_with_production",
    }
}

/// Its kind and subject identify it, in every plan of the same change. The text is only shown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Risk {
    pub kind: RiskKind,
    /// The names of what it concerns, such as a service and its volume.
    pub subject: Vec<String>,
    pub text: String,
}

impl RiskKind {
    pub fn to(self, subject: &[&str], text: String) -> Risk {
        Risk {
            kind: self,
            subject: subject.iter().map(ToString::to_string).collect(),
            text: model::wording::sentence(text),
        }
    }
}

impl Risk {
    pub fn is_among(&self, others: &[Self]) -> bool {
        others.iter().any(|other| other.kind == self.kind && other.subject == self.subject)
    }
}

impl fmt::Display for Risk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
