//! Refuses plans whose domains are taken or cannot be served, or whose ports collide with the ingress.

use host_proto::desired::Domain;
use hosting_model::hosting::ingress::{Rules, Settings, name_covers};
use scheduler::access::port_bypass;
use scheduler::certificates::{best, lacks_wildcard, unobtainable};
use server_base::clock;
use store::StoreError;

use super::{Change, DeploymentPlan, ServicePlan, Services};
use crate::domains::conflicts;

pub(super) fn domains_of(planned: &ServicePlan) -> &[Domain] {
    planned.release.as_ref().map_or(&[], |it| &it.spec.domains)
}

impl DeploymentPlan {
    /// The domains that the planned releases declare.
    pub fn domains(&self) -> impl Iterator<Item = &Domain> {
        self.planned.iter().flat_map(domains_of)
    }
}

/// Adds refusals and warnings to a plan whose services are placed.
pub(super) async fn check(
    services: &Services,
    mut plan: DeploymentPlan,
) -> Result<DeploymentPlan, StoreError> {
    let snapshot = services.ingress.snapshot().await?;
    let rows = &snapshot.rows;
    let (claims, now) = (rows.domains.claims(), clock::wall());
    let replanned = |id| plan.planned.iter().any(|it| it.service.id == id);
    let retained = claims.iter().filter(|it| it.manual || !replanned(it.service.id.clone()));
    let mut owners: Vec<_> = retained.map(|it| (it.domain.key(), it.owner())).collect();
    let (mut adds_domain, dns) = (false, rows.settings.dns.as_ref());
    let has_rules = |domain: &Domain| rows.rules.iter().any(|it| name_covers(&it.name, &domain.name));
    for planned in &plan.planned {
        let (name, owner) =
            (&planned.service.name, format!("{}/{}", plan.project.name, planned.service.name));
        for domain in domains_of(planned) {
            if let Some((_, other)) =
                owners.iter().find(|(key, other_owner)| *key == domain.key() && *other_owner != owner)
            {
                plan.refusals.push(format!("{name}: domain {domain} is already used by {other}"));
            }
            owners.push((domain.key(), owner.clone()));
            // A problem with a domain that is already served must not block other changes.
            if claims.iter().any(|it| it.domain == domain) {
                continue;
            }
            adds_domain = true;
            let with_context = |reason| format!("{name}: {domain}: {reason}");
            if let Some(reason) = lacks_wildcard(domain, &rows.certificates, dns, now) {
                plan.refusals.push(with_context(reason));
            } else if domain.https && best(&rows.certificates, &domain.name, now).is_none() {
                plan.warnings
                    .extend(unobtainable(&domain.name, &rows.settings.acme_directory, dns).map(with_context));
            }
            let is_foreign =
                |it: &Rules| name_covers(&it.name, &domain.name) && !it.applies_to(&plan.project.name);
            if rows.rules.iter().any(is_foreign) {
                plan.warnings.push(with_context(
                    "its name has access rules of another scope, which do not apply to it",
                ));
                continue;
            }
            if claims.iter().any(|it| it.domain.name == domain.name) {
                continue;
            }
            if has_rules(domain) {
                plan.warnings
                    .push(with_context("its name already has access rules; see `muster domains rules list`"));
            } else if let Some(it) =
                claims.iter().find(|it| it.service.id == planned.service.id && has_rules(it.domain))
            {
                plan.warnings.push(format!(
                    "{name}: {domain} serves the service without the access rules of {}; set its own with `muster domains rules set`",
                    it.domain.name
                ));
            }
        }
    }
    for planned in &plan.planned {
        let Some(release) = &planned.release else { continue };
        let added = claims.iter().filter(|it| it.manual && it.service.id == planned.service.id);
        let domains = release.spec.domains.iter().chain(added.map(|it| it.domain));
        let bypasses =
            domains.filter_map(|it| port_bypass(&plan.project.name, &release.spec, it, &rows.rules));
        plan.warnings.extend(bypasses.map(|it| format!("{}: {it}", planned.service.name)));
    }
    if !owners.is_empty() {
        let refusals = port_conflicts(services, &plan, &rows.settings, adds_domain).await?;
        plan.refusals.extend(refusals);
    }
    Ok(plan)
}

async fn port_conflicts(
    services: &Services,
    plan: &DeploymentPlan,
    settings: &Settings,
    adds_domain: bool,
) -> Result<Vec<String>, StoreError> {
    let mut refusals = match adds_domain {
        true => {
            conflicts::host_conflicts(&services.store, &services.live, settings, Some(&plan.project.id))
                .await?
        }
        false => Vec::new(),
    };
    let mut own_conflicts = Vec::new();
    for planned in plan.planned.iter().filter(|it| adds_domain || it.change != Change::Unchanged) {
        let Some(release) = &planned.release else { continue };
        for host in &planned.hosts {
            own_conflicts.extend(
                conflicts::port_conflict(&planned.service.name, &release.spec, host, settings)
                    .map(|reason| (host, reason)),
            );
        }
    }
    if !own_conflicts.is_empty() {
        let all = services.store.host_profiles().await?;
        let hosts = scheduler::ingress::hosts(&all);
        own_conflicts.retain(|(name, _)| hosts.iter().any(|it| it.name == **name));
    }
    refusals.extend(own_conflicts.into_iter().map(|(_, reason)| reason));
    Ok(refusals)
}
