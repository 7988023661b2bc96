//! Rehearsals, and the ground truth about isolated copies: they touch only their own data, and none stays behind.

use std::time::Duration;

use serde_json::{Value, json};

use super::changes::{DEPLOY, PROJECT, deployment_of, send_deployment};
use super::compose::{self, CRON_JOB, IMAGES};
use super::{Model, check_cause, list, operation, project_items, team_of, text};
use crate::models::host::{Behavior, Event};
use crate::operation::{Arguments, Operation};
use crate::violation::{Invariant, Violations};
use crate::world::World;

const COPY_INFIX: &str = ".copy-";
/// Enough for a rehearsal to end, unless a fault delays it.
const REHEARSAL_TIME: Duration = Duration::from_secs(90);

pub(super) static OPERATIONS: [Operation; 2] = [
    operation(
        ("rehearse", "rehearsals", 4),
        &["POST /projects/{project}/rehearsals", "POST /projects/{project}/rehearsals/{id}/cancel"],
        &[PROJECT, IMAGES, &["wait", "leave", "leave", "cancel"]],
        |world, it| Box::pin(rehearse(world, it)),
    ),
    operation(("require-rehearsal", "rehearsals", 2), DEPLOY, &[PROJECT, &["team"], IMAGES], |world, it| {
        Box::pin(require(world, it))
    }),
];

async fn rehearse(world: &mut World, arguments: Arguments<'_>) {
    let (project, image, user) = (arguments[0], arguments[1], team_of(arguments[0]));
    let (path, file) =
        (format!("/projects/{project}/rehearsals"), compose::file(project, image, "pre-deploy", "plain"));
    let (status, started) = world.api.call(user, "POST", &path, deployment_of(&file)).await;
    if status >= 300 || arguments[2] == "leave" {
        return;
    }
    let path = format!("{path}/{}", text(&started["id"]));
    if arguments[2] == "cancel" {
        world.wait(REHEARSAL_TIME / 6).await;
        world.api.call(user, "POST", &format!("{path}/cancel"), Value::Null).await;
        return;
    }
    world.wait(REHEARSAL_TIME).await;
    let result = world.api.get(&path).await.unwrap_or_default();
    crate::run::trace(format_args!("    {} {} {}", result["state"], result["error"], result["notes"]));
    check_cause(world, project, &result);
    let has_web = list(&result["services"]).contains(&json!("web"));
    if result["state"] == "passed" && has_web && !Behavior::of(image).can_start() {
        world.violations.report(
            Invariant::TrueStatus,
            "a release that cannot start passes its rehearsal",
            result.to_string(),
        );
    }
}

async fn require(world: &mut World, arguments: Arguments<'_>) {
    let (project, image) = (arguments[0], arguments[2]);
    let mut file: Value = serde_json::from_str(&compose::file(project, image, "plain", "plain")).unwrap();
    file["x-muster"]["rehearse"] = json!("required");
    let path = format!("/deployments?project={project}&limit=1");
    let before = project_items(world, &path).await.pop().unwrap_or_default();
    send_deployment(world, arguments, deployment_of(&file.to_string())).await;
    let started = project_items(world, &path).await.pop().unwrap_or_default();
    let replaces_web =
        list(&started["services"]).iter().any(|it| it["name"] == "web" && !it["from"].is_null());
    if image != "crash" || !replaces_web || started["id"] == before["id"] {
        return;
    }
    world.wait(REHEARSAL_TIME).await;
    let ended = world.api.get(&format!("/deployments/{}", text(&started["id"]))).await.unwrap_or_default();
    if text(&ended["reason"]).starts_with("web: it exited") {
        world.violations.report(
            Invariant::OneStage,
            "a change runs before its required rehearsal",
            ended.to_string(),
        );
    }
}

/// Judges an event of a copy. Returns false for any other event.
pub(super) fn judge(event: &Event, violations: &Violations) -> bool {
    match event {
        Event::Wrote { spec, volume, .. } if spec.project.contains(COPY_INFIX) => {
            if let Some(volume) = volume.as_ref().filter(|it| !it.contains(&spec.project)) {
                violations.report(Invariant::NoLoss, "a copy writes to a volume that is not its own", volume);
            }
            true
        }
        Event::JobStarted(spec) if spec.project.contains(COPY_INFIX) => {
            if spec.command.iter().flatten().any(|it| it == CRON_JOB) {
                violations.report(Invariant::Isolation, "a copy runs a cron job", &spec.name);
            }
            true
        }
        Event::Stopped(spec) => spec.project.contains(COPY_INFIX),
        Event::Deleted(volume) => volume.contains(COPY_INFIX),
        _ => false,
    }
}

/// What is left of copies on the hosts.
pub(super) fn leftovers(model: &Model) -> Vec<String> {
    let mut names = Vec::new();
    for engine in model.hosts.iter().map(|it| it.engine()) {
        names.extend(
            engine.processes.values().map(|it| it.spec.name.clone()).chain(engine.volumes().cloned()),
        );
    }
    names
        .iter()
        .filter(|it| it.contains(COPY_INFIX))
        .map(|it| format!("a copy is not removed: {it}"))
        .collect()
}

/// A project's good file. An operator whose repair cannot be rehearsed leaves its services out.
pub(super) fn repair_file(project: &str, latest: Option<&Value>) -> String {
    let mut file: Value = serde_json::from_str(&compose::compose_text(project, "good")).unwrap();
    if latest.is_some_and(|it| text(&it["reason"]).contains("rehearsal")) {
        ["web", "db"].into_iter().for_each(|it| file["services"][it]["x-muster"]["rehearse"] = json!("skip"));
    }
    format!("{file:#}\n")
}
