//! Compares what the server shows with what the hosts do.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::models::host::{Fault, ModelHost};
use serde_json::Value;
use tokio::time::Instant;

use super::compose::{CRON_JOB, MIGRATION, PUBLIC_PROJECT, VOLUME_KEY, domain};
use super::ledger::repository;
use super::{Model, PROJECTS, list, project_items, project_of, team_of, text};
use crate::run::trace_shown;
use crate::violation::Invariant;
use crate::world::{Breakage, CHECK_INTERVAL, World};

/// The server may go by an old report until it declares the host offline, after 60 s of silence. A cron job
/// that was held comes due again within this time, too.
const REPORT_DELAY: Duration = Duration::from_secs(125);
const CRON_INTERVAL: Duration = Duration::from_mins(2);
/// A container that has restarted this often has been in a crash loop, by the documented three restarts.
const CRASH_LOOP_RESTARTS: u64 = 4;

/// A confirmed plan, and the deployment that carries it out.
pub(super) struct Promise {
    pub(super) deployment: Value,
    pub(super) plan: Value,
    /// A server that goes back in time uses the deployment's ID again.
    pub(super) rewinds: u32,
    pub(super) has_migration: bool,
}

impl Promise {
    fn is_for(&self, deployment: &Value, rewinds: u32) -> bool {
        self.deployment == deployment["id"] && self.rewinds == rewinds
    }
}

/// The server's claims at the last check.
#[derive(Default)]
pub(super) struct Shown {
    pub(super) services: Vec<Value>,
    pub(super) hosts: Vec<Value>,
    /// The latest deployment of each project.
    pub(super) deployments: BTreeMap<&'static str, Value>,
}

/// What a service's containers do.
#[derive(Default)]
pub(super) struct Replicas {
    pub(super) active: u64,
    /// Those that work, get traffic and are in no crash loop.
    pub(super) serving: u64,
    pub(super) has_bad_image: bool,
    /// Whether a good one is starting, or is stopped for a backup.
    is_starting: bool,
}

impl Shown {
    pub(super) fn is_deploying(&self, project: &str) -> bool {
        self.deployments.get(project).is_some_and(|it| it["finished_at"].is_null())
    }

    pub(super) fn has_waiting_canary(&self, project: &str) -> bool {
        let services = self.services.iter().filter(|it| it["project"] == project);
        services.flat_map(|it| list(&it["conditions"])).any(|it| it["reason"] == "canary_waiting")
    }

    fn is_stopped_for_maintenance(&self, host: &str) -> bool {
        self.hosts.iter().any(|it| it["name"] == host && it["mode"] == "maintenance")
    }
}

impl Model {
    pub(super) fn hosts_of(&self, project: &str) -> impl Iterator<Item = &ModelHost> {
        self.hosts.iter().filter(move |it| project_of(it.name) == project)
    }

    pub(super) fn replicas(&self, project: &str, service: &str) -> Replicas {
        let mut replicas = Replicas::default();
        for host in self.hosts.iter() {
            let engine = host.engine();
            for it in engine
                .active()
                .filter(|it| it.spec.project == project && it.spec.service == service && !it.is_job())
            {
                let id = &it.spec.replica_id;
                // Only these projects publish a port.
                let is_routed = match PROJECTS.contains(&project) {
                    true => host.routes_to(id),
                    false => self.hosts.iter().any(|ingress| ingress.proxies_to(id)),
                };
                let is_reached = it.is_database() || is_routed;
                replicas.active += 1;
                replicas.serving +=
                    u64::from(it.is_working && is_reached && it.restarts < CRASH_LOOP_RESTARTS);
                replicas.is_starting |= it.behavior.is_good() && !it.is_working;
                replicas.has_bad_image |= !it.behavior.is_good();
            }
        }
        replicas
    }

    /// Whether the project's hosts are there, and do what the server says.
    pub(super) fn is_under_control(&self, project: &str) -> bool {
        let is_held = |host: &Value| project_of(text(&host["name"])) == project && host["adopting"] == true;
        self.has_working_hosts(project) && !self.shown.hosts.iter().any(is_held)
    }

    fn has_working_hosts(&self, project: &str) -> bool {
        let is_exempt = |host: &Value| host["mode"] == "maintenance";
        self.hosts_of(project).all(|it| it.is_reporting() && it.faults().is_empty())
            && !self.shown.hosts.iter().any(|it| project_of(text(&it["name"])) == project && is_exempt(it))
    }

    /// A database that has gone back may lack the schedules, overrides and purges so far, but not later ones.
    pub(crate) fn forget_intent(&self) {
        for project in PROJECTS {
            self.ledger(project).forget_intent();
        }
    }

    /// What is broken now. Problems are timed from the first check that saw them.
    pub(crate) fn breakages(&self) -> Vec<Breakage> {
        let mut found: Vec<(String, &'static [&'static str])> = Vec::new();
        for host in self.hosts.iter() {
            let faults: Vec<_> = host.faults().into_iter().map(|it| it.0).collect();
            let is_down = faults.iter().any(|it| *it != Fault::DiskFull);
            let rules: &[_] = match host.is_reporting() {
                false if is_down && !self.shown.is_stopped_for_maintenance(host.name) => &["host_offline"],
                false => &["host_offline", "optional"],
                true if faults.contains(&Fault::DiskFull) => &["disk_filling"],
                true => &[],
            };
            found.push((host.name.to_owned(), rules));
            let engine = host.engine();
            let is_shared = |volume: &String| engine.has_foreign_writer(volume);
            for it in
                engine.processes.values().filter(|it| it.is_database() && it.volumes.iter().any(is_shared))
            {
                let is_certain = it.is_working && self.is_under_control(&it.spec.project);
                let rules: &[_] =
                    if is_certain { &["volume_shared"] } else { &["volume_shared", "optional"] };
                found.push((format!("{}/{}", it.spec.project, it.spec.env[VOLUME_KEY].expose()), rules));
            }
        }
        for service in &self.shown.services {
            let (project, name) = (text(&service["project"]), text(&service["name"]));
            let (replicas, is_known) = (self.replicas(project, name), self.is_under_control(project));
            let is_down = replicas.serving == 0 && !replicas.is_starting && service["wanted"] != 0;
            // A deployment excuses its services until their deadline, but a canary waits for longer.
            let is_excused = self.shown.is_deploying(project) && !self.shown.has_waiting_canary(project);
            let rules: &[_] = match is_down {
                // It pages nobody.
                _ if project.contains("--preview-") => &[],
                true if is_known && !is_excused => &["service_down"],
                _ if is_down || !self.has_working_hosts(project) || replicas.has_bad_image => {
                    &["service_down", "optional"]
                }
                _ => &[],
            };
            found.push((format!("{project}/{name}"), rules));
        }
        let breakage = |(subject, rules): (String, &'static [&'static str])| {
            let known = self.breakages.iter().find(|it| it.subject == subject && it.rules == rules);
            Breakage {
                team: team_of(&subject),
                since: known.map_or_else(Instant::now, |it| it.since),
                subject,
                rules,
            }
        };
        found.into_iter().filter(|it| !it.1.is_empty()).map(breakage).collect()
    }
}

/// A violation, if it lasts for longer than [`REPORT_DELAY`].
type Suspicion = (Invariant, &'static str, String);

pub(super) async fn read(world: &mut World) {
    let mut shown = Shown { services: world.api.items("/services").await, ..Shown::default() };
    shown.hosts = world.api.items("/hosts").await;
    for project in PROJECTS {
        let latest = project_items(world, &format!("/deployments?project={project}&limit=1")).await.pop();
        shown.deployments.extend(latest.map(|it| (project, it)));
    }
    for it in &shown.services {
        trace_shown(format_args!("{}/{}", text(&it["project"]), text(&it["name"])), it);
    }
    world.hosting.shown = shown;
}

/// Whatever the server has cached must equal what it would load.
async fn check_cache(world: &World) {
    let Some(store) = &world.server.store else { return };
    let stale = store.stale_results().await.unwrap();
    if !stale.is_empty() {
        world.violations.report(
            Invariant::TrueStatus,
            "the cache differs from the database",
            stale.join(", "),
        );
    }
}

pub(crate) async fn check(world: &mut World) {
    read(world).await;
    check_cache(world).await;
    let model = &world.hosting;
    let mut suspicions: Vec<_> =
        model.shown.services.iter().filter_map(|it| false_health(model, it)).collect();
    for project in PROJECTS.into_iter().filter(|it| model.is_under_control(it)) {
        // Muster starts no database beside a foreign one.
        if model.hosts_of(project).all(|it| it.engine().foreign_volumes().next().is_none()) {
            suspicions.extend(broken_promises(model, project, world.faults.rewinds));
            suspicions.extend(vanished_services(model, project));
            suspicions.extend(undone_override(model, project));
        }
        suspicions.extend(unnamed_job(model, project, world.faults.rewinds));
        suspicions.extend(overdue_job(world, project).await);
        settle(world, project).await;
    }
    suspicions.extend(moved_domain(model));
    suspicions.extend(model.hosts.iter().filter_map(closed_backend));
    check_placement(world);
    let mut suspected = BTreeMap::new();
    for suspicion in suspicions {
        let since =
            model.suspected.get(&suspicion).map_or_else(Instant::now, |it| world.faults.up_since.max(*it));
        if since.elapsed() > REPORT_DELAY {
            world.violations.report(suspicion.0, suspicion.1, &suspicion.2);
        }
        suspected.insert(suspicion, since);
    }
    world.hosting.suspected = suspected;
    world.hosting.breakages = world.hosting.breakages();
}

fn false_health(model: &Model, service: &Value) -> Option<Suspicion> {
    let (project, name) = (text(&service["project"]), text(&service["name"]));
    let is_healthy = ["healthy", "running"].contains(&text(&service["state"]));
    (is_healthy && model.replicas(project, name).serving < service["wanted"].as_u64()?).then(|| {
        (Invariant::TrueStatus, "a service that is shown healthy does not serve", format!("{project}/{name}"))
    })
}

/// A deployment that is done has the replicas that its plan named, and its new releases can work.
fn broken_promises(model: &Model, project: &str, rewinds: u32) -> Vec<Suspicion> {
    let Some(deployment) = model.shown.deployments.get(project).filter(|it| it["state"] == "done") else {
        return Vec::new();
    };
    let promise = model.promises.get(project).filter(|it| it.is_for(deployment, rewinds));
    let judge = |service: &Value| {
        let replicas = model.replicas(project, text(&service["name"]));
        let evidence = format!("{project}/{} after deployment {}", text(&service["name"]), deployment["id"]);
        let is_new = ["new", "changed"].contains(&text(&service["change"]));
        let is_short = service["change"] != "unchanged" && service["replicas_after"] != replicas.active;
        if is_short && model.down_after_revert(project).iter().all(|it| it["name"] != service["name"]) {
            return Some((
                Invariant::TruePlan,
                "a deployment is done without the replicas of its plan",
                evidence,
            ));
        }
        let is_watched = !deployment["watched_until"].is_null();
        (is_new
            && is_watched
            && replicas.has_bad_image
            && replicas.serving == 0
            && model.has_working_data(project))
        .then_some((Invariant::TrueStatus, "a deployment stays done although its release fails", evidence))
    };
    promise.iter().flat_map(|it| list(&it.plan["services"])).filter_map(judge).collect()
}

impl Model {
    /// The services that are shown as failed after a host has gone back in time. It lacks newer volumes, for which no
    /// plan is to blame.
    fn down_after_revert(&self, project: &str) -> Vec<&Value> {
        if !self.ledger(project).is_reverted {
            return Vec::new();
        }
        self.shown.services.iter().filter(|it| it["project"] == project && it["state"] == "failed").collect()
    }

    /// A release is not blamed while a database of its project is down.
    fn has_working_data(&self, project: &str) -> bool {
        self.hosts_of(project)
            .all(|host| host.engine().processes.values().all(|it| it.is_working || !it.is_database()))
    }
}

fn vanished_services(model: &Model, project: &'static str) -> Vec<Suspicion> {
    let exists = |image: &String| {
        model.hosts.iter().any(|host| {
            host.engine()
                .active()
                .any(|it| it.spec.project == project && repository(&it.spec.image.reference) == image)
        })
    };
    let mut gone: Vec<String> =
        model.ledger(project).established.iter().filter(|it| !exists(it)).cloned().collect();
    let down = model.down_after_revert(project);
    gone.retain(|image| down.iter().all(|it| repository(text(&it["image"])) != image.as_str()));
    let suspicion =
        |image| (Invariant::TruePlan, "a service is gone without a plan", format!("{image} of {project}"));
    gone.into_iter().filter(|_| !model.shown.is_deploying(project)).map(suspicion).collect()
}

/// What a person stopped or scaled stays so, while commits leave that service alone.
fn undone_override(model: &Model, project: &str) -> Option<Suspicion> {
    let deployment = model.shown.deployments.get(project).filter(|it| it["state"] == "done")?;
    let is_promised = model.promises.get(project).is_some_and(|it| it.deployment == deployment["id"]);
    let ledger = model.ledger(project);
    let (service, _) =
        ledger.overrides.iter().find(|(name, count)| model.replicas(project, name).active != **count)?;
    (!is_promised)
        .then(|| (Invariant::TruePlan, "a push undoes a person's change", format!("{project}/{service}")))
}

fn closed_backend(host: &ModelHost) -> Option<Suspicion> {
    let engine = host.engine();
    let mut closed =
        engine.active().filter(|process| crate::models::host::ports::refuses_connections(&process.spec));
    let routed = closed.find(|process| host.routes_to(&process.spec.replica_id))?;
    Some((
        Invariant::OneStage,
        "a replica that refuses its domain's port gets traffic",
        routed.spec.name.clone(),
    ))
}

/// Until the admin chooses the ingress hosts, a team's own hosts are among them.
fn moved_domain(model: &Model) -> Option<Suspicion> {
    let domain = domain(PUBLIC_PROJECT);
    let is_served =
        |host: &ModelHost| host.is_reporting() && host.faults().is_empty() && host.serves(&domain);
    let is_in_sync = model.shown.hosts.iter().all(|it| it["in_sync"] == true && it["adopting"] != true);
    let has_moved = model.hosts.iter().any(is_served) && !model.hosts_of(PUBLIC_PROJECT).any(is_served);
    (has_moved && is_in_sync && model.is_under_control(PUBLIC_PROJECT) && !model.has_ingress_labels)
        .then_some((Invariant::Isolation, "a domain leaves its team's hosts", domain))
}

fn check_placement(world: &World) {
    for host in world.hosting.hosts.iter() {
        if let Some(it) = host.engine().active().find(|it| team_of(&it.spec.project) != team_of(host.name)) {
            let evidence = format!("{} on {}", it.spec.name, host.name);
            world.violations.report(
                Invariant::Isolation,
                "a container runs on another team's host",
                evidence,
            );
        }
    }
}

/// A rollback does not undo a pre-deploy job, so its reason must name it.
fn unnamed_job(model: &Model, project: &str, rewinds: u32) -> Option<Suspicion> {
    let deployment = model.shown.deployments.get(project).filter(|it| it["state"] == "rolled back")?;
    model.promises.get(project).filter(|it| it.is_for(deployment, rewinds) && it.has_migration)?;
    let is_unnamed = model.ledger(project).jobs.contains_key(MIGRATION)
        && !text(&deployment["reason"]).contains(MIGRATION);
    is_unnamed.then(|| (Invariant::TrueStatus, "a rollback does not name its job", deployment.to_string()))
}

async fn overdue_job(world: &World, project: &str) -> Option<Suspicion> {
    let model = &world.hosting;
    let has_job = |host: &ModelHost| {
        // A host that a person has cordoned or drained takes no run.
        let is_closed = model.shown.hosts.iter().any(|it| it["name"] == host.name && it["mode"] != "normal");
        !is_closed && host.engine().active().any(|it| it.is_working && it.spec.labels.contains_key(CRON_JOB))
    };
    // A replica that a rollback could not replace keeps the label of a job that the rollback has removed.
    let deployment = model.shown.deployments.get(project);
    let has_leftover = deployment.is_some_and(|it| text(&it["reason"]).contains("not fully rolled back"));
    let is_due = model.hosts_of(project).any(has_job) && !has_leftover && !model.shown.is_deploying(project);
    let has_run = model.ledger(project).jobs.get(CRON_JOB).is_some_and(|it| it.elapsed() < CRON_INTERVAL);
    (is_due && !has_run && world.api.items("/holds").await.is_empty())
        .then(|| (Invariant::Convergence, "a cron job does not run", project.to_owned()))
}

/// Once no change is under way, confirmations expire, and what serves must go on serving.
pub(super) async fn settle(world: &World, project: &'static str) {
    let model = &world.hosting;
    let is_watched = model.shown.deployments.get(project).is_some_and(|it| !it["watched_until"].is_null());
    if is_watched {
        model.ledger(project).watched_at = Some(Instant::now());
    }
    // A failure that began during the watch is still judged after it.
    let is_bad =
        |it: &Value| it["project"] == project && model.replicas(project, text(&it["name"])).has_bad_image;
    // The watch may have lasted until just before the first check that no longer saw it.
    let overtime = scheduler::watch::OVERTIME + CHECK_INTERVAL;
    let is_in_overtime = model.ledger(project).watched_at.is_some_and(|at| at.elapsed() < overtime);
    let is_watched = is_watched || (is_in_overtime && model.shown.services.iter().any(is_bad));
    let is_behind = |host: &Value| project_of(text(&host["name"])) == project && host["in_sync"] != true;
    if !model.is_under_control(project)
        || model.shown.is_deploying(project)
        || model.shown.hosts.iter().any(is_behind)
    {
        return;
    }
    if model.ledger(project).is_loss_confirmed {
        let volumes = project_items(world, &format!("/volumes?project={project}")).await;
        if volumes.iter().all(|it| it["state"] != "restoring") {
            model.ledger(project).settle();
        }
    }
    // A deployment that is rolled back while it is watched removes the services that it added.
    let is_serving = |it: &&Value| {
        !is_watched && it["project"] == project && model.replicas(project, text(&it["name"])).serving > 0
    };
    let images =
        model.shown.services.iter().filter(is_serving).map(|it| repository(text(&it["image"])).to_owned());
    model.ledger(project).established.extend(images);
}
