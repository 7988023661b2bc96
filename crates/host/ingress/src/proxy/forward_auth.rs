//! Forward authentication. The auth service is reached through its own route, so a rule cannot make the host connect to
//! anything but replicas. Only a 2xx status admits a request.

use std::sync::Arc;
use std::time::Duration;

use host_proto::desired::ForwardAuth;
use http::header::{ACCEPT, CONNECTION, CONTENT_LENGTH, SET_COOKIE, TE, UPGRADE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::body::RequestBody;
use super::forward::{self, Failure};
use super::headers::{self, ForwardedClient};
use super::record::Record;
use super::table::{Route, Table};

const NOT_SERVED: Failure =
    Failure(StatusCode::SERVICE_UNAVAILABLE, "no domain serves the forward auth address");
const PROTECTED: Failure =
    Failure(StatusCode::SERVICE_UNAVAILABLE, "the forward auth address itself requires authentication");
const NO_RESPONSE: &str = "the forward auth service did not answer";
/// The body of an approval is read within these limits, so that its connection can be reused.
const DRAIN_LIMITS: (usize, Duration) = (64 * 1024, Duration::from_secs(1));

/// The request to the authentication service.
pub(super) struct AuthRequest {
    route: Arc<Route>,
    request: Request<RequestBody>,
    copy_headers: Vec<HeaderName>,
    sign_in: Option<HeaderValue>,
}

pub(super) enum Verdict {
    /// Carries the cookies that the auth service sets.
    Approved(Vec<HeaderValue>),
    SignIn(HeaderValue),
    Denied(Response<Incoming>),
}

/// The route of an authentication service.
pub(super) fn route_of<'a>(table: &'a Table, auth: &ForwardAuth) -> Option<&'a Arc<Route>> {
    let path = auth.target.split(['?', '#']).next()?;
    table.routes(&auth.name).iter().find(|route| route.matches(path))
}

impl AuthRequest {
    /// Builds the request. `original` must have its forwarded headers set and its target not yet rewritten.
    pub(super) fn new(
        table: &Table,
        auth: &ForwardAuth,
        origin: ForwardedClient,
        host: &HeaderValue,
        original: &Request<Incoming>,
    ) -> Result<Self, Failure> {
        let mut request = Request::get(&auth.target).body(RequestBody::default()).map_err(|_| NOT_SERVED)?;
        let path = request.uri().path();
        let route = route_of(table, auth).ok_or(NOT_SERVED)?.clone();
        // Its responses reach the client, so its own rules must admit the client.
        if let Some(guard) = route.guards.select(path)? {
            guard.admit(origin)?;
            if guard.authenticates() {
                return Err(PROTECTED);
            }
        }
        let target = original.uri().path_and_query().map_or("/", |it| it.as_str());
        let fields = request.headers_mut();
        fields.clone_from(original.headers());
        for name in [CONNECTION, CONTENT_LENGTH, TE, UPGRADE] {
            fields.remove(name);
        }
        route.guards.strip(fields);
        headers::join_cookies(fields);
        fields.insert("x-forwarded-method", original.method().as_str().try_into().map_err(|_| NOT_SERVED)?);
        fields.insert("x-forwarded-uri", target.try_into().map_err(|_| NOT_SERVED)?);
        let name = auth.name.as_str().try_into().map_err(|_| NOT_SERVED)?;
        route.retarget(&mut request, name).ok_or(NOT_SERVED)?;
        let sign_in = auth.sign_in.as_ref().filter(|_| is_navigation(original)).and_then(|url| {
            let scheme = if origin.secure { "https" } else { "http" };
            let return_url = format!("{scheme}://{}{target}", host.to_str().ok()?);
            let separator = if url.contains('?') { '&' } else { '?' };
            format!("{url}{separator}rd={}", utf8_percent_encode(&return_url, NON_ALPHANUMERIC))
                .try_into()
                .ok()
        });
        Ok(Self {
            route,
            request,
            copy_headers: auth.copy_headers.iter().flat_map(|it| it.parse()).collect(),
            sign_in,
        })
    }

    /// Sends the request. On approval, the configured headers of the response replace the client's headers of those
    /// names in `fields`.
    pub(super) async fn send(self, fields: &mut HeaderMap, record: &mut Record) -> Result<Verdict, Failure> {
        let sent = forward::send(&self.route, self.request, record).await;
        let response = sent.map_err(|Failure(status, _)| Failure(status, NO_RESPONSE))?;
        if let Some(url) = self.sign_in.filter(|_| response.status() == StatusCode::UNAUTHORIZED) {
            return Ok(Verdict::SignIn(url));
        }
        if !response.status().is_success() {
            return Ok(Verdict::Denied(response));
        }
        let (head, body) = response.into_parts();
        for name in &self.copy_headers {
            fields.remove(name);
            for value in head.headers.get_all(name) {
                fields.append(name, value.clone());
            }
        }
        let _ = tokio::time::timeout(DRAIN_LIMITS.1, Limited::new(body, DRAIN_LIMITS.0).collect()).await;
        record.lease = None;
        Ok(Verdict::Approved(head.headers.get_all(SET_COOKIE).iter().cloned().collect()))
    }
}

/// Scripts and API clients need the 401 rather than a sign-in page.
fn is_navigation(request: &Request<Incoming>) -> bool {
    let accept = request.headers().get(ACCEPT).and_then(|it| it.to_str().ok());
    request.method() == Method::GET && accept.is_some_and(|it| it.contains("text/html"))
}
