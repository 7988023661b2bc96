//! In-memory table of enrolment tokens, checked on every connection and HTTP request. Loaded at startup and updated
//! when a token is created or revoked. Lookup is by SHA-256, so no secret is compared byte by byte.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine as _};
use http::{HeaderMap, header};
use model::{Credential, CredentialId, RunningTime, TokenHash};
use opamp_proto::InstanceUid;
use tokio::sync::Notify;

/// Upper bound on the length of an issued token.
const MAX_TOKEN_LEN: usize = 256;

/// An enrolment token.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) id: CredentialId,
    /// Whether it gives its agents labels.
    pub(crate) has_labels: bool,
    agent_expiry: Option<Duration>,
    revoked: AtomicBool,
    /// Time of the last use that is not yet persisted, or 0.
    last_used: AtomicI64,
}

impl Entry {
    /// The placeholder for a connection that does not rely on an enrolment token.
    pub(crate) fn none() -> Arc<Self> {
        Arc::new(Self {
            id: fleet_store::trust::NO_TOKEN,
            has_labels: false,
            agent_expiry: None,
            revoked: AtomicBool::new(false),
            last_used: AtomicI64::new(0),
        })
    }

    pub(crate) fn is_revoked(&self) -> bool {
        self.revoked.load(Ordering::Acquire)
    }

    /// Records a use.
    pub(crate) fn touch(&self, now: RunningTime) {
        self.last_used.fetch_max(now.0, Ordering::Relaxed);
    }
}

/// The table of enrolment tokens.
#[derive(Debug, Default)]
pub struct Credentials {
    by_hash: ArcSwap<HashMap<TokenHash, Arc<Entry>>>,
    /// Notified when a token with an agent expiry is added.
    pub(crate) expiry_added: Notify,
    /// Agents whose admission waits for their token's labels to reach the plan.
    pub(crate) unlabelled: Mutex<Vec<InstanceUid>>,
}

impl Credentials {
    /// Adds a token that the store has.
    pub fn add(&self, hash: TokenHash, credential: &Credential) {
        let entry = Arc::new(Entry {
            id: credential.id,
            has_labels: !credential.defaults.labels.is_empty(),
            agent_expiry: credential.defaults.expiry,
            revoked: AtomicBool::new(credential.revoked_at.is_some()),
            last_used: AtomicI64::new(0),
        });
        self.by_hash.rcu(|old| {
            let mut new = HashMap::clone(old);
            new.entry(hash).or_insert_with(|| entry.clone());
            new
        });
        if entry.agent_expiry.is_some() {
            self.expiry_added.notify_one();
        }
    }

    /// The shortest agent expiry of any token.
    pub(crate) fn shortest_expiry(&self) -> Option<Duration> {
        self.by_hash.load().values().filter_map(|entry| entry.agent_expiry).min()
    }

    /// Merges a stored token. Returns whether this newly revoked it.
    pub(super) fn merge(&self, hash: TokenHash, credential: &Credential) -> bool {
        let known = self.by_hash.load().get(&hash).cloned();
        let Some(known) = known else {
            self.add(hash, credential);
            return false;
        };
        credential.revoked_at.is_some() && !known.revoked.swap(true, Ordering::AcqRel)
    }

    /// The tokens at this moment, each with whether it is revoked.
    pub(super) fn snapshot(&self) -> HashMap<TokenHash, bool> {
        self.by_hash.load().iter().map(|(hash, entry)| (*hash, entry.is_revoked())).collect()
    }

    /// Revokes and removes a token that the store does not have. Returns its ID, which the store may reuse.
    pub(super) fn remove(&self, hash: TokenHash) -> Option<CredentialId> {
        let before = self.by_hash.rcu(|old| {
            let mut new = HashMap::clone(old);
            new.remove(&hash);
            new
        });
        let entry = before.get(&hash)?;
        entry.revoked.store(true, Ordering::Release);
        Some(entry.id)
    }

    /// Marks a token as revoked, with immediate effect.
    pub fn revoke(&self, id: CredentialId) {
        for entry in self.by_hash.load().values().filter(|entry| entry.id == id) {
            entry.revoked.store(true, Ordering::Release);
        }
    }

    /// The token that a request presents, unless it is revoked.
    pub(crate) fn find(&self, headers: &HeaderMap) -> Option<Arc<Entry>> {
        let token = presented_token(headers)?;
        let entry = self.by_hash.load().get(&TokenHash::of(&token)).cloned()?;
        (!entry.is_revoked()).then_some(entry)
    }

    /// Returns the last-use times recorded since the previous call.
    pub fn take_uses(&self) -> Vec<(CredentialId, RunningTime)> {
        let table = self.by_hash.load();
        let uses =
            table.values().map(|entry| (entry.id, RunningTime(entry.last_used.swap(0, Ordering::Relaxed))));
        uses.filter(|(_, at)| at.0 > 0).collect()
    }
}

/// The token of a Bearer header, or the password of a Basic one: some agents can only be given a user and a
/// password (AUTH-1).
pub(crate) fn presented_token(headers: &HeaderMap) -> Option<Cow<'_, str>> {
    let (scheme, rest) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let rest = rest.trim();
    if rest.len() > 2 * MAX_TOKEN_LEN {
        return None;
    }
    if scheme.eq_ignore_ascii_case("bearer") {
        Some(rest.into())
    } else if scheme.eq_ignore_ascii_case("basic") {
        // Some agents leave out the padding.
        let pair = String::from_utf8(BASE64_STANDARD_NO_PAD.decode(rest.trim_end_matches('=')).ok()?).ok()?;
        Some(pair.split_once(':')?.1.to_owned().into())
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(token: &str) -> Credentials {
        let credentials = Credentials::default();
        let credential = Credential {
            id: CredentialId(3),
            label: "a".to_owned(),
            created_at: RunningTime(0),
            expires_at: None,
            revoked_at: None,
            last_used_at: None,
            agents: 0,
            defaults: Default::default(),
        };
        credentials.add(TokenHash::of(token), &credential);
        credentials
    }

    fn auth_headers(value: &str) -> HeaderMap {
        HeaderMap::from_iter([(header::AUTHORIZATION, value.parse().unwrap())])
    }

    #[test]
    fn auth_1_token_is_accepted_as_bearer_or_basic_password() {
        let credentials = table("mst_ab");
        assert_eq!(credentials.find(&auth_headers("Bearer mst_ab")).unwrap().id, CredentialId(3));
        assert!(credentials.find(&auth_headers("bearer  mst_ab ")).is_some());
        // "anyone:mst_ab", "x:mst_ab"
        assert!(credentials.find(&auth_headers("Basic YW55b25lOm1zdF9hYg==")).is_some());
        assert!(credentials.find(&auth_headers("basic eDptc3RfYWI")).is_some());
    }

    #[test]
    fn auth_3_other_authorization_values_are_rejected() {
        let credentials = table("mst_ab");
        for value in ["mst_ab", "Bearer", "Bearer mst_a", "Basic bXN0X2Fi", "Basic %%%", "Digest mst_ab"] {
            assert!(credentials.find(&auth_headers(value)).is_none(), "{value}");
        }
        assert!(credentials.find(&auth_headers(&format!("Bearer {}", "x".repeat(9999)))).is_none());
        assert!(credentials.find(&HeaderMap::new()).is_none());
    }

    #[test]
    fn revoked_token_is_rejected() {
        let credentials = table("mst_ab");
        let entry = credentials.find(&auth_headers("Bearer mst_ab")).unwrap();
        entry.touch(RunningTime(5));
        credentials.revoke(CredentialId(3));
        assert!(credentials.find(&auth_headers("Bearer mst_ab")).is_none());
        assert_eq!(credentials.take_uses(), [(CredentialId(3), RunningTime(5))]);
        assert_eq!(credentials.take_uses(), []);
    }
}
