//! Published log requests as ours. Ours have no filter expressions, so lines are filtered here, a page at a time.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use host_proto::ToAgent;
use host_proto::id::{QueryId, ReplicaId, ServiceId, SubscriptionId};
use host_proto::limits::{MAX_LOG_QUERY_LINES, MAX_LOG_TAIL_LINES, MAX_MESSAGE};
use host_proto::message::{
    HostLogLevel, HostLogLine, LogLine, LogLines, LogStream, LogsAck, LogsQuery, LogsResult, LogsUnsubscribe,
};
use serde_json::{Value, json};

use super::AgentEdge;
use crate::channel::{Envelope, parse};
use crate::format::{self, Record, micros, set, timestamp};
use crate::log_filter::Filter;
use crate::{Result, ids};

/// Maximum number of queries in progress and subscriptions.
const MAX_REQUESTS: usize = 256;
/// How many pages of lines a filtered query reads at most.
const MAX_PAGES: u32 = 40;
const STREAMS: [(&str, LogStream); 2] = [("stdout", LogStream::Out), ("stderr", LogStream::Err)];

#[derive(Debug, Default)]
pub(super) struct Logs {
    count: u64,
    queries: BTreeMap<QueryId, Query>,
    /// One for each service of a published subscription, with its `subId`, its request and its `deploymentId`.
    subscriptions: BTreeMap<SubscriptionId, ([String; 3], Filter)>,
}

#[derive(Debug)]
struct Query {
    request: String,
    limit: usize,
    filter: Filter,
    /// Our query for the current page. Pages go back in time.
    local: LogsQuery,
    page: Vec<LogLine>,
    pages_left: u32,
    /// The matching lines of the pages before.
    found: Vec<Record>,
}

impl Logs {
    /// Our query and our subscription in one, since each ignores the fields of the other.
    fn request(&mut self, query: &format::LogsQuery) -> Result<Value> {
        let streams = STREAMS.into_iter().filter(|(name, _)| query.streams.iter().any(|it| it == name));
        let streams: Vec<_> = streams.map(|(_, it)| it).collect();
        if streams.is_empty() != query.streams.is_empty() || !query.around.is_empty() {
            return Err("this agent has only the streams stdout and stderr, and no around".to_owned());
        } else if self.queries.len() + self.subscriptions.len() >= MAX_REQUESTS {
            return Err(format!("{MAX_REQUESTS} log requests are in progress"));
        }
        self.count += 1;
        Ok(json!({
            "query_id": format!("qry_{}", self.count), "subscription_id": format!("sub_{}", self.count),
            "since_us": set(micros(query.since)), "until_us": set(micros(query.until)),
            "limit": set(query.limit).unwrap_or(500).min(MAX_LOG_QUERY_LINES), "tail": query.limit.min(MAX_LOG_TAIL_LINES),
            "streams": streams, "replica_ids": [],
        }))
    }
}

impl AgentEdge {
    fn record(&self, replica: Option<&ReplicaId>, ts_us: u64, kind: [&str; 2], msg: String) -> Record {
        let report = replica.and_then(|it| self.reports.get(it));
        let ids = report.map(|it| (ids::published(&it.service_id), ids::published(&it.release_id)));
        let ((svc, dep), rep) = (ids.unwrap_or_default(), replica.map(ids::published).unwrap_or_default());
        let id = format!("{ts_us}-{:.8}", ids::digest(format!("{rep} {msg}").as_bytes()));
        let [stream, level] = kind.map(str::to_owned);
        Record { id, ts: timestamp(ts_us / 1000), svc, dep, rep, stream, level, msg }
    }

    fn line(&self, line: LogLine) -> Record {
        let bytes = line.b64.and_then(|it| BASE64_STANDARD.decode(it).ok()).unwrap_or_default();
        let text = line.text.unwrap_or_else(|| String::from_utf8_lossy(&bytes).into_owned());
        let kind = if line.stream == LogStream::Err { ["stderr", "error"] } else { ["stdout", "info"] };
        self.record(Some(&line.replica_id), line.ts_us, kind, text)
    }

    pub(super) fn query_logs(&mut self, request: &str, query: &format::LogsQuery) -> Result {
        let mut local: LogsQuery = parse(self.logs.request(query)?)?;
        for it in self.reports.values().filter(|it| it.container_id.is_some()) {
            let is_selected = query.service_ids.contains(&ids::published(&it.service_id))
                && set(&*query.deployment_id).is_none_or(|id| id == ids::published(&it.release_id));
            local.replica_ids.extend(is_selected.then(|| it.replica_id.clone()));
        }
        let limit = local.limit as usize;
        if !query.filter.is_empty() {
            local.limit = MAX_LOG_QUERY_LINES;
        }
        self.read_page(Query {
            request: request.to_owned(),
            limit,
            filter: Filter::parse(&query.filter),
            local,
            page: Vec::new(),
            pages_left: MAX_PAGES,
            found: Vec::new(),
        });
        Ok(())
    }

    fn read_page(&mut self, mut query: Query) {
        query.pages_left -= 1;
        self.channel.notify(ToAgent::LogsQuery(query.local.clone()));
        self.logs.queries.insert(query.local.query_id.clone(), query);
    }

    pub(super) fn logs_result(&mut self, result: LogsResult) {
        let Some(mut query) = self.logs.queries.remove(&result.query_id) else { return };
        query.page.extend(result.lines);
        if !result.eof {
            return self.logs.queries.extend([(result.query_id, query)]);
        }
        let has_more = query.page.len() >= query.local.limit as usize;
        query.local.until_us = query.page.first().map(|it| it.ts_us.saturating_sub(1));
        let records = query.page.drain(..).map(|it| self.line(it));
        query.found.splice(0..0, records.filter(|it| query.filter.matches(it)));
        if has_more && query.found.len() < query.limit && query.pages_left > 0 {
            return self.read_page(query);
        }
        let Query { request, limit, found: mut lines, .. } = query;
        lines.drain(..lines.len().saturating_sub(limit));
        // The result is one message, so the oldest lines may not fit.
        let mut size = 0;
        let cut = lines.iter().rposition(|it| {
            size += json!(it).to_string().len();
            size > MAX_MESSAGE / 2
        });
        let truncated =
            cut.is_some() || has_more || lines.len() >= limit || result.truncated_reason.is_some();
        let lines = lines.split_off(cut.unwrap_or(0));
        self.channel.reply(&request, &format::LogsResult { lines, truncated });
    }

    pub(super) fn subscribe(&mut self, request: &str, it: &format::LogsSubscribe) -> Result {
        for service in &it.query.service_ids {
            let mut local: host_proto::message::LogsSubscribe = parse(self.logs.request(&it.query)?)?;
            local.service_id = Some(ids::local::<ServiceId>("serviceIds", service)?);
            let entry = [&*it.sub_id, request, &it.query.deployment_id].map(str::to_owned);
            self.logs
                .subscriptions
                .insert(local.subscription_id.clone(), (entry, Filter::parse(&it.query.filter)));
            self.channel.notify(ToAgent::LogsSubscribe(local));
        }
        Ok(())
    }

    pub(super) fn unsubscribe(&mut self, end: &format::LogsUnsubscribe, message: &Envelope) {
        let is_meant = |_: &_, (it, _): &mut ([String; 3], Filter)| {
            super::tasks::names(&end.sub_id, message, [&it[0], &it[1]])
        };
        for (subscription_id, _) in self.logs.subscriptions.extract_if(.., is_meant) {
            self.channel.notify(ToAgent::LogsUnsubscribe(LogsUnsubscribe { subscription_id }));
        }
    }

    pub(super) fn log_lines(&mut self, LogLines { subscription_id, seq, lines, dropped }: LogLines) {
        let Some(([sub_id, request, dep], filter)) = self.logs.subscriptions.get(&subscription_id) else {
            return;
        };
        let lines = lines
            .into_iter()
            .map(|it| self.line(it))
            .filter(|it| dep.is_empty() || it.dep == *dep)
            .filter(|it| filter.matches(it));
        let batch = format::LogLines { sub_id: sub_id.clone(), lines: lines.collect(), dropped };
        self.channel.reply(request, &batch);
        self.channel.notify(ToAgent::LogsAck(LogsAck { subscription_id, seq }));
    }

    pub(super) fn host_logs(&mut self, lines: &[HostLogLine]) {
        let record = |it: &HostLogLine| {
            let level = match it.level {
                HostLogLevel::Error => "error",
                HostLogLevel::Warn => "warn",
                _ => "info",
            };
            self.record(it.replica_id.as_ref(), it.ts_us, ["system", level], it.text.clone())
        };
        let records: Vec<_> = lines.iter().map(record).collect();
        records.chunks(200).for_each(|it| self.channel.publish(&format::HostLogsTail { lines: it.to_vec() }));
    }
}
