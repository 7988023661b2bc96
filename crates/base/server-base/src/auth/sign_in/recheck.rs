//! Periodically revalidates signed-in users with their refresh tokens. Security does not depend on this task: access
//! lapses unless it is confirmed.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use store::AuditEntry;
use store::accounts::sign_in::{Identity, IdentityCheck};

use super::OidcError;
use super::issuer::Issuers;
use super::provider::{Expect, OidcClient, REFRESH_TOKEN};
use crate::http::problem::ApiError;
use crate::{Context, clock};

const MAX_CONCURRENT: usize = 8;
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(30);

/// Runs on the leader until the server stops.
pub(crate) async fn run(context: Context) {
    let (issuers, mut changed) = (Issuers::default(), context.access_changed.subscribe());
    loop {
        let pause = check_due(&context, &issuers).await.unwrap_or_else(|error| {
            tracing::warn!("cannot check users with the identity provider: {}", error.detail());
            MAX_POLL_INTERVAL
        });
        // Settings changes also trigger `access_changed`.
        let _ = tokio::time::timeout(pause, changed.changed()).await;
    }
}

/// Checks the users that are due. Returns the delay until the next pass.
async fn check_due(context: &Context, issuers: &Issuers) -> Result<Duration, ApiError> {
    let Some(oidc) = OidcClient::load(context, issuers).await? else { return Ok(MAX_POLL_INTERVAL) };
    let (now, interval) = (clock::now(), oidc.provider.check_every);
    let pause = (interval / 10).min(MAX_POLL_INTERVAL);
    // Access ends by the wall clock, so downtime makes a check due too.
    let checked_by =
        now.before(interval - pause).max(clock::from_wall(clock::wall().before(interval - pause)));
    let due = context.store.sso_identities_due(checked_by, clock::wall()).await?;
    let checks: Vec<_> = due.iter().map(|identity| check(context, &oidc, identity)).collect();
    let results: Vec<_> = stream::iter(checks).buffer_unordered(MAX_CONCURRENT).collect().await;
    let failed: Vec<_> = results.into_iter().filter_map(Result::err).collect();
    if let Some(first) = failed.first() {
        tracing::warn!(
            users = failed.len(),
            "cannot check users with the identity provider: {}",
            first.detail()
        );
    }
    Ok(pause)
}

async fn check(context: &Context, oidc: &OidcClient<'_>, identity: &Identity) -> Result<(), ApiError> {
    let entry = AuditEntry::system(clock::now(), "user.change", "user");
    let token =
        context.sealer.open_ciphertext(REFRESH_TOKEN, identity.refresh_token.clone().unwrap_or_default());
    let token = String::from_utf8_lossy(&token.map_err(|error| ApiError::internal(&error))?).into_owned();
    let user_info =
        match oidc.request_tokens(&[("grant_type", "refresh_token"), ("refresh_token", &token)]).await {
            Ok(tokens) => {
                // Store the new token first: the old one is already invalid, even if the rest of the check fails.
                if let Some(next) = tokens.refresh_token.as_ref().filter(|next| **next != token) {
                    let sealed = context.sealer.seal(REFRESH_TOKEN, next.as_bytes());
                    let sealed = sealed.map_err(|error| ApiError::internal(&error))?.ciphertext;
                    context
                        .store
                        .record_sso_check(identity, IdentityCheck::Rotated(sealed), entry.clone())
                        .await?;
                }
                oidc.user_info(&tokens, Expect::Subject(&identity.subject)).await
            }
            Err(error) => Err(error),
        };
    let (outcome, result) = match user_info {
        Ok(user_info) => (IdentityCheck::Confirmed(user_info.groups.unwrap_or_default()), Ok(())),
        Err(OidcError::Revoked(reason)) => (IdentityCheck::Refused(reason), Ok(())),
        Err(error) => (IdentityCheck::Failed(error.to_string()), Err(error.into())),
    };
    if context.store.record_sso_check(identity, outcome, entry).await? {
        tracing::info!(user = %identity.name, "the identity provider changed the access of {}", identity.name);
        context.notify_access_changed();
    }
    result
}
