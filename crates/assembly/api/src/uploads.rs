//! /api/v1/blobs, and deploy requests that refer to blobs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::services::{Deploy, Plan, PlannedService, TextFile};

/// Body of `POST /projects/{project}/deployments` and of `…/plan`: Compose files and what they refer to.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Deploy)]
#[non_exhaustive]
pub struct DeployRequest {
    /// Compose files; later files override earlier ones. With `redeploy`, they replace the stored ones if given.
    #[serde(default)]
    pub files: Vec<TextFile>,
    /// Values of the variables that the files use.
    #[serde(default)]
    pub variables: BTreeMap<String, String>,
    /// Enabled profiles.
    #[serde(default)]
    pub profiles: Vec<String>,
    /// Texts of the files that `env_file:` names, by path.
    #[serde(default)]
    pub env_files: BTreeMap<String, String>,
    /// Contents of the files that `secrets:` names, by path, in base64.
    #[serde(default)]
    pub secret_files: BTreeMap<String, String>,
    /// Contents of the files that `configs:` names, by path, in base64.
    #[serde(default)]
    pub config_files: BTreeMap<String, String>,
    /// Deployment message.
    #[serde(default)]
    pub message: String,
    /// Recreate replicas even if nothing changed.
    #[serde(default)]
    pub force: bool,
    /// Content of relative bind mounts, by path such as `./nginx.conf`. A path without an entry is a persistent
    /// directory on the host.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub uploads: BTreeMap<String, Upload>,
    /// Allow absolute bind mounts, `privileged` and other host access, on hosts that permit it. Audited.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_host_access: bool,
    /// What `build:` sections refer to, and how to build. Without it, services that have `image:` are not built.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build: Option<crate::builds::BuildInputs>,
    /// The files, links and excluded paths in each upload, relative to it. With these a plan can name the files that
    /// would be deleted before the blobs are sent.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub upload_files: BTreeMap<String, Vec<String>>,
    /// Take over a Docker Compose project, with its volumes and directories.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopt: Option<crate::adoption::Adopt>,
    /// Allow the host access that each service already has, and no more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_host_access: bool,
    /// Start from the stored source. Variables and the contents of files in this request override stored ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redeploy: Option<crate::services::source::Redeploy>,
}

impl From<Deploy> for DeployRequest {
    fn from(deploy: Deploy) -> Self {
        let Deploy { files, variables, profiles, env_files, secret_files, config_files, message, force } =
            deploy;
        Self {
            files,
            variables,
            profiles,
            env_files,
            secret_files,
            config_files,
            message,
            force,
            ..Self::default()
        }
    }
}

impl std::fmt::Debug for DeployRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DeployRequest").field("files", &self.files.len()).finish_non_exhaustive()
    }
}

/// What a deployment would do.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Plan)]
#[non_exhaustive]
pub struct DeployPlan {
    /// The project.
    pub project: String,
    /// Volumes that start empty, files that are deleted and foreign containers that are stopped. `text` begins with these.
    #[serde(default)]
    #[schema(required)]
    pub destructive: Vec<String>,
    /// Each service, by name.
    pub services: Vec<PlannedService>,
    /// Warnings, with the file position if available.
    pub warnings: Vec<String>,
    /// Reasons the deployment would be rejected; empty if it can start.
    pub refusals: Vec<String>,
    /// Human-readable plan, one line per action.
    pub text: Vec<String>,
}

impl From<Plan> for DeployPlan {
    fn from(Plan { project, services, warnings, refusals, text }: Plan) -> Self {
        Self { project, destructive: Vec::new(), services, warnings, refusals, text }
    }
}

/// A file or directory as a tar archive whose one top-level entry is `root`. A FIFO entry marks a path to leave as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Upload {
    /// SHA-256 of the blobs that form the archive, in order; at most 128.
    pub chunks: Vec<String>,
    /// How many files and symbolic links it has.
    pub files: u64,
    /// Their total size.
    pub size_bytes: u64,
    /// Whether it is one text file, which two replicas can share during an update.
    #[serde(default)]
    pub text_file: bool,
}

/// Body and response of `POST /blobs/missing`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BlobList {
    /// SHA-256 of each blob, in lowercase hexadecimal.
    pub items: Vec<String>,
}
