//! Finds the base and the part of its log that a restore needs, and serves that part to the host.

use futures_util::{StreamExt, TryStreamExt, stream};
use hosting_api::volumes::NewRestore;
use hosting_model::hosting::ProjectSnapshot;
use hosting_model::wal::Stop;
use model::WallTime;
use scheduler::storage::Database;
use server_base::blobs::s3::Chunks;
use server_base::clock;
use server_base::http::problem::ApiError;

use super::folder::Folder;
use super::log::{self, Replay};
use super::{PATIENCE, backups_of, ship};
use crate::Context;
use crate::volumes::records::BackupRecord;
use crate::volumes::routes::find;
use crate::volumes::{identities, invalid};

/// Tries to store the logs of a request's volumes up to now. It may ask for the last seconds, and a later one may return
/// to them.
pub(crate) async fn store_latest(context: &Context, request: &NewRestore) -> Result<(), ApiError> {
    let mut open = Vec::new();
    for id in &request.backups {
        let backup: BackupRecord = find(context, "backup", id).await?;
        open.extend(
            backups_of(context, &backup.project, &backup.volume).await?.into_iter().find(log::is_open),
        );
    }
    let rounds = async {
        for base in &open {
            ship::round(context, &base.id).await;
        }
    };
    let _ = tokio::time::timeout(PATIENCE, rounds).await;
    Ok(())
}

/// Returns the backup with the file to restore and, if that is a base, what to replay on it.
pub(crate) async fn resolve(
    context: &Context,
    backup: BackupRecord,
    at: Option<&str>,
) -> Result<(BackupRecord, Option<Replay>), ApiError> {
    let (at, base) = match (at, backup.point.clone()) {
        (Some(text), _) => {
            let at = clock::parse(text)
                .ok_or_else(|| invalid("at", "invalid time; use one such as 2027-01-31T14:05:00Z"))?;
            (at, covering(context, &backup, at).await?)
        }
        (None, Some((base, at))) => (at, find(context, "backup", &base).await?),
        (None, None) => (backup.restores_to(), backup),
    };
    let Some(log) = base.log.as_ref().filter(|_| base.is_restorable()) else { return Ok((base, None)) };
    let unusable = |error| ApiError::conflict(format!("backup {}: {error}", base.id));
    if log::is_open(&base) && log::is_inherited(&base, context.history.lost_at()) {
        return Err(unusable("the end of its log is not known yet; see muster volumes backups".to_owned()));
    }
    let mut replay = Replay { base: base.id.clone(), at, stop: Stop::Base, log_bytes: 0 };
    if log.period.is_some() && log.origin.as_ref().is_none_or(|it| it.at != at) {
        let (pieces, stop) =
            Folder::of(context, &base).await.map_err(unusable)?.needed(at).await.map_err(unusable)?;
        replay = Replay { stop, log_bytes: pieces.last().map_or(0, |it| it.end), ..replay };
    }
    Ok((base, Some(replay)))
}

/// The newest base of a backup's volume whose log covers a time.
async fn covering(context: &Context, backup: &BackupRecord, at: WallTime) -> Result<BackupRecord, ApiError> {
    let all = backups_of(context, &backup.project, &backup.volume).await?;
    if let Some(base) = all.iter().find(|it| log::period(it).is_some_and(|it| it.contains(at))) {
        return Ok(base.clone());
    }
    let name = format!("{}/{}", backup.project, backup.volume);
    let periods = log::periods(all.iter()).into_iter();
    let periods: Vec<_> = periods
        .map(|it| format!("from {} to {}", clock::rfc3339(it.from), clock::rfc3339(it.until)))
        .collect();
    Err(invalid(
        "at",
        match periods.is_empty() {
            true => {
                format!("{name} has no continuous backup; choose a backup from muster volumes backups {name}")
            }
            false => format!(
                "{} is outside what {name} can restore: {}",
                clock::rfc3339(at),
                periods.join(", and ")
            ),
        },
    ))
}

/// Refuses a service that cannot start on a base.
pub(crate) fn require_match(
    snapshot: &ProjectSnapshot,
    service: &str,
    base: &BackupRecord,
) -> Result<(), ApiError> {
    if let Some(refusal) = scheduler::storage::continuous::refusal(snapshot, service) {
        return Err(ApiError::conflict(format!("{service} cannot start on backup {}: {refusal}", base.id)));
    }
    let release = snapshot.service(service).and_then(|it| snapshot.desired(it).release);
    let running = release.and_then(|it| Database::of(&it.spec.container)?.major);
    match base.log.as_ref().and_then(|it| Some(it.origin.as_ref()?.major)).zip(running) {
        Some((saved, running)) if saved != running => Err(ApiError::conflict(format!(
            "backup {} is of PostgreSQL {saved}, and {service} runs {running}; undo the upgrade, or pass --project with one that runs {saved}",
            base.id
        ))),
        _ => Ok(()),
    }
}

/// The zstd stream of the log that a restore replays, from an offset.
pub(crate) async fn read_log(
    context: &Context,
    replay: &Replay,
    mut offset: u64,
) -> Result<Chunks, ApiError> {
    if replay.stop == Stop::Base {
        return Ok(stream::iter([zstd::bulk::compress(&[], 1).map(Into::into)]).boxed());
    }
    let folder = Folder::of(context, &find(context, "backup", &replay.base).await?)
        .await
        .map_err(ApiError::conflict)?;
    let (pieces, _) = folder.needed(replay.at).await.map_err(ApiError::conflict)?;
    let skip = move |mut frame: bytes::Bytes| {
        let skipped = frame.split_to(usize::try_from(offset).unwrap_or(usize::MAX).min(frame.len()));
        offset -= skipped.len() as u64;
        std::future::ready(Ok((!frame.is_empty()).then_some(frame)))
    };
    Ok(folder.read(pieces, identities(context).await?).try_filter_map(skip).boxed())
}
