//! The supervisor runs without transparent huge pages to save memory. Its children would inherit that setting.

#[cfg(target_os = "linux")]
use nix::sys::prctl::{get_thp_disable, set_thp_disable};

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
