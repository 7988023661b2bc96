//! /api/v1/images: the contents of the built-in registry. Images are pushed and pulled at `/v2/`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Response of `GET /images`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImageList {
    /// The registry's host and port, for `docker login`.
    pub address: String,
    /// Disk space in use. Shared layers count once.
    pub size_bytes: u64,
    /// By repository, newest first.
    pub items: Vec<Image>,
}

/// An image or a multi-platform index.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Image {
    /// The repository, such as `shop/web`.
    pub repository: String,
    /// The manifest's digest.
    pub digest: String,
    /// Its tags.
    pub tags: Vec<String>,
    /// Compressed size of its layers, over all platforms.
    pub size_bytes: u64,
    /// The user, API token or build host that pushed it.
    pub pushed_by: String,
    /// When it was pushed, RFC 3339.
    pub pushed_at: String,
    /// The releases that use it, as `PROJECT/SERVICE#NUMBER`.
    pub releases: Vec<String>,
}

/// Response of `GET /registry-grants`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RegistryGrantList {
    /// One for each registry credential, sorted by registry.
    pub items: Vec<RegistryGrant>,
}

/// The hosts and projects that may use a registry credential.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RegistryGrant {
    /// The credential's registry.
    pub registry: String,
    /// Host names, `@admin` for hosts that joined with an admin's token, or `@all`.
    pub hosts: Vec<String>,
    /// Project names, `@unscoped` for the projects that are in no scope, or `@all`.
    pub projects: Vec<String>,
}

/// Body of `PATCH /registry-grants/{registry}`. A list replaces the current one; an omitted list is unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RegistryGrantChange {
    /// Host names or IDs, `@admin` or `@all`.
    pub hosts: Option<Vec<String>>,
    /// Project names, `@unscoped` for the projects that are in no scope, or `@all`.
    pub projects: Option<Vec<String>>,
}

/// Body of `POST /images/prune`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PruneImages {
    /// Keep anything pushed within this many seconds. Default: one day.
    pub older_than_seconds: Option<u64>,
    /// Keep the images of only this many releases per service, besides those that run. Default: all.
    pub keep_releases: Option<u32>,
    /// Report what would be deleted, and delete nothing.
    pub dry_run: bool,
}

/// Response of `POST /images/prune`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PrunedImages {
    /// The deleted manifests, as `REPOSITORY@DIGEST`.
    pub manifests: Vec<String>,
    /// Size of the deleted layers.
    pub freed_bytes: u64,
}
