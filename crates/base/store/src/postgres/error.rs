//! Classifies PostgreSQL's errors by what the caller can do about them.

use std::error::Error as _;

/// A failure of PostgreSQL or of the connection to it. It contains no row values and no password.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub struct PostgresError {
    pub(crate) kind: ErrorKind,
    pub(super) message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErrorKind {
    /// The connection closed; reconnecting may succeed immediately.
    Disconnected,
    /// Unreachable, too slow, read-only or out of resources.
    Unavailable,
    /// The credentials, the database name or the TLS settings are wrong.
    Refused,
    /// The database has lost commits that this server has seen.
    Rewound,
    Constraint,
    Other,
}

impl PostgresError {
    pub(super) fn new(kind: ErrorKind, message: impl ToString) -> Self {
        Self { kind, message: message.to_string() }
    }

    pub(super) const fn is_transient(&self) -> bool {
        matches!(self.kind, ErrorKind::Disconnected | ErrorKind::Unavailable | ErrorKind::Rewound)
    }
}

impl From<tokio_postgres::Error> for PostgresError {
    fn from(error: tokio_postgres::Error) -> Self {
        if let Some(error) = error.as_db_error() {
            // The error's detail can quote a row.
            return Self::new(classify_sqlstate(error.code().code()), error.message());
        }
        let io = error.source().and_then(|source| source.downcast_ref::<std::io::Error>());
        let kind = match io {
            Some(io) if outbound::trust::cause(io).is_some() => ErrorKind::Refused,
            Some(_) => ErrorKind::Disconnected,
            None if error.is_closed() => ErrorKind::Disconnected,
            None => ErrorKind::Other,
        };
        match error.source() {
            Some(source) => Self::new(kind, format!("{error}: {source}")),
            None => Self::new(kind, error),
        }
    }
}

/// See "PostgreSQL Error Codes" in its manual.
fn classify_sqlstate(sqlstate: &str) -> ErrorKind {
    match (sqlstate.get(..2).unwrap_or_default(), sqlstate) {
        // Shutdown, crash, and the timeouts of idle sessions.
        ("08", _) | (_, "57P01" | "57P02" | "57P05" | "25P03") => ErrorKind::Disconnected,
        // Deadlock, resources, cancellation, I/O; lock timeout, standby, a database that allows no connections.
        ("40" | "53" | "57" | "58", _) | (_, "55P03" | "25006" | "55000") => ErrorKind::Unavailable,
        ("28" | "3D" | "3F", _) | (_, "42501") => ErrorKind::Refused,
        ("23", _) => ErrorKind::Constraint,
        _ => ErrorKind::Other,
    }
}
