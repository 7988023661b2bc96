//! Versioned project secrets and configs, and registry credentials. The control plane seals the contents; the store
//! cannot decrypt them.

use std::collections::BTreeSet;

use host_proto::id::{FileId, ProjectId};
use hosting_model::hosting::{FileKind, FileVersion, RegistryCredential};
use model::RunningTime;
use serde_json::json;
use store::audit;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::secrets::SealedSecret;
use store::sql::{Connection, Row};
use store::value::{millis, unsigned};
use store::writer::Durability;

use super::{json, registry_grants};
use crate::Store;

const COLUMNS: &str = "id, project_id, kind, name, number, sha256, size_bytes, created_by, created_at";

/// A file version to store.
#[derive(Debug, Clone)]
pub struct NewFile {
    pub id: FileId,
    pub project_id: ProjectId,
    pub kind: FileKind,
    /// Its name in the project.
    pub name: String,
    /// A keyed hash of the content, used to deduplicate versions.
    pub fingerprint: [u8; 32],
    /// Length of the content in bytes.
    pub size_bytes: u64,
    /// The sealed content.
    pub sealed: SealedSecret,
    pub created_by: String,
    pub created_at: RunningTime,
}

impl Store {
    /// Stores a file version and returns whether it is new, recording `entry` if so. Durable. To store files before the
    /// first deployment, see `Store::reserve_project`.
    pub async fn put_file(&self, new: NewFile, entry: AuditEntry) -> Result<(FileVersion, bool), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = format!(
                "SELECT {COLUMNS} FROM project_file WHERE project_id = ?1 AND kind = ?2 AND name = ?3 AND removed_at IS NULL
                 ORDER BY number DESC LIMIT 1"
            );
            let key = (new.project_id.as_str(), new.kind.as_str(), &new.name);
            let last = json::first(&mut db.conn.prepare_cached(&sql)?, key, file)?;
            if let Some(last) = last.filter(|last| last.sha256 == new.fingerprint) {
                return Ok((last, false));
            }
            let sql = "SELECT coalesce(max(number), 0) + 1 FROM project_file
                       WHERE project_id = ?1 AND kind = ?2 AND name = ?3";
            let number: u32 = db.conn.prepare_cached(sql)?.query_row(key, |row| row.get(0))?;
            db.conn
                .prepare_cached(
                    "INSERT INTO project_file (id, project_id, kind, name, number, sha256, size_bytes, key_id, ciphertext,
                     created_by, created_at) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11)",
                )?
                .execute(store::sql::params![
                    new.id.as_str(),
                    new.project_id.as_str(),
                    new.kind.as_str(),
                    new.name,
                    number,
                    new.fingerprint,
                    store::value::signed(new.size_bytes),
                    new.sealed.key_id,
                    new.sealed.ciphertext,
                    new.created_by,
                    new.created_at.0,
                ])?;
            let details = json!({ "version": number, "size_bytes": new.size_bytes });
            audit::record(db, &entry.with(None, Some(details)))?;
            let version = FileVersion {
                id: new.id.clone(),
                project_id: new.project_id.clone(),
                kind: new.kind,
                name: new.name.clone(),
                number,
                sha256: new.fingerprint,
                size_bytes: new.size_bytes,
                created_by: new.created_by.clone(),
                created_at: new.created_at,
            };
            Ok((version, true))
        })
        .await
    }

    /// The newest version of each file of a project that was not removed, by kind and name.
    pub async fn files_of(&self, project: ProjectId) -> Result<Vec<FileVersion>, StoreError> {
        self.read(move |reader| {
            let sql = format!(
                "SELECT {COLUMNS} FROM project_file f WHERE project_id = ?1 AND removed_at IS NULL AND number =
                 (SELECT max(number) FROM project_file WHERE project_id = ?1 AND kind = f.kind AND name = f.name)
                 ORDER BY kind, name"
            );
            json::rows(&mut reader.conn.prepare_cached(&sql)?, [project.as_str()], file)
        })
        .await
    }

    /// Makes a file unavailable to new deployments; running replicas keep it. Returns whether it existed, and records
    /// `entry`. Durable.
    pub async fn remove_file(
        &self,
        project: ProjectId,
        kind: FileKind,
        name: String,
        now: RunningTime,
        entry: AuditEntry,
    ) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let removed = db.conn.execute(
                "UPDATE project_file SET removed_at = ?4
                 WHERE project_id = ?1 AND kind = ?2 AND name = ?3 AND removed_at IS NULL",
                (project.as_str(), kind.as_str(), &name, now.0),
            )?;
            if removed > 0 {
                audit::record(db, &entry)?;
            }
            Ok(removed > 0)
        })
        .await
    }

    /// Returns the sealed contents of files, with their IDs and kinds.
    pub async fn file_contents(
        &self,
        ids: BTreeSet<FileId>,
    ) -> Result<Vec<(FileId, FileKind, SealedSecret)>, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT kind, key_id, ciphertext FROM project_file WHERE id = ?1";
            let mut statement = reader.conn.prepare_cached(sql)?;
            let mut all = Vec::new();
            for id in ids {
                let row = |row: &Row<'_>| {
                    let kind: String = row.get(0)?;
                    let kind = FileKind::of(&kind).ok_or(StoreError::Corrupt("file"))?;
                    Ok((kind, SealedSecret { key_id: row.get(1)?, ciphertext: row.get(2)? }))
                };
                if let Some((kind, sealed)) = json::first(&mut statement, [id.as_str()], row)? {
                    all.push((id, kind, sealed));
                }
            }
            Ok(all)
        })
        .await
    }

    /// Creates or replaces a registry credential and records `entry`. Durable.
    pub async fn put_registry(
        &self,
        credential: RegistryCredential,
        sealed: SealedSecret,
        entry: AuditEntry,
    ) -> Result<(), StoreError> {
        let projects = self.default_grantees().await?;
        self.write(Durability::Durable, 1, move |db| {
            let is_new = !registry_grants::has_credential(db.conn, &credential.registry)?;
            db.conn.execute(
                "INSERT INTO registry_credential (registry, username, key_id, ciphertext, created_by, created_at)
                 VALUES (?1, ?2, ?3, ?4, ?5, ?6) ON CONFLICT (registry) DO UPDATE SET username = excluded.username,
                 key_id = excluded.key_id, ciphertext = excluded.ciphertext, created_by = excluded.created_by,
                 created_at = excluded.created_at",
                (
                    &credential.registry,
                    &credential.username,
                    &sealed.key_id,
                    &sealed.ciphertext,
                    &credential.created_by,
                    credential.created_at.0,
                ),
            )?;
            if is_new {
                registry_grants::grant_default(db.conn, &credential.registry, projects)?;
            }
            let details = json!({ "username": credential.username });
            audit::record(db, &entry.with(None, Some(details)))
        })
        .await
    }

    /// Every credential for a registry with its sealed password, by registry.
    pub async fn registries(&self) -> Result<Vec<(RegistryCredential, SealedSecret)>, StoreError> {
        self.read(|reader| registries(&reader.conn)).await
    }

    /// Deletes a registry credential and records `entry`. Returns whether it existed. Durable.
    pub async fn remove_registry(&self, registry: String, entry: AuditEntry) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let removed =
                db.conn.execute("DELETE FROM registry_credential WHERE registry = ?1", [&registry])?;
            if removed > 0 {
                audit::record(db, &entry)?;
            }
            Ok(removed > 0)
        })
        .await
    }

    /// Creates an empty project, so that secrets can be set before its first deployment. Returns the existing project's
    /// ID if the name is taken.
    pub async fn reserve_project(
        &self,
        id: ProjectId,
        name: String,
        now: RunningTime,
    ) -> Result<ProjectId, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            db.conn.execute(
                "INSERT INTO project (id, name, networks, volumes, source, created_at, version)
                 VALUES (?1, ?2, '[]', '[]', '', ?3, 1) ON CONFLICT (name) DO NOTHING",
                (id.as_str(), &name, now.0),
            )?;
            let sql = "SELECT id FROM project WHERE name = ?1";
            json::first(&mut db.conn.prepare_cached(sql)?, [&name], |row| json::parsed(row, 0, "project id"))?
                .ok_or(StoreError::Missing("project"))
        })
        .await
    }
}

pub(super) fn registries(conn: &Connection) -> Result<Vec<(RegistryCredential, SealedSecret)>, StoreError> {
    let sql = "SELECT registry, username, created_by, created_at, key_id, ciphertext FROM registry_credential
               ORDER BY registry";
    let row = |row: &Row<'_>| {
        let credential = RegistryCredential {
            registry: row.get(0)?,
            username: row.get(1)?,
            created_by: row.get(2)?,
            created_at: millis(row, 3)?,
        };
        Ok((credential, SealedSecret { key_id: row.get(4)?, ciphertext: row.get(5)? }))
    };
    json::rows(&mut conn.prepare_cached(sql)?, [], row)
}

fn file(row: &Row<'_>) -> Result<FileVersion, StoreError> {
    let kind: String = row.get(2)?;
    Ok(FileVersion {
        id: json::parsed(row, 0, "file id")?,
        project_id: json::parsed(row, 1, "project id")?,
        kind: FileKind::of(&kind).ok_or(StoreError::Corrupt("file"))?,
        name: row.get(3)?,
        number: row.get(4)?,
        sha256: row.get(5)?,
        size_bytes: unsigned(row.get(6)?),
        created_by: row.get(7)?,
        created_at: millis(row, 8)?,
    })
}
