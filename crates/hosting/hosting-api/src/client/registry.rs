//! Client methods for the images in the built-in registry.

use api_base::ClientError;
use api_base::client::{percent_encode, with_query};
use reqwest::Method;

use super::Client;
use crate::registry::{
    ImageList, PruneImages, PrunedImages, RegistryGrant, RegistryGrantChange, RegistryGrantList,
};

impl Client {
    /// `GET /images`.
    pub async fn images(&self) -> Result<ImageList, ClientError> {
        self.get("/images").await
    }

    /// `DELETE /images`, for `REPOSITORY:TAG` or `REPOSITORY@DIGEST`.
    pub async fn delete_image(&self, reference: &str) -> Result<(), ClientError> {
        self.delete(&with_query("/images", &[("reference", Some(reference.to_owned()))])).await
    }

    /// `GET /registry-grants`.
    pub async fn registry_grants(&self) -> Result<RegistryGrantList, ClientError> {
        self.get("/registry-grants").await
    }

    /// `PATCH /registry-grants/{registry}`.
    pub async fn change_registry_grant(
        &self,
        registry: &str,
        change: &RegistryGrantChange,
    ) -> Result<RegistryGrant, ClientError> {
        self.send(Method::PATCH, &format!("/registry-grants/{}", percent_encode(registry)), Some(change))
            .await
    }

    /// `POST /images/prune`.
    pub async fn prune_images(&self, prune: &PruneImages) -> Result<PrunedImages, ClientError> {
        self.send(Method::POST, "/images/prune", Some(prune)).await
    }
}
