//! `muster context`: saved servers, like kubectl contexts. Never contacts a server or prints a token.

use serde::Serialize;

use crate::args::Global;
use crate::args::contexts::{ContextArgs, ContextList, ContextRm, ContextShow, ContextUse, ContextVerb};
use crate::context::{Context, Contexts};
use crate::failure::{Failure, Kind};
use crate::output::{self, sanitize};

/// A context without its token.
#[derive(Debug, Serialize)]
struct ContextView<'a> {
    name: &'a str,
    current: bool,
    url: &'a str,
    /// Whether a token is stored.
    logged_in: bool,
    /// The pinned key; `null` means the system trust store.
    fingerprint: Option<&'a str>,
}

/// Lists, shows, switches and removes contexts.
pub fn contexts(args: ContextArgs, global: &Global) -> Result<(), Failure> {
    let contexts = Contexts::load()?;
    match args.verb {
        ContextVerb::List(args) => list(&args, &contexts),
        ContextVerb::Use(args) => switch_to(&args, contexts),
        ContextVerb::Show(args) => show(&args, &contexts, global),
        ContextVerb::Rm(args) => rm(&args, contexts),
    }
}

fn context_view<'a>(contexts: &'a Contexts, name: &'a str, context: &'a Context) -> ContextView<'a> {
    ContextView {
        name,
        current: contexts.current.as_deref() == Some(name),
        url: &context.url,
        logged_in: context.token.is_some(),
        fingerprint: context.spki_sha256.as_deref(),
    }
}

fn list(args: &ContextList, contexts: &Contexts) -> Result<(), Failure> {
    let all: Vec<_> =
        contexts.contexts.iter().map(|(name, entry)| context_view(contexts, name, entry)).collect();
    let table = || {
        if all.is_empty() {
            return "No contexts yet. Create one: muster login URL".to_owned();
        }
        let row = |entry: &ContextView<'_>| {
            let star = if entry.current { "*" } else { "" };
            let login = if entry.logged_in { "kept" } else { "none" };
            vec![star.to_owned(), sanitize(entry.name), sanitize(entry.url), login.to_owned()]
        };
        output::table(&["current", "name", "url", "login"], all.iter().map(row))
    };
    output::value(args.output.format, &all, table, || all.iter().map(|entry| entry.name.to_owned()).collect())
}

fn switch_to(args: &ContextUse, mut contexts: Contexts) -> Result<(), Failure> {
    let url = contexts.named(&args.name)?.url.clone();
    contexts.current = Some(args.name.clone());
    contexts.save()?;
    output::line(&format!("Switched to {} (context {}).", sanitize(&url), sanitize(&args.name)))
}

fn show(args: &ContextShow, contexts: &Contexts, global: &Global) -> Result<(), Failure> {
    let name = args.name.as_deref().or(global.context.as_deref());
    let (name, context) = contexts.find(name)?.ok_or_else(|| {
        Failure::new(Kind::NotFound, "no current context")
            .hint("Choose one with muster context use NAME; see muster context list.")
    })?;
    let entry = context_view(contexts, name, context);
    let table = || {
        let lines = [
            ("name", sanitize(entry.name)),
            ("current", if entry.current { "yes" } else { "no" }.to_owned()),
            ("url", sanitize(entry.url)),
            ("login", if entry.logged_in { "kept" } else { "none" }.to_owned()),
            ("trusts", entry.fingerprint.map_or_else(|| "system trust store".to_owned(), sanitize)),
        ];
        lines.map(|(name, value)| format!("{name:<8} {value}")).join("\n")
    };
    output::value(args.output.format, &entry, table, || vec![entry.name.to_owned()])
}

fn rm(args: &ContextRm, mut contexts: Contexts) -> Result<(), Failure> {
    contexts.named(&args.name)?;
    contexts.contexts.remove(&args.name);
    let was_current = contexts.current.take_if(|current| *current == args.name).is_some();
    contexts.save()?;
    let note = if was_current { " No current context; choose one with muster context use NAME." } else { "" };
    output::line(&format!("Context {} removed.{note}", sanitize(&args.name)))
}
