//! Conditional requests for every editable resource. Reads get a version, as `ETag` or as the `etag` of each list item.
//! A write with `If-Match` or `If-None-Match: *` is checked and run under a lock that the resource's other writes share.
//! That also holds in a cluster, where the leader handles all of these routes.
//!
//! The `VERSIONED` operations compare `If-Match` themselves; see `version`. Any other write refuses a condition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{FromRequestParts, MatchedPath, Query, RawPathParams, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use axum::middleware::Next;
use axum::response::Response;
use serde_json::{Value, json};
use tokio::sync::{OwnedRwLockWriteGuard, RwLock};
use utoipa::openapi::OpenApi;

use super::caller::Caller;
use super::context::Context;
use super::editable::{Editable, Fields, Loading, Lookup, Resource, States};
use super::openapi::{BASE, operations, route_name};
use super::problem::ApiError;

/// Ids of the operations whose handlers support `If-Match`. The OpenAPI document marks them.
pub const VERSIONED: [&str; 14] = [
    "abort_assignment",
    "approve_stage",
    "change_assignment",
    "change_config",
    "change_host",
    "change_user",
    "create_revision",
    "delete_assignment",
    "delete_config",
    "delete_user",
    "pause_assignment",
    "resume_assignment",
    "set_assignment_revision",
    "set_labels",
];

/// Maximum size of a conditional request's body. Each route also has its own limit.
const MAX_BODY: usize = 16 * 1024 * 1024;
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// A resource that is bound to its product's state.
struct Kind {
    resource: Resource,
    load: Box<dyn Fn(Lookup) -> Loading + Send + Sync>,
}

/// By noun and project.
type Locks = BTreeMap<(&'static str, String), Weak<RwLock<()>>>;

/// The editable resources of a server.
pub struct Preconditions {
    context: Context,
    kinds: Vec<Kind>,
    /// The routes of the `VERSIONED` operations.
    versioned: BTreeSet<String>,
    locks: Mutex<Locks>,
}

impl Preconditions {
    pub fn new(context: Context, document: &OpenApi) -> Self {
        let mut versioned = BTreeSet::new();
        for (path, item) in &document.paths.paths {
            for (method, operation) in operations(&mut item.clone()) {
                if operation.operation_id.as_deref().is_some_and(|id| VERSIONED.contains(&id)) {
                    versioned.insert(route_name(&method, path));
                }
            }
        }
        Self { context, kinds: Vec::new(), versioned, locks: Mutex::default() }
    }

    /// Adds a product's resources. If several share a route, `If-None-Match` is about the first.
    pub fn add<S: Clone + Send + Sync + 'static>(&mut self, state: &S, resources: Vec<Editable<S>>) {
        for Editable { resource, load } in resources {
            let state = state.clone();
            self.kinds.push(Kind { resource, load: Box::new(move |lookup| load(state.clone(), lookup)) });
        }
    }

    /// Keeps out all other writes to the resources of a route. `project` is its path parameter, or empty.
    pub async fn lock(&self, route: &str, project: &str) -> Vec<OwnedRwLockWriteGuard<()>> {
        let mut guards = Vec::new();
        for lock in self.locks_of(route, project) {
            guards.push(lock.write_owned().await);
        }
        guards
    }

    fn written_by(&self, route: &str) -> Vec<&Kind> {
        self.kinds.iter().filter(|kind| kind.resource.writes.contains(&route)).collect()
    }

    fn locks_of(&self, route: &str, project: &str) -> Vec<Arc<RwLock<()>>> {
        let mut locks = crate::lock(&self.locks);
        locks.retain(|_, lock| lock.strong_count() > 0);
        let mut found = Vec::new();
        for kind in self.written_by(route) {
            let entry = locks.entry((kind.resource.noun, project.to_owned())).or_default();
            let lock = entry.upgrade().unwrap_or_default();
            *entry = Arc::downgrade(&lock);
            found.push(lock);
        }
        found
    }

    /// The hash is keyed, so that a version reveals nothing about a secret.
    fn version(&self, resource: &Resource, states: &States, fields: &Fields) -> String {
        let key = resource.key(states, fields);
        let state = json!([resource.noun, key, states.get(&key)]).to_string();
        format!("\"{}\"", hex::encode(&self.context.sealer.fingerprint("etag", state.as_bytes())[..12]))
    }

    async fn read(&self, path: &str, mut parts: Parts, body: Body, next: Next) -> Result<Response, ApiError> {
        let is_shown = |kind: &&Kind| kind.resource.read == Some(path) || kind.resource.is_listed_at(path);
        let Some(Kind { resource, load }) = self.kinds.iter().find(is_shown) else {
            return Ok(next.run(Request::from_parts(parts, body)).await);
        };
        let caller = Caller::from_request_parts(&mut parts, &self.context).await?;
        let fields = request_fields(&mut parts, &Value::Null).await;
        // Loading first means that a version is never newer than the content that it comes with.
        let states = load(Lookup { caller, fields: fields.clone() }).await?;
        let mut response = next.run(Request::from_parts(parts, body)).await;
        if !response.status().is_success() {
            return Ok(response);
        }
        let Some(listing) = resource.listing.filter(|listing| listing.path == path) else {
            set_etag(&mut response, &self.version(resource, &states, &fields));
            return Ok(response);
        };
        let (mut head, body) = response.into_parts();
        let bytes = to_bytes(body, usize::MAX).await.map_err(|error| ApiError::internal(&error))?;
        let mut list: Value = serde_json::from_slice(&bytes).map_err(|error| ApiError::internal(&error))?;
        let items = match list.pointer_mut(listing.pointer) {
            Some(Value::Array(items)) => items.as_mut_slice(),
            Some(only) => std::slice::from_mut(only),
            None => Default::default(),
        };
        for item in items {
            let mut fields = Fields::default();
            fields.set_all(item);
            item["etag"] = self.version(resource, &states, &fields).into();
        }
        head.headers.remove(header::CONTENT_LENGTH);
        Ok(Response::from_parts(head, Body::from(list.to_string())))
    }

    /// Writes without a condition run side by side, but not between another's check and its write.
    async fn write(
        &self,
        route: &str,
        mut parts: Parts,
        body: Body,
        next: Next,
    ) -> Result<Response, ApiError> {
        let mut guards = Vec::new();
        if let Some(role) = self.written_by(route).first().map(|kind| kind.resource.role)
            && Caller::from_request_parts(&mut parts, &self.context).await?.role() >= role
        {
            let project = path_fields(&mut parts, Fields::default()).await;
            for lock in self.locks_of(route, project.get("project")) {
                guards.push(lock.read_owned().await);
            }
        }
        Ok(next.run(Request::from_parts(parts, body)).await)
    }

    async fn write_if(
        &self,
        route: &str,
        mut parts: Parts,
        body: Body,
        next: Next,
    ) -> Result<Response, ApiError> {
        let kinds = self.written_by(route);
        let Some(first) = kinds.first().copied() else {
            self.require_support(route, &parts)?;
            return Ok(next.run(Request::from_parts(parts, body)).await);
        };
        let caller = Caller::from_request_parts(&mut parts, &self.context).await?;
        caller.require(first.resource.role)?;
        // A slow client must not hold the lock.
        let body = match tokio::time::timeout(BODY_TIMEOUT, to_bytes(body, MAX_BODY)).await {
            Ok(Ok(body)) => body,
            Ok(Err(_)) => return Err(ApiError::too_large(MAX_BODY)),
            Err(_) => return Err(ApiError::malformed("timed out reading the request body")),
        };
        // Only a route without path parameters names its resource in the body.
        let named = if route.contains('{') {
            Value::Null
        } else {
            super::request::parse_json(&body).unwrap_or_default()
        };
        let lookup = Lookup { caller, fields: request_fields(&mut parts, &named).await };
        let project = path_fields(&mut parts, Fields::default()).await;
        let _exclusive = self.lock(route, project.get("project")).await;

        if parts.headers.contains_key(header::IF_NONE_MATCH) {
            self.require_none_match(first, &lookup, &parts.headers).await?;
        }
        let mut checked = first;
        if parts.headers.contains_key(header::IF_MATCH) {
            match self.find_match(&kinds, &lookup, &parts.headers).await? {
                Some(kind) => {
                    checked = kind;
                    parts.headers.remove(header::IF_MATCH);
                }
                // It may be a version that the handler knows.
                None if self.versioned.contains(route) => {}
                None => return Err(changed_meanwhile(first.resource.noun)),
            }
        }
        let mut response = next.run(Request::from_parts(parts, Body::from(body))).await;
        // The write has happened, so a failure to load its version is not the request's.
        if response.status().is_success()
            && let Ok(states) = (checked.load)(lookup.clone()).await
        {
            set_etag(&mut response, &self.version(&checked.resource, &states, &lookup.fields));
        }
        Ok(response)
    }

    /// A change must not be applied where its condition cannot be checked.
    fn require_support(&self, route: &str, parts: &Parts) -> Result<(), ApiError> {
        let names_version = tags(&parts.headers, header::IF_MATCH).any(|tag| tag != "*");
        if names_version && !self.versioned.contains(route) {
            return Err(ApiError::unsupported_condition("If-Match"));
        }
        // A POST that creates something never replaces it.
        if parts.headers.contains_key(header::IF_NONE_MATCH) && parts.method != Method::POST {
            return Err(ApiError::unsupported_condition("If-None-Match"));
        }
        Ok(())
    }

    async fn require_none_match(
        &self,
        kind: &Kind,
        lookup: &Lookup,
        headers: &HeaderMap,
    ) -> Result<(), ApiError> {
        let (resource, states) = (&kind.resource, (kind.load)(lookup.clone()).await?);
        let version = self.version(resource, &states, &lookup.fields);
        let exists = states.contains_key(&resource.key(&states, &lookup.fields));
        if !tags(headers, header::IF_NONE_MATCH).any(|tag| tag == version || (tag == "*" && exists)) {
            return Ok(());
        }
        Err(match resource.name_field {
            Some(field) => ApiError::exists(field, resource.noun),
            None => changed_meanwhile(resource.noun),
        })
    }

    /// The resource whose current version `If-Match` names.
    async fn find_match<'a>(
        &self,
        kinds: &[&'a Kind],
        lookup: &Lookup,
        headers: &HeaderMap,
    ) -> Result<Option<&'a Kind>, ApiError> {
        for kind in kinds {
            let (resource, states) = (&kind.resource, (kind.load)(lookup.clone()).await?);
            let version = self.version(resource, &states, &lookup.fields);
            let exists =
                resource.name_field.is_none() || states.contains_key(&resource.key(&states, &lookup.fields));
            if tags(headers, header::IF_MATCH).any(|tag| tag == version || (tag == "*" && exists)) {
                return Ok(Some(*kind));
            }
        }
        Ok(None)
    }
}

/// Middleware for every route of the API.
pub async fn middleware(
    State(preconditions): State<Arc<Preconditions>>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let (parts, body) = request.into_parts();
    let path = parts.extensions.get::<MatchedPath>().map_or("", MatchedPath::as_str);
    let path = path.strip_prefix(BASE).unwrap_or(path).to_owned();
    if matches!(parts.method, Method::GET | Method::HEAD) {
        return preconditions.read(&path, parts, body, next).await;
    }
    let route = format!("{} {path}", parts.method);
    if parts.headers.contains_key(header::IF_MATCH) || parts.headers.contains_key(header::IF_NONE_MATCH) {
        return preconditions.write_if(&route, parts, body, next).await;
    }
    preconditions.write(&route, parts, body, next).await
}

fn changed_meanwhile(noun: &str) -> ApiError {
    ApiError::changed(format!(
        "someone else has changed the {noun} since you read it; reload it, and make your change again"
    ))
}

/// A proxy that compresses a response marks its tag as weak, although the resource is the same.
fn tags(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let lines = headers.get_all(name).into_iter().map(|line| line.to_str().unwrap_or_default());
    lines.flat_map(|line| line.split(',')).map(|tag| tag.trim().trim_start_matches("W/"))
}

/// A handler's own `ETag` stays.
fn set_etag(response: &mut Response, version: &str) {
    if let Ok(version) = HeaderValue::from_str(version) {
        response.headers_mut().entry(header::ETAG).or_insert(version);
    }
}

/// As in the handlers, the path overrides the body, and the body the query.
async fn request_fields(parts: &mut Parts, body: &Value) -> Fields {
    let mut fields = Fields::default();
    if let Ok(Query(pairs)) = Query::<Vec<(String, String)>>::try_from_uri(&parts.uri) {
        pairs.iter().for_each(|(name, value)| fields.set(name, value));
    }
    fields.set_all(body);
    path_fields(parts, fields).await
}

async fn path_fields(parts: &mut Parts, mut fields: Fields) -> Fields {
    if let Ok(parameters) = RawPathParams::from_request_parts(parts, &()).await {
        parameters.iter().for_each(|(name, value)| fields.set(name, value));
    }
    fields
}
