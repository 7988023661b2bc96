//! The command that installs `muster supervisor`. It uses the script and binaries that hosts join with.

use axum::Json;
use axum::extract::State;
use hosting_api::supervisor::SupervisorInstall;
use model::Role;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;

use crate::context::Context;

/// Returns the command that installs the supervisor on a machine.
#[utoipa::path(get, path = "/supervisor/install", operation_id = "supervisor_install", tag = "agents",
    responses((status = OK, description = "The command.", body = SupervisorInstall)))]
pub(super) async fn install(
    State(context): State<Context>,
    caller: Caller,
) -> Result<Json<SupervisorInstall>, ApiError> {
    caller.require(Role::Viewer)?;
    let command = server_base::tasks::blocking(move || {
        let info = &context.info;
        let script = context.agents.command(&info.public_url, info.ca_pem.as_deref(), "--supervisor");
        // Over a WebSocket, changes reach the agent immediately instead of at its next poll.
        let endpoint = model::shell::quote(&info.opamp_endpoint.replacen("http", "ws", 1));
        format!("{script} --server {endpoint} --accept-remote-config")
    });
    Ok(Json(SupervisorInstall { command: command.await.map_err(|error| ApiError::internal(&error))? }))
}
