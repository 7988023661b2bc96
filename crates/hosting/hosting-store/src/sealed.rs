//! Seals the parts of a release that may contain variable values, and stores the rest as a specification that SQL can
//! query. The store encrypts through a `Cipher` and never holds the key.

use std::collections::BTreeMap;
use std::mem::take;

use host_proto::id::{ProjectId, ReleaseId};
use hosting_model::service::{Health, JobSpec, ServiceSpec};
use serde::{Deserialize, Serialize};
use store::error::StoreError;
use store::sql::{Connection, Row};
use store::vault::{Cipher, Vault};
use store::writer::Durability;

use super::{json, project_sources, projects};
use crate::Store;

/// Moves the private parts out of a specification and seals them. Without a cipher they stay in place until
/// `Store::seal_projects`.
pub(super) fn seal_release(
    vault: &Vault,
    id: &ReleaseId,
    spec: &mut ServiceSpec,
) -> Result<(Option<String>, Option<Vec<u8>>), StoreError> {
    if !vault.has_cipher() {
        return Ok((None, None));
    }
    let container = &mut spec.container;
    let private = Private {
        env: take(&mut container.env),
        entrypoint: container.entrypoint.take(),
        command: container.command.take(),
        labels: take(&mut container.labels),
        health: container.health.take(),
        jobs: take(&mut spec.jobs),
    };
    let sealed = vault.seal(&format!("release/{id}"), &json::encode(&private, "release")?)?;
    Ok((Some(sealed.key_id), Some(sealed.ciphertext)))
}

/// Puts the private parts back, from the key ID at `column` and the ciphertext after it.
pub(super) fn open_release(
    vault: &Vault,
    id: &ReleaseId,
    spec: &mut ServiceSpec,
    row: &Row<'_>,
    column: usize,
) -> Result<(), StoreError> {
    if row.get::<_, Option<String>>(column)?.is_none() {
        return Ok(());
    }
    let text = vault.open(&format!("release/{id}"), row, column)?;
    let Private { env, entrypoint, command, labels, health, jobs } =
        serde_json::from_str(&text).map_err(|_| StoreError::Corrupt("release"))?;
    let container = &mut spec.container;
    container.env = env;
    container.entrypoint = entrypoint;
    container.command = command;
    container.labels = labels;
    container.health = health;
    spec.jobs = jobs;

    Ok(())
}

#[derive(Serialize, Deserialize)]
struct Private {
    env: BTreeMap<String, String>,
    entrypoint: Option<Vec<String>>,
    command: Option<Vec<String>>,
    labels: BTreeMap<String, String>,
    health: Option<Health>,
    jobs: BTreeMap<String, JobSpec>,
}

impl Store {
    /// Sets the store's cipher and seals any releases and files stored as plain text by older versions. Hashes are
    /// preserved, so no container is replaced. Only the leader calls this, when no older server remains.
    pub async fn seal_projects(&self, cipher: impl Cipher + 'static) -> Result<(), StoreError> {
        self.vault().set_cipher(cipher);
        while self.read(|reader| has_plaintext(&reader.conn)).await? {
            let vault = self.vault();
            self.write(Durability::Durable, 1, move |db| {
                // SQLite would leave the old text in its free pages.
                let erase = |value| match db.conn {
                    Connection::Sqlite(conn) => conn.pragma_update(None, "secure_delete", value),
                    Connection::Postgres(_) => Ok(()),
                };
                erase(true)?;
                let sealed = seal_batch(db.conn, &vault);
                erase(false)?;
                sealed
            })
            .await?;
        }
        Ok(())
    }
}

const PLAIN_RELEASES: &str = "SELECT spec, id FROM service_release WHERE key_id IS NULL LIMIT 500";
const PLAIN_FILES: &str = "SELECT id, source FROM project WHERE source <> '' LIMIT 100";

fn has_plaintext(conn: &Connection) -> Result<bool, StoreError> {
    Ok(conn.prepare_cached(PLAIN_RELEASES)?.exists([])? || conn.prepare_cached(PLAIN_FILES)?.exists([])?)
}

fn seal_batch(conn: &Connection, vault: &Vault) -> Result<(), StoreError> {
    let row = |row: &Row<'_>| Ok((projects::spec(row, 0)?, json::parsed::<ReleaseId>(row, 1, "release id")?));
    let releases = json::rows(&mut conn.prepare_cached(PLAIN_RELEASES)?, [], row)?;
    for (mut spec, id) in releases {
        let (key_id, ciphertext) = seal_release(vault, &id, &mut spec)?;
        conn.execute(
            "UPDATE service_release SET spec = ?2, key_id = ?3, ciphertext = ?4 WHERE id = ?1",
            (id.as_str(), json::encode(&spec, "release")?, key_id, ciphertext),
        )?;
    }
    let row =
        |row: &Row<'_>| Ok((json::parsed::<ProjectId>(row, 0, "project id")?, row.get::<_, String>(1)?));
    let files = json::rows(&mut conn.prepare_cached(PLAIN_FILES)?, [], row)?;
    for (project, text) in files {
        project_sources::insert(conn, vault, &project, None, false, &text)?;
        conn.execute("UPDATE project SET source = '' WHERE id = ?1", [project.as_str()])?;
    }
    Ok(())
}
