//! Transparent huge pages add about 10 MiB of resident memory to the small heap of the supervisor, the host agent and
//! netd, and 30 MiB to that of a server with 300 hosts. The allocator asks for them before `main`, so avoiding them takes
//! a second `exec`.
//!
//! Children inherit the setting. The supervisor lifts it for its agent. The host agent starts only clients, such as
//! `docker` and `nft`: builds and containers run under the engine, which the setting does not reach.

/// Re-executes this process once with huge pages disabled. Returns if they are already disabled or cannot be.
pub(crate) fn reexec_without_thp() {
    #[cfg(target_os = "linux")]
    {
        use std::os::unix::process::CommandExt as _;

        use nix::sys::prctl::{get_thp_disable, set_thp_disable};

        if get_thp_disable() == Ok(false)
            && set_thp_disable(true).is_ok()
            && get_thp_disable() == Ok(true)
            && let Ok(program) = std::env::current_exe()
        {
            let mut args = std::env::args_os();
            let _ =
                std::process::Command::new(program).arg0(args.next().unwrap_or_default()).args(args).exec();
        }
    }
}
