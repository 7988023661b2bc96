//! Runs one query for many keys in a single round trip, and keeps the results for the lookups that follow.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use futures_util::TryStreamExt;
use rusqlite::types::Value;

use super::value::{arrays, encode};
use super::{PostgresError, Session, Table};

/// Results by statement and key.
#[derive(Default)]
pub(crate) struct Prefetched(HashMap<String, HashMap<Vec<u8>, Arc<Table>>>);

impl Prefetched {
    pub(super) fn get(&self, sql: &str, key: &[Value]) -> Option<Arc<Table>> {
        self.0.get(sql)?.get(&encode(key)).cloned()
    }

    pub(crate) fn remove(&mut self, sql: &str, key: &[Value]) {
        if let Some(results) = self.0.get_mut(sql) {
            results.remove(&encode(key));
        }
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}

impl Session {
    pub(crate) fn prefetch(&self, sql: &str, mut keys: Vec<Vec<Value>>) -> Result<(), PostgresError> {
        let mut seen = HashSet::new();
        keys.retain(|key| seen.insert(encode(key)));
        if keys.is_empty() {
            return Ok(());
        }
        let tables = self.run(async |link| {
            let batched = link.prepare_batched(sql).await?;
            let mut rows =
                std::pin::pin!(link.drained().await?.query_raw(&batched, arrays(keys.clone())).await?);
            let mut tables: Vec<_> = keys.iter().map(|_| Table::default()).collect();
            let width = batched.columns().len() - 1;
            while let Some(row) = rows.try_next().await? {
                let index = usize::try_from(row.try_get::<_, i64>(width)? - 1).ok();
                if let Some(table) = index.and_then(|index| tables.get_mut(index)) {
                    table.push(&row, width)?;
                }
            }
            Ok(tables)
        })?;
        let results = keys.iter().map(|key| encode(key)).zip(tables.into_iter().map(Arc::new));
        self.prefetched().0.entry(sql.to_owned()).or_default().extend(results);
        Ok(())
    }
}
