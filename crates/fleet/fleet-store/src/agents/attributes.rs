//! Maintains the inverted index of agent attributes that selectors read.

use std::borrow::Cow;
use std::collections::HashMap;

use fleet_model::AgentFacts;
use model::{AttributeValue, Attributes};
use opamp_proto::hash::sha256;
use opamp_proto::wire::{AgentDescription, Message as _};
use store::error::StoreError;
use store::sql::{OptionalExtension, Statement};

use super::posting::{Chunk, chunk_of};
use super::statements::Statements;

/// Maximum length of a value stored verbatim in the index, in bytes. PostgreSQL limits an index row to 2,700.
const MAX_VALUE: usize = 256;

/// Maximum length of a fact column, in bytes.
const MAX_FACT: usize = 256;

/// Returns a value's index form: verbatim, or a prefix and hash if it is long. Equal values give equal rows either way.
pub(super) fn index_value(text: Cow<'_, str>) -> Cow<'_, str> {
    if text.len() <= MAX_VALUE {
        return text;
    }
    let hash = sha256(text.as_bytes());
    format!("{}…sha256:{}", truncate(&text, MAX_VALUE - 74), hex::encode(hash)).into()
}

/// Truncates to at most `max` bytes, at a character boundary.
pub(super) fn truncate(text: &str, max: usize) -> &str {
    &text[..text.floor_char_boundary(max)]
}

/// Decodes the attributes of a description. Invalid input yields none; the session validates descriptions first.
pub(super) fn decode(description: Option<&[u8]>) -> Attributes {
    description
        .and_then(|bytes| AgentDescription::decode(bytes).ok())
        .map(fleet_model::attribute::from_description)
        .unwrap_or_default()
}

/// Returns an agent's index entries as sorted, unique key-value pairs.
pub(super) fn index_rows(attributes: &Attributes) -> Vec<(&str, Cow<'_, str>)> {
    let mut rows: Vec<_> =
        attributes.iter().map(|one| (one.key.as_str(), index_value(text_of(&one.value)))).collect();
    rows.sort_unstable();
    rows.dedup();
    rows
}

fn text_of(value: &AttributeValue) -> Cow<'_, str> {
    value.as_str().map_or_else(|| Cow::Owned(value.to_string()), Cow::Borrowed)
}

/// Extracts the facts, truncated to fit the agent row.
pub(super) fn short_facts(attributes: &Attributes) -> AgentFacts {
    let mut facts = AgentFacts::from(attributes);
    let AgentFacts { name, namespace, version, instance_id, host, host_id, os } = &mut facts;
    for fact in [name, namespace, version, instance_id, host, host_id, os] {
        let end = truncate(fact, MAX_FACT).len();
        fact.truncate(end);
    }
    facts
}

/// Index changes collected for a batch. Each row is written once however many agents it holds, and in index order, so
/// that each page is written once.
#[derive(Default)]
pub(super) struct IndexChanges(HashMap<i64, HashMap<String, Vec<(i64, Change)>>>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    Remove,
    Add,
}

impl IndexChanges {
    pub(super) fn add(&mut self, key: i64, value: &str, agent: i64) {
        self.push(key, value, (agent, Change::Add));
    }

    pub(super) fn remove(&mut self, key: i64, value: &str, agent: i64) {
        self.push(key, value, (agent, Change::Remove));
    }

    fn push(&mut self, key: i64, value: &str, change: (i64, Change)) {
        let values = self.0.entry(key).or_default();
        match values.get_mut(value) {
            Some(changes) => changes.push(change),
            None => {
                values.insert(value.to_owned(), vec![change]);
            }
        }
    }

    /// Applies the changes, preserving each agent's order.
    pub(super) fn write(&mut self, statements: &mut Statements<'_>) -> Result<(), StoreError> {
        let rows = self.0.iter().flat_map(|(key, values)| {
            values.iter().flat_map(move |(value, changes)| {
                let chunks = changes.chunk_by(|(one, _), (other, _)| chunk_of(*one) == chunk_of(*other));
                chunks.map(move |changes| (key, value, chunk_of(changes[0].0)))
            })
        });
        statements.select_posting.get()?.prefetch(rows)?;
        let mut keys: Vec<_> = self.0.drain().collect();
        keys.sort_unstable_by_key(|(key, _)| *key);
        for (key, values) in keys {
            let mut values: Vec<_> = values.into_iter().collect();
            values.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
            for (value, mut changes) in values {
                changes.sort_by_key(|(agent, _)| chunk_of(*agent));
                for changes in changes.chunk_by(|(one, _), (other, _)| chunk_of(*one) == chunk_of(*other)) {
                    write_chunk(statements, key, &value, changes)?;
                }
            }
        }
        Ok(())
    }
}

/// Applies the changes to one index row.
fn write_chunk(
    statements: &mut Statements<'_>,
    key: i64,
    value: &str,
    changes: &[(i64, Change)],
) -> Result<(), StoreError> {
    let Some((agent, _)) = changes.first() else { return Ok(()) };
    let number = chunk_of(*agent);
    if let [(agent, Change::Add)] = changes
        && let insert @ Statement::Sqlite(_) = statements.insert_posting.get()?
    {
        // Most of a new agent's unique values have no row yet, so try the insert first to save a statement.
        if insert.execute((key, value, number, Chunk::encode_one(*agent)))? == 1 {
            return Ok(());
        }
    }
    let stored = statements.select_posting.get()?.query_row((key, value, number), |row| {
        Ok(row.get_ref(0)?.as_blob().map_err(|_| ()).and_then(|bytes| Chunk::decode(bytes).map_err(|_| ())))
    });
    let mut chunk = match stored.optional()? {
        None => Chunk::empty(),
        Some(Ok(chunk)) => chunk,
        Some(Err(())) => {
            // An error here would stop every later write as well.
            tracing::error!(key, value, "corrupt posting list in the attribute index; resetting it");
            Chunk::empty()
        }
    };
    for (agent, change) in changes {
        match change {
            Change::Add => chunk.insert(*agent),
            Change::Remove => chunk.remove(*agent),
        }
    }
    if chunk.is_empty() {
        statements.delete_posting.get()?.submit((key, value, number))?;
    } else {
        statements.update_posting.get()?.submit_batched((key, value, number, chunk.encode()))?;
    }
    Ok(())
}
