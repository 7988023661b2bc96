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

/// The state of one tunnel. All times are relative to its creation.
#[derive(Debug, Clone, Default)]
pub struct Link {
    last_reply: Option<Duration>,
    /// Time of the last full-size reply, or the end of the last outage if that is later.
    last_full_size_reply: Duration,
    rx_bytes: u64,
    rotate_at: Duration,
    attempts: usize,
}

impl Link {
    /// Records the reply to a probe.
    pub fn on_reply(&mut self, now: Duration, full_size: bool) {
        if full_size || self.last_reply.is_none_or(|at| now >= at + DOWN_AFTER) {
            self.last_full_size_reply = now;
        }
        self.last_reply = Some(now);
    }

    /// Whether to send probes on this tick.
    pub fn needs_probe(&self, now: Duration) -> bool {
        self.last_reply.is_none() || now >= self.last_full_size_reply + PROBE_INTERVAL
    }

    /// Returns the state derived from the probe replies.
    pub fn state(&self, now: Duration) -> LinkState {
        match self.last_reply {
            None if now < DOWN_AFTER => LinkState::Connecting,
            None => LinkState::Down,
            Some(at) if now >= at + DOWN_AFTER => LinkState::Down,
            Some(at) if at >= self.last_full_size_reply + DOWN_AFTER => LinkState::Degraded,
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
        if std::mem::replace(&mut self.rx_bytes, rx_bytes) < rx_bytes {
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
