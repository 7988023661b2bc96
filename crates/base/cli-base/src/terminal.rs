//! Output for a person at a terminal: tables that fit its width, with ages and short IDs. Pipes get none of this.

use std::collections::BTreeSet;
use std::io;
use std::process::{Command, Stdio};

use comfy_table::{ColumnConstraint, ContentArrangement, Row, Table};
use jiff::{SignedDuration, Timestamp};
use unicode_width::UnicodeWidthStr as _;

use crate::output::{abbreviate, escape, render};

/// For a terminal that does not report its width.
const DEFAULT_WIDTH: usize = 80;
/// The spaces between two columns.
pub(crate) const GAP: u8 = 2;
/// Columns are left out before any is cut below this width.
const READABLE_WIDTH: usize = 28;
const MIN_WIDTH: usize = 7;
/// More than any terminal shows on one line.
const MAX_CELL_CHARS: usize = 1_000;
/// The columns that a narrow terminal does without, the least useful first.
const SECONDARY: [&str; 15] = [
    "address",
    "addresses",
    "version",
    "created",
    "source",
    "backends",
    "last seen",
    "by",
    "hosts",
    "release",
    "restarts",
    "priority",
    "offline",
    "ports",
    "config",
];

/// The width of a stream's terminal, or `None` if it has none.
pub(crate) fn width(stream: impl std::os::fd::AsFd) -> Option<usize> {
    let columns = rustix::termios::tcgetwinsize(stream).ok()?.ws_col;
    Some(if columns == 0 { DEFAULT_WIDTH } else { columns.into() })
}

/// Breaks a message between words, if standard output is a terminal.
pub fn wrap(text: &str) -> String {
    wrap_for(io::stdout(), text)
}

pub(crate) fn wrap_for(stream: impl std::os::fd::AsFd, text: &str) -> String {
    // The margin lets a caller indent the result.
    width(stream)
        .map_or_else(|| text.to_owned(), |width| crate::wrap::wrap(text, width.saturating_sub(GAP.into())))
}

/// On a terminal, shortens the digests and times in a text.
pub fn shorten(text: &str) -> String {
    if width(io::stdout()).is_some() { abbreviate(text) } else { text.to_owned() }
}

/// On a terminal, also turns its times into ages.
pub fn humanize(text: &str) -> String {
    if width(io::stdout()).is_some() { with_ages(text, Timestamp::now()) } else { text.to_owned() }
}

fn with_ages(text: &str, now: Timestamp) -> String {
    let convert = |word: &str| {
        let stamp = word.trim_end_matches([' ', '\n', ')', ',', ';', '.', ':']);
        match stamp.parse::<Timestamp>() {
            Ok(time) => age(now.duration_since(time)) + &word[stamp.len()..],
            Err(_) => word.to_owned(),
        }
    };
    abbreviate(text).split_inclusive([' ', '(', '\n']).map(convert).collect()
}

fn age(age: SignedDuration) -> String {
    let span = model::duration::describe(age.unsigned_abs());
    if age.as_secs() < 0 { format!("in {span}") } else { format!("{span} ago") }
}

struct Column<'a> {
    title: &'a str,
    /// The heading, then a cell for each row.
    cells: Vec<String>,
    width: usize,
    /// Whether people copy its cells into commands, so that it is cut last.
    is_key: bool,
}

impl<'a> Column<'a> {
    fn new(title: &'a str, mut cells: Vec<String>, names_row: bool) -> Self {
        let is_uid = title == "instance_uid";
        if is_uid {
            shorten_uids(&mut cells);
        }
        cells.insert(0, if is_uid { "ID".to_owned() } else { title.to_uppercase() });
        let width = cells.iter().map(|cell| cell.width()).max().unwrap_or(0);
        Self { title, cells, width, is_key: names_row || is_uid || title == "id" }
    }
}

/// What matters in a table that does not fit.
struct Layout {
    /// The index of the column that names a row.
    label: usize,
    /// The columns to do without, the least useful first.
    secondary: Vec<&'static str>,
}

impl Layout {
    fn of(header: &[&str], rows: &[Vec<String>]) -> Self {
        let position = |title: &str| header.iter().position(|other| *other == title);
        let [Some(name), Some(host), Some(_)] = ["name", "host", "instance_uid"].map(position) else {
            return Self { label: 0, secondary: SECONDARY.to_vec() };
        };
        // Agents tend to share their name or their host. The other one tells them apart.
        let distinct = |index: usize| rows.iter().map(|row| row.get(index)).collect::<BTreeSet<_>>().len();
        let label = if distinct(host) > distinct(name) { host } else { name };
        let mut secondary = vec!["last seen", "name", "host", "address"];
        // An agent's health also says that it is disconnected.
        secondary.extend(header.contains(&"health").then_some("state"));
        Self { label, secondary }
    }
}

/// Commands accept a prefix of an instance_uid. The first twelve digits of a version 7 UUID are only a time.
fn shorten_uids(uids: &mut [String]) {
    let mut sorted: Vec<&String> = uids.iter().collect();
    sorted.sort_unstable();
    sorted.dedup();
    let shared = |pair: &[&String]| pair[0].bytes().zip(pair[1].bytes()).take_while(|(a, b)| a == b).count();
    let least =
        if uids.iter().any(|uid| uid.starts_with('0') && uid.get(14..15) == Some("7")) { 13 } else { 8 };
    let length = sorted.windows(2).map(|pair| shared(pair) + 1).fold(least, usize::max);
    uids.iter_mut().for_each(|uid| uid.truncate(uid.floor_char_boundary(length)));
}

/// Formats a table with one line for each row, none of them longer than `width`.
pub(crate) fn table(header: &[&str], rows: &[Vec<String>], width: usize, now: Timestamp) -> String {
    let layout = Layout::of(header, rows);
    let mut columns = Vec::new();
    for (index, title) in header.iter().enumerate() {
        let cells = rows.iter().map(|row| row.get(index).map_or("", String::as_str));
        let cells = cells.map(|cell| escape(&with_ages(cell, now)).replace(['\n', '\t'], " "));
        // The layout's time grows with the square of a cell's length.
        let cells = cells.map(|cell| cell.chars().take(MAX_CELL_CHARS).collect::<String>());
        // A row is named by its label or, beside a number, by its configuration.
        let names_row = index == layout.label || header[..=index] == ["id", "config"];
        columns.push(Column::new(title, cells.collect(), names_row));
    }
    let is_cut = leave_out(&mut columns, &layout.secondary, width);
    let mut table = Table::new();
    // The gap after the last column is trimmed. No cell has the delimiter, so they are cut within a word.
    table.set_width(u16::try_from(width + usize::from(GAP)).unwrap_or(u16::MAX));
    table
        .set_content_arrangement(ContentArrangement::Dynamic)
        .set_delimiter('\n')
        .set_truncation_indicator("…");
    for index in 0..=rows.len() {
        let mut row = Row::from(columns.iter().map(|column| &column.cells[index]));
        row.max_height(1);
        table.add_row(row);
    }
    if !overflows(&columns, MIN_WIDTH, width) {
        for (shown, _) in table.column_iter_mut().zip(&columns).filter(|(_, column)| column.is_key) {
            shown.set_constraint(ColumnConstraint::ContentWidth);
        }
    }
    let text = render(table);
    if is_cut { text + "\n(cut to fit; add | cat to see all)" } else { text }
}

/// Leaves out the columns that a terminal has no room for. Returns whether the table will hide anything.
fn leave_out(columns: &mut Vec<Column<'_>>, secondary: &[&str], width: usize) -> bool {
    if overflows(columns, usize::MAX, width) {
        columns.retain(|it| it.is_key || it.cells[1..].iter().any(|cell| !matches!(cell.as_str(), "" | "-")));
    }
    let is_cut = overflows(columns, usize::MAX, width);
    for &title in secondary {
        if overflows(columns, READABLE_WIDTH, width) {
            columns.retain(|it| it.is_key || it.title != title);
        }
    }
    while overflows(columns, MIN_WIDTH, width)
        && let Some(last) = columns.iter().rposition(|it| !it.is_key)
    {
        columns.remove(last);
    }
    is_cut
}

/// Whether the columns are too wide even if all but the keys are cut to `cap`.
fn overflows(columns: &[Column<'_>], cap: usize, width: usize) -> bool {
    let gap = usize::from(GAP);
    let widths = columns.iter().map(|it| if it.is_key { it.width } else { it.width.min(cap) });
    widths.map(|it| it + gap).sum::<usize>() > width + gap
}

/// Opens a web page in a local browser. Returns `false` if there is none.
pub fn open_in_browser(url: &str) -> bool {
    let variable = |name| std::env::var(name).ok().filter(|it| !it.is_empty());
    let program = match variable("BROWSER") {
        Some(program) => program,
        None if variable("SSH_CONNECTION").is_some() => return false,
        None if cfg!(target_os = "macos") => "open".to_owned(),
        None if variable("DISPLAY").or_else(|| variable("WAYLAND_DISPLAY")).is_some() => {
            "xdg-open".to_owned()
        }
        None => return false,
    };
    // An opener would also run files and other schemes, and the URL comes from the server.
    let is_web = url.starts_with("https://") || url.starts_with("http://");
    is_web
        && Command::new(program)
            .arg(url)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_fits_every_width_and_keeps_its_ids_usable() {
        let now = "2026-11-30T03:09:06Z".parse().unwrap();
        let row = |name: &str, uid: &str| {
            [name, "0.164.0", "2026-11-30T03:04:05.678Z", &"拒否 401\n".repeat(90), uid]
                .map(str::to_owned)
                .to_vec()
        };
        let rows = [
            row("東京", "0193a1b2-c3d4-7a00-8000-000000000001"),
            row("edge", "0193a1b2-c3d4-7b00-8000-000000000002"),
        ];
        for width in 40..160 {
            let text = table(&["name", "version", "started", "reason", "instance_uid"], &rows, width, now);
            let lines: Vec<_> = text.lines().collect();
            assert!(lines.len() == 4 && lines.iter().all(|line| line.width() <= width), "{text}");
            assert!(lines[1].ends_with(" 0193a1b2-c3d4-7a"), "{text}");
            assert!(lines[1].contains(if width < 44 { " 5 min " } else { " 5 min ago " }), "{text}");
            assert_eq!(lines[1].width(), lines[2].width(), "{text}");
            assert_eq!(text.contains("VERSION"), width >= 72, "{width}: {text}");
        }
    }

    #[test]
    fn agents_keep_their_version_and_configuration_rather_than_a_name_that_they_share() {
        let header = ["name", "version", "host", "state", "health", "config", "last seen", "instance_uid"];
        let row = |number: u32| {
            let name = if number == 0 { "gateway" } else { "io.opentelemetry.collector" };
            let cells = format!(
                "{name},0.164.0,eu-west-{number},connected,warning (unhealthy),edge 12 in sync,-,{number:08}"
            );
            cells.split(',').map(str::to_owned).collect()
        };
        let rows: Vec<_> = (0..37).map(row).collect();
        for width in [80, 100] {
            let text = table(&header, &rows, width, Timestamp::UNIX_EPOCH);
            assert!(
                ["0.164.0", "eu-west-36", "edge 12 in sync"].iter().all(|cell| text.contains(cell)),
                "{text}"
            );
            assert!(!text.contains("NAME"), "{text}");
        }
    }

    #[test]
    fn ages_run_both_ways() {
        assert_eq!(
            [0, 119, 7_199, 7_200, -259_200].map(SignedDuration::from_secs).map(age),
            ["0 s ago", "119 s ago", "119 min ago", "2 h ago", "in 3 days"]
        );
    }
}
