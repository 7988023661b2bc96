//! Reports from ingress hosts: results of certificate orders (REQ-10), backends in use and request counters.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::canary::Comparison;
use crate::id::{CertificateId, ReplicaId, ServiceId};
use crate::secret::Secret;
use crate::trim::{Trim, sanitize_line};

/// Maximum number of backends in an `IngressStatus`.
const MAX_BACKENDS: usize = 100_000;
/// Maximum number of canary stages in an `IngressStatus`.
const MAX_CANARIES: usize = 1_000;
/// Maximum number of domains in a `ServiceTraffic`.
const MAX_DOMAINS: usize = 1_000;
/// Maximum length of a name with its path and port.
const MAX_DOMAIN_BYTES: usize = 2_048;
/// Maximum length of a failing path, in characters.
const MAX_PATH_CHARS: usize = 200;
/// Maximum length of a failure message, in characters.
const MAX_REASON_CHARS: usize = 1_000;

/// An order succeeded. The server reads names and validity from the certificate itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct CertIssued {
    pub cert_id: CertificateId,
    /// The certificate, then its intermediates.
    pub chain_pem: String,
    /// Its private key.
    pub key_pem: Secret,
}

/// An order failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct CertFailed {
    pub cert_id: CertificateId,
    /// Decides the backoff.
    pub code: CertFailure,
    /// Cause and fix, for operators.
    pub message: String,
    /// The CA's `Retry-After`; 0 without one.
    #[serde(default)]
    pub retry_after_ms: u64,
}

/// Why an order failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum CertFailure {
    /// The name does not resolve to an ingress host. The CA was not contacted.
    DnsMismatch,
    /// The name's HTTP port does not answer. The CA was not contacted.
    Unreachable,
    /// A rate limit of the CA was reached.
    RateLimited,
    /// Any other failure.
    #[serde(other)]
    CaError,
}

/// Sent on connect and on change. The server does not stop a draining replica that is listed.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct IngressStatus {
    /// Replicas that the proxy routes to or still has requests in flight to.
    pub backends: BTreeSet<ReplicaId>,
    /// Whether both the agent and the running netd support access rules.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub access_rules: bool,
    /// Whether both honour a route's `hold`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub holds_requests: bool,
    /// The requests of each running canary stage, by its ID. Absent if the agent or netd cannot split traffic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub canaries: Option<BTreeMap<String, Comparison>>,
    /// Each domain that has a backend, with that backend's port, as `NAME/PATH:PORT`. Absent from an older netd.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub routes: Option<BTreeSet<String>>,
    /// The firewall that lets no client reach the HTTP port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http_blocked_by: Option<HostFirewall>,
    /// The same for the HTTPS port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub https_blocked_by: Option<HostFirewall>,
    /// The proxy's counters, as in `metrics`. For some minutes after each desired state, they are sent every second in
    /// which they change, so that a bad release is found in seconds.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub traffic: Vec<ServiceTraffic>,
}

/// A firewall that the host's administrator manages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum HostFirewall {
    Ufw,
    Firewalld,
    /// A value from a newer version.
    #[serde(other)]
    Unknown,
}

/// Requests for one service since a host's proxy started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ServiceTraffic {
    pub service_id: ServiceId,
    /// Finished requests.
    pub requests: u64,
    /// Responses with status 4xx, and requests that the client abandoned.
    pub client_errors: u64,
    /// Responses with status 5xx.
    pub errors: u64,
    /// Bytes of response bodies.
    pub bytes_out: u64,
    /// Sum of request durations.
    pub duration_us: u64,
    /// The same by name and path prefix, for the domains that have had requests. Empty from an older netd.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub domains: BTreeMap<String, DomainTraffic>,
    /// By domain, a method and path such as `POST /orders/*` that the current replicas have failed every time.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failing_paths: BTreeMap<String, String>,
}

/// One domain's part of a [`ServiceTraffic`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct DomainTraffic {
    pub requests: u64,
    pub client_errors: u64,
    pub errors: u64,
    pub bytes_out: u64,
    pub duration_us: u64,
}

impl ServiceTraffic {
    /// Adds up the traffic of a service's domains.
    pub fn of_domains(service_id: ServiceId, mut domains: BTreeMap<String, DomainTraffic>) -> Self {
        domains.retain(|_, traffic| traffic.requests > 0);
        Self {
            service_id,
            requests: domains.values().map(|traffic| traffic.requests).sum(),
            client_errors: domains.values().map(|traffic| traffic.client_errors).sum(),
            errors: domains.values().map(|traffic| traffic.errors).sum(),
            bytes_out: domains.values().map(|traffic| traffic.bytes_out).sum(),
            duration_us: domains.values().map(|traffic| traffic.duration_us).sum(),
            domains,
            failing_paths: BTreeMap::new(),
        }
    }
}

impl Trim for ServiceTraffic {
    fn trim(&mut self) {
        self.domains.retain(|domain, _| is_plausible_domain(domain));
        while self.domains.len() > MAX_DOMAINS {
            self.domains.pop_last();
        }
        self.failing_paths.retain(|domain, _| self.domains.contains_key(domain));
        for path in self.failing_paths.values_mut() {
            sanitize_line(path, MAX_PATH_CHARS);
        }
    }
}

fn is_plausible_domain(text: &str) -> bool {
    text.len() <= MAX_DOMAIN_BYTES && !text.contains(char::is_control)
}

impl Trim for CertFailed {
    fn trim(&mut self) {
        sanitize_line(&mut self.message, MAX_REASON_CHARS);
    }
}

impl Trim for IngressStatus {
    fn trim(&mut self) {
        self.traffic.truncate(MAX_BACKENDS);
        self.traffic.iter_mut().for_each(Trim::trim);
        while self.backends.len() > MAX_BACKENDS {
            self.backends.pop_last();
        }
        if let Some(routes) = &mut self.routes {
            routes.retain(|route| is_plausible_domain(route));
            while routes.len() > MAX_BACKENDS {
                routes.pop_last();
            }
        }
        while let Some(canaries) = self.canaries.as_mut().filter(|it| it.len() > MAX_CANARIES) {
            canaries.pop_last();
        }
    }
}
