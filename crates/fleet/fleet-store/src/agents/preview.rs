//! Previews which agents an assignment would reach, and why the others would not, in one pass over all rows. It follows
//! the same rules as `fleet_model::assignment::desired`; a test checks that the two agree.

use std::collections::HashSet;

use crate::value;
use crate::value::unsigned;
use fleet_model::{ConfigPlacement, Slot};
use model::{AssignmentId, RevisionId, Selector};
use opamp_proto::{AgentCapabilities, InstanceUid};
use store::cluster::LiveEpochs;
use store::error::StoreError;
use store::reader::Reader;

use super::placements::placement_from_row;
use super::select::Selected;
use crate::Store;

/// Whether agent `a` awaits approval, or was rejected or revoked.
pub(super) const UNAPPROVED: &str = "a.uid IN (SELECT uid FROM agent_trust WHERE approval <> 'approved')";

/// Parameters of a preview.
#[derive(Debug, Clone)]
pub struct PreviewQuery {
    /// The slot that the assignment would fill.
    pub slot: Slot,
    pub selector: Selector,
    /// The assignments that take precedence, highest first.
    pub higher_priority: Vec<(AssignmentId, Selector)>,
    /// Unless empty, only agents that match one of these can take the revision.
    pub platforms: Vec<Selector>,
    /// The revision to assign; `None` only lists the matching agents.
    pub revision: Option<RevisionId>,
    /// Maximum number of agents to list, at most 500.
    pub limit: u32,
}

/// The effect of an assignment on one matching agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PreviewOutcome {
    /// It would receive the revision.
    WouldApply,
    /// It would receive the revision when it reconnects.
    Offline,
    /// It already has the revision.
    AlreadyApplied,
    /// It cannot accept the revision.
    NotConfigurable,
    /// It is not approved, and counts as not configurable.
    Unapproved,
    /// It is pinned to a revision of its own.
    Overridden,
    /// Another assignment wins.
    Outranked(AssignmentId),
}

/// An agent listed in a preview.
#[derive(Debug, Clone, PartialEq)]
pub struct PreviewAgent {
    pub uid: InstanceUid,
    /// `service.name`.
    pub name: String,
    /// `host.name`.
    pub host: String,
    /// Whether it is connected.
    pub connected: bool,
    pub capabilities: AgentCapabilities,
    pub outcome: PreviewOutcome,
    /// Its current placement.
    pub current: Option<ConfigPlacement>,
}

/// The result of a preview.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct AssignmentPreview {
    /// Number of matching agents.
    pub matched: u64,
    /// Agents that would receive the revision immediately.
    pub would_apply: u64,
    /// Agents that would receive it when they reconnect.
    pub offline: u64,
    /// Agents that already have it.
    pub already_applied: u64,
    /// Agents that cannot accept it.
    pub not_configurable: u64,
    /// Pinned agents.
    pub overridden: u64,
    /// Agents claimed by another assignment.
    pub outranked: u64,
    /// A sample, with agents that would change first.
    pub agents: Vec<PreviewAgent>,
}

impl Store {
    pub async fn preview(&self, query: PreviewQuery) -> Result<AssignmentPreview, StoreError> {
        self.read(move |reader| preview(reader, &query)).await
    }
}

fn preview(reader: &Reader, query: &PreviewQuery) -> Result<AssignmentPreview, StoreError> {
    let transaction = reader.conn.snapshot()?;
    let live = LiveEpochs::load(&transaction)?;
    let selected = Selected::of(&transaction, &query.selector)?;
    let higher_priority = query
        .higher_priority
        .iter()
        .map(|(id, selector)| Ok((*id, Selected::of(&transaction, selector)?)))
        .collect::<Result<Vec<_>, StoreError>>()?;
    let platforms = query.platforms.iter().map(|selector| Selected::of(&transaction, selector));
    let platforms = platforms.collect::<Result<Vec<_>, _>>()?;
    let has_build = |id| platforms.is_empty() || platforms.iter().any(|platform| platform.contains(id));
    let pinned = if query.slot.is_config() { pinned(reader)? } else { HashSet::new() };
    let table = super::slots::table(query.slot);
    let limit = query.limit.clamp(1, 500) as usize;
    let mut found = AssignmentPreview::default();
    let mut sample: Vec<(PreviewOutcome, i64)> = Vec::new();
    let mut statement = transaction.prepare_cached(&format!(
        "SELECT a.id, a.owner_epoch, a.disconnected_at, a.capabilities, c.revision_id, {UNAPPROVED}
         FROM agent a LEFT JOIN {table} c ON c.agent_id = a.id WHERE a.replaced_by IS NULL"
    ))?;
    let mut rows = statement.query([])?;
    while let Some(row) = rows.next_row()? {
        let id = row.get(0)?;
        if !selected.contains(id) {
            continue;
        }
        found.matched += 1;
        let is_connected =
            live.contains(unsigned(row.get(1)?)) && row.get_ref(2)? == rusqlite::types::ValueRef::Null;
        let capabilities = AgentCapabilities::from_bits(unsigned(row.get(3)?));
        let current_revision = row.get::<_, Option<i64>>(4)?.map(RevisionId);
        let outcome = if pinned.contains(&id) {
            PreviewOutcome::Overridden
        } else if let Some((id, _)) = higher_priority.iter().find(|(_, selected)| selected.contains(id)) {
            PreviewOutcome::Outranked(*id)
        } else if row.get(5)? {
            PreviewOutcome::Unapproved
        } else if !query.slot.accepted_by(capabilities) || !has_build(id) {
            PreviewOutcome::NotConfigurable
        } else if current_revision.is_some() && current_revision == query.revision {
            PreviewOutcome::AlreadyApplied
        } else if is_connected {
            PreviewOutcome::WouldApply
        } else {
            PreviewOutcome::Offline
        };
        found.count(outcome);
        push_sample(&mut sample, (outcome, id), limit);
    }
    sample.sort_unstable();
    sample.truncate(limit);
    found.agents = sample
        .into_iter()
        .map(|(outcome, id)| agent(reader, &live, &table, id, outcome))
        .collect::<Result<_, _>>()?;
    Ok(found)
}

/// Adds an entry to a top-N sample, sorting and truncating only occasionally.
fn push_sample(sample: &mut Vec<(PreviewOutcome, i64)>, entry: (PreviewOutcome, i64), limit: usize) {
    sample.push(entry);
    if sample.len() >= 4 * limit {
        sample.sort_unstable();
        sample.truncate(limit);
    }
}

impl AssignmentPreview {
    fn count(&mut self, outcome: PreviewOutcome) {
        let count = match outcome {
            PreviewOutcome::WouldApply => &mut self.would_apply,
            PreviewOutcome::Offline => &mut self.offline,
            PreviewOutcome::AlreadyApplied => &mut self.already_applied,
            PreviewOutcome::NotConfigurable | PreviewOutcome::Unapproved => &mut self.not_configurable,
            PreviewOutcome::Overridden => &mut self.overridden,
            PreviewOutcome::Outranked(_) => &mut self.outranked,
        };
        *count += 1;
    }
}

fn pinned(reader: &Reader) -> Result<HashSet<i64>, StoreError> {
    let mut statement =
        reader.conn.prepare_cached("SELECT a.id FROM agent_override o JOIN agent a ON a.uid = o.uid")?;
    let ids = statement.query_map([], |row| row.get(0))?;
    Ok(ids.collect::<Result<_, _>>()?)
}

fn agent(
    reader: &Reader,
    live: &LiveEpochs,
    table: &str,
    id: i64,
    outcome: PreviewOutcome,
) -> Result<PreviewAgent, StoreError> {
    let mut statement = reader.conn.prepare_cached(&format!(
        "SELECT c.state, c.assignment_id, c.revision_id, c.reason, c.cause, a.uid, a.name, a.host, a.owner_epoch,
             a.disconnected_at IS NULL, a.capabilities
         FROM agent a LEFT JOIN {table} c ON c.agent_id = a.id WHERE a.id = ?1"
    ))?;
    let row = statement.query_row([id], |row| {
        let current = row.get::<_, Option<u8>>(0)?.map(|_| placement_from_row(row, 0)).transpose()?;
        let uid = row.get::<_, Vec<u8>>(5)?;
        let is_connected = live.contains(unsigned(row.get(8)?)) && row.get(9)?;
        Ok((current, uid, row.get(6)?, row.get(7)?, is_connected, row.get::<_, i64>(10)?))
    })?;
    let (current, uid, name, host, connected, capabilities) = row;
    let capabilities = AgentCapabilities::from_bits(unsigned(capabilities));
    Ok(PreviewAgent { uid: value::uid(&uid)?, name, host, connected, capabilities, outcome, current })
}
