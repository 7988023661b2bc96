//! The host, scheme and authorization that an agent used to reach this server. Offers reuse them, so that they work
//! under any host name and behind proxies.

use std::sync::Arc;

use http::header::{AUTHORIZATION, HOST};
use http::uri::Authority;
use http::{HeaderMap, HeaderName};
use opamp_server::Transport;

use crate::runtime::OPAMP_PATH;

static FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
static FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

/// Details from an agent's request. They affect only offers to that agent, so they need not be trusted.
pub(crate) struct RequestOrigin {
    host: Box<str>,
    /// Whether a proxy received the request over TLS.
    pub(crate) forwarded_tls: bool,
    pub(crate) authorization: Option<Box<str>>,
}

impl RequestOrigin {
    /// Copies the headers: a clone of their values would keep the connection's read buffer alive.
    pub(crate) fn of(headers: &HeaderMap) -> Arc<Self> {
        let text = |name: &HeaderName| headers.get(name)?.to_str().ok().filter(|text| text.len() <= 1024);
        let first = |name: &HeaderName| text(name)?.split(',').next().map(str::trim);
        let host = first(&FORWARDED_HOST).or_else(|| text(&HOST));
        Arc::new(Self {
            host: host.unwrap_or_default().into(),
            forwarded_tls: matches!(first(&FORWARDED_PROTO), Some("https" | "wss")),
            authorization: text(&AUTHORIZATION).map(Into::into),
        })
    }

    /// The URL of the OpAMP endpoint. `tls` is whether the server's public address uses TLS.
    pub(crate) fn endpoint(&self, transport: Transport, tls: bool) -> String {
        let scheme = if transport == Transport::WebSocket { "ws" } else { "http" };
        let secure = if tls || self.forwarded_tls { "s" } else { "" };
        // Validated here, because `of` runs for every HTTP request.
        let host = if self.host.parse::<Authority>().is_ok() { &self.host } else { "localhost" };
        format!("{scheme}{secure}://{host}{OPAMP_PATH}")
    }

    /// The bearer token that the agent presented.
    pub(crate) fn bearer(&self) -> Option<&str> {
        let (scheme, token) = self.authorization.as_ref()?.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
    }
}

impl std::fmt::Debug for RequestOrigin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Origin").field("host", &self.host).finish_non_exhaustive()
    }
}
