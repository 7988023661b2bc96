//! Lists and counts of trust records.

use std::collections::HashMap;

use crate::value;
use crate::value::unsigned;
use fleet_model::trust::{Approval, TrustRecord};
use model::WallTime;
use opamp_proto::InstanceUid;
use rusqlite::types::Value;
use store::error::StoreError;
use store::sql::{Connection, OptionalExtension, params_from_iter};

use super::load_or_implied;
use crate::Store;

const WAITING: &str =
    "(t.approval = 'pending' OR t.csr_approved = 0) AND EXISTS (SELECT 1 FROM agent a WHERE a.uid = t.uid)";

/// Which records to list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TrustFilter {
    /// Every record.
    All,
    /// Records in this state. `Pending` includes approved agents whose CSR awaits approval.
    State(Approval),
    /// Records that use an old credential that is still valid at this time.
    Old(WallTime),
}

/// A trust record with its agent's name and address, which are empty if unknown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrustRow {
    pub record: TrustRecord,
    /// `service.name`.
    pub name: String,
    /// `host.name`.
    pub host: String,
    /// The address of its last connection.
    pub address: String,
}

/// Agent counts by trust state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrustCounts {
    /// In the approval queue.
    pub pending: u64,
    /// With a valid credential in use.
    pub registered: u64,
    /// Registered agents whose credential is being rotated.
    pub old: u64,
    /// Registered agents by the CA of their certificate.
    pub by_ca: HashMap<i64, u64>,
}

impl Store {
    /// One agent's record.
    pub async fn agent_trust(&self, uid: InstanceUid) -> Result<Option<TrustRow>, StoreError> {
        self.read_snapshot(move |reader| row(&reader.conn, uid)).await
    }

    /// A page of records, by instance_uid.
    pub async fn list_trust(
        &self,
        filter: TrustFilter,
        scope: Option<&model::Scope>,
        after: Option<InstanceUid>,
        limit: u32,
    ) -> Result<Vec<TrustRow>, StoreError> {
        let mut values = vec![Value::Blob(after.map_or([0; 16], |uid| *uid.as_bytes()).to_vec())];
        let condition = match filter {
            TrustFilter::All => "TRUE".to_owned(),
            TrustFilter::State(Approval::Pending) => WAITING.to_owned(),
            TrustFilter::State(state) => format!("t.approval = '{}'", state.as_str()),
            TrustFilter::Old(WallTime(now)) => {
                values.push(Value::Integer(now));
                "EXISTS (SELECT 1 FROM agent_credential c
                 WHERE c.uid = t.uid AND c.in_use = 1 AND c.is_old = 1 AND c.expires_at > ?)"
                    .to_owned()
            }
        };
        let in_scope = scope.map_or_else(
            || "TRUE".to_owned(),
            |it| store::sql::scopes::label_condition("t.uid", it, &mut values),
        );
        let sql = format!(
            "SELECT t.uid FROM agent_trust t WHERE t.uid > ? AND {condition} AND {in_scope} ORDER BY t.uid LIMIT {limit}"
        );
        self.read_snapshot(move |reader| {
            let mut statement = reader.conn.prepare_cached(&sql)?;
            let mut rows = Vec::new();
            for uid in statement.query_map(params_from_iter(values), |row| row.get::<_, [u8; 16]>(0))? {
                rows.extend(row(&reader.conn, value::uid(&uid?)?)?);
            }
            Ok(rows)
        })
        .await
    }

    /// Counts the queue and the credentials in use.
    pub async fn trust_counts(&self, now: WallTime) -> Result<TrustCounts, StoreError> {
        self.read_snapshot(move |reader| {
            let sql = format!("SELECT count(*) FROM agent_trust t WHERE {WAITING}");
            let pending = unsigned(reader.conn.query_row(&sql, [], |row| row.get(0))?);
            let mut counts = TrustCounts { pending, ..TrustCounts::default() };
            let mut statement = reader.conn.prepare_cached(
                "SELECT ca_id, count(*), count(*) FILTER (WHERE is_old = 1) FROM agent_credential
                 WHERE in_use = 1 AND expires_at > ?1 GROUP BY ca_id",
            )?;
            let mut rows = statement.query([now.0])?;
            while let Some(row) = rows.next_row()? {
                let agents = unsigned(row.get(1)?);
                counts.registered += agents;
                counts.old += unsigned(row.get(2)?);
                counts.by_ca.extend(row.get::<_, Option<i64>>(0)?.map(|ca| (ca, agents)));
            }
            Ok(counts)
        })
        .await
    }
}

fn row(conn: &Connection, uid: InstanceUid) -> Result<Option<TrustRow>, StoreError> {
    let Some(record) = load_or_implied(conn, uid)? else { return Ok(None) };
    let mut statement = conn.prepare_cached("SELECT name, host, peer_address FROM agent WHERE uid = ?1")?;
    let found = statement.query_row([uid.as_bytes()], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?)));
    let (name, host, address) = found.optional()?.unwrap_or_default();
    Ok(Some(TrustRow { record, name, host, address }))
}
