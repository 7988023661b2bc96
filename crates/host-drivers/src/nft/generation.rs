//! The number that the kernel raises with every change to nftables rules, in this network namespace. Asking for it is
//! one small message over netlink: microseconds, where a listing takes a process.

use std::io::{self, Read};

use super::netlink::{self, HEADER};

/// Subsystem nftables, with the messages "get generation" and "new generation".
const GET_GENERATION: u16 = (10 << 8) | 16;
const NEW_GENERATION: u16 = (10 << 8) | 15;
/// Attribute with the number itself.
const GENERATION_ID: u16 = 1;

const GET_TABLE: u16 = (10 << 8) | 1;
const NEW_TABLE: u16 = 10 << 8;
const TABLE_NAME: u16 = 1;

/// Whether a table such as `inet muster` or `ip filter` exists. False when the kernel cannot be asked.
pub fn has_table(table: &str) -> bool {
    let ask = || -> io::Result<bool> {
        let (family, name) = table.split_once(' ').unwrap_or_default();
        let length = u16::try_from(name.len() + 5).map_err(io::Error::other)?;
        let mut attribute = [&length.to_ne_bytes(), &TABLE_NAME.to_ne_bytes(), name.as_bytes()].concat();
        attribute.resize(usize::from(length).next_multiple_of(4), 0);
        let mut socket = netlink::open()?;
        netlink::send_for(if family == "inet" { 1 } else { 2 }, &socket, GET_TABLE, 0, &attribute)?;
        let mut answer = [0; 1024];
        let length = socket.read(&mut answer)?;
        Ok(netlink::kind(&answer[..length]) == Some(NEW_TABLE))
    };
    ask().unwrap_or(false)
}

/// The number now.
pub(super) fn now() -> io::Result<u32> {
    let mut socket = netlink::open()?;
    netlink::send(&socket, GET_GENERATION, 0, &[])?;
    let mut answer = [0; 512];
    let length = socket.read(&mut answer)?;
    number(&answer[..length]).ok_or_else(|| io::Error::other("the kernel returned no ruleset generation"))
}

fn number(message: &[u8]) -> Option<u32> {
    netlink::kind(message).filter(|kind| *kind == NEW_GENERATION)?;
    Some(u32::from_be_bytes(*netlink::attribute(message.get(HEADER..)?, &[GENERATION_ID])?.first_chunk()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_read_and_a_broken_one_is_none() {
        let mut answer = vec![0; HEADER];
        answer[4..6].copy_from_slice(&NEW_GENERATION.to_ne_bytes());
        assert_eq!(number(&answer), None);
        answer.extend_from_slice(&[6_u16.to_ne_bytes(), 3_u16.to_ne_bytes()].concat());
        answer.extend_from_slice(b"x\0\0\0");
        answer.extend_from_slice(&[8_u16.to_ne_bytes(), 1_u16.to_ne_bytes()].concat());
        answer.extend_from_slice(&77_u32.to_be_bytes());
        assert_eq!(number(&answer), Some(77));
        assert_eq!(number(&answer[..answer.len() - 1]), None);
        assert_eq!(number(&answer[..16]), None);
        answer[4] = 2;
        assert_eq!(number(&answer), None);
    }
}
