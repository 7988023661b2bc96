//! A project's stored source, its variables, and redeployment.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::TextFile;

/// Response of `GET /projects/{project}/source`. The contents of secrets are never included.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProjectSource {
    /// The project.
    pub project: String,
    /// The deployment that these files started; `null` if they changed no service.
    #[schema(required)]
    pub deployment: Option<String>,
    /// False if an older server version deployed it. In that case only the Compose files are stored, which is not
    /// enough to redeploy.
    pub complete: bool,
    /// Compose files; later files override earlier ones.
    pub files: Vec<TextFile>,
    /// The values that the files were read with, including those of project variables.
    pub variables: BTreeMap<String, String>,
    /// Enabled profiles.
    pub profiles: Vec<String>,
    /// Texts of the files that `env_file:`, `include:` and `extends:` name, by path.
    pub env_files: BTreeMap<String, String>,
    /// Contents of the files that `configs:` names, by path, in base64.
    pub config_files: BTreeMap<String, String>,
    /// What is stored for a redeployment but not returned: secrets, uploads and build contexts.
    pub omitted: Vec<String>,
}

/// Response of `GET /projects/{project}/choices`: what a client needs to propose an app for a directory without a Compose file.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StoredChoices {
    /// Whether a deployment of it has taken effect.
    pub is_deployed: bool,
    /// The `proposal` of the request that it runs.
    #[schema(required)]
    pub proposal: Option<String>,
    /// The databases that were added to its files on the server.
    pub added_databases: Vec<String>,
    /// The domain that was added to its files on the server.
    #[serde(default)]
    #[schema(required)]
    pub added_domain: Option<String>,
}

/// Deploys a project's stored source instead of uploaded files, with its uploads, built images and host access.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Redeploy {
    /// The deployment whose source to use. Default: the latest one that was not rolled back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deployment: Option<String>,
    /// Project variables to change; `null` removes one. A deployment saves them, and a plan does not.
    pub variables: BTreeMap<String, Option<String>>,
    /// End the overrides: services that were rolled back, stopped, scaled or removed run as the files say.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub reset: bool,
}

/// A commit of a project's repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Commit {
    /// Its hash.
    pub id: String,
    /// The first line of its message.
    pub subject: String,
}

impl fmt::Display for Commit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "commit {:.12}: {}", self.id, self.subject)
    }
}

/// The commit that a request deploys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Push {
    pub commit: Commit,
    /// The services that it changes. Their overrides end.
    pub changed: BTreeSet<String>,
    /// The services whose change has rolled back, if only the source's settings are new. They keep what they run.
    pub rolled_back: BTreeSet<String>,
}

/// What a project was deployed from.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProjectOrigin {
    /// The commit that the services without an override run; `null` without a Git source.
    #[schema(required)]
    pub commit: Option<Commit>,
    /// Where it differs from that commit or its files.
    pub overrides: Vec<ServiceOverride>,
}

/// An operator's change to a service. It holds until the service is deployed anew.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServiceOverride {
    /// Service name.
    pub service: String,
    /// Such as `rolled back`.
    #[schema(value_type = crate::states::OverrideKind)]
    pub kind: String,
    /// The commit that a service was rolled back to.
    #[schema(required)]
    pub commit: Option<Commit>,
    /// All this as one sentence.
    pub text: String,
}

/// Body of `PATCH /projects/{project}/variables`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeVariables {
    /// New values by name; `null` removes a variable. Others are kept.
    pub variables: BTreeMap<String, Option<String>>,
}

/// Body of `POST /variables/parse`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct VariablesText {
    /// The text of a `.env` file.
    pub text: String,
}

/// Response of `POST /variables/parse`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ParsedVariables {
    /// Values by name; empty after an error.
    pub values: BTreeMap<String, String>,
    /// The first error, with its line.
    #[schema(required)]
    pub error: Option<String>,
}

/// A project variable. It overrides a variable of the same name that is sent with the Compose files.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProjectVariable {
    /// Variable name.
    pub name: String,
    /// Its value; `null` for viewers.
    #[schema(required)]
    pub value: Option<String>,
    /// Who set it.
    pub updated_by: String,
    /// RFC 3339.
    pub updated_at: String,
}

/// Response of `GET /projects/{project}/variables`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProjectVariableList {
    /// Sorted by name.
    pub items: Vec<ProjectVariable>,
}

macro_rules! opaque_debug {
    ($($name:ident),+) => {$(
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($name)).finish_non_exhaustive()
            }
        }
    )+};
}

opaque_debug!(
    ProjectSource,
    StoredChoices,
    Redeploy,
    ChangeVariables,
    ProjectVariable,
    VariablesText,
    ParsedVariables
);
