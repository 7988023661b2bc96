//! YAML anchors and aliases. An anchored value is scanned again under the key of each alias that refers to it, so
//! `a: &k x` with `token: *k` masks `x`. The text need not be valid YAML.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use super::flow::{self, Policy, Role};
use super::patterns::name_before;
use super::{Marks, lines, names};

/// A key under which every value is masked.
const SECRET: &str = "secret";

struct Anchor {
    /// Where its value starts.
    start: usize,
    /// The column of the key or dash that the value belongs to.
    column: usize,
    /// Whether it is inside brackets, where a comma ends a plain value.
    in_flow: bool,
}

struct Alias<'t> {
    start: usize,
    /// The index of its anchor.
    anchor: usize,
    /// The nearest key above it, other than `<<`.
    key: &'t str,
}

/// Must run after the block scanner, whose marks identify the aliases that are used as secrets.
pub(super) fn scan(text: &str, marks: &mut Marks<'_>) {
    if !text.contains('&') {
        return;
    }
    let (anchors, aliases) = find(text);
    let mut masked: HashSet<usize> = marks.spans.iter().map(|span| span.start).collect();
    let (mut visited, mut budget) = (HashSet::new(), 16 * text.len() + (1 << 20));
    // Aliases refer backwards, so this order also follows those inside an anchored value.
    for alias in aliases.iter().rev() {
        let key = match alias.key {
            _ if masked.contains(&alias.start) => SECRET,
            key if names::holds_headers(key) => "headers",
            key if names::holds_key(key) => "api",
            _ => continue,
        };
        if !visited.insert((alias.anchor, key)) {
            continue;
        }
        let value = value_span(text, &anchors[alias.anchor]);
        let cost = flow::line_end(text, value.end) - value.start;
        let Some(remaining) = budget.checked_sub(cost) else {
            // No real configuration has so many nested anchors.
            return marks.add(anchors[0].start..text.len());
        };
        budget = remaining;
        // Indent each line by one more space to keep the value nested under the key.
        let snippet = format!("{key}: {}", text[value.clone()].replace('\n', "\n "));
        let breaks: Vec<usize> = snippet.match_indices('\n').map(|(at, _)| at).collect();
        let mut found = Marks::new(&snippet);
        lines::scan(&snippet, false, &mut found);
        for span in found.spans {
            let added = key.len() + 2 + breaks.partition_point(|at| *at < span.start);
            let start = value.start + span.start - added;
            masked.insert(start);
            marks.spans.push(start..start + span.len());
        }
    }
}

fn find(text: &str) -> (Vec<Anchor>, Vec<Alias<'_>>) {
    let (mut anchors, mut aliases, mut by_name) =
        (Vec::new(), Vec::new(), HashMap::<&str, Vec<usize>>::new());
    let (mut parents, mut next): (Vec<(usize, &str)>, _) = (Vec::new(), 0);
    for line in text.split_inclusive('\n') {
        let start = next;
        next += line.len();
        let column = line.len() - line.trim_start_matches([' ', '-']).len();
        if line.trim().is_empty() {
            continue;
        }
        if !line[column..].starts_with('#') {
            parents.truncate(parents.partition_point(|(parent, _)| *parent < column));
        }
        let (mut key, mut has_key) = (parents.last().map_or("", |(_, key)| key), false);
        let mut depth = 0usize;
        for (at, mark) in line.match_indices([':', '&', '*', '{', '[', '}', ']']) {
            if "{[}]".contains(mark) {
                depth = if "{[".contains(mark) { depth + 1 } else { depth.saturating_sub(1) };
                continue;
            }
            if mark == ":" {
                key = name_before(line, at).map_or(key, |(name, _)| name);
                if !std::mem::replace(&mut has_key, true) && !line[column..].starts_with('#') {
                    parents.push((column, key));
                }
                continue;
            }
            if at > 0 && !line[..at].ends_with([' ', '\t', '[', '{', ',', ':']) {
                continue;
            }
            let name = line[at + 1..].split(|c: char| c.is_whitespace() || ",:[]{}".contains(c)).next();
            let Some(name) = name.filter(|name| !name.is_empty()) else { continue };
            if mark == "&" {
                let owner_column = if has_key { column } else { column.saturating_sub(1) };
                by_name.entry(name).or_default().push(anchors.len());
                anchors.push(Anchor {
                    start: start + at + 1 + name.len(),
                    column: owner_column,
                    in_flow: depth > 0,
                });
            } else if let Some(candidates) = by_name.get(name) {
                // Use several recent anchors, because the latest may be in a comment or a string.
                let latest = candidates.iter().rev().take(4);
                aliases.extend(latest.map(|anchor| Alias { start: start + at, anchor: *anchor, key }));
            }
        }
    }
    (anchors, aliases)
}

/// Returns the span of an anchored value.
fn value_span(text: &str, anchor: &Anchor) -> Range<usize> {
    let mut end = flow::line_end(text, anchor.start);
    let start = end - text[anchor.start..end].trim_ascii_start().len();
    let start = lines::skip_properties(text, start, end);
    match text.as_bytes().get(start) {
        Some(b'"' | b'\'') => return start..flow::quoted(text, start).1.min(text.len()),
        Some(b'{' | b'[') => {
            let (after, _) = flow::scan(text, start, (Policy::Show, Role::Plain), &mut Marks::new(text));
            return start..after.min(text.len());
        }
        Some(_) if anchor.in_flow && start < end && !text[start..].starts_with('$') => {
            return start..text[start..end].find([',', '}', ']']).map_or(end, |length| start + length);
        }
        _ => {}
    }
    let mut at = end;
    for line in text[end..].split('\n').skip(1) {
        at += 1 + line.len();
        let content = line.trim_ascii_start();
        let column = line.len() - content.len();
        if column > anchor.column || (column == anchor.column && content.starts_with("- ")) {
            end = at;
        } else if !content.is_empty() && !content.starts_with('#') {
            break;
        }
    }
    start..end
}
