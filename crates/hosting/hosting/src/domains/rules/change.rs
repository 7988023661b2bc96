//! Validates a change of access rules, and hashes its passwords.

use std::collections::BTreeMap;
use std::net::IpAddr;

use axum::http::uri::PathAndQuery;
use axum::http::{HeaderName, HeaderValue};
use host_proto::Secret;
use host_proto::desired::ForwardAuth;
use hosting_api::ingress::{BasicAuthUser, DomainRulesChange};
use hosting_model::hosting::ingress::{Rules, name_covers};
use hosting_model::service::domain;
use ipnet::{IpNet, Ipv4Net};
use server_base::http::problem::ApiError;
use url::Url;

const MAX_RANGES: usize = 256;
/// Maximum number of users, response headers or copied headers.
const MAX_ITEMS: usize = 32;
const MAX_TEXT_LEN: usize = 4096;
/// Headers that frame or route a message.
const PROTOCOL_HEADERS: [&str; 8] =
    ["connection", "content-length", "host", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade"];
/// Request headers that the proxy or the authentication service needs.
const PROXY_HEADERS: [&str; 6] =
    ["cookie", "x-forwarded-for", "x-forwarded-host", "x-forwarded-prefix", "x-forwarded-proto", "x-real-ip"];

/// All users, each with a password hash if the password changes.
pub(super) type Users = Option<BTreeMap<String, Option<Secret>>>;

fn invalid(field: &'static str) -> impl Fn(String) -> ApiError {
    move |reason| ApiError::unprocessable(Some(field.to_owned()), reason)
}

fn at_most(count: usize, limit: usize) -> Result<(), String> {
    if count > limit { Err(format!("at most {limit} entries are allowed")) } else { Ok(()) }
}

/// Hashes the passwords. This is slow, so call it before locking ingress state.
pub(super) async fn hash(users: Option<Vec<BasicAuthUser>>) -> Result<Users, ApiError> {
    let Some(users) = users else { return Ok(None) };
    let hashed = server_base::tasks::blocking(move || hash_all(users)).await;
    hashed.map_err(|error| ApiError::internal(&error))?.map(Some).map_err(invalid("users"))
}

fn hash_all(users: Vec<BasicAuthUser>) -> Result<BTreeMap<String, Option<Secret>>, String> {
    at_most(users.len(), MAX_ITEMS)?;
    let mut hashed = BTreeMap::new();
    for BasicAuthUser { name, password } in users {
        if !(1..=64).contains(&name.len()) || name.contains(|it: char| it == ':' || it.is_control()) {
            return Err("a user name has 1 to 64 characters and no colon".to_owned());
        }
        let is_bad = |it: &String| it.chars().count() < 8 || it.len() > 256 || it.contains(char::is_control);
        if password.as_ref().is_some_and(is_bad) {
            return Err(format!("the password of {name} must be one line of 8 to 256 characters"));
        }
        let hash = password.map(|it| ingress::password::hash(&it).ok_or("the system has no randomness"));
        if hashed.insert(name.clone(), hash.transpose()?).is_some() {
            return Err(format!("the user {name} is listed twice"));
        }
    }
    Ok(hashed)
}

pub(super) fn apply(mut stored: Rules, change: DomainRulesChange, users: Users) -> Result<Rules, ApiError> {
    stored.inherit = change.inherit.unwrap_or(stored.inherit);
    let access = &mut stored.access;
    if let Some(target) = change.redirect {
        access.redirect = redirect(&target, &stored.name).map_err(invalid("redirect"))?;
    }
    if let Some(texts) = change.allow {
        let ranges =
            at_most(texts.len(), MAX_RANGES).and_then(|()| texts.iter().map(|it| range(it)).collect());
        access.allow = ranges.map_err(invalid("allow"))?;
    }
    if let Some(users) = users {
        let user = |(name, hash): (String, Option<Secret>)| match hash
            .or_else(|| access.users.get(&name).cloned())
        {
            Some(hash) => Ok((name, hash)),
            None => Err(format!("the new user {name} needs a password")),
        };
        access.users = users.into_iter().map(user).collect::<Result<_, _>>().map_err(invalid("users"))?;
    }
    if let Some(auth) = change.forward_auth {
        access.forward_auth = forward_auth(auth).map_err(invalid("forward_auth"))?;
    }
    if let Some(all) = change.headers {
        let headers = at_most(all.len(), MAX_ITEMS).and_then(|()| all.iter().map(header).collect());
        access.headers = headers.map_err(invalid("headers"))?;
    }
    Ok(stored)
}

/// Clients are matched by their IPv4 address, so an IPv4-mapped range is converted.
fn range(text: &str) -> Result<String, String> {
    let text = model::text::trim(text);
    let parsed = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    let range = parsed.map_err(|_| format!("{text:?} is not an IP address or CIDR range"))?.trunc();
    let mapped = match (range.addr().to_canonical(), range.prefix_len().checked_sub(96)) {
        (IpAddr::V4(ip), Some(length)) => Ipv4Net::new(ip, length).ok(),
        _ => None,
    };
    Ok(mapped.map_or(range, IpNet::V4).to_string())
}

/// An HTTP URL without credentials or fragment. A bare name gets `https://`.
fn web_url(text: &str) -> Result<Url, String> {
    let url = if text.contains("://") { Url::parse(text) } else { Url::parse(&format!("https://{text}")) };
    let is_plain = |it: &Url| {
        matches!(it.scheme(), "http" | "https")
            && it.username().is_empty()
            && it.password().or(it.fragment()).is_none()
    };
    let url = url.ok().filter(|it| is_plain(it) && text.len() <= MAX_TEXT_LEN && !text.starts_with('/'));
    url.ok_or_else(|| "expected a DNS name or an http(s) URL, such as https://example.com".to_owned())
}

fn redirect(text: &str, name: &str) -> Result<Option<String>, String> {
    if text.is_empty() {
        return Ok(None);
    }
    let url = web_url(text)?;
    if url.query().is_some() {
        return Err("the target cannot have a query, because the request's path is appended".to_owned());
    }
    if url.host_str().is_some_and(|host| name_covers(name, host.trim_end_matches('.'))) {
        return Err(format!("{name} would redirect to itself; give another name"));
    }
    Ok(Some(url.as_str().trim_end_matches('/').to_owned()))
}

fn forward_auth(auth: hosting_api::ingress::ForwardAuth) -> Result<Option<ForwardAuth>, String> {
    if auth.address.is_empty() {
        return Ok(None);
    }
    let address = auth.address.trim_start_matches("https://").trim_start_matches("http://");
    let (name, target) = address.split_at(address.find('/').unwrap_or(address.len()));
    let (name, target) = (domain::parse(name)?.name, if target.is_empty() { "/" } else { target });
    if name.starts_with('*') || target.len() > MAX_TEXT_LEN || target.parse::<PathAndQuery>().is_err() {
        return Err("expected NAME/PATH, such as auth.example.com/oauth2/auth".to_owned());
    }
    at_most(auth.copy_headers.len(), MAX_ITEMS)?;
    let copied = |text: &String| match header_name(text)? {
        name if PROXY_HEADERS.contains(&name.as_str()) => Err(format!("the header {name} cannot be copied")),
        name => Ok(name),
    };
    Ok(Some(ForwardAuth {
        name,
        target: target.to_owned(),
        copy_headers: auth.copy_headers.iter().map(copied).collect::<Result<_, _>>()?,
        sign_in: auth
            .sign_in
            .filter(|it| !it.is_empty())
            .map(|it| web_url(&it))
            .transpose()?
            .map(String::from),
    }))
}

fn header_name(text: &str) -> Result<String, String> {
    let name = text.parse::<HeaderName>().ok().filter(|_| text.len() <= 128);
    match name.ok_or_else(|| format!("{text:?} is not a header name"))?.as_str() {
        name if PROTOCOL_HEADERS.contains(&name) => Err(format!("the header {name} belongs to HTTP itself")),
        name => Ok(name.to_owned()),
    }
}

fn header((name, value): (&String, &String)) -> Result<(String, String), String> {
    let name = header_name(name)?;
    if value.len() > MAX_TEXT_LEN || value.parse::<HeaderValue>().is_err() {
        return Err(format!("the value of {name} must be one line of at most {MAX_TEXT_LEN} characters"));
    }
    Ok((name, value.trim().to_owned()))
}
