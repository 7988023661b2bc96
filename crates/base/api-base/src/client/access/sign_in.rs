//! Client methods for single sign-on, second factors and CI tokens.

use std::time::Duration;

use reqwest::Method;

use crate::client::{Client, ClientError, Trust, percent_encode, unreachable};
use crate::session::Session;
use crate::session::sign_in::{
    CiLogin, CiRule, CiRuleList, CiToken, PasswordLogin, RecoveryCodes, SignInMethods, SignInSettings,
    SsoCode, SsoGroup, SsoProvider, TotpCode, TotpLogin, TotpRequest, TotpSecret, TotpStatus,
};

impl Client {
    /// `GET /sign-in`.
    pub async fn sign_in_methods(&self) -> Result<SignInMethods, ClientError> {
        self.get("/sign-in").await
    }

    /// `POST /sign-in/sso/token`.
    pub async fn login_with_sso(&self, code: &SsoCode) -> Result<Session, ClientError> {
        self.send(Method::POST, "/sign-in/sso/token", Some(code)).await
    }

    /// `POST /sign-in/totp`.
    pub async fn login_with_totp(&self, login: &TotpLogin) -> Result<Session, ClientError> {
        self.send(Method::POST, "/sign-in/totp", Some(login)).await
    }

    /// `POST /sign-in/ci`.
    pub async fn login_from_ci(&self, login: &CiLogin) -> Result<CiToken, ClientError> {
        self.send(Method::POST, "/sign-in/ci", Some(login)).await
    }

    /// `GET /sign-in/settings`.
    pub async fn sign_in_settings(&self) -> Result<SignInSettings, ClientError> {
        self.get("/sign-in/settings").await
    }

    /// `PUT /sign-in/provider`.
    pub async fn set_sso_provider(&self, provider: &SsoProvider) -> Result<SignInSettings, ClientError> {
        self.send(Method::PUT, "/sign-in/provider", Some(provider)).await
    }

    /// `DELETE /sign-in/provider`.
    pub async fn delete_sso_provider(&self) -> Result<(), ClientError> {
        self.delete("/sign-in/provider").await
    }

    /// `PUT /sign-in/groups`.
    pub async fn set_sso_group(&self, group: &SsoGroup) -> Result<SignInSettings, ClientError> {
        self.send(Method::PUT, "/sign-in/groups", Some(group)).await
    }

    /// `DELETE /sign-in/groups/{name}`.
    pub async fn delete_sso_group(&self, name: &str) -> Result<(), ClientError> {
        self.delete(&format!("/sign-in/groups/{}", percent_encode(name))).await
    }

    /// `PUT /sign-in/password`.
    pub async fn set_password_login(&self, enabled: bool) -> Result<SignInSettings, ClientError> {
        let change = PasswordLogin { enabled: Some(enabled), require_totp: None };
        self.send(Method::PUT, "/sign-in/password", Some(&change)).await
    }

    /// `PUT /sign-in/password`.
    pub async fn require_totp(&self, required: bool) -> Result<SignInSettings, ClientError> {
        let change = PasswordLogin { enabled: None, require_totp: Some(required) };
        self.send(Method::PUT, "/sign-in/password", Some(&change)).await
    }

    /// `GET /sign-in/ci-rules`.
    pub async fn ci_rules(&self) -> Result<CiRuleList, ClientError> {
        self.get("/sign-in/ci-rules").await
    }

    /// `POST /sign-in/ci-rules`.
    pub async fn create_ci_rule(&self, rule: &CiRule) -> Result<CiRule, ClientError> {
        self.send(Method::POST, "/sign-in/ci-rules", Some(rule)).await
    }

    /// `DELETE /sign-in/ci-rules/{name}`.
    pub async fn delete_ci_rule(&self, name: &str) -> Result<(), ClientError> {
        self.delete(&format!("/sign-in/ci-rules/{}", percent_encode(name))).await
    }

    /// `GET /session/totp`.
    pub async fn totp_status(&self) -> Result<TotpStatus, ClientError> {
        self.get("/session/totp").await
    }

    /// `POST /session/totp`.
    pub async fn begin_totp(&self, password: String) -> Result<TotpSecret, ClientError> {
        self.send(Method::POST, "/session/totp", Some(&TotpRequest { password })).await
    }

    /// `POST /session/totp/confirm`.
    pub async fn confirm_totp(&self, code: String) -> Result<RecoveryCodes, ClientError> {
        self.send(Method::POST, "/session/totp/confirm", Some(&TotpCode { code })).await
    }

    /// `POST /session/totp/disable`.
    pub async fn disable_totp(&self, code: String) -> Result<TotpStatus, ClientError> {
        self.send(Method::POST, "/session/totp/disable", Some(&TotpCode { code })).await
    }

    /// `DELETE /users/{name}/totp`.
    pub async fn reset_totp(&self, user: &str) -> Result<(), ClientError> {
        self.delete(&format!("/users/{}/totp", percent_encode(user))).await
    }

    /// Asks GitHub Actions for the job's OIDC token. `url` and `bearer` are what the runner passes in
    /// `ACTIONS_ID_TOKEN_REQUEST_URL` and `ACTIONS_ID_TOKEN_REQUEST_TOKEN`.
    pub async fn github_id_token(url: &str, bearer: &str, audience: &str) -> Result<String, ClientError> {
        let client = Self::new(url, &Trust::System, None)?;
        let display_url = url.split('?').next().unwrap_or_default();
        let separator = if url.contains('?') { '&' } else { '?' };
        let request = client.http.get(format!("{url}{separator}audience={}", percent_encode(audience)));
        let sent = request.bearer_auth(bearer).timeout(Duration::from_secs(30)).send().await;
        let response = sent.map_err(|error| unreachable(display_url, &error))?;
        let status = response.status();
        let body: serde_json::Value = response.json().await.unwrap_or_default();
        body["value"].as_str().map(str::to_owned).ok_or_else(|| ClientError::Unexpected {
            url: display_url.to_owned(),
            reason: format!("HTTP {status} without a token"),
        })
    }
}
