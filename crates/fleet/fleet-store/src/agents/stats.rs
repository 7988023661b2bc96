//! Fleet-wide statistics: versions and attribute keys.

mod scoped;

use std::collections::HashMap;

use store::error::StoreError;
use store::value;

use crate::Store;

/// The number of agents that run one service version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VersionCount {
    /// `service.name`.
    pub name: String,
    /// `service.version`.
    pub version: String,
    pub agents: u64,
}

impl Store {
    /// The most frequent versions, at most `limit`.
    pub async fn version_counts(&self, limit: u32) -> Result<Vec<VersionCount>, StoreError> {
        self.read(move |reader| {
            // Aggregated here: SQLite would sort one row per agent, which takes three times as long.
            let mut statement = reader.conn.prepare_cached(reader.conn.dialect(
                "SELECT name, version, 1 FROM agent NOT INDEXED WHERE replaced_by IS NULL",
                "SELECT name, version, count(*) FROM agent WHERE replaced_by IS NULL GROUP BY name, version",
            ))?;
            let mut found: HashMap<String, HashMap<String, u64>> = HashMap::new();
            let mut rows = statement.query([])?;
            while let Some(row) = rows.next_row()? {
                let text = |column| Ok::<_, store::sql::Error>(row.get_ref(column)?.as_str()?);
                let (name, version, count) = (text(0)?, text(1)?, value::unsigned(row.get(2)?));
                match found.get_mut(name).and_then(|versions| versions.get_mut(version)) {
                    Some(agents) => *agents += count,
                    None => {
                        let versions = found.entry(name.to_owned()).or_default();
                        versions.insert(version.to_owned(), count);
                    }
                }
            }
            let counts = found.into_iter().flat_map(|(name, versions)| {
                let count = move |(version, agents)| VersionCount { name: name.clone(), version, agents };
                versions.into_iter().map(count)
            });
            let mut counts: Vec<VersionCount> = counts.collect();
            counts.sort_unstable_by(|one, other| {
                let names = || (&one.name, &one.version).cmp(&(&other.name, &other.version));
                other.agents.cmp(&one.agents).then_with(names)
            });
            counts.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
            Ok(counts)
        })
        .await
    }

    /// Returns up to `limit` attribute and label keys in use that start with `prefix`, case-insensitively and sorted.
    /// Keys of agents enrolled in the last second may be missing.
    pub async fn attribute_keys(&self, prefix: String, limit: u32) -> Result<Vec<String>, StoreError> {
        self.read(move |reader| {
            // Prefix match: keep only the trailing `%`.
            let pattern = value::like_pattern(&prefix);
            let pattern = pattern.strip_prefix('%').unwrap_or(&pattern);
            let mut statement = reader.conn.prepare_cached(
                "SELECT k.name FROM attribute_key k WHERE lower(k.name) LIKE ?1 ESCAPE '\\'
                     AND EXISTS (SELECT 1 FROM agent_attribute a WHERE a.key_id = k.id)
                 ORDER BY k.name LIMIT ?2",
            )?;
            let rows = statement.query_map((pattern, limit), |row| row.get(0))?;
            Ok(rows.collect::<Result<_, _>>()?)
        })
        .await
    }
}
