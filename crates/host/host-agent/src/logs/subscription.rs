//! A log subscription: follows its current and future replicas and sends their lines in batches. When the window of
//! unacknowledged batches is full, lines are dropped and counted (R81).

use std::collections::BTreeMap;
use std::time::Duration;

use host_drivers::docker::logs::{Filter, FollowEvent, Follower};
use host_proto::id::ReplicaId;
use host_proto::message::{EndReason, LogLine, LogLines, LogsEnded, LogsSubscribe, ToServer};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{LogsDeps, MAX_BATCH_BYTES, size_of_line};

/// Lines within this interval are sent in one batch.
const BATCH_INTERVAL: Duration = Duration::from_millis(50);
/// Capacity of the channel from the followers to the batch.
const CHANNEL_CAPACITY: usize = 1024;
/// How long a full window pauses reading before lines are dropped.
const ACK_TIMEOUT: Duration = Duration::from_secs(5);
/// Allowed range of the requested window.
const WINDOW: std::ops::RangeInclusive<u32> = 1..=64;

pub(super) struct Subscription {
    deps: LogsDeps,
    request: LogsSubscribe,
    acked: watch::Receiver<u64>,
    /// The container being followed for each replica.
    followed: BTreeMap<ReplicaId, String>,
    followers: JoinSet<(ReplicaId, String)>,
    batch: Vec<LogLine>,
    /// When the current batch is sent.
    flush_at: Instant,
    size: usize,
    sent: u64,
    dropped: u64,
    /// Whether following has started. Replicas that appear later are read from their first line.
    started: bool,
}

impl Subscription {
    pub(super) fn new(deps: LogsDeps, request: LogsSubscribe, acked: watch::Receiver<u64>) -> Self {
        Self {
            deps,
            request,
            acked,
            followed: BTreeMap::new(),
            followers: JoinSet::new(),
            batch: Vec::new(),
            flush_at: Instant::now(),
            size: 0,
            sent: 0,
            dropped: 0,
            started: false,
        }
    }

    pub(super) async fn run(mut self) {
        let (lines, mut line_rx) = mpsc::channel(CHANNEL_CAPACITY);
        let (mut snapshot, mut engine) = (self.deps.snapshot.clone(), self.deps.engine.clone());
        // Mark the current values as seen. Otherwise they would look like an engine change and replay every log from
        // the start.
        let _ = (snapshot.borrow_and_update(), engine.borrow_and_update());
        self.follow(&lines);
        loop {
            let flush_timer = tokio::time::sleep_until(self.flush_at);
            tokio::select! {
                Some(line) = line_rx.recv() => self.push_line(line).await,
                Some(gone) = self.followers.join_next() => {
                    if let Ok((replica, container)) = gone {
                        self.followed.retain(|id, held| *id != replica || *held != container);
                    }
                    if self.is_finished() {
                        while let Ok(line) = line_rx.try_recv() {
                            self.push_line(line).await;
                        }
                        return self.end().await;
                    }
                }
                changed = snapshot.changed() => {
                    if changed.is_err() { return }
                    self.follow(&lines);
                }
                changed = engine.changed() => {
                    if changed.is_err() { return }
                    self.followers.abort_all();
                    self.followed.clear();
                    self.follow(&lines);
                }
                () = flush_timer, if !self.batch.is_empty() || self.dropped > 0 => self.flush().await,
            }
        }
    }

    /// Starts a follower for each container that has none.
    fn follow(&mut self, lines: &mpsc::Sender<LogLine>) {
        let Some(engine) = self.deps.engine.borrow().clone() else { return };
        let requested = self.requested_containers();
        let first = !std::mem::replace(&mut self.started, true);
        for (replica, container) in requested {
            if self.followed.get(&replica) == Some(&container) {
                continue;
            }
            let start = if first { (self.request.tail, self.request.since_us) } else { (u32::MAX, None) };
            let filter =
                Filter { contains: self.request.contains.clone(), streams: self.request.streams.clone() };
            let mut follower =
                Follower::new(engine.clone(), replica.clone(), container.clone(), start, filter);
            self.followed.insert(replica.clone(), container.clone());
            let lines = lines.clone();
            self.followers.spawn(async move {
                while let FollowEvent::Line(line) = follower.next().await {
                    if lines.send(line).await.is_err() {
                        break;
                    }
                }
                (replica, container)
            });
        }
    }

    /// Returns the containers of the requested replicas.
    fn requested_containers(&self) -> Vec<(ReplicaId, String)> {
        let snapshot = self.deps.snapshot.borrow();
        let reports = snapshot.replicas.as_deref().unwrap_or_default();
        let matching = reports.iter().filter(|report| {
            self.request.replica_ids.contains(&report.replica_id)
                || self.request.service_id.as_ref() == Some(&report.service_id)
        });
        matching
            .filter_map(|report| Some((report.replica_id.clone(), report.container_id.clone()?)))
            .collect()
    }

    async fn push_line(&mut self, line: LogLine) {
        let length = size_of_line(&line);
        if self.size + length > MAX_BATCH_BYTES {
            self.flush().await;
        }
        if self.batch.is_empty() {
            self.flush_at = Instant::now() + BATCH_INTERVAL;
        }
        self.size += length;
        self.batch.push(line);
    }

    /// Sends the batch, or drops it if the server has not acknowledged earlier ones.
    async fn flush(&mut self) {
        let lines = std::mem::take(&mut self.batch);
        self.size = 0;
        let window = u64::from(self.request.window_batches.clamp(*WINDOW.start(), *WINDOW.end()));
        let wait = if self.dropped == 0 { ACK_TIMEOUT } else { Duration::ZERO };
        let sent = self.sent;
        let has_room = |acked: &u64| sent.saturating_sub(*acked) < window;
        if tokio::time::timeout(wait, self.acked.wait_for(has_room)).await.is_err() {
            // The count is sent as soon as there is room, even if no further line comes.
            self.flush_at = Instant::now() + BATCH_INTERVAL;
            self.dropped += lines.len() as u64;
            return;
        }
        self.sent += 1;
        let batch = LogLines {
            subscription_id: self.request.subscription_id.clone(),
            seq: self.sent,
            lines,
            dropped: std::mem::take(&mut self.dropped),
        };
        self.deps.link.send(ToServer::LogLines(batch));
    }

    /// Whether no more lines can come. A service subscription never ends, since it can gain replicas.
    fn is_finished(&self) -> bool {
        self.request.service_id.is_none()
            && self.followed.is_empty()
            && self.requested_containers().is_empty()
    }

    async fn end(mut self) {
        while !self.batch.is_empty() || self.dropped > 0 {
            tokio::time::sleep_until(self.flush_at).await;
            self.flush().await;
        }
        let ended = LogsEnded {
            subscription_id: self.request.subscription_id.clone(),
            reason: EndReason::ReplicaRemoved,
            message: None,
        };
        self.deps.link.send(ToServer::LogsEnded(ended));
    }
}
