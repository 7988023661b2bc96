//! Makes a build's `RUN` steps yield to the replicas: they get a tenth of a container's CPU share, and the kernel kills them
//! first when memory runs out.
//!
//! No option of `docker build` does that. BuildKit ignores `--memory` and `--cpu-shares`, and Docker 20.10 also
//! `--cgroup-parent`. Steps even inherit the engine's `oom_score_adj`, which its systemd unit sets to -500. So they are
//! found from outside: each has a bundle under `buildkit/executor` in the engine's directory, and a cgroup with that ID.

use std::convert::Infallible;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::metrics::cgroup::{dir_v1, dir_v2};

/// A step fills no host's memory in this time.
const INTERVAL: Duration = Duration::from_millis(250);
/// The length of BuildKit's IDs.
const ID_LENGTH: usize = 25;
/// The maximum. Children inherit it.
const OOM_SCORE_ADJ: &str = "1000";
/// A tenth of the default of 100, in cgroup v2. With the minimum, a busy app would starve the build instead.
const CPU_WEIGHT: &str = "10";
/// The same in cgroup v1, where the default is 1024.
const CPU_SHARES: &str = "102";

/// The build steps of one engine.
#[derive(Debug, Clone)]
pub struct BuildSteps {
    bundles: PathBuf,
    processes: PathBuf,
    cgroups: PathBuf,
}

impl BuildSteps {
    /// `root_dir` is the engine's data directory.
    pub fn of_engine(root_dir: &Path) -> Self {
        Self {
            bundles: root_dir.join("buildkit/executor"),
            processes: "/proc".into(),
            cgroups: "/sys/fs/cgroup".into(),
        }
    }

    /// Lowers the priority of each step that starts, until the future is dropped.
    pub async fn keep_low(&self) -> Infallible {
        loop {
            let steps = self.clone();
            let _ = tokio::task::spawn_blocking(move || steps.lower_all()).await;
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Errors are ignored, because steps and their processes end at any time.
    fn lower_all(&self) {
        let mut ids = names_in(&self.bundles);
        // The directory also has files such as `hosts`.
        ids.retain(|id| id.len() == ID_LENGTH && self.bundles.join(id).is_dir());
        if ids.is_empty() {
            return;
        }
        for pid in names_in(&self.processes).iter().filter(|name| name.parse::<u32>().is_ok()) {
            let process = self.processes.join(pid);
            let Ok(groups) = fs::read_to_string(process.join("cgroup")) else { continue };
            let Some(id) = ids.iter().find(|id| groups.contains(id.as_str())) else { continue };
            set(&process.join("oom_score_adj"), OOM_SCORE_ADJ);
            self.lower_cpu_share(&groups, id);
        }
    }

    fn lower_cpu_share(&self, groups: &str, id: &str) {
        let (directory, file, value) = match dir_v1(&self.cgroups, groups, "cpu") {
            Some(directory) => (Some(directory), "cpu.shares", CPU_SHARES),
            None => (dir_v2(&self.cgroups, groups), "cpu.weight", CPU_WEIGHT),
        };
        // While runc moves a process, some of its groups are still the engine's own.
        let Some(step) = directory.filter(|directory| directory.to_string_lossy().ends_with(id)) else {
            return;
        };
        // A share counts only among siblings. With the cgroupfs driver, the containers' sibling is the steps' parent.
        let sibling = step.parent().filter(|parent| parent.ends_with("buildkit")).unwrap_or(&step);
        set(&sibling.join(file), value);
    }
}

/// How many processes the kernel has killed for lack of memory since it booted.
pub fn oom_kills() -> Option<u64> {
    let counters = fs::read_to_string("/proc/vmstat").ok()?;
    counters.lines().find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok())
}

fn names_in(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
}

fn set(file: &Path, value: &str) {
    if fs::read_to_string(file).is_ok_and(|current| current.trim() != value)
        && let Err(error) = fs::write(file, value)
    {
        tracing::debug!("cannot write {}: {error}", file.display());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "q1w2e3r4t5y6u7i8o9p0a1s2d";
    /// Where the CPU shares of steps and containers may be, below the root of the cgroups.
    const SHARES: [&str; 5] = [
        "docker/buildkit/cpu.weight",
        "docker/cpu.weight",
        "system.slice/system.slice:docker:q1w2e3r4t5y6u7i8o9p0a1s2d/cpu.weight",
        "cpu,cpuacct/docker/buildkit/cpu.shares",
        "cpu,cpuacct/engine/cpu.shares",
    ];

    /// Runs one pass over a process in `groups`. Returns its `oom_score_adj`, and the shares that have changed.
    fn lower(groups: &str) -> (String, Vec<(&'static str, String)>) {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        let read = |path: &str| fs::read_to_string(root.path().join(path)).unwrap();
        write(&format!("bundles/{ID}/config.json"), "");
        write("bundles/hosts", "");
        write("proc/7/cgroup", groups);
        write("proc/7/oom_score_adj", "-500");
        write(&format!("cgroup/cpu,cpuacct/docker/buildkit/{ID}/tasks"), "");
        for share in SHARES {
            write(&format!("cgroup/{share}"), "default");
        }
        let [bundles, processes, cgroups] = ["bundles", "proc", "cgroup"].map(|name| root.path().join(name));
        BuildSteps { bundles, processes, cgroups }.lower_all();
        let mut shares = SHARES.map(|share| (share, read(&format!("cgroup/{share}")))).to_vec();
        shares.retain(|(_, value)| value != "default");
        (read("proc/7/oom_score_adj"), shares)
    }

    #[test]
    fn a_step_yields_with_each_cgroup_driver_and_version() {
        for (groups, share, value) in [
            (format!("0::/docker/buildkit/{ID}\n"), SHARES[0], "10"),
            (format!("0::/system.slice/system.slice:docker:{ID}\n"), SHARES[2], "10"),
            (format!("4:cpu,cpuacct:/docker/buildkit/{ID}\n0::/\n"), SHARES[3], "102"),
        ] {
            assert_eq!(lower(&groups), ("1000".to_owned(), vec![(share, value.to_owned())]), "{groups}");
        }
    }

    #[test]
    fn containers_and_the_steps_of_other_engines_are_left_alone() {
        for groups in
            ["0::/docker/0123abcd\n", "0::/docker/buildkit/zzzzzzzzzzzzzzzzzzzzzzzzz\n", "0::/hosts\n"]
        {
            assert_eq!(lower(groups), ("-500".to_owned(), Vec::new()), "{groups}");
        }
    }

    #[test]
    fn the_engines_own_share_is_never_lowered() {
        assert!(lower(&format!("5:memory:/docker/buildkit/{ID}\n4:cpu,cpuacct:/engine\n")).1.is_empty());
    }
}
