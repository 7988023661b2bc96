//! Routes a request, generates the proxy's own responses, and rewrites other requests for their backend.

use std::borrow::Cow;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use http::header::{
    AUTHORIZATION, CONNECTION, CONTENT_TYPE, HOST, LOCATION, SET_COOKIE, TRANSFER_ENCODING, UPGRADE,
    WWW_AUTHENTICATE,
};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use tokio::time::timeout;

use super::access_log::Entry;
use super::basic_auth;
use super::body::RequestBody;
use super::client::Client;
use super::connection::Server;
use super::forward::{self, Failure, TOO_LARGE};
use super::forward_auth::{self, AuthRequest, Verdict};
use super::gap::{Gap, MAX_TURN};
use super::guard::Guard;
use super::headers::{self, ForwardedClient};
use super::record::{Record, ResponseBody};
use super::table::{Route, Table};
use crate::CHALLENGE_PATH;

const BAD_HOST: Failure = Failure(StatusCode::BAD_REQUEST, "missing, repeated or invalid Host header");
const BAD_PATH: Failure = Failure(StatusCode::BAD_REQUEST, "invalid request path");
const NO_ROUTE: Failure = Failure(StatusCode::NOT_FOUND, "no service has this domain and path");
/// Anyone can send Cloudflare's header, so this must not count as an error of the service.
const FLEXIBLE_PROXY: Failure = Failure(
    StatusCode::BAD_REQUEST,
    "Cloudflare sent this HTTPS request over plain HTTP, so a redirect would loop; set the domain's SSL/TLS mode in \
     Cloudflare from Flexible to Full (strict)",
);
const UNSUPPORTED: Failure = Failure(StatusCode::NOT_IMPLEMENTED, "unsupported method or transfer coding");

type Reply = Response<Either<Incoming, Full<Bytes>>>;

enum Decision {
    Act(Action),
    /// The request is unchanged, and is decided again after the gap.
    Hold(Arc<Gap>),
}

enum Action {
    Forward(Arc<Route>),
    /// Forward after authentication.
    Authenticate(Arc<Route>, Box<Checks>),
    Redirect(HeaderValue),
    Challenge(String),
}

struct Checks {
    guard: Arc<Guard>,
    origin: ForwardedClient,
    /// The basic authentication header, which is not forwarded.
    authorization: Option<HeaderValue>,
    auth_request: Option<AuthRequest>,
}

pub(super) fn handle(
    server: &Arc<Server>,
    client: &Arc<Client>,
    mut request: Request<Incoming>,
) -> impl Future<Output = Result<Response<ResponseBody>, Infallible>> + use<> {
    let table = server.table.load();
    let origin = ForwardedClient::resolve(&table, client, request.headers());
    let mut record = Record::new(
        client,
        origin.ip,
        table.access_log.then(|| Entry::new(&server.log, origin.ip, &request)),
    );
    let mut guard = None;
    let decision = decide(&table, origin, &mut request, &mut record, &mut guard);
    let server = server.clone();
    // In HTTP/2, hyper would send a body in response to HEAD.
    let head = request.method() == Method::HEAD;
    let text = move |status, body| text(status, if head { String::new() } else { body });
    async move {
        let response = match decision {
            Ok(Decision::Act(action)) => act(action, request, &mut record).await,
            Ok(Decision::Hold(gap)) => {
                Box::pin(hold(&server, gap, origin, request, &mut record, &mut guard)).await
            }
            Err(failure) => Err(failure),
        };
        let mut response = response.unwrap_or_else(|Failure(status, reason)| {
            if let Some(entry) = &mut record.log {
                entry.error = Some(reason);
            }
            let mut response = text(status, format!("{status}: {reason}\n"));
            if status == basic_auth::UNAUTHORIZED.0 {
                let challenge = HeaderValue::from_static(r#"Basic realm="Restricted", charset="UTF-8""#);
                response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
            }
            response
        });
        if let Some(guard) = guard {
            guard.set_headers(response.headers_mut());
        }
        Ok(record.attach(response))
    }
}

async fn act(action: Action, request: Request<Incoming>, record: &mut Record) -> Result<Reply, Failure> {
    match action {
        Action::Forward(route) => send(&route, request, record).await,
        Action::Authenticate(route, checks) => Box::pin(authenticate(&route, *checks, request, record)).await,
        Action::Redirect(location) => Ok(redirect(StatusCode::PERMANENT_REDIRECT, location)),
        Action::Challenge(_) if request.method() == Method::HEAD => Ok(text(StatusCode::OK, String::new())),
        Action::Challenge(key_authorization) => Ok(text(StatusCode::OK, key_authorization)),
    }
}

/// Waits for the end of a gap. The request then gets the route and the access rules of that time.
async fn hold(
    server: &Server,
    mut gap: Arc<Gap>,
    origin: ForwardedClient,
    mut request: Request<Incoming>,
    record: &mut Record,
    guard: &mut Option<Arc<Guard>>,
) -> Result<Reply, Failure> {
    let (action, turn) = loop {
        let turn = gap.wait(record.started, &server.held).await?;
        record.released = Some(Instant::now());
        let decision = decide(&server.table.load(), origin, &mut request, record, guard)?;
        match decision {
            Decision::Act(action) => break (action, turn),
            Decision::Hold(next) => gap = next,
        }
    };
    let mut response = pin!(act(action, request, record));
    if let Ok(response) = timeout(MAX_TURN, &mut response).await {
        return response;
    }
    drop(turn);
    response.await
}

async fn send(route: &Route, request: Request<Incoming>, record: &mut Record) -> Result<Reply, Failure> {
    let request = request.map(|body| RequestBody::new(body, route.domain.max_body_bytes, record.admitted()));
    match request.body().is_too_large() {
        true => Err(TOO_LARGE),
        false => forward::send(route, request, record).await.map(|it| it.map(Either::Left)),
    }
}

async fn authenticate(
    route: &Route,
    checks: Checks,
    mut request: Request<Incoming>,
    record: &mut Record,
) -> Result<Reply, Failure> {
    if !checks.guard.users.is_empty() {
        basic_auth::check(&checks.guard.users, checks.authorization, checks.origin.ip).await?;
    }
    let cookies = match checks.auth_request {
        None => Vec::new(),
        Some(auth_request) => match auth_request.send(request.headers_mut(), record).await? {
            Verdict::Approved(cookies) => cookies,
            Verdict::SignIn(location) => return Ok(redirect(StatusCode::FOUND, location)),
            Verdict::Denied(response) => return Ok(response.map(Either::Left)),
        },
    };
    let mut response = send(route, request, record).await?;
    for cookie in cookies {
        response.headers_mut().append(SET_COOKIE, cookie);
    }
    Ok(response)
}

fn redirect(status: StatusCode, location: HeaderValue) -> Reply {
    let mut response = text(status, String::new());
    response.headers_mut().insert(LOCATION, location);
    response
}

fn text(status: StatusCode, body: String) -> Reply {
    let mut response = Response::new(Either::Right(body.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

/// Sets `guard` to the applicable rules, even if the request fails.
fn decide(
    table: &Table,
    origin: ForwardedClient,
    request: &mut Request<Incoming>,
    record: &mut Record,
    guard: &mut Option<Arc<Guard>>,
) -> Result<Decision, Failure> {
    if !is_supported(request) {
        return Err(UNSUPPORTED);
    }
    let host = host(request).ok_or(BAD_HOST)?;
    let name = host_name(&host).ok_or(BAD_HOST)?;
    let (routes, path) = (table.routes(&name), request.uri().path());
    // A host without the ACME account may have a route that passes challenges to the host that has it.
    let relays = |route: &Arc<Route>| route.domain.path == CHALLENGE_PATH.trim_end_matches('/');
    // A name without routes may be that of a server on this machine, which shares the ACME account.
    if let Some(token) = challenge_token(path)
        && (routes.iter().any(|route| route.domain.https)
            || (routes.is_empty() && !table.thumbprint.is_empty()))
        && !(table.thumbprint.is_empty() && routes.iter().any(relays))
    {
        return Ok(Decision::Act(Action::Challenge(format!("{token}.{}", table.thumbprint))));
    }
    let route = routes.iter().find(|route| route.matches(path)).ok_or(NO_ROUTE)?;
    record.set_service(&route.service, &route.counters);
    if routes.iter().any(|route| !route.domain.path.is_empty()) && has_parent_segment(path) {
        return Err(BAD_PATH);
    }
    *guard = route.guards.select(path)?.cloned();
    let redirect = |base: &str| {
        let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
        let location = HeaderValue::try_from(format!("{base}{path}{query}"));
        location.map(|location| Decision::Act(Action::Redirect(location))).map_err(|_| BAD_PATH)
    };
    if let Some(guard) = guard {
        guard.admit(origin)?;
        if let Some(base) = &guard.redirect {
            return redirect(base);
        }
    }
    if route.domain.https && !origin.secure {
        let visitor = request.headers().get("cf-visitor").and_then(|value| value.to_str().ok());
        if visitor.is_some_and(|json| json.contains("\"https\"")) {
            return Err(FLEXIBLE_PROXY);
        }
        // If the client used the default HTTP port and ours differ, it came through a port mapping.
        let explicit = table.https_port != 443 && host.as_bytes().contains(&b':');
        let port = if explicit { format!(":{}", table.https_port) } else { String::new() };
        return redirect(&format!("https://{name}{port}"));
    }
    if let Some(gap) = gap_of(table, route, guard.as_deref()) {
        return Ok(Decision::Hold(gap));
    }
    record.watch_path(&route.failing_paths, request);
    let upgrade = headers::upgrade_protocol(request.headers()).filter(|_| !route.domain.h2c);
    headers::set_forwarded(request.headers_mut(), &record.client, origin, &host);
    if let Some(protocol) = upgrade {
        request.headers_mut().insert(CONNECTION, HeaderValue::from_static("upgrade"));
        request.headers_mut().insert(UPGRADE, protocol);
    }
    route.guards.strip(request.headers_mut());
    let action = match guard.as_ref().filter(|it| it.authenticates()) {
        None => Action::Forward(route.clone()),
        Some(guard) => {
            let basic = !guard.users.is_empty();
            let authorization = basic.then(|| request.headers_mut().remove(AUTHORIZATION)).flatten();
            let auth_request =
                guard.forward_auth.as_ref().map(|it| AuthRequest::new(table, it, origin, &host, request));
            let checks = Checks {
                guard: guard.clone(),
                origin,
                authorization,
                auth_request: auth_request.transpose()?,
            };
            Action::Authenticate(route.clone(), Box::new(checks))
        }
    };
    route.retarget(request, host).ok_or(BAD_PATH)?;
    Ok(Decision::Act(action))
}

fn is_supported(request: &Request<Incoming>) -> bool {
    let mut codings = request.headers().get_all(TRANSFER_ENCODING).iter();
    request.method() != Method::CONNECT && codings.all(|it| it.as_bytes().eq_ignore_ascii_case(b"chunked"))
}

/// The gap of a route, or of the service that must approve its requests.
fn gap_of(table: &Table, route: &Route, guard: Option<&Guard>) -> Option<Arc<Gap>> {
    route.gap.clone().or_else(|| forward_auth::route_of(table, guard?.forward_auth.as_ref()?)?.gap.clone())
}

/// The authority of the request target takes precedence over the header (RFC 9112, section 3.2.2).
fn host(request: &Request<Incoming>) -> Option<HeaderValue> {
    if let Some(authority) = request.uri().authority() {
        return authority.as_str().try_into().ok();
    }
    let mut hosts = request.headers().get_all(HOST).iter();
    hosts.next().filter(|_| hosts.next().is_none()).cloned()
}

/// The name in lower case, without port and trailing dot.
fn host_name(host: &HeaderValue) -> Option<Cow<'_, str>> {
    let host = host.to_str().ok()?;
    let (name, port) = host.split_once(':').unwrap_or((host, ""));
    let name = name.strip_suffix('.').unwrap_or(name);
    let valid =
        name.bytes().all(|it| is_token_byte(it) || it == b'.') && port.bytes().all(|it| it.is_ascii_digit());
    valid.then(|| match name.bytes().any(|it| it.is_ascii_uppercase()) {
        true => name.to_ascii_lowercase().into(),
        false => name.into(),
    })
}

fn is_token_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_')
}

/// The token is echoed, so it is restricted to base64url.
fn challenge_token(path: &str) -> Option<&str> {
    path.strip_prefix(CHALLENGE_PATH)
        .filter(|token| (1..=256).contains(&token.len()) && token.bytes().all(is_token_byte))
}

/// Whether a backend could resolve the path to one outside the prefix that it was routed by.
fn has_parent_segment(path: &str) -> bool {
    let path: Cow<'_, str> = match path.contains('%') {
        true => path.to_ascii_lowercase().replace("%2e", ".").replace("%2f", "/").replace("%5c", "/").into(),
        false => path.into(),
    };
    path.split(['/', '\\', ';']).any(|segment| segment == "..")
}
