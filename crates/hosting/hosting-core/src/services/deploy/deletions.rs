//! The files that a new upload would delete from a writable bind mount.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use host_proto::desired::Upload;
use hosting_model::hosting::{Phase, ProjectSnapshot};
use hosting_model::hosting::{Risk, RiskKind};
use hosting_model::service::bind::Archive;
use hosting_model::service::{ContainerSpec, MountSource, bind};
use store::StoreError;

use super::{DeploymentPlan, Services};

/// Maximum number of files named in one line.
const MAX_NAMED_FILES: usize = 20;

impl Services {
    /// Returns one line per affected path. `upload_files` holds the files of the new uploads by subpath, because their
    /// blobs are sent only after the plan is accepted.
    pub(super) async fn deleted_files(
        &self,
        plan: &DeploymentPlan,
        snapshot: &ProjectSnapshot,
        upload_files: &BTreeMap<String, Vec<String>>,
    ) -> Result<Vec<Risk>, StoreError> {
        let running = snapshot
            .replicas
            .iter()
            .filter(|it| it.phase != Phase::Removing)
            .filter_map(|it| snapshot.release_of(it));
        let current = snapshot.services.iter().filter_map(|it| snapshot.releases.get(it.current.as_ref()?));
        let before: BTreeMap<_, _> =
            current.chain(running).flat_map(|it| merged_uploads(&it.spec.container)).collect();
        let next = plan.planned.iter().flat_map(|it| &it.release);
        let after: BTreeMap<_, _> = next.flat_map(|it| merged_uploads(&it.spec.container)).collect();
        let mut lines = Vec::new();
        for (path, new) in after {
            let display_path = bind::relative_path(path);
            let risk = |text| RiskKind::DeletedFiles.to(&[&display_path], text);
            let Some(old) = before.get(path) else {
                // The service that uploaded them was removed, along with its archives.
                let mut claims =
                    snapshot.volumes.iter().filter(|it| !it.pending_deletion).flat_map(|it| &it.spec.claims);
                if claims.any(|(owner, claimed)| {
                    claimed == path && snapshot.service(owner).is_none_or(|it| it.current.is_none())
                }) {
                    lines.push(risk(describe_unknown_deletions(&display_path)));
                }
                continue;
            };
            if old.chunks == new.chunks {
                continue;
            }
            let retained = match upload_files.get(path) {
                Some(files) => Some(files.iter().map(PathBuf::from).collect()),
                None => self.archived_files(new).await?,
            };
            match self.archived_files(old).await?.zip(retained) {
                Some((old, retained)) => {
                    lines.extend(describe(&display_path, &deleted(&old, &retained)).map(risk))
                }
                None => lines.push(risk(describe_unknown_deletions(&display_path))),
            }
        }
        Ok(lines)
    }

    /// The files, links and exclusion markers of an archive; `None` if it cannot be read.
    async fn archived_files(&self, archive: &Archive) -> Result<Option<BTreeSet<PathBuf>>, StoreError> {
        let mut stream: Box<dyn Read + Send> = Box::new(io::empty());
        for chunk in &archive.chunks {
            let sealed = self.store.content(chunk.clone()).await?;
            let opened =
                sealed.and_then(|it| server_base::blobs::chunks::open(&self.sealer, chunk, &it).ok());
            let Some(bytes) = opened else { return Ok(None) };
            stream = Box::new(stream.chain(io::Cursor::new(bytes)));
        }
        let list = move || {
            let mut files = BTreeSet::new();
            for entry in tar::Archive::new(stream).entries().ok()? {
                let entry = entry.ok()?;
                if !entry.header().entry_type().is_dir() {
                    files.insert(entry.path().ok()?.strip_prefix("root").ok()?.to_owned());
                }
            }
            Some(files)
        };
        Ok(server_base::tasks::blocking(list).await.ok().flatten())
    }
}

/// The uploads that are merged into a persistent directory. An empty one deletes nothing.
fn merged_uploads(container: &ContainerSpec) -> impl Iterator<Item = (&String, &Archive)> {
    let persistent = container
        .mounts
        .iter()
        .filter(|it| matches!(&it.source, MountSource::Volume { volume, .. } if volume == bind::DATA_VOLUME));
    persistent
        .filter_map(|it| container.uploads.get_key_value(it.bind_subpath()?))
        .filter(|(_, it)| it.files > 0)
}

/// Returns the files that would be deleted. The host preserves excluded paths and database directories.
fn deleted<'a>(old: &'a BTreeSet<PathBuf>, retained: &BTreeSet<PathBuf>) -> Vec<&'a Path> {
    let markers = old
        .iter()
        .flat_map(|it| it.ancestors())
        .filter(|it| Upload::DATABASE_MARKERS.iter().any(|marker| it.ends_with(marker)));
    let databases: BTreeSet<&Path> = markers.filter_map(Path::parent).collect();
    let is_retained =
        |file: &Path| file.ancestors().any(|it| retained.contains(it) || databases.contains(it));
    old.iter().map(PathBuf::as_path).filter(|it| !is_retained(it)).collect()
}

fn describe(path: &str, files: &[&Path]) -> Option<String> {
    let names: Vec<_> = files.iter().take(MAX_NAMED_FILES).map(|it| it.display().to_string()).collect();
    let more = if files.len() > MAX_NAMED_FILES {
        format!(" and {} more", files.len() - MAX_NAMED_FILES)
    } else {
        String::new()
    };
    let noun = if files.len() == 1 { "file" } else { "files" };
    (!files.is_empty()).then(|| {
        format!("{path}: deletes {} {noun} of the previous upload, unless changed on the host: {}{more}; to keep them, pass --no-upload {path}", files.len(), names.join(", "))
    })
}

fn describe_unknown_deletions(path: &str) -> String {
    format!(
        "{path}: deletes the files of the previous upload that this one lacks; to keep them, pass --no-upload {path}"
    )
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
