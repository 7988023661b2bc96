//! Plan warnings about secret files, and about the hosts that a release would run on.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use compose::{Priority, Problem, Severity};
use hosting_model::hosting::{ProjectSnapshot, Release, Service};
use hosting_model::service::has_byte_order_mark;
use scheduler::blocks::existing_network;
use scheduler::place::{foreign_port, matches_placement};
use scheduler::{HostView, anonymous};

/// Warns about byte order marks, because secret files are mounted unchanged. `files` maps paths to base64 content.
pub(super) fn byte_order_marks(files: &BTreeMap<String, String>) -> impl Iterator<Item = Problem> {
    let marked =
        files.iter().filter(|(_, text)| STANDARD.decode(text).is_ok_and(|it| has_byte_order_mark(&it)));
    marked.map(|(path, _)| Problem {
        file: path.clone(),
        line: 1,
        column: 1,
        path: String::new(),
        severity: Severity::Warning,
        priority: Priority::Serious,
        text: "the byte order mark is part of the secret; save the file as UTF-8 without one".to_owned(),
    })
}

/// Warns about behaviour on the `chosen` hosts that the user may not expect.
pub(super) fn host_warnings(
    snapshot: &ProjectSnapshot,
    service: &Service,
    release: &Release,
    hosts: &[HostView],
    chosen: &[&HostView],
) -> Vec<String> {
    let mut warnings = Vec::new();
    for view in chosen {
        let host = &view.host.name;
        let outdated = view.host.facts.docker.as_ref().is_some_and(|it| it.host_access.is_none());
        if outdated && !release.spec.container.engine.is_empty() {
            warnings.push(format!(
                "the agent on {host} ignores some container options; upgrade it and deploy with --force"
            ));
        }
        if outdated && snapshot.replicas_of(&service.id).any(|it| it.host_id == view.host.id) {
            warnings.push(format!("the agent on {host} deletes the data in an image's VOLUME when it replaces a container; upgrade it first"));
        }
        if view.host.facts.published_format
            && snapshot.replicas_of(&service.id).any(|it| it.host_id == view.host.id)
        {
            warnings.push(format!("{host} uses the published wire format, so an update keeps only the data in named volumes, not in an image's VOLUME"));
        }
        warnings.extend(foreign_port(snapshot, release, view).map(|port| {
            format!(
                "a process outside Muster listens on port {port} of {host}; stop it, or publish another port"
            )
        }));
        for network in release.spec.shared.networks.iter().filter(|it| it.external) {
            let name = network.global_name(&snapshot.project.name);
            if !view.subnets.shared.contains_key(&name)
                && existing_network(snapshot, &view.host.id, &network.name).is_none()
            {
                warnings.push(format!(
                    "external network {name} is created on {host}; only Muster projects can share it"
                ));
            }
        }
    }
    // An adopted volume keeps the name that Docker Compose gave it.
    for volume in release
        .spec
        .shared
        .volumes
        .iter()
        .filter(|it| snapshot.adoption.is_none() || it.engine_name.is_some())
    {
        let name = |it: &hosting_model::service::VolumeSpec| it.engine_name.clone().map(|(_, name)| name);
        if snapshot
            .volumes
            .iter()
            .any(|it| it.spec.name == volume.name && !it.pending_deletion && name(&it.spec) != name(volume))
        {
            warnings.push(format!("volume {} keeps its Docker volume and data; to switch to another, give it a new key under volumes:", volume.name));
        }
    }
    for volume_host in snapshot
        .replicas_of(&service.id)
        .filter_map(|it| anonymous::volume_host(snapshot, service, it.number))
    {
        let excluded =
            hosts.iter().filter(|view| view.host.id == *volume_host && !matches_placement(release, view));
        warnings.extend(excluded.map(|view| {
            format!("its anonymous volumes stay on {}; it starts with empty ones", view.host.name)
        }));
    }
    warnings.sort();
    warnings.dedup();
    warnings.into_iter().map(|text| format!("{}: {text}", service.name)).collect()
}
