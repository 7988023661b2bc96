//! `muster rollouts pause|resume|approve|abort|rm`: rollout control and assignment removal. An action that is
//! invalid in the assignment's state is rejected before a plan is shown.

use cli_base::args::Global;
use cli_base::confirmation::confirm_changes;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use fleet_api::Client;
use fleet_api::assignments::{AssignedQuery, Assignment, Retry, RolloutPolicy};
use fleet_model::assignment::actions::Action;

use super::assignments::find;
use super::impact;
use super::rollout::{self, finish};
use super::selection::selector_text;
use crate::args::assignments::{
    AssignmentsAbort, AssignmentsPause, AssignmentsPolicy, AssignmentsResume, AssignmentsRm,
};
use crate::client;

/// Maximum number of agents listed in the plan for `--clear`.
const MAX_LISTED_AGENTS: u32 = 20;

/// Fails if the server rules an action out.
fn require(assignment: &Assignment, action: Action, rule: &str) -> Result<(), Failure> {
    if assignment.allows(action) {
        return Ok(());
    }
    let text = format!(
        "rollout {} ({}) is {}: {rule}",
        assignment.id,
        sanitize(&assignment.config),
        assignment.state
    );
    Err(Failure::new(Kind::Conflict, text))
}

pub(super) async fn pause(args: AssignmentsPause, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let assignment = find(&client, &args.id).await?.value;
    require(&assignment, Action::Pause, "only a rollout in progress can be paused")?;
    let assignment = client.pause_assignment(&assignment.id, args.reason).await?;
    let status_text = format!("is {}", assignment.state);
    finish(&client, args.output.format, &status_text, assignment, None).await
}

pub(super) async fn resume(args: AssignmentsResume, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let limit = rollout::wait_timeout(&args.waiting)?;
    let assignment = find(&client, &args.id).await?.value;
    require(&assignment, Action::Resume, "only a paused rollout can be resumed")?;
    let reason = assignment
        .pause
        .as_ref()
        .map_or_else(String::new, |pause| format!(" Pause reason: {}.", rollout::pause_text(pause)));
    let question = format!(
        "Resume {} revision {} for {} waiting agents.{reason}",
        sanitize(&assignment.config),
        assignment.revision,
        assignment.progress.waiting
    );
    if !confirm_changes(args.confirmation, &question)? {
        return Ok(());
    }
    let assignment = client.resume_assignment(&assignment.id).await?;
    let status_text = format!("is {}", assignment.state);
    finish(&client, args.output.format, &status_text, assignment, limit).await
}

pub(super) async fn accept(args: AssignmentsResume, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let limit = rollout::wait_timeout(&args.waiting)?;
    let assignment = find(&client, &args.id).await?.value;
    let mut lines = rollout::findings(&assignment);
    if !assignment.allows(Action::Accept) {
        let text = format!("rollout {} has not stopped for a change in the data", assignment.id);
        return Err(
            Failure::new(Kind::Conflict, text).hint(format!("Run `muster rollouts show {}`.", assignment.id))
        );
    }
    if rollout::choice(&assignment).is_none() && !assignment.stage.observed_drop.is_empty() {
        lines.push(format!("! {}", rollout::stages::volume_drop(&assignment.stage.observed_drop)));
    }
    lines.push(format!(
        "Accept this for {} revision {}, and go on.",
        sanitize(&assignment.config),
        assignment.revision
    ));
    if !confirm_changes(args.confirmation, &lines.join("\n"))? {
        return Ok(());
    }
    let retry = Retry { revision: Some(assignment.revision), accept_findings: true, ..Retry::default() };
    let assignment = client.retry_assignment(&assignment.id, &retry).await?;
    finish(&client, args.output.format, "accepted", assignment, limit).await
}

pub(super) async fn policy(args: AssignmentsPolicy, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let policy = match args.on_findings {
        Some(on_findings) => client.set_rollout_policy(&RolloutPolicy { on_findings }).await?,
        None => client.rollout_policy().await?,
    };
    let text = || format!("on findings: {}", sanitize(&policy.on_findings));
    output::value(args.output.format, &policy, text, || vec![policy.on_findings.clone()])
}

pub(super) async fn approve(args: AssignmentsResume, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let limit = rollout::wait_timeout(&args.waiting)?;
    let found = find(&client, &args.id).await?;
    let assignment = client.assignment_status(&found.value.id).await?;
    if !assignment.allows(Action::Approve) {
        let state = assignment.stage.phase.as_ref().unwrap_or(&assignment.state);
        let text = format!(
            "rollout {} ({}) is {state}, not awaiting approval",
            assignment.id,
            sanitize(&assignment.config)
        );
        return Err(Failure::new(Kind::Conflict, text));
    }
    let question = format!(
        "Approve stage {} of {}: {}.",
        assignment.stage.number + 1,
        sanitize(&assignment.config),
        rollout::progress(&assignment)
    );
    if !confirm_changes(args.confirmation, &question)? {
        return Ok(());
    }
    // Only for the version that was shown: another operator may have approved this stage meanwhile.
    let assignment = client.approve_stage(&assignment.id, found.etag.as_deref()).await?;
    finish(&client, args.output.format, "approved", assignment, limit).await
}

pub(super) async fn abort(args: AssignmentsAbort, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let assignment = find(&client, &args.id).await?.value;
    require(&assignment, Action::Abort, "there is no rollout to abort")?;
    let question = format!(
        "Abort the rollout of {} revision {}: {} released agents keep it, {} waiting ones do not get it.",
        sanitize(&assignment.config),
        assignment.revision,
        assignment.progress.released,
        assignment.progress.waiting
    );
    if !confirm_changes(args.confirmation, &question)? {
        return Ok(());
    }
    let assignment = client.abort_assignment(&assignment.id, args.reason).await?;
    let status_text = format!("is {}", assignment.state);
    finish(&client, args.output.format, &status_text, assignment, None).await
}

pub(super) async fn rm(args: AssignmentsRm, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let limit = rollout::wait_timeout(&args.waiting)?;
    let response = find(&client, &args.id).await?;
    let assignment = &response.value;
    if args.clear {
        require(
            assignment,
            Action::Clear,
            "it cannot be cleared; omit --clear to remove it and leave its agents as they are",
        )?;
    }
    let preview = match args.clear {
        true => client.preview_clear(&assignment.id).await,
        false => client.preview_delete(&assignment.id).await,
    };
    let heading = format!(
        "Remove rollout {} ({}, {}).",
        assignment.id,
        sanitize(&assignment.config),
        selector_text(&assignment.selector)
    );
    let mut question = impact::plan(&preview?, args.confirmation, &heading);
    if args.clear {
        question.push_str(&agent_list(&client, &assignment.id).await?);
    }
    if !confirm_changes(args.confirmation, &question)? {
        return Ok(());
    }
    client.delete_assignment(&assignment.id, response.etag.as_deref(), args.clear).await?;
    let remark = match (args.clear, limit) {
        (true, Some(limit)) => rollout::wait_for_removal(&client, &assignment.id, limit).await?,
        (true, None) => Some("is clearing its agents".to_owned()),
        (false, _) => None,
    };
    output::line(&format!("rollout/{} {}", assignment.id, remark.as_deref().unwrap_or("removed")))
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
