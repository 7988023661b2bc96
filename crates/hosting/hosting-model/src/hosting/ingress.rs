//! Stored ingress state: settings, which service claims which domain, access rules, certificates and ACME orders.

use std::collections::BTreeMap;
use std::sync::Arc;

use host_proto::desired::{AccessRules, Domain};
use host_proto::id::{CertificateId, HostId, ServiceId};
use model::time::{RunningTime, WallTime};
use serde::{Deserialize, Serialize};

use super::{ProjectSnapshot, Service};

/// The default ACME directory.
pub const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
/// Its certificates are for tests, and no browser trusts them.
pub const LETS_ENCRYPT_STAGING: &str = "https://acme-staging-v02.api.letsencrypt.org/directory";

/// Expands the names `letsencrypt` and `letsencrypt-staging`. Any other text is returned as it is.
pub fn acme_directory(text: String) -> String {
    match text.as_str() {
        "letsencrypt" => LETS_ENCRYPT.to_owned(),
        "letsencrypt-staging" => LETS_ENCRYPT_STAGING.to_owned(),
        _ => text,
    }
}

/// Settings of all ingress hosts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// Port for plain HTTP.
    pub http_port: u16,
    /// Port for HTTPS.
    pub https_port: u16,
    /// Whether requests are logged.
    pub access_log: bool,
    /// CIDR ranges of load balancers in front of the ingress hosts.
    pub trusted_proxies: Vec<String>,
    /// The CA's directory URL.
    pub acme_directory: String,
    /// Contact address of the ACME account.
    pub acme_email: String,
    /// Roots for the directory URL; the host's own when empty.
    pub acme_ca_pem: String,
    /// Whether a name must reach an ingress host before the CA is contacted.
    pub dns_check: bool,
    /// Where DNS-01 challenges are published.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dns: Option<DnsProvider>,
}

/// A DNS provider, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DnsProvider {
    pub kind: DnsKind,
    /// Names in these zones use DNS-01.
    pub zones: Vec<String>,
    /// A name server or URL.
    pub endpoint: String,
    /// The TSIG key or the hook's user.
    pub key_name: String,
    /// The name servers to wait for; the zone's own when empty.
    pub name_servers: Vec<String>,
}

/// The API for publishing DNS records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DnsKind {
    /// Dynamic updates with TSIG.
    Rfc2136,
    /// Cloudflare's API.
    Cloudflare,
    /// A user-provided HTTP endpoint.
    Hook,
}

/// Finds the secret in a credentials file of certbot, lego or acme.sh, or in a BIND key file.
pub fn secret_in_dns_credentials(text: &str) -> Option<&str> {
    const KEYS: [&str; 8] = [
        "dns_cloudflare_api_token",
        "cf_dns_api_token",
        "cloudflare_dns_api_token",
        "cf_api_token",
        "cloudflare_api_token",
        "cf_token",
        "dns_rfc2136_secret",
        "secret",
    ];
    text.split(['\r', '\n']).find_map(|line| {
        let line = model::text::trim(line).trim_start_matches("export ");
        let (key, rest) = line.split_once(|c: char| c == '=' || c.is_whitespace())?;
        let value = rest.trim_start().trim_start_matches('=').split_whitespace().next()?;
        let is_assignment = line.contains(['=', '"']) && KEYS.contains(&key.to_ascii_lowercase().as_str());
        is_assignment.then(|| value.trim_matches(['"', '\'', ';']))
    })
}

impl DnsProvider {
    /// The name that the secret is sealed and stored under.
    pub const SEALED_AS: &str = "acme-dns-secret";

    /// The longest of its zones that contains a name.
    pub fn zone_of(&self, name: &str) -> Option<&str> {
        let contains = |zone: &&str| {
            name.strip_suffix(*zone).is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('.'))
        };
        self.zones.iter().map(String::as_str).filter(contains).max_by_key(|zone| zone.len())
    }
}

/// A TXT record that may have been published.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxtRecord {
    pub name: String,
    pub value: String,
    /// When it was first stored.
    pub created_at: RunningTime,
}

/// The access rules that were set for a name and path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rules {
    /// The DNS name or wildcard.
    pub name: String,
    /// Whether unset rule kinds are inherited from shorter paths and the wildcard.
    pub inherit: bool,
    /// The path and its rules.
    pub access: AccessRules,
    /// The scope of the operator who set them last. They apply only to its projects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<model::Scope>,
}

impl Rules {
    /// The state of a name and path before any rule is set.
    pub fn none(domain: &Domain) -> Self {
        let access = AccessRules { path: domain.path.clone(), ..AccessRules::default() };
        Self { name: domain.name.clone(), inherit: true, access, scope: None }
    }

    /// Whether the rules apply to the domains of a project.
    pub fn applies_to(&self, project: &str) -> bool {
        self.scope.as_ref().is_none_or(|scope| scope.allows_project(project))
    }

    /// Whether the rules have no effect.
    pub fn is_empty(&self) -> bool {
        self.inherit
            && self.access == AccessRules { path: self.access.path.clone(), ..AccessRules::default() }
    }
}

/// Whether `pattern` equals `name` or is a wildcard that matches it.
pub fn name_covers(pattern: &str, name: &str) -> bool {
    pattern == name
        || name.split_once('.').is_some_and(|(_, parent)| pattern.strip_prefix("*.") == Some(parent))
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            http_port: 80,
            https_port: 443,
            access_log: true,
            trusted_proxies: Vec::new(),
            acme_directory: LETS_ENCRYPT.to_owned(),
            acme_email: String::new(),
            acme_ca_pem: String::new(),
            dns_check: true,
            dns: None,
        }
    }
}

/// The projects that have domains.
#[derive(Debug, Clone, Default)]
pub struct Domains {
    /// Every project that has or had one.
    pub projects: Vec<Arc<ProjectSnapshot>>,
    /// Domains added outside Compose files.
    pub manual: Vec<(ServiceId, Domain)>,
}

/// A service's claim on a domain.
#[derive(Debug, Clone, Copy)]
pub struct Claim<'a> {
    /// The service's project.
    pub project: &'a ProjectSnapshot,
    pub service: &'a Service,
    pub domain: &'a Domain,
    /// Whether it was added outside Compose files.
    pub manual: bool,
}

impl Claim<'_> {
    /// `project/service`.
    pub fn owner(&self) -> String {
        format!("{}/{}", self.project.project.name, self.service.name)
    }
}

impl Domains {
    /// One project, with those of the manual domains that belong to it.
    #[must_use]
    pub fn of_project(&self, project: &Arc<ProjectSnapshot>) -> Self {
        let manual =
            self.manual.iter().filter(|(id, _)| project.services.iter().any(|service| service.id == *id));
        Self { projects: vec![project.clone()], manual: manual.cloned().collect() }
    }

    /// Returns all claims. For each service, the order is: current release, release being deployed, manual domains. A
    /// domain that a deployment removes stays claimed until the deployment ends, because it may roll back.
    pub fn claims(&self) -> Vec<Claim<'_>> {
        let (mut claims, mut manual) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for (service, domain) in &self.manual {
            manual.entry(service).or_default().push(domain);
        }
        for project in &self.projects {
            for service in project.services_by_precedence() {
                let current = project.established_release(service);
                let next = project
                    .desired(service)
                    .release
                    .filter(|release| current.is_none_or(|current| current.id != release.id));
                let declared = current
                    .into_iter()
                    .chain(next)
                    .flat_map(|release| &release.spec.domains)
                    .map(|domain| (domain, false));
                let owners = std::iter::once(&service.id).chain(project.counterpart(&service.id));
                let added =
                    owners.filter_map(|owner| manual.get(owner)).flatten().map(|domain| (*domain, true));
                claims.extend(declared.chain(added).map(|(domain, manual)| Claim {
                    project,
                    service,
                    domain,
                    manual,
                }));
            }
        }
        claims
    }
}

/// A certificate without its key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    pub id: CertificateId,
    /// Its DNS names.
    pub names: Vec<String>,
    /// The certificate and its intermediates.
    pub chain_pem: String,
    /// The issuer's distinguished name.
    pub issuer: String,
    /// The ACME directory that issued it; `None` if it was uploaded.
    pub acme_directory: Option<String>,
    /// Start of validity.
    pub not_before: WallTime,
    /// End of validity.
    pub not_after: WallTime,
    /// When it was stored.
    pub created_at: WallTime,
    /// The renewal time suggested by the CA. The ingress does not store it: the leader fetches it again.
    pub suggested_renewal: Option<WallTime>,
}

impl Certificate {
    /// Whether it names a domain exactly or by wildcard.
    pub fn covers(&self, name: &str) -> bool {
        self.names.iter().any(|own| name_covers(own, name))
    }

    /// The name that its key is sealed and stored under.
    pub fn sealed_as(&self) -> String {
        format!("ingress-certificate/{}", self.id)
    }
}

/// The progress of obtaining a certificate for one name.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Order {
    /// The DNS name.
    pub name: String,
    /// The open attempt and its host. Only that host's result for that identifier is accepted.
    pub attempt: Option<(CertificateId, HostId)>,
    /// When the open attempt times out, or else when the next one starts.
    pub due_at: RunningTime,
    /// End of the rate limit. No attempt starts before it, even at an operator's request.
    pub limited_until: RunningTime,
    /// Failed attempts that involved the CA.
    pub ca_failures: u32,
    /// Attempts that failed in the DNS check.
    pub check_failures: u32,
    /// Why the last attempt failed.
    pub error: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_secret_is_found_in_other_tools_credentials_files() {
        for text in [
            "\u{feff}dns_cloudflare_api_token=czM0=\r",
            "# dns_cloudflare_api_token = old\r\ndns_cloudflare_api_token = czM0= # new\r\n",
            "export CF_Token='czM0='",
            "dns_rfc2136_name = acme\ndns_rfc2136_secret = czM0=\n",
            "key \"acme\" {\n\talgorithm hmac-sha256;\n\tsecret \"czM0=\";\n};\n",
        ] {
            assert_eq!(secret_in_dns_credentials(text), Some("czM0="), "{text}");
        }
        for text in ["czM0=", "secret words", "dns_cloudflare_api_key = 0123"] {
            assert_eq!(secret_in_dns_credentials(text), None, "{text}");
        }
    }
}
