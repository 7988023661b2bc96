//! Streams replica logs from hosts to API clients (REQ-3). The server stores nothing; logs stay on the hosts.

mod read;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use host_proto::id::{HostId, ReplicaId, SubscriptionId};
use host_proto::message::{LogLine, LogStream, LogsAck, LogsSubscribe, LogsUnsubscribe, ToAgent};
use host_proto::{Frame, ToServer};
use hosting_model::states::OutputStream;
pub use read::{Gap, LogQueryResult, LogReader};
use server_base::clock;
use store::StoreError;
use tokio::sync::mpsc;

use crate::live::{LinkCommand, LiveHosts};
use crate::services::allocate::{random, unsigned_millis};
use crate::services::secret_values::SecretValues;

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
    pub service: String,
    /// Whether its host has reported a container for it.
    pub has_container: bool,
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
    let ReplicaNames { replica, host, release, .. } =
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

/// Writes lines as JSON lines. A replica's lines mostly differ only in their text and microseconds, so it reuses the
/// rest of the previous one.
pub struct LineEncoder {
    names: BTreeMap<String, ReplicaNames>,
    /// Each replica's previous line, with its second and stream.
    previous: BTreeMap<ReplicaId, ((u64, LogStream), hosting_api::services::LogLine)>,
}

impl LineEncoder {
    pub const fn new(names: BTreeMap<String, ReplicaNames>) -> Self {
        Self { names, previous: BTreeMap::new() }
    }

    pub fn encode(&mut self, lines: Vec<LogLine>) -> Vec<u8> {
        let mut bytes = Vec::new();
        for mut line in lines {
            let key = (line.ts_us / 1_000_000, line.stream);
            // Neither a `String` nor a `Vec` fails to be written to.
            if let Some((previous_key, json)) = self.previous.get_mut(&line.replica_id)
                && *previous_key == key
            {
                json.at.truncate(json.at.len().saturating_sub("123456Z".len()));
                let _ = write!(json.at, "{:06}Z", line.ts_us % 1_000_000);
                json.text = line.text.take().unwrap_or_else(|| line_text(&line));
                let _ = serde_json::to_writer(&mut bytes, &*json);
            } else {
                let json = line_json(&line, &self.names);
                let _ = serde_json::to_writer(&mut bytes, &json);
                self.previous.insert(line.replica_id, (key, json));
            }
            bytes.push(b'\n');
        }
        bytes
    }
}

pub(super) fn line_text(line: &LogLine) -> String {
    match (&line.text, &line.b64) {
        (Some(text), _) => text.clone(),
        (None, Some(b64)) => String::from_utf8_lossy(&STANDARD.decode(b64).unwrap_or_default()).into_owned(),
        (None, None) => String::new(),
    }
}
