//! Keeps the products apart, so that an edit to one recompiles no crate of the other.

use super::finding::Finding;
use super::metadata::{DependencyKind, Graph, Member};

/// Each folder under `crates/`, with the folders that its crates may depend on.
const FOLDERS: &[(&str, &[&str])] = &[
    ("opamp", &["opamp", "base"]),
    ("base", &["base"]),
    ("fleet", &["opamp", "base", "fleet"]),
    ("host", &["base", "host"]),
    ("hosting", &["base", "host", "hosting"]),
    ("assembly", &["opamp", "base", "fleet", "host", "hosting", "assembly"]),
];

pub(crate) fn check(graph: &Graph) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (name, member) in &graph.members {
        let Some(folder) = member.folder() else { continue };
        let allowed =
            FOLDERS.iter().find(|(known, _)| *known == folder).map_or(&[][..], |(_, allowed)| allowed);
        for (dependency, kind) in &member.direct {
            let Some(other) = graph.members.get(dependency).and_then(Member::folder) else { continue };
            let is_allowed = match kind {
                DependencyKind::Dev => allowed.contains(&other) || dependency == "testkit",
                _ => allowed.contains(&other),
            };
            if !is_allowed {
                let message = format!("`{name}` in crates/{folder} uses `{dependency}` in crates/{other}");
                findings.push(Finding::new(
                    &member.manifest,
                    1,
                    message,
                    "move what they share to crates/base",
                ));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of findings when the crate in one directory depends on the crate in another.
    fn findings(from: &str, to: &str, kind: DependencyKind) -> usize {
        let name = |directory: &str| directory.split_once('/').unwrap().1.to_owned();
        let member = |directory: &str, direct| {
            (
                name(directory),
                Member { manifest: format!("crates/{directory}/Cargo.toml"), direct, ..Member::default() },
            )
        };
        check(&Graph { members: [member(from, [(name(to), kind)].into()), member(to, [].into())].into() })
            .len()
    }

    #[test]
    fn products_depend_on_the_base_but_not_on_each_other() {
        for (from, to, kind, expected) in [
            ("fleet/fleet-store", "base/store", DependencyKind::Normal, 0),
            ("fleet/fleet-store", "host/host-proto", DependencyKind::Dev, 1),
            ("hosting/hosting-cli", "fleet/fleet-api", DependencyKind::Normal, 1),
            ("base/model", "opamp/opamp-proto", DependencyKind::Normal, 1),
            ("base/store", "hosting/hosting-model", DependencyKind::Normal, 1),
        ] {
            assert_eq!(findings(from, to, kind), expected, "{from} uses {to}");
        }
    }
}
