//! Truncates and sanitizes host messages to the bounds in `limits`. The server authenticates a host but does not trust
//! its data. The session trims every message on receipt, so code that caches, stores or displays it needs no bounds of
//! its own. Truncated strings end in an ellipsis, lists are cut silently, and inconsistent metrics are clamped.
//! Invisible and terminal control characters become a space or �.
//!
//! The replica list of a `hello` is not truncated, because a missing replica counts as removed. The session rejects a
//! `hello` with too many instead.

mod connection;
mod inventory;
mod logs;
mod machine;
mod states;

use crate::message::ToServer;

/// Untrusted data from a host.
pub trait Trim {
    /// Truncates and sanitizes the value to the protocol limits.
    fn trim(&mut self);
}

impl Trim for ToServer {
    fn trim(&mut self) {
        match self {
            Self::Hello(hello) => hello.trim(),
            Self::Goodbye(goodbye) => goodbye.trim(),
            Self::Error(error) => error.trim(),
            Self::TokenRotated(rotated) => rotated.trim(),
            Self::StateApplied(applied) => applied.trim(),
            Self::ReplicaStatus(status) => status.trim(),
            // Rejected as a whole when it is too large.
            Self::CertIssued(_) => {}
            Self::CertFailed(failed) => failed.trim(),
            Self::IngressStatus(status) => status.trim(),
            Self::MaintenanceStatus(status) => status
                .remaining
                .iter_mut()
                .for_each(|it| truncate_list(it, crate::maintenance::MAX_REMAINING)),
            Self::BuildLog(log) | Self::JobLog(log) => log.trim(),
            Self::BuildResult(result) | Self::JobResult(result) => result.trim(),
            Self::LogsResult(result) => result.trim(),
            Self::LogLines(lines) => lines.trim(),
            Self::LogsEnded(ended) => ended.trim(),
            Self::Metrics(metrics) => metrics.trim(),
            Self::HostLogsTail(tail) => tail.trim(),
            Self::ImageChecked(checked) => checked.trim(),
            Self::VolumeChecked(checked) => checked.trim(),
            Self::RecordsResult(result) => result.trim(),
            Self::UpgradeStatus(status) => status.trim(),
            Self::Ping(_) | Self::Pong(_) => {}
        }
    }
}

impl<T: Trim> Trim for Option<T> {
    fn trim(&mut self) {
        if let Some(value) = self {
            value.trim();
        }
    }
}

/// Limits `text` to one line of at most `max` characters, without characters that could control a terminal, forge a log
/// line or reverse the text direction.
pub fn sanitize_line(text: &mut String, max: usize) {
    truncate_text(text, max);
    if text.chars().any(is_unsafe_char) {
        *text = text.chars().map(|c| if c.is_whitespace() { ' ' } else { printable(c) }).collect();
    }
}

/// The end of a failed program's output. A stack trace keeps only its first frame, so that its message stays in view.
pub fn failure_excerpt(mut lines: Vec<String>) -> Vec<String> {
    let is_frame = |line: &str| line.starts_with([' ', '\t']) && line.trim_start().starts_with("at ");
    lines.dedup_by(|line, previous| is_frame(line.as_str()) && is_frame(previous.as_str()));
    lines.split_off(lines.len().saturating_sub(crate::limits::MAX_LAST_LINES))
}

/// Like `sanitize_line`, for an optional string.
fn sanitize_optional(text: &mut Option<String>, max: usize) {
    if let Some(text) = text {
        sanitize_line(text, max);
    }
}

/// Truncates a list and trims each remaining item.
fn trim_list<T: Trim>(items: &mut Vec<T>, max: usize) {
    truncate_list(items, max);
    items.iter_mut().for_each(Trim::trim);
}

/// Truncates a list and releases the spare capacity.
fn truncate_list<T>(items: &mut Vec<T>, max: usize) {
    if items.len() > max {
        items.truncate(max);
        items.shrink_to_fit();
    }
}

/// Limits `text` to `max` characters, ending in an ellipsis if it was truncated.
fn truncate_text(text: &mut String, max: usize) {
    // A string has no more characters than bytes.
    if text.len() <= max || text.chars().nth(max).is_none() {
        return;
    }
    let end = text.char_indices().nth(max.saturating_sub(1)).map_or(0, |(index, _)| index);
    text.truncate(end);
    text.push('…');
    text.shrink_to_fit();
}

fn printable(c: char) -> char {
    if is_unsafe_char(c) { '\u{fffd}' } else { c }
}

fn is_unsafe_char(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{200e}' | '\u{200f}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_excerpt_has_the_message_above_a_long_stack_trace() {
        let mut lines = vec!["starting".to_owned(); 20];
        lines.push("Error: Cannot find module 'left-pad'".to_owned());
        lines.extend((0..30).map(|number| format!("    at frame{number}")));
        lines.push("Node.js v24".to_owned());
        let excerpt = failure_excerpt(lines);
        assert_eq!(excerpt[7..], ["Error: Cannot find module 'left-pad'", "    at frame0", "Node.js v24"]);
    }

    #[test]
    fn truncates_at_a_character_boundary_with_an_ellipsis() {
        let cases = [
            ("", ""),
            ("four", "four"),
            ("fives", "fiv…"),
            ("äöüß", "äöüß"),
            ("äöüßx", "äöü…"),
            ("😀😀😀😀😀", "😀😀😀…"),
        ];
        for (input, expected) in cases {
            let mut text = input.to_owned();
            sanitize_line(&mut text, 4);
            assert_eq!(text, expected);
            sanitize_line(&mut text, 4);
            assert_eq!(text, expected, "a text that was cut stays as it is");
        }
    }

    #[test]
    fn replaces_line_breaks_and_control_characters() {
        let mut text = "a\u{1b}[31mb\r\nc\td\u{202e}e\u{2028}f\u{9b}1m é".to_owned();
        sanitize_line(&mut text, 100);
        assert_eq!(text, "a\u{fffd}[31mb  c d\u{fffd}e f\u{fffd}1m é");
    }
}
