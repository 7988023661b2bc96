//! What users do to projects, volumes and hosts. As the CLI does, they read the plan first and confirm it.

use std::time::Duration;

use serde_json::{Value, json};

use super::checks::{self, Promise};
use super::compose::{self, DATABASE_OPTIONS, IMAGES, WEB_OPTIONS};
use super::{HOSTS, PROJECTS, list, operation, project_items, project_of, team_of, text};
use crate::operation::{Arguments, Operation};
use crate::run::trace;
use crate::world::World;

pub(super) const PROJECT: &[&str] = &[PROJECTS[0], PROJECTS[0], PROJECTS[0], PROJECTS[1]];
const DRAIN_TIME: Duration = Duration::from_secs(15);
const USER: &[&str] = &["team", "team", "admin"];
const SERVICE: &[&str] = &["web", "db"];
pub(super) const DEPLOY: &[&str] = &["POST /projects/{project}/plan", "POST /projects/{project}/deployments"];

/// The routes, each with its plan.
macro_rules! planned {
    ($($route:literal),*) => { &[$($route, concat!($route, "/plan")),*] };
}

pub(super) static OPERATIONS: [Operation; 19] = [
    operation(("deploy", "deploy", 8), DEPLOY, &[PROJECT, USER, IMAGES, WEB_OPTIONS], |world, it| {
        Box::pin(deploy(world, it, compose::file(it[0], it[2], it[3], "plain")))
    }),
    operation(
        ("deploy-database", "storage", 8),
        DEPLOY,
        &[PROJECT, USER, DATABASE_OPTIONS, &["good", "good", "good2", "crash", "canary"]],
        |world, it| {
            let web_option = if it[3] == "canary" { "canary" } else { "plain" };
            Box::pin(deploy(world, it, compose::file(it[0], it[3], web_option, it[2])))
        },
    ),
    operation(("redeploy", "variables", 2), DEPLOY, &[PROJECT, USER, &["debug", "warn"]], |world, it| {
        Box::pin(send_deployment(world, it, json!({ "redeploy": { "variables": { "LEVEL": it[2] } } })))
    }),
    operation(
        ("set-value", "variables", 2),
        &[
            "PATCH /projects/{project}/variables",
            "PUT /projects/{project}/secrets/{name}",
            "DELETE /projects/{project}/secrets/{name}",
        ],
        &[PROJECT, USER, &["variable", "secret", "no-secret"]],
        |world, it| Box::pin(set_value(world, it)),
    ),
    operation(
        ("scale", "services", 3),
        planned!("POST /services/{project}/{service}/scale"),
        &[PROJECT, USER, SERVICE, &["1", "2", "3", "0"]],
        |world, it| {
            Box::pin(change_service(world, it, "scale", json!({ "replicas": it[3].parse::<u32>().unwrap() })))
        },
    ),
    operation(
        ("service", "services", 6),
        planned!(
            "POST /services/{project}/{service}/stop",
            "POST /services/{project}/{service}/start",
            "POST /services/{project}/{service}/restart",
            "POST /projects/{project}/stop",
            "POST /projects/{project}/start",
            "POST /projects/{project}/restart"
        ),
        &[PROJECT, USER, SERVICE, &["restart", "stop", "start", "restart-all", "stop-all", "start-all"]],
        |world, it| Box::pin(change_service(world, it, it[3], Value::Null)),
    ),
    operation(
        ("roll-back-service", "service rollback", 5),
        planned!("POST /services/{project}/{service}/rollback"),
        &[PROJECT, USER, SERVICE],
        |world, it| Box::pin(change_service(world, it, "rollback", json!({}))),
    ),
    operation(
        ("deployment", "service rollback", 3),
        planned!("POST /deployments/{id}/abort", "POST /deployments/{id}/approve"),
        &[PROJECT, USER, &["abort", "approve"]],
        |world, it| Box::pin(answer_deployment(world, it)),
    ),
    operation(
        ("remove-service", "removal", 2),
        planned!("DELETE /services/{project}/{service}"),
        &[PROJECT, USER, SERVICE],
        |world, it| Box::pin(change_service(world, it, "", Value::Null)),
    ),
    operation(
        ("remove-project", "removal", 2),
        planned!("DELETE /projects/{project}"),
        &[PROJECT, USER, &["keep-volumes", "volumes"]],
        |world, it| {
            let path = format!("/projects/{}?volumes={}", it[0], it[2] == "volumes");
            Box::pin(change(world, it, "DELETE", path, Value::Null))
        },
    ),
    operation(
        ("delete-volume", "removal", 2),
        planned!("DELETE /volumes/{id}"),
        &[PROJECT, &["admin"], &["unused", "replaced", "in_use"]],
        |world, it| Box::pin(delete_volume(world, it)),
    ),
    operation(
        ("run-job", "jobs", 2),
        &["POST /projects/{project}/services/{service}/runs", "POST /tasks/{id}/cancel"],
        &[PROJECT, USER, &["wait", "cancel"]],
        |world, it| Box::pin(run_job(world, it)),
    ),
    operation(
        ("volume-backup", "volume backups", 6),
        &[
            "POST /backups",
            "DELETE /backups/{id}",
            "PUT /backup-schedules",
            "PUT /backup-schedules/plan",
            "DELETE /backup-schedules",
        ],
        &[PROJECT, USER, &["stop", "stop", "stop", "live", "schedule", "schedule", "unschedule", "delete"]],
        |world, it| Box::pin(back_up(world, it)),
    ),
    operation(
        ("restore-volume", "volume backups", 4),
        planned!("POST /restores"),
        &[PROJECT, USER, &["in-place", "in-place", HOSTS[0], HOSTS[1]]],
        |world, it| Box::pin(restore(world, it)),
    ),
    operation(
        ("set-host", "host maintenance", 3),
        planned!("PATCH /hosts/{host}"),
        &[&HOSTS, USER, &["cordoned", "normal", "zone=1", "ingress=false", "ingress=true"]],
        |world, it| Box::pin(set_host(world, it)),
    ),
    operation(
        ("drain", "host maintenance", 3),
        planned!("POST /hosts/{host}/drain"),
        &[&HOSTS, USER, &["keep", "stop"]],
        |world, it| Box::pin(drain(world, it)),
    ),
    operation(
        ("undrain", "host maintenance", 2),
        planned!("POST /hosts/{host}/undrain"),
        &[&HOSTS, USER],
        |world, it| Box::pin(change_host(world, it, "undrain", Value::Null)),
    ),
    operation(
        ("give-up-host", "host faults", 3),
        planned!("POST /hosts/{host}/failover", "POST /hosts/{host}/fence"),
        &[&HOSTS, &["admin"], &["failover", "fence", "empty-volumes"]],
        |world, it| match it[2] {
            "failover" => Box::pin(change_host(world, it, "failover", Value::Null)),
            how => {
                Box::pin(change_host(world, it, "fence", json!({ "empty_volumes": how == "empty-volumes" })))
            }
        },
    ),
    operation(
        ("answer-host-holds", "deploy", 1),
        &["POST /holds/{id}/release", "POST /holds/{id}/discard"],
        &[PROJECT, USER, &["release", "discard"]],
        |world, it| Box::pin(async { drop(answer_holds(world, it).await) }),
    ),
];

/// The first argument of every operation is a project or host, and the second says who acts.
fn user(arguments: Arguments<'_>) -> &'static str {
    if arguments[1] == "admin" { "admin" } else { team_of(arguments[0]) }
}

pub(super) async fn change(
    world: &mut World,
    arguments: Arguments<'_>,
    method: &str,
    target: String,
    body: Value,
) {
    let (path, query) = target.split_at(target.find('?').unwrap_or(target.len()));
    let plan_path = format!("{}/plan{query}", path.strip_suffix("/deployments").unwrap_or(path));
    let (user, project) = (user(arguments), project_of(arguments[0]));
    let (status, plan) = world.api.call(user, method, &plan_path, body.clone()).await;
    for line in list(&plan["text"]).iter().chain(list(&plan["refusals"])) {
        trace(format_args!("    {}", text(line)));
    }
    if status != 200 || !list(&plan["refusals"]).is_empty() {
        return;
    }
    if world.hosting.ledger(project).is_loss_confirmed {
        checks::read(world).await;
        checks::settle(world, project).await;
    }
    let rollback = list(&plan["warnings"]).iter().filter(|it| text(it).contains("after a rollback"));
    let lines: Vec<_> =
        list(&plan["destructive"]).iter().chain(rollback).map(|it| text(it).to_owned()).collect();
    confirm_deletions(world, project, &lines);
    super::confirm(world, project, &lines);
    // An abort removes the services that its deployment added.
    if stops_a_service(list(&plan["services"])) || path.ends_with("/abort") || body["stop"] == true {
        world.hosting.ledger(project).established.clear();
        world.hosting.ledger(project).scheduled = None;
    }
    let has_migration = body.to_string().contains(compose::MIGRATION);
    let is_synced = crate::sources::is_synced(world, project).await;
    let adopted = body["adopt"]["host"].as_str().map(|host| (host.to_owned(), format!("{project}_data")));
    let (status, deployment) = world.api.call(user, method, &target, body).await;
    if status < 300 {
        let mut ledger = world.hosting.ledger(project);
        // An adopted volume has Compose's rows, so an earlier purge must spare it even if the adoption rolls back.
        ledger.doomed.retain(|it| adopted.as_ref() != Some(it));
        let resized =
            list(&plan["services"]).iter().filter(|it| it["replicas_before"] != it["replicas_after"]);
        let counts =
            resized.filter_map(|it| Some((text(&it["name"]).to_owned(), it["replicas_after"].as_u64()?)));
        let is_override = is_synced && (path.ends_with("/scale") || path.ends_with("/stop"));
        ledger.overrides = counts.filter(|_| is_override).collect();
    }
    if status < 300 && deployment["services"].is_array() && !path.starts_with("/deployments") {
        let promise = Promise {
            deployment: deployment["id"].clone(),
            plan,
            rewinds: world.faults.rewinds,
            has_migration,
        };
        world.hosting.promises.insert(project, promise);
        world.hosting.ledger(project).jobs.remove(compose::MIGRATION);
    }
}

/// Whether a plan ends a service. The web server goes on if it only changes its name.
fn stops_a_service(services: &[Value]) -> bool {
    let is_web = |service: &Value| service["name"] == "web" || service["name"] == "site";
    let keeps_web = services.iter().any(|service| is_web(service) && service["replicas_after"] != 0);
    let mut stopped = services.iter().filter(|service| service["replicas_after"] == 0);
    stopped.any(|service| !is_web(service) || !keeps_web)
}

/// Notes the volumes that the lines purge. Any other deletion must leave the data on its host.
fn confirm_deletions(world: &World, project: &'static str, lines: &[String]) {
    world
        .hosting
        .ledger(project)
        .doomed
        .extend(lines.iter().filter_map(|it| super::trash::purged_volume(it)));
}

pub(super) fn deployment_of(file: &str) -> Value {
    json!({ "files": [{ "name": "compose.yaml", "text": file }] })
}

async fn deploy(world: &mut World, arguments: Arguments<'_>, file: String) {
    send_deployment(world, arguments, deployment_of(&file)).await;
}

pub(super) async fn send_deployment(world: &mut World, arguments: Arguments<'_>, body: Value) {
    change(world, arguments, "POST", format!("/projects/{}/deployments", arguments[0]), body).await;
}

async fn set_value(world: &mut World, arguments: Arguments<'_>) {
    let (method, path, body) = match arguments[2] {
        "variable" => ("PATCH", "variables", json!({ "variables": { "LEVEL": "trace" } })),
        "secret" => ("PUT", "secrets/token", json!({ "content": "bmV3" })),
        _ => ("DELETE", "secrets/token", Value::Null),
    };
    world.api.call(user(arguments), method, &format!("/projects/{}/{path}", arguments[0]), body).await;
}

/// Without a verb, it removes the service. A verb that ends in `-all` is for the whole project.
async fn change_service(world: &mut World, arguments: Arguments<'_>, verb: &str, body: Value) {
    if let Some(verb) = verb.strip_suffix("-all") {
        return change(world, arguments, "POST", format!("/projects/{}/{verb}", arguments[0]), body).await;
    }
    let path = format!("/services/{}/{}", arguments[0], arguments[2]);
    match verb {
        "" => change(world, arguments, "DELETE", path, body).await,
        _ => change(world, arguments, "POST", format!("{path}/{verb}"), body).await,
    }
}

pub(super) async fn answer_deployment(world: &mut World, arguments: Arguments<'_>) {
    for latest in project_items(world, &format!("/deployments?project={}&limit=1", arguments[0])).await {
        let path = format!("/deployments/{}/{}", text(&latest["id"]), arguments[2]);
        change(world, arguments, "POST", path, Value::Null).await;
    }
}

async fn delete_volume(world: &mut World, arguments: Arguments<'_>) {
    let volumes = project_items(world, &format!("/volumes?project={}", arguments[0])).await;
    if let Some(volume) = volumes.iter().find(|it| it["state"] == arguments[2]) {
        change(world, arguments, "DELETE", format!("/volumes/{}", text(&volume["id"])), Value::Null).await;
    }
}

async fn run_job(world: &mut World, arguments: Arguments<'_>) {
    let path = format!("/projects/{}/services/web/runs", arguments[0]);
    let (status, task) =
        world.api.call(user(arguments), "POST", &path, json!({ "command": ["report"] })).await;
    if status < 300 && arguments[2] == "cancel" {
        world
            .api
            .call(user(arguments), "POST", &format!("/tasks/{}/cancel", text(&task["id"])), Value::Null)
            .await;
    }
}

async fn latest_backup(world: &World, project: &str) -> Option<String> {
    let backups = project_items(world, &format!("/backups?project={project}")).await;
    backups
        .iter()
        .find(|it| it["restorable"] == true && it["line"] != "other_installation")
        .map(|it| text(&it["id"]).to_owned())
}

async fn back_up(world: &mut World, arguments: Arguments<'_>) {
    let project = arguments[0];
    let (method, path, body) = match arguments[2] {
        "schedule" => {
            let (cron, retention) = ("*/3 * * * *", json!({ "last": 2 }));
            let schedule =
                json!({ "project": project, "volume": "data", "cron": cron, "retention": retention });
            world.api.call(user(arguments), "PUT", "/backup-schedules/plan", schedule.clone()).await;
            ("PUT", "/backup-schedules".to_owned(), schedule)
        }
        "unschedule" => ("DELETE", format!("/backup-schedules?project={project}&volume=data"), Value::Null),
        "delete" => {
            let Some(id) = latest_backup(world, project).await else { return };
            ("DELETE", format!("/backups/{id}"), Value::Null)
        }
        mode => (
            "POST",
            "/backups".to_owned(),
            json!({ "project": project, "volume": "data", "options": { "mode": mode } }),
        ),
    };
    let (status, _) = world.api.call(user(arguments), method, &path, body).await;
    if status < 300 && path.starts_with("/backup-schedules") {
        checks::read(world).await;
        let mut ledger = world.hosting.ledger(project);
        let is_in_use = ledger.writes_to("data")
            && !ledger.is_loss_confirmed
            && !world.hosting.shown.is_deploying(project);
        ledger.scheduled = (method == "PUT" && is_in_use).then_some("data");
    }
}

async fn restore(world: &mut World, arguments: Arguments<'_>) {
    let Some(backup) = latest_backup(world, arguments[0]).await else { return };
    let host = Some(arguments[2]).filter(|it| *it != "in-place");
    change(world, arguments, "POST", "/restores".to_owned(), json!({ "backups": [backup], "host": host }))
        .await;
}

pub(super) async fn set_host(world: &mut World, arguments: Arguments<'_>) {
    world.hosting.has_ingress_labels |= user(arguments) == "admin" && arguments[2].starts_with("ingress");
    let body = match arguments[2].split_once('=') {
        Some((key, value)) => json!({ "labels": { "team": team_of(arguments[0]), key: value } }),
        None => json!({ "mode": arguments[2] }),
    };
    change(world, arguments, "PATCH", format!("/hosts/{}", arguments[0]), body).await;
}

pub(super) async fn change_host(world: &mut World, arguments: Arguments<'_>, verb: &str, body: Value) {
    change(world, arguments, "POST", format!("/hosts/{}/{verb}", arguments[0]), body).await;
}

/// As the CLI does, it stops what stays only after the rest has had time to move.
async fn drain(world: &mut World, arguments: Arguments<'_>) {
    change_host(world, arguments, "drain", json!({ "stop": false })).await;
    if arguments[2] == "stop" {
        world.wait(DRAIN_TIME).await;
        change_host(world, arguments, "drain", json!({ "stop": true })).await;
    }
}

/// Answers the holds of a project and of its team's hosts, and returns their IDs.
pub(super) async fn answer_holds(world: &mut World, arguments: Arguments<'_>) -> Vec<String> {
    let (project, answer) = (arguments[0], arguments[2]);
    let mut holds = world.api.items("/holds").await;
    holds.retain(|it| {
        ["project", "host"].contains(&text(&it["kind"])) && project_of(text(&it["subject"])) == project
    });
    for hold in &holds {
        let effects: Vec<_> = list(&hold["effects"]).iter().map(|it| text(it).to_owned()).collect();
        trace(format_args!("    {}: {effects:?}", hold["id"]));
        world.hosting.ledger(project).overrides.clear();
        if answer == "release" {
            super::confirm(world, project, &effects);
            world.hosting.ledger(project).established.retain(|_| effects.is_empty());
            world.hosting.ledger(project).scheduled = None;
        }
        let path = format!("/holds/{}/{answer}", text(&hold["id"]));
        world.api.call(user(arguments), "POST", &path, json!({ "effects": effects })).await;
    }
    holds.iter().map(|it| text(&it["id"]).to_owned()).collect()
}

pub(super) async fn end_adoption(world: &mut World, host: &'static str) {
    world.hosting.ledger(project_of(host)).established.clear();
    change(world, &[host, "admin"], "PATCH", format!("/hosts/{host}"), json!({ "adopting": false })).await;
}
