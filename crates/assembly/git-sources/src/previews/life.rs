//! One preview, from its first comment to its removal. It ends by itself, so it outlives neither its expiry nor its parent.

use std::time::Duration;

use hosting_model::states::SourcePhase;
use http::StatusCode;
use server_base::http::problem::ApiError;
use server_base::{clock, lock};
use store::AuditEntry;
use tokio::time::sleep;

use super::inputs::Lack;
use super::{End, PreviewState, merge};
use crate::follow::SourceTask;
use crate::forge::ForgeError;
use crate::{StoredSource, short_commit};

const CHECK_INTERVAL: Duration = Duration::from_mins(1);
/// The first and the longest pause between the steps of a removal, which a host that is offline can delay.
const REMOVAL_INTERVALS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_mins(1));
/// How often the last comment is tried, a minute apart.
const COMMENT_ATTEMPTS: usize = 30;
const NEEDED: &str = "Previews get none of production's values. Set these once for all previews, and this one starts by itself.";
const SUSPECTED: &str = "It may need variables that only production has. To set them once for all previews:";

/// Whether a parent still wants this preview.
pub(super) fn belongs_to(source: &StoredSource, parent: &StoredSource) -> bool {
    parent.extensions.previews.is_some()
        && parent.settings.url == source.settings.url
        && source.preview.as_ref().is_some_and(|preview| preview.name(parent) == source.name)
}

pub(super) async fn attend(task: &SourceTask) {
    let StoredSource { control, name, .. } = &task.source;
    loop {
        let error = check(task).await.err();
        let warning = error.map(|error| format!("its comment is not updated: {}", error.detail()));
        lock(&control.activity).preview_warnings = Vec::from_iter(warning);
        if let Err(error) = merge::update_plan(task).await {
            tracing::debug!("cannot plan the merge of {name}: {error}");
        }
        let _ = tokio::time::timeout(CHECK_INTERVAL, control.stored.notified()).await;
    }
}

async fn check(task: &SourceTask) -> Result<(), ApiError> {
    let (sources, name) = (&task.sources, &task.source.name);
    let Some(source) = sources.find(name).await? else { return Ok(()) };
    let Some(preview) = source.preview.as_ref().filter(|preview| preview.end.is_none()) else {
        return Ok(());
    };
    let parent = sources.find(&preview.parent).await?.filter(|parent| belongs_to(&source, parent));
    let Some(settings) = parent.as_ref().and_then(|parent| parent.extensions.previews.as_ref()) else {
        return sources.change_preview(name, None, |preview| preview.end = Some(End::TurnedOff)).await;
    };
    let commit = &source.attempts.current.commit;
    // The forge reports the pushes to a request.
    if preview.request.is_none() && commit.is_some() && preview.head != *commit {
        let note_push = |preview: &mut PreviewState| {
            preview.head.clone_from(commit);
            preview.pushed_at = clock::now();
        };
        return sources.change_preview(name, None, note_push).await;
    }
    if clock::now() >= preview.expires_at(settings) {
        return sources.change_preview(name, None, |preview| preview.end = Some(End::Expired)).await;
    }
    let Some(commit) = commit else { return Ok(()) };
    let phase = source.state().1;
    let has_failed = matches!(phase, SourcePhase::Failed | SourcePhase::RolledBack);
    let lack = preview.lack.as_ref().filter(|lack| has_failed && lack.commit == *commit);
    let state = match phase {
        _ if lack.is_some() => "is not deployed, because it lacks values",
        SourcePhase::Synced => "is ready",
        SourcePhase::WaitingForCi => "waits for CI",
        SourcePhase::CiFailed => "is not deployed, because CI has failed",
        SourcePhase::WaitingForApproval => "waits for approval",
        SourcePhase::Failed | SourcePhase::RolledBack => "has failed",
        SourcePhase::CopyingData => "waits for its data",
        SourcePhase::Superseded => "is not deployed",
        _ => "is being deployed",
    };
    let older = source.attempts.synced_commit().filter(|running| *running != commit);
    let older =
        older.map(|running| format!(" (it still runs {})", short_commit(running))).unwrap_or_default();
    let merged = match preview.merge_plan.is_undeployable(&source) {
        true => "**Production could not deploy it.** ",
        false => "",
    };
    let production = parent.as_ref().map_or("", StoredSource::project);
    let advice = match lack {
        Some(lack) => advice(NEEDED, lack, production),
        None if has_failed => {
            let mut text = match &source.attempts.current.deployment {
                Some(id) => format!("To see why, run `muster deployments show {id}`.\n\n"),
                None => format!("To see why, run `muster previews show {name}`.\n\n"),
            };
            // An earlier commit that ran without those variables makes them an unlikely cause.
            if source.attempts.synced_commit().is_none() {
                let variables = sources.missing_preview_variables(production).await?;
                text.push_str(&advice(SUSPECTED, &Lack { variables, ..Lack::default() }, production));
            }
            text
        }
        None => String::new(),
    };
    let text = format!(
        "The preview of commit {} {state}: {}{older}\n\n{advice}{merged}{} It is removed {} hours after the last push. \
         [Details, and what merging would change]({}/projects/{}/previews)",
        short_commit(commit),
        sources.preview_url(&source).await?,
        preview.describe_data(),
        settings.expiry_hours,
        sources.console_url(),
        production,
    );
    comment(task, preview, text).await
}

/// The paragraph that says what to set. Empty if that is nothing.
fn advice(introduction: &str, lack: &Lack, production: &str) -> String {
    let commands = lack.commands(production);
    if commands.is_empty() {
        return String::new();
    }
    format!("{introduction}\n\n```sh\n{}\n```\n\n", commands.join("\n"))
}

/// Keeps the request's one comment current.
async fn comment(task: &SourceTask, preview: &PreviewState, text: String) -> Result<(), ApiError> {
    let Some((forge, number)) = task.forge.as_ref().zip(preview.request) else { return Ok(()) };
    let (id, written) = preview.comment.clone().unzip();
    if written.as_ref() == Some(&text) {
        return Ok(());
    }
    let posted = match forge.comment(number, id, &text).await {
        // Somebody has deleted it.
        Err(ForgeError::Status(StatusCode::NOT_FOUND)) if id.is_some() => {
            forge.comment(number, None, &text).await
        }
        posted => posted,
    };
    let id = posted.map_err(|error| ApiError::conflict(error.to_string()))?;
    task.sources.change_preview(&task.source.name, None, |preview| preview.comment = Some((id, text))).await
}

/// Deletes a preview that has ended, with all that it has.
pub(crate) async fn remove(task: &SourceTask) {
    let name = &task.source.name;
    let Some(preview @ &PreviewState { end: Some(end), .. }) = task.source.preview.as_ref() else { return };
    let entry = || AuditEntry::system(clock::now(), "preview.purge", format!("preview/{name}"));
    let (mut pause, longest) = REMOVAL_INTERVALS;
    loop {
        sleep(pause).await;
        pause = (pause * 11 / 10).min(longest);
        match hosting_data::remove_preview(&task.api.hosting, name, &entry()).await {
            Ok(true) => break,
            Ok(false) => {}
            Err(error) => tracing::warn!("cannot remove the preview {name}: {}", error.detail()),
        }
    }
    let text = format!("The preview was removed, because {}.", end.describe());
    let is_silent = end == End::Reset || preview.comment.is_none();
    for _ in 0..COMMENT_ATTEMPTS {
        if is_silent || comment(task, preview, text.clone()).await.is_ok() {
            break;
        }
        sleep(CHECK_INTERVAL).await;
    }
    loop {
        match finish(task, preview, entry()).await {
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => tracing::warn!("cannot remove the preview {name}: {}", error.detail()),
        }
        sleep(10 * CHECK_INTERVAL).await;
    }
}

/// Returns false while the source must stay.
async fn finish(task: &SourceTask, preview: &PreviewState, entry: AuditEntry) -> Result<bool, ApiError> {
    let SourceTask { sources, source, .. } = task;
    let name = &source.name;
    if preview.end == Some(End::Reset) {
        // The settings can have changed while it had ended.
        let settings = sources.find(&preview.parent).await?.and_then(|parent| parent.extensions.previews);
        let restart = |preview: &mut PreviewState| {
            preview.end = None;
            preview.data = None;
            preview.choose_data(settings.as_ref());
            preview.pushed_at = clock::now();
        };
        return sources.change_preview(name, None, restart).await.map(|()| true);
    }
    let _settings_guard = sources.shared.settings_lock.lock().await;
    let is_wanted = sources.find(&preview.parent).await?.is_some_and(|parent| belongs_to(source, &parent));
    if is_wanted && preview.request.is_some() && matches!(preview.end, Some(End::Expired | End::Removed)) {
        return Ok(false);
    }
    if sources.find(name).await?.is_some_and(|stored| stored.key() == source.key()) {
        sources.store.remove_git_source(name.clone(), entry).await?;
        sources.shared.changed.notify_one();
    }
    Ok(true)
}
