//! The kinds of storage that a project has. Records, backups and commands refer to storage by name, and the form of
//! that name gives its kind. Only [`StorageKind::of`] reads the form.

use super::bind::{DATA_VOLUME, UPLOAD_VOLUME};

/// What a name stands for, which decides what can be lost and what can be made again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StorageKind {
    /// A volume that the Compose file names, such as `data`.
    Named,
    /// A replica's own volume, such as `db-1:/var/lib/mysql`. Only its record knows its name in the engine.
    Anonymous,
    /// A writable relative bind mount, such as `./data`.
    Directory,
    /// An absolute bind mount, such as `/srv/data`. No host reports whether it exists.
    HostPath,
    /// The volume that holds all directories of a project on a host.
    DirectoryVolume,
    /// The volume with uploaded files that no container writes. The server has them, and sends them again.
    UploadVolume,
}

impl StorageKind {
    pub fn of(name: &str) -> Self {
        match name {
            DATA_VOLUME => Self::DirectoryVolume,
            UPLOAD_VOLUME => Self::UploadVolume,
            _ if name.starts_with('/') => Self::HostPath,
            _ if matches!(name.split('/').next(), Some("." | "..")) => Self::Directory,
            _ if name.contains(":/") => Self::Anonymous,
            _ => Self::Named,
        }
    }

    /// Whether its files can exist only on its host.
    pub const fn can_be_lost(self) -> bool {
        !matches!(self, Self::UploadVolume)
    }

    /// Whether it is the source of a bind mount. That has no stored placement, and keeps its place when its data is
    /// replaced: its host swaps the files with those of a volume.
    pub const fn is_bind_mount(self) -> bool {
        matches!(self, Self::Directory | Self::HostPath)
    }

    /// Whether it is a volume that Muster adds for relative bind mounts.
    pub const fn holds_bind_mounts(self) -> bool {
        matches!(self, Self::DirectoryVolume | Self::UploadVolume)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_has_one_kind() {
        for (name, kind) in [
            ("data", StorageKind::Named),
            (".hidden", StorageKind::Named),
            ("db-1:/var/lib/mysql", StorageKind::Anonymous),
            (".", StorageKind::Directory),
            ("../shared", StorageKind::Directory),
            ("./odd:/name", StorageKind::Directory),
            ("/srv/odd:/name", StorageKind::HostPath),
            ("project.data", StorageKind::DirectoryVolume),
            ("project.uploads", StorageKind::UploadVolume),
        ] {
            assert_eq!(StorageKind::of(name), kind, "{name}");
        }
    }
}
