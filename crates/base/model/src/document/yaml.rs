//! Parses YAML into a `Node`. Depth, alias expansion and parser look-ahead are bounded against malicious input. Merge
//! keys (`<<`) are applied, as in agents written in Go.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use saphyr_parser::{Event, Parser, ScalarStyle, ScanError, Span, StrInput, Tag};

use super::spaces::{self, MisreadSpace, Place};
use super::tree::{Entry, Node, ParseError, Position, Scalar, Value};

/// Maximum nesting depth.
pub const MAX_DEPTH: usize = 64;
/// Maximum number of nodes across all files, with aliases expanded.
pub const MAX_NODES: usize = 200_000;
/// Maximum bytes of text that aliases and tags add, across all files. A reader may copy each use of an alias.
const MAX_EXPANDED_BYTES: usize = 16 << 20;
/// Maximum number of misread spaces reported for a file.
const MAX_MISREAD_SPACES: usize = 20;
/// Maximum number of commas and brackets. The parser buffers a whole flow collection before emitting an event, so its
/// memory must be bounded in advance.
const MAX_FLOW_MARKS: usize = 200_000;

/// A parsed YAML file.
#[derive(Debug)]
pub struct Yaml {
    /// The first document; `None` when there is none.
    pub root: Option<Arc<Node>>,
    /// Start of the second document, which most agents ignore.
    pub second_document: Option<Position>,
    /// Custom tags, such as `!reset`, with the position of the tagged value.
    pub tags: Vec<(Position, String)>,
    /// Unicode spaces that were probably meant as plain ones.
    pub misread_spaces: Vec<MisreadSpace>,
}

/// What may still be parsed, shared by all files of a configuration.
#[derive(Debug, Clone)]
pub struct Budget {
    nodes: usize,
    expanded_bytes: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self { nodes: MAX_NODES, expanded_bytes: MAX_EXPANDED_BYTES }
    }
}

/// Parses `text`. `file` is the file index recorded in positions.
pub fn parse(text: &str, file: u16, budget: &mut Budget) -> Result<Yaml, ParseError> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let marks = text.bytes().filter(|byte| b",[]{}".contains(byte)).count();
    if marks > MAX_FLOW_MARKS {
        let position = Position { file, line: 0, column: 0 };
        return Err(ParseError {
            position,
            reason: format!("more than {MAX_FLOW_MARKS} commas and brackets"),
        });
    }
    let mut builder = Builder::new(file, budget);
    builder.read(&mut Parser::new_from_str(text))?;
    let Builder { root, second_document, tags, misread_spaces, .. } = builder;
    Ok(Yaml { root, second_document, tags, misread_spaces })
}

/// A collection that is not closed yet.
struct OpenCollection {
    anchor: usize,
    position: Position,
    kind: OpenKind,
}

enum OpenKind {
    List(Vec<Arc<Node>>),
    Map {
        entries: Vec<Entry>,
        seen: HashSet<String>,
        key: Option<(String, Position)>,
        merges: Vec<Arc<Node>>,
    },
}

struct Builder<'b> {
    file: u16,
    budget: &'b mut Budget,
    open: Vec<OpenCollection>,
    anchors: HashMap<usize, Arc<Node>>,
    documents: usize,
    root: Option<Arc<Node>>,
    second_document: Option<Position>,
    tags: Vec<(Position, String)>,
    misread_spaces: Vec<MisreadSpace>,
}

impl<'b> Builder<'b> {
    fn new(file: u16, budget: &'b mut Budget) -> Self {
        Self {
            file,
            budget,
            open: Vec::new(),
            anchors: HashMap::new(),
            documents: 0,
            root: None,
            second_document: None,
            tags: Vec::new(),
            misread_spaces: Vec::new(),
        }
    }

    fn read(&mut self, parser: &mut Parser<'_, StrInput<'_>>) -> Result<(), ParseError> {
        while let Some(event) = parser.next_event() {
            let (event, span) = event.map_err(|error| self.scan_error(&error))?;
            self.event(event, span)?;
        }
        Ok(())
    }

    fn event(&mut self, event: Event<'_>, span: Span) -> Result<(), ParseError> {
        let position = self.span_position(span);
        match event {
            Event::Nothing | Event::StreamStart | Event::StreamEnd => Ok(()),
            Event::DocumentStart(_) => {
                self.documents += 1;
                if self.documents == 2 {
                    self.second_document = Some(position);
                }
                Ok(())
            }
            Event::DocumentEnd => {
                self.anchors.clear();
                Ok(())
            }
            Event::Alias(anchor) => self.alias(anchor, position),
            Event::Scalar(text, style, anchor, tag) => {
                self.record_tag(tag.as_deref(), position)?;
                if style == ScalarStyle::Plain && !text.is_ascii() {
                    self.check_spaces(&text, position);
                }
                let is_text = style != ScalarStyle::Plain || tag.is_some_and(|tag| is_text_tag(&tag));
                let scalar = Scalar { text: text.into_owned(), is_string: is_text };
                self.finish_node(Node::new(position, Value::Scalar(scalar)), anchor)
            }
            Event::SequenceStart(anchor, tag) => {
                self.record_tag(tag.as_deref(), position)?;
                self.begin(anchor, position, OpenKind::List(Vec::new()))
            }
            Event::MappingStart(anchor, tag) => {
                self.record_tag(tag.as_deref(), position)?;
                let (entries, seen, merges) = (Vec::new(), HashSet::new(), Vec::new());
                self.begin(anchor, position, OpenKind::Map { entries, seen, key: None, merges })
            }
            Event::SequenceEnd | Event::MappingEnd => self.end(),
        }
    }

    fn record_tag(&mut self, tag: Option<&Tag>, position: Position) -> Result<(), ParseError> {
        if let Some(tag) = tag.filter(|tag| !tag.is_yaml_core_schema()) {
            // A `%TAG` directive's prefix is repeated in each use, like an alias.
            let tag = tag.to_string();
            self.spend_bytes(tag.len(), position)?;
            self.tags.push((position, tag));
        }
        Ok(())
    }

    fn check_spaces(&mut self, text: &str, position: Position) {
        let place = match self.open.last().map(|open| &open.kind) {
            Some(OpenKind::Map { key: None, .. }) => Place::Key,
            Some(OpenKind::Map { key: Some((_, key)), .. }) if key.line == position.line => Place::AfterKey,
            _ => Place::Other,
        };
        if self.documents == 1 && self.misread_spaces.len() < MAX_MISREAD_SPACES {
            self.misread_spaces.extend(spaces::check(text, place, position));
        }
    }

    fn begin(&mut self, anchor: usize, position: Position, kind: OpenKind) -> Result<(), ParseError> {
        self.open.push(OpenCollection { anchor, position, kind });
        if self.open.len() > MAX_DEPTH { Err(too_deep(position)) } else { Ok(()) }
    }

    fn end(&mut self) -> Result<(), ParseError> {
        let Some(OpenCollection { anchor, position, kind }) = self.open.pop() else { return Ok(()) };
        let value = match kind {
            OpenKind::List(items) => Value::List(items),
            OpenKind::Map { entries, seen, key: _, merges } => {
                Value::Map(with_merges(entries, seen, &merges))
            }
        };
        self.finish_node(Node::new(position, value), anchor)
    }

    fn alias(&mut self, anchor: usize, position: Position) -> Result<(), ParseError> {
        let Some(node) = self.anchors.get(&anchor).map(Arc::clone) else {
            let reason = "an alias inside of what it stands for".to_owned();
            return Err(ParseError { position, reason });
        };
        // An alias counts with its expanded size.
        self.spend(node.weight(), position)?;
        self.spend_bytes(node.size(), position)?;
        if self.open.len() + node.height() > MAX_DEPTH {
            return Err(too_deep(position));
        }
        self.attach(node, position)
    }

    fn finish_node(&mut self, node: Node, anchor: usize) -> Result<(), ParseError> {
        let position = node.position;
        let node = Arc::new(node);
        if anchor != 0 {
            self.anchors.insert(anchor, Arc::clone(&node));
        }
        self.spend(1, position)?;
        self.attach(node, position)
    }

    fn spend(&mut self, nodes: usize, position: Position) -> Result<(), ParseError> {
        match self.budget.nodes.checked_sub(nodes) {
            Some(remaining) => self.budget.nodes = remaining,
            None => {
                let reason = format!("more than {MAX_NODES} values after expanding aliases");
                return Err(ParseError { position, reason });
            }
        }
        Ok(())
    }

    fn spend_bytes(&mut self, bytes: usize, position: Position) -> Result<(), ParseError> {
        self.budget.expanded_bytes = self.budget.expanded_bytes.checked_sub(bytes).ok_or_else(|| {
            let limit = MAX_EXPANDED_BYTES >> 20;
            let reason = format!("more than {limit} MiB of text after expanding aliases; repeat less text");
            ParseError { position, reason }
        })?;
        Ok(())
    }

    /// Adds a node to its parent as a list item, map key or map value, or makes it the root.
    fn attach(&mut self, node: Arc<Node>, position: Position) -> Result<(), ParseError> {
        let Some(open) = self.open.last_mut() else {
            if self.documents == 1 {
                self.root = Some(node);
            }
            return Ok(());
        };
        match &mut open.kind {
            OpenKind::List(items) => items.push(node),
            OpenKind::Map { entries, seen, key, merges } => match key.take() {
                None => *key = Some((key_text(&node, position)?, position)),
                Some((text, _)) if text == "<<" => merge(merges, &node, position)?,
                Some((text, position)) => {
                    if !seen.insert(text.clone()) {
                        let reason = format!("duplicate key {}", quoted(&text));
                        return Err(ParseError { position, reason });
                    }
                    entries.push(Entry { key: text, position, value: node });
                }
            },
        }
        Ok(())
    }

    fn span_position(&self, span: Span) -> Position {
        to_position(self.file, span.start.line(), span.start.col())
    }

    fn scan_error(&self, error: &ScanError) -> ParseError {
        let marker = error.marker();
        ParseError {
            position: to_position(self.file, marker.line(), marker.col()),
            reason: error.info().to_owned(),
        }
    }
}

fn to_position(file: u16, line: usize, column: usize) -> Position {
    let number = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    Position { file, line: number(line), column: number(column).saturating_add(1) }
}

fn too_deep(position: Position) -> ParseError {
    ParseError { position, reason: format!("values are nested more than {MAX_DEPTH} deep") }
}

fn is_text_tag(tag: &Tag) -> bool {
    tag.is_yaml_core_schema() && tag.suffix == "str"
}

fn key_text(node: &Node, position: Position) -> Result<String, ParseError> {
    match node.text() {
        Some(text) => Ok(text.to_owned()),
        None => Err(ParseError { position, reason: "a key must be a scalar".to_owned() }),
    }
}

/// Collects the maps that a merge key refers to, highest precedence first.
fn merge(merges: &mut Vec<Arc<Node>>, node: &Arc<Node>, position: Position) -> Result<(), ParseError> {
    match &node.value {
        Value::Map(_) => merges.push(Arc::clone(node)),
        Value::List(items) if items.iter().all(|item| matches!(item.value, Value::Map(_))) => {
            merges.extend(items.iter().map(Arc::clone));
        }
        Value::Scalar(_) | Value::List(_) => {
            return Err(ParseError { position, reason: "\"<<\" takes a map or a list of maps".to_owned() });
        }
    }
    Ok(())
}

/// Returns a map's entries plus the merged ones. Its own entries win.
fn with_merges(mut entries: Vec<Entry>, mut seen: HashSet<String>, merges: &[Arc<Node>]) -> Vec<Entry> {
    for entry in merges.iter().flat_map(|map| map.entries()) {
        if seen.insert(entry.key.clone()) {
            entries.push(entry.clone());
        }
    }
    entries
}

/// Truncates and quotes a key for an error message.
fn quoted(text: &str) -> String {
    let short: String = text.chars().take(64).collect();
    format!("{short:?}")
}

#[cfg(test)]
mod tests;
