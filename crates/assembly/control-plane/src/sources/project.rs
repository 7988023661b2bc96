//! Deploys the Compose project of a commit, using the same steps as `muster deploy`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api_base::blobs::BlobList;
use bundle::{Blobs, Options, Origin};
use hosting_api::adoption::Adoption;
use hosting_api::services::apps::App;
use hosting_api::services::source::ProjectVariableList;
use hosting_api::services::{Deploy, Deployment, Plan};
use hosting_api::tasks::{Task, TaskList};
use hosting_model::hosting::DeploymentState;
use hosting_model::states::{ServiceChange, SourceState};
use http::Method;

use super::calls::{LocalApi, temporary};
use super::git::Checkout;
use super::services::{AppliedServices, running_releases};
use super::{Attempt, Sources, StoredSource, SyncError, scope};

/// A commit as a deploy request.
pub(super) struct Packed {
    request: Deploy,
    blobs: Blobs,
    /// The relative bind mounts for which the commit has no files.
    empty_binds: Vec<String>,
    /// The project's variables.
    variables: BTreeMap<String, String>,
    warnings: Vec<String>,
}

impl Packed {
    /// The request with the project's variables, without which a file that requires one cannot be read.
    fn effective(&self) -> Deploy {
        let mut request = self.request.clone();
        request.variables.extend(self.variables.clone());
        request
    }
}

fn project_name(source: &StoredSource) -> &str {
    source.settings.project.as_deref().unwrap_or_default()
}

fn project_path(source: &StoredSource) -> String {
    format!("/projects/{}", project_name(source))
}

async fn read(api: &LocalApi, source: &StoredSource, checkout: Arc<Checkout>) -> Result<Packed, SyncError> {
    let (base, settings) = (project_path(source), source.settings.clone());
    let variables: ProjectVariableList = api.get(&format!("{base}/variables")).await?.unwrap_or_default();
    let variables = variables.items.into_iter().filter_map(|it| Some((it.name, it.value?))).collect();
    let adoption: Adoption = api.get(&format!("{base}/adoption")).await?.unwrap_or_default();
    let options = Options {
        files: settings.files.iter().map(|it| checkout.root.join(&settings.path).join(it)).collect(),
        project: settings.project,
        profile: settings.profiles,
        app: hosting::services::apps::settings(&source.app).map_err(SyncError::Permanent)?,
        ..Options::default()
    };
    let packed = server_base::tasks::blocking(move || {
        let root = format!("{}/", checkout.root.display());
        pack(&checkout, &settings.path, &options, variables, &adoption.paths)
            .map_err(|it| it.to_string().replace(&root, ""))
    });
    packed.await.map_err(temporary)?.map_err(SyncError::Permanent)
}

/// Describes the services of a commit that has been deployed.
pub(super) async fn describe_applied(
    sources: &Sources,
    api: &LocalApi,
    source: &StoredSource,
    checkout: Checkout,
) -> Result<AppliedServices, SyncError> {
    let (project, packed) = (project_name(source), read(api, source, Arc::new(checkout)).await?);
    let started = deployment(api, source.status.deployment.as_deref()).await?;
    let releases = running_releases(api, project).await?;
    AppliedServices::default().after(
        &sources.sealer,
        (project, &packed.effective()),
        releases,
        started.as_ref(),
    )
}

pub(super) async fn deployment(api: &LocalApi, id: Option<&str>) -> Result<Option<Deployment>, SyncError> {
    match id {
        Some(id) => api.get(&format!("/deployments/{id}")).await,
        None => Ok(None),
    }
}

/// Packs and plans the project, and stores its blobs if it may be deployed. `None` if there is nothing to deploy.
pub(super) async fn prepare(
    attempt: &mut Attempt<'_>,
    checkout: Arc<Checkout>,
) -> Result<Option<Packed>, SyncError> {
    let mut packed = read(&attempt.api, attempt.source, checkout).await?;
    packed.request.message = attempt.message.clone();
    packed.request.keep_host_access = true;
    if !keep_overrides(attempt, &mut packed).await? {
        return Ok(None);
    }
    let (plan, mut reasons) = plan_with_rights(attempt, &mut packed.request).await?;
    attempt.status.exceeds_scope = !reasons.is_empty();
    attempt.approved.extend(requested_volumes(&attempt.source.app, &plan));
    attempt.api = attempt.api.with_rights(attempt.api.caller.scope().cloned(), &attempt.approved)?;
    let removed = plan.services.iter().filter(|it| it.change == ServiceChange::Removed.as_str());
    reasons.extend(removed.map(|it| format!("{} is stopped and removed; its volumes are kept", it.name)));
    let emptied = packed.empty_binds.iter().filter(|it| attempt.status.uploads.contains(it));
    reasons.extend(
        emptied.map(|it| format!("{it} is still mounted, but has no files in the repository any more")),
    );
    reasons.extend(plan.destructive);
    attempt.status.warnings = [packed.warnings.clone(), plan.warnings].concat();
    attempt.require_approval(reasons)?;

    let (api, mut blobs) = (&attempt.api, std::mem::take(&mut packed.blobs));
    for hashes in blobs.keys().cloned().collect::<Vec<_>>().chunks(500) {
        let missing: BlobList = api.post("/blobs/missing", &BlobList { items: hashes.to_vec() }).await?;
        for sha256 in missing.items {
            let content = blobs.remove(&sha256).unwrap_or_default();
            api.call::<()>(Method::PUT, &format!("/blobs/{sha256}"), content).await?;
        }
    }
    Ok(Some(packed))
}

/// The lines of a plan that only say that a newly added database starts empty, which the admin who added it expects. A
/// database that has run before, and any data that it could have had, still need approval.
fn requested_volumes(app: &App, plan: &Plan) -> Vec<String> {
    let added = plan.services.iter().filter(|it| it.change == ServiceChange::New.as_str());
    let expected: Vec<_> = added
        .filter(|it| app.databases.contains(&it.name))
        .map(|it| format!("{0} (`{0}-data`) starts on a new, empty volume", it.name))
        .collect();
    // Every project's database has the same names, so that of another project is no likelier to be meant.
    let is_expected = |line: &&String| {
        let mut rests = expected.iter().filter_map(|it| line.strip_prefix(it.as_str()));
        rests.any(|it| it.is_empty() || it.starts_with("; it does not use the one of project "))
    };
    plan.destructive.iter().filter(is_expected).cloned().collect()
}

/// Makes the request keep the services that an operator has changed and the commit has not. Returns whether anything is
/// left to deploy.
async fn keep_overrides(attempt: &mut Attempt<'_>, packed: &mut Packed) -> Result<bool, SyncError> {
    use DeploymentState::{Failed, RolledBack, RollingBack, Running};
    let (source, is_repeated) = (attempt.source, attempt.is_repeated);
    let (project, name) = (project_name(source), &source.row.name);
    let Some(applied) = &mut attempt.status.services else { return Ok(true) };
    let previous = deployment(&attempt.api, applied.deployment.as_deref()).await?;
    let state = previous.as_ref().and_then(|it| DeploymentState::of(&it.state));
    // An abort is an operator's decision; an automatic rollback is not.
    if let Some(previous) = previous.filter(|_| matches!(state, Some(RollingBack | RolledBack)))
        && (is_repeated || !previous.reason.as_ref().is_some_and(|it| it.starts_with("aborted by")))
    {
        applied.revert(&previous);
    }
    if is_repeated {
        applied.deployment = None;
    }
    applied.mark_deployed(&attempt.sources.store, project).await.map_err(temporary)?;
    let running = running_releases(&attempt.api, project).await?;
    let comparison =
        applied.compare(&attempt.sources.sealer, (project, &packed.effective()), &packed.variables, &running);
    if comparison.is_same
        && !is_repeated
        && matches!(state, Some(Running | RollingBack | RolledBack | Failed))
    {
        attempt.status.deployment.clone_from(&applied.deployment);
        return Ok(false);
    }
    // A removed project returns as a whole, or not at all.
    if running.is_empty() && comparison.is_all_overridden {
        let warning = format!("{project} was removed; to deploy it again, run muster sources sync {name}");
        attempt.status.warnings = vec![warning];
        return Ok(false);
    }
    if !running.is_empty() {
        packed.request.keep_services = comparison.overridden;
    }
    Ok(true)
}

/// Plans the request with the least rights that it needs. Returns what it needs beyond the source's own.
async fn plan_with_rights(
    attempt: &mut Attempt<'_>,
    request: &mut Deploy,
) -> Result<(Plan, Vec<String>), SyncError> {
    let path = format!("{}/plan", project_path(attempt.source));
    let mut plan: Plan = attempt.api.post(&path, request).await?;
    let mut needs = Vec::new();
    if plan.refusals.is_empty() {
        return Ok((plan, needs));
    }
    // Unlike other host access, a network volume is not among the changes of a plan.
    let volumes = plan.refusals.iter().filter(|it| it.contains("the network volume"));
    let mut host_access: Vec<_> = volumes.filter_map(|it| Some(it.split_once(';')?.0.to_owned())).collect();
    request.allow_host_access = true;
    plan = attempt.api.post(&path, request).await?;
    if !plan.refusals.is_empty() && attempt.source.row.scope.is_some() {
        let unscoped = attempt.api.with_rights(None, &attempt.approved)?;
        let unlimited: Plan = unscoped.post(&path, request).await?;
        if scope::can_be_lifted(attempt.sources, attempt.source).await.map_err(temporary)? {
            needs.extend(plan.refusals.iter().map(|it| format!("leaves the source's scope: {it}")));
            attempt.api = unscoped;
            plan = unlimited;
        } else if unlimited.refusals.is_empty() {
            plan.refusals.push("to widen the source's scope, see muster sources set --help".to_owned());
        }
    }
    if !plan.refusals.is_empty() {
        return Err(SyncError::Temporary(plan.refusals.join("; ")));
    }
    for service in &plan.services {
        let access = service.changes.iter().filter(|it| it.starts_with("host access"));
        host_access.extend(access.map(|it| format!("{} gets {it}", service.name)));
    }
    request.allow_host_access = !host_access.is_empty();
    needs.append(&mut host_access);
    Ok((plan, needs))
}

fn pack(
    checkout: &Checkout,
    path: &str,
    options: &Options,
    variables: BTreeMap<String, String>,
    adopted: &[String],
) -> Result<Packed, bundle::Error> {
    let (origin, start) = (Origin::Checkout(checkout.root.clone()), checkout.root.join(path));
    let sources = bundle::Project::open(&origin, &start, options)?.read(variables.clone())?;
    let (in_place, binds, warnings) =
        (sources.in_place(adopted), sources.binds.clone(), sources.warnings.clone());
    let (request, blobs) = sources.pack(&origin, options, &in_place)?;
    let is_empty =
        |path: &String| !in_place.contains(path) && request.uploads.get(path).is_none_or(|it| it.files == 0);
    let empty_binds = binds.into_iter().filter(is_empty).collect();
    Ok(Packed { request, blobs, empty_binds, variables, warnings })
}

/// Runs the request's builds.
pub(super) async fn build(attempt: &mut Attempt<'_>, packed: &mut Packed) -> Result<(), SyncError> {
    if packed.request.build.is_none() {
        return Ok(());
    }
    let base = project_path(attempt.source);
    let builds: TaskList = attempt.api.post(&format!("{base}/builds"), &packed.request).await?;
    for build in builds.items {
        packed.request.build.get_or_insert_default().ids.push(build.id.clone());
        wait_for_build(&attempt.api, build).await?;
    }
    // The project can have changed during the builds.
    if !keep_overrides(attempt, packed).await? {
        return Err(temporary("the project changed during the builds"));
    }
    let plan: Plan = attempt.api.post(&format!("{base}/plan"), &packed.request).await?;
    attempt.require_approval(plan.destructive)
}

/// Starts the request's deployment.
pub(super) async fn deploy(attempt: &mut Attempt<'_>, packed: Packed) -> Result<(), SyncError> {
    let (effective, request) = (packed.effective(), packed.request);
    let (api, project) = (&attempt.api, project_name(attempt.source));
    let releases = running_releases(api, project).await?;
    let started: Option<Deployment> = api.post(&format!("/projects/{project}/deployments"), &request).await?;
    let before = attempt.status.services.take().unwrap_or_default();
    // A commit that changes no service shares the fate of the deployment before it.
    let previous = deployment(api, before.deployment.as_deref().filter(|_| started.is_none())).await?;
    let mut after =
        before.after(&attempt.sources.sealer, (project, &effective), releases, started.as_ref())?;
    after.deployment = after.deployment.or(previous.filter(can_change).map(|it| it.id));
    attempt.status.services = Some(after);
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

/// Whether a deployment can still change its state: a done one can fail, and a failed one can recover.
pub(super) fn can_change(deployment: &Deployment) -> bool {
    deployment.watched_until.is_some()
        || DeploymentState::of(&deployment.state)
            .is_some_and(|it| it == DeploymentState::Failed || !it.is_finished())
}

/// Returns the state of a commit, given its deployment.
pub(super) fn outcome(deployment: Option<&Deployment>) -> (SourceState, Vec<String>) {
    let Some(Deployment { id, state, .. }) = deployment else { return (SourceState::Superseded, Vec::new()) };
    let failed = |outcome| {
        (SourceState::Failed, vec![format!("the deployment {outcome}; see muster deployments show {id}")])
    };
    match DeploymentState::of(state) {
        Some(DeploymentState::Running | DeploymentState::RollingBack) => (SourceState::Deploying, Vec::new()),
        Some(DeploymentState::Done) => (SourceState::Synced, Vec::new()),
        Some(DeploymentState::RolledBack) => failed("was rolled back"),
        Some(DeploymentState::Failed) => failed("failed"),
        Some(DeploymentState::Superseded) | None => (SourceState::Superseded, Vec::new()),
    }
}
