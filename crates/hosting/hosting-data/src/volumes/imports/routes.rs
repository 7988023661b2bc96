//! Routes for uploading a dump from another server.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use hosting::context::scope::require_no_host_access;
use hosting_api::backup_data::{FinishImport, Import, MAX_IMPORT_PART, NewImport, StartedImport};
use hosting_api::volumes::{BackupMode, BackupOptions, NewBackup, SERVER_TARGET};
use hosting_model::hosting::ProjectSnapshot;
use model::Role;
use scheduler::storage::directories::with_directories;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, Parameters, PathParam};
use server_base::{lock, routes};
use utoipa_axum::router::OpenApiRouter;

use super::names::Destination;
use super::target::{Tables, read_tables};
use super::upload::{self, Upload};
use crate::Context;
use crate::volumes::continuous::exec;
use crate::volumes::records::BackupRecord;
use crate::volumes::{self, backup};

/// Shorter than the timeout of a request.
const LISTING_TIMEOUT: Duration = Duration::from_secs(40);
const MAX_LISTING_BYTES: usize = 64 << 10;

pub(in crate::volumes) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(start)).routes(routes!(receive, delete)).routes(routes!(finish))
}

/// Begins the upload of a dump for a project's database. It changes nothing until it is restored. Requires the operator
/// role.
#[utoipa::path(post, path = "/imports", operation_id = "start_import", tag = "services", request_body = NewImport,
    responses((status = CREATED, description = "The upload.", body = StartedImport)))]
async fn start(
    State(context): State<Context>,
    caller: Caller,
    Body(request): Body<NewImport>,
) -> Result<(StatusCode, Json<StartedImport>), ApiError> {
    caller.require(Role::Operator)?;
    require_no_host_access(&context.store, &caller, &request.project).await?;
    let snapshot = with_directories(&volumes::project(&context, &request.project).await?);
    let mut destination = Destination::of(&snapshot, &request)?;
    destination.evidence.tables = ask_server(&context, &snapshot, &destination).await;
    let options = BackupOptions {
        target: Some(SERVER_TARGET.to_owned()),
        mode: Some(BackupMode::Dump),
        ..BackupOptions::default()
    };
    let new =
        NewBackup { project: snapshot.project.name.clone(), volume: destination.volume.clone(), options };
    let entry = caller.entry("backup.import", format!("volume/{}/{}", new.project, new.volume));
    let mut dump = BackupRecord {
        temporary: true,
        is_import: true,
        service: Some(destination.service.clone()),
        ..backup::record(&context, &new, &entry, backup::Trigger::Request)?
    };
    dump.key = backup::key(&dump);
    dump.location = format!("{}/{}", backup::target_location(&context, SERVER_TARGET).await?, dump.key);
    let id = dump.id.clone();
    upload::start(&context, dump, destination, entry)?;
    Ok((StatusCode::CREATED, Json(StartedImport { id })))
}

/// The databases of the running server. `None` if it does not answer.
async fn ask_server(
    context: &Context,
    snapshot: &ProjectSnapshot,
    destination: &Destination,
) -> Option<Tables> {
    let replica = exec::database_replica(snapshot, &destination.volume)?;
    let command = destination.database.listing_command()?;
    let listing =
        tokio::time::timeout(LISTING_TIMEOUT, exec::run(context, &replica, &command, MAX_LISTING_BYTES));
    let listing = listing.await.ok()?.ok()?;
    Some(read_tables(&String::from_utf8_lossy(&listing)))
}

fn find(context: &Context, caller: &Caller, id: &str) -> Result<Arc<Upload>, ApiError> {
    caller.require(Role::Operator)?;
    let upload = lock(&context.backups.imports.uploads).get(id).cloned();
    upload.filter(|upload| caller.can_access_project(&upload.project)).ok_or_else(|| {
        ApiError::not_found(format!(
            "upload {id:?} not found; it ends after ten minutes without a part, or when the server restarts"
        ))
    })
}

/// Sends the next part of a dump, of at most 1 MB. A part can be repeated. Requires the operator role.
#[utoipa::path(patch, path = "/imports/{id}", operation_id = "send_import_part", tag = "services",
    request_body(content = String, content_type = "application/octet-stream"),
    params(("id" = String, Path, description = "The upload's ID."),
        ("offset" = u64, Query, description = "The position in the file at which the part begins.")),
    responses((status = NO_CONTENT, description = "Received.")))]
async fn receive(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
    query: Parameters,
    body: axum::body::Body,
) -> Result<StatusCode, ApiError> {
    let upload = find(&context, &caller, &id)?;
    let offset =
        query.only(&["offset"])?.parse("offset", "a number of bytes", |text| text.parse::<u64>().ok())?;
    let offset = offset.ok_or_else(|| ApiError::parameter("offset", "offset is required"))?;
    let part = axum::body::to_bytes(body, MAX_IMPORT_PART).await;
    upload.receive(offset, part.map_err(|_| ApiError::too_large(MAX_IMPORT_PART))?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Ends an upload, and checks that the dump is whole. Requires the operator role.
#[utoipa::path(post, path = "/imports/{id}/finish", operation_id = "finish_import", tag = "services",
    request_body = FinishImport, params(("id" = String, Path, description = "The upload's ID.")),
    responses((status = OK, description = "The dump, which a restore can load.", body = Import)))]
async fn finish(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
    Body(request): Body<FinishImport>,
) -> Result<Json<Import>, ApiError> {
    let upload = find(&context, &caller, &id)?;
    Ok(Json(upload.finish(request.size_bytes).await?))
}

/// Cancels an upload, or deletes a dump that is not being loaded. Requires the operator role.
#[utoipa::path(delete, path = "/imports/{id}", operation_id = "delete_import", tag = "services",
    params(("id" = String, Path, description = "The upload's ID.")),
    responses((status = NO_CONTENT, description = "Deleted.")))]
async fn delete(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    let upload = find(&context, &caller, &id);
    if let Ok(upload) = &upload {
        upload.cancel().await;
    }
    let stored = context.store.record::<BackupRecord>(&id).await?;
    match stored.filter(|dump| dump.is_import && caller.can_access_project(&dump.project)) {
        Some(dump) => {
            backup::purge(&context, &dump, caller.entry("backup.delete", format!("backup/{id}"))).await?
        }
        None => upload.map(drop)?,
    }
    Ok(StatusCode::NO_CONTENT)
}
