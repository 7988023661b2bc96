//! Reads and follows container logs (REQ-3). Invalid UTF-8 is sent as base64, and long lines are split. Reading never
//! blocks a container.

mod archive;
mod follow;
mod frame;
mod scan;

use std::borrow::Cow;
use std::collections::VecDeque;
use std::pin::Pin;
use std::time::Duration;

pub use archive::LogArchive;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bollard::container::LogOutput;
use bollard::errors::Error;
use bollard::query_parameters::LogsOptions;
pub use follow::{FollowEvent, Follower};
use futures_util::{Stream, StreamExt};
use host_proto::ansi::without_colours;
use host_proto::id::ReplicaId;
use host_proto::limits::MAX_LOG_QUERY_LINES;
use host_proto::message::{Direction, LogLine, LogStream, LogsQuery};
use reconcile::StepError;
pub use scan::LogScan;

use super::Engine;
use super::errors::{classify, retryable, status_of};

/// Timeout for a query. A filter may have to read the whole log.
const QUERY_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum bytes returned per container, so that several results fit one message (REQ-11).
const MAX_QUERY_BYTES: usize = 4 * 1024 * 1024;
/// Timeout for reading the last lines of a failed container.
const LAST_LINES_TIMEOUT: Duration = Duration::from_secs(5);

/// The engine's log stream.
type Frames = Pin<Box<dyn Stream<Item = Result<LogOutput, Error>> + Send>>;

/// The result of a log query.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct QueryResult {
    /// In chronological order.
    pub lines: Vec<LogLine>,
    /// Why fewer lines were returned than requested.
    pub truncated: Option<String>,
}

/// Selects log lines.
#[derive(Debug, Clone, Default)]
pub struct Filter {
    /// Only lines with this text, in any case.
    pub contains: Option<String>,
    /// Only these streams; both when empty.
    pub streams: Vec<LogStream>,
}

impl Filter {
    fn matches_stream(&self, stream: LogStream) -> bool {
        self.streams.is_empty() || self.streams.contains(&stream)
    }

    fn matches(&self, line: &LogLine) -> bool {
        if !self.matches_stream(line.stream) {
            return false;
        }
        let Some(needle) = &self.contains else { return true };
        without_colours(&text_of(line)).to_lowercase().contains(&needle.to_lowercase())
    }
}

/// A line's text, with any invalid UTF-8 replaced.
pub fn text_of(line: &LogLine) -> Cow<'_, str> {
    if let Some(text) = &line.text {
        return Cow::Borrowed(text);
    }
    let bytes = BASE64_STANDARD.decode(line.b64.as_deref().unwrap_or_default()).unwrap_or_default();
    Cow::Owned(String::from_utf8_lossy(&bytes).into_owned())
}

impl Engine {
    /// Reads a container's past log lines.
    pub async fn read_logs(
        &self,
        id: &ReplicaId,
        container: &str,
        query: &LogsQuery,
    ) -> Result<QueryResult, StepError> {
        match tokio::time::timeout(QUERY_TIMEOUT, self.read_all(id, container, query)).await {
            Ok(read) => read,
            Err(_) => Err(retryable(format!("logs: timed out after {} s", QUERY_TIMEOUT.as_secs()))),
        }
    }

    async fn read_all(
        &self,
        id: &ReplicaId,
        container: &str,
        query: &LogsQuery,
    ) -> Result<QueryResult, StepError> {
        let mut buffer = LineBuffer::new(query);
        let filter = Filter { contains: query.contains.clone(), streams: query.streams.clone() };
        // Without filters, the engine can find the last lines itself. Its `tail` counts both streams, whichever are
        // requested.
        let unfiltered = filter.contains.is_none() && filter.streams.is_empty();
        let use_tail = !buffer.from_front && unfiltered && query.until_us.is_none();
        let tail = if use_tail { buffer.limit.to_string() } else { "all".to_owned() };
        let mut frames = self.frames(container, &filter, false, query.since_us, &tail);
        while let Some(frame) = frames.next().await {
            if frame.as_ref().is_err_and(has_no_log) {
                break;
            }
            for line in frame::lines(id, frame.map_err(|error| classify("logs", error))?) {
                if is_in_period(query.since_us, query.until_us, &line)
                    && filter.matches(&line)
                    && !buffer.push(line)
                {
                    return Ok(buffer.into_result());
                }
            }
        }
        Ok(buffer.into_result())
    }

    /// The last lines of a container, as text.
    pub(crate) async fn last_lines(&self, container: &str, count: usize) -> Option<Vec<String>> {
        let all = async {
            let mut frames = self.frames(container, &Filter::default(), false, None, &count.to_string());
            let mut lines = VecDeque::new();
            while let Some(Ok(frame)) = frames.next().await {
                lines.push_back(frame::text(frame));
                if lines.len() > count {
                    lines.pop_front();
                }
            }
            lines.into()
        };
        tokio::time::timeout(LAST_LINES_TIMEOUT, all).await.ok()
    }

    /// Opens a container's log with timestamps, from `since_us` rounded down to a second. `tail` counts lines of both
    /// streams.
    fn frames(
        &self,
        container: &str,
        filter: &Filter,
        follow: bool,
        since_us: Option<u64>,
        tail: &str,
    ) -> Frames {
        let since = since_us.and_then(|us| i32::try_from(us / 1_000_000).ok()).unwrap_or_default();
        let options = LogsOptions {
            follow,
            stdout: filter.matches_stream(LogStream::Out),
            stderr: filter.matches_stream(LogStream::Err),
            since,
            until: 0,
            timestamps: true,
            tail: tail.to_owned(),
        };
        Box::pin(self.docker.logs(container, Some(options)))
    }
}

/// Whether the container is removed or being removed, or has a logging driver that keeps nothing.
fn has_no_log(error: &Error) -> bool {
    matches!(status_of(error), Some(404 | 409 | 501))
}

fn is_in_period(since_us: Option<u64>, until_us: Option<u64>, line: &LogLine) -> bool {
    since_us.is_none_or(|since| line.ts_us >= since) && until_us.is_none_or(|until| line.ts_us <= until)
}

/// Collects the lines of a query within its limits.
struct LineBuffer {
    lines: VecDeque<LogLine>,
    bytes: usize,
    limit: usize,
    from_front: bool,
    truncated: Option<String>,
}

impl LineBuffer {
    fn new(query: &LogsQuery) -> Self {
        let limit = usize::try_from(query.limit.min(MAX_LOG_QUERY_LINES)).unwrap_or(usize::MAX);
        let from_front = query.direction == Direction::Forward;
        Self { lines: VecDeque::new(), bytes: 0, limit, from_front, truncated: None }
    }

    fn collect(query: &LogsQuery, lines: impl IntoIterator<Item = LogLine>) -> Self {
        let mut buffer = Self::new(query);
        for line in lines {
            if !buffer.push(line) {
                break;
            }
        }
        buffer
    }

    /// Adds a line. Returns `false` once no more are needed.
    fn push(&mut self, line: LogLine) -> bool {
        self.bytes += size(&line);
        self.lines.push_back(line);
        if self.from_front {
            if self.bytes >= MAX_QUERY_BYTES {
                self.truncated = Some(format!("the first {MAX_QUERY_BYTES} bytes"));
            }
            return self.lines.len() < self.limit && self.bytes < MAX_QUERY_BYTES;
        }
        while self.lines.len() > self.limit || self.bytes > MAX_QUERY_BYTES {
            if self.lines.len() <= self.limit {
                self.truncated = Some(format!("the last {MAX_QUERY_BYTES} bytes"));
            }
            let Some(dropped) = self.lines.pop_front() else { break };
            self.bytes -= size(&dropped);
        }
        true
    }

    fn into_result(self) -> QueryResult {
        QueryResult { lines: self.lines.into(), truncated: self.truncated }
    }
}

fn size(line: &LogLine) -> usize {
    line.text.as_ref().or(line.b64.as_ref()).map_or(0, String::len)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_ignores_case_also_beyond_ascii_and_in_invalid_utf8() {
        let matches = |needle: &str, bytes: &[u8]| {
            let text = String::from_utf8(bytes.to_vec()).ok();
            let b64 = text.is_none().then(|| BASE64_STANDARD.encode(bytes));
            let replica_id = "rep_1".parse().unwrap();
            let line = LogLine { ts_us: 0, replica_id, stream: LogStream::Out, text, b64, partial: false };
            Filter { contains: Some(needle.to_owned()), streams: Vec::new() }.matches(&line)
        };
        assert!(matches("error", b"an ERROR"));
        assert!(matches("ÉCHEC", "un échec".as_bytes()));
        assert!(matches("error", b"caf\xe9: Error"));
        assert!(!matches("error", b"err or"));
        assert!(matches("error: no", b"\x1b[31mERROR\x1b[0m: no") && !matches("31m", b"\x1b[31mERROR"));
    }
}
