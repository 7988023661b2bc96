//! Serves the server's requests for replica logs (REQ-3). A query is answered once; a subscription lasts until it is
//! cancelled, its replicas are removed or the connection ends. Reading logs never blocks a container (R81).

pub(crate) mod stream;
mod subscription;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use host_drivers::docker::Engine;
use host_drivers::docker::logs::LogArchive;
use host_proto::Frame;
use host_proto::id::{QueryId, ReplicaId, SubscriptionId};
use host_proto::limits::MAX_LOG_QUERY_LINES;
use host_proto::message::{
    Direction, EndReason, ErrorCode, ErrorMessage, Intervals, LogLine, LogsEnded, LogsQuery, LogsResult,
    LogsSubscribe, ToAgent, ToServer,
};
use host_proto::records::RecordsRequest;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};

use crate::handles::{LinkHandle, Snapshot};
use crate::options::Options;
use subscription::Subscription;

/// Maximum batch size in bytes, small enough not to delay pings.
const MAX_BATCH_BYTES: usize = 64 * 1024;

const NO_ENGINE: &str = "the container engine is not responding";

const PRUNE_INTERVAL: Duration = Duration::from_hours(1);

/// Dependencies of the logs task.
#[derive(Clone)]
pub(crate) struct LogsDeps {
    pub(crate) engine: watch::Receiver<Option<Arc<Engine>>>,
    pub(crate) snapshot: watch::Receiver<Snapshot>,
    pub(crate) online: watch::Receiver<Option<Intervals>>,
    pub(crate) link: LinkHandle,
}

/// Owns all queries and subscriptions.
pub(crate) struct Logs {
    deps: LogsDeps,
    archive: LogArchive,
    options: Arc<Options>,
    tasks: JoinSet<()>,
    queries: HashMap<QueryId, AbortHandle>,
    subscriptions: HashMap<SubscriptionId, SubscriptionHandle>,
}

struct SubscriptionHandle {
    task: AbortHandle,
    acks: watch::Sender<u64>,
}

impl Logs {
    pub(crate) fn new(deps: LogsDeps, options: &Options) -> Self {
        Self {
            deps,
            archive: LogArchive::new(options.log_archive()),
            options: Arc::new(options.clone()),
            tasks: JoinSet::new(),
            queries: HashMap::new(),
            subscriptions: HashMap::new(),
        }
    }

    /// Runs until the request channel closes.
    pub(crate) async fn run(mut self, mut requests: mpsc::Receiver<Frame<ToAgent>>) {
        let mut online = self.deps.online.clone();
        let mut prune = tokio::time::interval(PRUNE_INTERVAL);
        loop {
            tokio::select! {
                _ = prune.tick() => {
                    let archive = self.archive.clone();
                    self.tasks.spawn_blocking(move || archive.prune());
                }
                request = requests.recv() => match request {
                    Some(frame) => self.handle_request(frame),
                    None => return,
                },
                changed = online.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    // Requests end with the connection; the server sends them again (REQ-13).
                    if online.borrow_and_update().is_none() {
                        self.tasks.abort_all();
                        self.queries.clear();
                        self.subscriptions.clear();
                    }
                }
                Some(_) = self.tasks.join_next() => {
                    self.queries.retain(|_, task| !task.is_finished());
                    self.subscriptions.retain(|_, following| !following.task.is_finished());
                }
            }
        }
    }

    fn handle_request(&mut self, frame: Frame<ToAgent>) {
        match frame.body {
            ToAgent::LogsQuery(query) => self.query(frame.id, query),
            ToAgent::ImageCheck(check) => {
                self.tasks.spawn(crate::images::check(self.deps.clone(), frame.id, check.image));
            }
            ToAgent::VolumeCheck(check) => {
                self.tasks.spawn(crate::volume_check::answer(self.deps.clone(), frame.id, check));
            }
            ToAgent::RecordsRequest(RecordsRequest { request_id, server_backups: Some(backups), .. }) => {
                let (link, options) = (self.deps.link.clone(), self.options.clone());
                self.tasks.spawn(async move {
                    let result = crate::records::server_backups::answer(&options, request_id, &backups).await;
                    link.respond(frame.id, ToServer::RecordsResult(result));
                });
            }
            ToAgent::RecordsRequest(request) => {
                let (link, directory) = (self.deps.link.clone(), self.options.records());
                self.tasks.spawn_blocking(move || {
                    link.respond(
                        frame.id,
                        ToServer::RecordsResult(crate::records::answer(&directory, &request)),
                    );
                });
            }
            ToAgent::LogsCancel(cancel) => {
                if let Some(task) = self.queries.remove(&cancel.query_id) {
                    task.abort();
                }
            }
            ToAgent::LogsSubscribe(subscribe) => self.subscribe(subscribe),
            ToAgent::LogsAck(ack) => {
                if let Some(handle) = self.subscriptions.get(&ack.subscription_id) {
                    handle.acks.send_if_modified(|acked| {
                        let newer = ack.seq > *acked;
                        *acked = ack.seq.max(*acked);
                        newer
                    });
                }
            }
            ToAgent::LogsUnsubscribe(unsubscribe) => self.unsubscribe(unsubscribe.subscription_id),
            _ => {
                let error = ErrorMessage {
                    code: ErrorCode::UnsupportedType,
                    message: "not supported by this agent".to_owned(),
                    fatal: false,
                    retry_after_ms: None,
                };
                if frame.id.is_some() {
                    self.deps.link.respond(frame.id, ToServer::Error(error));
                }
            }
        }
    }

    /// A repeated query id is ignored, so the query runs only once (REQ-12).
    fn query(&mut self, reply_to: Option<String>, query: LogsQuery) {
        if self.queries.contains_key(&query.query_id) {
            return;
        }
        let id = query.query_id.clone();
        let task = self.tasks.spawn(run_query(self.deps.clone(), self.archive.clone(), reply_to, query));
        self.queries.insert(id, task);
    }

    fn subscribe(&mut self, subscribe: LogsSubscribe) {
        let id = subscribe.subscription_id.clone();
        if self.subscriptions.contains_key(&id) {
            return;
        }
        let (acks, acked) = watch::channel(0);
        let task = self.tasks.spawn(Subscription::new(self.deps.clone(), subscribe, acked).run());
        self.subscriptions.insert(id, SubscriptionHandle { task, acks });
    }

    fn unsubscribe(&mut self, id: SubscriptionId) {
        if let Some(handle) = self.subscriptions.remove(&id) {
            handle.task.abort();
            let ended = LogsEnded { subscription_id: id, reason: EndReason::Unsubscribed, message: None };
            self.deps.link.send(ToServer::LogsEnded(ended));
        }
    }
}

/// Returns a replica's container id from the latest snapshot.
pub(crate) fn container_of(snapshot: &Snapshot, replica: &ReplicaId) -> Option<String> {
    let replicas = snapshot.replicas.as_deref().unwrap_or_default();
    replicas.iter().find(|report| report.replica_id == *replica)?.container_id.clone()
}

/// The containers of those replicas that have one, or `None` before the engine has listed them.
fn containers_of(snapshot: &Snapshot, replicas: &[ReplicaId]) -> Option<Vec<(ReplicaId, String)>> {
    snapshot.replicas.as_ref()?;
    Some(replicas.iter().filter_map(|id| Some((id.clone(), container_of(snapshot, id)?))).collect())
}

async fn run_query(deps: LogsDeps, archive: LogArchive, reply_to: Option<String>, mut query: LogsQuery) {
    query.limit = query.limit.clamp(1, MAX_LOG_QUERY_LINES);
    let mut lines = Vec::new();
    let (mut reasons, mut containers) = (Vec::new(), Vec::new());
    let engine = deps.engine.borrow().clone();
    let existing = containers_of(&deps.snapshot.borrow(), &query.replica_ids);
    if let Some((engine, existing)) = engine.zip(existing) {
        for (replica, container) in existing {
            match engine.read_logs(&replica, &container, &query).await {
                // A container that was just removed has its lines in the archive.
                Ok(read) if read.lines.is_empty() => {}
                Ok(read) => {
                    lines.extend(read.lines);
                    reasons.extend(read.truncated);
                    containers.push(container);
                }
                Err(error) => reasons.push(error.text),
            }
        }
    } else {
        reasons.push(NO_ENGINE.to_owned());
    }
    let archive_query = query.clone();
    let archived = tokio::task::spawn_blocking(move || archive.read(&archive_query, &containers)).await;
    lines.extend(archived.unwrap_or_default());
    limit(&mut lines, &query);
    let reason = (!reasons.is_empty()).then(|| reasons.join("; "));
    let batches = batches(lines);
    let last = batches.len() - 1;
    for (number, lines) in batches.into_iter().enumerate() {
        let eof = number == last;
        let result = LogsResult {
            query_id: query.query_id.clone(),
            seq: number as u64,
            lines,
            eof,
            truncated_reason: reason.clone().filter(|_| eof),
        };
        deps.link.respond(reply_to.clone(), ToServer::LogsResult(result));
    }
}

/// Sorts the lines by time and keeps `limit` of them from the requested end.
fn limit(lines: &mut Vec<LogLine>, query: &LogsQuery) {
    lines.sort_by_key(|line| line.ts_us);
    let max = usize::try_from(query.limit).unwrap_or(usize::MAX);
    match query.direction {
        Direction::Forward => lines.truncate(max),
        Direction::Backward | Direction::Unknown => {
            lines.drain(..lines.len().saturating_sub(max));
        }
    }
}

/// Splits lines into at least one batch, each small enough not to delay other messages.
fn batches(lines: Vec<LogLine>) -> Vec<Vec<LogLine>> {
    let mut batches = vec![Vec::new()];
    let mut size = 0;
    for line in lines {
        let length = size_of_line(&line);
        if size + length > MAX_BATCH_BYTES && size > 0 {
            batches.push(Vec::new());
            size = 0;
        }
        size += length;
        if let Some(batch) = batches.last_mut() {
            batch.push(line);
        }
    }
    batches
}

/// Returns the approximate encoded size of a line.
fn size_of_line(line: &LogLine) -> usize {
    let text = line.text.as_ref().or(line.b64.as_ref()).map_or(0, String::len);
    text + line.replica_id.as_str().len() + 80
}

#[cfg(test)]
mod tests;
