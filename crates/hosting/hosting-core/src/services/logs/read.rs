//! Reads past log lines from hosts, merged by time and masked, and records every gap.
//!
//! A stream carries a log of any length in one pass. A query returns only the last lines, but lets the host find them.
//! Queries also stand in for streams on hosts that have none.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use futures_util::future::join_all;
use host_proto::id::{HostId, QueryId, ReplicaId};
use host_proto::limits::MAX_LOG_QUERY_LINES;
use host_proto::log_stream::{self, Decoder, LogsOpen, Merge, Source};
use host_proto::message::{Direction, LogLine, LogsQuery, ToAgent};
use host_proto::stream::{Payload, Stream};
use host_proto::{Frame, ToServer};
use server_base::clock;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::{LogSelection, QUEUE_CAPACITY};
use crate::live::LinkCommand;
use crate::services::Services;
use crate::services::allocate::{random, unsigned_millis};

/// Timeout for a host to answer a query or to open a stream.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

/// Lines that a host has not delivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gap {
    /// The host's name.
    host: String,
    cause: Cause,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Cause {
    Disconnected,
    NoAnswer,
    Failed(String),
    /// A query has reached its limit, with its oldest line at this time.
    QueryLimit {
        oldest_us: u64,
    },
}

impl Cause {
    fn failed(error: impl fmt::Display) -> Self {
        Self::Failed(error.to_string())
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = &self.host;
        match &self.cause {
            Cause::Disconnected => write!(
                f,
                "{host} is not connected; its logs are missing, but muster hosts log {host} has the last errors"
            ),
            Cause::NoAnswer => write!(f, "{host} did not answer in time; its logs are missing"),
            Cause::Failed(reason) => write!(f, "{host} sent only part of its logs: {reason}"),
            Cause::QueryLimit { oldest_us } => write!(
                f,
                "the agent on {host} sends at most {MAX_LOG_QUERY_LINES} lines of a service, so those until {} are \
                 missing; read again until then, or see muster hosts upgrade",
                clock::rfc3339_micros(*oldest_us)
            ),
        }
    }
}

/// The last lines of a selection.
#[derive(Debug)]
pub struct LogQueryResult {
    pub lines: Vec<LogLine>,
    pub gaps: Vec<Gap>,
}

/// The lines of a selection, oldest first. Dropping it stops the hosts' reads.
pub struct LogReader {
    merge: Merge<HostLog>,
    selection: LogSelection,
    gaps: Vec<Gap>,
}

impl LogReader {
    /// The next lines, or `None` at the end.
    pub async fn next_batch(&mut self) -> Option<Vec<LogLine>> {
        loop {
            let mut lines = self.merge.next_batch().await?;
            self.selection.mask(&mut lines);
            if !lines.is_empty() {
                return Some(lines);
            }
        }
    }

    pub fn into_gaps(mut self) -> Vec<Gap> {
        self.gaps.extend(self.merge.into_errors());
        self.gaps.dedup();
        self.gaps
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Transport {
    Query,
    Stream,
}

enum HostLog {
    Queried(Vec<LogLine>),
    Streamed { host: String, stream: Stream, decoder: Decoder },
}

impl Source for HostLog {
    type Error = Gap;

    async fn next_batch(&mut self) -> Result<Vec<LogLine>, Gap> {
        match self {
            Self::Queried(lines) => Ok(std::mem::take(lines)),
            Self::Streamed { host, stream, decoder } => {
                receive(stream, decoder).await.map_err(|cause| Gap { host: host.clone(), cause })
            }
        }
    }
}

/// The next lines of a stream, or none at its end.
async fn receive(stream: &Stream, decoder: &mut Decoder) -> Result<Vec<LogLine>, Cause> {
    loop {
        let lines = match stream.recv().await.map_err(Cause::failed)? {
            Payload::Data(_, data) => decoder.decode(&data).map_err(Cause::failed)?,
            Payload::Exit(_) => return decoder.finish().map(|()| Vec::new()).map_err(Cause::failed),
            _ => continue,
        };
        if !lines.is_empty() {
            return Ok(lines);
        }
    }
}

impl Services {
    /// Reads all lines of a selection. With `tail`, it reads at least that many last lines of each service.
    pub async fn read_logs(&self, selection: &LogSelection, tail: Option<u32>) -> LogReader {
        self.open_logs(selection, tail, Transport::Stream).await
    }

    /// Returns the last `selection.limit` lines.
    pub async fn query_logs(&self, selection: &LogSelection) -> LogQueryResult {
        let limit = selection.limit as usize;
        let transport = if selection.searches_on_server() { Transport::Stream } else { Transport::Query };
        let mut reader = self.open_logs(selection, Some(selection.limit), transport).await;
        let mut lines = Vec::new();
        while let Some(batch) = reader.next_batch().await {
            lines.extend(batch);
            keep_last(&mut lines, limit);
        }
        let mut gaps = reader.into_gaps();
        // A full result has no room for older lines, so they are not missing.
        if let Some(first) = lines.first().filter(|_| lines.len() == limit) {
            gaps.retain(
                |gap| !matches!(gap.cause, Cause::QueryLimit { oldest_us } if oldest_us <= first.ts_us),
            );
        }
        LogQueryResult { lines, gaps }
    }

    async fn open_logs(
        &self,
        selection: &LogSelection,
        tail: Option<u32>,
        transport: Transport,
    ) -> LogReader {
        // A host cannot tell which of its lines will match once they are masked.
        let tail = tail.filter(|_| !selection.searches_on_server());
        let mut opening = Vec::new();
        for (host, replicas) in &selection.replicas {
            opening.push(self.open_host_log(HostRequest { host, replicas, selection, tail }, transport));
        }
        let mut logs = Vec::new();
        let mut gaps = Vec::new();
        for (log, own_gaps) in join_all(opening).await {
            logs.push(log);
            gaps.extend(own_gaps);
        }
        LogReader { merge: Merge::new(logs), selection: selection.clone(), gaps }
    }

    async fn open_host_log(&self, request: HostRequest<'_>, transport: Transport) -> (HostLog, Vec<Gap>) {
        let host = request.host_name();
        let mut lines = Vec::new();
        let mut causes = Vec::new();
        if transport == Transport::Stream && self.live.supports(request.host, log_stream::FEATURE) {
            match timeout(ANSWER_TIMEOUT, self.open_log_stream(request)).await {
                Ok(Ok(stream)) => {
                    let decoder = Decoder::new(request.replicas.to_vec());
                    return (HostLog::Streamed { host, stream, decoder }, Vec::new());
                }
                Ok(Err(cause)) => causes.push(cause),
                Err(_) => causes.push(Cause::NoAnswer),
            }
        } else if let Err(cause) = self.query_host(request, &mut lines, &mut causes).await {
            causes.push(cause);
        }
        lines.sort_by_key(|line: &LogLine| line.ts_us);
        (HostLog::Queried(lines), causes.into_iter().map(|cause| Gap { host: host.clone(), cause }).collect())
    }

    async fn open_log_stream(&self, request: HostRequest<'_>) -> Result<Stream, Cause> {
        let open = LogsOpen {
            stream_id: 0,
            replica_ids: request.replicas.to_vec(),
            since_us: request.selection.since_us,
            until_us: request.selection.until_us,
            contains: request.selection.search_on_host(),
            tail: request.tail,
        };
        let (reply, opened) = oneshot::channel();
        self.live
            .send_command(request.host, LinkCommand::OpenStream(Box::new(ToAgent::LogsOpen(open)), reply));
        let stream = opened.await.map_err(|_| self.silence_of(request.host))?.map_err(Cause::failed)?;
        // The first payload of a stream is `Opened`.
        stream.recv().await.map_err(Cause::failed)?;
        Ok(stream)
    }

    /// Adds the results of a host's queries to `lines` and `causes`, and stops at the first that it does not answer.
    async fn query_host(
        &self,
        request: HostRequest<'_>,
        lines: &mut Vec<LogLine>,
        causes: &mut Vec<Cause>,
    ) -> Result<(), Cause> {
        let wanted = request.tail.unwrap_or(u32::MAX);
        let limit = wanted.min(MAX_LOG_QUERY_LINES);
        for ((_, has_container), replica_ids) in request.query_groups() {
            let query_id = QueryId::generate(unsigned_millis(clock::now()), random().map_err(Cause::failed)?);
            let query = LogsQuery {
                query_id: query_id.clone(),
                replica_ids,
                since_us: request.selection.since_us,
                until_us: request.selection.until_us,
                direction: Direction::Backward,
                limit,
                contains: request.selection.search_on_host(),
                streams: Vec::new(),
            };
            let (responses, mut queue) = mpsc::channel(QUEUE_CAPACITY);
            let frame = Frame::request(query_id.to_string(), ToAgent::LogsQuery(query));
            self.live.send_command(request.host, LinkCommand::Request(Box::new(frame), Some(responses)));
            let Ok(Some(answer)) = timeout(ANSWER_TIMEOUT, collect(&query_id, limit, &mut queue)).await
            else {
                return Err(self.silence_of(request.host));
            };
            if !answer.is_contiguous {
                causes.push(Cause::failed("the server could not keep up"));
            } else if limit < wanted && answer.lines.len() == limit as usize {
                causes.push(Cause::QueryLimit { oldest_us: answer.lines[0].ts_us });
            } else if has_container && let Some(reason) = answer.truncated_reason {
                causes.push(Cause::Failed(reason));
            }
            lines.extend(answer.lines);
        }
        Ok(())
    }

    fn silence_of(&self, host: &HostId) -> Cause {
        if self.live.status(host).connected_at.is_some() { Cause::NoAnswer } else { Cause::Disconnected }
    }
}

/// One host's part of a read.
#[derive(Clone, Copy)]
struct HostRequest<'a> {
    host: &'a HostId,
    replicas: &'a [ReplicaId],
    selection: &'a LogSelection,
    tail: Option<u32>,
}

impl HostRequest<'_> {
    fn host_name(&self) -> String {
        let names = self.replicas.first().and_then(|id| self.selection.names.get(id.as_str()));
        names
            .map(|names| names.host.clone())
            .filter(|name| !name.is_empty())
            .unwrap_or_else(|| self.host.to_string())
    }

    /// The replicas of each query, by service and by whether they have a container. Agents without log streams call
    /// a result truncated if a replica has neither a container nor lines, which must not hide a real failure.
    fn query_groups(&self) -> BTreeMap<(String, bool), Vec<ReplicaId>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for id in self.replicas {
            let names = self.selection.names.get(id.as_str()).cloned().unwrap_or_default();
            groups.entry((names.service, names.has_container)).or_default().push(id.clone());
        }
        groups
    }
}

struct Answer {
    lines: Vec<LogLine>,
    truncated_reason: Option<String>,
    /// Whether every batch has arrived. A full queue drops them.
    is_contiguous: bool,
}

/// Collects the response to a query, keeping only the last `limit` lines.
async fn collect(query: &QueryId, limit: u32, queue: &mut mpsc::Receiver<ToServer>) -> Option<Answer> {
    let mut lines = Vec::new();
    let mut received = 0;
    while let Some(message) = queue.recv().await {
        if let ToServer::LogsResult(result) = message
            && result.query_id == *query
        {
            lines.extend(result.lines);
            keep_last(&mut lines, limit as usize);
            if result.eof {
                let is_contiguous = result.seq == received;
                return Some(Answer { lines, truncated_reason: result.truncated_reason, is_contiguous });
            }
            received += 1;
        }
    }
    None
}

fn keep_last(lines: &mut Vec<LogLine>, count: usize) {
    lines.drain(..lines.len().saturating_sub(count));
}
