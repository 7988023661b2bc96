//! A chat service with a channel for everything and one for each team, and the checks of alerts: what is broken fires,
//! what fires arrives and resolves, and nothing pages for what works.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::alert::{Rule, Rules};
use serde_json::{Value, json};
use server_base::lock;
use testkit::Request;
use testkit::fake_server::serve;
use tokio::time::Instant;

use crate::api::{TEAMS, scope};
use crate::operation::{Arguments, Operation};
use crate::run::trace;
use crate::teams;
use crate::violation::{Invariant, Violations};
use crate::world::{Setup, World};

const OK: u16 = 200;
/// The rules below critical whose ground truth the models have.
const MODELLED_WARNINGS: [&str; 4] =
    ["agents_unhealthy", "agents_not_delivering", "disk_filling", "volume_shared"];
const CHANNELS: &[&str] = &["all", "a", "b"];
/// Beyond a rule's delay: the time for the server to notice a fault, such as a host's silence or three restarts.
const DETECTION_TIME: Duration = Duration::from_mins(4);
/// How long after the end of a fault its alert may still fire for the first time.
const PAGE_WINDOW: Duration = Duration::from_mins(12);
/// The longest pause between attempts to send a firing alert, and the longest wait for the alert that explains it.
const DELIVERY_TIME: Duration = Duration::from_mins(17);
/// The same for an alert that has been attempted, and so waits for no other.
const RETRY_TIME: Duration = Duration::from_mins(7);

pub(crate) struct Model {
    url: String,
    chat: Arc<Mutex<Chat>>,
    /// When each subject was last broken.
    broken_at: BTreeMap<String, Instant>,
    /// Since when each firing alert has been due, by its ID and start.
    due_since: BTreeMap<(i64, String), Instant>,
    rewinds: u32,
    /// The firing alerts that the last restore brought back. They tell of its time, in which they were also sent.
    restored: BTreeSet<i64>,
    /// The cause of each firing alert at the last check.
    causes: BTreeMap<i64, i64>,
}

struct Chat {
    channels: BTreeMap<String, Channel>,
    violations: Violations,
}

struct Channel {
    status: u16,
    working_since: Instant,
    /// The alerts that it has heard of, and whether each has resolved.
    alerts: BTreeMap<i64, bool>,
    /// The firing alerts that it has turned down, and not accepted since.
    refused: BTreeSet<i64>,
    /// Whether it has failed since its last repair.
    has_failed: bool,
}

impl Model {
    pub(crate) async fn start(setup: &Setup<'_>) -> Self {
        let channel = || Channel {
            status: OK,
            working_since: Instant::now(),
            alerts: BTreeMap::new(),
            refused: BTreeSet::new(),
            has_failed: false,
        };
        let channels = CHANNELS.iter().map(|name| ((*name).to_owned(), channel())).collect();
        let chat = Arc::new(Mutex::new(Chat { channels, violations: setup.violations.clone() }));
        let shared = chat.clone();
        let address = serve(move |request| (receive(&shared, request), Vec::new(), Vec::new())).await;
        let url = format!("http://{address}");
        for name in CHANNELS {
            let route = json!({ "scope": TEAMS.contains(name).then(|| scope(name)) });
            let destination = json!({ "url": format!("{url}/{name}") });
            let new = json!({ "name": name, "kind": "webhook", "route": route, "destination": destination });
            setup.api.call_ok("admin", "POST", "/alert-channels", new).await;
        }
        Self {
            url,
            chat,
            broken_at: BTreeMap::new(),
            due_since: BTreeMap::new(),
            rewinds: 0,
            restored: BTreeSet::new(),
            causes: BTreeMap::new(),
        }
    }

    pub(crate) fn has_refused_alerts(&self) -> bool {
        let is_firing = |id: &i64| self.due_since.keys().any(|(firing, _)| firing == id);
        lock(&self.chat).channels.values().any(|channel| channel.refused.iter().any(is_firing))
    }
}

fn receive(chat: &Mutex<Chat>, request: &Request) -> u16 {
    let name = request.line.split([' ', '/']).nth(2).unwrap();
    let body: Value = serde_json::from_slice(&request.body).unwrap();
    let Chat { channels, violations } = &mut *lock(chat);
    let Some(channel) = channels.get_mut(name) else { return OK };
    trace(format_args!("channel {name}: {} {} {}", channel.status, body["text"], body["data"]["lines"]));
    if let Some(foreign) = teams::foreign_name(name, &body.to_string()) {
        violations.report(Invariant::Isolation, "a team is told of another", format!("{foreign} in {body}"));
    }
    let is_resolved = body["data"]["resolved"] == true;
    for id in body["data"]["alerts"].as_array().into_iter().flatten().filter_map(Value::as_i64) {
        if channel.status == OK {
            channel.alerts.insert(id, is_resolved);
            channel.refused.remove(&id);
        } else if !is_resolved {
            channel.refused.insert(id);
        }
    }
    channel.status
}

static OPERATIONS: [Operation; 6] = [
    Operation {
        name: "chat-answers",
        feature: "channel outage",
        weight: 4,
        routes: &[],
        arguments: &[CHANNELS, &["200", "503", "400", "400", "429"]],
        run: |world, arguments| {
            Box::pin(async { set_status(world, arguments[0], arguments[1].parse().unwrap()) })
        },
    },
    Operation {
        name: "repair-channel",
        feature: "channel outage",
        weight: 1,
        routes: &["PATCH /alert-channels/{name}", "POST /alert-channels/{name}/test"],
        arguments: &[CHANNELS],
        run: |world, arguments| Box::pin(repair(world, arguments[0])),
    },
    Operation {
        name: "toggle-receiver",
        feature: "channel outage",
        weight: 1,
        routes: &[
            "POST /webhooks",
            "POST /webhooks/{name}/test",
            "DELETE /webhooks/{name}",
            "DELETE /alert-channels/{name}",
            "POST /alert-channels",
        ],
        arguments: &[&["webhooks", "alert-channels"]],
        run: |world, arguments| Box::pin(toggle_receiver(world, arguments[0])),
    },
    Operation {
        name: "silence",
        feature: "silence",
        weight: 2,
        routes: &["POST /alert-silences"],
        arguments: &[&TEAMS, &["60", "900"]],
        run: |world, arguments| Box::pin(silence(world, arguments)),
    },
    Operation {
        name: "end-silences",
        feature: "silence",
        weight: 1,
        routes: &["DELETE /alert-silences/{id}"],
        arguments: &[],
        run: |world, _| Box::pin(end_silences(world)),
    },
    Operation {
        name: "shorten-rule",
        feature: "silence",
        weight: 1,
        routes: &["PATCH /alert-rules/{name}"],
        arguments: &[&["service_degraded", "deployment_failed", "rollout_failed", "agents_gone"]],
        run: |world, arguments| {
            Box::pin(async {
                let path = format!("/alert-rules/{}", arguments[0]);
                world.api.call_ok("admin", "PATCH", &path, json!({ "delay_seconds": 60 })).await;
            })
        },
    },
];

pub(crate) fn operations() -> Vec<&'static Operation> {
    OPERATIONS.iter().collect()
}

fn set_status(world: &World, name: &str, status: u16) {
    let mut chat = lock(&world.alerts.chat);
    let channel = chat.channels.get_mut(name).unwrap();
    if std::mem::replace(&mut channel.status, status) != status {
        channel.working_since = Instant::now();
        channel.has_failed = true;
    }
}

/// Lets every channel work again, without telling the server.
pub(crate) fn end_outages(world: &World) {
    CHANNELS.iter().for_each(|name| set_status(world, name, OK));
}

async fn repair(world: &mut World, name: &str) {
    set_status(world, name, OK);
    lock(&world.alerts.chat).channels.get_mut(name).unwrap().has_failed = false;
    let (path, url) = (format!("/alert-channels/{name}"), format!("{}/{name}", world.alerts.url));
    world.api.call_ok("admin", "PATCH", &path, json!({ "destination": { "url": url } })).await;
    world.api.call_ok("admin", "POST", &format!("{path}/test"), Value::Null).await;
}

async fn toggle_receiver(world: &mut World, kind: &str) {
    let (api, url) = (&world.api, format!("{}/extra", world.alerts.url));
    if api.call("admin", "DELETE", &format!("/{kind}/extra"), Value::Null).await.0 == 404 {
        let new = match kind {
            "webhooks" => json!({ "name": "extra", "url": url }),
            _ => json!({ "name": "extra", "kind": "slack", "destination": { "url": url } }),
        };
        api.call_ok("admin", "POST", &format!("/{kind}"), new).await;
        api.call_ok("admin", "POST", &format!("/{kind}/extra/test"), Value::Null).await;
    }
}

async fn silence(world: &mut World, arguments: Arguments<'_>) {
    let seconds: u64 = arguments[1].parse().unwrap();
    world.api.call_ok(arguments[0], "POST", "/alert-silences", json!({ "duration_seconds": seconds })).await;
}

async fn end_silences(world: &mut World) {
    for silence in world.api.items("/alert-silences").await {
        world.api.call("admin", "DELETE", &format!("/alert-silences/{}", silence["id"]), Value::Null).await;
    }
}

/// Records what is broken now. A fault may begin and end between two checks.
pub(crate) fn note_breakages(world: &mut World) {
    let subjects = world.breakages().into_iter().map(|breakage| (breakage.subject, Instant::now()));
    world.alerts.broken_at.extend(subjects);
}

/// Call it as soon as the server has started.
pub(crate) async fn note_restore(world: &mut World) {
    if std::mem::replace(&mut world.alerts.rewinds, world.faults.rewinds) == world.faults.rewinds {
        return;
    }
    // The server uses the IDs of the alerts that it forgot again.
    for channel in lock(&world.alerts.chat).channels.values_mut() {
        channel.alerts.clear();
        channel.refused.clear();
    }
    let open = world.api.items("/alerts").await.into_iter();
    world.alerts.restored =
        open.filter(|it| it["state"] == "firing").filter_map(|it| it["id"].as_i64()).collect();
}

pub(crate) async fn check(world: &mut World) {
    note_breakages(world);
    let mut firing = world.api.items("/alerts").await;
    firing.retain(|alert| alert["state"] == "firing");
    for breakage in world.breakages().iter().filter(|breakage| !breakage.rules.contains(&"optional")) {
        let delay =
            breakage.rules.iter().map(|name| Rules::default().delay(Rule::of(name).unwrap())).max().unwrap();
        let is_about = |alert: &Value| {
            alert["subject"] == breakage.subject && breakage.rules.iter().any(|rule| alert["rule"] == *rule)
        };
        if breakage.since.max(world.faults.up_since).elapsed() > delay + DETECTION_TIME
            && !firing.iter().any(is_about)
        {
            world.violations.report(
                Invariant::TrueStatus,
                "a fault raises no alert",
                format!("{breakage:?}"),
            );
        }
    }
    let before = std::mem::take(&mut world.alerts.due_since);
    let causes: BTreeMap<i64, i64> =
        firing.iter().filter_map(|it| it["id"].as_i64().zip(it["inhibited_by"].as_i64())).collect();
    for alert in &firing {
        let key = (alert["id"].as_i64().unwrap(), alert["started_at"].to_string());
        let broken_at = world.alerts.broken_at.get(alert["subject"].as_str().unwrap());
        let is_new = !before.contains_key(&key)
            && alert["clear_since"].is_null()
            && !world.alerts.restored.contains(&key.0);
        let is_modelled =
            alert["severity"] == "critical" || MODELLED_WARNINGS.iter().any(|it| alert["rule"] == *it);
        if is_new && is_modelled && broken_at.is_none_or(|at| at.elapsed() > PAGE_WINDOW) {
            world.violations.report(
                Invariant::TrueStatus,
                "a page for something that works",
                alert.to_string(),
            );
        }
        let is_due = alert["silenced_until"].is_null() && alert["clear_since"].is_null();
        let due_since = before.get(&key).copied().filter(|_| is_due).unwrap_or_else(Instant::now);
        world.alerts.due_since.insert(key, due_since);
        check_delivery(world, alert, &causes, due_since.max(world.faults.up_since));
    }
    world.alerts.causes = causes;
}

fn check_delivery(world: &World, alert: &Value, causes: &BTreeMap<i64, i64>, due_since: Instant) {
    let team = world.breakages().into_iter().find(|it| alert["subject"] == it.subject).map(|it| it.team);
    for (name, channel) in
        lock(&world.alerts.chat).channels.iter().filter(|(name, _)| *name == "all" || team == Some(name))
    {
        let limit =
            if channel.refused.contains(&alert["id"].as_i64().unwrap()) { RETRY_TIME } else { DELIVERY_TIME };
        let is_overdue = channel.status == OK && due_since.max(channel.working_since).elapsed() > limit;
        // An alert that is only sent with its cause, or with the cause of that, may have no message of its own.
        // When the cause resolves, that message is due by the next check.
        let is_known = [causes, &world.alerts.causes]
            .into_iter()
            .flat_map(|all| successors(alert["id"].as_i64(), |id| all.get(id).copied()).take(all.len() + 1))
            .any(|id| channel.alerts.get(&id) == Some(&false) || world.alerts.restored.contains(&id));
        if is_overdue && !is_known {
            world.violations.report(
                Invariant::TrueStatus,
                "an alert does not arrive",
                format!("{name}: {alert}"),
            );
        }
    }
}

pub(crate) async fn recover(world: &mut World) -> Vec<String> {
    for name in CHANNELS {
        if lock(&world.alerts.chat).channels[*name].has_failed {
            repair(world, name).await;
        }
    }
    let open = world.api.items("/alerts").await;
    let ids: BTreeSet<_> = open.iter().filter_map(|alert| alert["id"].as_i64()).collect();
    let critical = open.iter().filter(|alert| alert["severity"] == "critical" && alert["state"] == "firing");
    let mut pending: Vec<_> =
        critical.map(|alert| format!("a critical alert does not resolve: {alert}")).collect();
    for (name, channel) in &lock(&world.alerts.chat).channels {
        let unresolved =
            channel.alerts.iter().filter(|(id, is_resolved)| !**is_resolved && !ids.contains(id));
        pending.extend(
            unresolved.map(|(id, _)| format!("a resolution does not arrive: alert {id} in channel {name}")),
        );
    }
    pending
}
