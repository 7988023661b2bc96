//! The authenticated sender of a request: a user with a session, or a client with an API token. Handlers take a
//! `Caller` as an extractor, check its role with `require`, and start their audit entry from it.

use std::net::IpAddr;

use axum::extract::{FromRequestParts, MatchedPath};
use axum::http::request::Parts;
use axum::http::{Method, header};
use model::{ApiToken, Labels, Role, Scope, Session, UserId};
use store::{Actor, ActorKind, AuditEntry};

use super::client_address::Client;
use super::context::Context;
use super::openapi::BASE;
use super::problem::ApiError;
use crate::auth::{Access, PresentedSecret, is_cross_origin};
use crate::clock;
use crate::secrets::Sealer;

/// An authenticated caller. Writes have passed the CSRF checks.
#[derive(Debug, Clone)]
pub struct Caller {
    access: Access,
    presented: PresentedSecret,
    address: IpAddr,
    /// Set for an unattended actor, which is named by the token's label: the effects that a person has approved for it.
    approved: Option<Vec<String>>,
}

/// Request extension that marks a route as open to scoped callers. Without it they are rejected.
#[derive(Debug, Clone, Copy)]
pub struct AllowScopedCallers;

impl Caller {
    /// Creates an operator identity for a task that acts without a person, and confirms only the `approved` effects.
    /// Put it in the extensions of a request that never leaves the process.
    pub fn unattended(name: String, scope: Option<Scope>, approved: Vec<String>) -> std::io::Result<Self> {
        let role = Role::Operator;
        let token = ApiToken {
            id: model::ApiTokenId(0),
            owner: name.clone(),
            label: name,
            role,
            scope: None,
            created_at: clock::now(),
            expires_at: None,
            revoked_at: None,
            last_used_at: None,
        };
        Ok(Self {
            access: Access::ApiToken(store::ApiAccess { token, role, scope }),
            presented: PresentedSecret::Bearer(crate::auth::SessionSecret::generate()?),
            address: std::net::Ipv4Addr::UNSPECIFIED.into(),
            approved: Some(approved),
        })
    }

    /// Whether the server acts without a person. A script with an API token acts for its owner, and is not unattended.
    pub const fn is_unattended(&self) -> bool {
        self.approved.is_some()
    }

    /// Whether a request by this caller confirms the effect with this ID.
    pub fn confirms(&self, effect: &str) -> bool {
        self.approved.as_ref().is_none_or(|approved| approved.iter().any(|it| it == effect))
    }

    /// The scope of the caller's role, or `None` if it is unrestricted.
    pub const fn scope(&self) -> Option<&Scope> {
        self.access.scope()
    }

    /// Whether the caller's role applies to a project.
    pub fn can_access_project(&self, name: &str) -> bool {
        self.scope().is_none_or(|scope| scope.allows_project(name))
    }

    /// Whether the caller's role applies to a configuration.
    pub fn can_access_config(&self, name: &str) -> bool {
        self.scope().is_none_or(|scope| scope.allows_config(name))
    }

    /// Whether the caller's role applies to a host with these labels.
    pub fn can_access_host(&self, labels: &Labels) -> bool {
        self.scope().is_none_or(|scope| scope.allows_host(labels))
    }

    /// Whether the caller's role applies to an agent with these labels.
    pub fn can_access_agent(&self, labels: &Labels) -> bool {
        self.scope().is_none_or(|scope| scope.allows_agent(labels))
    }

    /// Rejects a scoped caller. `operation` is the subject of the error message.
    pub fn require_unscoped(&self, operation: &str) -> Result<(), ApiError> {
        match self.scope() {
            None => Ok(()),
            Some(_) => Err(ApiError::forbidden(format!(
                "{operation} requires a role without a scope; `muster whoami` shows your scope"
            ))),
        }
    }

    pub const fn role(&self) -> Role {
        match &self.access {
            Access::Session(session) => session.role,
            Access::ApiToken(access) => access.role,
        }
    }

    /// Rejects a caller with a lower role.
    pub fn require(&self, required: Role) -> Result<(), ApiError> {
        if self.role() >= required {
            return Ok(());
        }
        Err(ApiError::forbidden(format!("this requires the role {required}; your role is {}", self.role())))
    }

    /// Replaces the hash of a text that may be masked with a keyed one for viewers, who could otherwise test guesses
    /// of the masked values offline. Equal hashes stay equal.
    pub fn mask_hash(&self, sealer: &Sealer, hash: &mut String) {
        if self.role() < Role::Operator && !hash.is_empty() {
            *hash = hex::encode(sealer.fingerprint("viewer-hash", hash.as_bytes()));
        }
    }

    /// For viewers, masks a task's command, whose arguments can hold secrets.
    pub fn mask_command(&self, command: &mut Option<String>) {
        if let Some(command) = command.as_mut().filter(|_| self.role() < Role::Operator) {
            redact::MASK.clone_into(command);
        }
    }

    /// The logged-in user, or the API token's owner.
    pub fn user_name(&self) -> &str {
        match &self.access {
            Access::Session(session) => &session.user_name,
            Access::ApiToken(access) => &access.token.owner,
        }
    }

    /// The user's id, or 0 for an API token, which knows its owner only by name.
    pub const fn user_id(&self) -> UserId {
        match &self.access {
            Access::Session(session) => session.user,
            Access::ApiToken(_) => UserId(0),
        }
    }

    /// The name recorded as the author of a change: a username, or an API token's label and id.
    pub fn name(&self) -> String {
        match &self.access {
            Access::Session(session) => session.user_name.clone(),
            Access::ApiToken(access) if self.is_unattended() => access.token.label.clone(),
            Access::ApiToken(access) => access.token.name(),
        }
    }

    /// Returns the login session. Rejects API tokens.
    pub fn session(&self) -> Result<&Session, ApiError> {
        match &self.access {
            Access::Session(session) => Ok(session),
            Access::ApiToken(_) => {
                Err(ApiError::forbidden("this requires a login session, not an API token"))
            }
        }
    }

    /// Rejects API tokens where a credential is created that would outlive them; see docs/decisions/0016.
    pub fn require_session(&self) -> Result<(), ApiError> {
        match &self.access {
            Access::Session(_) => Ok(()),
            Access::ApiToken(_) => Err(ApiError::forbidden(
                "this requires a login session: an API token cannot create credentials that would outlive it",
            )),
        }
    }

    /// The API token, if the caller used one.
    pub const fn api_token(&self) -> Option<&ApiToken> {
        match &self.access {
            Access::Session(_) => None,
            Access::ApiToken(access) => Some(&access.token),
        }
    }

    /// The secret that the request carried.
    pub const fn presented(&self) -> &PresentedSecret {
        &self.presented
    }

    /// Starts an audit entry with the current time, this caller and its address. `action` is `noun.verb`, and `object`
    /// is `noun/name`.
    pub fn entry(&self, action: &'static str, object: impl Into<String>) -> AuditEntry {
        let kind = match &self.access {
            Access::Session(_) => ActorKind::User,
            Access::ApiToken(_) if self.is_unattended() => ActorKind::System,
            Access::ApiToken(_) => ActorKind::Token,
        };
        AuditEntry {
            at: clock::now(),
            actor: Actor { kind, name: self.name() },
            address: if self.is_unattended() { String::new() } else { self.address.to_string() },
            action,
            object: object.into(),
            before: None,
            after: None,
            event: None,
        }
    }
}

impl<S: AsRef<Context> + Sync> FromRequestParts<S> for Caller {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let context = state.as_ref();
        // Middleware may have authenticated the request already.
        if let Some(cached) = parts.extensions.get::<Self>() {
            if cached.is_unattended() && parts.extensions.get::<AllowScopedCallers>().is_none() {
                cached.require_unscoped("this")?;
            }
            return Ok(cached.clone());
        }
        let Client { address, secure: _ } = Client::from_request_parts(parts, context).await?;
        let presented = PresentedSecret::find(&parts.headers).ok_or_else(ApiError::not_logged_in)?;
        let access = Access::authenticate(&context.store, &presented, clock::now()).await?;
        let access = access.ok_or_else(ApiError::not_logged_in)?;
        access.require_second_factor(parts)?;
        let is_read = matches!(parts.method, Method::GET | Method::HEAD);
        if !is_read && !presented.may_write(&parts.headers) && !is_browser_sign_out(parts) {
            return Err(ApiError::csrf());
        }
        let is_cookie = matches!(presented, PresentedSecret::Cookie(_));
        if !is_read && is_cookie && is_cross_origin(&parts.headers, &context.info.public_url) {
            return Err(ApiError::cross_origin());
        }
        let caller = Self { access, presented, address: address.ip(), approved: None };
        if parts.extensions.get::<AllowScopedCallers>().is_none() {
            caller.require_unscoped("this")?;
        }
        parts.extensions.insert(caller.clone());
        Ok(caller)
    }
}

/// A tab's CSRF token is outdated once another tab has signed in, and it must still be able to sign out. The origin
/// that the browser sends is checked in any case.
fn is_browser_sign_out(parts: &Parts) -> bool {
    let route = parts.extensions.get::<MatchedPath>().and_then(|path| path.as_str().strip_prefix(BASE));
    parts.method == Method::DELETE && route == Some("/session") && parts.headers.contains_key(header::ORIGIN)
}
