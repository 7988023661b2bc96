//! A route's access rules, parsed once. A rule that cannot be parsed denies all requests.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

use host_proto::Secret;
use host_proto::desired::{AccessRules, ForwardAuth};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use ipnet::IpNet;

use super::basic_auth::Verifier;
use super::forward::Failure;
use super::headers::ForwardedClient;
use super::path::Prefixes;

const AMBIGUOUS: Failure =
    Failure(StatusCode::BAD_REQUEST, "the spelling of the path does not tell which access rules apply");
const FORBIDDEN: Failure = Failure(StatusCode::FORBIDDEN, "this address is not allowed");
/// Headers that make some frameworks serve a different path than the requested one.
const REWRITE_HEADERS: [&str; 3] = ["x-original-url", "x-original-uri", "x-rewrite-url"];

/// All access rules for a route's domain name.
pub(super) struct Guards {
    prefixes: Prefixes,
    guards: Vec<Arc<Guard>>,
    /// Request headers that clients cannot send on any path.
    reserved: Vec<String>,
}

/// The rules under one prefix.
pub(super) struct Guard {
    allow: Option<Vec<IpNet>>,
    pub(super) redirect: Option<String>,
    pub(super) users: HashMap<String, Arc<Verifier>>,
    pub(super) forward_auth: Option<ForwardAuth>,
    headers: Vec<(HeaderName, HeaderValue)>,
}

impl Guards {
    pub(super) fn new(rules: &[AccessRules], mut verifier: impl FnMut(&Secret) -> Arc<Verifier>) -> Self {
        let mut rules: Vec<_> = rules.iter().collect();
        rules.sort_by_key(|it| Reverse(it.path.len()));
        let header = |(name, value): (&String, &String)| Some((name.parse().ok()?, value.parse().ok()?));
        let guard = |it: &&AccessRules| {
            Arc::new(Guard {
                allow: (!it.allow.is_empty()).then(|| it.allow.iter().flat_map(|it| it.parse()).collect()),
                redirect: it.redirect.clone(),
                users: it.users.iter().map(|(name, hash)| (name.clone(), verifier(hash))).collect(),
                forward_auth: it.forward_auth.clone(),
                headers: it.headers.iter().filter_map(header).collect(),
            })
        };
        // The authentication service needs the client's `Authorization`, even if it replaces it.
        let copied = rules.iter().flat_map(|it| &it.forward_auth).flat_map(|it| &it.copy_headers);
        let reserved = copied.map(String::as_str).filter(|it| *it != "authorization").chain(REWRITE_HEADERS);
        Self {
            prefixes: Prefixes::new(rules.iter().map(|it| it.path.as_str())),
            reserved: reserved.map(str::to_owned).collect(),
            guards: rules.iter().map(guard).collect(),
        }
    }

    /// The rules for a path.
    pub(super) fn select(&self, path: &str) -> Result<Option<&Arc<Guard>>, Failure> {
        Ok(self.prefixes.longest(path).map_err(|_| AMBIGUOUS)?.map(|index| &self.guards[index]))
    }

    /// Removes the reserved headers. CGI-style servers treat all punctuation in a name alike.
    pub(super) fn strip(&self, headers: &mut HeaderMap) {
        if self.guards.is_empty() {
            return;
        }
        let fold = |byte: u8| if byte.is_ascii_alphanumeric() { byte } else { b'-' };
        let same = |a: &str, b: &str| a.len() == b.len() && a.bytes().map(fold).eq(b.bytes().map(fold));
        // Without `Trailer`, no trailer field reaches an HTTP/1.1 backend.
        let is_reserved = |name: &str| name == "trailer" || self.reserved.iter().any(|it| same(it, name));
        let names: Vec<_> = headers.keys().filter(|it| is_reserved(it.as_str())).cloned().collect();
        for name in names {
            headers.remove(name);
        }
    }
}

impl Guard {
    pub(super) fn admit(&self, origin: ForwardedClient) -> Result<(), Failure> {
        let is_allowed =
            |ranges: &Vec<IpNet>| origin.known && ranges.iter().any(|it| it.contains(&origin.ip));
        self.allow.as_ref().is_none_or(is_allowed).then_some(()).ok_or(FORBIDDEN)
    }

    pub(super) fn authenticates(&self) -> bool {
        !self.users.is_empty() || self.forward_auth.is_some()
    }

    pub(super) fn set_headers(&self, headers: &mut HeaderMap) {
        for (name, value) in &self.headers {
            match value.is_empty() {
                true => headers.remove(name),
                false => headers.insert(name, value.clone()),
            };
        }
    }
}
