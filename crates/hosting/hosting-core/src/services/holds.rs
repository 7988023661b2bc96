//! Decisions on held projects, and hosts that are ahead of the database.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use host_proto::id::{HostId, ProjectId, ReplicaId};
use host_proto::report::ReplicaState;
use hosting_model::hosting::{Effect, Host, Phase, ProjectSnapshot};
use hosting_store::host_holds::HostHold;
use hosting_store::project_records::Import;
use model::RunningTime;
use server_base::clock;
use store::StoreError;

use super::Services;
use crate::guard::Held;

impl Services {
    /// Lets a held project's change go ahead, as far as it has these effects.
    pub async fn release_project(&self, held: &Held, effects: Vec<Effect>) -> Result<(), StoreError> {
        self.store.confirm_effects(held.running.project.id.clone(), effects, clock::now()).await?;
        self.hold_decided(&held.running).await
    }

    /// Drops a held project's change.
    pub async fn discard_project(&self, held: &Held) -> Result<(), StoreError> {
        self.guard.discard(held.clone()).await?;
        for host in held.running.hosts() {
            self.recount_unknown_replicas(host).await?;
        }
        self.hold_decided(&held.running).await
    }

    /// Replaces a project by the newer record of a host.
    pub async fn import_project(&self, import: Import) -> Result<(), StoreError> {
        self.take_in_project(import.project.clone(), self.guard.import(import)).await
    }

    /// Runs a write that gives the database a project whose containers hosts run already.
    pub async fn take_in_project(
        &self,
        id: ProjectId,
        write: impl Future<Output = Result<(), StoreError>>,
    ) -> Result<(), StoreError> {
        // A report that arrives after the import would drop these, because their replicas are then known.
        let mut unknown = Vec::new();
        for host in self.live.connected() {
            let reports = self.live.with_entry(&host, |entry| entry.state.unknown_replicas.clone());
            unknown.push((host, reports));
        }
        write.await?;
        for (host, mut reports) in unknown {
            self.live.with_entry(&host, |entry| {
                // The server wrote these itself, for replicas that the host no longer has.
                entry.state.reports.retain(|_, report| report.state != ReplicaState::Unknown);
                reports.retain(|id, _| !entry.state.reports.contains_key(id));
            });
            self.handle_replica_reports(&host, &Vec::from_iter(reports.into_values())).await?;
            self.recount_unknown_replicas(&host).await?;
        }
        let project = self.store.project(id.as_str()).await?.ok_or(StoreError::Missing("project"))?;
        let name = &project.project.name;
        tracing::info!(project = name, "imported project {name} from its hosts");
        self.hold_decided(&project).await?;
        self.live.connected().iter().for_each(|host| self.live.state_changed(host));
        Ok(())
    }

    async fn hold_decided(&self, running: &ProjectSnapshot) -> Result<(), StoreError> {
        let id = &running.project.id;
        self.guard.check(id, self.store.project(id.as_str()).await?.as_ref()).await?;
        self.ingress.invalidate();
        self.topology.invalidate();
        self.enqueue_reconcile(id.clone());
        self.hub.projects_changed([running.project.name.clone()]);
        Ok(())
    }

    /// From when on a held host carries out removals of replicas that the database knows; `None` if it cannot, or if a
    /// person has told it to keep everything.
    pub(super) fn retires_since(&self, hold: &HostHold) -> Option<RunningTime> {
        if hold.discarded || !self.live.supports(&hold.host_id, host_proto::records::FEATURE) {
            return None;
        }
        hold.since
    }

    /// Whether a host is known to run what the database has, after the loss at `lost_at`.
    pub fn follows_database(&self, host: &Host, lost_at: Option<RunningTime>) -> bool {
        !host.adopting && (host.last_seen > lost_at || self.live.is_compared(&host.id))
    }

    /// Whether one of these hosts may be ahead of a database whose loss nobody has acknowledged.
    pub async fn may_be_ahead(&self, hosts: Vec<HostId>) -> Result<bool, StoreError> {
        let Some(lost_at) = self.store.history_state().await?.frozen_since() else { return Ok(false) };
        for id in hosts {
            let Some(host) = self.store.host(id.as_str()).await? else { continue };
            if !self.follows_database(&host, Some(lost_at)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the replicas that an adopting host is not sent. They are from before the database fell behind, and
    /// listing them would start a container that the host has removed, or stop one that it has started since.
    pub fn withheld_replicas<P: Borrow<ProjectSnapshot>>(
        &self,
        hold: &HostHold,
        projects: &[P],
    ) -> BTreeSet<ReplicaId> {
        self.live.with_entry(&hold.host_id, |entry| {
            let mut withheld = BTreeSet::new();
            for replica in projects.iter().map(P::borrow).flat_map(ProjectSnapshot::containers) {
                if replica.phase == Phase::Removing || !hold.replicas.contains(&replica.id) {
                    continue;
                }
                let report = entry.state.reports.get(&replica.id);
                let may_be_removed = report.is_none_or(|report| report.state == ReplicaState::Unknown);
                let may_be_started = replica.phase == Phase::Preparing;
                if may_be_removed || may_be_started {
                    withheld.insert(replica.id.clone());
                }
            }
            withheld
        })
    }

    /// Treats a database that has fallen behind a connected host as a restored one, and drops what was cached from the
    /// lost history.
    pub async fn handle_lost_history(&self, id: &HostId) -> Result<(), StoreError> {
        self.begin_epoch(id).await?;
        self.store_reports_again(id).await?;
        self.ingress.invalidate();
        self.topology.invalidate();
        self.enqueue_projects_on(id).await?;
        // The other hosts compare their own generations.
        self.live.connected().iter().for_each(|host| self.live.state_changed(host));
        self.hub.hosts_changed([id.to_string()]);
        Ok(())
    }
}
