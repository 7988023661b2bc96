//! Which images were pulled for which release and when builds ran, and what of that goes when the disk gets full (R43).
//! An engine cannot label pulled images or cache records, so whatever is not on this list is never touched.

mod collector;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(crate) use collector::Collector;
use host_drivers::docker::CacheRecord;
use host_proto::DesiredState;
use host_proto::desired::{DesiredRun, Gc, Image, ReplicaSpec};
use host_proto::id::ReplicaId;
use host_proto::image_check::ImageChecked;
use reconcile::Trouble;
use reconcile::images::{Fullness, Used, garbage, pull_name};
use serde::{Deserialize, Serialize};

use crate::atomic;

/// So many uses and builds are remembered; the oldest are forgotten first, and their images and cache stay.
const MOST: usize = 4_096;
/// Cache records that were last used within one such period are removed together.
const CACHE_BATCH_MS: u64 = 5_000;

/// The list, shared by those who add to it and those who clear up.
#[derive(Debug, Clone)]
pub(crate) struct Images {
    path: PathBuf,
    list: Arc<Mutex<List>>,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct List {
    /// Image IDs, because tags move. Older agents listed names.
    pulled: BTreeSet<String>,
    /// The names by which each ID was pulled.
    names: BTreeMap<String, BTreeSet<String>>,
    used: Vec<Used>,
    /// When each build started and ended, in milliseconds since 1970.
    builds: Vec<(u64, u64)>,
}

impl Images {
    /// The list in this file. One that cannot be read is begun anew: what was on it stays on the disk.
    pub(crate) fn open(path: PathBuf) -> Self {
        let list = match std::fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).unwrap_or_else(|error| {
                tracing::warn!("resetting {}; the images it listed are kept: {error}", path.display());
                List::default()
            }),
            Err(error) => {
                if error.kind() != io::ErrorKind::NotFound {
                    tracing::warn!("cannot read {}: {error}", path.display());
                }
                List::default()
            }
        };
        Self { path, list: Arc::new(Mutex::new(list)) }
    }

    /// An image was pulled for a replica of ours. It is written down with its first use.
    fn pulled(&self, id: &str, name: &str) {
        let mut list = self.lock();
        list.pulled.insert(id.to_owned());
        list.names.entry(id.to_owned()).or_default().insert(name.to_owned());
    }

    /// The cache records that were created between these times are ours.
    fn built(&self, from_ms: u64, to_ms: u64) {
        let mut list = self.lock();
        list.builds.push((from_ms, to_ms));
        let surplus = list.builds.len().saturating_sub(MOST);
        list.builds.drain(..surplus);
        self.save(&list);
    }

    /// The replicas of a state use the images with these IDs. Writes, and only when a use is new.
    fn note(&self, state: &DesiredState, ids: &BTreeMap<&ReplicaId, &str>, now_ms: u64) {
        let mut list = self.lock();
        let before = list.used.len();
        let running = state
            .replicas
            .iter()
            .filter(|spec| matches!(spec.desired, DesiredRun::Running | DesiredRun::Job));
        let keys = |spec: &ReplicaSpec| {
            names(&spec.image).into_iter().chain(ids.get(&spec.replica_id).map(|id| (*id).to_owned()))
        };
        for (spec, image) in running.flat_map(|spec| keys(spec).map(move |key| (spec, key))) {
            let same = |used: &&Used| used.image == image && used.release_id == spec.release_id;
            if !list.pulled.contains(&image) || list.used.iter().any(|used| same(&used)) {
                continue;
            }
            let (service_id, release_id) = (spec.service_id.clone(), spec.release_id.clone());
            list.used.push(Used { image, service_id, release_id, used_at_ms: now_ms });
        }
        let new = list.used.len() > before;
        let surplus = list.used.len().saturating_sub(MOST);
        for used in list.used.drain(..surplus).collect::<Vec<_>>() {
            if list.used.iter().all(|it| it.image != used.image) {
                list.pulled.remove(&used.image);
                list.names.remove(&used.image);
            }
        }
        if new {
            self.save(&list);
        }
    }

    /// Removes what nobody needs, the longest unused first, until the disk has room again; how many went.
    async fn sweep(
        &self,
        (gc, needed): (Gc, BTreeSet<String>),
        now_ms: u64,
        shelf: &mut impl Shelf,
    ) -> usize {
        let Some(full) = shelf.fullness() else { return 0 };
        let chosen = garbage(&gc, &self.lock().used, &needed, full, now_ms);
        let mut gone = 0;
        for image in chosen {
            if !is_above(shelf, gc.disk_low_pct) {
                break;
            }
            let names = self.lock().names.get(&image).cloned().unwrap_or_else(|| [image.clone()].into());
            match shelf.remove(&image, &names).await {
                Ok(()) => {
                    tracing::info!("removed unused image {image}: disk usage was {} %", full.bytes_pct);
                    self.forget(&image);
                    gone += 1;
                }
                // A container of somebody else uses it.
                Err(trouble) => tracing::debug!("cannot remove image {image}: {trouble}"),
            }
        }
        gone
    }

    /// Removes the cache of our builds, the longest unused first, until the disk has room again.
    async fn sweep_cache(&self, gc: Gc, now_ms: u64, shelf: &mut impl Shelf) -> Result<(), Trouble> {
        let builds = self.lock().builds.clone();
        if builds.is_empty() || !is_above(shelf, gc.disk_low_pct) {
            return Ok(());
        }
        let made = |(from, to): &(u64, u64), record: &CacheRecord| (*from..=*to).contains(&record.created_ms);
        let mut records = shelf.cache().await?;
        records.retain(|record| builds.iter().any(|build| made(build, record)));
        self.lock().builds.retain(|it| !builds.contains(it) || records.iter().any(|record| made(it, record)));
        records.retain(|it| now_ms.saturating_sub(it.used_ms) >= gc.min_age_ms);
        records.sort_by_key(|it| it.used_ms);
        // A record stays while a newer one builds on it, so it is named again with the next batch.
        let mut due = Vec::new();
        let mut gone = 0;
        for batch in records.chunk_by(|a, b| a.used_ms / CACHE_BATCH_MS == b.used_ms / CACHE_BATCH_MS) {
            due.extend(batch.iter().map(|it| it.id.clone()));
            let removed = shelf.remove_cache(&due).await?;
            due.retain(|id| !removed.contains(id));
            gone += removed.len();
            if !is_above(shelf, gc.disk_low_pct) {
                break;
            }
        }
        if gone > 0 {
            tracing::info!("removed {gone} build cache records to free disk space");
        }
        Ok(())
    }

    fn forget(&self, image: &str) {
        let mut list = self.lock();
        list.pulled.remove(image);
        list.names.remove(image);
        list.used.retain(|used| used.image != image);
        self.save(&list);
    }

    /// When it cannot be written, as on a full disk, the next change tries again; what it lacks then stays on the disk. The
    /// list is held meanwhile, so that an older one never replaces a newer one.
    fn save(&self, list: &List) {
        let text = serde_json::to_vec(list).unwrap_or_default();
        if let Err(error) = atomic::replace(&self.path, &[&text]) {
            tracing::warn!("cannot write {}: {error}", self.path.display());
        }
    }

    fn lock(&self) -> MutexGuard<'_, List> {
        self.list.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Answers `image_check`.
pub(crate) async fn check(parts: crate::logs::Parts, re: Option<String>, image: String) {
    let (engine, desired) = (parts.engine.borrow().clone(), parts.seen.borrow().desired.clone());
    let found = match engine.zip(desired) {
        Some((engine, desired)) => {
            engine.remote_digest(&image, &desired.registry).await.map_err(|it| it.text)
        }
        None => Err("the container engine is not responding".to_owned()),
    };
    let checked = ImageChecked { image, digest: found.clone().ok(), error: found.err().unwrap_or_default() };
    parts.link.answer(re, host_proto::ToServer::ImageChecked(checked));
}

/// Where images and the build cache are stored.
trait Shelf: Send {
    /// How full its disk is; `None` when that cannot be seen.
    fn fullness(&mut self) -> Option<Fullness>;

    /// Removes an image that nothing uses and that was pulled by these names.
    fn remove(
        &mut self,
        image: &str,
        names: &BTreeSet<String>,
    ) -> impl Future<Output = Result<(), Trouble>> + Send;

    /// Lists the whole build cache.
    fn cache(&mut self) -> impl Future<Output = Result<Vec<CacheRecord>, Trouble>> + Send;

    /// Removes those of these cache records that nothing needs, and returns their IDs.
    fn remove_cache(&mut self, ids: &[String]) -> impl Future<Output = Result<Vec<String>, Trouble>> + Send;
}

fn is_above(shelf: &mut impl Shelf, percent: u8) -> bool {
    shelf.fullness().is_some_and(|it| it.bytes_pct.max(it.inodes_pct) >= percent)
}

/// The images of a state, whatever its replicas shall do.
fn needed(state: &DesiredState) -> BTreeSet<String> {
    state.replicas.iter().flat_map(|spec| names(&spec.image)).collect()
}

/// An image is pulled by its tag until its release is pinned, and by its digest afterwards.
fn names(image: &Image) -> [String; 2] {
    [pull_name(image), pull_name(&Image { digest: None, ..image.clone() })]
}

#[cfg(test)]
mod tests;
