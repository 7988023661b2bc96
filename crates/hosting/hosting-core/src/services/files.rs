//! Project secrets and configs. They are sealed on receipt, and each distinct content is a new version.

use host_proto::id::{FileId, ProjectId};
use hosting_model::hosting::{FileKind, FileVersion};
use hosting_store::NewFile;
use server_base::clock;
use server_base::secrets::SealError;
use store::{AuditEntry, StoreError};

use super::Services;
use super::allocate::{random, unsigned_millis};

/// Maximum file size in bytes.
pub const MAX_FILE_BYTES: usize = 512 * 1024;

/// Errors from storing a file.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("encryption failed")]
    Seal(#[from] SealError),
}

/// A project file to store.
pub struct Content<'a> {
    pub project: &'a ProjectId,
    pub kind: FileKind,
    pub name: &'a str,
    pub bytes: &'a [u8],
    pub author: &'a str,
}

/// The name that a file is sealed under.
pub fn sealed_as(id: &FileId) -> String {
    format!("project-file/{id}")
}

/// The name that the password of a registry is sealed under.
pub fn registry_sealed_as(registry: &str) -> String {
    format!("registry/{registry}")
}

impl Services {
    /// Returns a keyed hash that distinguishes file contents without revealing them.
    pub fn fingerprint(&self, kind: FileKind, name: &str, bytes: &[u8]) -> [u8; 32] {
        self.sealer.fingerprint(&format!("project-file/{}/{name}", kind.as_str()), bytes)
    }

    /// Stores a file, or returns the existing version with the same content.
    pub async fn store_file(
        &self,
        content: Content<'_>,
        entry: AuditEntry,
    ) -> Result<(FileVersion, bool), FileError> {
        let now = clock::now();
        let id = FileId::generate(unsigned_millis(now), random()?);
        let new = NewFile {
            sealed: self.sealer.seal(&sealed_as(&id), content.bytes)?,
            id,
            project_id: content.project.clone(),
            kind: content.kind,
            name: content.name.to_owned(),
            fingerprint: self.fingerprint(content.kind, content.name, content.bytes),
            size_bytes: u64::try_from(content.bytes.len()).unwrap_or(u64::MAX),
            created_by: content.author.to_owned(),
            created_at: now,
        };
        Ok(self.store.put_file(new, entry).await?)
    }
}
