//! Scans YAML block style line by line, by indentation. Lenient: an invalid line is treated as text. Comments are
//! scanned like other lines, since a commented-out password is still a secret.

use std::ops::Range;

use super::Marks;
use super::flow::{self, Policy, Role};
use super::names::{self, Secrecy};

/// How scalars in the current context are treated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sink {
    Show,
    Mask,
    /// Masked if a sibling key names a secret. Deferred to the mapping at this column.
    Hold(usize),
    /// Masked if no sibling key supplies a name. Deferred to the item at this column.
    Unnamed(usize),
}

/// A value that continues on the lines below its key.
#[derive(Debug, Clone, Copy)]
struct OpenValue {
    /// Whether its keys, or the names in its items, are those of headers or variables.
    pairs: bool,
    /// Whether a bare `key` in it is a credential.
    holds_key: bool,
    /// The key's column: deeper lines belong to the value.
    column: usize,
    sink: Sink,
    /// Whether these lines are one string, as after `|`, rather than keys or items.
    text: bool,
    /// Whether it may be the name of a sibling value, as in `name: |`.
    names: bool,
}

/// A mapping whose keys share one column.
struct Mapping {
    column: usize,
    /// Whether a name entry in it names a secret.
    names_secret: bool,
    /// Values to mask if `names_secret` is set.
    deferred: Vec<Range<usize>>,
    /// The column of the enclosing mapping whose name decides if this one names no secret.
    outer: Option<usize>,
    /// For an item of a list of headers or variables.
    item: Option<Item>,
}

/// An item of a list of headers or variables: `- name: x` with its value, or `- x: value` alone.
#[derive(Default)]
struct Item {
    /// Whether it has a name entry.
    named: bool,
    /// Values to mask if it has no name entry.
    unnamed: Vec<Range<usize>>,
}

pub(super) fn scan(text: &str, is_message: bool, marks: &mut Marks<'_>) {
    let mut lines =
        Lines { text, is_message, marks, mappings: Vec::new(), open_values: Vec::new(), explicit: None };
    let mut at = 0;
    while at < text.len() {
        at = lines.line(at);
    }
    lines.leave(0);
}

struct Lines<'t, 'm, 'x> {
    text: &'t str,
    /// Whether the text is prose, in which only a single word before a colon is a key.
    is_message: bool,
    marks: &'m mut Marks<'x>,
    /// Open mappings, by increasing column.
    mappings: Vec<Mapping>,
    /// Open values, by increasing column.
    open_values: Vec<OpenValue>,
    /// The column of the last `?`, and the start of the key after it.
    explicit: Option<(usize, usize)>,
}

impl Lines<'_, '_, '_> {
    /// Scans the line at `start` and returns the start of the next.
    fn line(&mut self, start: usize) -> usize {
        let end = flow::line_end(self.text, start);
        let line = &self.text[start..end];
        let content = line.trim_ascii_start();
        let mut column = line.len() - content.len();
        if content.trim_ascii_end().is_empty() {
            return end + 1;
        }
        let (mut at, mut is_item) = (start + column, false);
        // An outdented comment does not end the value that it interrupts.
        let is_outdented =
            self.open_values.iter().any(|open_value| open_value.column >= column && !open_value.text);
        if content.starts_with('#') && is_outdented && !content.contains([':', '?']) {
            return end + 1;
        }
        if let Some(open_value) = self.enclosing_value(column, content) {
            if open_value.names && open_value.text {
                self.set_name(open_value.column, content.trim());
            }
            if open_value.text && open_value.sink != Sink::Show {
                self.emit(at..end, open_value.sink);
                return end + 1;
            }
        }
        // Skip any number of comment, item and explicit-key indicators.
        loop {
            let rest = &self.text[at..end];
            let mark = rest.bytes().next().filter(|byte| matches!(byte, b'-' | b'?' | b'#'));
            let Some(mark) = mark else { break };
            let after = &rest[1..];
            let blanks = after.len() - after.trim_ascii_start().len();
            if after.is_empty() || (blanks == 0 && mark != b'#') {
                break;
            }
            let item = column;
            column += 1 + blanks;
            at += 1 + blanks;
            is_item |= mark == b'-';
            match mark {
                // A new item starts a new mapping, even at the same column as the previous item's.
                b'-' => self.leave_from(item + 1),
                b'?' => self.explicit = Some((item, at)),
                _ => {}
            }
        }
        self.leave_from(column + 1);
        let content_end = match self.explicit_value(at, end, column) {
            Some((key, value)) => {
                let name = explicit_name(&self.text[key]);
                self.leave_from(column);
                self.pair(&name, value..end, column, is_item)
            }
            None => self.content(at, end, column, is_item),
        };
        content_end.max(end.min(self.text.len())) + 1
    }

    /// For a line that starts with a colon (`: value` below `? key`), returns the key and the start of the value.
    fn explicit_value(&mut self, at: usize, end: usize, column: usize) -> Option<(Range<usize>, usize)> {
        let after = self.text[at..end].strip_prefix(':')?;
        if !after.is_empty() && !after.starts_with([' ', '\t', '\r']) {
            return None;
        }
        let (_, key) = self.explicit.take_if(|(question, _)| *question == column)?;
        Some((key..at, end - after.trim_ascii_start().len()))
    }

    /// Returns the open value that a line at this column belongs to, closing any that it does not.
    fn enclosing_value(&mut self, column: usize, content: &str) -> Option<OpenValue> {
        let item = content.starts_with("- ") || content == "-";
        // List items may be at the same column as their key.
        self.open_values.retain(|open_value| {
            open_value.column < column || (open_value.column == column && item && !open_value.text)
        });
        self.open_values.last().copied()
    }

    /// Scans a line's content after its indicators. Returns where it ends, which may be on a later line.
    fn content(&mut self, at: usize, end: usize, column: usize, is_item: bool) -> usize {
        let (sink, pairs) = self.context();
        let bare = skip_properties(self.text, at, end);
        let at = if self.text[bare..end].starts_with(['{', '[']) { bare } else { at };
        if let Some((key, value)) = key(self.text, at, end) {
            let name = &self.text[key];
            let is_prose = self.is_message && (name.contains(' ') || name.contains("::"));
            return self.pair(if is_prose { "" } else { name }, value..end, column, is_item);
        }
        match names::value_of_pair(&self.text[at..end]).filter(|_| pairs && sink == Sink::Show) {
            Some(span) => self.emit(at + span.start..at + span.end, Sink::Mask),
            None if self.holds_key() => return self.value(at, end, sink, Role::KeyHolder),
            None if !pairs => return self.value(at, end, sink, Role::Plain),
            None if is_item && self.text[at..].starts_with('{') => {
                return self.value(at, end, sink, Role::Item);
            }
            None => return self.value(at, end, sink, Role::Pairs),
        }
        end
    }

    /// Returns the enclosing value's treatment, and whether it holds headers.
    fn context(&self) -> (Sink, bool) {
        self.open_values.last().map_or((Sink::Show, false), |open_value| (open_value.sink, open_value.pairs))
    }

    fn holds_key(&self) -> bool {
        self.open_values.last().is_some_and(|open_value| open_value.holds_key)
    }

    /// Scans a key's value, which starts on this line.
    fn pair(&mut self, name: &str, value: Range<usize>, column: usize, is_item: bool) -> usize {
        let (sink, pairs) = self.context();
        self.enter(column, sink, pairs && is_item);
        let at = skip_properties(self.text, value.start, value.end);
        let content = self.text[at..value.end].trim_ascii_end();
        let scalar = !content.is_empty() && !content.starts_with(['{', '[', '#']);
        let names = names::is_name_key(name);
        if names {
            self.set_name(column, content[..plain_length(content)].trim_matches(['"', '\'']));
        }
        let item = self.mappings.last().and_then(|mapping| mapping.item.as_ref());
        let is_unknown = pairs && !names::is_harmless_header(name);
        let value_sink = match (sink, names::secrecy(name)) {
            (Sink::Mask, _) | (_, Secrecy::All) => Sink::Mask,
            (_, Secrecy::Scalar) if scalar => Sink::Mask,
            _ if self.holds_key() && name.eq_ignore_ascii_case("key") => Sink::Mask,
            (Sink::Show, _) if is_unknown && item.is_none() => Sink::Mask,
            _ if names::is_value_key(name) => Sink::Hold(column),
            (Sink::Show, _) if is_unknown && item.is_some_and(|item| !item.named) => Sink::Unnamed(column),
            (sink, _) => sink,
        };
        let block = content.starts_with(['|', '>']);
        let plain = scalar && !block && !content.starts_with(['"', '\'']);
        let pairs = (block || !scalar) && names::holds_headers(name);
        self.open_values.push(OpenValue {
            column,
            pairs,
            holds_key: names::holds_key(name),
            sink: value_sink,
            text: block || plain,
            names,
        });
        if block || content.is_empty() {
            return value.end;
        }
        self.value(at, value.end, value_sink, Role::of_key(name))
    }

    /// Opens a mapping at this column, unless one is already open.
    fn enter(&mut self, column: usize, sink: Sink, is_item: bool) {
        if self.mappings.last().is_none_or(|mapping| mapping.column < column) {
            let outer = match sink {
                Sink::Hold(outer) => Some(outer),
                Sink::Show | Sink::Mask | Sink::Unnamed(_) => None,
            };
            let item = is_item.then(Item::default);
            self.mappings.push(Mapping { column, names_secret: false, deferred: Vec::new(), outer, item });
        }
    }

    /// Records the name entry of the mapping at this column. A header that is not known to be harmless is a secret.
    fn set_name(&mut self, column: usize, name: &str) {
        let mapping = self.mappings.iter_mut().rev().find(|mapping| mapping.column == column);
        let Some(mapping) = mapping else { return };
        mapping.names_secret |= names::is_secret(name);
        if let Some(item) = &mut mapping.item {
            item.named = true;
            item.unnamed.clear();
            mapping.names_secret |= !name.is_empty() && !names::is_harmless_header(name);
        }
    }

    /// Reads a value that begins on a line.
    fn value(&mut self, at: usize, end: usize, sink: Sink, role: Role) -> usize {
        let content = &self.text[at..end];
        match content.bytes().next() {
            None | Some(b'#') => end,
            Some(b'{' | b'[') => {
                let policy = match sink {
                    Sink::Show => Policy::Show,
                    Sink::Mask => Policy::Mask,
                    Sink::Hold(_) | Sink::Unnamed(_) => Policy::Hold,
                };
                let (after, deferred) = flow::scan(self.text, at, (policy, role), self.marks);
                deferred.into_iter().for_each(|span| self.emit(span, sink));
                flow::line_end(self.text, after.min(self.text.len()))
            }
            Some(b'"' | b'\'') => {
                let (inner, after) = flow::quoted(self.text, at);
                if sink == Sink::Show {
                    // An apparent multi-line string may be a stray quote, so its lines are still scanned.
                    return end;
                }
                self.emit(inner, sink);
                flow::line_end(self.text, after.min(self.text.len()))
            }
            Some(_) => {
                self.emit(at..at + plain_length(content), sink);
                end
            }
        }
    }

    fn emit(&mut self, span: Range<usize>, sink: Sink) {
        if names::is_harmless_value(self.text[span.clone()].trim()) {
            return;
        }
        match sink {
            Sink::Show => {}
            Sink::Mask => self.marks.add(span),
            Sink::Hold(column) => {
                if let Some(mapping) = self.mappings.iter_mut().rev().find(|mapping| mapping.column == column)
                {
                    mapping.deferred.push(span);
                }
            }
            Sink::Unnamed(column) => {
                let mapping = self.mappings.iter_mut().rev().find(|mapping| mapping.column == column);
                if let Some(item) = mapping.and_then(|mapping| mapping.item.as_mut()) {
                    item.unnamed.push(span);
                }
            }
        }
    }

    /// Closes the mappings and values whose keys are at this column or deeper.
    fn leave_from(&mut self, column: usize) {
        self.open_values.retain(|open_value| open_value.column < column);
        self.leave(column);
    }

    fn leave(&mut self, column: usize) {
        while let Some(mut mapping) = self.mappings.pop_if(|mapping| mapping.column >= column) {
            let item = mapping.item.take().filter(|item| !item.named);
            let is_unnamed = item.is_some();
            item.into_iter().flat_map(|item| item.unnamed).for_each(|span| self.marks.add(span));
            if mapping.names_secret || is_unnamed {
                mapping.deferred.into_iter().for_each(|span| self.marks.add(span));
            } else if let Some(outer) = mapping.outer {
                let outer = self.mappings.iter_mut().rev().find(|mapping| mapping.column == outer);
                outer.into_iter().for_each(|outer| outer.deferred.extend(mapping.deferred.iter().cloned()));
            }
        }
    }
}

/// Returns a line's key and the start of its value: `key: value`, `"key": value`, `key:`.
fn key(text: &str, at: usize, end: usize) -> Option<(Range<usize>, usize)> {
    let line = text[at..end].trim_ascii_end();
    let (inner, colon) = match line.bytes().next()? {
        b'"' | b'\'' => {
            let (inner, after) = flow::quoted(text, at);
            let colon = after + text.get(after..end)?.bytes().take_while(|byte| *byte == b' ').count();
            (inner, colon)
        }
        b'{' | b'[' | b'|' | b'>' => return None,
        _ => {
            let colon = line
                .bytes()
                .zip(line.bytes().skip(1).chain([b' ']))
                .position(|(byte, next)| byte == b':' && next.is_ascii_whitespace())?;
            (at..at + line[..colon].trim_ascii_end().len(), at + colon)
        }
    };
    let after = text.get(colon..end)?.strip_prefix(':')?;
    if !after.is_empty() && !after.starts_with([' ', '\t', '\r']) && !line.starts_with(['"', '\'']) {
        return None;
    }
    Some((inner, end - after.trim_ascii_start().len()))
}

/// Returns the name in an explicit key's lines, without comments and block indicators.
fn explicit_name(text: &str) -> String {
    text.lines()
        .map(|line| line[..plain_length(line)].trim_matches([' ', '"', '\'', '|', '>', '-', '\r']))
        .collect()
}

/// Skips tags and anchors before a value: `!!binary`, `&name`.
pub(super) fn skip_properties(text: &str, at: usize, end: usize) -> usize {
    let mut at = at;
    while text[at..end].starts_with(['!', '&']) {
        let rest = &text[at..end];
        let word = rest.find([' ', '\t']).unwrap_or(rest.len());
        let after = &rest[word..];
        at += word + (after.len() - after.trim_ascii_start().len());
    }
    at
}

/// Returns the length of a plain scalar on a line, excluding a trailing comment.
fn plain_length(content: &str) -> usize {
    let comment = content.find(" #").unwrap_or(content.len());
    content[..comment].trim_ascii_end().len()
}
