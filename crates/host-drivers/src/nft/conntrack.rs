//! Deletes stale UDP conntrack entries. NAT rules see only the first packet of a flow, so a client that keeps sending
//! from one port would stay pinned to a replica that is gone.

use std::collections::{BTreeSet, HashMap};
use std::io::{self, Read as _};
use std::net::{Ipv4Addr, SocketAddrV4};

use reconcile::firewall::{PublishedPort, Subnet};

use super::netlink::{self, HEADER, attribute};

// From linux/netlink.h and linux/netfilter/nfnetlink_conntrack.h.
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
const NLM_F_DUMP: u16 = 0x300;
const CT_GET: u16 = (1 << 8) | 1;
const CT_DELETE: u16 = (1 << 8) | 2;
const TUPLE_ORIG: u16 = 1;
const TUPLE_REPLY: u16 = 2;
const TUPLE_IP: u16 = 1;
const TUPLE_PROTO: u16 = 2;
const PROTO_NUM: u16 = 1;
/// The address and port attributes of each end of a tuple.
const SOURCE: (u16, u16) = (1, 2);
const DESTINATION: (u16, u16) = (2, 3);
const UDP: u8 = 17;

/// Where UDP flows are supposed to go.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UdpRoutes {
    /// The published UDP ports.
    pub ports: Vec<PublishedPort>,
    /// The address blocks of our networks.
    pub subnets: Vec<Subnet>,
    /// The addresses of running containers.
    pub running: BTreeSet<Ipv4Addr>,
}

/// A flow as its initiator addressed it, and the endpoint that replies.
struct Flow {
    source: SocketAddrV4,
    destination: SocketAddrV4,
    replier: SocketAddrV4,
}

impl UdpRoutes {
    /// Deletes the entries that disagree with these routes. Blocks while it reads the conntrack table.
    ///
    /// # Errors
    /// When the table cannot be read.
    pub fn delete_stale_flows(&self) -> io::Result<()> {
        let addresses = nix::ifaddrs::getifaddrs()?.filter_map(|it| Some(it.address?.as_sockaddr_in()?.ip()));
        let local: BTreeSet<Ipv4Addr> = addresses.filter(|ip| !ip.is_loopback()).collect();
        let backends: HashMap<_, _> = self.ports.iter().map(|it| ((it.ip, it.port), &it.backends)).collect();
        let is_container =
            |ip: &Ipv4Addr| !local.contains(ip) && self.subnets.iter().any(|it| it.contains(*ip));
        let is_stale = |Flow { source, destination, replier }| {
            if is_container(source.ip()) {
                // A late reply of a removed replica is masqueraded and can capture the client's next packets.
                return !self.running.contains(source.ip());
            }
            let (ip, port) = (*destination.ip(), destination.port());
            let published = backends.get(&(Some(ip), port)).or_else(|| backends.get(&(None, port)));
            let was_ours = if replier == destination {
                published.is_some() && local.contains(&ip)
            } else {
                is_container(replier.ip())
            };
            was_ours && !published.is_some_and(|backends| backends.contains(&replier))
        };
        let deletions = netlink::open()?;
        dump(|entry| match udp_flow(entry).is_some_and(is_stale) {
            // The entry's own attributes identify it. One that has expired meanwhile needs no handling.
            true => netlink::send(&deletions, CT_DELETE, 0, entry),
            false => Ok(()),
        })
    }
}

/// Calls `visit` with the attributes of every IPv4 entry.
fn dump(mut visit: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
    let mut socket = netlink::open()?;
    netlink::send(&socket, CT_GET, NLM_F_DUMP, &[])?;
    let mut buffer = vec![0; 64 * 1024];
    loop {
        let received = socket.read(&mut buffer)?;
        let mut rest = &buffer[..received];
        while let Some(length) = rest.first_chunk().map(|bytes| u32::from_ne_bytes(*bytes) as usize) {
            match (netlink::kind(rest), rest.get(HEADER..length)) {
                (Some(NLMSG_DONE), _) => return Ok(()),
                (Some(NLMSG_ERROR), _) | (_, None) => {
                    return Err(io::Error::other(
                        "the kernel refused the request; load nf_conntrack_netlink",
                    ));
                }
                (_, Some(entry)) => visit(entry)?,
            }
            rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        }
    }
}

fn udp_flow(entry: &[u8]) -> Option<Flow> {
    attribute(entry, &[TUPLE_ORIG, TUPLE_PROTO, PROTO_NUM]).filter(|protocol| *protocol == [UDP])?;
    let end = |tuple, (ip, port)| {
        let ip: [u8; 4] = *attribute(entry, &[tuple, TUPLE_IP, ip])?.first_chunk()?;
        let port = *attribute(entry, &[tuple, TUPLE_PROTO, port])?.first_chunk()?;
        Some(SocketAddrV4::new(ip.into(), u16::from_be_bytes(port)))
    };
    Some(Flow {
        source: end(TUPLE_ORIG, SOURCE)?,
        destination: end(TUPLE_ORIG, DESTINATION)?,
        replier: end(TUPLE_REPLY, SOURCE)?,
    })
}
