//! Which hosts and projects get the credential for a registry.

use std::collections::BTreeSet;

use host_proto::id::HostId;
use model::Scope;
use model::scope::owning_project;

/// The hosts and projects that an admin has granted a credential to. A host receives it only on behalf of a project,
/// and both must be listed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RegistryGrant {
    /// Host IDs, [`Self::ADMIN`] or [`Self::ALL`]. Not names or labels, which operators can change.
    pub hosts: BTreeSet<String>,
    /// Project names, [`Self::UNSCOPED`] or [`Self::ALL`].
    pub projects: BTreeSet<String>,
}

impl RegistryGrant {
    /// Every host or project.
    pub const ALL: &str = "@all";
    /// Hosts that joined with an admin's join token.
    pub const ADMIN: &str = "@admin";
    /// The projects that are in no team's scope.
    pub const UNSCOPED: &str = "@unscoped";

    /// Whether `host` gets the credential to pull or push for `project`.
    pub fn allows(&self, host: &HostId, joined_by_admin: bool, project: &str, scopes: &[Scope]) -> bool {
        let hosts = [Self::ALL, host.as_str()].into_iter().chain(joined_by_admin.then_some(Self::ADMIN));
        let is_unscoped = !scopes.iter().any(|scope| scope.allows_project(project));
        let projects =
            [Self::ALL, owning_project(project)].into_iter().chain(is_unscoped.then_some(Self::UNSCOPED));
        hosts.into_iter().any(|name| self.hosts.contains(name))
            && projects.into_iter().any(|name| self.projects.contains(name))
    }
}
