//! Requests to netfilter over netlink: message framing and attribute lookup.

use std::io::{self, Write as _};
use std::time::Duration;

use nix::libc::{AF_INET, AF_NETLINK, NETLINK_NETFILTER};
use socket2::{Domain, Protocol, Socket, Type};

/// Length of `nlmsghdr` and `nfgenmsg` together.
pub(super) const HEADER_LEN: usize = 20;
/// `NLM_F_REQUEST`.
const REQUEST: u16 = 1;
/// An attribute's type without the nested and byte-order flags.
const TYPE_MASK: u16 = 0x3fff;

pub(super) fn open() -> io::Result<Socket> {
    let socket = Socket::new(Domain::from(AF_NETLINK), Type::RAW, Some(Protocol::from(NETLINK_NETFILTER)))?;
    socket.set_read_timeout(Some(Duration::from_secs(1)))?;
    Ok(socket)
}

/// Sends one IPv4 request with encoded attributes.
pub(super) fn send(socket: &Socket, kind: u16, flags: u16, attributes: &[u8]) -> io::Result<()> {
    send_for(AF_INET as u8, socket, kind, flags, attributes)
}

/// Sends one request for a netfilter family.
pub(super) fn send_for(
    family: u8,
    mut socket: &Socket,
    kind: u16,
    flags: u16,
    attributes: &[u8],
) -> io::Result<()> {
    let length = u32::try_from(HEADER_LEN + attributes.len()).map_err(io::Error::other)?;
    let mut message = vec![0; HEADER_LEN];
    message[..4].copy_from_slice(&length.to_ne_bytes());
    message[4..6].copy_from_slice(&kind.to_ne_bytes());
    message[6..8].copy_from_slice(&(REQUEST | flags).to_ne_bytes());
    message[16] = family;
    message.extend(attributes);
    socket.write_all(&message)
}

/// The type of a message.
pub(super) fn kind(message: &[u8]) -> Option<u16> {
    Some(u16::from_ne_bytes(*message.get(4..)?.first_chunk()?))
}

/// The value of the attribute at a path of nested types.
pub(super) fn attribute<'a>(mut bytes: &'a [u8], path: &[u16]) -> Option<&'a [u8]> {
    let Some((kind, nested_path)) = path.split_first() else { return Some(bytes) };
    loop {
        let [l0, l1, t0, t1] = *bytes.first_chunk()?;
        let length = usize::from(u16::from_ne_bytes([l0, l1]));
        let value = bytes.get(4..length)?;
        if u16::from_ne_bytes([t0, t1]) & TYPE_MASK == *kind {
            return attribute(value, nested_path);
        }
        bytes = bytes.get(length.next_multiple_of(4)..)?;
    }
}
