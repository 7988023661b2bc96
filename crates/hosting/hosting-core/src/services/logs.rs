//! Streams replica logs from hosts to API clients (REQ-3). The server stores nothing; logs stay on the hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use host_proto::id::{HostId, QueryId, ReplicaId, SubscriptionId};
use host_proto::message::{
    Direction, LogLine, LogStream, LogsAck, LogsQuery, LogsSubscribe, LogsUnsubscribe, ToAgent,
};
use host_proto::{Frame, ToServer};
use hosting_model::states::OutputStream;
use server_base::clock;
use store::StoreError;
use tokio::sync::mpsc;

use crate::live::{LinkCommand, LiveHosts};
use crate::services::Services;
use crate::services::allocate::{random, unsigned_millis};
use crate::services::secret_values::SecretValues;

/// Timeout for a host to answer a query.
const QUERY_TIMEOUT: Duration = Duration::from_secs(15);
/// Number of messages buffered per host. Beyond that, lines are dropped and counted.
const QUEUE_CAPACITY: usize = 64;

/// Selects the replicas and lines to read.
#[derive(Clone)]
pub struct LogSelection {
    /// Replicas by host.
    pub replicas: BTreeMap<HostId, Vec<ReplicaId>>,
    /// By replica ID.
    pub names: BTreeMap<String, ReplicaNames>,
    pub since_us: Option<u64>,
    pub until_us: Option<u64>,
    pub contains: Option<String>,
    pub limit: u32,
    /// What the reader must not see.
    pub masked: SecretValues,
}

/// Where a line comes from.
#[derive(Debug, Clone, Default)]
pub struct ReplicaNames {
    /// Such as `web-1`.
    pub replica: String,
    pub host: String,
    pub release: Option<u32>,
}

/// The result of a log query.
#[derive(Debug, Default)]
pub struct LogQueryResult {
    pub lines: Vec<LogLine>,
    /// Hosts that did not respond.
    pub unresponsive: BTreeSet<HostId>,
    /// Set if a search has stopped before it reached the lines up to this time.
    pub unsearched_until_us: Option<u64>,
}

impl Services {
    /// Queries the hosts for log lines.
    pub async fn query_logs(&self, selection: &LogSelection) -> Result<LogQueryResult, StoreError> {
        if selection.contains != selection.search_on_host() {
            return self.search_masked(selection).await;
        }
        let mut output = self.query_hosts(selection).await?;
        selection.mask(&mut output.lines);
        Ok(output)
    }

    pub(super) async fn query_hosts(&self, selection: &LogSelection) -> Result<LogQueryResult, StoreError> {
        let mut pending = Vec::new();
        let mut output = LogQueryResult::default();
        for (host, replicas) in &selection.replicas {
            let query_id = QueryId::generate(unsigned_millis(clock::now()), random()?);
            let query = LogsQuery {
                query_id: query_id.clone(),
                replica_ids: replicas.clone(),
                since_us: selection.since_us,
                until_us: selection.until_us,
                direction: Direction::Backward,
                limit: selection.limit,
                contains: selection.search_on_host(),
                streams: Vec::new(),
            };
            let (responses, queue) = mpsc::channel(QUEUE_CAPACITY);
            let frame = Frame::request(query_id.to_string(), ToAgent::LogsQuery(query));
            if self.live.send_command(host, LinkCommand::Request(Box::new(frame), Some(responses))) {
                pending.push((host.clone(), query_id, queue));
            } else {
                output.unresponsive.insert(host.clone());
            }
        }
        let deadline = tokio::time::Instant::now() + QUERY_TIMEOUT;
        for (host, query_id, mut queue) in pending {
            match tokio::time::timeout_at(deadline, collect(&query_id, selection.limit, &mut queue)).await {
                Ok(Some(lines)) => output.lines.extend(lines),
                Ok(None) | Err(_) => drop(output.unresponsive.insert(host)),
            }
        }
        output.lines.sort_by_key(|line| line.ts_us);
        keep_last(&mut output.lines, selection.limit);
        Ok(output)
    }
}

/// Collects the response to a query, keeping only the last `limit` lines.
async fn collect(query: &QueryId, limit: u32, queue: &mut mpsc::Receiver<ToServer>) -> Option<Vec<LogLine>> {
    let mut lines = Vec::new();
    while let Some(message) = queue.recv().await {
        if let ToServer::LogsResult(result) = message
            && result.query_id == *query
        {
            lines.extend(result.lines);
            keep_last(&mut lines, limit);
            if result.eof {
                return Some(lines);
            }
        }
    }
    None
}

pub(super) fn keep_last(lines: &mut Vec<LogLine>, limit: u32) {
    let surplus = lines.len().saturating_sub(usize::try_from(limit).unwrap_or(usize::MAX));
    lines.drain(..surplus);
}

/// A subscription to replica logs on one host. Unsubscribes on drop.
pub struct LogSubscription {
    live: Arc<LiveHosts>,
    host: HostId,
    id: SubscriptionId,
    queue: mpsc::Receiver<ToServer>,
    selection: LogSelection,
}

/// An event from a log subscription.
pub enum SubscriptionEvent {
    /// A batch of lines, and the number of lines dropped before it.
    Lines(Vec<LogLine>, u64),
    /// The subscription has ended.
    Ended,
}

impl LogSubscription {
    /// Subscribes to logs. Returns `None` if the host is not connected.
    pub fn start(
        live: Arc<LiveHosts>,
        host: HostId,
        replicas: Vec<ReplicaId>,
        tail: u32,
        selection: &LogSelection,
    ) -> Result<Option<Self>, StoreError> {
        let id = SubscriptionId::generate(unsigned_millis(clock::now()), random()?);
        let subscribe = LogsSubscribe {
            subscription_id: id.clone(),
            replica_ids: replicas,
            service_id: None,
            tail,
            since_us: selection.since_us,
            contains: selection.search_on_host(),
            streams: Vec::new(),
            window_batches: 8,
        };
        let (responses, queue) = mpsc::channel(QUEUE_CAPACITY);
        let frame = Frame::request(id.to_string(), ToAgent::LogsSubscribe(subscribe));
        let is_sent = live.send_command(&host, LinkCommand::Request(Box::new(frame), Some(responses)));
        Ok(is_sent.then(|| Self { live, host, id, queue, selection: selection.clone() }))
    }

    /// Waits for the next event.
    pub async fn next(&mut self) -> SubscriptionEvent {
        while let Some(message) = self.queue.recv().await {
            match message {
                ToServer::LogLines(mut batch) if batch.subscription_id == self.id => {
                    let ack = LogsAck { subscription_id: self.id.clone(), seq: batch.seq };
                    self.send(ToAgent::LogsAck(ack));
                    self.selection.mask(&mut batch.lines);
                    return SubscriptionEvent::Lines(batch.lines, batch.dropped);
                }
                ToServer::LogsEnded(ended) if ended.subscription_id == self.id => {
                    return SubscriptionEvent::Ended;
                }
                _ => {}
            }
        }
        SubscriptionEvent::Ended
    }

    fn send(&self, message: ToAgent) {
        self.live
            .send_command(&self.host, LinkCommand::Request(Box::new(Frame::notification(message)), None));
    }
}

impl Drop for LogSubscription {
    fn drop(&mut self) {
        self.send(ToAgent::LogsUnsubscribe(LogsUnsubscribe { subscription_id: self.id.clone() }));
    }
}

/// Converts a log line to its API representation.
pub fn line_json(line: &LogLine, names: &BTreeMap<String, ReplicaNames>) -> hosting_api::services::LogLine {
    let ReplicaNames { replica, host, release } =
        names.get(line.replica_id.as_str()).cloned().unwrap_or_default();
    hosting_api::services::LogLine {
        at: clock::rfc3339_micros(line.ts_us),
        replica,
        host,
        stream: if line.stream == LogStream::Err { OutputStream::Err } else { OutputStream::Out }.into(),
        text: line_text(line),
        release,
    }
}

pub(super) fn line_text(line: &LogLine) -> String {
    match (&line.text, &line.b64) {
        (Some(text), _) => text.clone(),
        (None, Some(b64)) => String::from_utf8_lossy(&STANDARD.decode(b64).unwrap_or_default()).into_owned(),
        (None, None) => String::new(),
    }
}
