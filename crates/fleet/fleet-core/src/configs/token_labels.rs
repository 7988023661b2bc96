//! Loads the labels that agents got from their enrolment token into the plan, before any assignment is evaluated for
//! them.

use std::sync::Mutex;

use opamp_proto::InstanceUid;
use server_base::lock;
use store::StoreError;

use super::{Configs, Plan};
use crate::peers::{Notice, wrap};

impl Configs {
    /// Returns once the plan has the agent's stored labels. Agents waiting in `queue` together share one plan update.
    pub(crate) async fn admit_labels(
        &self,
        queue: &Mutex<Vec<InstanceUid>>,
        uid: InstanceUid,
    ) -> Result<(), StoreError> {
        lock(queue).push(uid);
        let _guard = self.change_lock.lock().await;
        // Keep them queued until done, since this call may fail or be cancelled with its connection.
        let uids = lock(queue).clone();
        if !uids.is_empty() {
            self.read_labels(uids.clone()).await?;
            lock(queue).drain(..uids.len());
            self.peers.publish(Notice::Labels(wrap(uids)));
        }
        Ok(())
    }

    /// Like `admit_labels`, for agents that another server admitted.
    pub(crate) async fn load_remote_labels(&self, uids: Vec<InstanceUid>) -> Result<(), StoreError> {
        let _guard = self.change_lock.lock().await;
        self.read_labels(uids).await
    }

    async fn read_labels(&self, uids: Vec<InstanceUid>) -> Result<(), StoreError> {
        let labels = self.store.labels_of(uids).await?;
        let mut next = Plan::clone(&self.plan());
        next.label(labels);
        self.install_plan(next);
        Ok(())
    }
}
