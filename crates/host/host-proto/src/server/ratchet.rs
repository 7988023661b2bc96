//! The session secret ratchet (R12): each `hello_ack` issues a secret that the next `hello` must present. This
//! distinguishes a host from a clone with the same machine id, key and token. Only hashes are stored.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::secret::Secret;

/// The stored secret hashes of one host. The default means that none was issued yet.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Ratchet {
    /// SHA-256 of the last issued secret, in hexadecimal.
    pub newest: Option<String>,
    /// SHA-256 of the secret presented in exchange for the newest, if any. It stays valid until the newest is
    /// presented, because a response can be lost or a machine can crash before persisting it.
    pub before: Option<String>,
}

/// The result of verifying a presented secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecretStatus {
    /// The newest or the previous secret.
    Valid,
    /// An outdated secret: the machine's disk was rolled back, or it is a clone.
    Stale,
}

impl Ratchet {
    /// Verifies the secret in a `hello`.
    pub fn verify(&self, presented: Option<&Secret>) -> SecretStatus {
        let presented = presented.map(hash);
        if self.newest.is_none()
            || presented == self.newest && presented.is_some()
            || presented == self.before
        {
            SecretStatus::Valid
        } else {
            SecretStatus::Stale
        }
    }

    /// Returns the ratchet after issuing `fresh`. Persist it before sending the response.
    pub fn advance(&self, presented: Option<&Secret>, fresh: &Secret) -> Self {
        Self { newest: Some(hash(fresh)), before: presented.map(hash) }
    }
}

fn hash(secret: &Secret) -> String {
    hex::encode(Sha256::digest(secret.expose().as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn previous_secret_is_valid_until_the_newest_is_presented() {
        let secrets = ["a", "b", "c"].map(Secret::new);
        let start = Ratchet::default();
        assert_eq!(start.verify(None), SecretStatus::Valid);
        let first = start.advance(None, &secrets[0]);
        assert_eq!(first.verify(None), SecretStatus::Valid, "the first answer was lost");
        assert_eq!(first.verify(Some(&secrets[0])), SecretStatus::Valid);
        let second = first.advance(Some(&secrets[0]), &secrets[1]);
        assert_eq!(second.verify(None), SecretStatus::Stale);
        assert_eq!(second.verify(Some(&secrets[0])), SecretStatus::Valid, "the second answer was lost");
        let third = second.advance(Some(&secrets[1]), &secrets[2]);
        assert_eq!(third.verify(Some(&secrets[0])), SecretStatus::Stale);
        assert_eq!(third.verify(Some(&secrets[1])), SecretStatus::Valid);
        assert_eq!(third.verify(Some(&secrets[2])), SecretStatus::Valid);
    }
}
