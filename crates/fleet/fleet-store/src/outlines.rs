//! The outline of what each agent runs, and confirmed effects. Outlines and effects are JSON that only `fleet-core`
//! reads.

use std::collections::{HashMap, HashSet};

use fleet_model::ConfigState;
use fleet_model::ReasonKind;
use model::{AssignmentId, RevisionId};
use opamp_proto::InstanceUid;
use store::cluster::LiveEpochs;
use store::error::StoreError;
use store::writer::Durability;

use crate::Store;
use crate::value;

/// What a confirmation applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Confirmed {
    Agent(InstanceUid),
    /// Every agent that gets this revision from this assignment.
    Rollout(AssignmentId, RevisionId),
}

/// What an agent last applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentOutline {
    pub uid: InstanceUid,
    pub digest: i64,
    /// The queues that its next offer waits for.
    pub queues: String,
}

/// Agents, and the outlines that they refer to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Outlines {
    pub agents: Vec<AgentOutline>,
    pub by_digest: HashMap<i64, String>,
}

impl Store {
    /// The configuration hash that each agent last reported.
    pub async fn reported_hashes(&self) -> Result<Vec<(InstanceUid, Vec<u8>)>, StoreError> {
        self.read(|reader| {
            let sql = "SELECT uid, remote_config_hash FROM agent WHERE remote_config_hash IS NOT NULL";
            let mut statement = reader.conn.prepare_cached(sql)?;
            statement
                .query_and_then([], |row| Ok((value::uid(&row.get::<_, Vec<u8>>(0)?)?, row.get(1)?)))?
                .collect()
        })
        .await
    }

    /// The outlines of these agents, or of all.
    pub async fn outlines(&self, uids: Option<Vec<InstanceUid>>) -> Result<Outlines, StoreError> {
        const SELECT: &str =
            "SELECT a.uid, o.digest, o.queues FROM agent_outline o JOIN agent a ON a.id = o.agent_id";
        self.read_snapshot(move |reader| {
            let agent = |row: &store::sql::Row<'_>| -> Result<_, StoreError> {
                let uid = value::uid(&row.get::<_, Vec<u8>>(0)?)?;
                Ok(AgentOutline { uid, digest: row.get(1)?, queues: row.get(2)? })
            };
            let mut found = Outlines::default();
            if let Some(uids) = &uids {
                let mut statement = reader.conn.prepare_cached(&format!("{SELECT} WHERE a.uid = ?1"))?;
                statement.prefetch(uids.iter().map(|uid| [uid.as_bytes()]))?;
                for uid in uids {
                    for row in statement.query_and_then([uid.as_bytes()], agent)? {
                        found.agents.push(row?);
                    }
                }
            } else {
                let mut statement = reader.conn.prepare_cached(SELECT)?;
                found.agents = statement.query_and_then([], agent)?.collect::<Result<_, _>>()?;
            }
            let mut select =
                reader.conn.prepare_cached("SELECT outline FROM config_outline WHERE digest = ?1")?;
            for digest in found.agents.iter().map(|agent| agent.digest).collect::<HashSet<_>>() {
                found.by_digest.insert(digest, select.query_row([digest], |row| row.get(0))?);
            }
            Ok(found)
        })
        .await
    }

    /// Stores outlines, and deletes the confirmations that agents have `spent`. Unknown agents are skipped.
    pub async fn put_outlines(
        &self,
        outlines: Outlines,
        spent: Vec<(InstanceUid, String)>,
    ) -> Result<(), StoreError> {
        self.write(Durability::WriteBehind, outlines.agents.len() + spent.len(), move |db| {
            let mut upsert = db.conn.prepare_cached(
                "INSERT INTO agent_outline (agent_id, digest, queues) SELECT id, ?2, ?3 FROM agent WHERE uid = ?1
                 ON CONFLICT (agent_id) DO UPDATE SET digest = excluded.digest, queues = excluded.queues",
            )?;
            for AgentOutline { uid, digest, queues } in &outlines.agents {
                upsert.submit((uid.as_bytes(), *digest, queues))?;
            }
            let mut added = 0;
            for (digest, outline) in &outlines.by_digest {
                let sql = "INSERT INTO config_outline (digest, outline) VALUES (?1, ?2) ON CONFLICT DO NOTHING";
                added += db.conn.execute(sql, (*digest, outline))?;
            }
            if added > 0 {
                let sql = "DELETE FROM config_outline WHERE digest NOT IN (SELECT digest FROM agent_outline)";
                db.conn.execute(sql, [])?;
            }
            let mut delete = db.conn.prepare_cached(
                "DELETE FROM agent_confirmation WHERE effect = ?2 AND agent_id = (SELECT id FROM agent WHERE uid = ?1)",
            )?;
            for (uid, effect) in &spent {
                delete.submit((uid.as_bytes(), effect))?;
            }
            Ok(())
        })
        .await
    }

    /// Every confirmed effect.
    pub async fn confirmations(&self) -> Result<Vec<(Confirmed, String)>, StoreError> {
        self.read(|reader| {
            let mut found = Vec::new();
            let mut statement = reader.conn.prepare_cached(
                "SELECT a.uid, c.effect FROM agent_confirmation c JOIN agent a ON a.id = c.agent_id",
            )?;
            let mut rows = statement.query([])?;
            while let Some(row) = rows.next_row()? {
                found.push((Confirmed::Agent(value::uid(&row.get::<_, Vec<u8>>(0)?)?), row.get(1)?));
            }
            let mut statement = reader
                .conn
                .prepare_cached("SELECT assignment_id, revision_id, effect FROM assignment_confirmation")?;
            let mut rows = statement.query([])?;
            while let Some(row) = rows.next_row()? {
                let rollout = Confirmed::Rollout(AssignmentId(row.get(0)?), RevisionId(row.get(1)?));
                found.push((rollout, row.get(2)?));
            }
            Ok(found)
        })
        .await
    }

    /// Replaces the effects that are confirmed for agents or rollouts. An assignment keeps only those of its settled and
    /// target revisions. Durable.
    pub async fn put_confirmations(&self, all: Vec<(Confirmed, Vec<String>)>) -> Result<(), StoreError> {
        self.write(Durability::Durable, all.len(), move |db| {
            let mut delete = db.conn.prepare_cached(
                "DELETE FROM agent_confirmation WHERE agent_id = (SELECT id FROM agent WHERE uid = ?1)",
            )?;
            let mut insert = db.conn.prepare_cached(
                "INSERT INTO agent_confirmation (agent_id, effect) SELECT id, ?2 FROM agent WHERE uid = ?1",
            )?;
            for (subject, effects) in &all {
                match subject {
                    Confirmed::Agent(uid) => {
                        delete.submit([uid.as_bytes()])?;
                        effects.iter().try_for_each(|effect| insert.submit((uid.as_bytes(), effect)))?;
                    }
                    Confirmed::Rollout(id, revision) => {
                        db.conn.execute(
                            "DELETE FROM assignment_confirmation WHERE assignment_id = ?1 AND (revision_id = ?2
                             OR revision_id <> (SELECT coalesce(settled_revision, 0) FROM assignment WHERE id = ?1))",
                            (id.0, revision.0),
                        )?;
                        for effect in effects {
                            db.conn.execute(
                                "INSERT INTO assignment_confirmation (assignment_id, revision_id, effect)
                                 SELECT id, ?2, ?3 FROM assignment WHERE id = ?1",
                                (id.0, revision.0, effect),
                            )?;
                        }
                    }
                }
            }
            Ok(())
        })
        .await
    }

    /// The connected agents whose offer is held.
    pub async fn held_agents(&self) -> Result<Vec<InstanceUid>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(&format!(
                "SELECT a.uid FROM agent_config c JOIN agent a ON a.id = c.agent_id
                 WHERE c.state = ?1 AND c.cause = ?2 AND a.owner_epoch IN {} AND a.disconnected_at IS NULL
                 ORDER BY a.uid",
                LiveEpochs::load(&reader.conn)?
            ))?;
            let held = (ConfigState::Offered.number(), ReasonKind::Held.to_string());
            statement.query_and_then(held, |row| value::uid(&row.get::<_, Vec<u8>>(0)?))?.collect()
        })
        .await
    }
}
