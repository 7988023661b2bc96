//! Custom messages. The server relays them between agents and the API without interpreting them, and keeps the most
//! recent ones in memory, in order. It handles only the capabilities of Muster's own supervisor itself.

mod requests;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Mutex;
use std::sync::atomic::Ordering;

use agent_config::{build_check, sampling};
use bytes::Bytes;
use fleet_api::commands::MAX_CUSTOM_DATA_BYTES;
use fleet_model::remote_config::{
    METRICS_CAPABILITY, OUTPUT_CAPABILITY, PAIR_CAPABILITY, USAGE_CAPABILITY, VALIDATE_CAPABILITY,
};
use fleet_store::Store;
use model::RunningTime;
use opamp_proto::server::SendError;
use opamp_proto::wire::Message as _;
use opamp_proto::{InstanceUid, Part, wire};
use opamp_server::{Direction, StatusReport};
use server_base::{clock, lock};
use store::StoreError;

use crate::opamp::LiveAgent;

/// Maximum length of a capability or type, in bytes.
pub const MAX_NAME_BYTES: usize = 256;
const MAX_CAPABILITIES: usize = 64;
const MAX_MESSAGES_PER_AGENT: usize = 100;
const MAX_BYTES_PER_AGENT: usize = 1024 * 1024;
const MAX_TOTAL_BYTES: usize = 32 * 1024 * 1024;

#[derive(Debug, Clone)]
pub struct LogEntry {
    pub sequence: u64,
    pub at: RunningTime,
    pub direction: Direction,
    pub capability: String,
    pub kind: String,
    pub size: usize,
    /// `None` if too large to store.
    pub data: Option<Bytes>,
}

impl LogEntry {
    /// Returns the payload size plus an allowance for names and bookkeeping.
    fn weight(&self) -> usize {
        1024 + self.data.as_ref().map_or(0, Bytes::len)
    }
}

#[derive(Debug, Default)]
struct Log {
    sequence: u64,
    bytes: usize,
    by_agent: HashMap<InstanceUid, VecDeque<LogEntry>>,
    by_age: BTreeMap<u64, InstanceUid>,
}

impl Log {
    fn push(&mut self, uid: InstanceUid, direction: Direction, message: wire::CustomMessage) -> LogEntry {
        let wire::CustomMessage { capability, r#type: kind, data } = message;
        let (at, size) = (clock::now(), data.len());
        // Derived from the clock, so that a reader's position stays valid when the server restarts.
        self.sequence = (self.sequence + 1).max(clock::to_wall(at).0.unsigned_abs() * 1000);
        let data = (size <= MAX_CUSTOM_DATA_BYTES).then_some(data);
        let entry = LogEntry { sequence: self.sequence, at, direction, capability, kind, size, data };
        self.bytes += entry.weight();
        self.by_age.insert(entry.sequence, uid);
        self.by_agent.entry(uid).or_default().push_back(entry.clone());
        let is_over = |entries: &VecDeque<LogEntry>| {
            entries.len() > MAX_MESSAGES_PER_AGENT
                || entries.iter().map(LogEntry::weight).sum::<usize>() > MAX_BYTES_PER_AGENT
        };
        while self.by_agent.get(&uid).is_some_and(is_over) {
            self.evict(uid);
        }
        while self.bytes > MAX_TOTAL_BYTES
            && let Some((_, oldest)) = self.by_age.pop_first()
        {
            self.evict(oldest);
        }
        entry
    }

    /// Drops an agent's oldest message.
    fn evict(&mut self, uid: InstanceUid) {
        let Some(entries) = self.by_agent.get_mut(&uid) else { return };
        if let Some(oldest) = entries.pop_front() {
            self.bytes -= oldest.weight();
            self.by_age.remove(&oldest.sequence);
        }
        if entries.is_empty() {
            self.by_agent.remove(&uid);
        }
    }
}

/// The recent custom messages of all agents.
#[derive(Debug, Default)]
pub struct CustomMessages {
    log: Mutex<Log>,
    requests: Mutex<requests::Pending>,
}

impl CustomMessages {
    /// Handles a message from an agent. Only messages from approved agents are logged.
    pub(crate) fn received(&self, agent: &LiveAgent, message: wire::CustomMessage) {
        if matches!(
            message.capability.as_str(),
            VALIDATE_CAPABILITY | OUTPUT_CAPABILITY | sampling::CAPABILITY | build_check::CAPABILITY
        ) {
            self.handle_response(agent, message);
        } else if agent.data().is_approved()
            && !is_unlisted(agent, &message.capability)
            && message.capability.len().max(message.r#type.len()) <= MAX_NAME_BYTES
        {
            lock(&self.log).push(agent.instance_uid(), Direction::FromAgent, message);
        }
    }

    /// Queues a message under the log's lock, so that no reply is logged before it.
    pub fn send(&self, agent: &LiveAgent, message: wire::CustomMessage) -> Result<LogEntry, SendError> {
        let mut log = lock(&self.log);
        agent.send_custom_message(&message)?;
        Ok(log.push(agent.instance_uid(), Direction::ToAgent, message))
    }

    pub fn after(&self, uid: InstanceUid, sequence: u64) -> Vec<LogEntry> {
        let log = lock(&self.log);
        log.by_agent
            .get(&uid)
            .into_iter()
            .flatten()
            .filter(|entry| entry.sequence > sequence)
            .cloned()
            .collect()
    }
}

/// Whether the agent's list lacks the capability (CUST-16). A session may start without the list, or not cache it.
fn is_unlisted(agent: &LiveAgent, capability: &str) -> bool {
    let list = agent.read(|session| {
        wire::CustomCapabilities::decode(session.part(Part::CustomCapabilities)?.whole()?).ok()
    });
    list.is_some_and(|list| !list.capabilities.iter().any(|name| name == capability))
}

/// A relay supports whatever the agent does, so the server announces the agent's own capabilities (CUST-3).
pub(crate) fn reported(agent: &LiveAgent, report: &StatusReport<'_>) {
    if report.changed().contains(Part::CustomCapabilities)
        && let Some(wire::CustomCapabilities { capabilities }) = report.part(Part::CustomCapabilities)
    {
        set_capabilities(agent, &capabilities);
        let names = capabilities.iter().filter(|name| name.len() <= MAX_NAME_BYTES).take(MAX_CAPABILITIES);
        return agent.set_custom_capabilities(names.cloned().collect());
    }
    let is_recalled = agent.data().is_supervised.load(Ordering::Relaxed)
        && agent.read(|session| session.part(Part::CustomCapabilities).is_none());
    if !is_recalled {
        return;
    }
    if report.is_first() {
        // This asks for its full state, which the session may believe that it has.
        agent.request_effective_config();
    } else if report.raw(Part::Description).is_some() && !report.changed().contains(Part::Description) {
        // Its full state has none, so another program has taken over its identity.
        set_capabilities(agent, &[]);
    }
}

/// Loads the capabilities of a known agent that describes itself without them. After an upgrade, a supervisor reports
/// so many changes that its message looks like its full state. Call it before that message is handled.
pub(crate) async fn recall(
    store: &Store,
    agent: &LiveAgent,
    first: &StatusReport<'_>,
) -> Result<(), StoreError> {
    let may_omit_them = first.sequence_num() > 0
        && first.raw(Part::Description).is_some()
        && first.raw(Part::CustomCapabilities).is_none();
    if may_omit_them && let Some(stored) = store.custom_capabilities(agent.instance_uid()).await? {
        let stored = wire::CustomCapabilities::decode(&stored[..]).unwrap_or_default();
        set_capabilities(agent, &stored.capabilities);
    }
    Ok(())
}

fn set_capabilities(agent: &LiveAgent, capabilities: &[String]) {
    let has = |capability: &str| capabilities.iter().any(|name| name == capability);
    let data = agent.data();
    // Any of them may be switched off.
    let is_supervised = [VALIDATE_CAPABILITY, OUTPUT_CAPABILITY, PAIR_CAPABILITY].into_iter().any(has);
    data.is_supervised.store(is_supervised, Ordering::Relaxed);
    data.validates.store(has(VALIDATE_CAPABILITY), Ordering::Relaxed);
    data.relays_metrics.store(has(METRICS_CAPABILITY), Ordering::Relaxed);
    data.reports_usage.store(has(USAGE_CAPABILITY), Ordering::Relaxed);
    let mut pair = data.pair();
    *pair = has(PAIR_CAPABILITY).then(|| pair.take().unwrap_or_default());
}
