//! Reads the listening TCP sockets of the host or of a container from `/proc`. These calls block.
//!
//! To print a table, the kernel walks the connection buckets of the whole machine, which takes milliseconds. Its counts
//! of sockets cost next to nothing, so they decide whether a table is read.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::time::Duration;

use host_proto::probe::{is_own_listener, open_ports};
use procfs_core::net::{TcpNetEntries, TcpState};
use procfs_core::{ExplicitSystemInfo, FromBufReadSI as _};

use crate::docker::exec::is_in_container;

/// Of this, socket tables need only the byte order.
const SYSTEM: ExplicitSystemInfo = ExplicitSystemInfo {
    boot_time_secs: 0,
    ticks_per_second: 0,
    page_size: 0,
    is_little_endian: cfg!(target_endian = "little"),
};

/// The TCP sockets of a network namespace, listening or connected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SocketCounts {
    ipv4: usize,
    ipv6: usize,
}

impl SocketCounts {
    pub(crate) fn of_process(pid: u32) -> Option<Self> {
        Self::read(&format!("/proc/{pid}/net"))
    }

    fn read(directory: &str) -> Option<Self> {
        let count = |file: &str, prefix: &str| {
            let text = std::fs::read_to_string(format!("{directory}/{file}")).ok()?;
            text.lines().find_map(|line| line.strip_prefix(prefix)?.split(' ').next()?.parse().ok())
        };
        // A kernel without IPv6 lacks the second file.
        Some(Self {
            ipv4: count("sockstat", "TCP: inuse ")?,
            ipv6: count("sockstat6", "TCP6: inuse ").unwrap_or(0),
        })
    }

    /// Up to which age of a container the listeners that were read at `age` are trusted, unless these counts change.
    pub(crate) fn trusted_until(self, listeners: &BTreeSet<SocketAddr>, age: Duration) -> Duration {
        // Without a socket to close, it cannot open one unnoticed.
        let of_docker = listeners.iter().filter(|socket| !is_own_listener(socket)).count();
        if self.ipv4 + self.ipv6 == of_docker {
            return Duration::MAX;
        }
        // A program that is still starting may close a socket as it opens its port.
        if open_ports(listeners).is_empty() {
            return age;
        }
        // That is rare for a second port.
        age * 4
    }
}

pub fn of_host() -> BTreeSet<SocketAddr> {
    read_tables("/proc/net")
}

/// Returns `None` unless `pid` is a process of this container: it may have exited, or be in another PID namespace.
pub(crate) fn of_container(pid: u32, container_id: &str) -> Option<BTreeSet<SocketAddr>> {
    if !is_in_container(i32::try_from(pid).ok()?, container_id) {
        return None;
    }
    Some(read_tables(&format!("/proc/{pid}/net")))
}

fn read_tables(directory: &str) -> BTreeSet<SocketAddr> {
    let mut listeners = BTreeSet::new();
    let counts = SocketCounts::read(directory);
    for (table, count) in
        [("tcp", counts.map(|counts| counts.ipv4)), ("tcp6", counts.map(|counts| counts.ipv6))]
    {
        if count == Some(0) {
            continue;
        }
        let Ok(file) = File::open(format!("{directory}/{table}")) else { continue };
        // The kernel lists listening sockets first, so a busy host's connections are not read.
        let rows = BufReader::new(file).lines().skip(1);
        listeners.extend(rows.map_while(|row| parse_listener(&row.ok()?)));
    }
    listeners
}

fn parse_listener(row: &str) -> Option<SocketAddr> {
    // The parser skips the first line, as a table's header.
    let entry = TcpNetEntries::from_buf_read(format!("\n{row}").as_bytes(), &SYSTEM).ok()?.0.pop()?;
    let address = entry.local_address;
    (entry.state == TcpState::Listen).then(|| SocketAddr::new(address.ip().to_canonical(), address.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(local: &str, state: &str) -> String {
        format!(
            "   0: {local} 00000000:0000 {state} 00000000:00000000 00:00000000 00000000     0        0 1234 1"
        )
    }

    #[test]
    fn listening_rows_are_parsed_and_connections_are_not() {
        for (local, expected) in [
            ("0100007F:0BB8", "127.0.0.1:3000"),
            ("00000000:0050", "0.0.0.0:80"),
            ("00000000000000000000000001000000:0050", "[::1]:80"),
            ("0000000000000000FFFF00000100007F:0050", "127.0.0.1:80"),
        ] {
            assert_eq!(parse_listener(&row(local, "0A")).unwrap().to_string(), expected);
            assert_eq!(parse_listener(&row(local, "01")), None);
        }
    }

    #[test]
    fn a_table_is_read_unless_the_kernel_counts_no_socket_in_it() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(directory.path().join(name), text).unwrap();
        let found = || read_tables(directory.path().to_str().unwrap()).len();
        write("tcp", &format!("sl\n{}\n", row("00000000:0050", "0A")));
        write("tcp6", &format!("sl\n{}\n", row("00000000000000000000000000000000:0051", "0A")));
        assert_eq!(found(), 2);
        write(
            "sockstat",
            "sockets: used 3\nTCP: inuse 1 orphan 0 tw 0 alloc 50 mem 356\nUDP: inuse 0 mem 0\n",
        );
        write("sockstat6", "TCP6: inuse 1\nUDP6: inuse 0\n");
        assert_eq!(found(), 2);
        write("sockstat6", "TCP6: inuse 0\nUDP6: inuse 1\n");
        assert_eq!(found(), 1);
    }

    #[test]
    fn listeners_are_read_again_where_a_socket_may_be_swapped_for_a_port() {
        let age = Duration::from_secs(2);
        for (sockets, ipv4, expected) in [
            ("", 0, Duration::MAX),
            ("127.0.0.11:41234", 1, Duration::MAX),
            ("127.0.0.11:41234 0.0.0.0:80", 9, Duration::from_secs(8)),
            // It migrates its database before it listens.
            ("127.0.0.11:41234", 2, age),
            // MongoDB initialises its data with a server on loopback.
            ("127.0.0.11:41234 127.0.0.1:27017", 2, age),
        ] {
            let listeners = sockets.split_whitespace().map(|socket| socket.parse().unwrap()).collect();
            assert_eq!(
                SocketCounts { ipv4, ipv6: 0 }.trusted_until(&listeners, age),
                expected,
                "{sockets}, {ipv4}"
            );
        }
    }
}
