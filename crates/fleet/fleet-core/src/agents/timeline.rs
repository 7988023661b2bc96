//! Agent timeline: audit entries for the agent and its assignment, rollout grants, health changes and the latest events
//! in its own row.

use std::sync::Arc;

use api_base::audit::AuditActor;
use fleet_api::history::{Timeline, TimelineItem};
use model::AssignmentId;
use opamp_proto::InstanceUid;
use serde_json::json;
use server_base::clock::rfc3339;
use store::{AuditRecord, StoreError};

use super::{Fleet, config, detail};
use crate::configs::Plan;

/// Maximum number of audit entries in a timeline.
const MAX_AUDIT_ENTRIES: u32 = 200;

impl Fleet {
    /// Returns an agent's events, newest first, or `None` if the agent is unknown.
    pub async fn timeline(&self, uid: InstanceUid) -> Result<Option<Timeline>, StoreError> {
        let Some(row) = self.agent(uid).await? else { return Ok(None) };
        let stored = self.store.agent_placement(uid).await?;
        let (live, plan) = (self.live_session(uid).await, self.configs.plan());
        let assignment = config::resolve_placement(live.as_ref(), stored).assignment;
        let agent = detail::detail(row, live.as_ref());
        let since = agent.first_seen.clone().unwrap_or_default();
        let objects = [Some(format!("agent/{uid}")), assignment.map(|id| format!("assignment/{id}"))]
            .into_iter()
            .flatten();
        let audit_records =
            self.store.audit_for_objects(objects.collect(), uid.to_string(), MAX_AUDIT_ENTRIES).await?;
        let changes = audit_records.into_iter().map(audit_item).filter(|item| item.at >= since);
        let mut items: Vec<TimelineItem> = changes
            .chain(assignment.and_then(|id| release_event(&plan, id, uid)))
            .chain(row_events(&agent))
            .collect();
        items.extend(self.store.health_changes(uid).await?.into_iter().map(|(at, error)| TimelineItem {
            at: rfc3339(at),
            action: if error.is_some() { "agent.failed" } else { "agent.recovered" }.to_owned(),
            object: format!("agent/{uid}"),
            actor: None,
            text: error,
            before: None,
            after: None,
        }));
        // All timestamps share one format, so they sort chronologically as strings.
        items.sort_by(|one, other| other.at.cmp(&one.at));
        Ok(Some(Timeline { items }))
    }
}

fn audit_item(record: AuditRecord) -> TimelineItem {
    let AuditRecord { id: _, at, actor_kind, actor, address: _, action, object, before, after } = record;
    let actor = Some(AuditActor { kind: actor_kind, name: actor });
    TimelineItem { at: rfc3339(at), action, object, actor, text: None, before, after }
}

/// Returns the event for the agent's grant in an unfinished rollout.
fn release_event(plan: &Arc<Plan>, id: AssignmentId, uid: InstanceUid) -> Option<TimelineItem> {
    let grant = plan.grant(id, uid)?;
    let known = plan.revision(grant.revision)?;
    Some(TimelineItem {
        at: rfc3339(grant.at),
        action: "agent.released".to_owned(),
        object: format!("assignment/{id}"),
        actor: None,
        text: Some(format!(
            "released in batch {} to {} revision {}",
            grant.batch, known.config, known.number
        )),
        before: None,
        after: Some(json!({ "config": known.config, "revision": known.number })),
    })
}

/// Returns the events derived from the agent's own row.
fn row_events(agent: &fleet_api::agents::AgentDetail) -> impl Iterator<Item = TimelineItem> {
    let summary = &agent.summary;
    let event = |action: &str, at: &Option<String>, text: Option<String>| {
        at.clone().map(|at| TimelineItem {
            at,
            action: format!("agent.{action}"),
            object: format!("agent/{}", summary.instance_uid),
            actor: None,
            text,
            before: None,
            after: None,
        })
    };
    let token = agent
        .credential
        .as_ref()
        .map(|credential| format!("with the enrolment token {:?}", credential.label));
    let connection = summary.transport.as_ref().zip(summary.peer_address.as_ref());
    let connection = connection.map(|(transport, address)| format!("over {transport} from {address}"));
    let is_disconnected = summary.state == "disconnected";
    let disconnected_at = is_disconnected.then(|| summary.last_seen.clone()).flatten();
    let health = agent.health.as_ref();
    let health_text = health.map(|health| {
        let label = if health.healthy { "healthy" } else { "unhealthy" };
        let reason = if health.last_error.is_empty() { &health.status } else { &health.last_error };
        if reason.is_empty() { label.to_owned() } else { format!("{label}: {reason}") }
    });
    [
        event("first-seen", &agent.first_seen, None),
        event("enrolled", &agent.enrolled_at, token),
        event("connected", &summary.connected_since, connection),
        event("disconnected", &disconnected_at, Some("last message received".to_owned())),
        event("health", &health.and_then(|health| health.status_time.clone()), health_text),
    ]
    .into_iter()
    .flatten()
}
