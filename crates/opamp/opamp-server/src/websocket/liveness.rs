//! Peer liveness. Any traffic counts as a sign of life. An idle peer is pinged, and dropped after several unanswered
//! pings. A peer that sends heartbeats is never pinged.

use std::time::Duration;

use opamp_proto::Moment;

/// The state of one connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Liveness {
    interval: Duration,
    max_pings: u32,
    last_seen: Moment,
    pings: u32,
}

/// The result of a liveness check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Nothing to do before this time.
    Wait(Moment),
    /// Send a ping, then poll again.
    Ping,
    /// The peer is unresponsive.
    Dead,
}

impl Liveness {
    pub(crate) const fn new(now: Moment, interval: Duration, max_pings: u32) -> Self {
        Self { interval, max_pings, last_seen: now, pings: 0 }
    }

    /// Records incoming traffic.
    pub(crate) const fn touch(&mut self, now: Moment) {
        self.last_seen = now;
        self.pings = 0;
    }

    /// When the peer is next pinged or dropped.
    pub(crate) fn due(&self) -> Moment {
        self.last_seen + self.interval.saturating_mul(self.pings + 1)
    }

    /// Checks liveness at `now`.
    pub(crate) fn poll(&mut self, now: Moment) -> Verdict {
        let due = self.due();
        if now < due {
            return Verdict::Wait(due);
        }
        if self.pings >= self.max_pings {
            return Verdict::Dead;
        }
        self.pings += 1;
        Verdict::Ping
    }
}

/// Rounds `at` up to a multiple of 1/32 of the interval, so that many connections share a deadline. The server then
/// wakes about every two seconds for all due timers rather than once for each, which with 30 s heartbeats would be
/// nearly as often as the heartbeats themselves.
pub(crate) fn coalesce(at: Moment, interval: Duration) -> Moment {
    let granularity = u64::try_from(interval.as_millis() / 32).unwrap_or(u64::MAX).max(1);
    Moment(at.0.checked_next_multiple_of(granularity).unwrap_or(at.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadlines_of_many_connections_are_coalesced() {
        let minute = Duration::from_secs(60);
        let moments: std::collections::BTreeSet<_> =
            (0..60_000).map(|at| coalesce(Moment(at), minute)).collect();
        assert_eq!(moments.len(), 33);
        assert!((0..60_000).all(|at| (at..at + 1_875).contains(&coalesce(Moment(at), minute).0)));
        assert_eq!(coalesce(Moment(u64::MAX), minute), Moment(u64::MAX));
        assert_eq!(coalesce(Moment(7), Duration::ZERO), Moment(7));
    }

    #[test]
    fn by_default_the_first_ping_comes_after_a_heartbeat_and_well_before_a_minute() {
        let interval = crate::Settings::default().ping_after;
        assert!(interval * 9 / 10 > Duration::from_secs(33));
        assert!(coalesce(Moment(0) + interval * 11 / 10, interval) < Moment(50_000));
    }

    fn liveness() -> Liveness {
        Liveness::new(Moment(0), Duration::from_secs(60), 2)
    }

    #[test]
    fn hb_13_peer_is_dropped_after_two_unanswered_pings() {
        let mut liveness = liveness();
        assert_eq!(liveness.poll(Moment(59_999)), Verdict::Wait(Moment(60_000)));
        assert_eq!(liveness.poll(Moment(60_000)), Verdict::Ping);
        assert_eq!(liveness.poll(Moment(60_001)), Verdict::Wait(Moment(120_000)));
        assert_eq!(liveness.poll(Moment(120_000)), Verdict::Ping);
        assert_eq!(liveness.poll(Moment(120_001)), Verdict::Wait(Moment(180_000)));
        assert_eq!(liveness.poll(Moment(180_000)), Verdict::Dead);
    }

    #[test]
    fn any_traffic_is_a_sign_of_life() {
        let mut liveness = liveness();
        assert_eq!(liveness.poll(Moment(60_000)), Verdict::Ping);
        liveness.touch(Moment(100_000));
        assert_eq!(liveness.poll(Moment(159_999)), Verdict::Wait(Moment(160_000)));
        assert_eq!(liveness.poll(Moment(160_000)), Verdict::Ping);
    }
}
