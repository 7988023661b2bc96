//! Refuses plans whose domains are taken or cannot be served, or whose ports collide with the ingress.

use model::hosting::ingress::{Settings, name_covers};
use model::service::domain::Domain;
use scheduler::certificates::{best, lacks_wildcard, unobtainable};
use server_base::clock;
use store::StoreError;

use super::{Change, Outline, Planned, Services};
use crate::domains::conflicts;

pub(super) fn of(planned: &Planned) -> &[Domain] {
    planned.release.as_ref().map_or(&[], |it| &it.spec.domains)
}

/// Adds refusals and warnings to a plan whose services are placed.
pub(super) async fn check(services: &Services, mut outline: Outline) -> Result<Outline, StoreError> {
    let snapshot = services.ingress.snapshot().await?;
    let rows = &snapshot.rows;
    let (claims, now) = (rows.domains.claims(), clock::now());
    let replanned = |id| outline.planned.iter().any(|it| it.service.id == id);
    let kept = claims.iter().filter(|it| it.manual || !replanned(it.service.id.clone()));
    let mut owners: Vec<_> = kept.map(|it| (it.domain.key(), it.owner())).collect();
    let (mut adds_domain, dns) = (false, rows.settings.dns.as_ref());
    let has_rules = |domain: &Domain| rows.rules.iter().any(|it| name_covers(&it.name, &domain.name));
    for planned in &outline.planned {
        let (name, owner) =
            (&planned.service.name, format!("{}/{}", outline.project.name, planned.service.name));
        for domain in of(planned) {
            if let Some((_, other)) = owners.iter().find(|(key, by)| *key == domain.key() && *by != owner) {
                outline.refusals.push(format!("{name}: domain {domain} is already used by {other}"));
            }
            owners.push((domain.key(), owner.clone()));
            // A problem with a domain that is already served must not block other changes.
            if claims.iter().any(|it| it.domain == domain) {
                continue;
            }
            adds_domain = true;
            let about = |why| format!("{name}: {domain}: {why}");
            if let Some(why) = lacks_wildcard(domain, &rows.certificates, dns, now) {
                outline.refusals.push(about(why));
            } else if domain.https && best(&rows.certificates, &domain.name, now).is_none() {
                outline
                    .warnings
                    .extend(unobtainable(&domain.name, &rows.settings.acme_directory, dns).map(about));
            }
            if claims.iter().any(|it| it.domain.name == domain.name) {
                continue;
            }
            if has_rules(domain) {
                outline
                    .warnings
                    .push(about("its name already has access rules; see `muster domains rules list`"));
            } else if let Some(it) =
                claims.iter().find(|it| it.service.id == planned.service.id && has_rules(it.domain))
            {
                outline.warnings.push(format!(
                    "{name}: {domain} serves the service without the access rules of {}; set its own with `muster domains rules set`",
                    it.domain.name
                ));
            }
        }
    }
    if !owners.is_empty() {
        let refusals = port_conflicts(services, &outline, &rows.settings, adds_domain).await?;
        outline.refusals.extend(refusals);
    }
    Ok(outline)
}

async fn port_conflicts(
    services: &Services,
    outline: &Outline,
    settings: &Settings,
    adds_domain: bool,
) -> Result<Vec<String>, StoreError> {
    let mut refusals = match adds_domain {
        true => {
            conflicts::of_hosts(&services.store, &services.live, settings, Some(&outline.project.id)).await?
        }
        false => Vec::new(),
    };
    let mut own = Vec::new();
    for planned in outline.planned.iter().filter(|it| adds_domain || it.change != Change::Unchanged) {
        let Some(release) = &planned.release else { continue };
        for host in &planned.hosts {
            own.extend(
                conflicts::published(&planned.service.name, &release.spec, host, settings)
                    .map(|why| (host, why)),
            );
        }
    }
    if !own.is_empty() {
        let all = services.store.hosts().await?;
        let hosts = scheduler::ingress::hosts(&all);
        own.retain(|(name, _)| hosts.iter().any(|it| it.name == **name));
    }
    refusals.extend(own.into_iter().map(|(_, why)| why));
    Ok(refusals)
}
