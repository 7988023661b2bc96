//! HTTP Basic authentication for the registry. The password is an API token or a host token; cookies are ignored.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::IntoResponse;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use host_proto::id::HostId;
use hosting_model::hosting::Host;
use model::{Role, TokenHash};
use server_base::clock;
use server_base::http::caller::Caller;
use store::AuditEntry;

use super::error::Error;
use crate::Context;

/// An authenticated client.
pub(super) enum Principal {
    User(Box<Caller>),
    Host(Box<Host>),
}

impl Principal {
    pub(super) async fn authenticate(context: &Context, parts: &mut Parts) -> Result<Self, Error> {
        let (user, password) = basic(parts).ok_or_else(Error::unauthorized)?;
        if let Ok(id) = user.parse::<HostId>() {
            let link = context.store.host_of_token(TokenHash::of(&password), clock::now()).await?;
            let host = link.map(|it| it.host).filter(|it| it.id == id).ok_or_else(Error::unauthorized)?;
            return Ok(Self::Host(Box::new(host)));
        }
        let bearer =
            HeaderValue::try_from(format!("Bearer {password}")).map_err(|_| Error::unauthorized())?;
        parts.headers.insert(header::AUTHORIZATION, bearer);
        parts.headers.remove(header::COOKIE);
        match Caller::from_request_parts(parts, context).await {
            Ok(caller) => Ok(Self::User(Box::new(caller))),
            Err(error) if error.clone().into_response().status() == StatusCode::UNAUTHORIZED => {
                Err(Error::unauthorized())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Whether a repository is in a user's scope. Hosts are authorized per image instead.
    pub(super) fn can_see(&self, repository: &str) -> bool {
        match self {
            Self::User(caller) => can_see_repository(caller, repository),
            Self::Host(_) => true,
        }
    }

    /// Operators may pull anything in their scope; a host may pull only the images that it runs or builds with.
    pub(super) async fn require_pull(
        &self,
        context: &Context,
        repository: &str,
        reference: &str,
    ) -> Result<(), Error> {
        match self {
            Self::User(caller) => {
                caller.require(Role::Operator)?;
                // Repositories share blobs, so the repository name alone does not authorize a digest.
                let is_limited = caller.scope().is_some() && reference.contains(':');
                if is_limited
                    && !context.store.image_contents(repository.to_owned(), None).await?.contains(reference)
                {
                    return Err(Error::not_found(
                        "BLOB_UNKNOWN",
                        format!("{reference:.80} not found in {repository}"),
                    ));
                }
                Ok(())
            }
            Self::Host(host) if super::pull::allows(context, &host.id, repository, reference).await? => {
                Ok(())
            }
            Self::Host(host) => Err(Error::denied(format!(
                "no replica, job or build on host {} uses {}",
                host.name,
                super::manifests::format_reference(repository, reference)
            ))),
        }
    }

    /// Only users may list repositories and tags, as on `/api/v1/images`.
    pub(super) fn require_list(&self) -> Result<(), Error> {
        match self {
            Self::User(_) => Ok(()),
            Self::Host(_) => Err(Error::denied("a host cannot list images")),
        }
    }

    /// Operators push anywhere in their scope; a host pushes to the repository that it is building.
    pub(super) async fn require_push(&self, context: &Context, repository: &str) -> Result<(), Error> {
        match self {
            Self::User(caller) => Ok(caller.require(Role::Operator)?),
            Self::Host(host) => {
                let builds = context.store.host_builds_repository(host.id.clone(), repository.to_owned());
                let message = format!("host {} has no running build for {repository}", host.name);
                builds.await?.then_some(()).ok_or_else(|| Error::denied(message))
            }
        }
    }

    pub(super) fn entry(&self, action: &'static str, object: String) -> AuditEntry {
        match self {
            Self::User(caller) => caller.entry(action, object),
            Self::Host(host) => {
                let mut entry = AuditEntry::system(clock::now(), action, object);
                entry.actor.name = format!("host {}", host.name);
                entry
            }
        }
    }
}

pub(super) fn can_see_repository(caller: &Caller, repository: &str) -> bool {
    caller.scope().is_none_or(|scope| scope.allows_repository(repository))
}

fn basic(parts: &Parts) -> Option<(String, String)> {
    let (scheme, encoded) = parts.headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let pair = String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (user, password) = pair.split_once(':').filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    Some((user.to_owned(), password.to_owned()))
}
