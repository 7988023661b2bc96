//! Package synchronization without I/O: which package to install or remove next, and the status to report.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use crate::Moment;
use crate::wire::{self, PackageStatusEnum as State};

/// Maximum number of packages in one offer.
const MAX_PACKAGES: usize = 256;
/// Minimum retry interval for a failed offer, because some servers repeat their offer in every response.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// One unit of work. Report its result with [`PackageSync::finish`].
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct PackageStep {
    /// The package's name, safe to use as a file name unless it is empty.
    pub name: String,
    /// What to install, or `None` to remove the package.
    pub offer: Option<wire::PackageAvailable>,
}

/// Reconciles installed packages with the server's latest offer, one step at a time.
#[derive(Debug, Default)]
pub struct PackageSync {
    /// Version and hash of the packages that came from the server.
    installed: BTreeMap<String, (String, Bytes)>,
    local: BTreeMap<String, (String, Bytes)>,
    /// `None` until an offer arrives; nothing is removed before that.
    offered: Option<BTreeMap<String, wire::PackageAvailable>>,
    all_hash: Bytes,
    offer_error: String,
    failures: BTreeMap<String, String>,
    /// Why removals failed. Unlike `failures`, one stays until the next attempt, or until its package is offered again.
    removal_errors: BTreeMap<String, String>,
    retry_at: Moment,
    active: Option<PackageStep>,
    progress: Option<wire::PackageDownloadDetails>,
}

impl PackageSync {
    /// Records a package that an earlier process installed from an offer.
    pub fn add_installed(&mut self, name: String, version: String, hash: Bytes) {
        self.installed.insert(name, (version, hash));
    }

    /// Records a package that was installed by other means. It is reported and never removed.
    pub fn add_local(&mut self, name: String, version: String, hash: Bytes) {
        self.local.insert(name, (version, hash));
    }

    /// Resumes from the statuses of a finished sync. If the packages have changed since, no aggregate hash is
    /// reported, which makes the server offer again.
    pub fn restore(&mut self, statuses: wire::PackageStatuses) {
        let mut offered = BTreeMap::new();
        for (name, status) in statuses.packages {
            match status.known_status() {
                Some(State::UninstallFailed) => {
                    self.removal_errors.insert(name.clone(), status.error_message.clone());
                    self.failures.insert(name, status.error_message);
                    continue;
                }
                Some(State::InstallFailed) => drop(self.failures.insert(name.clone(), status.error_message)),
                _ if status.server_offered_hash.is_empty() => continue,
                _ => {}
            }
            let (version, hash) = (status.server_offered_version, status.server_offered_hash);
            offered.insert(name, wire::PackageAvailable { version, hash, ..Default::default() });
        }
        self.offered = Some(offered);
        if self.pending().is_none() && statuses.error_message.is_empty() {
            self.all_hash = statuses.server_provided_all_packages_hash;
        } else {
            self.offered = None;
            self.failures.clear();
        }
    }

    /// Handles a new offer. The active step continues; see [`Self::is_superseded`].
    pub fn offer(&mut self, now: Moment, offer: wire::PackagesAvailable) {
        let repeated = offer.all_packages_hash == self.all_hash
            && (!self.all_hash.is_empty() || self.offered.as_ref() == Some(&offer.packages));
        let retry = !self.failures.is_empty() && now >= self.retry_at && self.active.is_none();
        if !repeated || retry {
            self.failures.clear();
        } else if self.pending().is_none() {
            return;
        }
        self.all_hash = offer.all_packages_hash;
        self.offer_error.clear();
        if offer.packages.len() > MAX_PACKAGES {
            self.offer_error =
                format!("the offer has {} packages; the limit is {MAX_PACKAGES}", offer.packages.len());
            self.offered = None;
            return;
        }
        for (name, package) in &offer.packages {
            if !self.has(name, package)
                && let Err(reason) = validate(name, package)
            {
                self.failures.insert(name.clone(), reason.to_owned());
            }
        }
        self.removal_errors.retain(|name, _| !offer.packages.contains_key(name));
        self.offered = Some(offer.packages);
    }

    /// Lets a repeated offer retry what has failed, however recently.
    pub fn allow_retry(&mut self) {
        self.retry_at = Moment::default();
    }

    /// Starts the next step: installs first, then removals. `None` while one is active or when all is done.
    pub fn next_step(&mut self) -> Option<PackageStep> {
        if self.active.is_some() {
            return None;
        }
        let step = self.pending()?;
        self.removal_errors.remove(&step.name);
        self.active = Some(step.clone());
        Some(step)
    }

    /// Whether the latest offer no longer asks for the active step, so that its download can be cancelled.
    pub fn is_superseded(&self) -> bool {
        self.active.as_ref().is_some_and(|step| {
            step.offer.as_ref().map(|old| &old.hash) != self.offered(&step.name).map(|new| &new.hash)
        })
    }

    /// Reports the active step as DOWNLOADING with these details, or as INSTALLING without.
    pub fn set_progress(&mut self, progress: Option<wire::PackageDownloadDetails>) {
        self.progress = progress;
    }

    /// Ends the active step. After an error, the previously installed package must be unchanged.
    pub fn finish(&mut self, now: Moment, result: Result<(), String>) {
        let superseded = self.is_superseded();
        let Some(PackageStep { name, offer }) = self.active.take() else { return };
        self.progress = None;
        match (result, offer) {
            (Ok(()), Some(offer)) => self.add_installed(name, offer.version, offer.hash),
            (Ok(()), None) => drop(self.installed.remove(&name)),
            (Err(_), _) if superseded => {}
            (Err(reason), offer) => {
                let reason = super::config::truncate_error(reason);
                if offer.is_none() {
                    self.removal_errors.insert(name.clone(), reason.clone());
                }
                self.failures.insert(name, reason);
                self.retry_at = now + RETRY_AFTER;
            }
        }
    }

    /// The status of every package that the agent has or was offered.
    pub fn statuses(&self) -> wire::PackageStatuses {
        let offered = self.offered.iter().flat_map(BTreeMap::keys);
        let active = self.active.iter().map(|step| &step.name);
        let names = self.installed.keys().chain(self.local.keys()).chain(offered).chain(active);
        wire::PackageStatuses {
            packages: names.map(|name| (name.clone(), self.status(name))).collect(),
            server_provided_all_packages_hash: self.all_hash.clone(),
            error_message: self.offer_error.clone(),
        }
    }

    fn status(&self, name: &str) -> wire::PackageStatus {
        let mut status = wire::PackageStatus { name: name.to_owned(), ..Default::default() };
        (status.agent_has_version, status.agent_has_hash) = self.current(name).cloned().unwrap_or_default();
        let active = self.active.as_ref().filter(|step| step.name == name);
        let installing = active.and_then(|step| step.offer.as_ref());
        let Some(offer) = self.offered(name).or(installing) else {
            if active.is_some() {
                status.set_status(State::Uninstalling);
            } else if let Some(reason) = self.removal_errors.get(name) {
                status.set_status(State::UninstallFailed);
                status.error_message.clone_from(reason);
            } else {
                (status.server_offered_version, status.server_offered_hash) =
                    self.installed.get(name).cloned().unwrap_or_default();
            }
            return status;
        };
        status.server_offered_version = offer.version.clone();
        status.server_offered_hash = offer.hash.clone();

        if let Some(reason) = self.failures.get(name) {
            status.set_status(State::InstallFailed);
            status.error_message.clone_from(reason);
        } else if installing.is_some_and(|installing| installing.hash == offer.hash) {
            status.set_status(if self.progress.is_some() { State::Downloading } else { State::Installing });
            status.download_details = self.progress;
        } else if active.is_some() || !self.has(name, offer) {
            status.set_status(State::InstallPending);
        }
        status
    }

    fn pending(&self) -> Option<PackageStep> {
        let offered = self.offered.as_ref()?;
        let installs = offered
            .iter()
            .filter(|(name, offer)| !self.has(name, offer))
            .map(|(name, offer)| (name, Some(offer)));
        // The agent may be running the package that the failed one was to replace.
        let has_upgrade_failed = offered.iter().any(|(name, offer)| {
            offer.r#type() == wire::PackageType::TopLevel && self.failures.contains_key(name)
        });
        let unwanted =
            self.installed.keys().filter(|name| !has_upgrade_failed && !offered.contains_key(*name));
        let removals = unwanted.map(|name| (name, None));
        let (name, offer) = installs.chain(removals).find(|(name, _)| !self.failures.contains_key(*name))?;
        Some(PackageStep { name: name.clone(), offer: offer.cloned() })
    }

    fn offered(&self, name: &str) -> Option<&wire::PackageAvailable> {
        self.offered.as_ref()?.get(name)
    }

    fn current(&self, name: &str) -> Option<&(String, Bytes)> {
        self.installed.get(name).or_else(|| self.local.get(name))
    }

    fn has(&self, name: &str, offer: &wire::PackageAvailable) -> bool {
        self.current(name).is_some_and(|(_, hash)| *hash == offer.hash)
    }
}

fn validate(name: &str, package: &wire::PackageAvailable) -> Result<(), &'static str> {
    let allowed = |(index, c): (usize, char)| c.is_ascii_alphanumeric() || (index > 0 && "._@+-".contains(c));
    if name.len() > 128 || !name.char_indices().all(allowed) {
        Err("invalid package name: use up to 128 letters, digits and ._@+-, starting with a letter or digit")
    } else if package.hash.is_empty() || package.version.is_empty() {
        Err("the offer has no package hash or no version")
    } else if package.file.is_none() {
        Err("the offer has no file")
    } else {
        Ok(())
    }
}
