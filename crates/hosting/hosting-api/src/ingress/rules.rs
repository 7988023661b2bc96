//! /api/v1/domain-rules: access rules of a DNS name and path prefix. They are kept apart from domains, so no deployment
//! changes them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::NewDomain;

/// Response of `GET /domain-rules`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DomainRulesList {
    /// By name and path.
    pub items: Vec<DomainRules>,
}

/// The rules that were set for a name and path. They cover all longer paths, and for a wildcard all names that it matches.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DomainRules {
    /// The DNS name.
    pub name: String,
    /// Path prefix; `/` for all paths.
    pub path: String,
    /// Whether rule types that are not set here are inherited from shorter paths and the wildcard.
    pub inherit: bool,
    /// The URL that requests are redirected to, with their path and query appended.
    #[schema(required)]
    pub redirect: Option<String>,
    /// CIDR ranges of the clients that are admitted; empty for all.
    pub allow: Vec<String>,
    /// User names of basic authentication.
    pub users: Vec<String>,
    /// The service that approves each request.
    #[schema(required)]
    pub forward_auth: Option<ForwardAuth>,
    /// Headers that are set on responses. An empty value removes the header.
    pub headers: BTreeMap<String, String>,
    /// Warnings about rules that are not enforced or do not work as intended.
    pub warnings: Vec<String>,
}

impl DomainRules {
    /// `NAME` or `NAME/PATH`.
    pub fn id(&self) -> String {
        format!("{}{}", self.name, self.path.trim_end_matches('/'))
    }
}

/// Response of `GET /domains/{name}/access`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DomainAccess {
    /// The rules that would turn visitors away or redirect them, with those that are inherited; `null` if it would be
    /// public.
    #[schema(required)]
    pub rules: Option<DomainRules>,
    /// The service's other domain, if the new one would get a copy of its rules.
    #[schema(required)]
    pub copied_from: Option<String>,
}

/// A service that approves a request by answering with status 2xx.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ForwardAuth {
    /// `NAME/PATH` on a domain that Muster serves, such as `auth.example.com/oauth2/auth`.
    pub address: String,
    /// Headers of its response that are passed to the application. Clients cannot send them.
    #[serde(default)]
    pub copy_headers: Vec<String>,
    /// Sign-in URL that browsers are redirected to on status 401, with the requested URL in the parameter `rd`.
    #[serde(default)]
    pub sign_in: Option<String>,
}

/// Body of `PATCH /domain-rules/{name}`. An omitted rule keeps its value, and an empty one is removed.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DomainRulesChange {
    /// Whether rule types that are not set here are inherited from shorter paths and the wildcard. Initially `true`.
    pub inherit: Option<bool>,
    /// A DNS name or URL.
    pub redirect: Option<String>,
    /// IP addresses or CIDR ranges.
    pub allow: Option<Vec<String>>,
    /// All users of basic authentication.
    pub users: Option<Vec<BasicAuthUser>>,
    /// An empty `address` removes it.
    pub forward_auth: Option<ForwardAuth>,
    /// All response headers.
    pub headers: Option<BTreeMap<String, String>>,
}

/// A user of basic authentication.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BasicAuthUser {
    /// The user name.
    pub name: String,
    /// Only its hash is stored. An existing user keeps the password if it is omitted.
    pub password: Option<String>,
}

/// Body of `POST /domain-rules`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewDomainWithRules {
    /// The domain.
    pub domain: NewDomain,
    /// Its rules.
    pub rules: DomainRulesChange,
}
