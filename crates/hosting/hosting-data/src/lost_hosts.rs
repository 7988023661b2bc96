//! The hosts whose data is in doubt after `muster recover`. The recovery keeps the list, and schedules wait for it.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::HostId;
use serde::{Deserialize, Serialize};
use store::StoreError;

use crate::Context;

/// The setting that holds the [`Progress`].
pub(crate) const PROGRESS: &str = "recovery";

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Progress {
    /// The hosts that have not been seen yet, each with the instance ID of its machine.
    pub(crate) awaited: BTreeMap<HostId, String>,
    /// The hosts whose new machine lacks data.
    pub(crate) restoring: BTreeSet<HostId>,
}

/// Whether a host may be a new machine with empty volumes, which must not become their latest backup.
pub(crate) async fn may_be_empty(context: &Context, host: &HostId) -> Result<bool, StoreError> {
    let Some(text) = context.store.setting(PROGRESS).await? else { return Ok(false) };
    let progress: Progress = serde_json::from_str(&text).map_err(|_| StoreError::Corrupt(PROGRESS))?;
    Ok(progress.awaited.contains_key(host))
}
