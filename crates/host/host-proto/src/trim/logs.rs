//! Limits for host agent logs and replica logs. Replica output is only truncated, not sanitized: consumers that display
//! it must handle that.

use super::{Trim, sanitize_line, sanitize_optional, trim_list, truncate_list, truncate_text};
use crate::limits::{
    HOST_LOG_LINES, MAX_HOST_LOG_CHARS, MAX_LOG_BATCH_BYTES, MAX_LOG_LINE_BYTES, MAX_LOG_QUERY_LINES,
    MAX_TEXT_CHARS,
};
use crate::message::{HostLogLine, HostLogsTail, LogLine, LogLines, LogsEnded, LogsResult};

/// Per-line overhead in bytes, which bounds a batch of empty lines.
const LINE_OVERHEAD: usize = 100;

impl Trim for HostLogsTail {
    fn trim(&mut self) {
        let Self { seq, lines } = self;
        // Keep the newest lines, as the agent does.
        let surplus = lines.len().saturating_sub(HOST_LOG_LINES);
        if surplus > 0 {
            *lines = lines.split_off(surplus);
            *seq = seq.saturating_add(surplus as u64);
        }
        trim_list(lines, HOST_LOG_LINES);
    }
}

impl Trim for HostLogLine {
    fn trim(&mut self) {
        let Self { ts_us: _, level: _, source: _, replica_id: _, release_id: _, text } = self;
        *text = crate::ansi::without_colours(text);
        sanitize_line(text, MAX_HOST_LOG_CHARS);
    }
}

impl Trim for LogLine {
    fn trim(&mut self) {
        let Self { ts_us: _, replica_id: _, stream: _, text, b64, partial } = self;
        if let Some(text) = text {
            truncate_text(text, MAX_LOG_LINE_BYTES);
        }
        // The base64 length of a maximal line, which the agent never exceeds.
        let max_len = MAX_LOG_LINE_BYTES.div_ceil(3) * 4;
        if let Some(bytes) = b64.as_mut().filter(|bytes| bytes.len() > max_len) {
            let end = (0..=max_len).rev().find(|end| bytes.is_char_boundary(*end)).unwrap_or(0);
            bytes.truncate(end);
            bytes.shrink_to_fit();
            *partial = true;
        }
    }
}

impl Trim for LogLines {
    fn trim(&mut self) {
        let Self { subscription_id: _, seq: _, lines, dropped } = self;
        let lost = trim_batch(lines);
        *dropped = dropped.saturating_add(lost);
    }
}

impl Trim for LogsResult {
    fn trim(&mut self) {
        let Self { query_id: _, seq: _, lines, eof: _, truncated_reason } = self;
        sanitize_optional(truncated_reason, MAX_TEXT_CHARS);
        if trim_batch(lines) > 0 {
            truncated_reason.get_or_insert_with(|| "too many log lines for one message".to_owned());
        }
    }
}

impl Trim for LogsEnded {
    fn trim(&mut self) {
        let Self { subscription_id: _, reason: _, message } = self;
        sanitize_optional(message, MAX_TEXT_CHARS);
    }
}

/// Truncates a batch to its limits. Returns the number of dropped lines.
fn trim_batch(lines: &mut Vec<LogLine>) -> u64 {
    let before = lines.len();
    trim_list(lines, usize::try_from(MAX_LOG_QUERY_LINES).unwrap_or(usize::MAX));
    let mut size = 0;
    let fitting = lines.iter().take_while(|line| {
        let texts = line.text.iter().chain(&line.b64).map(String::len).sum::<usize>();
        size += texts + LINE_OVERHEAD;
        size <= MAX_LOG_BATCH_BYTES
    });
    let fitting = fitting.count();
    truncate_list(lines, fitting);
    (before - lines.len()) as u64
}
