//! Restrictions on direct and transitive dependencies. Restrictions on source code are in `restricted_paths`.

use super::finding::Finding;
use super::metadata::{DependencyKind, Graph};

/// Sans-I/O crates: time and randomness are passed in as arguments, and return values are the only output.
pub(crate) const PURE: &[&str] = &[
    "muster-backoff",
    "opamp-proto",
    "host-proto",
    "published-wire",
    "reconcile",
    "scheduler",
    "model",
    "fleet-model",
    "hosting-model",
    "redact",
    "compose",
    "detect",
    "agent-config",
];

/// Crates that a pure crate must not depend on, even transitively, and the effect that each introduces.
const IMPURE: &[(&str, &str)] = &[
    ("tokio", "a runtime"),
    ("mio", "sockets"),
    ("socket2", "sockets"),
    ("hyper", "sockets"),
    ("reqwest", "sockets"),
    ("rustls", "sockets"),
    ("getrandom", "randomness"),
    ("rand", "randomness"),
    ("chrono", "a clock"),
    ("time", "a clock"),
    ("rusqlite", "files"),
    ("tempfile", "files"),
    ("tracing-subscriber", "output"),
];

/// A dependency that only the listed crates may use directly, and the reason.
struct RestrictedDependency {
    dependency: &'static str,
    crates: &'static [&'static str],
    reason: &'static str,
}

const RESTRICTED: &[RestrictedDependency] = &[
    RestrictedDependency {
        dependency: "rusqlite",
        crates: &["store", "fleet-store", "hosting-store", "host-agent"],
        reason: "only store speaks SQL, and the host agent reads the schemas of apps",
    },
    RestrictedDependency {
        dependency: "tokio-postgres",
        crates: &["store"],
        reason: "only store speaks SQL",
    },
    RestrictedDependency {
        dependency: "axum",
        crates: &[
            "server-base",
            "fleet-core",
            "fleet",
            "hosting",
            "hosting-data",
            "git-sources",
            "control-plane",
        ],
        reason: "the API lives in the server crates",
    },
    RestrictedDependency {
        dependency: "tower-http",
        crates: &["control-plane"],
        reason: "the API lives in control-plane",
    },
    RestrictedDependency {
        dependency: "hyper",
        crates: &[
            "opamp-client",
            "opamp-server",
            "host-agent",
            "ingress",
            "server-base",
            "hosting",
            "control-plane",
        ],
        reason: "HTTP is spoken by the protocols' shells and by the server",
    },
    RestrictedDependency {
        dependency: "yawc",
        crates: &["opamp-server", "host-agent", "hosting", "hosting-api", "bench", "testkit"],
        reason: "WebSocket is spoken by the protocols' shells, the load harness and test peers",
    },
    RestrictedDependency {
        dependency: "reqwest",
        crates: &["api-base", "fleet-api", "hosting-api", "bench", "server-base"],
        reason: "the API crates are clients; bench downloads packages; server-base sends webhooks",
    },
    RestrictedDependency {
        dependency: "clap",
        crates: &["cli-base", "fleet-cli", "hosting-cli", "muster", "bench", "simulator"],
        reason: "only the CLI uses a terminal",
    },
    RestrictedDependency {
        dependency: "comfy-table",
        crates: &["cli-base", "fleet-cli", "hosting-cli"],
        reason: "only the CLI uses a terminal",
    },
    RestrictedDependency {
        dependency: "rpassword",
        crates: &["cli-base", "fleet-cli", "hosting-cli"],
        reason: "only the CLI uses a terminal",
    },
    RestrictedDependency {
        dependency: "mimalloc",
        crates: &["muster", "simulator"],
        reason: "only a program chooses its allocator",
    },
    RestrictedDependency {
        dependency: "tracing-subscriber",
        crates: &["muster", "simulator"],
        reason: "only a program chooses where logs go",
    },
    RestrictedDependency {
        dependency: "anyhow",
        crates: &["muster", "bench", "xtask"],
        reason: "libraries have typed errors",
    },
    RestrictedDependency {
        dependency: "rcgen",
        crates: &["server-base", "opamp-client", "ingress", "bench", "testkit"],
        reason: "the CAs live in server-base; the others make requests or throwaway certificates",
    },
    RestrictedDependency {
        dependency: "argon2",
        crates: &["server-base"],
        reason: "logins live in server-base",
    },
    RestrictedDependency { dependency: "protox", crates: &["xtask"], reason: "generated code is committed" },
    RestrictedDependency {
        dependency: "prost-build",
        crates: &["xtask"],
        reason: "generated code is committed",
    },
];

/// Checks all rules above. Dev-dependencies are exempt.
pub(crate) fn check(graph: &Graph) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (name, member) in &graph.members {
        if PURE.contains(&name.as_str()) {
            for (impure, effect) in IMPURE.iter().filter(|(impure, _)| member.transitive.contains(*impure)) {
                let message = format!("`{name}` is pure, but `{impure}` brings {effect} into it");
                let remedy = format!("drop what needs it (`cargo tree -p {name} -i {impure}` shows who)");
                findings.push(Finding::new(&member.manifest, 1, message, remedy));
            }
        }
        for rule in RESTRICTED.iter().filter(|rule| !rule.crates.contains(&name.as_str())) {
            let is_restricted = |(dependency, kind): &&(String, DependencyKind)| {
                dependency == rule.dependency && *kind != DependencyKind::Dev
            };
            if member.direct.iter().any(|entry| is_restricted(&entry)) {
                let message = format!("`{name}` depends on `{}`", rule.dependency);
                let remedy = format!("{}: put the code there ({})", rule.reason, rule.crates.join(", "));
                findings.push(Finding::new(&member.manifest, 1, message, remedy));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::super::metadata::Member;
    use super::*;

    fn graph(name: &str, direct: &[(&str, DependencyKind)], transitive: &[&str]) -> Graph {
        let member = Member {
            manifest: "Cargo.toml".to_owned(),
            direct: direct.iter().map(|(name, kind)| ((*name).to_owned(), *kind)).collect(),
            transitive: transitive.iter().map(|name| (*name).to_owned()).collect(),
            ..Member::default()
        };
        Graph { members: [(name.to_owned(), member)].into() }
    }

    #[test]
    fn pure_crate_must_not_depend_on_a_runtime() {
        let finding = &check(&graph("model", &[], &["serde", "tokio"]))[0];
        assert_eq!(
            finding.to_string(),
            "Cargo.toml:1: `model` is pure, but `tokio` brings a runtime into it; \
             drop what needs it (`cargo tree -p model -i tokio` shows who)"
        );
        assert_eq!(check(&graph("store", &[], &["tokio"])), []);
    }

    #[test]
    fn sql_stays_in_the_store() {
        assert_eq!(check(&graph("store", &[("rusqlite", DependencyKind::Normal)], &[])), []);
        assert_eq!(check(&graph("control-plane", &[("rusqlite", DependencyKind::Normal)], &[])).len(), 1);
    }

    #[test]
    fn dev_dependencies_are_exempt() {
        assert_eq!(check(&graph("opamp-server", &[("axum", DependencyKind::Dev)], &[])), []);
        assert_eq!(check(&graph("opamp-server", &[("axum", DependencyKind::Normal)], &[])).len(), 1);
    }
}
