//! Resolves the access rules that apply to each route. Hosts receive the result and do not handle inheritance.

use std::collections::BTreeSet;

use host_proto::desired::{AccessRules, Domain, HttpRoute};
use hosting_model::hosting::ingress::{Claim, Rules, name_covers};
use hosting_model::service::{Protocol, ServiceSpec};

/// Attaches to each route the rules for its name and project. A name that has rules but is served only by a wildcard
/// gets copies of the wildcard's routes, so that a host without support for rules does not serve it through the wildcard.
pub fn apply_rules(mut routes: Vec<HttpRoute>, rules: &[Rules]) -> Vec<HttpRoute> {
    let names: BTreeSet<&str> = rules.iter().map(|it| it.name.as_str()).collect();
    for name in names {
        if !routes.iter().any(|it| it.domain.name == name) {
            let mut copies: Vec<_> =
                routes.iter().filter(|it| name_covers(&it.domain.name, name)).cloned().collect();
            copies.iter_mut().for_each(|it| name.clone_into(&mut it.domain.name));
            routes.extend(copies);
        }
    }
    for route in &mut routes {
        let project = route.service.split('/').next().unwrap_or_default();
        let applying =
            rules.iter().filter(|it| name_covers(&it.name, &route.domain.name) && it.applies_to(project));
        route.rules = effective(&applying.cloned().collect::<Vec<_>>(), &route.domain.name);
    }
    routes
}

/// Returns a name's effective rules for each path that has any, shortest path first. Each kind of rule comes from the
/// longest prefix that sets it, and an exact name takes precedence over its wildcard.
pub fn effective(rules: &[Rules], name: &str) -> Vec<AccessRules> {
    let mut sets: Vec<_> = rules.iter().filter(|it| name_covers(&it.name, name)).collect();
    sets.sort_by_key(|it| (&it.access.path, it.name == name));
    let mut paths: Vec<_> = sets.iter().map(|it| &it.access.path).collect();
    paths.dedup();
    let rules_at = |path: &String| {
        let ancestors = sets.iter().filter(|it| is_under(path, &it.access.path));
        ancestors.fold(AccessRules::default(), |parent, it| match it.inherit {
            true => inherit(parent, it.access.clone()),
            false => it.access.clone(),
        })
    };
    paths.into_iter().map(rules_at).collect()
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

/// Warns if a service publishes the port behind a domain that has restrictions, because only the ingress enforces them.
pub fn port_bypass(project: &str, spec: &ServiceSpec, domain: &Domain, rules: &[Rules]) -> Option<String> {
    let port = spec.ports.iter().find(|it| {
        (it.container, it.protocol) == (domain.port, Protocol::Tcp)
            && !it.host_ip.is_some_and(|it| it.is_loopback())
    })?;
    let applying = rules.iter().filter(|it| name_covers(&it.name, &domain.name) && it.applies_to(project));
    let all = effective(&applying.cloned().collect::<Vec<_>>(), &domain.name);
    let own = all.iter().rfind(|it| is_under(&domain.path, &it.path));
    let below = all.iter().filter(|it| is_under(&it.path, &domain.path));
    let access = own.into_iter().chain(below).find(|it| restricts(it))?;
    let rule = if access.users.is_empty() { "access rules" } else { "password" };
    let number = if port.host == 0 { port.container } else { port.host };
    Some(format!(
        "the published port {number} bypasses the {rule} of {domain}; move it from ports to expose, or publish it \
         on 127.0.0.1"
    ))
}

/// Explains why the forward authentication of `access` would reject every request, if it would.
pub fn forward_auth_problem(access: &AccessRules, claims: &[Claim<'_>], rules: &[Rules]) -> Option<String> {
    let auth = access.forward_auth.as_ref()?;
    let (name, target) = (&auth.name, &auth.target);
    if !claims.iter().any(|it| name_covers(&it.domain.name, name) && is_under(target, &it.domain.path)) {
        return Some(format!("requests get 503 until a domain serves {name}{target}"));
    }
    let own = effective(rules, name).into_iter().rfind(|it| is_under(target, &it.path))?;
    (own.forward_auth.is_some() || !own.users.is_empty()).then(|| {
        format!("requests get 503, because {name}{target} itself requires authentication; set --inherit false on its path")
    })
}
