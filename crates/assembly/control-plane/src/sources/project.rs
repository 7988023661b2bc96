//! Deploys the Compose project of a commit, using the same steps as `muster deploy`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_base::blobs::BlobList;
use bundle::{Blobs, COMMIT_VARIABLE, Options, Origin};
use hosting_api::adoption::Adoption;
use store::StoreError;

use hosting_api::services::source::{Commit, ProjectVariableList, Push};
use hosting_api::services::{Deploy, Deployment};
use hosting_core::services::deploy::{DeployError, DeploymentPlan, PlanRefusal, ScopeRefusal, render};
use hosting_model::hosting::{
    DeploymentState, ProjectKind, ProjectSnapshot, Replica, Risk, RiskKind, Task, TaskKind,
};
use hosting_model::states::{DeployedState, OverrideKind, SourceState};
use hosting_store::tasks::TaskFilter;
use http::Method;
use server_base::http::problem::ApiError;

use super::calls::{LocalApi, temporary};
use super::git::Checkout;
use super::services::AppliedServices;
use super::{Attempt, Outcome, Sources, StoredSource, SyncError, previews, scope};

/// How often a deployment is planned again because its project changed meanwhile.
const MAX_ATTEMPTS: u32 = 20;

/// A commit as a deploy request.
pub(super) struct Packed {
    commit: Commit,
    pub(super) request: Deploy,
    /// The services that an operator has overridden.
    overridden: BTreeSet<String>,
    blobs: Blobs,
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

pub(super) fn project_path(source: &StoredSource) -> String {
    format!("/projects/{}", project_name(source))
}

async fn read(api: &LocalApi, source: &StoredSource, checkout: Arc<Checkout>) -> Result<Packed, SyncError> {
    let (base, settings) = (project_path(source), source.settings.clone());
    let variables: ProjectVariableList = api.get(&format!("{base}/variables")).await?.unwrap_or_default();
    let variables =
        variables.items.into_iter().filter_map(|variable| Some((variable.name, variable.value?))).collect();
    let adoption: Adoption = api.get(&format!("{base}/adoption")).await?.unwrap_or_default();
    let options = Options {
        files: settings.files.iter().map(|file| checkout.root.join(&settings.path).join(file)).collect(),
        project: settings.project,
        profile: settings.profiles,
        is_preview: source.is_preview(),
        app: source.extensions.app_settings().map_err(SyncError::Permanent)?,
        ..Options::default()
    };
    let packed = server_base::tasks::blocking(move || {
        let root = format!("{}/", checkout.root.display());
        pack(&checkout, &settings.path, &options, variables, &adoption.paths)
            .map_err(|error| error.to_string().replace(&root, ""))
    });
    packed.await.map_err(temporary)?.map_err(SyncError::Permanent)
}

/// The plan of a commit for another source's project. It changes nothing.
pub(super) async fn plan_for(
    api: &LocalApi,
    source: &StoredSource,
    checkout: Arc<Checkout>,
) -> Result<Vec<String>, SyncError> {
    let api = api.with_rights(source.row.scope.clone(), &[])?;
    let mut request = Deploy { keep_host_access: true, ..read(&api, source, checkout).await?.request };
    let (plan, host_access) =
        api.hosting.plan_unattended(&api.caller, project_name(source), &mut request).await?;
    let plan = plan.to_api();
    Ok(Some(plan.summary)
        .filter(|summary| !summary.is_empty())
        .into_iter()
        .chain(host_access.iter().map(|risk| format!("! {risk}")))
        .chain(plan.text)
        .collect())
}

/// Describes the services of a commit that has been deployed.
pub(super) async fn describe_applied(
    sources: &Sources,
    api: &LocalApi,
    source: &StoredSource,
    checkout: Checkout,
) -> Result<AppliedServices, SyncError> {
    let (project, packed) = (project_name(source), read(api, source, Arc::new(checkout)).await?);
    AppliedServices::new(&sources.sealer, project, &packed.effective(), source.status.deployment.clone())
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
    attempt.recall_approved_secrets();
    if !compare(attempt, &mut packed).await? {
        return Ok(None);
    }
    review(attempt, &mut packed).await?;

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

/// Gives the project of a preview or a staging its kind, which a project loses when it is removed.
pub(super) async fn state_kind(
    sources: &Sources,
    api: &LocalApi,
    source: &StoredSource,
) -> Result<(), ApiError> {
    let (preview, name) = (&source.extensions.preview, project_name(source));
    let (kind, parent) = match (preview, &source.extensions.staging_of) {
        (Some(preview), _) => (ProjectKind::Preview, &preview.parent),
        (None, Some(parent)) => (ProjectKind::Staging, parent),
        (None, None) => return Ok(()),
    };
    let (services, entry) =
        (&api.hosting.services, api.caller.entry("project.set-kind", format!("project/{name}")));
    let known = sources.store.classification(name).await?;
    if known.stated != Some(kind) || known.production.is_none() {
        let production = sources.find(parent).await?.and_then(|parent| parent.settings.project);
        services.set_kind(name, kind, production.as_deref(), &entry).await?;
    }
    // Before its first plan, which asks nothing about databases that a locked project cannot reach.
    if preview.as_ref().is_some_and(|preview| preview.has_data()) {
        services.lock_project(name, &entry).await?;
    }
    Ok(())
}

/// Plans the commit, and fails unless all that it risks is approved.
async fn review(attempt: &mut Attempt<'_>, packed: &mut Packed) -> Result<(), SyncError> {
    state_kind(attempt.sources, &attempt.api, attempt.source)
        .await
        .map_err(|error| temporary(error.detail()))?;
    let (plan, mut risks) = plan_with_rights(attempt, &mut packed.request).await?;
    attempt.status.warnings = [packed.warnings.clone(), render(&plan.warnings)].concat();
    let source = attempt.source;
    let to_approve =
        Vec::from_iter(plan.destructive.iter().filter(|risk| needs_approval(source, risk)).cloned());
    if source.is_preview() {
        // Nobody can give it more rights.
        if let Some(risk) = risks.first() {
            return Err(SyncError::Permanent(format!("not for a preview: {risk}")));
        }
        if to_approve.is_empty() {
            return Ok(());
        }
        // An approval replaces the one before it, so it must cover the fork again.
        let fork = previews::fork_risks(source, &packed.commit.id);
        return attempt.require_approval([fork, to_approve].concat());
    }
    attempt.status.exceeds_scope = !risks.is_empty();
    let approved = &mut attempt.status.approved_removals;
    approved.retain(|earlier| plan.removals().any(|removal| removal.is_among(std::slice::from_ref(earlier))));
    for removal in plan.removals() {
        if removal.is_among(approved) {
            continue;
        }
        match removal.is_among(&attempt.approved) {
            true => approved.push(removal),
            false => risks.push(removal),
        }
    }
    risks.extend(to_approve);
    attempt.require_approval(risks)
}

fn needs_approval(source: &StoredSource, risk: &Risk) -> bool {
    // A preview has nothing of its own to lose.
    if source.is_preview() {
        return risk.kind == RiskKind::SharedWithProduction;
    }
    // A source names its project itself, so another project's volume cannot be meant.
    risk.kind != RiskKind::NamesakeVolume
}

/// Tells the request which services the commit changes. Returns whether anything is to be deployed.
async fn compare(attempt: &mut Attempt<'_>, packed: &mut Packed) -> Result<bool, SyncError> {
    use DeploymentState::{Failed, RolledBack, RollingBack, Running};
    let (sources, project) = (attempt.sources, project_name(attempt.source));
    let running = sources.running(project, attempt.status).await.map_err(temporary)?;
    if running.is_removed {
        return Ok(false);
    }
    let applied = attempt.status.services.clone().unwrap_or_default();
    let comparison = applied.compare(&sources.sealer, project, &packed.effective(), &packed.variables);
    let previous = deployment(&attempt.api, applied.deployment.as_deref()).await?;
    let state = previous.as_ref().and_then(|deployment| DeploymentState::of(&deployment.state));
    let has_same_variables =
        applied.project_variables.is_none() || applied.project_variables == attempt.status.variables;
    if comparison.is_same
        && has_same_variables
        && !attempt.is_repeated
        && matches!(state, Some(Running | RollingBack | RolledBack | Failed))
    {
        attempt.status.deployment = applied.deployment;
        attempt.status.services.get_or_insert_default().same_as = Some(packed.commit.id.clone());
        return Ok(false);
    }
    let overrides =
        running.origin.overrides.iter().filter(|entry| entry.kind != OverrideKind::Scaled.as_str());
    packed.overridden = overrides.map(|entry| entry.service.clone()).collect();
    let is_same_commit =
        [applied.commit.as_ref().or(attempt.status.synced_commit.as_ref()), applied.same_as.as_ref()]
            .contains(&Some(&packed.commit.id));
    let stays_rolled_back = is_same_commit
        && !attempt.is_repeated
        && sources
            .stays_rolled_back(attempt.source, applied.deployment.as_deref())
            .await
            .map_err(temporary)?;
    let mut rolled_back = BTreeSet::new();
    let mut changed = comparison.changed;
    if applied.is_empty() {
        changed.extend(running.origin.overrides.into_iter().map(|entry| entry.service));
    } else if is_same_commit {
        // Only the source's settings differ.
        changed.clear();
    }
    // An abort is an operator's decision; an automatic rollback is not.
    match previous.filter(|_| matches!(state, Some(RollingBack | RolledBack))) {
        Some(previous) if previous.aborted && !attempt.is_repeated && running.has_services => {
            let aborted = previous.services.into_iter().map(|service| service.name);
            packed.request.keep_services = aborted.filter(|service| !changed.contains(service)).collect();
        }
        // New settings apply to what runs.
        Some(_) if stays_rolled_back => rolled_back = applied.changed,
        // What an operator has decided since the commit failed outlasts another attempt that nobody asked for.
        Some(_) if is_same_commit && !attempt.is_repeated => {
            let is_decided = |service: &String| {
                packed.overridden.contains(service) && !applied.overridden.contains(service)
            };
            changed.extend(applied.changed.iter().filter(|service| !is_decided(service)).cloned());
        }
        Some(_) => changed.extend(applied.changed),
        None => {}
    }
    packed.request.push = Some(Push { commit: packed.commit.clone(), changed, rolled_back });
    Ok(true)
}

/// Plans the request with the least rights that it needs. Returns what it needs beyond the source's own.
async fn plan_with_rights(
    attempt: &mut Attempt<'_>,
    request: &mut Deploy,
) -> Result<(DeploymentPlan, Vec<Risk>), SyncError> {
    let (api, project) = (&attempt.api, project_name(attempt.source));
    let mut refusals = match api.hosting.plan_unattended(&api.caller, project, request).await {
        Err(DeployError::Refused(refusals))
            if api.caller.scope().is_some() && !attempt.source.is_preview() =>
        {
            refusals
        }
        planned => return Ok(planned?),
    };
    let unscoped = api.with_rights(None, &attempt.approved)?;
    let planned = api.hosting.plan_unattended(&unscoped.caller, project, request).await;
    if !scope::can_be_lifted(attempt.sources, attempt.source).await.map_err(temporary)? {
        if planned.is_ok() {
            refusals.push(PlanRefusal::Scope(ScopeRefusal::GitSourceTooNarrow));
        }
        return Err(DeployError::Refused(refusals).into());
    }
    let (plan, host_access) = planned?;
    attempt.api = unscoped;
    let outside = refusals.iter().map(|refusal| {
        RiskKind::OutsideScope.to(&[project], format!("leaves the source's scope: {refusal}"))
    });
    Ok((plan, outside.chain(host_access).collect()))
}

impl From<DeployError> for SyncError {
    fn from(error: DeployError) -> Self {
        match error {
            DeployError::Refused(_) | DeployError::Store(_) | DeployError::File(_) => temporary(error),
            DeployError::Files(_) | DeployError::Input(_) | DeployError::NotFound(_) => {
                Self::Permanent(error.to_string())
            }
        }
    }
}

fn pack(
    checkout: &Checkout,
    path: &str,
    options: &Options,
    variables: BTreeMap<String, String>,
    adopted: &[String],
) -> Result<Packed, bundle::Error> {
    let (origin, start) = (Origin::Checkout(checkout.root.clone()), checkout.root.join(path));
    let mut available = variables.clone();
    available.entry(COMMIT_VARIABLE.to_owned()).or_insert_with(|| checkout.commit.clone());
    let sources = bundle::Project::open(&origin, &start, options)?.read(available)?;
    let in_place = sources.in_place(adopted);
    let warnings = sources.warnings.clone();
    let (mut request, blobs) = sources.pack(&origin, options, &in_place)?;
    if mentions_commit(&request) {
        request.variables.insert(COMMIT_VARIABLE.to_owned(), checkout.commit.clone());
    }
    let commit = Commit { id: checkout.commit.clone(), subject: checkout.subject.clone() };
    Ok(Packed { commit, request, overridden: BTreeSet::new(), blobs, variables, warnings })
}

fn mentions_commit(request: &Deploy) -> bool {
    let builds = request.build.iter().flat_map(|inputs| inputs.services.values());
    let compose_files = request.files.iter().map(|file| &file.text).chain(request.env_files.values());
    compose_files.chain(builds.map(|files| &files.dockerfile)).any(|text| text.contains(COMMIT_VARIABLE))
}

/// A question about a project with a running deployment, and its jobs that have not ended.
pub(super) type DeploymentTest = fn(&ProjectSnapshot, &[Task]) -> bool;

pub(super) const fn is_deploying(_: &ProjectSnapshot, _: &[Task]) -> bool {
    true
}

/// Whether replacing the deployment would interrupt a change to the data.
pub(super) fn is_migrating(snapshot: &ProjectSnapshot, jobs: &[Task]) -> bool {
    let reloads =
        scheduler::data_steps::pending(snapshot).is_some_and(|running| !running.data.reloads.is_empty());
    let runs_once = |replica: &Replica| {
        let is_one_shot = snapshot.release_of(replica).is_some_and(|release| release.spec.one_shot);
        is_one_shot && replica.is_active() && !replica.is_ready()
    };
    reloads || !jobs.is_empty() || snapshot.replicas.iter().any(runs_once)
}

pub(super) async fn has_deployment(
    sources: &Sources,
    source: &StoredSource,
    test: DeploymentTest,
) -> Result<bool, SyncError> {
    let project = project_name(source);
    let snapshot = sources.store.project(project).await.map_err(temporary)?;
    let Some(snapshot) = snapshot.filter(|snapshot| snapshot.deployment.is_some()) else { return Ok(false) };
    let filter = TaskFilter {
        kinds: vec![TaskKind::PreDeploy],
        project: Some(project.to_owned()),
        ..TaskFilter::default()
    };
    let mut jobs = sources.store.tasks(filter).await.map_err(temporary)?;
    jobs.retain(|job| job.outcome.is_none());
    Ok(test(&snapshot, &jobs))
}

/// The project can have changed while the commit waited.
pub(super) async fn review_again(attempt: &mut Attempt<'_>, packed: &mut Packed) -> Result<(), SyncError> {
    if !compare(attempt, packed).await? {
        return Err(temporary("the project changed meanwhile"));
    }
    review(attempt, packed).await
}

/// Starts the request's deployment.
pub(super) async fn deploy(attempt: &mut Attempt<'_>, packed: Packed) -> Result<(), SyncError> {
    let (effective, request) = (packed.effective(), packed.request);
    let (api, project) = (&attempt.api, project_name(attempt.source));
    let started = start(attempt, &request).await?;
    // A commit that changes no service shares the fate of the deployment before it.
    let before = attempt.status.services.as_ref().filter(|_| started.is_none() && !attempt.is_repeated);
    let previous = deployment(api, before.and_then(|applied| applied.deployment.as_deref())).await?;
    let watched = started.clone().or(previous.filter(can_change).map(|deployment| deployment.id));
    let mut applied = AppliedServices::new(&attempt.sources.sealer, project, &effective, watched)?;
    applied.project_variables.clone_from(&attempt.status.variables);
    applied.overridden = packed.overridden;
    attempt.status.services = Some(applied);
    attempt.status.deployment = started;
    Ok(())
}

/// Returns the number of the deployment, if there is anything to do.
async fn start(attempt: &Attempt<'_>, request: &Deploy) -> Result<Option<String>, SyncError> {
    let LocalApi { hosting, caller, .. } = &attempt.api;
    let project = project_name(attempt.source);
    let entry = caller.entry("project.deploy", format!("project/{project}"));
    let confirms = |risk: &Risk| !needs_approval(attempt.source, risk) || risk.is_among(&attempt.approved);
    for _ in 0..MAX_ATTEMPTS {
        let validated = hosting.read_built_deployment(caller, project, request).await?;
        hosting.decide_lan_access(caller, project, request).await.map_err(temporary)?;
        match hosting.services.deploy(project, &validated, &confirms, &caller.name(), &entry).await {
            Err(DeployError::Store(StoreError::Changed(_))) => {}
            started => return Ok(started?.map(|deployment| deployment.id.0.to_string())),
        }
    }
    Err(temporary("the project keeps changing"))
}

/// Whether a deployment can still change its state: a done one can fail, and a failed one can recover.
pub(super) fn can_change(deployment: &Deployment) -> bool {
    deployment.watched_until.is_some()
        || DeploymentState::of(&deployment.state)
            .is_some_and(|state| state == DeploymentState::Failed || !state.is_finished())
}

/// Returns the state of a commit, given its deployment.
pub(super) fn outcome(deployment: Option<&Deployment>) -> Outcome {
    let Some(Deployment { id, state, project, services, .. }) = deployment else {
        return SourceState::Superseded.into();
    };
    let failed = |outcome, is_rolled_back| {
        let culprit = services.iter().find(|service| service.state == DeployedState::Failed.as_str());
        Outcome {
            state: SourceState::Failed,
            reasons: vec![format!("the deployment {outcome}; see muster deployments show {id}")],
            culprit: culprit.map(|service| format!("{project}/{}", service.name)),
            is_rolled_back,
        }
    };
    match DeploymentState::of(state) {
        Some(DeploymentState::Running | DeploymentState::RollingBack) => SourceState::Deploying.into(),
        Some(DeploymentState::Done) => SourceState::Synced.into(),
        Some(DeploymentState::RolledBack) => failed("was rolled back", true),
        Some(DeploymentState::Failed) => failed("failed", false),
        Some(DeploymentState::Superseded) | None => SourceState::Superseded.into(),
    }
}
