//! /api/v1/ingress/dns-provider: the DNS provider that publishes TXT records for ACME DNS-01 challenges.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Response of `GET /ingress/dns-provider`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DnsProviderState {
    /// Absent if all names use the HTTP-01 challenge.
    #[schema(required)]
    pub provider: Option<DnsProvider>,
}

/// A DNS provider, without its credential.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DnsProvider {
    /// `rfc2136`, `cloudflare` or `hook`.
    pub kind: String,
    /// The provider's zones. Names in them use DNS-01, and can be wildcards.
    pub zones: Vec<String>,
    /// `HOST[:PORT]` of the primary name server for `rfc2136`, the URL of a `hook`, or another API URL for `cloudflare`.
    #[serde(default)]
    pub endpoint: String,
    /// `[ALGORITHM:]NAME` of the TSIG key for `rfc2136`, or a user name for a `hook` with basic authentication.
    #[serde(default)]
    pub key_name: String,
    /// `HOST[:PORT]` of the name servers that must have a record before the CA is asked; empty for the zone's NS records.
    #[serde(default)]
    pub name_servers: Vec<String>,
}

/// Body of `PUT /ingress/dns-provider`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewDnsProvider {
    /// The provider.
    pub provider: DnsProvider,
    /// The TSIG key in base64, the API token, or the hook's bearer token or password. It is never returned.
    pub secret: String,
}
