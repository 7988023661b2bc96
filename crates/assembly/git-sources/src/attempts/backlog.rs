//! The commits of a branch that wait for CI and could still be deployed. Pure. `machine::choose` picks among them.

use std::time::Duration;

use model::RunningTime;
use serde::{Deserialize, Serialize};

use crate::ci::{Ci, CiState};
use crate::git::LogEntry;

/// How many commits are searched for the one that runs.
pub(crate) const HISTORY_DEPTH: u32 = 100;
/// Each costs requests to the forge.
const MAX_CANDIDATES: usize = 20;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Backlog {
    /// The last commit of the branch that got past CI, whatever became of it. No earlier one is deployed any more.
    pub(super) tried: Option<String>,
    /// The tip whose history gave `candidates` and `base`.
    pub(super) listed_at: Option<String>,
    /// Newest first.
    pub(super) candidates: Vec<Candidate>,
    /// The commit before the candidates, which runs or was tried. `None` if the branch does not have it.
    pub(super) base: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Candidate {
    pub(super) commit: String,
    pub(super) ci: Ci,
    pub(super) asked_at: Option<RunningTime>,
    pub(super) is_discarded: bool,
    skips_ci: bool,
}

impl Candidate {
    /// Whether its author has asked for no CI, and none runs.
    pub(super) fn is_skipped(&self) -> bool {
        self.skips_ci && self.ci.checks.is_empty()
    }

    /// Whether to ask the forge about it.
    pub(super) fn is_due(&self, now: RunningTime) -> bool {
        let pause = match self.ci.state {
            // Only a person who runs a check again changes these.
            CiState::Failed | CiState::Overdue => Duration::from_mins(5),
            // Of several commits in one push, only the last gets checks.
            CiState::Running if self.ci.checks.is_empty() => Duration::from_secs(30),
            CiState::Running | CiState::Cleared => Duration::from_secs(1),
        };
        self.asked_at.is_none_or(|at| now.since(at) >= pause)
    }
}

impl Backlog {
    pub(crate) fn contains(&self, commit: &str) -> bool {
        self.find(commit).is_some()
    }

    pub(super) fn find(&self, commit: &str) -> Option<&Candidate> {
        self.candidates.iter().find(|candidate| candidate.commit == commit)
    }

    pub(super) fn find_mut(&mut self, commit: &str) -> Option<&mut Candidate> {
        self.candidates.iter_mut().find(|candidate| candidate.commit == commit)
    }

    /// How soon the checks are to be read again, if any commit waits.
    pub(crate) fn poll_interval(&self, now: RunningTime) -> Option<Duration> {
        self.candidates.iter().map(|candidate| candidate.ci.poll_interval(now)).min()
    }

    /// Takes the branch's history, newest first. A project that `has_services` but no `applied` commit was deployed by hand.
    pub(super) fn list(
        &mut self,
        history: &[LogEntry],
        applied: Option<&String>,
        has_services: bool,
        now: RunningTime,
    ) {
        let position = |commit: &String| history.iter().position(|entry| entry.commit == *commit);
        let known: Option<Vec<usize>> = self.tried.iter().chain(applied).map(position).collect();
        let base = known.and_then(|positions| positions.into_iter().min());
        let newer = match base {
            Some(base) => base,
            None if self.tried.is_none() && applied.is_none() && !has_services => history.len(),
            // The history does not show what is newer than what runs. What has been the tip since is.
            None => history.iter().rposition(|entry| self.contains(&entry.commit)).unwrap_or(0) + 1,
        };
        let candidate = |entry: &LogEntry| {
            self.find(&entry.commit).cloned().unwrap_or_else(|| Candidate {
                commit: entry.commit.clone(),
                ci: Ci::new(now),
                asked_at: None,
                is_discarded: false,
                skips_ci: entry.skips_ci,
            })
        };
        self.candidates = history.iter().take(newer.min(MAX_CANDIDATES)).map(candidate).collect();
        self.base = base.map(|base| history[base].commit.clone());
        self.listed_at = history.first().map(|entry| entry.commit.clone());
    }

    /// Ends the wait of a commit that got past CI, and of all before it.
    pub(super) fn note_tried(&mut self, commit: &str) {
        match self.candidates.iter().position(|candidate| candidate.commit == commit) {
            Some(position) => self.candidates.truncate(position),
            None if self.base.as_deref() == Some(commit) => {}
            // The branch has moved since it was listed.
            None => self.clear(),
        }
        self.tried = Some(commit.to_owned());
        self.base = Some(commit.to_owned());
    }

    pub(super) fn clear(&mut self) {
        *self = Self { tried: self.tried.take(), ..Self::default() };
    }
}
