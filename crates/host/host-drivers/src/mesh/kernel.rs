//! Configures kernel WireGuard over generic netlink. The kernel responds synchronously, so no call blocks.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;

use host_proto::mesh::INTERFACE;
use netlink_packet_generic::ctrl::nlas::GenlCtrlAttrs;
use netlink_packet_generic::ctrl::{GenlCtrl, GenlCtrlCmd};
use netlink_packet_generic::{GenlFamily, GenlHeader, GenlMessage};
use netlink_packet_wireguard::{
    WireguardAddressFamily, WireguardAllowedIp, WireguardAllowedIpAttr as IpAttribute,
    WireguardAttribute as Attribute, WireguardCmd, WireguardMessage, WireguardPeer,
    WireguardPeerAttribute as PeerAttribute, WireguardPeerFlags,
};
use reconcile::firewall::Subnet;
use rtnetlink::packet_core::{
    Emitable, NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload, ParseableParametrized,
};
use rtnetlink::sys::Socket;
use rtnetlink::sys::protocols::NETLINK_GENERIC;

use super::Peer;
use super::device::{Counters, Key};

/// A netlink attribute holds at most 64 KiB.
const SUBNETS_PER_MESSAGE: usize = 1024;

pub(super) struct Kernel {
    family: u16,
}

impl Kernel {
    pub(super) fn open(private_key: Key, port: u16) -> io::Result<Self> {
        let nlas = vec![GenlCtrlAttrs::FamilyName("wireguard".to_owned())];
        let replies = request(0, GenlCtrl { cmd: GenlCtrlCmd::GetFamily, nlas }, NLM_F_ACK)?;
        let family = replies.into_iter().flat_map(|it| it.nlas).find_map(|it| match it {
            GenlCtrlAttrs::FamilyId(id) => Some(id),
            _ => None,
        });
        let kernel = Self { family: family.ok_or(io::ErrorKind::Unsupported)? };
        kernel.set(Attribute::PrivateKey(private_key))?;
        kernel.set(Attribute::ListenPort(port))?;
        Ok(kernel)
    }

    pub(super) fn set_peer(&self, peer: &Peer, endpoint: Option<SocketAddr>) -> io::Result<()> {
        let allowed = |subnet: &Subnet| {
            WireguardAllowedIp(vec![
                IpAttribute::Family(WireguardAddressFamily::Ipv4),
                IpAttribute::IpAddr(subnet.base().into()),
                IpAttribute::Cidr(subnet.prefix()),
            ])
        };
        let mut attributes = vec![
            PeerAttribute::Flags(WireguardPeerFlags::ReplaceAllowedIps),
            PeerAttribute::PersistentKeepalive(peer.keepalive_s),
        ];
        attributes.extend(endpoint.map(PeerAttribute::Endpoint));
        for subnets in peer.subnets.chunks(SUBNETS_PER_MESSAGE) {
            attributes.push(PeerAttribute::AllowedIps(subnets.iter().map(allowed).collect()));
            self.change_peer(peer.key, std::mem::take(&mut attributes))?;
        }
        Ok(())
    }

    pub(super) fn remove_peer(&self, key: Key) -> io::Result<()> {
        self.change_peer(key, vec![PeerAttribute::Flags(WireguardPeerFlags::RemoveMe)])
    }

    pub(super) fn counters(&self) -> io::Result<BTreeMap<Key, Counters>> {
        let attributes = vec![Attribute::IfName(INTERFACE.to_owned())];
        let replies =
            request(self.family, WireguardMessage { cmd: WireguardCmd::GetDevice, attributes }, NLM_F_DUMP)?;
        let peers = replies.into_iter().flat_map(|it| it.attributes).flat_map(|it| match it {
            Attribute::Peers(peers) => peers,
            _ => Vec::new(),
        });
        let mut all = BTreeMap::new();
        for peer in peers {
            let (mut key, mut counters) = (Key::default(), Counters::default());
            for attribute in peer.0 {
                match attribute {
                    PeerAttribute::PublicKey(it) => key = it,
                    PeerAttribute::Endpoint(it) => counters.endpoint = Some(it),
                    PeerAttribute::RxBytes(it) => counters.rx_bytes = it,
                    PeerAttribute::TxBytes(it) => counters.tx_bytes = it,
                    _ => {}
                }
            }
            // A peer that continues in the next message repeats only its key there.
            all.entry(key).or_insert(counters);
        }
        Ok(all)
    }

    fn change_peer(&self, key: Key, mut attributes: Vec<PeerAttribute>) -> io::Result<()> {
        attributes.push(PeerAttribute::PublicKey(key));
        self.set(Attribute::Peers(vec![WireguardPeer(attributes)]))
    }

    fn set(&self, attribute: Attribute) -> io::Result<()> {
        let attributes = vec![Attribute::IfName(INTERFACE.to_owned()), attribute];
        request(self.family, WireguardMessage { cmd: WireguardCmd::SetDevice, attributes }, NLM_F_ACK)
            .map(drop)
    }
}

/// Sends a request and collects the replies up to the acknowledgement or the end of the dump.
fn request<T>(family: u16, payload: T, flags: u16) -> io::Result<Vec<T>>
where
    T: GenlFamily + Emitable + ParseableParametrized<[u8], GenlHeader> + Debug,
{
    let mut payload = GenlMessage::from_payload(payload);
    payload.set_resolved_family_id(family);
    let mut message = NetlinkMessage::from(payload);
    message.header.flags = NLM_F_REQUEST | flags;
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);
    let socket = Socket::new(NETLINK_GENERIC)?;
    socket.set_non_blocking(true)?;
    socket.send(&bytes, 0)?;
    let mut replies = Vec::new();
    loop {
        let (datagram, _) = socket.recv_from_full()?;
        let mut rest = datagram.as_slice();
        while !rest.is_empty() {
            // The decoder's error can quote the message, which holds the private key.
            let reply = NetlinkMessage::<GenlMessage<T>>::deserialize(rest)
                .map_err(|_| io::Error::other("malformed netlink reply"))?;
            rest = rest.get((reply.header.length as usize).next_multiple_of(4)..).unwrap_or_default();
            match reply.payload {
                NetlinkPayload::InnerMessage(inner) => replies.push(inner.payload),
                NetlinkPayload::Error(error) if error.code.is_some() => return Err(error.to_io()),
                _ => return Ok(replies),
            }
        }
    }
}
