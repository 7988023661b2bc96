//! The rules that a domain has because of its project: production's restrictions, and the login of a lock. A domain's own
//! rules go on top of them.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::Secret;
use host_proto::desired::{AccessRules, HttpRoute};
use hosting_model::hosting::ingress::{Claim, Domains, Rules, name_covers};
use hosting_model::hosting::{Exemption, LOCK_USER, Project, ProjectSnapshot};
use hosting_model::service::Protocol;

use super::{at_path, effective_in_project, is_guarded, is_under, restricts, rules_moved};
use crate::desired::route_of;
use crate::exposure::{Cause, ClosedPort, ClosedPorts};

/// Gives each route the rules of its project. [`super::apply_rules`] then adds those of its name.
pub fn apply(routes: Vec<(Claim<'_>, HttpRoute)>, rules: &[Rules]) -> Vec<HttpRoute> {
    let mut by_project = BTreeMap::<&str, Vec<Claim<'_>>>::new();
    for (claim, _) in &routes {
        by_project.entry(&claim.project.project.name).or_default().push(*claim);
    }
    let mut applied = Vec::new();
    for (claim, mut route) in routes {
        let project = &claim.project.project;
        let production = inherits_from(project).and_then(|name| by_project.get(name));
        let inherited = production.map(|claims| of_production(&claim, claims, rules)).unwrap_or_default();
        route.rules = with_lock(claim.project, inherited);
        applied.push(route);
    }
    applied
}

fn inherits_from(project: &Project) -> Option<&str> {
    project.production().filter(|_| project.classification.exemption.is_none())
}

/// The login of a locked project alone.
pub(crate) fn of_lock(project: &ProjectSnapshot) -> Vec<AccessRules> {
    with_lock(project, Vec::new())
}

/// The login works beside the users of production, on every path.
fn with_lock(project: &ProjectSnapshot, mut rules: Vec<AccessRules>) -> Vec<AccessRules> {
    // A preview that is recovered from an older record has the password only in its releases.
    let of_releases =
        || project.releases.values().find_map(|release| release.spec.preview_password.as_deref());
    let Some(hash) = project.project.classification.lock().or_else(of_releases) else { return rules };
    if rules.first().is_none_or(|shortest| !shortest.path.is_empty()) {
        rules.insert(0, AccessRules::default());
    }
    for access in &mut rules {
        access.users.insert(LOCK_USER.to_owned(), Secret::new(hash));
        access.headers.insert("x-robots-tag".to_owned(), "noindex, nofollow".to_owned());
    }
    rules
}

/// Production's restrictions for a domain, for each path at which they change. Empty if there are none.
fn of_production(claim: &Claim<'_>, production: &[Claim<'_>], rules: &[Rules]) -> Vec<AccessRules> {
    let lists: Vec<_> =
        counterparts(claim, production).iter().map(|theirs| rebased(theirs, claim, rules)).collect();
    let is_opt_out = |set: &&Rules| {
        !set.inherit
            && name_covers(&set.name, &claim.domain.name)
            && set.applies_to(&claim.project.project.name)
    };
    let opt_outs: Vec<&String> = rules.iter().filter(is_opt_out).map(|set| &set.access.path).collect();
    let paths: BTreeSet<&String> =
        lists.iter().flatten().map(|access| &access.path).chain(opt_outs.iter().copied()).collect();
    let mut inherited = Vec::new();
    for path in paths {
        let mut access = AccessRules { path: path.clone(), ..AccessRules::default() };
        // One domain stands for several of production's, so it is restricted if any of them is.
        let restricted = lists.iter().filter_map(|list| at_path(list, path)).find(|theirs| restricts(theirs));
        if let Some(theirs) = restricted
            && !opt_outs.iter().any(|prefix| is_under(path, prefix))
        {
            access.allow.clone_from(&theirs.allow);
            access.users.clone_from(&theirs.users);
            access.forward_auth.clone_from(&theirs.forward_auth);
        }
        inherited.push(access);
    }
    if inherited.iter().any(restricts) { inherited } else { Vec::new() }
}

/// The domains of production that a domain stands for. A service that has none there, as after a rename, gets all.
fn counterparts<'a>(claim: &Claim<'_>, production: &[Claim<'a>]) -> Vec<Claim<'a>> {
    let mut found = production.to_vec();
    if found.iter().any(|theirs| theirs.service.name == claim.service.name) {
        found.retain(|theirs| theirs.service.name == claim.service.name);
    }
    if found.iter().any(|theirs| theirs.domain.path == claim.domain.path) {
        found.retain(|theirs| theirs.domain.path == claim.domain.path);
    }
    found
}

/// The rules at and below a domain of production, on the paths of another domain.
fn rebased(theirs: &Claim<'_>, own: &Claim<'_>, rules: &[Rules]) -> Vec<AccessRules> {
    rules_moved(&theirs.project.project.name, theirs.domain, own.domain, rules)
}

/// The published ports of a project that lead to what its production guards. A staging without a domain has only those.
pub fn guarded_ports<'a>(
    project: &'a ProjectSnapshot,
    domains: &Domains,
    rules: &[Rules],
) -> ClosedPorts<'a> {
    let mut closed = ClosedPorts::new();
    let Some(name) = project.project.production() else { return closed };
    let claims_of = |name: &str| {
        let found = domains.projects.iter().find(|other| other.project.name == name);
        found.map(|found| domains.of_project(found)).unwrap_or_default()
    };
    let (of_own, of_theirs) = (claims_of(&project.project.name), claims_of(name));
    let production = of_theirs.claims();
    let mut guarded = of_own.claims();
    guarded.retain(|own| !of_production(own, &production, rules).is_empty());
    guarded.extend(production.iter().filter(|theirs| is_guarded(name, theirs.domain, rules)));
    for service in &project.services {
        let releases = [project.established_release(service), project.desired(service).release];
        for port in releases.into_iter().flatten().flat_map(|release| &release.spec.ports) {
            if port.protocol != Protocol::Tcp || port.host_ip.is_some_and(|ip| ip.is_loopback()) {
                continue;
            }
            let is_behind = |claim: &&Claim<'_>| {
                claim.service.name == service.name && claim.domain.port == port.container
            };
            if let Some((claim, route)) = guarded.iter().find(is_behind).zip(route_of(service, port)) {
                closed.insert(
                    route,
                    ClosedPort { service, port, cause: Cause::Guarded { domain: claim.domain.to_string() } },
                );
            }
        }
    }
    closed
}

/// The domains that answer anyone where production does not, because nobody has decided about their project yet.
pub fn open_since_upgrade<'a>(domains: &'a Domains, rules: &[Rules]) -> Vec<Claim<'a>> {
    let claims = domains.claims();
    let mut open = Vec::new();
    for claim in &claims {
        let project = &claim.project.project;
        if project.classification.exemption != Some(Exemption::Pending) || !of_lock(claim.project).is_empty()
        {
            continue;
        }
        let is_of_production =
            |other: &&Claim<'_>| Some(other.project.project.name.as_str()) == project.production();
        let production: Vec<_> = claims.iter().filter(is_of_production).copied().collect();
        let own = effective_in_project(rules, &claim.domain.name, &project.name);
        let is_missing =
            |theirs: &AccessRules| restricts(theirs) && !at_path(&own, &theirs.path).is_some_and(restricts);
        if of_production(claim, &production, rules).iter().any(is_missing) {
            open.push(*claim);
        }
    }
    open
}
