//! The connection settings that one agent is offered: its three slots and a pending credential, merged.
//!
//! An agent reports one hash and one status for all of them. The hash therefore has a segment for each, so that a
//! status can be attributed to the rollouts without remembering past offers.

use fleet_model::Slot;
use fleet_model::assignment::Desired;
use fleet_model::trust::{Origin, Presented};
use fleet_plan::OfferedCredential;
use fleet_plan::profile::{DEFAULT_HEARTBEAT, Profile};
use model::{RevisionId, TokenHash};
use opamp_proto::AgentCapabilities;
use opamp_proto::server::ConnectionOffer;
use opamp_proto::wire::{self, AgentCapabilities as Bit, ConnectionSettingsStatuses as Statuses, Message};
use pem::{EncodeConfig, LineEnding, Pem};

use super::kept::Kept;
use super::{Offers, Outcome, SharedOfferState};
use crate::configs::config_tracker::sanitize_text;
use crate::configs::gate_metrics::MetricsRequest;
use crate::configs::{Plan, own_metrics};
use crate::opamp::LiveAgent;

/// The slots, in the order of their hash segments.
const SLOTS: [Slot; 3] = [Slot::Opamp, Slot::Telemetry, Slot::Other];

pub(super) const NEEDS_ENDPOINT: &str =
    "it connects through a gateway; set the profile's endpoint to the gateway's address";

/// Whether a profile leaves out an endpoint that the server cannot fill in. It knows only the one that the gateway uses.
pub(super) fn lacks_endpoint(agent: &LiveAgent, profile: &Profile) -> bool {
    profile.keeps_opamp_endpoint() && agent.is_behind_gateway()
}

/// The hash of an offer. A segment is 0 if empty, and inverted if it was deliberately omitted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct SettingsHash {
    slots: [u64; 3],
    credential: u64,
}

/// An agent's last ConnectionSettingsStatus.
#[derive(Debug, Default)]
pub(super) struct Status {
    hash: SettingsHash,
    outcome: Outcome,
}

impl Status {
    pub(super) fn decode(encoded: &[u8], plan: &Plan) -> Self {
        let status = wire::ConnectionSettingsStatus::decode(encoded).unwrap_or_default();
        let (&[a, b, c, credential], []) = status.last_connection_settings_hash.as_chunks::<8>() else {
            return Self::default();
        };
        let outcome = match status.status() {
            Statuses::Applied => Outcome::Applied,
            Statuses::Failed => {
                Outcome::Failed(sanitize_text(&plan.secrets.scrubber.scrub_text(&status.error_message)))
            }
            Statuses::Applying | Statuses::Unset => Outcome::Applying(String::new()),
        };
        Self {
            hash: SettingsHash {
                slots: [a, b, c].map(u64::from_be_bytes),
                credential: u64::from_be_bytes(credential),
            },
            outcome,
        }
    }

    /// Whether it reports any settings from this server.
    pub(super) fn has_offer(&self) -> bool {
        self.hash.slots != [0; 3]
    }

    /// The state of one slot. `goal` is the revision that its assignment rolls out.
    pub(super) fn outcome(
        &self,
        plan: &Plan,
        slot: Slot,
        (desired, goal): (Desired, Option<RevisionId>),
        capabilities: AgentCapabilities,
    ) -> Outcome {
        if goal
            .and_then(|goal| plan.revision(goal)?.profile())
            .is_some_and(|goal| goal.segment(capabilities) == 0)
        {
            return Outcome::Unsupported(slot.unsupported());
        }
        match plan.profile(desired).map(|profile| profile.segment(capabilities)) {
            None | Some(0) => Outcome::Unreleased,
            Some(_) if !capabilities.has(Bit::ReportsConnectionSettingsStatus) => Outcome::Unreported,
            Some(segment) if self.hash.slots.contains(&segment) => self.outcome.clone(),
            Some(_) => Outcome::Offered,
        }
    }

    /// The hash to offer next. An agent applies an offer as a whole, so after a failure the credential is tried alone,
    /// and then the settings are: neither blocks the other.
    fn next(&self, slots: [u64; 3], pending: Option<u64>) -> SettingsHash {
        // Keeping the reported segment means that no offer follows once a credential is in use.
        let Some(credential) = pending else {
            return SettingsHash { slots, credential: self.hash.credential };
        };
        let both = SettingsHash { slots, credential };
        let credential_only = SettingsHash { slots: slots.map(|segment| !segment), credential };
        let failed = matches!(self.outcome, Outcome::Failed(_));
        if slots == [0; 3] {
            both
        } else if self.hash.credential == !credential || (failed && self.hash == credential_only) {
            SettingsHash { slots, credential: !credential }
        } else if self.hash == credential_only || (failed && self.hash == both) {
            credential_only
        } else {
            both
        }
    }
}

/// Gives the session the agent's connection settings.
pub(super) fn offer(agent: &LiveAgent, offers: (&Offers, &Kept), plan: &Plan, common: &SharedOfferState) {
    let offer = compose(agent, offers, plan, common).map(ConnectionOffer::new);
    if agent.read(|session| session.offered_connection_settings().map(|(offer, _)| offer) != offer.as_ref()) {
        agent.offer_connection_settings(offer.map(|offer| common.connections.intern(offer)));
    }
}

fn compose(
    agent: &LiveAgent,
    (offers, kept): (&Offers, &Kept),
    plan: &Plan,
    common: &SharedOfferState,
) -> Option<wire::ConnectionSettingsOffers> {
    let capabilities = agent.read(|session| session.capabilities());
    let profiles = SLOTS.map(|slot| {
        let assigned = offers.slots.iter().find(|assigned| assigned.slot == slot);
        let profile = match assigned.and_then(|assigned| plan.profile(assigned.slot_status.desired)) {
            None if slot == Slot::Telemetry => metrics_request(offers, plan, capabilities)?.profile(plan),
            profile => profile?,
        };
        (!kept.settings && !lacks_endpoint(agent, profile)).then_some(profile)
    });
    // An agent that keeps its settings is offered only a new credential, under the segments that it reports.
    let slots = match kept.settings {
        true => offers.settings.hash.slots,
        false => profiles.map(|profile| profile.map_or(0, |profile| profile.segment(capabilities))),
    };
    let mut credential = credential(agent, offers, plan);
    // A gateway presents its own credential, which must not reach its agents, and passes on none of theirs.
    let is_behind_gateway = agent.is_behind_gateway();
    if is_behind_gateway || (kept.credential && credential.pending) {
        credential = OfferedCredential::default();
    }
    let pending = (credential.pending && Slot::Opamp.accepted_by(capabilities)).then(|| {
        let certificate = credential.certificate.as_ref().map_or(&[][..], |certificate| &certificate.cert);
        plan.secrets.segment(
            &[certificate, credential.authorization.as_deref().unwrap_or_default().as_bytes()].concat(),
        )
    });
    if (kept.settings || slots == [0; 3]) && pending.is_none() {
        return None;
    }
    let hash = offers.settings.next(slots, pending);
    let mut settings = Profile::merge(profiles.into_iter().flatten().filter(|_| hash.slots == slots));
    if settings.own_metrics.is_some() && profiles.iter().flatten().any(|profile| profile.metrics_to_server) {
        settings.own_metrics =
            Some(own_metrics::destination(agent, plan, common.tls, common.server_ca.as_deref()));
    }
    settings.hash =
        hash.slots.iter().chain([&hash.credential]).flat_map(|segment| segment.to_be_bytes()).collect();
    if pending == Some(hash.credential) {
        settings.opamp.get_or_insert_with(|| wire::OpAmpConnectionSettings {
            heartbeat_interval_seconds: DEFAULT_HEARTBEAT,
            ..Default::default()
        });
    } else if pending.is_some() {
        credential = OfferedCredential::default();
    }
    if let Some(opamp) = &mut settings.opamp {
        if is_behind_gateway {
            // Unset headers stay as they are, with the agent's credential for the gateway.
            opamp.headers.take_if(|set| set.headers.is_empty());
        } else {
            fill_defaults(opamp, credential, agent, common.tls);
        }
        if !capabilities.has(Bit::ReportsConnectionSettingsStatus) {
            let is_direct = !is_behind_gateway && !agent.principal().origin.forwarded_tls;
            keep_verification(opamp, common.server_ca.as_deref().filter(|_| is_direct));
        }
    }
    Some(settings)
}

/// An agent that reports the request of an earlier session keeps it, or its hash would change for nothing.
fn metrics_request(offers: &Offers, plan: &Plan, capabilities: AgentCapabilities) -> Option<MetricsRequest> {
    let segment = plan.gate_metrics.segment(capabilities);
    let is_reported = segment != 0 && offers.settings.hash.slots.contains(&segment);
    offers.metrics_request.or(is_reported.then_some(MetricsRequest::Send))
}

/// The agent's own credential, with the successor of its enrolment token if that is being rotated.
fn credential(agent: &LiveAgent, offers: &Offers, plan: &Plan) -> OfferedCredential {
    let mut credential = offers.credential.as_deref().cloned().unwrap_or_default();
    let rotates = !plan.rotations.is_empty()
        && uses_enrolment_token(agent)
        && credential.authorization.is_none()
        && agent.data().is_approved();
    let presented = agent.principal().origin.bearer().filter(|_| rotates);
    if let Some(successor) = presented.and_then(|token| plan.rotations.get(&TokenHash::of(token))) {
        credential.authorization.clone_from(&successor.authorization);
        credential.pending = true;
    }
    credential
}

fn uses_enrolment_token(agent: &LiveAgent) -> bool {
    agent.principal().presented == Presented::Shared(Origin::Token)
}

/// Returns the certificate that the agent authenticated with. The agent already has its private key.
fn presented_certificate(agent: &LiveAgent) -> Option<wire::TlsCertificate> {
    let der = agent.peer().certificate.as_deref().filter(|_| !uses_enrolment_token(agent))?;
    let config = EncodeConfig::new().set_line_ending(LineEnding::LF);
    let pem = pem::encode_config(&Pem::new("CERTIFICATE", der), config);
    Some(wire::TlsCertificate { cert: pem.into(), ..Default::default() })
}

/// Fills in what the agent would otherwise lose: offered settings replace its endpoint, headers and certificate.
fn fill_defaults(
    opamp: &mut wire::OpAmpConnectionSettings,
    credential: OfferedCredential,
    agent: &LiveAgent,
    tls: bool,
) {
    let origin = &agent.principal().origin;
    if opamp.destination_endpoint.is_empty() {
        let endpoint = Some(credential.endpoint).filter(|endpoint| !endpoint.is_empty());
        opamp.destination_endpoint = endpoint.unwrap_or_else(|| origin.endpoint(agent.transport(), tls));
    }
    opamp.certificate =
        credential.certificate.or(opamp.certificate.take()).or_else(|| presented_certificate(agent));
    let is_authorization = |header: &wire::Header| header.key.eq_ignore_ascii_case("authorization");
    let assigned = opamp.headers.as_ref().is_some_and(|set| set.headers.iter().any(is_authorization));
    let presented = origin.authorization.as_deref().filter(|_| !assigned).map(str::to_owned);
    if let Some(value) = credential.authorization.or(presented) {
        let headers = &mut opamp.headers.get_or_insert_default().headers;
        headers.retain(|header| !is_authorization(header));
        headers.push(wire::Header { key: "Authorization".into(), value });
    }
}

/// The upstream supervisor, which reports no status, stops verifying the server after an offer without `certificate`. It
/// ignores `tls` and trusts `certificate.ca_cert`, or the system's CAs if that is empty.
fn keep_verification(opamp: &mut wire::OpAmpConnectionSettings, server_ca: Option<&str>) {
    let is_plain = ["ws:", "http:"].iter().any(|scheme| opamp.destination_endpoint.starts_with(scheme));
    if is_plain || opamp.tls.as_ref().is_some_and(|tls| tls.insecure_skip_verify) {
        return;
    }
    let assigned = opamp.tls.as_ref().map(|tls| tls.ca_pem_contents.as_str()).filter(|pem| !pem.is_empty());
    let certificate = opamp.certificate.get_or_insert_default();
    if let Some(ca) = assigned.or(server_ca) {
        certificate.ca_cert = [&certificate.ca_cert[..], ca.as_bytes()].join(&b'\n').into();
    }
}
