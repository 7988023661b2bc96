//! The router of the console port: API, host endpoint, health checks, metrics and the console.

mod console;
mod forms;
mod health;
mod metrics;
pub(crate) mod router;
mod scopes;
pub(crate) mod serve;

use std::sync::Arc;

pub use router::openapi_document;
pub(crate) use router::router;
pub use scopes::has_scope_rule;

/// State of the routes that span fleet management and hosting.
#[derive(Debug, Clone)]
pub(crate) struct Context {
    pub(crate) base: server_base::Context,
    pub(crate) fleet: fleet::Runtime,
    pub(crate) cluster: Arc<server_base::cluster::Cluster>,
    /// `None` on a follower.
    pub(crate) hosting: Option<hosting_data::Runtime>,
    pub(crate) sources: git_sources::Sources,
    pub(crate) readiness: Arc<health::Readiness>,
    pub(crate) holds: Arc<crate::holds::Holds>,
    /// `None` without `--acme`.
    pub(crate) acme: Option<Arc<crate::acme::Acme>>,
    pub(crate) public_metrics: bool,
    pub(crate) disk_reserve: u64,
}

impl AsRef<server_base::Context> for Context {
    fn as_ref(&self) -> &server_base::Context {
        &self.base
    }
}
