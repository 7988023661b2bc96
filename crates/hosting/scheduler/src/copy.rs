//! Decides what runs in an isolated copy of a project, and which changes must be rehearsed. [`isolate`] cuts one service
//! off from everything outside the copy.

mod isolate;

use std::collections::{BTreeMap, BTreeSet};

use hosting_model::hosting::{HostMode, ProjectSnapshot, Release, Replica, Service};
use hosting_model::service::{ANY_HOST, JobSpec, Rehearse};
use isolate::{Isolated, isolate};
use model::scope::COPY_INFIX;

use crate::hash::spec_hash;
use crate::host_view::{HostView, Presence};
use crate::readiness::failure_reason;
use crate::storage::Database;

/// Hexadecimal digits in the random part of a copy's name, and in its checksum.
const RANDOM_LEN: usize = 6;
const CHECKSUM_LEN: usize = 4;

/// The name of a new copy. Its checksum keeps [`owner_of_volume`] from mistaking a user's volume for a copy's.
pub fn name(project: &str, random: [u8; RANDOM_LEN / 2]) -> String {
    with_checksum(&format!("{project}{COPY_INFIX}{}", hex::encode(random)))
}

fn with_checksum(name: &str) -> String {
    format!("{name}{:.CHECKSUM_LEN$}", spec_hash(name, []))
}

/// The copy for which a volume with this engine name was created.
pub fn owner_of_volume(engine_name: &str) -> Option<String> {
    let rest = engine_name.strip_prefix("muster-")?;
    let name = with_checksum(rest.get(..rest.find(COPY_INFIX)? + COPY_INFIX.len() + RANDOM_LEN)?);
    rest.strip_prefix(&name)?.starts_with('-').then_some(name)
}

/// A change to a project.
#[derive(Debug, Clone, Default)]
pub struct Proposal {
    /// The next release of each service that changes; `None` removes it.
    pub releases: BTreeMap<String, Option<Release>>,
    /// The databases that are upgraded by dump and reload.
    pub reloads: BTreeSet<String>,
}

/// The releases of a copy. Each has the IDs and the container hash of its original.
#[derive(Debug, Clone, Default)]
pub struct Blueprint {
    /// What the data is restored for, by service.
    pub current: BTreeMap<String, Release>,
    /// The services to start on it.
    pub started: BTreeSet<String>,
    /// What is deployed then; `None` removes a service.
    pub changes: BTreeMap<String, Option<Release>>,
    /// How the copy differs from the project.
    pub notes: Vec<String>,
}

/// Whether a project's changes must be rehearsed. The current releases count, so one deployment cannot both drop the
/// requirement and make a change.
pub fn requires_rehearsal(snapshot: &ProjectSnapshot) -> bool {
    let releases = |it: &Service| {
        current(snapshot, it).into_iter().chain(snapshot.desired(it).release).collect::<Vec<_>>()
    };
    snapshot.services.iter().any(|it| it.current.is_some())
        && snapshot.services.iter().flat_map(releases).any(|it| it.spec.rehearse == Rehearse::Required)
}

/// Whether `next` would run something that none of the `proven` releases has run. A restart, a new replica count and a
/// rollback do not.
pub fn is_unproven<'a>(next: &Release, mut proven: impl Iterator<Item = &'a Release>) -> bool {
    let has_replicas = |it: &Release| it.spec.scale.count() > 0;
    let proves = |it: &Release| {
        (&it.spec.container, &it.files) == (&next.spec.container, &next.files)
            && it.spec.image_pins.iter().all(|(scope, pin)| next.spec.image_pins.get(scope) == Some(pin))
            && next.spec.jobs.iter().all(|(name, job)| !job.pre_deploy || has_job(it, name, job))
            && (has_replicas(it) || !has_replicas(next))
    };
    next.spec.rehearse != Rehearse::Skip
        && !next.spec.is_collector()
        && (has_replicas(next) || next.spec.jobs.values().any(|it| it.pre_deploy))
        && !proven.any(proves)
}

fn has_job(release: &Release, name: &str, job: &JobSpec) -> bool {
    release.spec.jobs.get(name).is_some_and(|it| it.pre_deploy && it.command == job.command)
}

fn current<'a>(snapshot: &'a ProjectSnapshot, service: &Service) -> Option<&'a Release> {
    snapshot.releases.get(service.current.as_ref()?)
}

/// Whether a host can take a copy's containers.
pub fn is_usable(view: &HostView) -> bool {
    view.presence == Presence::Online && view.host.mode == HostMode::Normal
}

/// Isolates a release. An image that may exist only on its service's host keeps it there.
fn isolated(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    service: &str,
    release: &Release,
) -> Result<(Release, Vec<String>), String> {
    let Isolated { mut spec, lacks } = isolate(&snapshot.project.name, service, &release.spec)?;
    if spec.container.image.digest().is_none() && !spec.image_pins.contains_key(ANY_HOST) {
        let replicas = snapshot.replicas_of(&release.service_id).filter(|it| it.is_active());
        let first = replicas.min_by_key(|it| it.number).map(|it| &it.host_id);
        let host = hosts.iter().find(|it| Some(&it.host.id) == first && is_usable(it));
        spec.placement.host = host.map(|it| it.host.name.clone()).or(spec.placement.host);
    }
    Ok((Release { spec, ..release.clone() }, lacks))
}

/// A copy of one service, without its dependencies.
pub fn restore_test(snapshot: &ProjectSnapshot, hosts: &[HostView], name: &str) -> Result<Blueprint, String> {
    let release = snapshot.service(name).and_then(|it| current(snapshot, it));
    let release = release.ok_or_else(|| format!("{} has no service {name}", snapshot.project.name))?;
    let refusal = |reason: String| format!("{name} cannot be isolated, because {reason}");
    let (mut release, lacks) = isolated(snapshot, hosts, name, release).map_err(refusal)?;
    if let Some(other) = release.spec.container.engine.joined_services().next() {
        return Err(refusal(format!("it shares a namespace with {other}")));
    }
    release.spec.jobs.clear();
    let mut copy = Blueprint { started: [name.to_owned()].into(), ..Blueprint::default() };
    copy.note_lacks(name, &lacks);
    copy.current.insert(name.to_owned(), release);
    Ok(copy)
}

/// A copy of a project for a change. Fails if a service that changes cannot be isolated.
pub fn rehearsal(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    change: &Proposal,
) -> Result<Blueprint, String> {
    let running = snapshot.services.iter().filter_map(|it| Some((it.name.as_str(), current(snapshot, it)?)));
    let running: BTreeMap<_, _> = running.collect();
    let mut latest = running.clone();
    latest.extend(change.releases.iter().filter_map(|(name, it)| Some((name.as_str(), it.as_ref()?))));
    latest.retain(|_, it| !it.spec.is_collector());
    let mut copy = Blueprint::default();
    for (name, reason) in left_out(&snapshot.project.name, &latest, change)? {
        copy.notes.push(format!("{name} is left out, because {reason}"));
        latest.remove(name);
    }
    for (name, release) in latest {
        let (mut next, lacks) = isolated(snapshot, hosts, name, release)?;
        copy.note_lacks(name, &lacks);
        // A dump is loaded straight into the new version.
        let before = if change.reloads.contains(name) { Some(release) } else { running.get(name).copied() };
        if let Some((mut before, _)) = before.and_then(|it| isolated(snapshot, hosts, name, it).ok()) {
            before.spec.jobs.clear();
            copy.add_current(snapshot, name, before);
        }
        if change.reloads.contains(name) {
            copy.notes.push(format!("{name} is upgraded by loading the dump into its new version"));
        }
        let Some(target) = change.releases.get(name) else { continue };
        let same = running.get(name).filter(|it| it.container_hash == next.container_hash);
        next.spec.jobs.retain(|name, job| !same.is_some_and(|it| has_job(it, name, job)));
        if target.is_some() || copy.current.contains_key(name) {
            copy.changes.insert(name.to_owned(), target.is_some().then_some(next));
        }
    }
    match copy.changes.is_empty() {
        true => Err("nothing to rehearse: no service in the copy would change".to_owned()),
        false => Ok(copy),
    }
}

/// The services that a rehearsal does without, each with the reason. One that needs host access is there only if the
/// change needs it, because it would probably fail without that access.
fn left_out<'a>(
    project: &str,
    releases: &BTreeMap<&'a str, &'a Release>,
    change: &Proposal,
) -> Result<BTreeMap<&'a str, String>, String> {
    let changes = |name: &str| change.releases.get(name).is_some_and(Option::is_some);
    let mut needed: BTreeSet<&str> = BTreeSet::new();
    let mut queue: Vec<&str> = releases.keys().copied().filter(|it| changes(it)).collect();
    while let Some(name) = queue.pop() {
        if let Some(spec) = releases.get(name).map(|it| &it.spec).filter(|_| needed.insert(name)) {
            queue.extend(spec.depends_on.iter().map(|it| it.service.as_str()));
            queue.extend(spec.container.engine.joined_services());
        }
    }
    let mut reasons = BTreeMap::new();
    for (name, Release { spec, .. }) in releases {
        let is_needed = needed.contains(name) || Database::of(&spec.container).is_some();
        let reason = match isolate(project, name, spec) {
            _ if spec.rehearse == Rehearse::Skip => "it has x-muster.rehearse: skip".to_owned(),
            Err(reason) => reason,
            Ok(it) if !it.lacks.is_empty() && !is_needed => format!("it needs {}", it.lacks.join(", ")),
            Ok(_) => continue,
        };
        reasons.insert(*name, reason);
    }
    while let Some((name, other)) = releases.iter().find_map(|(name, it)| {
        let other = it.spec.container.engine.joined_services().find(|it| reasons.contains_key(it))?;
        (!reasons.contains_key(name)).then_some((*name, other))
    }) {
        reasons.insert(name, format!("it shares a namespace with {other}"));
    }
    let is_skipped = |name: &str| releases.get(name).is_some_and(|it| it.spec.rehearse == Rehearse::Skip);
    if let Some((name, reason)) = reasons.iter().find(|(name, _)| changes(name) && !is_skipped(name)) {
        return Err(format!(
            "{name} cannot be isolated, because {reason}; leave it out with x-muster.rehearse: skip"
        ));
    }
    Ok(reasons)
}

impl Blueprint {
    fn note_lacks(&mut self, service: &str, lacks: &[String]) {
        self.notes
            .extend((!lacks.is_empty()).then(|| format!("{service} runs without {}", lacks.join(", "))));
    }

    /// A service that is down stays down until the change, which may be its fix.
    fn add_current(&mut self, snapshot: &ProjectSnapshot, name: &str, release: Release) {
        if release.spec.scale.count() > 0 {
            match snapshot.replicas_of(&release.service_id).any(|it| snapshot.is_working(it)) {
                true => drop(self.started.insert(name.to_owned())),
                false => self.notes.push(format!("{name} is down, so its current release is not started")),
            }
        }
        self.current.insert(name.to_owned(), release);
    }
}

/// Describes a service of a copy that should work and does not.
pub fn trouble(snapshot: &ProjectSnapshot, since: model::RunningTime) -> Option<String> {
    let is_steady = |it: &Replica| snapshot.is_working(it) && it.last_restart().is_none_or(|at| at < since);
    let mut services = snapshot.services.iter().filter(|it| snapshot.desired(it).count > 0);
    let service = services.find(|it| !snapshot.replicas_of(&it.id).any(is_steady))?;
    let report =
        snapshot.replicas_of(&service.id).filter(|it| it.is_active()).find_map(|it| it.report.as_ref());
    let reason = report.map_or_else(|| "it has no container".to_owned(), failure_reason);
    Some(format!("{}: {reason}", service.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_copys_own_volumes_are_attributed_to_it() {
        let copy = name("my-shop", [0xab, 0xcd, 0xef]);
        assert_eq!(owner_of_volume(&format!("muster-{copy}-data-x1y2z3")), Some(copy.clone()));
        for other in [
            "muster-shop-db.copy-abcdef0000-data-x1y2z3".to_owned(),
            "muster-shop-db.copy-é-x1y2z3".to_owned(),
            format!("muster-other-{copy}-data-x1y2z3"),
            format!("{copy}-data"),
        ] {
            assert_eq!(owner_of_volume(&other), None, "{other}");
        }
    }
}
