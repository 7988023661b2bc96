//! Job handling in the controller: loads the inputs for `scheduler::jobs` and persists its decisions.

use std::collections::BTreeSet;

use host_proto::id::{ReleaseId, TaskId};
use host_proto::limits::MAX_TEXT_CHARS;
use host_proto::task::{JOBS, Job, JobKind, Outcome};
use hosting_model::hosting::{Deployment, JobContainer, Phase, ProjectSnapshot, Task, TaskKind};
use hosting_store::ProjectWrite;
use hosting_store::tasks::{TaskFilter, TaskWrite};
use scheduler::jobs::{JobChange, JobInputs, JobStep};
use scheduler::{HostView, Presence};
use server_base::clock;
use store::{Expected, StoreError};

use super::Services;
use super::allocate::{Allocator, NewReplica};
use super::views::HostViewQuery;

impl Services {
    /// Steps a project's jobs and stores the changes. Returns `None` if anything changed, so that the caller reconciles
    /// again.
    pub(super) async fn step_jobs(
        &self,
        snapshot: &ProjectSnapshot,
        awaits_rehearsal: bool,
    ) -> Result<Option<JobStep>, StoreError> {
        let project = &snapshot.project;
        let filter = TaskFilter { project: Some(project.name.clone()), ..TaskFilter::default() };
        let unfinished = TaskFilter { kinds: TaskKind::JOBS.to_vec(), unfinished: true, ..filter.clone() };
        let mut runs = self.store.tasks(unfinished).await?;
        let has_jobs = snapshot.releases.values().any(|release| !release.spec.jobs.is_empty());
        let cursors = self.store.schedule_cursors(project.id.clone()).await?;
        if runs.is_empty() && snapshot.jobs.is_empty() && cursors.is_empty() && !has_jobs {
            return Ok(Some(JobStep::default()));
        }
        let mut deployed = BTreeSet::new();
        if let Some(deployment) = &snapshot.deployment {
            let pre_deploy =
                self.store.tasks(TaskFilter { kinds: vec![TaskKind::PreDeploy], ..filter }).await?;
            runs.extend(pre_deploy.into_iter().filter(|run| run.outcome.is_some()));
            deployed = self.deployed_releases(deployment).await?;
        }
        let mut hosts = Vec::new();
        if runs.iter().any(|run| run.started_at.is_none() && run.outcome.is_none()) {
            hosts = self.host_views(&HostViewQuery::project_hosts(snapshot, false).all_hosts()).await?;
            self.limit_to_job_hosts(&mut hosts);
        }
        let is_drill = self.store.history_state().await?.is_drill;
        let is_frozen =
            is_drill || self.may_be_ahead(snapshot.hosts().into_iter().cloned().collect()).await?;
        let now = clock::now();
        let jobs = JobInputs {
            calendar: &clock::calendar(),
            snapshot,
            runs: &runs,
            cursors: &cursors,
            deployed: &deployed,
            hosts: &hosts,
            is_frozen,
            awaits_rehearsal,
            now,
        };
        let mut step = scheduler::jobs::step(&jobs);
        if step.changes.is_empty() {
            if let Some(failed) = &mut step.failed {
                let output = self.last_lines(&failed.run_id).await?;
                failed.reason.push_str(&output);
            }
            return Ok(Some(step));
        }
        let mut writes = Vec::new();
        for change in step.changes {
            writes.extend(self.job_writes(&jobs, change).await?);
        }
        let affected_hosts: BTreeSet<_> = writes
            .iter()
            .filter_map(|write| match write {
                ProjectWrite::AddJob(job) => Some(job.replica.host_id.clone()),
                ProjectWrite::Phase(id, _) => snapshot
                    .containers()
                    .find(|container| container.id == *id)
                    .map(|container| container.host_id.clone()),
                _ => None,
            })
            .collect();
        let expected = Expected::OneOf(vec![project.version]);
        match self.store.write_steps(project.id.clone(), expected, writes, Vec::new(), now).await {
            Ok(()) | Err(StoreError::Changed(_)) => {}
            Err(error) => return Err(error),
        }
        self.tasks.changed.send_replace(());
        self.hub.projects_changed([project.name.clone()]);
        let refreshed = self.refresh_topology(None).await;
        affected_hosts.iter().for_each(|host| self.live.state_changed(host));
        refreshed.map(|()| None)
    }

    /// The releases of a deployment's services that were deployed successfully.
    pub(super) async fn deployed_releases(
        &self,
        deployment: &Deployment,
    ) -> Result<BTreeSet<ReleaseId>, StoreError> {
        let mut deployed = BTreeSet::new();
        for item in &deployment.items {
            deployed.extend(self.store.successful_releases(item.service_id.clone()).await?);
        }
        Ok(deployed)
    }

    /// Returns the end of a run's output, formatted for a deployment's failure reason.
    async fn last_lines(&self, id: &TaskId) -> Result<String, StoreError> {
        let size = self.store.task(id.clone()).await?.map_or(0, |task| task.log_size);
        let bytes = self.store.task_log(id.clone(), size.saturating_sub(4096)).await?;
        let text = String::from_utf8_lossy(&bytes);
        let mut lines = host_proto::trim::failure_excerpt(text.lines().map(str::to_owned).collect());
        lines.iter_mut().for_each(|line| host_proto::trim::sanitize_line(line, MAX_TEXT_CHARS));
        Ok(lines.iter().flat_map(|line| ["\n  ", line]).collect())
    }

    /// Drops hosts whose agent cannot run jobs. A reconnecting host has not announced its features yet, so it is
    /// treated as awaited.
    fn limit_to_job_hosts(&self, hosts: &mut Vec<HostView>) {
        hosts.retain_mut(|view| {
            let has_hello =
                self.live.with_entry(&view.host.id, |entry| entry.link.is_some() && entry.features.is_some());
            if !has_hello && view.presence == Presence::Online {
                view.presence = Presence::Awaited;
            }
            !has_hello || self.live.supports(&view.host.id, JOBS)
        });
    }

    async fn job_writes(
        &self,
        jobs: &JobInputs<'_>,
        change: JobChange,
    ) -> Result<Vec<ProjectWrite>, StoreError> {
        let run = |id| jobs.runs.iter().find(|run| run.id == id).ok_or(StoreError::Missing("task"));
        let writes = match change {
            JobChange::Create { kind, service, name, details, outcome } => {
                let author = jobs.snapshot.deployment.as_ref().filter(|_| kind == TaskKind::PreDeploy);
                let author = author.map_or("schedule", |it| &it.created_by);
                let names = [jobs.snapshot.project.name.as_str(), &service, &name];
                let task =
                    Task { details, ..Task::new(super::tasks::new_id()?, kind, names, author, jobs.now) };
                let finish = outcome.map(|it| TaskWrite::Finish(task.id.clone(), it));
                std::iter::once(TaskWrite::Create(Box::new(task))).chain(finish).collect()
            }
            JobChange::Place(id, host_id, release) => {
                let mut allocator = Allocator::new(self, jobs.snapshot, jobs.hosts, jobs.now);
                // No replica has this number, so the job inherits no address.
                let new = NewReplica { release: &release, host_id, number: 0, phase: Phase::Preparing };
                if let Some(replica) = allocator.replica(new).await? {
                    let command = run(id.clone())?.details.command.clone();
                    let mut writes = allocator.into_writes();
                    writes.push(ProjectWrite::Task(TaskWrite::Place(id.clone(), replica.host_id.clone())));
                    let job = JobContainer { task_id: id, command, replica };
                    writes.push(ProjectWrite::AddJob(Box::new(job)));
                    return Ok(writes);
                }
                let outcome = Outcome::failed("its host has no free address in the service's networks");
                vec![TaskWrite::Finish(id, outcome)]
            }
            JobChange::Start(id, replica_id) => {
                let run = run(id)?;
                let work = match run.kind {
                    TaskKind::PreDeploy => JobKind::PreDeploy { replica_id },
                    TaskKind::Cron => JobKind::Cron { replica_id },
                    _ => JobKind::OneOff { replica_id },
                };
                let job = Job { id: run.id.clone(), log_offset: 0, timeout_ms: run.details.timeout_ms, work };
                vec![self.start_task(&run.id, &job)?]
            }
            JobChange::Remove(id) => return Ok(vec![ProjectWrite::Phase(id, Phase::Removing)]),
            JobChange::Cancel(id) => vec![TaskWrite::Cancel(id)],
            JobChange::Finish(id, outcome) => vec![TaskWrite::Finish(id, outcome)],
            JobChange::Checked(service, name, schedule) => vec![TaskWrite::Checked(service, name, schedule)],
            JobChange::Unscheduled(service, name) => vec![TaskWrite::Unscheduled(service, name)],
        };
        Ok(writes.into_iter().map(ProjectWrite::Task).collect())
    }
}
