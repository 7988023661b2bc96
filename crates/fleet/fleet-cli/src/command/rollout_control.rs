//! `muster assignments pause|resume|approve|abort|rm`: rollout control and assignment removal. An action that is
//! invalid in the assignment's state is rejected before a plan is shown.

use cli_base::args::Global;
use cli_base::consent::confirm_changes;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use fleet_api::Client;
use fleet_api::assignments::{AssignedQuery, Assignment};
use fleet_model::assignment::slot::{CONNECTION_PREFIX, PACKAGE_PREFIX};

use super::assignments::find;
use super::impact;
use super::rollout::{self, finish};
use super::selection::selector_text;
use crate::args::assignments::{AssignmentsAbort, AssignmentsPause, AssignmentsResume, AssignmentsRm};
use crate::client;

/// Maximum number of agents listed in the plan for `--clear`.
const MAX_LISTED_AGENTS: u32 = 20;

/// Fails unless the assignment is in one of `states`.
fn require_state(one: &Assignment, states: &[&str], rule: &str) -> Result<(), Failure> {
    if states.contains(&one.state.as_str()) {
        return Ok(());
    }
    let text = format!("assignment {} ({}) is {}: {rule}", one.id, sanitize(&one.config), one.state);
    Err(Failure::new(Kind::Conflict, text))
}

pub(super) async fn pause(args: AssignmentsPause, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let one = find(&client, &args.id).await?.value;
    require_state(&one, &["rolling"], "only a rollout in progress can be paused")?;
    let one = client.pause_assignment(&one.id, args.reason).await?;
    let status_text = format!("is {}", one.state);
    finish(&client, args.output.format, &status_text, one, None).await
}

pub(super) async fn resume(args: AssignmentsResume, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let limit = rollout::limit(&args.waiting)?;
    let one = find(&client, &args.id).await?.value;
    require_state(&one, &["paused"], "only a paused rollout can be resumed")?;
    let reason = one
        .pause
        .as_ref()
        .map_or_else(String::new, |pause| format!(" Pause reason: {}.", rollout::pause_text(pause)));
    let question = format!(
        "Resume {} revision {} for {} waiting agents.{reason}",
        sanitize(&one.config),
        one.revision,
        one.progress.waiting
    );
    if !confirm_changes(args.consent, &question)? {
        return Ok(());
    }
    let one = client.resume_assignment(&one.id).await?;
    let status_text = format!("is {}", one.state);
    finish(&client, args.output.format, &status_text, one, limit).await
}

pub(super) async fn approve(args: AssignmentsResume, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let limit = rollout::limit(&args.waiting)?;
    let found = find(&client, &args.id).await?;
    let one = client.assignment_status(&found.value.id).await?;
    if one.stage.phase.as_deref() != Some("awaiting approval") {
        let state = one.stage.phase.as_ref().unwrap_or(&one.state);
        let text =
            format!("assignment {} ({}) is {state}, not awaiting approval", one.id, sanitize(&one.config));
        return Err(Failure::new(Kind::Conflict, text));
    }
    let question = format!(
        "Approve stage {} of {}: {}.",
        one.stage.number + 1,
        sanitize(&one.config),
        rollout::progress(&one)
    );
    if !confirm_changes(args.consent, &question)? {
        return Ok(());
    }
    // Only for the version that was shown: another operator may have approved this stage meanwhile.
    let one = client.approve_stage(&one.id, found.tag.as_deref()).await?;
    finish(&client, args.output.format, "approved", one, limit).await
}

pub(super) async fn abort(args: AssignmentsAbort, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let one = find(&client, &args.id).await?.value;
    require_state(&one, &["rolling", "paused"], "there is no rollout to abort")?;
    let question = format!(
        "Abort the rollout of {} revision {}: {} released agents keep it, {} waiting ones do not get it.",
        sanitize(&one.config),
        one.revision,
        one.progress.released,
        one.progress.waiting
    );
    if !confirm_changes(args.consent, &question)? {
        return Ok(());
    }
    let one = client.abort_assignment(&one.id, args.reason).await?;
    let status_text = format!("is {}", one.state);
    finish(&client, args.output.format, &status_text, one, None).await
}

pub(super) async fn rm(args: AssignmentsRm, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let limit = rollout::limit(&args.waiting)?;
    let response = find(&client, &args.id).await?;
    let one = &response.value;
    if args.clear {
        let states = ["rolling", "paused", "done", "aborted", "rolling back", "rolled back"];
        require_state(one, &states, "omit --clear to remove it without waiting for its agents")?;
    }
    let is_layer = client.assignment_status(&one.id).await?.layer;
    let effect = match args.clear {
        true if is_layer => "lose the layer at once, which deletes its Kubernetes resources",
        true if one.config.starts_with(PACKAGE_PREFIX) => "uninstall the package",
        true if one.config.starts_with(CONNECTION_PREFIX) => "stop sending their own telemetry",
        true => {
            "lose the configuration, which stops supervised Collectors and deletes its Kubernetes resources"
        }
        false => "fall back to the next matching assignment, or keep their configuration if there is none",
    };
    let mut question = format!(
        "Remove assignment {} ({}, {}): its {} agents {effect}.",
        one.id,
        sanitize(&one.config),
        selector_text(&one.selector),
        one.progress.eligible
    );
    if args.clear {
        question.push_str(&agent_list(&client, &one.id).await?);
        question = impact::with_impact(
            &impact::or_empty(client.preview_clear(&one.id).await)?,
            args.consent,
            &question,
        );
    }
    if !confirm_changes(args.consent, &question)? {
        return Ok(());
    }
    client.delete_assignment(&one.id, response.tag.as_deref(), args.clear).await?;
    match (args.clear, limit) {
        (true, Some(limit)) => rollout::wait_for_removal(&client, &one.id, limit).await?,
        (true, None) => return output::line(&format!("assignment/{} is clearing its agents", one.id)),
        (false, _) => {}
    }
    output::line(&format!("assignment/{} removed", one.id))
}

/// Lists an assignment's first agents, one per line, and the number of the rest.
async fn agent_list(client: &Client, id: &str) -> Result<String, Failure> {
    let query = AssignedQuery { limit: Some(MAX_LISTED_AGENTS), ..AssignedQuery::default() };
    let page = client.assigned_agents(id, &query).await?;
    let mut text = String::new();
    for agent in &page.items {
        let cell = |text: &Option<String>| text.as_deref().map_or_else(|| "-".to_owned(), sanitize);
        let (name, host) = (cell(&agent.name), cell(&agent.host));
        text.push_str(&format!("\n  {} {name} on {host}, {}", agent.instance_uid, agent.connection));
    }
    let rest = page.total.saturating_sub(page.items.len() as u64);
    if rest > 0 {
        text.push_str(&format!("\n  and {rest} more"));
    }
    Ok(text)
}
