//! The files that a new upload would delete from a writable bind mount.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use host_proto::desired::Upload;
use hosting_model::hosting::{DeploymentState, Phase, ProjectSnapshot, Release, RiskKind};
use hosting_model::service::bind::Archive;
use hosting_model::service::{MountSource, bind};

use crate::services::deploy::DeploymentPlan;
use crate::services::deploy::releases::current_release;
use crate::services::deploy::undo::ProjectHistory;

/// Maximum number of files named in one line.
const MAX_NAMED_FILES: usize = 20;

/// An upload into a persistent directory that differs from the one before.
pub(crate) struct ChangedUpload<'a> {
    pub(crate) path: &'a str,
    pub(crate) old: Option<&'a Archive>,
    pub(crate) new: &'a Archive,
}

/// The files, links and exclusion markers of both archives of a [`ChangedUpload`].
#[derive(Default)]
pub(crate) struct Listing {
    pub(crate) old: BTreeSet<PathBuf>,
    pub(crate) new: BTreeSet<PathBuf>,
}

/// By subpath. An upload is missing if one of its archives cannot be read.
pub(crate) type Listings = BTreeMap<String, Listing>;

pub(crate) fn changed_uploads<'a>(
    plan: &'a DeploymentPlan,
    snapshot: &'a ProjectSnapshot,
) -> Vec<ChangedUpload<'a>> {
    let current = snapshot.services.iter().filter_map(|service| current_release(snapshot, service));
    let replicas = snapshot.replicas.iter().filter(|replica| replica.phase != Phase::Removing);
    let running = replicas.filter_map(|replica| snapshot.release_of(replica));
    let before = merged_uploads(current.chain(running));
    let mut changed = Vec::new();
    for (path, new) in merged_uploads(plan.releases()) {
        let old = before.get(path).copied();
        if old.is_none_or(|old| old.chunks != new.chunks) {
            changed.push(ChangedUpload { path, old, new });
        }
    }
    changed
}

/// Adds one risk per affected path.
pub(super) fn check(plan: &mut DeploymentPlan, snapshot: &ProjectSnapshot, listings: &Listings) {
    let mut risks = Vec::new();
    for upload in changed_uploads(plan, snapshot) {
        if upload.old.is_none() && !is_left_by_removed_service(snapshot, upload.path) {
            continue;
        }
        let what = match listings.get(upload.path).map(|listing| deleted(&listing.old, &listing.new)) {
            Some(files) if files.is_empty() => continue,
            Some(files) => describe(&files),
            None => "the files of the previous upload that this one lacks".to_owned(),
        };
        let path = bind::relative_path(upload.path);
        let text = format!("{path}: deletes {what}; to keep them, pass --no-upload {path}");
        risks.push(RiskKind::DeletedFiles.to(&[&path], text));
    }
    plan.destructive.extend(risks);
}

/// Such a directory may hold an earlier upload, whose archive was removed along with the service.
pub(crate) fn is_left_by_removed_service(snapshot: &ProjectSnapshot, path: &str) -> bool {
    owners(snapshot, path)
        .any(|owner| snapshot.service(owner).is_none_or(|service| service.current.is_none()))
}

/// What was last uploaded into a directory, which may be nothing. `None` if the releases no longer tell.
pub(crate) fn last_upload(
    snapshot: &ProjectSnapshot,
    history: &ProjectHistory,
    path: &str,
) -> Option<Archive> {
    // A rollback returns to an earlier release, so the order is that of the deployments.
    let mut deployments: Vec<_> = history.deployments.iter().collect();
    deployments.sort_by_key(|deployment| deployment.id);
    let mut deployed = Vec::new();
    for deployment in deployments {
        for item in &deployment.items {
            let last = if deployment.state == DeploymentState::RolledBack { &item.from } else { &item.to };
            deployed.extend(last.as_ref().or(item.from.as_ref()).and_then(|id| history.releases.get(id)));
        }
    }
    if let Some(archive) = merged_uploads(deployed.into_iter()).remove(path) {
        return Some(archive.clone());
    }
    if !has_all_releases(snapshot, history, path) {
        return None;
    }
    // No upload was deployed, but a first deployment that failed may have left its own.
    let mut attempted: Vec<_> = history.releases.values().collect();
    attempted.sort_by_key(|release| (release.created_at, release.number));
    Some(merged_uploads(attempted.into_iter()).remove(path).cloned().unwrap_or_default())
}

/// Whether the history has every release of the services that have used a directory.
fn has_all_releases(snapshot: &ProjectSnapshot, history: &ProjectHistory, path: &str) -> bool {
    for owner in owners(snapshot, path) {
        let mut services =
            snapshot.services.iter().chain(history.removed.iter().map(|removed| &removed.service));
        let Some(service) = services.find(|service| service.name == owner) else { return false };
        let own = history.releases.values().filter(|release| release.service_id == service.id);
        let numbers: BTreeSet<_> = own.map(|release| release.number).collect();
        let latest = numbers.last().copied().unwrap_or(1);
        // A release that has been pruned may have had an upload.
        if !numbers.into_iter().eq(1..=latest) {
            return false;
        }
    }
    true
}

/// The names of the services that have had data in a directory.
fn owners<'a>(snapshot: &'a ProjectSnapshot, path: &'a str) -> impl Iterator<Item = &'a str> {
    let volumes = snapshot.volumes.iter().filter(|volume| !volume.pending_deletion);
    let claims = volumes.flat_map(|volume| &volume.state.claims);
    claims.filter(move |(_, claimed)| claimed == path).map(|(owner, _)| owner.as_str())
}

/// The uploads that are merged into a persistent directory, by subpath. A later release's upload takes precedence.
fn merged_uploads<'a>(releases: impl Iterator<Item = &'a Release>) -> BTreeMap<&'a str, &'a Archive> {
    let mut uploads = BTreeMap::new();
    for release in releases {
        let container = &release.spec.container;
        for mount in &container.mounts {
            let is_persistent =
                matches!(&mount.source, MountSource::Volume { volume, .. } if volume == bind::DATA_VOLUME);
            let Some(path) = mount.bind_subpath() else { continue };
            let Some(archive) = container.uploads.get(path) else { continue };
            // An empty upload deletes nothing.
            if is_persistent && archive.files > 0 {
                uploads.insert(path, archive);
            }
        }
    }
    uploads
}

/// Returns the files that would be deleted. The host preserves excluded paths and database directories.
fn deleted<'a>(old: &'a BTreeSet<PathBuf>, retained: &BTreeSet<PathBuf>) -> Vec<&'a Path> {
    let mut databases: BTreeSet<&Path> = BTreeSet::new();
    for path in old.iter().flat_map(|file| file.ancestors()) {
        if Upload::DATABASE_MARKERS.iter().any(|marker| path.ends_with(marker)) {
            databases.extend(path.parent());
        }
    }
    let is_retained =
        |file: &Path| file.ancestors().any(|path| retained.contains(path) || databases.contains(path));
    old.iter().map(PathBuf::as_path).filter(|file| !is_retained(file)).collect()
}

fn describe(files: &[&Path]) -> String {
    let count = files.len();
    let noun = if count == 1 { "file" } else { "files" };
    let names: Vec<_> = files.iter().take(MAX_NAMED_FILES).map(|file| file.display().to_string()).collect();
    let more = if count > MAX_NAMED_FILES {
        format!(" and {} more", count - MAX_NAMED_FILES)
    } else {
        String::new()
    };
    format!("{count} {noun} of the previous upload, unless changed on the host: {}{more}", names.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excluded_paths_and_database_directories_are_not_listed_as_deleted() {
        let set = |files: &[&str]| files.iter().map(PathBuf::from).collect::<BTreeSet<_>>();
        let old = set(&[
            "a",
            "b",
            "cache/x",
            "pg/PG_VERSION",
            "pg/base/1",
            "redis/appendonlydir/1.aof",
            "redis/dump",
        ]);
        assert_eq!(deleted(&old, &set(&["b", "cache"])), [Path::new("a")]);
    }
}
