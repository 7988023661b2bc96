//! Client methods for the mesh.

use api_base::ClientError;
use api_base::client::percent_encode;
use reqwest::Method;

use super::Client;
use crate::mesh::{Mesh, MeshSettings};

impl Client {
    /// `GET /mesh`.
    pub async fn mesh(&self) -> Result<Mesh, ClientError> {
        self.get("/mesh").await
    }

    /// `PUT /mesh/hosts/{host}`.
    pub async fn set_mesh_settings(
        &self,
        host: &str,
        settings: &MeshSettings,
    ) -> Result<MeshSettings, ClientError> {
        self.send(Method::PUT, &format!("/mesh/hosts/{}", percent_encode(host)), Some(settings)).await
    }
}
