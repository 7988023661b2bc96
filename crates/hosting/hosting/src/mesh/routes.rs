//! Routes for the health of the mesh and a host's endpoint and MTU overrides.

use std::net::SocketAddr;

use axum::Json;
use axum::extract::State;
use host_proto::mesh::{MAX_MTU, MIN_MTU, PORT};
use hosting_api::mesh::{Mesh, MeshSettings};
use model::Role;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, Parameters, PathParam};
use server_base::routes;
use store::StoreError;
use utoipa_axum::router::OpenApiRouter;

use crate::context::Context;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(show)).routes(routes!(set))
}

/// Shows the health of the tunnels between hosts.
#[utoipa::path(get, path = "/mesh", operation_id = "show_mesh", tag = "hosts",
    params(("host" = Option<String>, Query, description = "Only the host with this name or id."),
        ("links" = Option<bool>, Query, description = "With `false`, tunnels are counted but not listed.")),
    responses((status = OK, description = "Every host with its tunnels.", body = Mesh)))]
async fn show(
    State(context): State<Context>,
    _: Caller,
    parameters: Parameters,
) -> Result<Json<Mesh>, ApiError> {
    let with_links = parameters.parse("links", "true or false", |it| it.parse().ok())?.unwrap_or(true);
    Ok(Json(super::health(&context.services, parameters.get("host"), with_links).await?))
}

/// Overrides a host's detected endpoint and MTU. Requires the operator role.
#[utoipa::path(put, path = "/mesh/hosts/{host}", operation_id = "set_mesh_settings", tag = "hosts",
    request_body = MeshSettings, params(("host" = String, Path, description = "The host's name or id.")),
    responses((status = OK, description = "The stored settings.", body = MeshSettings)))]
async fn set(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    Body(body): Body<MeshSettings>,
) -> Result<Json<MeshSettings>, ApiError> {
    caller.require(Role::Operator)?;
    let host = context.store.host(name).await?.ok_or(StoreError::Missing("host"))?;
    if body.mtu.is_some_and(|it| !(MIN_MTU..=MAX_MTU).contains(&it)) {
        let text = format!("the MTU must be between {MIN_MTU} and {MAX_MTU}");
        return Err(ApiError::unprocessable(Some("mtu".to_owned()), text));
    }
    let settings = hosting_model::hosting::MeshSettings {
        endpoint: body.endpoint.as_deref().map(endpoint).transpose()?,
        mtu: body.mtu,
    };
    let entry = caller.entry("host.mesh", format!("host/{}", host.name));
    context.store.set_mesh_settings(host.id.clone(), settings, entry).await?;
    context.services.topology.invalidate();
    context.hub.hosts_changed([host.id.to_string()]);
    Ok(Json(super::settings_json(settings)))
}

fn endpoint(text: &str) -> Result<SocketAddr, ApiError> {
    let parsed = text.parse().or_else(|_| text.parse().map(|ip| SocketAddr::new(ip, PORT))).ok();
    let is_usable = |it: &SocketAddr| {
        it.port() != 0 && !(it.ip().is_unspecified() || it.ip().is_loopback() || it.ip().is_multicast())
    };
    parsed.filter(is_usable).ok_or_else(|| {
        let text = format!(
            "the endpoint must be an IP address that other hosts can reach, such as 203.0.113.7:{PORT}"
        );
        ApiError::unprocessable(Some("endpoint".to_owned()), text)
    })
}
