//! The health of the tunnel to one peer, when to probe it, and when to try another endpoint. WireGuard learns a peer's
//! endpoint from its packets; a candidate replaces that only after the peer has gone silent.

use std::net::SocketAddr;
use std::time::Duration;

use host_proto::mesh::LinkState;

const PROBE_INTERVAL: Duration = Duration::from_secs(4);
const DOWN_AFTER: Duration = Duration::from_secs(15);
/// Longer than the keepalive interval, and than the 15 s after which WireGuard repeats the handshake by itself.
const KEEP_ENDPOINT: Duration = Duration::from_secs(30);
/// WireGuard retries a handshake every 5 s, so each candidate gets at least one.
const TRY_ENDPOINT: Duration = Duration::from_secs(6);

/// One tunnel. All times count from its creation.
#[derive(Debug, Clone, Default)]
pub struct Link {
    replied: Option<Duration>,
    /// The last reply of full size, or the end of the last outage if that is later.
    full_size_replied: Duration,
    rx_bytes: u64,
    rotate_at: Duration,
    attempts: usize,
}

impl Link {
    /// Records the reply to a probe.
    pub fn on_reply(&mut self, now: Duration, full_size: bool) {
        if full_size || self.replied.is_none_or(|at| now >= at + DOWN_AFTER) {
            self.full_size_replied = now;
        }
        self.replied = Some(now);
    }

    /// Whether to send probes on this tick.
    pub fn needs_probe(&self, now: Duration) -> bool {
        self.replied.is_none() || now >= self.full_size_replied + PROBE_INTERVAL
    }

    /// Returns the state derived from the probe replies.
    pub fn state(&self, now: Duration) -> LinkState {
        match self.replied {
            None if now < DOWN_AFTER => LinkState::Connecting,
            None => LinkState::Down,
            Some(at) if now >= at + DOWN_AFTER => LinkState::Down,
            Some(at) if at >= self.full_size_replied + DOWN_AFTER => LinkState::Degraded,
            Some(_) => LinkState::Up,
        }
    }

    /// The endpoint to switch to, given the peer's receive counter; `None` keeps the current one.
    pub fn next_endpoint(
        &mut self,
        now: Duration,
        rx_bytes: u64,
        candidates: &[SocketAddr],
    ) -> Option<SocketAddr> {
        if std::mem::replace(&mut self.rx_bytes, rx_bytes) < rx_bytes {
            self.rotate_at = now + KEEP_ENDPOINT;
            self.attempts = 0;
        }
        if now < self.rotate_at {
            return None;
        }
        let candidate = candidates.get(self.attempts.checked_rem(candidates.len())?)?;
        self.rotate_at = now + TRY_ENDPOINT;
        self.attempts += 1;
        Some(*candidate)
    }
}
