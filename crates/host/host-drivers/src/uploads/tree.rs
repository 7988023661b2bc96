//! File access in a directory that containers can write to. The agent is root, so it follows no symbolic link there.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};

use nix::fcntl::OFlag;

/// An open directory. Renaming or replacing it afterwards does not redirect its paths.
#[derive(Debug)]
pub(crate) struct Dir(pub(crate) File);

impl Dir {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        OpenOptions::new()
            .read(true)
            .custom_flags((OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW).bits())
            .open(path)
            .map(Self)
    }

    /// The path of an entry. It is valid while this value lives, for calls that do not follow a final link.
    pub(crate) fn entry(&self, name: impl AsRef<Path>) -> PathBuf {
        Path::new(&format!("/proc/self/fd/{}", self.0.as_raw_fd())).join(name)
    }

    /// A directory below this one. Fails with `NotADirectory` at a file or link.
    pub(super) fn descend(&self, path: &Path, create: bool) -> io::Result<Self> {
        path.components().try_fold(Self(self.0.try_clone()?), |parent, part| {
            let Component::Normal(name) = part else { return Err(invalid(path)) };
            match Self::open(&parent.entry(name)) {
                Err(error) if create && error.kind() == io::ErrorKind::NotFound => {
                    fs::create_dir(parent.entry(name))?;
                    let created = Self::open(&parent.entry(name))?;
                    created.0.set_permissions(Permissions::from_mode(0o755))?;
                    Ok(created)
                }
                opened => opened,
            }
        })
    }

    /// The parent directory of a path, and the path's [`Dir::entry`] in it.
    pub(super) fn locate(&self, path: &Path, create: bool) -> io::Result<(Self, PathBuf)> {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or_else(|| invalid(path))?;
        let parent = self.descend(parent, create)?;
        let entry = parent.entry(name);
        Ok((parent, entry))
    }
}

/// Opens a regular file. A link, FIFO or device node is an error, and is never opened.
pub(super) fn open_file(entry: &Path, write: bool) -> io::Result<File> {
    let handle =
        OpenOptions::new().read(true).custom_flags((OFlag::O_PATH | OFlag::O_NOFOLLOW).bits()).open(entry)?;
    if !handle.metadata()?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    OpenOptions::new().read(true).write(write).open(format!("/proc/self/fd/{}", handle.as_raw_fd()))
}

pub(super) fn invalid(path: &Path) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("invalid path {path:?}"))
}
