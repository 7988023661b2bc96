//! The condition of a Git source. Its text omits the reasons for a failure, which can quote files and logs.

use hosting_model::states::{SourcePhase, SourceState};
use model::WallTime;
use model::alert::Rule;
use model::condition::{Condition, Subject};
use server_base::clock;
use store::StoreError;

use super::attempts::Stage;
use super::{Sources, StoredSource, holds, short_commit};

pub(super) const RULE: Rule = Rule::GitSyncFailed;
/// How long before its expiry the forge's token is reported.
const TOKEN_NOTICE_MS: i64 = 7 * 24 * 3_600_000;

pub(super) async fn subjects(sources: Sources) -> Result<Vec<Subject>, StoreError> {
    let is_frozen = sources.history.frozen_since().is_some();
    let subject = |source: &StoredSource| {
        Subject::new(&source.name, source.audience(), "/sources", conditions(source, is_frozen))
    };
    // A preview that has ended has no project whose kind would silence it.
    Ok(sources.all().await?.iter().filter(|source| !source.is_preview()).map(subject).collect())
}

pub(super) fn conditions(source: &StoredSource, is_frozen: bool) -> Vec<Condition> {
    let synced = synced(source, is_frozen);
    // A source has one condition, and a present fault comes before a future one.
    if synced.health().needs_attention() {
        return vec![synced];
    }
    vec![expiring_token(source, clock::wall()).unwrap_or(synced)]
}

fn expiring_token(source: &StoredSource, now: WallTime) -> Option<Condition> {
    let expires_at = source.attempts.token_expires_at.filter(|at| at.0 - now.0 <= TOKEN_NOTICE_MS)?;
    let (name, verb) = (&source.name, if expires_at > now { "expires" } else { "expired" });
    let text =
        format!("The forge token of the Git source {name} {verb} on {:.10}.", clock::rfc3339(expires_at));
    let next_step = format!("muster sources set {name} URL --forge-token-file FILE");
    Some(Condition::unmet(RULE, "token_expiring", text).next_step(next_step))
}

fn synced(source: &StoredSource, is_frozen: bool) -> Condition {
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
        SourceState::Superseded if phase == SourcePhase::Paused => {
            unmet("paused", "is paused").notice().next_step(format!("muster sources resume {name}"))
        }
        SourceState::Superseded if source.running.is_removed => {
            unmet("paused", "is paused, because its project was removed").expected()
        }
        SourceState::Superseded => {
            unmet("superseded", &format!("has commit {commit}, but another change runs")).expected()
        }
        // A production that gets its commits from staging is meant to stay like that.
        SourceState::Synced if source.attempts.pin().is_some_and(|pin| pin.staging.is_none()) => {
            unmet("paused", &format!("is paused at commit {commit}"))
                .notice()
                .next_step(format!("muster sources resume {name}"))
        }
        SourceState::Synced => return Condition::met(RULE),
    };
    let next_step = condition.next_step.clone().unwrap_or_else(|| format!("muster sources show {name}"));
    condition.next_step(next_step)
}
