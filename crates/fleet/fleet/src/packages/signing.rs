//! What the console needs to sign packages in the browser: the team's public key, and a signature for a stored file.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use base64::prelude::{BASE64_STANDARD, Engine};
use fleet_api::packages::{MAX_SIGNATURE_BYTES, PackageKey, PackageSignature};
use fleet_model::assignment::slot::PACKAGE_PREFIX;
use model::Role;
use serde_json::json;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParams};
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

use crate::context::Context;

pub(crate) const KEY_SETTING: &str = "package_key";
/// The algorithm, the key's ID and an Ed25519 key.
const KEY_BYTES: usize = 2 + 8 + 32;

pub(super) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(show_key, set_key)).routes(routes!(sign))
}

/// Shows the public key for new supervisors.
#[utoipa::path(get, path = "/package-key", operation_id = "show_package_key", tag = "packages",
    responses((status = OK, description = "The key.", body = PackageKey)))]
async fn show_key(State(context): State<Context>, _: Caller) -> Result<Json<PackageKey>, ApiError> {
    let public_key = context.store.setting(KEY_SETTING).await?.filter(|key| !key.is_empty());
    Ok(Json(PackageKey { public_key }))
}

/// Sets the public key for new supervisors. Installed ones keep theirs. Requires the admin role.
#[utoipa::path(put, path = "/package-key", operation_id = "set_package_key", tag = "packages",
    request_body = PackageKey, responses((status = NO_CONTENT, description = "Set.")))]
async fn set_key(
    State(context): State<Context>,
    caller: Caller,
    Body(key): Body<PackageKey>,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Admin)?;
    let is_key = |text: &str| {
        BASE64_STANDARD.decode(text).is_ok_and(|it| it.len() == KEY_BYTES && it.starts_with(b"Ed"))
    };
    if !key.public_key.as_deref().is_none_or(is_key) {
        let detail = "invalid minisign public key; give the second line of minisign.pub";
        return Err(ApiError::unprocessable(Some("public_key".to_owned()), detail));
    }
    context
        .store
        .record_action(caller.entry("package.set-key", "package-key").with(None, Some(json!(key))))
        .await?;
    context.store.put_setting(KEY_SETTING, key.public_key.unwrap_or_default()).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Adds or replaces the signature of an uploaded file. Requires the operator role.
#[utoipa::path(put, path = "/packages/{name}/versions/{version}/signature", operation_id = "sign_package",
    tag = "packages", request_body = PackageSignature,
    params(("name" = String, Path, description = "Package name."),
        ("version" = String, Path, description = "Package version.")),
    responses((status = NO_CONTENT, description = "Stored.")))]
async fn sign(
    State(context): State<Context>,
    caller: Caller,
    PathParams((name, version)): PathParams<(String, String)>,
    Body(body): Body<PackageSignature>,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    let PackageSignature { platform, signature } = body;
    if !(1..=MAX_SIGNATURE_BYTES).contains(&signature.len()) {
        return Err(ApiError::unprocessable(
            Some("signature".to_owned()),
            "a signature has 1 byte to 32 KiB",
        ));
    }
    let platform = super::routes::parse_platform(&platform).unwrap_or(platform);
    let change = context.configs.begin_change().await;
    let plan = context.configs.plan();
    let row =
        plan.catalogue.package(&name).find(|it| it.file.version == version && it.file.platform == platform);
    let mut file = row.ok_or_else(|| super::not_found(&format!("{name} {version} {platform}")))?.file.clone();
    file.signature = signature.into_bytes();
    let object = format!("{PACKAGE_PREFIX}{name}");
    let details = json!({ "version": version, "platform": platform, "sha256": file.sha256 });
    context
        .store
        .put_package_file(file, caller.entry("package.sign", &object).with(None, Some(details)))
        .await?;
    context.configs.reload(&context.server, change).await?;
    context.hub.configs_changed([object]);
    Ok(StatusCode::NO_CONTENT)
}
