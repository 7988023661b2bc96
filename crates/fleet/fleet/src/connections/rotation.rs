//! Rotation of an enrolment token. Its successor is stored before it is offered (CONN-12), and both work until an
//! operator revokes one.

use fleet_api::connections::{RotatedToken, TokenRotation};
use fleet_core::peers::Notice;
use fleet_model::states::RotationState;
use model::{CredentialId, EnrolmentToken};
use server_base::clock::rfc3339;
use server_base::http::problem::ApiError;
use store::{AuditEntry, StoreError};

use crate::context::Context;

/// Creates the successor and offers it to every agent that connects with the old token.
pub(super) async fn start(
    context: &Context,
    old: CredentialId,
    entry: AuditEntry,
) -> Result<RotatedToken, ApiError> {
    let change = context.configs.begin_change().await;
    if context.store.credential(old).await?.is_none() {
        return Err(ApiError::not_found(format!(
            "enrolment token {old} not found; see `muster tokens list`"
        )));
    }
    let token = server_base::random::bytes()
        .map(EnrolmentToken::from_random)
        .map_err(|error| ApiError::internal(&error))?;
    let sealed = context.sealer.seal(&fleet_store::TokenRotation::sealed_as(old), token.as_str().as_bytes());
    let sealed = sealed.map_err(|error| ApiError::internal(&error))?;
    let new = context.store.rotate_token(old, token.hash(), sealed, entry).await?.ok_or_else(|| {
        ApiError::conflict(format!(
            "token {old} is revoked or part of a running rotation; see `muster connections rotations`"
        ))
    })?;
    let credential = context.store.credential(new).await?.ok_or(StoreError::Missing("the new token"))?;
    context.credentials.add(token.hash(), &credential);
    // Every server must accept the token before any agent is offered it.
    let peers = &context.server.handler().peers;
    peers.publish(Notice::Tokens);
    peers.wait_for_catch_up().await;
    context.configs.reload(&context.server, change).await?;
    let rotation = list(context).await?.into_iter().find(|one| one.new_token == new.to_string());
    Ok(RotatedToken {
        token: token.as_str().to_owned(),
        rotation: rotation.ok_or(StoreError::Missing("the rotation"))?,
    })
}

/// All rotations with their progress.
pub(super) async fn list(context: &Context) -> Result<Vec<TokenRotation>, StoreError> {
    let rotations = context.store.token_rotations().await?.into_iter().map(|rotation| TokenRotation {
        old_token: rotation.old.to_string(),
        new_token: rotation.new.to_string(),
        state: match (rotation.sealed, rotation.cancelled) {
            (Some(_), _) => RotationState::Rotating,
            (None, true) => RotationState::Cancelled,
            (None, false) => RotationState::Done,
        }
        .into(),
        label: rotation.label,
        started_at: rfc3339(rotation.started_at),
        moved: rotation.moved,
        remaining: rotation.remaining,
        remaining_offline: rotation.offline,
        remaining_incapable: rotation.incapable,
    });
    Ok(rotations.collect())
}
