//! `muster backups files` and `muster backups restore-file`.

use cli_base::failure::{Failure, Kind};
use cli_base::output::{self, bytes, sanitize};
use hosting_api::Client;
use hosting_api::backup_data::{
    BackupEntry, BackupEntryKind, BackupEntryList, FileRestore, FileRestoreState, NewFileRestore,
};
use hosting_api::client::plans::Change;
use model::shell::quote;

use super::{backup_id, path_text, retrying};
use crate::args::backup_data::{BackupsFiles, BackupsRestoreFile};
use crate::command::backups::{format_time, transfers};
use crate::command::plans;

pub(super) async fn list(client: &Client, args: &BackupsFiles) -> Result<(), Failure> {
    let id = backup_id(client, &args.backup).await?;
    let mut list = BackupEntryList::default();
    let path = args.path.as_deref().map(path_text);
    let mut after: Option<String> = None;
    loop {
        let request =
            async || client.backup_files(&id, path.as_deref(), args.recursive, after.as_deref()).await;
        let page = retrying(request).await?;
        list.items.extend(page.items);
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    list.items.sort_by(|first, second| first.path.cmp(&second.path));
    let table = || {
        if list.items.is_empty() {
            return "No files.".to_owned();
        }
        output::full_table(&["mode", "owner", "size", "modified", "path"], list.items.iter().map(row))
    };
    output::value(args.output.format, &list, table, || {
        list.items.iter().map(|entry| entry.path.clone()).collect()
    })
}

fn row(entry: &BackupEntry) -> Vec<String> {
    let suffix = match entry.kind {
        BackupEntryKind::File => String::new(),
        BackupEntryKind::Directory => "/".to_owned(),
        BackupEntryKind::Symlink => format!(" -> {}", entry.link_target.as_deref().unwrap_or_default()),
        BackupEntryKind::Fifo => "|".to_owned(),
    };
    vec![
        sanitize(&entry.permissions),
        format!("{}:{}", entry.uid, entry.gid),
        if entry.kind == BackupEntryKind::File { bytes(entry.size_bytes) } else { "-".to_owned() },
        format_time(&entry.modified_at),
        sanitize(&format!("{}{suffix}", entry.path)),
    ]
}

pub(super) async fn restore(client: &Client, args: &BackupsRestoreFile) -> Result<(), Failure> {
    let limit = transfers::limit(&args.wait)?;
    let request =
        NewFileRestore { backup: backup_id(client, &args.backup).await?, path: path_text(&args.path) };
    // This waits for the index of a large tar archive.
    retrying(async || client.backup_files(&request.backup, Some(&request.path), false, None).await).await?;
    let change = Change::restore_file(&request);
    if !plans::confirm_change(client, &change, args.confirmation, args.output.format).await? {
        return Ok(());
    }
    let started: FileRestore = client.apply(&change).await?;
    let id = started.id.clone();
    let progress = |restore: &FileRestore| match restore.state {
        FileRestoreState::Saving => Some(format!("restore/{id}: backing up {}", restore.volume)),
        FileRestoreState::Restoring => Some(format!("restore/{id}: restoring {}", restore.path)),
        FileRestoreState::Succeeded | FileRestoreState::Failed => None,
    };
    let restore =
        transfers::follow(started, limit, async || client.file_restore(&id).await, progress).await?;
    if let Some(error) = &restore.error {
        let failure = Failure::new(Kind::Failed, format!("restore {id} failed: {}", sanitize(error)));
        return Err(match way_back(&restore) {
            Some(hint) => failure.hint(hint),
            None => failure,
        });
    }
    let summary = match restore.state {
        FileRestoreState::Succeeded => {
            format!("restore/{id} succeeded: {} in {}/{}", restore.path, restore.project, restore.volume)
        }
        _ => format!("restore/{id} started"),
    };
    output::value(args.output.format, &restore, || sanitize(&summary), || vec![id.clone()])?;
    if let Some(hint) = way_back(&restore) {
        output::note(&hint);
    }
    Ok(())
}

fn way_back(restore: &FileRestore) -> Option<String> {
    let previous = restore.previous_backup.as_ref()?;
    let command = format!("muster backups restore-file {previous} {}", quote(&restore.path));
    Some(sanitize(&format!("To get back what it replaced: {command}")))
}
