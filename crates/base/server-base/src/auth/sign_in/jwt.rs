//! Checks a signed token (OpenID Connect Core 3.1.3.7). `jsonwebtoken` verifies the signature; the claims are compared
//! here, so that each error can name what was found and what was expected.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey};
use model::WallTime;
use serde_json::Value;

use super::{OidcError, quoted};
use crate::clock::rfc3339;

/// Allowed clock skew, in milliseconds.
pub(super) const MAX_SKEW_MS: i64 = 60_000;

/// A token whose signature has not been checked.
pub(super) struct Jwt<'t> {
    signed: &'t str,
    signature: &'t str,
    algorithm: Algorithm,
    key_id: Option<String>,
    pub(super) claims: Value,
}

impl<'t> Jwt<'t> {
    pub(super) fn parse(text: &'t str) -> Result<Self, OidcError> {
        let malformed = || OidcError::Invalid("the token is not a signed JWT".to_owned());
        let object = |part: &str| {
            let value = URL_SAFE_NO_PAD.decode(part).ok().and_then(|it| serde_json::from_slice(&it).ok());
            value.filter(Value::is_object).ok_or_else(malformed)
        };
        let (signed, signature) = text.rsplit_once('.').ok_or_else(malformed)?;
        let (header, claims) = signed.split_once('.').ok_or_else(malformed)?;
        let (header, claims) = (object(header)?, object(claims)?);
        if header.get("crit").is_some() {
            return Err(OidcError::Invalid("the token requires an unsupported JWT extension".to_owned()));
        }
        let name = header["alg"].as_str().unwrap_or_default();
        // Reject HMAC algorithms: their key would have to be secret, and an issuer's keys are public.
        let algorithm = name.parse().ok().filter(|_| !name.starts_with("HS")).ok_or_else(|| {
            OidcError::Invalid(format!(
                "the token's signature algorithm {} is not accepted; configure the provider to use RS256 or ES256",
                quoted(name)
            ))
        })?;
        Ok(Self { signed, signature, algorithm, key_id: header["kid"].as_str().map(str::to_owned), claims })
    }

    pub(super) fn is_signed_by(&self, keys: &[Jwk]) -> bool {
        keys.iter()
            .filter(|key| self.key_id.is_none() || key.common.key_id == self.key_id)
            .filter(|key| matches!(key.common.public_key_use, None | Some(PublicKeyUse::Signature)))
            .filter_map(|key| DecodingKey::from_jwk(key).ok())
            .any(|key| {
                jsonwebtoken::crypto::verify(self.signature, self.signed.as_bytes(), &key, self.algorithm)
                    .unwrap_or(false)
            })
    }

    /// Checks the issuer, audience, subject and times.
    pub(super) fn check(&self, issuer: &str, audience: &str, now: WallTime) -> Result<(), OidcError> {
        let fail = |detail: String| Err(OidcError::Invalid(detail));
        let found = self.claims["iss"].as_str().unwrap_or_default();
        if found != issuer {
            return fail(format!("the token's issuer is {}, not {issuer:?}", quoted(found)));
        }
        let audiences = claim_strings(&self.claims["aud"]);
        if !audiences.iter().any(|it| it == audience) {
            return fail(format!(
                "the token's audience is {}, not {audience:?}",
                quoted(&audiences.join(" "))
            ));
        }
        let subject = self.claims["sub"].as_str().unwrap_or_default();
        if subject.is_empty() || subject.len() > 1024 || subject.contains('\0') {
            return fail("the token has no valid subject".to_owned());
        }
        let time = |name: &str| self.claims[name].as_f64().map(|seconds| WallTime((seconds * 1000.0) as i64));
        let (Some(issued), Some(expires)) = (time("iat"), time("exp")) else {
            return fail("the token lacks the time of issue or of expiry".to_owned());
        };
        let valid_from = issued.max(time("nbf").unwrap_or(issued));
        let clock_hint = format!("this server's time is {}; check the clocks of both", rfc3339(now));
        if expires.0 < now.0 - MAX_SKEW_MS {
            return fail(format!("the token expired at {}, and {clock_hint}", rfc3339(expires)));
        }
        if valid_from.0 > now.0 + MAX_SKEW_MS {
            return fail(format!("the token is not valid before {}, and {clock_hint}", rfc3339(valid_from)));
        }
        Ok(())
    }
}

/// The values of a claim that is a string or an array of strings.
pub(super) fn claim_strings(claim: &Value) -> Vec<String> {
    let values = claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice);
    values.iter().filter_map(Value::as_str).map(str::to_owned).collect()
}
