//! Errors and close codes.

use serde::{Deserialize, Serialize};

/// An error report. The frame's `re` identifies the failed request. Never contains secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ErrorMessage {
    pub code: ErrorCode,
    /// Human-readable description.
    pub message: String,
    /// Whether the connection is closed afterwards.
    #[serde(default)]
    pub fatal: bool,
    /// Delay before a retry, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after_ms: Option<u64>,
}

/// Machine-readable error code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ErrorCode {
    /// Another machine holds this host's identity (CONNECT-7).
    DuplicateHost,
    /// The token is not known.
    Unauthorized,
    /// The token has expired.
    TokenExpired,
    /// The operator removed this host.
    HostRemoved,
    /// No common version.
    UnsupportedProtocol,
    /// The message exceeds the size limit (REQ-11).
    MessageTooLarge,
    /// The message is malformed.
    BadMessage,
    /// The message type is unknown to the receiver.
    UnsupportedType,
    /// The referenced id is unknown.
    UnknownId,
    /// Another attempt is in progress.
    WrongAttempt,
    /// Too many concurrent operations.
    Busy,
    /// Too many requests.
    RateLimited,
    /// The request has expired.
    Expired,
    NotFound,
    /// The operation is not permitted.
    Refused,
    /// An internal error in the sender.
    Internal,
    /// The generation is not above the applied one (STATE-6).
    StaleGeneration,
    /// The state belongs to another epoch.
    EpochMismatch,
    /// The state would remove more than it allows (R33).
    RefusedRemovals,
    /// A value from a newer version.
    #[serde(other)]
    Unknown,
}

/// WebSocket close codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum CloseCode {
    /// 1000: normal closure.
    Normal,
    /// 1012: the server is restarting; reconnect.
    Restart,
    /// 1009: a message was too long.
    TooLarge,
    /// 4000: three consecutive malformed messages.
    BadMessage,
    /// 4001: another machine holds this host's identity.
    DuplicateHost,
    /// 4002: the token is invalid or expired.
    Unauthorized,
    /// 4003: the operator removed this host.
    HostRemoved,
    /// 4004: no common version.
    UnsupportedProtocol,
    /// 4006: nothing was received for 60 seconds (CONNECT-5).
    IdleTimeout,
    /// 4009: the same machine opened a newer connection (R14).
    Replaced,
    /// 4010: the peer reads too slowly.
    SlowConsumer,
}

impl CloseCode {
    /// Returns the numeric code.
    pub const fn number(self) -> u16 {
        match self {
            Self::Normal => 1000,
            Self::TooLarge => 1009,
            Self::Restart => 1012,
            Self::BadMessage => 4000,
            Self::DuplicateHost => 4001,
            Self::Unauthorized => 4002,
            Self::HostRemoved => 4003,
            Self::UnsupportedProtocol => 4004,
            Self::IdleTimeout => 4006,
            Self::Replaced => 4009,
            Self::SlowConsumer => 4010,
        }
    }

    /// Returns `None` for codes that this protocol does not define.
    pub const fn from_number(number: u16) -> Option<Self> {
        Some(match number {
            1000 => Self::Normal,
            1009 => Self::TooLarge,
            1012 => Self::Restart,
            4000 => Self::BadMessage,
            4001 => Self::DuplicateHost,
            4002 => Self::Unauthorized,
            4003 => Self::HostRemoved,
            4004 => Self::UnsupportedProtocol,
            4006 => Self::IdleTimeout,
            4009 => Self::Replaced,
            4010 => Self::SlowConsumer,
            _ => return None,
        })
    }

    /// Returns the reason text for the close frame.
    pub const fn reason(self) -> &'static str {
        match self {
            Self::Normal => "goodbye",
            Self::TooLarge => "message too large",
            Self::Restart => "the server starts again",
            Self::BadMessage => "not a message",
            Self::DuplicateHost => "duplicate_host",
            Self::Unauthorized => "unauthorized",
            Self::HostRemoved => "host_removed",
            Self::UnsupportedProtocol => "unsupported_protocol",
            Self::IdleTimeout => "silent for 60 seconds",
            Self::Replaced => "replaced by a newer connection",
            Self::SlowConsumer => "reads too slowly",
        }
    }
}
