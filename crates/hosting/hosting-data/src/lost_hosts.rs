//! Keeps backups away from the hosts whose data is in doubt, until the recovery has checked them.

use host_proto::id::HostId;
use server_base::http::problem::ApiError;
use store::StoreError;

use crate::Context;

/// Whether a host may be a new machine with empty volumes, which must not become their latest backup.
pub(crate) async fn may_be_empty(context: &Context, host: &HostId) -> Result<bool, StoreError> {
    Ok(context.store.recovery_progress().await?.is_in_doubt(host))
}

/// Refuses a backup on a new machine whose lost volumes are not marked yet.
pub(crate) async fn require_checked(context: &Context, host: &HostId) -> Result<(), ApiError> {
    if context.store.recovery_progress().await?.unchecked.contains_key(host) {
        return Err(ApiError::conflict(
            "its host has a new machine, which may lack the data; see muster status",
        ));
    }
    Ok(())
}
