//! Fetches the server's plan for a change, prints it and asks for confirmation.

use cli_base::args::{ConfirmFlags, Format};
use cli_base::confirmation::confirm_changes_as;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use hosting_api::Client;
use hosting_api::client::plans::Change;
use hosting_api::services::Plan;
use serde::Serialize;

/// Plans a change and asks for confirmation. Returns `false` for a dry run.
pub(super) async fn confirm_change(
    client: &Client,
    change: &Change,
    confirmation: ConfirmFlags,
    format: Format,
) -> Result<bool, Failure> {
    let plan = fetch(client, change).await?;
    confirm(confirmation, format, &plan, &text(&plan))
}

/// Fetches a plan and prints its warnings. Fails if the server would refuse the change.
pub(super) async fn fetch(client: &Client, change: &Change) -> Result<Plan, Failure> {
    let plan = client.plan_change(change).await?;
    print_warnings(&plan);
    if plan.refusals.is_empty() { Ok(plan) } else { Err(Failure::new(Kind::Conflict, refusals(&plan))) }
}

/// Asks for confirmation of a plan's `text`, which `--yes` prints to standard error. A dry run with JSON or YAML output
/// prints `value`.
pub(super) fn confirm(
    confirmation: ConfirmFlags,
    format: Format,
    value: &impl Serialize,
    text: &str,
) -> Result<bool, Failure> {
    let is_confirmed = confirm_changes_as(confirmation, format, value, text)?;
    if is_confirmed && confirmation.yes {
        output::note(text);
    }
    Ok(is_confirmed)
}

/// Joins the plans of changes that are confirmed together.
pub(super) fn merge(mut all: Plan, next: Plan) -> Plan {
    all.summary = format!("{} {}", all.summary, next.summary);
    all.is_harmless &= next.is_harmless;
    all.destructive.extend(next.destructive);
    all.services.extend(next.services);
    all.warnings.extend(next.warnings);
    all.text.extend(next.text);
    all
}

pub(super) fn text(plan: &Plan) -> String {
    let head =
        if plan.summary.is_empty() { format!("project/{}:", plan.project) } else { plan.summary.clone() };
    let lines = plan.text.iter().map(|line| format!("  {}", cli_base::terminal::shorten(&sanitize(line))));
    std::iter::once(sanitize(&head)).chain(lines).collect::<Vec<_>>().join("\n")
}

pub(super) fn print_warnings(plan: &Plan) {
    for warning in &plan.warnings {
        // Warnings with a file location already contain the word "warning".
        match warning.contains(": warning: ") {
            true => output::note(&sanitize(warning)),
            false => output::warning(&sanitize(warning)),
        }
    }
}

pub(super) fn refusals(plan: &Plan) -> String {
    let reasons =
        plan.refusals.iter().map(|reason| reason.lines().map(sanitize).collect::<Vec<_>>().join("\n"));
    reasons.collect::<Vec<_>>().join("; ")
}
