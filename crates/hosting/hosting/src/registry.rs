//! The built-in OCI registry: the distribution API at /v2/, `/api/v1/images`, and garbage collection.
//! Layers are files in the blob store; manifests and tags are rows.

mod auth;
mod blobs;
mod distribution;
mod error;
mod manifests;
mod path;
mod pull;
mod routes;

use std::time::Duration;

pub(crate) use blobs::Uploads;
pub use distribution::registry_endpoint;
use hosting_store::registry::{Garbage, RetentionPolicy};
pub(crate) use pull::mentions_repository;
pub(crate) use routes::router;
use server_base::{clock, error_chain};
use store::{AuditEntry, StoreError};

use crate::Context;

/// Grace period before an unreferenced image or layer is collected.
const GRACE: Duration = Duration::from_hours(24);

/// Collects garbage every hour. The first run waits too, so that a restored server can be inspected first.
pub(crate) async fn run(context: Context) {
    loop {
        tokio::time::sleep(Duration::from_hours(1)).await;
        context.uploads.expire();
        if !context.history.allows_deletion() {
            continue;
        }
        let keep = RetentionPolicy { since: clock::now().before(GRACE), releases: None };
        let entry = AuditEntry::system(clock::now(), "image.prune", "images");
        if let Err(error) = collect(&context, keep, Some(entry)).await {
            tracing::warn!(error = %error_chain(&error), "cannot collect registry garbage");
        }
    }
}

/// Finds garbage, and deletes it if an audit entry is given.
async fn collect(
    context: &Context,
    keep: RetentionPolicy,
    entry: Option<AuditEntry>,
) -> Result<Garbage, StoreError> {
    let mut garbage = context.store.registry_catalog().await?.garbage(keep);
    if let Some(entry) = entry {
        if garbage != Garbage::default() {
            garbage = context.store.prune_registry(keep, entry).await?;
        }
        context.blobs.collect_garbage(&context.store).await;
    }
    Ok(garbage)
}
