//! /api/v1/services and /api/v1/replicas.

use axum::Json;
use axum::extract::State;
use axum::response::Response;
use hosting_api::services::{
    Release as ReleaseJson, ReleaseList, Rollback, Scale, Service as ServiceJson, ServiceList,
};
use hosting_core::services::Services;
use hosting_core::services::deploy::release_changes;
use hosting_core::services::deploy::{DeployError, DeploymentPlan};
use hosting_model::hosting::{ProjectSnapshot, Release};
use model::Role;
use server_base::clock::rfc3339;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, Parameters, PathParams};

use super::projects::{deployment_response, find, is_in_trash};
use super::service_json;
use crate::context::Context;
use crate::context::plans::{DryRun, preview, retry_on_conflict};

/// Maximum number of releases listed.
const MAX_RELEASES: u32 = 200;

/// Lists services with their replicas. A project in the trash is left out once it has no replicas.
#[utoipa::path(get, path = "/services", operation_id = "list_services", tag = "services",
    params(("project" = Option<String>, Query, description = "Filter by project.")),
    responses((status = OK, description = "The services, sorted by project and name.", body = ServiceList)))]
pub(super) async fn list(
    State(context): State<Context>,
    caller: Caller,
    parameters: Parameters,
) -> Result<Json<ServiceList>, ApiError> {
    let parameters = parameters.only(&["project"])?;
    let hosts = service_json::hosts(&context).await?;
    let mut projects = match parameters.get("project") {
        Some(name) => vec![find(&context, name).await?.into()],
        None => context.store.project_snapshots().await?,
    };
    projects.retain(|snapshot| caller.can_access_project(&snapshot.project.name));
    let mut listed: Vec<&ProjectSnapshot> = Vec::new();
    for snapshot in &projects {
        if !snapshot.replicas.is_empty() || !is_in_trash(&context, snapshot).await? {
            listed.push(snapshot);
        }
    }
    let services = service_json::services_of_each(&context, listed, &hosts).await?;
    Ok(Json(ServiceList { items: services.into_iter().flatten().collect() }))
}

/// Shows a service.
#[utoipa::path(get, path = "/services/{project}/{service}", operation_id = "show_service", tag = "services",
    params(("project" = String, Path, description = "The project's name."),
        ("service" = String, Path, description = "The service's name.")),
    responses((status = OK, description = "The service.", body = ServiceJson)))]
pub(super) async fn show(
    State(context): State<Context>,
    _: Caller,
    PathParams((project, name)): PathParams<(String, String)>,
) -> Result<Json<ServiceJson>, ApiError> {
    let hosts = service_json::hosts(&context).await?;
    let (snapshot, service) = find_service(&context, &project, &name).await?;
    let found = service_json::services(&context, &snapshot, &hosts)
        .await?
        .into_iter()
        .find(|candidate| candidate.name == service.name);
    found.map(Json).ok_or_else(|| ApiError::not_found(format!("there is no service {project}/{name}")))
}

/// Lists the releases of a service.
#[utoipa::path(get, path = "/services/{project}/{service}/releases", operation_id = "list_releases", tag = "services",
    params(("project" = String, Path, description = "The project's name."),
        ("service" = String, Path, description = "The service's name.")),
    responses((status = OK, description = "Up to 200 releases, newest first.", body = ReleaseList)))]
pub(super) async fn releases(
    State(context): State<Context>,
    _: Caller,
    PathParams((project, name)): PathParams<(String, String)>,
) -> Result<Json<ReleaseList>, ApiError> {
    let (snapshot, service) = find_service(&context, &project, &name).await?;
    let rollback_target = context.services.rollback_target(&snapshot, &service).await?;
    let releases = context.store.releases(service.id.clone(), MAX_RELEASES).await?;
    let successful = context.store.successful_releases(service.id.clone()).await?;
    let replaced = context.store.replaced_releases(service.id.clone()).await?;
    let before = |release: &Release| {
        let id = replaced.get(&release.id)?;
        releases.iter().find(|earlier| earlier.id == *id)
    };
    let items = releases.iter().map(|release| ReleaseJson {
        number: release.number,
        image: release.spec.container.image.short(),
        current: service.current.as_ref() == Some(&release.id),
        served: successful.contains(&release.id) && release.spec.scale.count() > 0,
        rollback_target: rollback_target == Some(release.number),
        replicas: release.spec.scale.count(),
        author: release.author.clone(),
        message: release.message.clone(),
        created_at: rfc3339(release.created_at),
        changes: before(release).map(|before| release_changes(before, release)).unwrap_or_default(),
    });
    Ok(Json(ReleaseList { items: items.collect() }))
}

/// Rolls back to an earlier release. Requires the operator role.
#[utoipa::path(post, path = "/services/{project}/{service}/rollback", operation_id = "roll_back_service",
    tag = "services", request_body = Rollback,
    params(("project" = String, Path, description = "The project's name."),
        ("service" = String, Path, description = "The service's name.")),
    responses((status = CREATED, description = "The deployment has started.",
        body = hosting_api::services::Deployment),
        (status = NO_CONTENT, description = "The service already runs that release.")))]
pub(super) async fn roll_back(
    State(context): State<Context>,
    caller: Caller,
    dry_run: DryRun,
    PathParams(names): PathParams<(String, String)>,
    Body(body): Body<Rollback>,
) -> Response {
    change(&context, &caller, dry_run, &names, &Action::Rollback(body)).await
}

/// Scales a service. The next deployment resets the count to that in the Compose files. Requires the
/// operator role.
#[utoipa::path(post, path = "/services/{project}/{service}/scale", operation_id = "scale_service", tag = "services",
    request_body = Scale,
    params(("project" = String, Path, description = "The project's name."),
        ("service" = String, Path, description = "The service's name.")),
    responses((status = CREATED, description = "The deployment has started.",
        body = hosting_api::services::Deployment),
        (status = NO_CONTENT, description = "The service already has that replica count.")))]
pub(super) async fn scale(
    State(context): State<Context>,
    caller: Caller,
    dry_run: DryRun,
    PathParams(names): PathParams<(String, String)>,
    Body(body): Body<Scale>,
) -> Response {
    change(&context, &caller, dry_run, &names, &Action::Scale(body.replicas)).await
}

/// Replaces the replicas of a service with new ones of the same release. Requires the operator role.
#[utoipa::path(post, path = "/services/{project}/{service}/restart", operation_id = "restart_service", tag = "services",
    params(("project" = String, Path, description = "The project's name."),
        ("service" = String, Path, description = "The service's name.")),
    responses((status = CREATED, description = "The deployment has started.",
        body = hosting_api::services::Deployment)))]
pub(super) async fn restart(
    State(context): State<Context>,
    caller: Caller,
    dry_run: DryRun,
    PathParams(names): PathParams<(String, String)>,
) -> Response {
    change(&context, &caller, dry_run, &names, &Action::Restart).await
}

/// Stops a service and keeps its volumes. The next deployment of the project starts it again. Requires the
/// operator role.
#[utoipa::path(post, path = "/services/{project}/{service}/stop", operation_id = "stop_service", tag = "services",
    params(("project" = String, Path, description = "The project's name."),
        ("service" = String, Path, description = "The service's name.")),
    responses((status = CREATED, description = "The deployment has started.",
        body = hosting_api::services::Deployment),
        (status = NO_CONTENT, description = "The service is already stopped.")))]
pub(super) async fn stop(
    State(context): State<Context>,
    caller: Caller,
    dry_run: DryRun,
    PathParams(names): PathParams<(String, String)>,
) -> Response {
    change(&context, &caller, dry_run, &names, &Action::Stop).await
}

/// Starts a stopped service with as many replicas as it last had. Requires the operator role.
#[utoipa::path(post, path = "/services/{project}/{service}/start", operation_id = "start_service", tag = "services",
    params(("project" = String, Path, description = "The project's name."),
        ("service" = String, Path, description = "The service's name.")),
    responses((status = CREATED, description = "The deployment has started.",
        body = hosting_api::services::Deployment),
        (status = NO_CONTENT, description = "The service is not stopped.")))]
pub(super) async fn start(
    State(context): State<Context>,
    caller: Caller,
    dry_run: DryRun,
    PathParams(names): PathParams<(String, String)>,
) -> Response {
    change(&context, &caller, dry_run, &names, &Action::Start).await
}

/// Removes a service and keeps its volumes. Requires the operator role.
#[utoipa::path(delete, path = "/services/{project}/{service}", operation_id = "remove_service", tag = "services",
    params(("project" = String, Path, description = "The project's name."),
        ("service" = String, Path, description = "The service's name.")),
    responses((status = CREATED, description = "The service's replicas are stopping.",
        body = hosting_api::services::Deployment)))]
pub(super) async fn remove(
    State(context): State<Context>,
    caller: Caller,
    dry_run: DryRun,
    PathParams(names): PathParams<(String, String)>,
) -> Response {
    change(&context, &caller, dry_run, &names, &Action::Remove).await
}

/// A change to one service that needs no Compose files.
enum Action {
    Rollback(Rollback),
    Scale(u32),
    Restart,
    Stop,
    Start,
    Remove,
}

impl Action {
    async fn plan(
        &self,
        services: &Services,
        project: &str,
        name: &str,
    ) -> Result<DeploymentPlan, DeployError> {
        let (plan, summary) = match self {
            Self::Rollback(body) => return services.plan_rollback(project, name, body.to).await,
            Self::Scale(count) => (
                services.plan_scale(project, name, *count).await?,
                format!("Scale {project}/{name} to {count}."),
            ),
            Self::Restart => {
                (services.plan_restart(project, name).await?, format!("Restart {project}/{name}."))
            }
            Self::Stop => (
                services.plan_stop(project, name).await?,
                format!("Stop {project}/{name} until it is started or deployed again."),
            ),
            Self::Start => (services.plan_start(project, name).await?, format!("Start {project}/{name}.")),
            Self::Remove => (
                services.plan_removal(project, Some(name)).await?,
                format!(
                    "Remove {project}/{name}. The next deployment recreates it if it is still in the Compose files."
                ),
            ),
        };
        Ok(plan.with_summary(summary))
    }

    /// The audit action and the deployment's message.
    fn describe(&self, name: &str) -> (&'static str, String) {
        match self {
            Self::Rollback(body) if body.message.is_empty() => ("service.rollback", "roll back".to_owned()),
            Self::Rollback(body) => ("service.rollback", body.message.clone()),
            Self::Scale(count) => ("service.scale", format!("scale {name} to {count}")),
            Self::Restart => ("service.restart", format!("restart {name}")),
            Self::Stop => ("service.stop", format!("stop {name}")),
            Self::Start => ("service.start", format!("start {name}")),
            Self::Remove => ("service.remove", format!("remove {name}")),
        }
    }
}

/// Plans an action and, unless it is a dry run, starts its deployment.
async fn change(
    context: &Context,
    caller: &Caller,
    DryRun(dry_run): DryRun,
    (project, name): &(String, String),
    action: &Action,
) -> Response {
    retry_on_conflict(|| async move {
        caller.require(Role::Operator)?;
        let plan = action.plan(&context.services, project, name).await?;
        if !matches!(action, Action::Stop | Action::Remove) {
            require_own_hosts(context, caller, &plan).await?;
        }
        if dry_run {
            return Ok(preview(plan.to_api()));
        }
        let (audited, message) = action.describe(name);
        let entry = caller.entry(audited, format!("service/{project}/{name}"));
        let deployment = context.services.start_planned(&plan, &caller.name(), &message, &entry).await?;
        deployment_response(context, deployment).await
    })
    .await
}

/// Checks that a plan uses only the caller's hosts. A release that was deployed without a scope is not limited to them.
pub async fn require_own_hosts(
    context: &Context,
    caller: &Caller,
    plan: &DeploymentPlan,
) -> Result<(), ApiError> {
    crate::context::scope::check_planned_domains(context, caller, plan).await?;
    let growing = plan.planned.iter().filter(|planned| caller.scope().is_some() && planned.after() > 0);
    let names: Vec<String> = growing.flat_map(|planned| planned.hosts.clone()).collect();
    for name in names {
        if !context
            .store
            .host(name)
            .await?
            .is_some_and(|host| crate::context::scope::may_place(caller, &host))
        {
            return Err(ApiError::forbidden(
                "this release would run on a host outside your scope; deploy the project first",
            ));
        }
    }
    Ok(())
}

/// Loads a service and its project.
pub(crate) async fn find_service(
    context: &Context,
    project: &str,
    name: &str,
) -> Result<(ProjectSnapshot, hosting_model::hosting::Service), ApiError> {
    let snapshot = find(context, project).await?;
    let service = snapshot.service(name).cloned();
    let service =
        service.ok_or_else(|| ApiError::not_found(format!("there is no service {project}/{name}")))?;
    Ok((snapshot, service))
}
