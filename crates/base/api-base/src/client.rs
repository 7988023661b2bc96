//! The typed API client used by the CLI and the tests. TLS trust is configured in `trust`. Errors distinguish an error
//! response, an unreachable server and an untrusted certificate.

mod access;
mod alerts;
mod holds;
mod mask;
pub mod path;
mod scopes;
mod status;
mod trust;
mod webhooks;

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use mask::masked;
use model::release;
pub use path::{percent_encode, with_query};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::header::HeaderMap;
use reqwest::{Method, RequestBuilder};
use serde::Serialize;
use serde::de::DeserializeOwned;
pub use trust::{Trust, presented_keys};

use crate::problem::Problem;
use crate::session::{Login, Session};

/// Called with one line per request and response, with secrets masked.
pub type Trace = fn(&str);

/// Called for each response of a server that is older than this build, with its version if it states one.
pub type OnOlderServer = fn(Option<&str>);

/// A client for one server's API.
#[derive(Clone)]
pub struct Client {
    http: reqwest::Client,
    pub base: String,
    token: Option<String>,
    credential: Option<Credential>,
    trace: Option<Trace>,
    on_older_server: Option<OnOlderServer>,
}

/// The source of a client's token, for the error message when it is rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Credential {
    /// A description, such as `the token in MUSTER_TOKEN`.
    pub description: String,
    /// What to do when the server rejects it.
    pub hint: String,
}

/// An error from an API call.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The server responded with problem details.
    #[error("{}", .0.detail)]
    Problem(Box<Problem>),
    /// The server rejected the token.
    #[error("{url} rejected {name}: it is invalid, expired or revoked")]
    Credential {
        /// The server's URL.
        url: String,
        /// A description of the token's source.
        name: String,
        /// Suggested remedy.
        advice: String,
    },
    /// The connection failed or broke. Retrying may help.
    #[error("cannot reach {url}: {reason}")]
    Unreachable {
        /// The requested URL.
        url: String,
        /// The innermost cause.
        reason: String,
    },
    /// The server's certificate is not trusted.
    #[error("the certificate of {url} is not trusted: {reason}")]
    Untrusted {
        /// The requested URL.
        url: String,
        /// The TLS error.
        reason: String,
    },
    /// The response is not from a Muster server, or is from a much newer one.
    #[error("unexpected response from {url}: {reason}")]
    Unexpected {
        /// The requested URL.
        url: String,
        /// What was wrong with the response.
        reason: String,
    },
    /// The URL is invalid, has a scheme other than http or https, or includes a username.
    #[error("invalid server URL {0:?}; use http://… or https://…, without a username")]
    Url(String),
}

impl ClientError {
    /// Whether the server is unreachable or unavailable, as during a restart or a change of leader.
    pub fn is_outage(&self) -> bool {
        matches!(self, Self::Unreachable { .. }) || self.status() == Some(503)
    }

    /// Returns the HTTP status, if the server responded.
    pub fn status(&self) -> Option<u16> {
        match self {
            Self::Problem(problem) => Some(problem.status),
            Self::Credential { .. } => Some(401),
            _ => None,
        }
    }
}

/// A response body with its status and ETag.
#[derive(Debug, Clone)]
pub struct TaggedResponse<T> {
    /// The HTTP status.
    pub status: u16,
    /// The ETag, to pass as `if_match` in a later change.
    pub etag: Option<String>,
    /// The body.
    pub value: T,
}

/// Resolves names for reqwest with `outbound::dns`.
#[derive(Debug)]
struct DnsResolver;

impl Resolve for DnsResolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let found = outbound::dns::addresses(name.as_str()).await?;
            // reqwest takes the port from the URL.
            Ok(Box::new(found.into_iter().map(|address| SocketAddr::new(address, 0))) as Addrs)
        })
    }
}

/// A stream of change notifications. On each one, the caller should reload its data.
#[derive(Debug)]
pub struct ChangeStream(reqwest::Response);

impl ChangeStream {
    /// Waits for a change, skipping keep-alives. Returns `false` if the stream ended.
    pub async fn changed(&mut self) -> bool {
        while let Ok(Some(chunk)) = self.0.chunk().await {
            if chunk.windows(6).any(|window| window == b"event:") {
                return true;
            }
        }
        false
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("base", &self.base).finish_non_exhaustive()
    }
}

impl Client {
    /// A client for the server at `base` (scheme, host, port). `token` is sent as a bearer token.
    pub fn new(base: &str, trust: &Trust, token: Option<String>) -> Result<Self, ClientError> {
        let invalid_url = || ClientError::Url(crate::redact_userinfo(base));
        let url = reqwest::Url::parse(base).map_err(|_| invalid_url())?;
        let has_user = !url.username().is_empty() || url.password().is_some();
        if !matches!(url.scheme(), "http" | "https") || url.host_str().is_none() || has_user {
            return Err(invalid_url());
        }
        // Loading the system roots needs a process-wide crypto provider. One that is already installed is kept.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let builder = reqwest::Client::builder()
            .dns_resolver(DnsResolver)
            // WebSocket upgrades need HTTP/1.1.
            .http1_only()
            .connect_timeout(Duration::from_secs(10))
            .redirect(reqwest::redirect::Policy::none());
        // The default would reset an exec session or tunnel whose remote end does not read for 30 seconds.
        #[cfg(target_os = "linux")]
        let builder = builder.tcp_user_timeout(None);
        let builder = match trust.tls().map_err(|e| unreachable(base, &e))? {
            Some(tls) => builder.tls_backend_preconfigured(tls),
            None => builder,
        };
        let http = builder.build().map_err(|e| unreachable(base, &e))?;
        let base = base.trim_end_matches('/').to_owned();
        Ok(Self { http, base, token, credential: None, trace: None, on_older_server: None })
    }

    /// Passes every request and response to `trace`.
    #[must_use]
    pub fn with_trace(mut self, trace: Option<Trace>) -> Self {
        self.trace = trace;
        self
    }

    #[must_use]
    pub fn on_older_server(mut self, notify: Option<OnOlderServer>) -> Self {
        self.on_older_server = notify;
        self
    }

    /// Replaces the token.
    #[must_use]
    pub fn with_token(mut self, token: Option<String>) -> Self {
        self.token = token;
        self
    }

    /// Sets the token's source, so that an error can identify which token was rejected.
    #[must_use]
    pub fn with_credential(mut self, credential: Option<Credential>) -> Self {
        self.credential = credential;
        self
    }

    /// The server's URL without a final slash.
    pub fn base(&self) -> &str {
        &self.base
    }

    /// `POST /session`.
    pub async fn login(&self, login: &Login) -> Result<Session, ClientError> {
        self.send(Method::POST, "/session", Some(login)).await
    }

    /// `GET /session`.
    pub async fn session(&self) -> Result<Session, ClientError> {
        self.get("/session").await
    }

    /// `DELETE /session`.
    pub async fn logout(&self) -> Result<(), ClientError> {
        self.delete("/session").await
    }

    /// Returns the server's time, to the second, from the `Date` header of `GET /healthz`.
    pub async fn server_time(&self) -> Result<std::time::SystemTime, ClientError> {
        self.emit_trace(|| format!("> GET {}/healthz", self.base));
        let request = self.http.get(format!("{}/healthz", self.base)).timeout(Duration::from_secs(10));
        let response = request.send().await.map_err(|error| unreachable(&self.base, &error))?;
        let date = response.headers().get("date").and_then(|date| date.to_str().ok());
        date.and_then(|date| httpdate::parse_http_date(date).ok()).ok_or_else(|| ClientError::Unexpected {
            url: self.base.clone(),
            reason: "missing or invalid Date header".to_owned(),
        })
    }

    /// `GET /cluster`.
    pub async fn cluster(&self) -> Result<crate::cluster::Cluster, ClientError> {
        self.get("/cluster").await
    }

    /// `GET /events`: change notifications.
    pub async fn events(&self) -> Result<ChangeStream, ClientError> {
        let request = self.request(Method::GET, "/events").header("accept", "text/event-stream");
        self.execute("/events", request).await.map(ChangeStream)
    }

    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.emit_trace(|| format!("> {method} {}/api/v1{path}", self.base));
        let request = self.http.request(method, format!("{}/api/v1{path}", self.base));
        match &self.token {
            Some(token) => {
                self.emit_trace(|| "> authorization: Bearer ***".to_owned());
                request.bearer_auth(token)
            }
            None => request,
        }
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        self.send(Method::GET, path, None::<&()>).await
    }

    pub async fn post<B: Serialize, T: DeserializeOwned>(
        &self,
        path: &str,
        body: &B,
    ) -> Result<T, ClientError> {
        self.send(Method::POST, path, Some(body)).await
    }

    pub async fn send<B: Serialize, T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<&B>,
    ) -> Result<T, ClientError> {
        let request = self.request(method, path).timeout(Duration::from_secs(60));
        let request = match body {
            Some(body) => {
                self.emit_trace(|| format!("> {}", masked(&serde_json::to_string(body).unwrap_or_default())));
                request.json(body)
            }
            None => request,
        };
        self.read(path, request).await
    }

    /// Sends a request and returns the body with its status and ETag.
    pub async fn exchange<B: Serialize, T: DeserializeOwned>(
        &self,
        (method, path): (Method, &str),
        if_match: Option<&str>,
        body: Option<&B>,
    ) -> Result<TaggedResponse<T>, ClientError> {
        let mut request = self.request(method, path).timeout(Duration::from_secs(60));
        if let Some(etag) = if_match {
            request = request.header("if-match", etag);
        }
        if let Some(body) = body {
            self.emit_trace(|| format!("> {}", masked(&serde_json::to_string(body).unwrap_or_default())));
            request = request.json(body);
        }
        let response = self.execute(path, request).await?;
        let status = response.status().as_u16();
        let etag = response.headers().get("etag").and_then(|etag| etag.to_str().ok()).map(str::to_owned);
        let body = self.body(response).await?;
        let text: &[u8] = if body.is_empty() { b"null" } else { &body };
        let value = serde_json::from_slice(text).map_err(|e| self.unexpected(path, e.to_string()))?;
        Ok(TaggedResponse { status, etag, value })
    }

    pub async fn delete(&self, path: &str) -> Result<(), ClientError> {
        let request = self.request(Method::DELETE, path).timeout(Duration::from_secs(60));
        self.execute(path, request).await.map(drop)
    }

    pub async fn read<T: DeserializeOwned>(
        &self,
        path: &str,
        request: RequestBuilder,
    ) -> Result<T, ClientError> {
        let body = self.body(self.execute(path, request).await?).await?;
        serde_json::from_slice(&body).map_err(|e| self.unexpected(path, e.to_string()))
    }

    pub async fn body(&self, response: reqwest::Response) -> Result<Vec<u8>, ClientError> {
        let body = response.bytes().await.map_err(|e| unreachable(&self.base, &e))?;
        self.emit_trace(|| format!("< {}", masked(&String::from_utf8_lossy(&body))));
        Ok(body.into())
    }

    pub async fn execute(
        &self,
        path: &str,
        request: RequestBuilder,
    ) -> Result<reqwest::Response, ClientError> {
        let response = request.send().await.map_err(|e| unreachable(&self.base, &e))?;
        let status = response.status();
        self.emit_trace(|| format!("< {status}"));
        self.check_version(response.headers());
        if status.is_success() {
            return Ok(response);
        }
        let body = self.body(response).await?;
        match (serde_json::from_slice::<Problem>(&body), &self.credential) {
            (Ok(_), Some(Credential { description: name, hint: advice })) if status.as_u16() == 401 => {
                let (name, advice) = (name.clone(), advice.clone());
                Err(ClientError::Credential { url: self.base.clone(), name, advice })
            }
            (Ok(problem), _) => Err(ClientError::Problem(Box::new(problem))),
            (Err(_), _) => {
                let reason = match plain_text_body(&body) {
                    Some(text) => format!("HTTP {}: {text}", status.as_u16()),
                    None => format!("HTTP {status} without problem details"),
                };
                Err(self.unexpected(path, reason))
            }
        }
    }

    pub fn unexpected(&self, path: &str, reason: String) -> ClientError {
        ClientError::Unexpected { url: format!("{}/api/v1{path}", self.base), reason }
    }

    fn check_version(&self, headers: &HeaderMap) {
        let Some(notify) = self.on_older_server else { return };
        let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let version = header(release::HEADER);
        let is_older = match version {
            Some(version) => release::is_older(version),
            // Servers before 0.3.0 state none. Neither does a proxy's error page, but that is not JSON.
            None => header("content-type").is_some_and(|kind| kind.contains("json")),
        };
        if is_older {
            notify(version);
        }
    }

    fn emit_trace(&self, line: impl FnOnce() -> String) {
        if let Some(trace) = self.trace {
            trace(&line());
        }
    }
}

/// Returns a non-Muster response's body if it is one short line of plain text, such as a hint about the port's scheme.
fn plain_text_body(body: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(body).ok()?.trim();
    let is_plain = !text.is_empty() && text.len() <= 200 && !text.contains(['<', '{']);
    (is_plain && !text.chars().any(char::is_control)).then_some(text)
}

pub fn unreachable(url: &str, error: &(dyn std::error::Error + 'static)) -> ClientError {
    let mut reason = String::new();
    match find_root_cause(error, &mut reason) {
        Some(cause) => ClientError::Untrusted { url: url.to_owned(), reason: cause },
        None => ClientError::Unreachable { url: url.to_owned(), reason },
    }
}

/// Stores the innermost cause in `reason`. Returns the TLS error if the chain contains a rejected certificate.
fn find_root_cause(error: &(dyn std::error::Error + 'static), reason: &mut String) -> Option<String> {
    if let Some(rustls::Error::InvalidCertificate(cause)) = error.downcast_ref::<rustls::Error>() {
        return Some(cause.to_string());
    }
    *reason = error.to_string();
    // `io::Error::source` skips the error that it wraps, so unwrap it explicitly.
    let wrapped = error.downcast_ref::<std::io::Error>().and_then(|io| io.get_ref());
    match wrapped {
        Some(inner) => find_root_cause(inner, reason),
        None => find_root_cause(error.source()?, reason),
    }
}
