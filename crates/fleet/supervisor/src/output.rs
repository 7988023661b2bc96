//! The agent's output: written to a rotated log or passed through, with its last lines kept for error messages.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, PipeReader, Read as _, Write as _};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use redact::{abbreviate, redact_message};

const MAX_LOG_BYTES: u64 = 10 << 20;
/// Longer lines are split.
const MAX_LINE_BYTES: u64 = 16 << 10;
const TAIL_LINES: usize = 12;
/// Leaves room for the reason within the client's limit of 4,096 bytes for an error.
const TAIL_BYTES: usize = 2800;
const RECENT_BYTES: usize = 64 << 10;

/// The last 64 KiB of the agent's output, across its restarts.
#[derive(Clone, Default)]
pub(crate) struct RecentOutput(Arc<Mutex<VecDeque<u8>>>);

impl RecentOutput {
    pub(crate) fn push(&self, line: &str) {
        let mut buffer = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        buffer.extend(line.as_bytes());
        if let Some(excess) = buffer.len().checked_sub(RECENT_BYTES) {
            // Drop whole lines only: a partial secret could not be masked.
            let end = buffer.range(excess..).position(|byte| *byte == b'\n');
            let end = end.map_or(buffer.len(), |end| excess + end + 1);
            buffer.drain(..end);
        }
    }

    /// Returns the output with secrets masked.
    pub(crate) fn text(&self) -> String {
        let bytes = Vec::from(self.0.lock().unwrap_or_else(PoisonError::into_inner).clone());
        let text = String::from_utf8_lossy(&bytes);
        text.lines().map(|line| redact_message(&without_resource(line)) + "\n").collect()
    }
}

/// The last lines of a process.
#[derive(Clone, Default)]
pub(crate) struct Tail(Arc<Mutex<VecDeque<String>>>);

impl Tail {
    fn push(&self, line: &str) {
        let mut lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if lines.len() == TAIL_LINES {
            let pinned = is_panic(&lines[0]) && !is_panic(line);
            lines.remove(usize::from(pinned));
        }
        lines.push_back(line.to_owned());
    }

    pub(crate) fn clear(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    /// Appends the newest lines that fit, with secrets masked.
    pub(crate) fn explain(&self, reason: &str) -> String {
        let mut lines = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        // Without a final error, they show how far the agent got.
        if lines.back().is_some_and(|line| !is_routine(line)) {
            lines.retain(|line| !is_routine(line));
        }
        let show = |line: &String| {
            format!("\n{}", abbreviate(&redact_message(&without_resource(line)), TAIL_BYTES / 2 - 1))
        };
        let pinned = lines.front().filter(|line| is_panic(line));
        let (head, mut output) = (pinned.map(show).unwrap_or_default(), String::new());
        for line in lines.iter().skip(usize::from(pinned.is_some())).rev().map(show) {
            if head.len() + output.len() + line.len() > TAIL_BYTES {
                break;
            }
            output = line + &output;
        }
        let output = head + &output;
        if output.is_empty() { reason.to_owned() } else { format!("{reason}; last output:{output}") }
    }
}

/// Go prints the cause of a crash first, followed by a long stack trace.
fn is_panic(line: &str) -> bool {
    line.starts_with("panic: ") || line.starts_with("fatal error: ")
}

/// Whether the Collector logged a line at the level info or debug, as JSON or for the console.
fn is_routine(line: &str) -> bool {
    let level = match line.strip_prefix(r#"{"level":""#) {
        Some(rest) => rest.split('"').next(),
        None => line.split('\t').nth(1),
    };
    matches!(level, Some("info" | "debug"))
}

/// Drops the attributes that the Collector repeats in every JSON log line.
fn without_resource(line: &str) -> String {
    let cut = |(before, rest): (&str, &str)| Some(format!("{before}{}", rest.split_once('}')?.1));
    line.split_once(",\"resource\":{").and_then(cut).unwrap_or_else(|| line.to_owned())
}

/// Calls `sink` with each line until the pipe closes. Blocks.
pub(crate) fn pump(pipe: PipeReader, tail: &Tail, mut sink: impl FnMut(&str)) {
    let (mut reader, mut bytes) = (BufReader::new(pipe), Vec::new());
    while (&mut reader).take(MAX_LINE_BYTES).read_until(b'\n', &mut bytes).is_ok_and(|count| count > 0) {
        let line = String::from_utf8_lossy(&bytes);
        if !line.trim().is_empty() {
            tail.push(line.trim_end());
        }
        sink(&line);
        bytes.clear();
    }
}

/// `agent.log` and one older generation, or standard output.
pub(crate) struct Log {
    path: Option<PathBuf>,
    open: Option<(File, u64)>,
}

impl Log {
    pub(crate) fn new(path: Option<PathBuf>) -> Self {
        Self { path, open: None }
    }

    pub(crate) fn write(&mut self, text: &str) -> io::Result<()> {
        let Some(path) = &self.path else { return io::stdout().write_all(text.as_bytes()) };
        let (mut file, size) = match self.open.take() {
            Some(open) => open,
            None => {
                let file = File::options().create(true).append(true).open(path)?;
                let size = file.metadata()?.len();
                (file, size)
            }
        };
        file.write_all(text.as_bytes())?;
        let size = size + text.len() as u64;
        if size >= MAX_LOG_BYTES {
            return fs::rename(path, path.with_extension("log.1"));
        }
        self.open = Some((file, size));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tail_is_bounded_ends_with_the_last_line_and_masks_secrets() {
        let tail = Tail::default();
        (0..100).for_each(|_| tail.push(&"noise ".repeat(500)));
        tail.push("cannot connect to postgres://app:hunter2@db/orders");
        let text = tail.explain("exited");
        assert!(text.len() < 3000 && text.ends_with("@db/orders") && !text.contains("hunter2"), "{text}");
    }

    #[test]
    fn recent_output_is_bounded_in_whole_lines_and_masks_secrets() {
        let recent = RecentOutput::default();
        (0..1000).for_each(|number| recent.push(&format!("line {number} {}\n", "noise ".repeat(50))));
        recent.push("cannot connect to postgres://app:hunter2@db/orders\n");
        let text = recent.text();
        assert!(text.starts_with("line ") && text.contains("line 999 ") && text.ends_with("/orders\n"));
        assert!((RECENT_BYTES / 2..RECENT_BYTES).contains(&text.len()) && !text.contains("hunter2"));
    }

    #[test]
    fn the_tail_keeps_the_cause_of_a_panic_and_drops_resource_attributes() {
        let tail = Tail::default();
        tail.push("panic: nil map");
        (0..100).for_each(|_| tail.push(r#"{"msg":"m","resource":{"a":"b"},"id":1}"#));
        let text = tail.explain("exited");
        assert!(
            text.starts_with("exited; last output:\npanic: nil map\n{\"msg\":\"m\",\"id\":1}\n"),
            "{text}"
        );
    }

    #[test]
    fn the_tail_omits_info_lines_before_an_error() {
        let tail = Tail::default();
        tail.push(r#"{"level":"info","msg":"Starting"}"#);
        tail.push("2027-01-10T12:00:00.000Z\tinfo\tservice.go:1\tStarting");
        assert_eq!(tail.explain("not ready").lines().count(), 3);
        tail.push("Error: address already in use");
        assert_eq!(tail.explain("exited"), "exited; last output:\nError: address already in use");
    }

    #[test]
    fn the_log_keeps_two_generations() {
        let dir = tempfile::tempdir().unwrap();
        let mut log = Log::new(Some(dir.path().join("agent.log")));
        let line = "x".repeat(1 << 20);
        (0..25).for_each(|_| log.write(&line).unwrap());
        let size = |name| dir.path().join(name).metadata().unwrap().len() >> 20;
        assert_eq!((size("agent.log"), size("agent.log.1")), (5, 10));
    }
}
