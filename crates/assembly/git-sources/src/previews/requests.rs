//! Keeps a source's previews in step with its pull requests and its settings. A hook only makes that sooner.

use std::time::Duration;

use hosting_api::services::previews::PreviewSettings;
use server_base::http::problem::ApiError;
use server_base::{clock, lock};
use store::AuditEntry;
use tokio::time::{Instant, sleep, sleep_until};

use super::{End, Listed, PreviewState, paths};
use crate::follow::SourceTask;
use crate::forge::Forge;
use crate::forge::requests::Request;
use crate::{Sources, StoredSource};

/// Between two lists of the requests, unless a hook calls. It keeps to 5 % of GitHub's limit for 200 open ones.
const POLL_INTERVAL: Duration = Duration::from_mins(1);
const MIN_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn follow(task: &SourceTask, forge: &Forge) {
    let SourceTask { sources, api, source: parent, .. } = task;
    let mut variable_changes = api.hosting.services.variable_changes.subscribe();
    let mut due = Instant::now();
    loop {
        let is_due = Instant::now() >= due;
        if is_due {
            due = Instant::now() + POLL_INTERVAL;
        }
        let outcome = round(sources, &parent.name, is_due.then_some(forge)).await;
        let failure = |error: ApiError| Some(vec![format!("previews are not updated: {}", error.detail())]);
        if let Some(warnings) = outcome.unwrap_or_else(failure) {
            lock(&parent.control.activity).preview_warnings = warnings;
        }
        sleep(MIN_INTERVAL).await;
        tokio::select! {
            biased;
            () = parent.control.requests_changed.notified() => due = Instant::now(),
            _ = variable_changes.changed() => {}
            () = sleep_until(due) => {}
        }
    }
}

/// Returns the requests that have to wait, if it has asked the forge.
async fn round(
    sources: &Sources,
    name: &str,
    forge: Option<&Forge>,
) -> Result<Option<Vec<String>>, ApiError> {
    let Some(parent) = sources.find(name).await? else { return Ok(None) };
    let Some(settings) = &parent.extensions.previews else { return Ok(None) };
    if parent.suspension().is_some() || sources.history.frozen_since().is_some() {
        return Ok(None);
    }
    let inputs = rewrite_outdated(sources, &parent).await?;
    let Some(forge) = forge else { return Ok(None) };
    let mut open = forge.open_requests().await.map_err(|error| ApiError::conflict(error.to_string()))?;
    open.sort_by_key(|request| std::cmp::Reverse(request.number));
    lock(&parent.control.activity)
        .unrelated_heads
        .retain(|head| open.iter().any(|request| request.head == *head));
    for (source, preview) in sources.previews_of(&parent).await? {
        let Some(number) = preview.request else { continue };
        let is_missing =
            preview.end != Some(End::Closed) && open.iter().all(|request| request.number != number);
        // A list can omit a request by mistake.
        if is_missing && forge.is_closed(number).await == Ok(true) {
            sources.change_preview(&source.name, None, |preview| preview.end = Some(End::Closed)).await?;
        }
    }
    let previews = sources.previews_of(&parent).await?;
    let has_preview = |request: &Request| previews.iter().any(|(_, it)| it.request == Some(request.number));
    let (stale, active): (Vec<_>, Vec<_>) =
        open.iter().partition(|request| is_stale(request, settings) && !has_preview(request));
    if previews.is_empty() && active.is_empty() && !stale.is_empty() {
        let hours = settings.expiry_hours;
        let text = format!("no open pull request has changed for {hours} hours; a push starts its preview");
        return Ok(Some(vec![text]));
    }
    let mut waiting = Vec::new();
    for request in active {
        if !follow_request(sources, (&parent, settings, &inputs), forge, request).await? {
            waiting.push(format!("#{}", request.number));
        }
    }
    let (limit, list) = (settings.limit, waiting.join(", "));
    let text = format!("these pull requests wait for one of the {limit} previews to end: {list:.200}");
    Ok(Some(Vec::from_iter((!waiting.is_empty()).then_some(text))))
}

/// Whether its preview would have expired by now. Old requests would otherwise take every place.
fn is_stale(request: &Request, settings: &PreviewSettings) -> bool {
    let expiry_ms = i64::from(settings.expiry_hours) * 3_600_000;
    request.updated_at.is_some_and(|at| clock::wall().0 - at.0 > expiry_ms)
}

/// Returns the hash of today's inputs.
async fn rewrite_outdated(sources: &Sources, parent: &StoredSource) -> Result<String, ApiError> {
    let _settings_guard = sources.shared.settings_lock.lock().await;
    let inputs = sources.preview_inputs(parent).await?;
    for (old, preview) in sources.previews_of(parent).await? {
        if preview.inputs != inputs && preview.end.is_none() && super::life::belongs_to(&old, parent) {
            let preview = PreviewState { inputs: inputs.clone(), ..preview };
            let entry = |object| AuditEntry::system(clock::now(), "preview.update", object);
            sources.put_preview(parent, (preview, old.settings.branch.clone()), Some(&old), entry).await?;
        }
    }
    Ok(inputs)
}

/// Whether another preview may start. Those of forks are counted apart, so that strangers cannot take the places.
pub(super) fn has_room(all: &[Listed], settings: &PreviewSettings, is_fork: bool) -> bool {
    let running =
        all.iter().filter(|(_, it)| it.is_fork == is_fork && matches!(it.end, None | Some(End::Reset)));
    running.count() < settings.limit as usize
}

/// Returns false if the request lacks a preview only because of the limit.
async fn follow_request(
    sources: &Sources,
    (parent, settings, inputs): (&StoredSource, &PreviewSettings, &str),
    forge: &Forge,
    request: &Request,
) -> Result<bool, ApiError> {
    let all = sources.previews_of(parent).await?;
    let has_room = has_room(&all, settings, request.is_fork);
    let head = Some(request.head.clone());
    let Some((source, preview)) = all.iter().find(|(_, preview)| preview.request == Some(request.number))
    else {
        if request.is_draft || request.base != *parent.branch() {
            return Ok(true);
        }
        if !paths::is_relevant(sources, parent, forge, request).await {
            return Ok(true);
        }
        if has_room {
            let preview = PreviewState {
                request: Some(request.number),
                link: request.link.clone(),
                is_fork: request.is_fork,
                head,
                inputs: inputs.to_owned(),
                ..PreviewState::new(parent, request.number.to_string())
            };
            let _settings_guard = sources.shared.settings_lock.lock().await;
            let entry = |object| AuditEntry::system(clock::now(), "preview.create", object);
            sources.put_preview(parent, (preview, forge.reference(request.number)), None, entry).await?;
        }
        return Ok(has_room);
    };
    if preview.link != request.link {
        sources.change_preview(&source.name, None, |preview| preview.link = request.link.clone()).await?;
    }
    if preview.head == head {
        return Ok(true);
    }
    let returns = matches!(preview.end, Some(End::Expired | End::Removed));
    if returns && !has_room {
        return Ok(false);
    }
    let note_push = |preview: &mut PreviewState| {
        preview.head = head;
        preview.pushed_at = clock::now();
        preview.end = if returns { Some(End::Reset) } else { preview.end };
    };
    sources.change_preview(&source.name, None, note_push).await?;
    source.control.wake.notify_one();
    Ok(true)
}
