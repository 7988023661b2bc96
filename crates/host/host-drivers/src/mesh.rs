//! The WireGuard mesh in netd. One task owns the interface, follows the configuration and probes the peers. A host
//! without peers has no interface and listens on no port.

mod device;
mod interface;
mod kernel;
mod probe;
mod tunnel;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use host_proto::id::HostId;
use host_proto::mesh::{MAX_MTU, MIN_MTU, MeshStatus};
use host_proto::{DesiredState, Secret};
use reconcile::firewall::Subnet;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::MissedTickBehavior;

pub(crate) use interface::BLACKHOLE_METRIC;
pub(crate) use interface::io_error;
pub use interface::remove;
use tunnel::Tunnel;

/// This host's mesh identity. netd reads it from the identity file; it is never sent in a message.
#[derive(Debug, Clone)]
pub struct Identity {
    /// The private key in base64.
    pub private_key: Secret,
    /// The mesh address.
    pub address: Ipv4Addr,
    /// The UDP port to listen on.
    pub port: u16,
    /// While this file exists, the key belongs to another machine and is not used.
    pub refused_marker: PathBuf,
}

/// The part of a desired state that the tunnels need.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    mtu: u16,
    peers: Vec<Peer>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Peer {
    host_id: HostId,
    key: device::Key,
    address: Ipv4Addr,
    subnets: Vec<Subnet>,
    endpoints: Vec<SocketAddr>,
    keepalive_s: u16,
}

impl Config {
    /// Returns `None` for a state without a mesh. A peer with a malformed key is skipped.
    pub fn from_state(state: &DesiredState) -> Option<Self> {
        let mesh = state.mesh.as_ref()?;
        let peers = state.peers.iter().filter_map(|peer| {
            Some(Peer {
                host_id: peer.host_id.clone(),
                key: device::decode_key(&peer.public_key)?,
                address: *mesh.addresses.get(&peer.host_id)?,
                subnets: peer.allowed_ips.iter().filter_map(|it| it.parse().ok()).collect(),
                endpoints: peer.endpoints.clone(),
                keepalive_s: peer.keepalive_s,
            })
        });
        Some(Self { mtu: mesh.mtu.clamp(MIN_MTU, MAX_MTU), peers: peers.collect() })
    }
}

type Update = (Option<Config>, oneshot::Sender<()>);

/// Handle to the mesh task, which ends when this is dropped.
pub(crate) struct Mesh {
    updates: mpsc::Sender<Update>,
    status: watch::Receiver<MeshStatus>,
}

impl Mesh {
    /// Without an identity, configurations are ignored.
    pub(crate) fn start(identity: Option<Identity>) -> Self {
        let (updates, inbox) = mpsc::channel(1);
        let (status_tx, status) = watch::channel(MeshStatus::default());
        if let Some(identity) = identity {
            tokio::spawn(run(identity, inbox, status_tx));
        }
        Self { updates, status }
    }

    /// Applies a configuration. A failure is retried, and shows in the status.
    pub(crate) async fn set(&self, config: Option<Config>) {
        let (done, applied) = oneshot::channel();
        if self.updates.send((config, done)).await.is_ok() {
            let _ = applied.await;
        }
    }

    pub(crate) fn status(&self) -> MeshStatus {
        self.status.borrow().clone()
    }
}

async fn run(identity: Identity, mut inbox: mpsc::Receiver<Update>, status_tx: watch::Sender<MeshStatus>) {
    let (mut config, mut tunnel): (Option<Config>, Option<Tunnel>) = (None, None);
    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let update = tokio::select! {
            update = inbox.recv() => if update.is_some() { update } else { return },
            _ = ticks.tick(), if config.is_some() => None,
            Some(()) = async { tunnel.as_mut()?.receive_replies().await.ok() } => None,
        };
        let done = update.map(|(new, done)| {
            config = new;
            done
        });
        let status =
            converge(&identity, config.as_ref(), &mut tunnel).await.unwrap_or_else(|error| MeshStatus {
                problems: vec![format!("cannot set up WireGuard: {error}")],
                ..MeshStatus::default()
            });
        let before = status_tx.send_replace(status.clone());
        for problem in status.problems.iter().filter(|it| !before.problems.contains(it)) {
            tracing::warn!("{problem}");
        }
        if let Some(done) = done {
            let _ = done.send(());
        }
    }
}

/// An error leaves `slot` empty, so that the next tick starts over.
async fn converge(
    identity: &Identity,
    config: Option<&Config>,
    slot: &mut Option<Tunnel>,
) -> io::Result<MeshStatus> {
    let Some(config) = config else {
        if slot.take().is_some() {
            remove().await?;
        }
        return Ok(MeshStatus::default());
    };
    let mut tunnel = match slot.take() {
        Some(tunnel) => tunnel,
        None => Tunnel::open(identity).await?,
    };
    // The routes stay, so that packets for other hosts are dropped rather than sent unencrypted.
    let is_refused = identity.refused_marker.exists();
    let mut status = tunnel.tick(config, if is_refused { &[] } else { &config.peers }).await?;
    status.problems.extend(is_refused.then(|| "left the mesh: the server refused this machine".to_owned()));
    *slot = Some(tunnel);
    Ok(status)
}
