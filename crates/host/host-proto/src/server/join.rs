//! Pure decision logic for join requests (JOIN-3, JOIN-7, JOIN-8). The caller reads the inputs and writes the result in
//! one transaction, so that two concurrent joins cannot both be first.

use crate::id::HostId;
use crate::join::JoinError;

/// The stored state of a join token. The caller rejects unknown tokens with `JoinError::JoinTokenInvalid`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenRecord {
    pub revoked: bool,
    /// Whether it has expired by the server's clock.
    pub expired: bool,
    /// The existing host that it was issued for, if any (R3).
    pub for_host: Option<HostId>,
    /// The machine that used it.
    pub used_by: Option<Machine>,
}

/// A machine that has joined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Machine {
    pub host: HostId,
    /// `/etc/machine-id`.
    pub machine_id: String,
    /// WireGuard key in base64.
    pub wg_public_key: String,
    /// Generated once by its agent.
    pub instance_id: String,
}

/// The decision for a join request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JoinDecision {
    /// Create a host and consume the token.
    Create,
    /// A retry after a lost response: return the same host with a fresh token (JOIN-8).
    Repeat(HostId),
    /// Rebind an existing host to a new machine or key, and consume the join token. The id, name and mesh address stay;
    /// the token, key and ratchet are replaced (R3).
    Rejoin(HostId),
    /// Reject the request.
    Refuse {
        error: JoinError,
        /// The host that owns the token or machine (JOIN-7).
        existing: Option<HostId>,
    },
}

/// A machine that requests to join.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JoinCandidate<'a> {
    /// `/etc/machine-id`.
    pub machine_id: &'a str,
    /// WireGuard key in base64.
    pub wg_public_key: &'a str,
    /// Generated once by its agent, before its first request.
    pub instance_id: &'a str,
}

impl JoinCandidate<'_> {
    /// The instance id must match too. A second agent on the machine, or one that lost its state, is not a retry:
    /// treating it as one would invalidate the first agent's token, which may be in use.
    fn matches(&self, machine: &Machine) -> bool {
        let Self { machine_id, wg_public_key, instance_id } = *self;
        let Machine { host: _, machine_id: m, wg_public_key: k, instance_id: i } = machine;
        (machine_id, wg_public_key, instance_id) == (m, k, i)
    }
}

/// Decides a join request. `others` are the hosts with the same machine id or key as `candidate`.
pub fn decide(token: &TokenRecord, candidate: JoinCandidate<'_>, others: &[Machine]) -> JoinDecision {
    let refuse =
        |error, existing: Option<&HostId>| JoinDecision::Refuse { error, existing: existing.cloned() };
    if let Some(used_by) = &token.used_by {
        return match (candidate.matches(used_by), token.revoked, token.expired) {
            (_, true, _) => refuse(JoinError::JoinTokenInvalid, None),
            (false, ..) => refuse(JoinError::DuplicateHost, Some(&used_by.host)),
            (true, false, true) => refuse(JoinError::JoinTokenExpired, Some(&used_by.host)),
            (true, false, false) => JoinDecision::Repeat(used_by.host.clone()),
        };
    }
    if token.revoked {
        return refuse(JoinError::JoinTokenInvalid, None);
    }
    if token.expired {
        return refuse(JoinError::JoinTokenExpired, None);
    }
    match others.iter().find(|other| Some(&other.host) != token.for_host.as_ref()) {
        Some(other) => refuse(JoinError::DuplicateHost, Some(&other.host)),
        None => token.for_host.clone().map_or(JoinDecision::Create, JoinDecision::Rejoin),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(suffix: &str) -> HostId {
        format!("hst_{suffix}").parse().unwrap()
    }

    fn machine(suffix: &str, key: &str) -> Machine {
        Machine {
            host: host(suffix),
            machine_id: format!("m{suffix}"),
            wg_public_key: key.to_owned(),
            instance_id: "i".to_owned(),
        }
    }

    fn decide(
        token: &TokenRecord,
        machine_id: &str,
        wg_public_key: &str,
        others: &[Machine],
    ) -> JoinDecision {
        super::decide(token, JoinCandidate { machine_id, wg_public_key, instance_id: "i" }, others)
    }

    fn token(used_by: Option<Machine>) -> TokenRecord {
        TokenRecord { revoked: false, expired: false, for_host: None, used_by }
    }

    #[test]
    fn join_3_and_join_8_token_creates_one_host_and_retry_is_idempotent() {
        assert_eq!(decide(&token(None), "m1", "k1", &[]), JoinDecision::Create);
        let used = token(Some(machine("1", "k1")));
        assert_eq!(decide(&used, "m1", "k1", &[machine("1", "k1")]), JoinDecision::Repeat(host("1")));
        let expired_case = TokenRecord { expired: true, ..used };
        let refused = JoinDecision::Refuse { error: JoinError::JoinTokenExpired, existing: Some(host("1")) };
        assert_eq!(decide(&expired_case, "m1", "k1", &[]), refused);
    }

    #[test]
    fn join_7_token_used_by_another_machine_or_key_is_a_duplicate_host() {
        let used = token(Some(machine("1", "k1")));
        let duplicate = JoinDecision::Refuse { error: JoinError::DuplicateHost, existing: Some(host("1")) };
        assert_eq!(decide(&used, "m2", "k1", &[]), duplicate);
        assert_eq!(decide(&used, "m1", "k2", &[]), duplicate);
        let other_agent = JoinCandidate { machine_id: "m1", wg_public_key: "k1", instance_id: "other" };
        assert_eq!(super::decide(&used, other_agent, &[machine("1", "k1")]), duplicate);
        let other_token = decide(&token(None), "m1", "k9", &[machine("1", "k1")]);
        assert_eq!(other_token, duplicate, "the machine is a host already");
    }

    #[test]
    fn a_token_for_a_host_replaces_its_machine() {
        let record = TokenRecord { for_host: Some(host("1")), ..token(None) };
        assert_eq!(decide(&record, "m1", "k2", &[machine("1", "k1")]), JoinDecision::Rejoin(host("1")));
        let other = JoinDecision::Refuse { error: JoinError::DuplicateHost, existing: Some(host("2")) };
        assert_eq!(decide(&record, "m2", "k3", &[machine("2", "k2")]), other);
    }

    #[test]
    fn distinguishes_revoked_and_expired_tokens() {
        let revoked = TokenRecord { revoked: true, ..token(Some(machine("1", "k1"))) };
        let invalid = JoinDecision::Refuse { error: JoinError::JoinTokenInvalid, existing: None };
        assert_eq!(decide(&revoked, "m1", "k1", &[]), invalid);
        let expired = TokenRecord { expired: true, ..token(None) };
        let expired_case = JoinDecision::Refuse { error: JoinError::JoinTokenExpired, existing: None };
        assert_eq!(decide(&expired, "m1", "k1", &[]), expired_case);
    }
}
