//! /api/v1/sign-in and /api/v1/session/totp: single sign-on, second factors, and tokens for CI jobs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::scopes::Scope;
use crate::states;

/// The `type` of the problem with which `POST /session` asks for a second factor. Continue with `POST /sign-in/totp`.
pub const TOTP_REQUIRED: &str = "urn:muster:problem:totp-required";

/// Response of `GET /sign-in`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SignInMethods {
    /// Whether local users can log in with a password.
    pub password: bool,
    /// Single sign-on, if it is configured.
    #[schema(required)]
    pub sso: Option<SsoMethod>,
}

/// Where single sign-on starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SsoMethod {
    /// The provider's name, for the button.
    pub label: String,
    /// The URL to navigate to. Add `?next=PATH` to return to a page of the console.
    pub url: String,
}

/// Body of `POST /sign-in/sso/token`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SsoCode {
    /// The code that the browser received.
    pub code: String,
    /// The text whose SHA-256 was the `challenge` of the sign-in.
    pub verifier: String,
}

/// Response of `GET /sign-in/settings`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SignInSettings {
    /// Whether local users can log in with a password.
    pub password_login: bool,
    /// Whether local users need a second factor.
    #[serde(default)]
    pub require_totp: bool,
    /// The redirect URI to register at the provider.
    pub redirect_uri: String,
    /// The provider, with defaults filled in and without its secret.
    #[schema(required)]
    pub provider: Option<SsoProvider>,
    /// The groups that grant access, sorted by name.
    pub groups: Vec<SsoGroup>,
    /// Sign-in details of each user, sorted by name.
    pub users: Vec<SignInUser>,
}

/// The OpenID Connect provider. Body of `PUT /sign-in/provider`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SsoProvider {
    /// The issuer URL, exactly as in the provider's tokens.
    pub issuer: String,
    /// The client ID.
    pub client_id: String,
    /// The client secret; never returned. If omitted, it is kept while the issuer and client ID stay the same. Empty
    /// for a public client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// The name on the sign-in button. Default: the issuer's host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// OAuth scopes. Default: those of `openid profile email groups offline_access` that the provider supports.
    #[serde(default)]
    pub oauth_scopes: Vec<String>,
    /// The claim that lists a user's groups; dots select a nested claim. Default: `groups`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups_claim: Option<String>,
    /// Additional parameters of the authorization request, such as `prompt`. The ID token must confirm `hd`,
    /// `acr_values` and `max_age`.
    #[serde(default)]
    pub parameters: BTreeMap<String, String>,
    /// How often users are checked with the provider. Default: `5m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_every: Option<String>,
    /// How long access lasts after the provider last confirmed it. Default: `1h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outage_limit: Option<String>,
}

/// The role and scope granted to a group's members. Body of `PUT /sign-in/groups`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SsoGroup {
    /// The name in the groups claim.
    pub name: String,
    /// The role.
    #[schema(value_type = states::Role)]
    pub role: String,
    /// Where it applies; omitted: everywhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
}

/// How a user signs in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SignInUser {
    /// The user's name.
    pub name: String,
    /// Whether the user has a second factor.
    pub totp: bool,
    /// The user's identity at the provider; `null` for a local user.
    #[schema(required)]
    pub sso: Option<SsoIdentity>,
}

/// A user's identity at the provider.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SsoIdentity {
    /// The provider.
    pub issuer: String,
    /// The provider's ID of the user.
    pub subject: String,
    /// The groups at the last confirmation.
    pub groups: Vec<String>,
    /// When the provider last confirmed the user, RFC 3339.
    pub confirmed_at: String,
    /// When access ends without another confirmation, RFC 3339; `null` if it has ended.
    #[schema(required)]
    pub access_until: Option<String>,
    /// Why access has ended or cannot be confirmed.
    #[schema(required)]
    pub error: Option<String>,
}

/// Body of `PUT /sign-in/password`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PasswordLogin {
    /// Whether local users can log in with a password; omitted: unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Whether they need a second factor; omitted: unchanged. One who has none can log in only to add it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub require_totp: Option<bool>,
}

/// Body of `POST /sign-in/totp`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TotpLogin {
    /// The user's name.
    pub username: String,
    /// The user's password.
    pub password: String,
    /// The current code or a recovery code.
    pub code: String,
    /// Whether to return a bearer token instead of setting the cookie.
    #[serde(default)]
    pub want_token: bool,
}

/// Response of `GET /session/totp`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TotpStatus {
    /// Whether the user is local. Users of the provider have neither a password nor a second factor here.
    pub local: bool,
    /// Whether the server requires a second factor. Until it is enabled, only the routes under `/session` work.
    #[serde(default)]
    pub required: bool,
    /// Whether logins require a code.
    pub enabled: bool,
    /// Unused recovery codes.
    pub recovery_codes_left: u32,
}

/// Body of `POST /session/totp`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TotpRequest {
    /// The user's password.
    pub password: String,
}

/// Response of `POST /session/totp`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct TotpSecret {
    /// The key for an authenticator app, in Base32.
    pub secret: String,
    /// The same as an `otpauth://` URI, for a QR code.
    pub otpauth_uri: String,
}

/// Body of `POST /session/totp/confirm` and `POST /session/totp/disable`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TotpCode {
    /// The current code. To disable, a recovery code also works.
    pub code: String,
}

/// Response of `POST /session/totp/confirm`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct RecoveryCodes {
    /// Each replaces the authenticator for one login. Shown only once.
    pub recovery_codes: Vec<String>,
}

/// A rule that selects the CI jobs that can obtain an API token. Body of `POST /sign-in/ci-rules`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CiRule {
    /// The name that jobs ask for.
    pub name: String,
    /// The CI system's issuer URL, such as `https://token.actions.githubusercontent.com`.
    pub issuer: String,
    /// The audience that a job's token must have. Default: the server's public URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audience: Option<String>,
    /// Claims that must all match; `*` matches any text. At least one must identify the repository or its owner.
    pub claims: BTreeMap<String, String>,
    /// The role of issued tokens.
    #[schema(value_type = states::Role)]
    pub role: String,
    /// Where it applies; omitted: everywhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
    /// The lifetime of issued tokens, at most `12h`. Default: `1h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lifetime: Option<String>,
    /// The user who created the rule and owns its tokens. Ignored in requests.
    #[serde(default)]
    pub created_by: String,
}

/// Response of `GET /sign-in/ci-rules`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CiRuleList {
    /// The rules, sorted by name.
    pub items: Vec<CiRule>,
}

/// Body of `POST /sign-in/ci`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CiLogin {
    /// The rule's name.
    pub rule: String,
    /// The job's OIDC token.
    pub token: String,
}

/// Response of `POST /sign-in/ci`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct CiToken {
    /// The API token.
    pub token: String,
    /// When it expires, RFC 3339.
    pub expires_at: String,
}

/// Implements `Debug` without the fields, which hold secrets.
macro_rules! opaque {
    ($($name:ident)*) => {$(
        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($name)).finish_non_exhaustive()
            }
        }
    )*};
}

opaque!(SsoCode SsoProvider TotpLogin TotpRequest TotpSecret TotpCode RecoveryCodes CiLogin CiToken);
