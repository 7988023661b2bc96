//! Decides when to compute a desired state and whether to send it (R26). States are computed at most every 200
//! milliseconds, or sooner if the last one was not sent. The first state of a connection is always sent; later ones
//! only if they changed.

use std::time::Duration;

use super::Plan;
use crate::encoded::EncodedState;
use crate::generation::StateVersion;
use crate::moment::Moment;

/// Changes within this interval of the last plan are coalesced into the next one.
const COALESCE_INTERVAL: Duration = Duration::from_millis(200);
/// Coalescing interval after a plan that sent nothing. It is shorter, because such a plan is cheap for the server and
/// free for the host.
const NOOP_COALESCE_INTERVAL: Duration = Duration::from_millis(20);
/// Retry delay if the first state could not be computed.
const RETRY_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Pacer {
    /// The version that the host applied before this connection.
    applied: Option<StateVersion>,
    /// The store was rolled back: states of the host's epoch must not be sent.
    store_rolled_back: bool,
    /// The latest version, from the store or sent since.
    last: StateVersion,
    next_plan_at: Option<Moment>,
    planning: bool,
    planned_at: Option<Moment>,
    /// Whether the last plan sent nothing.
    last_plan_was_noop: bool,
    sent: Option<SentState>,
}

#[derive(Debug)]
struct SentState {
    /// `None` if the host could not rebuild the state.
    digest: Option<u128>,
    /// The generation of an adoption state that the host has not yet confirmed.
    adopting: Option<u64>,
}

/// The decision whether to send a computed state.
pub(super) enum SendDecision {
    Send,
    /// The state is unchanged.
    Skip,
    Refuse(String),
}

impl Pacer {
    pub(super) fn new(
        now: Moment,
        applied: Option<StateVersion>,
        stored: StateVersion,
        store_rolled_back: bool,
    ) -> Self {
        Self {
            applied,
            store_rolled_back,
            last: stored,
            next_plan_at: Some(now),
            planning: false,
            planned_at: None,
            last_plan_was_noop: false,
            sent: None,
        }
    }

    pub(super) fn changed(&mut self, now: Moment) {
        let delay = if self.last_plan_was_noop { NOOP_COALESCE_INTERVAL } else { COALESCE_INTERVAL };
        let at = self.planned_at.map_or(now, |planned| now.max(planned + delay));
        self.next_plan_at = Some(self.next_plan_at.map_or(at, |scheduled| scheduled.min(at)));
    }

    pub(super) fn deadline(&self) -> Option<Moment> {
        self.next_plan_at.filter(|_| !self.planning)
    }

    /// Returns a plan if one is due.
    pub(super) fn poll_plan(&mut self, now: Moment) -> Option<Plan> {
        self.deadline().filter(|at| now >= *at)?;
        self.next_plan_at = None;
        self.planning = true;
        self.planned_at = Some(now);
        self.last_plan_was_noop = false;
        let same_epoch = self.applied.as_ref().filter(|applied| applied.epoch == self.last.epoch);
        let above = self.last.generation.max(same_epoch.map_or(0, |applied| applied.generation));
        let first = self.sent.is_none();
        let store_rolled_back = first && self.store_rolled_back;
        // A new epoch restarts the numbering.
        Some(Plan { above: if store_rolled_back { 0 } else { above }, first })
    }

    /// Records that the plan produced no state.
    pub(super) fn handle_no_state(&mut self, now: Moment) {
        self.planning = false;
        self.mark_noop();
        if self.sent.is_none() {
            self.next_plan_at = Some(now + RETRY_AFTER);
        }
    }

    /// Shortens the delay for changes that arrived during the plan.
    fn mark_noop(&mut self) {
        self.last_plan_was_noop = true;
        let soon = self.planned_at.map(|planned| planned + NOOP_COALESCE_INTERVAL);
        self.next_plan_at = self.next_plan_at.zip(soon).map(|(scheduled, soon)| scheduled.min(soon));
    }

    /// Decides whether to send the planned state, and records it if so. Sets `adopt` on the host's first state of an
    /// epoch (R32).
    pub(super) fn handle_state(&mut self, now: Moment, state: &mut EncodedState) -> SendDecision {
        self.planning = false;
        let version = StateVersion::new(state.epoch.clone(), state.generation);
        if let Some(reason) = self.generation_error(&version) {
            self.handle_no_state(now);
            return SendDecision::Refuse(reason);
        }
        let other_epoch = self.applied.as_ref().is_none_or(|applied| applied.epoch != version.epoch);
        let adopts = other_epoch && (self.sent.is_none() || self.last.epoch != version.epoch);
        state.adopt |= adopts;
        let digest = Some(state.digest());
        if self.sent.as_ref().is_some_and(|sent| sent.digest == digest) {
            self.mark_noop();
            return SendDecision::Skip;
        }
        self.last = version;
        self.sent = Some(SentState { digest, adopting: adopts.then_some(state.generation) });
        SendDecision::Send
    }

    /// Whether this state would be sent. If not, the caller need not allocate a generation.
    pub(super) fn would_send(&self, state: &EncodedState) -> bool {
        self.sent.as_ref().is_none_or(|sent| sent.digest != Some(state.digest()))
    }

    /// Plans a state that is sent even if it is unchanged.
    pub(super) fn send_again(&mut self, now: Moment) {
        if let Some(sent) = &mut self.sent {
            sent.digest = None;
        }
        self.changed(now);
    }

    /// Records that the host applied a state. An adoption state triggers another plan, which may then remove surplus
    /// resources.
    pub(super) fn applied(&mut self, now: Moment, generation: u64) {
        let Some(sent) = &mut self.sent else { return };
        if sent.adopting == Some(generation) {
            sent.adopting = None;
            self.changed(now);
        }
    }

    fn generation_error(&self, version: &StateVersion) -> Option<String> {
        if self.store_rolled_back
            && self.applied.as_ref().is_some_and(|applied| applied.epoch == version.epoch)
        {
            return Some("the store was rolled back, but the state has no new epoch".to_owned());
        }
        let others = [self.applied.as_ref(), Some(&self.last)];
        let above = others.into_iter().flatten().filter(|other| other.epoch == version.epoch);
        let above = above.map(|other| other.generation).max().unwrap_or(0);
        (version.generation <= above)
            .then(|| format!("generation {} is not greater than {above}", version.generation))
    }
}
