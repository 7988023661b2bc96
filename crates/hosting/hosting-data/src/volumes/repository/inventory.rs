//! The objects that the server has read at the target and found intact. A listing then shows which are new, rewritten or
//! gone, so an audit reads only those. It is a cache on the server's disk: without it, everything is read again.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use model::RunningTime;
use restic::{Id, Kind};
use serde::{Deserialize, Serialize};
use server_base::clock;
use server_base::http::problem::ApiError;

use super::objects::{self, Listing, Stamp, blocking, unless_absent};
use super::{Repository, registry, storage_error};
use crate::Context;
use crate::volumes::records::BackupState;

const FILE: &str = "inventory.json";
const CONCURRENT_OBJECTS: usize = 4;
/// How many objects are uploaded before the server's copies go.
const BATCH: usize = 16;
/// How long a backup waits for a listing before it does without the bucket.
const PATIENCE: Duration = Duration::from_secs(5);
/// Each object is read again after this time, to find corruption that no listing shows.
const SCRUB_AGE: Duration = Duration::from_hours(30 * 24);
/// One scrub reads this much, or a hundredth of a larger repository.
const SCRUB_BYTES: u64 = 1 << 30;

/// The sizes of objects, by path.
pub(super) type Sizes = BTreeMap<String, u64>;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Inventory {
    generation: u64,
    objects: BTreeMap<String, Verified>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Verified {
    size: u64,
    /// `None` from its upload until the next listing.
    version: Option<String>,
    at: RunningTime,
}

impl Verified {
    fn matches(&self, stamp: &Stamp) -> bool {
        self.size == stamp.size && self.version.as_ref().is_none_or(|version| *version == stamp.version)
    }
}

/// Which objects an audit reads. Each includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    Changed,
    New,
    /// Some that have not been read for long.
    Scrub,
}

impl Inventory {
    pub(super) async fn load(repository: &Repository) -> io::Result<Self> {
        let path = repository.objects.state.join(FILE);
        blocking(move || match std::fs::read(path) {
            Ok(json) => Ok(serde_json::from_slice(&json).unwrap_or_default()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(error),
        })
        .await
    }

    async fn save(&self, repository: &Repository) -> io::Result<()> {
        let json = serde_json::to_vec(self)?;
        let objects = repository.objects.clone();
        blocking(move || {
            let mut file = objects.new_file()?;
            file.write_all(&json)?;
            objects::create_directory(&objects.state)?;
            file.persist(objects.state.join(FILE))?;
            Ok(())
        })
        .await
    }

    /// False if a prune may have deleted some of its objects.
    pub(super) const fn is_current(&self, repository: &Repository) -> bool {
        self.generation == repository.record.generation
    }

    pub(super) fn sizes(&self) -> Sizes {
        self.objects.iter().map(|(path, verified)| (path.clone(), verified.size)).collect()
    }

    /// The objects that an audit must read.
    fn due(&self, listing: &Listing, depth: Depth, now: RunningTime) -> Vec<String> {
        let total: u64 = listing.values().map(|stamp| stamp.size).sum();
        let mut budget = if depth == Depth::Scrub { SCRUB_BYTES.max(total / 100) } else { 0 };
        let mut due = Vec::new();
        for (path, stamp) in listing {
            let is_due = match self.objects.get(path) {
                None => depth != Depth::Changed,
                Some(verified) if !verified.matches(stamp) => true,
                Some(verified) if budget > 0 && now.since(verified.at) > SCRUB_AGE => {
                    budget = budget.saturating_sub(stamp.size);
                    true
                }
                Some(_) => false,
            };
            if is_due {
                due.push(path.clone());
            }
        }
        due
    }

    /// Reads objects, and adds those that were intact before and are no longer to `lost`.
    async fn read(
        &mut self,
        repository: &Repository,
        listing: &Listing,
        paths: Vec<String>,
        lost: &mut Vec<String>,
    ) -> io::Result<()> {
        let objects = &repository.objects;
        let read =
            |path: String| async move { objects.is_intact(&path).await.map(|verdict| (path, verdict)) };
        let mut verdicts = stream::iter(paths).map(read).buffer_unordered(CONCURRENT_OBJECTS).boxed();
        while let Some((path, is_intact)) = verdicts.try_next().await? {
            if is_intact && let Some(stamp) = listing.get(&path) {
                let version = Some(stamp.version.clone());
                self.objects.insert(path, Verified { size: stamp.size, version, at: clock::now() });
            } else if self.objects.remove(&path).is_some() {
                lost.push(path);
            }
        }
        Ok(())
    }
}

/// Compares the target with the inventory, and records any loss. Returns the objects that are known to be intact.
pub(super) async fn audit(
    context: &Context,
    repository: &Repository,
    depth: Depth,
) -> Result<Sizes, ApiError> {
    let _alone = repository.gate.changing_inventory.lock().await;
    let mut inventory = Inventory::load(repository).await.map_err(storage_error)?;
    let listing = repository.objects.at_target(None).await.map_err(storage_error)?;
    let mut lost: Vec<String> =
        inventory.objects.keys().filter(|path| !listing.contains_key(*path)).cloned().collect();
    inventory.objects.retain(|path, _| listing.contains_key(path));
    if !inventory.is_current(repository) {
        // A prune has deleted them, or else the check of a snapshot will miss them.
        lost.clear();
        inventory.generation = repository.record.generation;
    }
    let due = inventory.due(&listing, depth, clock::now());
    for (path, verified) in &mut inventory.objects {
        if let Some(stamp) = listing.get(path) {
            verified.version.get_or_insert_with(|| stamp.version.clone());
        }
    }
    let read = inventory.read(repository, &listing, due, &mut lost).await;
    // The saved inventory no longer shows the loss.
    if let Some(first) = lost.first() {
        registry::record_loss(context, &repository.record, &format!("{first} is missing or corrupt")).await?;
    }
    inventory.save(repository).await.map_err(storage_error)?;
    read.map_err(storage_error)?;
    trim_cache(repository, &listing).await.map_err(storage_error)?;
    Ok(inventory.sizes())
}

async fn trim_cache(repository: &Repository, at_target: &Listing) -> io::Result<()> {
    let cache = repository.objects.cache();
    let cached = objects::list_directory(&cache, None).await?;
    let pending = repository.objects.pending(None).await?;
    for path in cached.keys() {
        if !at_target.contains_key(path) && !pending.contains_key(path) {
            unless_absent(tokio::fs::remove_file(cache.join(path)).await)?;
        }
    }
    Ok(())
}

/// Uploads the pending objects, and removes each from the server's disk once it has been read back.
pub(super) async fn send_pending(repository: &Repository) -> io::Result<()> {
    if repository.objects.bucket.is_none() {
        return Ok(());
    }
    let _alone = repository.gate.changing_inventory.lock().await;
    let objects = &repository.objects;
    // An object is listed before, and sent after, those that it can refer to, also while a host adds more.
    let mut stages = Vec::new();
    for kind in [Kind::Snapshot, Kind::Index, Kind::Pack, Kind::Config, Kind::Key] {
        stages.push(Vec::from_iter(objects.pending(Some(kind)).await?));
    }
    let mut batches = Vec::new();
    for stage in stages.iter().rev() {
        batches.extend(stage.chunks(BATCH).map(<[_]>::to_vec));
    }
    let mut inventory = Inventory::load(repository).await?;
    for batch in batches {
        let paths: Vec<String> = batch.iter().map(|(path, _)| path.clone()).collect();
        let send = |path: String| async move {
            objects.upload(&path, tokio::fs::read(objects.arrivals.join(&path)).await?.into()).await
        };
        let mut sent = stream::iter(paths).map(send).buffer_unordered(CONCURRENT_OBJECTS).boxed();
        while sent.try_next().await?.is_some() {}
        for (path, stamp) in &batch {
            inventory
                .objects
                .insert(path.clone(), Verified { size: stamp.size, version: None, at: clock::now() });
        }
        inventory.save(repository).await?;
        for (path, _) in &batch {
            unless_absent(tokio::fs::remove_file(objects.arrivals.join(path)).await)?;
        }
    }
    Ok(())
}

/// The objects of one kind, or all, that a backup in this state can count on. Until it is at its target, it does
/// without a bucket that does not answer.
pub(super) async fn available(
    repository: &Repository,
    state: BackupState,
    kind: Option<Kind>,
) -> io::Result<Sizes> {
    let sizes =
        |listing: Listing| -> Sizes { listing.into_iter().map(|(path, it)| (path, it.size)).collect() };
    let objects = &repository.objects;
    // First, so that none is missed on its way to the bucket.
    let mut available = sizes(objects.pending(kind).await?);
    let is_unsent = matches!(state, BackupState::Running | BackupState::Uploading);
    if is_unsent && objects.bucket.is_some() {
        if let Ok(Ok(listing)) = tokio::time::timeout(PATIENCE, objects.at_target(kind)).await {
            return Ok(sizes(listing).into_iter().chain(available).collect());
        }
        if let Some(known) = last_seen(repository, kind).await? {
            return Ok(known.into_iter().chain(available).collect());
        }
    }
    available.extend(sizes(objects.at_target(kind).await?));
    Ok(available)
}

/// What the bucket had, if this server knows.
async fn last_seen(repository: &Repository, kind: Option<Kind>) -> io::Result<Option<Sizes>> {
    let is_new = !repository.objects.pending(Some(Kind::Config)).await?.is_empty();
    let inventory = Inventory::load(repository).await?;
    let is_known = inventory.objects.contains_key(&Kind::Config.path(&Id::default()));
    if !is_new && !is_known {
        return Ok(None);
    }
    if !inventory.is_current(repository) {
        return Ok(None);
    }
    let mut sizes = inventory.sizes();
    sizes.retain(|path, _| kind.is_none_or(|kind| path.starts_with(kind.as_str())));
    Ok(Some(sizes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_audit_reads_what_changed_then_what_is_new_and_a_scrub_what_is_old() {
        let now = RunningTime(0).after(SCRUB_AGE * 2);
        let verified =
            |version: Option<&str>, at| Verified { size: 1, version: version.map(str::to_owned), at };
        let objects = [
            ("kept", verified(Some("1"), now)),
            ("old", verified(Some("1"), RunningTime(0))),
            ("rewritten", verified(Some("0"), now)),
            ("sent", verified(None, now)),
        ];
        let inventory =
            Inventory { generation: 0, objects: objects.map(|(path, it)| (path.to_owned(), it)).into() };
        let stamp = Stamp { size: 1, version: "1".to_owned() };
        let listing: Listing =
            ["kept", "new", "old", "rewritten", "sent"].map(|path| (path.to_owned(), stamp.clone())).into();
        assert_eq!(inventory.due(&listing, Depth::Changed, now), ["rewritten"]);
        assert_eq!(inventory.due(&listing, Depth::New, now), ["new", "rewritten"]);
        assert_eq!(inventory.due(&listing, Depth::Scrub, now), ["new", "old", "rewritten"]);
    }
}
