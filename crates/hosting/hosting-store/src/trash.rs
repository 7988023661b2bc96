//! The trash. Marking a volume for deletion adds its entry, and only an entry that is being purged makes a host delete
//! data. A backup keeps its record, which queries do not see while it has an entry. [`projects`] has whole projects.

mod projects;

use std::time::Duration;

use host_proto::id::{HostId, ProjectId, VolumeId};
use hosting_model::hosting::{PlacementState, VolumePlacement};
use model::RunningTime;
pub use projects::TrashedProject;
pub(super) use projects::{LIVE, drop_if_running, is_hidden, remove_project, restore_project, trash_project};
use serde::{Deserialize, Serialize};
use store::audit::{self, AuditEntry};
use store::error::StoreError;
use store::sql::{Connection, Params, Row};
use store::value::{optional_millis, signed};
use store::writer::{Db, Durability};

use super::json;
use crate::Store;

/// Who deleted something, and why. Both are empty if the server did it by itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Deletion {
    pub by: String,
    pub reason: String,
    /// Whether a volume returns with its project.
    pub with_project: bool,
    #[serde(skip)]
    is_purged: bool,
}

impl Deletion {
    pub fn new(by: &str, reason: impl Into<String>) -> Self {
        Self { by: by.to_owned(), reason: reason.into(), with_project: false, is_purged: false }
    }

    /// Skips the retention period. Only for a copy that has no data of its own.
    #[must_use]
    pub fn purged(self) -> Self {
        Self { is_purged: true, ..self }
    }

    /// Makes a volume return with its project.
    #[must_use]
    pub fn with_project(self) -> Self {
        Self { with_project: true, ..self }
    }
}

/// What the trash shows of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashedBackup {
    pub volume: String,
    pub target: String,
    pub size: Option<u64>,
    /// Whether its file is on the server's disk.
    pub is_local: bool,
    pub created_at: RunningTime,
}

/// What an entry holds.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Item {
    Volume(Box<VolumePlacement>),
    Backup(TrashedBackup),
    Project(Box<TrashedProject>),
}

/// Something in the trash.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Entry {
    /// The ID of the volume, backup or project.
    pub id: String,
    /// The project's name.
    pub project: String,
    /// Absent for a backup, which belongs to a project's name.
    pub project_id: Option<ProjectId>,
    pub item: Item,
    pub deletion: Deletion,
    pub deleted_at: RunningTime,
    /// [`store::history::lost_at`] when it was stored.
    #[serde(default)]
    pub lost_at: Option<RunningTime>,
    /// When its retention period began; `None` until [`Store::start_trash_periods`] for an imported or older entry.
    #[serde(skip)]
    pub kept_since: Option<RunningTime>,
    /// Whether its host has been asked to delete it. It can no longer be restored.
    #[serde(skip)]
    pub is_purging: bool,
}

impl Entry {
    pub fn new(id: &str, project: &str, item: Item, deletion: Deletion, now: RunningTime) -> Self {
        Self {
            id: id.to_owned(),
            project: project.to_owned(),
            project_id: None,
            item,
            is_purging: deletion.is_purged,
            deletion,
            deleted_at: now,
            lost_at: None,
            kept_since: Some(now),
        }
    }

    /// How much of its retention period has passed.
    pub fn age(&self, now: RunningTime) -> Duration {
        self.kept_since.map_or(Duration::ZERO, |since| now.since(since))
    }

    /// The volume as its project had it.
    pub fn volume(&self) -> Option<&VolumePlacement> {
        if let Item::Volume(volume) = &self.item { Some(volume) } else { None }
    }

    pub const fn backup(&self) -> Option<&TrashedBackup> {
        if let Item::Backup(backup) = &self.item { Some(backup) } else { None }
    }
}

impl Store {
    /// Returns everything in the trash, newest first.
    pub async fn trash(&self) -> Result<Vec<Entry>, StoreError> {
        let mut entries = self.read(|reader| select(&reader.conn, "TRUE", [])).await?;
        entries.sort_by_key(|entry| std::cmp::Reverse(entry.deleted_at));
        Ok(entries)
    }

    pub async fn trash_entry(&self, id: &str) -> Result<Option<Entry>, StoreError> {
        let id = id.to_owned();
        self.read(move |reader| get(&reader.conn, &id)).await
    }

    /// Returns the volumes that the trash holds on a host.
    pub async fn trash_on(&self, host: HostId) -> Result<Vec<Entry>, StoreError> {
        self.read(move |reader| on_host(&reader.conn, &host)).await
    }

    /// Adds a backup's entry, and records `audit_entry`. Durable.
    pub async fn put_in_trash(&self, entry: Entry, audit_entry: AuditEntry) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            insert(db.conn, &entry)?;
            audit::record(db, &audit_entry)
        })
        .await
    }

    /// Starts the retention period of the entries that have none, less the `age_ms` that a server before schema 55
    /// has counted. Durable.
    pub async fn start_trash_periods(&self, now: RunningTime) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            db.conn.execute("UPDATE trash SET kept_since = ?1 - age_ms WHERE kept_since IS NULL", [now.0])?;
            Ok(())
        })
        .await
    }

    /// Lengthens every entry's stay. Durable.
    pub async fn postpone_trash(&self, by: Duration) -> Result<(), StoreError> {
        let millis = signed(u64::try_from(by.as_millis()).unwrap_or_default());
        self.write(Durability::Durable, 1, move |db| {
            db.conn.execute("UPDATE trash SET kept_since = kept_since + ?1", [millis])?;
            Ok(())
        })
        .await
    }

    /// Has a volume deleted by its host, or deletes a project and has its volumes deleted. Fails if the entry has left
    /// the trash. Durable.
    pub async fn purge(&self, id: String, entry: AuditEntry) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let found = get(db.conn, &id)?.ok_or(StoreError::Changed("the trash"))?;
            if let Item::Project(_) = found.item {
                db.conn.execute("UPDATE trash SET purging = 1 WHERE project_id = ?1", [&id])?;
                projects::purge(db.conn, &id)?;
            } else {
                set_purging(db.conn, &id)?;
            }
            audit::record(db, &entry)
        })
        .await
    }
}

fn select(conn: &Connection, condition: &str, params: impl Params) -> Result<Vec<Entry>, StoreError> {
    let sql = format!("SELECT document, kept_since, purging FROM trash WHERE {condition} ORDER BY id");
    let row = |row: &Row<'_>| {
        Ok(Entry {
            kept_since: optional_millis(row, 1)?,
            is_purging: row.get::<_, i64>(2)? != 0,
            ..json::read::<Entry>(row, 0, "trash entry")?
        })
    };
    json::rows(&mut conn.prepare_cached(&sql)?, params, row)
}

fn get(conn: &Connection, id: &str) -> Result<Option<Entry>, StoreError> {
    Ok(select(conn, "id = ?1", [id])?.pop())
}

pub(super) fn on_host(conn: &Connection, host: &HostId) -> Result<Vec<Entry>, StoreError> {
    select(conn, "host_id = ?1", [host.as_str()])
}

/// An existing entry stays as it is.
fn insert(conn: &Connection, entry: &Entry) -> Result<(), StoreError> {
    let sql = "INSERT INTO trash (id, project_id, host_id, age_ms, purging, document, kept_since)
               VALUES (?1, ?2, ?3, 0, ?4, ?5, ?6) ON CONFLICT (id) DO NOTHING";
    let project = entry.project_id.as_ref().map(ProjectId::as_str);
    let host = entry.volume().map(|volume| volume.host_id.as_str());
    let document =
        json::encode(&Entry { lost_at: store::history::lost_at(conn)?, ..entry.clone() }, "trash entry")?;
    conn.execute(sql, (&entry.id, project, host, i64::from(entry.is_purging), document, entry.deleted_at.0))?;
    Ok(())
}

fn set_purging(conn: &Connection, id: &str) -> Result<(), StoreError> {
    conn.execute("UPDATE trash SET purging = 1 WHERE id = ?1", [id])?;
    Ok(())
}

/// Deletes an entry. Fails if it has left the trash, or is being purged.
pub(super) fn take(conn: &Connection, id: &str) -> Result<(), StoreError> {
    match conn.execute("DELETE FROM trash WHERE id = ?1 AND purging = 0", [id])? {
        0 => Err(StoreError::Changed("the trash")),
        _ => Ok(()),
    }
}

/// Marks a volume for deletion, and adds its entry.
pub(super) fn trash_volume(
    conn: &Connection,
    id: &VolumeId,
    deletion: &Deletion,
    now: RunningTime,
) -> Result<(), StoreError> {
    let sql = "SELECT v.id, v.project_id, v.host_id, v.spec, v.doomed, v.created_at, p.name
               FROM volume_place v JOIN project p ON p.id = v.project_id WHERE v.id = ?1";
    let row = |row: &Row<'_>| Ok((super::projects::volume(row)?, row.get::<_, String>(6)?));
    let Some((volume, project)) = json::first(&mut conn.prepare_cached(sql)?, [id.as_str()], row)? else {
        return Ok(());
    };
    conn.execute("UPDATE volume_place SET doomed = 1 WHERE id = ?1", [id.as_str()])?;
    let project_id = Some(volume.project_id.clone());
    let state = PlacementState { isolated: false, moving: None, ..volume.state };
    let item = Item::Volume(Box::new(VolumePlacement { pending_deletion: false, state, ..volume }));
    insert(conn, &Entry { project_id, ..Entry::new(id.as_str(), &project, item, deletion.clone(), now) })
}

/// Takes a volume out of its project. One that was marked without an entry, as by an older server, gets one now.
pub(super) fn release_volume(
    conn: &Connection,
    id: &VolumeId,
    is_scratch: bool,
    now: RunningTime,
) -> Result<(), StoreError> {
    trash_volume(conn, id, &Deletion::default(), now)?;
    conn.execute("DELETE FROM volume_place WHERE id = ?1", [id.as_str()])?;
    if is_scratch { set_purging(conn, id.as_str()) } else { Ok(()) }
}

/// Puts a volume back into its project, which may still have it marked for deletion.
pub(super) fn restore_volume(db: &Db<'_>, volume: &VolumePlacement) -> Result<(), StoreError> {
    take(db.conn, volume.id.as_str())?;
    db.conn.execute("DELETE FROM volume_place WHERE id = ?1", [volume.id.as_str()])?;
    super::steps::insert_volume(db, volume)
}
