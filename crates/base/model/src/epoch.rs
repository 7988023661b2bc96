//! Epochs identify the server and session that own an agent's row. Both increase monotonically, so stale writes from a
//! previous owner can be detected. Connection state is derived from them, never stored.

/// One run of a server. Each start takes the next number from the database.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct ServerEpoch(pub u64);

/// One session of one agent. Ordered by the server's epoch, then by the session's number on that server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct SessionEpoch {
    pub server: ServerEpoch,
    /// Counted by the server; each new session of an agent has a greater number than its last.
    pub session: u64,
}
