//! The API of the forge that hosts a source's repository. The token goes only to URLs that are built here: no redirect
//! is followed, and no link in a response.

pub(super) mod checks;
mod github;
mod gitlab;
pub(super) mod requests;
mod session;
pub(super) mod setup;

use std::sync::{Arc, Mutex};

use hosting_api::services::git::{ForgeSettings, SourceSettings};
use hosting_model::states::ForgeKind;
use http::{HeaderValue, Method, StatusCode, header};
use model::WallTime;
use serde::de::DeserializeOwned;
use serde_json::Value;
use server_base::http::outgoing;
use server_base::{clock, lock};

use self::checks::Check;
use self::session::{Answer, Session};

/// The statuses of all sources begin with this. They are no checks, or staging and production would wait for each other.
const OWN_PREFIX: &str = "muster/";
/// Gitea's largest page by default.
const PAGE_SIZE: usize = 50;
const MAX_PAGES: usize = 40;
const MAX_RESPONSE_BYTES: usize = 16 << 20;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum ForgeError {
    #[error("the forge cannot be reached: {0}")]
    Unreachable(String),
    #[error("the forge's rate limit is used up")]
    RateLimited,
    #[error("the forge refused the token; it may have expired")]
    Unauthorized,
    #[error("the token lacks a permission")]
    Forbidden,
    #[error("the repository has moved; set the source again with its new URL")]
    Moved,
    #[error("the forge answered {0}")]
    Status(StatusCode),
    #[error("the forge's answer is not what its API defines")]
    Malformed,
}

impl ForgeError {
    /// Whether the same request would always fail.
    pub(super) fn is_permanent(&self) -> bool {
        matches!(self, Self::Status(status) if status.is_client_error() && *status != StatusCode::CONFLICT)
    }
}

/// A status for a commit.
#[derive(Debug)]
pub(super) struct CommitStatus<'a> {
    pub(super) commit: &'a str,
    pub(super) branch: &'a str,
    /// Its name, without the prefix.
    pub(super) context: String,
    pub(super) state: StatusState,
    pub(super) description: &'a str,
    pub(super) link: String,
    /// Whether a pipeline may still be about to start for the commit.
    pub(super) may_get_pipeline: bool,
    pub(super) is_preview: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StatusState {
    Waiting,
    Running,
    Success,
    Failure,
    Cancelled,
}

/// What became of a status.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Posted {
    Now,
    /// It would disturb the commit's CI.
    NotYet,
    /// It would change the result of the commit's CI.
    Never,
}

/// One repository on its forge. Clones share their session.
#[derive(Clone)]
pub(super) struct Forge {
    kind: ForgeKind,
    /// The repository's URL in the API.
    api: String,
    token: String,
    ca: Option<String>,
    session: Arc<Mutex<Session>>,
}

struct Page {
    body: Value,
    has_next: bool,
}

impl Forge {
    /// `None` if the forge's kind is not known, or the URL names no repository on it.
    pub(super) fn new(source: &SourceSettings, settings: &ForgeSettings, token: &str) -> Option<Self> {
        let kind = ForgeKind::of(settings.kind.as_deref()?)?;
        Some(Self {
            kind,
            api: setup::api_url(kind, &source.url, settings.url.as_deref())?,
            token: token.to_owned(),
            ca: source.ca.as_deref().map(model::text::pem),
            session: Arc::default(),
        })
    }

    /// The latest result of each of a commit's checks. One on `branch` counts before those on other branches, where a
    /// job may be skipped. `required` says which ones must not be overlooked.
    pub(super) async fn checks(
        &self,
        commit: &str,
        branch: &str,
        required: &[String],
    ) -> Result<Vec<Check>, ForgeError> {
        let mut checks = match self.kind {
            ForgeKind::GitHub => github::checks(self, commit, branch, required).await?,
            ForgeKind::Gitea => github::statuses(self, commit).await?,
            ForgeKind::GitLab => gitlab::checks(self, commit, branch).await?,
        };
        checks.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(checks)
    }

    pub(super) async fn post_status(&self, status: &CommitStatus<'_>) -> Result<Posted, ForgeError> {
        match self.kind {
            ForgeKind::GitHub | ForgeKind::Gitea => {
                github::post_status(self, status).await.map(|()| Posted::Now)
            }
            ForgeKind::GitLab => gitlab::post_status(self, status).await,
        }
    }

    /// Reads every page of a list. It is the body's field `key`, or else the body.
    async fn list<T: DeserializeOwned>(&self, path: &str, key: Option<&str>) -> Result<Vec<T>, ForgeError> {
        let separator = if path.contains('?') { '&' } else { '?' };
        let size = if self.kind == ForgeKind::Gitea { "limit" } else { "per_page" };
        let mut all = Vec::new();
        for number in 1..=MAX_PAGES {
            let url = format!("{path}{separator}{size}={PAGE_SIZE}&page={number}");
            let Page { body, has_next } = self.request(Method::GET, &url, None).await?;
            // Gitea has `null` for an empty list.
            let items = match key {
                Some(key) => body.get(key).cloned().ok_or(ForgeError::Malformed)?,
                None => body,
            };
            let items: Option<Vec<T>> = serde_json::from_value(items).map_err(|_| ForgeError::Malformed)?;
            let items = items.unwrap_or_default();
            let may_have_next = match self.kind {
                // Some of its lists have no `Link`, and its pages can be configured to be smaller.
                ForgeKind::Gitea => !items.is_empty(),
                // A cached page that is full can have gained a next one.
                ForgeKind::GitHub => has_next || items.len() == PAGE_SIZE,
                ForgeKind::GitLab => has_next,
            };
            all.extend(items);
            if !may_have_next {
                return Ok(all);
            }
        }
        Err(ForgeError::Malformed)
    }

    /// When the token expires, if an answer has said so. Only GitHub's do.
    pub(super) fn token_expires_at(&self) -> Option<WallTime> {
        lock(&self.session).token_expires_at
    }

    /// Makes one request, for a source that may have no other reason to make one before its token expires.
    pub(super) async fn probe_token(&self) {
        if self.kind == ForgeKind::GitHub {
            // Any later answer has the date too.
            let _ = self.request(Method::GET, "", None).await;
        }
    }

    /// `path` follows the repository's URL.
    async fn request(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Page, ForgeError> {
        if lock(&self.session).is_paused() {
            return Err(ForgeError::RateLimited);
        }
        // GitHub does not count an answer of 304 against its limit.
        let is_conditional = self.kind == ForgeKind::GitHub && method == Method::GET;
        let cached = if is_conditional { lock(&self.session).cached(path) } else { None };
        let etag = cached.as_ref().and_then(|cached| cached.headers.get(header::ETAG));
        let mut answer = Arc::new(self.send(method, path, body, etag).await?);
        lock(&self.session).observe(&answer, clock::wall())?;
        match cached {
            Some(cached) if answer.status == StatusCode::NOT_MODIFIED => answer = cached,
            _ if is_conditional => lock(&self.session).cache(path, &answer),
            _ => {}
        }
        match answer.status {
            StatusCode::UNAUTHORIZED => return Err(ForgeError::Unauthorized),
            StatusCode::FORBIDDEN => return Err(ForgeError::Forbidden),
            StatusCode::MOVED_PERMANENTLY
            | StatusCode::TEMPORARY_REDIRECT
            | StatusCode::PERMANENT_REDIRECT => {
                return Err(ForgeError::Moved);
            }
            status if !status.is_success() => return Err(ForgeError::Status(status)),
            _ => {}
        }
        let mut links = answer.headers.get_all(header::LINK).iter().filter_map(|link| link.to_str().ok());
        let has_next = links.any(|link| link.contains("rel=\"next\""));
        Ok(Page { body: serde_json::from_slice(&answer.body).map_err(|_| ForgeError::Malformed)?, has_next })
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        etag: Option<&HeaderValue>,
    ) -> Result<Answer, ForgeError> {
        let _hold = server_base::simulation::hold_clock();
        let unreachable = |error| ForgeError::Unreachable(outgoing::describe(error));
        let client = outgoing::client_trusting(self.api.starts_with("https:"), self.ca.as_deref());
        let mut request = client
            .map_err(ForgeError::Unreachable)?
            .request(method, format!("{}{path}", self.api))
            .bearer_auth(&self.token)
            .header(header::USER_AGENT, "muster")
            .header(header::ACCEPT, "application/json");
        if let Some(etag) = etag {
            request = request.header(header::IF_NONE_MATCH, etag.clone());
        }
        if let Some(body) = body {
            request = request.json(body);
        }
        let mut response = request.send().await.map_err(unreachable)?;
        let mut answer =
            Answer { status: response.status(), headers: response.headers().clone(), body: Vec::new() };
        while let Some(chunk) = response.chunk().await.map_err(unreachable)? {
            answer.body.extend(chunk);
            if answer.body.len() > MAX_RESPONSE_BYTES {
                return Err(ForgeError::Malformed);
            }
        }
        Ok(answer)
    }
}
