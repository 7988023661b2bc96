//! Parses the engine's log frames: a timestamp, a space, and a line, or part of a line if it has no line ending.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bollard::container::LogOutput;
use host_proto::id::ReplicaId;
use host_proto::limits::MAX_LOG_LINE_BYTES;
use host_proto::message::{LogLine, LogStream};

use crate::docker::timestamp;

/// Converts a frame into one line, or several if it exceeds the line limit (R81).
pub(super) fn lines(replica: &ReplicaId, frame: LogOutput) -> Vec<LogLine> {
    let stream = if matches!(frame, LogOutput::StdErr { .. }) { LogStream::Err } else { LogStream::Out };
    let bytes = frame.into_bytes();
    let (ts_us, body) = split_timestamp(&bytes);
    let (body, partial) = match body.strip_suffix(b"\n") {
        Some(line) => (line.strip_suffix(b"\r").unwrap_or(line), false),
        // The engine splits lines at exactly this length, and some versions omit the line ending of the last part.
        None => (body, body.len() >= MAX_LOG_LINE_BYTES),
    };
    let line = |piece: &[u8], partial| {
        let (text, b64) = match std::str::from_utf8(piece) {
            Ok(text) => (Some(text.to_owned()), None),
            Err(_) => (None, Some(STANDARD.encode(piece))),
        };
        LogLine { ts_us, replica_id: replica.clone(), stream, text, b64, partial }
    };
    if body.is_empty() {
        return vec![line(body, partial)];
    }
    let mut pieces = body.chunks(MAX_LOG_LINE_BYTES).peekable();
    let mut lines = Vec::with_capacity(1);
    while let Some(piece) = pieces.next() {
        lines.push(line(piece, partial || pieces.peek().is_some()));
    }
    lines
}

/// Whether a frame duplicates the previous one: the engine repeats a file's last line when it moves on to the next
/// file. No program writes two lines in the same nanosecond, but the parts of one line can share their time and text.
pub(super) fn is_repeated(before: &LogOutput, piece: &LogOutput) -> bool {
    before == piece && piece.as_ref().ends_with(b"\n")
}

/// Returns a frame's timestamp in microseconds, or 0 if it has none.
pub(super) fn time(piece: &LogOutput) -> u64 {
    split_timestamp(piece.as_ref()).0
}

/// Returns a frame's text, replacing invalid UTF-8.
pub(super) fn text(frame: LogOutput) -> String {
    let bytes = frame.into_bytes();
    String::from_utf8_lossy(split_timestamp(&bytes).1).trim_end().to_owned()
}

/// Splits off the leading timestamp. A frame without one is returned whole.
fn split_timestamp(bytes: &[u8]) -> (u64, &[u8]) {
    let space = bytes.iter().take(40).position(|byte| *byte == b' ');
    let time = space.and_then(|at| timestamp::micros(std::str::from_utf8(&bytes[..at]).ok()?));
    match (space, time) {
        (Some(at), Some(time)) => (time, &bytes[at + 1..]),
        _ => (0, bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Vec<(u64, Option<String>, Option<String>, bool)> {
        let frame = LogOutput::StdOut { message: bytes.to_vec().into() };
        let replica = "rep_1".parse().unwrap();
        lines(&replica, frame)
            .into_iter()
            .map(|line| (line.ts_us, line.text, line.b64, line.partial))
            .collect()
    }

    fn text(text: &str, partial: bool) -> (u64, Option<String>, Option<String>, bool) {
        (1_000_000, Some(text.to_owned()), None, partial)
    }

    #[test]
    fn r81_lines_keep_their_time_and_invalid_utf8_becomes_base64() {
        assert_eq!(read(b"1970-01-01T00:00:01.000000000Z hello world\n"), [text("hello world", false)]);
        assert_eq!(read(b"1970-01-01T00:00:01.000000000Z \r\n"), [text("", false)]);
        assert_eq!(read(b"1970-01-01T00:00:01.000000000Z no end"), [text("no end", false)]);
        let binary = read(b"1970-01-01T00:00:01.000000000Z \xff\xfe\n");
        assert_eq!(binary, [(1_000_000, None, Some("//4=".to_owned()), false)]);
        assert_eq!(read(b"no time here\n"), [(0, Some("no time here".to_owned()), None, false)]);
    }

    #[test]
    fn r45_repeated_line_is_detected_but_identical_parts_are_not() {
        let out = |text: &'static str| LogOutput::StdOut { message: text.into() };
        let line = "1970-01-01T00:00:01.000000001Z same\n";
        assert!(is_repeated(&out(line), &out(line)));
        assert!(!is_repeated(&out(line), &out("1970-01-01T00:00:01.000000002Z same\n")));
        assert!(!is_repeated(&out(line), &LogOutput::StdErr { message: line.into() }));
        assert!(!is_repeated(&out(line.trim_end()), &out(line.trim_end())));
    }

    #[test]
    fn r81_long_line_is_split() {
        let mut bytes = b"1970-01-01T00:00:01.000000000Z ".to_vec();
        bytes.extend(vec![b'x'; MAX_LOG_LINE_BYTES + 10]);
        bytes.push(b'\n');
        assert_eq!(read(&bytes), [text(&"x".repeat(MAX_LOG_LINE_BYTES), true), text(&"x".repeat(10), false)]);
        bytes.truncate(bytes.len() - 11);
        assert_eq!(read(&bytes), [text(&"x".repeat(MAX_LOG_LINE_BYTES), true)]);
    }
}
