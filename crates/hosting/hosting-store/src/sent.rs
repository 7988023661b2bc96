//! What each host was last sent, project by project, and the effects that people have confirmed.

use std::collections::BTreeSet;
use std::sync::Arc;

use host_proto::desired::Domain;
use host_proto::id::{FileId, HostId, ProjectId, ServiceId};
use hosting_model::hosting::{DeploymentFailure, Effect, FileKind, ProjectSnapshot, Release};
use model::RunningTime;
use store::error::StoreError;
use store::secrets::SealedSecret;
use store::sql::{Connection, Row};
use store::value::signed;
use store::vault::Vault;
use store::writer::{Db, Durability};

use super::json;
use super::steps::{ProjectWrite, apply};
use crate::Store;

const FILE: &str =
    "id, project_id, kind, name, number, sha256, size_bytes, key_id, ciphertext, created_by, created_at";

/// A change to what a host has of one project.
#[derive(Debug, Clone)]
pub struct SentProject {
    pub project_id: ProjectId,
    /// The host's part of the project; `None` if it has none.
    pub part: Option<Arc<ProjectSnapshot>>,
    /// The project's files on all hosts, if they changed.
    pub files: Option<BTreeSet<FileId>>,
}

/// A host and its part of a project, unless that cannot be decrypted or parsed.
pub type SentRow = (HostId, Result<ProjectSnapshot, StoreError>);

impl Store {
    /// Returns what one host, or every host, was last sent.
    pub async fn sent_projects(&self, host: Option<HostId>) -> Result<Vec<SentRow>, StoreError> {
        let vault = self.vault();
        self.read(move |reader| {
            let sql = "SELECT host_id, project_id, key_id, ciphertext FROM sent_project
                       WHERE host_id = ?1 OR ?1 IS NULL";
            let row = |row: &Row<'_>| {
                let host: HostId = json::parsed(row, 0, "host id")?;
                let text = vault.open(&sealed_as(&host, &json::parsed(row, 1, "project id")?), row, 2);
                let parse = |text: String| {
                    serde_json::from_str(&text).map_err(|_| StoreError::Corrupt("sent project"))
                };
                Ok((host, text.and_then(parse)))
            };
            json::rows(&mut reader.conn.prepare_cached(sql)?, [host.as_ref().map(HostId::as_str)], row)
        })
        .await
    }

    /// Records what a host has. With `above`, it also does [`Store::raise_generation`] and returns its result. Durable.
    pub async fn record_sent(
        &self,
        host: HostId,
        changes: Vec<SentProject>,
        above: Option<u64>,
    ) -> Result<Option<u64>, StoreError> {
        let vault = self.vault();
        self.write(Durability::Durable, changes.len(), move |db| {
            let generation = above.map(|above| super::links::raise(db.conn, &host, above)).transpose()?;
            changes.iter().try_for_each(|change| put(db.conn, &vault, &host, change))?;
            Ok(generation)
        })
        .await
    }

    /// Returns the copies of these files, which exist while a host has them.
    pub async fn sent_files(
        &self,
        ids: BTreeSet<FileId>,
    ) -> Result<Vec<(FileId, FileKind, SealedSecret)>, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT id, kind, key_id, ciphertext FROM sent_file WHERE id IN (SELECT value FROM json_each(?1))";
            let row = |row: &Row<'_>| {
                let kind = FileKind::of(&row.get::<_, String>(1)?).ok_or(StoreError::Corrupt("file"))?;
                let sealed = SealedSecret { key_id: row.get(2)?, ciphertext: row.get(3)? };
                Ok((json::parsed(row, 0, "file id")?, kind, sealed))
            };
            let ids = json::encode(&ids, "file id")?;
            json::rows(&mut reader.conn.prepare_cached(sql)?, [&ids], row)
        })
        .await
    }

    /// Returns a project's confirmed effects.
    pub async fn confirmed_effects(&self, project: ProjectId) -> Result<Vec<Effect>, StoreError> {
        self.read(move |reader| {
            let mut select =
                reader.conn.prepare_cached("SELECT effect FROM confirmed_effect WHERE project_id = ?1")?;
            json::rows(&mut select, [project.as_str()], |row| json::read(row, 0, "effect"))
        })
        .await
    }

    /// Confirms the effects of a held project, which may no longer exist. Its waiting replicas get a new deadline.
    /// Durable.
    pub async fn confirm_effects(
        &self,
        project: ProjectId,
        effects: Vec<Effect>,
        now: RunningTime,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            db.conn.execute("UPDATE project SET version = version + 1 WHERE id = ?1", [project.as_str()])?;
            db.conn.execute(
                "UPDATE replica SET phase_since = ?2 WHERE project_id = ?1 AND phase IN ('preparing', 'starting')",
                (project.as_str(), now.0),
            )?;
            effects.iter().try_for_each(|effect| confirm(db.conn, &project, effect))
        })
        .await
    }

    /// Deletes confirmations that are used up, unless the project has changed since `version`. Durable.
    pub async fn delete_confirmations(
        &self,
        project: ProjectId,
        version: u64,
        effects: Vec<Effect>,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "DELETE FROM confirmed_effect WHERE project_id = ?1 AND effect = ?2
                       AND NOT EXISTS (SELECT 1 FROM project WHERE id = ?1 AND version <> ?3)";
            for effect in &effects {
                db.conn.execute(sql, (project.as_str(), json::encode(effect, "effect")?, signed(version)))?;
            }
            Ok(())
        })
        .await
    }

    /// Writes what a project's hosts run back into its records, with its manual `domains`, and rolls back its
    /// deployment. Durable.
    pub async fn revert_to_sent(
        &self,
        sent: ProjectSnapshot,
        domains: Vec<(ServiceId, Domain)>,
        now: RunningTime,
    ) -> Result<(), StoreError> {
        let vault = self.vault();
        self.write(Durability::Durable, 4, move |db| {
            revert_services(db.conn, &sent)?;
            sent.releases.values().try_for_each(|release| revert_release(db.conn, &vault, release))?;
            revert_placements(db, &sent, now)?;
            for (service, domain) in &domains {
                let row = (&domain.name, &domain.path, service.as_str(), json::encode(domain, "domain")?);
                db.conn.execute(
                    "INSERT INTO manual_domain VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO NOTHING",
                    row,
                )?;
            }
            let has_domains =
                !domains.is_empty() || sent.releases.values().any(|release| !release.spec.domains.is_empty());
            super::ingress::claim(db.conn, &sent.project.id, has_domains)
        })
        .await
    }
}

fn sealed_as(host: &HostId, project: &ProjectId) -> String {
    format!("sent/{host}/{project}")
}

pub(super) fn confirm(conn: &Connection, project: &ProjectId, effect: &Effect) -> Result<(), StoreError> {
    let sql = "INSERT INTO confirmed_effect (project_id, effect) VALUES (?1, ?2) ON CONFLICT DO NOTHING";
    conn.prepare_cached(sql)?.execute((project.as_str(), json::encode(effect, "effect")?))?;
    Ok(())
}

fn put(conn: &Connection, vault: &Vault, host: &HostId, change: &SentProject) -> Result<(), StoreError> {
    let project = change.project_id.as_str();
    if let Some(part) = &change.part {
        let sealed = vault
            .seal(&sealed_as(host, &change.project_id), &json::encode(part.as_ref(), "sent project")?)?;
        let sql = "INSERT INTO sent_project (project_id, host_id, key_id, ciphertext) VALUES (?1, ?2, ?3, ?4)
                   ON CONFLICT (project_id, host_id) DO UPDATE SET key_id = excluded.key_id,
                   ciphertext = excluded.ciphertext";
        conn.prepare_cached(sql)?.execute((project, host.as_str(), sealed.key_id, sealed.ciphertext))?;
    } else {
        conn.execute(
            "DELETE FROM sent_project WHERE project_id = ?1 AND host_id = ?2",
            (project, host.as_str()),
        )?;
    }
    let Some(files) = &change.files else { return Ok(()) };
    let (listed, files) = ("(SELECT value FROM json_each(?2))", json::encode(files, "file id")?);
    // The second condition matches the files of a project whose last host was removed.
    let sql = format!(
        "DELETE FROM sent_file WHERE (project_id = ?1 AND id NOT IN {listed})
         OR project_id NOT IN (SELECT project_id FROM sent_project)"
    );
    conn.execute(&sql, (project, &files))?;
    let sql = format!(
        "INSERT INTO sent_file ({FILE}) SELECT {FILE} FROM project_file WHERE project_id = ?1 AND id IN {listed}
         ON CONFLICT DO NOTHING"
    );
    conn.execute(&sql, (project, &files))?;
    Ok(())
}

fn revert_services(conn: &Connection, sent: &ProjectSnapshot) -> Result<(), StoreError> {
    let (project, id) = (&sent.project, sent.project.id.as_str());
    if conn
        .prepare_cached("SELECT 1 FROM project WHERE name = ?2 AND id <> ?1")?
        .exists((id, &project.name))?
    {
        return Err(StoreError::Exists("another project with this name"));
    }
    let is_known = conn.prepare_cached("SELECT 1 FROM project WHERE id = ?1")?.exists([id])?;
    let (networks, volumes) =
        (json::encode(&project.networks, "network")?, json::encode(&project.volumes, "volume")?);
    conn.execute(
        "INSERT INTO project (id, name, networks, volumes, source, created_at, version)
         VALUES (?1, ?2, ?3, ?4, '', ?5, ?6)
         ON CONFLICT (id) DO UPDATE SET networks = excluded.networks, volumes = excluded.volumes,
         version = project.version + 1",
        (id, &project.name, networks, volumes, project.created_at.0, signed(project.version + 1)),
    )?;
    if !is_known {
        crate::kinds::put(conn, &project.id, &project.classification)?;
    }
    conn.execute(
        "UPDATE deployment SET state = 'rolling back', stage = 'rolling back', failure = ?2
         WHERE project_id = ?1 AND state = 'running'",
        (id, json::encode(&DeploymentFailure::of_project("its hold was discarded"), "deployment failure")?),
    )?;
    for service in &sent.services {
        let current = service.current.as_ref().map(|release| release.as_str());
        conn.execute(
            "INSERT INTO service (id, project_id, name, current, created_at) VALUES (?1, ?2, ?3, ?4, ?5)
             ON CONFLICT (id) DO UPDATE SET current = excluded.current, removed_at = NULL",
            (service.id.as_str(), id, &service.name, current, service.created_at.0),
        )?;
    }
    let sql = format!(
        "INSERT INTO project_file ({FILE}) SELECT {FILE} FROM sent_file WHERE project_id = ?1 ON CONFLICT DO NOTHING"
    );
    conn.execute(&sql, [id])?;
    Ok(())
}

fn revert_release(conn: &Connection, vault: &Vault, release: &Release) -> Result<(), StoreError> {
    let files: Vec<_> = release.files.iter().map(|((kind, name), id)| (kind.as_str(), name, id)).collect();
    let mut spec = release.spec.clone();
    let (key_id, ciphertext) = super::sealed::seal_release(vault, &release.id, &mut spec)?;
    conn.prepare_cached(
        "INSERT INTO service_release (id, service_id, number, spec, files, container_hash, author, message,
         created_at, key_id, ciphertext) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11)
         ON CONFLICT (id) DO UPDATE SET spec = excluded.spec, files = excluded.files,
         container_hash = excluded.container_hash, key_id = excluded.key_id, ciphertext = excluded.ciphertext",
    )?
    .execute((
        release.id.as_str(),
        release.service_id.as_str(),
        release.number,
        json::encode(&spec, "release")?,
        json::encode(&files, "file")?,
        &release.container_hash,
        &release.author,
        &release.message,
        release.created_at.0,
        key_id,
        ciphertext,
    ))?;
    keep_uploads(conn, release)
}

/// Keeps those of a release's uploads that the blob store has.
pub(super) fn keep_uploads(conn: &Connection, release: &Release) -> Result<(), StoreError> {
    let sql =
        "INSERT INTO release_blob (release_id, sha256) SELECT ?1, sha256 FROM content_blob WHERE sha256 = ?2
               ON CONFLICT DO NOTHING";
    for chunk in release.spec.container.uploads.values().flat_map(|upload| &upload.chunks) {
        conn.execute(sql, (release.id.as_str(), chunk))?;
    }
    Ok(())
}

fn revert_placements(db: &mut Db<'_>, sent: &ProjectSnapshot, now: RunningTime) -> Result<(), StoreError> {
    let id = &sent.project.id;
    db.conn.execute("UPDATE volume_place SET doomed = 0 WHERE project_id = ?1", [id.as_str()])?;
    db.conn.execute("DELETE FROM replica WHERE project_id = ?1", [id.as_str()])?;
    let deleted = sent.volumes.iter().filter(|volume| volume.pending_deletion);
    let writes = (sent.networks.iter().cloned().map(ProjectWrite::PutNetwork))
        .chain(sent.volumes.iter().cloned().map(ProjectWrite::PutVolume))
        .chain(deleted.map(|volume| ProjectWrite::MarkVolumeForDeletion(volume.id.clone())))
        .chain(sent.replicas.iter().map(|replica| ProjectWrite::AddReplica(Box::new(replica.clone()))))
        .chain(sent.jobs.iter().map(|job| ProjectWrite::AddJob(Box::new(job.clone()))))
        .chain([ProjectWrite::Adoption(sent.adoption.clone())]);
    for write in writes {
        apply(db, id, &write, now)?;
    }
    let sql =
        "DELETE FROM trash WHERE id IN (SELECT id FROM volume_place WHERE project_id = ?1 AND doomed = 0)";
    db.conn.execute(sql, [id.as_str()])?;
    for replica in sent.containers() {
        let Some(report) = &replica.report else { continue };
        db.conn.execute(
            "UPDATE replica SET report = ?2, reported_since = ?3 WHERE id = ?1",
            (
                replica.id.as_str(),
                json::encode(report, "replica report")?,
                replica.reported_since.unwrap_or(now).0,
            ),
        )?;
    }
    Ok(())
}
