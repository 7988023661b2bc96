//! ICMP echo through the mesh: small packets, and packets that fill the MTU.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Instant;

use host_proto::mesh::INTERFACE;
use reconcile::mesh_link::Probe;
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::net::UdpSocket;

const IP_HEADER_LEN: usize = 20;
/// Length of a small echo request in bytes: type and code, checksum, the tag as identifier and sequence number, and the
/// send time.
const ECHO_LEN: usize = 12;
const ECHO_REQUEST: u8 = 8;

pub(super) struct Prober {
    /// A raw socket, which has the same calls as a UDP socket.
    socket: UdpSocket,
    tag: [u8; 4],
    opened_at: Instant,
}

pub(super) struct EchoReply {
    pub(super) from: IpAddr,
    pub(super) full_size: bool,
    pub(super) rtt_us: u32,
}

impl Prober {
    pub(super) fn open() -> io::Result<Self> {
        let socket = Socket::new(Domain::IPV4, Type::RAW.nonblocking(), Some(Protocol::ICMPV4))?;
        socket.bind_device(Some(INTERFACE.as_bytes()))?;
        // One round's replies from hundreds of peers arrive together.
        nix::sys::socket::setsockopt(&socket, nix::sys::socket::sockopt::RcvBufForce, &(4 << 20)).ok();
        let socket = UdpSocket::from_std(socket.into())?;
        Ok(Self { socket, tag: fastrand::u32(..).to_be_bytes(), opened_at: Instant::now() })
    }

    /// A probe that cannot be sent counts as lost.
    pub(super) fn send(&self, destination: Ipv4Addr, probe: Probe, mtu: u16) {
        let mut packet = [[ECHO_REQUEST, 0, 0, 0], self.tag, self.elapsed_us().to_be_bytes()].concat();
        let sum = packet.chunks(2).fold(0_u16, |sum, word| {
            let (sum, carry) = sum.overflowing_add(u16::from_be_bytes([word[0], word[1]]));
            sum + u16::from(carry)
        });
        packet[2..4].copy_from_slice(&(!sum).to_be_bytes());
        let full_size = (probe == Probe::Both).then(|| usize::from(mtu).saturating_sub(IP_HEADER_LEN));
        for size in [ECHO_LEN].into_iter().chain(full_size) {
            packet.resize(size, 0);
            let _ = SockRef::from(&self.socket).send_to(&packet, &SocketAddr::from((destination, 0)).into());
        }
    }

    pub(super) async fn receive(&self) -> io::Result<EchoReply> {
        // One byte more than a small reply tells the two sizes apart.
        let mut buffer = [0; IP_HEADER_LEN + ECHO_LEN + 1];
        loop {
            let (size, from) = self.socket.recv_from(&mut buffer).await?;
            let echo = buffer.get(IP_HEADER_LEN..size).unwrap_or_default();
            if let ([[0, ..], tag, sent], rest) = echo.as_chunks::<4>()
                && *tag == self.tag
            {
                let rtt_us = self.elapsed_us().wrapping_sub(u32::from_be_bytes(*sent));
                return Ok(EchoReply { from: from.ip(), full_size: !rest.is_empty(), rtt_us });
            }
        }
    }

    /// Returns the microseconds since the socket was opened, wrapping at `u32::MAX`.
    fn elapsed_us(&self) -> u32 {
        u32::try_from(self.opened_at.elapsed().as_micros() & u128::from(u32::MAX)).unwrap_or_default()
    }
}
