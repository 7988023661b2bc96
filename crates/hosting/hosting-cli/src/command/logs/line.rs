//! Log line formatting.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write as _};
use std::ops::ControlFlow;

use cli_base::args::Format;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use host_proto::ansi::without_colours;
use hosting_api::services::{LogLine, Logs, LogsEnd};

/// ANSI colours for replicas: cyan, yellow, green, magenta, blue, and their bright variants.
const COLOURS: [u8; 10] = [36, 33, 32, 35, 34, 96, 93, 92, 95, 94];

/// How many lines of a complete result are written at once.
const LINES_PER_WRITE: usize = 1024;

/// Prints log lines in the selected format.
pub(super) struct Printer {
    format: Format,
    timestamps: bool,
    is_coloured: bool,
    width: usize,
    colours: BTreeMap<String, u8>,
    has_items: bool,
    /// The last item of a JSON document, until it is known whether a comma follows.
    pending_item: String,
}

impl Printer {
    pub(super) fn new(format: Format, timestamps: bool) -> Self {
        let no_color = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let is_coloured = io::stdout().is_terminal() && !no_color;
        Self {
            format,
            timestamps,
            is_coloured,
            width: 0,
            colours: BTreeMap::new(),
            has_items: false,
            pending_item: String::new(),
        }
    }

    /// Prints a complete result.
    pub(super) fn print_all(&mut self, logs: &Logs) -> Result<(), Failure> {
        match self.format {
            Format::Json | Format::Yaml => output::value(self.format, logs, String::new, Vec::new),
            Format::Table | Format::Name => {
                self.widen(&logs.items);
                for lines in logs.items.chunks(LINES_PER_WRITE) {
                    if self.write_text(lines)?.is_break() {
                        break;
                    }
                }
                Ok(())
            }
        }
    }

    /// Prints the next lines of a result, which [`Self::finish_items`] completes. Breaks if nobody reads them.
    pub(super) fn items(&mut self, lines: &[LogLine]) -> Result<ControlFlow<()>, Failure> {
        let is_first = !std::mem::replace(&mut self.has_items, true);
        match self.format {
            Format::Table | Format::Name => return self.write_text(lines),
            Format::Json => output::line(&self.json_items(lines)?)?,
            Format::Yaml => {
                if is_first {
                    output::line("items:")?;
                }
                output::value(self.format, &lines, String::new, Vec::new)?;
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Completes the document of [`Self::items`], which has the fields of [`Logs`].
    pub(super) fn finish_items(&mut self, end: &LogsEnd) -> Result<(), Failure> {
        if !self.has_items {
            let logs = Logs { items: Vec::new(), missing: end.missing.clone(), incomplete: end.incomplete };
            return self.print_all(&logs);
        }
        match self.format {
            Format::Table | Format::Name => Ok(()),
            Format::Json => output::line(&self.json_end(end)?),
            Format::Yaml => output::value(self.format, end, String::new, Vec::new),
        }
    }

    /// Continues a JSON document up to the last of `lines`.
    fn json_items(&mut self, lines: &[LogLine]) -> Result<String, Failure> {
        let mut text = String::new();
        for line in lines {
            let item = serde_json::to_string(line).map_err(|error| Failure::of(&error))?;
            let previous = std::mem::replace(&mut self.pending_item, item);
            if previous.is_empty() {
                text.push_str("{\n  \"items\": [\n");
            } else {
                text.extend(["    ", previous.as_str(), ",\n"]);
            }
        }
        text.pop();
        Ok(text)
    }

    fn json_end(&self, end: &LogsEnd) -> Result<String, Failure> {
        let fields = serde_json::to_string_pretty(end).map_err(|error| Failure::of(&error))?;
        Ok(format!("    {}\n  ],{}", self.pending_item, fields.trim_start_matches('{')))
    }

    /// Prints one followed line. JSON and YAML output use one JSON object per line.
    pub(super) fn line(&mut self, line: &LogLine) -> Result<(), Failure> {
        match self.format {
            Format::Json | Format::Yaml => {
                output::line(&serde_json::to_string(line).map_err(|error| Failure::of(&error))?)
            }
            Format::Table | Format::Name => self.write_text(std::slice::from_ref(line)).map(drop),
        }
    }

    /// Prints lines with one write. A closed pipe (`| head`) is not an error.
    fn write_text(&mut self, lines: &[LogLine]) -> Result<ControlFlow<()>, Failure> {
        let text = self.text(lines);
        let mut out = io::stdout().lock();
        match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
            Ok(()) => Ok(ControlFlow::Continue(())),
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(ControlFlow::Break(())),
            Err(error) => Err(Failure::new(Kind::Failed, format!("cannot write output: {error}"))),
        }
    }

    /// Service names are ASCII, so their length is their width.
    fn widen(&mut self, lines: &[LogLine]) {
        self.width = lines.iter().map(|line| line.replica.len()).fold(self.width, usize::max);
    }

    fn text(&mut self, lines: &[LogLine]) -> String {
        self.widen(lines);
        let mut text = String::new();
        for line in lines {
            if matches!(self.format, Format::Table) {
                self.push_head(&mut text, line);
            }
            push_sanitized(&mut text, &line.text);
            text.push('\n');
        }
        text
    }

    fn push_head(&mut self, text: &mut String, line: &LogLine) {
        if self.is_coloured {
            text.push_str(&format!("\u{1b}[{}m", self.colour(&line.replica)));
        }
        if self.timestamps {
            push_sanitized(text, &line.at);
            text.push(' ');
        }
        push_sanitized(text, &line.replica);
        text.extend(std::iter::repeat_n(' ', self.width - line.replica.len()));
        text.push_str(if self.is_coloured { " |\u{1b}[0m " } else { " | " });
    }

    /// A replica keeps the first colour that it is assigned.
    fn colour(&mut self, replica: &str) -> u8 {
        let next = COLOURS[self.colours.len() % COLOURS.len()];
        *self.colours.entry(replica.to_owned()).or_insert(next)
    }
}

/// Appends untrusted text without its colours. Most lines are printable ASCII, which needs no second look.
fn push_sanitized(out: &mut String, text: &str) {
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        out.push_str(text);
    } else {
        out.push_str(&sanitize(&without_colours(text)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(replica: &str, text: &str) -> LogLine {
        LogLine {
            at: "2026-11-30T01:02:03.000004Z".to_owned(),
            replica: replica.to_owned(),
            host: "one".to_owned(),
            stream: "out".to_owned(),
            text: text.to_owned(),
            release: None,
        }
    }

    #[test]
    fn each_replica_has_its_colour_on_a_terminal_and_none_elsewhere() {
        let mut printer = Printer { is_coloured: true, ..Printer::new(Format::Table, false) };
        assert_eq!(printer.text(&[line("web-1", "a")]), "\u{1b}[36mweb-1 |\u{1b}[0m a\n");
        assert_eq!(printer.text(&[line("web-2", "b")]), "\u{1b}[33mweb-2 |\u{1b}[0m b\n");
        assert_eq!(printer.text(&[line("web-1", "c")]), "\u{1b}[36mweb-1 |\u{1b}[0m c\n");
        let mut printer = Printer { is_coloured: false, ..Printer::new(Format::Table, true) };
        assert_eq!(
            printer.text(&[line("web-1", "\u{1b}[2Ja")]),
            "2026-11-30T01:02:03.000004Z web-1 | \u{fffd}[2Ja\n"
        );
    }

    #[test]
    fn streamed_lines_make_one_json_document() {
        let items = vec![line("web-1", "a"), line("db-1", "b"), line("web-1", "c")];
        let end = LogsEnd { missing: vec!["h1 is not connected".to_owned()], incomplete: true };
        let mut printer = Printer::new(Format::Json, false);
        let parts = [
            printer.json_items(&items[..1]).unwrap(),
            printer.json_items(&items[1..]).unwrap(),
            printer.json_end(&end).unwrap(),
        ];
        let parsed: Logs = serde_json::from_str(&parts.join("\n")).unwrap();
        assert_eq!(parsed, Logs { items, missing: end.missing, incomplete: true });
    }
}
