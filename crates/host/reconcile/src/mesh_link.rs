//! The health of the tunnel to one peer, when to probe it, and when to try another endpoint. WireGuard learns a peer's
//! endpoint from its packets; a candidate replaces that only after the peer has gone silent.

use std::net::SocketAddr;
use std::time::Duration;

use host_proto::mesh::LinkState;

const PROBE_INTERVAL: Duration = Duration::from_secs(4);
const DOWN_AFTER: Duration = Duration::from_secs(15);
/// Longer than the keepalive interval, and than the 15 s after which WireGuard repeats the handshake by itself.
const ENDPOINT_HOLD_TIME: Duration = Duration::from_secs(30);
/// WireGuard retries a handshake every 5 s, so each candidate gets at least one.
const ENDPOINT_RETRY_INTERVAL: Duration = Duration::from_secs(6);
/// A full-size probe follows this much sent traffic: every probe interval on a link in use, and about every three
/// minutes on one that carries only probes.
const FULL_SIZE_AFTER_BYTES: u64 = 8 << 10;

/// What to send to a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Probe {
    Small,
    /// A small packet, and one that fills the MTU.
    Both,
}

/// The state of one tunnel. All times are relative to its creation.
#[derive(Debug, Clone, Default)]
pub struct Link {
    last_reply: Option<Duration>,
    /// Since when full-size probes have gone unanswered while small ones were answered.
    full_size_since: Option<Duration>,
    /// The send counter at the last full-size probe; `None` if one is due.
    tx_bytes: Option<u64>,
    rx_bytes: u64,
    rotate_at: Duration,
    attempts: usize,
}

impl Link {
    /// Records the reply to a probe.
    pub fn on_reply(&mut self, now: Duration, full_size: bool) {
        if full_size {
            self.full_size_since = None;
        } else if self.last_reply.is_none_or(|at| now >= at + DOWN_AFTER) {
            // The path may be another one after an outage.
            self.full_size_since = Some(now);
        }
        self.last_reply = Some(now);
    }

    /// Makes the next probe a full-size one, because the MTU has changed.
    pub const fn forget_size(&mut self) {
        self.tx_bytes = None;
    }

    /// What to send on this tick, given the peer's send counter.
    pub fn next_probe(&mut self, now: Duration, tx_bytes: u64) -> Option<Probe> {
        // An unanswered full-size probe is repeated on every tick.
        if self.full_size_since.is_none() {
            if self.last_reply.is_some_and(|at| now < at + PROBE_INTERVAL) {
                return None;
            }
            if self.tx_bytes.is_some_and(|sent| tx_bytes.abs_diff(sent) < FULL_SIZE_AFTER_BYTES) {
                return Some(Probe::Small);
            }
        }
        self.tx_bytes = Some(tx_bytes);
        self.full_size_since.get_or_insert(now);
        Some(Probe::Both)
    }

    /// Returns the state derived from the probe replies.
    pub fn state(&self, now: Duration) -> LinkState {
        match self.last_reply {
            None if now < DOWN_AFTER => LinkState::Connecting,
            None => LinkState::Down,
            Some(at) if now >= at + DOWN_AFTER => LinkState::Down,
            Some(at) if self.full_size_since.is_some_and(|since| at >= since + DOWN_AFTER) => {
                LinkState::Degraded
            }
            Some(_) => LinkState::Up,
        }
    }

    /// Returns the endpoint to switch to, given the peer's receive counter. `None` keeps the current one.
    pub fn next_endpoint(
        &mut self,
        now: Duration,
        rx_bytes: u64,
        candidates: &[SocketAddr],
    ) -> Option<SocketAddr> {
        let has_received = rx_bytes > self.rx_bytes;
        self.rx_bytes = rx_bytes;
        if has_received {
            self.rotate_at = now + ENDPOINT_HOLD_TIME;
            self.attempts = 0;
        }
        if now < self.rotate_at {
            return None;
        }
        let candidate = candidates.get(self.attempts.checked_rem(candidates.len())?)?;
        self.rotate_at = now + ENDPOINT_RETRY_INTERVAL;
        self.attempts += 1;
        Some(*candidate)
    }
}
