//! The one task that installs and removes packages, so that syncs never overlap and statuses stay in order.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use opamp_proto::Moment;
use opamp_proto::agent::{Input, PackageSync, Status};
use opamp_proto::wire::{DownloadableFile, PackageAvailable, PackageDownloadDetails, PackagesAvailable};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::Packages;
use super::download::Download;
use super::store::{Manifest, PackageDir, Store, Version, content_id};
use super::verify::Verifier;
use crate::Notification;
use crate::connections::routes::Routes;
use crate::hook::{self, blocking};
use crate::runner::Request;

pub(crate) struct Worker {
    options: Packages,
    store: Store,
    sync: PackageSync,
    offers: watch::Receiver<PackagesAvailable>,
    routes: watch::Receiver<Arc<Routes>>,
    results: mpsc::Sender<Request>,
    started_at: Instant,
    may_retry: Arc<AtomicBool>,
}

impl Worker {
    /// Recovers the package directory. Blocks.
    pub(crate) fn open(
        options: Packages,
        offers: watch::Receiver<PackagesAvailable>,
        routes: watch::Receiver<Arc<Routes>>,
        results: mpsc::Sender<Request>,
        may_retry: Arc<AtomicBool>,
    ) -> Result<Self, String> {
        let _ = options.routes.set(routes.clone());
        let (store, mut sync) = (Store(options.directory.clone()), PackageSync::default());
        let installed =
            store.recover().map_err(|error| format!("package directory {}: {error}", store.0.display()))?;
        for (name, version) in installed {
            sync.add_installed(name, version.label, version.hash);
        }
        for (name, version, hash) in options.local.iter().cloned() {
            sync.add_local(name, version, hash);
        }
        // Without readable statuses the server simply offers again.
        if let Ok(Some(statuses)) = store.statuses() {
            sync.restore(statuses);
        }
        Ok(Self { options, store, sync, offers, routes, results, started_at: Instant::now(), may_retry })
    }

    pub(crate) fn status(&self) -> Input {
        Input::SetStatus(Status::PackageStatuses(self.sync.statuses()))
    }

    pub(crate) async fn run(mut self) {
        while self.offers.changed().await.is_ok() {
            let before = self.sync.statuses();
            self.take_offer();
            let mut first = self.sync.next_step();
            if first.is_none() && self.sync.statuses() == before {
                continue;
            }
            self.update_store(Store::begin_sync).await;
            while let Some(step) = first.take().or_else(|| self.sync.next_step()) {
                self.step(&step.name, step.offer).await;
                if self.offers.has_changed().unwrap_or(false) {
                    self.take_offer();
                }
            }
            let offered: Vec<_> = self.offers.borrow().packages.values().map(content_id).collect();
            let statuses = self.sync.statuses();
            self.update_store(move |store| store.end_sync(&statuses, &offered)).await;
            let _ = self.results.send(Request::Input(self.status())).await;
        }
    }

    async fn step(&mut self, name: &str, offer: Option<PackageAvailable>) {
        let dir = self.store.package_dir(name);
        let result = match &offer {
            Some(offer) => self.install(&dir, offer).await,
            None => self.remove(&dir).await,
        };
        if let Err(reason) = on_disk(&dir, PackageDir::restore).await {
            tracing::warn!(name, reason, "cannot clean up the package directory");
        }
        self.sync.finish(self.now(), result.clone().map(drop));
        let notification = result.unwrap_or_else(|reason| {
            tracing::warn!(name, reason, "package change failed");
            Notification::PackageFailed {
                name: name.to_owned(),
                version: offer.unwrap_or_default().version,
                reason,
            }
        });
        let _ = self.results.send(Request::Notify(notification)).await;
    }

    async fn install(&mut self, dir: &PackageDir, offer: &PackageAvailable) -> Result<Notification, String> {
        let file = offer.file.as_ref().ok_or("the offer has no file")?;
        let verifier = Verifier::new(file, &self.options.keys)?;
        let signature = if self.options.keys.is_empty() { Bytes::new() } else { file.signature.clone() };
        let version = Version {
            id: content_id(offer),
            label: offer.version.clone(),
            hash: offer.hash.clone(),
            kind: offer.r#type,
            signature,
        };
        let manifest = on_disk(dir, PackageDir::manifest).await?;
        if !manifest
            .versions()
            .any(|installed| installed.id == version.id && installed.signature == version.signature)
        {
            let path = self.store.download_path(&version.id);
            self.fetch(file, &path, Arc::new(verifier)).await?;
            let (dir, id, limits) = (dir.clone(), version.id.clone(), self.options.limits.clone());
            blocking(move || {
                let staged = dir.stage(&id, &path, &limits);
                let _ = std::fs::remove_file(path);
                staged.map_err(|error| format!("cannot extract the archive: {error}"))
            })
            .await?;
        }
        self.report(None).await;
        let package = dir.package(&version);
        let Err(reason) = self.activate(dir, version, manifest).await else {
            return Ok(Notification::PackageInstalled(package));
        };
        let failed = |error| format!("{reason}; rollback failed: {error}");
        let restored = on_disk(dir, PackageDir::restore)
            .await
            .map_err(failed)?
            .current
            .map(|version| dir.package(&version));
        hook::call(self.options.limits.hook_timeout, || self.options.hook.rolled_back(package, restored))
            .await
            .map_err(failed)?;
        Err(reason)
    }

    /// Swaps the version in and commits it once the application has accepted it.
    async fn activate(&self, dir: &PackageDir, version: Version, old: Manifest) -> Result<(), String> {
        let linked = version.clone();
        on_disk(dir, move |dir| dir.link("current", Some(&linked))).await?;
        hook::call(self.options.limits.hook_timeout, || self.options.hook.activate(dir.package(&version)))
            .await?;
        let previous = old.versions().find(|installed| installed.id != version.id).cloned();
        on_disk(dir, move |dir| dir.commit(&Manifest { current: Some(version), previous })).await
    }

    /// Downloads and verifies. A crash may have damaged a partial file, so a failure with one starts over once.
    async fn fetch(
        &mut self,
        file: &DownloadableFile,
        path: &Path,
        verifier: Arc<Verifier>,
    ) -> Result<(), String> {
        let mut resumed = tokio::fs::metadata(path).await.is_ok_and(|metadata| metadata.len() > 0);
        loop {
            self.download(file, path).await?;
            self.report(None).await;
            let (verifier, downloaded) = (verifier.clone(), path.to_owned());
            let Err(reason) = blocking(move || verifier.verify(&downloaded)).await else { return Ok(()) };
            let _ = tokio::fs::remove_file(path).await;
            if !std::mem::take(&mut resumed) {
                return Err(reason);
            }
        }
    }

    async fn download(&mut self, file: &DownloadableFile, path: &Path) -> Result<(), String> {
        let (progress, mut progressed) = watch::channel(PackageDownloadDetails::default());
        let limits = self.options.limits.clone();
        let mut download =
            Box::pin(Download { file, path, limits: &limits, routes: self.routes.clone(), progress }.run());
        while !self.sync.is_superseded() {
            let details = *progressed.borrow_and_update();
            self.report(Some(details)).await;
            tokio::select! {
                result = &mut download => return result,
                Ok(()) = progressed.changed() => {}
                Ok(()) = self.offers.changed() => self.take_offer(),
            }
        }
        Err("cancelled by a newer offer".to_owned())
    }

    async fn remove(&mut self, dir: &PackageDir) -> Result<Notification, String> {
        self.report(None).await;
        let package = dir.package(&on_disk(dir, PackageDir::manifest).await?.current.unwrap_or_default());
        hook::call(self.options.limits.hook_timeout, || self.options.hook.remove(package.clone())).await?;
        on_disk(dir, |dir| dir.commit(&Manifest::default())).await?;
        Ok(Notification::PackageRemoved(package))
    }

    fn take_offer(&mut self) {
        let offer = self.offers.borrow_and_update().clone();
        if self.may_retry.swap(false, Ordering::SeqCst) {
            self.sync.allow_retry();
        }
        self.sync.offer(self.now(), offer);
    }

    async fn report(&mut self, progress: Option<PackageDownloadDetails>) {
        self.sync.set_progress(progress);
        let _ = self.results.send(Request::Input(self.status())).await;
    }

    async fn update_store(&self, work: impl FnOnce(&Store) -> io::Result<()> + Send + 'static) {
        if let Err(reason) = on_disk(&self.store, work).await {
            tracing::warn!(reason, "cannot record package statuses");
        }
    }

    fn now(&self) -> Moment {
        Moment::default() + self.started_at.elapsed()
    }
}

async fn on_disk<S: Clone + Send + 'static, T: Send + 'static>(
    target: &S,
    work: impl FnOnce(&S) -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let target = target.clone();
    blocking(move || work(&target).map_err(|error| format!("package directory: {error}"))).await
}
