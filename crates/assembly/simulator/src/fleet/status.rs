//! Checks what the server shows about agents and rollouts against what the agents do.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::models::agent::{Style, Supervisor};
use serde_json::Value;
use tokio::time::Instant;

use super::configs::{self, config_of};
use super::{describe, team_of, text};
use crate::run::trace_shown;
use crate::violation::Invariant;
use crate::world::World;

/// For what an agent reports as it happens.
const REPORT_DELAY: Duration = Duration::from_secs(20);
/// For a failing exporter: a scrape, a retry, and the exports and the check that follow.
const DELIVERY_DELAY: Duration = Duration::from_secs(110);
/// For an agent whose heartbeats have stopped.
const SILENCE_DELAY: Duration = Duration::from_mins(3);

/// Reads each agent's row, and notes the subject of its alerts.
pub(super) async fn read_agents(world: &mut World) -> BTreeMap<&'static str, Value> {
    let mut rows = BTreeMap::new();
    for row in world.api.items("/agents").await {
        let is_it = |name: &&&str| world.fleet.uid(name).as_deref() == row["instance_uid"].as_str();
        let Some(&name) = world.fleet.agents.keys().find(is_it) else { continue };
        let labels = serde_json::from_value(row["labels"].clone()).unwrap();
        let subject = fleet_model::condition::groups::subject_name(&labels);
        if world.fleet.subjects.get(name).is_none_or(|(known, _)| *known != subject) {
            world.fleet.subjects.insert(name, (subject, Instant::now()));
        }
        if row["conditions"].as_array().into_iter().flatten().any(|it| it["reason"] == "held") {
            world.fleet.held.insert(name);
        } else {
            world.fleet.held.remove(name);
        }
        trace_shown(format_args!("agent {name}"), &row);
        rows.insert(name, row);
    }
    rows
}

pub(super) async fn check(world: &mut World, assignments: &[Value]) {
    for (name, row) in read_agents(world).await {
        check_base(world, name, &row).await;
        let truth = world.fleet.agents[name].truth();
        if let Some(fault) = overdue_fault(&truth, world.faults.up_since)
            && row["conditions"][0]["health"] == "healthy"
        {
            world.violations.report(
                Invariant::TrueStatus,
                &format!("an agent shown as healthy {fault}"),
                format!("{name}: {}", describe(&row)),
            );
        }
    }
    let before = std::mem::take(&mut world.fleet.miscounted);
    for assignment in assignments {
        trace_shown(format_args!("assignment {}", text(&assignment["id"])), assignment);
        check_blame(world, assignment);
        if has_succeeded(assignment) {
            check_success(world, assignment, &before).await;
        }
    }
}

/// A base that needs no value is sent even if a layer lacks one.
async fn check_base(world: &mut World, name: &str, row: &Value) {
    let is_blank = {
        let truth = world.fleet.agents[name].truth();
        truth.is_online
            && truth.link_since.elapsed() > REPORT_DELAY
            && truth.config.files.config_map.is_empty()
    };
    let placement = &row["config"];
    if is_blank
        && placement["state"] == "not configurable"
        && placement["revision"].is_u64()
        && configs::is_good(&configs::release_of(world, placement).await)
    {
        world.violations.report(
            Invariant::Convergence,
            "a layer keeps an agent from its base",
            describe(row),
        );
    }
}

/// A fault that the server has had time to notice.
fn overdue_fault(truth: &Supervisor, up_since: Instant) -> Option<&'static str> {
    let has_lasted = |since: Instant, delay| since.max(truth.link_since).max(up_since).elapsed() > delay;
    if !truth.is_online {
        return has_lasted(truth.link_since, SILENCE_DELAY).then_some("is away");
    }
    let Some(collector) = &truth.collector else {
        // The upstream supervisor does not say that it has nothing to run.
        let is_known = truth.down_since.is_some() || truth.installation.style == Style::Muster;
        let since = truth.down_since.unwrap_or(truth.link_since);
        return (is_known && !truth.is_applying() && has_lasted(since, REPORT_DELAY))
            .then_some("runs nothing");
    };
    if collector.unhealthy_since().is_some_and(|since| has_lasted(since, REPORT_DELAY)) {
        return Some("is unhealthy");
    }
    has_lasted(collector.failing_since()?.max(truth.observed_since?), DELIVERY_DELAY)
        .then_some("does not deliver")
}

pub(super) fn has_succeeded(assignment: &Value) -> bool {
    assignment["conditions"]
        .as_array()
        .unwrap()
        .iter()
        .any(|it| it["type"] == "Succeeded" && it["status"] == "true")
}

async fn check_success(
    world: &mut World,
    assignment: &Value,
    before: &BTreeMap<(String, &'static str), Instant>,
) {
    let (config, release) = (config_of(assignment), configs::release_of(world, assignment).await);
    if world.fleet.staged.get(&release).is_some_and(|it| !it.recipients.is_empty()) {
        let evidence = format!("{release}: {}", describe(assignment));
        world.violations.report(Invariant::TrueStatus, "a bad revision passes its gates", evidence);
    }
    let lacks_it = |truth: &Supervisor| {
        truth.is_online
            && (truth.collector.as_ref()).is_none_or(|it| it.config.releases.get(config) != Some(&release))
    };
    let agents = world.fleet.team_agents(team_of(config));
    let suspects: Vec<_> =
        agents.filter(|(_, agent)| lacks_it(&agent.truth())).map(|(name, _)| name).collect();
    if suspects.is_empty() {
        return;
    }
    let members = world.api.items(&format!("/assignments/{}/agents", text(&assignment["id"]))).await;
    for name in suspects {
        let uid = world.fleet.uid(name);
        let Some(member) = members.iter().find(|it| it["instance_uid"].as_str() == uid.as_deref()) else {
            continue;
        };
        let key = (release.clone(), name);
        let since = before.get(&key).copied().unwrap_or_else(Instant::now);
        world.fleet.miscounted.insert(key, since);
        if since.max(world.faults.up_since).elapsed() > 2 * REPORT_DELAY {
            let evidence = format!("{name} lacks {release}: {member} in {}", describe(assignment));
            world.violations.report(
                Invariant::TrueStatus,
                "a rollout has succeeded without an agent",
                evidence,
            );
        }
    }
}

/// Team `a` has enough agents to tell an outage from a bad revision.
fn check_blame(world: &World, assignment: &Value) {
    let is_blameless = !world.fleet.may_fail_gates && config_of(assignment) == "a-base";
    if is_blameless && assignment["pause"]["kind"] == "telemetry" {
        world.violations.report(
            Invariant::TrueStatus,
            "a good revision is blamed",
            assignment["pause"].to_string(),
        );
    }
}
