//! Canary stage metrics from ingress hosts. The hosts keep the counters, so they survive a server restart.

use host_proto::canary::Comparison;
use hosting_model::hosting::ProjectSnapshot;
use model::RunningTime;
use scheduler::Step;
use scheduler::canary::StageTraffic;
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
        if project
            .deployment
            .iter()
            .flat_map(|deployment| &deployment.items)
            .any(|item| !item.canary.is_empty())
        {
            let snapshot = self.snapshot().await?;
            scheduler::canary::advance(step, project, now, |id| self.canary_traffic(&snapshot, id));
        }
        Ok(())
    }

    /// Returns what the ingress hosts have reported to this server about a stage.
    pub fn canary_traffic(&self, snapshot: &Snapshot, id: &str) -> StageTraffic {
        let reports = lock(&self.reports);
        let mut traffic = StageTraffic { requests: Comparison::default(), is_complete: true };
        for host in snapshot.hosts.iter() {
            let Some(report) = reports.get(&host.id) else {
                // An unreachable host is not awaited.
                if snapshot.is_reachable(&host.id) {
                    traffic.is_complete = false;
                }
                continue;
            };
            if let Some(requests) = report.canaries.as_ref().and_then(|stages| stages.get(id)) {
                traffic.requests.add(requests);
            }
        }
        traffic
    }
}
