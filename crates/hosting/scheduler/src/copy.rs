//! Decides what runs in an isolated copy of a project, and which changes must be rehearsed. [`isolate`] cuts one service
//! off from everything outside the copy.

pub mod addresses;
mod findings;
mod isolate;
pub mod lock;
pub mod preview;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use findings::{CopyNote, CopyRefusal, Exclusion, FailingService};
use hosting_model::database::Database;
use hosting_model::hosting::{HostMode, ProjectSnapshot, Release};
use hosting_model::service::{ANY_HOST, Check, ContainerSpec, Health, HostAccess, JobSpec, Rehearse};
pub use isolate::confine;
use isolate::{Isolated, isolate};
use model::RunningTime;
use model::scope::COPY_INFIX;

use crate::hash::spec_hash;
use crate::host_view::{HostView, Presence, find_view};
use crate::storage::current_release;
use crate::verdict::limits::{self, MIN_READY_MS};
use crate::verdict::{Evidence, Verdict, failure_reason};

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
    let checksum_start = rest.find(COPY_INFIX)? + COPY_INFIX.len() + RANDOM_LEN;
    let name = with_checksum(rest.get(..checksum_start)?);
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

impl Proposal {
    fn deploys(&self, service: &str) -> bool {
        self.releases.get(service).is_some_and(Option::is_some)
    }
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
    pub notes: Vec<CopyNote>,
}

/// Releases by the name of their service.
type Releases<'a> = BTreeMap<&'a str, &'a Release>;

/// Whether a project's changes must be rehearsed. The current releases count, so one deployment cannot both drop the
/// requirement and make a change.
pub fn requires_rehearsal(snapshot: &ProjectSnapshot) -> bool {
    let is_first_deployment = snapshot.services.iter().all(|service| service.current.is_none());
    if is_first_deployment {
        return false;
    }
    let current = snapshot.services.iter().filter_map(|service| current_release(snapshot, service));
    let desired = snapshot.services.iter().filter_map(|service| snapshot.desired(service).release);
    current.chain(desired).any(|release| release.spec.rehearse == Rehearse::Required)
}

/// Whether `next` would run something that none of the `proven` releases has run. A restart, a new replica count and a
/// rollback do not.
pub fn is_unproven<'a>(next: &Release, mut proven: impl Iterator<Item = &'a Release>) -> bool {
    if next.spec.rehearse == Rehearse::Skip || next.spec.is_collector() {
        return false;
    }
    let runs_something = has_replicas(next) || next.spec.jobs.values().any(|job| job.pre_deploy);
    runs_something && !proven.any(|earlier| proves(earlier, next))
}

/// Whether an earlier release has run all that `next` would.
fn proves(earlier: &Release, next: &Release) -> bool {
    if earlier.spec.container != next.spec.container || earlier.files != next.files {
        return false;
    }
    // The same tag can stand for another image.
    if earlier.spec.image_pins.iter().any(|(scope, pin)| next.spec.image_pins.get(scope) != Some(pin)) {
        return false;
    }
    // A release without replicas has never started its container.
    if has_replicas(next) && !has_replicas(earlier) {
        return false;
    }
    next.spec.jobs.iter().filter(|(_, job)| job.pre_deploy).all(|(name, job)| has_job(earlier, name, job))
}

fn has_replicas(release: &Release) -> bool {
    release.spec.scale.count() > 0
}

fn has_job(release: &Release, name: &str, job: &JobSpec) -> bool {
    release.spec.jobs.get(name).is_some_and(|own| own.pre_deploy && own.command == job.command)
}

/// Whether a host can take a copy's containers.
pub fn is_usable(view: &HostView) -> bool {
    view.presence == Presence::Online && view.host.mode == HostMode::Normal
}

struct IsolatedRelease {
    release: Release,
    removed_access: Vec<HostAccess>,
}

fn isolate_release(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    service: &str,
    release: &Release,
) -> Result<IsolatedRelease, Exclusion> {
    let Isolated { mut spec, removed_access } = isolate(&snapshot.project.name, service, &release.spec)?;
    // An image that may exist only on its service's host keeps the copy there.
    let may_be_local = spec.container.image.digest().is_none() && !spec.image_pins.contains_key(ANY_HOST);
    if may_be_local && let Some(view) = usable_host_of(snapshot, hosts, release) {
        spec.placement.host = Some(view.host.name.clone());
    }
    Ok(IsolatedRelease { release: Release { spec, ..release.clone() }, removed_access })
}

/// The host of a service's first replica, if it can take a copy.
fn usable_host_of<'a>(
    snapshot: &ProjectSnapshot,
    hosts: &'a [HostView],
    release: &Release,
) -> Option<&'a HostView> {
    let active = snapshot.replicas_of(&release.service_id).filter(|replica| replica.is_active());
    let first = active.min_by_key(|replica| replica.number)?;
    find_view(hosts, &first.host_id).filter(|view| is_usable(view))
}

/// What a restore test needs of its service's container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Test {
    /// It loads a dump.
    Load,
    /// A command checks the files.
    Check,
    /// Only that it starts.
    Start,
}

/// Whether a service names another that keeps running, so that it may not start alone.
fn needs_others(snapshot: &ProjectSnapshot, own: &Release) -> bool {
    let words: BTreeSet<&str> = own
        .spec
        .container
        .env
        .values()
        .flat_map(|value| value.split(['/', ':', '@', ',', '=', ';']))
        .collect();
    snapshot.services.iter().filter(|other| other.id != own.service_id).any(|other| {
        let is_declared = own.spec.depends_on.iter().any(|dependency| dependency.service == other.name);
        current_release(snapshot, other).is_some_and(|release| {
            let is_database = Database::of(&release.spec.container).is_some();
            !release.spec.one_shot && (is_declared || (is_database && words.contains(other.name.as_str())))
        })
    })
}

/// Lets a container wait for commands, instead of running its app.
fn idle(container: &mut ContainerSpec) {
    let script = "trap exit TERM; while :; do sleep 1; done";
    container.entrypoint = Some(["sh", "-c", script].map(str::to_owned).into());
    container.command = Some(Vec::new());
    container.health = Some(Health::new(Check::None));
}

/// A copy of one service, without its dependencies.
pub fn restore_test(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    name: &str,
    test: Test,
) -> Result<Blueprint, CopyRefusal> {
    let Some(current) = snapshot.service(name).and_then(|service| current_release(snapshot, service)) else {
        return Err(CopyRefusal::UnknownService {
            project: snapshot.project.name.clone(),
            service: name.to_owned(),
        });
    };
    let refusal = |cause| CopyRefusal::CannotIsolate { service: name.to_owned(), cause };
    let IsolatedRelease { mut release, removed_access } =
        isolate_release(snapshot, hosts, name, current).map_err(refusal)?;
    if let Some(other) = release.spec.container.engine.joined_services().next() {
        return Err(refusal(Exclusion::SharesNamespace { service: other.to_owned() }));
    }
    release.spec.jobs.clear();
    let mut copy = Blueprint { started: [name.to_owned()].into(), ..Blueprint::default() };
    copy.note_removed_access(name, removed_access);
    if test != Test::Load
        && Database::of(&current.spec.container).is_none()
        && needs_others(snapshot, current)
    {
        copy.notes.push(CopyNote::FilesOnly { service: name.to_owned() });
        idle(&mut release.spec.container);
        if test == Test::Start {
            copy.started.clear();
        }
    }
    copy.current.insert(name.to_owned(), release);
    Ok(copy)
}

/// A copy of a project for a change. Fails if a service that changes cannot be isolated.
pub fn rehearsal(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    change: &Proposal,
) -> Result<Blueprint, CopyRefusal> {
    let mut releases = latest_releases(snapshot, change);
    let mut copy = Blueprint::default();
    for (name, cause) in exclusions(&snapshot.project.name, &releases, change) {
        let service = name.to_owned();
        if change.deploys(name) && cause != Exclusion::Skipped {
            return Err(CopyRefusal::CannotRehearse { service, cause });
        }
        copy.notes.push(CopyNote::LeftOut { service, cause });
        releases.remove(name);
    }
    for (name, latest) in releases {
        let current = snapshot.service(name).and_then(|service| current_release(snapshot, service));
        let next = isolate_release(snapshot, hosts, name, latest)
            .map_err(|cause| CopyRefusal::CannotRehearse { service: name.to_owned(), cause })?;
        copy.note_removed_access(name, next.removed_access);
        // A dump is loaded straight into the new version.
        let is_reloaded = change.reloads.contains(name);
        let initial = if is_reloaded { Some(latest) } else { current };
        if let Some(initial) = initial
            && let Ok(initial) = isolate_release(snapshot, hosts, name, initial)
        {
            copy.add_current(snapshot, name, initial.release);
        }
        if is_reloaded {
            copy.notes.push(CopyNote::Reloaded { service: name.to_owned() });
        }
        let is_removed = change.releases.get(name).is_some_and(Option::is_none);
        if change.deploys(name) {
            copy.changes.insert(name.to_owned(), Some(without_finished_jobs(next.release, current)));
        } else if is_removed && copy.current.contains_key(name) {
            copy.changes.insert(name.to_owned(), None);
        }
    }
    if copy.changes.is_empty() {
        return Err(CopyRefusal::NothingChanges);
    }
    Ok(copy)
}

/// Each service's next release, or else its current one.
fn latest_releases<'a>(snapshot: &'a ProjectSnapshot, change: &'a Proposal) -> Releases<'a> {
    let mut releases = Releases::new();
    for service in &snapshot.services {
        if let Some(current) = current_release(snapshot, service) {
            releases.insert(&service.name, current);
        }
    }
    for (name, next) in &change.releases {
        if let Some(next) = next {
            releases.insert(name, next);
        }
    }
    releases.retain(|_, release| !release.spec.is_collector());
    releases
}

/// Drops the jobs that the current release has already run with the same container.
fn without_finished_jobs(mut next: Release, current: Option<&Release>) -> Release {
    if let Some(current) = current
        && current.container_hash == next.container_hash
    {
        next.spec.jobs.retain(|name, job| !has_job(current, name, job));
    }
    next
}

/// The services that a rehearsal does without.
fn exclusions<'a>(project: &str, releases: &Releases<'a>, change: &Proposal) -> BTreeMap<&'a str, Exclusion> {
    let needed = needed_services(releases, change);
    let mut excluded = BTreeMap::new();
    for (&name, release) in releases {
        if let Err(cause) = check_inclusion(project, name, release, &needed) {
            excluded.insert(name, cause);
        }
    }
    while let Some(join) = broken_join(releases, &excluded) {
        excluded.insert(join.service, Exclusion::SharesNamespace { service: join.joined.to_owned() });
    }
    excluded
}

/// The services that a change deploys, and all that they depend on.
fn needed_services<'a>(releases: &Releases<'a>, change: &Proposal) -> BTreeSet<&'a str> {
    let mut needed = BTreeSet::new();
    let mut queue: Vec<_> = releases.keys().copied().filter(|name| change.deploys(name)).collect();
    while let Some(name) = queue.pop() {
        let Some(&release) = releases.get(name) else { continue };
        if needed.insert(name) {
            queue.extend(release.spec.depends_on.iter().map(|dependency| dependency.service.as_str()));
            queue.extend(release.spec.container.engine.joined_services());
        }
    }
    needed
}

fn check_inclusion(
    project: &str,
    service: &str,
    release: &Release,
    needed: &BTreeSet<&str>,
) -> Result<(), Exclusion> {
    if release.spec.rehearse == Rehearse::Skip {
        return Err(Exclusion::Skipped);
    }
    let access = isolate(project, service, &release.spec)?.removed_access;
    // It would probably fail without its host access, so it is there only if the change needs it.
    let is_needed = needed.contains(service) || Database::of(&release.spec.container).is_some();
    if !access.is_empty() && !is_needed {
        return Err(Exclusion::NeedsHostAccess { access });
    }
    Ok(())
}

struct NamespaceJoin<'a> {
    service: &'a str,
    joined: &'a str,
}

/// The first service in the copy that joins a namespace of an excluded one.
fn broken_join<'a>(
    releases: &Releases<'a>,
    excluded: &BTreeMap<&str, Exclusion>,
) -> Option<NamespaceJoin<'a>> {
    for (&service, &release) in releases {
        for joined in release.spec.container.engine.joined_services() {
            if excluded.contains_key(joined) && !excluded.contains_key(service) {
                return Some(NamespaceJoin { service, joined });
            }
        }
    }
    None
}

impl Blueprint {
    fn note_removed_access(&mut self, service: &str, access: Vec<HostAccess>) {
        if !access.is_empty() {
            self.notes.push(CopyNote::WithoutHostAccess { service: service.to_owned(), access });
        }
    }

    fn add_current(&mut self, snapshot: &ProjectSnapshot, name: &str, mut release: Release) {
        release.spec.jobs.clear();
        if has_replicas(&release) {
            if snapshot.replicas_of(&release.service_id).any(|replica| snapshot.is_working(replica)) {
                self.started.insert(name.to_owned());
            } else {
                // A service that is down stays down until the change, which may be its fix.
                self.notes.push(CopyNote::Down { service: name.to_owned() });
            }
        }
        self.current.insert(name.to_owned(), release);
    }
}

/// Whether the services of a copy work, including those that its change did not touch. They have been watched `since`
/// this time.
pub fn observe(snapshot: &ProjectSnapshot, since: RunningTime, now: RunningTime) -> Observation {
    let evidence = Evidence { uptime_ms: Some(MIN_READY_MS), ..Evidence::of(snapshot, now) };
    let mut is_pending = now.since(since) < Duration::from_millis(MIN_READY_MS);
    for service in snapshot.services.iter().filter(|service| snapshot.desired(service).count > 0) {
        let replicas = || snapshot.replicas_of(&service.id).filter(|replica| replica.is_active());
        // A start has its own limit. Nothing else takes long.
        let has_time = now.since(since) < limits::HOST || replicas().any(|it| it.starting_since().is_some());
        let reported = match evidence.service(service) {
            Verdict::Works => continue,
            Verdict::Unknown(_) if has_time => {
                is_pending = true;
                continue;
            }
            Verdict::Unknown(_) => replicas().find_map(|replica| replica.report.as_ref()).map(failure_reason),
            Verdict::Broken(fault) => Some(fault.evidence),
        };
        return Observation::Failing(FailingService { service: service.name.clone(), reported });
    }
    if is_pending { Observation::Pending } else { Observation::Working }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Observation {
    Working,
    Pending,
    Failing(FailingService),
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
