//! Compose files that the server writes: a service for an image, a domain and databases.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::git::{SavedSource, SetSource};
use super::{Deploy, Deployment, TextFile};

/// What Muster adds to a project's Compose files, or to the file that it generates for a Dockerfile or an image.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct App {
    /// The service that gets the domain and the connection variables. Default: `web`, or the only likely one.
    pub service: Option<String>,
    /// Its HTTP port. Default: the one that its Compose file or Dockerfile declares.
    pub port: Option<u16>,
    /// A domain, served over HTTPS. Without one, a generated service publishes its port.
    pub domain: Option<String>,
    /// `postgres` or `mariadb`, `mongodb` and `valkey`. Each gets a volume, a health check, a daily backup, and a random password
    /// in the project variable `MUSTER_NAME_PASSWORD`, unless that is set.
    pub databases: Vec<String>,
    /// The target of their backups. Default: `server`.
    pub backup_target: Option<String>,
    /// The other services that get the connection variables.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub database_clients: Vec<String>,
    /// Without a Dockerfile, the version of the language's runtime, such as `22`. Default: detected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub runtime_version: Option<String>,
    /// Without a Dockerfile, the shell command that builds the app. Default: detected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub build_command: Option<String>,
    /// Without a Compose file, the shell command that starts the web process. Default: detected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start_command: Option<String>,
}

/// Body of `POST /projects/{project}/app-files`. It has either `image` or `files`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NewApp {
    /// The image to run.
    pub image: Option<String>,
    /// Compose files to add to.
    pub files: Vec<TextFile>,
    /// What to add.
    pub app: App,
    /// Values of the variables that the files use, in addition to the project's. They are not stored.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub variables: BTreeMap<String, String>,
    /// Store nothing, and return the new databases' passwords.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// Response of `POST /projects/{project}/app-files`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AppFiles {
    /// All the files to deploy.
    pub files: Vec<TextFile>,
    /// What was assumed or left out.
    pub warnings: Vec<String>,
    /// After a dry run, the project variables that the files need for their databases.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub passwords: BTreeMap<String, String>,
}

/// Body of `POST /projects`. It has either `deploy` or `source`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewProject {
    /// The name of the project, and of its source.
    pub name: String,
    /// The project's variables.
    #[serde(default)]
    pub variables: BTreeMap<String, String>,
    /// A password for one of the project's domains.
    pub login: Option<SiteLogin>,
    /// The first deployment.
    pub deploy: Option<Deploy>,
    /// The repository to follow.
    pub source: Option<SetSource>,
}

/// The user and password that a site asks its visitors for.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SiteLogin {
    /// A name with an optional path. Nothing may serve it yet.
    pub domain: String,
    pub user: String,
    /// 8 to 256 characters.
    pub password: String,
}

/// Response of `POST /projects`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct CreatedProject {
    /// The deployment that `deploy` has started.
    #[schema(required)]
    pub deployment: Option<Deployment>,
    /// The source, with the secret of its push hook.
    #[schema(required)]
    pub source: Option<SavedSource>,
}

/// Body of `POST /sources/{name}/domain`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SourceDomain {
    /// As in `App`. `null` removes the domain.
    #[schema(required)]
    pub domain: Option<String>,
    /// The user of `password`.
    pub user: Option<String>,
    /// The password that the site asks for. Without one, the domain's access rules stay as they are.
    pub password: Option<String>,
}

/// Body of `POST /projects/{project}/additions`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Additions {
    /// The service that gets the connection variables and the volumes. Default: `web`, or the only likely one. Given
    /// alone, it gets the variables of the databases that were added before.
    pub service: Option<String>,
    /// As in `App`.
    pub databases: Vec<String>,
    /// Paths in the service's container that get a volume.
    pub volumes: Vec<String>,
}

/// Response of `POST /projects/{project}/additions`. It has either `source` or `files`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Added {
    /// The project's Git source, which deploys them with every commit. A running service's new volume waits for approval.
    #[schema(required)]
    pub source: Option<String>,
    /// The project's files with the additions. Redeploy the project with them.
    pub files: Vec<TextFile>,
    /// What was assumed or left out.
    pub warnings: Vec<String>,
}
