//! Basic authentication (RFC 7617). The slow hash is computed only until a user's password has been verified once;
//! after that, each attempt costs one SHA-256. Failed attempts are rate-limited per address.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{self, Digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use host_proto::Secret;
use http::{HeaderValue, StatusCode};

use super::forward::Failure;
use crate::lock;

pub(super) const UNAUTHORIZED: Failure =
    Failure(StatusCode::UNAUTHORIZED, "a user name and password are required");
const THROTTLED: Failure = Failure(StatusCode::TOO_MANY_REQUESTS, "too many wrong passwords; wait a minute");

/// Maximum failed attempts per user, address and window.
const MAX_FAILURES: u8 = 10;
const WINDOW: Duration = Duration::from_secs(60);
/// When this many addresses have failed in one window, the user is locked until it ends.
const MAX_ADDRESSES: usize = 4096;
/// Timeout for acquiring the hash lock.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(15);

/// Held while a slow hash is computed.
pub(super) type HashLock = Arc<tokio::sync::Mutex<()>>;

/// A password hash with its cached digest and failure counts.
pub(super) struct Verifier {
    hash: Secret,
    hash_lock: HashLock,
    verified_digest: OnceLock<Digest>,
    failures: Mutex<(Instant, HashMap<IpAddr, u8>)>,
}

pub(super) async fn check(
    users: &HashMap<String, Arc<Verifier>>,
    header: Option<HeaderValue>,
    ip: IpAddr,
) -> Result<(), Failure> {
    let (user, password) = header.as_ref().and_then(credentials).ok_or(UNAUTHORIZED)?;
    let verifier = users.get(&user).ok_or(UNAUTHORIZED)?.clone();
    let (digest, source) = (verifier.digest(&password), throttle_key(ip));
    if let Some(verdict) = verifier.fast_check(digest, source) {
        return verdict;
    }
    let hash_lock = verifier.hash_lock.clone().lock_owned();
    let hash_lock = tokio::time::timeout(QUEUE_TIMEOUT, hash_lock).await.map_err(|_| THROTTLED)?;
    if let Some(verdict) = verifier.fast_check(digest, source) {
        return verdict;
    }
    // The blocking thread holds the lock, so a client that disconnects early does not release it.
    let slow_check = tokio::task::spawn_blocking(move || {
        let (_guard, started) = (hash_lock, Instant::now());
        if crate::password::verify(&verifier.hash, &password) {
            verifier.verified_digest.get_or_init(|| digest);
            return Ok(());
        }
        *lock(&verifier.failures).1.entry(source).or_default() += 1;
        // Wrong passwords get at most a quarter of one core.
        std::thread::sleep(started.elapsed() * 3);
        Err(UNAUTHORIZED)
    });
    slow_check.await.unwrap_or(Err(UNAUTHORIZED))
}

fn credentials(header: &HeaderValue) -> Option<(String, Vec<u8>)> {
    let (_, token) = header.to_str().ok()?.split_once(' ').filter(|it| it.0.eq_ignore_ascii_case("basic"))?;
    let mut user = STANDARD.decode(token.trim()).ok()?;
    let password = user.split_off(user.iter().position(|it| *it == b':')? + 1);
    user.pop();
    Some((String::from_utf8(user).ok()?, password))
}

/// Returns the rate-limit key for an address. An IPv6 client usually has a whole /64.
fn throttle_key(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(_) => ip,
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
    }
}

impl Verifier {
    pub(super) fn new(hash: &Secret, hash_lock: &HashLock) -> Arc<Self> {
        let failures = Mutex::new((Instant::now(), HashMap::new()));
        Arc::new(Self {
            hash: hash.clone(),
            hash_lock: hash_lock.clone(),
            verified_digest: OnceLock::new(),
            failures,
        })
    }

    pub(super) fn is_for(&self, hash: &Secret) -> bool {
        self.hash == *hash
    }

    fn digest(&self, password: &[u8]) -> Digest {
        digest::digest(&digest::SHA256, &[self.hash.expose().as_bytes(), password].concat())
    }

    /// Returns the result if it can be determined without the slow hash.
    fn fast_check(&self, digest: Digest, source: IpAddr) -> Option<Result<(), Failure>> {
        let (since, failures) = &mut *lock(&self.failures);
        if since.elapsed() >= WINDOW {
            *since = Instant::now();
            *failures = HashMap::new();
        }
        if failures.len() >= MAX_ADDRESSES || failures.get(&source).is_some_and(|it| *it >= MAX_FAILURES) {
            return Some(Err(THROTTLED));
        }
        let verdict = verify_slices_are_equal(self.verified_digest.get()?.as_ref(), digest.as_ref());
        Some(verdict.map_err(|_| UNAUTHORIZED).inspect_err(|_| *failures.entry(source).or_default() += 1))
    }
}
