//! Host, agent and replica metrics (REQ-8), read from the kernel's files because the engine's statistics take two
//! samples per container. Values that cannot be read are zero.

pub(crate) mod cgroup;
mod net;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use host_proto::id::ReplicaId;
use host_proto::message::{AgentMetrics, DiskMetrics, HostMetrics, ReplicaMetrics};
use nix::sys::statvfs::statvfs;
use nix::unistd::{SysconfVar, sysconf};
use procfs_core::process::{Stat, Status};
use procfs_core::{FromRead, LoadAverage, Meminfo};
use reconcile::{Actual, ContainerState};

use crate::facts::mount_of;

/// Returns the host's metrics, including the file systems of `paths`.
pub fn host(paths: &[&Path]) -> HostMetrics {
    let (busy, total) = cpu(&read_text("/proc/stat"), tick_us());
    let memory = Meminfo::from_file("/proc/meminfo").ok();
    HostMetrics {
        cpu_busy_us: busy,
        cpu_total_us: total,
        load1: LoadAverage::from_file("/proc/loadavg").map_or(0.0, |load| load.one.into()),
        mem_total_bytes: memory.as_ref().map_or(0, |it| it.mem_total),
        mem_available_bytes: memory.as_ref().and_then(|it| it.mem_available).unwrap_or(0),
        swap_used_bytes: memory.map_or(0, |it| it.swap_total.saturating_sub(it.swap_free)),
        disk: disks(paths),
        net: net::interfaces(&read_text("/proc/net/dev")),
    }
}

/// Returns the total memory in bytes.
pub fn memory_total() -> u64 {
    Meminfo::from_file("/proc/meminfo").map_or(0, |it| it.mem_total)
}

/// Returns the memory and CPU time of this process, including exited children. The caller fills in the other fields.
pub fn agent() -> AgentMetrics {
    let ticks = Stat::from_file("/proc/self/stat")
        .map_or(0, |it| (it.utime + it.stime).saturating_add_signed(it.cutime + it.cstime));
    AgentMetrics {
        rss_bytes: Status::from_file("/proc/self/status").ok().and_then(|it| it.vmrss).unwrap_or(0) * 1024,
        cpu_us: ticks * tick_us(),
        ..AgentMetrics::default()
    }
}

/// Returns the metrics of running replicas, skipping those whose PID is not known yet.
pub fn replicas(actual: &Actual) -> Vec<ReplicaMetrics> {
    let containers = actual.containers.known().into_iter().flatten();
    containers
        .filter(|container| container.state == ContainerState::Running)
        .filter_map(|container| {
            let pid = container.details.as_ref()?.pid?;
            replica(&container.replica_id, &container.id, pid)
        })
        .collect()
}

fn replica(id: &ReplicaId, container: &str, pid: u32) -> Option<ReplicaMetrics> {
    let usage =
        cgroup::read(Path::new("/sys/fs/cgroup"), &read_text(&format!("/proc/{pid}/cgroup")), container)?;
    let (rx_bytes, tx_bytes) = net::totals(&read_text(&format!("/proc/{pid}/net/dev")));
    Some(ReplicaMetrics {
        replica_id: id.clone(),
        cpu_us: usage.cpu_us,
        mem_bytes: usage.memory_bytes,
        mem_limit_bytes: usage.limit_bytes,
        rx_bytes,
        tx_bytes,
        pids: usage.pids,
    })
}

fn disks(paths: &[&Path]) -> Vec<DiskMetrics> {
    let mounts = read_text("/proc/self/mounts");
    let mut seen = BTreeSet::new();
    let mut disks = Vec::new();
    for path in paths {
        let Some((mount, _)) = mount_of(&mounts, &path.to_string_lossy()) else { continue };
        let Ok(found) = statvfs(mount.as_str()) else { continue };
        if seen.insert(mount.clone()) {
            let unit = found.fragment_size();
            disks.push(DiskMetrics {
                mount,
                total_bytes: found.blocks() * unit,
                free_bytes: found.blocks_available() * unit,
                inodes_total: found.files(),
                inodes_free: found.files_available(),
            });
        }
    }
    disks
}

fn read_text(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// Returns the length of a kernel clock tick in microseconds.
fn tick_us() -> u64 {
    let per_second = sysconf(SysconfVar::CLK_TCK).ok().flatten().and_then(|ticks| u64::try_from(ticks).ok());
    1_000_000 / per_second.filter(|ticks| *ticks > 0).unwrap_or(100)
}

/// Returns the busy and total CPU time since boot. Guest time is already included in user time.
fn cpu(stat: &str, tick_us: u64) -> (u64, u64) {
    let line = stat.lines().find_map(|line| line.strip_prefix("cpu ")).unwrap_or_default();
    let fields: Vec<u64> =
        line.split_ascii_whitespace().take(8).filter_map(|field| field.parse().ok()).collect();
    let total: u64 = fields.iter().sum();
    // The fourth and fifth fields are idle and iowait.
    let idle: u64 = fields.iter().skip(3).take(2).sum();
    ((total - idle) * tick_us, total * tick_us)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_excludes_idle_and_guest_time() {
        let stat = "cpu  10 1 5 100 4 0 2 0 7 0\ncpu0 1 1 1 1\n";
        assert_eq!(cpu(stat, 10_000), (180_000, 1_220_000));
        assert_eq!(cpu("", 10_000), (0, 0));
    }

    #[test]
    fn this_machine_has_counters() {
        let metrics = host(&[Path::new("/"), Path::new("/"), Path::new("/proc")]);
        assert!(metrics.cpu_total_us > metrics.cpu_busy_us && metrics.mem_total_bytes > 0);
        assert!(!metrics.disk.is_empty());
        assert!(agent().rss_bytes > 0);
        assert!(crate::facts::disk_usage(Path::new("/")).is_some());
    }
}
