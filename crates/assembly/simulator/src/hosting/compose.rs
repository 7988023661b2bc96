//! The Compose files of the projects: a stateless `web`, and a database on a named volume.

use crate::api::TEAMS;
use crate::models::host::DATA_PATH;
use serde_json::{Value, json};

/// The variable in which a database's container names the volume that its file asked for.
pub(super) const VOLUME_KEY: &str = "VOLUME_KEY";
/// The commands of the pre-deploy job and of the cron job. The latter also labels its service's containers.
pub(super) const MIGRATION: &str = "migrate";
pub(super) const CRON_JOB: &str = "clean";
/// The project whose `web` always has a domain.
pub(super) const PUBLIC_PROJECT: &str = super::PROJECTS[1];
pub(super) const IMAGES: &[&str] =
    &["good", "good2", "good2", "good3", "slow", "crash", "crash-6s", "crash-2m", "unhealthy", "missing"];
pub(super) const WEB_OPTIONS: &[&str] = &[
    "plain",
    "plain",
    "single",
    "no-check",
    "no-check",
    "pre-deploy",
    "cron",
    "canary",
    "secret",
    "depends",
    "loopback",
];
pub(super) const DATABASE_OPTIONS: &[&str] = &[
    "plain",
    "upgraded",
    "slow",
    "crash",
    "missing",
    "two-replicas",
    "renamed-service",
    "renamed-volume",
    "docker-name",
    "moved-mount",
    "no-volume",
    "no-database",
];

/// A project's file with one of [`IMAGES`] for `web`, with one of [`DATABASE_OPTIONS`], or with `web` on a
/// `foreign-host`.
pub(crate) fn compose_text(project: &str, variant: &str) -> String {
    match IMAGES.contains(&variant) {
        true => file(project, variant, "plain", "plain"),
        false if variant == "foreign-host" => file(project, "good", variant, "plain"),
        false => file(project, "good", "plain", variant),
    }
}

pub(super) fn file(project: &str, image: &str, web_option: &str, database_option: &str) -> String {
    let mut file = json!({ "services": { "web": web(project, image, web_option) } });
    let name = if database_option == "renamed-service" { "store" } else { "db" };
    if web_option == "secret" {
        file["secrets"] = json!({ "token": { "external": true } });
    }
    if database_option != "no-database" {
        let key = if database_option == "renamed-volume" { "pgdata" } else { "data" };
        file["services"][name] = database(project, key, database_option);
        file["volumes"][key] = match database_option {
            "docker-name" => json!({ "name": format!("{project}_data") }),
            _ => json!({}),
        };
        if web_option == "depends" {
            file["services"]["web"]["depends_on"][name] = json!({ "condition": "service_healthy" });
        }
    }
    format!("{file:#}\n")
}

pub(super) fn domain(project: &str) -> String {
    format!("{project}.test")
}

fn service(project: &str, image: &str) -> Value {
    json!({
        "image": image,
        "restart": "always",
        "healthcheck": { "test": ["CMD", "check"], "interval": "2s", "start_period": "20s" },
        "x-muster": { "placement": { "selector": format!("team={}", super::team_of(project)) } },
    })
}

fn web(project: &str, image: &str, option: &str) -> Value {
    let mut web = service(project, &format!("web:{image}"));
    web["ports"] = json!(["8080:80"]);
    web["environment"] = json!({ "LEVEL": "${LEVEL:-info}" });
    web["deploy"] = json!({ "replicas": if option == "single" { 1 } else { 2 } });
    web["x-muster"]["placement"]["spread"] = json!("host");
    if ["canary", "loopback"].contains(&option) || project == PUBLIC_PROJECT {
        // Without HTTPS, nothing asks a certificate authority or DNS about the name.
        web["x-muster"]["domains"] = json!({ "name": domain(project), "port": 80, "https": false });
    }
    // The lab replays these deployments in real time.
    if image == "unhealthy" {
        web["x-muster"]["deadline"] = json!("30s");
    }
    match option {
        "foreign-host" => {
            let other = TEAMS.into_iter().find(|it| *it != super::team_of(project)).unwrap();
            web["x-muster"]["placement"]["selector"] = json!(format!("team={other}"));
            web["ports"] = json!([]);
        }
        "no-check" => web["healthcheck"] = json!({ "disable": true }),
        "pre-deploy" => {
            web["x-muster"]["jobs"]["migrate"] = json!({ "command": MIGRATION, "pre_deploy": true })
        }
        "cron" => {
            web["x-muster"]["jobs"][CRON_JOB] = json!({ "command": CRON_JOB, "schedule": "*/2 * * * *" });
            web["labels"] = json!({ CRON_JOB: "scheduled" });
        }
        "loopback" => web["environment"][crate::models::host::ports::LOOPBACK_ONLY] = json!("1"),
        "secret" => web["secrets"] = json!(["token"]),
        "canary" => web["x-muster"]["canary"] = json!({ "stages": [50], "soak": "20s" }),
        _ => {}
    }
    web
}

fn database(project: &str, key: &str, option: &str) -> Value {
    let tag = if ["upgraded", "slow", "crash", "missing"].contains(&option) { option } else { "good" };
    let mut database = service(project, &format!("postgres:{tag}"));
    database["environment"] = json!({ VOLUME_KEY: key });
    database["volumes"] = json!([format!("{key}:{DATA_PATH}")]);
    match option {
        "two-replicas" => database["deploy"] = json!({ "replicas": 2 }),
        "moved-mount" => database["volumes"] = json!([format!("{key}:/var/lib/postgresql")]),
        "no-volume" => database["volumes"] = json!([]),
        _ => {}
    }
    database
}
