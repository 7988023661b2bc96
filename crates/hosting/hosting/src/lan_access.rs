//! Decides which projects are closed to their hosts' LAN: those of scoped teams, from their first deployment on. A project
//! that already runs may depend on the LAN, so only a person closes it. `scheduler::desired::lan` has the rules.

use hosting_api::services::Deploy;
use hosting_model::hosting::ProjectKind;
use hosting_store::lan_access::LanAccess;
use model::{Role, Scope};
use serde_json::json;
use server_base::http::caller::Caller;
use store::{AuditEntry, StoreError};

use crate::Context;

/// Whether one of these scopes was given a project, or its production. A team that has every project is limited only by
/// its hosts.
fn names_project(teams: &[Scope], project: &str, production: Option<&str>) -> bool {
    let patterns = teams.iter().flat_map(|scope| &scope.projects);
    let mut specific = patterns.filter(|pattern| pattern.as_str() != "*");
    specific.any(|pattern| pattern.matches(project) || production.is_some_and(|name| pattern.matches(name)))
}

impl Context {
    /// The scopes of the users and groups that can deploy.
    async fn teams(&self) -> Result<Vec<Scope>, StoreError> {
        let users = self.store.users().await?.into_iter().map(|user| (user.role, user.scope));
        let groups = self.store.sso_groups().await?.into_iter().map(|group| (group.role, group.scope));
        Ok(users
            .chain(groups)
            .filter(|(role, _)| *role >= Role::Operator)
            .filter_map(|(_, scope)| scope)
            .collect())
    }

    /// Whether a request is for a scoped team. Every Git source has a scope, so for those only the project counts.
    pub(crate) async fn is_for_team(&self, caller: &Caller, project: &str) -> Result<bool, StoreError> {
        if caller.scope().is_some() && !caller.is_unattended() {
            return Ok(true);
        }
        let production = self.store.classification(project).await?.production;
        Ok(names_project(&self.teams().await?, project, production.as_deref()))
    }

    /// Called before a deployment starts.
    pub async fn decide_lan_access(
        &self,
        caller: &Caller,
        project: &str,
        request: &Deploy,
    ) -> Result<(), StoreError> {
        let decisions = self.store.lan_access().await?;
        let stored = decisions.get(project).copied();
        let is_first = self.store.project(project).await?.is_none_or(|snapshot| snapshot.services.is_empty());
        let is_allowed = request.allow_host_access && caller.scope().is_none() && !caller.is_unattended();
        let classification = self.store.classification(project).await?;
        let wanted = if is_allowed && (stored.is_some() || self.is_for_team(caller, project).await?) {
            Some(LanAccess::Open)
        } else if !is_first || (classification.kind() == ProjectKind::Preview && stored.is_some()) {
            // A fork's preview is closed before its first deployment.
            stored
        } else if let Some(inherited) =
            classification.production.and_then(|production| decisions.get(&production))
        {
            Some(*inherited)
        } else {
            self.is_for_team(caller, project).await?.then_some(LanAccess::Closed)
        };
        match wanted {
            _ if wanted == stored => Ok(()),
            Some(access) => {
                let entry = caller.entry("project.lan-access", format!("project/{project}"));
                self.set_lan_access(project, access, entry).await
            }
            // It was that of an earlier project of this name.
            None => self.store.put_lan_access(project, None, None).await,
        }
    }

    /// Closes or opens a project. No container restarts.
    pub async fn set_lan_access(
        &self,
        project: &str,
        access: LanAccess,
        entry: AuditEntry,
    ) -> Result<(), StoreError> {
        let entry = entry.with(None, Some(json!({ "lan_access": access.as_str() })));
        self.store.put_lan_access(project, Some(access), Some(entry)).await?;
        if let Some(snapshot) = self.store.project(project).await? {
            snapshot.hosts().iter().for_each(|host| self.services.live.state_changed(host));
        }
        Ok(())
    }

    /// The running projects of scoped teams that reach the LAN, although nobody has allowed that.
    pub(crate) async fn projects_open_to_lan(&self) -> Result<Vec<String>, StoreError> {
        let teams = self.teams().await?;
        let mut open = Vec::new();
        if teams.is_empty() {
            return Ok(open);
        }
        let decisions = self.store.lan_access().await?;
        for project in self.store.projects().await? {
            if project.is_copy()
                || decisions.contains_key(&project.name)
                || !names_project(&teams, &project.name, project.production())
            {
                continue;
            }
            let Some(snapshot) = self.store.project(&project.name).await? else { continue };
            if snapshot.containers().next().is_some() && !scheduler::desired::lan::has_host_access(&snapshot)
            {
                open.push(project.name);
            }
        }
        Ok(open)
    }
}
