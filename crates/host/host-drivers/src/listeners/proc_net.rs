//! Parses the kernel's socket tables and counts in `/proc/net`.

use std::net::{IpAddr, SocketAddr};

/// `TCP_LISTEN` in the kernel's socket tables.
const LISTEN_STATE: &str = "0A";

/// The number after `prefix` in a `sockstat` file.
pub(super) fn parse_count(text: &str, prefix: &str) -> Option<usize> {
    text.lines().find_map(|line| line.strip_prefix(prefix)?.split(' ').next()?.parse().ok())
}

/// Parses a row that starts with its number, the local address, the remote address and the state.
pub(super) fn parse_listener(row: &str) -> Option<SocketAddr> {
    let mut fields = row.split_whitespace();
    let (ip, port) = fields.nth(1)?.split_once(':')?;
    if fields.nth(1)? != LISTEN_STATE {
        return None;
    }
    Some(SocketAddr::new(parse_ip(ip)?, u16::from_str_radix(port, 16).ok()?))
}

/// The kernel prints an address as 32-bit words in the machine's byte order.
fn parse_ip(hex: &str) -> Option<IpAddr> {
    let mut octets: Vec<u8> = Vec::new();
    for start in (0..hex.len()).step_by(8) {
        let word = u32::from_str_radix(hex.get(start..start + 8)?, 16).ok()?;
        octets.extend(word.to_ne_bytes());
    }
    if let Ok(ipv4) = <[u8; 4]>::try_from(octets.as_slice()) {
        return Some(IpAddr::from(ipv4));
    }
    let ipv6 = <[u8; 16]>::try_from(octets.as_slice()).ok()?;
    Some(IpAddr::from(ipv6).to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listening_rows_are_parsed_and_connections_are_not() {
        for (local, expected) in [
            ("0100007F:0BB8", "127.0.0.1:3000"),
            ("00000000:0050", "0.0.0.0:80"),
            ("00000000000000000000000001000000:0050", "[::1]:80"),
            ("0000000000000000FFFF00000100007F:0050", "127.0.0.1:80"),
        ] {
            let listener = parse_listener(&format!("   0: {local} 00000000:0000 0A 00000000:00000000"));
            assert_eq!(listener.unwrap().to_string(), expected);
            assert_eq!(parse_listener(&format!("   1: {local} 0100007F:9C40 01 00000000:00000000")), None);
        }
    }
}
