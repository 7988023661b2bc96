//! What the fleet and hosting products share on the server: authentication, the audit log, the CA, sealed secrets,
//! events, webhooks, the blob store and HTTP middleware. Each feature keeps its logic, routes and background task together.

pub mod alerts;
mod audit;
pub mod auth;
pub mod blobs;
pub mod ca;
pub mod charts;
pub mod clock;
pub mod cluster;
pub mod events;
pub mod http;
pub mod random;
pub mod retention;
pub mod secrets;
pub mod tasks;
mod webhooks;

use std::sync::{Mutex, MutexGuard, PoisonError};

use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub use http::context::Context;
use http::openapi;

/// The shared routes of `/api/v1`.
pub fn api() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(openapi::show))
        .routes(routes!(audit::list))
        .routes(routes!(audit::export))
        .routes(routes!(blobs::missing))
        .routes(routes!(blobs::put))
        .routes(routes!(events::routes::follow))
        .merge(alerts::router())
        .merge(auth::routes::router())
        .merge(webhooks::routes::router())
}

/// Starts the background tasks of every server. They end when the server stops.
pub fn start(context: &Context) {
    context.spawn(events::task::run(context.hub.clone()));
    if let Some(certificates) = context.certificates.clone() {
        context.spawn(ca::task::run(certificates));
    }
}

/// Starts the background tasks that only the leader runs.
pub fn start_leader_tasks(context: &Context) {
    context.spawn(auth::task::run(context.store.clone()));
    context.spawn(auth::sign_in::recheck::run(context.clone()));
    context.spawn(blobs::expire(context.store.clone()));
    context.spawn(alerts::notifier::run(context.store.clone()));
    context.spawn(webhooks::run(context.clone()));
}

/// Locks a mutex, ignoring poisoning.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
