//! The engine connection, opened on demand and reopened when the engine changes. Without one, the engine's state is
//! unknown and nothing is inferred (R29).

use std::path::PathBuf;
use std::sync::Arc;

use host_drivers::docker::events::{self, Hint};
use host_drivers::docker::logs::LogArchive;
use host_drivers::docker::{Engine, EngineInfo, EngineOptions, FileDirs, Markers, ObserveRequest, Observer};
use host_drivers::drivers::Drivers;
use host_drivers::files::Files;
use host_drivers::uploads::Uploads;
use host_proto::DesiredState;
use host_proto::id::HostId;
use reconcile::{Actual, StepError};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use crate::options::Options;
use crate::registry::ServerRegistry;

/// Opens engine connections and holds the current one.
pub(crate) struct Engines {
    options: EngineOptions,
    files: Files,
    uploads: Uploads,
    registry: Arc<ServerRegistry>,
    log_archive: LogArchive,
    markers: Markers,
    hints: Option<mpsc::Sender<Hint>>,
    connection: Option<EngineConnection>,
    /// For tasks that read logs.
    shared: watch::Sender<Option<Arc<Engine>>>,
    pub(crate) info: Option<EngineInfo>,
}

struct EngineConnection {
    drivers: Drivers,
    observer: Observer,
    watcher: JoinHandle<()>,
}

impl Drop for EngineConnection {
    fn drop(&mut self) {
        self.watcher.abort();
    }
}

impl Engines {
    pub(crate) fn new(options: &Options, host: HostId, shared: watch::Sender<Option<Arc<Engine>>>) -> Self {
        let dirs = FileDirs { files: options.files(), secrets: options.secrets() };
        let engine = EngineOptions {
            socket: PathBuf::from(&options.docker),
            host,
            files: dirs.clone(),
            allow_host_paths: options.allow_host_paths.clone(),
            host_access_file: Some(options.host_access_file()),
            program: options.program.clone().or_else(|| std::env::current_exe().ok()),
        };
        let uploads = Uploads::new(Arc::new(crate::blobs::ServerBlobs(options.identity.clone())));
        Self {
            options: engine,
            files: Files::new(dirs),
            uploads,
            registry: Arc::new(ServerRegistry(options.identity.clone())),
            log_archive: LogArchive::new(options.log_archive()),
            markers: Markers::open(options.markers()),
            hints: None,
            connection: None,
            shared,
            info: None,
        }
    }

    pub(crate) fn set_hint_sender(&mut self, hints: mpsc::Sender<Hint>) {
        self.hints = Some(hints);
    }

    /// Handles a reopened event stream, which may belong to another engine version (R36).
    pub(crate) fn reopened(&mut self) {
        self.info = None;
    }

    /// Returns the drivers that execute steps, or `None` while the engine does not respond.
    pub(crate) fn drivers(&self) -> Option<Drivers> {
        self.connection.as_ref().map(|connection| connection.drivers.clone())
    }

    /// Observes the host, connecting first if necessary.
    pub(crate) async fn observe(
        &mut self,
        desired: Option<&Arc<DesiredState>>,
        request: &ObserveRequest,
    ) -> Actual {
        if let Err(error) = self.connect().await {
            return Actual::unknown(&error.text);
        }
        let Some(connection) = &mut self.connection else { return Actual::unknown("not connected") };
        let actual = connection.drivers.observe(&mut connection.observer, desired, request).await;
        if actual.containers.known().is_none() {
            // The next observation reconnects.
            self.info = None;
            self.disconnect();
        }
        actual
    }

    async fn connect(&mut self) -> Result<(), StepError> {
        if self.connection.is_some() && self.info.is_some() {
            return Ok(());
        }
        let engine = Engine::connect(self.options.clone()).await?.with_registry(self.registry.clone());
        let engine = engine.with_log_archive(self.log_archive.clone()).with_markers(self.markers.clone());
        self.info = Some(engine.info().await?);
        let engine = Arc::new(engine);
        if let Some(connection) = &mut self.connection {
            // Keep the watcher, but the engine may have another API version.
            connection.drivers.engine = engine.clone();
            connection.observer = Observer::new(engine.clone());
        } else {
            self.files.prepare()?;
            let watcher = match &self.hints {
                Some(hints) => {
                    tokio::spawn(events::watch(engine.clone(), hints.clone(), events::IDLE_TIMEOUT))
                }
                None => tokio::spawn(std::future::ready(())),
            };
            let drivers =
                Drivers { engine: engine.clone(), files: self.files.clone(), uploads: self.uploads.clone() };
            self.connection =
                Some(EngineConnection { drivers, observer: Observer::new(engine.clone()), watcher });
        }
        self.shared.send_replace(Some(engine));
        Ok(())
    }

    fn disconnect(&mut self) {
        self.connection = None;
        self.shared.send_replace(None);
    }
}
