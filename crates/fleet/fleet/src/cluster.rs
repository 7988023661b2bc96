//! /api/v1/cluster: the live servers and how many agents each holds.

use api_base::cluster::{Cluster, ClusterServer};
use axum::Json;
use axum::extract::State;
use fleet_core::peers::{SHORT_TIMEOUT, route};
use model::states::Database;
use server_base::clock::rfc3339;
use server_base::cluster::Member;
use server_base::http::caller::Caller;
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

use crate::context::Context;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(show))
}

/// Lists the live servers.
#[utoipa::path(get, path = "/cluster", operation_id = "show_cluster", tag = "server",
    responses((status = OK, description = "The servers.", body = Cluster)))]
async fn show(State(context): State<Context>, _: Caller) -> Json<Cluster> {
    let cluster = &context.server.handler().peers.cluster;
    let responses = cluster.call_all::<u64>(route::COUNT, &(), SHORT_TIMEOUT).await;
    let mut counts: Vec<_> =
        responses.into_iter().filter_map(|(peer, count)| Some((peer.epoch, count.ok()?))).collect();
    counts.push((cluster.epoch(), context.server.agents().len() as u64));
    let server = |(index, Member { epoch, address, started_at })| ClusterServer {
        epoch,
        address,
        leader: index == 0,
        started_at: rfc3339(started_at),
        connected_agents: counts.iter().find(|(peer_epoch, _)| *peer_epoch == epoch).map(|(_, count)| *count),
    };
    let database = if cluster.is_shared() { Database::Postgresql } else { Database::Sqlite }.into();
    Json(Cluster { database, servers: cluster.members().into_iter().enumerate().map(server).collect() })
}
