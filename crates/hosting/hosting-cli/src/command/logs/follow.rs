//! Follows logs with one stream per service, which is reopened when it breaks or the replicas change. Lines that a
//! reopened stream replays are printed once.

use std::collections::hash_map::DefaultHasher;
use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use api_base::ClientError;
use cli_base::command::audit::parse_time;
use cli_base::failure::Failure;
use cli_base::output;
use cli_base::output::sanitize;
use hosting_api::Client;
use hosting_api::client::hosting::{LogEvent, LogQuery};
use hosting_api::services::{LogLine, Service};
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::line::Printer;
use super::{LogTarget, no_services};

/// Delay before refreshing the streams after one ends.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Delay before refreshing the streams after a change, because changes come in bursts.
const DEBOUNCE_INTERVAL: Duration = Duration::from_millis(300);
/// Maximum number of lines that a reopened stream replays.
const MAX_REPLAYED_LINES: u32 = 500;
/// Number of lines kept for deduplication; enough for 100 services to replay `MAX_REPLAYED_LINES` each.
const DEDUP_CAPACITY: usize = 50_000;

/// An event from a log stream.
enum Event {
    /// A line, and the number of identical lines directly before it.
    Line(LogLine, u32),
    /// A status message about the stream.
    Note(String),
    /// The stream of this service ended.
    Ended(String),
}

/// Prints lines until the command is interrupted. Without a `tail`, it begins with all past lines of the query.
pub(super) async fn follow(
    client: &Client,
    target: LogTarget<'_>,
    tail: Option<u32>,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let started_at = parse_time("since", "0s", SystemTime::now())?;
    // With `--tail 0`, show only lines logged from here on.
    let since = if tail == Some(0) { Some(started_at.clone()) } else { target.query.since.clone() };
    let initial_query = LogQuery { since: since.clone(), ..target.query.clone() };
    let replay_query = LogQuery {
        limit: Some(MAX_REPLAYED_LINES),
        since: since.or(Some(started_at)),
        ..target.query.clone()
    };
    let services = target.services(client).await?;
    if services.is_empty() {
        return Err(no_services(&target));
    }
    let (sender, mut events) = mpsc::channel(64);
    let mut streams = Streams::new(client.clone(), target.project.to_owned(), sender);
    streams.reconcile(&services, &initial_query);
    let changed = Arc::new(Notify::new());
    let listener = AbortOnDrop(tokio::spawn(listen(client.clone(), changed.clone())));
    let mut printed = Deduplicator::default();
    // The streams are open already, so no line falls between the past ones and theirs.
    let past = match tail {
        Some(_) => PastLines::default(),
        None => print_past(client, &target, printer).await?,
    };
    let mut refresh_at = None;
    loop {
        let refresh = async {
            match refresh_at {
                Some(refresh_at) => tokio::time::sleep_until(refresh_at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            Some(event) = events.recv() => match event {
                Event::Line(line, number) => if !past.covers(&line) && printed.is_new(&line, number) { printer.line(&line)? },
                Event::Note(text) => printed.note(&text),
                Event::Ended(service) => {
                    streams.open.remove(&service);
                    refresh_at.get_or_insert_with(|| Instant::now() + RETRY_DELAY);
                }
            },
            () = changed.notified() => refresh_at = Some(refresh_at.unwrap_or_else(|| Instant::now() + DEBOUNCE_INTERVAL)),
            () = refresh => {
                refresh_at = None;
                match target.services(client).await {
                    Ok(services) => streams.reconcile(&services, &replay_query),
                    Err(error) if is_transient(&error) => {
                        printed.note(&error.to_string());
                        refresh_at = Some(Instant::now() + RETRY_DELAY);
                    }
                    Err(error) => break drop_all(streams, listener, error),
                }
            }
        }
    }
}

async fn print_past(
    client: &Client,
    target: &LogTarget<'_>,
    printer: &mut Printer,
) -> Result<PastLines, Failure> {
    let mut logs = client.read_logs(target.project, target.service, None, &target.query).await?;
    let mut past = PastLines::default();
    while let Some(lines) = logs.next_batch().await {
        for line in lines {
            printer.line(&line)?;
            past.add(line);
        }
    }
    logs.into_end().missing.iter().for_each(|text| output::warning(&sanitize(text)));
    Ok(past)
}

/// The time of the last past line that was printed, by host, replica and release.
#[derive(Default)]
struct PastLines(BTreeMap<(String, String, Option<u32>), String>);

impl PastLines {
    fn add(&mut self, line: LogLine) {
        self.0.insert((line.host, line.replica, line.release), line.at);
    }

    fn covers(&self, line: &LogLine) -> bool {
        let last = self.0.get(&(line.host.clone(), line.replica.clone(), line.release));
        last.is_some_and(|last| line.at <= *last)
    }
}

fn drop_all(streams: Streams, listener: AbortOnDrop, error: ClientError) -> Result<(), Failure> {
    drop((streams, listener));
    Err(error.into())
}

/// Whether a retry may succeed, for example after a server restart.
fn is_transient(error: &ClientError) -> bool {
    matches!(error, ClientError::Unreachable { .. }) || error.status().is_some_and(|status| status >= 500)
}

/// Notifies on every change, and after each reconnect in case one was missed.
async fn listen(client: Client, changed: Arc<Notify>) {
    loop {
        if let Ok(mut notifications) = client.events().await {
            changed.notify_one();
            while notifications.changed().await {
                changed.notify_one();
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Aborts the task on drop.
struct AbortOnDrop(JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The replicas that a stream was opened for, with whether their hosts were connected.
type ReplicaSet = BTreeSet<(String, bool)>;

/// The streams of a project, by service.
struct Streams {
    client: Client,
    project: String,
    sender: mpsc::Sender<Event>,
    open: BTreeMap<String, (ReplicaSet, AbortOnDrop)>,
}

impl Streams {
    const fn new(client: Client, project: String, sender: mpsc::Sender<Event>) -> Self {
        Self { client, project, sender, open: BTreeMap::new() }
    }

    /// Opens, closes and reopens streams to match `services`.
    fn reconcile(&mut self, services: &[Service], query: &LogQuery) {
        self.open.retain(|name, _| services.iter().any(|service| service.name == *name));
        for service in services {
            let replicas: ReplicaSet =
                service.replicas.iter().map(|it| (it.id.clone(), it.host_online)).collect();
            let is_unchanged = self.open.get(&service.name).is_some_and(|(before, _)| *before == replicas);
            if is_unchanged || replicas.is_empty() {
                continue;
            }
            // Close the old stream first; the new one replays its last lines.
            self.open.remove(&service.name);
            let stream = stream(
                self.client.clone(),
                self.project.clone(),
                service.name.clone(),
                query.clone(),
                self.sender.clone(),
            );
            self.open.insert(service.name.clone(), (replicas, AbortOnDrop(tokio::spawn(stream))));
        }
    }
}

async fn stream(
    client: Client,
    project: String,
    service: String,
    query: LogQuery,
    sender: mpsc::Sender<Event>,
) {
    match client.follow_logs(&project, &service, &query).await {
        Ok(mut lines) => {
            let mut last: Option<(LogLine, u32)> = None;
            while let Some(event) = lines.next().await {
                let event = match event {
                    LogEvent::Line(line) => {
                        let number = last
                            .take()
                            .filter(|(before, _)| *before == line)
                            .map_or(0, |(_, number)| number + 1);
                        last = Some((line.clone(), number));
                        Event::Line(line, number)
                    }
                    LogEvent::Note { note } => Event::Note(note),
                };
                if sender.send(event).await.is_err() {
                    return;
                }
            }
        }
        // The next refresh of the services decides whether to retry.
        Err(error) => drop(sender.send(Event::Note(error.to_string())).await),
    }
    drop(sender.send(Event::Ended(service)).await);
}

/// Lines and notes already printed, for deduplication.
#[derive(Default)]
struct Deduplicator {
    lines: HashSet<u64>,
    order: VecDeque<u64>,
    notes: HashSet<String>,
}

impl Deduplicator {
    fn is_new(&mut self, line: &LogLine, number: u32) -> bool {
        let mut hasher = DefaultHasher::new();
        (&line.at, &line.host, &line.replica, &line.text, number).hash(&mut hasher);
        let hash = hasher.finish();
        if !self.lines.insert(hash) {
            return false;
        }
        self.notes.clear();
        self.order.push_back(hash);
        if self.order.len() > DEDUP_CAPACITY
            && let Some(oldest) = self.order.pop_front()
        {
            self.lines.remove(&oldest);
        }
        true
    }

    /// Prints a note at most once until the next new line.
    fn note(&mut self, text: &str) {
        if self.notes.insert(text.to_owned()) {
            output::note(&format!("muster: {}", sanitize(text)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(at: &str, text: &str) -> LogLine {
        LogLine {
            at: at.to_owned(),
            replica: "web-1".to_owned(),
            host: "one".to_owned(),
            stream: "out".to_owned(),
            text: text.to_owned(),
            release: None,
        }
    }

    #[test]
    fn replayed_lines_are_deduplicated_but_identical_lines_are_kept() {
        let mut printed = Deduplicator::default();
        assert!(printed.is_new(&line("1", "a"), 0));
        assert!(
            printed.is_new(&line("1", "a"), 1),
            "the same text at the same moment, but a line of its own"
        );
        assert!(printed.is_new(&line("2", "a"), 0));
        assert!(
            !printed.is_new(&line("1", "a"), 0)
                && !printed.is_new(&line("1", "a"), 1)
                && !printed.is_new(&line("2", "a"), 0)
        );
    }

    #[test]
    fn past_lines_cover_only_their_own_container_up_to_their_time() {
        let mut past = PastLines::default();
        past.add(line("1", "a"));
        past.add(line("2", "b"));
        assert!(past.covers(&line("1", "a")) && past.covers(&line("2", "b")));
        assert!(!past.covers(&line("3", "c")));
        assert!(!past.covers(&LogLine { release: Some(2), ..line("1", "a") }));
    }

    #[test]
    fn deduplication_memory_is_bounded() {
        let mut printed = Deduplicator::default();
        for number in 0..=DEDUP_CAPACITY {
            assert!(printed.is_new(&line(&number.to_string(), "a"), 0));
        }
        assert_eq!((printed.lines.len(), printed.order.len()), (DEDUP_CAPACITY, DEDUP_CAPACITY));
        assert!(printed.is_new(&line("0", "a"), 0), "the oldest is forgotten");
    }
}
