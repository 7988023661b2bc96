//! Calls for packages.

use api_base::ClientError;
use api_base::client::{percent_encode, with_query};
use reqwest::Method;

use super::Client;
use crate::packages::{Package, PackageList, PackageUpload};

fn path(name: &str, version: Option<&str>) -> String {
    let version = version.map(|version| format!("/versions/{}", percent_encode(version)));
    format!("/packages/{}{}", percent_encode(name), version.unwrap_or_default())
}

impl Client {
    /// `GET /packages`.
    pub async fn packages(&self) -> Result<PackageList, ClientError> {
        self.get("/packages").await
    }

    /// `GET /packages/{name}`.
    pub async fn package(&self, name: &str) -> Result<Package, ClientError> {
        self.get(&path(name, None)).await
    }

    /// `PUT /packages/{name}/versions/{version}`. The file is streamed from its current position.
    pub async fn upload_package(
        &self,
        name: &str,
        version: &str,
        upload: PackageUpload,
        file: tokio::fs::File,
    ) -> Result<Package, ClientError> {
        let PackageUpload { platform, r#type, signature, sha256 } = upload;
        let query = [("platform", platform), ("type", r#type), ("signature", signature), ("sha256", sha256)];
        let path = with_query(&path(name, Some(version)), &query);
        let request = || self.request(Method::PUT, &path).header("content-type", "application/octet-stream");
        let result = self.read(&path, request().body(file)).await;
        if !matches!(result, Err(ClientError::Unreachable { .. })) {
            return result;
        }
        // A server that refuses an upload early closes the connection, and its response can get lost. The same request
        // with an empty file stores nothing and gets that response again.
        match self.read(&path, request().timeout(std::time::Duration::from_secs(10))).await {
            Err(ClientError::Problem(problem)) if problem.field.as_deref() == Some("file") => result,
            retry_result => retry_result,
        }
    }

    /// `DELETE /packages/{name}`, or one version of it.
    pub async fn delete_package(&self, name: &str, version: Option<&str>) -> Result<(), ClientError> {
        self.delete(&path(name, version)).await
    }
}
