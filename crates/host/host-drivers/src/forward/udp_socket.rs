//! A route's UDP socket. On a multihomed host, a reply must leave from the address that the request arrived at, or the
//! client discards it. `IP_PKTINFO` reports that address and sets it on replies.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::os::fd::AsRawFd as _;

use nix::cmsg_space;
use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt, sockopt,
};
use socket2::Socket;
use tokio::io::Interest;
use tokio::net::UdpSocket;

use super::relay::BUFFER;

#[derive(Debug)]
pub(super) struct RouteSocket {
    socket: UdpSocket,
}

/// A packet, its sender, and its local destination address if the kernel reported it.
pub(super) type Received = (Vec<u8>, SocketAddr, Option<IpAddr>);

impl RouteSocket {
    pub(super) fn new(socket: Socket) -> io::Result<Self> {
        if socket.domain()? == socket2::Domain::IPV6 {
            setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?;
        } else {
            setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?;
        }
        Ok(Self { socket: UdpSocket::from_std(socket.into())? })
    }

    /// Waits for a packet.
    pub(super) async fn receive(&self) -> io::Result<Received> {
        self.socket
            .async_io(Interest::READABLE, || BUFFER.with_borrow_mut(|buffer| self.receive_now(buffer)))
            .await
    }

    /// Sends a packet from the given local address.
    pub(super) async fn send(
        &self,
        packet: &[u8],
        to: SocketAddr,
        from: Option<IpAddr>,
    ) -> io::Result<usize> {
        self.socket.async_io(Interest::WRITABLE, || self.send_now(packet, to, from)).await
    }

    fn receive_now(&self, buffer: &mut [u8]) -> io::Result<Received> {
        let mut space = cmsg_space!(in_pktinfo, in6_pktinfo);
        let mut parts = [IoSliceMut::new(buffer)];
        let message = recvmsg::<SockaddrStorage>(
            self.socket.as_raw_fd(),
            &mut parts,
            Some(&mut space),
            MsgFlags::empty(),
        )?;
        let from = message.address.as_ref().and_then(address).ok_or(io::ErrorKind::InvalidData)?;
        let to = message.cmsgs()?.find_map(|control| match control {
            ControlMessageOwned::Ipv4PacketInfo(info) => {
                Some(IpAddr::V4(u32::from_be(info.ipi_spec_dst.s_addr).into()))
            }
            ControlMessageOwned::Ipv6PacketInfo(info) => Some(IpAddr::V6(info.ipi6_addr.s6_addr.into())),
            _ => None,
        });
        let length = message.bytes;
        Ok((buffer[..length].to_vec(), from, to))
    }

    fn send_now(&self, packet: &[u8], to: SocketAddr, from: Option<IpAddr>) -> io::Result<usize> {
        let parts = [IoSlice::new(packet)];
        let (v4, v6);
        let control = match from {
            Some(IpAddr::V4(ip)) => {
                let unspecified = in_addr { s_addr: 0 };
                let source = in_addr { s_addr: ip.to_bits().to_be() };
                v4 = in_pktinfo { ipi_ifindex: 0, ipi_spec_dst: source, ipi_addr: unspecified };
                vec![ControlMessage::Ipv4PacketInfo(&v4)]
            }
            Some(IpAddr::V6(ip)) => {
                let source = in6_addr { s6_addr: Ipv6Addr::octets(&ip) };
                v6 = in6_pktinfo { ipi6_addr: source, ipi6_ifindex: 0 };
                vec![ControlMessage::Ipv6PacketInfo(&v6)]
            }
            None => Vec::new(),
        };
        let to = SockaddrStorage::from(to);
        Ok(sendmsg(self.socket.as_raw_fd(), &parts, &control, MsgFlags::empty(), Some(&to))?)
    }
}

fn address(storage: &SockaddrStorage) -> Option<SocketAddr> {
    let v4 = storage.as_sockaddr_in().map(|v4| SocketAddr::V4((*v4).into()));
    v4.or_else(|| storage.as_sockaddr_in6().map(|v6| SocketAddr::V6((*v6).into())))
}
