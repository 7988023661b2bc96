//! `muster usage --loss`, and the line about loss in `muster usage`: whether records are lost, where and since when.

use std::time::SystemTime;

use cli_base::output::{self, sanitize};
use cli_base::time_flag::describe_recent;
use fleet_api::loss::{AgentLoss, ComponentLoss, LossFigures, TelemetryLoss};

/// The most components that the summary names.
const NAMED: usize = 3;

fn name(component: &ComponentLoss) -> String {
    sanitize(&format!("{} {}", component.role, component.id))
}

/// Such as `5304 (31.5%)`.
fn lost(figures: &LossFigures) -> String {
    match figures.lost_share * 100.0 {
        _ if figures.lost == 0 => "0".to_owned(),
        percent if percent < 0.1 => format!("{} (<0.1%)", figures.lost),
        percent => format!("{} ({percent:.1}%)", figures.lost),
    }
}

fn when(figures: &LossFigures, now: SystemTime) -> String {
    match (&figures.losing_since, &figures.lost_from, &figures.lost_until) {
        (Some(since), ..) => format!("ongoing since {}", describe_recent(since, now)),
        (None, Some(from), Some(until)) => {
            format!("between {} and {}", describe_recent(from, now), describe_recent(until, now))
        }
        _ => "-".to_owned(),
    }
}

/// Whether anything was lost, and by which components. `None` if no Collector has reported.
pub(super) fn summary(loss: &TelemetryLoss, now: SystemTime) -> Option<String> {
    if loss.reporting == 0 {
        return None;
    }
    let collectors = output::pluralize(loss.reporting, "Collector", "Collectors");
    let mut lines = vec![match loss.total.lost {
        0 => format!("No records were lost on {collectors} in this time."),
        _ => format!("Records lost on {collectors}: {}.", lost(&loss.total)),
    }];
    for component in loss.components.iter().filter(|it| it.figures.lost > 0).take(NAMED) {
        let figures = &component.figures;
        lines.push(format!(
            "  {} ({}): {}, {}; {}.",
            name(component),
            sanitize(&component.signal),
            lost(figures),
            when(figures, now),
            sanitize(figures.cause.as_deref().unwrap_or_default())
        ));
    }
    Some(lines.join("\n"))
}

pub(super) fn text(loss: &TelemetryLoss, now: SystemTime) -> String {
    let Some(summary) = summary(loss, now) else {
        return "No matching Collector has sent its own metrics in this time, so its losses are unknown."
            .to_owned();
    };
    let cells = |figures: &LossFigures, refused: u64| {
        let counts = [figures.received, refused, figures.sent, figures.queued].map(|count| count.to_string());
        [counts.to_vec(), vec![lost(figures)]].concat()
    };
    let component = |it: &ComponentLoss| {
        let counts = cells(&it.figures, it.figures.refused.max(it.figures.returned));
        [vec![name(it), sanitize(&it.signal)], counts, vec![when(&it.figures, now)]].concat()
    };
    let agent = |it: &AgentLoss| {
        let cpu = it.cpu_cores.map_or_else(|| "-".to_owned(), |cores| format!("{:.1}%", cores * 100.0));
        let memory = it.memory_bytes.map_or_else(|| "-".to_owned(), output::bytes);
        let rest = vec![cpu, memory, when(&it.figures, now), sanitize(&it.instance_uid)];
        [vec![sanitize(&it.host)], cells(&it.figures, it.figures.refused), rest].concat()
    };
    let mut parts = vec![summary];
    if !loss.components.is_empty() {
        let header = ["component", "signal", "received", "refused", "sent", "longest queue", "lost", "when"];
        parts.push(output::full_table(&header, loss.components.iter().map(component)));
    }
    let header =
        ["host", "received", "refused", "sent", "longest queue", "lost", "cpu", "memory", "when", "agent"];
    parts.push(output::full_table(&header, loss.agents.iter().map(agent)));
    let omitted = loss.reporting.saturating_sub(loss.agents.len() as u64);
    if omitted > 0 {
        parts.push(format!("Not listed: {} (see --limit).", output::pluralize(omitted, "agent", "agents")));
    }
    parts.join("\n\n")
}
