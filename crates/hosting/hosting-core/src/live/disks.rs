//! Host disk usage: finds the image file system and those that are nearly full.

use std::path::Path;

use host_proto::message::{DiskMetrics, DockerFacts, Facts, Metrics};

/// A disk is reported as nearly full if it has less than this percentage free, and less than `MIN_FREE_BYTES`.
const MIN_FREE_PERCENT: u64 = 10;
/// Absolute threshold, because a tenth of a large disk is still plenty.
const MIN_FREE_BYTES: u64 = 5 << 30;

/// Returns the latest disk metrics, or the facts reported at connection if there are none.
pub fn latest(facts: &Facts, metrics: Option<&Metrics>) -> Vec<DiskMetrics> {
    let measured = metrics.map(|it| it.host.disk.clone()).filter(|it| !it.is_empty());
    measured.unwrap_or_else(|| {
        let from_facts = facts.disk.iter().map(|it| DiskMetrics {
            mount: it.mount.clone(),
            total_bytes: it.total_bytes,
            free_bytes: it.free_bytes,
            ..DiskMetrics::default()
        });
        from_facts.collect()
    })
}

/// Returns the disk that holds the engine's images, or the largest if that is unknown.
pub fn image_disk<'a>(disks: &'a [DiskMetrics], engine: Option<&DockerFacts>) -> Option<&'a DiskMetrics> {
    let images = Path::new(engine.map_or("", DockerFacts::image_dir));
    let holding = disks.iter().filter(|it| images.starts_with(&it.mount)).max_by_key(|it| it.mount.len());
    holding.or_else(|| disks.iter().max_by_key(|it| it.total_bytes))
}

/// Returns a message for each disk that is nearly out of space or inodes.
pub fn problems(disks: &[DiskMetrics]) -> Vec<String> {
    let is_low = |free: u64, total| {
        free.saturating_mul(100).checked_div(total).is_some_and(|it| it < MIN_FREE_PERCENT)
    };
    let problem = |disk: &DiskMetrics| {
        #[expect(clippy::cast_precision_loss, reason = "one digit after the point is shown")]
        let gibibytes = disk.free_bytes as f64 / f64::from(1 << 30);
        if is_low(disk.free_bytes, disk.total_bytes) && disk.free_bytes < MIN_FREE_BYTES {
            return Some(format!("only {gibibytes:.1} GiB of {} is free", disk.mount));
        }
        is_low(disk.inodes_free, disk.inodes_total).then(|| format!("{} is nearly out of inodes", disk.mount))
    };
    disks.iter().filter_map(problem).collect()
}
