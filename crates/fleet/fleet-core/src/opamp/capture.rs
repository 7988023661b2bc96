//! Captures the recent messages of watched agents. While no agent is watched, a message costs one atomic load. Captures
//! are bounded, held in memory only, and stay encoded.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use model::RunningTime;
use opamp_proto::InstanceUid;
use opamp_server::Direction;

/// Maximum number of messages captured per agent.
const MAX_MESSAGES: usize = 20;
/// Maximum number of agents watched at once. With the other two limits, captures use at most 40 MiB.
const MAX_AGENTS: usize = 32;
/// Only the length of a larger message is recorded. Full reports with a large configuration fit within this.
const MAX_MESSAGE_BYTES: usize = 64 << 10;
/// How long an agent stays watched after each poll.
const WATCH_DURATION: Duration = Duration::from_secs(60);

/// A captured message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CapturedMessage {
    pub at: RunningTime,
    pub direction: Direction,
    pub size: usize,
    /// `None` if the message was too large.
    pub bytes: Option<Bytes>,
}

/// An agent's captured messages, and when the capture expires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CaptureSnapshot {
    pub until: RunningTime,
    /// The newest first.
    pub messages: Vec<CapturedMessage>,
}

#[derive(Debug)]
struct Watch {
    until: RunningTime,
    messages: VecDeque<CapturedMessage>,
}

/// The active captures, by agent.
#[derive(Debug, Default)]
pub struct MessageCaptures {
    /// Number of active captures, readable without the lock.
    count: AtomicUsize,
    agents: Mutex<HashMap<InstanceUid, Watch>>,
}

impl MessageCaptures {
    /// Returns the captured messages, and starts or extends the capture. Returns `None` if too many agents are watched.
    pub fn poll(&self, uid: InstanceUid, now: RunningTime) -> Option<CaptureSnapshot> {
        let mut agents = self.lock();
        agents.retain(|_, watch| watch.until > now);
        let until =
            RunningTime(now.0.saturating_add(i64::try_from(WATCH_DURATION.as_millis()).unwrap_or(i64::MAX)));
        if agents.len() >= MAX_AGENTS && !agents.contains_key(&uid) {
            self.count.store(agents.len(), Ordering::Relaxed);
            return None;
        }
        let watch = agents.entry(uid).or_insert_with(|| Watch { until, messages: VecDeque::new() });
        watch.until = until;
        let messages = watch.messages.iter().rev().cloned().collect();
        self.count.store(agents.len(), Ordering::Relaxed);
        Some(CaptureSnapshot { until, messages })
    }

    /// Whether any agent is watched.
    pub(crate) fn is_active(&self) -> bool {
        self.count.load(Ordering::Relaxed) > 0
    }

    /// Records a message if its agent is watched.
    pub(crate) fn record(&self, uid: InstanceUid, now: RunningTime, direction: Direction, message: &[u8]) {
        let mut agents = self.lock();
        let Some(watch) = agents.get_mut(&uid) else { return };
        if watch.until <= now {
            agents.remove(&uid);
            self.count.store(agents.len(), Ordering::Relaxed);
            return;
        }
        if watch.messages.len() == MAX_MESSAGES {
            watch.messages.pop_front();
        }
        let size = message.len();
        let bytes = (size <= MAX_MESSAGE_BYTES).then(|| Bytes::copy_from_slice(message));
        watch.messages.push_back(CapturedMessage { at: now, direction, size, bytes });
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<InstanceUid, Watch>> {
        self.agents.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn uid(number: u8) -> InstanceUid {
        InstanceUid::try_from_slice(&[number; 16]).unwrap()
    }

    fn receive(captures: &MessageCaptures, number: u8, at: i64, message: &[u8]) {
        captures.record(uid(number), RunningTime(at), Direction::FromAgent, message);
    }

    #[test]
    fn unwatched_agents_are_not_captured() {
        let captures = MessageCaptures::default();
        receive(&captures, 1, 1, b"before");
        assert!(!captures.is_active());
        assert_eq!(captures.poll(uid(1), RunningTime(2)).unwrap().messages, vec![]);
        receive(&captures, 2, 3, b"another's");
        receive(&captures, 1, 4, b"now");
        let snapshot = captures.poll(uid(1), RunningTime(5)).unwrap();
        let message = CapturedMessage {
            at: RunningTime(4),
            direction: Direction::FromAgent,
            size: 3,
            bytes: Some(Bytes::from_static(b"now")),
        };
        assert_eq!(snapshot, CaptureSnapshot { until: RunningTime(60_005), messages: vec![message] });
    }

    #[test]
    fn keeps_the_last_twenty_messages_and_only_the_size_of_large_ones() {
        let captures = MessageCaptures::default();
        captures.poll(uid(1), RunningTime(0)).unwrap();
        (1..=25).for_each(|at| receive(&captures, 1, at, b"x"));
        receive(&captures, 1, 26, &vec![0; MAX_MESSAGE_BYTES + 1]);
        let snapshot = captures.poll(uid(1), RunningTime(30)).unwrap().messages;
        assert_eq!(
            (snapshot.len(), snapshot[0].size, &snapshot[0].bytes),
            (20, MAX_MESSAGE_BYTES + 1, &None)
        );
        assert_eq!(snapshot[19].at, RunningTime(7), "the oldest that is left");
    }

    #[test]
    fn capture_expires_without_polling() {
        let captures = MessageCaptures::default();
        captures.poll(uid(1), RunningTime(0)).unwrap();
        receive(&captures, 1, 59_999, b"kept");
        assert!(captures.is_active());
        receive(&captures, 1, 60_000, b"late");
        assert!(!captures.is_active(), "and what was kept is gone");
        assert_eq!(captures.poll(uid(1), RunningTime(60_001)).unwrap().messages, vec![]);
    }

    #[test]
    fn number_of_watched_agents_is_limited() {
        let captures = MessageCaptures::default();
        for number in 1..=MAX_AGENTS {
            assert!(captures.poll(uid(u8::try_from(number).unwrap()), RunningTime(0)).is_some());
        }
        assert_eq!(captures.poll(uid(200), RunningTime(1)), None);
        assert!(captures.poll(uid(1), RunningTime(1)).is_some(), "one that is watched stays so");
        assert!(captures.poll(uid(200), RunningTime(60_001)).is_some(), "the others were left alone");
    }
}
