//! Agent trust: admission, approval, and the issuing, renewal and retirement of credentials. An agent that only ever
//! used an enrolment token has no `TrustRecord` and counts as approved.

mod policy;

use std::time::Duration;

use model::{Attributes, RunningTime, TokenHash, WallTime};
use opamp_proto::InstanceUid;
pub use policy::{Approval, Kind, Origin, Policy, Rule};

/// Unused credentials kept per agent. The agent may still be trying the one before the newest.
const MAX_UNUSED: usize = 2;

/// What a connection authenticated with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presented {
    /// A credential that many agents share, or none.
    Shared(Origin),
    /// A credential issued to one agent.
    Own {
        /// The agent that it was issued to.
        owner: InstanceUid,
        /// Its [`Issued::serial`].
        serial: i64,
    },
}

/// A certificate or token issued to one agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Issued {
    /// Per-agent sequence number.
    pub serial: i64,
    /// SHA-256 of the certificate (DER) or token.
    pub fingerprint: TokenHash,
    /// The signing CA's id and the certificate as PEM; `None` for a token.
    pub certificate: Option<(i64, String)>,
    /// The public key (SPKI), if it came from a CSR.
    pub csr_key: Option<Vec<u8>>,
    /// The encrypted private key or token, if the server generated it.
    pub sealed: Option<Vec<u8>>,
    pub issued_at: WallTime,
    pub expires_at: WallTime,
    /// Whether the agent has switched to it.
    pub in_use: bool,
    /// Whether a rotation is replacing it.
    pub old: bool,
}

impl Issued {
    /// Certificate or token.
    pub const fn kind(&self) -> Kind {
        if self.certificate.is_some() { Kind::Certificate } else { Kind::Token }
    }

    /// Returns the time at two thirds of its lifetime.
    pub fn renew_at(&self) -> WallTime {
        self.issued_at.after(self.expires_at.since(self.issued_at) * 2 / 3)
    }
}

/// A certificate signing request that has not been answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Csr {
    /// Its public key (SPKI).
    pub key: Vec<u8>,
    /// Whether it may be signed.
    pub approved: bool,
}

/// One agent's approval and credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrustRecord {
    pub uid: InstanceUid,
    /// Whether it is trusted.
    pub approval: Approval,
    /// How it enrolled.
    pub origin: Origin,
    /// When `approval` was last set.
    pub since: RunningTime,
    /// The user or rule that set it.
    pub decided_by: Option<String>,
    /// Its previous instance_uid, whose credential it may use until it has its own (CSR-23).
    pub predecessor: Option<InstanceUid>,
    /// Its unanswered CSR.
    pub csr: Option<Csr>,
    /// The last serial issued. Serials are never reused.
    pub serial: i64,
    /// Its credentials, oldest first.
    pub credentials: Vec<Issued>,
}

/// Why an agent is not admitted. The text is sent to the agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// Rejected or revoked.
    #[error("this agent was rejected or revoked; `muster certificates reset` lets it enrol again")]
    Blocked,
    /// It has its own credential and presented another.
    #[error("this agent must use its own credential; if that is lost, run `muster certificates reset`")]
    Registered,
    /// The credential belongs to another agent, or the agent enrolled in another way.
    #[error("this credential is not valid for this instance_uid")]
    WrongAgent,
    /// The credential is no longer valid.
    #[error("this credential has expired or was replaced")]
    Expired,
    /// Too many anonymous agents are waiting.
    #[error("the approval queue is full")]
    QueueFull,
}

states! {
    /// An operator's decision about an agent.
    pub enum Action {
        /// Approve the agent and its CSR.
        Approve = "approve",
        /// Refuse a pending agent, or only the CSR of an approved one.
        Reject = "reject",
        /// Refuse the agent whatever it presents.
        Revoke = "revoke",
        /// Discard its credentials and return it to the approval queue.
        Reset = "reset",
        /// Replace its credential.
        Rotate = "rotate",
    }
}

/// A credential to issue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CredentialRequest {
    /// Certificate or token.
    pub kind: Kind,
    /// The public key to certify; `None`: the server generates the key.
    pub csr_key: Option<Vec<u8>>,
    pub lifetime: Duration,
}

impl TrustRecord {
    /// An agent without credentials.
    pub const fn new(uid: InstanceUid, origin: Origin, approval: Approval, now: RunningTime) -> Self {
        let credentials = Vec::new();
        Self {
            uid,
            approval,
            origin,
            since: now,
            decided_by: None,
            predecessor: None,
            csr: None,
            serial: 0,
            credentials,
        }
    }

    /// The credential that the agent has switched to.
    pub fn in_use(&self) -> Option<&Issued> {
        self.credentials.iter().find(|credential| credential.in_use)
    }

    /// The agent's credential that a connection presented.
    pub fn presented(&self, presented: Presented) -> Option<&Issued> {
        self.credentials
            .iter()
            .find(|credential| presented == Presented::Own { owner: self.uid, serial: credential.serial })
    }

    /// The public key of the CSR that waits for approval.
    pub fn waiting_csr(&self) -> Option<&[u8]> {
        self.csr.as_ref().filter(|csr| !csr.approved).map(|csr| &csr.key[..])
    }

    /// Whether it is in the approval queue.
    pub fn is_waiting(&self) -> bool {
        self.approval == Approval::Pending || self.waiting_csr().is_some()
    }

    /// Whether it is refused whatever it presents.
    pub const fn is_blocked(&self) -> bool {
        matches!(self.approval, Approval::Rejected | Approval::Revoked)
    }

    /// Whether a session may receive configurations, packages and secrets. An anonymous one never may.
    pub fn trusts(&self, presented: Presented) -> bool {
        self.approval == Approval::Approved && presented != Presented::Shared(Origin::Anonymous)
    }

    /// Checks that a connection may act as this agent.
    pub fn check(&self, presented: Presented, now: WallTime) -> Result<(), Denied> {
        let valid = |credential: &Issued| now < credential.expires_at;
        match presented {
            _ if self.is_blocked() => Err(Denied::Blocked),
            Presented::Own { owner, .. } if owner == self.uid => {
                self.presented(presented).is_some_and(valid).then_some(()).ok_or(Denied::Expired)
            }
            _ if self.in_use().is_some_and(valid) => Err(Denied::Registered),
            Presented::Own { owner, .. } if self.predecessor == Some(owner) => Ok(()),
            Presented::Shared(origin) if origin == self.origin => Ok(()),
            _ => Err(Denied::WrongAgent),
        }
    }

    /// Admits a new session. An agent that falls back to a shared credential, because its own expired, needs approval again.
    pub fn admit(&mut self, presented: Presented, now: RunningTime, wall: WallTime) -> Result<(), Denied> {
        self.check(presented, wall)?;
        if self.in_use().is_some() && self.presented(presented).is_none() {
            self.reset_to(Approval::Pending, now);
        }
        Ok(())
    }

    /// Discards credentials and decisions.
    pub fn reset_to(&mut self, approval: Approval, now: RunningTime) {
        *self = Self { serial: self.serial, ..Self::new(self.uid, self.origin, approval, now) };
    }

    /// Applies a decision. Returns whether it was applicable.
    pub fn decide(&mut self, action: Action, actor: &str, now: RunningTime) -> bool {
        match action {
            Action::Approve if self.is_waiting() => {
                self.approval = Approval::Approved;
                self.csr.iter_mut().for_each(|csr| csr.approved = true);
            }
            Action::Reject if self.approval == Approval::Pending => self.reset_to(Approval::Rejected, now),
            Action::Reject => return self.csr.take_if(|csr| !csr.approved).is_some(),
            Action::Revoke if self.approval != Approval::Revoked => {
                self.approval = Approval::Revoked;
                self.csr = None;
                // The fingerprints stay, so that the credentials are recognised and refused.
                self.credentials
                    .iter_mut()
                    .for_each(|credential| (credential.sealed, credential.in_use) = (None, false));
            }
            Action::Reset if self.approval != Approval::Pending => self.reset_to(Approval::Pending, now),
            Action::Rotate if self.approval == Approval::Approved => {
                self.credentials.iter_mut().for_each(|credential| credential.old = true);
                return !self.credentials.is_empty();
            }
            _ => return false,
        }
        self.since = now;
        self.decided_by = Some(actor.to_owned());
        true
    }

    /// Records a valid CSR. It needs no approval if it is a renewal, or if the policy issues the agent a credential
    /// anyway.
    pub fn record_csr(&mut self, key: &[u8], presented: Presented, policy: &Policy) {
        let offered = self
            .credentials
            .last()
            .filter(|credential| !credential.in_use)
            .and_then(|credential| credential.csr_key.as_deref());
        if offered == Some(key) || self.csr.as_ref().is_some_and(|csr| csr.key == key) {
            return;
        }
        let entitled = self.presented(presented).is_some() || policy.issue.is_some();
        self.csr = Some(Csr { key: key.to_vec(), approved: entitled && self.trusts(presented) });
        if presented == Presented::Shared(Origin::Anonymous) && self.credentials.is_empty() {
            // The approval was not for this key.
            self.approval = Approval::Pending;
        }
    }

    /// Approves a pending agent if a rule matches. Returns whether one did.
    pub fn apply_rules(&mut self, policy: &Policy, attributes: &Attributes, now: RunningTime) -> bool {
        let rule = policy.rules.iter().find(|rule| rule.matches(self.origin, attributes));
        rule.is_some_and(|rule| self.decide(Action::Approve, &format!("rule {}", rule.name), now))
    }

    /// Records that the agent has switched to the presented credential, and removes older ones.
    pub fn confirm(&mut self, presented: Presented) {
        let Some(serial) = self.presented(presented).map(|credential| credential.serial) else { return };
        self.credentials.retain(|credential| credential.serial >= serial);
        self.credentials.iter_mut().for_each(|credential| credential.in_use = credential.serial == serial);
        self.predecessor = None;
    }

    /// Returns the credential to issue, if one is due. Without `tls` the server sees no client certificates and issues
    /// tokens.
    pub fn due_credential(&self, policy: &Policy, tls: bool, now: WallTime) -> Option<CredentialRequest> {
        if self.approval != Approval::Approved || self.is_waiting() {
            return None;
        }
        let (kind, csr_key) = match (&self.csr, self.credentials.last()) {
            (Some(csr), _) => (Kind::Certificate, Some(csr.key.clone())),
            (None, Some(last)) if last.old || now >= last.renew_at() => (last.kind(), last.csr_key.clone()),
            (None, Some(_)) => return None,
            (None, None) if self.origin == Origin::Anonymous || self.predecessor.is_some() => {
                (policy.issue.unwrap_or(Kind::Certificate), None)
            }
            (None, None) => (policy.issue?, None),
        };
        let (kind, csr_key) = if tls { (kind, csr_key) } else { (Kind::Token, None) };
        Some(CredentialRequest { kind, csr_key, lifetime: Duration::from_secs(policy.lifetime_seconds) })
    }

    /// Adds a credential under the next serial.
    pub fn add(&mut self, issued: Issued) {
        self.serial += 1;
        self.csr = None;
        self.credentials.push(Issued { serial: self.serial, ..issued });
        let newest = self.serial;
        self.credentials
            .retain(|credential| credential.in_use || newest - credential.serial < MAX_UNUSED as i64);
    }

    /// The next renewal or expiry.
    pub fn next_deadline(&self, now: WallTime) -> Option<WallTime> {
        self.credentials
            .iter()
            .flat_map(|credential| [credential.renew_at(), credential.expires_at])
            .filter(|at| *at > now)
            .min()
    }
}
