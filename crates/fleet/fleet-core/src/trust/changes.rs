//! Operators' changes: decisions about agents, the policy and the client CA. Each is committed with its audit entry and
//! then applied to live sessions.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use fleet_api::trust::TrustOutcome;
use fleet_model::trust::{Action, Approval, Policy, Presented, TrustRecord};
use model::RunningTime;
use model::alert::event::EventKind;
use opamp_proto::InstanceUid;
use opamp_proto::hash::sha256;
use opamp_server::{Server, Transport};
use serde_json::json;
use server_base::http::problem::ApiError;
use server_base::{clock, lock};
use store::{AuditEntry, StoreError};

use super::issuer::IssueError;
use super::sessions::disconnect;
use crate::opamp::{Endpoint, LiveAgent};
use crate::peers::{Notice, Uid};
use crate::revocation::{self, Destination, Finder};

/// Maximum number of agents per transaction.
const CHUNK_SIZE: usize = 500;
pub(super) const CSR_REJECTED: &str = "the CSR was rejected by an operator";

/// A decision about agents.
#[derive(Debug, Clone)]
pub struct Decision {
    pub action: Action,
    pub csr_fingerprint: Option<String>,
    pub dry_run: bool,
    pub entry: AuditEntry,
}

/// What a decision did to one record.
#[derive(Debug, Clone, Copy)]
struct DecisionEffect {
    applies: bool,
    refuses_csr: bool,
}

/// For each agent being revoked, the destinations whose credentials it holds.
type HeldCredentials = HashMap<InstanceUid, BTreeSet<Destination>>;

impl Decision {
    fn apply(&self, record: &mut TrustRecord, held: &HeldCredentials) -> (DecisionEffect, Vec<AuditEntry>) {
        let (mut next, csr) = (record.clone(), csr_fingerprint(record));
        let applies = (self.csr_fingerprint.is_none() || self.csr_fingerprint == csr)
            && next.decide(self.action, &self.entry.actor.name, self.entry.at);
        let effect = DecisionEffect { applies, refuses_csr: self.action == Action::Reject && csr.is_some() };
        if self.dry_run || !applies {
            return (effect, Vec::new());
        }
        let (before, after) =
            (json!({ "state": record.approval, "csr": csr }), json!({ "state": next.approval }));
        *record = next;
        let uid = record.uid;
        let mut entry = self.entry.with_object(format!("agent/{uid}")).with(Some(before), Some(after));
        if let Some(destinations) = held.get(&uid) {
            let (text, data) = (format!("Agent {uid} was revoked"), json!({ "agent": uid.to_string() }));
            entry = revocation::announce(entry, (EventKind::AgentRevoked, text, data), destinations);
        }
        (effect, vec![entry])
    }
}

/// SHA-256 of the public key of the CSR that waits for approval.
pub fn csr_fingerprint(record: &TrustRecord) -> Option<String> {
    record.waiting_csr().map(|key| hex::encode(sha256(key)))
}

pub async fn decide(
    server: Server<Endpoint>,
    uids: Vec<InstanceUid>,
    decision: Decision,
) -> Result<TrustOutcome, StoreError> {
    let trust = &server.handler().trust;
    let (mut outcome, mut finder) = (TrustOutcome::default(), Finder::default());
    let mut destinations = BTreeSet::new();
    for chunk in uids.chunks(CHUNK_SIZE) {
        let mut held = HeldCredentials::new();
        for uid in chunk.iter().filter(|_| decision.action == Action::Revoke) {
            let revisions = trust.store.revisions_held_by(*uid).await?;
            held.insert(*uid, finder.find(&trust.store, revisions).await?);
        }
        destinations.extend(held.values().flatten().cloned());
        let _changing = trust.changing.lock().await;
        let chunk_decision = decision.clone();
        let mut results = trust
            .store
            .update_trust(chunk.to_vec(), move |record| chunk_decision.apply(record, &held))
            .await?;
        outcome.matched += results.len() as u64;
        results.retain(|(_, effect)| effect.applies);
        outcome.changed += results.len() as u64;
        if decision.dry_run {
            continue;
        }
        trust.generation.fetch_add(1, Ordering::SeqCst);
        results.iter().for_each(|(record, effect)| notify(&server, record, *effect));
        let changed: HashSet<_> = results.iter().map(|(record, _)| record.uid).collect();
        if decision.action == Action::Revoke {
            lock(&trust.revocations).extend(changed.iter().map(|uid| (*uid, decision.entry.at)));
        }
        let revokes = matches!(decision.action, Action::Revoke | Action::Reset);
        if revokes {
            disconnect_holders(&server, &changed);
        }
        let agents = results.iter().map(|(record, effect)| (Uid(record.uid), effect.refuses_csr)).collect();
        server.handler().peers.publish(Notice::Decision { agents, revokes });
        server.handler().hub.changed(changed);
    }
    Ok(TrustOutcome { destinations: destinations.into_iter().map(Into::into).collect(), ..outcome })
}

/// Repeats this server's revocations in a database that has lost commits, unless it has a later decision.
pub(crate) async fn revoke_again(
    server: &Server<Endpoint>,
    store: &fleet_store::Store,
) -> Result<(), StoreError> {
    let revocations = lock(&server.handler().trust.revocations).clone();
    let uids = revocations.keys().copied().collect();
    let entry = AuditEntry::system(clock::now(), "agent.revoke", "agent");
    let decision = Decision { action: Action::Revoke, csr_fingerprint: None, dry_run: false, entry };
    let repeat = move |record: &mut TrustRecord| {
        let is_lost = revocations.get(&record.uid).is_some_and(|at| record.since < *at);
        let entries = if is_lost { decision.apply(record, &HeldCredentials::new()).1 } else { Vec::new() };
        ((), entries)
    };
    store.update_trust(uids, repeat).await?;
    Ok(())
}

/// Disconnects sessions that use these agents' credentials. A renamed agent may still be connected with one.
pub(super) fn disconnect_holders(server: &Server<Endpoint>, owners: &HashSet<InstanceUid>) {
    server.agents().for_each(|agent| {
        if matches!(agent.principal().presented, Presented::Own { owner, .. } if owners.contains(&owner)) {
            disconnect(server, agent);
        }
    });
}

fn notify(server: &Server<Endpoint>, record: &TrustRecord, effect: DecisionEffect) {
    let trust = &server.handler().trust;
    let Some(agent) = server.agents().get(record.uid) else { return };
    if effect.refuses_csr {
        agent.send_error(CSR_REJECTED.to_owned());
    } else {
        trust.enforce(server, &agent, record);
    }
    trust.queue.push(record.uid, clock::now(), None);
}

/// Returns the time until which a rejected, never-approved agent may stay connected to receive its CSR's rejection
/// (CSR-17).
pub(super) fn refusal_deadline(agent: &LiveAgent, record: &TrustRecord) -> Option<RunningTime> {
    let grace = Duration::from_secs(if agent.transport() == Transport::Http { 60 } else { 2 });
    (record.approval == Approval::Rejected).then(|| record.since.after(grace))
}

pub async fn change_policy(
    server: Server<Endpoint>,
    entry: AuditEntry,
    change: impl FnOnce(&mut Policy) -> Result<(), ApiError>,
) -> Result<(), ApiError> {
    let trust = &server.handler().trust;
    let _changing = trust.changing.lock().await;
    let mut policy = trust.store.trust_policy().await?;
    let before = json!(policy);
    change(&mut policy)?;
    trust.store.put_trust_policy(&policy, entry.with(Some(before), Some(json!(policy)))).await?;
    Ok(recheck_all(&server).await?)
}

pub async fn rotate_ca(server: Server<Endpoint>, entry: AuditEntry) -> Result<(), ApiError> {
    let _changing = server.handler().trust.changing.lock().await;
    create_ca(&server, entry).await.map_err(|error| match error {
        IssueError::Store(error) => error.into(),
        other => ApiError::internal(&other),
    })
}

/// The caller holds the change lock.
pub(super) async fn create_ca(server: &Server<Endpoint>, entry: AuditEntry) -> Result<(), IssueError> {
    let trust = &server.handler().trust;
    trust.settings.load_full().issuer.create_ca(&trust.store, entry).await?;
    Ok(recheck_all(server).await?)
}

pub async fn retire_ca(
    server: Server<Endpoint>,
    id: i64,
    force: bool,
    entry: AuditEntry,
) -> Result<(), ApiError> {
    let trust = &server.handler().trust;
    let _changing = trust.changing.lock().await;
    if trust.settings.load().issuer.current_ca() == Some(id) {
        return Err(ApiError::conflict(format!("client CA {id} is the current one; rotate it first")));
    }
    if let Some(agents) = trust.store.trust_counts(clock::wall()).await?.by_ca.get(&id).filter(|_| !force) {
        return Err(ApiError::conflict(format!(
            "client CA {id} is still used by {agents} of the agents; wait until they have switched, or force it to lock them out"
        )));
    }
    trust.store.retire_client_ca(id, entry).await?;
    Ok(recheck_all(&server).await?)
}

async fn recheck_all(server: &Server<Endpoint>) -> Result<(), StoreError> {
    let trust = &server.handler().trust;
    server.handler().peers.publish(Notice::TrustSettings);
    trust.install(super::Settings::load(&trust.store, &trust.sealer).await?);
    recheck_sessions(server);
    Ok(())
}

pub(super) fn recheck_sessions(server: &Server<Endpoint>) {
    let (trust, now) = (&server.handler().trust, clock::now());
    server.agents().for_each(|agent| trust.queue.push(agent.instance_uid(), now, None));
}
