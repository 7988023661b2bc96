//! The send queue, in priority order (R24): control messages, the newest desired state, then requests. Only one frame
//! is in flight at a time, so a ping can overtake a queued state.

use std::collections::VecDeque;
use std::time::Duration;

use crate::delta::Sender;
use crate::encoded::EncodedState;
use crate::frame::Frame;
use crate::message::ToAgent;
use crate::moment::Moment;

/// With more queued messages than this, the host is a slow consumer.
const MAX_QUEUED: usize = 1024;
/// If a write takes this long, the host is a slow consumer. The largest message takes 134 seconds at 1 Mbit/s.
const WRITE_TIMEOUT: Duration = Duration::from_secs(180);

#[derive(Debug, Default)]
pub(super) struct Outbox {
    control: VecDeque<String>,
    state: Option<Box<EncodedState>>,
    /// Set while the host takes deltas.
    pub(super) deltas: Option<Sender>,
    requests: VecDeque<String>,
    writing_since: Option<Moment>,
}

impl Outbox {
    pub(super) fn push(&mut self, frame: &Frame<ToAgent>) {
        // Encoding cannot fail for this crate's messages, and one that failed could not be sent anyway.
        let Ok(text) = frame.encode() else { return };
        match frame.body {
            ToAgent::LogsQuery(_)
            | ToAgent::LogsCancel(_)
            | ToAgent::Build(_)
            | ToAgent::BuildCancel(_)
            | ToAgent::Job(_)
            | ToAgent::JobCancel(_)
            | ToAgent::ResultAck(_)
            | ToAgent::Maintenance(_)
            | ToAgent::ImageCheck(_)
            | ToAgent::VolumeCheck(_)
            | ToAgent::RecordsRequest(_)
            | ToAgent::LogsSubscribe(_)
            | ToAgent::LogsAck(_)
            | ToAgent::LogsUnsubscribe(_) => self.requests.push_back(text),
            _ => self.control.push_back(text),
        }
    }

    /// Queues a state, replacing any that is still queued.
    pub(super) fn set_state(&mut self, state: Box<EncodedState>) {
        self.state = Some(state);
    }

    /// A delta is computed only now, because a queued state may be replaced.
    fn next_state(&mut self) -> Option<String> {
        let state = self.state.take()?;
        Some(self.deltas.as_mut().map_or_else(|| state.text(), |deltas| deltas.encode(&state)))
    }

    pub(super) fn next(&mut self, now: Moment) -> Option<String> {
        if self.writing_since.is_some() {
            return None;
        }
        let text =
            self.control.pop_front().or_else(|| self.next_state()).or_else(|| self.requests.pop_front())?;
        self.writing_since = Some(now);
        Some(text)
    }

    pub(super) fn sent(&mut self) {
        self.writing_since = None;
    }

    pub(super) fn deadline(&self) -> Option<Moment> {
        self.writing_since.map(|since| since + WRITE_TIMEOUT)
    }

    /// Whether the host has stopped reading.
    pub(super) fn is_stuck(&self, now: Moment) -> bool {
        self.deadline().is_some_and(|deadline| now >= deadline)
            || self.control.len() + self.requests.len() > MAX_QUEUED
    }
}
