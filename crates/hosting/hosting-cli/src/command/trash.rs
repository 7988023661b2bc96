//! `muster trash`: lists, restores and purges what was deleted.

use cli_base::args::{ConfirmFlags, Format, Global};
use cli_base::failure::{Failure, Kind};
use cli_base::output::{self, bytes, sanitize};
use cli_base::runtime::runtime;
use hosting_api::Client;
use hosting_api::client::plans::Change;
use hosting_api::services::{Deployment, Plan};
use hosting_api::trash::TrashEntry;

use super::{deployments, or_dash, plans, wait_limit};
use crate::args::trash::{TrashArgs, TrashRestore, TrashVerb};
use crate::client;

/// Lists, restores and purges the trash.
pub fn trash(args: TrashArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(async {
        match args.verb {
            TrashVerb::List { project, output, connection } => {
                list(&client(&connection, global)?, project.as_deref(), output.format).await
            }
            TrashVerb::Restore(args) => restore(&client(&args.connection, global)?, &args).await,
            TrashVerb::Purge { entries, all, confirmation, connection } => {
                purge(&client(&connection, global)?, (!all).then_some(&entries[..]), confirmation).await
            }
        }
    })
}

async fn list(client: &Client, project: Option<&str>, format: Format) -> Result<(), Failure> {
    let list = client.trash(project).await?;
    let row = |it: &TrashEntry| {
        let expires = match &it.expires_at {
            _ if it.purging => "being purged".to_owned(),
            Some(at) => format!("{:.19}Z", sanitize(at)),
            None => "never".to_owned(),
        };
        vec![
            sanitize(&it.id),
            sanitize(&it.kind),
            sanitize(&it.name),
            or_dash(it.location.as_deref()),
            it.size_bytes.map_or_else(|| "-".to_owned(), bytes),
            expires,
            or_dash(Some(&it.deleted_by)),
            sanitize(&it.reason),
        ]
    };
    let header = ["id", "kind", "name", "location", "size", "expires", "deleted by", "reason"];
    let table = || match list.items.is_empty() {
        true => "The trash is empty.".to_owned(),
        false => output::table(&header, list.items.iter().map(row)),
    };
    output::value(format, &list, table, || list.items.iter().map(|it| it.id.clone()).collect())
}

/// Finds an entry by its ID or name. A name means a volume rather than its backups, and must not be ambiguous.
fn find<'a>(entries: &'a [TrashEntry], text: &str) -> Result<&'a TrashEntry, Failure> {
    let mut found: Vec<_> =
        entries.iter().filter(|it| it.id == text || (it.name == text && !it.purging)).collect();
    if found.iter().any(|it| it.kind != "backup") {
        found.retain(|it| it.kind != "backup");
    }
    match found[..] {
        [one] => Ok(one),
        [] => Err(Failure::new(Kind::NotFound, format!("{text:?} is not in the trash"))
            .hint("See muster trash list.")),
        _ => {
            let each =
                found.iter().map(|it| sanitize(&format!("{} (deleted at {:.19}Z)", it.id, it.deleted_at)));
            let hint = format!("Name one by its ID: {}", each.collect::<Vec<_>>().join(", "));
            Err(Failure::usage(format!("several entries of the trash are named {text:?}")).hint(hint))
        }
    }
}

async fn restore(client: &Client, args: &TrashRestore) -> Result<(), Failure> {
    let (limit, format) = (wait_limit(&args.wait_args)?, args.output.format);
    let entries = client.trash(None).await?.items;
    let entry = find(&entries, &args.entry)?;
    let change = Change::restore_from_trash(&entry.id, args.switch);
    if !plans::confirm_change(client, &change, args.confirmation, format).await? {
        return Ok(());
    }
    let started: Option<Deployment> = client.apply(&change).await?;
    let name = if entry.kind == "backup" { &entry.id } else { &entry.name };
    deployments::finish(client, format, started, &sanitize(&format!("{}/{name} restored", entry.kind)), limit)
        .await
}

/// Purges the entries with these IDs or names, or else all.
async fn purge(client: &Client, names: Option<&[String]>, confirmation: ConfirmFlags) -> Result<(), Failure> {
    let entries = client.trash(None).await?.items;
    let mut selected: Vec<&TrashEntry> = match names {
        Some(names) => names.iter().map(|it| find(&entries, it)).collect::<Result<_, _>>()?,
        None => entries.iter().filter(|it| !it.purging).collect(),
    };
    // A project takes its volumes along, so it comes last.
    selected.sort_by_key(|it| (it.kind == "project", it.id.clone()));
    selected.dedup();
    let mut plan =
        Plan { summary: "Purge from the trash. This cannot be undone.".to_owned(), ..Plan::default() };
    for entry in &selected {
        let mut lines = plans::fetch(client, &Change::purge(&entry.id)).await?.text;
        lines.retain(|it| !plan.text.contains(it));
        plan.text.extend(lines);
    }
    if selected.is_empty() {
        return output::line("The trash has nothing to purge.");
    }
    if plans::confirm(confirmation, Format::Table, &plan, &plans::text(&plan))? {
        for entry in selected {
            purge_now(client, &entry.id).await?;
        }
    }
    Ok(())
}

async fn purge_now(client: &Client, id: &str) -> Result<(), Failure> {
    client.apply::<()>(&Change::purge(id)).await?;
    output::line(&format!("{} is being purged", sanitize(id)))
}

/// Asks for confirmation of a deletion, which with `purge` does not stay in the trash.
pub(super) fn confirm_deletion(
    mut plan: Plan,
    purge: bool,
    confirmation: ConfirmFlags,
) -> Result<bool, Failure> {
    if purge {
        remove_restore_hint(&mut plan);
        plan.text.push("! --purge deletes it from the trash at once; this cannot be undone".to_owned());
    }
    plans::confirm(confirmation, Format::Table, &plan, &plans::text(&plan))
}

fn remove_restore_hint(plan: &mut Plan) {
    if let Some(index) = plan.restore_hint_line.take()
        && index < plan.text.len()
    {
        plan.text.remove(index);
    }
}

/// The entries of the trash with this ID or project name.
pub(super) async fn entries_named(client: &Client, text: &str) -> Result<Vec<TrashEntry>, Failure> {
    let mut entries = client.trash(None).await?.items;
    entries.retain(|it| !it.purging && (it.id == text || it.name == text));
    Ok(entries)
}

/// Purges what a command has just deleted, or says how to bring it back. `earlier` had the same name before.
pub(super) async fn after_deletion(
    client: &Client,
    text: &str,
    earlier: &[TrashEntry],
    purge: bool,
) -> Result<(), Failure> {
    let entries = entries_named(client, text).await?;
    let entry = match entries.iter().find(|it| earlier.iter().all(|old| old.id != it.id)) {
        Some(new) => new,
        None if entries.is_empty() || (entries.len() > 1 && !purge) => return Ok(()),
        None => find(&entries, text)?,
    };
    if purge {
        purge_now(client, &entry.id).await?;
    } else {
        let until = entry.expires_at.as_ref().map(|at| format!(" until {at:.19}Z")).unwrap_or_default();
        let id = &entry.id;
        output::note(&sanitize(&format!(
            "It is in the trash{until}. To bring it back: muster trash restore {id}"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_purge_does_not_promise_a_restore() {
        let mut plan = Plan::new(String::new(), Vec::new(), ["- web".to_owned()])
            .with_restore_hint("any wording".to_owned());
        remove_restore_hint(&mut plan);
        assert_eq!(plan.text, ["- web"]);
    }
}
