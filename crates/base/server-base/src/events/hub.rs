//! The event hub. Coalesces changes for 250 ms, numbers each event and retains the latest ones, so that a briefly
//! disconnected console can resume. A subscriber that is too far behind gets a reset.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::str::FromStr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use model::AssignmentId;
use tokio::sync::{Notify, watch};
use uuid::Uuid;

/// Interval over which changes are coalesced.
pub const COALESCE_INTERVAL: Duration = Duration::from_millis(250);
/// Number of retained events: over two minutes of constant change.
const HISTORY_SIZE: usize = 512;
/// An event with more agents than this becomes a reset, since reloading the list is cheaper.
const MAX_UIDS: usize = 500;

/// An event's position: the server epoch and a sequence number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct EventId {
    pub(crate) epoch: u64,
    pub(crate) seq: u64,
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.epoch, self.seq)
    }
}

impl FromStr for EventId {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (epoch, seq) = text.split_once('-').ok_or(())?;
        Ok(Self { epoch: epoch.parse().map_err(drop)?, seq: seq.parse().map_err(drop)? })
    }
}

/// A kind of resource whose changes are reported by name or id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ResourceKind {
    /// Configurations, by name.
    Configs,
    /// Hosts, by identifier.
    Hosts,
    /// Projects, by name.
    Projects,
    /// Alerts, their rules, silences and channels. These events carry no names.
    Alerts,
    /// Holds. These events carry no names.
    Holds,
}

impl ResourceKind {
    /// The name of the event.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Configs => "configs",
            Self::Hosts => "hosts",
            Self::Projects => "projects",
            Self::Alerts => "alerts",
            Self::Holds => "holds",
        }
    }
}

/// An event for a subscriber.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HubEvent {
    /// These agents changed.
    Agents(EventId, Arc<[Uuid]>),
    /// These assignments changed.
    Assignments(EventId, Arc<[AssignmentId]>),
    /// The resources with these names or ids changed.
    Named(EventId, ResourceKind, Arc<[String]>),
    /// Anything may have changed.
    Reset(EventId),
}

/// Coalesces changes into events and retains recent ones.
#[derive(Debug)]
pub struct Hub {
    epoch: u64,
    pending: Mutex<Pending>,
    history: Mutex<VecDeque<HistoryEntry>>,
    newest: watch::Sender<u64>,
    /// Nothing is recorded before the first subscriber.
    pub(super) subscribed: Notify,
}

#[derive(Debug, Default)]
struct Pending {
    uids: BTreeSet<Uuid>,
    /// More than `MAX_UIDS` agents changed.
    overflow: bool,
    assignments: BTreeSet<AssignmentId>,
    named: BTreeMap<ResourceKind, BTreeSet<String>>,
}

#[derive(Debug, Clone)]
struct HistoryEntry {
    seq: u64,
    change: Change,
}

#[derive(Debug, Clone)]
enum Change {
    Agents(Arc<[Uuid]>),
    /// Too many agents to list.
    Overflow,
    Assignments(Arc<[AssignmentId]>),
    Named(ResourceKind, Arc<[String]>),
}

impl Hub {
    /// Creates a hub whose event ids use this epoch.
    pub fn new(epoch: u64) -> Self {
        Self {
            epoch,
            pending: Mutex::default(),
            history: Mutex::default(),
            newest: watch::Sender::new(0),
            subscribed: Notify::new(),
        }
    }

    /// Records that agents changed.
    pub fn changed(&self, uids: impl IntoIterator<Item = impl Into<Uuid>>) {
        let Some(mut pending) = self.pending_if_subscribed() else { return };
        for uid in uids {
            if pending.overflow {
                return;
            }
            pending.uids.insert(uid.into());
            if pending.uids.len() > MAX_UIDS {
                pending.uids.clear();
                pending.overflow = true;
            }
        }
    }

    /// Records that more agents changed than can be listed.
    pub fn all_changed(&self) {
        if let Some(mut pending) = self.pending_if_subscribed() {
            pending.overflow = true;
        }
    }

    /// Records that assignments changed.
    pub fn assignments_changed(&self, ids: impl IntoIterator<Item = AssignmentId>) {
        if let Some(mut pending) = self.pending_if_subscribed() {
            pending.assignments.extend(ids);
        }
    }

    /// Records that configurations changed.
    pub fn configs_changed(&self, names: impl IntoIterator<Item = String>) {
        self.named_changed(ResourceKind::Configs, names);
    }

    /// Records that hosts changed.
    pub fn hosts_changed(&self, ids: impl IntoIterator<Item = String>) {
        self.named_changed(ResourceKind::Hosts, ids);
    }

    /// Records that projects changed.
    pub fn projects_changed(&self, names: impl IntoIterator<Item = String>) {
        self.named_changed(ResourceKind::Projects, names);
    }

    /// Records that alerts, their rules, silences or channels changed.
    pub fn alerts_changed(&self) {
        self.named_changed(ResourceKind::Alerts, []);
    }

    /// Records that a hold began, changed or ended.
    pub fn holds_changed(&self) {
        self.named_changed(ResourceKind::Holds, []);
    }

    fn named_changed(&self, kind: ResourceKind, names: impl IntoIterator<Item = String>) {
        if let Some(mut pending) = self.pending_if_subscribed() {
            pending.named.entry(kind).or_default().extend(names);
        }
    }

    fn pending_if_subscribed(&self) -> Option<MutexGuard<'_, Pending>> {
        if self.newest.receiver_count() == 0 && self.is_unused() {
            return None;
        }
        Some(self.pending.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Whether no event was ever published, so that no subscriber could resume.
    fn is_unused(&self) -> bool {
        *self.newest.borrow() == 0
    }

    /// Publishes the pending changes, if any. Called every `COALESCE_INTERVAL`.
    pub fn flush(&self) {
        let pending = std::mem::take(&mut *self.pending.lock().unwrap_or_else(PoisonError::into_inner));
        let Pending { uids, overflow, assignments, named } = pending;
        let agents = match overflow {
            true => Some(Change::Overflow),
            false => (!uids.is_empty()).then(|| Change::Agents(uids.into_iter().collect())),
        };
        let assignments =
            (!assignments.is_empty()).then(|| Change::Assignments(assignments.into_iter().collect()));
        let named = named.into_iter().map(|(kind, names)| Change::Named(kind, names.into_iter().collect()));
        for change in [agents, assignments].into_iter().flatten().chain(named) {
            let seq = *self.newest.borrow() + 1;
            let mut history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
            if history.len() == HISTORY_SIZE {
                history.pop_front();
            }
            history.push_back(HistoryEntry { seq, change });
            drop(history);
            self.newest.send_replace(seq);
        }
    }

    /// Subscribes to new events. Also returns the current position.
    pub fn subscribe(&self) -> (watch::Receiver<u64>, EventId) {
        let receiver = self.newest.subscribe();
        self.subscribed.notify_one();
        let seq = *receiver.borrow();
        (receiver, EventId { epoch: self.epoch, seq })
    }

    /// Returns the event that follows `after`, if there is one yet.
    pub fn next(&self, after: EventId) -> Option<HubEvent> {
        let history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
        let newest = history.back().map_or(0, |last| last.seq);
        if after.epoch != self.epoch || after.seq > newest {
            return Some(HubEvent::Reset(EventId { epoch: self.epoch, seq: newest }));
        }
        if after.seq == newest {
            return None;
        }
        let next = history.iter().find(|entry| entry.seq == after.seq + 1);
        let id = EventId { epoch: self.epoch, seq: after.seq + 1 };
        Some(match next.map(|entry| &entry.change) {
            Some(Change::Agents(uids)) => HubEvent::Agents(id, uids.clone()),
            Some(Change::Assignments(ids)) => HubEvent::Assignments(id, ids.clone()),
            Some(Change::Named(kind, names)) => HubEvent::Named(id, *kind, names.clone()),
            Some(Change::Overflow) | None => HubEvent::Reset(EventId { epoch: self.epoch, seq: newest }),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn uid(number: u16) -> Uuid {
        let mut bytes = [1; 16];
        bytes[..2].copy_from_slice(&number.to_be_bytes());
        Uuid::from_bytes(bytes)
    }

    fn id(seq: u64) -> EventId {
        EventId { epoch: 7, seq }
    }

    #[test]
    fn changes_are_coalesced_into_numbered_events() {
        let hub = Hub::new(7);
        let (_receiver, start) = hub.subscribe();
        assert_eq!(hub.next(start), None);
        hub.changed([uid(2), uid(1), uid(2)]);
        assert_eq!(hub.next(start), None);
        hub.flush();
        hub.flush();
        assert_eq!(hub.next(start), Some(HubEvent::Agents(id(1), [uid(1), uid(2)].into())));
        assert_eq!(hub.next(id(1)), None);
    }

    #[test]
    fn subscriber_resumes_or_resets_when_too_far_behind() {
        let hub = Hub::new(7);
        let (_receiver, start) = hub.subscribe();
        for number in 0..HISTORY_SIZE as u16 + 1 {
            hub.changed([uid(number)]);
            hub.flush();
        }
        assert_eq!(hub.next(start), Some(HubEvent::Reset(id(HISTORY_SIZE as u64 + 1))));
        assert_eq!(hub.next(id(1)), Some(HubEvent::Agents(id(2), [uid(1)].into())));
        assert_eq!(
            hub.next(EventId { epoch: 6, seq: 1 }),
            Some(HubEvent::Reset(id(HISTORY_SIZE as u64 + 1)))
        );
        assert_eq!(hub.next(id(9999)), Some(HubEvent::Reset(id(HISTORY_SIZE as u64 + 1))));
    }

    #[test]
    fn overflow_becomes_reset() {
        let hub = Hub::new(7);
        let (_receiver, start) = hub.subscribe();
        hub.changed((0..=MAX_UIDS as u16 + 5).map(uid));
        hub.flush();
        assert_eq!(hub.next(start), Some(HubEvent::Reset(id(1))));
    }

    #[test]
    fn event_id_round_trips_and_rejects_invalid_input() {
        assert_eq!(id(12).to_string().parse(), Ok(id(12)));
        for invalid in ["", "1", "1-", "-1", "a-b", "1-2-3"] {
            assert_eq!(invalid.parse::<EventId>(), Err(()));
        }
    }
}
