//! `extends`: a service that inherits from another one, in the same file or a different one. Its keys are merged over
//! the base's by the rules of `merge`.

use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;

use model::document::tree::{Entry, Node};
use model::document::yaml::MAX_NODES;

use super::merge;
use super::origin::{self, Origin};
use super::problem::Problems;
use super::read::Loader;
use super::walk::{Cursor, quoted};

/// Maximum length of an `extends` chain.
const MAX_CHAIN: usize = 32;

/// Returns `root` with every `extends` resolved. `source` is the original document, with its `!reset` values.
pub(super) fn resolve(
    loader: &mut Loader<'_>,
    root: &Arc<Node>,
    source: &Arc<Node>,
    problems: &mut Problems<'_>,
) -> Option<Arc<Node>> {
    let extends = |entry: &Entry| entry.value.get("extends").is_some();
    let Some(services) = root.get("services").filter(|services| services.entries().iter().any(extends))
    else {
        return Some(Arc::clone(root));
    };
    let file = Rc::new(File::new(String::new(), root, source, problems));
    let mut resolver =
        Resolver { loader, files: HashMap::new(), resolved: HashMap::new(), chain: Vec::new() };
    let mut entries = Vec::new();
    for entry in services.entries() {
        entries.push(Entry { value: resolver.service(&file, &entry.key, problems)?, ..entry.clone() });
        if resolver.loader.extended_nodes > MAX_NODES {
            problems.project_error("the services are too large after resolving extends");
            return None;
        }
    }
    let mut sections = root.entries().to_vec();
    sections.iter_mut().find(|entry| entry.key == "services")?.value = merge::map(services.position, entries);
    Some(merge::map(root.position, sections))
}

/// The services of one file.
struct File {
    /// Empty for the file whose services are being resolved.
    path: String,
    services: HashMap<String, Cursor>,
    source: HashMap<String, Cursor>,
}

impl File {
    fn new(path: String, root: &Arc<Node>, source: &Arc<Node>, problems: &mut Problems<'_>) -> Self {
        let [services, source] = [root, source].map(|root| {
            Cursor::root(Arc::clone(root))
                .get("services")
                .iter()
                .flat_map(|cursor| cursor.entries(problems))
                .collect()
        });
        Self { path, services, source }
    }
}

struct Resolver<'l, 'a> {
    loader: &'l mut Loader<'a>,
    files: HashMap<String, Rc<File>>,
    /// Resolved services, by file and name.
    resolved: HashMap<(String, String), Arc<Node>>,
    /// The services that are being resolved, outermost first.
    chain: Vec<(String, String)>,
}

impl Resolver<'_, '_> {
    fn service(&mut self, file: &Rc<File>, name: &str, problems: &mut Problems<'_>) -> Option<Arc<Node>> {
        let key = (file.path.clone(), name.to_owned());
        if let Some(done) = self.resolved.get(&key) {
            return Some(Arc::clone(done));
        }
        let definition = file.services.get(name)?;
        let Some(extends) = definition.get("extends") else { return Some(Arc::clone(&definition.node)) };
        let mut service = merge::without(&definition.node, &["extends"]);
        self.chain.push(key.clone());
        if let Some(base) = self.base(file, &extends, problems) {
            let base = self.loader.tags.strip(&base, &file.source.get(name).unwrap_or(definition).node);
            service = merge::merge_nodes(
                &base,
                &service,
                &mut vec!["services".to_owned(), name.to_owned()],
                problems,
            );
        }
        self.chain.pop();
        self.loader.extended_nodes += service.weight();
        self.resolved.insert(key, Arc::clone(&service));
        Some(service)
    }

    fn base(&mut self, file: &Rc<File>, extends: &Cursor, problems: &mut Problems<'_>) -> Option<Arc<Node>> {
        let name = if extends.is_map() {
            extends.check_keys(&["file", "service"], problems);
            extends.require("service", problems)?.text(problems)?
        } else {
            extends.text(problems)?
        };
        let file = match extends.get("file").filter(|cursor| !cursor.is_null()) {
            Some(cursor) => self.open(&cursor, problems)?,
            None => Rc::clone(file),
        };
        let error = if self.chain.contains(&(file.path.clone(), name.clone())) {
            let chain: Vec<&str> = self.chain.iter().map(|(_, name)| name.as_str()).collect();
            format!("extends cycle: {} -> {name}; remove one of the extends", chain.join(" -> "))
        } else if !file.services.contains_key(&name) {
            let file = if file.path.is_empty() { "this file" } else { &file.path };
            format!("service {} not found in {file}; check the name, or set extends.file", quoted(&name))
        } else if self.chain.len() >= MAX_CHAIN {
            format!("a chain of extends has at most {MAX_CHAIN} services")
        } else {
            return self.service(&file, &name, problems);
        };
        problems.error(extends, error);
        None
    }

    fn open(&mut self, cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Rc<File>> {
        let path = origin::clean(&cursor.file_path(problems)?);
        if let Some(file) = self.files.get(&path) {
            return Some(Rc::clone(file));
        }
        let origin = Origin {
            name: path.clone().into(),
            directory: origin::parent(&path),
            ..problems.origin(cursor.position)
        };
        let documents = self.loader.open(origin, cursor, problems)?;
        let root = documents.iter().fold(merge::map(cursor.position, Vec::new()), |root, document| {
            self.loader.tags.overlay(&root, document, problems)
        });
        let file = Rc::new(File::new(path.clone(), &root, documents.last()?, problems));
        self.files.insert(path, Rc::clone(&file));
        Some(file)
    }
}
