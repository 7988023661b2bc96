//! /api/v1/domains and /api/v1/ingress: domains of services, their certificates and the ingress hosts.

mod dns;
mod rules;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use self::dns::{DnsProvider, DnsProviderState, NewDnsProvider};
pub use self::rules::{
    BasicAuthUser, DomainAccess, DomainRules, DomainRulesChange, DomainRulesList, ForwardAuth,
    NewDomainWithRules,
};
use crate::states;

/// Response of `GET /domains`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DomainList {
    /// By name and path.
    pub items: Vec<Domain>,
}

/// A domain of a service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Domain {
    /// The DNS name.
    pub name: String,
    /// The project.
    pub project: String,
    /// The service.
    pub service: String,
    /// Path prefix; `/` for all paths.
    pub path: String,
    /// Container port.
    pub port: u16,
    /// Whether it gets a certificate and HTTP redirects to HTTPS.
    pub https: bool,
    /// Upstream protocol: `http` or `h2c`.
    #[schema(value_type = states::DomainProtocol)]
    pub protocol: String,
    /// Whether the prefix is removed from forwarded requests.
    pub strip_path: bool,
    /// Timeout for response headers, in milliseconds.
    pub timeout_ms: u64,
    /// Maximum request body size; 0 for no limit.
    pub max_body_bytes: u64,
    /// The URL at which it is served.
    pub url: String,
    /// `compose` or `manual`.
    #[schema(value_type = states::DomainSource)]
    pub source: String,
    /// Replicas that it routes to.
    pub backends: usize,
    /// `off`, `pending`, `valid`, `renewing`, `failed` or `expired`.
    #[schema(value_type = states::CertificateState)]
    pub certificate_state: String,
    /// The certificate that is served.
    #[schema(required)]
    pub certificate: Option<DomainCertificate>,
    /// Why it is not served, or why its certificate was not issued or renewed.
    #[schema(required)]
    pub error: Option<String>,
    /// Time of the next attempt, RFC 3339.
    #[schema(required)]
    pub retry_at: Option<String>,
    /// Whether it works, the worst first.
    #[serde(default)]
    pub conditions: Vec<api_base::status::Condition>,
    /// Just after it was added: why the variables that refer to its service's address have their old values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// Response of `DELETE /domains/{name}`, if something is left to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RemovedDomain {
    /// Why the variables that refer to its service's address have their old values.
    pub warning: String,
}

impl Domain {
    /// `NAME` or `NAME/PATH`.
    pub fn id(&self) -> String {
        format!("{}{}", self.name, self.path.trim_end_matches('/'))
    }
}

/// Body of `POST /domains`. Omitted options have the defaults of `x-muster.domains`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewDomain {
    /// The DNS name.
    pub name: String,
    /// The project.
    pub project: String,
    /// The service.
    pub service: String,
    /// Path prefix; `/` for all paths.
    pub path: Option<String>,
    /// Container port.
    pub port: Option<u16>,
    /// Whether it gets a certificate and HTTP redirects to HTTPS.
    pub https: Option<bool>,
    /// Upstream protocol: `http` or `h2c`.
    #[schema(value_type = Option<states::DomainProtocol>)]
    pub protocol: Option<String>,
    /// Whether the prefix is removed from forwarded requests.
    pub strip_path: Option<bool>,
    /// Timeout for response headers, in milliseconds.
    pub timeout_ms: Option<u64>,
    /// Maximum request body size; 0 for no limit.
    pub max_body_bytes: Option<u64>,
    /// The path that probes request from the container, or `tcp` to only connect. Defaults to the domain's own path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probe: Option<String>,
}

/// Response of `GET /ingress/certificates`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DomainCertificateList {
    /// Oldest first.
    pub items: Vec<DomainCertificate>,
}

/// A certificate for domains.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DomainCertificate {
    /// Certificate ID.
    pub id: String,
    /// Its DNS names.
    pub names: Vec<String>,
    /// `acme` or `uploaded`.
    #[schema(value_type = states::CertificateSource)]
    pub source: String,
    /// The issuer's distinguished name.
    pub issuer: String,
    /// Start of validity, RFC 3339.
    pub not_before: String,
    /// End of validity, RFC 3339.
    pub not_after: String,
}

/// Body of `POST /ingress/certificates`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CertificateUpload {
    /// The certificate, then its intermediates; at most 64 KiB.
    pub chain_pem: String,
    /// Its unencrypted private key.
    pub key_pem: String,
}

/// Response of `GET /ingress`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Ingress {
    /// The settings.
    pub settings: IngressSettings,
    /// The hosts that serve domains.
    pub hosts: Vec<IngressHost>,
    /// Request counts of services with domains.
    pub traffic: Vec<IngressTraffic>,
}

/// Settings of all ingress hosts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IngressSettings {
    /// Port for plain HTTP.
    pub http_port: u16,
    /// Port for HTTPS.
    pub https_port: u16,
    /// Whether hosts log requests.
    pub access_log: bool,
    /// CIDR ranges whose forwarded headers are trusted.
    pub trusted_proxies: Vec<String>,
    /// The CA's directory URL.
    pub acme_directory: String,
    /// Contact address of the ACME account; may be empty.
    pub acme_email: String,
    /// Root certificates for the directory URL. If empty, the host's trust store is used.
    pub acme_ca_pem: String,
    /// Whether a name must reach an ingress host before the CA is contacted.
    pub dns_check: bool,
}

/// Body of `PATCH /ingress`. Omitted settings keep their values.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct IngressChange {
    /// Port for plain HTTP.
    pub http_port: Option<u16>,
    /// Port for HTTPS.
    pub https_port: Option<u16>,
    /// Whether hosts log requests.
    pub access_log: Option<bool>,
    /// CIDR ranges whose forwarded headers are trusted.
    pub trusted_proxies: Option<Vec<String>>,
    /// The CA's directory URL.
    pub acme_directory: Option<String>,
    /// Contact address of the ACME account; may be empty.
    pub acme_email: Option<String>,
    /// Root certificates for the directory URL. If empty, the host's trust store is used.
    pub acme_ca_pem: Option<String>,
    /// Whether a name must reach an ingress host before the CA is contacted.
    pub dns_check: Option<bool>,
}

/// A host that serves domains.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IngressHost {
    /// Host ID.
    pub id: String,
    /// Host name.
    pub name: String,
    /// Its public addresses, or its private ones if it has none.
    pub addresses: Vec<String>,
    /// Whether it is online.
    pub online: bool,
    /// Whether it obtains the certificates.
    pub primary: bool,
    /// Why its proxy is not serving.
    #[schema(required)]
    pub error: Option<String>,
}

/// Requests for a service, summed over the ingress hosts since each proxy started.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IngressTraffic {
    /// The project.
    pub project: String,
    /// The service.
    pub service: String,
    /// All requests.
    pub requests: u64,
    /// Responses with status 4xx.
    pub client_errors: u64,
    /// Responses with status 5xx.
    pub errors: u64,
}
