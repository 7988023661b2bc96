//! Internal routes through which other servers access this server's sessions. Only the cluster listener serves them.

use axum::extract::{DefaultBodyLimit, Request, State};
use axum::response::IntoResponse;
use axum::routing::post;
use axum::{Json, Router};
use model::{AssignmentId, RevisionId};
use opamp_server::Server;
use server_base::http::problem::ApiError;

use super::invalidation::catch_up;
use crate::agents::sessions::{self, Session};
use crate::configs::{Configs, SyncReply, own_metrics};
use crate::opamp::{Endpoint, polls};
use crate::peers::{Uid, route, wrap};
use crate::restarts;
use crate::rollouts::{Prepare, Prepared};

type ServerState = State<Server<Endpoint>>;
type Reply<T> = Result<Json<T>, ApiError>;

pub(crate) fn router(server: Server<Endpoint>) -> Router {
    Router::new()
        .route(
            route::BACKLOGS,
            post(async |State(server): ServerState| Json(server.handler().configs.local_backlogs())),
        )
        .route(
            route::CATCH_UP,
            post(async |State(server): ServerState| -> Reply<()> {
                Ok(Json(catch_up(&server, false).await?))
            }),
        )
        .route(
            route::CHECK_BUILD,
            post(async |State(server): ServerState, Json(request)| {
                Json(Configs::check_build_locally(&server, &request).await)
            }),
        )
        .route(route::COUNT, post(async |State(server): ServerState| Json(server.agents().len())))
        .route(
            route::COVERAGE,
            post(async |State(server): ServerState, Json(survey)| {
                Json(Configs::local_coverage(server, survey).await)
            }),
        )
        .route(route::FLUSH, post(flush))
        .route(route::METRICS, post(metrics))
        .route(route::POLL, post(poll))
        .route(route::PREPARE, post(prepare))
        .route(route::RESTART, post(restart))
        .route(
            route::RESTARTABLE,
            post(async |State(server): ServerState, Json(uids)| Json(restarts::states(&server, uids).await)),
        )
        .route(route::RETRY, post(retry))
        .route(route::SESSIONS, post(find_sessions))
        .route(route::SYNC, post(sync))
        .route(
            route::THROUGHPUT,
            post(async |State(server): ServerState| Json(crate::throughput::local(server).await)),
        )
        .route(
            route::USAGE,
            post(async |State(server): ServerState| Json(server.handler().configs.usage.take())),
        )
        .route(
            route::USAGE_STORED,
            post(async |State(server): ServerState, Json(acks): Json<Vec<_>>| {
                crate::usage::acknowledge(&server, &acks);
                Json(())
            }),
        )
        .route(
            route::VALIDATE,
            post(async |State(server): ServerState, Json(request)| {
                Json(Configs::validate_locally(&server, &request).await)
            }),
        )
        .layer(DefaultBodyLimit::disable())
        .with_state(server)
}

async fn flush(State(server): ServerState) -> Json<()> {
    server.handler().write_queue.flush().await;
    Json(())
}

async fn metrics(State(server): ServerState, Json((uid, body)): Json<(Uid, String)>) -> Json<()> {
    own_metrics::forwarded(&server, uid, body);
    Json(())
}

async fn restart(State(server): ServerState, Json(commands): Json<Vec<restarts::Command>>) -> Json<()> {
    restarts::send(&server, &commands);
    Json(())
}

async fn poll(State(server): ServerState, request: Request) -> axum::response::Response {
    polls::accept(&server, request).await.into_response()
}

async fn find_sessions(State(server): ServerState, Json(uids): Json<Vec<Uid>>) -> Json<Vec<(Uid, Session)>> {
    Json(uids.into_iter().filter_map(|uid| Some((uid, sessions::local(&server, uid.0)?))).collect())
}

async fn sync(State(server): ServerState, Json(sequence): Json<u64>) -> Reply<SyncReply> {
    catch_up(&server, false).await?;
    let reply = server_base::tasks::blocking(move || server.handler().configs.report(&server, sequence));
    reply.await.map(Json).map_err(|error| ApiError::internal(&error))
}

async fn prepare(State(server): ServerState, Json(request): Json<Prepare>) -> Reply<Vec<Prepared>> {
    catch_up(&server, false).await?;
    Ok(Json(server.handler().configs.prepare(&server, &request).await?))
}

async fn retry(
    State(server): ServerState,
    Json((id, revision)): Json<(AssignmentId, RevisionId)>,
) -> Json<Vec<Uid>> {
    Json(wrap(server.handler().configs.retry_offers(&server, id, revision)))
}
