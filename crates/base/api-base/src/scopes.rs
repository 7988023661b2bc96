//! Scopes of users and API tokens.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The part of the installation to which a role applies. Each list is a union; an empty one allows nothing of its kind.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Scope {
    /// Project names, or prefixes such as `shop-*`.
    pub projects: Vec<String>,
    /// Host labels, such as `team=shop,env=prod`, or `*` for all hosts.
    pub hosts: Vec<String>,
    /// Agent labels, in the same form. Attributes that agents report do not count.
    pub agents: Vec<String>,
    /// Configuration names, or prefixes such as `shop-*`.
    pub configs: Vec<String>,
    /// The domains that its projects may add, such as `shop.example.com` or `*.shop.example.com`; omitted: any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub domains: Option<Vec<String>>,
}

impl std::fmt::Display for Scope {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { projects, hosts, agents, configs, domains } = self;
        let lists = [("projects", projects), ("hosts", hosts), ("agents", agents), ("configs", configs)];
        let parts = lists.iter().filter(|(_, list)| !list.is_empty());
        let mut parts: Vec<_> = parts.map(|(kind, list)| format!("{kind} {}", list.join(" "))).collect();
        parts.extend(domains.as_deref().map(|list| match list {
            [] => "no domains".to_owned(),
            list => format!("domains {}", list.join(" ")),
        }));
        if parts.is_empty() { f.write_str("nothing") } else { f.write_str(&parts.join("; ")) }
    }
}

/// Response of `GET /session/scope`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SessionScope {
    /// Where the caller's role applies; `null`: everywhere.
    #[schema(required)]
    pub scope: Option<Scope>,
}
