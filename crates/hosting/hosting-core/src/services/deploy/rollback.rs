//! Returns a service to an earlier release, or the services of a deployment to their releases before it.

use host_proto::id::ReleaseId;
use hosting_model::hosting::{DeploymentItem, Phase, ProjectSnapshot, Release, Service};
use scheduler::storage::rollback_conflict;

use super::ids::IdGenerator;
use super::overrides::Decision;
use super::plan::{Draft, Target};
use super::releases::{
    Diff, ReleaseHistory, current_release, force_new_containers, has_pins_of, has_same_code, is_stopped,
};
use super::{DeployError, DeploymentPlan, PlanRefusal, ServicePlan};

/// Drafts a rollback to the release with the number `to`, or to the [`default_target`].
pub(crate) fn roll_back(
    snapshot: ProjectSnapshot,
    service: &Service,
    to: Option<u32>,
    history: &ReleaseHistory,
    ids: &mut IdGenerator,
) -> Result<Draft, DeployError> {
    let path = format!("{}/{}", snapshot.project.name, service.name);
    let current = current_release(&snapshot, service);
    let earlier = match to {
        Some(number) => history.releases.iter().find(|release| release.number == number),
        None => default_target(current, history),
    };
    let earlier = earlier.ok_or_else(|| no_target(&path, to))?;

    let tag_has_moved = current.is_some_and(|current| {
        current.spec.container.image == earlier.spec.container.image && !has_pins_of(current, earlier)
    });
    // Equal hashes would keep the running containers although the tag has moved since.
    let needs_copy =
        tag_has_moved && current.is_some_and(|current| current.container_hash == earlier.container_hash);
    let mut release = earlier.clone();
    if needs_copy {
        release =
            Release { number: earlier.number, ..ids.new_release(&service.id, release.spec, release.files)? };
        force_new_containers(&mut release);
    }
    let mut diff = Diff::between(current, Some(&release));
    if tag_has_moved {
        diff.lines.push(format!(
            "image {} as it was in release {}",
            earlier.spec.container.image.short(),
            earlier.number
        ));
    }
    let conflict = network_conflict(&snapshot, service, &release)
        .or_else(|| rollback_conflict(&snapshot, service, &release).map(PlanRefusal::Storage));
    let target = if needs_copy { Target::New(release) } else { Target::Stored(release) };
    let plan = DeploymentPlan {
        summary: summary(&path, current, earlier, history),
        decision: Some(Decision::RollBack),
        ..DeploymentPlan::new(&snapshot, vec![ServicePlan::new(&snapshot, service, target, diff)])
    };
    let mut draft = Draft::action(plan, snapshot);
    draft.appendix.refusals.extend(conflict);
    Ok(draft)
}

/// Drafts the return of a deployment's items to their previous releases.
pub(crate) fn revert(mut snapshot: ProjectSnapshot, items: Vec<DeploymentItem>) -> Draft {
    snapshot.deployment = None;
    let mut planned = Vec::new();
    for item in items {
        let running = last_started(&snapshot, &item);
        let Some(service) = snapshot.services.iter_mut().find(|service| service.id == item.service_id) else {
            continue;
        };
        service.current = running;
        let service = service.clone();
        let previous = item.from.as_ref().and_then(|id| snapshot.releases.get(id));
        let diff = Diff::between(current_release(&snapshot, &service), previous);
        planned.push(ServicePlan::new(&snapshot, &service, Target::stored_or_removed(previous), diff));
    }
    Draft::superseding(DeploymentPlan::new(&snapshot, planned), snapshot)
}

/// The release that a revert starts from. Only a release that has started can have data to leave behind.
fn last_started(snapshot: &ProjectSnapshot, item: &DeploymentItem) -> Option<ReleaseId> {
    let new = item.to.as_ref()?;
    let has_started = snapshot
        .replicas
        .iter()
        .any(|replica| replica.release_id == *new && replica.phase != Phase::Preparing);
    if has_started { Some(new.clone()) } else { item.from.clone() }
}

/// The last release before the current one that has served and differs from it.
pub(super) fn default_target<'a>(
    current: Option<&Release>,
    history: &'a ReleaseHistory,
) -> Option<&'a Release> {
    let Some(current) = current else { return history.last_served() };
    // Releases after the original were rolled back, so a restart must not make them the target of the next rollback.
    let original = original_number(current, history);
    let served = history.releases.iter().filter(|release| history.has_served(release));
    let mut earlier = served.clone().filter(|release| release.number < original);
    earlier.find(|release| !is_copy_of(current, release) && !was_undone(release, history)).or_else(|| {
        // Without earlier code, there is only the replica count to return.
        let mut copies =
            served.filter(|release| release.number < current.number && is_copy_of(current, release));
        copies.find(|release| release.spec.scale != current.spec.scale)
    })
}

/// A rollback of the project can make a new release, which then comes after the bad one.
fn was_undone(release: &Release, history: &ReleaseHistory) -> bool {
    let mut undone = history.releases.iter().filter(|other| history.undone.contains(&other.id));
    undone.any(|bad| bad.number >= release.number && has_same_code(bad, release))
}

/// The number of the release that `current` was copied from, or its own.
fn original_number(current: &Release, history: &ReleaseHistory) -> u32 {
    let mut original = current.number;
    let mut release = current;
    while let Some(earlier) = history.predecessor(release) {
        if earlier.number >= release.number {
            break;
        }
        release = earlier;
        // A start copies the release from before the stop.
        if is_stopped(earlier) {
            continue;
        }
        if !is_copy_of(current, earlier) {
            break;
        }
        original = earlier.number;
    }
    original
}

/// Whether a rollback passes over an earlier release. That of a stopped service only starts it again.
fn is_copy_of(release: &Release, earlier: &Release) -> bool {
    !is_stopped(release) && has_same_code(release, earlier)
}

/// If the target and another service's current release disagree on whether a shared network is internal, one side would
/// get the wrong isolation.
fn network_conflict(snapshot: &ProjectSnapshot, service: &Service, target: &Release) -> Option<PlanRefusal> {
    for other in snapshot.services.iter().filter(|other| other.id != service.id) {
        let Some(release) = current_release(snapshot, other) else { continue };
        for network in &target.spec.shared.networks {
            let Some(theirs) = release.spec.shared.network(&network.name) else { continue };
            if theirs.internal == network.internal {
                continue;
            }
            let isolated = if network.internal { service } else { other };
            let open = if network.internal { other } else { service };
            return Some(PlanRefusal::NetworkIsolation {
                service: service.name.clone(),
                release: target.number,
                network: network.name.clone(),
                isolated: isolated.name.clone(),
                open: open.name.clone(),
            });
        }
    }
    None
}

fn no_target(path: &str, to: Option<u32>) -> DeployError {
    DeployError::NotFound(match to {
        Some(number) => format!("{path} has no release {number}; see muster services releases {path}"),
        None => format!(
            "{path} has no earlier successful release that differs; deploy different files, or pass --to \
             with one from muster services releases {path}"
        ),
    })
}

fn summary(path: &str, current: Option<&Release>, target: &Release, history: &ReleaseHistory) -> String {
    let passed = target.number..current.map_or(u32::MAX, |current| current.number);
    let mut unserved = Vec::new();
    for release in &history.releases {
        let is_relevant = passed.contains(&release.number) || release.id == target.id;
        if is_relevant && !history.has_served(release) {
            unserved.push(release.number.to_string());
        }
    }
    let note = match unserved.as_slice() {
        [] => String::new(),
        [one] => format!("; release {one} never served"),
        all => format!("; releases {} never served", all.join(", ")),
    };
    let describe =
        |release: &Release| format!("release {} ({})", release.number, release.spec.container.image.short());
    let from = current.map(|current| format!(" from {}", describe(current))).unwrap_or_default();
    format!("Roll {path} back{from} to {}{note}.", describe(target))
}
