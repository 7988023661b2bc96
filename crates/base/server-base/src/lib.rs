//! Server code shared by the fleet and hosting products: authentication, the audit log, the CA, sealed secrets, events,
//! channels, the blob store and HTTP middleware. Each feature keeps its logic, routes and background task together.

pub mod alerts;
mod audit;
pub mod auth;
pub mod blobs;
pub mod ca;
mod channels;
pub mod charts;
pub mod clock;
pub mod cluster;
pub mod coalescing;
mod editable;
pub mod events;
pub mod history;
pub mod http;
pub mod random;
pub mod retention;
pub mod secrets;
pub mod simulation;
pub mod status;
pub mod tasks;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use editable::editable;
pub use http::context::Context;
use http::openapi;
use utoipa_axum::router::OpenApiRouter;

/// The shared routes of `/api/v1`.
pub fn api() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(openapi::show))
        .routes(routes!(audit::list))
        .routes(routes!(audit::export))
        .routes(routes!(blobs::missing))
        .routes(routes!(blobs::put))
        .routes(routes!(events::routes::follow))
        .routes(routes!(status::show))
        .merge(alerts::routes::router())
        .merge(auth::routes::router())
        .merge(channels::router())
}

/// Starts the background tasks of every server. They end when the server stops.
pub fn start(context: &Context) {
    context.supervise("events", &context.hub, events::task::run);
    context.supervise("clock", &context.store, clock::running::run);
    context.supervise("history", &context.history, history::run);
    if let Some(certificates) = context.certificates.clone() {
        context.supervise("server certificate", &certificates, ca::task::run);
    }
}

/// Starts the background tasks that only the leader runs.
pub fn start_leader_tasks(context: &Context) {
    context.supervise("session expiry", context, auth::task::run);
    context.supervise("single sign-on checks", context, auth::sign_in::recheck::run);
    context.supervise("blob expiry", context, blobs::expire);
    context.supervise("alert notifications", &context.store, alerts::notifier::run);
    channels::start(context);
}

/// Locks a mutex, ignoring poisoning.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Formats an error with all its causes, for a log.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
