//! Has each host of a copy sample its databases before the masking job, and search them afterwards. The server learns
//! only the names of the columns that fail.

use std::collections::BTreeMap;

use host_proto::Secret;
use host_proto::id::{HostId, TaskId};
use host_proto::task::masking::{DumpSource, FEATURE, MaskCheck};
use host_proto::task::{Job, JobKind, Status};
use hosting_core::services::tasks::new_id;
use hosting_model::dump::with_pipefail;
use hosting_model::hosting::{Task, TaskKind};
use hosting_store::tasks::TaskWrite;
use scheduler::storage::database_in;
use scheduler::storage::directories::with_directories;
use server_base::clock;
use server_base::http::problem::ApiError;

use super::author;
use super::previews::restored_volumes;
use super::reasons::Failure;
use super::steps::{Next, Run};
use crate::volumes;

const TIMEOUT_MS: u64 = 4 * 3_600_000;

/// The task of each host.
type Tasks = BTreeMap<HostId, TaskId>;

/// Takes the next step in sampling. `None` once every host has its sample.
pub(super) async fn sample(run: &mut Run<'_>, public_columns: &[String]) -> Result<Option<Next>, ApiError> {
    if !run.record.samples.is_empty() {
        return progress(run, &run.record.samples).await;
    }
    // The job ran before an upgrade, so there is nothing left to sample.
    if run.record.task.is_some() {
        return Ok(Some(Next::Interrupt(Failure::NotSampled)));
    }
    run.record.samples = start(run, public_columns, None).await?;
    Ok(Some(Next::Wait))
}

/// Takes the next step in searching. `None` once every host has found nothing.
pub(super) async fn search(run: &mut Run<'_>, public_columns: &[String]) -> Result<Option<Next>, ApiError> {
    if !run.record.searches.is_empty() {
        return progress(run, &run.record.searches).await;
    }
    run.record.searches = start(run, public_columns, Some(&run.record.samples)).await?;
    Ok(Some(Next::Wait))
}

async fn progress(run: &Run<'_>, tasks: &Tasks) -> Result<Option<Next>, ApiError> {
    for task in tasks.values() {
        let Some(outcome) = volumes::outcome(run.context, task).await? else { return Ok(Some(Next::Wait)) };
        let is_lost = outcome.status == Status::Lost;
        if let Some(cause) = volumes::failure(outcome) {
            let failure = Failure::MaskCheck { cause };
            return Ok(Some(if is_lost { Next::Interrupt(failure) } else { Next::Fail(failure) }));
        }
    }
    Ok(None)
}

/// Starts the searches for `samples`, or without them the sampling.
async fn start(run: &Run<'_>, public_columns: &[String], samples: Option<&Tasks>) -> Result<Tasks, ApiError> {
    let services = &run.context.services;
    let mut tasks = Tasks::new();
    let mut writes = Vec::new();
    for (host, databases) in databases_by_host(run).await? {
        let name = volumes::require_host(run.context, &host).await?;
        if !services.live.supports(&host, FEATURE) {
            let text =
                format!("the agent on {name} is too old to check masked data; see muster hosts upgrade");
            return Err(ApiError::conflict(text));
        }
        let unsampled = || ApiError::conflict(Failure::NotSampled.to_string());
        let sample = samples.map(|samples| samples.get(&host).cloned().ok_or_else(unsampled)).transpose()?;
        let names = [run.layout.name.as_str(), "", if sample.is_some() { "search" } else { "sample" }];
        let mut task = Task::new(new_id()?, TaskKind::Restore, names, &author(run.record), clock::now());
        task.host_id = Some(host.clone());
        task.details.timeout_ms = TIMEOUT_MS;
        let work =
            JobKind::CheckMask(MaskCheck { databases, public_columns: public_columns.to_vec(), sample });
        let job = Job { id: task.id.clone(), log_offset: 0, timeout_ms: TIMEOUT_MS, work };
        writes.extend([TaskWrite::Create(Box::new(task)), services.start_task(&job.id, &job)?]);
        tasks.insert(host, job.id);
    }
    services.write_tasks(&run.layout.name, writes, Vec::new()).await?;
    Ok(tasks)
}

/// Every database that previews get a dump of.
async fn databases_by_host(run: &Run<'_>) -> Result<BTreeMap<HostId, Vec<DumpSource>>, ApiError> {
    let volumes = restored_volumes(run).await?;
    let copy = with_directories(&run.copy);
    let mut by_host = BTreeMap::<_, Vec<_>>::new();
    for volume in volumes {
        let unchecked = || ApiError::conflict(format!("the data in {volume} cannot be checked"));
        let found = database_in(&copy, &volume).ok_or_else(unchecked)?;
        let mut replicas = copy.replicas_of(&found.service.id);
        let replica = replicas.find(|replica| replica.is_active()).ok_or_else(unchecked)?;
        by_host.entry(replica.host_id.clone()).or_default().push(DumpSource {
            service: found.service.name.clone(),
            replica_id: replica.id.clone(),
            command: Secret::new(with_pipefail(&found.database.preview_dump_command(found.mount_point))),
            format: found.database.engine.row_format().ok_or_else(unchecked)?,
        });
    }
    Ok(by_host)
}
