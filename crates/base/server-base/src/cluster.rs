//! The servers that share a PostgreSQL database. `lease` tracks the members and evicts dead ones, `tls` authenticates
//! them to each other, and `forward` passes requests on. The oldest member leads, so a leader never steps down: it
//! leaves or is evicted, and the store refuses every write of an evicted server. On SQLite the only member is this one.

mod forward;
mod lease;
mod tls;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, Request, Response, StatusCode, header};
pub use forward::{FORWARD_PREFIX, accept_forwarded};
use http_body_util::BodyExt;
pub use lease::EVICTED_PATH;
use model::RunningTime;
use serde::Serialize;
use serde::de::DeserializeOwned;
use store::Store;
pub use tls::TlsError;
use tokio::sync::watch;

use crate::secrets::Sealer;
use crate::tasks::Supervisor;
use crate::{clock, lock};

/// Header with the epoch of a request's target server. A restarted server has the same address but a new epoch.
const EPOCH_HEADER: &str = "muster-epoch";

/// A live server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Identifies this run of the server.
    pub epoch: u64,
    /// Its cluster address; empty while it starts, and on SQLite.
    pub address: String,
    /// When it started.
    pub started_at: RunningTime,
}

/// This server's latest view of the cluster membership.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct View {
    /// Oldest first. Empty before the first lease renewal and after eviction.
    pub members: Vec<Member>,
    /// Whether this server was evicted.
    pub evicted: bool,
    /// Number of times that the database has recovered from an outage.
    pub recoveries: u64,
    /// The highest epoch seen so far.
    newest_epoch: u64,
}

impl View {
    /// Whether a server has certainly left, as opposed to not having been seen yet.
    pub fn has_left(&self, epoch: u64) -> bool {
        !self.evicted && epoch <= self.newest_epoch && self.members.iter().all(|member| member.epoch != epoch)
    }
}

/// A request to another server failed.
#[derive(Debug, thiserror::Error)]
#[error("cannot reach the server at {address}: {reason}")]
pub struct PeerError {
    address: String,
    reason: String,
}

impl PeerError {
    fn new(member: &Member, reason: impl ToString) -> Self {
        Self { address: member.address.clone(), reason: reason.to_string() }
    }

    fn caused_by(member: &Member, error: &(dyn std::error::Error + 'static)) -> Self {
        Self::new(member, std::iter::successors(Some(error), |error| error.source()).last().unwrap_or(error))
    }
}

/// This server's membership.
#[derive(Debug)]
pub struct Cluster {
    store: Store,
    epoch: u64,
    address: Mutex<String>,
    view: watch::Sender<View>,
    /// `None` on SQLite.
    transport: Option<tls::Transport>,
}

impl Cluster {
    /// Starts to renew this server's lease, until the last handle is dropped.
    pub fn join(store: Store, sealer: &Sealer, supervisor: &Supervisor) -> Result<Arc<Self>, TlsError> {
        let epoch = store.server_epoch().0;
        let transport = store.is_shared().then(|| tls::Transport::new(sealer)).transpose()?;
        let only_member =
            transport.is_none().then(|| Member { epoch, address: String::new(), started_at: clock::now() });
        let view = watch::Sender::new(View { members: only_member.into_iter().collect(), ..View::default() });
        let cluster = Arc::new(Self { store, epoch, address: Mutex::default(), view, transport });
        if cluster.is_shared() {
            let cluster = Arc::downgrade(&cluster);
            tokio::spawn(supervisor.run("cluster lease", move || lease::run(cluster.clone())));
        }
        Ok(cluster)
    }

    /// Publishes this server's cluster address, and waits until it is stored or this server is evicted.
    pub async fn advertise(&self, address: String) {
        lock(&self.address).clone_from(&address);
        let is_listed = |member: &Member| member.epoch == self.epoch && member.address == address;
        self.until(|view| view.evicted || view.members.iter().any(is_listed)).await;
    }

    /// Whether the database can have other servers.
    pub const fn is_shared(&self) -> bool {
        self.transport.is_some()
    }

    /// This server's epoch.
    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The TLS settings of the cluster listener; `None` on SQLite.
    pub fn server_config(&self) -> Option<Arc<rustls::ServerConfig>> {
        self.transport.as_ref().map(|transport| transport.server.clone())
    }

    /// Subscribes to membership changes.
    pub fn watch(&self) -> watch::Receiver<View> {
        self.view.subscribe()
    }

    /// Waits for a condition on the membership.
    pub async fn until(&self, condition: impl FnMut(&View) -> bool) {
        let _ = self.watch().wait_for(condition).await;
    }

    /// The live servers, oldest first.
    pub fn members(&self) -> Vec<Member> {
        self.view.borrow().members.clone()
    }

    /// The current leader.
    pub fn leader(&self) -> Option<Member> {
        self.view.borrow().members.first().cloned()
    }

    /// Whether this server is the leader.
    pub fn is_leader(&self) -> bool {
        self.view.borrow().members.first().is_some_and(|leader| leader.epoch == self.epoch)
    }

    /// The other servers that accept requests.
    pub fn peers(&self) -> Vec<Member> {
        let view = self.view.borrow();
        view.members
            .iter()
            .filter(|member| member.epoch != self.epoch && !member.address.is_empty())
            .cloned()
            .collect()
    }

    /// The other server that owns a key, by rendezvous hashing; `None` if this one does.
    pub fn owner(&self, key: &[u8]) -> Option<Member> {
        self.transport.as_ref()?;
        owner(&self.view.borrow().members, key).filter(|owner| owner.epoch != self.epoch).cloned()
    }

    /// Whether a request from another server is meant for this epoch.
    pub fn is_addressed<B>(&self, request: &Request<B>) -> bool {
        request.headers().get(EPOCH_HEADER) == Some(&HeaderValue::from(self.epoch))
    }

    /// Resolves once a server has left the cluster. Requests to a stalled server would otherwise hang forever.
    fn departure(&self, epoch: u64) -> impl Future<Output = ()> + Send + 'static {
        let mut view = self.watch();
        async move {
            let _ = view.wait_for(|view| view.members.iter().all(|member| member.epoch != epoch)).await;
        }
    }

    /// Sends a request to another server's cluster listener.
    pub async fn send(
        &self,
        peer: &Member,
        path: &str,
        mut request: Request<Body>,
    ) -> Result<Response<Body>, PeerError> {
        let transport = self.transport.as_ref().filter(|_| !peer.address.is_empty());
        let transport = transport.ok_or_else(|| PeerError::new(peer, "it is still starting"))?;
        *request.uri_mut() =
            format!("https://{}{path}", peer.address).parse().map_err(|error| PeerError::new(peer, error))?;
        *request.version_mut() = axum::http::Version::HTTP_11;
        request.headers_mut().insert(EPOCH_HEADER, peer.epoch.into());
        tokio::select! {
            response = transport.client.request(request) => match response {
                Ok(response) => Ok(response.map(Body::new)),
                Err(error) => Err(PeerError::caused_by(peer, &error)),
            },
            () = self.departure(peer.epoch) => Err(PeerError::new(peer, "it has left the cluster")),
        }
    }

    /// Calls a JSON route of another server.
    pub async fn call<R: DeserializeOwned>(
        &self,
        peer: &Member,
        path: &str,
        argument: &(impl Serialize + Sync),
        timeout: Duration,
    ) -> Result<R, PeerError> {
        let body = serde_json::to_vec(argument).map_err(|error| PeerError::new(peer, error))?;
        let request = Request::post("/").header(header::CONTENT_TYPE, "application/json").body(body.into());
        let exchange = async {
            let response =
                self.send(peer, path, request.map_err(|error| PeerError::new(peer, error))?).await?;
            let status = response.status();
            let body =
                response.into_body().collect().await.map_err(|error| PeerError::caused_by(peer, &error))?;
            match status {
                StatusCode::OK => {
                    serde_json::from_slice(&body.to_bytes()).map_err(|error| PeerError::new(peer, error))
                }
                _ => Err(PeerError::new(peer, format!("it answered {status}"))),
            }
        };
        tokio::time::timeout(timeout, exchange)
            .await
            .unwrap_or_else(|_| Err(PeerError::new(peer, "timed out")))
    }

    /// Calls a route on all other servers concurrently.
    pub async fn call_all<R: DeserializeOwned>(
        &self,
        path: &str,
        argument: &(impl Serialize + Sync),
        timeout: Duration,
    ) -> Vec<(Member, Result<R, PeerError>)> {
        let call = |peer| async move {
            let result = self.call(&peer, path, argument, timeout).await;
            (peer, result)
        };
        futures_util::future::join_all(self.peers().into_iter().map(call)).await
    }
}

/// Returns the owner of a key by rendezvous hashing, so a membership change moves only the keys of the server that
/// joined or left.
fn owner<'m>(members: &'m [Member], key: &[u8]) -> Option<&'m Member> {
    // FNV-1a and the SplitMix64 finalizer: every version must compute the same owner.
    let hash = key.iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    });
    members.iter().filter(|member| !member.address.is_empty()).max_by_key(|member| {
        let weight = hash ^ member.epoch.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let weight = (weight ^ (weight >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let weight = (weight ^ (weight >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        weight ^ (weight >> 31)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_spread_evenly_and_only_those_of_a_departed_server_move() {
        let member = |epoch| Member { epoch, address: format!("s{epoch}"), started_at: RunningTime(0) };
        let starting = Member { address: String::new(), ..member(4) };
        let all = [member(1), member(2), member(3), starting];
        let mut counts = [0; 5];
        for key in (0..3000_u128).map(u128::to_be_bytes) {
            let before = owner(&all, &key).unwrap().epoch;
            counts[usize::try_from(before).unwrap()] += 1;
            assert!(before == 1 || owner(&all[1..], &key).unwrap().epoch == before);
        }
        assert!(counts[1..4].iter().all(|count| (850..1150).contains(count)) && counts[4] == 0, "{counts:?}");
    }
}
