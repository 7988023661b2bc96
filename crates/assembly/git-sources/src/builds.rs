//! The builds of a commit. Those of an outdated attempt go on until the next one is known not to need them.

use std::time::Duration;

use hosting_api::services::Deploy;
use hosting_api::tasks::{Task, TaskList};
use hosting_model::hosting::{ProjectKind, TaskKind};
use hosting_model::states::TaskState;
use hosting_store::tasks::TaskFilter;
use serde_json::Value;

use super::calls::{LocalApi, temporary};
use super::follow::attempt::Work;
use super::{Sources, SyncError};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Starts the builds that a request needs, adds them to it, and cancels the source's others. Returns those that have not
/// finished.
pub(super) async fn start(work: &mut Work<'_>, request: &mut Deploy) -> Result<Vec<Task>, SyncError> {
    let mut needed = Vec::new();
    if request.build.is_some() {
        let path = format!("/projects/{}/builds", work.source.project());
        needed = work.api.post::<TaskList>(&path, request).await?.items;
        request.build.get_or_insert_default().ids.extend(needed.iter().map(|build| build.id.clone()));
    }
    needed.retain(|build| build.state != TaskState::Succeeded.as_str());
    let ids: Vec<String> = needed.iter().map(|build| build.id.clone()).collect();
    let mut earlier = std::mem::replace(&mut work.attempts.builds, ids);
    earlier.retain(|id| !work.attempts.builds.contains(id));
    cancel(&work.api, earlier).await;
    Ok(needed)
}

/// A preview starts no build while another project has one.
pub(super) async fn wait_for_production(sources: &Sources) -> Result<(), SyncError> {
    loop {
        let filter = TaskFilter { kinds: vec![TaskKind::Build], unfinished: true, ..TaskFilter::default() };
        let mut is_busy = false;
        for build in sources.store.tasks(filter).await? {
            let classification = sources.store.classification(&build.project).await?;
            is_busy |= classification.kind() != ProjectKind::Preview;
        }
        if !is_busy {
            return Ok(());
        }
        tokio::time::sleep(4 * POLL_INTERVAL).await;
    }
}

pub(super) async fn cancel(api: &LocalApi, ids: Vec<String>) {
    for id in ids {
        // It may have ended.
        let _ = api.post::<Value>(&format!("/tasks/{id}/cancel"), &Value::Null).await;
    }
}

pub(super) async fn wait(api: &LocalApi, builds: Vec<Task>) -> Result<(), SyncError> {
    for mut build in builds {
        while build.finished_at.is_none() {
            tokio::time::sleep(POLL_INTERVAL).await;
            let latest = api.get(&format!("/tasks/{}", build.id)).await?;
            build = latest.ok_or_else(|| temporary("a build was deleted"))?;
        }
        let Task { service, state, id, .. } = build;
        if state != TaskState::Succeeded.as_str() {
            let text = format!("the build of {service} ended as {state}; see muster builds logs {id}");
            return Err(SyncError::Permanent(text));
        }
    }
    Ok(())
}
