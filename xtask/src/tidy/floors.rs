//! Crate layering. Each crate is assigned a dependency level ("floor") and may depend only on crates at lower levels.
//! The table below is the single source for the levels; `map` renders it for ARCHITECTURE.md.

use super::finding::Finding;
use super::metadata::{DependencyKind, Graph};

/// A crate's dependency level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Floor {
    /// 0 is the lowest.
    Level(u8),
    /// Used by tests at every level, never by production code.
    TestsOnly,
    /// Developer tooling that no crate depends on.
    Tools,
}

/// Every crate, lowest level first.
pub(crate) const FLOORS: &[(&str, Floor)] = &[
    ("backoff", Floor::Level(0)),
    ("opamp-proto", Floor::Level(1)),
    ("host-proto", Floor::Level(1)),
    ("outbound", Floor::Level(1)),
    ("opamp-client", Floor::Level(2)),
    ("opamp-server", Floor::Level(2)),
    ("reconcile", Floor::Level(2)),
    ("ingress", Floor::Level(2)),
    ("model", Floor::Level(2)),
    ("agent-config", Floor::Level(3)),
    ("compose", Floor::Level(3)),
    ("scheduler", Floor::Level(3)),
    ("host-drivers", Floor::Level(3)),
    ("api", Floor::Level(3)),
    ("bundle", Floor::Level(4)),
    ("store", Floor::Level(4)),
    ("host-agent", Floor::Level(4)),
    ("supervisor", Floor::Level(4)),
    ("server-base", Floor::Level(5)),
    ("fleet", Floor::Level(6)),
    ("hosting", Floor::Level(6)),
    ("control-plane", Floor::Level(7)),
    ("bench", Floor::Level(7)),
    ("muster", Floor::Level(8)),
    ("testkit", Floor::TestsOnly),
    ("xtask", Floor::Tools),
];

/// The level of a workspace crate; `None` for external crates.
pub(crate) fn level_of(name: &str) -> Option<Floor> {
    FLOORS.iter().find(|(known, _)| *known == name).map(|(_, floor)| *floor)
}

/// Checks that every crate has a level and depends only on lower ones.
pub(crate) fn check(graph: &Graph) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (name, member) in &graph.members {
        let Some(floor) = level_of(name) else {
            let message = format!("crate `{name}` has no floor");
            findings.push(Finding::new(
                &member.manifest,
                1,
                message,
                "add it to FLOORS in xtask/src/tidy/floors.rs",
            ));
            continue;
        };
        for (dependency, kind) in &member.direct {
            let Some(dependency_floor) = level_of(dependency) else { continue };
            if !allowed(floor, dependency_floor, *kind) {
                let message = format!("`{name}` ({floor:?}) uses `{dependency}` ({dependency_floor:?})");
                let remedy = "a crate uses only crates on lower floors: move the code down or the caller up";
                findings.push(Finding::new(&member.manifest, 1, message, remedy));
            }
        }
    }
    findings
}

fn allowed(from: Floor, to: Floor, kind: DependencyKind) -> bool {
    match (from, to) {
        (Floor::Level(from), Floor::Level(to)) => to < from,
        (Floor::Level(_), Floor::TestsOnly) => kind == DependencyKind::Dev,
        // The protocol crates' tests use the testkit, so it must not depend on their dependents.
        (Floor::TestsOnly, Floor::Level(to)) => to == 1,
        (_, Floor::Tools | Floor::TestsOnly) | (Floor::Tools, _) => false,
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
            "crates/attic/Cargo.toml:1: crate `attic` has no floor; add it to FLOORS in xtask/src/tidy/floors.rs"
        );
    }
}
