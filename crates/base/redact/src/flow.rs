//! Scans flow style: JSON, and YAML's `{…}` and `[…]`. The scanner is lenient and non-recursive, so deep nesting cannot
//! overflow the stack.

use std::ops::Range;

use super::Marks;
use super::names::{self, Secrecy};

/// How scalars in the current context are treated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sink {
    Show,
    Mask,
    /// Masked if a sibling key names a secret. Deferred to the frame with this index.
    Hold(usize),
    /// Masked if no sibling key supplies a name. Deferred to the frame with this index.
    Unnamed(usize),
}

/// How the scalars of a whole collection are treated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Policy {
    /// Masked only if their own keys are secret.
    Show,
    Mask,
    /// Like `Show`, but the other spans are returned for the caller to decide.
    Hold,
}

/// A collection's role with respect to headers or environment variables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// No special role.
    Plain,
    /// A map of headers or variables, or a list of them as strings or name/value maps.
    Pairs,
    /// One name/value map in such a list.
    Item,
    /// A map in which a bare `key` is a credential.
    KeyHolder,
}

impl Role {
    /// Returns the role of the collection under this key.
    pub(super) fn of_key(key: &str) -> Self {
        match key {
            key if names::holds_headers(key) => Self::Pairs,
            key if names::holds_key(key) => Self::KeyHolder,
            _ => Self::Plain,
        }
    }
}

/// Sentinel frame index for spans that are deferred to the caller.
const CALLER: usize = usize::MAX;

/// Maximum nesting depth tracked. Deeper content is treated as part of the last frame: no configuration is that deep,
/// and malformed input must not consume memory.
const MAX_FRAMES: usize = 256;

/// One open bracket.
struct Frame {
    /// Whether it is a map, in which a scalar with no preceding key is itself a key.
    is_map: bool,
    /// Treatment of the scalars directly inside it.
    sink: Sink,
    /// The last scalar read, which becomes a key if a colon follows.
    last: Range<usize>,
    /// The key, between its colon and the next comma.
    key: Option<Range<usize>>,
    /// Whether a name entry in this map names a secret.
    names_secret: bool,
    /// Values to mask if `names_secret` is set.
    deferred: Vec<Range<usize>>,
    role: Role,
    /// Whether it has a name entry.
    named: bool,
    /// Values to mask if it has no name entry.
    unnamed: Vec<Range<usize>>,
}

impl Frame {
    fn new(is_map: bool, sink: Sink, role: Role) -> Self {
        let (last, key, deferred, unnamed) = (0..0, None, Vec::new(), Vec::new());
        Self { is_map, sink, last, key, names_secret: false, deferred, role, named: false, unnamed }
    }

    /// Returns the role of a nested collection.
    fn child_role(&self, text: &str, is_map: bool) -> Role {
        match &self.key {
            Some(key) => Role::of_key(&text[key.clone()]),
            None if self.role == Role::Pairs && !self.is_map && is_map => Role::Item,
            _ => Role::Plain,
        }
    }

    /// Records this map's name entry. A header that is not known to be harmless is a secret.
    fn set_name(&mut self, name: &str) {
        self.named = true;
        self.unnamed.clear();
        self.names_secret |= names::is_secret(name)
            || (self.role == Role::Item && !name.is_empty() && !names::is_harmless_header(name));
    }
}

/// Scans the flow collection at `start`. Returns its end, or the end of the text, and the deferred spans.
pub(super) fn scan(
    text: &str,
    start: usize,
    (policy, role): (Policy, Role),
    marks: &mut Marks<'_>,
) -> (usize, Vec<Range<usize>>) {
    let (frames, deferred) = (Vec::new(), Vec::new());
    let mut flow = Flow { text, at: start, role, frames, excess_depth: 0, deferred, marks };
    let end = flow.run(match policy {
        Policy::Show => Sink::Show,
        Policy::Mask => Sink::Mask,
        Policy::Hold => Sink::Hold(CALLER),
    });
    (end, flow.deferred)
}

struct Flow<'t, 'm, 'x> {
    text: &'t str,
    at: usize,
    /// The role of the outermost collection.
    role: Role,
    frames: Vec<Frame>,
    /// Number of open brackets beyond `MAX_FRAMES`.
    excess_depth: usize,
    /// Spans deferred to the caller.
    deferred: Vec<Range<usize>>,
    marks: &'m mut Marks<'x>,
}

impl Flow<'_, '_, '_> {
    fn run(&mut self, outer: Sink) -> usize {
        while let Some(byte) = self.text.as_bytes().get(self.at).copied() {
            match byte {
                b'{' | b'[' => {
                    self.at += 1;
                    self.open(byte == b'{', outer);
                }
                b'}' | b']' => {
                    self.at += 1;
                    self.close();
                    if self.frames.is_empty() {
                        return self.at;
                    }
                }
                b',' => {
                    self.at += 1;
                    self.end_entry();
                }
                b':' => {
                    self.at += 1;
                    if let Some(frame) = self.frames.last_mut().filter(|frame| frame.key.is_none()) {
                        frame.key = Some(std::mem::take(&mut frame.last));
                    }
                }
                b'#' if self.after_blank() => self.at = line_end(self.text, self.at),
                byte if byte.is_ascii_whitespace() => self.at += 1,
                b'"' | b'\'' => {
                    let (inner, end) = quoted(self.text, self.at);
                    self.at = end;
                    self.scalar(inner);
                }
                _ => {
                    let plain = self.plain();
                    self.at = plain.end;
                    self.scalar(plain);
                }
            }
        }
        self.excess_depth = 0;
        while !self.frames.is_empty() {
            self.close();
        }
        self.at
    }

    fn after_blank(&self) -> bool {
        self.at == 0 || self.text.as_bytes()[self.at - 1].is_ascii_whitespace()
    }

    /// Returns the treatment of the next value, or `None` outside all brackets.
    fn sink(&self, scalar: bool) -> Option<Sink> {
        let frame = self.frames.last()?;
        let Some(key) = frame.key.clone() else { return Some(frame.sink) };
        let key = &self.text[key];
        Some(match (frame.sink, names::secrecy(key)) {
            (Sink::Mask, _) | (_, Secrecy::All) => Sink::Mask,
            (_, Secrecy::Scalar) if scalar => Sink::Mask,
            _ if frame.role == Role::KeyHolder && key.eq_ignore_ascii_case("key") => Sink::Mask,
            (Sink::Show, _) if frame.role == Role::Pairs && !names::is_harmless_header(key) => Sink::Mask,
            _ if names::is_value_key(key) => Sink::Hold(self.frames.len() - 1),
            (Sink::Show, _) if frame.role == Role::Item && is_unknown(frame, key) => {
                Sink::Unnamed(self.frames.len() - 1)
            }
            (sink, _) => sink,
        })
    }

    fn scalar(&mut self, span: Range<usize>) {
        let sink = self.sink(true).unwrap_or(Sink::Show);
        let content = &self.text[span.clone()];
        if let Some(frame) = self.frames.last_mut() {
            frame.last = span.clone();
            if frame.is_map && frame.key.is_none() {
                return;
            }
            if let Some(key) = frame.key.clone()
                && names::is_name_key(&self.text[key])
            {
                frame.set_name(content);
            }
            if !frame.is_map
                && frame.role == Role::Pairs
                && let Some(pair) = names::value_of_pair(content)
            {
                return self.marks.add(span.start + pair.start..span.start + pair.end);
            }
        }
        if names::is_harmless_value(content) {
            return;
        }
        match sink {
            Sink::Show => {}
            Sink::Mask => self.marks.add(span),
            Sink::Hold(frame) => {
                self.frames.get_mut(frame).map_or(&mut self.deferred, |frame| &mut frame.deferred).push(span)
            }
            Sink::Unnamed(frame) => {
                self.frames.get_mut(frame).map_or(&mut self.deferred, |frame| &mut frame.unnamed).push(span)
            }
        }
    }

    /// Ends an entry at a comma or closing bracket. A map scalar without a colon is treated as a value.
    fn end_entry(&mut self) {
        let Some(frame) = self.frames.last_mut() else { return };
        let last = std::mem::take(&mut frame.last);
        let is_keyless_secret = frame.is_map && frame.key.take().is_none() && frame.sink == Sink::Mask;
        frame.key = None;
        if is_keyless_secret && !last.is_empty() {
            self.marks.add(last);
        }
    }

    fn open(&mut self, is_map: bool, outer: Sink) {
        if self.frames.len() == MAX_FRAMES {
            self.excess_depth += 1;
        } else {
            let sink = self.sink(false).unwrap_or(outer);
            let role = self.frames.last().map_or(self.role, |frame| frame.child_role(self.text, is_map));
            self.frames.push(Frame::new(is_map, sink, role));
        }
    }

    fn close(&mut self) {
        if self.excess_depth > 0 {
            self.excess_depth -= 1;
            return;
        }
        self.end_entry();
        let Some(frame) = self.frames.pop() else { return };
        let is_unnamed = frame.role == Role::Item && !frame.named;
        if is_unnamed {
            frame.unnamed.into_iter().for_each(|span| self.marks.add(span));
        }
        if frame.names_secret || is_unnamed {
            frame.deferred.into_iter().for_each(|span| self.marks.add(span));
        } else if let Sink::Hold(outer) = frame.sink {
            // Spans that an inner map left undecided pass to the outer map.
            self.frames
                .get_mut(outer)
                .map_or(&mut self.deferred, |outer| &mut outer.deferred)
                .extend(frame.deferred);
        }
    }

    /// Reads a non-empty plain scalar, up to a comma, bracket, comment, line end or key-ending colon.
    fn plain(&self) -> Range<usize> {
        let bytes = self.text.as_bytes();
        let mut end = self.at;
        while let Some(byte) = bytes.get(end) {
            let next = bytes.get(end + 1).copied().unwrap_or(b' ');
            match byte {
                b',' | b'[' | b']' | b'{' | b'}' | b'\n' => break,
                b':' if next.is_ascii_whitespace()
                    || matches!(next, b',' | b'[' | b']' | b'{' | b'}' | b'"' | b'\'') =>
                {
                    break;
                }
                b'#' if end > self.at && bytes[end - 1].is_ascii_whitespace() => break,
                // An expansion such as `${env:TOKEN}` has its own brackets.
                b'$' if next == b'{' => end = expansion_end(bytes, end),
                _ => end += 1,
            }
        }
        let content = self.text.get(self.at..end).unwrap_or_default();
        self.at..self.at + content.trim_ascii_end().len()
    }
}

/// Whether a key in a header list item appears to be a header name itself.
fn is_unknown(frame: &Frame, key: &str) -> bool {
    !frame.named && !names::is_name_key(key) && !names::is_harmless_header(key)
}

fn expansion_end(bytes: &[u8], start: usize) -> usize {
    let rest = &bytes[start..];
    let end = rest.iter().position(|byte| matches!(byte, b'}' | b'\n'));
    match end {
        Some(end) if rest[end] == b'}' => start + end + 1,
        _ => start + 2,
    }
}

/// Returns the content and end of a quoted scalar. An unterminated one ends with its line.
pub(super) fn quoted(text: &str, start: usize) -> (Range<usize>, usize) {
    let bytes = text.as_bytes();
    let quote = bytes[start];
    let mut at = start + 1;
    while let Some(byte) = bytes.get(at) {
        match *byte {
            b'\\' if quote == b'"' => at += 2,
            byte if byte == quote && quote == b'\'' && bytes.get(at + 1) == Some(&quote) => at += 2,
            byte if byte == quote => return (start + 1..at, at + 1),
            _ => at += 1,
        }
    }
    let end = line_end(text, start);
    (start + 1..end.max(start + 1), end.max(start + 1))
}

/// Returns the end of the line that contains `at`, excluding the line break.
pub(super) fn line_end(text: &str, at: usize) -> usize {
    text.as_bytes()[at..].iter().position(|byte| *byte == b'\n').map_or(text.len(), |length| at + length)
}
