//! /api/v1/registry-grants: which hosts and projects get each registry credential.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::State;
use hosting_api::registry::{RegistryGrant as GrantJson, RegistryGrantChange, RegistryGrantList};
use hosting_model::hosting::RegistryGrant;
use model::Role;
use serde_json::json;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};

use crate::context::Context;

/// Lists the hosts and projects that get each registry credential.
#[utoipa::path(get, path = "/registry-grants", operation_id = "list_registry_grants", tag = "services",
    responses((status = OK, description = "The grants, sorted by registry.", body = RegistryGrantList)))]
pub(super) async fn list(
    State(context): State<Context>,
    _: Caller,
) -> Result<Json<RegistryGrantList>, ApiError> {
    let list = RegistryGrantList { items: load_grants(&context).await? };
    Ok(Json(list))
}

/// Sets the hosts and projects that get a registry credential. Requires the admin role.
#[utoipa::path(patch, path = "/registry-grants/{registry}", operation_id = "change_registry_grant", tag = "services",
    request_body = RegistryGrantChange, params(("registry" = String, Path, description = "Host and port.")),
    responses((status = OK, description = "The updated grant.", body = GrantJson)))]
pub(super) async fn change(
    State(context): State<Context>,
    caller: Caller,
    PathParam(registry): PathParam,
    Body(change): Body<RegistryGrantChange>,
) -> Result<Json<GrantJson>, ApiError> {
    caller.require(Role::Admin)?;
    let invalid = |field: &str, text: String| ApiError::unprocessable(Some(field.to_owned()), text);
    let known = context.store.hosts().await?;
    let host_id = |name: &String| match known
        .iter()
        .find(|host| host.name == *name || host.id.as_str() == name)
    {
        _ if [RegistryGrant::ALL, RegistryGrant::ADMIN].contains(&name.as_str()) => Ok(name.clone()),
        Some(host) => Ok(host.id.to_string()),
        None => Err(invalid("hosts", format!("host {name:?} not found; use a host name, @admin or @all"))),
    };
    let is_group = |name: &str| [RegistryGrant::ALL, RegistryGrant::UNSCOPED].contains(&name);
    let project = |name: &String| match is_group(name) || hosting_model::service::is_name(name) {
        true => Ok(name.clone()),
        false => Err(invalid(
            "projects",
            format!("invalid project {name:?}; use a project name, @unscoped or @all"),
        )),
    };
    let hosts =
        change.hosts.as_ref().map(|names| names.iter().map(host_id).collect::<Result<BTreeSet<_>, _>>());
    let projects =
        change.projects.as_ref().map(|names| names.iter().map(project).collect::<Result<BTreeSet<_>, _>>());
    let (hosts, projects) = (hosts.transpose()?, projects.transpose()?);
    let missing =
        || ApiError::not_found(format!("no credential found for {registry}; see muster registries set"));
    let current = async || {
        load_grants(&context).await?.into_iter().find(|grant| grant.registry == registry).ok_or_else(missing)
    };
    let before = current().await?;
    let after = json!({
        "hosts": change.hosts.as_ref().unwrap_or(&before.hosts),
        "projects": change.projects.as_ref().unwrap_or(&before.projects),
    });
    let before = json!({ "hosts": before.hosts, "projects": before.projects });
    let entry =
        caller.entry("registry.grant", format!("registry/{registry}")).with(Some(before), Some(after));
    if !context.store.set_registry_grant(registry.clone(), hosts, projects, entry).await? {
        return Err(missing());
    }
    context.services.live.connected().iter().for_each(|host| context.services.live.state_changed(host));
    Ok(Json(current().await?))
}

/// Lists the grants, with the names of the hosts that still exist.
async fn load_grants(context: &Context) -> Result<Vec<GrantJson>, ApiError> {
    let hosts = context.store.hosts().await?;
    let grants = context.store.registry_grants().await?.grants.into_iter().map(|(registry, grant)| {
        let groups = grant.hosts.iter().filter(|entry| entry.starts_with('@'));
        let names = hosts.iter().filter(|host| grant.hosts.contains(host.id.as_str())).map(|host| &host.name);
        GrantJson {
            hosts: groups.chain(names).cloned().collect(),
            registry,
            projects: grant.projects.into_iter().collect(),
        }
    });
    Ok(grants.collect())
}
