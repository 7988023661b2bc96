//! Asks hosts to copy the server's backups, and serves them the encrypted files. A host counts once it has confirmed.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::IntoResponse;
use axum::routing::get;
use futures_util::future::join_all;
use host_proto::id::HostId;
use host_proto::records::server_backups::{FEATURE, PATH, ServerBackups, is_path};
use host_proto::records::{RecordsRequest, RecordsResult};
use host_proto::{Frame, ToAgent, ToServer};
use hosting_core::live::LinkCommand;
use model::RunningTime;
use server_base::http::problem::ApiError;
use server_base::http::request::PathParam;
use server_base::lock;
use tokio::sync::mpsc;

use super::{HostCopy, Hosts, Latest, own_disk};
use crate::Context;
use crate::recovery::bucket::read_file;
use crate::volumes::transfer::authenticate_host;

const MAX_HOSTS: usize = 8;
/// A host may download every image. It keeps what it has, so the next request goes on from there.
const TIMEOUT: Duration = Duration::from_mins(30);

pub(crate) fn endpoint() -> Router<Context> {
    Router::new().route(&format!("{PATH}/{{*key}}"), get(download))
}

async fn download(
    State(context): State<Context>,
    PathParam(key): PathParam,
    headers: HeaderMap,
) -> Result<impl IntoResponse, ApiError> {
    authenticate_host(&context, &headers).await?;
    let missing = || ApiError::not_found("the server has no such backup");
    if !is_path(&key) {
        return Err(missing());
    }
    let path = own_disk::root(&context).join(key);
    let size = tokio::fs::metadata(&path).await.map_err(|_| missing())?.len();
    let chunks = read_file(&path).await.map_err(|_| missing())?;
    Ok(([(header::CONTENT_LENGTH, size.to_string())], Body::from_stream(chunks)))
}

/// The connected hosts that can keep a copy, each with the start of its connection.
pub(super) fn able_hosts(context: &Context) -> BTreeMap<HostId, RunningTime> {
    let live = &context.services.live;
    let mut connections = live.connection_times();
    // One that is ahead of the database begins a new installation, whose backups do not replace the newer ones.
    connections.retain(|host, _| live.supports(host, FEATURE) && live.is_compared(host));
    connections
}

/// Prefers the hosts that have a copy.
pub(super) fn choose<'a>(
    able: impl Iterator<Item = &'a HostId>,
    on_hosts: &BTreeMap<HostId, HostCopy>,
) -> Vec<HostId> {
    let mut chosen: Vec<_> = able.cloned().collect();
    chosen.sort_by_key(|host| !on_hosts.contains_key(host));
    chosen.truncate(MAX_HOSTS);
    chosen
}

pub(super) async fn send(
    context: &Context,
    keepers: &[HostId],
    offer: &ServerBackups,
    latest: &Latest,
    on_hosts: &mut BTreeMap<HostId, HostCopy>,
) -> Hosts {
    let results = join_all(keepers.iter().map(|host| ask(context, host, offer))).await;
    let mut confirmed = 0;
    let mut refusal = None;
    for (host, result) in keepers.iter().zip(results) {
        // A host that does not answer still has what it confirmed last.
        let Some(result) = result else { continue };
        if let Some(kept) = result.server_backups {
            let omitted = kept.omitted.saturating_add(latest.omitted);
            on_hosts.insert(host.clone(), HostCopy { taken_at: latest.taken_at, omitted });
            confirmed += 1;
        } else {
            on_hosts.remove(host);
            refusal = result.error.or(refusal);
        }
    }
    *lock(&context.recovery.refused_by_hosts) = refusal.filter(|_| confirmed == 0);
    if confirmed == keepers.len() { Hosts::AllHaveIt } else { Hosts::SomeLackIt }
}

async fn ask(context: &Context, host: &HostId, offer: &ServerBackups) -> Option<RecordsResult> {
    let request_id = server_base::random::number(1 << 48);
    let server_backups = Some(Box::new(offer.clone()));
    let request = RecordsRequest { request_id, server_backups, ..RecordsRequest::default() };
    let frame = Box::new(Frame::notification(ToAgent::RecordsRequest(request)));
    let (sender, mut responses) = mpsc::channel(256);
    context.services.live.send_command(host, LinkCommand::Request(frame, Some(sender)));
    let response = async {
        loop {
            if let ToServer::RecordsResult(result) = responses.recv().await?
                && result.request_id == request_id
            {
                return Some(result);
            }
        }
    };
    tokio::time::timeout(TIMEOUT, response).await.ok()?
}
