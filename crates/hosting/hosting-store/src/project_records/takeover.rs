//! Adds the projects of a lost server: from their records, which another master key has sealed, or from what their
//! hosts run. Neither way changes a project that exists.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use host_proto::desired::Domain;
use host_proto::id::{ProjectId, ServiceId};
use hosting_model::hosting::{FileKind, ProjectSnapshot};
use store::audit::{self, AuditEntry};
use store::error::StoreError;
use store::secrets::SealedSecret;
use store::sql::Connection;
use store::vault::{Cipher, Vault};
use store::writer::{Db, Durability};

use super::tables::Cell;
use super::{Content, claim_resources, content, replace};
use crate::{NewFile, ProjectWrite, Store, deploy, json, projects, steps};

/// The tables that say what a project was deployed from, and nothing about what runs.
const INTENT: [&str; 2] = ["project_file", "project_variable"];
/// The only secrets that belong to a project are the keys of its certificates.
const CERTIFICATE_KEYS: &str = "ingress-certificate/";

/// A keyed hash of a file, by its kind, name and content.
pub type Fingerprint<'a> = &'a dyn Fn(FileKind, &str, &[u8]) -> [u8; 32];

/// Moves secrets from one master key to another.
pub struct Resealer<'a> {
    pub old: &'a dyn Cipher,
    pub new: &'a dyn Cipher,
    /// With the new key.
    pub fingerprint: Fingerprint<'a>,
}

impl std::fmt::Debug for Resealer<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Resealer").finish_non_exhaustive()
    }
}

impl Resealer<'_> {
    /// Replaces the key ID at `column` and the ciphertext after it. Returns the plaintext.
    fn reseal(&self, name: &str, row: &mut [Cell], column: usize) -> Option<Vec<u8>> {
        let [Cell::Text(key_id), Cell::Blob { base64 }] = row.get_mut(column..column + 2)? else {
            return None;
        };
        let sealed =
            SealedSecret { key_id: key_id.clone(), ciphertext: STANDARD.decode(base64.as_bytes()).ok()? };
        let plaintext = self.old.open(name, &sealed)?;
        let resealed = self.new.seal(name, &plaintext)?;
        *key_id = resealed.key_id;
        *base64 = STANDARD.encode(resealed.ciphertext);
        Some(plaintext)
    }

    /// The columns are those of `TABLES`.
    fn row(&self, table: &str, row: &mut [Cell]) -> Option<()> {
        let key = text(row, 0)?;
        match table {
            "service_release" => {
                self.reseal(&format!("release/{key}"), row, 9)?;
            }
            "project_variable" => {
                let name = format!("project-variable/{key}/{}", text(row, 1)?);
                self.reseal(&name, row, 2)?;
            }
            "project_file" => {
                let bytes = self.reseal(&format!("project-file/{key}"), row, 7)?;
                let hash = (self.fingerprint)(FileKind::of(&text(row, 2)?)?, &text(row, 3)?, &bytes);
                *row.get_mut(5)? = Cell::Blob { base64: STANDARD.encode(hash) };
            }
            "secret" => {
                key.strip_prefix(CERTIFICATE_KEYS)?;
                self.reseal(&key, row, 1)?;
            }
            _ => {}
        }
        Some(())
    }
}

fn text(row: &[Cell], column: usize) -> Option<String> {
    match row.get(column)? {
        Cell::Text(text) => Some(text.clone()),
        Cell::Null | Cell::Integer(_) | Cell::Blob { .. } => None,
    }
}

impl Content {
    pub fn project_name(&self) -> Option<String> {
        text(self.tables.get("project")?.first()?, 1)
    }

    /// `None` if one of its secrets does not open.
    pub fn resealed(mut self, resealer: &Resealer<'_>) -> Option<Self> {
        for (table, rows) in &mut self.tables {
            rows.iter_mut().try_for_each(|row| resealer.row(table, row))?;
        }
        for row in &mut self.source {
            let name = format!("project-source/{}", text(row, 0)?);
            resealer.reseal(&name, row, 2)?;
        }
        Some(self)
    }

    /// Its Compose files, variables, secrets and configs.
    #[must_use]
    pub fn intent(mut self) -> Self {
        self.tables.retain(|table, _| INTENT.contains(&table.as_str()));
        self
    }
}

/// A project that was derived from its containers.
#[derive(Debug)]
pub struct RebuiltProject {
    pub snapshot: ProjectSnapshot,
    pub files: Vec<NewFile>,
    pub domains: Vec<(ServiceId, Domain)>,
    /// From a record that is older than its containers.
    pub intent: Option<Content>,
}

impl Store {
    /// Adds a project from its record, unless `agrees` refuses the result. Durable.
    pub async fn add_recorded_project(
        &self,
        id: ProjectId,
        record: Content,
        agrees: impl Fn(&ProjectSnapshot) -> bool + Send + Sync + 'static,
        entry: AuditEntry,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 4, move |db| {
            if db.conn.prepare_cached("SELECT 1 FROM project WHERE id = ?1")?.exists([id.as_str()])? {
                return Err(StoreError::Exists("the project"));
            }
            replace(db.conn, id.as_str(), &content(db.conn, id.as_str())?, &record)?;
            let added = load(db.conn, &id)?;
            if !agrees(&added) {
                return Err(StoreError::Changed("project"));
            }
            claim_resources(db.conn, &added)?;
            audit::record(db, &entry)
        })
        .await
    }

    /// Durable.
    pub async fn add_rebuilt_project(
        &self,
        new: RebuiltProject,
        entry: AuditEntry,
    ) -> Result<(), StoreError> {
        let vault = self.vault();
        self.write(Durability::Durable, 4, move |db| {
            insert(db, &vault, &new)?;
            claim_resources(db.conn, &load(db.conn, &new.snapshot.project.id)?)?;
            audit::record(db, &entry)
        })
        .await
    }
}

fn load(conn: &Connection, id: &ProjectId) -> Result<ProjectSnapshot, StoreError> {
    projects::load_without_secrets(conn, id.as_str())?.ok_or(StoreError::Missing("project"))
}

fn insert(db: &mut Db<'_>, vault: &Vault, new: &RebuiltProject) -> Result<(), StoreError> {
    let ProjectSnapshot { project, services, releases, replicas, networks, volumes, .. } = &new.snapshot;
    let id = project.id.as_str();
    db.conn.execute(
        "INSERT INTO project (id, name, networks, volumes, source, created_at, version)
         VALUES (?1, ?2, ?3, ?4, '', ?5, 1)",
        (
            id,
            &project.name,
            json::encode(&project.networks, "network")?,
            json::encode(&project.volumes, "volume")?,
            project.created_at.0,
        ),
    )?;
    if let Some(intent) = &new.intent {
        replace(db.conn, id, &content(db.conn, id)?, intent)?;
    }
    new.files.iter().try_for_each(|file| insert_file(db.conn, file))?;
    for service in services {
        let current = service.current.as_ref().map(|release| release.as_str());
        db.conn.execute(
            "INSERT INTO service (id, project_id, name, current, created_at) VALUES (?1, ?2, ?3, ?4, ?5)",
            (service.id.as_str(), id, &service.name, current, service.created_at.0),
        )?;
    }
    for release in releases.values() {
        deploy::insert_release(db, vault, release)?;
    }
    let writes = (networks.iter().cloned().map(ProjectWrite::PutNetwork))
        .chain(volumes.iter().cloned().map(ProjectWrite::PutVolume))
        .chain(replicas.iter().map(|replica| ProjectWrite::AddReplica(Box::new(replica.clone()))));
    for write in writes {
        steps::apply(db, &project.id, &write, project.created_at)?;
    }
    for (service, domain) in &new.domains {
        let row = (&domain.name, &domain.path, service.as_str(), json::encode(domain, "domain")?);
        db.conn.execute("INSERT INTO manual_domain VALUES (?1, ?2, ?3, ?4)", row)?;
    }
    Ok(())
}

/// A version that the record has keeps its name.
fn insert_file(conn: &Connection, file: &NewFile) -> Result<(), StoreError> {
    let sql = "SELECT coalesce(max(number), 0) + 1 FROM project_file WHERE project_id = ?1 AND kind = ?2 AND name = ?3";
    let key = (file.project_id.as_str(), file.kind.as_str(), &file.name);
    let number: u32 = conn.prepare_cached(sql)?.query_row(key, |row| row.get(0))?;
    let sql = "INSERT INTO project_file (id, project_id, kind, name, number, sha256, size_bytes, key_id, ciphertext,
               created_by, created_at) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11) ON CONFLICT (id) DO NOTHING";
    conn.prepare_cached(sql)?.execute(store::sql::params![
        file.id.as_str(),
        file.project_id.as_str(),
        file.kind.as_str(),
        file.name,
        number,
        file.fingerprint,
        store::value::signed(file.size_bytes),
        file.sealed.key_id,
        file.sealed.ciphertext,
        file.created_by,
        file.created_at.0,
    ])?;
    Ok(())
}
