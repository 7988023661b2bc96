//! The first part of a plan that changes agents' configurations: what it deletes, stops or withholds.

use cli_base::args::ConfirmFlags;
use cli_base::output;
use cli_base::output::{pluralize, sanitize};
use fleet_api::impact::{Impact, ImpactItem, PlannedEffect};

/// Formats an impact, followed by a blank line. Empty if there is no impact.
pub(super) fn text(impact: &Impact) -> String {
    let mut text: String = impact.effects.iter().map(effect_line).collect();
    text.extend(impact.data_notes.iter().map(|note| sanitize(note) + "\n"));
    if !text.is_empty() {
        text.push('\n');
    }
    for (list, verb, singular, plural) in [
        (&impact.deleted_resources, "Deletes", "Kubernetes resource", "Kubernetes resources"),
        (&impact.stopped_collectors, "Stops", "Collector", "Collectors"),
        (&impact.withheld, "Offers nothing to", "agent", "agents"),
    ] {
        if list.total == 0 {
            continue;
        }
        text += &format!("{verb} {}:\n", pluralize(list.total, singular, plural));
        list.items.iter().for_each(|item| text += &line(item));
        match list.total.saturating_sub(list.items.len() as u64) {
            0 => text.push('\n'),
            rest => text += &format!("  and {rest} more\n\n"),
        }
    }
    if !impact.conflicts.is_empty() {
        text += &format!("{} between layers:\n", pluralize(impact.conflicts.len(), "conflict", "conflicts"));
        for conflict in &impact.conflicts {
            text += &format!(
                "  {} on {}\n",
                sanitize(&conflict.detail),
                pluralize(conflict.agents, "agent", "agents")
            );
        }
        text.push('\n');
    }
    text
}

fn effect_line(effect: &PlannedEffect) -> String {
    let more = if effect.agents > effect.examples.len() as u64 { ", …" } else { "" };
    let agents = match effect.agents {
        0 => "agents that arrive during the rollout".to_owned(),
        count => format!("{}: {}{more}", pluralize(count, "agent", "agents"), effect.examples.join(", ")),
    };
    sanitize(&format!("! {} ({agents})", effect.detail)) + "\n"
}

fn line(item: &ImpactItem) -> String {
    let agent =
        item.host.as_ref().or(item.name.as_ref()).map_or_else(|| "-".to_owned(), |name| sanitize(name));
    let offline = if item.connected { "" } else { ", disconnected" };
    format!("  {agent} ({}{offline}): {}\n", item.instance_uid, sanitize(&item.detail))
}

/// Prepends the impact to a plan. `--yes` shows no plan, so the impact is then printed to standard error.
pub(super) fn with_impact(impact: &Impact, confirmation: ConfirmFlags, plan: &str) -> String {
    let text = text(impact);
    if confirmation.yes && !confirmation.dry_run {
        text.lines().for_each(output::note);
    }
    text + plan
}

/// Formats the server's plan of a change, under a heading that repeats the request.
pub(super) fn plan(impact: &Impact, confirmation: ConfirmFlags, heading: &str) -> String {
    with_impact(impact, confirmation, format!("{heading} {}", sanitize(&impact.summary)).trim_end())
}
