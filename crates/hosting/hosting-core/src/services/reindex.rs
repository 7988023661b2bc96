//! Starts the tasks that `scheduler::reindex` asks for.

use host_proto::Secret;
use host_proto::task::{EXEC_JOBS, Job, JobKind};
use hosting_model::hosting::{ProjectSnapshot, Task, TaskKind};
use hosting_store::ProjectWrite;
use hosting_store::tasks::{TaskFilter, TaskWrite};
use model::RunningTime;
use scheduler::reindex::{TASK_NAME, is_due, servers};
use store::StoreError;

use super::Services;
use super::tasks::new_id;

/// The indexes of a large database take hours.
const TIMEOUT_MS: u64 = 24 * 60 * 60 * 1000;

impl Services {
    pub async fn reindex_runs(&self, snapshot: &ProjectSnapshot) -> Result<Vec<Task>, StoreError> {
        let filter = TaskFilter {
            kinds: vec![TaskKind::Schema],
            project: Some(snapshot.project.name.clone()),
            name: Some(TASK_NAME.to_owned()),
            ..TaskFilter::default()
        };
        self.store.tasks(filter).await
    }

    /// The writes that start the tasks which are due.
    pub(super) async fn start_reindexing(
        &self,
        snapshot: &ProjectSnapshot,
        now: RunningTime,
    ) -> Result<Vec<ProjectWrite>, StoreError> {
        let mut writes = Vec::new();
        let servers = servers(snapshot);
        if servers.is_empty() {
            return Ok(writes);
        }
        let runs = self.reindex_runs(snapshot).await?;
        for (replica, database) in servers {
            if !is_due(snapshot, replica, &runs, now) || !self.live.supports(&replica.host_id, EXEC_JOBS) {
                continue;
            }
            let Some(service) = snapshot.service_of(replica) else { continue };
            let Some(command) = database.reindex_command() else { continue };
            let names = [snapshot.project.name.as_str(), service.name.as_str(), TASK_NAME];
            let mut task = Task::new(new_id()?, TaskKind::Schema, names, "schedule", now);
            task.host_id = Some(replica.host_id.clone());
            task.details.timeout_ms = TIMEOUT_MS;
            task.details.replica_id = Some(replica.id.clone());
            let work = JobKind::Exec { replica_id: replica.id.clone(), command: Secret::new(command) };
            let job = Job { id: task.id.clone(), log_offset: 0, timeout_ms: TIMEOUT_MS, work };
            let start = self.start_task(&task.id, &job)?;
            writes.extend([TaskWrite::Create(Box::new(task)), start].map(ProjectWrite::Task));
        }
        Ok(writes)
    }
}
