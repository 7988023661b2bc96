//! A project as the unit of backups and restores. [`runs`] backs up all its data, the databases first, and [`choice`]
//! finds the backups that belong together, among those of one server.

mod choice;
pub(crate) mod runs;
mod writer;

use std::collections::BTreeSet;

use hosting_api::project_backups::{ProjectPoint, ProjectPointVolume};
use hosting_api::volumes::{BackupMode, NewRestore};
use hosting_model::hosting::{ProjectSnapshot, Risk, RiskKind};
use hosting_model::service::StorageKind;
use hosting_store::backups::Filter;
use model::WallTime;
use scheduler::restore::services_of;
use scheduler::storage::directories::with_directories;
use scheduler::storage::{database_in, database_service, without_backup};
use server_base::clock;
use server_base::http::problem::ApiError;

use self::choice::{Data, LATEST, Point, span};
use super::continuous::replay;
use super::records::{BackupRecord, BackupState, ScheduleRecord};
use super::refusal::RestoreRefusal;
use super::{declared, lines};
use crate::Context;

#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("{project} has no backup to restore; see muster backups list {project}")]
    NoBackup { project: String },
    #[error("{project} has no backup until {:.19}Z; see muster backups timeline {project}", clock::rfc3339(*.at))]
    TooEarly { project: String, at: WallTime },
    #[error(
        "volume {volume} has several lines of backups, which end with {}; pass --at with the time that you want, or name the backups by their IDs",
        .ends.join(" and ")
    )]
    SeveralLines { volume: String, ends: Vec<String> },
    #[error("the latest backups of {project} are from different servers: {}; pass --at with the time that you want", .ends.join(", "))]
    SeveralServers { project: String, ends: Vec<String> },
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NoBackup { .. } => Self::not_found(refusal.to_string()),
            Refusal::TooEarly { .. } => super::invalid("at", refusal.to_string()),
            Refusal::SeveralLines { .. } | Refusal::SeveralServers { .. } => {
                Self::conflict(refusal.to_string())
            }
        }
    }
}

/// Whether a volume has rows, which may name the files of other volumes.
pub(super) fn is_database(snapshot: &ProjectSnapshot, volume: &str, schedules: &[ScheduleRecord]) -> bool {
    let is_dumped = |schedule: &ScheduleRecord| {
        schedule.volume == volume && schedule.options.mode == Some(BackupMode::Dump)
    };
    schedules.iter().any(is_dumped)
        || database_in(snapshot, volume).is_some()
        || database_service(snapshot, volume).is_some()
}

/// A project's data, the databases first, without backups. It lacks what the project's files exclude, unless that is all.
async fn data_of(context: &Context, snapshot: &ProjectSnapshot) -> Result<Vec<Data>, ApiError> {
    let schedules = declared::schedules(context, snapshot).await?;
    let mut names: BTreeSet<_> = schedules.iter().map(|schedule| schedule.volume.clone()).collect();
    let unscheduled = without_backup(snapshot, &names);
    names.extend(unscheduled);
    if names.is_empty() {
        let placed = with_directories(snapshot);
        let live = placed.volumes.iter().filter_map(|volume| volume.spec.name.as_live());
        names.extend(live.filter(|name| !StorageKind::of(name).holds_bind_mounts()).map(str::to_owned));
    }
    let mut all = Vec::new();
    for volume in names.into_iter().filter(|name| !services_of(snapshot, name).is_empty()) {
        all.push(Data {
            is_database: is_database(snapshot, &volume, &schedules),
            volume,
            backups: Vec::new(),
            found_empty: Vec::new(),
        });
    }
    all.sort_by_key(|data| !data.is_database);
    Ok(all)
}

/// Whether a backup has the data that its volume had when the backup began, and can be restored soon.
fn is_candidate(backup: &BackupRecord) -> bool {
    // A restore refuses a backup that is still being verified, which is better than silently taking an older one.
    let has_file = backup.is_restorable() || backup.state == BackupState::Verifying;
    has_file && lines::is_lasting(backup) && !backup.is_of_replaced_volume
}

/// The lines that a person may mean among one volume's backups, the current one first. Each begins with its end.
fn lines_of(
    origin: Option<&ProjectSnapshot>,
    backups: &[BackupRecord],
    volume: &str,
) -> Vec<Vec<BackupRecord>> {
    let own: Vec<_> =
        backups.iter().filter(|backup| backup.volume == volume && is_candidate(backup)).collect();
    let data_set = origin.and_then(|origin| lines::data_set_of(origin, volume));
    let mut all = Vec::new();
    for end in lines::choices(own.iter().copied(), data_set.as_ref()) {
        let others =
            own.iter().copied().filter(|other| other.id != end.id && lines::share_a_line(end, other));
        all.push([end].into_iter().chain(others).cloned().collect());
    }
    all
}

fn note_empty_attempts(all: &mut [Data], attempts: &[BackupRecord]) {
    for data in all {
        for attempt in attempts {
            if attempt.volume == data.volume && attempt.found_nothing() {
                data.found_empty.push(attempt.created_at);
            }
        }
    }
}

fn describe_end(backup: &BackupRecord) -> String {
    format!("{} of {:.19}Z", backup.id, clock::rfc3339(backup.restores_to()))
}

fn require_one_server(project: &str, all: &[Data]) -> Result<(), Refusal> {
    let ends: Vec<&BackupRecord> = all.iter().filter_map(|data| data.backups.first()).collect();
    let writers: BTreeSet<Option<&str>> = ends.iter().copied().map(writer::other_writer).collect();
    if writers.len() <= 1 {
        return Ok(());
    }
    let ends = ends.into_iter().map(describe_end).collect();
    Err(Refusal::SeveralServers { project: project.to_owned(), ends })
}

/// The one line that has a time, or the latest state.
fn line_at(mut all: Vec<Vec<BackupRecord>>, at: Option<WallTime>) -> Result<Vec<BackupRecord>, Refusal> {
    if let Some(at) = at {
        let start = |line: &[BackupRecord]| line.iter().map(|backup| backup.created_at).min();
        // The end of a line is a choice of its own if its host has been rewound.
        all.dedup_by(|next, last| start(next) == start(last));
        let bound = all.iter().filter_map(|line| start(line)).min().max(Some(at));
        all.retain(|line| start(line) <= bound);
    }
    let ends: Vec<_> = all.iter().filter_map(|line| line.first()).collect();
    if let [first, _, ..] = ends[..] {
        let volume = first.volume.clone();
        return Err(Refusal::SeveralLines { volume, ends: ends.iter().copied().map(describe_end).collect() });
    }
    Ok(all.pop().unwrap_or_default())
}

/// Keeps "the latest" from meaning data that a restore has discarded. Files follow the databases, if there are any.
fn drop_discarded(all: &mut [Data]) {
    let has_database = all.iter().any(|data| data.is_database && !data.backups.is_empty());
    for data in all.iter_mut().filter(|data| data.is_database == has_database) {
        let line = data.backups.clone();
        data.backups.retain(|backup| lines::discarded_for(backup, &line).is_none());
    }
}

/// A backup to restore, and the time in its log.
pub(super) struct Source {
    pub(super) backup: String,
    pub(super) at: Option<String>,
}

/// The backups of a restore, and what its plan says about their choice.
#[derive(Default)]
pub(super) struct Selection {
    pub(super) sources: Vec<Source>,
    pub(super) risks: Vec<Risk>,
    pub(super) notes: Vec<String>,
}

async fn backups_of(context: &Context, project: &str) -> Result<Vec<BackupRecord>, ApiError> {
    Ok(context.store.records(Filter::Project(Some(project.to_owned()))).await?)
}

/// Tries to store a project's logs up to now.
pub(super) async fn store_logs(context: &Context, project: &str) -> Result<(), ApiError> {
    let mut bases = backups_of(context, project).await?;
    let mut volumes = BTreeSet::new();
    bases.retain(|backup| backup.log.is_some() && volumes.insert(backup.volume.clone()));
    let backups = bases.into_iter().map(|base| base.id).collect();
    replay::store_latest(context, &NewRestore { backups, ..NewRestore::default() }).await
}

/// Chooses backups of the project `origin` for all the data of `target`.
pub(super) async fn select(
    context: &Context,
    target: &ProjectSnapshot,
    origin: &str,
    at: Option<&str>,
) -> Result<Selection, ApiError> {
    let at = at.map(|text| clock::parse(text).ok_or(RestoreRefusal::InvalidTime)).transpose()?;
    let mut backups = backups_of(context, origin).await?;
    let mut all = data_of(context, target).await?;
    note_empty_attempts(&mut all, &backups);
    if let Some(at) = at {
        backups = writer::of_one_server(&backups, at);
    }
    let placed = context.store.project(origin).await?.as_ref().map(with_directories);
    for data in &mut all {
        data.backups = line_at(lines_of(placed.as_ref(), &backups, &data.volume), at)?;
    }
    if at.is_none() {
        require_one_server(origin, &all)?;
        drop_discarded(&mut all);
    }
    let project = origin.to_owned();
    match (choice::choose(&all, at.unwrap_or(LATEST)), at) {
        (Some(point), _) => Ok(describe(origin, &all, &point)),
        (None, Some(at)) => Err(Refusal::TooEarly { project, at }.into()),
        (None, None) => Err(Refusal::NoBackup { project }.into()),
    }
}

fn describe(project: &str, all: &[Data], point: &Point<'_>) -> Selection {
    let mut selection = Selection::default();
    for pick in &point.picks {
        // Without a time, a restore takes the backup whole.
        let at = (pick.at < span(pick.backup).until).then(|| clock::rfc3339(pick.at));
        selection.sources.push(Source { backup: pick.backup.id.clone(), at });
    }
    let time = clock::rfc3339(point.at);
    for Data { volume, is_database, .. } in point.left_out(all) {
        let effect = if *is_database { ", which may name files that the restore removes" } else { "" };
        let text = format!("volume {volume} has no backup for {time:.19}Z, and keeps its data{effect}");
        selection.risks.push(RiskKind::EarlierData.to(&[volume], text));
    }
    if let Some(later) = point.held_back_from.map(clock::rfc3339) {
        let text = format!(
            "a database has a backup for {later:.19}Z, but the files have none that late; for that time, back the files up first, or restore the database alone"
        );
        selection.risks.push(RiskKind::EarlierData.to(&[project], text));
    }
    selection.notes.push(format!(
        "= {project} returns to {time:.19}Z, and no restored file is older than a restored database"
    ));
    selection
}

/// The points of a project's current lines, newest first.
pub(super) async fn timeline(
    context: &Context,
    snapshot: &ProjectSnapshot,
) -> Result<Vec<ProjectPoint>, ApiError> {
    let project = &snapshot.project.name;
    let attempts = backups_of(context, project).await?;
    let backups = writer::of_one_server(&attempts, LATEST);
    if backups.is_empty() {
        return Ok(Vec::new());
    }
    let placed = with_directories(snapshot);
    let mut all = data_of(context, snapshot).await?;
    note_empty_attempts(&mut all, &attempts);
    for data in &mut all {
        data.backups = lines_of(Some(&placed), &backups, &data.volume).into_iter().next().unwrap_or_default();
    }
    Ok(choice::timeline(&all).iter().map(|point| view(project, &all, point)).collect())
}

fn view(project: &str, all: &[Data], point: &Point<'_>) -> ProjectPoint {
    let volumes = point.picks.iter().map(|pick| ProjectPointVolume {
        volume: pick.backup.volume.clone(),
        backup: pick.backup.id.clone(),
        restores_to: clock::rfc3339(pick.at),
        continuous: pick.backup.log.is_some(),
    });
    ProjectPoint {
        project: project.to_owned(),
        at: clock::rfc3339(point.at),
        volumes: volumes.collect(),
        without_backup: point.left_out(all).iter().map(|data| data.volume.clone()).collect(),
    }
}
