//! A rollout's strategy and stage as text.

use std::collections::BTreeMap;
use std::time::Duration;

use cli_base::output;
use cli_base::output::{pluralize, sanitize};
use fleet_api::assignments::{Assignment, GateCoverage, RolloutStrategy};

/// Maximum number of stage sizes listed in a plan.
const MAX_LISTED_STAGES: usize = 12;

fn duration(seconds: u64) -> String {
    model::duration::to_text(Duration::from_secs(seconds))
}

/// The fields that are set, in one line.
pub(crate) fn strategy(strategy: &RolloutStrategy) -> String {
    let RolloutStrategy { canary, stages, approval, failure_budget, on_failure, .. } = strategy;
    let percents =
        |stages: &Vec<u32>| stages.iter().map(|percent| format!("{percent}%")).collect::<Vec<_>>().join(" ");
    let parts = [
        ("canary", canary.as_deref().filter(|text| !text.is_empty()).map(sanitize)),
        ("stages", stages.as_ref().filter(|stages| !stages.is_empty()).map(percents)),
        ("soak", strategy.soak_seconds.map(duration)),
        ("later soak", strategy.later_soak_seconds.map(duration)),
        ("approval", approval.clone()),
        ("failure budget", failure_budget.clone()),
        ("on failure", on_failure.clone()),
        ("telemetry gate", strategy.telemetry_gate.map(|is_on| if is_on { "on" } else { "off" }.to_owned())),
    ];
    let parts = parts.into_iter().filter_map(|(name, value)| Some(format!("{name} {}", value?)));
    parts.collect::<Vec<_>>().join(", ")
}

/// A drop in volume, such as `up to 95% less logs`.
pub(crate) fn volume_drop(percents: &BTreeMap<String, u32>) -> String {
    let parts =
        percents.iter().map(|(signal, percent)| format!("up to {percent}% less {}", sanitize(signal)));
    parts.collect::<Vec<_>>().join(", ")
}

/// The stage and strategy lines of a plan. Empty if the server does not report stages.
pub(crate) fn plan(sizes: &[u64], settings: &RolloutStrategy) -> String {
    if sizes.is_empty() {
        return String::new();
    }
    let listed: Vec<_> = sizes.iter().take(MAX_LISTED_STAGES).map(u64::to_string).collect();
    let more = if sizes.len() > MAX_LISTED_STAGES { ", …" } else { "" };
    format!("\nAgents per stage: {}{more}\nStrategy: {}", listed.join(", "), strategy(settings))
}

fn coverage_by_name(gates: &GateCoverage) -> [(&'static str, Option<u64>); 3] {
    [("health", Some(gates.health)), ("component health", gates.components), ("telemetry", gates.telemetry)]
}

/// How many agents each gate covers, after a line break. Empty if there are no agents or the server does not report
/// coverage.
pub(crate) fn gates(gates: Option<&GateCoverage>, validation: &str) -> String {
    let Some(gates) = gates.filter(|gates| gates.agents > 0) else { return String::new() };
    let covered = coverage_by_name(gates).map(|(name, agents)| match agents {
        None => format!("{name} off"),
        Some(agents) => format!("{name} {agents} of {}", gates.agents),
    });
    let validated =
        gates.validation.map(|agents| format!("; {} {validation}", pluralize(agents, "agent", "agents")));
    format!("\nGates cover: {}{}", covered.join(", "), validated.unwrap_or_default())
}

/// Warns of each gate that is on and covers no agent.
pub(crate) fn warn_of_uncovered_gates(gates: &GateCoverage) {
    let reasons = [
        "no healthy agent reports its health",
        "no healthy agent reports its components",
        gates.telemetry_gap.as_deref().unwrap_or("lost data goes unnoticed"),
    ];
    for ((name, agents), reason) in coverage_by_name(gates).into_iter().zip(reasons) {
        if agents == Some(0) && gates.agents > 0 {
            output::warning(&format!("the {name} gate covers no agent: {reason}"));
        }
    }
}

/// What the current stage waits for, or what a rollback did.
pub(crate) fn stage(assignment: &Assignment) -> Option<String> {
    let stage = &assignment.stage;
    if assignment.is_reverted() {
        let reverted = pluralize(stage.reverted, "agent", "agents");
        let not_reverted = super::count_suffix(
            stage.not_reverted,
            "not reverted: the server does not have what they ran before",
        );
        return Some(format!("stage {} failed, {reverted} reverted{not_reverted}", stage.number));
    }
    let phase = stage.phase.as_deref().filter(|_| stage.number > 0)?;
    let detail = match (phase, &stage.soak_ends_at) {
        ("awaiting approval", _) => format!(": muster rollouts approve {}", assignment.id),
        (_, Some(until)) => format!(" until {until}"),
        _ => String::new(),
    };
    let awaited = match stage.waiting_for.as_slice() {
        [] => String::new(),
        [only] => format!(", waiting for {}", sanitize(only)),
        [first, ..] => format!(", waiting for {} and others", sanitize(first)),
    };
    let failures = match stage.failures {
        0 => String::new(),
        failures => format!(", failure budget {failures} of {} used", stage.failures_allowed),
    };
    Some(format!("stage {} {phase}{detail}{awaited}{failures}", stage.number))
}
