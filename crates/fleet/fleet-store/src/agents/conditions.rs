//! Loads what agents' conditions depend on, and stores the findings of the servers that watch them. SQL only narrows
//! the fleet to candidates; `fleet_model::condition` decides.

use std::collections::{BTreeMap, HashMap};

use fleet_model::condition::monitor::Findings;
use fleet_model::condition::{Agent, ConditionFilter, IDLE_STATUS, conditions};
use fleet_model::trust::Approval;
use fleet_model::{ConfigState, ConnectionState};
use fleet_model::{Reason, ReasonKind};
use model::{Scope, Selector};
use opamp_proto::wire::AgentCapabilities as Bit;
use opamp_proto::{AgentCapabilities, InstanceUid};
use store::cluster::LiveEpochs;
use store::error::StoreError;
use store::sql::{Connection, Row};
use store::writer::Durability;

use super::list::connected;
use super::placements::placement_from_row;
use super::posting::IdSet;
use super::select::Selected;
use crate::Store;
use crate::value;

/// Maximum number of agents loaded by one query.
const CHUNK_SIZE: usize = 2000;

impl Store {
    /// Returns what the conditions of these agents depend on. Unknown agents are omitted.
    pub async fn agent_states(
        &self,
        uids: Vec<InstanceUid>,
    ) -> Result<HashMap<InstanceUid, Agent>, StoreError> {
        self.read_snapshot(move |reader| {
            let sql = select(&reader.conn, &LiveEpochs::load(&reader.conn)?, "a.uid = ?1");
            let mut statement = reader.conn.prepare_cached(&sql)?;
            statement.prefetch(uids.iter().map(|uid| [uid.as_bytes()]))?;
            let mut found = HashMap::with_capacity(uids.len());
            for uid in uids {
                for row in statement.query_and_then([uid.as_bytes()], agent)? {
                    found.insert(uid, row?);
                }
            }
            Ok(found)
        })
        .await
    }

    /// Folds over the agents of a scope that may need attention or are applying an offer, oldest first.
    pub async fn fold_suspect_agents<T: Send + 'static>(
        &self,
        scope: Option<Scope>,
        mut state: T,
        add: fn(&mut T, &Agent),
    ) -> Result<T, StoreError> {
        self.read_snapshot(move |reader| {
            let selected = Selected::within(&reader.conn, &Selector::everything(), scope.as_ref())?;
            visit_suspects(&reader.conn, &selected, false, |_, agent| add(&mut state, agent))?;
            Ok(state)
        })
        .await
    }

    /// Returns the stored findings of those agents that have any.
    pub async fn findings(
        &self,
        uids: Vec<InstanceUid>,
    ) -> Result<HashMap<InstanceUid, Findings>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT f.delivery, f.unapplied_since FROM agent a JOIN agent_finding f ON f.agent_id = a.id
                 WHERE a.uid = ?1",
            )?;
            statement.prefetch(uids.iter().map(|uid| [uid.as_bytes()]))?;
            let mut found = HashMap::new();
            for uid in uids {
                for row in statement.query_and_then([uid.as_bytes()], |row| findings(row, 0))? {
                    found.insert(uid, row?);
                }
            }
            Ok(found)
        })
        .await
    }

    /// Stores findings. Unknown agents are skipped. Write-behind.
    pub async fn put_findings(&self, all: Vec<(InstanceUid, Findings)>) -> Result<(), StoreError> {
        self.write(Durability::WriteBehind, all.len(), move |db| {
            let mut upsert = db.conn.prepare_cached(
                "INSERT INTO agent_finding (agent_id, delivery, unapplied_since, is_adverse)
                 SELECT id, ?2, ?3, ?4 FROM agent WHERE uid = ?1
                 ON CONFLICT (agent_id) DO UPDATE SET delivery = excluded.delivery,
                     unapplied_since = excluded.unapplied_since, is_adverse = excluded.is_adverse",
            )?;
            for (uid, findings) in &all {
                let delivery = findings.delivery.as_ref().and_then(|it| serde_json::to_string(it).ok());
                let since = findings.unapplied_since.map(|at| at.0);
                upsert.submit((uid.as_bytes(), delivery, since, i64::from(findings.is_adverse())))?;
            }
            Ok(())
        })
        .await
    }
}

/// The selected agents that pass a filter.
pub(super) fn matching(
    conn: &Connection,
    selected: &Selected,
    filter: ConditionFilter,
) -> Result<IdSet, StoreError> {
    let mut ids = IdSet::default();
    visit_suspects(conn, selected, filter != ConditionFilter::Any, |id, agent| {
        if filter.matches(&conditions(agent)) {
            ids.insert(id);
        }
    })?;
    Ok(ids)
}

/// Visits a superset of the selected agents that need attention or are applying an offer. In a healthy fleet, this is one
/// pass over the agent table and a few empty index ranges. Those that only wait for a rollout can be the whole fleet, so
/// they are visited only `with_waiting`.
fn visit_suspects(
    conn: &Connection,
    selected: &Selected,
    with_waiting: bool,
    mut visit: impl FnMut(i64, &Agent),
) -> Result<(), StoreError> {
    let live = LiveEpochs::load(conn)?;
    let waiting = format!(
        "UNION SELECT agent_id FROM agent_config WHERE state = {} AND reason <> ''",
        ConfigState::Unmanaged.number()
    );
    let mut candidates = conn.prepare_cached(&format!(
        "SELECT a.id FROM agent a WHERE CASE WHEN {connected}
             THEN a.silent_since IS NOT NULL OR a.healthy = 0
                 OR (a.healthy IS NULL AND (a.capabilities & {reports_health}) <> 0)
             ELSE a.replaced_by IS NULL AND (a.departed = 0
                 OR a.credential_id IN (SELECT id FROM credential WHERE agent_expiry IS NULL)) END
         UNION SELECT agent_id FROM agent_config WHERE state > {in_sync} AND cause <> '{missed}'
         UNION SELECT agent_id FROM agent_slot WHERE state = {refused} AND slot LIKE 'layer/%'
         UNION SELECT agent_id FROM agent_finding WHERE is_adverse = 1
         UNION SELECT a.id FROM agent_trust t JOIN agent a ON a.uid = t.uid WHERE t.approval = 'pending'
         {waiting}",
        connected = connected(&live),
        reports_health = Bit::ReportsHealth as u64,
        in_sync = ConfigState::InSync.number(),
        missed = fleet_model::ReasonKind::Missed,
        refused = ConfigState::NotConfigurable.number(),
        waiting = if with_waiting { &waiting[..] } else { "" },
    ))?;
    let mut ids = candidates.query_map([], |row| row.get(0))?.collect::<Result<Vec<i64>, _>>()?;
    ids.retain(|id| selected.contains(*id));
    ids.sort_unstable();
    let filter = "a.id IN (SELECT CAST(value AS BIGINT) FROM json_each(?1)) ORDER BY a.id";
    let mut statement = conn.prepare_cached(&select(conn, &live, filter))?;
    for chunk in ids.chunks(CHUNK_SIZE) {
        let mut rows = statement.query([format!("{chunk:?}")])?;
        while let Some(row) = rows.next_row()? {
            visit(row.get(0)?, &agent(&row)?);
        }
    }
    Ok(())
}

/// The query that `agent` reads.
fn select(conn: &Connection, live: &LiveEpochs, filter: &str) -> String {
    let object = |pair: &str| match conn.is_postgres() {
        true => format!("CAST(json_object_agg({pair}) AS TEXT)"),
        false => format!("json_group_object({pair})"),
    };
    let (labels, layers) = (object("l.key, l.value"), object("g.name, s.cause || ';' || s.reason"));
    let health_change = |column: &str| {
        format!(
            "CASE WHEN a.healthy = 0 THEN (SELECT h.{column} FROM agent_health_change h WHERE h.agent_id = a.id
                 ORDER BY h.at DESC LIMIT 1) END"
        )
    };
    format!(
        "SELECT a.id, a.uid, a.name, a.host, (SELECT {labels} FROM agent_label l WHERE l.uid = a.uid),
             CASE WHEN NOT ({connected}) THEN coalesce(a.disconnected_at,
                 (SELECT s.alive_at FROM server_start s WHERE s.epoch = a.owner_epoch), a.last_seen) END,
             a.silent_since, a.departed <> 0, a.replaced_by IS NOT NULL, k.agent_expiry IS NOT NULL,
             k.revoked_at IS NOT NULL, coalesce(t.approval, 'approved'), t.since, a.capabilities, a.healthy,
             a.health_status = '{IDLE_STATUS}', {health_since}, {health_error},
             coalesce(c.state, 0), c.assignment_id, c.revision_id, coalesce(c.reason, ''), coalesce(c.cause, ''),
             (SELECT {layers} FROM agent_slot s JOIN assignment m ON m.id = s.assignment_id
                 JOIN config g ON g.id = m.config_id
                 WHERE s.agent_id = a.id AND s.state = {refused} AND s.slot LIKE 'layer/%'),
             f.delivery, f.unapplied_since
         FROM agent a JOIN credential k ON k.id = a.credential_id LEFT JOIN agent_trust t ON t.uid = a.uid
             LEFT JOIN agent_config c ON c.agent_id = a.id LEFT JOIN agent_finding f ON f.agent_id = a.id
         WHERE {filter}",
        connected = connected(live),
        health_since = health_change("at"),
        health_error = health_change("error"),
        refused = ConfigState::NotConfigurable.number(),
    )
}

fn agent(row: &Row<'_>) -> Result<Agent, StoreError> {
    let (disconnected_at, silent_since) = (value::optional_millis(row, 5)?, value::optional_millis(row, 6)?);
    Ok(Agent {
        uid: value::uid(&row.get::<_, [u8; 16]>(1)?)?,
        name: row.get(2)?,
        host: row.get(3)?,
        labels: json_object(row, 4)?,
        state: match (disconnected_at, silent_since) {
            (Some(_), _) => ConnectionState::Disconnected,
            (None, Some(_)) => ConnectionState::Silent,
            (None, None) => ConnectionState::Connected,
        },
        absent_since: disconnected_at.or(silent_since),
        has_departed: row.get(7)?,
        is_replaced: row.get(8)?,
        is_ephemeral: row.get(9)?,
        is_token_revoked: row.get(10)?,
        approval: Approval::of(&row.get::<_, String>(11)?).ok_or(StoreError::Corrupt("approval"))?,
        approval_since: value::optional_millis(row, 12)?,
        capabilities: AgentCapabilities::from_bits(value::unsigned(row.get(13)?)),
        healthy: row.get(14)?,
        is_idle: row.get(15)?,
        health_since: value::optional_millis(row, 16)?,
        health_error: row.get::<_, Option<String>>(17)?.unwrap_or_default(),
        config: placement_from_row(row, 18)?,
        missing_layers: json_object(row, 23)?.into_iter().map(|(layer, it)| (layer, reason(&it))).collect(),
        findings: findings(row, 24)?,
    })
}

fn reason(joined: &str) -> Reason {
    let (cause, text) = joined.split_once(';').unwrap_or_default();
    Reason { cause: ReasonKind::of(cause), text: text.to_owned() }
}

fn json_object(row: &Row<'_>, column: usize) -> Result<BTreeMap<String, String>, StoreError> {
    let parsed = row.get::<_, Option<String>>(column)?.map(|text| serde_json::from_str(&text)).transpose();
    Ok(parsed.map_err(|_| StoreError::Corrupt("label or layer"))?.unwrap_or_default())
}

/// A state that a newer version wrote counts as none, and is replaced once the agent's metrics arrive.
fn findings(row: &Row<'_>, first: usize) -> Result<Findings, StoreError> {
    Ok(Findings {
        delivery: row.get::<_, Option<String>>(first)?.and_then(|text| serde_json::from_str(&text).ok()),
        unapplied_since: value::optional_millis(row, first + 1)?,
    })
}
