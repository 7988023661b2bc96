//! Hosting HTTP routes and the features built on `hosting-core`. Each feature module holds its routes and background
//! task. `hosts` implements the server side of the host agent protocol.

mod alerts;
mod availability;
mod builds;
mod conditions;
pub mod context;
mod domains;
pub mod editable;
pub mod holds;
mod hosts;
mod image_updates;
mod jobs;
mod lan_access;
mod mesh;
pub mod metrics;
mod records;
mod registry;
pub mod services;
mod streams;
mod tasks;
mod telemetry;
mod upgrades;
mod usage;

use std::path::Path;
use std::sync::Arc;

pub use availability::routes::{declare_dead, require_offline};
pub use context::Context;
use hosting_core::domains::Ingress;
use hosting_core::live::LiveHosts;
pub use hosting_core::services::trash::TrashRetention;
pub use hosting_core::services::{DEFAULT_MESH_RANGE, DEFAULT_NETWORK_RANGE, Ranges};
use hosting_core::services::{Services, controller};
use hosting_store::Store;
pub use hosts::install::AgentBinaries;
pub use hosts::routes::host_endpoint;
pub use records::open_record;
pub use registry::registry_endpoint;
pub use scheduler::failover::Timers;
use server_base::blobs::files::FileBlobs;
use server_base::events::Hub;
use server_base::secrets::Sealer;
use store::StoreError;
pub use telemetry::check_app_telemetry;
use utoipa_axum::router::OpenApiRouter;

/// The hosting routes of `/api/v1`.
pub fn api() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .merge(domains::router())
        .merge(availability::routes::router())
        .merge(hosts::routes::router())
        .merge(services::router())
        .merge(mesh::routes::router())
        .merge(upgrades::router())
        .merge(usage::routes::router())
        .merge(streams::router())
        .merge(registry::router())
        .merge(jobs::router())
        .merge(telemetry::router())
        .merge(image_updates::routes::router())
        .merge(tasks::router())
        .merge(builds::router())
}

/// The hosting state in one server process. Clones share it.
#[derive(Debug, Clone)]
pub struct Runtime {
    services: Arc<Services>,
    agents: Arc<AgentBinaries>,
    blobs: FileBlobs,
    uploads: Arc<registry::Uploads>,
    trash_retention: TrashRetention,
    machine_replaced: Arc<tokio::sync::Notify>,
    assess_data: Arc<std::sync::OnceLock<context::AssessData>>,
}

impl Runtime {
    /// Loads the projects from the store. Nothing is scheduled before [`Self::start`].
    pub async fn load(
        store: Store,
        sealer: Sealer,
        hub: Arc<Hub>,
        data_dir: &Path,
        blobs: FileBlobs,
        (ranges, timers, trash_retention): (Ranges, Timers, TrashRetention),
    ) -> Result<Self, StoreError> {
        let live = Arc::new(LiveHosts::load(&store, timers).await?);
        let services = Services::load(store, sealer, hub, live, ranges).await?;
        Ok(Self {
            services,
            blobs,
            uploads: Arc::default(),
            machine_replaced: Arc::default(),
            assess_data: Arc::default(),
            trash_retention,
            agents: Arc::new(AgentBinaries::new(data_dir, ranges.networks)),
        })
    }

    /// The state for the routes of [`api()`] and [`host_endpoint`].
    pub fn context(&self, base: server_base::Context) -> Context {
        Context {
            base,
            store: self.services.store.clone(),
            blobs: self.blobs.clone(),
            uploads: self.uploads.clone(),
            services: self.services.clone(),
            agents: self.agents.clone(),
            trash_retention: self.trash_retention,
            machine_replaced: self.machine_replaced.clone(),
            assess_data: self.assess_data.clone(),
        }
    }

    /// Starts the background tasks.
    pub fn start(&self, base: &server_base::Context) {
        let ingress = &self.services.ingress;
        base.supervise("ingress", ingress, Ingress::run);
        // A drill has the real server's ACME account and DNS zones.
        if !base.history.is_drill() {
            base.supervise("certificate renewal", ingress, Ingress::poll_renewal_windows);
            base.supervise("DNS challenges", ingress, Ingress::solve_dns_challenges);
        }
        base.supervise("failover", &self.context(base.clone()), availability::task::watch);
        base.supervise("usage chart", &self.services, usage::run);
        alerts::start(&self.context(base.clone()));
        image_updates::start(&self.context(base.clone()));
        let tasks = (self.services.clone(), base.history.clone());
        base.supervise("builds and jobs", &tasks, hosting_core::services::tasks::run);
        base.supervise("registry cleanup", &self.context(base.clone()), registry::run);
        base.supervise("project records", &self.context(base.clone()), records::run);
        base.supervise("host upgrades", &self.context(base.clone()), upgrades::run);
        let (services, stopping) = (self.services.clone(), base.stopping.clone());
        // The controller handles shutdown itself, between steps.
        tokio::spawn(
            base.supervisor.run("deployments", move || controller::run(services.clone(), stopping.clone())),
        );
    }

    pub fn store(&self) -> &Store {
        &self.services.store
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
