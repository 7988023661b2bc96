//! Lists the public API of the library crates from their sources, one fact per line. A compatible change only adds lines.
//!
//! The `unreachable_pub` lint ensures that every `pub` item is exported. Types are compared by their last path segment,
//! so items can move between private modules. Macro-generated items and auto traits are left to cargo-semver-checks.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result};
use quote::{ToTokens, quote};
use syn::{Attribute, Fields, FnArg, ImplItem, Item, Signature, TraitItem, UseTree, Visibility};

const LIBRARIES: [&str; 4] = ["api", "opamp-client", "opamp-proto", "opamp-server"];

/// The API of the workspace at `root`.
pub(crate) fn list(root: &Path) -> Result<BTreeSet<String>> {
    let mut lines = BTreeSet::new();
    for library in LIBRARIES {
        // Crates were not grouped in folders up to release d943ba75.
        let candidates = ["crates", "crates/opamp", "crates/assembly"]
            .map(|folder| root.join(folder).join(library).join("src"));
        let directory =
            candidates.into_iter().find(|it| it.is_dir()).with_context(|| format!("find {library}"))?;
        let mut api = Api::default();
        api.module(&parse(&directory.join("lib.rs"))?, &directory, Some(""))?;
        lines.extend(api.finish().iter().map(|line| format!("{library}: {line}")));
    }
    Ok(lines)
}

fn parse(path: &Path) -> Result<Vec<Item>> {
    let source = std::fs::read_to_string(path).with_context(|| format!("read {}", path.display()))?;
    Ok(syn::parse_file(&source).with_context(|| format!("parse {}", path.display()))?.items)
}

#[derive(Default)]
struct Api {
    exports: BTreeSet<String>,
    public: BTreeSet<String>,
    /// Each fact, with the name of the item that it describes.
    facts: Vec<(String, String)>,
}

impl Api {
    fn finish(self) -> BTreeSet<String> {
        let facts = self.facts.into_iter().filter(|(name, _)| self.public.contains(name));
        facts.map(|(name, fact)| format!("{name}: {fact}")).chain(self.exports).collect()
    }

    /// `prefix` is the module's public path, if it has one.
    fn module(&mut self, items: &[Item], directory: &Path, prefix: Option<&str>) -> Result<()> {
        let mut names = Vec::new();
        for item in items {
            match item {
                Item::Mod(it) if !it.attrs.iter().any(|attribute| text(&attribute.meta) == "cfg(test)") => {
                    let directory = directory.join(it.ident.to_string());
                    let items = match &it.content {
                        Some((_, items)) => items.clone(),
                        None if directory.join("mod.rs").exists() => parse(&directory.join("mod.rs"))?,
                        None => parse(&directory.with_extension("rs"))?,
                    };
                    let path =
                        prefix.filter(|_| is_public(&it.vis)).map(|path| format!("{path}{}::", it.ident));
                    self.module(&items, &directory, path.as_deref())?;
                }
                Item::Use(it) if is_public(&it.vis) => names.extend(imported(&it.tree)),
                Item::Impl(it) => {
                    let owner = text(&it.self_ty);
                    let owner = owner.split('<').next().unwrap_or_default();
                    self.facts.extend(impl_facts(it).into_iter().map(|fact| (owner.to_owned(), fact)));
                }
                _ => {
                    let Some((name, facts)) = declaration(item) else { continue };
                    self.facts.extend(facts.into_iter().map(|fact| (name.clone(), fact)));
                    names.push(name);
                }
            }
        }
        if let Some(prefix) = prefix {
            self.exports.extend(names.iter().map(|name| format!("use {prefix}{name}")));
        }
        self.public.extend(names);
        Ok(())
    }
}

/// The name and the facts of a public item.
fn declaration(item: &Item) -> Option<(String, Vec<String>)> {
    let (visibility, name, facts) = match item {
        Item::Fn(it) => (&it.vis, &it.sig.ident, vec![signature(&it.sig)]),
        Item::Const(it) => (&it.vis, &it.ident, vec![format!("const {}", text(&it.ty))]),
        Item::Static(it) => (&it.vis, &it.ident, vec![format!("static {}", text(&it.ty))]),
        Item::Type(it) => (&it.vis, &it.ident, vec![format!("type {}", text(&it.ty))]),
        Item::Trait(it) => (&it.vis, &it.ident, trait_facts(it)),
        Item::Struct(it) => {
            let all = it.fields.iter().zip(fields(&it.fields));
            let public: Vec<_> =
                all.filter(|(field, _)| is_public(&field.vis)).map(|(_, line)| line).collect();
            let constructible = public.len() == it.fields.len();
            (&it.vis, &it.ident, type_facts(&it.attrs, public, constructible))
        }
        Item::Enum(it) => {
            let variants =
                it.variants.iter().map(|it| format!("{}({})", it.ident, fields(&it.fields).join(", ")));
            (&it.vis, &it.ident, type_facts(&it.attrs, variants.collect(), true))
        }
        _ => return None,
    };
    is_public(visibility).then(|| (name.to_string(), facts))
}

/// The members of an exhaustive type share a line, because adding one is a breaking change.
fn type_facts(attributes: &[Attribute], mut members: Vec<String>, all_public: bool) -> Vec<String> {
    if all_public && !attributes.iter().any(|it| it.path().is_ident("non_exhaustive")) {
        members.sort();
        members = vec![format!("{{ {} }}", members.join(", "))];
    }
    for list in attributes.iter().filter_map(|it| it.meta.require_list().ok()) {
        if list.path.is_ident("derive") {
            members.extend(text(&list.tokens).split_terminator(',').map(|name| format!("impl {name}")));
        }
    }
    members
}

fn fields(fields: &Fields) -> Vec<String> {
    fields
        .members()
        .zip(fields)
        .map(|(name, field)| format!("{}: {}", text(&name), text(&field.ty)))
        .collect()
}

fn trait_facts(item: &syn::ItemTrait) -> Vec<String> {
    let (mut facts, mut required) = (Vec::new(), vec![text(&item.supertraits)]);
    for member in &item.items {
        match member {
            TraitItem::Fn(it) if it.default.is_some() => facts.push(signature(&it.sig)),
            TraitItem::Fn(it) => required.push(signature(&it.sig)),
            TraitItem::Type(it) => required.push(format!("type {}: {}", it.ident, text(&it.bounds))),
            TraitItem::Const(it) if it.default.is_none() => required.push(format!("const {}", it.ident)),
            _ => {}
        }
    }
    required.sort();
    facts.push(format!("requires {}", required.join("; ")));
    facts
}

fn impl_facts(item: &syn::ItemImpl) -> Vec<String> {
    if let Some((name, _)) = &item.trait_ {
        return vec![format!("impl {}", text(name))];
    }
    let members = item.items.iter().filter_map(|member| match member {
        ImplItem::Fn(it) if is_public(&it.vis) => Some(signature(&it.sig)),
        ImplItem::Const(it) if is_public(&it.vis) => Some(format!("const {}: {}", it.ident, text(&it.ty))),
        _ => None,
    });
    members.collect()
}

/// A signature without its parameter names.
fn signature(signature: &Signature) -> String {
    let Signature { asyncness, ident, generics, output, .. } = signature;
    let inputs = signature.inputs.iter().map(|input| match input {
        FnArg::Receiver(it) => it.to_token_stream(),
        FnArg::Typed(it) => it.ty.to_token_stream(),
    });
    let bounds = &generics.where_clause;
    text(&quote!(#asyncness fn #ident #generics (#(#inputs),*) #output #bounds)).replace("(mut self", "(self")
}

fn imported(tree: &UseTree) -> Vec<String> {
    match tree {
        UseTree::Path(it) => imported(&it.tree),
        UseTree::Group(it) => it.items.iter().flat_map(imported).collect(),
        UseTree::Rename(it) => vec![it.rename.to_string()],
        leaf => vec![text(leaf)],
    }
}

fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

/// Tokens without module paths and needless spaces.
fn text(tokens: &impl ToTokens) -> String {
    let in_word = |it: char| it.is_alphanumeric() || it == '_';
    let mut text = String::new();
    for token in tokens.to_token_stream().to_string().split(' ') {
        if token == "::" {
            text.truncate(text.trim_end_matches(in_word).len());
            continue;
        }
        if text.ends_with(in_word) && token.starts_with(in_word) {
            text.push(' ');
        }
        text.push_str(token);
    }
    text
}
