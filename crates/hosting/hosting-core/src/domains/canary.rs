//! Canary stage metrics from ingress hosts. The hosts keep the counters, so they survive a server restart.

use host_proto::canary::Comparison;
use hosting_model::hosting::ProjectSnapshot;
use model::RunningTime;
use scheduler::Step;
use server_base::lock;
use store::StoreError;

use super::{Ingress, Snapshot};

impl Ingress {
    pub(crate) async fn advance_canaries(
        &self,
        step: &mut Step,
        project: &ProjectSnapshot,
        now: RunningTime,
    ) -> Result<(), StoreError> {
        if project.deployment.iter().flat_map(|it| &it.items).any(|it| !it.canary.is_empty()) {
            let snapshot = self.snapshot().await?;
            scheduler::canary::advance(step, project, now, |id| self.canary_traffic(&snapshot, id));
        }
        Ok(())
    }

    /// Returns a stage's traffic summed over all ingress hosts, and whether every reachable host has reported to this
    /// server.
    pub fn canary_traffic(&self, snapshot: &Snapshot, id: &str) -> (Comparison, bool) {
        let (reports, mut total) = (lock(&self.reports), Comparison::default());
        let host_traffic =
            snapshot.hosts.iter().filter_map(|it| reports.get(&it.id)?.canaries.as_ref()?.get(id));
        host_traffic.for_each(|it| total.add(it));
        (
            total,
            snapshot.hosts.iter().all(|it| reports.contains_key(&it.id) || !snapshot.is_reachable(&it.id)),
        )
    }
}
