//! Loads what `scheduler::conditions` needs to judge services, hosts and jobs. Lists, pages and alerts all come here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use host_proto::id::{HostId, ProjectId};
use hosting_core::live::disks;
use hosting_core::services::image_updates::wants_updates;
use hosting_model::hosting::{Deployment, Host, ProjectSnapshot, Replica, Service, Task, TaskKind};
use hosting_store::tasks::TaskFilter;
use hosting_store::upgrades::Upgrade;
use model::condition::Condition;
use scheduler::conditions::FAILURE_RETENTION;
use scheduler::conditions::host::HostFacts;
use scheduler::conditions::job::{self, RECENT_RUNS};
use scheduler::conditions::replica::{BACKUP_LIMIT, Hosts};
use scheduler::conditions::service::{self, ServiceFacts};
use scheduler::reindex;
use server_base::clock;
use store::StoreError;

use crate::context::Context;

/// Returns the deployments that [`judge_services`] needs for each of these projects.
pub(crate) async fn recent_deployments(
    context: &Context,
    projects: Vec<ProjectId>,
) -> Result<Vec<Vec<Deployment>>, StoreError> {
    context.store.latest_deployments(projects, clock::now().before(FAILURE_RETENTION)).await
}

/// Returns the conditions of a project's services, in their order.
pub(crate) async fn judge_services(
    context: &Context,
    snapshot: &ProjectSnapshot,
    hosts: &Hosts,
    deployments: &[Deployment],
) -> Result<Vec<Vec<Condition>>, StoreError> {
    let (store, project, now) = (&context.store, &snapshot.project.id, clock::now());
    let mut backups = Vec::new();
    if !snapshot.volumes.is_empty() && !snapshot.replicas.iter().all(Replica::is_ready) {
        // Projects can share a volume, so this includes the backups of other projects.
        let active_since = Some(now.before(BACKUP_LIMIT));
        backups = store
            .tasks(TaskFilter { kinds: vec![TaskKind::Backup], active_since, ..TaskFilter::default() })
            .await?;
    }
    let image_checks =
        if wants_updates(snapshot) { store.image_checks(project.clone()).await? } else { Vec::new() };
    let update = context.services.automatic_image_update(snapshot, &image_checks).await;
    let memory = server_base::lock(&context.services.live.usage).replica_pressures(&snapshot.replicas);
    let facts = ServiceFacts {
        memory: &memory,
        snapshot,
        hosts,
        deployments,
        backups: &backups,
        image_checks: &image_checks,
        is_image_update_due: snapshot.deployment.is_some() || matches!(update, Ok(Some(_))),
        now,
    };
    let servers = reindex::servers(snapshot);
    let runs = if servers.is_empty() { Vec::new() } else { context.services.reindex_runs(snapshot).await? };
    let mut judged = Vec::new();
    for service in &snapshot.services {
        let mut conditions = service::conditions(&facts, service);
        let own =
            servers.iter().map(|(replica, _)| *replica).filter(|replica| replica.service_id == service.id);
        conditions.extend(reindex::failure(&service::subject(snapshot, service), own, &runs));
        judged.push(conditions);
    }
    Ok(judged)
}

/// Returns the latest upgrade of agents, if it is recent.
pub(crate) async fn recent_upgrade(context: &Context) -> Result<Option<Upgrade>, StoreError> {
    let oldest = clock::now().before(FAILURE_RETENTION);
    Ok(context.store.upgrades(None, 1).await?.pop().filter(|it| it.finished_at.is_none_or(|at| at > oldest)))
}

/// The projects that have containers or volumes on each host.
pub(crate) type ProjectsByHost<'a> = BTreeMap<&'a HostId, Vec<&'a ProjectSnapshot>>;

pub(crate) fn by_host(projects: &[Arc<ProjectSnapshot>]) -> ProjectsByHost<'_> {
    let mut found = ProjectsByHost::new();
    for project in projects {
        let volumes = project.volumes.iter().map(|it| &it.host_id);
        for host in project.containers().map(|it| &it.host_id).chain(volumes).collect::<BTreeSet<_>>() {
            found.entry(host).or_default().push(project);
        }
    }
    found
}

/// Collects the facts about a host.
pub(crate) async fn host_facts<'a>(
    context: &Context,
    host: &'a Host,
    projects: &ProjectsByHost<'a>,
    upgrade: Option<&Upgrade>,
) -> Result<HostFacts<'a>, StoreError> {
    let live = &context.services.live;
    let leftover = context.services.orphaned_volumes(std::iter::once(&host.id)).await?.remove(&host.id);
    let has_failed =
        |upgrade: &&Upgrade| upgrade.plan.hosts.iter().any(|it| it.id == host.id && it.has_failed());
    let status = live.status(&host.id);
    let disk_problems = disks::problems(&disks::latest(&host.facts, status.metrics.as_deref()));
    let own_projects = projects.get(&host.id).cloned().unwrap_or_default();
    let is_offline = live.presence(&host.id) == scheduler::Presence::Offline;
    let data_at_risk = match context.assess_data.get() {
        Some(assess) if is_offline => assess(context, host, &own_projects).await?,
        _ => None,
    };
    let memory = server_base::lock(&live.usage).host_pressure(&host.id);
    let is_failover_held = live.monitor().stage(&host.id) == Some(scheduler::failover::Stage::Held);
    Ok(HostFacts {
        is_failover_held,
        memory,
        data_at_risk,
        host,
        presence: live.host_presence(host),
        is_connected: status.connected_at.is_some(),
        is_silent: live.is_silent(&host.id),
        offline_after: live.timers.offline_after,
        projects: own_projects,
        trash: if disk_problems.is_empty() { None } else { trash_usage(context, host).await? },
        disk_problems,
        incidents: status.alerts,
        items: status.items,
        leftover_volumes: leftover.unwrap_or_default(),
        unknown_replicas: status.unknown_replicas,
        is_stalled: status.degraded,
        is_mesh_failed: live.is_mesh_failed(&host.id),
        skew_ms: status.skew_ms,
        failed_upgrade: upgrade.filter(has_failed).map(|it| it.id),
        now: clock::now(),
    })
}

/// Everyone who sees a host reads its conditions, so they name a project only if all of their scopes include it.
async fn trash_usage(context: &Context, host: &Host) -> Result<Option<String>, StoreError> {
    let mut scopes = context.store.scopes().await?;
    scopes.retain(|it| it.allows_host(&host.labels) || it.allows_placement(&host.labels));
    let entries = context.store.trash_on(host.id.clone()).await?;
    let may_name = |project: &str| scopes.iter().all(|it| it.allows_project(project));
    Ok(hosting_core::services::trash::describe_usage(&entries, "volume", may_name))
}

/// A job that a service defines.
pub(crate) struct JobStatus {
    /// `project/service/job`.
    pub(crate) subject: String,
    pub(crate) condition: Condition,
    pub(crate) last_run: Option<Task>,
}

pub(crate) async fn of_job(
    context: &Context,
    snapshot: &ProjectSnapshot,
    service: &Service,
    name: &str,
) -> Result<JobStatus, StoreError> {
    let filter = TaskFilter {
        kinds: TaskKind::JOBS.to_vec(),
        project: Some(snapshot.project.name.clone()),
        service: Some(service.name.clone()),
        name: Some(name.to_owned()),
        limit: Some(RECENT_RUNS),
        ..TaskFilter::default()
    };
    let runs = context.store.tasks(filter).await?;
    let subject = format!("{}/{name}", service::subject(snapshot, service));
    let condition = job::condition(&subject, &runs, clock::now());
    Ok(JobStatus { subject, condition, last_run: runs.into_iter().next() })
}
