//! Finds SQLite databases in a container's own layer, which is deleted with the container.

use std::collections::{HashMap, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use reconcile::Container;

const SCAN_INTERVAL: Duration = Duration::from_secs(10);
/// Directories are read breadth first, up to this many entries.
const MAX_ENTRIES: usize = 2000;
const MAX_FOUND: usize = 5;
/// Directories whose databases can be rebuilt.
const SKIPPED: [&str; 9] =
    ["tmp", "run", "cache", ".cache", ".pki", "node_modules", "__pycache__", "rpm", "dnf"];
const EXTENSIONS: [&str; 4] = ["db", "db3", "sqlite", "sqlite3"];

/// The last result for each container.
#[derive(Debug, Default)]
pub(super) struct LayerScanner {
    found: HashMap<String, (Instant, Vec<String>)>,
}

impl LayerScanner {
    /// Adds the databases to the containers' details.
    pub(super) async fn update(&mut self, containers: &mut [Container]) {
        let mut known = std::mem::take(&mut self.found);
        for container in containers {
            let Some(details) = &mut container.details else { continue };
            let mut scan = known.remove(&container.id);
            if let Some(pid) =
                details.pid.filter(|_| scan.as_ref().is_none_or(|(at, _)| at.elapsed() >= SCAN_INTERVAL))
            {
                let found =
                    tokio::task::spawn_blocking(move || upper_directory(pid).map(|it| databases(&it))).await;
                scan = Some((Instant::now(), found.ok().flatten().unwrap_or_default()));
            }
            details.layer_databases = scan.iter().flat_map(|(_, paths)| paths.clone()).collect();
            self.found.extend(scan.map(|it| (container.id.clone(), it)));
        }
    }
}

/// `None` unless the process's root is an overlay.
fn upper_directory(pid: u32) -> Option<PathBuf> {
    let mounts = fs::read_to_string(format!("/proc/{pid}/mountinfo")).ok()?;
    let root = mounts.lines().find(|line| line.split(' ').nth(4) == Some("/"))?;
    root.split(',')
        .find_map(|it| it.strip_prefix("upperdir="))
        .map(PathBuf::from)
        .filter(|it| it.is_absolute())
}

/// The container controls these files, so none is opened. An SQLite file is made of whole pages of 512 bytes or more.
fn databases(root: &Path) -> Vec<String> {
    let mut found = Vec::new();
    let mut budget = MAX_ENTRIES;
    let mut directories = VecDeque::from([PathBuf::new()]);
    while let Some(directory) = directories.pop_front().filter(|_| budget > 0) {
        for entry in fs::read_dir(root.join(&directory)).into_iter().flatten().flatten().take(budget) {
            budget -= 1;
            let path = directory.join(entry.file_name());
            if entry.file_type().is_ok_and(|it| it.is_dir()) {
                directories.extend(Some(path).filter(|path| !SKIPPED.iter().any(|it| path.ends_with(it))));
            } else if EXTENSIONS.iter().any(|it| path.extension() == Some(it.as_ref()))
                && entry.metadata().is_ok_and(|it| it.is_file() && it.len() > 0 && it.len() % 512 == 0)
            {
                found.push(format!("/{}", path.display()));
            }
        }
    }
    found.sort();
    found.truncate(MAX_FOUND);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_databases_but_no_caches_links_or_mount_points() {
        let root = tempfile::tempdir().unwrap();
        for (path, size) in
            [("app/db/shop.sqlite3", 4096), ("tmp/a.db", 4096), ("app/zone.db", 70), ("app/mounted.db", 0)]
        {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, vec![0; size]).unwrap();
        }
        std::os::unix::fs::symlink(root.path().join("app"), root.path().join("link")).unwrap();
        assert_eq!(databases(root.path()), ["/app/db/shop.sqlite3"]);
    }
}
