//! /api/v1/images: list, delete and prune.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use hosting_api::registry::{Image, ImageList, PruneImages, PrunedImages};
use hosting_store::registry::RetentionPolicy;
use model::Role;
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, Parameters};
use server_base::routes;
use store::StoreError;
use utoipa_axum::router::OpenApiRouter;

use super::auth::can_see_repository;
use super::manifests::format_reference;
use crate::Context;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(list, delete)).routes(routes!(prune))
}

/// Lists the images in the built-in registry.
#[utoipa::path(get, path = "/images", operation_id = "list_images", tag = "services",
    responses((status = OK, description = "The images.", body = ImageList)))]
async fn list(State(context): State<Context>, caller: Caller) -> Result<Json<ImageList>, ApiError> {
    let catalog = context.store.registry_catalog().await?;
    let children: BTreeSet<_> = catalog
        .manifests
        .iter()
        .flat_map(|((name, _), it)| it.children.iter().map(move |child| (name, child)))
        .collect();
    let mut visible: Vec<_> = catalog.manifests.iter().collect();
    visible.retain(|((name, digest), it)| {
        !it.tags.is_empty() || !it.releases.is_empty() || !children.contains(&(name, digest))
    });
    visible.retain(|((name, _), _)| can_see_repository(&caller, name));
    let size_bytes = match caller.scope() {
        Some(_) => visible.iter().map(|(key, _)| catalog.size_of(key)).sum(),
        None => catalog.blobs.values().map(|(size, _)| size).sum(),
    };
    visible.sort_by_key(|((name, _), it)| (name, std::cmp::Reverse(it.pushed_at)));
    let items = visible.into_iter().map(|(key, it)| Image {
        repository: key.0.clone(),
        digest: key.1.clone(),
        tags: it.tags.clone(),
        size_bytes: catalog.size_of(key),
        pushed_by: it.pushed_by.clone(),
        pushed_at: clock::rfc3339(it.pushed_at),
        releases: it
            .releases
            .iter()
            .map(|it| it.release.clone())
            .filter(|it| caller.can_access_project(it.split('/').next().unwrap_or_default()))
            .collect(),
    });
    Ok(Json(ImageList { address: context.public_authority(), size_bytes, items: items.collect() }))
}

/// Deletes a tag, or a manifest with its tags, unless a release needs it. Requires the operator role.
#[utoipa::path(delete, path = "/images", operation_id = "delete_image", tag = "services",
    params(("reference" = String, Query, description = "`REPOSITORY:TAG` or `REPOSITORY@DIGEST`.")),
    responses((status = NO_CONTENT, description = "Deleted. Garbage collection frees the layers.")))]
async fn delete(
    State(context): State<Context>,
    caller: Caller,
    query: Parameters,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    let image = query.only(&["reference"])?.get("reference").and_then(super::path::parse);
    let image = image.ok_or_else(|| {
        ApiError::parameter("reference", "name an image as REPOSITORY:TAG or REPOSITORY@DIGEST")
    })?;
    delete_reference(
        &context,
        &caller,
        image.repository(),
        image.digest().or(image.tag()).unwrap_or_default(),
    )
    .await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn delete_reference(
    context: &Context,
    caller: &Caller,
    name: &str,
    reference: &str,
) -> Result<(), ApiError> {
    let image = format_reference(name, reference);
    if !can_see_repository(caller, name) {
        return Err(ApiError::not_found(format!("image {image} not found")));
    }
    let entry = caller.entry("image.delete", format!("image/{image}"));
    match context.store.delete_image(name.to_owned(), reference.to_owned(), entry).await {
        Ok(users) if users.is_empty() => Ok(()),
        Ok(users) => Err(ApiError::conflict(format!(
            "{image} is needed by {}; to delete the images of old releases, run muster images prune --keep-releases N",
            users.join(", ")
        ))),
        Err(StoreError::Missing(_)) => Err(ApiError::not_found(format!("image {image} not found"))),
        Err(error) => Err(error.into()),
    }
}

/// Collects garbage in the built-in registry. Requires the admin role.
#[utoipa::path(post, path = "/images/prune", operation_id = "prune_images", tag = "services",
    request_body = PruneImages,
    responses((status = OK, description = "What was deleted.", body = PrunedImages)))]
async fn prune(
    State(context): State<Context>,
    caller: Caller,
    Body(request): Body<PruneImages>,
) -> Result<Json<PrunedImages>, ApiError> {
    caller.require(Role::Admin)?;
    let grace = request.older_than_seconds.map_or(super::GRACE, Duration::from_secs);
    let keep = RetentionPolicy { since: clock::now().before(grace), releases: request.keep_releases };
    let entry = (!request.dry_run).then(|| caller.entry("image.prune", "images"));
    let garbage = super::collect(&context, keep, entry).await?;
    Ok(Json(PrunedImages {
        manifests: garbage.manifests.iter().map(|(name, digest)| format_reference(name, digest)).collect(),
        freed_bytes: garbage.size_bytes,
    }))
}
