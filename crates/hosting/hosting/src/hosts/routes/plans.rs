//! Plans for changing and removing a host.

use std::collections::BTreeSet;

use hosting_api::services::Plan;
use hosting_core::services::trash;
use hosting_model::hosting::RiskKind;
use hosting_model::hosting::{Host, Phase, ProjectSnapshot};
use hosting_model::service::{Scale, bind};
use hosting_store::trash::Entry;
use hosting_store::{HostChange, RemovalGuard};
use scheduler::place::admits;

/// `held` are the effects that wait while the host is adopting.
pub(super) fn change(
    host: &Host,
    change: &HostChange,
    projects: &[ProjectSnapshot],
    held: Vec<String>,
) -> Plan {
    let name = &host.name;
    let labels = change.labels.clone().unwrap_or_else(|| host.labels.clone());
    let after = Host { labels, ..host.clone() };
    let mut lines = BTreeSet::new();
    for snapshot in projects {
        for replica in snapshot.replicas.iter().filter(|it| it.host_id == host.id && it.is_active()) {
            let found = snapshot.service_of(replica).zip(snapshot.release_of(replica));
            let leaving =
                found.filter(|(_, it)| it.spec.scale == Scale::Global && !admits(&it.spec.placement, &after));
            lines.extend(leaving.map(|(service, _)| {
                format!(
                    "- {}/{} stops there: its placement excludes the host",
                    snapshot.project.name, service.name
                )
            }));
        }
    }
    if change.adopting != Some(false) {
        return Plan::new(format!("Change host {name}."), Vec::new(), lines);
    }
    let summary = format!("Allow host {name} to remove all Muster containers unknown to this server.");
    let risks = held.into_iter().map(|text| RiskKind::ForeignContainers.to(&[name], text));
    Plan::new(summary, risks.collect(), lines)
}

pub(super) fn removal<'a>(
    host: &Host,
    guard: RemovalGuard,
    projects: &[ProjectSnapshot],
    trash: impl Iterator<Item = &'a Entry>,
) -> Plan {
    let (name, counts_all) = (&host.name, guard == RemovalGuard::AnyResource);
    let (mut services, mut volumes) = (BTreeSet::new(), BTreeSet::new());
    for snapshot in projects {
        let project = &snapshot.project.name;
        let replicas = snapshot
            .containers()
            .filter(|it| it.host_id == host.id && (counts_all || it.phase != Phase::Removing));
        services.extend(
            replicas
                .filter_map(|it| snapshot.service_of(it))
                .map(|it| format!("service {project}/{}", it.name)),
        );
        let placed = snapshot
            .volumes
            .iter()
            .filter(|it| it.host_id == host.id && (counts_all || !it.pending_deletion));
        volumes.extend(placed.map(|it| format!("volume {project}/{}", it.spec.name)));
    }
    let summary = format!("Remove host {name}: its token is revoked, and its containers are left running.");
    let trashed = trash.filter(|it| trash::is_restorable(it)).filter_map(trash::volume).map(|it| {
        RiskKind::UnusedData.to(
            &[&it.engine_name()],
            format!(
                "the Docker volume {} leaves the trash: it stays on {name}, and cannot be restored",
                it.engine_name()
            ),
        )
    });
    if guard != RemovalGuard::Force {
        let users: Vec<String> = services.into_iter().chain(volumes).collect();
        let refusals = Vec::from_iter((!users.is_empty()).then(|| in_use(name, &users)));
        return Plan { refusals, ..Plan::new(summary, trashed.collect(), []) };
    }
    let lost = volumes.iter().filter(|it| !it.ends_with(bind::UPLOAD_VOLUME));
    let lost = lost.map(|it| {
        RiskKind::EmptyVolume.to(
            &[it, name],
            format!("{it} on {name} is treated as lost; its services start without its data"),
        )
    });
    Plan::new(
        summary,
        lost.chain(trashed).collect(),
        services.iter().map(|it| format!("~ {it} is rescheduled where possible")),
    )
}

/// Why a host with these services and volumes cannot be removed.
pub(super) fn in_use(name: &str, users: &[String]) -> String {
    format!(
        "{name} still has {}; remove them first, move them with muster hosts drain {name}, or, if the host is \
         permanently down, treat them as lost: muster hosts rm {name} --force",
        users.join(", ")
    )
}
