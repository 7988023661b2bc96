//! Crate layering. Each crate is assigned a layer and may depend only on crates in lower layers.
//! The table below is the single source for the levels; `map` renders it for ARCHITECTURE.md.

use super::finding::Finding;
use super::metadata::{DependencyKind, Graph};

/// A crate's dependency level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Layer {
    /// 0 is the lowest.
    Level(u8),
    /// Used by tests at every level, never by production code.
    TestsOnly,
    /// Runs the whole product for its tests. No crate depends on it.
    Simulator,
    /// Developer tooling that no crate depends on.
    Tools,
}

/// Every crate, by folder.
pub(crate) const LAYERS: &[(&str, Layer)] = &[
    ("opamp-proto", Layer::Level(1)),
    ("opamp-attestation", Layer::Level(2)),
    ("opamp-client", Layer::Level(3)),
    ("opamp-server", Layer::Level(3)),
    ("muster-backoff", Layer::Level(0)),
    ("redact", Layer::Level(0)),
    ("muster-outbound", Layer::Level(1)),
    ("model", Layer::Level(2)),
    ("store", Layer::Level(3)),
    ("api-base", Layer::Level(3)),
    ("server-base", Layer::Level(4)),
    ("cli-base", Layer::Level(4)),
    ("fleet-model", Layer::Level(3)),
    ("agent-config", Layer::Level(4)),
    ("fleet-store", Layer::Level(4)),
    ("fleet-api", Layer::Level(4)),
    ("supervisor", Layer::Level(5)),
    ("fleet-plan", Layer::Level(5)),
    ("fleet-core", Layer::Level(6)),
    ("fleet", Layer::Level(7)),
    ("fleet-cli", Layer::Level(6)),
    ("hosting-model", Layer::Level(3)),
    ("detect", Layer::Level(3)),
    ("compose", Layer::Level(4)),
    ("scheduler", Layer::Level(4)),
    ("hosting-store", Layer::Level(4)),
    ("hosting-api", Layer::Level(4)),
    ("bundle", Layer::Level(5)),
    ("hosting-core", Layer::Level(5)),
    ("hosting", Layer::Level(6)),
    ("hosting-cli", Layer::Level(6)),
    ("hosting-data", Layer::Level(7)),
    ("host-proto", Layer::Level(1)),
    ("published-wire", Layer::Level(2)),
    ("reconcile", Layer::Level(2)),
    ("ingress", Layer::Level(2)),
    ("restic", Layer::Level(2)),
    ("dumps", Layer::Level(2)),
    ("host-drivers", Layer::Level(3)),
    ("host-agent", Layer::Level(4)),
    ("git-sources", Layer::Level(8)),
    ("control-plane", Layer::Level(9)),
    ("bench", Layer::Level(7)),
    ("muster", Layer::Level(10)),
    ("store-tests", Layer::Level(7)),
    ("testkit", Layer::TestsOnly),
    ("simulator", Layer::Simulator),
    ("xtask", Layer::Tools),
];

/// The level of a workspace crate; `None` for external crates.
pub(crate) fn level_of(name: &str) -> Option<Layer> {
    LAYERS.iter().find(|(known, _)| *known == name).map(|(_, layer)| *layer)
}

/// Checks that every crate has a level and depends only on lower ones.
pub(crate) fn check(graph: &Graph) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (name, member) in &graph.members {
        let Some(layer) = level_of(name) else {
            let message = format!("crate `{name}` has no layer");
            findings.push(Finding::new(
                &member.manifest,
                1,
                message,
                "add it to LAYERS in xtask/src/tidy/layers.rs",
            ));
            continue;
        };
        for (dependency, kind) in &member.direct {
            let Some(dependency_layer) = level_of(dependency) else { continue };
            if !allowed(layer, dependency_layer, *kind) {
                let message = format!("`{name}` ({layer:?}) uses `{dependency}` ({dependency_layer:?})");
                let remedy = "a crate uses only crates in lower layers: move the code down or the caller up";
                findings.push(Finding::new(&member.manifest, 1, message, remedy));
            }
        }
    }
    findings
}

fn allowed(from: Layer, to: Layer, kind: DependencyKind) -> bool {
    match (from, to) {
        (Layer::Level(from), Layer::Level(to)) => to < from,
        (Layer::Level(_), Layer::TestsOnly) => kind == DependencyKind::Dev,
        // The protocol crates' tests use the testkit, so it must not depend on their dependents.
        (Layer::TestsOnly, Layer::Level(to)) => to == 1,
        (Layer::Simulator, Layer::Level(_) | Layer::TestsOnly) => true,
        (_, Layer::Tools | Layer::TestsOnly | Layer::Simulator) | (Layer::Tools, _) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::super::metadata::Member;
    use super::*;

    fn graph(name: &str, dependency: &str, kind: DependencyKind) -> Graph {
        let direct = [(dependency.to_owned(), kind)].into();
        let member = Member { manifest: format!("crates/{name}/Cargo.toml"), direct, ..Member::default() };
        Graph { members: [(name.to_owned(), member)].into() }
    }

    #[test]
    fn dependencies_must_point_to_lower_levels() {
        assert_eq!(check(&graph("control-plane", "store", DependencyKind::Normal)), []);
        assert_eq!(check(&graph("store", "control-plane", DependencyKind::Normal)).len(), 1);
        assert_eq!(check(&graph("opamp-client", "opamp-server", DependencyKind::Dev)).len(), 1);
    }

    #[test]
    fn testkit_is_allowed_only_as_a_dev_dependency() {
        assert_eq!(check(&graph("opamp-server", "testkit", DependencyKind::Dev)), []);
        assert_eq!(check(&graph("opamp-server", "testkit", DependencyKind::Normal)).len(), 1);
        assert_eq!(check(&graph("testkit", "opamp-server", DependencyKind::Normal)).len(), 1);
    }

    #[test]
    fn crate_without_a_level_is_reported() {
        let finding = &check(&graph("attic", "bytes", DependencyKind::Normal))[0];
        assert_eq!(
            finding.to_string(),
            "crates/attic/Cargo.toml:1: crate `attic` has no layer; add it to LAYERS in xtask/src/tidy/layers.rs"
        );
    }
}
