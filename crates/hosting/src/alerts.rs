//! The alert conditions of hosts, services and cron jobs. Backups and domains supply their own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use host_proto::id::{HostId, ReplicaId};
use host_proto::task::Status;
use model::alert::{Condition, Owner, Rule};
use model::hosting::{Host, HostMode, ProjectWorld, Replica, Service, Task, TaskKind};
use scheduler::Presence;
use server_base::alerts::watch;
use server_base::lock;
use store::hosting::tasks::TaskFilter;
use store::{Store, StoreError};

use crate::live::{LiveHosts, disks};
use crate::{Context, domains, volumes};

/// Evaluated together, so that a host's alert exists before those that it inhibits.
const RULES: &[Rule] =
    &[Rule::HostOffline, Rule::DiskFilling, Rule::ServiceDown, Rule::ServiceDegraded, Rule::JobFailed];
/// The latest runs of a job among which one with a result is looked for.
const RUNS: u32 = 20;

/// Each replica's restart count and start time. A change since the last evaluation is a crash, however short.
type Starts = BTreeMap<ReplicaId, (u64, String)>;

/// What a host means for its replicas.
#[derive(Clone, Copy)]
enum Reach<'a> {
    /// Their reports are current.
    Up,
    /// The host, by name, is offline or without its engine.
    Down(&'a str),
    /// The server has just started, or the host is in maintenance.
    Unknown,
}

pub(crate) fn start(context: &Context) {
    let (own, starts) = (context.clone(), Arc::default());
    watch(context, RULES, move || evaluate(own.clone(), Arc::clone(&starts)));
    let store = context.store.clone();
    watch(context, &[Rule::BackupOverdue], move || volumes::alerts::overdue(store.clone()));
    let own = context.clone();
    watch(context, &[Rule::CertificateExpiring], move || domains::alerts::expiring(own.clone()));
}

async fn evaluate(context: Context, starts: Arc<Mutex<Starts>>) -> Result<Vec<Condition>, StoreError> {
    let (store, hosts) = (&context.store, context.store.hosts().await?);
    let mut found = Vec::new();
    let reach = hosts.iter().map(|it| (&it.id, host(&context.services.live, it, &mut found)));
    let reach: BTreeMap<&HostId, Reach<'_>> = reach.collect();
    let kinds = vec![TaskKind::Backup, TaskKind::Restore];
    let copying = store.tasks(TaskFilter { kinds, unfinished: true, ..TaskFilter::default() }).await?;
    let copying: BTreeSet<_> =
        copying.iter().filter_map(|it| Some((&it.project, it.host_id.as_ref()?))).collect();
    let (before, mut after) = (lock(&starts).clone(), Starts::new());
    for project in store.projects().await? {
        let Some(world) = store.project(project.id.as_str()).await? else { continue };
        after.extend(world.replicas.iter().filter_map(|it| {
            let report = it.report.as_ref()?;
            Some((it.id.clone(), (report.restarts, report.started_at.clone()?)))
        }));
        let has_restarted =
            |it: &Replica| before.get(&it.id).zip(after.get(&it.id)).is_some_and(|(a, b)| a != b);
        let reach = |it: &Replica| match reach.get(&it.host_id) {
            // A backup or a restore stops containers on purpose.
            Some(Reach::Up) if copying.contains(&(&project.name, &it.host_id)) && !world.is_working(it) => {
                Reach::Unknown
            }
            known => known.copied().unwrap_or(Reach::Unknown),
        };
        for it in &world.services {
            found.extend(service(&world, it, reach, has_restarted));
            jobs(store, &world, it, &mut found).await?;
        }
    }
    *lock(&starts) = after;
    Ok(found)
}

fn host<'a>(live: &LiveHosts, host: &'a Host, found: &mut Vec<Condition>) -> Reach<'a> {
    let name = &host.name;
    let condition =
        |rule, summary| Condition::new(rule, name, Owner::Host(name.clone(), host.labels.clone()), summary);
    let (presence, look) = (live.presence(&host.id), live.look(&host.id));
    match look.metrics.as_ref().filter(|_| presence == Presence::Online) {
        None => found.push(Condition::unknown(Rule::DiskFilling, name)),
        metrics => {
            let problems = disks::problems(&disks::latest(&host.facts, metrics));
            if !problems.is_empty() {
                found.push(condition(
                    Rule::DiskFilling,
                    format!("On host {name}, {}.", problems.join(" and ")),
                ));
            }
        }
    }
    let summary = match presence {
        Presence::Online if !live.is_without_engine(&host.id) => return Reach::Up,
        _ if presence == Presence::Awaited
            || host.mode == HostMode::Maintenance
            || host.last_seen.is_none() =>
        {
            found.push(Condition::unknown(Rule::HostOffline, name));
            return Reach::Unknown;
        }
        Presence::Online => format!("Docker on host {name} is not responding."),
        _ => format!("Host {name} is offline."),
    };
    found.push(condition(Rule::HostOffline, summary));
    Reach::Down(name)
}

fn service<'a>(
    world: &ProjectWorld,
    service: &Service,
    reach: impl Fn(&Replica) -> Reach<'a>,
    has_restarted: impl Fn(&Replica) -> bool,
) -> Vec<Condition> {
    let (subject, wanted) = (format!("{}/{}", world.project.name, service.name), world.wanted(service).count);
    let (mut working, mut unknown, mut failing, mut host) = (0, 0, None, None);
    for replica in world.replicas_of(&service.id).filter(|it| it.stays()) {
        match reach(replica) {
            Reach::Unknown => unknown += 1,
            Reach::Down(name) => host = host.or(Some(name)),
            Reach::Up if world.is_completed(replica) => working += 1,
            Reach::Up if world.is_working(replica) && !has_restarted(replica) => working += 1,
            Reach::Up => failing = failing.or(Some(replica)),
        }
    }
    if working >= wanted {
        return Vec::new();
    }
    // A deployment has its own deadline, and reports its own failure.
    let is_updating = world.deployment.iter().flat_map(|it| &it.items).any(|it| it.service_id == service.id);
    if is_updating || working + unknown >= wanted || (working == 0 && unknown > 0) {
        return [Rule::ServiceDown, Rule::ServiceDegraded]
            .map(|rule| Condition::unknown(rule, &subject))
            .to_vec();
    }
    let reason = match (failing, host) {
        (Some(replica), _) => symptom(replica),
        (None, Some(host)) => format!("host {host} is unavailable"),
        (None, None) => "replicas are waiting for a host".to_owned(),
    };
    let (rule, state) = match working {
        0 => (Rule::ServiceDown, "is down".to_owned()),
        _ => (Rule::ServiceDegraded, format!("has {working} of {wanted} replicas working")),
    };
    let summary = format!("Service {subject} {state}: {reason}.");
    let mut condition = Condition::new(rule, &subject, Owner::Project(world.project.name.clone()), summary);
    condition.cause = host.filter(|_| failing.is_none()).map(|host| (Rule::HostOffline, host.to_owned()));
    // A degraded service that goes down has not recovered.
    let degraded = (working == 0).then(|| Condition::unknown(Rule::ServiceDegraded, subject));
    [condition].into_iter().chain(degraded).collect()
}

/// Without the engine's errors and the log, which can hold secrets.
fn symptom(replica: &Replica) -> String {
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

async fn jobs(
    store: &Store,
    world: &ProjectWorld,
    service: &Service,
    found: &mut Vec<Condition>,
) -> Result<(), StoreError> {
    let (project, release) =
        (&world.project.name, service.current.as_ref().and_then(|id| world.releases.get(id)));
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
            limit: Some(RUNS),
            ..TaskFilter::default()
        };
        let (runs, subject) = (store.tasks(filter).await?, format!("{project}/{}/{name}", service.name));
        match runs.iter().find(|it| it.has_succeeded() || failure(it).is_some()) {
            None => found.push(Condition::unknown(Rule::JobFailed, subject)),
            Some(run) => found.extend(failure(run).map(|what| {
                let summary = format!("Job {subject} {what}; see muster jobs logs {}", run.id);
                Condition::new(Rule::JobFailed, subject, Owner::Project(project.clone()), summary)
            })),
        }
    }
    Ok(())
}

/// How a scheduled run failed. Whoever starts a run by hand sees its failure.
fn failure(run: &Task) -> Option<String> {
    let outcome = run.outcome.as_ref().filter(|_| run.kind == TaskKind::Cron)?;
    match (outcome.status, outcome.exit_code) {
        (Status::Failed, Some(code)) => Some(format!("failed with exit code {code}")),
        (Status::Failed, None) => Some("failed".to_owned()),
        (Status::TimedOut, _) => Some("timed out".to_owned()),
        (Status::Lost, _) => Some("was lost".to_owned()),
        (Status::Succeeded | Status::Cancelled | Status::Skipped, _) => None,
    }
}
