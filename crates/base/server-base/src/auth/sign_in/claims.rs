//! What a verified token says about the user. The browser can strip any parameter from the authorization request, so a
//! parameter that restricts who signs in, or how, counts only if the token confirms it.

use std::collections::BTreeMap;

use model::WallTime;
use serde_json::Value;

use super::jwt::{MAX_SKEW_MS, claim_strings};
use super::{OidcError, quoted};

type Parameters = BTreeMap<String, String>;

/// Checks Google's `hd`. The parameter `*` stands for any Workspace domain.
pub(super) fn check_hosted_domain(token: &Value, parameters: &Parameters) -> Result<(), OidcError> {
    let Some(required) = parameters.get("hd") else { return Ok(()) };
    let found = token["hd"].as_str().unwrap_or_default();
    if !found.is_empty() && (required == "*" || found.eq_ignore_ascii_case(required)) {
        return Ok(());
    }
    Err(OidcError::Revoked(format!(
        "the account's domain (hd) is {}, not {required:?}; use your organisation's account",
        quoted(found)
    )))
}

/// Checks `acr_values` and `max_age`, which describe a sign-in and not a refresh.
pub(super) fn check_authentication(
    token: &Value,
    parameters: &Parameters,
    now: WallTime,
) -> Result<(), OidcError> {
    let found = token["acr"].as_str().unwrap_or_default();
    if let Some(required) = parameters.get("acr_values")
        && !required.split_whitespace().any(|it| it == found)
    {
        return Err(OidcError::Invalid(format!(
            "the token's authentication level (acr) is {}, but acr_values requires {required:?}",
            quoted(found)
        )));
    }
    let Some(max_age) = parameters.get("max_age").and_then(|it| it.parse::<u32>().ok()) else {
        return Ok(());
    };
    let earliest = now.0 - i64::from(max_age) * 1000 - MAX_SKEW_MS;
    match token["auth_time"].as_f64() {
        Some(seconds) if (seconds * 1000.0) as i64 >= earliest => Ok(()),
        Some(_) => Err(OidcError::Invalid(format!(
            "you last authenticated longer ago than max_age allows ({max_age}s); sign in at the provider again"
        ))),
        None => Err(OidcError::Invalid("max_age is configured, but the token has no auth_time".to_owned())),
    }
}

/// Whether these claims alone settle the user's groups.
pub(super) fn has_groups(claims: &Value, name: &str) -> bool {
    find(claims, name).is_some() && is_verified(claims, name)
}

/// Returns the groups from the ID token, or else from UserInfo; `None` if neither has the claim.
pub(super) fn groups(token: &Value, info: &Value, name: &str) -> Result<Option<Vec<String>>, OidcError> {
    if let Some(claims) = [token, info].into_iter().find(|it| has_groups(it, name)) {
        return Ok(find(claims, name).map(claim_strings));
    }
    if find(token, name).or_else(|| find(info, name)).is_some() {
        return Err(OidcError::Revoked(format!(
            "the provider has not verified the user's {name} ({name}_verified is not true), so it gives no access"
        )));
    }
    if token["_claim_names"].get(name).is_some() || (name == "groups" && is_true(&token["hasgroups"])) {
        return Err(OidcError::Revoked(
            "the user is in too many groups to fit in the token (group overage); in Entra ID, send only the groups \
             that are assigned to the application, or use app roles"
                .to_owned(),
        ));
    }
    Ok(None)
}

/// Returns the claim with this name, or else the nested claim at this dotted path.
fn find<'c>(claims: &'c Value, name: &str) -> Option<&'c Value> {
    claims.get(name).or_else(|| name.split('.').try_fold(claims, |value, key| value.get(key)))
}

/// Users can often enter any address or number. Entra ID reports a verified email domain as `xms_edov`.
fn is_verified(claims: &Value, name: &str) -> bool {
    match name {
        "email" => is_true(claims.get("email_verified").unwrap_or(&claims["xms_edov"])),
        "phone_number" => is_true(&claims["phone_number_verified"]),
        _ => true,
    }
}

/// Some providers send booleans as strings.
fn is_true(claim: &Value) -> bool {
    *claim == true || *claim == "true"
}
