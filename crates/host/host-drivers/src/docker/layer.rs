//! Watches containers' own layers, which are deleted with them, for data.

mod data;

use std::collections::HashMap;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use reconcile::Container;

use self::data::LayerData;

const SCAN_INTERVAL: Duration = Duration::from_secs(10);

/// The last scan of each container.
#[derive(Debug, Default)]
pub(super) struct LayerScanner {
    scans: HashMap<String, Scan>,
}

#[derive(Debug)]
struct Scan {
    at: Instant,
    /// Finding it costs more than most scans, and it stays the same while the container exists.
    directory: Option<PathBuf>,
    data: LayerData,
}

impl Scan {
    fn run(pid: u32, known_directory: Option<PathBuf>) -> Self {
        let directory = known_directory.or_else(|| upper_directory(pid));
        let data = directory.as_deref().map(LayerData::find).unwrap_or_default();
        Self { at: Instant::now(), directory, data }
    }
}

impl LayerScanner {
    /// Adds the data to the containers' details.
    pub(super) async fn update(&mut self, containers: &mut [Container]) {
        let mut earlier = std::mem::take(&mut self.scans);
        let mut due = Vec::new();
        for container in containers.iter() {
            let Some(details) = &container.details else { continue };
            let scan = earlier.remove(&container.id);
            if let Some(pid) = details.pid
                && scan.as_ref().is_none_or(|scan| scan.at.elapsed() >= SCAN_INTERVAL)
            {
                due.push((container.id.clone(), pid, scan.and_then(|scan| scan.directory)));
            } else if let Some(scan) = scan {
                self.scans.insert(container.id.clone(), scan);
            }
        }
        if !due.is_empty() {
            let scan_all = move || -> Vec<_> {
                due.into_iter().map(|(id, pid, directory)| (id, Scan::run(pid, directory))).collect()
            };
            self.scans.extend(tokio::task::spawn_blocking(scan_all).await.unwrap_or_default());
        }
        for container in containers {
            let Some(details) = &mut container.details else { continue };
            let Some(scan) = self.scans.get(&container.id) else { continue };
            details.layer_databases = scan.data.databases.iter().cloned().collect();
            details.layer_uploads = scan.data.uploads.iter().cloned().collect();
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
