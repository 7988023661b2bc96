//! The package catalogue. A package is a resource like a configuration, each version is a revision, and each platform
//! has one file in the blob store.

use model::{ConfigId, RevisionId, RunningTime};
use store::audit::AuditEntry;
use store::error::StoreError;
use store::sql::{Connection, OptionalExtension};
use store::value::{signed, unsigned};
use store::writer::Durability;
use store::{audit, sql, value};

use crate::Store;

/// One version of a package for one platform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PackageFile {
    /// The package's name, without a prefix.
    pub name: String,
    pub version: String,
    /// `os/arch`, or `any`.
    pub platform: String,
    /// Whether it is an add-on rather than a top-level package.
    pub addon: bool,
    /// SHA-256 of the content, in hexadecimal.
    pub sha256: String,
    /// Size in bytes.
    pub size: u64,
    /// The detached signature; empty if unsigned.
    pub signature: Vec<u8>,
}

/// A stored package file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PackageRow {
    pub file: PackageFile,
    /// The package's resource.
    pub package: ConfigId,
    /// The version's revision.
    pub revision: RevisionId,
    /// The revision's number within the package.
    pub number: u32,
    /// Who created the version.
    pub author: String,
    /// When the version was created.
    pub created_at: RunningTime,
}

impl Store {
    /// All package files, by package name, newest version first.
    pub async fn package_files(&self) -> Result<Vec<PackageRow>, StoreError> {
        self.read(|reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT substr(c.name, length('package/') + 1), r.message, f.platform, f.addon, f.sha256, f.size,
                     f.signature, c.id, r.id, r.number, r.author, r.created_at
                 FROM package_file f JOIN config_revision r ON r.id = f.revision_id JOIN config c ON c.id = r.config_id
                 ORDER BY c.name, r.number DESC, f.platform",
            )?;
            let rows = statement.query_map([], |row| {
                Ok(PackageRow {
                    file: PackageFile {
                        name: row.get(0)?, version: row.get(1)?, platform: row.get(2)?, addon: row.get(3)?,
                        sha256: row.get(4)?, size: unsigned(row.get(5)?), signature: row.get(6)?,
                    },
                    package: ConfigId(row.get(7)?), revision: RevisionId(row.get(8)?), number: row.get(9)?,
                    author: row.get(10)?, created_at: value::millis(row, 11)?,
                })
            })?;
            Ok(rows.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// Adds a file, creating its package and version as needed. Of an existing file only the signature changes. Durable.
    pub async fn put_package_file(&self, file: PackageFile, entry: AuditEntry) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let revision = revision(db.conn, &file, &entry)?;
            db.conn.execute(
                "INSERT INTO package_file (revision_id, platform, addon, sha256, size, signature)
                 VALUES (?1, ?2, ?3, ?4, ?5, ?6)
                 ON CONFLICT (revision_id, platform) DO UPDATE SET signature = excluded.signature",
                (revision, &file.platform, file.addon, &file.sha256, signed(file.size), &file.signature),
            )?;
            audit::record(db, &entry)
        })
        .await
    }

    /// Deletes versions that are not assigned, and any package that has none left. Durable.
    pub async fn delete_package_versions(
        &self,
        revisions: Vec<RevisionId>,
        entry: AuditEntry,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            for revision in &revisions {
                db.conn.execute("DELETE FROM config_revision WHERE id = ?1", [revision.0])?;
            }
            let empty = "DELETE FROM config WHERE kind = 'package' AND id NOT IN (SELECT config_id FROM config_revision)";
            db.conn.execute(empty, [])?;
            audit::record(db, &entry)
        })
        .await
    }
}

/// Finds or creates the revision of a file's version. The package's `version` counter numbers its revisions, so the
/// number of a deleted one is not reused.
fn revision(conn: &Connection, file: &PackageFile, entry: &AuditEntry) -> sql::Result<i64> {
    let name = format!("{}{}", fleet_model::assignment::slot::PACKAGE_PREFIX, file.name);
    let find = "SELECT r.id FROM config_revision r JOIN config c ON c.id = r.config_id WHERE c.name = ?1 AND r.message = ?2";
    if let Some(id) = conn.query_row(find, (&name, &file.version), |row| row.get(0)).optional()? {
        return Ok(id);
    }
    let (package, number): (i64, i64) = conn.query_row(
        "INSERT INTO config (name, description, created_at, version, kind) VALUES (?1, '', ?2, 1, 'package')
         ON CONFLICT (name) DO UPDATE SET version = config.version + 1 RETURNING id, version",
        (&name, entry.at.0),
        |row| Ok((row.get(0)?, row.get(1)?)),
    )?;
    conn.query_row(
        "INSERT INTO config_revision (config_id, number, author, message, created_at, hash)
         VALUES (?1, ?2, ?3, ?4, ?5, ?6) RETURNING id",
        (package, number, &entry.actor.name, &file.version, entry.at.0, Vec::<u8>::new()),
        |row| row.get(0),
    )
}
