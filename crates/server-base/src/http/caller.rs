//! Who sent a request: a person with a session or a program with an API token. Handlers take a [`Caller`] as an
//! argument, ask it with `require` for the role that they need, and let it begin their entry of the audit trail.

use std::net::IpAddr;

use axum::extract::FromRequestParts;
use axum::http::Method;
use axum::http::request::Parts;
use model::{ApiToken, Labels, Role, Scope, Session, UserId};
use store::{Actor, ActorKind, AuditEntry};

use super::client_address::Client;
use super::context::Context;
use super::problem::ApiError;
use crate::auth::{Access, Presented, is_foreign};
use crate::clock;
use crate::secrets::Sealer;

/// Someone who was recognised; a write was proved to be meant.
#[derive(Debug, Clone)]
pub struct Caller {
    access: Access,
    presented: Presented,
    address: IpAddr,
    /// The server itself acts, under the token's label.
    is_server: bool,
}

/// In a request's extensions: the route's rule admits callers that have a scope. Without it they are refused.
#[derive(Debug, Clone, Copy)]
pub struct ScopesAdmitted;

impl Caller {
    /// An operator that stands for a task of this server. Put it in the extensions of a request that never leaves the process.
    pub fn of_server(name: String) -> std::io::Result<Self> {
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
            access: Access::Program(store::ApiAccess { token, role, scope: None }),
            presented: Presented::Bearer(crate::auth::SessionSecret::generate()?),
            address: std::net::Ipv4Addr::UNSPECIFIED.into(),
            is_server: true,
        })
    }

    /// Where the caller's role applies; `None`: everywhere.
    pub const fn scope(&self) -> Option<&Scope> {
        self.access.scope()
    }

    /// Whether the caller's role applies to a project.
    pub fn sees_project(&self, name: &str) -> bool {
        self.scope().is_none_or(|scope| scope.allows_project(name))
    }

    /// Whether it applies to a configuration.
    pub fn sees_config(&self, name: &str) -> bool {
        self.scope().is_none_or(|scope| scope.allows_config(name))
    }

    /// Whether it applies to a host with these labels.
    pub fn sees_host(&self, labels: &Labels) -> bool {
        self.scope().is_none_or(|scope| scope.allows_host(labels))
    }

    /// Whether it applies to an agent with these labels.
    pub fn sees_agent(&self, labels: &Labels) -> bool {
        self.scope().is_none_or(|scope| scope.allows_agent(labels))
    }

    /// Refuses a caller that has a scope. `what` is the subject of the message.
    pub fn require_unscoped(&self, what: &str) -> Result<(), ApiError> {
        match self.scope() {
            None => Ok(()),
            Some(_) => Err(ApiError::forbidden(format!(
                "{what} requires a role without a scope; `muster whoami` shows your scope"
            ))),
        }
    }

    /// What the caller may do.
    pub const fn role(&self) -> Role {
        match &self.access {
            Access::Person(session) => session.role,
            Access::Program(access) => access.role,
        }
    }

    /// Refuses whoever has a lesser role.
    pub fn require(&self, needed: Role) -> Result<(), ApiError> {
        if self.role() >= needed {
            return Ok(());
        }
        Err(ApiError::forbidden(format!("this requires the role {needed}; your role is {}", self.role())))
    }

    /// Replaces the hash of a text that may be masked with a keyed one for viewers, who could otherwise test guesses
    /// of the masked values offline. Equal hashes stay equal.
    pub fn mask_hash(&self, sealer: &Sealer, hash: &mut String) {
        if self.role() < Role::Operator && !hash.is_empty() {
            *hash = hex::encode(sealer.fingerprint("viewer-hash", hash.as_bytes()));
        }
    }

    /// For viewers, removes the end of a task's log from an error: the log requires the operator role.
    pub fn hide_task_output(&self, error: &mut Option<String>) {
        if let Some(error) = error.as_mut().filter(|_| self.role() < Role::Operator) {
            error.truncate(model::hosting::Task::without_output(error).len());
        }
    }

    /// For viewers, masks a task's command, whose arguments can hold secrets.
    pub fn mask_command(&self, command: &mut Option<String>) {
        if let Some(command) = command.as_mut().filter(|_| self.role() < Role::Operator) {
            agent_config::redact::MASK.clone_into(command);
        }
    }

    /// The user whose rights these are: the one who is logged in, or the API token's owner.
    pub fn user_name(&self) -> &str {
        match &self.access {
            Access::Person(session) => &session.user_name,
            Access::Program(access) => &access.token.owner,
        }
    }

    /// The number of that user, where it is known: an API token knows its owner by name.
    pub const fn user_id(&self) -> UserId {
        match &self.access {
            Access::Person(session) => session.user,
            Access::Program(_) => UserId(0),
        }
    }

    /// Who the author of a change is, in words: a user's name, or an API token's label and number.
    pub fn name(&self) -> String {
        match &self.access {
            Access::Person(session) => session.user_name.clone(),
            Access::Program(access) if self.is_server => access.token.label.clone(),
            Access::Program(access) => access.token.name(),
        }
    }

    /// The session of a person; refuses programs.
    pub fn session(&self) -> Result<&Session, ApiError> {
        match &self.access {
            Access::Person(session) => Ok(session),
            Access::Program(_) => Err(ApiError::forbidden("this requires a login session, not an API token")),
        }
    }

    /// Refuses programs where a way into the API is made that would outlive their token: docs/decisions/0016.
    pub fn require_person(&self) -> Result<(), ApiError> {
        match &self.access {
            Access::Person(_) => Ok(()),
            Access::Program(_) => Err(ApiError::forbidden(
                "this requires a login session: an API token cannot create credentials that would outlive it",
            )),
        }
    }

    /// The API token of a program.
    pub const fn api_token(&self) -> Option<&ApiToken> {
        match &self.access {
            Access::Person(_) => None,
            Access::Program(access) => Some(&access.token),
        }
    }

    /// What was shown.
    pub const fn presented(&self) -> &Presented {
        &self.presented
    }

    /// The beginning of an entry: now, by this caller, from its address. `action` is `noun.verb`, `object` is
    /// `noun/name`.
    pub fn entry(&self, action: &'static str, object: impl Into<String>) -> AuditEntry {
        let kind = match &self.access {
            Access::Person(_) => ActorKind::User,
            Access::Program(_) if self.is_server => ActorKind::System,
            Access::Program(_) => ActorKind::Token,
        };
        AuditEntry {
            at: clock::now(),
            actor: Actor { kind, name: self.name() },
            address: if self.is_server { String::new() } else { self.address.to_string() },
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
        // Something around the handler may have asked already.
        if let Some(known) = parts.extensions.get::<Self>() {
            return Ok(known.clone());
        }
        let Client { address, secure: _ } = Client::from_request_parts(parts, context).await?;
        let presented = Presented::find(&parts.headers).ok_or_else(ApiError::not_logged_in)?;
        let access = Access::of(&context.store, &presented, clock::now()).await?;
        let access = access.ok_or_else(ApiError::not_logged_in)?;
        let is_read = matches!(parts.method, Method::GET | Method::HEAD);
        if !is_read && !presented.may_write(&parts.headers) {
            return Err(ApiError::csrf());
        }
        let by_itself = matches!(presented, Presented::Cookie(_));
        if !is_read && by_itself && is_foreign(&parts.headers, &context.about.public_url) {
            return Err(ApiError::foreign());
        }
        let caller = Self { access, presented, address: address.ip(), is_server: false };
        if parts.extensions.get::<ScopesAdmitted>().is_none() {
            caller.require_unscoped("this")?;
        }
        parts.extensions.insert(caller.clone());
        Ok(caller)
    }
}
