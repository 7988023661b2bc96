//! Reads the logs of replicas in one pass, from their containers and the archive, merged by time. It reads only as
//! fast as its consumer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use host_proto::id::ReplicaId;
use host_proto::log_stream::{LogsOpen, Merge, Source};
use host_proto::message::LogLine;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use super::archive::ArchivedLog;
use super::{Filter, Frames, LogArchive, frame, has_no_log, is_in_period, size};
use crate::docker::Engine;
use crate::docker::errors::classify;

/// The size of a batch in memory.
const BATCH_BYTES: usize = 64 << 10;
/// The longest that a line waits for its batch to fill.
const FLUSH_INTERVAL: Duration = Duration::from_millis(20);
/// The engine is silent while it skips the lines before `since`.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// How far stdout and stderr can be out of order.
const MAX_DISORDER_US: u64 = 1_000_000;

type Batch = Result<Vec<LogLine>, String>;

/// The lines that a request selects.
struct Selection {
    filter: Filter,
    since_us: Option<u64>,
    until_us: Option<u64>,
    /// Set if every line before this many last ones can be skipped unread.
    tail: Option<u32>,
}

impl Selection {
    fn new(request: &LogsOpen) -> Self {
        Self {
            filter: Filter { contains: request.contains.clone(), streams: Vec::new() },
            since_us: request.since_us,
            until_us: request.until_us,
            tail: request.tail.filter(|_| request.contains.is_none() && request.until_us.is_none()),
        }
    }

    fn matches(&self, line: &LogLine) -> bool {
        is_in_period(self.since_us, self.until_us, line) && self.filter.matches(line)
    }
}

/// One pass over logs. Dropping it stops the reads.
pub struct LogScan {
    merge: Merge<Log>,
    _readers: JoinSet<()>,
}

impl LogScan {
    /// Starts to read the archive and `containers`, which are the requested replicas' that exist.
    pub async fn start(
        engine: &Engine,
        containers: Vec<(ReplicaId, String)>,
        archive: LogArchive,
        request: &LogsOpen,
    ) -> Self {
        let selection = Arc::new(Selection::new(request));
        let tail = selection.tail.map_or_else(|| "all".to_owned(), |count| count.to_string());
        let mut readers = JoinSet::new();
        let mut started = Vec::new();
        for (replica, container) in containers {
            let frames = engine.frames(&container, &selection.filter, false, selection.since_us, &tail);
            let (sender, batches) = mpsc::channel(1);
            let selection = selection.clone();
            readers.spawn(async move {
                let end = read_container(frames, &replica, &selection, &sender).await;
                let _ = sender.send(end.map(|()| Vec::new())).await;
            });
            started.push((container, batches));
        }
        // A container is archived before it is removed, so one that is being removed is in one place or in both.
        let mut logs = Vec::new();
        let mut read = Vec::new();
        for (container, mut batches) in started {
            let first = receive(&mut batches).await;
            if first.as_ref().is_ok_and(|lines| !lines.is_empty()) {
                read.push(container);
            }
            logs.push(Log::Container { first: Some(first), batches });
        }
        let replicas = request.replica_ids.clone();
        let listed = tokio::task::spawn_blocking(move || archive.logs(&replicas, &read)).await;
        for file in listed.unwrap_or_default() {
            if selection.since_us.is_none_or(|since_us| file.may_have_lines_since(since_us)) {
                logs.push(Log::Archived { file, selection: selection.clone(), is_started: false });
            }
        }
        Self { merge: Merge::new(logs), _readers: readers }
    }

    /// The next lines, or `None` at the end.
    pub async fn next_batch(&mut self) -> Option<Vec<LogLine>> {
        self.merge.next_batch().await
    }

    /// Why lines are missing. It is empty if every log was read to its end.
    pub fn into_errors(self) -> Vec<String> {
        BTreeSet::from_iter(self.merge.into_errors()).into_iter().collect()
    }
}

enum Log {
    Container { first: Option<Batch>, batches: mpsc::Receiver<Batch> },
    Archived { file: ArchivedLog, selection: Arc<Selection>, is_started: bool },
}

impl Source for Log {
    type Error = String;

    async fn next_batch(&mut self) -> Batch {
        match self {
            Self::Container { first, batches } => match first.take() {
                Some(batch) => batch,
                None => receive(batches).await,
            },
            Self::Archived { file, selection, is_started } => {
                let is_first = !std::mem::replace(is_started, true);
                let (mut advanced, selection) = (file.clone(), selection.clone());
                let read =
                    move || read_archived(&mut advanced, &selection, is_first).map(|it| (advanced, it));
                let (advanced, lines) = tokio::task::spawn_blocking(read)
                    .await
                    .unwrap_or_else(|error| Err(error.into()))
                    .map_err(|error| format!("cannot read the log of a removed container: {error}"))?;
                *file = advanced;
                Ok(lines)
            }
        }
    }
}

async fn receive(batches: &mut mpsc::Receiver<Batch>) -> Batch {
    batches.recv().await.unwrap_or_else(|| Err("logs: the read was interrupted".to_owned()))
}

fn size_in_memory(line: &LogLine) -> usize {
    size_of::<LogLine>() + size(line)
}

/// Sends a container's lines in batches, none of them empty.
async fn read_container(
    mut frames: Frames,
    replica: &ReplicaId,
    selection: &Selection,
    sender: &mpsc::Sender<Batch>,
) -> Result<(), String> {
    let stop_us = selection.until_us.map_or(u64::MAX, |until_us| until_us.saturating_add(MAX_DISORDER_US));
    let mut ticks = tokio::time::interval(FLUSH_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut batch = Vec::new();
    let mut bytes = 0;
    let mut idle = Duration::ZERO;
    let end = 'read: loop {
        let is_due = tokio::select! {
            next = frames.next() => {
                idle = Duration::ZERO;
                let entry = match next {
                    Some(Ok(entry)) => entry,
                    Some(Err(error)) if !has_no_log(&error) => break 'read Err(classify("logs", error).text),
                    Some(Err(_)) | None => break 'read Ok(()),
                };
                for line in frame::lines(replica, entry) {
                    // A frame without a time is an error message of the engine, which may quote an unmasked line.
                    if line.ts_us == 0 {
                        break 'read Err("logs: the engine cannot read a log to its end".to_owned());
                    }
                    if line.ts_us > stop_us {
                        break 'read Ok(());
                    }
                    if selection.matches(&line) {
                        bytes += size_in_memory(&line);
                        batch.push(line);
                    }
                }
                bytes >= BATCH_BYTES
            }
            _ = ticks.tick() => {
                idle += FLUSH_INTERVAL;
                if idle > IDLE_TIMEOUT {
                    break 'read Err(format!("logs: the engine sent nothing for {} s", IDLE_TIMEOUT.as_secs()));
                }
                !batch.is_empty()
            }
        };
        if is_due {
            // Dropping the receiver aborts this task.
            let _ = sender.send(Ok(std::mem::take(&mut batch))).await;
            bytes = 0;
        }
    };
    if !batch.is_empty() {
        let _ = sender.send(Ok(batch)).await;
    }
    end
}

/// Reads a file's next batch. The first is a single line, because thousands of files may wait for their turn.
fn read_archived(
    file: &mut ArchivedLog,
    selection: &Selection,
    is_first: bool,
) -> std::io::Result<Vec<LogLine>> {
    if is_first && let Some(count) = selection.tail {
        file.skip_to_last(count as usize)?;
    }
    let mut batch = Vec::new();
    let mut bytes = 0;
    file.read(|line| {
        if !selection.matches(&line) {
            return true;
        }
        bytes += size_in_memory(&line);
        batch.push(line);
        !is_first && bytes < BATCH_BYTES
    })?;
    Ok(batch)
}

#[cfg(test)]
mod tests {
    use bollard::container::LogOutput;
    use bollard::errors::Error;

    use super::*;

    fn entry(second: u8, text: &str) -> LogOutput {
        LogOutput::StdOut { message: format!("1970-01-01T00:00:{second:02}Z {text}\n").into() }
    }

    fn refusal(status_code: u16) -> Error {
        Error::DockerResponseServerError { status_code, message: "no".to_owned() }
    }

    /// The lines from second 2 to second 4 that contain "a", and whether the read has succeeded.
    async fn read(frames: Vec<Result<LogOutput, Error>>) -> (Vec<String>, bool) {
        let selection = Selection {
            filter: Filter { contains: Some("a".to_owned()), streams: Vec::new() },
            since_us: Some(2_000_000),
            until_us: Some(4_000_000),
            tail: None,
        };
        let (sender, mut batches) = mpsc::channel(16);
        let frames: Frames = Box::pin(futures_util::stream::iter(frames));
        let end = read_container(frames, &"rep_1".parse().unwrap(), &selection, &sender).await;
        let mut texts = Vec::new();
        while let Ok(batch) = batches.try_recv() {
            texts.extend(batch.unwrap().into_iter().filter_map(|line| line.text));
        }
        (texts, end.is_ok())
    }

    #[tokio::test]
    async fn a_scan_filters_lines_and_stops_after_its_period() {
        let entries = [(1, "a1"), (2, "a2"), (3, "b3"), (5, "a5"), (4, "a4"), (9, "a9")];
        let mut frames = Vec::from_iter(entries.map(|(second, text)| entry(second, text)).map(Ok));
        frames.push(Err(refusal(500)));
        assert_eq!(read(frames).await, (vec!["a2".to_owned(), "a4".to_owned()], true));
    }

    #[tokio::test]
    async fn a_scan_that_breaks_off_fails_and_keeps_its_lines() {
        let complaint = LogOutput::Console { message: "Error grabbing logs: EOF\n".into() };
        for last in [Ok(complaint), Err(refusal(500))] {
            assert_eq!(read(vec![Ok(entry(2, "a")), last]).await, (vec!["a".to_owned()], false));
        }
        assert_eq!(read(vec![Err(refusal(404))]).await, (Vec::new(), true), "it was removed");
    }
}
