//! The Docker Compose projects of a host, and what an adopted project uses in place.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::State;
use host_proto::desired::is_sha256;
use hosting_api::adoption::{Adoption, ComposeProject, ComposeProjectList};
use hosting_model::service::bind;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::PathParam;

use crate::context::Context;

/// Lists the projects that Docker Compose created on a host.
#[utoipa::path(get, path = "/hosts/{host}/compose-projects", operation_id = "list_compose_projects", tag = "hosts",
    params(("host" = String, Path, description = "The host's name or id.")),
    responses((status = OK, description = "The projects, sorted by name.", body = ComposeProjectList)))]
pub(super) async fn compose_projects(
    State(context): State<Context>,
    _: Caller,
    PathParam(name): PathParam,
) -> Result<Json<ComposeProjectList>, ApiError> {
    let host = crate::context::find_host(&context, &name).await?;
    let load = context.store.host_loads(Some(vec![host.id.clone()]), false).await?.pop();
    let inventory = load.and_then(|load| load.inventory).unwrap_or_default();
    let projects = context.store.projects_on(host.id.clone()).await?;
    let names: BTreeSet<&String> = inventory
        .containers
        .iter()
        .flat_map(|container| &container.compose)
        .map(|labels| &labels.project)
        .collect();
    let mut list = ComposeProjectList::default();
    for name in names {
        let containers = inventory.project_containers(name);
        let volumes = containers
            .clone()
            .flat_map(|(container, _)| &container.mounts)
            .filter_map(|mount| mount.storage.volume.clone());
        let adopter = projects.iter().find(|snapshot| {
            snapshot
                .adoption
                .as_ref()
                .is_some_and(|adoption| adoption.host_id == host.id && adoption.compose_project == *name)
        });
        let mut project = ComposeProject::default();
        project.name.clone_from(name);
        project.directory =
            containers.clone().map(|(_, labels)| labels.directory.clone()).max().unwrap_or_default();
        project.running = containers.clone().filter(|(container, _)| container.running).count();
        project.volumes =
            Vec::from_iter(volumes.filter(|volume| !is_sha256(volume)).collect::<BTreeSet<_>>());
        project.containers =
            Vec::from_iter(containers.map(|(container, _)| container.name.clone()).collect::<BTreeSet<_>>());
        project.adopted_as = adopter.map(|snapshot| snapshot.project.name.clone());
        list.items.push(project);
    }
    Ok(Json(list))
}

/// Shows which relative bind mounts of a project are used in place on the host that it was adopted on.
#[utoipa::path(get, path = "/projects/{project}/adoption", operation_id = "show_adoption", tag = "services",
    params(("project" = String, Path, description = "The project's name.")),
    responses((status = OK, description = "The host and the paths.", body = Adoption)))]
pub(super) async fn show(
    State(context): State<Context>,
    _: Caller,
    PathParam(name): PathParam,
) -> Result<Json<Adoption>, ApiError> {
    let mut response = Adoption::default();
    if let Some(adoption) = super::projects::find(&context, &name).await?.adoption {
        response.host = context.store.host(adoption.host_id.as_str()).await?.map(|host| host.name);
        response.paths = adoption.paths.keys().map(|path| bind::relative_path(path)).collect();
    }
    Ok(Json(response))
}
