//! Ensures that a directory is memory-backed. It usually is below `/run`; otherwise a tmpfs is mounted.

use std::path::Path;
use std::sync::{Mutex, PoisonError};

use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::statfs::{FsType, TMPFS_MAGIC, statfs};
use reconcile::{StepError, StepErrorKind};

/// The file system type of `ramfs`, which is never swapped out.
const RAMFS_MAGIC: FsType = FsType(0x8584_58f6);
/// Mount options. The size limits all secrets of a host together.
const OPTIONS: &str = "size=64m,mode=0700";
/// Held while mounting, because a second mount would hide secrets written to the first.
static MOUNTING: Mutex<()> = Mutex::new(());

/// Ensures that a directory is memory-backed.
///
/// # Errors
/// `Refused` if it is not and mounting fails. A secret is never written to disk.
pub(super) fn ensure(dir: &Path) -> Result<(), StepError> {
    let _guard = MOUNTING.lock().unwrap_or_else(PoisonError::into_inner);
    if is_memory(dir) {
        return Ok(());
    }
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("muster-secrets"), dir, Some("tmpfs"), flags, Some(OPTIONS)).map_err(|error| StepError {
        text: format!("{} is not memory-backed, and mounting a tmpfs there failed: {error}", dir.display()),
        kind: StepErrorKind::Refused,
    })
}

/// Unmounts the tmpfs that `ensure` mounted, if any.
///
/// # Errors
/// If the unmount fails.
pub fn unmount_tmpfs(dir: &Path) -> std::io::Result<()> {
    match umount2(dir, MntFlags::MNT_DETACH) {
        // Not a mount point, or no such directory.
        Ok(()) | Err(Errno::EINVAL | Errno::ENOENT) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Whether the directory is memory-backed.
fn is_memory(dir: &Path) -> bool {
    statfs(dir).is_ok_and(|found| [TMPFS_MAGIC, RAMFS_MAGIC].contains(&found.filesystem_type()))
}
