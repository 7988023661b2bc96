//! Packages: the application's options and hook. `worker.rs` drives `opamp-proto`'s `PackageSync` through
//! `download.rs`, `verify.rs`, `extract.rs` and `store.rs`.

mod download;
mod extract;
mod fetch;
mod space;
mod store;
mod verify;
pub(crate) mod worker;

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use opamp_proto::wire::PackageType;

pub use self::fetch::PackageFetcher;
use crate::HookFuture;

/// Where and how to install the packages that the server offers.
pub struct Packages {
    directory: PathBuf,
    /// Base64 minisign public keys. Empty only if unsigned packages are accepted.
    keys: Vec<String>,
    limits: PackageLimits,
    hook: Box<dyn PackageHook>,
    local: Vec<(String, String, Bytes)>,
    routes: fetch::SharedRoutes,
}

/// Limits for each package.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct PackageLimits {
    /// Largest download: 2 GiB by default.
    pub download_bytes: u64,
    /// Largest total size of an archive's files: 4 GiB by default.
    pub extracted_bytes: u64,
    /// Maximum number of files, links and directories in an archive: 100,000 by default.
    pub entries: usize,
    /// Time without data after which a download is retried: 60 s by default.
    pub stall_timeout: Duration,
    /// Initial delay between download attempts, which then doubles: 1 s by default.
    pub retry_pause: Duration,
    /// Time limit for each call of the hook: 10 minutes by default.
    pub hook_timeout: Duration,
}

impl Default for PackageLimits {
    fn default() -> Self {
        Self {
            download_bytes: 2 << 30,
            extracted_bytes: 4 << 30,
            entries: 100_000,
            stall_timeout: Duration::from_secs(60),
            retry_pause: Duration::from_secs(1),
            hook_timeout: Duration::from_secs(600),
        }
    }
}

/// One version of a package.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Package {
    /// The name, which may be empty for the top-level package.
    pub name: String,
    /// The version, as the server named it.
    pub version: String,
    /// Top-level package or add-on.
    pub kind: PackageType,
    /// The package's `current` symlink, which points to the directory with its files.
    pub path: PathBuf,
}

/// Lets the application start, check and stop what is installed. Calls never overlap.
pub trait PackageHook: Send + Sync + 'static {
    /// The verified files are in place. `Ok` accepts the install; an error, panic or timeout rolls it back.
    fn activate(&self, _package: Package) -> HookFuture {
        Box::pin(async { Ok(()) })
    }

    /// A rejected install was undone. `restored` is the version that is in place again, if there was one.
    fn rolled_back(&self, _rejected: Package, _restored: Option<Package>) -> HookFuture {
        Box::pin(async { Ok(()) })
    }

    /// The package is no longer offered and is about to be deleted. An error keeps it.
    fn remove(&self, _package: Package) -> HookFuture {
        Box::pin(async { Ok(()) })
    }
}

struct AcceptAll;

impl PackageHook for AcceptAll {}

/// The keys for package signatures are missing or malformed.
#[derive(Debug, thiserror::Error)]
#[error("invalid or missing minisign public key; use the content of minisign.pub or its Base64 line")]
#[non_exhaustive]
pub struct InvalidPackageKey;

impl Packages {
    /// Installs packages that are signed by one of these minisign public keys. Each client needs its own directory.
    pub fn signed_by(
        directory: impl Into<PathBuf>,
        keys: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<Self, InvalidPackageKey> {
        let keys: Option<Vec<_>> = keys.into_iter().map(|key| verify::parse_key(key.as_ref())).collect();
        let keys = keys.filter(|keys| !keys.is_empty()).ok_or(InvalidPackageKey)?;
        Ok(Self { keys, ..Self::danger_accept_unsigned(directory) })
    }

    /// Checks only the SHA-256, so whoever controls the server can install anything.
    pub fn danger_accept_unsigned(directory: impl Into<PathBuf>) -> Self {
        Self {
            directory: directory.into(),
            keys: Vec::new(),
            limits: PackageLimits::default(),
            hook: Box::new(AcceptAll),
            local: Vec::new(),
            routes: fetch::SharedRoutes::default(),
        }
    }

    /// Lets the application accept or roll back each install.
    #[must_use]
    pub fn hook(mut self, hook: impl PackageHook) -> Self {
        self.hook = Box::new(hook);
        self
    }

    /// Undoes an interrupted install and lists the installed packages, for an application that needs them before the
    /// client starts. Blocks.
    pub fn installed(&self) -> std::io::Result<Vec<Package>> {
        let store = store::Store(self.directory.clone());
        Ok(store.recover()?.iter().map(|(name, version)| store.package_dir(name).package(version)).collect())
    }

    /// A handle that gets packages without installing them, once the client has started. Set the limits first.
    pub fn fetcher(&self) -> PackageFetcher {
        PackageFetcher { keys: self.keys.clone(), limits: self.limits.clone(), routes: self.routes.clone() }
    }

    /// Replaces the default limits.
    #[must_use]
    pub fn limits(mut self, limits: PackageLimits) -> Self {
        self.limits = limits;
        self
    }

    /// Reports a package that was installed by other means. The client never removes it.
    #[must_use]
    pub fn local(
        mut self,
        name: impl Into<String>,
        version: impl Into<String>,
        hash: impl Into<Bytes>,
    ) -> Self {
        self.local.push((name.into(), version.into(), hash.into()));
        self
    }
}
