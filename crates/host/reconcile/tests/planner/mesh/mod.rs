//! Tunnel health and endpoint selection on a virtual clock.

use std::net::SocketAddr;
use std::time::Duration;

use host_proto::mesh::LinkState;
use reconcile::mesh_link::{Link, Probe};

#[test]
fn h38_endpoints_rotate_only_while_the_peer_is_silent() {
    let candidates = [1, 2].map(|port| SocketAddr::from(([192, 0, 2, 1], port)));
    let mut link = Link::default();
    // Packets arrive from second 15 to second 600.
    let switch = |second: u64| {
        let received = second.clamp(14, 600) - 14;
        Some((second, link.next_endpoint(Duration::from_secs(second), received, &candidates)?.port()))
    };
    assert_eq!(
        (0..640).filter_map(switch).collect::<Vec<_>>(),
        [(0, 1), (6, 2), (12, 1), (630, 1), (636, 2)]
    );
    assert_eq!(Link::default().next_endpoint(Duration::ZERO, 0, &[]), None);
}

#[test]
fn link_distinguishes_an_outage_from_lost_large_packets() {
    use LinkState::{Connecting, Degraded, Down, Up};
    let (mut link, mut states) = (Link::default(), Vec::new());
    for second in 0..180 {
        let now = Duration::from_secs(second);
        let replies: &[bool] = match second {
            20..50 | 80..110 | 150.. => &[false, true],
            110..150 => &[false],
            _ => &[],
        };
        states.push(link.state(now));
        // The link is in use.
        if let Some(probe) = link.next_probe(now, second * 10_000) {
            for full_size in replies.iter().filter(|it| probe == Probe::Both || !**it) {
                link.on_reply(now, *full_size);
                states.push(link.state(now));
            }
        }
    }
    states.dedup();
    assert_eq!(states, [Connecting, Down, Up, Down, Up, Degraded, Up]);
}

#[test]
fn an_idle_link_sends_little_and_still_notices_lost_large_packets() {
    // A packet's size in WireGuard's counter. Both ends probe alike, so each probe is also answered once.
    let (small, large) = (2 * 64, 2 * 1452);
    let (mut link, mut sent, mut degraded_at) = (Link::default(), 0, None);
    for second in 0..4000 {
        let now = Duration::from_secs(second);
        if second == 3600 {
            assert!(sent / second <= 55, "{} bytes a second", sent / second);
        }
        let Some(probe) = link.next_probe(now, sent) else { continue };
        sent += if probe == Probe::Both { small + large } else { small };
        link.on_reply(now, false);
        if probe == Probe::Both && second < 3600 {
            link.on_reply(now, true);
        }
        degraded_at = degraded_at.or((link.state(now) == LinkState::Degraded).then_some(second));
    }
    assert!(degraded_at.is_some_and(|at| (3600..3800).contains(&at)), "{degraded_at:?}");
}
