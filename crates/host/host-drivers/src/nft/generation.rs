//! The nftables ruleset generation, which the kernel increments on every change in this network namespace. Reading it
//! takes one netlink message (microseconds), whereas a listing needs a subprocess.

use std::io::{self, Read};

use super::netlink::{self, HEADER_LEN};

/// Subsystem nftables, with the messages "get generation" and "new generation".
const GET_GENERATION: u16 = (10 << 8) | 16;
const NEW_GENERATION: u16 = (10 << 8) | 15;
/// Attribute that holds the generation.
const GENERATION_ID: u16 = 1;

const GET_TABLE: u16 = (10 << 8) | 1;
const NEW_TABLE: u16 = 10 << 8;
const TABLE_NAME: u16 = 1;

/// Whether a table such as `inet muster` or `ip filter` exists. Returns false if the query fails.
pub fn has_table(table: &str) -> bool {
    let query = || -> io::Result<bool> {
        let (family, name) = table.split_once(' ').unwrap_or_default();
        let length = u16::try_from(name.len() + 5).map_err(io::Error::other)?;
        let mut attribute = [&length.to_ne_bytes(), &TABLE_NAME.to_ne_bytes(), name.as_bytes()].concat();
        attribute.resize(usize::from(length).next_multiple_of(4), 0);
        let mut socket = netlink::open()?;
        netlink::send_for(if family == "inet" { 1 } else { 2 }, &socket, GET_TABLE, 0, &attribute)?;
        let mut response = [0; 1024];
        let length = socket.read(&mut response)?;
        Ok(netlink::kind(&response[..length]) == Some(NEW_TABLE))
    };
    query().unwrap_or(false)
}

/// Returns the current generation.
pub(super) fn current() -> io::Result<u32> {
    let mut socket = netlink::open()?;
    netlink::send(&socket, GET_GENERATION, 0, &[])?;
    let mut response = [0; 512];
    let length = socket.read(&mut response)?;
    parse_generation(&response[..length])
        .ok_or_else(|| io::Error::other("the kernel returned no ruleset generation"))
}

fn parse_generation(message: &[u8]) -> Option<u32> {
    netlink::kind(message).filter(|kind| *kind == NEW_GENERATION)?;
    Some(u32::from_be_bytes(
        *netlink::attribute(message.get(HEADER_LEN..)?, &[GENERATION_ID])?.first_chunk()?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_response_and_rejects_malformed_ones() {
        let mut response = vec![0; HEADER_LEN];
        response[4..6].copy_from_slice(&NEW_GENERATION.to_ne_bytes());
        assert_eq!(parse_generation(&response), None);
        response.extend_from_slice(&[6_u16.to_ne_bytes(), 3_u16.to_ne_bytes()].concat());
        response.extend_from_slice(b"x\0\0\0");
        response.extend_from_slice(&[8_u16.to_ne_bytes(), 1_u16.to_ne_bytes()].concat());
        response.extend_from_slice(&77_u32.to_be_bytes());
        assert_eq!(parse_generation(&response), Some(77));
        assert_eq!(parse_generation(&response[..response.len() - 1]), None);
        assert_eq!(parse_generation(&response[..16]), None);
        response[4] = 2;
        assert_eq!(parse_generation(&response), None);
    }
}
