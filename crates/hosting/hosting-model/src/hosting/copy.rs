//! Isolated copies: hidden, temporary projects on restored data, in which a change is rehearsed, a backup is tested or
//! data is masked for previews.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::{HostId, ReleaseId, TaskId};
use model::RunningTime;
use model::scope::COPY_INFIX;
use serde::{Deserialize, Serialize};

use super::DeploymentId;

/// Whether a name is one that copies get. It is for records that outlive their project, and with it the project's kind.
pub fn is_copy(project: &str) -> bool {
    project.contains(COPY_INFIX)
}

stored_states! {
    /// The result of a rehearsal or a restore test.
    pub enum CopyState {
        Running = "running",
        Passed = "passed",
        Failed = "failed",
        /// It was stopped, and says nothing about the change or the backup.
        Cancelled = "cancelled",
    }

    /// The steps of a rehearsal or a restore test, in order.
    pub enum CopyStep {
        /// Waiting for an earlier copy.
        Queue = "queue",
        BackUp = "backup",
        Restore = "restore",
        /// Starting the current releases.
        Start = "start",
        /// Running the pre-deploy jobs and starting the new releases.
        Deploy = "deploy",
        /// Checking that the services keep working.
        Check = "check",
    }
}

/// What a copy is for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Purpose {
    Rehearsal {
        /// The deployment that waits for it.
        deployment: Option<DeploymentId>,
    },
    RestoreTest {
        service: String,
        /// Replaces the command that loads a dump.
        load_command: Option<String>,
        /// A shell command that must succeed in the service's container.
        check: Option<String>,
    },
    /// It ends with dumps of its databases, which are stored as the copy's backups.
    PreviewData {
        /// `SERVICE/JOB`, which runs before the dumps.
        masking_job: Option<String>,
        /// The columns that the check of the job's result leaves out.
        #[serde(default)]
        public_columns: Vec<String>,
    },
}

/// What runs in a copy. Its services begin with their current releases and no replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CopyLayout {
    /// The name of the hidden project.
    pub name: String,
    /// The services to start on the restored data.
    pub started: BTreeSet<String>,
    /// The change to rehearse: each service's release in the copy, or `None` to remove it.
    pub changes: BTreeMap<String, Option<ReleaseId>>,
}

/// One rehearsal, restore test or copy for previews.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyRecord {
    pub id: String,
    /// The project that is copied.
    pub project: String,
    pub purpose: Purpose,
    /// `None` until the copy is created.
    pub layout: Option<CopyLayout>,
    pub state: CopyState,
    /// When each step so far began.
    pub steps: Vec<(CopyStep, RunningTime)>,
    /// The backups to restore.
    pub backups: Vec<String>,
    /// The task of the check command, or of the masking job.
    pub task: Option<TaskId>,
    /// The task of each host that samples private values before the masking job.
    #[serde(default)]
    pub samples: BTreeMap<HostId, TaskId>,
    /// The task of each host that searches the job's result for them.
    #[serde(default)]
    pub searches: BTreeMap<HostId, TaskId>,
    /// The last line that the check command printed.
    pub output: Option<String>,
    /// The runs of pre-deploy jobs.
    pub jobs: Vec<TaskId>,
    /// Why it did not pass. Any further lines are the end of a log.
    pub error: Option<String>,
    /// How the copy differs from the project.
    pub notes: Vec<String>,
    pub created_by: String,
    pub created_at: RunningTime,
    /// `History::lost_at` when it was created.
    #[serde(default)]
    pub lost_at: Option<RunningTime>,
    pub finished_at: Option<RunningTime>,
    pub removed_at: Option<RunningTime>,
}

impl CopyRecord {
    /// A queued record.
    pub fn new(
        id: String,
        project: &str,
        purpose: Purpose,
        created_by: &str,
        now: RunningTime,
        lost_at: Option<RunningTime>,
    ) -> Self {
        Self {
            id,
            project: project.to_owned(),
            purpose,
            layout: None,
            state: CopyState::Running,
            steps: vec![(CopyStep::Queue, now)],
            backups: Vec::new(),
            task: None,
            samples: BTreeMap::new(),
            searches: BTreeMap::new(),
            output: None,
            jobs: Vec::new(),
            error: None,
            notes: Vec::new(),
            created_by: created_by.to_owned(),
            created_at: now,
            lost_at,
            finished_at: None,
            removed_at: None,
        }
    }

    /// The ID of the rehearsal that a deployment waits for.
    pub fn id_for(deployment: DeploymentId) -> String {
        format!("rhs_{}", deployment.0)
    }

    pub const fn is_rehearsal(&self) -> bool {
        matches!(self.purpose, Purpose::Rehearsal { .. })
    }

    pub const fn is_for_previews(&self) -> bool {
        matches!(self.purpose, Purpose::PreviewData { .. })
    }

    /// Whether it has passed on the exit code of its masking job alone, as copies of earlier releases did.
    pub fn is_unchecked(&self) -> bool {
        let is_masked = matches!(self.purpose, Purpose::PreviewData { masking_job: Some(_), .. });
        is_masked && self.state == CopyState::Passed && self.searches.is_empty()
    }

    /// The latest step, and when it began.
    pub fn step(&self) -> (CopyStep, RunningTime) {
        self.steps.last().copied().unwrap_or((CopyStep::Queue, self.created_at))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_masked_copy_that_was_stored_without_a_search_is_unchecked() {
        let stored = |masking_job: Option<&str>| {
            let record = json!({
                "id": "rhs_1", "project": "shop", "purpose": {"kind": "preview_data", "masking_job": masking_job},
                "state": "passed", "steps": [], "backups": [], "jobs": [], "notes": [], "created_by": "ann", "created_at": 0,
            });
            serde_json::from_value::<CopyRecord>(record).unwrap()
        };
        assert!(!stored(None).is_unchecked());
        let mut masked = stored(Some("web/mask"));
        assert!(masked.is_unchecked());
        masked.searches.insert("hst_1".parse().unwrap(), "tsk_1".parse().unwrap());
        assert!(!masked.is_unchecked());
    }
}
