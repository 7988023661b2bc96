//! Password hashing with Argon2id (19 MiB, two passes) on blocking threads. Concurrency is limited, because each
//! attempt takes that memory and 18 ms of CPU time.

use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher, PasswordVerifier};
use argon2::{Argon2, Params};
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use crate::simulation::Simulation;

/// Maximum number of concurrent hash computations.
const MAX_CONCURRENT: usize = 2;
/// Maximum number of queued requests.
const MAX_QUEUED: usize = 30;

/// Verified against when the user does not exist, so that both cases take equally long. The hash of 32 discarded random
/// bytes.
const DUMMY_HASH: &str =
    "$argon2id$v=19$m=19456,t=2,p=1$bXVzdGVyLW5vYm9keSE$3nVpTkLBhR6V2mSgLxAcvR7s4XbQwHhUoT9yJ5dF0kA";

/// Hashes and verifies passwords.
#[derive(Debug)]
pub struct Passwords {
    workers: Semaphore,
    queue_slots: Semaphore,
}

/// The result of verifying a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PasswordCheck {
    Valid,
    /// The password is wrong, or the user does not exist.
    Invalid,
    /// Too many concurrent attempts; nothing was verified.
    Busy,
}

/// The result of hashing a password.
#[derive(Debug)]
pub enum HashOutcome {
    /// The hash in PHC form.
    Done(String),
    /// Too many concurrent requests.
    Busy,
    Failed(HashError),
}

/// A password could not be hashed.
#[derive(Debug, thiserror::Error)]
#[error("the password could not be hashed: {0}")]
pub struct HashError(String);

impl Default for Passwords {
    fn default() -> Self {
        Self::new()
    }
}

impl Passwords {
    pub fn new() -> Self {
        Self {
            workers: Semaphore::new(MAX_CONCURRENT),
            queue_slots: Semaphore::new(MAX_CONCURRENT + MAX_QUEUED),
        }
    }

    /// Verifies a password against a stored hash. `hash` is `None` if the user does not exist.
    pub async fn verify(&self, password: Zeroizing<String>, hash: Option<String>) -> PasswordCheck {
        let Ok(_slot) = self.queue_slots.try_acquire() else { return PasswordCheck::Busy };
        let Ok(_permit) = self.workers.acquire().await else { return PasswordCheck::Busy };
        let user_exists = hash.is_some();
        let hash = hash.unwrap_or_else(|| DUMMY_HASH.to_owned());
        let matches = crate::tasks::blocking(move || {
            let parsed = PasswordHash::new(&hash).ok();
            parsed.is_some_and(|hash| Argon2::default().verify_password(password.as_bytes(), &hash).is_ok())
        });
        match matches.await {
            Ok(true) if user_exists => PasswordCheck::Valid,
            _ => PasswordCheck::Invalid,
        }
    }

    /// Hashes a new password, under the same concurrency limit as verification.
    pub async fn hash(&self, password: Zeroizing<String>) -> HashOutcome {
        let Ok(_slot) = self.queue_slots.try_acquire() else { return HashOutcome::Busy };
        let Ok(_permit) = self.workers.acquire().await else { return HashOutcome::Busy };
        match crate::tasks::blocking(move || hash(&password)).await {
            Ok(Ok(hash)) => HashOutcome::Done(hash),
            Ok(Err(error)) => HashOutcome::Failed(error),
            Err(error) => HashOutcome::Failed(HashError(error.to_string())),
        }
    }
}

/// Hashes a password for storage, in PHC format. Blocks for about 20 ms, so do not call it on an async thread.
pub fn hash(password: &str) -> Result<String, HashError> {
    // A simulation's secrets follow from its seed, so the cost would protect nothing.
    let cheapest = Simulation::current().and_then(|_| Params::new(Params::MIN_M_COST, 1, 1, None).ok());
    let hash = Argon2::from(cheapest.unwrap_or_default()).hash_password(password.as_bytes());
    hash.map(|hash| hash.to_string()).map_err(|error| HashError(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(password: &str) -> Zeroizing<String> {
        Zeroizing::new(password.to_owned())
    }

    #[tokio::test]
    async fn accepts_only_correct_password_of_existing_user() {
        let passwords = Passwords::new();
        let stored = hash("correct horse").unwrap();
        assert!(stored.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"));
        assert_eq!(passwords.verify(text("correct horse"), Some(stored.clone())).await, PasswordCheck::Valid);
        assert_eq!(passwords.verify(text("correct horse "), Some(stored)).await, PasswordCheck::Invalid);
        assert_eq!(passwords.verify(text("anything"), None).await, PasswordCheck::Invalid);
        assert_eq!(passwords.verify(text("anything"), Some("junk".to_owned())).await, PasswordCheck::Invalid);
    }

    #[test]
    fn dummy_hash_parses_so_verification_takes_equal_time() {
        assert!(PasswordHash::new(DUMMY_HASH).is_ok());
    }
}
