//! Answers `volume_check`: the free space for volumes, the size of one, and the backups noted for a data set.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use host_proto::ToServer;
use host_proto::volume_check::{VolumeCheck, VolumeChecked};

use crate::logs::LogsDeps;

/// A person waits for the answer.
const COUNT_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn answer(deps: LogsDeps, reply_to: Option<String>, check: VolumeCheck) {
    let (engine, docker) = (deps.engine.borrow().clone(), deps.snapshot.borrow().docker.clone());
    let engine_root = docker.as_ref().map(|it| Path::new(&it.root_dir));
    let disk = engine_root.and_then(|root| rustix::fs::statvfs(root.join("volumes")).ok());
    let mut checked = VolumeChecked {
        check_id: check.check_id,
        free_bytes: disk.map(|it| it.f_bavail.saturating_mul(it.f_frsize)),
        ..VolumeChecked::default()
    };
    if let Some((root, data_set)) = engine_root.zip(check.data_set) {
        checked.noted_backups = crate::backup_notes::read(root, &data_set).ok();
    }
    if let Some((engine, name)) = engine.zip(check.volume) {
        checked.in_use = engine.is_volume_in_use(&name).await.ok();
        checked.is_served = engine.is_volume_served(&name).await.ok();
        match engine.volume_directory(&name).await {
            Ok(_) if !check.measure => {}
            Ok((root, _)) => checked.bytes = tokio::task::spawn_blocking(|| disk_usage(root)).await.ok(),
            Err(error) => checked.error = Some(error.text),
        }
    }
    deps.link.respond(reply_to, ToServer::VolumeChecked(checked));
}

/// Sums the allocated blocks below a directory, until the timeout. Hard links share their file's size.
pub(crate) fn disk_usage(root: PathBuf) -> u64 {
    let (mut directories, mut total, started) = (vec![root], 0, Instant::now());
    while let Some(directory) = directories.pop() {
        let entries = directory.read_dir().into_iter().flatten().flatten();
        for entry in entries.take_while(|_| started.elapsed() < COUNT_TIMEOUT) {
            let Ok(metadata) = entry.metadata() else { continue };
            total += metadata.blocks() * 512 / if metadata.is_file() { metadata.nlink().max(1) } else { 1 };
            directories.extend(metadata.is_dir().then(|| entry.path()));
        }
    }
    total
}
