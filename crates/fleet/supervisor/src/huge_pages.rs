//! Transparent huge pages turn the supervisor's small heap into 10 MiB of resident memory. The allocator asks for them
//! before `main`, so avoiding them takes a second `exec`. The setting is inherited, and is lifted for children.

#[cfg(target_os = "linux")]
use nix::sys::prctl::{get_thp_disable, set_thp_disable};

/// Re-executes this process once with huge pages disabled. Returns if they are already disabled or cannot be.
pub fn reexec_without_thp() {
    #[cfg(target_os = "linux")]
    if get_thp_disable() == Ok(false)
        && set_thp_disable(true).is_ok()
        && get_thp_disable() == Ok(true)
        && let Ok(program) = std::env::current_exe()
    {
        use std::os::unix::process::CommandExt as _;
        let mut args = std::env::args_os();
        let _ = std::process::Command::new(program).arg0(args.next().unwrap_or_default()).args(args).exec();
    }
}

pub(crate) fn allowed_during<T>(spawn: impl FnOnce() -> T) -> T {
    #[cfg(target_os = "linux")]
    if get_thp_disable() == Ok(true) {
        let _ = set_thp_disable(false);
        let spawned = spawn();
        let _ = set_thp_disable(true);
        return spawned;
    }
    spawn()
}
