//! The scope of a source. Whoever can push passes the same checks as an operator with that scope.

use std::collections::BTreeSet;

use hosting_api::services::git::SetSource;
use model::scope::Pattern;
use model::{Role, Scope};
use server_base::auth::scope_from_api;
use server_base::http::problem::ApiError;
use store::StoreError;

use super::settings::invalid;
use super::{Sources, StoredSource};

/// The scope that a request gives a source. `old` is the source before, if it deployed the same project.
pub(super) async fn choose(
    sources: &Sources,
    new: &SetSource,
    old: Option<&StoredSource>,
) -> Result<Option<Scope>, ApiError> {
    let project = new.settings.project.as_deref();
    let own: BTreeSet<_> =
        project.into_iter().filter_map(|name| Pattern::try_from(name.to_owned()).ok()).collect();
    match (&new.scope, new.unscoped, old, project) {
        (Some(_), true, ..) => Err(invalid("scope", "give either scope or unscoped")),
        (Some(scope), false, ..) => {
            let mut scope = scope_from_api(scope)?;
            scope.projects.extend(own);
            Ok(Some(scope))
        }
        (None, false, Some(old), _) => Ok(old.scope.clone()),
        (None, false, None, Some(project)) => {
            let mut scope = team_scope(sources, project).await?;
            scope.projects = own;
            scope.agents.clear();
            scope.configs.clear();
            Ok(Some(scope))
        }
        (None, ..) => Ok(None),
    }
}

/// The roles and scopes of the users and groups that have a scope.
async fn teams(sources: &Sources) -> Result<Vec<(Role, Scope)>, StoreError> {
    let users = sources.store.users().await?.into_iter().filter_map(|user| Some((user.role, user.scope?)));
    let groups =
        sources.store.sso_groups().await?.into_iter().filter_map(|group| Some((group.role, group.scope?)));
    Ok(users.chain(groups).collect())
}

/// The union of the scopes of the operators who were given a project.
async fn team_scope(sources: &Sources, project: &str) -> Result<Scope, StoreError> {
    let scopes =
        teams(sources).await?.into_iter().filter(|(role, _)| *role == Role::Operator).map(|(_, scope)| scope);
    let names_project = |scope: &Scope| {
        scope.projects.iter().any(|pattern| pattern.as_str() != "*" && pattern.matches(project))
    };
    let mut team = scopes.filter(names_project).fold(Scope::default(), |all, one| all.union(&one));
    // A default must not move what already runs elsewhere.
    if let Some(snapshot) = sources.store.project(project).await? {
        let used = snapshot.hosts();
        let hosts = sources.store.hosts().await?;
        if hosts.iter().any(|host| used.contains(&host.id) && !team.allows_placement(&host.labels)) {
            team.hosts.clear();
        }
    }
    Ok(team)
}

/// Whether a commit that leaves the source's scope may wait for approval instead of failing. That is so where nobody
/// has a scope, because there is no other team to protect.
pub(super) async fn can_be_lifted(sources: &Sources, source: &StoredSource) -> Result<bool, StoreError> {
    let is_placed_freely = source.scope.as_ref().is_some_and(|scope| scope.hosts.is_empty());
    Ok(is_placed_freely && teams(sources).await?.is_empty())
}
