//! Reads a container's resource usage from cgroup v1 (one hierarchy per controller) or v2.

use std::fs;
use std::path::{Path, PathBuf};

/// Larger limits mean unlimited, which cgroup v1 writes as a huge number.
const NO_LIMIT: u64 = 1 << 60;

/// A container's resource usage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Usage {
    pub(super) cpu_us: u64,
    /// Excludes the file cache, with which a healthy database fills any limit.
    pub(super) memory_bytes: u64,
    /// 0 if there is none.
    pub(super) limit_bytes: u64,
    pub(super) pids: u64,
}

/// Reads a container's usage, given the contents of its main process's `/proc/PID/cgroup`. Returns `None` if those
/// groups are not the container's: its process has exited and the PID may have been reused.
pub(super) fn read(root: &Path, groups: &str, container: &str) -> Option<Usage> {
    if !groups.contains(container) {
        return None;
    }
    let v1 = |controller: &str| dir_v1(root, groups, controller);
    match v1("memory") {
        Some(memory) => Some(Usage {
            cpu_us: read_number(&v1("cpuacct")?.join("cpuacct.usage")) / 1000,
            memory_bytes: read_number(&memory.join("memory.usage_in_bytes")).saturating_sub(sum_fields(
                &memory.join("memory.stat"),
                &["total_inactive_file", "total_active_file"],
            )),
            limit_bytes: read_limit(&memory.join("memory.limit_in_bytes")),
            pids: v1("pids").map_or(0, |pids| read_number(&pids.join("pids.current"))),
        }),
        None => {
            let dir = dir_v2(root, groups)?;
            Some(Usage {
                cpu_us: sum_fields(&dir.join("cpu.stat"), &["usage_usec"]),
                memory_bytes: read_number(&dir.join("memory.current"))
                    .saturating_sub(sum_fields(&dir.join("memory.stat"), &["inactive_file", "active_file"])),
                limit_bytes: read_limit(&dir.join("memory.max")),
                pids: read_number(&dir.join("pids.current")),
            })
        }
    }
}

/// Returns a controller's v1 directory. For `4:cpu,cpuacct:/docker/ab`, the system may mount it under the combined or
/// the single name.
pub(crate) fn dir_v1(root: &Path, groups: &str, controller: &str) -> Option<PathBuf> {
    let (names, path) = groups.lines().find_map(|line| {
        let mut parts = line.splitn(3, ':').skip(1);
        let (names, path) = (parts.next()?, parts.next()?);
        names.split(',').any(|name| name == controller).then_some((names, path))
    })?;
    let path = path.trim_start_matches('/');
    [names, controller].iter().map(|mounted| root.join(mounted).join(path)).find(|dir| dir.is_dir())
}

pub(crate) fn dir_v2(root: &Path, groups: &str) -> Option<PathBuf> {
    let path = groups.lines().find_map(|line| line.strip_prefix("0::"))?;
    Some(root.join(path.trim_start_matches('/')))
}

fn read_number(path: &Path) -> u64 {
    fs::read_to_string(path).ok().and_then(|text| text.trim().parse().ok()).unwrap_or_default()
}

fn read_limit(path: &Path) -> u64 {
    let limit = read_number(path);
    if limit >= NO_LIMIT { 0 } else { limit }
}

fn sum_fields(path: &Path, names: &[&str]) -> u64 {
    let text = fs::read_to_string(path).unwrap_or_default();
    let fields =
        text.lines().filter_map(|line| line.split_once(' ')).filter(|(name, _)| names.contains(name));
    fields.filter_map(|(_, value)| value.trim().parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree(files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        root
    }

    #[test]
    fn version_1_has_a_tree_for_each_controller() {
        let root = tree(&[
            ("memory/docker/ab/memory.usage_in_bytes", "1000\n"),
            ("memory/docker/ab/memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory/docker/ab/memory.stat", "cache 5\ntotal_inactive_file 100\ntotal_active_file 200\n"),
            ("cpu,cpuacct/docker/ab/cpuacct.usage", "7000000\n"),
            ("pids/docker/ab/pids.current", "4\n"),
        ]);
        let groups = "5:pids:/docker/ab\n4:cpu,cpuacct:/docker/ab\n3:memory:/docker/ab\n0::/\n";
        let expected = Usage { cpu_us: 7000, memory_bytes: 700, limit_bytes: 0, pids: 4 };
        assert_eq!(read(root.path(), groups, "ab"), Some(expected));
        assert_eq!(read(root.path(), groups, "cd"), None);
    }

    #[test]
    fn version_2_has_one_tree() {
        let root = tree(&[
            ("system.slice/docker-ab.scope/memory.current", "1000\n"),
            ("system.slice/docker-ab.scope/memory.max", "max\n"),
            ("system.slice/docker-ab.scope/memory.stat", "file 5\ninactive_file 100\nactive_file 200\n"),
            ("system.slice/docker-ab.scope/cpu.stat", "usage_usec 7000\nuser_usec 1\n"),
            ("system.slice/docker-ab.scope/pids.current", "4\n"),
        ]);
        let groups = "0::/system.slice/docker-ab.scope\n";
        let expected = Usage { cpu_us: 7000, memory_bytes: 700, limit_bytes: 0, pids: 4 };
        assert_eq!(read(root.path(), groups, "ab"), Some(expected));
    }
}
