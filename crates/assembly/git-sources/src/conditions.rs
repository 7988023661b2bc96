//! The condition of a Git source. Its text omits the reasons for a failure, which can quote files and logs.

use hosting_model::states::{SourcePhase, SourceState};
use model::alert::Rule;
use model::condition::{Condition, Subject};
use store::StoreError;

use super::attempts::Stage;
use super::{Sources, StoredSource, holds, short_commit};

pub(super) const RULE: Rule = Rule::GitSyncFailed;

pub(super) async fn subjects(sources: Sources) -> Result<Vec<Subject>, StoreError> {
    let is_frozen = sources.history.frozen_since().is_some();
    let subject = |source: &StoredSource| {
        Subject::new(&source.name, source.audience(), "/sources", conditions(source, is_frozen))
    };
    // A preview that has ended has no project whose kind would silence it.
    Ok(sources.all().await?.iter().filter(|source| !source.is_preview()).map(subject).collect())
}

pub(super) fn conditions(source: &StoredSource, is_frozen: bool) -> Vec<Condition> {
    let (name, attempt) = (&source.name, &source.attempts.current);
    let (state, phase) = source.state();
    let commit = short_commit(attempt.commit.as_deref().unwrap_or_default());
    let unmet = |reason, text: &str| Condition::unmet(RULE, reason, format!("The Git source {name} {text}."));
    let under_way = |reason, text: &str| {
        Condition::unknown(RULE, reason, format!("The Git source {name} {text}.")).expected()
    };
    let condition = match state {
        SourceState::Failed if source.suspension().is_some() => unmet("no_owner", "has lost its owner"),
        SourceState::Failed if source.attempts.unreachable.is_some() => {
            unmet("unreachable", "cannot read its repository")
        }
        SourceState::Failed => {
            let failed = unmet("commit_failed", &format!("could not deploy commit {commit}"));
            let rule =
                if source.settings.project.is_some() { Rule::DeploymentFailed } else { Rule::RolloutFailed };
            match attempt.stage() {
                Stage::Failed { culprit: Some(culprit), .. } => failed.restating(rule, culprit),
                _ => failed,
            }
        }
        // The hold reports it.
        SourceState::Waiting => Condition::unknown(RULE, "needs_approval", holds::summary(source) + ".")
            .caused_by(Rule::ChangeHeld, format!("source:{name}"))
            .since(attempt.question().and_then(|question| question.waiting_since))
            .next_step(format!("muster sources approve {name}")),
        _ if is_frozen => {
            under_way("frozen", "applies no commits until a hold is released").next_step("muster approve")
        }
        SourceState::Syncing => match phase {
            SourcePhase::WaitingForCi => {
                under_way("waiting_for_ci", &format!("waits for CI on commit {commit}"))
            }
            SourcePhase::Building => under_way("building", &format!("is building commit {commit}")),
            SourcePhase::CopyingData => under_way("copying_data", "is loading a copy of production's data"),
            SourcePhase::WaitingForDeployment => under_way(
                "waiting_for_deployment",
                "waits for a running deployment, which may be migrating data; muster jobs cancel ends a job that hangs",
            ),
            _ => under_way("syncing", "is reading its repository"),
        },
        SourceState::Deploying => under_way("deploying", &format!("is deploying commit {commit}")),
        SourceState::Superseded if source.running.is_removed => {
            unmet("paused", "is paused, because its project was removed").expected()
        }
        SourceState::Superseded => {
            unmet("superseded", &format!("has commit {commit}, but another change runs")).expected()
        }
        SourceState::Synced => return vec![Condition::met(RULE)],
    };
    let next_step = condition.next_step.clone().unwrap_or_else(|| format!("muster sources show {name}"));
    vec![condition.next_step(next_step)]
}
