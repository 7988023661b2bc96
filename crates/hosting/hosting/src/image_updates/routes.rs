//! Lists, checks and deploys the image updates of a project.

use axum::Json;
use axum::extract::State;
use axum::response::Response;
use hosting_api::services::image_updates::{ImageUpdate, ImageUpdateList, UpdateImages};
use hosting_core::services::deploy::PlanRefusal;
use hosting_model::hosting::ProjectSnapshot;
use hosting_model::service::image_update::Check;
use model::Role;
use server_base::clock::rfc3339;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

use super::{ACTION, message, tracked};
use crate::context::Context;
use crate::context::plans::{DryRun, preview, retry_on_conflict, with_plan};
use crate::context::scope::require_no_host_access;
use crate::services::actions::require_own_hosts;
use crate::services::{deployment_response, find};

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(list)).merge(with_plan(routes!(update))).routes(routes!(check))
}

/// Compares each service's image with the latest check of its tag.
#[utoipa::path(get, path = "/projects/{project}/image-updates", operation_id = "list_image_updates", tag = "services",
    params(("project" = String, Path, description = "The project's name.")),
    responses((status = OK, description = "The services that are not stopped.", body = ImageUpdateList)))]
async fn list(
    State(context): State<Context>,
    _: Caller,
    PathParam(project): PathParam,
) -> Result<Json<ImageUpdateList>, ApiError> {
    let world = find(&context, &project).await?;
    Ok(view(&world, &context.store.image_checks(world.project.id.clone()).await?))
}

/// Looks up all tags of a project in their registries. Requires the operator role.
#[utoipa::path(post, path = "/projects/{project}/image-updates/check", operation_id = "check_images", tag = "services",
    params(("project" = String, Path, description = "The project's name.")),
    responses((status = OK, description = "The services that are not stopped.", body = ImageUpdateList)))]
async fn check(
    State(context): State<Context>,
    caller: Caller,
    PathParam(project): PathParam,
) -> Result<Json<ImageUpdateList>, ApiError> {
    caller.require(Role::Operator)?;
    let world = find(&context, &project).await?;
    // The deployment could pull a newer image than this check finds, and the older digest would then look like an
    // update.
    if let Some(deployment) = &world.deployment {
        return Err(ApiError::conflict(format!(
            "deployment {} is in progress; check again when it has finished",
            deployment.id.0
        )));
    }
    Ok(view(&world, &crate::image_updates::check_images(&context.services, &world, |_| true).await?))
}

/// Deploys the digests that the latest check found. Requires the operator role.
#[utoipa::path(post, path = "/projects/{project}/image-updates", operation_id = "update_images", tag = "services",
    request_body = UpdateImages, params(("project" = String, Path, description = "The project's name.")),
    responses((status = CREATED, description = "The deployment has started.", body = hosting_api::services::Deployment),
        (status = NO_CONTENT, description = "No service was named.")))]
async fn update(
    State(context): State<Context>,
    caller: Caller,
    DryRun(dry_run): DryRun,
    PathParam(project): PathParam,
    Body(body): Body<UpdateImages>,
) -> Response {
    retry_on_conflict(|| try_update(&context, &caller, dry_run, &project, &body)).await
}

async fn try_update(
    context: &Context,
    caller: &Caller,
    dry_run: bool,
    project: &str,
    body: &UpdateImages,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    let world = find(context, project).await?;
    require_no_host_access(&context.store, caller, &world.project.name).await?;
    let checks = context.store.image_checks(world.project.id.clone()).await?;
    let mut chosen = tracked(&world, &checks);
    chosen.retain(|(service, tracked)| {
        tracked.available().is_some() && tracked.available() == body.digests.get(&service.name)
    });
    if let Some(name) =
        body.digests.keys().find(|name| chosen.iter().all(|(service, _)| service.name != **name))
    {
        return Err(ApiError::conflict(format!(
            "that update is not available for {name:.100}; check the images again"
        )));
    }
    let mut plan = context.services.plan_image_update(&world, &chosen).await?;
    // Scripts run this to follow a tag, which is no consent to losing data.
    plan.refusals.extend(plan.destructive.iter().cloned().map(PlanRefusal::Destructive));
    require_own_hosts(context, caller, &plan).await?;
    if dry_run {
        return Ok(preview(
            plan.with_summary(format!("Update the images of {}.", world.project.name)).to_api(),
        ));
    }
    let entry = caller.entry(ACTION, format!("project/{}", world.project.name));
    deployment_response(
        context,
        context.services.start_planned(&plan, &caller.name(), &message(&plan), &entry).await?,
    )
    .await
}

fn view(world: &ProjectSnapshot, checks: &[Check]) -> Json<ImageUpdateList> {
    let mut list = ImageUpdateList::default();
    for (service, image) in tracked(world, checks) {
        let spec = &image.release.spec;
        list.items.push(ImageUpdate {
            service: service.name.clone(),
            image: spec.container.image.short(),
            action: spec.image_updates.action.into(),
            state: image.state().into(),
            running: image.running().cloned(),
            available: image.available().cloned(),
            error: image.check.and_then(|check| check.result.clone().err()),
            checked_at: image.check.map(|check| rfc3339(check.at)),
        });
    }
    Json(list)
}
