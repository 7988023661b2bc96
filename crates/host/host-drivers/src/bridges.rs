//! Assigns service addresses to the managed bridges, so that the host answers ARP for them. They are secondary
//! addresses: Docker and source address selection keep using the gateway, and they disappear with the bridge.

use std::collections::BTreeSet;
use std::io;
use std::net::Ipv4Addr;

use host_proto::desired::{DesiredState, Network};
use nix::ifaddrs::getifaddrs;
use nix::net::if_::if_nametoindex;
use reconcile::firewall::{Subnet, service_addresses};
use rtnetlink::AddressMessageBuilder;

use crate::mesh::io_error;

/// Adds and removes addresses until each bridge has those of the state. A bridge that Docker has not set up is skipped.
///
/// # Errors
/// When the kernel refuses.
pub async fn ensure_addresses(state: &DesiredState) -> io::Result<()> {
    let present: BTreeSet<(String, Ipv4Addr)> = getifaddrs()?
        .filter_map(|it| Some((it.interface_name, it.address?.as_sockaddr_in()?.ip())))
        .collect();
    for Network { id, bridge, gateway, subnet, .. } in &state.networks {
        let (Ok(subnet), Ok(index)) = (subnet.parse::<Subnet>(), if_nametoindex(bridge.as_str())) else {
            continue;
        };
        let on_bridge = present.iter().filter(|(name, ip)| name == bridge && subnet.contains(*ip));
        let mut current: BTreeSet<Ipv4Addr> = on_bridge.map(|(_, ip)| *ip).collect();
        let desired = service_addresses(state).filter(|it| it.network_id == *id).map(|it| it.ip);
        let desired: BTreeSet<Ipv4Addr> =
            desired.filter(|ip| subnet.contains(*ip) && ip != gateway).collect();
        if !current.remove(gateway) || current == desired {
            continue;
        }
        let (connection, handle, _) = rtnetlink::new_connection()?;
        tokio::spawn(connection);
        for ip in current.difference(&desired) {
            let address = AddressMessageBuilder::<Ipv4Addr>::new().index(index).address(*ip, subnet.prefix());
            handle.address().del(address.build()).execute().await.map_err(io_error)?;
        }
        for ip in desired.difference(&current) {
            let add = handle.address().add(index, (*ip).into(), subnet.prefix());
            add.replace().execute().await.map_err(io_error)?;
        }
    }
    Ok(())
}
