//! The log file of a build or job: UTF-8 text of bounded size. A log that exceeds the limit keeps its head and tail.

use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use host_proto::task::{MAX_LOG, MAX_LOG_CHUNK};

pub(super) const FILE: &str = "log";
/// Number of trailing bytes kept.
const TAIL_BYTES: usize = 64 << 10;
/// Number of leading bytes kept. Leaves room for the tail and a truncation notice.
const HEAD_BYTES: u64 = MAX_LOG - 2 * TAIL_BYTES as u64;

pub(super) struct Log(Mutex<Writer>);

struct Writer {
    file: File,
    /// Bytes written to the log, including those left out.
    size: u64,
    tail: VecDeque<u8>,
}

impl Log {
    pub(super) fn open(directory: &Path) -> io::Result<Self> {
        let file = OpenOptions::new().create(true).append(true).open(directory.join(FILE))?;
        Ok(Self(Mutex::new(Writer { size: file.metadata()?.len(), file, tail: VecDeque::new() })))
    }

    pub(super) fn size(&self) -> u64 {
        self.writer().size
    }

    /// Appends text. A full disk loses log text, and does not fail the task.
    pub(super) fn write(&self, text: &str) {
        let mut writer = self.writer();
        writer.size += text.len() as u64;
        if writer.size <= HEAD_BYTES {
            let _ = writer.file.write_all(text.as_bytes());
        } else {
            writer.tail.extend(text.as_bytes());
            let excess = writer.tail.len().saturating_sub(TAIL_BYTES);
            writer.tail.drain(..excess);
        }
    }

    pub(super) fn line(&self, text: &str) {
        self.write(&format!("{text}\n"));
    }

    /// Appends the end of a log that exceeded the limit.
    pub(super) fn close(&self) {
        let mut writer = self.writer();
        let tail = Vec::from(std::mem::take(&mut writer.tail));
        if !tail.is_empty() {
            let text = String::from_utf8_lossy(&tail);
            let _ = write!(writer.file, "\n[the log exceeds {} MiB; its end follows]\n{text}", MAX_LOG >> 20);
        }
    }

    fn writer(&self) -> MutexGuard<'_, Writer> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The next chunk of a log, in whole characters; `None` at its end.
pub(super) fn read(directory: &Path, offset: u64) -> Option<String> {
    let mut bytes = vec![0; MAX_LOG_CHUNK];
    let length = File::open(directory.join(FILE)).ok()?.read_at(&mut bytes, offset).ok()?;
    let chunk = bytes[..length].utf8_chunks().next()?;
    match chunk.valid() {
        // Only a torn write leaves such bytes. The replacement has the same length, which keeps the offsets.
        "" => Some("?".repeat(chunk.invalid().len())),
        text => Some(text.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_log_keeps_its_start_and_end_and_is_read_in_whole_characters() {
        let directory = tempfile::tempdir().unwrap();
        let log = Log::open(directory.path()).unwrap();
        log.line("first!");
        (0..10_000).for_each(|_| log.line(&"€".repeat(400)));
        log.line("the cause");
        log.close();
        let mut text = String::new();
        while let Some(piece) = read(directory.path(), text.len() as u64) {
            text += &piece;
        }
        assert!(text.starts_with("first!\n€") && text.ends_with("€\nthe cause\n") && !text.contains('?'));
        assert!(text.contains("its end follows") && text.len() as u64 <= MAX_LOG);
    }
}
