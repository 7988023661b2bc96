//! The package directory. Writing a manifest is the commit point; the rest is derived from it, also after a crash.
//!
//! ```text
//! NAME/manifest            the accepted and the previous version
//! NAME/current, previous   symlinks to NAME/ID, a directory per content hash
//! _downloads/ID            partial downloads
//! _statuses                the result of the last sync; absent while one runs
//! ```

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use opamp_proto::wire::{PackageAvailable, PackageStatuses, PackageType};

use super::{Package, PackageLimits, extract};
use crate::storage::{ignore_missing, read_record, write_record};

const MANIFEST_FORMAT: &str = "opamp-client-package 1\n";
const STATUSES_FORMAT: &str = "opamp-client-package-statuses 1\n";
/// The directory of the package with the empty name. No valid name starts with an underscore.
const UNNAMED: &str = "_default";

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Manifest {
    #[prost(message, optional, tag = "1")]
    pub(super) current: Option<Version>,
    #[prost(message, optional, tag = "2")]
    pub(super) previous: Option<Version>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Version {
    #[prost(string, tag = "1")]
    pub(super) id: String,
    #[prost(string, tag = "2")]
    pub(super) label: String,
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) hash: Bytes,
    #[prost(enumeration = "PackageType", tag = "4")]
    pub(super) kind: i32,
    /// The signature that was verified; empty if none was required.
    #[prost(bytes = "bytes", tag = "5")]
    pub(super) signature: Bytes,
}

impl Manifest {
    pub(super) fn versions(&self) -> impl Iterator<Item = &Version> {
        self.current.iter().chain(&self.previous)
    }
}

/// Names a file's content with 32 hex digits.
pub(super) fn content_id(offer: &PackageAvailable) -> String {
    let content = offer.file.as_ref().map(|file| &file.content_hash).filter(|hash| !hash.is_empty());
    hex::encode(&opamp_proto::hash::sha256(content.unwrap_or(&offer.hash))[..16])
}

/// The root directory for packages. Methods that return `io::Result` block.
#[derive(Clone)]
pub(super) struct Store(pub(super) PathBuf);

impl Store {
    /// Undoes interrupted installs and lists the installed packages.
    pub(super) fn recover(&self) -> io::Result<Vec<(String, Version)>> {
        fs::create_dir_all(self.0.join("_downloads"))?;
        let mut installed = Vec::new();
        for entry in fs::read_dir(&self.0)? {
            let entry = entry?;
            if entry.path().join("manifest").is_file()
                && let Ok(name) = entry.file_name().into_string()
            {
                let dir = self.package_dir(if name == UNNAMED { "" } else { &name });
                installed.extend(dir.restore()?.current.map(|version| (dir.name, version)));
            }
        }
        Ok(installed)
    }

    pub(super) fn package_dir(&self, name: &str) -> PackageDir {
        PackageDir {
            name: name.to_owned(),
            directory: self.0.join(if name.is_empty() { UNNAMED } else { name }),
        }
    }

    pub(super) fn download_path(&self, id: &str) -> PathBuf {
        self.0.join("_downloads").join(id)
    }

    pub(super) fn statuses(&self) -> io::Result<Option<PackageStatuses>> {
        read_record(&self.0.join("_statuses"), STATUSES_FORMAT)
    }

    pub(super) fn begin_sync(&self) -> io::Result<()> {
        fs::create_dir_all(self.0.join("_downloads"))?;
        ignore_missing(fs::remove_file(self.0.join("_statuses")))
    }

    /// Records the result and deletes partial downloads other than `offered`.
    pub(super) fn end_sync(&self, statuses: &PackageStatuses, offered: &[String]) -> io::Result<()> {
        for entry in fs::read_dir(self.0.join("_downloads"))? {
            let entry = entry?;
            if !offered.iter().any(|id| entry.file_name() == id.as_str()) {
                fs::remove_file(entry.path())?;
            }
        }
        write_record(&self.0.join("_statuses"), STATUSES_FORMAT, statuses)
    }
}

/// The directory of one package.
#[derive(Clone)]
pub(super) struct PackageDir {
    name: String,
    directory: PathBuf,
}

impl PackageDir {
    pub(super) fn package(&self, version: &Version) -> Package {
        Package {
            name: self.name.clone(),
            version: version.label.clone(),
            kind: version.kind(),
            path: self.directory.join("current"),
        }
    }

    /// Omits versions whose files were deleted, so that they are installed again.
    pub(super) fn manifest(&self) -> io::Result<Manifest> {
        let Manifest { current, previous } =
            read_record(&self.directory.join("manifest"), MANIFEST_FORMAT)?.unwrap_or_default();
        let exists = |version: &Version| self.directory.join(&version.id).is_dir();
        Ok(Manifest { current: current.filter(exists), previous: previous.filter(exists) })
    }

    /// Unpacks a verified download beside the installed versions.
    pub(super) fn stage(&self, id: &str, download: &Path, limits: &PackageLimits) -> io::Result<()> {
        let manifest = self.manifest()?;
        if manifest.versions().any(|version| version.id == id) {
            return Ok(());
        }
        // Recovery only looks into directories that have a manifest.
        self.commit(&manifest)?;
        let target = self.directory.join(id);
        ignore_missing(fs::remove_dir_all(&target))?;
        fs::create_dir(&target)?;
        extract::unpack(download, &target, if self.name.is_empty() { "package" } else { &self.name }, limits)
    }

    /// Atomically points a symlink at a version, or removes it.
    pub(super) fn link(&self, name: &str, version: Option<&Version>) -> io::Result<()> {
        let (path, temporary) = (self.directory.join(name), self.directory.join("link.new"));
        ignore_missing(fs::remove_file(&temporary))?;
        let Some(version) = version else { return ignore_missing(fs::remove_file(path)) };
        std::os::unix::fs::symlink(&version.id, &temporary)?;
        fs::rename(temporary, path)
    }

    pub(super) fn commit(&self, manifest: &Manifest) -> io::Result<()> {
        write_record(&self.directory.join("manifest"), MANIFEST_FORMAT, manifest)
    }

    /// Makes the symlinks match the manifest and deletes the versions that it does not name.
    pub(super) fn restore(&self) -> io::Result<Manifest> {
        let manifest = self.manifest()?;
        if !self.directory.join("manifest").exists() {
            return Ok(manifest);
        }
        self.link("current", manifest.current.as_ref())?;
        self.link("previous", manifest.previous.as_ref())?;
        for entry in fs::read_dir(&self.directory)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            let is_version = name.len() == 32 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
            if is_version && !manifest.versions().any(|version| version.id == name) {
                fs::remove_dir_all(self.directory.join(name))?;
            }
        }
        if manifest == Manifest::default() {
            fs::remove_file(self.directory.join("manifest"))?;
            // Files that the application put here stay, and so does their directory.
            let _ = fs::remove_dir(&self.directory);
        }
        Ok(manifest)
    }
}
