//! The background task that advances connected agents' records: it applies approval rules, issues and renews
//! credentials, and retires replaced ones. A credential is committed before it is offered.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use fleet_model::trust::{Presented, TrustRecord};
use fleet_store::Store;
use model::{Attributes, RunningTime};
use opamp_proto::wire::{self, Message};
use opamp_proto::{InstanceUid, Part};
use opamp_server::Server;
use serde_json::json;
use server_base::history::History;
use server_base::tasks::every;
use server_base::{clock, error_chain};
use store::{AuditEntry, StoreError};

use super::issuer::IssueError;
use super::queue::Request;
use super::sessions::accepts_credentials;
use super::{Settings, Trust, changes};
use crate::opamp::{Endpoint, LiveAgent};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// A replaced agent would otherwise stay queued until its credential is due for renewal.
const PRUNE_INTERVAL: Duration = Duration::from_mins(10);
/// Maximum number of agents per transaction. Signing runs on the store's writer thread.
const BATCH_SIZE: usize = 64;
/// How long an agent that reports APPLYING may still revert to its old credential.
const TRIAL_PERIOD: Duration = Duration::from_secs(60);

/// One queued agent.
struct Job {
    agent: Arc<LiveAgent>,
    csr: Option<Request>,
    /// Loaded only if there are approval rules to match.
    attributes: Option<Attributes>,
}

pub(crate) async fn run(server: Server<Endpoint>) {
    let trust = &server.handler().trust;
    let (mut timer, mut calendar) = (every(POLL_INTERVAL), clock::subscribe());
    let mut next_prune = clock::now().after(PRUNE_INTERVAL);
    loop {
        if calendar.borrow_and_update().has_changed() {
            changes::recheck_sessions(&server);
        }
        let now = clock::now();
        if now >= next_prune {
            next_prune = now.after(PRUNE_INTERVAL);
            trust.queue.prune(|uid| server.agents().get(uid).is_some());
        }
        let due: Vec<_> = std::iter::from_fn(|| trust.queue.pop(now)).take(BATCH_SIZE).collect();
        if due.is_empty() {
            timer.tick().await;
            trust.queue.filled().await;
        } else if let Err(error) = advance_all(&server, &due).await {
            tracing::error!(error = %error_chain(&error), "cannot update agent credentials; retrying");
            // Another server may have created the same CA first.
            let _ = super::remote::reload_settings(&server).await;
            due.into_iter().for_each(|(uid, csr)| trust.queue.push(uid, now, csr));
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

/// Removes the records of forgotten agents, hourly.
pub(crate) async fn prune((store, history): (Store, History)) {
    loop {
        tokio::time::sleep(Duration::from_secs(3600)).await;
        if history.allows_deletion()
            && let Err(error) = store.prune_trust(clock::wall()).await
        {
            tracing::warn!(error = %error_chain(&error), "cannot remove the trust records of forgotten agents");
        }
    }
}

async fn advance_all(
    server: &Server<Endpoint>,
    due: &[(InstanceUid, Option<Request>)],
) -> Result<(), IssueError> {
    let trust = &server.handler().trust;
    let _changing = trust.changing.lock().await;
    let mut jobs = HashMap::new();
    for (uid, csr) in due {
        let Some(agent) = server.agents().get(*uid) else { continue };
        jobs.insert(*uid, Job { attributes: attributes(trust, &agent).await?, agent, csr: csr.clone() });
    }
    let (settings, tls, now) = (trust.settings.load_full(), trust.tls, clock::now());
    let uids = jobs.keys().copied().collect();
    let change = move |record: &mut TrustRecord| {
        let (job, mut entries) = (&jobs[&record.uid], Vec::new());
        let result = advance(record, job, (&settings, tls), now, &mut entries);
        ((job.agent.clone(), result), entries)
    };
    let mut needs_ca = false;
    for (record, (agent, result)) in trust.store.update_trust(uids, change).await? {
        if let Some(until) = changes::refusal_deadline(&agent, &record).filter(|until| now < *until) {
            trust.queue.push(record.uid, until, None);
            continue;
        }
        trust.enforce(server, &agent, &record);
        let next = match result {
            Ok(()) => {
                let wall = clock::wall();
                let renewal = record.next_deadline(wall).map(|at| now.after(at.since(wall)));
                renewal.into_iter().chain(trial_ends(&agent, now)).min()
            }
            Err(IssueError::NeedsCa) => {
                needs_ca = true;
                Some(now)
            }
            Err(error) => {
                tracing::error!(agent = %record.uid, error = &error as &dyn std::error::Error, "cannot issue a credential");
                if record.csr.is_some() {
                    agent.send_error("the server could not sign the CSR".to_owned());
                }
                Some(now.after(TRIAL_PERIOD))
            }
        };
        next.into_iter().for_each(|at| trust.queue.push(record.uid, at, None));
    }
    server.handler().hub.changed(due.iter().map(|(uid, _)| *uid));
    if needs_ca {
        changes::create_ca(server, AuditEntry::system(now, "client-ca.create", "client-ca")).await?;
    }
    Ok(())
}

fn advance(
    record: &mut TrustRecord,
    job: &Job,
    (settings, tls): (&Settings, bool),
    now: RunningTime,
    entries: &mut Vec<AuditEntry>,
) -> Result<(), IssueError> {
    let (uid, presented, policy) = (record.uid, job.agent.principal().presented, &settings.policy);
    let entry =
        |action, after| AuditEntry::system(now, action, format!("agent/{uid}")).with(None, Some(after));
    if record.check(presented, clock::wall()).is_err() {
        return Ok(());
    }
    if trial_ends(&job.agent, now).is_none() {
        record.confirm(presented);
    }
    if let Some((key, _)) = job.csr.as_ref().filter(|(_, sender)| *sender == presented) {
        record.record_csr(key, presented, policy);
    }
    if job.attributes.as_ref().is_some_and(|attributes| record.apply_rules(policy, attributes, now)) {
        entries.push(entry("agent.approve", json!({ "by": record.decided_by })));
    }
    if let Some(request) =
        record.due_credential(policy, tls, clock::wall()).filter(|_| accepts_credentials(&job.agent))
    {
        let issued = settings.issuer.issue(uid, request, clock::wall())?;
        let fingerprint = hex::encode(issued.fingerprint.0);
        entries.push(entry("agent.issue", json!({ "kind": issued.kind(), "fingerprint": fingerprint })));
        record.add(issued);
    }
    Ok(())
}

/// Returns the end of the agent's trial period for the credential that it connected with.
fn trial_ends(agent: &LiveAgent, now: RunningTime) -> Option<RunningTime> {
    let status: wire::ConnectionSettingsStatus = decode_part(agent, Part::ConnectionSettingsStatus)?;
    // A status that this version does not know is no proof that the trial is over.
    let applying = matches!(
        wire::ConnectionSettingsStatuses::try_from(status.status),
        Ok(wire::ConnectionSettingsStatuses::Applying) | Err(_)
    );
    let has_own = matches!(agent.principal().presented, Presented::Own { .. });
    Some(agent.data().since().after(TRIAL_PERIOD)).filter(|ends| has_own && applying && now < *ends)
}

async fn attributes(trust: &Trust, agent: &LiveAgent) -> Result<Option<Attributes>, StoreError> {
    if trust.settings.load().policy.rules.is_empty() {
        return Ok(None);
    }
    let mut description: Option<wire::AgentDescription> = decode_part(agent, Part::Description);
    if description.is_none() {
        // A session keeps only the hash of a long description.
        let stored = trust.store.get_agent(agent.instance_uid()).await?;
        description = stored.and_then(|row| Message::decode(&row.parts.get(Part::Description)?[..]).ok());
    }
    Ok(description.map(fleet_model::attribute::from_description))
}

fn decode_part<M: Message + Default>(agent: &LiveAgent, part: Part) -> Option<M> {
    agent.read(|session| M::decode(session.part(part)?.whole()?).ok())
}
