//! Deploys the Compose project of a commit, using the same steps as `muster deploy`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_base::blobs::BlobList;
use bundle::{AppSettings, Blobs, COMMIT_VARIABLE, Options, Origin};
use hosting_api::adoption::Adoption;
use store::StoreError;

use hosting_api::services::source::{Commit, ProjectVariableList, Push, StoredChoices};
use hosting_api::services::{Deploy, Deployment};
use hosting_core::services::deploy::{
    DeployError, DeploymentPlan, PlanRefusal, ScopeRefusal, new_databases, render, stored_choices,
};
use hosting_model::hosting::{DeploymentState, ProjectKind, Replica, Risk, RiskKind, TaskKind};
use hosting_model::states::{DeployedState, OverrideKind};
use hosting_store::tasks::TaskFilter;
use http::Method;
use server_base::http::problem::ApiError;

use super::attempts::Stage;
use super::attempts::machine::fork_risks;
use super::calls::{LocalApi, temporary};
use super::follow::SourceTask;
use super::follow::attempt::Work;
use super::git::{Checkout, Git, Tip};
use super::services::AppliedServices;
use super::{Sources, StoredSource, SyncError, previews, scope};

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
    /// The parts of an app without a Compose file, with their reasons.
    proposal: Vec<String>,
}

impl Packed {
    /// The request with the project's variables, without which a file that requires one cannot be read.
    fn effective(&self) -> Deploy {
        let mut request = self.request.clone();
        request.variables.extend(self.variables.clone());
        request
    }
}

/// Why a commit cannot be packed.
struct Unreadable {
    error: SyncError,
    /// The variables that its files require, and the project lacks.
    unset: BTreeSet<String>,
}

impl Unreadable {
    /// `root` is the checkout's directory, which means nothing to a user.
    fn new(error: &bundle::Error, root: &str) -> Self {
        let unset = error.unset_variables.iter().cloned().collect();
        Self { error: SyncError::Permanent(error.to_string().replace(root, "")), unset }
    }
}

impl From<SyncError> for Unreadable {
    fn from(error: SyncError) -> Self {
        Self { error, unset: BTreeSet::new() }
    }
}

impl From<Unreadable> for SyncError {
    fn from(unreadable: Unreadable) -> Self {
        unreadable.error
    }
}

/// What was chosen for a project. Until it has run, those of its `production` count, so that both build the same image.
async fn choices(
    api: &LocalApi,
    project: &str,
    production: Option<&str>,
) -> Result<StoredChoices, SyncError> {
    let store = &api.hosting.services.store;
    let mut choices = stored_choices(store, project).await?;
    if let Some(production) = production.filter(|_| !choices.is_deployed) {
        choices = stored_choices(store, production).await?;
    }
    // A source adds only what its own settings name.
    choices.added_databases.clear();
    choices.added_domain = None;
    Ok(choices)
}

async fn read(
    task: &SourceTask,
    api: &LocalApi,
    source: &StoredSource,
    checkout: Arc<Checkout>,
    production: Option<&str>,
) -> Result<Packed, Unreadable> {
    let choices = choices(api, source.project(), production).await?;
    let (base, settings) = (format!("/projects/{}", source.project()), source.settings.clone());
    let variables: ProjectVariableList = api.get(&format!("{base}/variables")).await?.unwrap_or_default();
    let variables: BTreeMap<String, String> =
        variables.items.into_iter().filter_map(|variable| Some((variable.name, variable.value?))).collect();
    let adoption: Adoption = api.get(&format!("{base}/adoption")).await?.unwrap_or_default();
    let mut app = source.extensions.app_settings().map_err(SyncError::Permanent)?;
    app.is_copy |= source.is_preview();
    let options = Options {
        files: settings.files.iter().map(|file| checkout.root.join(&settings.path).join(file)).collect(),
        project: settings.project,
        profile: settings.profiles,
        is_preview: source.is_preview(),
        app,
        ..Options::default()
    };
    let (git, files, path) = (task.git().map_err(temporary)?, checkout.clone(), settings.path);
    let packed = checkout.read(git, move |origin| {
        pack(&files, origin, &path, &options, variables.clone(), choices.clone(), &adoption.paths)
            .map_err(|error| Unreadable::new(&error, &format!("{}/", files.root.display())))
    });
    Box::pin(packed).await?
}

/// The plan of a commit for another source's project. It changes nothing.
pub(super) async fn plan_for(
    task: &SourceTask,
    source: &StoredSource,
    checkout: Arc<Checkout>,
) -> Result<Vec<String>, SyncError> {
    let api = task.api.with_rights(source.scope.clone(), &[])?;
    let mut request =
        Deploy { keep_host_access: true, ..read(task, &api, source, checkout, None).await?.request };
    let (plan, host_access) =
        api.hosting.plan_unattended(&api.caller, source.project(), &mut request).await?;
    let plan = plan.to_api();
    let summary = Some(plan.summary).filter(|summary| !summary.is_empty());
    let host_access = host_access.iter().map(|risk| format!("! {risk}"));
    Ok(summary.into_iter().chain(host_access).chain(plan.text).collect())
}

/// Describes the services of a commit that has been deployed.
pub(super) async fn describe_applied(task: &SourceTask, git: Git<'_>, tip: &Tip) -> Option<AppliedServices> {
    let SourceTask { sources, api, source, .. } = task;
    let _permit = sources.shared.checkouts.acquire().await.ok()?;
    let checkout =
        git.check_out(task.cache(), tip).await.ok().filter(|checkout| checkout.commit == tip.commit)?;
    let request = read(task, api, source, Arc::new(checkout), None).await.ok()?.effective();
    let deployment = source.attempts.current.deployment.clone();
    AppliedServices::new(&sources.sealer, source.project(), &request, deployment).ok()
}

pub(super) async fn deployment(api: &LocalApi, id: Option<&str>) -> Result<Option<Deployment>, SyncError> {
    match id {
        Some(id) => api.get(&format!("/deployments/{id}")).await,
        None => Ok(None),
    }
}

/// Packs the attempt's commit, and gives its new databases their passwords.
async fn read_with_passwords(work: &mut Work<'_>) -> Result<Packed, SyncError> {
    let (sources, source) = (work.sources, work.source);
    let parent =
        source.preview.as_ref().map(|preview| &preview.parent).or(source.extensions.staging_of.as_ref());
    let production = match parent {
        Some(parent) => sources.find(parent).await?.and_then(|parent| parent.settings.project),
        None => None,
    };
    let packed = match read(work.task, &work.api, source, work.checkout.clone(), production.as_deref()).await
    {
        Err(Unreadable { error, unset }) if source.is_preview() => {
            previews::require_variables(work, unset).await?;
            return Err(error);
        }
        packed => packed?,
    };
    let databases = new_databases(&sources.store, source.project(), &packed.effective()).await?;
    if databases.is_empty() {
        return Ok(packed);
    }
    let settings = AppSettings { databases, ..AppSettings::default() };
    hosting::services::apps::generate_passwords(
        &sources.store,
        &work.api.caller,
        source.project(),
        &settings,
    )
    .await
    .map_err(|error| temporary(error.detail()))?;
    // Its own passwords must not outdate the attempt. Reading again takes in whatever else has changed meanwhile.
    work.attempts.current.variables = sources.variables_hash(&source.settings).await?;
    Ok(read(work.task, &work.api, source, work.checkout.clone(), production.as_deref()).await?)
}

/// Packs and plans the project, and stores its blobs if it may be deployed. `None` if there is nothing to deploy.
pub(super) async fn prepare(work: &mut Work<'_>) -> Result<Option<Packed>, SyncError> {
    let mut packed = Box::pin(read_with_passwords(work)).await?;
    work.attempts.current.proposal.clone_from(&packed.proposal);
    packed.request.message = work.checkout.message();
    packed.request.keep_host_access = true;
    if !compare(work, &mut packed).await? {
        return Ok(None);
    }
    review(work, &mut packed).await?;

    let (api, mut blobs) = (&work.api, std::mem::take(&mut packed.blobs));
    for hashes in blobs.hashes().chunks(500) {
        let missing: BlobList = api.post("/blobs/missing", &BlobList { items: hashes.to_vec() }).await?;
        for sha256 in missing.items {
            let content =
                blobs.take(&sha256).map_err(|error| temporary(format!("cannot store its files: {error}")))?;
            api.call::<()>(Method::PUT, &format!("/blobs/{sha256}"), content).await?;
        }
    }
    Ok(Some(packed))
}

/// Gives the project of a preview or a staging its kind, which a project loses when it is removed.
pub(super) async fn state_kind(task: &SourceTask) -> Result<(), ApiError> {
    let SourceTask { sources, api, source, .. } = task;
    let (preview, name) = (&source.preview, source.project());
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
    if preview.as_ref().is_some_and(|preview| preview.data.is_some()) {
        services.lock_project(name, &entry).await?;
    }
    Ok(())
}

/// Plans the commit, and fails unless all that it risks is approved.
async fn review(work: &mut Work<'_>, packed: &mut Packed) -> Result<(), SyncError> {
    state_kind(work.task).await.map_err(|error| temporary(error.detail()))?;
    if work.source.is_preview() {
        Box::pin(previews::require_inputs(work, &packed.request)).await?;
    }
    let (plan, mut risks) = plan_with_rights(work, &mut packed.request).await?;
    work.attempts.current.warnings = [packed.warnings.clone(), render(&plan.warnings)].concat();
    let source = work.source;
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
        let fork = fork_risks(&source.rules(), &packed.commit.id);
        return work.attempts.require_approval([fork, to_approve].concat(), false);
    }
    let (attempts, exceeds_scope) = (&mut *work.attempts, !risks.is_empty());
    let is_approved =
        |removal: &Risk| removal.is_among(attempts.approved_removals()) || attempts.approves(removal);
    let (approved, open): (Vec<_>, Vec<_>) = plan.removals().partition(is_approved);
    attempts.current.approved_removals = Some(approved);
    risks.extend(open.into_iter().chain(to_approve));
    work.attempts.require_approval(risks, exceeds_scope)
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
async fn compare(work: &mut Work<'_>, packed: &mut Packed) -> Result<bool, SyncError> {
    use DeploymentState::{Failed, RolledBack, RollingBack, Running};
    let (sources, project) = (work.sources, work.source.project());
    let running = sources.running(project, work.attempts).await?;
    if running.is_removed {
        return Ok(false);
    }
    let is_repeated = work.attempts.current.is_repeated;
    let applied = work.attempts.services.clone().unwrap_or_default();
    let comparison = applied.compare(&sources.sealer, project, &packed.effective(), &packed.variables);
    let previous = deployment(&work.api, applied.deployment.as_deref()).await?;
    let state = previous.as_ref().and_then(|deployment| DeploymentState::of(&deployment.state));
    let has_same_variables =
        applied.project_variables.is_none() || applied.project_variables == work.attempts.current.variables;
    if comparison.is_same
        && has_same_variables
        && !is_repeated
        && matches!(state, Some(Running | RollingBack | RolledBack | Failed))
    {
        work.attempts.current.deployment = applied.deployment;
        work.attempts.services.get_or_insert_default().same_as = Some(packed.commit.id.clone());
        return Ok(false);
    }
    let overrides =
        running.origin.overrides.iter().filter(|entry| entry.kind != OverrideKind::Scaled.as_str());
    packed.overridden = overrides.map(|entry| entry.service.clone()).collect();
    let is_same_commit =
        [applied.commit.as_ref().or(work.attempts.synced_commit()), applied.same_as.as_ref()]
            .contains(&Some(&packed.commit.id));
    let stays_rolled_back = is_same_commit
        && !is_repeated
        && sources.stays_rolled_back(work.source, applied.deployment.as_deref()).await?;
    let mut rolled_back = BTreeSet::new();
    let mut changed = comparison.changed;
    if applied.is_empty() {
        changed.extend(running.origin.overrides.into_iter().map(|entry| entry.service));
    } else if is_same_commit {
        // Only the source's settings differ.
        changed.clear();
    }
    // An abort is an operator's decision; an automatic rollback is not.
    match previous {
        _ if !matches!(state, Some(RollingBack | RolledBack)) => {}
        Some(previous) if previous.aborted && !is_repeated && running.has_services => {
            let aborted = previous.services.into_iter().map(|service| service.name);
            packed.request.keep_services = aborted.filter(|service| !changed.contains(service)).collect();
        }
        // New settings apply to what runs.
        _ if stays_rolled_back => rolled_back = applied.changed,
        // What an operator has decided since the commit failed outlasts another attempt that nobody asked for.
        _ if is_same_commit && !is_repeated => {
            let is_decided = |service: &String| {
                packed.overridden.contains(service) && !applied.overridden.contains(service)
            };
            changed.extend(applied.changed.iter().filter(|service| !is_decided(service)).cloned());
        }
        _ => changed.extend(applied.changed),
    }
    packed.request.push = Some(Push { commit: packed.commit.clone(), changed, rolled_back });
    Ok(true)
}

/// Plans the request with the least rights that it needs. Returns what it needs beyond the source's own.
async fn plan_with_rights(
    work: &mut Work<'_>,
    request: &mut Deploy,
) -> Result<(DeploymentPlan, Vec<Risk>), SyncError> {
    let (api, project) = (&work.api, work.source.project());
    let mut refusals = match api.hosting.plan_unattended(&api.caller, project, request).await {
        Err(DeployError::Refused(refusals)) if api.caller.scope().is_some() && !work.source.is_preview() => {
            refusals
        }
        planned => return Ok(planned?),
    };
    let unscoped = api.with_rights(None, &work.attempts.current.approved)?;
    let planned = api.hosting.plan_unattended(&unscoped.caller, project, request).await;
    if !scope::can_be_lifted(work.sources, work.source).await? {
        if planned.is_ok() {
            refusals.push(PlanRefusal::Scope(ScopeRefusal::GitSourceTooNarrow));
        }
        return Err(DeployError::Refused(refusals).into());
    }
    let (plan, host_access) = planned?;
    work.api = unscoped;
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
    origin: &Origin,
    path: &str,
    options: &Options,
    variables: BTreeMap<String, String>,
    choices: StoredChoices,
    adopted: &[String],
) -> Result<Packed, bundle::Error> {
    let start = checkout.root.join(path);
    let mut available = variables.clone();
    available.entry(COMMIT_VARIABLE.to_owned()).or_insert_with(|| checkout.commit.clone());
    let sources = bundle::Project::open(origin, &start, options)?.with_choices(choices).read(available)?;
    let proposal = sources.proposal.as_ref().map(|proposal| proposal.text.clone()).unwrap_or_default();
    let in_place = sources.in_place(adopted);
    let warnings = sources.warnings.clone();
    let (mut request, blobs) = sources.pack(origin, options, &in_place)?;
    if mentions_commit(&request) {
        request.variables.insert(COMMIT_VARIABLE.to_owned(), checkout.commit.clone());
    }
    let commit = Commit { id: checkout.commit.clone(), subject: checkout.subject.clone() };
    Ok(Packed { commit, request, overridden: BTreeSet::new(), blobs, variables, warnings, proposal })
}

fn mentions_commit(request: &Deploy) -> bool {
    let builds = request.build.iter().flat_map(|inputs| inputs.services.values());
    let compose_files = request.files.iter().map(|file| &file.text).chain(request.env_files.values());
    compose_files.chain(builds.map(|files| &files.dockerfile)).any(|text| text.contains(COMMIT_VARIABLE))
}

/// What a commit can have to wait for.
#[derive(Clone, Copy)]
pub(super) enum Busy {
    Deploying,
    /// Replacing the deployment would interrupt a change to the data.
    Migrating,
}

pub(super) async fn is_busy(sources: &Sources, source: &StoredSource, busy: Busy) -> Result<bool, SyncError> {
    let project = source.project();
    let snapshot = sources.store.project(project).await?;
    let Some(snapshot) = snapshot.filter(|snapshot| snapshot.deployment.is_some()) else { return Ok(false) };
    let (kinds, project) = (vec![TaskKind::PreDeploy], Some(project.to_owned()));
    let jobs = sources.store.tasks(TaskFilter { kinds, project, ..TaskFilter::default() }).await?;
    let runs_once = |replica: &Replica| {
        let is_one_shot = snapshot.release_of(replica).is_some_and(|release| release.spec.one_shot);
        is_one_shot && replica.is_active() && !replica.is_ready()
    };
    Ok(matches!(busy, Busy::Deploying)
        || scheduler::data_steps::pending(&snapshot).is_some_and(|running| !running.data.reloads.is_empty())
        || jobs.iter().any(|job| job.outcome.is_none())
        || snapshot.replicas.iter().any(runs_once))
}

/// The project can have changed while the commit waited.
pub(super) async fn review_again(work: &mut Work<'_>, packed: &mut Packed) -> Result<(), SyncError> {
    if !compare(work, packed).await? {
        return Err(temporary("the project changed meanwhile"));
    }
    review(work, packed).await
}

/// Starts the request's deployment.
pub(super) async fn deploy(work: &mut Work<'_>, packed: Packed) -> Result<(), SyncError> {
    let (effective, request) = (packed.effective(), packed.request);
    let (api, project) = (&work.api, work.source.project());
    let started = start(work, &request).await?;
    let mut watched = started.clone();
    // A commit that changes no service shares the fate of the deployment before it.
    if started.is_none() && !work.attempts.current.is_repeated {
        let previous = deployment(api, work.attempts.applied_deployment().map(String::as_str)).await?;
        watched = previous.filter(can_change).map(|deployment| deployment.id);
    }
    let mut applied = AppliedServices::new(&work.sources.sealer, project, &effective, watched)?;
    applied.project_variables.clone_from(&work.attempts.current.variables);
    applied.overridden = packed.overridden;
    work.attempts.services = Some(applied);
    work.attempts.current.deployment = started;
    Ok(())
}

/// Returns the number of the deployment, if there is anything to do.
async fn start(work: &Work<'_>, request: &Deploy) -> Result<Option<String>, SyncError> {
    let LocalApi { hosting, caller, .. } = &work.api;
    let project = work.source.project();
    let entry = caller.entry("project.deploy", format!("project/{project}"));
    let confirms = |risk: &Risk| !needs_approval(work.source, risk) || work.attempts.approves(risk);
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

/// The stage of a commit, given its deployment.
pub(super) fn stage(deployment: Option<&Deployment>) -> Stage {
    let superseded = Stage::Superseded { reasons: Vec::new() };
    let Some(Deployment { id, state, project, services, .. }) = deployment else { return superseded };
    let culprit = services.iter().find(|service| service.state == DeployedState::Failed.as_str());
    let failed = |outcome, is_rolled_back| Stage::Failed {
        reasons: vec![format!("the deployment {outcome}; see muster deployments show {id}")],
        culprit: culprit.map(|service| format!("{project}/{}", service.name)),
        is_rolled_back,
    };
    match DeploymentState::of(state) {
        Some(DeploymentState::Running | DeploymentState::RollingBack) => Stage::Deploying,
        Some(DeploymentState::Done) => Stage::Synced,
        Some(DeploymentState::RolledBack) => failed("was rolled back", true),
        Some(DeploymentState::Failed) => failed("failed", false),
        Some(DeploymentState::Superseded) | None => superseded,
    }
}
