//! Relative bind mounts. A volume on the host mirrors the project directory, and each mount is a subpath of it,
//! so services that mount overlapping paths share files as they do under Compose.

use serde::{Deserialize, Serialize};

use super::{Mount, MountSource, StorageKind};

/// The volume for paths that containers can write to. Like any volume, it lives on one host.
pub const DATA_VOLUME: &str = "project.data";
/// The volume for read-only uploads. Every host that needs it has a copy.
pub const UPLOAD_VOLUME: &str = "project.uploads";
/// Where an isolated copy has its stand-ins for host paths, in its [`DATA_VOLUME`].
pub const HOST_ROOT: &str = "host";

/// An uploaded file or directory: a tar archive in the blob store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Archive {
    /// SHA-256 of its blobs, in order.
    pub chunks: Vec<String>,
    /// Number of files and symbolic links; 0 for an empty directory.
    pub files: u64,
    /// Total size of the files.
    pub size_bytes: u64,
    /// Whether it is a single text file. Such a file is treated as configuration, which two replicas can share during
    /// an update.
    pub text_file: bool,
}

impl Mount {
    /// A bind mount of a path relative to the project directory.
    pub fn relative(path: &str, target: String, read_only: bool) -> Self {
        let source = MountSource::Volume { volume: DATA_VOLUME.to_owned(), no_copy: true };
        Self { subpath: Some(subpath(path)), ..Self::new(target, source, read_only) }
    }

    /// The name by which backups know the source of a bind mount, such as `./data` or `/srv/data`.
    pub fn directory(&self) -> Option<String> {
        match &self.source {
            MountSource::HostPath { path, .. } => Some(path.clone()),
            MountSource::Volume { volume, .. } if volume == DATA_VOLUME => {
                let subpath = self.subpath.as_deref()?;
                Some(subpath.strip_prefix(HOST_ROOT).map_or_else(|| relative_path(subpath), str::to_owned))
            }
            _ => None,
        }
    }

    /// The [`subpath`] of a relative bind mount; `None` for other mounts.
    pub fn bind_subpath(&self) -> Option<&str> {
        let MountSource::Volume { volume, .. } = &self.source else { return None };
        self.subpath.as_deref().filter(|_| StorageKind::of(volume).holds_bind_mounts())
    }
}

/// Maps a relative path into the volume: `./a` to `project/a`, `../../a` to `parent2/a`.
pub fn subpath(relative: &str) -> String {
    let (mut levels, mut parts) = (0, Vec::new());
    for part in relative.split('/') {
        match part {
            "" | "." => {}
            ".." => levels += usize::from(parts.pop().is_none()),
            name => parts.push(name),
        }
    }
    let root = if levels == 0 { "project".to_owned() } else { format!("parent{levels}") };
    parts.insert(0, &root);
    parts.join("/")
}

/// Whether one subpath contains the other.
pub fn overlaps(a: &str, b: &str) -> bool {
    std::path::Path::new(a).starts_with(b) || std::path::Path::new(b).starts_with(a)
}

/// The normalized relative path of a [`subpath`].
pub fn relative_path(subpath: &str) -> String {
    let (root, rest) = subpath.split_at(subpath.find('/').unwrap_or(subpath.len()));
    match root.strip_prefix("parent").and_then(|levels| levels.parse().ok()) {
        Some(levels) => format!("{}{rest}", vec![".."; usize::min(levels, 4096)].join("/")),
        None => format!(".{rest}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_a_path_share_a_subpath_inside_the_volume() {
        for (input, in_volume, normalized) in [
            ("./", "project", "."),
            ("./a//b/../c/", "project/a/c", "./a/c"),
            ("a/../../../b", "parent2/b", "../../b"),
            ("..", "parent1", ".."),
        ] {
            assert_eq!((subpath(input).as_str(), relative_path(in_volume).as_str()), (in_volume, normalized));
        }
    }
}
