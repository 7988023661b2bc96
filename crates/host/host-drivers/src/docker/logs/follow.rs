//! Follows a container's log: every line, or an explicit gap marker (R45).
//!
//! The engine's follow mode stalls or skips whole files when a log rotates quickly, and does not tell its client. Plain
//! reads are contiguous, so lines come from those: each read overlaps the last line delivered, and a read that no longer
//! contains that line is a gap. The live stream only triggers reads, and supplies the lines that vanish before one.

use std::sync::Arc;
use std::time::Duration;

use bollard::container::LogOutput;
use bollard::errors::Error;
use futures_util::StreamExt;
use host_proto::id::ReplicaId;
use host_proto::limits::MAX_LOG_TAIL_LINES;
use host_proto::message::{LogLine, LogStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{Filter, Frames, QUERY_TIMEOUT, frame};
use crate::docker::Engine;
use crate::docker::errors::status_of;

/// The log is read this often while the live stream is silent, in case it has stalled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Lines that arrive within this time share one read.
const BATCH_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of frames buffered from the live stream, and of lines queued for the consumer.
const BUFFER_CAPACITY: usize = 512;
/// Extra lines that a read asks for, to reach back to the last one delivered.
const OVERLAP: usize = 64;

/// An item from a `Follower`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FollowEvent {
    /// A line, or a gap marker on the error stream.
    Line(LogLine),
    /// The container was removed; no more lines follow.
    Removed,
}

/// Follows the log of one container across restarts, until it is removed.
pub struct Follower {
    lines: mpsc::Receiver<LogLine>,
    _task: JoinSet<()>,
}

impl Follower {
    /// Starts with the last `tail` lines, none older than `since_us`.
    pub fn new(
        engine: Arc<Engine>,
        replica: ReplicaId,
        container: String,
        (tail, since_us): (u32, Option<u64>),
        filter: Filter,
    ) -> Self {
        let (out, lines) = mpsc::channel(BUFFER_CAPACITY);
        let (since_us, cursor) = (since_us.unwrap_or(0), Cursor::default());
        let reader = Reader {
            engine,
            replica,
            container,
            filter,
            since_us,
            out,
            cursor,
            live: None,
            buffered: Vec::new(),
        };
        let mut task = JoinSet::new();
        task.spawn(reader.run(tail.min(MAX_LOG_TAIL_LINES)));
        Self { lines, _task: task }
    }

    /// Returns the next line that matches the filter. Cancel safe.
    pub async fn next(&mut self) -> FollowEvent {
        self.lines.recv().await.map_or(FollowEvent::Removed, FollowEvent::Line)
    }
}

/// The position up to which a log was delivered. A timestamp is not enough, because stdout and stderr are written
/// slightly out of order.
#[derive(Debug, Clone, Default)]
struct Cursor {
    last: Option<LogOutput>,
    /// How many times `last` was repeated: the parts of a long line can be identical.
    repeats: usize,
    newest_us: u64,
    frames: usize,
}

/// The position of a frame relative to a cursor.
#[derive(Debug, PartialEq, Eq)]
enum Position {
    Delivered,
    Next,
    AfterGap,
}

impl Cursor {
    fn advance(&mut self, entry: &LogOutput) {
        self.repeats = if self.last.as_ref() == Some(entry) { self.repeats + 1 } else { 1 };
        self.newest_us = self.newest_us.max(frame::time(entry));
        self.last = Some(entry.clone());
        self.frames += 1;
    }

    /// Classifies the frames of one read, in order. Consumes `repeats`, so it is called on a copy.
    fn seek(&mut self, entry: &LogOutput) -> Position {
        if self.repeats == 0 {
            return Position::Next;
        }
        if frame::time(entry) > self.newest_us {
            self.repeats = 0;
            return Position::AfterGap;
        }
        self.repeats -= usize::from(self.last.as_ref() == Some(entry));
        Position::Delivered
    }
}

struct Reader {
    engine: Arc<Engine>,
    replica: ReplicaId,
    container: String,
    filter: Filter,
    since_us: u64,
    out: mpsc::Sender<LogLine>,
    cursor: Cursor,
    live: Option<Frames>,
    /// Frames of the live stream that are newer than the cursor.
    buffered: Vec<LogOutput>,
}

impl Reader {
    async fn run(mut self, tail: u32) {
        while let Err(error) = self.read_tail(tail).await {
            if status_of(&error) == Some(404) {
                return;
            }
            if self.cursor.last.is_some() {
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
        let mut expected = 0;
        loop {
            let was_open = self.live.is_some();
            self.wait_for_lines().await;
            let (before, live_count) = (self.cursor.frames, self.buffered.len());
            // A live stream that is new or busy may have gaps of its own.
            let trust_live = was_open && live_count.max(expected) < OVERLAP;
            match self.catch_up(OVERLAP + 2 * live_count.max(expected), trust_live).await {
                // Only a 404 from the engine means that the container was removed (R29).
                Err(error) if status_of(&error) == Some(404) => {
                    return self.finish(expected >= BUFFER_CAPACITY).await;
                }
                Err(_) => sleep(POLL_INTERVAL).await,
                Ok(()) => {
                    expected = self.cursor.frames - before;
                    self.buffered.retain(|entry| frame::time(entry) > self.cursor.newest_us);
                    if live_count >= BUFFER_CAPACITY || (live_count == 0 && expected > 0) {
                        // The live stream lags or has stalled.
                        self.live = None;
                    }
                }
            }
        }
    }

    fn open(&self, follow: bool, tail: &str) -> Frames {
        let since = self.cursor.last.as_ref().map(|last| frame::time(last).saturating_sub(1_000_000));
        self.engine.frames(&self.container, &Filter::default(), follow, since, tail)
    }

    /// The first read. It takes at least one line, to place the cursor.
    async fn read_tail(&mut self, tail: u32) -> Result<(), Error> {
        let mut frames = self.open(false, &tail.max(1).to_string());
        while let Some(entry) = next_frame(&mut frames).await? {
            if tail == 0 { self.cursor.advance(&entry) } else { self.deliver(entry).await }
        }
        Ok(())
    }

    /// Buffers the live stream until a read is due.
    async fn wait_for_lines(&mut self) {
        let mut live = self.live.take().unwrap_or_else(|| self.open(true, "0"));
        let mut due = Instant::now() + POLL_INTERVAL;
        while self.buffered.len() < BUFFER_CAPACITY {
            let Ok(next) = timeout_at(due, live.next()).await else { break };
            let Some(Ok(entry)) = next else { return tokio::time::sleep_until(due).await };
            let is_repeated = self.buffered.iter().any(|before| frame::is_repeated(before, &entry));
            if frame::time(&entry) > self.cursor.newest_us && !is_repeated {
                self.buffered.push(entry);
                due = due.min(Instant::now() + BATCH_INTERVAL);
            }
        }
        self.live = Some(live);
        if self.buffered.len() >= BUFFER_CAPACITY {
            sleep(BATCH_INTERVAL / 10).await;
        }
    }

    /// Delivers what follows the cursor: from the last `tail` lines if they reach back to it, else from the whole log.
    async fn catch_up(&mut self, tail: usize, trust_live: bool) -> Result<(), Error> {
        let mut whole = self.cursor.last.is_none();
        'read: loop {
            let mut frames = self.open(false, &if whole { "all".to_owned() } else { tail.to_string() });
            let mut seeking = self.cursor.clone();
            while let Some(entry) = next_frame(&mut frames).await? {
                let time = frame::time(&entry);
                // Before the first line there is no cursor, and only the live stream can show a gap.
                let missed_start = self.cursor.last.is_none()
                    && self.buffered.first().is_some_and(|first| frame::time(first) < time);
                match seeking.seek(&entry) {
                    Position::Delivered => continue,
                    Position::AfterGap if !whole => {
                        // Docker 20.10 mixes up compressed files between concurrent reads, so this one ends first.
                        while next_frame(&mut frames).await?.is_some() {}
                        whole = true;
                        continue 'read;
                    }
                    Position::Next if !missed_start => {}
                    Position::Next | Position::AfterGap => {
                        if trust_live {
                            self.deliver_buffered(time).await;
                        }
                        self.mark_gap("the log was rotated").await;
                    }
                }
                self.deliver(entry).await;
            }
            return Ok(());
        }
    }

    /// The container was removed with its log: its last lines exist only in the live stream.
    async fn finish(mut self, was_behind: bool) {
        if self.live.is_some() {
            self.wait_for_lines().await;
        }
        let overflowed = self.buffered.len() >= BUFFER_CAPACITY;
        self.deliver_buffered(u64::MAX).await;
        if overflowed || was_behind {
            self.mark_gap("the container was removed").await;
        }
    }

    async fn deliver_buffered(&mut self, before_us: u64) {
        let missing = self.cursor.newest_us + 1..before_us;
        for entry in std::mem::take(&mut self.buffered) {
            if missing.contains(&frame::time(&entry)) {
                self.deliver(entry).await;
            }
        }
    }

    async fn deliver(&mut self, entry: LogOutput) {
        self.cursor.advance(&entry);
        for line in frame::lines(&self.replica, entry) {
            if line.ts_us >= self.since_us && self.filter.matches(&line) {
                // Dropping the receiver aborts this task.
                let _ = self.out.send(line).await;
            }
        }
    }

    async fn mark_gap(&mut self, cause: &str) {
        let marker = LogLine {
            ts_us: self.cursor.newest_us,
            replica_id: self.replica.clone(),
            stream: LogStream::Err,
            text: Some(format!(
                "[muster] log gap: lines may be missing because {cause} before they were read"
            )),
            b64: None,
            partial: false,
        };
        let _ = self.out.send(marker).await;
    }
}

/// The next frame of a read. A frame without a timestamp is an error message of the engine, and is skipped.
async fn next_frame(frames: &mut Frames) -> Result<Option<LogOutput>, Error> {
    loop {
        let next = timeout(QUERY_TIMEOUT, frames.next())
            .await
            .map_err(|_| Error::RequestTimeoutError)?
            .transpose()?;
        if next.as_ref().is_none_or(|entry| frame::time(entry) > 0) {
            return Ok(next);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Position::{AfterGap, Delivered, Next};
    use super::*;

    fn reread(delivered: &[u8], read: &[u8]) -> Vec<Position> {
        let entry =
            |second: &u8| LogOutput::StdOut { message: format!("1970-01-01T00:00:0{second}Z x").into() };
        let mut cursor = Cursor::default();
        delivered.iter().for_each(|second| cursor.advance(&entry(second)));
        read.iter().map(|second| cursor.seek(&entry(second))).collect()
    }

    #[test]
    fn r45_delivered_lines_are_skipped_on_a_reread() {
        assert_eq!(reread(&[5, 8, 7], &[8, 7, 6, 9]), [Delivered, Delivered, Next, Next]);
        assert_eq!(reread(&[8, 8], &[8, 8, 8]), [Delivered, Delivered, Next]);
        assert_eq!(reread(&[], &[1]), [Next]);
    }

    #[test]
    fn a_read_without_the_last_delivered_line_is_a_gap() {
        assert_eq!(reread(&[1, 2], &[5, 6]), [AfterGap, Next]);
    }
}
