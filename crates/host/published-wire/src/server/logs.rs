//! Logs and events. The format selects logs by service and by expression, so lines are also filtered here.

use std::collections::{BTreeSet, VecDeque};

use host_proto::ToServer;
use host_proto::id::ReplicaId;
use host_proto::limits::{MAX_LOG_BATCH_BYTES, MAX_LOG_LINE_BYTES, MAX_LOG_QUERY_LINES};
use host_proto::message::{
    EndReason, HostLogLevel, HostLogLine, HostLogSource, HostLogsTail, LogLine, LogLines, LogStream,
    LogsEnded, LogsQuery, LogsResult, LogsSubscribe,
};

use super::ServerEdge;
use crate::format::{self, Record, micros, set, timestamp, unit_ns};

/// Maximum number of queries that wait for their result.
const MAX_QUERIES: usize = 64;
/// The year 2100, for a query without an end. A host could take 0 literally.
const NEVER_US: u64 = 4_102_444_800_000_000;

/// A start and an end in Unix microseconds.
type Period = [Option<u64>; 2];

#[derive(Debug, Default)]
pub(super) struct Requests {
    queries: VecDeque<LogsQuery>,
    /// Each with the number of its last batch.
    subscriptions: Vec<(LogsSubscribe, u64)>,
}

/// The lines of these replicas that contain a text, oldest first.
fn select(records: Vec<Record>, replicas: &[ReplicaId], contains: Option<&str>) -> Vec<LogLine> {
    let needle = contains.unwrap_or_default().to_lowercase();
    let line = |mut it: Record| {
        let replica_id = replicas.iter().find(|id| id.as_str() == it.rep)?.clone();
        let stream = if it.stream == "stderr" { LogStream::Err } else { LogStream::Out };
        it.msg.truncate(it.msg.floor_char_boundary(MAX_LOG_LINE_BYTES));
        let text = Some(Some(it.msg).filter(|text| text.to_lowercase().contains(&needle))?);
        Some(LogLine { ts_us: micros(it.ts), replica_id, stream, text, b64: None, partial: false })
    };
    let mut lines: Vec<_> = records.into_iter().filter_map(line).collect();
    lines.sort_by_key(|it| it.ts_us);
    lines
}

/// Takes the lines that fit into one message to the session.
fn batch(lines: &mut Vec<LogLine>) -> Vec<LogLine> {
    let mut size = 0;
    let count = lines.iter().take_while(|it| {
        size += it.text.as_ref().map_or(0, String::len) + 128;
        size < MAX_LOG_BATCH_BYTES
    });
    let count = count.count();
    lines.drain(..count).collect()
}

impl ServerEdge {
    /// Times are in the host's own unit.
    fn query(&self, replicas: &[ReplicaId], [since_us, until_us]: Period, limit: u32) -> format::LogsQuery {
        let services = replicas.iter().filter_map(|it| self.spec(it)).map(|it| it.service_id.to_string());
        let service_ids = BTreeSet::from_iter(services).into_iter().collect();
        let convert = |time_us: u64| timestamp(time_us.saturating_mul(1000) / unit_ns(self.known.clock));
        let (since, until) = (since_us.map_or(0, convert), convert(until_us.unwrap_or(NEVER_US)));
        let (limit, streams) =
            (limit.min(MAX_LOG_QUERY_LINES), ["stdout", "stderr"].map(str::to_owned).into());
        format::LogsQuery { service_ids, since, until, limit, streams, ..format::LogsQuery::default() }
    }

    pub(super) fn query_logs(&mut self, request: LogsQuery) {
        // The host's limit also counts lines that are left out here.
        let mut query = self.query(&request.replica_ids, [request.since_us, request.until_us], u32::MAX);
        query.filter = crate::log_filter::for_text(request.contains.as_deref().unwrap_or_default());
        self.channel.request(request.query_id.as_str(), &query);
        self.known.logs.queries.push_front(request);
        self.known.logs.queries.truncate(MAX_QUERIES);
    }

    /// A result without `ref` answers the oldest query.
    pub(super) fn logs_result(&mut self, result: format::LogsResult, request: &str) {
        let queries = &mut self.known.logs.queries;
        let position = queries.iter().rposition(|it| request.is_empty() || it.query_id.as_str() == request);
        let Some(query) = position.and_then(|it| queries.remove(it)) else { return };
        let mut all = select(result.lines, &query.replica_ids, query.contains.as_deref());
        all.drain(..all.len().saturating_sub(query.limit as usize));
        let is_short = result.truncated && all.len() < query.limit as usize;
        for seq in 0.. {
            let (query_id, lines, eof) = (query.query_id.clone(), batch(&mut all), all.is_empty());
            let truncated_reason = (eof && is_short).then(|| "its result was truncated".to_owned());
            self.channel.notify(ToServer::LogsResult(LogsResult {
                query_id,
                seq,
                lines,
                eof,
                truncated_reason,
            }));
            if eof {
                break;
            }
        }
    }

    pub(super) fn subscribe(&mut self, request: LogsSubscribe) {
        // A limit of 0 could mean the host's default.
        let since = request.since_us.or((request.tail == 0).then_some(self.channel.now * 1000));
        let limit = request.tail.saturating_mul(u32::try_from(request.replica_ids.len()).unwrap_or(1));
        let (sub_id, query) =
            (request.subscription_id.to_string(), self.query(&request.replica_ids, [since, None], limit));
        self.channel.request(request.subscription_id.as_str(), &format::LogsSubscribe { sub_id, query });
        self.known.logs.subscriptions.push((request, 0));
    }

    pub(super) fn log_lines(&mut self, mut message: format::LogLines) {
        let subscriptions = &mut self.known.logs.subscriptions;
        let found = subscriptions.iter_mut().find(|it| it.0.subscription_id.as_str() == message.sub_id);
        let Some((request, seq)) = found else { return };
        let mut all = select(message.lines, &request.replica_ids, request.contains.as_deref());
        while !all.is_empty() || message.dropped > 0 {
            let (subscription_id, dropped) =
                (request.subscription_id.clone(), std::mem::take(&mut message.dropped));
            *seq += 1;
            let lines = LogLines { subscription_id, seq: *seq, lines: batch(&mut all), dropped };
            self.channel.notify(ToServer::LogLines(lines));
        }
    }

    /// Ends a subscription for the server, or with the host's error.
    pub(super) fn end_subscription(&mut self, id: &str, error: Option<String>) {
        let ended =
            self.known.logs.subscriptions.extract_if(.., |it| it.0.subscription_id.as_str() == id).next();
        if let (Some((LogsSubscribe { subscription_id, .. }, _)), message @ Some(_)) = (ended, error) {
            let ended = LogsEnded { subscription_id, reason: EndReason::Error, message };
            return self.channel.notify(ToServer::LogsEnded(ended));
        }
        self.channel.reply(id, &format::LogsUnsubscribe { sub_id: id.to_owned() });
    }

    pub(super) fn event(&mut self, it: &format::Event) {
        if it.kind == "upgrade.failed" {
            self.known.upgrade.1 = Some(it.text.clone());
        }
        let is_error = matches!(it.kind.as_str(), "oom" | "disk.critical" | "upgrade.failed");
        let (level, msg) =
            (if is_error { "error" } else { "warn" }.to_owned(), format!("{}: {}", it.kind, it.text));
        self.host_logs(vec![Record {
            ts: it.at,
            rep: it.replica_id.clone(),
            level,
            msg,
            ..Record::default()
        }]);
    }

    /// Shows an operator a problem of the connection.
    pub(super) fn log_error(&mut self, msg: String) {
        self.host_logs(vec![Record { level: "error".to_owned(), msg, ..Record::default() }]);
    }

    /// The server drops the lines that a tail repeats.
    pub(super) fn host_logs(&mut self, records: Vec<Record>) {
        let line = |it: Record| {
            let (ts_us, replica_id) =
                (set(micros(it.ts)).unwrap_or(self.channel.now * 1000), it.rep.parse().ok());
            let source = if replica_id.is_some() { HostLogSource::Replica } else { HostLogSource::Agent };
            let level = match it.level.as_str() {
                "error" | "fatal" => HostLogLevel::Error,
                "warn" | "warning" => HostLogLevel::Warn,
                _ => HostLogLevel::Deploy,
            };
            HostLogLine { ts_us, level, source, replica_id, release_id: None, text: it.msg }
        };
        let lines = records.into_iter().map(line).collect();
        self.channel.notify(ToServer::HostLogsTail(HostLogsTail { seq: 1, lines }));
    }
}
