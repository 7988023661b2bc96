//! Decides whether the database has lost a part of a replacement's history.

use host_proto::id::HostId;
use model::RunningTime;
use store::{RESTORED_AT, StoreError};

use super::machine::History;
use crate::Context;

/// When a replacement began.
pub(crate) struct Began<'a> {
    pub(crate) at: RunningTime,
    /// `History::lost_at` at that time.
    pub(crate) lost_at: Option<RunningTime>,
    /// Whether one of its hosts has been put on hold since, which shows that this host is ahead.
    pub(crate) is_host_held: bool,
    pub(crate) hosts: &'a [&'a HostId],
}

/// Whether the database has lost changes since a replacement began.
pub(crate) async fn history(context: &Context, began: Began<'_>) -> Result<History, StoreError> {
    let was_restored = match legacy_restore(context).await? {
        Some(restored_at) => restored_at > began.at,
        None => context.history.lost_at().is_some_and(|lost_at| began.lost_at != Some(lost_at)),
    };
    if !was_restored && !began.is_host_held {
        return Ok(History::Intact);
    }
    // A new machine cannot be ahead, and the restore of its lost data waits for this replacement to end.
    let checked_at = context.store.recovery_progress().await?.checked_at;
    if began.hosts.iter().any(|host| checked_at.get(*host).is_some_and(|at| *at > began.at)) {
        return Ok(History::Lost { has_holds: false });
    }
    let has_holds =
        context.history.frozen_since().is_some() || !context.store.host_holds(None).await?.is_empty();
    Ok(History::Lost { has_holds })
}

/// When an earlier release restored the server's database. Those releases recorded no loss, and had only one clock.
pub(crate) async fn legacy_restore(context: &Context) -> Result<Option<RunningTime>, StoreError> {
    let setting = context.store.setting(RESTORED_AT).await?;
    if context.history.lost_at().is_some() {
        return Ok(None);
    }
    Ok(setting.and_then(|millis| millis.parse().ok()).map(RunningTime))
}
