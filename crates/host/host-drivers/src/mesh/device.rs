//! The WireGuard implementation: the kernel's where it has one, otherwise gotatun on a TUN device.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures_util::FutureExt as _;
use gotatun::device::{DefaultDeviceTransports, DeviceBuilder};
use host_proto::mesh::INTERFACE;

use super::Peer;
use super::interface::Interface;
use super::kernel::Kernel;

/// The kernel caps this at `net.core.rmem_max` and `wmem_max`.
const SOCKET_BUFFER: usize = 7 << 20;

pub(super) type Key = [u8; 32];

pub(super) fn decode_key(base64: &str) -> Option<Key> {
    BASE64_STANDARD.decode(base64).ok()?.try_into().ok()
}

/// A device's endpoint and traffic counters for a peer.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Counters {
    pub(super) endpoint: Option<SocketAddr>,
    pub(super) rx_bytes: u64,
    pub(super) tx_bytes: u64,
}

pub(super) enum Device {
    Kernel(Kernel),
    Userspace(gotatun::device::Device<DefaultDeviceTransports>),
}

impl Device {
    /// A kernel interface outlives netd and is taken over with its sessions.
    pub(super) async fn open(interface: &Interface, private_key: Key, port: u16) -> io::Result<Self> {
        if interface.create_in_kernel().await {
            return Kernel::open(private_key, port).map(Self::Kernel);
        }
        let builder = DeviceBuilder::new()
            .with_default_udp()
            .udp_recv_buffer_size(SOCKET_BUFFER)
            .udp_send_buffer_size(SOCKET_BUFFER)
            .create_tun(INTERFACE)
            .map_err(|error| {
                io::Error::other(format!("{error}; load the wireguard or the tun kernel module"))
            })?;
        let device = builder.with_private_key(private_key.into()).build().await.map_err(io::Error::other)?;
        // A device that is built without peers opens its socket only when the port changes.
        device.set_listen_port(port).await.map_err(|error| match error {
            gotatun::device::Error::Bind(cause, _) => io::Error::other(format!("UDP port {port}: {cause}")),
            other => io::Error::other(other),
        })?;
        Ok(Self::Userspace(device))
    }

    pub(super) fn backend(&self) -> &'static str {
        match self {
            Self::Kernel(_) => "kernel",
            Self::Userspace(_) => "userspace",
        }
    }

    /// Adds or updates a peer, keeping its session. If `endpoint` is `None`, the peer's current endpoint is kept.
    pub(super) async fn set_peer(&mut self, peer: &Peer, endpoint: Option<SocketAddr>) -> io::Result<()> {
        let device = match self {
            Self::Kernel(kernel) => return kernel.set_peer(peer, endpoint),
            Self::Userspace(device) => device,
        };
        let new = gotatun::device::Peer::new(peer.key.into())
            .with_allowed_ips(peer.subnets.iter().filter_map(|it| it.to_string().parse().ok()));
        let (key, allowed_ips) = (new.public_key, new.allowed_ips.clone());
        device.add_peer(new).await.map_err(io::Error::other)?;
        let modified = device.modify_peer(&key, |it| {
            it.clear_allowed_ips();
            it.add_allowed_ips(allowed_ips);
            it.set_keepalive(Some(peer.keepalive_s).filter(|it| *it > 0));
            if endpoint.is_some() {
                it.set_endpoint(endpoint);
            }
        });
        modified.await.map(drop).map_err(io::Error::other)
    }

    pub(super) async fn remove_peer(&self, key: Key) -> io::Result<()> {
        match self {
            Self::Kernel(kernel) => kernel.remove_peer(key),
            Self::Userspace(device) => {
                device.remove_peer(&key.into()).await.map(drop).map_err(io::Error::other)
            }
        }
    }

    /// Returns the counters of every peer on the device.
    pub(super) async fn counters(&mut self) -> io::Result<BTreeMap<Key, Counters>> {
        let device = match self {
            Self::Kernel(kernel) => return kernel.counters(),
            Self::Userspace(device) => device,
        };
        if device.wait().now_or_never().is_some() {
            return Err(io::Error::other("the TUN device or its socket was closed"));
        }
        let counters = device.peers().await.into_iter().map(|it| {
            let (rx_bytes, tx_bytes) = (it.stats.rx_bytes as u64, it.stats.tx_bytes as u64);
            (it.peer.public_key.to_bytes(), Counters { endpoint: it.peer.endpoint, rx_bytes, tx_bytes })
        });
        Ok(counters.collect())
    }
}
