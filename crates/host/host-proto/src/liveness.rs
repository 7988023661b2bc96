//! Detects a dead connection (CONNECT-5) and a stalled peer (R18). Any frame shows that the connection is alive,
//! whereas a JSON `ping` must be answered by the peer's worker task.

use std::time::Duration;

use crate::message::{Intervals, Ping};
use crate::moment::Moment;

/// The peer counts as stalled after this many consecutive unanswered pings while other frames still arrive (R18).
const MAX_UNANSWERED_PINGS: u32 = 3;

/// The action that is due.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LivenessAction {
    Nothing,
    /// Ping on both layers.
    Ping(Ping),
    /// The idle timeout expired.
    Dead,
}

/// Liveness state of one connection.
#[derive(Debug)]
pub(crate) struct Liveness {
    ping_interval: Duration,
    idle_timeout: Duration,
    last_received: Moment,
    next_ping_at: Moment,
    seq: u64,
    /// Pings sent since the last pong.
    unanswered: u32,
}

impl Liveness {
    pub(crate) fn new(now: Moment, intervals: &Intervals) -> Self {
        let (ping_interval, idle_timeout) = clamp_intervals(intervals);
        Self {
            ping_interval,
            idle_timeout,
            last_received: now,
            next_ping_at: now + ping_interval,
            seq: 0,
            unanswered: 0,
        }
    }

    /// Applies the intervals that the server sent.
    pub(crate) fn set_intervals(&mut self, now: Moment, intervals: &Intervals) {
        (self.ping_interval, self.idle_timeout) = clamp_intervals(intervals);
        self.next_ping_at = now + self.ping_interval;
    }

    pub(crate) fn record_activity(&mut self, now: Moment) {
        self.last_received = now;
    }

    pub(crate) fn deadline(&self) -> Moment {
        self.next_ping_at.min(self.last_received + self.idle_timeout)
    }

    pub(crate) fn poll_action(&mut self, now: Moment) -> LivenessAction {
        if now.since(self.last_received) >= self.idle_timeout {
            return LivenessAction::Dead;
        }
        if now < self.next_ping_at {
            return LivenessAction::Nothing;
        }
        self.next_ping_at = now + self.ping_interval;
        LivenessAction::Ping(self.ping(now))
    }

    /// Creates a ping regardless of the schedule.
    pub(crate) fn ping(&mut self, now: Moment) -> Ping {
        self.seq += 1;
        self.unanswered = self.unanswered.saturating_add(1);
        Ping { seq: self.seq, t_us: now.0.saturating_mul(1000) }
    }

    pub(crate) fn record_pong(&mut self) {
        self.unanswered = 0;
    }

    /// Whether the peer is stalled. The ping in flight does not count.
    pub(crate) fn is_stuck(&self) -> bool {
        self.unanswered > MAX_UNANSWERED_PINGS
    }
}

/// Clamps the server's intervals to a sensible range.
fn clamp_intervals(intervals: &Intervals) -> (Duration, Duration) {
    let ping_interval = Duration::from_millis(intervals.ping_ms.clamp(100, 60_000));
    let idle_timeout = Duration::from_millis(intervals.dead_ms.clamp(300, 600_000));
    (ping_interval, idle_timeout.max(ping_interval * 2))
}
