//! When a configuration, connection settings or packages are offered, and how often at most.
//!
//! ```text
//!                    agent reports the offered hash (applied, applying or failed)
//!          ┌────────────────────────────────────────────────────────────────┐
//!  Due ──offer sent──▶ Sent(n, next) ──next passed──▶ Due … until n = 6 ──▶ GivenUp
//!   ▲                       │ agent reports the offered hash                  │
//!   │                       ▼                                                 ▼
//!   └── another hash ── Settled                            a new offer starts at Due
//! ```
//!
//! The count outlives the connection: see [`CarriedOffer`]. It only delays an offer that a restart took from the agent.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;

use super::{ConnectionOffer, PackagesOffer};
use crate::hash;
use crate::moment::Moment;
use crate::wire;

/// Delay before an unacknowledged offer is repeated; doubles with each repetition. It is long enough that a repeat does
/// not race with an in-flight status report.
pub const FIRST_PAUSE: Duration = Duration::from_secs(60);

/// Maximum number of times an offer is repeated before it needs operator attention.
pub const REPETITIONS: u8 = 5;

/// How long after the last attempt the attempt count is retained across sessions. An agent that crashes before it
/// acknowledges the offer therefore receives it a limited number of times per hour, not on every start.
pub const MEMORY: Duration = Duration::from_secs(3600);

/// A configuration that is to be offered, encoded once for all agents that get it.
///
/// Specification: [Configuration](https://opentelemetry.io/docs/specs/opamp/#configuration).
#[derive(Debug, PartialEq, Eq)]
pub struct ConfigOffer {
    encoded: Bytes,
    hash: Bytes,
    deferred: Option<Deferred>,
}

/// Renders the files of an offer when it is sent.
struct Deferred(Box<dyn Fn() -> wire::AgentConfigMap + Send + Sync>);

impl std::fmt::Debug for Deferred {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Deferred")
    }
}

/// Always equal: the offer's hash identifies the files.
impl PartialEq for Deferred {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Deferred {}

impl ConfigOffer {
    /// An offer of these files; its hash covers their names, types and content.
    pub fn new(config: wire::AgentConfigMap) -> Arc<Self> {
        let hash = hash::config_hash(&config);
        Self::with_hash(config, hash)
    }

    /// An offer with a hash of the caller's choice, which must change whenever the files do. Use a keyed hash for files
    /// that contain secrets: a plain one lets whoever sees it test guesses.
    pub fn with_hash(config: wire::AgentConfigMap, hash: Bytes) -> Arc<Self> {
        let message = wire::AgentRemoteConfig { config: Some(config), config_hash: hash.clone() };
        Arc::new(Self { encoded: message.encode_to_vec().into(), hash, deferred: None })
    }

    /// An offer that calls `render` each time it is sent and keeps no copy, for files that differ between agents.
    /// `render` must always return the same files, and `hash` must change whenever they do.
    pub fn deferred(
        hash: Bytes,
        render: impl Fn() -> wire::AgentConfigMap + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self { encoded: Bytes::new(), hash, deferred: Some(Deferred(Box::new(render))) })
    }

    /// The encoded AgentRemoteConfig of any offer.
    pub fn encode(&self) -> Bytes {
        let Some(Deferred(render)) = &self.deferred else { return self.encoded.clone() };
        wire::AgentRemoteConfig { config: Some(render()), config_hash: self.hash.clone() }
            .encode_to_vec()
            .into()
    }

    /// The `config_hash`.
    pub const fn hash(&self) -> &Bytes {
        &self.hash
    }

    /// The encoded AgentRemoteConfig; empty for a [deferred](Self::deferred) offer, see [`Self::encode`].
    pub const fn encoded(&self) -> &Bytes {
        &self.encoded
    }
}

/// The state of an offer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OfferState {
    /// To be sent with the next message.
    Due,
    /// Sent, and repeated at `next` unless the agent acknowledges it.
    Sent {
        /// Number of times it was sent.
        times: u8,
        /// When it may be sent again.
        next: Moment,
    },
    /// The agent reported this hash, with any status. A FAILED offer is not repeated.
    Settled {
        /// Number of times it was sent. The count continues if the agent reverts to another hash.
        times: u8,
    },
    /// The retry limit was reached without the agent keeping the offer. Needs operator attention.
    GivenUp,
}

/// The last offers and their attempt counts, carried from an ended session to the agent's next one. The owner of the
/// sessions stores it in between.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CarriedOffer {
    pub(super) config: Option<Attempts<ConfigOffer>>,
    pub(super) connection: Option<Attempts<ConnectionOffer>>,
    pub(super) packages: Option<Attempts<PackagesOffer>>,
}

impl CarriedOffer {
    /// Whether it has expired.
    pub fn is_over(&self, now: Moment) -> bool {
        !(self.config.as_ref().is_some_and(|attempts| attempts.is_recent(now))
            || self.connection.as_ref().is_some_and(|attempts| attempts.is_recent(now))
            || self.packages.as_ref().is_some_and(|attempts| attempts.is_recent(now)))
    }
}

/// How many times an offer was sent, and the time of the last attempt.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Attempts<T> {
    offer: Arc<T>,
    times: u8,
    sent_at: Moment,
    was_acknowledged: bool,
}

impl<T> Clone for Attempts<T> {
    fn clone(&self) -> Self {
        Self { offer: self.offer.clone(), ..*self }
    }
}

impl<T> Attempts<T> {
    /// Whether they are recent enough to count.
    pub(super) fn is_recent(&self, now: Moment) -> bool {
        now.since(self.sent_at) < MEMORY
    }
}

/// An offer that agents acknowledge by its hash.
pub(super) trait Hashed {
    fn digest(&self) -> &[u8];
}

impl Hashed for ConfigOffer {
    fn digest(&self) -> &[u8] {
        &self.hash
    }
}

/// The state of an offer to one agent.
#[derive(Debug)]
pub(super) struct OfferTracker<T = ConfigOffer> {
    pub(super) offer: Arc<T>,
    pub(super) state: OfferState,
    /// Whether the offer is currently desired. A carried-over offer is inactive until it is set again.
    pub(super) is_active: bool,
    /// When it was last sent.
    sent_at: Option<Moment>,
    /// Whether the agent has reported its hash since then.
    was_acknowledged: bool,
    /// The offer is held back until this time while waiting for the agent's status.
    pub(super) held_until: Option<Moment>,
}

/// The retry delay after the offer has been sent `times` times.
fn retry_delay(times: u8) -> Duration {
    backoff::Exponential::new(FIRST_PAUSE, FIRST_PAUSE * 65_536).delay(times.saturating_sub(1).into())
}

impl<T: Hashed> OfferTracker<T> {
    pub(super) fn new(offer: Arc<T>, reported: Option<&[u8]>) -> Self {
        let mut offering = Self {
            offer,
            state: OfferState::Due,
            is_active: true,
            sent_at: None,
            was_acknowledged: false,
            held_until: None,
        };
        if reported == Some(offering.offer.digest()) {
            offering.state = OfferState::Settled { times: 0 };
        }
        offering
    }

    /// The attempts to carry over to the agent's next session; `None` if the offer was never sent.
    pub(super) fn attempts(&self) -> Option<Attempts<T>> {
        let times = match self.state {
            OfferState::Due => 0,
            OfferState::Sent { times, .. } | OfferState::Settled { times } => times,
            OfferState::GivenUp => REPETITIONS + 1,
        };
        Some(Attempts {
            offer: self.offer.clone(),
            times,
            sent_at: self.sent_at?,
            was_acknowledged: self.was_acknowledged,
        })
    }

    /// Resumes in a new session. The agent's hash is unknown at first, because it may have lost what it had
    /// acknowledged.
    pub(super) fn resume(now: Moment, carried: Attempts<T>) -> Self {
        let Attempts { offer, times, sent_at, was_acknowledged } = carried;
        let state =
            if times > REPETITIONS { OfferState::GivenUp } else { OfferState::Sent { times, next: now } };
        let mut offering = Self {
            offer,
            state,
            is_active: false,
            sent_at: Some(sent_at),
            was_acknowledged,
            held_until: None,
        };
        offering.restarted();
        offering
    }

    /// An agent that stores nothing needs the offer after each start. So if it acknowledged the last attempt, it gets
    /// one more, after a pause.
    pub(super) fn restarted(&mut self) {
        if let (OfferState::GivenUp, true, Some(sent)) = (self.state, self.was_acknowledged, self.sent_at) {
            self.state = OfferState::Sent { times: REPETITIONS, next: sent + FIRST_PAUSE };
        }
    }

    /// Records the hash that the agent reported.
    pub(super) fn reported(&mut self, hash: &[u8]) {
        let same = hash == self.offer.digest();
        self.was_acknowledged |= same;
        self.state = match self.state {
            OfferState::Due if same => OfferState::Settled { times: 0 },
            OfferState::Sent { times, .. } if same => OfferState::Settled { times },
            OfferState::GivenUp if same => OfferState::Settled { times: REPETITIONS + 1 },
            OfferState::Settled { times } if !same => self.retry_state(times),
            other => other,
        };
    }

    /// The state when the reported hash differs again, keeping the offer's backoff and attempt count.
    fn retry_state(&self, times: u8) -> OfferState {
        match self.sent_at {
            None => OfferState::Due,
            Some(_) if times > REPETITIONS => OfferState::GivenUp,
            Some(sent) => OfferState::Sent { times, next: sent + retry_delay(times.max(1)) },
        }
    }

    /// After a reconnect, an offer that was lost with the old connection is due immediately. The lost attempt still
    /// counts.
    pub(super) fn reconnected(&mut self, now: Moment) {
        if let OfferState::Sent { times, .. } = self.state {
            self.state = OfferState::Sent { times, next: now };
        }
    }

    /// Whether the offer belongs in a message sent at `now`.
    pub(super) fn is_due(&mut self, now: Moment) -> bool {
        match self.state {
            OfferState::Due => true,
            OfferState::Sent { times, next } if next <= now => {
                if times > REPETITIONS {
                    self.state = OfferState::GivenUp;
                }
                times <= REPETITIONS
            }
            _ => false,
        }
    }

    /// Records that the offer was sent.
    pub(super) fn sent(&mut self, now: Moment) {
        let times = match self.state {
            OfferState::Sent { times, .. } => times.saturating_add(1),
            _ => 1,
        };
        self.sent_at = Some(now);
        self.was_acknowledged = false;
        self.state = OfferState::Sent { times, next: now + retry_delay(times) };
    }

    /// The next deadline, if any.
    pub(super) fn timeout(&self) -> Option<Moment> {
        match self.state {
            OfferState::Sent { next, .. } => Some(next).max(self.held_until),
            _ => None,
        }
    }
}

/// The offer of one kind, with the hash that the agent last reported for that kind.
#[derive(Debug)]
pub(super) struct OfferSlot<T> {
    pub(super) offering: Option<OfferTracker<T>>,
    reported: Option<Box<[u8]>>,
    /// Whether the last poll allowed sending. Otherwise a timer would fire without effect, again and again.
    allowed: bool,
}

impl<T> Default for OfferSlot<T> {
    fn default() -> Self {
        Self { offering: None, reported: None, allowed: false }
    }
}

impl<T: Hashed> OfferSlot<T> {
    pub(super) fn set(&mut self, offer: Option<Arc<T>>) {
        match (&mut self.offering, offer) {
            (Some(offering), Some(offer)) if offering.offer.digest() == offer.digest() => {
                offering.offer = offer;
                offering.is_active = true;
            }
            (_, offer) => {
                self.offering = offer.map(|offer| OfferTracker::new(offer, self.reported.as_deref()))
            }
        }
    }

    pub(super) fn reported(&mut self, hash: &[u8]) {
        if let Some(offering) = &mut self.offering {
            offering.reported(hash);
        }
        self.reported = (hash.len() <= super::WHOLE_UP_TO).then(|| hash.into());
    }

    pub(super) fn offered(&self) -> Option<(&Arc<T>, OfferState)> {
        let offering = self.offering.as_ref().filter(|offering| offering.is_active)?;
        Some((&offering.offer, offering.state))
    }

    /// Clears the agent's reported hash and earlier attempts, so that the offer is due again.
    pub(super) fn reset(&mut self) {
        self.reported = None;
        if let Some(offering) = &mut self.offering {
            offering.state = OfferState::Due;
        }
    }

    pub(super) fn was_just_sent(&self, now: Moment) -> bool {
        self.offering
            .as_ref()
            .and_then(|offering| offering.sent_at)
            .is_some_and(|at| now.since(at) < FIRST_PAUSE)
    }

    /// The offer, if it is due. Unless the agent `reports` a status, sending settles it for this session.
    pub(super) fn poll(&mut self, now: Moment, allowed: bool, reports: bool) -> Option<Arc<T>> {
        self.allowed = allowed;
        let offering = self.offering.as_mut().filter(|offering| allowed && offering.is_active)?;
        if !offering.is_due(now) {
            return None;
        }
        offering.sent(now);
        if !reports {
            offering.state = OfferState::Settled { times: 1 };
        }
        Some(offering.offer.clone())
    }

    pub(super) fn timeout(&self) -> Option<Moment> {
        self.offering.as_ref().filter(|offering| self.allowed && offering.is_active)?.timeout()
    }
}
