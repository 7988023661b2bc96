//! `include`: other Compose projects, each with its own directory and env files, whose resources join this one.

use std::rc::Rc;
use std::sync::Arc;

use model::document::tree::Node;

use super::dotenv::{self, Format};
use super::origin::{self, Origin};
use super::problem::Problems;
use super::read::Loader;
use super::walk::{Cursor, quoted};
use super::{Fallback, merge};

/// Maximum nesting depth of includes.
const MAX_DEPTH: usize = 16;

/// Everything that a document includes, as one tree for the document to be merged over.
pub(super) fn load(
    loader: &mut Loader<'_>,
    document: &Arc<Node>,
    problems: &mut Problems<'_>,
) -> Option<Arc<Node>> {
    let mut all = merge::map(document.position, Vec::new());
    let list = Cursor::root(Arc::clone(document)).get("include");
    for item in list.map(|list| list.items(problems)).unwrap_or_default() {
        // Project-wide settings, host access among them, are for the including file to decide.
        let project = project(loader, &item, problems)?;
        let resources = merge::without(&project, &["name", "version", "include", "x-muster"]);
        // Of two includes that define the same thing, the earlier one wins.
        all = merge::merge_nodes(&resources, &all, &mut Vec::new(), problems);
    }
    Some(all)
}

fn project(loader: &mut Loader<'_>, item: &Cursor, problems: &mut Problems<'_>) -> Option<Arc<Node>> {
    let paths = if item.is_map() {
        item.check_keys(&["path", "project_directory", "env_file"], problems);
        item.get("path").map(|paths| paths.one_or_many(problems)).unwrap_or_default()
    } else {
        vec![item.clone()]
    };
    let Some(first) = paths.first() else {
        problems.error(item, "missing path; name the Compose file to include");
        return None;
    };
    let directory = match item.get("project_directory") {
        Some(directory) => directory.file_path(problems)?,
        None => origin::parent(&first.file_path(problems)?),
    };
    let mut origin = Origin { directory, ..problems.origin(item.position) };
    add_variables(loader, item, &mut origin, problems)?;
    let mut root = merge::map(item.position, Vec::new());
    for cursor in &paths {
        let path = origin::clean(&cursor.file_path(problems)?);
        if loader.including.contains(&path) {
            let chain = loader.including.join(" -> ");
            problems.error(cursor, format!("include cycle: {chain} -> {path}; remove one of the includes"));
            return None;
        }
        if loader.including.len() >= MAX_DEPTH {
            problems.error(cursor, format!("includes are nested more than {MAX_DEPTH} deep; flatten them"));
            return None;
        }
        loader.including.push(path.clone());
        for document in loader.open(Origin { name: path.into(), ..origin.clone() }, cursor, problems)? {
            root = loader.apply(&root, &document, problems)?;
        }
        loader.including.pop();
    }
    Some(root)
}

/// Adds the variables of the entry's `env_file`, or of `.env` in its directory. Those of the including project win.
fn add_variables(
    loader: &mut Loader<'_>,
    item: &Cursor,
    origin: &mut Origin<'_>,
    problems: &mut Problems<'_>,
) -> Option<()> {
    let named = item.get("env_file").map(|files| files.one_or_many(problems)).unwrap_or_default();
    let mut paths: Vec<String> = named.iter().filter_map(|cursor| cursor.file_path(problems)).collect();
    if named.is_empty() {
        paths.push(origin.resolve(".env"));
    }
    let env = Fallback(loader.env, &*origin.variables);
    let mut values = std::collections::BTreeMap::new();
    for path in paths {
        let text = loader.text(&path, !named.is_empty(), item, problems)?;
        dotenv::parse_into(&text, Format::Standard, &env, &mut values)
            .map_err(|error| problems.error(item, format!("{}, {error}", quoted(&path))))
            .ok()?;
        values.extend(origin.variables.as_ref().clone());
        loader.charge_budget(dotenv::size(&values), item, problems).then_some(())?;
    }
    origin.variables = Rc::new(values);
    Some(())
}
