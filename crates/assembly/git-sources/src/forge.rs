//! The API of the forge that hosts a source's repository. The token goes only to URLs that are built here: no redirect
//! is followed, and no link in a response.

pub(super) mod checks;
mod github;
mod gitlab;
pub(super) mod requests;
pub(super) mod setup;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use hosting_api::services::git::{ForgeSettings, SourceSettings};
use hosting_model::states::ForgeKind;
use http::{HeaderMap, Method, StatusCode, header};
use serde::de::DeserializeOwned;
use serde_json::Value;
use server_base::http::outgoing;
use server_base::{clock, lock};
use tokio::time::Instant;

use self::checks::Check;

/// The statuses of all sources begin with this. They are no checks, or staging and production would wait for each other.
const OWN_PREFIX: &str = "muster/";
/// Gitea's largest page by default.
const PAGE_SIZE: usize = 50;
const MAX_PAGES: usize = 40;
const MAX_RESPONSE_BYTES: usize = 16 << 20;
/// GitHub asks for at least this pause if a response names none.
const DEFAULT_PAUSE: Duration = Duration::from_mins(1);
const MAX_PAUSE: Duration = Duration::from_hours(1);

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

/// One repository on its forge. Clones share the pause after a rate limit.
#[derive(Clone)]
pub(super) struct Forge {
    kind: ForgeKind,
    /// The repository's URL in the API.
    api: String,
    token: String,
    ca: Option<String>,
    paused_until: Arc<Mutex<Option<Instant>>>,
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
            paused_until: Arc::default(),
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
            // Some of Gitea's lists have no `Link`, and its pages can be configured to be smaller.
            let may_have_next = if self.kind == ForgeKind::Gitea { !items.is_empty() } else { has_next };
            all.extend(items);
            if !may_have_next {
                return Ok(all);
            }
        }
        Err(ForgeError::Malformed)
    }

    /// `path` follows the repository's URL.
    async fn request(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Page, ForgeError> {
        if lock(&self.paused_until).is_some_and(|until| Instant::now() < until) {
            return Err(ForgeError::RateLimited);
        }
        let _hold = server_base::simulation::hold_clock();
        let unreachable = |error| ForgeError::Unreachable(outgoing::describe(error));
        let client = outgoing::client_trusting(self.api.starts_with("https:"), self.ca.as_deref());
        let request = client.map_err(ForgeError::Unreachable)?.request(method, format!("{}{path}", self.api));
        let request = request
            .bearer_auth(&self.token)
            .header(header::USER_AGENT, "muster")
            .header(header::ACCEPT, "application/json");
        let request = match body {
            Some(body) => request.json(body),
            None => request,
        };
        let mut response = request.send().await.map_err(unreachable)?;
        if let Some(pause) = rate_limit(response.status(), response.headers()) {
            *lock(&self.paused_until) = Some(Instant::now() + pause);
            return Err(ForgeError::RateLimited);
        }
        match response.status() {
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
        let mut links = response.headers().get_all(header::LINK).iter().filter_map(|link| link.to_str().ok());
        let has_next = links.any(|link| link.contains("rel=\"next\""));
        let mut bytes = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(unreachable)? {
            bytes.extend(chunk);
            if bytes.len() > MAX_RESPONSE_BYTES {
                return Err(ForgeError::Malformed);
            }
        }
        Ok(Page { body: serde_json::from_slice(&bytes).map_err(|_| ForgeError::Malformed)?, has_next })
    }
}

/// How long to pause, if a response says that a limit is reached. GitHub also says so with 403.
fn rate_limit(status: StatusCode, headers: &HeaderMap) -> Option<Duration> {
    let number = |name: &str| headers.get(name)?.to_str().ok()?.parse::<u64>().ok();
    let is_used_up = number("x-ratelimit-remaining") == Some(0);
    let retry_after = number("retry-after");
    let is_limit = status == StatusCode::TOO_MANY_REQUESTS
        || (status == StatusCode::FORBIDDEN && (is_used_up || retry_after.is_some()));
    let now = u64::try_from(clock::wall().0 / 1000).unwrap_or_default();
    let until_reset =
        if is_used_up { number("x-ratelimit-reset").map(|at| at.saturating_sub(now)) } else { None };
    let pause = retry_after.or(until_reset).map_or(DEFAULT_PAUSE, Duration::from_secs);
    is_limit.then_some(pause.clamp(Duration::from_secs(1), MAX_PAUSE))
}
