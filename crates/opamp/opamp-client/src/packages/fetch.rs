//! Downloads, verifies and unpacks a package without installing it.

use std::path::Path;
use std::sync::{Arc, OnceLock};

use opamp_proto::wire::{PackageAvailable, PackageDownloadDetails};
use tokio::sync::watch;

use super::download::Download;
use super::verify::Verifier;
use super::{Package, PackageLimits, extract};
use crate::connections::routes::Routes;
use crate::hook::blocking;

/// Set when the client starts.
pub(super) type SharedRoutes = Arc<OnceLock<watch::Receiver<Arc<Routes>>>>;

/// Gets a package's files as an installation would, with the same keys, limits and connection settings. No status is
/// reported, and the installed packages stay as they are.
#[derive(Clone)]
pub struct PackageFetcher {
    pub(super) keys: Vec<String>,
    pub(super) limits: PackageLimits,
    pub(super) routes: SharedRoutes,
}

impl PackageFetcher {
    /// Unpacks the package below `directory`, which must exist and be empty. The result has no name.
    pub async fn fetch(&self, offer: &PackageAvailable, directory: &Path) -> Result<Package, String> {
        let file = offer.file.as_ref().ok_or("the offer has no file")?;
        let verifier = Verifier::new(file, &self.keys)?;
        let routes = self.routes.get().ok_or("the client has not started")?.clone();
        let download = directory.join("download");
        let (progress, _) = watch::channel(PackageDownloadDetails::default());
        Download { file, path: &download, limits: &self.limits, routes, progress }.run().await?;
        let path = directory.join("files");
        let target = path.clone();
        let limits = self.limits.clone();
        blocking(move || {
            verifier.verify(&download)?;
            let unpacked = std::fs::create_dir(&target)
                .and_then(|()| extract::unpack(&download, &target, "package", &limits));
            let _ = std::fs::remove_file(download);
            unpacked.map_err(|error| format!("cannot extract the archive: {error}"))
        })
        .await?;
        Ok(Package { name: String::new(), version: offer.version.clone(), kind: offer.r#type(), path })
    }
}
