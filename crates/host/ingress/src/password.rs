//! Password hashes for basic authentication, created by the server. PBKDF2 is not memory-hard, which suits a proxy.

use std::num::NonZeroU32;

use aws_lc_rs::pbkdf2::{self, PBKDF2_HMAC_SHA256};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use host_proto::Secret;

const SCHEME: &str = "pbkdf2-sha256";
const ROUNDS: NonZeroU32 = NonZeroU32::MIN.saturating_add(599_999);

/// Hashes a password in about 100 ms. Returns `None` if the system's random source fails.
pub fn hash(password: &str) -> Option<Secret> {
    let (mut salt, mut hash) = ([0; 16], [0; 32]);
    aws_lc_rs::rand::fill(&mut salt).ok()?;
    pbkdf2::derive(PBKDF2_HMAC_SHA256, ROUNDS, &salt, password.as_bytes(), &mut hash);
    Some(Secret::new(format!("{SCHEME}${ROUNDS}${}${}", BASE64.encode(salt), BASE64.encode(hash))))
}

/// Verifies a password. As slow as `hash`. No password matches a malformed hash.
pub fn verify(hash: &Secret, password: &[u8]) -> bool {
    let check = || {
        let [SCHEME, rounds, salt, hash] = hash.expose().split('$').collect::<Vec<_>>()[..] else {
            return None;
        };
        let (salt, hash) = (BASE64.decode(salt).ok()?, BASE64.decode(hash).ok().filter(|it| it.len() == 32)?);
        pbkdf2::verify(PBKDF2_HMAC_SHA256, rounds.parse().ok()?, &salt, password, &hash).ok()
    };
    check().is_some()
}
