//! /api/v1/sources: Git repositories that the server deploys from.

use std::fmt;

use api_base::scopes::Scope;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::apps::App;
use super::previews::PreviewSettings;
use crate::states;

/// The location and kind of a source's files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SourceSettings {
    /// `https://HOST/PATH`, `ssh://USER@HOST/PATH` or `USER@HOST:PATH`. Plain HTTP works on loopback only.
    pub url: String,
    /// The branch. Default: `main`, or the repository's default branch if it has no `main`.
    pub branch: String,
    /// The directory in the repository. Default: its root.
    pub path: String,
    /// `project` (default) for a Compose project, or `configs` for the configurations that `muster.yaml` lists.
    #[schema(value_type = states::SourceKind)]
    pub kind: String,
    /// The project to deploy. Default: the source's name.
    pub project: Option<String>,
    /// Compose files, relative to `path`. Default: those that `muster deploy` finds.
    pub files: Vec<String>,
    /// Compose profiles to enable.
    pub profiles: Vec<String>,
    /// Polling interval for new commits, 5 to 86400 seconds; 0 relies on the push hook. Default: 60.
    pub poll_seconds: u32,
    /// The user name that goes with the token. Default: `git`.
    pub username: Option<String>,
    /// The CA certificates to trust for HTTPS instead of the system's, in PEM.
    pub ca: Option<String>,
    /// The SSH host keys to accept, as lines of a `known_hosts` file. Required for SSH.
    pub known_hosts: Option<String>,
}

impl Default for SourceSettings {
    fn default() -> Self {
        Self {
            url: String::new(),
            branch: "main".to_owned(),
            path: String::new(),
            kind: "project".to_owned(),
            project: None,
            files: Vec::new(),
            profiles: Vec::new(),
            poll_seconds: 60,
            username: None,
            ca: None,
            known_hosts: None,
        }
    }
}

/// How a source works with the forge that hosts its repository.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ForgeSettings {
    /// `github`, `gitlab` or `gitea`. Default: detected.
    #[schema(value_type = Option<states::ForgeKind>)]
    pub kind: Option<String>,
    /// The forge's home page. Default: the repository's host.
    pub url: Option<String>,
    /// Deploy a commit only once its checks have passed.
    pub wait_for_ci: bool,
    /// The checks that must pass; a final `*` stands for any text. Default: all that the commit has.
    pub required_checks: Vec<String>,
}

/// A check of a commit, as its forge reports it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CommitCheck {
    /// The name of a status, job or workflow.
    pub name: String,
    /// Its result.
    #[schema(value_type = states::CheckState)]
    pub state: String,
}

/// Body of `PUT /sources/{name}`. Omitted credentials are kept unless the URL changes; empty ones are removed.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetSource {
    /// The settings, which replace the previous ones.
    pub settings: SourceSettings,
    /// An access token or password for HTTPS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// A private SSH key without a passphrase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ssh_key: Option<String>,
    /// Replace the secret of the push hook.
    #[serde(default)]
    pub new_hook_secret: bool,
    /// What the source may deploy, checked as for an operator with this scope. Omitted: an existing source of the same
    /// project keeps its scope, a new one gets its project and that team's hosts, and one of configurations gets none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
    /// `true` lets the source deploy whatever an operator without a scope can.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unscoped: bool,
    /// What to add to every commit. Omitted: an existing source of the same project keeps what it adds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app: Option<App>,
    /// Paths in the app's container that get a volume with every commit. Omitted: as for `app`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volumes: Option<Vec<String>>,
    /// A token for the forge's API. With one, commits get a status. It also fetches over HTTPS if there is no `token`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forge_token: Option<String>,
    /// These need `forge_token`. Omitted: kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forge: Option<ForgeSettings>,
    /// Runs a preview of each pull request; it needs `forge_token`. Omitted: kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previews: Option<PreviewSettings>,
    /// Makes it the staging of this source, with the same URL: it starts with that source's credentials, and replaces
    /// the domains, published ports and fixed names in the files with its own. Omitted: kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub staging_of: Option<String>,
}

impl fmt::Debug for SetSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SetSource").field("settings", &self.settings).finish_non_exhaustive()
    }
}

/// A Git source and the state of its latest commit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Source {
    /// Source name.
    pub name: String,
    /// Its settings.
    pub settings: SourceSettings,
    /// `syncing` (fetching, waiting for CI or building), `waiting` (for approval), `deploying`, `synced`, `failed`, or `superseded`
    /// (by someone else's deployment or rollout, discarded, or paused).
    #[schema(value_type = states::SourceState)]
    pub state: String,
    /// The state in more detail, to show to people, such as `waiting for CI` or `building`.
    #[serde(default)]
    #[schema(value_type = states::SourcePhase)]
    pub phase: String,
    /// Whether it works, the worst first.
    #[serde(default)]
    pub conditions: Vec<api_base::status::Condition>,
    /// The commit that `state` refers to.
    #[schema(required)]
    pub commit: Option<String>,
    /// The first line of its message.
    #[schema(required)]
    pub subject: Option<String>,
    /// The last commit that was deployed completely.
    #[schema(required)]
    pub synced_commit: Option<String>,
    /// The tip of the branch, if that is not `commit`: it has not passed CI, or the source is paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest_commit: Option<String>,
    /// Omitted: it follows its branch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause: Option<SourcePause>,
    /// When the forge's token expires, RFC 3339. Omitted: the forge has not said so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forge_token_expires_at: Option<String>,
    /// Why it failed, or what needs approval. Empty for viewers.
    pub reasons: Vec<String>,
    /// Warnings about the commit. Empty for viewers.
    pub warnings: Vec<String>,
    /// For a commit without a Compose file, a summary of the app and a line for each part, with its reason. Empty for viewers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub proposal: Vec<String>,
    /// The deployment that the commit started.
    #[schema(required)]
    pub deployment: Option<String>,
    /// The assignments that the commit describes.
    pub assignments: Vec<String>,
    /// Time of the last successful repository check since this server started, RFC 3339.
    #[schema(required)]
    pub checked_at: Option<String>,
    /// Where the Git server should send push events.
    pub hook_url: String,
    /// The admin who answers for it. It is suspended while that user is removed, disabled or demoted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// What it may deploy; omitted: everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
    /// What it adds to every commit; omitted: nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app: Option<App>,
    /// The paths that get a volume with every commit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<String>,
    /// Omitted: it has no token for its forge.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forge: Option<ForgeSettings>,
    /// The checks of `commit`, if it has waited for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<CommitCheck>,
    /// Omitted: it runs no previews.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previews: Option<PreviewSettings>,
    /// The source whose staging it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub staging_of: Option<String>,
    /// Why a forge may be unable to call `hook_url`, and what to do about it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hook_warning: Option<String>,
}

/// Why a source does not follow its branch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SourcePause {
    /// Who paused it.
    pub by: String,
    /// RFC 3339.
    pub since: String,
    /// The commit that it was given; `null` if it deploys nothing.
    #[schema(required)]
    pub commit: Option<String>,
    /// The staging that this commit was promoted from.
    #[schema(required)]
    pub promoted_from: Option<String>,
}

/// Response of `PUT /sources/{name}`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SavedSource {
    /// The source.
    pub source: Source,
    /// The secret of the push hook, if it is new. It is not shown again.
    #[schema(required)]
    pub secret: Option<String>,
}

impl fmt::Debug for SavedSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SavedSource").field("source", &self.source).finish_non_exhaustive()
    }
}

/// Response of `GET /sources`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SourceList {
    /// Sorted by name.
    pub items: Vec<Source>,
}

/// Body of `POST /sources/{name}/approve`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ApproveCommit {
    /// The full ID of the commit that is awaiting approval.
    pub commit: String,
}

/// Body of `POST /sources/{name}/deploy`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DeployCommit {
    /// At least 7 digits of the ID of a commit on the source's branch.
    pub commit: String,
}

/// Body of `POST /sources/{name}/promote`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PromoteCommit {
    /// The staging's `synced_commit`. The request fails if the staging runs another by now.
    pub commit: String,
    /// Build the commit's images for production, instead of using staging's.
    #[serde(default)]
    pub build: bool,
}
