//! OAuth client for the identity provider: calls the token endpoint and extracts the user's identity.

use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde_json::Value;
use store::accounts::sign_in::{CLIENT_SECRET, Provider};
use url::form_urlencoded::{Serializer, byte_serialize};

use super::issuer::{self, Issuers, KEY_CACHE_TTL};
use super::{OidcError, claims, quoted};
use crate::http::problem::ApiError;
use crate::{Context, clock};

/// The name under which refresh tokens are sealed.
pub(super) const REFRESH_TOKEN: &str = "sso/refresh-token";

/// The configured provider with its secret.
pub(super) struct OidcClient<'i> {
    pub(super) provider: Provider,
    secret: Option<String>,
    issuers: &'i Issuers,
}

/// The token endpoint's response.
#[derive(Deserialize)]
pub(super) struct Tokens {
    access_token: String,
    id_token: Option<String>,
    pub(super) refresh_token: Option<String>,
}

/// The claim that binds a response to its request.
pub(super) enum Expect<'e> {
    /// A sign-in with this nonce.
    Nonce(&'e str),
    /// A refresh for this subject.
    Subject(&'e str),
}

/// A user's identity according to the provider.
pub(super) struct UserInfo {
    pub(super) subject: String,
    /// The username, or else the email address. For display only.
    pub(super) name: String,
    /// `None` if the provider sent no such claim.
    pub(super) groups: Option<Vec<String>>,
}

impl<'i> OidcClient<'i> {
    pub(super) async fn load(context: &Context, issuers: &'i Issuers) -> Result<Option<Self>, ApiError> {
        let Some(provider) = context.store.sso_provider().await? else { return Ok(None) };
        let sealed = context.store.secret(CLIENT_SECRET).await?;
        let secret = sealed.map(|it| context.sealer.open(CLIENT_SECRET, &it)).transpose();
        let secret = secret.map_err(|error| ApiError::internal(&error))?;
        Ok(Some(Self {
            provider,
            secret: secret.map(|it| String::from_utf8_lossy(&it).into_owned()),
            issuers,
        }))
    }

    /// Exchanges an authorization code or a refresh token.
    pub(super) async fn request_tokens(&self, grant: &[(&str, &str)]) -> Result<Tokens, OidcError> {
        let issuer = self.issuers.get(&self.provider.issuer, KEY_CACHE_TTL).await?;
        let url = issuer.metadata.token_endpoint.as_deref().unwrap_or_default();
        let methods = issuer.metadata.token_endpoint_auth_methods_supported.as_ref();
        let supports_basic = methods.is_none_or(|all| all.iter().any(|it| it == "client_secret_basic"));
        let (id, mut form) = (self.provider.client_id.as_str(), grant.to_vec());
        let mut request = issuer::request(Method::POST, url)?;
        match self.secret.as_deref() {
            Some(secret) if supports_basic => {
                // RFC 6749, 2.3.1.
                let encoded = |text: &str| byte_serialize(text.as_bytes()).collect::<String>();
                request = request.basic_auth(encoded(id), Some(encoded(secret)));
            }
            Some(secret) => form.extend([("client_id", id), ("client_secret", secret)]),
            None => form.push(("client_id", id)),
        }
        let body = Serializer::new(String::new()).extend_pairs(form).finish();
        let request = request.header("content-type", "application/x-www-form-urlencoded").body(body);
        let (status, body) = issuer::send(url, request).await?;
        let error = body["error"].as_str().unwrap_or_default();
        let reason =
            quoted(format!("{error} {}", body["error_description"].as_str().unwrap_or_default()).trim());
        match (status, error) {
            (StatusCode::OK, "") => serde_json::from_value(body)
                .map_err(|_| OidcError::Unavailable(format!("{url} answered without an access token"))),
            _ if is_refusal(status, error) => {
                Err(OidcError::Revoked(format!("the provider refused the user: {reason}")))
            }
            (_, "invalid_client" | "unauthorized_client") => Err(OidcError::Unavailable(format!(
                "the provider refused this server: {reason}; check the client ID and secret"
            ))),
            (_, "") => Err(OidcError::Unavailable(format!("{url} answered with HTTP {status}"))),
            _ => Err(OidcError::Unavailable(format!("{url} answered with HTTP {status}: {reason}"))),
        }
    }

    /// Verifies the ID token, and queries the UserInfo endpoint if the token has no usable groups claim.
    pub(super) async fn user_info(&self, tokens: &Tokens, expect: Expect<'_>) -> Result<UserInfo, OidcError> {
        let Provider { issuer, client_id, groups_claim, parameters, .. } = &self.provider;
        let fail = |detail: &str| Err(OidcError::Invalid(detail.to_owned()));
        let claims = match (&tokens.id_token, &expect) {
            (Some(token), _) => self.issuers.verify(issuer, client_id, token).await?,
            (None, Expect::Subject(subject)) => serde_json::json!({ "sub": subject }),
            (None, Expect::Nonce(_)) => return fail("the provider sent no ID token"),
        };
        if claims.get("azp").is_some_and(|party| party != client_id) {
            return fail("the token was issued to another client in its audience");
        }
        match expect {
            Expect::Nonce(nonce) if claims["nonce"] != nonce => {
                return fail("the token's nonce belongs to another sign-in; start again");
            }
            Expect::Subject(subject) if claims["sub"] != subject => {
                return fail("the refreshed token is for another subject");
            }
            _ => {}
        }
        if tokens.id_token.is_some() {
            claims::check_hosted_domain(&claims, parameters)?;
        }
        if matches!(expect, Expect::Nonce(_)) {
            claims::check_authentication(&claims, parameters, clock::wall())?;
        }
        let mut info = Value::Null;
        if !claims::has_groups(&claims, groups_claim)
            && let Some(url) = &self.issuers.get(issuer, KEY_CACHE_TTL).await?.metadata.userinfo_endpoint
        {
            info = issuer::fetch(url, Some(&tokens.access_token)).await?;
            if info["sub"] != claims["sub"] {
                return fail("the provider's user information is for another subject");
            }
        }
        let text = |name: &str| claims[name].as_str().or(info[name].as_str()).map(str::to_owned);
        Ok(UserInfo {
            subject: text("sub").unwrap_or_default(),
            name: text("preferred_username").or_else(|| text("email")).unwrap_or_default(),
            groups: claims::groups(&claims, &info, groups_claim)?,
        })
    }
}

/// Whether an error of the token endpoint is about the user. Providers disagree on the code for a revoked token, so any
/// rejection counts unless it is known to be about this server or to be temporary.
fn is_refusal(status: StatusCode, error: &str) -> bool {
    match error {
        "invalid_grant" => true,
        // Without an OAuth error, the response may come from a proxy.
        "" => false,
        "invalid_client" | "unauthorized_client" | "unsupported_grant_type" => false,
        "temporarily_unavailable" | "server_error" | "slow_down" => false,
        _ => matches!(status.as_u16(), 200 | 400 | 401 | 403),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_or_a_wrong_client_secret_is_no_refusal_of_the_user() {
        let refuses = |(status, error)| is_refusal(StatusCode::from_u16(status).unwrap(), error);
        for response in [(400, "invalid_request"), (403, "access_denied"), (400, "interaction_required")] {
            assert!(refuses(response), "{response:?}");
        }
        for response in [
            (500, "invalid_request"),
            (429, "too_many_requests"),
            (401, "invalid_client"),
            (403, ""),
            (404, "not_found"),
        ] {
            assert!(!refuses(response), "{response:?}");
        }
    }
}
