//! The first part of a plan that changes agents' configurations: what it deletes, stops or withholds.

use api::ClientError;
use api::impact::{Impact, ImpactItem};

use crate::cli::Consent;
use crate::failure::Failure;
use crate::output::{self, counted, safe};

/// The lines about an impact, followed by an empty one. Empty if there is none.
pub(super) fn text(impact: &Impact) -> String {
    let mut text = String::new();
    for (list, verb, one, many) in [
        (&impact.deleted_resources, "Deletes", "Kubernetes resource", "Kubernetes resources"),
        (&impact.stopped_collectors, "Stops", "Collector", "Collectors"),
        (&impact.withheld, "Offers nothing to", "agent", "agents"),
    ] {
        if list.total == 0 {
            continue;
        }
        text += &format!("{verb} {}:\n", counted(list.total, one, many));
        list.items.iter().for_each(|item| text += &line(item));
        match list.total.saturating_sub(list.items.len() as u64) {
            0 => text.push('\n'),
            rest => text += &format!("  and {rest} more\n\n"),
        }
    }
    if !impact.conflicts.is_empty() {
        text += &format!("{} between layers:\n", counted(impact.conflicts.len(), "conflict", "conflicts"));
        for conflict in &impact.conflicts {
            text +=
                &format!("  {} on {}\n", safe(&conflict.detail), counted(conflict.agents, "agent", "agents"));
        }
        text.push('\n');
    }
    text
}

fn line(item: &ImpactItem) -> String {
    let agent = item.host.as_ref().or(item.name.as_ref()).map_or_else(|| "-".to_owned(), |name| safe(name));
    let offline = if item.connected { "" } else { ", disconnected" };
    format!("  {agent} ({}{offline}): {}\n", item.instance_uid, safe(&item.detail))
}

/// A plan that leads with its impact. `--yes` shows no plan, so then the impact is printed to standard error.
pub(super) fn lead(impact: &Impact, consent: Consent, plan: &str) -> String {
    let text = text(impact);
    if consent.yes && !consent.dry_run {
        text.lines().for_each(output::note);
    }
    text + plan
}

/// No impact where an older server lacks the route.
pub(super) fn if_known(answer: Result<Impact, ClientError>) -> Result<Impact, Failure> {
    match answer {
        Err(error) if error.status() == Some(404) => Ok(Impact::default()),
        other => Ok(other?),
    }
}
