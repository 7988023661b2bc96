//! Protocol limits and intervals, with their specification clauses.

use std::time::Duration;

/// Maximum message size in bytes, after decompression (REQ-11).
pub const MAX_MESSAGE: usize = 16 * 1024 * 1024;
/// Shorter messages are sent uncompressed (R23). That includes every stream frame: deflate would limit a tunnel to a
/// fraction of its throughput, and the WebSocket codec can only decide by size.
pub const COMPRESSION_THRESHOLD: usize = crate::stream::HEADER_LEN + crate::stream::MAX_DATA + 1;
/// Ping interval of both sides (CONNECT-5).
pub const PING_INTERVAL: Duration = Duration::from_secs(20);
/// The socket is closed if nothing is received for this long (CONNECT-5).
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Initial reconnect delay (CONNECT-6).
pub const BACKOFF_MIN: Duration = Duration::from_secs(1);
/// Maximum reconnect delay, unless the server requests a longer one (CONNECT-6).
pub const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// A connection must last this long to reset the backoff (R16).
pub const STABLE_AFTER: Duration = Duration::from_secs(60);
/// Reconnect delay after a fatal rejection such as `duplicate_host` (R15).
pub const REJECTED_RETRY_DELAY: Duration = Duration::from_secs(5 * 60);
/// Timeout for `hello` after the WebSocket upgrade.
pub const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum interval between reconciliations on a host (STATE-9).
pub const RECONCILE_INTERVAL: Duration = Duration::from_secs(30);
/// Interval between `metrics` messages (REQ-8).
pub const METRICS_INTERVAL: Duration = Duration::from_secs(30);
/// Host tokens are rotated at this age (TOKEN-1).
pub const TOKEN_ROTATION_AGE: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// How long the old token stays valid after the new one is confirmed (TOKEN-2, R88).
pub const TOKEN_GRACE: Duration = Duration::from_secs(10 * 60);
/// Number of host agent log lines that the server retains (`host_logs_tail`).
pub const HOST_LOG_LINES: usize = 500;
/// Maximum length of a log line in bytes. The rest follows as `partial` (R81).
pub const MAX_LOG_LINE_BYTES: usize = 16 * 1024;
/// Maximum number of lines per `logs_query`.
pub const MAX_LOG_QUERY_LINES: u32 = 5000;
/// Maximum number of backlog lines at the start of a subscription.
pub const MAX_LOG_TAIL_LINES: u32 = 1000;
/// Maximum number of in-use CIDR blocks that a host reports. A router's full table would not be useful.
pub const MAX_USED_SUBNETS: usize = 512;
/// Maximum number of orphaned volumes that a host reports.
pub const MAX_ORPHANED_VOLUMES: usize = 512;
/// Maximum number of foreign containers in a host's inventory.
pub const MAX_FOREIGN_CONTAINERS: usize = 1024;
/// Maximum length of an array in a message, except for replicas and DNS records.
pub const MAX_ITEMS: usize = 4096;
/// Maximum number of replicas, and of DNS records, per host.
pub const MAX_REPLICAS: usize = 65_536;

// Host reports are cached, stored and displayed, so the server first truncates them to the limits below (see `trim`).
// Each limit is well above what a correct agent of this version sends.

/// Maximum length in characters of a version, hash, timestamp or key. The longest in use is a 71-character digest.
pub const MAX_SHORT_TEXT_CHARS: usize = 128;
/// Maximum length in characters of a path, image reference or display name.
pub const MAX_NAME_CHARS: usize = 512;
/// Maximum length of a mount path in characters.
pub const MAX_PATH_CHARS: usize = 2000;
/// Maximum length in characters of a human-readable message, such as an engine error or a `goodbye` reason.
pub const MAX_TEXT_CHARS: usize = 1000;
/// Maximum length of a host agent log line in characters. The agent enforces it too.
pub const MAX_HOST_LOG_CHARS: usize = 2000;
/// Maximum number of trailing log lines in a replica report. The agent sends ten.
pub const MAX_LAST_LINES: usize = 10;
/// Maximum number of file systems, interfaces and features per host.
pub const MAX_FACT_ITEMS: usize = 256;
/// Maximum number of listening ports per host: the whole port range.
pub const MAX_PORTS: usize = 65_536;
/// Maximum bytes of log lines per message, since many batches can be queued for a reader. The agent ends a batch within
/// one line of 64 KiB.
pub const MAX_LOG_BATCH_BYTES: usize = 256 * 1024;
/// Sustained rate limit for a host's messages. The agent sends one or two per second. Log lines with a reader are
/// exempt.
pub const MESSAGES_PER_SECOND: u32 = 20;
/// Burst limit for a host's messages.
pub const MESSAGE_BURST: u32 = 400;
/// A message costs one extra token per this many bytes. The largest message throttles a host for several seconds, but
/// for less than the idle timeout.
pub const BYTES_PER_MESSAGE: usize = 64 * 1024;
/// Sustained rate limit for storing host agent log lines.
pub const HOST_LOG_PER_SECOND: u32 = 10;
/// Burst limit for storing host agent log lines: twice the agent's buffer.
pub const HOST_LOG_BURST: u32 = 1000;
/// Sustained rate limit for a host's connections. The agent waits at least one second between attempts.
pub const CONNECTS_PER_SECOND: u32 = 1;
/// Burst limit for a host's consecutive connections.
pub const CONNECT_BURST: u32 = 60;

/// Largest blob in bytes. Longer content is split (R25).
pub const MAX_BLOB: usize = 2 << 20;
/// Largest archive of one uploaded file or directory, in bytes.
pub const MAX_UPLOAD: usize = 256 << 20;
