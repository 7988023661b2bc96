//! Which projects may reach their hosts' LAN. It is stored by name, because it must be there before a project's first
//! container, and must outlast its time in the trash.

use std::collections::BTreeMap;

use store::audit::{self, AuditEntry};
use store::error::StoreError;
use store::sql::{Connection, Row};
use store::writer::Durability;

use crate::{Store, json};

const PREFIX: &str = "lan_access:";

/// A decision about a project. Without one, it reaches the LAN.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LanAccess {
    Closed,
    /// An operator without a scope has allowed it.
    Open,
}

impl LanAccess {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Closed => "closed",
            Self::Open => "open",
        }
    }
}

pub(crate) fn all(conn: &Connection) -> Result<BTreeMap<String, LanAccess>, StoreError> {
    let mut select = conn.prepare_cached("SELECT name, value FROM setting WHERE substr(name, 1, 11) = ?1")?;
    let row = |row: &Row<'_>| {
        let (name, value): (String, String) = (row.get(0)?, row.get(1)?);
        let access = if value == LanAccess::Open.as_str() { LanAccess::Open } else { LanAccess::Closed };
        Ok((name.trim_start_matches(PREFIX).to_owned(), access))
    };
    Ok(json::rows(&mut select, [PREFIX], row)?.into_iter().collect())
}

impl Store {
    /// The decisions, by project.
    pub async fn lan_access(&self) -> Result<BTreeMap<String, LanAccess>, StoreError> {
        self.read(|reader| all(&reader.conn)).await
    }

    /// Stores or forgets a decision. Durable.
    pub async fn put_lan_access(
        &self,
        project: &str,
        access: Option<LanAccess>,
        entry: Option<AuditEntry>,
    ) -> Result<(), StoreError> {
        let name = format!("{PREFIX}{project}");
        self.write(Durability::Durable, 1, move |db| {
            db.conn.execute("DELETE FROM setting WHERE name = ?1", [name.as_str()])?;
            if let Some(access) = access {
                let row = (name.as_str(), access.as_str());
                db.conn.execute("INSERT INTO setting (name, value) VALUES (?1, ?2)", row)?;
            }
            entry.as_ref().map_or(Ok(()), |entry| audit::record(db, entry))
        })
        .await
    }
}
