//! Git repositories that the server follows. Their settings, attempts and previews are documents that `git-sources` defines.

use std::collections::BTreeMap;

use model::Scope;
use store::audit;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::secrets::SealedSecret;
use store::sql::{Connection, OptionalExtension as _};
use store::writer::Durability;

use crate::Store;

/// A Git source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GitSourceRow {
    pub name: String,
    /// Settings from an admin.
    pub settings: String,
    /// What belongs to no single attempt.
    pub status: String,
    /// Oldest first.
    pub attempts: Vec<String>,
    /// Set if it deploys a preview.
    pub preview: Option<String>,
    /// What it may deploy; `None` is unrestricted.
    pub scope: Option<Scope>,
    /// Its credentials.
    pub sealed: SealedSecret,
    /// Changes whenever the settings or credentials are replaced.
    pub version: i64,
}

/// What a source's attempt says about a commit that does not run.
pub struct PendingCommitRow {
    pub source: String,
    pub commit: Option<String>,
    pub subject: Option<String>,
    /// The number of its last deployment.
    pub deployment: Option<String>,
}

impl Store {
    /// The name of the source that deploys a project.
    pub async fn git_source_of(&self, project: &str) -> Result<Option<String>, StoreError> {
        Ok(self.row_of(project).await?.map(|source| source.name))
    }

    /// The newest commit of a project's source, if it is still to be deployed.
    pub async fn pending_commit(&self, project: &str) -> Result<Option<PendingCommitRow>, StoreError> {
        let Some(row) = self.row_of(project).await? else { return Ok(None) };
        let status: serde_json::Value = serde_json::from_str(&row.status).unwrap_or_default();
        // A paused source deploys only a commit that it was given.
        if status["pause"].is_object() && status["pause"]["pin"].is_null() {
            return Ok(None);
        }
        let attempt =
            row.attempts.last().and_then(|text| serde_json::from_str::<serde_json::Value>(text).ok());
        let [stage, commit, subject, deployment] = ["stage", "commit", "subject", "deployment"]
            .map(|key| attempt.as_ref()?[key].as_str().map(str::to_owned));
        if matches!(stage.as_deref(), Some("deploying" | "synced" | "superseded")) {
            return Ok(None);
        }
        Ok(Some(PendingCommitRow { source: row.name, commit, subject, deployment }))
    }

    /// The images that were built for what a project runs, by the fingerprint of their inputs.
    pub async fn built_images(&self, project: &str) -> Result<BTreeMap<String, String>, StoreError> {
        let Some(snapshot) = self.project(project).await? else { return Ok(BTreeMap::new()) };
        let stored = self.project_source(snapshot.project.id, None).await?;
        let Some(stored) = stored.filter(|stored| stored.complete) else { return Ok(BTreeMap::new()) };
        let images = serde_json::from_str::<serde_json::Value>(&stored.text)
            .and_then(|intent| serde_json::from_value(intent["images"].clone()));
        images.map_err(|_| StoreError::Corrupt("source"))
    }

    /// Whether a project's source has previews turned on.
    pub async fn runs_previews(&self, project: &str) -> Result<bool, StoreError> {
        Ok(self.settings_of(project).await?["previews"].is_object())
    }

    /// Whether a project's source deploys it as the staging of another.
    pub async fn is_staged_by_source(&self, project: &str) -> Result<bool, StoreError> {
        Ok(self.settings_of(project).await?["staging_of"].is_string())
    }

    /// The job that masks, or last masked, the data of a project's previews, as `SERVICE/JOB`.
    pub async fn masking_job_of(&self, project: &str) -> Result<Option<String>, StoreError> {
        Ok(self.settings_of(project).await?["masking_job"].as_str().map(str::to_owned))
    }

    async fn settings_of(&self, project: &str) -> Result<serde_json::Value, StoreError> {
        let settings = self.row_of(project).await?.map(|row| row.settings).unwrap_or_default();
        Ok(serde_json::from_str(&settings).unwrap_or_default())
    }

    async fn row_of(&self, project: &str) -> Result<Option<GitSourceRow>, StoreError> {
        let deploys = |row: &GitSourceRow| {
            serde_json::from_str::<serde_json::Value>(&row.settings)
                .is_ok_and(|settings| settings["project"] == project)
        };
        Ok(self.git_sources(None).await?.into_iter().find(deploys))
    }

    /// What a source's forge has been told about its commits.
    pub async fn commit_statuses(&self, name: String) -> Result<Option<String>, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT commit_statuses FROM git_source WHERE name = ?1";
            let found = reader.conn.query_row(sql, [&name], |row| row.get::<_, Option<String>>(0));
            Ok(found.optional()?.flatten())
        })
        .await
    }

    /// Durable.
    pub async fn set_commit_statuses(&self, name: String, statuses: String) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            db.conn
                .execute("UPDATE git_source SET commit_statuses = ?2 WHERE name = ?1", (&name, &statuses))?;
            Ok(())
        })
        .await
    }

    /// The source with this name, or all sources by name.
    pub async fn git_sources(&self, name: Option<String>) -> Result<Vec<GitSourceRow>, StoreError> {
        self.read_snapshot(move |reader| {
            let mut select = reader.conn.prepare_cached(
                "SELECT source, document FROM source_attempt WHERE source = ?1 OR ?1 IS NULL ORDER BY number",
            )?;
            let mut attempts = BTreeMap::<String, Vec<String>>::new();
            for row in select.query_map([name.clone()], |row| Ok((row.get(0)?, row.get(1)?)))? {
                let (source, document): (String, String) = row?;
                attempts.entry(source).or_default().push(document);
            }
            let mut select = reader.conn.prepare_cached(
                "SELECT name, settings, status, key_id, ciphertext, version, scope, document FROM git_source
                 LEFT JOIN preview ON source = name WHERE name = ?1 OR ?1 IS NULL ORDER BY name",
            )?;
            let rows = select.query_and_then([name], |row| {
                let name: String = row.get(0)?;
                let scope = row.get::<_, Option<String>>(6)?.map(|text| serde_json::from_str(&text));
                Ok(GitSourceRow {
                    attempts: attempts.remove(&name).unwrap_or_default(),
                    preview: row.get(7)?,
                    name,
                    settings: row.get(1)?,
                    status: row.get(2)?,
                    scope: scope.transpose().map_err(|_| StoreError::Corrupt("scope"))?,
                    sealed: SealedSecret { key_id: row.get(3)?, ciphertext: row.get(4)? },
                    version: row.get(5)?,
                })
            })?;
            rows.collect()
        })
        .await
    }

    /// Creates or replaces a source and records `entry`. Durable.
    pub async fn put_git_source(&self, row: GitSourceRow, entry: AuditEntry) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let GitSourceRow { name, settings, status, attempts, preview, scope, sealed, version } = &row;
            let scope = scope.as_ref().map(|scope| serde_json::json!(scope).to_string());
            db.conn.execute(
                "INSERT INTO git_source (name, settings, status, key_id, ciphertext, version, scope)
                 VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7) ON CONFLICT (name) DO UPDATE SET settings = excluded.settings,
                 status = excluded.status, key_id = excluded.key_id, ciphertext = excluded.ciphertext,
                 version = excluded.version, scope = excluded.scope",
                (name, settings, status, &sealed.key_id, &sealed.ciphertext, *version, scope),
            )?;
            replace_attempts(db.conn, name, attempts)?;
            if let Some(document) = preview {
                let sql = "INSERT INTO preview (source, document) VALUES (?1, ?2)
                           ON CONFLICT (source) DO UPDATE SET document = excluded.document";
                db.conn.execute(sql, (name, document))?;
            }
            audit::record(db, &entry)
        })
        .await
    }

    /// Changes what is known about a preview. Durable.
    pub async fn set_preview(&self, name: String, document: String) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            db.conn.execute("UPDATE preview SET document = ?2 WHERE source = ?1", (&name, &document))?;
            Ok(())
        })
        .await
    }

    /// Stores a source's status and attempts, unless the source was replaced or removed since `version`. Durable.
    pub async fn set_source_attempts(
        &self,
        (name, version): (String, i64),
        status: String,
        attempts: Vec<String>,
        entry: Option<AuditEntry>,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "UPDATE git_source SET status = ?3 WHERE name = ?1 AND version = ?2";
            if db.conn.execute(sql, (&name, version, &status))? == 0 {
                return Ok(());
            }
            replace_attempts(db.conn, &name, &attempts)?;
            entry.iter().try_for_each(|entry| audit::record(db, entry))
        })
        .await
    }

    /// Deletes a source and records `entry`. Returns whether it existed. Durable.
    pub async fn remove_git_source(&self, name: String, entry: AuditEntry) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let removed = db.conn.execute("DELETE FROM git_source WHERE name = ?1", [&name])? > 0;
            if removed {
                audit::record(db, &entry)?;
            }
            Ok(removed)
        })
        .await
    }
}

fn replace_attempts(conn: &Connection, source: &str, attempts: &[String]) -> Result<(), StoreError> {
    conn.execute("DELETE FROM source_attempt WHERE source = ?1", [source])?;
    for (number, document) in (0_i64..).zip(attempts) {
        let sql = "INSERT INTO source_attempt (source, number, document) VALUES (?1, ?2, ?3)";
        conn.execute(sql, (source, number, document))?;
    }
    Ok(())
}
