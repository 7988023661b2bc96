//! /api/v1/previews: temporary projects that run a pull request or a branch of a Git source.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::git::Source;

/// How a source runs previews of its pull requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct PreviewSettings {
    /// A preview's domain, with `{number}` in its first label. Empty turns previews off, and removes them.
    pub domain: String,
    /// How many can run at once, 1 to 50.
    pub limit: u32,
    /// For how long after its last push a preview runs, 1 to 2160.
    pub expiry_hours: u32,
    /// What a preview's databases start with. Those of forks always start empty.
    pub data: PreviewData,
    /// For masked data: `SERVICE/JOB`, a job of production's that masks an isolated copy.
    pub masking_job: Option<String>,
    /// For masked data: the columns that may keep production's values, as `TABLE.COLUMN`. `*` stands for any text.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub public_columns: Vec<String>,
}

/// What the databases of a preview start with.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PreviewData {
    /// Nothing.
    #[default]
    Empty,
    /// A copy of production's data that a job has masked, and in which no private value was found.
    Masked,
    /// A copy of production's data as it is.
    Unmasked,
}

/// The copy of production's data in a preview.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PreviewCopy {
    /// Whether a job has masked it, and the result has passed the check.
    pub is_masked: bool,
    /// The ID of the masking job's run, whose log says what it did.
    #[schema(required)]
    pub masking_task: Option<String>,
    /// When it was taken (RFC 3339).
    pub taken_at: String,
    /// The user that the preview's domains ask for.
    pub user: String,
    /// That user's password; `null` for viewers.
    #[schema(required)]
    pub password: Option<String>,
    /// The longest successful run of each pre-deploy job on this data.
    pub migrations: Vec<PreviewMigration>,
}

/// How long a pre-deploy job took.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PreviewMigration {
    /// `SERVICE/JOB`.
    pub name: String,
    /// From its start to its end.
    pub duration_ms: u64,
}

impl Default for PreviewSettings {
    fn default() -> Self {
        Self {
            domain: String::new(),
            limit: 5,
            expiry_hours: 72,
            data: PreviewData::Empty,
            masking_job: None,
            public_columns: Vec::new(),
        }
    }
}

/// A preview.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ProjectPreview)]
pub struct Preview {
    /// The name of its project, and of the source that deploys it.
    pub name: String,
    /// The source whose preview it is.
    pub parent: String,
    /// The project of that source.
    #[serde(default)]
    pub production: String,
    /// The number of its pull request; `null` for a branch.
    #[schema(required)]
    pub request: Option<u64>,
    /// The title of its pull request; `null` for a branch.
    #[serde(default)]
    pub request_title: Option<String>,
    /// The page of its pull request on the forge; `null` for a branch.
    #[serde(default)]
    pub request_url: Option<String>,
    /// Whether it is from a fork or a bot, so that each commit needs approval.
    pub is_fork: bool,
    /// Where it answers.
    pub url: String,
    /// When it is removed, unless a commit is pushed (RFC 3339).
    pub expires_at: String,
    /// Why it no longer runs, to show to people. A push or a reset brings it back while its request is open.
    #[schema(required)]
    pub ended: Option<String>,
    /// The names of production's variables that previews have no value for.
    pub missing_variables: Vec<String>,
    /// What its commit would have changed in production when it was deployed. Empty for viewers.
    pub merge_plan: Vec<String>,
    /// Its copy of production's data; `null` if it has none.
    #[schema(required)]
    pub data: Option<PreviewCopy>,
    /// Its commit and its state.
    pub source: Source,
}

/// A list of previews.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PreviewList {
    /// Sorted by name.
    pub items: Vec<Preview>,
}

/// Body of `POST /previews`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewPreview {
    /// A source that has previews turned on.
    pub source: String,
    /// A branch of its repository.
    pub branch: String,
}
