//! What a project is for, and the one table of what each kind may do.

use serde::{Deserialize, Serialize};

use super::Project;

/// The user of a locked project's login.
pub const LOCK_USER: &str = crate::service::PREVIEW_USER;

stored_states! {
    /// What a project is for.
    pub enum ProjectKind {
        Production = "production",
        /// A lasting second environment.
        Staging = "staging",
        /// The temporary project of a pull request or a branch.
        Preview = "preview",
        /// The hidden project of a rehearsal, a restore test or a masking job.
        Copy = "copy",
    }

    /// Why a project that is older than kinds does not inherit its production's access rules.
    pub enum Exemption {
        /// Nobody has decided yet.
        Pending = "pending",
        Kept = "kept",
    }
}

/// What not every project may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ability {
    PublishPorts,
    /// Have host access, with the consent of the operator and the host.
    HostAccess,
    CronJobs,
    OutboundTraffic,
    /// Have its volumes backed up unless its files say otherwise.
    DefaultBackups,
    /// Be brought back from backups when its host is lost.
    Failover,
}

impl ProjectKind {
    pub const fn may(self, ability: Ability) -> bool {
        let [production, staging, preview, copy] = match ability {
            Ability::PublishPorts => [true, true, false, false],
            Ability::HostAccess => [true, true, false, false],
            Ability::CronJobs => [true, true, false, false],
            Ability::OutboundTraffic => [true, true, true, false],
            Ability::DefaultBackups => [true, true, false, false],
            Ability::Failover => [true, true, true, false],
        };
        match self {
            Self::Production => production,
            Self::Staging => staging,
            Self::Preview => preview,
            Self::Copy => copy,
        }
    }

    /// Whether users can give a project this kind. Only Muster makes the others.
    pub const fn is_settable(self) -> bool {
        matches!(self, Self::Production | Self::Staging)
    }
}

/// A project's kind, and how it relates to production.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Classification {
    /// `None` until Muster or a user states it.
    pub stated: Option<ProjectKind>,
    /// The name of the project that it belongs to, or is a copy of.
    pub production: Option<String>,
    /// The hash of its login, once it has received production's data. It has no effect while it is production itself.
    pub password_hash: Option<String>,
    pub exemption: Option<Exemption>,
    /// Whether it received another project's data before there were locks, and nobody has decided about that.
    pub has_unlocked_data: bool,
}

impl Classification {
    pub fn kind(&self) -> ProjectKind {
        self.stated.unwrap_or(ProjectKind::Production)
    }

    /// The hash of the password that its domains ask for, if it is locked.
    pub fn lock(&self) -> Option<&str> {
        self.password_hash.as_deref().filter(|_| self.kind() != ProjectKind::Production)
    }

    /// Whether its volumes, and so its backups, may have production's data.
    pub fn has_production_data(&self) -> bool {
        match self.kind() {
            ProjectKind::Production | ProjectKind::Copy => true,
            ProjectKind::Staging | ProjectKind::Preview => self.lock().is_some() || self.has_unlocked_data,
        }
    }
}

impl Project {
    pub fn kind(&self) -> ProjectKind {
        self.classification.kind()
    }

    /// The project that it belongs to, or is a copy of.
    pub fn production(&self) -> Option<&str> {
        self.classification.production.as_deref()
    }

    /// Whether it is an isolated copy of another project.
    pub fn is_copy(&self) -> bool {
        self.kind() == ProjectKind::Copy
    }

    /// Whether it holds production's data without being production.
    pub fn is_locked(&self) -> bool {
        self.classification.lock().is_some()
    }

    /// What its kind may do, less what a lock takes away.
    pub fn may(&self, ability: Ability) -> bool {
        let could_leak =
            matches!(ability, Ability::PublishPorts | Ability::CronJobs | Ability::OutboundTraffic);
        self.kind().may(ability) && !(could_leak && self.is_locked())
    }
}
