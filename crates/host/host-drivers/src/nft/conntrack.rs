//! Deletes stale conntrack entries. NAT rules see only the first packet of a flow, so a UDP client that keeps sending
//! from one port would stay pinned to a replica that is gone.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::{self, Read as _};
use std::net::{Ipv4Addr, SocketAddrV4};

use reconcile::firewall::{PublishedPort, Subnet};

use super::netlink::{self, HEADER_LEN, attribute};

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
const TCP: u8 = 6;
const NESTED: u16 = 0x8000;
/// The path to an entry's TCP state, and the states TIME_WAIT and CLOSE.
const TCP_STATE: [u16; 3] = [4, 1, 1];
const CLOSED: [&[u8]; 2] = [&[7], &[8]];

/// The expected destinations of UDP flows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UdpRoutes {
    /// The published UDP ports.
    pub ports: Vec<PublishedPort>,
    /// The backends of each stable address.
    pub services: BTreeMap<Ipv4Addr, Vec<Ipv4Addr>>,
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
            if let Some(backends) = self.services.get(destination.ip()) {
                return !backends.contains(replier.ip());
            }
            if is_container(source.ip()) {
                // A late reply of a removed replica is masqueraded and can capture the client's next packets.
                return !self.running.contains(source.ip());
            }
            let (ip, port) = (*destination.ip(), destination.port());
            let published = backends.get(&(Some(ip), port)).or_else(|| backends.get(&(None, port)));
            let was_managed = if replier == destination {
                published.is_some() && local.contains(&ip)
            } else {
                is_container(replier.ip())
            };
            was_managed && !published.is_some_and(|backends| backends.contains(&replier))
        };
        let deletions = netlink::open()?;
        dump(|entry| match flow(entry, UDP).is_some_and(is_stale) {
            // The entry's own attributes identify it. One that has expired meanwhile needs no handling.
            true => netlink::send(&deletions, CT_DELETE, 0, entry),
            false => Ok(()),
        })
    }
}

/// Deletes the entries of closed TCP connections that were translated to these former backends. Blocks.
///
/// When a container stops, Docker lists its entries and then deletes each by the client's tuple. A client that reuses a
/// source port in between loses its new connection to another replica. The reply tuple names the backend, so deleting
/// by it beforehand cannot hit a newer connection, and leaves Docker nothing to list.
///
/// # Errors
/// When the table cannot be read.
pub fn delete_closed_connections(backends: &BTreeSet<Ipv4Addr>) -> io::Result<()> {
    let deletions = netlink::open()?;
    let is_former = |it: Flow| it.replier != it.destination && backends.contains(it.replier.ip());
    dump(|entry| {
        let is_stale = flow(entry, TCP).is_some_and(is_former) && is_closed(entry);
        let Some(tuple) = attribute(entry, &[TUPLE_REPLY]).filter(|_| is_stale) else { return Ok(()) };
        let length = u16::try_from(tuple.len() + 4).map_err(io::Error::other)?;
        let header = [length.to_ne_bytes(), (TUPLE_REPLY | NESTED).to_ne_bytes()];
        netlink::send(&deletions, CT_DELETE, 0, &[header.as_flattened(), tuple].concat())
    })
}

/// Returns the addresses at the serving end of an open TCP connection or of a UDP flow. Blocks.
///
/// # Errors
/// When the table cannot be read.
pub fn addresses_with_clients() -> io::Result<BTreeSet<Ipv4Addr>> {
    let mut addresses = BTreeSet::new();
    dump(|entry| {
        let open = flow(entry, TCP).filter(|_| !is_closed(entry)).or_else(|| flow(entry, UDP));
        addresses.extend(open.map(|it| *it.replier.ip()));
        Ok(())
    })?;
    Ok(addresses)
}

fn is_closed(entry: &[u8]) -> bool {
    attribute(entry, &TCP_STATE).is_some_and(|state| CLOSED.contains(&state))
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
            match (netlink::kind(rest), rest.get(HEADER_LEN..length)) {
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

fn flow(entry: &[u8], protocol: u8) -> Option<Flow> {
    attribute(entry, &[TUPLE_ORIG, TUPLE_PROTO, PROTO_NUM]).filter(|it| *it == [protocol])?;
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
