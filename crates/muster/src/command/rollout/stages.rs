//! A rollout's strategy and stage as text.

use api::assignments::{AssignmentStatus, RolloutStrategy};

use crate::output::{counted, safe};

/// Stage sizes that a plan lists.
const LISTED: usize = 12;

fn duration(seconds: u64) -> String {
    let units = [(86_400, 'd'), (3600, 'h'), (60, 'm')];
    let unit = units.into_iter().find(|(size, _)| seconds > *size && seconds.is_multiple_of(*size));
    unit.map_or_else(|| format!("{seconds}s"), |(size, unit)| format!("{}{unit}", seconds / size))
}

/// The fields that are set, in one line.
pub(in crate::command) fn strategy(strategy: &RolloutStrategy) -> String {
    let RolloutStrategy { canary, stages, approval, failure_budget, on_failure, .. } = strategy;
    let percents =
        |stages: &Vec<u32>| stages.iter().map(|percent| format!("{percent}%")).collect::<Vec<_>>().join(" ");
    let parts = [
        ("canary", canary.as_deref().filter(|text| !text.is_empty()).map(safe)),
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

/// The lines of a plan that say how it is rolled out. Empty for a server that does not say.
pub(in crate::command) fn plan(sizes: &[u64], how: &RolloutStrategy) -> String {
    if sizes.is_empty() {
        return String::new();
    }
    let listed: Vec<_> = sizes.iter().take(LISTED).map(u64::to_string).collect();
    let more = if sizes.len() > LISTED { ", …" } else { "" };
    format!("\nAgents per stage: {}{more}\nStrategy: {}", listed.join(", "), strategy(how))
}

/// What the current stage waits for, or what a rollback did.
pub(in crate::command) fn stage(one: &AssignmentStatus) -> Option<String> {
    let stage = &one.stage;
    if one.state.ends_with(" back") {
        let returned = counted(stage.reverted, "agent", "agents");
        let stuck =
            super::note(stage.not_reverted, "not reverted: the server does not have what they ran before");
        return Some(format!("stage {} failed, {returned} reverted{stuck}", stage.number));
    }
    let phase = stage.phase.as_deref().filter(|_| stage.number > 0)?;
    let detail = match (phase, &stage.soak_ends_at) {
        ("awaiting approval", _) => format!(": muster assignments approve {}", one.id),
        (_, Some(until)) => format!(" until {until}"),
        _ => String::new(),
    };
    let failures = match stage.failures {
        0 => String::new(),
        failures => format!(", failure budget {failures} of {} used", stage.failures_allowed),
    };
    Some(format!("stage {} {phase}{detail}{failures}", stage.number))
}
