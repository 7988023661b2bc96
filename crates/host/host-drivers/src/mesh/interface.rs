//! The mesh interface's address, MTU and routes. Each route has a blackhole route behind it, so that packets for another
//! host never take the default route unencrypted while the interface is gone.

use std::collections::BTreeSet;
use std::io;
use std::net::Ipv4Addr;

use futures_util::TryStreamExt as _;
use host_proto::mesh::INTERFACE;
use host_proto::message::{SubnetUser, UsedSubnet};
use nix::net::if_::if_nametoindex;
use reconcile::firewall::Subnet;
use rtnetlink::packet_route::link::{InfoKind, LinkAttribute, LinkInfo};
use rtnetlink::packet_route::route::{RouteAddress, RouteAttribute, RouteMessage, RouteScope, RouteType};
use rtnetlink::{Handle, LinkUnspec, LinkWireguard, RouteMessageBuilder};

use super::Config;

/// Route metrics of the tunnel and blackhole routes to a subnet. They also identify managed routes.
const TUNNEL_METRIC: u32 = 50_500;
pub(crate) const BLACKHOLE_METRIC: u32 = 50_501;

pub(super) struct Interface(Handle);

/// Removes the interface and all routes of the mesh.
///
/// # Errors
/// When the kernel refuses.
pub async fn remove() -> io::Result<()> {
    let interface = Interface::connect()?;
    if let Ok(index) = if_nametoindex(INTERFACE)
        && let Err(error) = interface.0.link().del(index).execute().await
        // A TUN device is also removed when it is closed.
        && if_nametoindex(INTERFACE).is_ok()
    {
        return Err(io_error(error));
    }
    interface.prune_routes(&mut BTreeSet::new()).await
}

impl Interface {
    pub(super) fn connect() -> io::Result<Self> {
        let (connection, handle, _) = rtnetlink::new_connection()?;
        tokio::spawn(connection);
        Ok(Self(handle))
    }

    /// Whether a kernel WireGuard interface could be created or exists already.
    pub(super) async fn create_in_kernel(&self) -> bool {
        if self.0.link().add(LinkWireguard::new(INTERFACE).down().build()).execute().await.is_ok() {
            return true;
        }
        let existing = self.0.link().get().match_name(INTERFACE.to_owned()).execute().try_next().await;
        existing.ok().flatten().into_iter().flat_map(|it| it.attributes).any(
            |it| matches!(it, LinkAttribute::LinkInfo(info) if info.contains(&LinkInfo::Kind(InfoKind::Wireguard))),
        )
    }

    /// Brings the interface up with its routes. Returns a message for each subnet that cannot be routed.
    pub(super) async fn configure(
        &self,
        address: Ipv4Addr,
        port: u16,
        config: &Config,
    ) -> io::Result<Vec<String>> {
        let index = if_nametoindex(INTERFACE)?;
        let link = LinkUnspec::new_with_index(index).mtu(config.mtu.into()).up().build();
        self.0.link().set(link).execute().await.map_err(io_error).map_err(|error| match error.kind() {
            io::ErrorKind::AddrInUse => io::Error::other(format!("UDP port {port}: {error}")),
            _ => error,
        })?;
        let used_subnets = crate::used_subnets::from_interfaces_and_routes();
        // Taking an address of the host's own network could cut it off from its gateway.
        if let Some(other) = conflict(&used_subnets, Subnet::containing(address, 32)) {
            return Err(io::Error::other(format!(
                "mesh address {address} overlaps {other}; change the server's --mesh-range, then remove and join the hosts again"
            )));
        }
        self.0.address().add(index, address.into(), 32).replace().execute().await.map_err(io_error)?;
        let (mut missing, mut problems) = (BTreeSet::new(), Vec::new());
        for subnet in config.peers.iter().flat_map(|it| &it.subnets) {
            match conflict(&used_subnets, *subnet) {
                Some(other) => problems.push(format!(
                    "{subnet} of another host is unreachable because it overlaps {other}; renumber one of the two"
                )),
                None => missing.extend([(*subnet, TUNNEL_METRIC), (*subnet, BLACKHOLE_METRIC)]),
            }
        }
        self.prune_routes(&mut missing).await?;
        for (subnet, metric) in missing {
            let route =
                RouteMessageBuilder::<Ipv4Addr>::new().destination_prefix(subnet.base(), subnet.prefix());
            let route = match metric {
                TUNNEL_METRIC => route.output_interface(index).scope(RouteScope::Link).pref_source(address),
                _ => route.kind(RouteType::BlackHole),
            };
            self.0.route().add(route.priority(metric).build()).replace().execute().await.map_err(io_error)?;
        }
        Ok(problems)
    }

    /// Deletes the managed routes that are not in `desired`, and removes existing routes from `desired`, leaving the
    /// missing ones.
    async fn prune_routes(&self, desired: &mut BTreeSet<(Subnet, u32)>) -> io::Result<()> {
        let all = self.0.route().get(RouteMessageBuilder::<Ipv4Addr>::new().build()).execute();
        let stale = all.try_filter(|route| {
            std::future::ready(managed_route(route).is_some_and(|it| !desired.remove(&it)))
        });
        for route in stale.try_collect::<Vec<_>>().await.map_err(io_error)? {
            self.0.route().del(route).execute().await.map_err(io_error)?;
        }
        Ok(())
    }
}

/// Returns the host network that overlaps a subnet, if any. A wider route, such as a VPN's 10.0.0.0/8, is not a
/// conflict.
fn conflict(used_subnets: &[UsedSubnet], subnet: Subnet) -> Option<String> {
    used_subnets.iter().find_map(|it| {
        let block: Subnet = it.block.parse().ok()?;
        let inside = block.prefix() >= subnet.prefix() && subnet.contains(block.base());
        let around = it.by != SubnetUser::Route && block.contains(subnet.base());
        (inside || around).then(|| format!("{block} on {}", it.name))
    })
}

fn managed_route(route: &RouteMessage) -> Option<(Subnet, u32)> {
    let metric = [TUNNEL_METRIC, BLACKHOLE_METRIC]
        .into_iter()
        .find(|it| route.attributes.contains(&RouteAttribute::Priority(*it)))?;
    let base = route.attributes.iter().find_map(|it| match it {
        RouteAttribute::Destination(RouteAddress::Inet(base)) => Some(*base),
        _ => None,
    })?;
    Some((Subnet::containing(base, route.header.destination_prefix_length), metric))
}

pub(crate) fn io_error(error: rtnetlink::Error) -> io::Error {
    match error {
        rtnetlink::Error::NetlinkError(message) => message.to_io(),
        other => io::Error::other(other),
    }
}
