//! Alert channels and webhooks. Features queue events, and `alerts` queues messages, in the store's outbox; `dispatch`
//! delivers both at least once. `routes` and `webhook_routes` are two views of the operations in `manage`.

mod dispatch;
mod endpoint;
mod mail;
mod manage;
mod payloads;
mod response;
mod routes;
mod send;
mod webhook_routes;

use model::alert::channel::Channel;
use model::condition::ObjectKind;
use utoipa_axum::router::OpenApiRouter;

use crate::http::context::Context;
use crate::status;

pub(crate) fn router() -> OpenApiRouter<Context> {
    routes::router().merge(webhook_routes::router())
}

/// Starts delivery and the channels' conditions, on the leader.
pub(crate) fn start(context: &Context) {
    context.supervise("webhooks", context, dispatch::run);
    let store = context.store.clone();
    status::watch(context, &[ObjectKind::Channel], move || {
        let store = store.clone();
        async move { store.channels().await.map(|all| all.iter().map(Channel::subject).collect::<Vec<_>>()) }
    });
}
