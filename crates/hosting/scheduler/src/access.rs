//! Resolves the access rules that apply to each route. Hosts receive the result and do not handle inheritance.

pub mod inherited;

use std::collections::BTreeSet;
use std::fmt;

use host_proto::desired::{AccessRules, Domain, HttpRoute};
use host_proto::id::ServiceId;
use hosting_model::hosting::ingress::{Claim, Rules, name_covers};

/// Adds `base` to the rules of every path, even to those that inherit nothing else.
fn on_top_of(base: &[AccessRules], own: &[AccessRules]) -> Vec<AccessRules> {
    let paths: BTreeSet<&String> = base.iter().chain(own).map(|access| &access.path).collect();
    let at = |list: &[AccessRules], path: &String| AccessRules {
        path: path.clone(),
        ..at_path(list, path).cloned().unwrap_or_default()
    };
    paths.into_iter().map(|path| inherit(at(base, path), at(own, path))).collect()
}

/// The rules that a request for `path` gets, from a list that has the shortest path first.
fn at_path<'a>(list: &'a [AccessRules], path: &str) -> Option<&'a AccessRules> {
    list.iter().rfind(|access| is_under(path, &access.path))
}

/// Attaches to each route the rules for its name and project. A name that has rules but is served only by a wildcard
/// gets copies of the wildcard's routes, so that a host without support for rules does not serve it through the wildcard.
pub fn apply_rules(mut routes: Vec<HttpRoute>, rules: &[Rules]) -> Vec<HttpRoute> {
    let names: BTreeSet<&str> = rules.iter().map(|set| set.name.as_str()).collect();
    for name in names {
        if routes.iter().any(|route| route.domain.name == name) {
            continue;
        }
        let wildcard_routes: Vec<_> =
            routes.iter().filter(|route| name_covers(&route.domain.name, name)).cloned().collect();
        for mut route in wildcard_routes {
            name.clone_into(&mut route.domain.name);
            routes.push(route);
        }
    }
    for route in &mut routes {
        let project = route.service.split('/').next().unwrap_or_default();
        let stored = effective_in_project(rules, &route.domain.name, project);
        route.rules = on_top_of(&route.rules, &stored);
    }
    routes
}

/// Returns a name's effective rules for each path that has any, shortest path first. Each kind of rule comes from the
/// longest prefix that sets it, and an exact name takes precedence over its wildcard.
pub fn effective(rules: &[Rules], name: &str) -> Vec<AccessRules> {
    resolve(rules.iter().filter(|set| name_covers(&set.name, name)).collect(), name)
}

/// [`effective`], without the rules whose scope excludes a project.
fn effective_in_project(rules: &[Rules], name: &str, project: &str) -> Vec<AccessRules> {
    let applying = rules.iter().filter(|set| name_covers(&set.name, name) && set.applies_to(project));
    resolve(applying.collect(), name)
}

fn resolve(mut sets: Vec<&Rules>, name: &str) -> Vec<AccessRules> {
    // In this order, each set comes after those that it overrides.
    sets.sort_by_key(|set| (&set.access.path, set.name == name));
    let mut paths: Vec<_> = sets.iter().map(|set| &set.access.path).collect();
    paths.dedup();
    paths.into_iter().map(|path| rules_at(&sets, path)).collect()
}

fn rules_at(sorted_sets: &[&Rules], path: &str) -> AccessRules {
    let mut rules = AccessRules::default();
    for set in sorted_sets.iter().filter(|set| is_under(path, &set.access.path)) {
        let own = set.access.clone();
        rules = if set.inherit { inherit(rules, own) } else { own };
    }
    rules
}

fn inherit(mut parent: AccessRules, own: AccessRules) -> AccessRules {
    parent.headers.extend(own.headers);
    AccessRules {
        path: own.path,
        redirect: own.redirect.or(parent.redirect),
        allow: if own.allow.is_empty() { parent.allow } else { own.allow },
        users: if own.users.is_empty() { parent.users } else { own.users },
        forward_auth: own.forward_auth.or(parent.forward_auth),
        headers: parent.headers,
    }
}

fn is_under(path: &str, prefix: &str) -> bool {
    path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '?']))
}

/// Whether rules turn some clients away.
pub fn restricts(access: &AccessRules) -> bool {
    !access.users.is_empty() || !access.allow.is_empty() || access.forward_auth.is_some()
}

/// The rules that a request for a domain's own path gets.
pub fn at_domain(project: &str, domain: &Domain, rules: &[Rules]) -> AccessRules {
    let all = effective_in_project(rules, &domain.name, project);
    AccessRules { path: domain.path.clone(), ..at_path(&all, &domain.path).cloned().unwrap_or_default() }
}

/// Whether the ingress answers every request for a domain with a redirect, so that none reaches its service.
pub fn only_redirects(project: &str, domain: &Domain, rules: &[Rules]) -> bool {
    let all = effective_in_project(rules, &domain.name, project);
    let Some(own) = all.iter().rfind(|access| is_under(&domain.path, &access.path)) else { return false };
    let mut below = all.iter().filter(|access| is_under(&access.path, &domain.path));
    own.redirect.is_some() && below.all(|access| access.redirect.is_some())
}

/// Why access rules will not work as their author expects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AccessWarning {
    /// No domain serves the forward authentication endpoint.
    AuthEndpointUnserved { endpoint: String },
    /// The forward authentication endpoint itself requires authentication.
    AuthEndpointProtected { endpoint: String },
}

impl fmt::Display for AccessWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AuthEndpointUnserved { endpoint } => {
                write!(f, "requests get 503 until a domain serves {endpoint}")
            }
            Self::AuthEndpointProtected { endpoint } => write!(
                f,
                "requests get 503, because {endpoint} itself requires authentication; set --inherit false \
                 on its path"
            ),
        }
    }
}

/// Whether rules turn some clients away from any path that a domain serves.
pub fn is_guarded(project: &str, domain: &Domain, rules: &[Rules]) -> bool {
    let all = effective_in_project(rules, &domain.name, project);
    let own = all.iter().rfind(|access| is_under(&domain.path, &access.path));
    let below = all.iter().filter(|access| is_under(&access.path, &domain.path));
    own.into_iter().chain(below).any(restricts)
}

/// The domain whose access rules a service's new name would lead past. That is one of its others, if none of them is open
/// and the new name has no rules.
pub fn guard_to_follow<'a>(
    service: &ServiceId,
    new: &Domain,
    claims: &[Claim<'a>],
    rules: &[Rules],
) -> Option<&'a Domain> {
    let is_known = |claim: &Claim<'_>| claim.domain.name == new.name;
    if claims.iter().any(is_known) || rules.iter().any(|set| name_covers(&set.name, &new.name)) {
        return None;
    }
    let mut others =
        claims.iter().filter(|claim| claim.service.id == *service && claim.domain.port == new.port);
    let first = others.clone().next()?;
    others.all(|claim| is_guarded(&claim.project.project.name, claim.domain, rules)).then_some(first.domain)
}

/// The rules of one domain for the name and path of another, without redirects.
pub fn rules_moved(project: &str, from: &Domain, to: &Domain, rules: &[Rules]) -> Vec<AccessRules> {
    let all = effective_in_project(rules, &from.name, project);
    let at_root = at_domain(project, from, rules);
    let below =
        all.into_iter().filter(|access| access.path != from.path && is_under(&access.path, &from.path));
    let mut moved: Vec<_> = std::iter::once(at_root).chain(below).collect();
    for access in &mut moved {
        access.path.replace_range(..from.path.len(), &to.path);
        access.redirect = None;
    }
    moved
}

/// Explains why the forward authentication of `access` would reject every request, if it would.
pub fn forward_auth_problem(
    access: &AccessRules,
    claims: &[Claim<'_>],
    rules: &[Rules],
) -> Option<AccessWarning> {
    let auth = access.forward_auth.as_ref()?;
    let endpoint = format!("{}{}", auth.name, auth.target);
    let mut domains = claims.iter().map(|claim| claim.domain);
    if !domains.any(|domain| name_covers(&domain.name, &auth.name) && is_under(&auth.target, &domain.path)) {
        return Some(AccessWarning::AuthEndpointUnserved { endpoint });
    }
    let own = effective(rules, &auth.name).into_iter().rfind(|set| is_under(&auth.target, &set.path))?;
    let requires_authentication = own.forward_auth.is_some() || !own.users.is_empty();
    requires_authentication.then_some(AccessWarning::AuthEndpointProtected { endpoint })
}
