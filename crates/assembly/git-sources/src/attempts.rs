//! The attempts of a source, and what is derived from them. Pure. Only `machine::next` changes a stage.

pub(crate) mod backlog;
pub(crate) mod machine;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use hosting_model::hosting::{Risk, RiskKind};
use hosting_model::states::{SourcePhase, SourceState};
use model::{RunningTime, WallTime};
use serde::{Deserialize, Serialize};
use serde_json::json;

use self::backlog::Backlog;
use crate::SyncError;
use crate::ci::{Ci, CiState};
use crate::configs::AppliedConfigs;
use crate::services::AppliedServices;

/// One attempt to apply a commit.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Attempt {
    /// `None` until the repository has been read with the source's present settings.
    pub(crate) commit: Option<String>,
    pub(crate) branch: Option<String>,
    pub(crate) subject: Option<String>,
    /// A keyed hash of the project's variables.
    pub(crate) variables: Option<String>,
    /// Whether a user has asked to apply the commit again. That outlasts a wait for approval or CI.
    pub(crate) is_repeated: bool,
    /// The effects that a user has approved for this attempt.
    pub(crate) approved: Vec<Risk>,
    /// Those of its plan's removals that a user has approved, now or earlier. `None` without a plan.
    pub(crate) approved_removals: Option<Vec<Risk>>,
    /// `None` unless the source waits for CI.
    pub(crate) ci: Option<Ci>,
    pub(crate) warnings: Vec<String>,
    /// What Muster proposes for a commit without a Compose file, with the reasons.
    pub(crate) proposal: Vec<String>,
    /// The deployment that it started, or whose fate it shares.
    pub(crate) deployment: Option<String>,
    /// Assignments with the revision that each should reach.
    pub(crate) assignments: Vec<(String, u32)>,
    /// Whether the commit took effect, and its deployment has not failed since.
    has_run: bool,
    #[serde(flatten)]
    stage: Stage,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "stage", rename_all = "snake_case")]
pub(crate) enum Stage {
    /// It is fetched and planned, or waits for `step`. After a restart of the server, it starts again.
    Preparing { step: Option<SourcePhase> },
    /// It goes on by itself once its checks pass.
    AwaitingCi(Question),
    /// It needs approval.
    Held(Question),
    /// It was not applied. With `retry`, the next poll tries again.
    Refused { reasons: Vec<String>, retry: bool },
    /// Its deployment or rollouts run.
    Deploying,
    /// They have succeeded, or there was nothing to do.
    Synced,
    /// Its deployment or a rollout has failed. The `culprit` is the subject of its own condition.
    Failed { reasons: Vec<String>, culprit: Option<String>, is_rolled_back: bool },
    /// A user has discarded it, or another change has replaced it.
    Superseded { reasons: Vec<String> },
}

impl Default for Stage {
    fn default() -> Self {
        Self::Preparing { step: None }
    }
}

/// What a user can approve.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Question {
    pub(crate) risks: Vec<Risk>,
    pub(crate) waiting_since: Option<RunningTime>,
    /// Whether only an operator without a scope can approve it.
    pub(crate) exceeds_scope: bool,
}

impl Attempt {
    pub(crate) const fn stage(&self) -> &Stage {
        &self.stage
    }

    pub(crate) fn state(&self) -> (SourceState, SourcePhase) {
        use {SourcePhase as Phase, SourceState as State};
        match &self.stage {
            Stage::Preparing { step } => (State::Syncing, step.unwrap_or(Phase::Fetching)),
            Stage::AwaitingCi(_) => match self.ci.as_ref().map(|ci| ci.state) {
                Some(CiState::Failed) => (State::Waiting, Phase::CiFailed),
                Some(CiState::Overdue) => (State::Waiting, Phase::WaitingForCi),
                // No person is needed yet.
                _ => (State::Syncing, Phase::WaitingForCi),
            },
            Stage::Held(_) => (State::Waiting, Phase::WaitingForApproval),
            Stage::Deploying => (State::Deploying, Phase::Deploying),
            Stage::Synced => (State::Synced, Phase::Synced),
            Stage::Failed { is_rolled_back: true, .. } => (State::Failed, Phase::RolledBack),
            Stage::Failed { .. } | Stage::Refused { .. } => (State::Failed, Phase::Failed),
            Stage::Superseded { .. } => (State::Superseded, Phase::Superseded),
        }
    }

    pub(crate) fn reasons(&self) -> Vec<String> {
        use Stage::{Failed, Refused, Superseded};
        match &self.stage {
            Refused { reasons, .. } | Failed { reasons, .. } | Superseded { reasons } => reasons.clone(),
            _ => self.question().iter().flat_map(|asked| &asked.risks).map(Risk::to_string).collect(),
        }
    }

    pub(crate) const fn question(&self) -> Option<&Question> {
        match &self.stage {
            Stage::AwaitingCi(question) | Stage::Held(question) => Some(question),
            _ => None,
        }
    }

    /// Whether each poll tries it again.
    pub(crate) const fn is_retried(&self) -> bool {
        matches!(self.stage, Stage::AwaitingCi(_) | Stage::Refused { retry: true, .. })
    }

    /// Whether the commit was applied, whatever became of its deployment or rollouts.
    pub(crate) fn was_applied(&self) -> bool {
        self.stage == Stage::Synced || self.deployment.is_some() || !self.assignments.is_empty()
    }

    /// Whether other variables could change what became of the commit.
    pub(crate) const fn depends_on_variables(&self) -> bool {
        matches!(self.stage, Stage::Held(_) | Stage::Refused { .. } | Stage::Failed { .. })
    }
}

/// A source's attempts, which have a row each, and its status, which belongs to no single attempt.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Attempts {
    /// Oldest first. Each is kept for as long as something is derived from it.
    #[serde(skip)]
    earlier: Vec<Attempt>,
    #[serde(skip)]
    pub(crate) current: Attempt,
    /// Why the repository cannot be reached.
    pub(crate) unreachable: Option<String>,
    /// `None` until a commit has been deployed or described.
    pub(crate) services: Option<AppliedServices>,
    pub(crate) configs: AppliedConfigs,
    /// The builds that may be running.
    pub(crate) builds: Vec<String>,
    /// The tip of the branch at the last poll.
    pub(crate) tip: Option<String>,
    pub(crate) backlog: Backlog,
    /// Set while a person keeps it from following its branch.
    pub(crate) pause: Option<Pause>,
    /// A commit that was rolled back before a person gave another. Resuming the source does not bring it back.
    rolled_back: Option<String>,
    /// When the forge's token expires, if the forge has said so.
    pub(crate) token_expires_at: Option<WallTime>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Pause {
    pub(crate) by: String,
    pub(crate) since: RunningTime,
    /// Without one, the source deploys nothing.
    pub(crate) pin: Option<Pin>,
}

/// The commit that a person has given a source.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Pin {
    pub(crate) commit: String,
    /// The branch that has it. For a promoted commit, that is staging's.
    pub(crate) branch: String,
    /// The source that it was promoted from.
    pub(crate) staging: Option<String>,
    /// Staging's images, by the fingerprint of their inputs. If they are given, nothing is built.
    pub(crate) images: Option<BTreeMap<String, String>>,
}

/// What decides the fate of a commit that was applied.
#[derive(Debug, PartialEq)]
pub(crate) enum Watched {
    Deployment(String),
    Rollouts,
}

impl Attempts {
    pub(crate) fn parse(status: &str, rows: &[String]) -> serde_json::Result<Self> {
        let earlier: Result<Vec<Attempt>, _> = rows.iter().map(|row| serde_json::from_str(row)).collect();
        let mut earlier = earlier?;
        let current = earlier.pop().unwrap_or_default();
        Ok(Self { earlier, current, ..serde_json::from_str(status)? })
    }

    pub(crate) fn rows(&self) -> Vec<String> {
        self.all().map(|attempt| json!(attempt).to_string()).collect()
    }

    fn all(&self) -> impl DoubleEndedIterator<Item = &Attempt> {
        self.earlier.iter().chain([&self.current])
    }

    pub(crate) fn synced_commit(&self) -> Option<&String> {
        self.all().rfind(|attempt| attempt.has_run)?.commit.as_ref()
    }

    pub(crate) fn pin(&self) -> Option<&Pin> {
        self.pause.as_ref()?.pin.as_ref()
    }

    /// Whether it is paused without a commit to deploy.
    pub(crate) fn is_halted(&self) -> bool {
        self.pause.is_some() && self.pin().is_none()
    }

    /// That of the current attempt, unless a pause keeps it from going on. A deployment that has started is not stopped.
    pub(crate) fn state(&self) -> (SourceState, SourcePhase) {
        if self.is_halted() && self.current.stage != Stage::Deploying {
            return (SourceState::Superseded, SourcePhase::Paused);
        }
        self.current.state()
    }

    /// The tip of the branch, if the current attempt is for another commit.
    pub(crate) fn other_tip(&self) -> Option<&String> {
        let commit = self.current.commit.as_ref()?;
        self.tip.as_ref().filter(|tip| *tip != commit)
    }

    /// Whether the current commit is the synced one.
    pub(crate) fn runs(&self) -> bool {
        self.synced_commit() == self.current.commit.as_ref()
    }

    /// The commit that was last deployed, whatever became of it.
    pub(crate) fn applied_commit(&self) -> Option<&String> {
        self.services.as_ref()?.commit.as_ref()
    }

    /// The deployment whose fate that commit shares.
    pub(crate) fn applied_deployment(&self) -> Option<&String> {
        self.services.as_ref()?.deployment.as_ref()
    }

    /// A secret that a person has let into an image is approved for every later commit.
    pub(crate) fn approves(&self, risk: &Risk) -> bool {
        risk.is_among(&self.current.approved)
            || (risk.kind == RiskKind::SecretInImage && self.approved_secrets().contains(&risk.subject))
    }

    fn approved_secrets(&self) -> BTreeSet<&Vec<String>> {
        let approved = self.all().flat_map(|attempt| &attempt.approved);
        approved.filter(|risk| risk.kind == RiskKind::SecretInImage).map(|risk| &risk.subject).collect()
    }

    pub(crate) fn require_approval(&self, risks: Vec<Risk>, exceeds_scope: bool) -> Result<(), SyncError> {
        match risks.iter().all(|risk| self.approves(risk)) {
            true => Ok(()),
            false => Err(SyncError::NeedsApproval(Question { risks, waiting_since: None, exceeds_scope })),
        }
    }

    /// The removals of services that were approved since a commit was last synced. The commit that fixes a failed
    /// rename needs no second approval.
    pub(crate) fn approved_removals(&self) -> &[Risk] {
        let mut unsynced = self.all().rev().take_while(|attempt| attempt.stage != Stage::Synced);
        unsynced.find_map(|attempt| attempt.approved_removals.as_deref()).unwrap_or_default()
    }

    /// A finished deployment can still fail or recover until it `is_settled`, and a stopped rollout can be resumed.
    pub(crate) fn watched(&self, is_settled: bool) -> Option<Watched> {
        let own = self.current.deployment.clone().map(Watched::Deployment);
        let applied = self.applied_deployment().cloned().map(Watched::Deployment);
        match self.current.stage {
            Stage::Deploying => own.or(Some(Watched::Rollouts)),
            Stage::Failed { .. } if !self.current.assignments.is_empty() => Some(Watched::Rollouts),
            _ if is_settled => None,
            // Only a commit that was not passed over shares the fate of an earlier deployment.
            Stage::Synced if self.runs() => own.or(applied),
            Stage::Synced | Stage::Failed { .. } => own,
            _ => None,
        }
    }

    /// New settings get an attempt of their own, which has no commit yet.
    pub(crate) fn restart(&mut self) {
        self.unreachable = None;
        self.token_expires_at = None;
        self.begin(Attempt::default());
    }

    fn begin(&mut self, attempt: Attempt) {
        let mut ended = std::mem::replace(&mut self.current, attempt);
        if ended.has_run {
            ended.deployment = self.applied_deployment().cloned();
        }
        // The first release noted its offers only in the attempt.
        self.configs.offered.extend(ended.assignments.clone());
        self.earlier.push(ended);
        for index in (0..self.earlier.len()).rev() {
            let mut without = self.clone();
            without.earlier.remove(index);
            if without.lasting_facts() == self.lasting_facts() {
                *self = without;
            }
        }
    }

    /// All that is derived from the earlier attempts.
    fn lasting_facts(&self) -> ([Option<&String>; 2], &[Risk], BTreeSet<&Vec<String>>) {
        // Its commit counts again if the applied deployment fails late.
        let applied = self.applied_deployment();
        let fallback = self.earlier.iter().rfind(|it| it.has_run && it.deployment.as_ref() != applied);
        let commits = [self.synced_commit(), fallback.and_then(|attempt| attempt.commit.as_ref())];
        (commits, self.approved_removals(), self.approved_secrets())
    }
}
