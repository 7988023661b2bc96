//! The alert conditions of hosts, services and cron jobs. Backups and domains supply their own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use host_proto::id::{HostId, ReplicaId};
use host_proto::task::Status;
use hosting_core::live::{LiveHosts, disks};
use hosting_model::hosting::{Host, HostMode, ProjectSnapshot, Replica, Service, Task, TaskKind};
use hosting_store::Store;
use hosting_store::tasks::TaskFilter;
use model::alert::{Condition, Owner, Rule};
use scheduler::Presence;
use server_base::alerts::watch;
use server_base::lock;
use store::StoreError;

use crate::{Context, volumes};

/// Evaluated together, so that a host's alert exists before those that it inhibits.
const RULES: &[Rule] =
    &[Rule::HostOffline, Rule::DiskFilling, Rule::ServiceDown, Rule::ServiceDegraded, Rule::JobFailed];
/// Number of recent job runs to search for one with a result.
const RECENT_RUNS: u32 = 20;

/// Each replica's restart count and start time. Any change since the last evaluation counts as a crash, however brief.
type ReplicaStarts = BTreeMap<ReplicaId, (u64, String)>;

/// Host availability, as it affects the host's replicas.
#[derive(Clone, Copy)]
enum Reachability<'a> {
    /// Replica reports are current.
    Up,
    /// The named host is offline or its engine is unreachable.
    Down(&'a str),
    /// The server has just started, or the host is in maintenance.
    Unknown,
}

pub(crate) fn start(context: &Context) {
    let (task_context, starts) = (context.clone(), Arc::default());
    watch(context, RULES, move || evaluate(task_context.clone(), Arc::clone(&starts)));
    let store = context.store.clone();
    watch(context, &[Rule::BackupOverdue], move || volumes::alerts::overdue(store.clone()));
    let task_context = context.clone();
    watch(context, &[Rule::CertificateExpiring], move || {
        crate::domains::alerts::expiring(task_context.clone())
    });
}

async fn evaluate(context: Context, starts: Arc<Mutex<ReplicaStarts>>) -> Result<Vec<Condition>, StoreError> {
    let (store, hosts) = (&context.store, context.store.hosts().await?);
    let mut conditions = Vec::new();
    let reachability =
        hosts.iter().map(|it| (&it.id, evaluate_host(&context.services.live, it, &mut conditions)));
    let reachability: BTreeMap<&HostId, Reachability<'_>> = reachability.collect();
    let kinds = vec![TaskKind::Backup, TaskKind::Restore];
    let transfers = store.tasks(TaskFilter { kinds, unfinished: true, ..TaskFilter::default() }).await?;
    let transfers: BTreeSet<_> =
        transfers.iter().filter_map(|it| Some((&it.project, it.host_id.as_ref()?))).collect();
    let (before, mut after) = (lock(&starts).clone(), ReplicaStarts::new());
    for project in store.projects().await? {
        let Some(snapshot) = store.project(project.id.as_str()).await? else { continue };
        after.extend(snapshot.replicas.iter().filter_map(|it| {
            let report = it.report.as_ref()?;
            Some((it.id.clone(), (report.restarts, report.started_at.clone()?)))
        }));
        let has_restarted =
            |it: &Replica| before.get(&it.id).zip(after.get(&it.id)).is_some_and(|(a, b)| a != b);
        let reachability = |it: &Replica| match reachability.get(&it.host_id) {
            // A backup or a restore stops containers on purpose.
            Some(Reachability::Up)
                if transfers.contains(&(&project.name, &it.host_id)) && !snapshot.is_working(it) =>
            {
                Reachability::Unknown
            }
            known => known.copied().unwrap_or(Reachability::Unknown),
        };
        for it in &snapshot.services {
            conditions.extend(evaluate_service(&snapshot, it, reachability, has_restarted));
            evaluate_jobs(store, &snapshot, it, &mut conditions).await?;
        }
    }
    *lock(&starts) = after;
    Ok(conditions)
}

fn evaluate_host<'a>(live: &LiveHosts, host: &'a Host, conditions: &mut Vec<Condition>) -> Reachability<'a> {
    let name = &host.name;
    let condition =
        |rule, summary| Condition::new(rule, name, Owner::Host(name.clone(), host.labels.clone()), summary);
    let (presence, status) = (live.presence(&host.id), live.status(&host.id));
    match status.metrics.as_ref().filter(|_| presence == Presence::Online) {
        None => conditions.push(Condition::unknown(Rule::DiskFilling, name)),
        metrics => {
            let problems = disks::problems(&disks::latest(&host.facts, metrics));
            if !problems.is_empty() {
                conditions.push(condition(
                    Rule::DiskFilling,
                    format!("On host {name}, {}.", problems.join(" and ")),
                ));
            }
        }
    }
    let summary = match presence {
        Presence::Online if !live.is_without_engine(&host.id) => return Reachability::Up,
        _ if presence == Presence::Awaited
            || host.mode == HostMode::Maintenance
            || host.last_seen.is_none() =>
        {
            conditions.push(Condition::unknown(Rule::HostOffline, name));
            return Reachability::Unknown;
        }
        Presence::Online => format!("Docker on host {name} is not responding."),
        _ => format!("Host {name} is offline."),
    };
    conditions.push(condition(Rule::HostOffline, summary));
    Reachability::Down(name)
}

fn evaluate_service<'a>(
    snapshot: &ProjectSnapshot,
    service: &Service,
    reachability: impl Fn(&Replica) -> Reachability<'a>,
    has_restarted: impl Fn(&Replica) -> bool,
) -> Vec<Condition> {
    let (subject, desired) =
        (format!("{}/{}", snapshot.project.name, service.name), snapshot.desired(service).count);
    let (mut working, mut unknown, mut failing, mut host) = (0, 0, None, None);
    for replica in snapshot.replicas_of(&service.id).filter(|it| it.is_active()) {
        match reachability(replica) {
            Reachability::Unknown => unknown += 1,
            Reachability::Down(name) => host = host.or(Some(name)),
            Reachability::Up if snapshot.is_completed(replica) => working += 1,
            Reachability::Up if snapshot.is_working(replica) && !has_restarted(replica) => working += 1,
            Reachability::Up => failing = failing.or(Some(replica)),
        }
    }
    if working >= desired {
        return Vec::new();
    }
    // A deployment has its own deadline, and reports its own failure.
    let is_updating =
        snapshot.deployment.iter().flat_map(|it| &it.items).any(|it| it.service_id == service.id);
    if is_updating || working + unknown >= desired || (working == 0 && unknown > 0) {
        return [Rule::ServiceDown, Rule::ServiceDegraded]
            .map(|rule| Condition::unknown(rule, &subject))
            .to_vec();
    }
    let reason = match (failing, host) {
        (Some(replica), _) => describe_failure(replica),
        (None, Some(host)) => format!("host {host} is unavailable"),
        (None, None) => "replicas are waiting for a host".to_owned(),
    };
    let (rule, state) = match working {
        0 => (Rule::ServiceDown, "is down".to_owned()),
        _ => (Rule::ServiceDegraded, format!("has {working} of {desired} replicas working")),
    };
    let summary = format!("Service {subject} {state}: {reason}.");
    let mut condition =
        Condition::new(rule, &subject, Owner::Project(snapshot.project.name.clone()), summary);
    condition.cause = host.filter(|_| failing.is_none()).map(|host| (Rule::HostOffline, host.to_owned()));
    // A degraded service that goes down has not recovered.
    let degraded = (working == 0).then(|| Condition::unknown(Rule::ServiceDegraded, subject));
    [condition].into_iter().chain(degraded).collect()
}

/// Describes a failing replica. Omits engine errors and logs, which can contain secrets.
fn describe_failure(replica: &Replica) -> String {
    use host_proto::report::ReplicaState::{Exited, Failed, Restarting, Running, Unhealthy};
    let Some(report) = &replica.report else { return "a replica has not started".to_owned() };
    let exit = match report.exit_code {
        _ if report.oom_killed => " (out of memory)".to_owned(),
        Some(code) => format!(" (exit code {code})"),
        None => String::new(),
    };
    match report.state {
        Unhealthy => "a replica fails its health check".to_owned(),
        Restarting | Running | Failed if report.restarts > 0 => format!("a replica keeps restarting{exit}"),
        Restarting | Exited | Failed => format!("a replica has stopped{exit}"),
        _ => "a replica is not ready".to_owned(),
    }
}

async fn evaluate_jobs(
    store: &Store,
    snapshot: &ProjectSnapshot,
    service: &Service,
    conditions: &mut Vec<Condition>,
) -> Result<(), StoreError> {
    let (project, release) =
        (&snapshot.project.name, service.current.as_ref().and_then(|id| snapshot.releases.get(id)));
    let Some(release) = release else { return Ok(()) };
    for (name, job) in &release.spec.jobs {
        if job.schedule.is_none() {
            continue;
        }
        let filter = TaskFilter {
            kinds: vec![TaskKind::Cron, TaskKind::OneOff],
            project: Some(project.clone()),
            service: Some(service.name.clone()),
            name: Some(name.clone()),
            limit: Some(RECENT_RUNS),
            ..TaskFilter::default()
        };
        let (runs, subject) = (store.tasks(filter).await?, format!("{project}/{}/{name}", service.name));
        match runs.iter().find(|it| it.has_succeeded() || describe_run_failure(it).is_some()) {
            None => conditions.push(Condition::unknown(Rule::JobFailed, subject)),
            Some(run) => conditions.extend(describe_run_failure(run).map(|description| {
                let summary = format!("Job {subject} {description}; see muster jobs logs {}", run.id);
                Condition::new(Rule::JobFailed, subject, Owner::Project(project.clone()), summary)
            })),
        }
    }
    Ok(())
}

/// Describes how a scheduled run failed. Manual runs are ignored, because the user who started them sees the failure.
fn describe_run_failure(run: &Task) -> Option<String> {
    let outcome = run.outcome.as_ref().filter(|_| run.kind == TaskKind::Cron)?;
    match (outcome.status, outcome.exit_code) {
        (Status::Failed, Some(code)) => Some(format!("failed with exit code {code}")),
        (Status::Failed, None) => Some("failed".to_owned()),
        (Status::TimedOut, _) => Some("timed out".to_owned()),
        (Status::Lost, _) => Some("was lost".to_owned()),
        (Status::Succeeded | Status::Cancelled | Status::Skipped, _) => None,
    }
}
