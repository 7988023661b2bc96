//! Collects an engine's images and build cache: on a timer, and before each pull and build when room is short.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use host_drivers::docker::{CacheRecord, Engine};
use host_drivers::facts;
use host_proto::DesiredState;
use host_proto::desired::Gc;
use reconcile::Trouble;
use reconcile::images::{Fullness, pull_name};
use tokio::sync::{Mutex, watch};

use super::{Images, Shelf, is_above, needed};
use crate::handles::Snapshot;

/// With more free space than this, a pull or build starts without collecting.
const PLENTY: u64 = 10 << 30;
/// How long a pull or build waits for room.
const PATIENCE: Duration = Duration::from_secs(120);

#[derive(Clone)]
pub(crate) struct Collector {
    images: Images,
    seen: watch::Receiver<Snapshot>,
    /// Held during a sweep.
    turn: Arc<Mutex<()>>,
}

impl Collector {
    pub(crate) fn new(images: Images, seen: watch::Receiver<Snapshot>) -> Self {
        Self { images, seen, turn: Arc::default() }
    }

    /// Records the images of the replicas that exist.
    pub(crate) async fn note(&self) {
        let (images, seen) = (self.images.clone(), self.seen.borrow().clone());
        let note = move || {
            let containers = seen.actual.as_ref().and_then(|it| it.containers.known());
            let ids =
                containers.into_iter().flatten().map(|it| (&it.replica_id, it.image.as_str())).collect();
            seen.desired.inspect(|state| images.note(state, &ids, now_ms()));
        };
        let _ = tokio::task::spawn_blocking(note).await;
    }

    /// Runs a pull. The image is ours if the pull brought it.
    pub(crate) async fn pulling(
        &self,
        engine: &Arc<Engine>,
        (name, state): (&str, &DesiredState),
        pull: impl Future<Output = Result<(), Trouble>>,
    ) -> Result<(), Trouble> {
        self.make_room(engine).await;
        let before = engine.stored_image(name).await;
        pull.await?;
        if let (Ok(before), Ok(Some(image))) = (before, engine.stored_image(name).await)
            && before.is_none_or(|it| it.id != image.id)
        {
            self.images.pulled(&image.id, name);
            let users = state.replicas.iter().filter(|it| pull_name(&it.image) == name);
            self.images.note(state, &users.map(|it| (&it.replica_id, image.id.as_str())).collect(), now_ms());
        }
        Ok(())
    }

    /// Runs a build, whose cache is ours even if it fails or is cancelled.
    pub(crate) async fn building<T>(&self, engine: &Arc<Engine>, build: impl Future<Output = T>) -> T {
        struct Running<'a>(&'a Images, u64);
        impl Drop for Running<'_> {
            fn drop(&mut self) {
                self.0.built(self.1, now_ms());
            }
        }
        self.make_room(engine).await;
        let _running = Running(&self.images, now_ms());
        build.await
    }

    /// A few builds can fill a small disk within the minimum age, so here it does not apply.
    async fn make_room(&self, engine: &Arc<Engine>) {
        if self.root().and_then(|it| facts::free_bytes(&it)).is_some_and(|free| free < PLENTY) {
            let urgent = |gc: Gc| Gc { disk_high_pct: gc.disk_low_pct, min_age_ms: 0, ..gc };
            let _ = tokio::time::timeout(PATIENCE, self.collect(engine, urgent)).await;
        }
    }

    /// Sweeps by the state's limits, as `adjust` changes them.
    pub(crate) async fn collect(&self, engine: &Arc<Engine>, adjust: impl FnOnce(Gc) -> Gc) {
        let _turn = self.turn.lock().await;
        let seen = self.seen.borrow().clone();
        let (Some(state), Some(root), false) = (seen.desired, self.root(), seen.from_cache) else { return };
        let (gc, mut shelf) = (adjust(state.gc), EngineShelf { engine: engine.clone(), root });
        if !is_above(&mut shelf, gc.disk_high_pct) {
            return;
        }
        let mut keep = needed(&state);
        for name in keep.clone() {
            let Ok(image) = engine.stored_image(&name).await else { return };
            keep.extend(image.map(|it| it.id));
        }
        let containers = seen.actual.as_ref().and_then(|it| it.containers.known());
        keep.extend(containers.into_iter().flatten().map(|it| it.image.clone()));
        // Images go first: the engine keeps cache records that share a layer with one.
        self.images.sweep((gc, keep), now_ms(), &mut shelf).await;
        if let Err(trouble) = self.images.sweep_cache(gc, now_ms(), &mut shelf).await {
            tracing::warn!("{trouble}");
        }
    }

    fn root(&self) -> Option<PathBuf> {
        self.seen.borrow().docker.as_ref().map(|it| it.image_dir().into())
    }
}

fn now_ms() -> u64 {
    crate::clock::wall_us() / 1_000
}

struct EngineShelf {
    engine: Arc<Engine>,
    root: PathBuf,
}

impl Shelf for EngineShelf {
    fn fullness(&mut self) -> Option<Fullness> {
        facts::fullness(&self.root)
    }

    /// An image that somebody has tagged since is theirs, and stays.
    async fn remove(&mut self, image: &str, names: &BTreeSet<String>) -> Result<(), Trouble> {
        let engine = &self.engine;
        let Some(found) = engine.stored_image(image).await? else { return Ok(()) };
        let mut ours = Vec::new();
        for name in names {
            // A tag may have moved on to another image.
            if engine.stored_image(name).await?.is_some_and(|it| it.id == found.id) {
                ours.push(name);
            }
        }
        if found.tags > ours.iter().filter(|it| !it.contains('@')).count() {
            return Ok(());
        }
        for name in ours {
            engine.remove_image(name).await?;
        }
        match engine.stored_image(&found.id).await? {
            Some(left) if left.tags == 0 => engine.remove_image(&left.id).await,
            _ => Ok(()),
        }
    }

    async fn cache(&mut self) -> Result<Vec<CacheRecord>, Trouble> {
        self.engine.build_cache().await
    }

    async fn remove_cache(&mut self, ids: &[String]) -> Result<Vec<String>, Trouble> {
        self.engine.remove_build_cache(ids).await
    }
}
