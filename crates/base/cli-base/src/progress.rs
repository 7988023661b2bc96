//! Progress output on standard error: redrawn in place on a terminal, otherwise one line per change.

use std::io::{self, IsTerminal, Write};

/// Displays progress lines.
pub struct ProgressDisplay {
    /// The lines currently displayed.
    last: Vec<String>,
    /// Number of progress lines in `last`. An extra line after them is the outage message.
    progress_len: usize,
    on_terminal: bool,
}

impl Default for ProgressDisplay {
    fn default() -> Self {
        Self { last: Vec::new(), progress_len: 0, on_terminal: io::stderr().is_terminal() }
    }
}

impl ProgressDisplay {
    pub fn show(&mut self, text: &str) {
        self.show_all(&[text.to_owned()]);
    }

    /// Replaces the displayed lines. They must not contain line breaks.
    pub fn show_all(&mut self, lines: &[String]) {
        self.progress_len = lines.len();
        self.draw(lines);
    }

    /// Appends an outage message below the last progress, once until the next update.
    pub fn show_outage(&mut self, message: &str) {
        if self.last.len() == self.progress_len {
            let progress = self.last.iter().cloned();
            self.draw(&progress.chain([message.to_owned()]).collect::<Vec<_>>());
        }
    }

    fn draw(&mut self, lines: &[String]) {
        let lines: Vec<String> = lines.iter().map(|line| crate::output::escape(line)).collect();
        if self.last == lines {
            return;
        }
        let mut err = io::stderr().lock();
        // Ignore a closed standard error; the exit code still reports the outcome.
        let _ = match self.on_terminal {
            true => self.redraw(&mut err, &lines),
            false => self.new_lines(&lines).try_for_each(|line| writeln!(err, "{line}")),
        };
        self.last = lines;
    }

    /// The lines that are not currently displayed.
    fn new_lines<'l>(&self, lines: &'l [String]) -> impl Iterator<Item = &'l String> {
        lines.iter().filter(|line| !self.last.contains(line))
    }

    fn redraw(&self, err: &mut impl Write, lines: &[String]) -> io::Result<()> {
        // Truncate lines, because a wrapped line would not be cleared completely.
        let width = crate::terminal::width(io::stderr()).unwrap_or(usize::MAX);
        if self.last.len() > 1 {
            write!(err, "\u{1b}[{}A", self.last.len() - 1)?;
        }
        let truncated: Vec<String> =
            lines.iter().map(|line| line.chars().take(width.saturating_sub(1)).collect()).collect();
        write!(err, "\r\u{1b}[J{}", truncated.join("\n"))?;
        err.flush()
    }
}

impl Drop for ProgressDisplay {
    fn drop(&mut self) {
        if self.on_terminal && !self.last.is_empty() {
            let _ = writeln!(io::stderr());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outage_is_shown_once_and_lines_are_not_repeated_after_recovery() {
        let mut display = ProgressDisplay { last: Vec::new(), progress_len: 0, on_terminal: false };
        let lines = |texts: &[&str]| texts.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>();
        display.show_all(&lines(&["running", "web: waits"]));
        display.show_outage("no answer");
        assert_eq!(display.last, lines(&["running", "web: waits", "no answer"]));
        display.show_outage("no answer, in other words");
        assert_eq!(display.last, lines(&["running", "web: waits", "no answer"]));
        assert_eq!(display.new_lines(&lines(&["running", "web: done"])).collect::<Vec<_>>(), ["web: done"]);
        display.show_all(&lines(&["running", "web: done"]));
        display.show_outage("no answer");
        assert_eq!(display.last, lines(&["running", "web: done", "no answer"]));
    }
}
