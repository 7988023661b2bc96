//! Client methods for the files of backups, and for dumps from other servers.

use std::time::Duration;

use api_base::ClientError;
use api_base::client::{percent_encode, unreachable, with_query};
use bytes::Bytes;
use reqwest::Method;
use reqwest::header::{CONTENT_DISPOSITION, CONTENT_TYPE};

use super::Client;
use crate::backup_data::{BackupEntryList, FileRestore, FinishImport, Import, NewImport, StartedImport};

/// How long a part of an upload may take, and a download may pause.
const STALL_TIMEOUT: Duration = Duration::from_mins(10);

/// A file that the server is sending.
#[derive(Debug)]
pub struct Download {
    response: reqwest::Response,
    server: String,
}

impl Download {
    /// The percent-encoded name that the server suggests.
    pub fn name(&self) -> Option<&str> {
        let disposition = self.response.headers().get(CONTENT_DISPOSITION)?.to_str().ok()?;
        Some(disposition.split_once("filename*=UTF-8''")?.1)
    }

    /// `None` at the end. A download that breaks off is an error.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, ClientError> {
        let chunk = tokio::time::timeout(STALL_TIMEOUT, self.response.chunk()).await;
        let chunk = chunk.map_err(|error| unreachable(&self.server, &error))?;
        chunk.map_err(|error| unreachable(&self.server, &error))
    }
}

impl Client {
    /// `GET /backups/{id}/files`.
    pub async fn backup_files(
        &self,
        id: &str,
        path: Option<&str>,
        recursive: bool,
        after: Option<&str>,
    ) -> Result<BackupEntryList, ClientError> {
        let parameters = [
            ("path", path.map(str::to_owned)),
            ("recursive", recursive.then(|| "true".to_owned())),
            ("after", after.map(str::to_owned)),
            ("limit", Some("5000".to_owned())),
        ];
        let path = with_query(&format!("/backups/{}/files", percent_encode(id)), &parameters);
        self.read(&path, self.request(Method::GET, &path).timeout(STALL_TIMEOUT)).await
    }

    /// `GET /backups/{id}/download`.
    pub async fn download_backup(&self, id: &str, path: Option<&str>) -> Result<Download, ClientError> {
        let route = format!("/backups/{}/download", percent_encode(id));
        let path = with_query(&route, &[("path", path.map(str::to_owned))]);
        let response = self.execute(&path, self.request(Method::GET, &path)).await?;
        Ok(Download { response, server: self.base().to_owned() })
    }

    /// `GET /file-restores/{id}`.
    pub async fn file_restore(&self, id: &str) -> Result<FileRestore, ClientError> {
        self.get(&format!("/file-restores/{}", percent_encode(id))).await
    }

    /// `POST /imports`.
    pub async fn start_import(&self, import: &NewImport) -> Result<StartedImport, ClientError> {
        self.post("/imports", import).await
    }

    /// `PATCH /imports/{id}`.
    pub async fn send_import_part(&self, id: &str, offset: u64, part: Bytes) -> Result<(), ClientError> {
        let path = format!("/imports/{}?offset={offset}", percent_encode(id));
        let request = self.request(Method::PATCH, &path).header(CONTENT_TYPE, "application/octet-stream");
        self.execute(&path, request.body(part).timeout(STALL_TIMEOUT)).await.map(drop)
    }

    /// `POST /imports/{id}/finish`.
    pub async fn finish_import(&self, id: &str, size_bytes: u64) -> Result<Import, ClientError> {
        self.post(&format!("/imports/{}/finish", percent_encode(id)), &FinishImport { size_bytes }).await
    }

    /// `DELETE /imports/{id}`.
    pub async fn delete_import(&self, id: &str) -> Result<(), ClientError> {
        self.delete(&format!("/imports/{}", percent_encode(id))).await
    }
}
