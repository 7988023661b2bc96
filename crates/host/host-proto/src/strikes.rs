//! Handles invalid frames: respond with an error, ignore them, or close the connection after three in a row.

use crate::frame::DecodeError;
use crate::message::{CloseCode, ErrorCode, ErrorMessage};

/// Number of consecutive invalid messages that closes the connection.
const MAX_CONSECUTIVE: u32 = 3;

/// How to handle an invalid frame.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum StrikeAction {
    /// Ignore it: a type from a newer version that expects no response.
    Drop,
    /// Respond with an error.
    Respond { re: Option<String>, error: ErrorMessage },
    /// Send an error and close.
    Close { code: CloseCode, error: ErrorMessage },
}

/// Counts invalid messages since the last valid one.
#[derive(Debug, Default)]
pub(crate) struct Strikes {
    consecutive: u32,
}

impl Strikes {
    pub(crate) fn reset(&mut self) {
        self.consecutive = 0;
    }

    /// Handles a frame that could not be decoded.
    pub(crate) fn handle_decode_error(&mut self, decode_error: &DecodeError) -> StrikeAction {
        let text = decode_error.to_string();
        match decode_error {
            DecodeError::TooLarge => StrikeAction::Close {
                code: CloseCode::TooLarge,
                error: fatal(ErrorCode::MessageTooLarge, text),
            },
            // An unknown type is not a violation: the peer is newer.
            DecodeError::UnknownType { id: None, .. } => StrikeAction::Drop,
            DecodeError::UnknownType { id: re, .. } => {
                StrikeAction::Respond { re: re.clone(), error: non_fatal(ErrorCode::UnsupportedType, text) }
            }
            DecodeError::BadData { id: re, .. } => self.record_violation(re.clone(), text),
            DecodeError::Malformed { .. } => self.record_violation(None, text),
        }
    }

    /// Counts an invalid or unexpected message.
    pub(crate) fn record_violation(&mut self, re: Option<String>, text: String) -> StrikeAction {
        self.consecutive += 1;
        if self.consecutive >= MAX_CONSECUTIVE {
            StrikeAction::Close { code: CloseCode::BadMessage, error: fatal(ErrorCode::BadMessage, text) }
        } else {
            StrikeAction::Respond { re, error: non_fatal(ErrorCode::BadMessage, text) }
        }
    }
}

pub(crate) fn fatal(code: ErrorCode, message: impl Into<String>) -> ErrorMessage {
    ErrorMessage { code, message: message.into(), fatal: true, retry_after_ms: None }
}

pub(crate) fn non_fatal(code: ErrorCode, message: impl Into<String>) -> ErrorMessage {
    ErrorMessage { code, message: message.into(), fatal: false, retry_after_ms: None }
}
