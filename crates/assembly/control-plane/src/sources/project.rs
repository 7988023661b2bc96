//! Deploys the Compose project of a commit, using the same steps as `muster deploy`.

use std::collections::BTreeMap;
use std::time::Duration;

use api_base::blobs::BlobList;
use bundle::{Blobs, Options, Origin};
use hosting_api::adoption::Adoption;
use hosting_api::services::git::SourceSettings;
use hosting_api::services::source::ProjectVariableList;
use hosting_api::services::{Deploy, Deployment, Plan};
use hosting_api::tasks::{Task, TaskList};
use hosting_model::hosting::DeploymentState;
use hosting_model::states::{ServiceChange, SourceState};
use http::Method;

use super::calls::{LocalApi, temporary};
use super::git::Checkout;
use super::{Attempt, SyncError};

fn project_path(attempt: &Attempt<'_>) -> String {
    format!("/projects/{}", attempt.settings.project.as_deref().unwrap_or_default())
}

/// Packs and plans the project, and stores its blobs if it may be deployed.
pub(super) async fn prepare(attempt: &mut Attempt<'_>, checkout: Checkout) -> Result<Deploy, SyncError> {
    let (api, base, settings) = (attempt.api, project_path(attempt), attempt.settings.clone());
    let variables: ProjectVariableList = api.get(&format!("{base}/variables")).await?.unwrap_or_default();
    let variables = variables.items.into_iter().filter_map(|it| Some((it.name, it.value?))).collect();
    let adoption: Adoption = api.get(&format!("{base}/adoption")).await?.unwrap_or_default();
    let packed = tokio::task::spawn_blocking(move || {
        let root = format!("{}/", checkout.root.display());
        pack(&checkout, &settings, variables, &adoption.paths).map_err(|it| it.to_string().replace(&root, ""))
    });
    let (mut request, mut blobs, empty_binds) =
        packed.await.map_err(temporary)?.map_err(SyncError::Permanent)?;
    request.message = attempt.message.clone();
    request.keep_host_access = true;

    let mut plan: Plan = api.post(&format!("{base}/plan"), &request).await?;
    let mut reasons = Vec::new();
    if !plan.refusals.is_empty() {
        // If allowing host access lifts the refusal, require approval.
        request.allow_host_access = true;
        plan = api.post(&format!("{base}/plan"), &request).await?;
        if !plan.refusals.is_empty() {
            return Err(SyncError::Temporary(plan.refusals.join("; ")));
        }
        for service in &plan.services {
            let access = service.changes.iter().filter(|it| it.starts_with("host access"));
            reasons.extend(access.map(|it| format!("{} gets {it}", service.name)));
        }
        request.allow_host_access = !reasons.is_empty();
    }
    let removed = plan.services.iter().filter(|it| it.change == ServiceChange::Removed.as_str());
    reasons.extend(removed.map(|it| format!("{} is stopped and removed; its volumes are kept", it.name)));
    let emptied = empty_binds.iter().filter(|it| attempt.status.uploads.contains(it));
    reasons.extend(
        emptied.map(|it| format!("{it} is still mounted, but has no files in the repository any more")),
    );
    reasons.extend(plan.destructive);
    attempt.status.warnings = plan.warnings;
    attempt.require_approval(reasons)?;

    for hashes in blobs.keys().cloned().collect::<Vec<_>>().chunks(500) {
        let missing: BlobList = api.post("/blobs/missing", &BlobList { items: hashes.to_vec() }).await?;
        for sha256 in missing.items {
            let content = blobs.remove(&sha256).unwrap_or_default();
            api.call::<()>(Method::PUT, &format!("/blobs/{sha256}"), content).await?;
        }
    }
    Ok(request)
}

/// The request, its blobs, and the relative bind mounts for which the commit has no files.
fn pack(
    checkout: &Checkout,
    settings: &SourceSettings,
    variables: BTreeMap<String, String>,
    adopted: &[String],
) -> Result<(Deploy, Blobs, Vec<String>), bundle::Error> {
    let (origin, start) = (Origin::Checkout(checkout.root.clone()), checkout.root.join(&settings.path));
    let options = Options {
        files: settings.files.iter().map(|it| start.join(it)).collect(),
        project: settings.project.clone(),
        profile: settings.profiles.clone(),
        ..Options::default()
    };
    let sources = bundle::Project::open(&origin, &start, &options)?.read(variables)?;
    let (in_place, binds) = (sources.in_place(adopted), sources.binds.clone());
    let (request, blobs) = sources.pack(&origin, &options, &in_place)?;
    let is_empty =
        |path: &String| !in_place.contains(path) && request.uploads.get(path).is_none_or(|it| it.files == 0);
    let empty = binds.into_iter().filter(is_empty).collect();
    Ok((request, blobs, empty))
}

/// Runs the request's builds and starts its deployment.
pub(super) async fn deploy(attempt: &mut Attempt<'_>, mut request: Deploy) -> Result<(), SyncError> {
    let (api, base) = (attempt.api, project_path(attempt));
    if request.build.is_some() {
        let builds: TaskList = api.post(&format!("{base}/builds"), &request).await?;
        for build in builds.items {
            request.build.get_or_insert_default().ids.push(build.id.clone());
            wait_for_build(api, build).await?;
        }
        // The project can have changed during the builds.
        let plan: Plan = api.post(&format!("{base}/plan"), &request).await?;
        attempt.require_approval(plan.destructive)?;
    }
    let started: Option<Deployment> = api.post(&format!("{base}/deployments"), &request).await?;
    attempt.status.deployment = started.map(|it| it.id);
    attempt.status.uploads =
        request.uploads.into_iter().filter(|(_, it)| it.files > 0).map(|(path, _)| path).collect();
    Ok(())
}

async fn wait_for_build(api: &LocalApi, mut build: Task) -> Result<(), SyncError> {
    while build.finished_at.is_none() {
        tokio::time::sleep(Duration::from_millis(500)).await;
        build = api
            .get(&format!("/tasks/{}", build.id))
            .await?
            .ok_or_else(|| temporary("a build was deleted"))?;
    }
    let Task { service, state, id, .. } = build;
    match state.as_str() {
        "succeeded" => Ok(()),
        _ => Err(SyncError::Permanent(format!(
            "the build of {service} ended as {state}; see muster builds logs {id}"
        ))),
    }
}

/// Returns the state of a commit's deployment.
pub(super) async fn outcome(api: &LocalApi, id: &str) -> Result<(SourceState, Vec<String>), SyncError> {
    let deployment: Option<Deployment> = api.get(&format!("/deployments/{id}")).await?;
    Ok(match deployment.and_then(|it| DeploymentState::of(&it.state)) {
        Some(DeploymentState::Running | DeploymentState::RollingBack) => (SourceState::Deploying, Vec::new()),
        Some(DeploymentState::Done) => (SourceState::Synced, Vec::new()),
        Some(DeploymentState::RolledBack) => (
            SourceState::Failed,
            vec![format!("the deployment was rolled back; see muster deployments show {id}")],
        ),
        Some(DeploymentState::Superseded) | None => (SourceState::Superseded, Vec::new()),
    })
}
