//! Refuses plans whose domains are taken or cannot be served, or whose ports collide with the ingress.

use model::hosting::Host;
use model::service::domain::Domain;
use model::service::{Port, Protocol};
use scheduler::certificates::{best, lacks_wildcard, unobtainable};
use server_base::clock;
use store::StoreError;
use store::hosting::ingress::IngressRows;

use super::{Change, Outline, Planned, Services};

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
    let mut adds_domain = false;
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
            if let Some(why) = lacks_wildcard(domain, &rows.certificates, now) {
                outline.refusals.push(about(why));
            } else if domain.https && best(&rows.certificates, &domain.name, now).is_none() {
                outline.warnings.extend(unobtainable(&domain.name, &rows.settings.acme_directory).map(about));
            }
        }
    }
    let collides = !owners.is_empty() && outline.planned.iter().any(|it| ingress_port(it, rows).is_some());
    if adds_domain || collides {
        check_hosts(services, &mut outline, rows, adds_domain).await?;
    }
    Ok(outline)
}

fn is_ingress_port(port: &Port, rows: &IngressRows) -> bool {
    port.protocol == Protocol::Tcp && [rows.settings.http_port, rows.settings.https_port].contains(&port.host)
}

fn ingress_port(planned: &Planned, rows: &IngressRows) -> Option<u16> {
    planned.release.as_ref()?.spec.ports.iter().find(|it| is_ingress_port(it, rows)).map(|it| it.host)
}

async fn check_hosts(
    services: &Services,
    outline: &mut Outline,
    rows: &IngressRows,
    adds_domain: bool,
) -> Result<(), StoreError> {
    let loads = services.store.host_loads(None, true).await?;
    let all: Vec<Host> = loads.iter().map(|it| it.host.clone()).collect();
    let hosts = scheduler::ingress::hosts(&all);
    if hosts.is_empty() && adds_domain {
        outline.refusals.push(
            "no host can serve domains; upgrade a host agent, or check the hosts' `ingress` labels"
                .to_owned(),
        );
    }
    for load in loads.iter().filter(|load| hosts.iter().any(|it| it.id == load.host.id)) {
        let host = &load.host.name;
        let conflict = |service: &str, port| {
            format!(
                "{service}: the ingress on {host} needs port {port}; publish another port, or label the host ingress=false"
            )
        };
        for planned in outline
            .planned
            .iter()
            .filter(|it| it.hosts.contains(host) && (adds_domain || it.change != Change::Unchanged))
        {
            outline
                .refusals
                .extend(ingress_port(planned, rows).map(|port| conflict(&planned.service.name, port)));
        }
        for other in load.ports.iter().filter(|it| adds_domain && it.project_id != outline.project.id) {
            let port = other.spec.ports.iter().find(|it| is_ingress_port(it, rows));
            outline.refusals.extend(port.map(|port| conflict(&other.service, port.host)));
        }
    }
    Ok(())
}
