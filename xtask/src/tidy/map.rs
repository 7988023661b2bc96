//! The crate map in ARCHITECTURE.md, generated from the dependency levels and crate descriptions so that it stays
//! current.

use std::fmt::Write;

use super::finding::Finding;
use super::layers::{LAYERS, Layer};
use super::metadata::Graph;
use super::tree::Tree;

const PAGE: &str = "ARCHITECTURE.md";
const BEGIN: &str = "<!-- the next block is printed by `cargo xtask map` -->";

/// Renders the block for ARCHITECTURE.md.
pub(crate) fn render(graph: &Graph) -> String {
    let width = LAYERS.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let mut block = format!("{BEGIN}\n```text\n");
    let mut folder = None;
    for (name, layer) in LAYERS {
        let Some(member) = graph.members.get(*name) else { continue };
        if let Some(next) = member.folder().filter(|next| folder != Some(*next)) {
            let _ = writeln!(block, "{}crates/{next}", if folder.is_some() { "\n" } else { "" });
            folder = Some(next);
        }
        let level = match layer {
            Layer::Level(level) => level.to_string(),
            Layer::TestsOnly | Layer::Simulator | Layer::Tools => " ".to_owned(),
        };
        // Writing to a String cannot fail.
        let _ = writeln!(block, "{level} {name:width$}  {}", member.description);
    }
    block.push_str("```\n");
    block
}

/// Checks that the page shows the current map. A missing page is not a finding.
pub(crate) fn check(tree: &Tree, graph: &Graph) -> Vec<Finding> {
    let Some(page) = tree.get(PAGE) else { return Vec::new() };
    if page.text.contains(&render(graph)) {
        return Vec::new();
    }
    let line = page.lines().find(|(_, line)| *line == BEGIN).map_or(1, |(number, _)| number);
    let remedy = "put what `cargo xtask map` prints into it";
    vec![Finding::new(PAGE, line, "does not show today's map of crates", remedy)]
}

#[cfg(test)]
mod tests {
    use super::super::metadata::Member;
    use super::*;

    fn graph() -> Graph {
        let member = Member { description: "Speaks SQL".to_owned(), ..Member::default() };
        Graph { members: [("store".to_owned(), member)].into() }
    }

    #[test]
    fn crate_is_rendered_with_its_level_and_description() {
        assert!(render(&graph()).contains("\n3 store              Speaks SQL\n"), "{}", render(&graph()));
    }

    #[test]
    fn stale_map_is_reported() {
        let fresh = format!("# Map\n{}", render(&graph()));
        assert_eq!(check(&Tree::from_files(&[(PAGE, &fresh)]), &graph()), []);
        let stale = format!("# Map\n\n{BEGIN}\n```text\n```\n");
        let found = &check(&Tree::from_files(&[(PAGE, &stale)]), &graph())[0];
        assert!(found.to_string().starts_with("ARCHITECTURE.md:3: does not show"), "{found}");
    }
}
