//! Commits that wait for approval, as holds.

use hosting_model::states::{SourcePhase, SourceState};
use model::hold::{Decision, Hold, HoldKind};
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;

use super::attempts::Stage;
use super::attempts::machine::Event;
use super::{Sources, StoredSource, routes, short_commit};

pub async fn list(sources: &Sources) -> Result<Vec<Hold>, ApiError> {
    Ok(sources.all().await?.iter().filter_map(hold).collect())
}

pub async fn decide(
    sources: &Sources,
    caller: &Caller,
    answered: &Hold,
    decision: Decision,
) -> Result<(), ApiError> {
    let name = &answered.subject;
    let source = sources.find(name).await?.filter(|source| hold(source).as_ref() == Some(answered));
    let source = source.ok_or_else(|| {
        ApiError::conflict(format!("that commit is not waiting any more; see muster sources show {name}"))
    })?;
    match decision {
        Decision::Release => routes::approve_waiting(sources, caller, &source).await.map(drop),
        Decision::Discard => {
            sources.save(source.key(), &source.after(Event::Discarded(caller.name())), None).await?;
            if source.extensions.forge.is_some() {
                source.control.wake.notify_one();
            }
            Ok(())
        }
    }
}

/// Says what a waiting commit waits for.
pub(super) fn summary(source: &StoredSource) -> String {
    let name = &source.name;
    let commit = short_commit(source.attempts.current.commit.as_deref().unwrap_or_default());
    let reason = match source.state().1 {
        SourcePhase::CiFailed => "has failed CI",
        SourcePhase::WaitingForCi => "has no result from CI",
        _ => return format!("The Git source {name} needs approval to deploy commit {commit}"),
    };
    format!("Commit {commit} {reason}, so the Git source {name} does not deploy it")
}

fn hold(source: &StoredSource) -> Option<Hold> {
    let attempt = &source.attempts.current;
    let has_ended = source.preview.as_ref().is_some_and(|preview| preview.end.is_some());
    // A pull request's failed checks are no question for an operator.
    let is_in_ci = source.is_preview() && matches!(attempt.stage(), Stage::AwaitingCi(_));
    if source.state().0 != SourceState::Waiting || source.is_busy() || has_ended || is_in_ci {
        return None;
    }
    let (name, commit) = (&source.name, short_commit(attempt.commit.as_deref()?));
    Some(Hold {
        kind: HoldKind::Source,
        subject: name.clone(),
        owner: source.audience(),
        summary: summary(source),
        effects: attempt.reasons(),
        since: attempt.question()?.waiting_since,
        on_release: format!("Deploys commit {commit}."),
        on_discard: Some("Skips this commit. A later one with the same effects waits again.".to_owned()),
    })
}
