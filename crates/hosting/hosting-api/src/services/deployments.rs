//! Deployments: the requests that start one, their plans and their progress.

use std::collections::BTreeMap;

use hosting_model::hosting::Risk;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::source;
use crate::states;
use crate::uploads::Upload;

/// A file with its text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TextFile {
    /// The file name used in diagnostics.
    pub name: String,
    /// The content.
    pub text: String,
}

/// Body of `POST /projects/{project}/deployments` and of `…/plan`: Compose files and what they refer to.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Deploy {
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
    /// Contents of the `external` secrets that are not set yet, by name, in base64. The deployment sets them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub new_secrets: BTreeMap<String, String>,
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
    /// Services to leave as they are, whatever the files say about them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keep_services: Vec<String>,
    /// Start from the stored source. Variables and the contents of files in this request override stored ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redeploy: Option<source::Redeploy>,
    /// What was chosen for a directory without a Compose file, as `muster deploy` writes it. It is only stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proposal: Option<String>,
    /// Set by a Git source, in the server.
    #[serde(skip)]
    pub push: Option<source::Push>,
    /// Images to run in place of a build, by the fingerprint of its inputs. Set by a Git source, in the server.
    #[serde(skip)]
    pub promoted_images: BTreeMap<String, String>,
}

impl std::fmt::Debug for Deploy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Deploy").field("files", &self.files.len()).finish_non_exhaustive()
    }
}

/// What a deployment or another change would do.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Plan {
    /// The project; empty for a change to a host.
    pub project: String,
    /// The change in one sentence; empty for a deployment of Compose files.
    #[serde(default)]
    pub summary: String,
    /// Volumes that start empty, files that are deleted and foreign containers that are stopped. `text` begins with these.
    #[serde(default)]
    #[schema(required)]
    pub destructive: Vec<String>,
    /// The same with their kinds, for programs.
    #[serde(default)]
    pub risks: Vec<PlannedRisk>,
    /// Each service, by name.
    pub services: Vec<PlannedService>,
    /// Warnings, with the file position if available.
    pub warnings: Vec<String>,
    /// Reasons the deployment would be rejected; empty if it can start.
    pub refusals: Vec<String>,
    /// Human-readable plan, one line per action.
    pub text: Vec<String>,
    /// For a deletion, the index of the line in `text` that says how to restore from the trash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_hint_line: Option<usize>,
    /// For a project's rollback or an undo: the oldest deployment that it undoes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undoes: Option<String>,
    /// Whether it only adds replicas or creates a project, without a warning, so that nobody needs to be asked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_harmless: bool,
}

/// What a change puts at risk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlannedRisk {
    /// Such as `empty_volume`.
    #[schema(value_type = states::RiskKind)]
    pub kind: String,
    /// The names of what it concerns, such as a service and its volume.
    pub subject: Vec<String>,
    /// Its line in the plan, whose wording can change.
    pub text: String,
}

impl Plan {
    /// Creates a plan whose text has the destructive effects first, each marked with `!`.
    pub fn new(summary: String, risks: Vec<Risk>, lines: impl IntoIterator<Item = String>) -> Self {
        let destructive: Vec<_> = risks.iter().map(Risk::to_string).collect();
        let risks = risks.into_iter().map(|it| PlannedRisk {
            kind: it.kind.as_str().to_owned(),
            subject: it.subject,
            text: it.text,
        });
        let text = destructive.iter().map(|it| format!("! {it}")).chain(lines).collect();
        Self { summary, destructive, risks: risks.collect(), text, ..Self::default() }
    }

    /// Appends the line that says how to restore from the trash.
    pub fn with_restore_hint(mut self, line: String) -> Self {
        self.restore_hint_line = Some(self.text.len());
        self.text.push(line);
        self
    }
}

/// What a deployment would do to a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlannedService {
    /// Service name.
    pub name: String,
    /// `new`, `changed`, `scaled`, `unchanged`, `removed`.
    #[schema(value_type = states::ServiceChange)]
    pub change: String,
    /// Human-readable changes, such as `image nginx:1 → nginx:2`.
    pub changes: Vec<String>,
    /// The existing release that it keeps or returns to; absent for a new one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<u32>,
    /// Replicas before.
    pub replicas_before: u32,
    /// Replicas after.
    pub replicas_after: u32,
    /// Human-readable update strategy.
    pub update: String,
    /// Where its replicas would run.
    pub hosts: Vec<String>,
}

/// A deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Deployment {
    /// Deployment ID.
    pub id: String,
    /// The project name.
    pub project: String,
    /// `running`, `rolling back`, `done`, `failed`, `rolled back`, `superseded`. `done` can change while it is watched.
    #[schema(value_type = states::DeploymentState)]
    pub state: String,
    /// Why it failed or was rolled back.
    #[schema(required)]
    pub reason: Option<String>,
    /// Whether an operator asked for the rollback.
    #[serde(default)]
    pub aborted: bool,
    /// The services in the deployment.
    pub services: Vec<DeployedService>,
    /// Who started it.
    pub created_by: String,
    /// Deployment message.
    pub message: String,
    /// RFC 3339.
    pub created_at: String,
    /// RFC 3339.
    #[schema(required)]
    pub finished_at: Option<String>,
    /// While the new releases of a done deployment are watched for failures: until when, RFC 3339.
    #[serde(default)]
    pub watched_until: Option<String>,
    /// The backups of its project's data from before it, which an undo restores.
    #[serde(default)]
    pub backups: Vec<LinkedBackup>,
    /// The deployment that it undoes.
    #[serde(default)]
    pub undoes: Option<String>,
    /// After a failure: which rollback fits.
    #[serde(default)]
    pub next_step: Option<String>,
    /// Only in `GET /deployments/{id}`: the text of its plan, without the warnings about files. Absent if an earlier
    /// version started it, or if the caller has a scope and someone else did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<Vec<String>>,
}

/// A backup from before a deployment that may migrate data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LinkedBackup {
    /// The service whose data it holds.
    pub service: String,
    /// The volume's name.
    pub volume: String,
    /// The backup's ID, once it has started.
    #[schema(required)]
    pub id: Option<String>,
    /// The time of its data, once it can be restored, RFC 3339.
    #[schema(required)]
    pub taken_at: Option<String>,
    /// Why it could not be taken.
    #[schema(required)]
    pub error: Option<String>,
}

/// A service of a deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeployedService {
    /// Service name.
    pub name: String,
    /// The previous release number.
    #[schema(required)]
    pub from: Option<u32>,
    /// The new release number; `null` if the service is removed.
    #[schema(required)]
    pub to: Option<u32>,
    /// `waiting`, `done`, `failed`.
    #[schema(value_type = states::DeployedState)]
    pub state: String,
    /// Why it failed, or a warning from its replicas when it is done.
    #[schema(required)]
    pub reason: Option<String>,
    /// What it waits for.
    #[schema(required)]
    pub waits_for: Option<String>,
    /// Ready replicas of the new release.
    pub ready: u32,
    /// Desired number of replicas.
    pub wanted: u32,
    /// Ready replicas of the previous release.
    #[serde(default)]
    #[schema(required)]
    pub old_ready: u32,
    /// After a failure: how the new release differs from the previous one. Variables are named without their values.
    #[serde(default)]
    pub changes: Vec<String>,
    /// Only in `GET /deployments/{id}`: what the deployment changes, in the words of its plan. Absent if an earlier
    /// version started it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<Vec<String>>,
}

/// Response of `GET /deployments`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeploymentList {
    /// Newest first.
    pub items: Vec<Deployment>,
    /// The `before` value for the next page; `null` on the last page.
    #[schema(required)]
    pub next: Option<String>,
}

/// Body of `POST /services/{project}/{service}/rollback`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Rollback {
    /// Target release. Default: the latest earlier successful release that differs from the current one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<u32>,
    /// Deployment message.
    #[serde(default)]
    pub message: String,
}

/// Body of `POST /projects/{project}/rollback`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ProjectRollback {
    /// The successful deployment to return to, with its replica counts. Default: the last state that worked and has
    /// other code, with today's replica counts.
    pub to: Option<String>,
    /// Also return volumes to their backups from before the change.
    pub data: bool,
    /// The `undoes` of the plan that was confirmed. The rollback is refused if its target has changed since.
    pub undoes: Option<String>,
}

/// Body of `POST /services/{project}/{service}/scale`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Scale {
    /// Desired number of replicas.
    pub replicas: u32,
}
