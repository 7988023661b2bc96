//! Length validation and hashing for passwords in requests.

use zeroize::Zeroizing;

use crate::auth::HashOutcome;
use crate::http::context::Context;
use crate::http::problem::ApiError;

/// Minimum password length, in characters.
pub(super) const MIN_PASSWORD: usize = 12;
/// Maximum password length, in bytes. Bounds the cost of hashing.
pub(super) const MAX_PASSWORD: usize = 1024;

/// Validates and hashes a new password. `field` names it in errors.
pub(super) async fn validate_and_hash(
    context: &Context,
    field: &str,
    password: Zeroizing<String>,
) -> Result<String, ApiError> {
    if password.chars().count() < MIN_PASSWORD || password.len() > MAX_PASSWORD {
        let detail = format!(
            "a password must have at least {MIN_PASSWORD} characters and at most {MAX_PASSWORD} bytes"
        );
        return Err(ApiError::unprocessable(Some(field.to_owned()), detail));
    }
    match context.passwords.hash(password).await {
        HashOutcome::Done(hash) => Ok(hash),
        HashOutcome::Busy => Err(ApiError::too_many_attempts(std::time::Duration::from_secs(2))),
        HashOutcome::Failed(error) => Err(ApiError::internal(&error)),
    }
}

/// Generates a password and returns it with its hash.
pub(super) async fn generate_password(context: &Context) -> Result<(String, String), ApiError> {
    let password = crate::random::password().map_err(|error| ApiError::internal(&error))?;
    let hash = validate_and_hash(context, "password", Zeroizing::new(password.clone())).await?;
    Ok((password, hash))
}
