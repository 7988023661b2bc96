//! Rollout strategy flags.

use clap::Args;
use fleet_api::assignments::RolloutStrategy;
use fleet_model::assignment::strategy::Budget;
use model::Selector;
use model::stages::MAX_SOAK;

const HEADING: &str = "Rollout strategy";

/// Shared by every command that starts or changes a rollout.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct StrategyArgs {
    /// How long the first stage must stay healthy [default: 60s, or 0s for a single batch]
    #[arg(long, help_heading = HEADING, value_name = "DURATION", value_parser = soak)]
    soak: Option<u64>,
    /// The same for later stages [default: a quarter of --soak]
    #[arg(long, help_heading = HEADING, value_name = "DURATION", value_parser = soak)]
    later_soak: Option<u64>,
    /// Growing stages as cumulative percentages, such as 1,10,50; a final 100 is implied
    #[arg(long, help_heading = HEADING, value_name = "PERCENTS", value_delimiter = ',', conflicts_with = "batch_percent",
        value_parser = cli_base::args::Trimmed(clap::value_parser!(u32).range(1..=100)))]
    stages: Option<Vec<u32>>,
    /// Update the agents that match this selector first; '' for no canary stage
    #[arg(long, help_heading = HEADING, value_name = "SELECTOR", value_parser = selector)]
    canary: Option<String>,
    /// After which stages to wait for `muster rollouts approve` [default: none]
    #[arg(long, help_heading = HEADING, value_name = "STAGES", value_parser = ["none", "first", "every"])]
    approval: Option<String>,
    /// How many agents may fail: a count, or a percentage of the released agents [default: 0]
    #[arg(long, help_heading = HEADING, value_name = "COUNT|PERCENT%")]
    failure_budget: Option<Budget>,
    /// What to do when more fail [default: rollback]
    #[arg(long, help_heading = HEADING, value_name = "ACTION", value_parser = ["pause", "rollback"])]
    on_failure: Option<String>,
    /// Stop when updated Collectors stop delivering [default: on]
    #[arg(long, help_heading = HEADING, value_name = "SWITCH", value_parser = ["on", "off"])]
    telemetry_gate: Option<String>,
    /// Do not stop this revision for an intended finding, such as 'dropped/logs/service cart'; repeatable
    #[arg(long, help_heading = HEADING, value_name = "FINDING")]
    accept: Vec<String>,
}

impl StrategyArgs {
    pub(crate) fn request(&self) -> RolloutStrategy {
        RolloutStrategy {
            soak_seconds: self.soak,
            later_soak_seconds: self.later_soak,
            stages: self.stages.clone(),
            canary: self.canary.clone(),
            approval: self.approval.clone(),
            failure_budget: self.failure_budget.map(|budget| budget.to_string()),
            on_failure: self.on_failure.clone(),
            telemetry_gate: self.telemetry_gate.as_ref().map(|switch| switch == "on"),
            accept: self.accept.clone(),
        }
    }
}

fn soak(text: &str) -> Result<u64, &'static str> {
    let duration = model::duration::parse_duration(text).filter(|duration| *duration <= MAX_SOAK);
    duration.map(|duration| duration.as_secs()).ok_or("use a duration such as 0s, 90s, 15m or 12h, up to 7d")
}

fn selector(text: &str) -> Result<String, String> {
    Selector::parse(text).map(|_| text.to_owned()).map_err(|error| error.to_string())
}
