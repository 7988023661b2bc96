//! Verifies that a connecting machine is the host that its token belongs to (CONNECT-7, R11 to R14). The owner of a
//! host's connection keeps one `Admission` for it in memory.
//!
//! ```text
//! other machine-id, instance or key ────────────────────────────▶ refused
//! no live connection ───────────────────────────────────────────▶ admitted
//! live, same boot, good secret ─────────────────────────────────▶ admitted, the old one is replaced
//! live, other boot or stale secret ─▶ the old one is probed: silent ▶ admitted, answers ▶ refused
//! ```

use std::time::Duration;

use super::ratchet::{Ratchet, SecretStatus};
use crate::limits::REJECTED_RETRY_DELAY;
use crate::message::{CloseCode, ErrorCode, ErrorMessage, Identity};
use crate::moment::Moment;

/// This many boot id changes within `FLAP_WINDOW` indicate two machines, if an earlier boot id reappears (R13).
const FLAP_THRESHOLD: usize = 3;
/// Window for counting boot id changes (R13).
const FLAP_WINDOW: Duration = Duration::from_secs(5 * 60);
/// How long a flapping boot id is locked out (R13).
const LOCKOUT_DURATION: Duration = Duration::from_secs(15 * 60);

/// The identity that a host joined with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnrolledIdentity {
    /// `/etc/machine-id`.
    pub machine_id: String,
    /// Generated at the first join.
    pub instance_id: String,
    /// WireGuard key in base64.
    pub wg_public_key: String,
}

/// A machine that sent `hello` and awaits admission.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claimant {
    /// The identity that it claims.
    pub identity: Identity,
    /// Remote address, for display.
    pub address: String,
}

/// The admission decision for a `hello`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AdmissionDecision {
    /// Call `Ratchet::advance`, then send `Input::Admit` to the new session and `Input::Replaced` to the old one, if
    /// any.
    Admit {
        /// An alert for the operator.
        alert: Option<Alert>,
    },
    /// Send `Input::Probe` to the old session and pass the result to `Admission::probed`. Meanwhile, reject other
    /// claimants with `Refusal::busy`.
    Probe,
    /// Send `Input::Refuse` to the new session. The old one stays open.
    Refuse(Refusal),
}

/// Why a claimant was rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The WebSocket close code.
    pub code: CloseCode,
    /// The error sent before closing.
    pub error: ErrorMessage,
    /// An alert for the operator.
    pub alert: Option<Alert>,
}

/// An operator alert about a host's identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Alert {
    /// Another machine presented this host's token.
    OtherMachine {
        /// Address of the connected host.
        connected: Option<String>,
        /// Address of the other machine.
        claimant: String,
    },
    /// A clone of this host is running at the same time.
    CloneDetected {
        /// Address of the connected host.
        connected: String,
        /// Address of the clone.
        claimant: String,
    },
    /// The host's disk state is stale: a snapshot was restored, or the disk is full (R12).
    RolledBack,
    /// Two machines alternated as this host (R13).
    Flapping {
        /// Address of the previous machine.
        previous: String,
        /// Address of the new machine.
        claimant: String,
    },
}

/// Connection history of one host.
#[derive(Debug, Default)]
pub struct Admission {
    /// The last admitted machine.
    last: Option<AdmittedMachine>,
    connected: bool,
    /// Recent boot id changes, each with the replaced boot id.
    boot_changes: Vec<(Moment, String)>,
    lockout: Option<(String, Moment)>,
}

#[derive(Debug, Clone)]
struct AdmittedMachine {
    boot_id: String,
    address: String,
}

impl Admission {
    /// Decides whether to admit `claimant`.
    pub fn decide(
        &mut self,
        now: Moment,
        enrolled: &EnrolledIdentity,
        ratchet: &Ratchet,
        claimant: &Claimant,
    ) -> AdmissionDecision {
        let identity = &claimant.identity;
        let same_machine = identity.machine_id == enrolled.machine_id
            && identity.instance_id == enrolled.instance_id
            && identity.wg_public_key == enrolled.wg_public_key;
        if !same_machine {
            let connected = self.live().map(|machine| machine.address.clone());
            let alert = Alert::OtherMachine { connected, claimant: claimant.address.clone() };
            let text = "this token belongs to another machine; join this one with its own token";
            return AdmissionDecision::Refuse(duplicate_host_refusal(
                text,
                REJECTED_RETRY_DELAY,
                Some(alert),
            ));
        }
        if let Some(remaining) = self.lockout_remaining(now, &identity.boot_id) {
            let text = "two machines alternated as this host; shut down the clone or rejoin it";
            return AdmissionDecision::Refuse(duplicate_host_refusal(text, remaining, None));
        }
        let secret_status = ratchet.verify(identity.session_secret_prev.as_ref());
        match self.live() {
            Some(live) if live.boot_id != identity.boot_id || secret_status == SecretStatus::Stale => {
                AdmissionDecision::Probe
            }
            _ => self.admit(now, claimant, secret_status),
        }
    }

    /// Decides after probing the old session. `claimant` must be the one for which `AdmissionDecision::Probe` was
    /// returned.
    pub fn probed(
        &mut self,
        now: Moment,
        alive: bool,
        ratchet: &Ratchet,
        claimant: &Claimant,
    ) -> AdmissionDecision {
        let secret_status = ratchet.verify(claimant.identity.session_secret_prev.as_ref());
        match self.live() {
            Some(live) if alive => {
                let alert = Alert::CloneDetected {
                    connected: live.address.clone(),
                    claimant: claimant.address.clone(),
                };
                let text = "this host is already connected; a clone must join with its own token";
                AdmissionDecision::Refuse(duplicate_host_refusal(text, REJECTED_RETRY_DELAY, Some(alert)))
            }
            _ => self.admit(now, claimant, secret_status),
        }
    }

    /// Records that the last admitted machine disconnected. Do not call this for a replaced connection.
    pub fn disconnected(&mut self) {
        self.connected = false;
    }

    /// Whether the host is connected.
    pub fn is_connected(&self) -> bool {
        self.connected
    }

    fn live(&self) -> Option<&AdmittedMachine> {
        self.last.as_ref().filter(|_| self.connected)
    }

    fn lockout_remaining(&self, now: Moment, boot_id: &str) -> Option<Duration> {
        let (locked_boot_id, until) = self.lockout.as_ref()?;
        (locked_boot_id == boot_id && now < *until).then(|| until.since(now))
    }

    fn admit(&mut self, now: Moment, claimant: &Claimant, secret_status: SecretStatus) -> AdmissionDecision {
        let boot_id = &claimant.identity.boot_id;
        if let Some(last) = self.last.as_ref().filter(|last| last.boot_id != *boot_id) {
            self.boot_changes.retain(|(changed_at, _)| now.since(*changed_at) < FLAP_WINDOW);
            self.boot_changes.push((now, last.boot_id.clone()));
            // A machine that reboots never returns to an earlier boot ID.
            if self.boot_changes.len() >= FLAP_THRESHOLD
                && self.boot_changes.iter().any(|(_, replaced)| replaced == boot_id)
            {
                let alert =
                    Alert::Flapping { previous: last.address.clone(), claimant: claimant.address.clone() };
                self.lockout = Some((boot_id.clone(), now + LOCKOUT_DURATION));
                self.boot_changes.clear();
                let text = "two machines alternate as this host; shut down the clone or rejoin it";
                return AdmissionDecision::Refuse(duplicate_host_refusal(
                    text,
                    LOCKOUT_DURATION,
                    Some(alert),
                ));
            }
        }
        self.last = Some(AdmittedMachine { boot_id: boot_id.clone(), address: claimant.address.clone() });
        self.connected = true;
        AdmissionDecision::Admit {
            alert: (secret_status == SecretStatus::Stale).then_some(Alert::RolledBack),
        }
    }
}

impl Refusal {
    /// Rejects a connection while another claimant for the same host is being checked.
    pub fn busy() -> Self {
        duplicate_host_refusal(
            "another connection from this host is being checked",
            Duration::from_secs(10),
            None,
        )
    }
}

fn duplicate_host_refusal(text: &str, retry_after: Duration, alert: Option<Alert>) -> Refusal {
    let retry_after_ms = Some(u64::try_from(retry_after.as_millis()).unwrap_or(u64::MAX));
    let error = ErrorMessage {
        code: ErrorCode::DuplicateHost,
        message: text.to_owned(),
        fatal: true,
        retry_after_ms,
    };
    Refusal { code: CloseCode::DuplicateHost, error, alert }
}
