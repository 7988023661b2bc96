//! A host's file systems: the one that holds its images, and those that are nearly full.

use std::path::Path;

use host_proto::message::{DiskMetrics, DockerFacts, Facts, Metrics};

/// A disk with less than this share free is a problem…
const FREE_PERCENT: u64 = 10;
/// …if it also has less than this in bytes: a tenth of a large disk is plenty.
const FREE_BYTES: u64 = 5 << 30;

/// As last measured, or else as the host described them when it connected.
pub(crate) fn latest(facts: &Facts, metrics: Option<&Metrics>) -> Vec<DiskMetrics> {
    let measured = metrics.map(|it| it.host.disk.clone()).filter(|it| !it.is_empty());
    measured.unwrap_or_else(|| {
        let described = facts.disk.iter().map(|it| DiskMetrics {
            mount: it.mount.clone(),
            total_bytes: it.total_bytes,
            free_bytes: it.free_bytes,
            ..DiskMetrics::default()
        });
        described.collect()
    })
}

/// The one that holds the engine's images, or the largest if that is unknown.
pub(crate) fn of_images<'a>(
    disks: &'a [DiskMetrics],
    engine: Option<&DockerFacts>,
) -> Option<&'a DiskMetrics> {
    let images = Path::new(engine.map_or("", DockerFacts::image_dir));
    let holding = disks.iter().filter(|it| images.starts_with(&it.mount)).max_by_key(|it| it.mount.len());
    holding.or_else(|| disks.iter().max_by_key(|it| it.total_bytes))
}

/// A line for each one that is nearly out of space or of inodes.
pub(crate) fn problems(disks: &[DiskMetrics]) -> Vec<String> {
    let is_low =
        |free: u64, total| free.saturating_mul(100).checked_div(total).is_some_and(|it| it < FREE_PERCENT);
    let problem = |disk: &DiskMetrics| {
        #[expect(clippy::cast_precision_loss, reason = "one digit after the point is shown")]
        let gibibytes = disk.free_bytes as f64 / f64::from(1 << 30);
        if is_low(disk.free_bytes, disk.total_bytes) && disk.free_bytes < FREE_BYTES {
            return Some(format!("only {gibibytes:.1} GiB of {} is free", disk.mount));
        }
        is_low(disk.inodes_free, disk.inodes_total).then(|| format!("{} is nearly out of inodes", disk.mount))
    };
    disks.iter().filter_map(problem).collect()
}
