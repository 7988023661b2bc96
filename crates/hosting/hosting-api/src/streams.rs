//! The WebSocket at /api/v1/services/{project}/{service}/stream: one exec session or one TCP connection.
//!
//! Text messages are JSON: [`StreamRequest`] from the client and [`StreamEvent`] from the server. The client starts with
//! `exec` or `tcp` and waits for `opened`. Its binary messages are input. The server's binary messages are [`STDOUT`] or
//! [`STDERR`] followed by output. Closing the WebSocket early ends the process or resets the connection.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// First byte of a message with standard output, terminal output or tunnel data.
pub const STDOUT: u8 = 1;
/// First byte of a message with standard error.
pub const STDERR: u8 = 2;
/// Largest message in either direction, in bytes.
pub const MAX_MESSAGE: usize = 1 << 20;

/// A text message from the client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum StreamRequest {
    /// Runs a command.
    Exec(ExecRequest),
    /// Connects to a port.
    Tcp(TcpRequest),
    /// End of input. Output continues.
    Eof,
    /// The terminal was resized.
    Resize(TerminalSize),
    /// Sends a signal to the process group.
    Signal {
        /// `INT`, `TERM`, `HUP`, `QUIT` or `KILL`.
        name: String,
    },
}

/// A command to run in a replica.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ExecRequest {
    /// The command and its arguments. Empty: bash if the image has it, otherwise sh.
    pub command: Vec<String>,
    /// The replica's number. Default: the lowest that runs on a connected host.
    pub replica: Option<u32>,
    /// Allocates a terminal of this size.
    pub tty: Option<TerminalSize>,
    /// Additional environment variables.
    pub env: BTreeMap<String, String>,
    /// `USER[:GROUP]`. Default: the service's user.
    pub user: Option<String>,
    /// The working directory. Default: the service's.
    pub workdir: Option<String>,
    /// Required for a service with host access.
    pub allow_host_access: bool,
}

/// A TCP connection to a replica.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TcpRequest {
    /// The port in the container.
    pub port: u16,
    /// The replica's number. Default: the lowest that runs on a connected host.
    pub replica: Option<u32>,
    /// Required for a service with host access.
    pub allow_host_access: bool,
    /// Only validates the request: the server sends `opened` and closes the WebSocket.
    pub dry_run: bool,
}

/// The size of a terminal, in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TerminalSize {
    /// Width.
    pub cols: u16,
    /// Height.
    pub rows: u16,
}

/// A text message from the server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum StreamEvent {
    /// The process started, or the port accepted the connection.
    Opened {
        /// The replica, such as `web-1`.
        replica: String,
        /// Its host's name.
        host: String,
    },
    /// End of output. A tunnel still accepts input.
    Eof,
    /// The process ended. This is the last message.
    Exit {
        /// Its exit code; 128 + N after signal N.
        code: i32,
    },
    /// The stream failed. This is the last message.
    Error {
        /// The equivalent HTTP status.
        status: u16,
        /// The cause.
        message: String,
    },
}
