//! Parses the interface counters in `/proc/net/dev`.

use host_proto::message::NetMetrics;
use procfs_core::FromBufRead;
use procfs_core::net::InterfaceDeviceStatus;
use std::collections::BTreeMap;

/// Interfaces excluded from host metrics: loopback, and container interfaces, which are counted with their replicas.
const EXCLUDED_PREFIXES: [&str; 2] = ["veth", "lo"];

/// The interfaces of the machine itself.
pub(super) fn interfaces(text: &str) -> Vec<NetMetrics> {
    lines(text)
        .filter(|interface| !EXCLUDED_PREFIXES.iter().any(|prefix| interface.iface.starts_with(prefix)))
        .collect()
}

/// Returns a container's received and sent bytes.
pub(super) fn totals(text: &str) -> (u64, u64) {
    let external = lines(text).filter(|interface| interface.iface != "lo");
    external.fold((0, 0), |(rx, tx), interface| (rx + interface.rx_bytes, tx + interface.tx_bytes))
}

fn lines(text: &str) -> impl Iterator<Item = NetMetrics> {
    let devices = InterfaceDeviceStatus::from_buf_read(text.as_bytes()).into_iter().flat_map(|it| it.0);
    BTreeMap::from_iter(devices).into_iter().map(|(iface, it)| NetMetrics {
        iface,
        rx_bytes: it.recv_bytes,
        rx_drops: it.recv_drop,
        tx_bytes: it.sent_bytes,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEV: &str = "Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed
    lo:     500       5    0    0    0     0          0         0      500       5    0    0    0     0       0          0
  eth0:    1000      10    0    3    0     0          0         0     2000      20    0    0    0     0       0          0
vethab:      70       1    0    0    0     0          0         0       80       1    0    0    0     0       0          0
";

    #[test]
    fn each_interface_counts_once() {
        let eth0 = NetMetrics { iface: "eth0".to_owned(), rx_bytes: 1000, tx_bytes: 2000, rx_drops: 3 };
        assert_eq!(interfaces(DEV), [eth0]);
        assert_eq!(totals(DEV), (1070, 2080));
    }
}
