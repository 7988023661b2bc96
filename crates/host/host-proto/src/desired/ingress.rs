//! The HTTP ingress of a desired state: listeners, routes by domain, and certificate orders.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::rules::WireRoute;
use super::{AccessRules, Upstream};
use crate::canary::Split;
use crate::id::{CertificateId, ServiceId};
use crate::secret::Secret;

/// What an ingress host serves. Its certificates are in [`super::DesiredState::certificates`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Ingress {
    /// Port for plain HTTP.
    pub http_port: u16,
    /// Port for HTTPS.
    pub https_port: u16,
    /// Whether requests are logged on the host.
    pub access_log: bool,
    /// CIDR ranges whose `X-Forwarded-For` and `X-Forwarded-Proto` are trusted.
    pub trusted_proxies: Vec<String>,
    /// Thumbprint of the ACME account key, which is all that a host needs to answer HTTP-01 challenges.
    pub acme_thumbprint: String,
    #[cfg_attr(test, schema(value_type = Vec<WireRoute>))]
    pub routes: Vec<HttpRoute>,
    /// The services whose requests go to a Collector, as `project/service`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub exports: BTreeMap<String, super::telemetry::RequestExport>,
    /// Certificates to obtain. Only the primary ingress host gets this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acme: Option<Acme>,
}

/// A domain and the replicas that serve it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "WireRoute", into = "WireRoute")]
pub struct HttpRoute {
    /// What is matched and how it is proxied.
    pub domain: Domain,
    /// The service that requests are counted for.
    pub service_id: ServiceId,
    /// `project/service`, for the access log.
    pub service: String,
    /// The backends.
    pub upstreams: Vec<Upstream>,
    /// The access rules of all paths of the domain's name. A request gets those with the longest prefix.
    pub rules: Vec<AccessRules>,
    /// Set while a new release is compared with `upstreams`.
    pub canary: Option<Split>,
    /// Set while a deployment leaves the route without `upstreams`. Requests then wait for the next replica.
    pub hold: bool,
}

/// A host name and path prefix of a service, with its proxy options.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Domain {
    /// Lower-case DNS name. A leading `*.` matches one label.
    pub name: String,
    /// Path prefix without a trailing slash; empty for all paths.
    pub path: String,
    /// Container port.
    pub port: u16,
    /// Whether it gets a certificate and HTTP redirects to HTTPS.
    pub https: bool,
    /// Whether the container speaks cleartext HTTP/2, as gRPC servers do.
    pub h2c: bool,
    /// Whether the prefix is removed from forwarded requests.
    pub strip_path: bool,
    /// Longest wait for response headers after the last byte of the request.
    pub timeout_ms: u64,
    /// Largest request body; 0 for no limit.
    pub max_body_bytes: u64,
    /// The path that probes request from the container, instead of the domain's own. If empty, they only connect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub probe: Option<String>,
}

impl Default for Domain {
    fn default() -> Self {
        Self {
            name: String::new(),
            path: String::new(),
            port: 80,
            https: true,
            h2c: false,
            strip_path: false,
            timeout_ms: 60_000,
            max_body_bytes: 1 << 30,
            probe: None,
        }
    }
}

impl Domain {
    /// The key that must be unique among all domains.
    pub fn key(&self) -> (&str, &str) {
        (&self.name, &self.path)
    }
}

impl fmt::Display for Domain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.name, self.path)
    }
}

/// The ACME account and its open orders.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Acme {
    /// The CA's directory URL.
    pub directory_url: String,
    /// Root certificates for that URL; the host's own when empty.
    pub ca_pem: String,
    /// Contact address; may be empty.
    pub email: String,
    /// The account's P-256 key in PKCS #8 PEM.
    pub account_key_pem: Secret,
    /// Port on which a name must reach an ingress host before the CA is contacted; no check when absent.
    pub check_port: Option<u16>,
    /// Addresses of the ingress hosts, for error messages.
    #[cfg_attr(test, schema(value_type = Vec<String>))]
    pub addresses: Vec<IpAddr>,
    /// Each is attempted once. The server acknowledges a result by removing its order.
    pub orders: Vec<AcmeOrder>,
}

/// One attempt to obtain a certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct AcmeOrder {
    /// Identifies the attempt and the resulting certificate.
    pub cert_id: CertificateId,
    /// The DNS name.
    pub name: String,
    /// The certificate that it renews, as RFC 9773 identifies it. A hint to the CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
}
