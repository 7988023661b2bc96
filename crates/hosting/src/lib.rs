//! The server side of hosting. Each module is one feature, with its logic, routes and background task. `live` tracks
//! host connections, `services` decides what hosts run, and `hosts` implements the host protocol.

mod alerts;
mod availability;
mod builds;
mod context;
mod domains;
mod hosts;
mod image_updates;
mod jobs;
mod live;
mod mesh;
pub mod metrics;
mod registry;
mod services;
mod streams;
mod tasks;
mod telemetry;
mod upgrades;
mod volumes;

use std::path::Path;
use std::sync::Arc;

use server_base::blobs::files::FileBlobs;
use server_base::events::Hub;
use server_base::secrets::Sealer;
use store::{Store, StoreError};
use utoipa_axum::router::OpenApiRouter;

pub use context::Context;
use hosts::install::AgentBinaries;
pub use hosts::routes::host_endpoint;
pub use registry::registry_endpoint;
pub use scheduler::failover::Timers;
pub use services::{DEFAULT_MESH_RANGE, DEFAULT_NETWORK_RANGE, Ranges};
use services::{Services, controller};
pub use volumes::{DIRECTORY as VOLUME_BACKUPS, backup_endpoint};

/// The hosting routes of `/api/v1`.
pub fn api() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .merge(domains::routes::router())
        .merge(availability::routes::router())
        .merge(hosts::routes::router())
        .merge(services::routes::router())
        .merge(mesh::routes::router())
        .merge(volumes::router())
        .merge(upgrades::router())
        .merge(streams::router())
        .merge(registry::router())
        .merge(jobs::router())
        .merge(telemetry::router())
        .merge(image_updates::routes::router())
        .merge(tasks::routes::router())
        .merge(builds::router())
}

/// The hosting state in one server process. Clones share it.
#[derive(Debug, Clone)]
pub struct Runtime {
    services: Arc<Services>,
    agents: Arc<AgentBinaries>,
    backups: Arc<volumes::Backups>,
    blobs: FileBlobs,
    uploads: Arc<registry::Uploads>,
}

impl Runtime {
    /// Loads the projects from the store. Nothing is scheduled before [`Self::start`].
    pub async fn load(
        store: Store,
        sealer: Sealer,
        hub: Arc<Hub>,
        data_dir: &Path,
        blobs: FileBlobs,
        (ranges, timers): (Ranges, Timers),
    ) -> Result<Self, StoreError> {
        let live = Arc::new(live::LiveHosts::load(&store, timers).await?);
        let services = Services::load(store, sealer, hub, live, ranges).await?;
        Ok(Self {
            services,
            backups: Arc::new(volumes::Backups::open(&blobs)),
            blobs,
            uploads: Arc::default(),
            agents: Arc::new(AgentBinaries::new(data_dir, ranges.networks)),
        })
    }

    /// The state for the routes of [`api()`] and [`host_endpoint`].
    pub fn context(&self, base: server_base::Context) -> Context {
        Context {
            base,
            blobs: self.blobs.clone(),
            uploads: self.uploads.clone(),
            backups: self.backups.clone(),
            services: self.services.clone(),
            agents: self.agents.clone(),
        }
    }

    /// Starts the background tasks.
    pub fn start(&self, base: &server_base::Context) {
        base.spawn(self.services.ingress.clone().run());
        base.spawn(self.services.ingress.clone().poll_renewal_windows());
        base.spawn(self.services.ingress.clone().solve_dns_challenges());
        base.spawn(availability::task::watch(self.services.clone()));
        base.spawn(availability::task::sample_usage(self.services.clone()));
        alerts::start(&self.context(base.clone()));
        image_updates::start(&self.context(base.clone()));
        base.spawn(tasks::run(self.services.clone()));
        base.spawn(registry::run(self.context(base.clone())));
        base.spawn(upgrades::run(self.context(base.clone())));
        base.spawn(volumes::run(self.context(base.clone())));
        if let Some(queue) = self.services.take_queue() {
            tokio::spawn(controller::run(self.services.clone(), queue, base.stopping.clone()));
        }
    }

    /// Waits until every host has disconnected.
    pub async fn disconnected(&self) {
        self.services.live.wait_until_disconnected().await;
    }

    /// Stores the latest points of the usage charts.
    pub async fn save_charts(&self) {
        self.services.live.chart.save(&self.services.store).await;
    }

    /// Counts hosts, services and deployments by state.
    pub async fn metrics(&self) -> Result<metrics::HostingMetrics, StoreError> {
        metrics::HostingMetrics::collect(&self.services).await
    }
}
