//! The newest commit of a project's Git source, while it does not run. The source and the plan of an edit both ask here
//! whether new variables lead to another attempt, so the plan says what will happen.

use hosting_api::services::Deploy;
use hosting_api::services::source::Commit;

use super::intent::Variables;
use super::{PlanWarning, ProjectIntent};

pub struct PendingCommit {
    pub source: String,
    /// `None` until the source has fetched it.
    pub commit: Option<Commit>,
    pub(super) rollback: Option<Rollback>,
}

/// A deployment that was rolled back while an earlier one keeps running.
pub(super) struct Rollback {
    pub(super) tried: ProjectIntent,
    pub(super) is_aborted: bool,
}

impl Rollback {
    /// Only a variable that it lacked, and that nothing but its own files refer to, is clearly meant for it.
    pub(super) fn is_retried_with(&self, variables: &Variables, running: &ProjectIntent) -> bool {
        let mut lacked = variables.keys().filter(|name| !self.tried.project_variables.contains_key(*name));
        !self.is_aborted
            && lacked.any(|name| mentions(&self.tried.request, name) && !mentions(&running.request, name))
    }
}

impl PendingCommit {
    /// Says what becomes of it once `next` has saved its variables.
    pub(super) fn outlook(&self, running: &ProjectIntent, next: &ProjectIntent) -> Option<PlanWarning> {
        let commit = self.commit.clone()?;
        if running.commit.as_ref().is_some_and(|running| running.id == commit.id) {
            return None;
        }
        let git_source = self.source.clone();
        Some(match &self.rollback {
            Some(rollback) if !rollback.is_retried_with(&next.project_variables, running) => {
                PlanWarning::CommitStaysRolledBack { git_source, commit }
            }
            _ => PlanWarning::CommitFollows { git_source, commit },
        })
    }

    /// Whether a stored version has exactly the files of the commit that was rolled back.
    pub(super) fn is_commit_of(&self, version: &ProjectIntent) -> bool {
        !version.is_edited
            && self.rollback.as_ref().is_some_and(|rollback| rollback.tried.commit == version.commit)
    }
}

/// Whether a Compose file, an env file or a Dockerfile has the name as a word.
fn mentions(request: &Deploy, name: &str) -> bool {
    let builds = request.build.iter().flat_map(|inputs| inputs.services.values());
    let files = request.files.iter().map(|file| &file.text).chain(request.env_files.values());
    let is_separator = |character: char| !character.is_ascii_alphanumeric() && character != '_';
    files
        .chain(builds.map(|files| &files.dockerfile))
        .any(|text| text.split(is_separator).any(|word| word == name))
}
