//! Routes for the files of a backup. Their names and contents are production's data, so they need the role that may also
//! run commands in its containers.

use std::path::{Path, PathBuf};

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use hosting::context::plans::{DryRun, preview, with_plan};
use hosting::context::scope::require_no_host_access;
use hosting_api::backup_data::{BackupEntry, BackupEntryKind, BackupEntryList, FileRestore, NewFileRestore};
use hosting_model::service::StorageKind;
use model::{Role, WallTime};
use restic::{Descent, Entry, EntryKind};
use serde_json::json;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, Parameters, PathParam};
use server_base::{clock, routes};
use utoipa_axum::router::OpenApiRouter;

use super::download::Download;
use super::{Contents, Found, Source, paths, restore};
use crate::Context;
use crate::volumes::find_for;
use crate::volumes::records::BackupRecord;
use crate::volumes::routes::hide_addresses;

const DEFAULT_PAGE: usize = 200;
const MAX_PAGE: usize = 5000;

pub(in crate::volumes) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(list))
        .routes(routes!(download))
        .merge(with_plan(routes!(start_restore)))
        .routes(routes!(show_restore))
}

async fn find_backup(context: &Context, caller: &Caller, id: &str) -> Result<BackupRecord, ApiError> {
    caller.require(Role::Operator)?;
    let backup: BackupRecord = find_for(context, caller, "backup", id).await?;
    require_no_host_access(&context.store, caller, &backup.project).await?;
    // The project may have lost its host access since.
    if StorageKind::of(&backup.volume) == StorageKind::HostPath {
        caller.require_unscoped("reading the backup of a host's path")?;
    }
    Ok(backup)
}

/// An error can name the location of a backup, which a scoped caller does not see.
fn without_addresses(caller: &Caller, error: ApiError) -> ApiError {
    if error.status() != StatusCode::CONFLICT {
        return error;
    }
    let mut detail = Some(error.detail().to_owned());
    hide_addresses(caller, &mut detail);
    ApiError::conflict(detail.unwrap_or_default())
}

/// Lists a directory of a backup. Requires the operator role.
#[utoipa::path(get, path = "/backups/{id}/files", operation_id = "list_backup_files", tag = "services",
    params(("id" = String, Path, description = "The backup's ID."),
        ("path" = Option<String>, Query, description = "A directory or a file. Default: the top of the volume."),
        ("recursive" = Option<bool>, Query, description = "Also list what is in its directories."),
        ("after" = Option<String>, Query, description = "The `next` of the previous page."),
        ("limit" = Option<u32>, Query, description = "The size of a page, up to 5000. Default: 200.")),
    responses((status = OK, description = "The entries.", body = BackupEntryList)))]
async fn list(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
    query: Parameters,
) -> Result<Json<BackupEntryList>, ApiError> {
    let backup = find_backup(&context, &caller, &id).await?;
    let query = query.only(&["path", "recursive", "after", "limit"])?;
    let recursive = query.parse("recursive", "true or false", |text| text.parse::<bool>().ok())?;
    let descent = if recursive == Some(true) { Descent::Enter } else { Descent::Skip };
    let read_limit = |text: &str| text.parse::<usize>().ok().filter(|limit| (1..=MAX_PAGE).contains(limit));
    let limit = query.parse("limit", "a number from 1 to 5000", read_limit)?.unwrap_or(DEFAULT_PAGE);
    let after = paths::decode(query.get("after").unwrap_or_default());
    let source = Source::open(&context, &backup).await.map_err(|error| without_addresses(&caller, error))?;
    let path = query.get("path").unwrap_or_default();
    let listed =
        source.inspect(path, move |contents, found| page(contents, found, descent, &after, limit)).await;
    Ok(Json(listed.map_err(|error| without_addresses(&caller, error))?))
}

/// `after` is relative to the directory that was found.
fn page(
    contents: &dyn Contents,
    found: Found,
    descent: Descent,
    after: &Path,
    limit: usize,
) -> std::io::Result<BackupEntryList> {
    if let Some(file) = found.entry.filter(|entry| entry.kind != EntryKind::Directory) {
        return Ok(BackupEntryList { items: vec![view(&found.path, &file)], next: None });
    }
    let after = found.path.join(after);
    let mut list = BackupEntryList::default();
    let mut last = PathBuf::new();
    let mut has_more = false;
    contents.walk(&found.path, &mut |path, entry| {
        if path <= after.as_path() {
            // The previous page may have ended inside this directory.
            return if after.starts_with(path) { descent } else { Descent::Skip };
        }
        if list.items.len() == limit {
            has_more = true;
            return Descent::Skip;
        }
        list.items.push(view(path, entry));
        path.clone_into(&mut last);
        descent
    })?;
    if has_more {
        list.next = last.strip_prefix(&found.path).ok().map(paths::encode);
    }
    Ok(list)
}

fn view(path: &Path, entry: &Entry) -> BackupEntry {
    BackupEntry {
        path: paths::display(path),
        kind: match entry.kind {
            EntryKind::File => BackupEntryKind::File,
            EntryKind::Directory => BackupEntryKind::Directory,
            EntryKind::Symlink => BackupEntryKind::Symlink,
            EntryKind::Fifo => BackupEntryKind::Fifo,
        },
        size_bytes: entry.size,
        permissions: format!("{:04o}", entry.mode & 0o7777),
        uid: entry.uid,
        gid: entry.gid,
        modified_at: clock::rfc3339(WallTime(entry.modified.saturating_mul(1000))),
        link_target: entry.link_target.as_deref().map(paths::display),
    }
}

/// Downloads a dump, a file, or a directory as a tar archive. The audit log records it. Requires the operator role.
#[utoipa::path(get, path = "/backups/{id}/download", operation_id = "download_backup", tag = "services",
    params(("id" = String, Path, description = "The backup's ID."),
        ("path" = Option<String>, Query, description = "A file or a directory. Default: the whole backup.")),
    responses((status = OK, description = "The data. If it cannot all be read, the connection breaks off.",
        body = String, content_type = "application/octet-stream")))]
async fn download(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
    query: Parameters,
) -> Result<Response, ApiError> {
    let backup = find_backup(&context, &caller, &id).await?;
    let query = query.only(&["path"])?;
    let path = query.get("path");
    let prepared = Download::prepare(&context, &backup, path.unwrap_or_default()).await;
    let prepared = prepared.map_err(|error| without_addresses(&caller, error))?;
    let entry = caller.entry("backup.download", format!("volume/{}/{}", backup.project, backup.volume));
    context.store.record_action(entry.with(None, Some(json!({ "backup": id, "path": path })))).await?;
    prepared.respond().await.map_err(|error| without_addresses(&caller, error))
}

/// Restores one file or directory into its volume, which is backed up first. Requires the operator role.
#[utoipa::path(post, path = "/file-restores", operation_id = "start_file_restore", tag = "services",
    request_body = NewFileRestore,
    responses((status = CREATED, description = "The running restore.", body = FileRestore)))]
async fn start_restore(
    State(context): State<Context>,
    caller: Caller,
    DryRun(dry_run): DryRun,
    Body(request): Body<NewFileRestore>,
) -> Result<Response, ApiError> {
    let backup = find_backup(&context, &caller, &request.backup).await?;
    let planned = restore::plan(&context, &backup, &request.path).await;
    let planned = planned.map_err(|error| without_addresses(&caller, error))?;
    if dry_run {
        return Ok(preview(planned.plan));
    }
    let started = planned.start(&context, caller.entry("restore.file", "volume")).await?;
    Ok((StatusCode::CREATED, Json(started)).into_response())
}

/// Shows the restore of a file. The last 50 are kept. Requires the operator role.
#[utoipa::path(get, path = "/file-restores/{id}", operation_id = "show_file_restore", tag = "services",
    params(("id" = String, Path, description = "The restore's ID.")),
    responses((status = OK, description = "The restore.", body = FileRestore)))]
async fn show_restore(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<Json<FileRestore>, ApiError> {
    caller.require(Role::Operator)?;
    let found = restore::find(&context, &id).await?.filter(|found| caller.can_access_project(&found.project));
    let mut found = found.ok_or_else(|| ApiError::not_found(format!("file restore {id:?} not found")))?;
    hide_addresses(&caller, &mut found.error);
    Ok(Json(found))
}
