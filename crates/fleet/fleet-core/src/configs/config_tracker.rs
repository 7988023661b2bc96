//! Per-agent state beyond the session: the desired configuration and the agent's progress with it. Allocated only for
//! agents that have a desired configuration, or whose description is too large for the session to keep.

use std::sync::Arc;

use agent_config::outline::Outline;
use agent_config::secret::Scrubber;
use fleet_model::assignment::apply_status::{apply_status, config_state};
use fleet_model::assignment::slot_status::SlotStatus;
use fleet_model::assignment::{ApplyStatus, Desired, ReportedStatus, SlotContent};
use fleet_model::{AssignmentState, ConfigPlacement, ConfigState, RemoteConfigStatus, Slot};
use fleet_model::{Reason, ReasonKind};
use fleet_plan::Plan;
use fleet_plan::stack::{Outcome, Stack};
use fleet_store::Rejection;
use model::name::is_invisible;
use model::{AssignmentId, Attributes};
use opamp_proto::Part;
use opamp_proto::server::{ConfigOffer, OfferState, ServerSession};
use opamp_proto::wire::{AgentDescription, Message as _, RemoteConfigStatus as WireStatus};
use redact::{abbreviate, redact_message};

use super::guard::{Bridge, Pods, Withheld};

/// Maximum length of a stored reason, in bytes.
const MAX_REASON_BYTES: usize = 512;

/// Tracks a live agent's desired configuration and its status.
#[derive(Debug)]
pub(crate) struct ConfigTracker {
    /// The winning assignment, unless the agent is pinned.
    pub(super) winner: Option<AssignmentId>,
    pub(super) desired: Desired,
    /// Its layers and variables, if it has any.
    pub(crate) stack: Option<Box<Stack>>,
    /// Whether its stack produces an offer that the rollout task has not been notified of.
    pub(super) is_restacked: bool,
    /// The offer for `desired`, before the guard's check.
    pub(super) offer: Option<Arc<ConfigOffer>>,
    /// Why the guard withholds the offer.
    pub(super) withheld: Option<Box<Withheld>>,
    /// Fingerprint of the last offer that the ledger recorded as applied.
    pub(super) recorded: Option<u64>,
    /// The last offer that its session was given, until the agent has answered it. A later one may be held meanwhile.
    pub(super) unanswered: Option<(Arc<ConfigOffer>, Arc<Outline>)>,
    /// Whether it was offered anything in this session.
    pub(super) was_offered: bool,
    /// Set if it is a Kubernetes OpAMP Bridge.
    pub(super) bridge: Option<Box<Bridge>>,
    /// Set for a Bridge in either mode.
    pub(super) pods: Option<Box<Pods>>,
    /// Whether its supervisor reports that it runs nothing.
    pub(super) is_idle: bool,
    pub(super) placement: ConfigPlacement,
    /// Whether its effective configuration differs from the one that it reports as applied.
    pub(super) drifted: bool,
    /// Whether it reported an effective configuration that has not been checked for drift.
    pub(crate) needs_drift_check: bool,
    /// Fingerprint of an offer that it had applied before the offer was sent, once a drift check was queued for it.
    pub(super) preapplied: Option<u64>,
    /// Whether a change caused by its own attributes is delayed because they changed too often.
    pub(super) is_damped: bool,
    /// The last reported remote configuration status, with its hash and error. Stored together because the session may
    /// already have a newer report, and a new hash with an old status would look like a failure.
    status: RemoteConfigStatus,
    hash: Option<Box<[u8]>>,
    error: String,
    /// Its rejection of the desired configuration, if it has since reported another one.
    pub(super) rolled_back: Option<Box<Rejection>>,
    /// Whether its failure may be that of another pair or attempt, which its supervisor is about to withdraw.
    pub(super) is_failure_doubted: bool,
    /// Whether it was healthy when `desired` last changed.
    pub(super) was_healthy: bool,
    /// Its attributes, where the session keeps only their hash.
    attributes: Option<Box<Attributes>>,
}

impl ConfigTracker {
    pub(crate) const fn new() -> Self {
        Self {
            winner: None,
            desired: Desired::Unmanaged,
            stack: None,
            is_restacked: false,
            offer: None,
            withheld: None,
            recorded: None,
            unanswered: None,
            was_offered: false,
            bridge: None,
            pods: None,
            is_idle: false,
            placement: ConfigPlacement::UNMANAGED,
            drifted: false,
            needs_drift_check: false,
            preapplied: None,
            is_damped: false,
            status: RemoteConfigStatus::Unset,
            hash: None,
            error: String::new(),
            rolled_back: None,
            is_failure_doubted: false,
            was_healthy: true,
            attributes: None,
        }
    }

    pub(crate) const fn placement(&self) -> &ConfigPlacement {
        &self.placement
    }

    /// Whether any state needs to be retained.
    pub(super) fn is_needed(&self) -> bool {
        self.attributes.is_some()
            || self.winner.is_some()
            || self.desired != Desired::Unmanaged
            || self.stack.is_some()
            || self.is_damped
    }

    /// Returns the `Desired` value that represents the agent's whole offer.
    pub(super) fn effective_desired(&self) -> Desired {
        self.stack.as_ref().map_or(self.desired, |stack| stack.primary_desired())
    }

    /// Returns a fingerprint of the offered revisions, or `None` if none are offered.
    pub(super) fn fingerprint(&self) -> Option<u64> {
        self.effective_desired().revision()?;
        self.offer.as_ref()?.hash().last_chunk().copied().map(u64::from_be_bytes)
    }

    /// Whether it reports this hash as applied.
    pub(super) fn has_applied(&self, hash: &[u8]) -> bool {
        self.status == RemoteConfigStatus::Applied && self.hash.as_deref() == Some(hash)
    }

    /// What its configuration is made of: the base, and any layers.
    pub(crate) fn sources(&self) -> Vec<Desired> {
        match &self.stack {
            Some(stack) => stack.parts.iter().map(|part| part.desired).collect(),
            None => vec![self.desired],
        }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.status == RemoteConfigStatus::Failed
    }

    /// Whether it reports this hash as applied or failed.
    pub(super) fn has_answered(&self, hash: &[u8]) -> bool {
        self.status != RemoteConfigStatus::Applying && self.hash.as_deref() == Some(hash)
    }

    /// The hash in its last remote configuration status; empty if there is none.
    pub(super) fn reported_hash(&self) -> &[u8] {
        self.hash.as_deref().unwrap_or_default()
    }

    /// Records a reported description. `in_session` is whether the session stores it in full.
    pub(super) fn set_description(&mut self, description: &[u8], in_session: bool) {
        self.attributes = (!in_session).then(|| Box::new(attributes(description)));
    }

    /// The attributes, from here or from the session.
    pub(crate) fn attributes(&self, session: &ServerSession) -> Attributes {
        match &self.attributes {
            Some(attributes) => (**attributes).clone(),
            None => session
                .part(Part::Description)
                .and_then(|part| part.whole())
                .map(attributes)
                .unwrap_or_default(),
        }
    }

    /// Records a reported remote configuration status.
    pub(super) fn set_status(&mut self, status: &[u8], scrubber: &Scrubber) {
        let WireStatus { last_remote_config_hash, status, error_message } =
            WireStatus::decode(status).unwrap_or_default();
        if self.hash.as_deref() != Some(&last_remote_config_hash[..]) {
            self.hash = Some(last_remote_config_hash[..].into());
        }
        self.status = match opamp_proto::wire::RemoteConfigStatuses::try_from(status) {
            Ok(_) => RemoteConfigStatus::from_wire(status),
            // A status of a later version is no answer to an offer.
            Err(_) => RemoteConfigStatus::Applying,
        };
        self.error = sanitize_text(&scrubber.scrub_text(&error_message));
    }

    /// Returns the rejection to store after the agent's latest status, given the stored rejection and the offered hash.
    pub(super) fn update_rejection(
        &mut self,
        known: Option<Rejection>,
        offered: Option<&[u8]>,
    ) -> Option<Rejection> {
        self.rolled_back = None;
        let (assignment, hash) = (self.desired.assignment(), offered?);
        let known = known.filter(|known| known.assignment == assignment && known.hash == hash);
        match (self.hash.as_deref() == Some(hash), self.status) {
            (true, RemoteConfigStatus::Failed) => {
                Some(Rejection { assignment, hash: hash.to_vec(), error: self.error.clone() })
            }
            (true, RemoteConfigStatus::Applied) => None,
            // An agent without any status has lost its state, and needs a configuration.
            (true, _) | (false, RemoteConfigStatus::Unset) => known,
            (false, _) => {
                self.rolled_back = known.clone().map(Box::new);
                known
            }
        }
    }

    /// Initialises the status of a new tracker from the session.
    pub(super) fn load_status(&mut self, session: &ServerSession, scrubber: &Scrubber) {
        match session.part(Part::RemoteConfigStatus).map(|part| part.whole()) {
            Some(Some(status)) => self.set_status(status, scrubber),
            Some(None) => {
                self.hash = session.config_hash().map(Into::into);
                self.status = if session.config_applied() {
                    RemoteConfigStatus::Applied
                } else if session.config_failed() {
                    RemoteConfigStatus::Failed
                } else {
                    RemoteConfigStatus::Applying
                };
            }
            None => {}
        }
    }

    /// Returns its progress with its base.
    pub(super) fn apply_status(&self, session: &ServerSession) -> Option<ApplyStatus> {
        let whole = self.offer_apply_status(session);
        self.stack.as_ref().map_or(whole, |stack| Stack::apply_status(stack.base(), whole))
    }

    /// Returns its progress with each layer, or only with the layer in the given slot.
    pub(super) fn layers(&self, plan: &Plan, session: &ServerSession, only: Option<Slot>) -> Vec<SlotStatus> {
        let Some(stack) = &self.stack else { return Vec::new() };
        let (state, whole) = (|slot| self.offer_state(plan, session, slot), self.offer_apply_status(session));
        let layers = stack.layers().iter().filter(|part| only.is_none_or(|slot| slot == part.slot));
        layers.map(|part| Stack::slot_status(part, &state(part.slot), whole)).collect()
    }

    fn offer_apply_status(&self, session: &ServerSession) -> Option<ApplyStatus> {
        self.offer.as_ref().map(|offer| match self.withheld.as_deref() {
            // No response can arrive, so no rollout waits for one.
            Some(Withheld::Unsuitable(_) | Withheld::Unneeded) => ApplyStatus::Applied,
            Some(Withheld::Held(_)) => ApplyStatus::Held,
            _ => match apply_status(offer.hash(), &self.reported_status(session)) {
                ApplyStatus::Applied if self.unready_pods().is_some() => ApplyStatus::Applying,
                status => status,
            },
        })
    }

    fn unready_pods(&self) -> Option<String> {
        self.pods.as_ref()?.waiting().filter(|_| self.effective_desired().revision().is_some())
    }

    fn reported_status(&self, session: &ServerSession) -> ReportedStatus<'_> {
        let (hash, status) = match &self.rolled_back {
            Some(rejection) => (Some(&rejection.hash[..]), RemoteConfigStatus::Failed),
            None if self.is_failure_doubted && self.has_failed() => {
                (self.hash.as_deref(), RemoteConfigStatus::Applying)
            }
            None => (self.hash.as_deref(), self.status),
        };
        ReportedStatus {
            capabilities: session.capabilities(),
            hash,
            status,
            retries_exhausted: matches!(session.offered(), Some((_, OfferState::GivenUp))),
            drifted: self.drifted || self.is_idle,
        }
    }

    /// Computes the placement shown in agent lists.
    pub(super) fn compute_placement(&mut self, plan: &Plan, session: &ServerSession) -> ConfigPlacement {
        if self.stack.is_some() {
            let is_applied =
                self.withheld.is_none() && self.offer_apply_status(session) == Some(ApplyStatus::Applied);
            self.stack.iter_mut().for_each(|stack| stack.observe(plan, session.uid(), is_applied));
        }
        let (mut state, mut reason) = self.offer_state(plan, session, Slot::Config);
        if let Some(stack) = &self.stack {
            if let Some(cause) =
                stack.base().refusal.as_deref().filter(|_| state != ConfigState::NotConfigurable)
            {
                (state, reason) = (ConfigState::NotConfigurable, cause.to_owned());
            } else if let Some(names) =
                (state == ConfigState::Failed).then(|| stack.blamed_layers(plan)).flatten()
            {
                reason.text = format!("layer {names}: {}", reason.text);
                reason.cause = ReasonKind::FailedLayers(names.into());
            }
        }
        ConfigPlacement {
            state,
            assignment: self.desired.assignment(),
            revision: self.desired.revision(),
            reason: reason.text,
            cause: reason.cause,
        }
    }

    /// The state of its whole offer as the rollout in `slot` sees it, and the reason.
    fn offer_state(&self, plan: &Plan, session: &ServerSession, slot: Slot) -> (ConfigState, Reason) {
        let (hash, reported) =
            (self.offer.as_ref().map(|offer| &offer.hash()[..]), self.reported_status(session));
        let state = match self.stack.as_ref().map(|stack| &stack.outcome) {
            Some(_) if !Slot::Config.accepted_by(reported.capabilities) => ConfigState::NotConfigurable,
            Some(_) if self.stack.iter().any(|stack| stack.repairs.contains(&slot)) => {
                return (ConfigState::Unmanaged, Reason::awaits_batch());
            }
            Some(Outcome::Withheld(cause)) => return (ConfigState::NotConfigurable, cause.clone()),
            _ => config_state(self.effective_desired(), hash, &reported),
        };
        match (state, self.withheld.as_deref()) {
            (ConfigState::NotConfigurable, _) => (state, self.reason(plan, state, session)),
            // A refused base does not affect the state of layers that are not released yet.
            (_, Some(Withheld::Unsuitable(_))) if self.is_refused_base() => {
                (ConfigState::Unmanaged, Reason::default())
            }
            (_, Some(Withheld::Unsuitable(cause))) => {
                (ConfigState::NotConfigurable, cause.to_string().into())
            }
            (_, Some(Withheld::Unneeded)) => {
                (ConfigState::Unmanaged, "it runs nothing from this rollout".into())
            }
            (_, Some(Withheld::Held(cause))) => {
                (ConfigState::Offered, ReasonKind::Held.saying(cause.to_string()))
            }
            (ConfigState::Offered, Some(Withheld::Pending(cause))) => (state, cause.to_string().into()),
            _ => (state, self.reason(plan, state, session)),
        }
    }

    fn is_refused_base(&self) -> bool {
        self.stack
            .as_ref()
            .is_some_and(|it| it.base().refusal.is_some() && matches!(it.outcome, Outcome::Plain))
    }

    fn reason(&self, plan: &Plan, state: ConfigState, session: &ServerSession) -> Reason {
        let retries_exhausted = self.reported_status(session).retries_exhausted;
        let is_stuck =
            |id| plan.grant(id, session.uid()).is_some_and(|grant| grant.content() == SlotContent::Unknown);
        let is_emptied = self.bridge.is_none() && self.offer.as_ref() == Some(&plan.empty);
        let state_of = |id| plan.assignment(id).map(|assignment| assignment.state);
        let is_aborted = |id| state_of(id) == Some(AssignmentState::Aborted);
        let is_rolled_back =
            |id| matches!(state_of(id), Some(AssignmentState::RollingBack | AssignmentState::RolledBack));
        let error = self.rolled_back.as_ref().map_or(&self.error, |rejection| &rejection.error);
        match (state, self.desired) {
            (ConfigState::Failed, _) if error.is_empty() => "the agent reported no reason".into(),
            (ConfigState::Failed, _) => error.into(),
            (ConfigState::Drifted, _) if self.is_idle => {
                "it is stopped: neither the revision nor its local files give it anything to run".into()
            }
            (ConfigState::Drifted, _) => "its effective configuration differs".into(),
            (ConfigState::Offered, _) if retries_exhausted => ReasonKind::Unanswered.saying("no response after six offers"),
            (ConfigState::NotConfigurable, _) => Slot::Config.unsupported(),
            (ConfigState::Unmanaged, Desired::Clear(_)) if is_emptied => {
                "it has the empty configuration; a supervised Collector may be stopped".into()
            }
            (ConfigState::Unmanaged, Desired::Clear(id)) if is_rolled_back(id) => {
                "the rollout was rolled back; it runs what it ran before".into()
            }
            (ConfigState::Unmanaged, Desired::Waiting(id)) if is_stuck(id) => {
                "the rollout was rolled back, but it keeps the revision: what it ran before cannot be rebuilt from its \
                 effective configuration, which was masked or incomplete"
                    .into()
            }
            (ConfigState::Unmanaged, Desired::Waiting(id)) if is_aborted(id) => {
                "the rollout was aborted before its batch".into()
            }
            (ConfigState::Unmanaged, Desired::Waiting(id)) if is_rolled_back(id) => {
                "the rollout was rolled back".into()
            }
            (ConfigState::Unmanaged, Desired::Waiting(_)) => Reason::awaits_batch(),
            _ if self.is_damped => {
                "its attributes are changing too often; it keeps its current configuration for a minute"
                    .into()
            }
            (ConfigState::InSync, _) => self.unready_pods().unwrap_or_default().into(),
            _ => Reason::default(),
        }
    }
}

/// Sanitises agent-supplied text for logs, lists and the audit log: one line, no invisible characters, secrets masked.
pub fn sanitize_text(text: &str) -> String {
    let masked = abbreviate(&redact_message(text), MAX_REASON_BYTES);
    masked.chars().map(|c| if c.is_control() || is_invisible(c) { ' ' } else { c }).collect()
}

/// Returns no attributes if decoding fails. The session validates descriptions before passing them on.
fn attributes(description: &[u8]) -> Attributes {
    AgentDescription::decode(description).map(fleet_model::attribute::from_description).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use opamp_proto::InstanceUid;
    use opamp_proto::raw::RawAgentToServer;
    use opamp_proto::server::Transport;
    use opamp_proto::wire::{AgentToServer, RemoteConfigStatuses};

    use super::*;

    fn status(hash: &'static [u8], status: RemoteConfigStatuses) -> WireStatus {
        let last_remote_config_hash = bytes::Bytes::from_static(hash);
        WireStatus { last_remote_config_hash, status: status.into(), ..WireStatus::default() }
    }

    /// The session processes a report before the handler runs. A reader in between must not attribute the previous
    /// configuration's failure to the next one.
    #[test]
    fn a_status_is_never_read_with_the_hash_of_another() {
        let uid = InstanceUid::try_from_slice(&[7; 16]).unwrap();
        let (mut tracker, mut session) =
            (ConfigTracker::new(), ServerSession::new(uid, Transport::WebSocket));
        tracker.set_status(&status(b"old", RemoteConfigStatuses::Failed).encode_to_vec(), &Scrubber::new([]));
        let report = AgentToServer {
            instance_uid: uid.to_bytes(),
            remote_config_status: Some(status(b"new", RemoteConfigStatuses::Applied)),
            ..AgentToServer::default()
        };
        session.receive(&RawAgentToServer::decode(&report.encode_to_vec()).unwrap()).unwrap();
        assert_eq!(session.config_hash(), Some(&b"new"[..]));
        let reported = tracker.reported_status(&session);
        assert_eq!((reported.hash, reported.status), (Some(&b"old"[..]), RemoteConfigStatus::Failed));
        tracker
            .set_status(&status(b"new", RemoteConfigStatuses::Applied).encode_to_vec(), &Scrubber::new([]));
        let reported = tracker.reported_status(&session);
        assert_eq!((reported.hash, reported.status), (Some(&b"new"[..]), RemoteConfigStatus::Applied));
    }
}
