//! /api/v1/attestation: the trust anchor, and the keys and names that messages to agents are signed with.

use axum::Json;
use axum::extract::State;
use fleet_api::attestation::{AttestationStatus, NewSigningChain, NewSigningName};
use fleet_core::attestation::changes::{self, Change, ChangeError};
use fleet_core::attestation::{self, Keys, KeysError};
use model::Role;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, Parameters, PathParam};
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

use crate::context::Context;

type Status = Result<Json<AttestationStatus>, ApiError>;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(show))
        .routes(routes!(add_name))
        .routes(routes!(remove_name))
        .routes(routes!(import))
        .routes(routes!(reset))
}

/// Shows the trust anchor and the signing certificate.
#[utoipa::path(get, path = "/attestation", operation_id = "show_attestation", tag = "trust",
    responses((status = OK, description = "The status.", body = AttestationStatus)))]
async fn show(State(context): State<Context>, _: Caller) -> Status {
    Ok(Json(attestation::status(&context.server).await?))
}

/// Adds a name that agents connect to, such as a gateway's, to the signing certificate. Requires the admin role.
#[utoipa::path(post, path = "/attestation/names", operation_id = "add_signing_name", tag = "trust",
    request_body = NewSigningName, responses((status = OK, description = "The new status.", body = AttestationStatus)))]
async fn add_name(State(context): State<Context>, caller: Caller, Body(new): Body<NewSigningName>) -> Status {
    caller.require(Role::Admin)?;
    apply(&context, &caller, "attestation.add-name", Change::AddName(host_name(&new.name)?)).await
}

/// Removes an added name from the signing certificate. Requires the admin role.
#[utoipa::path(delete, path = "/attestation/names/{name}", operation_id = "remove_signing_name", tag = "trust",
    params(("name" = String, Path, description = "The DNS name or IP address.")),
    responses((status = OK, description = "The new status.", body = AttestationStatus)))]
async fn remove_name(State(context): State<Context>, caller: Caller, PathParam(name): PathParam) -> Status {
    caller.require(Role::Admin)?;
    apply(&context, &caller, "attestation.remove-name", Change::RemoveName(host_name(&name)?)).await
}

/// Signs with a chain from another root, or renews that chain. Requires the admin role.
#[utoipa::path(post, path = "/attestation/chain", operation_id = "import_signing_chain", tag = "trust",
    request_body = NewSigningChain, responses((status = OK, description = "The new status.", body = AttestationStatus)))]
async fn import(State(context): State<Context>, caller: Caller, Body(new): Body<NewSigningChain>) -> Status {
    caller.require(Role::Admin)?;
    let keys = Keys::import(&new.root, &new.chain, new.key).map_err(|error| invalid_keys(&error))?;
    apply(&context, &caller, "attestation.import", Change::SetKeys { keys: Some(keys), force: new.force })
        .await
}

/// Deletes the imported chain and its key, and signs with the built-in root again. Requires the admin role.
#[utoipa::path(delete, path = "/attestation/chain", operation_id = "reset_signing_chain", tag = "trust",
    params(("force" = Option<bool>, Query, description = "Delete it even if agents may then refuse the server.")),
    responses((status = OK, description = "The new status.", body = AttestationStatus)))]
async fn reset(State(context): State<Context>, caller: Caller, parameters: Parameters) -> Status {
    caller.require(Role::Admin)?;
    let force = parameters.only(&["force"])?.parse("force", "true or false", |text| text.parse().ok())?;
    apply(
        &context,
        &caller,
        "attestation.reset",
        Change::SetKeys { keys: None, force: force.unwrap_or(false) },
    )
    .await
}

fn host_name(text: &str) -> Result<String, ApiError> {
    attestation::normalize_name(text).ok_or_else(|| {
        ApiError::parameter(
            "name",
            "expected a DNS name or an IP address, without a scheme, port or wildcard",
        )
    })
}

async fn apply(context: &Context, caller: &Caller, action: &'static str, change: Change) -> Status {
    match changes::apply(&context.server, change, caller.entry(action, "attestation")).await {
        Ok(()) => Ok(Json(attestation::status(&context.server).await?)),
        Err(ChangeError::Store(error)) => Err(error.into()),
        Err(ChangeError::Keys(error)) => Err(invalid_keys(&error)),
        Err(error @ ChangeError::UnknownName(_)) => Err(ApiError::not_found(error.to_string())),
        Err(error) => Err(ApiError::conflict(error.to_string())),
    }
}

fn invalid_keys(error: &KeysError) -> ApiError {
    let field = match error {
        KeysError::Seal(error) => return ApiError::internal(error),
        KeysError::Root(_) => "root",
        KeysError::Key | KeysError::Mismatch => "key",
        KeysError::NotCertificates | KeysError::Chain(_) | KeysError::Issue(_) => "chain",
    };
    ApiError::unprocessable(Some(field.to_owned()), error.to_string())
}
