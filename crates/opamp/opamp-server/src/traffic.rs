//! Traffic and refusal counters for monitoring. Each update is one atomic addition on the message path, with no lookups
//! or locks.

use std::sync::atomic::{AtomicU64, Ordering};

use http::StatusCode;
use opamp_proto::server::Transport;

/// A monotonic counter.
#[derive(Debug, Default)]
pub struct Count(AtomicU64);

impl Count {
    /// Returns the count since the server was created.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn add(&self, number: usize) {
        self.0.fetch_add(number as u64, Ordering::Relaxed);
    }
}

/// Counters for one transport. Byte counts cover uncompressed messages, without framing or HTTP headers.
#[derive(Debug, Default)]
pub struct Flow {
    /// Messages received.
    pub messages_in: Count,
    /// Bytes received.
    pub bytes_in: Count,
    /// Messages sent.
    pub messages_out: Count,
    /// Bytes sent.
    pub bytes_out: Count,
    /// Messages that changed an agent's state.
    pub reports: Count,
    /// Messages that were processed and changed nothing.
    pub heartbeats: Count,
}

impl Flow {
    pub(crate) fn received(&self, bytes: usize) {
        self.messages_in.add(1);
        self.bytes_in.add(bytes);
    }

    pub(crate) fn sent(&self, bytes: usize) {
        self.messages_out.add(1);
        self.bytes_out.add(bytes);
    }

    pub(crate) fn processed(&self, has_changes: bool) {
        if has_changes { self.reports.add(1) } else { self.heartbeats.add(1) }
    }
}

/// Why a request or message was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// The credential is missing, or not valid for this agent.
    Unauthorized,
    /// The credential is valid but not authorised.
    Forbidden,
    /// A message that cannot be processed: BAD_REQUEST.
    BadRequest,
    /// A message over the limit.
    TooLarge,
    /// Overload: UNAVAILABLE, 503 or 429.
    Busy,
    /// The request is not OpAMP.
    NotOpamp,
}

impl Reason {
    /// Every reason.
    pub const ALL: [Self; 6] =
        [Self::Unauthorized, Self::Forbidden, Self::BadRequest, Self::TooLarge, Self::Busy, Self::NotOpamp];

    /// Returns the metric label value.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unauthorized => "unauthorized",
            Self::Forbidden => "forbidden",
            Self::BadRequest => "bad_request",
            Self::TooLarge => "too_large",
            Self::Busy => "busy",
            Self::NotOpamp => "not_opamp",
        }
    }

    /// Maps an HTTP error status to a reason.
    pub(crate) fn from_status(status: StatusCode) -> Option<Self> {
        match status {
            StatusCode::UNAUTHORIZED => Some(Self::Unauthorized),
            StatusCode::FORBIDDEN => Some(Self::Forbidden),
            StatusCode::PAYLOAD_TOO_LARGE => Some(Self::TooLarge),
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => Some(Self::Busy),
            status if status.is_client_error() => Some(Self::NotOpamp),
            _ => None,
        }
    }
}

/// All counters of a server.
#[derive(Debug, Default)]
pub struct Traffic {
    websocket: Flow,
    http: Flow,
    refused: [Count; Reason::ALL.len()],
    accepted: Count,
    admitted: Count,
}

impl Traffic {
    /// Returns the counters of a transport.
    pub const fn over(&self, transport: Transport) -> &Flow {
        match transport {
            Transport::WebSocket => &self.websocket,
            Transport::Http => &self.http,
        }
    }

    /// Returns the counter of connections that [`crate::Server::serve`] has accepted.
    pub const fn accepted(&self) -> &Count {
        &self.accepted
    }

    /// Returns the counter of sessions that have started.
    pub const fn admitted(&self) -> &Count {
        &self.admitted
    }

    /// Returns the refusal counter for a reason.
    pub const fn refused(&self, reason: Reason) -> &Count {
        &self.refused[reason as usize]
    }
}
