//! Holds: changes that wait for a person, because no confirmed plan covers their effects. Each product derives its
//! holds from its own state, and the server lists them together.

use crate::RunningTime;
use crate::alert::Owner;

states! {
    /// What is held.
    pub enum HoldKind {
        /// A change to a project's containers or volumes.
        Project = "project",
        /// The desired state of a host that is ahead of the database.
        Host = "host",
        /// Offers to agents.
        Agents = "agents",
        /// A commit of a Git source.
        Source = "source",
        /// Sources, schedules and expiries, after a restore or a database failover.
        History = "history",
        /// What was open before an upgrade, and is closed by default.
        Exposure = "exposure",
    }

    /// A person's answer to a hold.
    pub enum Decision {
        /// The change goes ahead.
        Release = "release",
        /// The change is dropped, and what runs stays.
        Discard = "discard",
    }
}

/// A change that waits for a person.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hold {
    pub kind: HoldKind,
    /// The name of the affected object. With the kind, it identifies the hold.
    pub subject: String,
    /// Determines who can see and answer it.
    pub owner: Owner,
    /// One sentence. It is sent to alert channels, so it must not quote files, logs or secrets.
    pub summary: String,
    /// The effects that a release confirms, worded as in a plan.
    pub effects: Vec<String>,
    pub since: Option<RunningTime>,
    /// What releasing it does.
    pub on_release: String,
    /// What discarding it does; `None` if it cannot be discarded.
    pub on_discard: Option<String>,
}

impl Hold {
    /// Its name in the API and the CLI, such as `project:shop`.
    pub fn id(&self) -> String {
        format!("{}:{}", self.kind.as_str(), self.subject)
    }
}
