//! Self-upgrade (REQ-5, REQ-6). The agent stages a verified binary beside its own, records that and restarts. The
//! restarted agent runs the staged one on trial, and installs it only if it connects. Until then the installed binary
//! is untouched, so a crash or power loss at any point leaves the old agent.

pub mod keys;
mod stage;
mod trial;

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use host_proto::upgrade::{Upgrade, UpgradePhase, UpgradeStatus};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::options::Options;
pub(crate) use trial::{Startup, is_on_trial, restart, resume_upgrade};

/// The last upgrade, as it is stored.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct UpgradeRecord {
    request: Upgrade,
    status: UpgradeStatus,
    /// Whether the trial has started. It never runs twice.
    tried: bool,
    /// The ID and start time of the process on trial.
    child: Option<(i32, String)>,
}

impl UpgradeRecord {
    fn load(options: &Options) -> Option<Self> {
        serde_json::from_slice(&std::fs::read(options.upgrade_record()).ok()?).ok()
    }

    fn save(&self, options: &Options) -> io::Result<()> {
        crate::atomic::replace(&options.upgrade_record(), &[&serde_json::to_vec(self)?])
    }
}

/// Handles the server's upgrade requests. Clones share their state.
#[derive(Debug, Clone)]
pub(crate) struct Upgrader {
    options: Arc<Options>,
    status: Arc<Mutex<Option<UpgradeStatus>>>,
    staged: Arc<Notify>,
}

impl Upgrader {
    pub(crate) fn new(options: Arc<Options>, last: Option<UpgradeStatus>) -> Self {
        Self { options, status: Arc::new(Mutex::new(last)), staged: Arc::default() }
    }

    /// Waits until a binary is staged. The agent then has to [`restart`].
    pub(crate) async fn staged(&self) {
        self.staged.notified().await;
    }

    /// Starts an upgrade and returns its status. A repeated request returns the existing status, and one that arrives
    /// during another upgrade fails.
    pub(crate) fn handle(&self, request: Upgrade) -> UpgradeStatus {
        let upgrade_id = request.upgrade_id.clone();
        let status =
            UpgradeStatus { upgrade_id, phase: UpgradePhase::Downloading, version: None, error: None };
        let mut current = self.lock();
        match &*current {
            Some(last) if last.upgrade_id == request.upgrade_id => return last.clone(),
            Some(last) if !last.phase.is_final() => {
                let error = Some("an earlier upgrade is still in progress on this host".to_owned());
                return UpgradeStatus { phase: UpgradePhase::Failed, error, ..status };
            }
            _ => *current = Some(status.clone()),
        }
        tokio::spawn(self.clone().prepare(UpgradeRecord {
            request,
            status: status.clone(),
            tried: false,
            child: None,
        }));
        status
    }

    async fn prepare(self, mut record: UpgradeRecord) {
        let result = stage::stage(&self.options, &record.request).await.and_then(|version| {
            record.status.phase =
                if version.is_some() { UpgradePhase::Restarting } else { UpgradePhase::Unchanged };
            record.status.version = version.or_else(|| Some(env!("CARGO_PKG_VERSION").to_owned()));
            record.save(&self.options).map_err(|error| format!("cannot record the upgrade: {error}"))
        });
        if let Err(error) = result {
            tracing::error!("upgrade refused: {error}");
            stage::discard(&self.options);
            record.status.phase = UpgradePhase::Failed;
            record.status.error = Some(error);
        }
        if record.status.phase == UpgradePhase::Restarting {
            self.staged.notify_one();
        }
        *self.lock() = Some(record.status);
    }

    fn lock(&self) -> MutexGuard<'_, Option<UpgradeStatus>> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
