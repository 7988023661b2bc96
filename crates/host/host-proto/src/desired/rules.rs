//! Route access rules, and a wire format that prevents older readers from serving a route without enforcing them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Domain, HttpRoute, Upstream};
use crate::canary::Split;
use crate::id::ServiceId;
use crate::secret::Secret;

/// Access rules for the requests under a path prefix.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct AccessRules {
    /// Path prefix without a trailing slash; empty for all paths.
    pub path: String,
    /// The URL to redirect to, without a trailing slash. The request's path and query are appended.
    pub redirect: Option<String>,
    /// CIDR ranges of the clients that are admitted; empty for all.
    pub allow: Vec<String>,
    /// Users of basic authentication, each with `pbkdf2-sha256$ROUNDS$SALT$HASH` in base64.
    pub users: BTreeMap<String, Secret>,
    /// The service that approves each request.
    pub forward_auth: Option<ForwardAuth>,
    /// Response headers by lower-case name. An empty value removes the header.
    pub headers: BTreeMap<String, String>,
}

/// An authentication service, reached through its own route.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct ForwardAuth {
    /// Its DNS name.
    pub name: String,
    /// The path and query to request.
    pub target: String,
    /// Lower-case names of its response headers that are passed to the backend.
    pub copy_headers: Vec<String>,
    /// Where a browser goes after status 401.
    pub sign_in: Option<String>,
}

/// Wire format of `HttpRoute`. If a route has access rules, its backends are serialized inside `guarded`, so an older
/// agent or netd sees no backends and responds with 503.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = HttpRoute))]
pub(super) struct WireRoute {
    domain: Domain,
    service_id: ServiceId,
    service: String,
    upstreams: Vec<Upstream>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    guarded: Option<Guarded>,
    /// Every version that supports `canary` also supports `guarded`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    canary: Option<Split>,
    /// Whether requests wait for a backend, because the route has none on purpose.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    hold: bool,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Guarded {
    rules: Vec<AccessRules>,
    upstreams: Vec<Upstream>,
}

impl From<HttpRoute> for WireRoute {
    fn from(HttpRoute { domain, service_id, service, upstreams, rules, canary, hold }: HttpRoute) -> Self {
        let (upstreams, guarded) = match rules.is_empty() {
            true => (upstreams, None),
            false => (Vec::new(), Some(Guarded { rules, upstreams })),
        };
        Self { domain, service_id, service, upstreams, guarded, canary, hold }
    }
}

impl From<WireRoute> for HttpRoute {
    fn from(WireRoute { domain, service_id, service, upstreams, guarded, canary, hold }: WireRoute) -> Self {
        let Guarded { rules, upstreams } = guarded.unwrap_or(Guarded { rules: Vec::new(), upstreams });
        Self { domain, service_id, service, upstreams, rules, canary, hold }
    }
}
