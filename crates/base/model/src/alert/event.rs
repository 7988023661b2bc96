//! Events: things that happen once, such as a rollback. Unlike an alert, an event never resolves.

use serde_json::{Value, json};

use super::Owner;
use crate::{AssignmentId, Labels};

stored_states! {
    /// The type of an event.
    pub enum EventKind {
        RolloutPaused = "rollout.paused",
        RolloutRolledBack = "rollout.rolled_back",
        HostOffline = "host.offline",
        DeploymentFailed = "deployment.failed",
        BackupFailed = "backup.failed",
        CertificateFailed = "certificate.failed",
        AgentRevoked = "agent.revoked",
        TokenRevoked = "token.revoked",
        RolloutAwaitingApproval = "rollout.awaiting_approval",
        DeploymentAwaitingApproval = "deployment.awaiting_approval",
    }
}

impl EventKind {
    /// Whether an alert channel gets it without asking. The others repeat an alert, or what an operator just did.
    pub const fn is_default(self) -> bool {
        !matches!(self, Self::HostOffline | Self::CertificateFailed | Self::AgentRevoked | Self::TokenRevoked)
    }
}

/// An event. It leaves the server, so it must contain no secrets.
#[derive(Debug, Clone, PartialEq)]
pub struct Event {
    pub kind: EventKind,
    /// Determines which channels hear of it.
    pub owner: Owner,
    /// The `text` of a webhook's payload.
    pub text: String,
    /// The `data` of a webhook's payload.
    pub data: Value,
    /// What people are told.
    pub notice: Notice,
}

/// An event as chat and mail show it. It quotes no output of a program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notice {
    pub title: String,
    /// The cause or the consequence, in one sentence.
    pub line: String,
    /// A `muster` command.
    pub next_step: String,
    /// The path of a page in the console.
    pub path: String,
}

/// The rollout that an event is about.
#[derive(Debug, Clone)]
pub struct Rollout<'a> {
    pub assignment: AssignmentId,
    /// The name of the configuration.
    pub name: &'a str,
    pub revision: u32,
    pub owner: Owner,
}

impl Event {
    /// A gate stopped a rollout. `detail` may quote an agent.
    pub fn rollout_stopped(rollout: Rollout<'_>, is_rolled_back: bool, gate: &str, detail: &str) -> Self {
        let Rollout { assignment, name, revision, owner } = rollout;
        let (kind, outcome) = match is_rolled_back {
            true => (EventKind::RolloutRolledBack, "rolled back"),
            false => (EventKind::RolloutPaused, "paused"),
        };
        let title = format!("Rollout of {name} revision {revision} {outcome}");
        let reason = format!("{gate}: {detail}");
        Self {
            kind,
            owner,
            text: format!("{title}: {reason}"),
            data: json!({"assignment": assignment.to_string(), "name": name, "revision": revision, "reason": reason}),
            notice: Notice {
                title,
                line: format!("A gate stopped it: {gate}."),
                next_step: format!("muster rollouts show {assignment}"),
                path: format!("/assignments/{assignment}"),
            },
        }
    }

    pub fn rollout_awaiting_approval(rollout: Rollout<'_>) -> Self {
        let Rollout { assignment, name, revision, owner } = rollout;
        let title = format!("Rollout of {name} revision {revision} waits for approval");
        Self {
            kind: EventKind::RolloutAwaitingApproval,
            owner,
            text: format!("{title}."),
            data: json!({"assignment": assignment.to_string(), "name": name, "revision": revision}),
            notice: Notice {
                title,
                line: "Its next stage starts when an operator approves it.".to_owned(),
                next_step: format!("muster rollouts approve {assignment}"),
                path: format!("/assignments/{assignment}"),
            },
        }
    }

    /// `reason` may quote a program, and `cause` must not.
    pub fn deployment_failed(
        id: &str,
        project: &str,
        reason: &str,
        cause: &str,
        is_rolling_back: bool,
    ) -> Self {
        let outcome = if is_rolling_back { "failed and is rolling back" } else { "failed" };
        let title = format!("Deployment {id} of {project} {outcome}");
        Self {
            kind: EventKind::DeploymentFailed,
            owner: Owner::Project(project.to_owned()),
            text: format!("{title}: {reason}"),
            data: json!({"deployment": id, "project": project, "reason": reason}),
            notice: Notice {
                title,
                line: format!("Cause: {cause}"),
                next_step: format!("muster deployments show {id}"),
                path: format!("/deployments/{id}"),
            },
        }
    }

    /// A canary stage that sends `percent` of the requests to the new release waits for a person.
    pub fn deployment_awaiting_approval(id: &str, project: &str, percent: u8) -> Self {
        let title = format!("Deployment {id} of {project} waits for approval");
        Self {
            kind: EventKind::DeploymentAwaitingApproval,
            owner: Owner::Project(project.to_owned()),
            text: format!("{title}."),
            data: json!({"deployment": id, "project": project, "percent": percent}),
            notice: Notice {
                title,
                line: format!("Its canary keeps {percent}% of the requests until an operator approves it."),
                next_step: format!("muster deployments approve {id}"),
                path: format!("/deployments/{id}"),
            },
        }
    }

    pub fn backup_failed(id: &str, project: &str, volume: &str, reason: &str) -> Self {
        let title = format!("Backup of {project}/{volume} failed");
        Self {
            kind: EventKind::BackupFailed,
            owner: Owner::Project(project.to_owned()),
            text: format!("{title}: {reason}"),
            data: json!({"project": project, "volume": volume, "backup": id, "reason": reason}),
            notice: Notice {
                title,
                line: format!("The list of backups shows the error of {id}."),
                next_step: format!("muster backups list {project}/{volume}"),
                path: format!("/volumes?project={project}"),
            },
        }
    }

    pub fn certificate_failed(domain: &str, owner: Owner, reason: &str) -> Self {
        let title = format!("Cannot obtain a certificate for {domain}");
        Self {
            kind: EventKind::CertificateFailed,
            owner,
            text: format!("{title}: {reason}"),
            data: json!({"domain": domain, "reason": reason}),
            notice: Notice {
                title,
                line: "The order will be retried. The list of domains shows the error.".to_owned(),
                next_step: "muster domains list".to_owned(),
                path: "/domains".to_owned(),
            },
        }
    }

    pub fn host_offline(id: &str, name: &str, labels: Labels) -> Self {
        let title = format!("Host {name} is offline");
        Self {
            kind: EventKind::HostOffline,
            owner: Owner::Host(name.to_owned(), labels),
            text: format!("{title}."),
            data: json!({"host": name, "host_id": id}),
            notice: Notice {
                title,
                line: "Its agent has stopped reporting.".to_owned(),
                next_step: format!("muster hosts show {name}"),
                path: format!("/hosts/{id}"),
            },
        }
    }

    /// `title` names the agent or token that was revoked. `hosts` are the destinations whose credentials it keeps.
    pub fn revoked(kind: EventKind, title: String, hosts: &str, data: Value) -> Self {
        let advice = (!hosts.is_empty()).then(|| format!("Rotate the credentials for {hosts}."));
        Self {
            kind,
            owner: Owner::Server,
            text: advice.as_ref().map_or_else(|| format!("{title}."), |advice| format!("{title}. {advice}")),
            data,
            notice: Notice {
                title,
                line: advice.unwrap_or_else(|| "No credentials need to be rotated.".to_owned()),
                next_step: "muster audit".to_owned(),
                path: "/activity".to_owned(),
            },
        }
    }
}
