//! `muster assignments pause|resume|approve|abort|rm`: stopping rollouts, and taking assignments away. What makes no sense in the
//! state of the assignment is refused before a plan is shown.

use api::Client;
use api::assignments::{AssignedQuery, Assignment};
use model::assignment::slot::{CONNECTION_PREFIX, PACKAGE_PREFIX};

use super::assignments::find;
use super::consent::agree;
use super::impact;
use super::reach::selector_text;
use super::rollout::{self, finish};
use crate::cli::{AssignmentsAbort, AssignmentsPause, AssignmentsResume, AssignmentsRm, Global};
use crate::context::client;
use crate::failure::{Failure, Kind};
use crate::output::{self, safe};

/// Agents that the plan of a clearing names.
const NAMED: u32 = 20;

/// Refuses what only makes sense in other states.
fn only_when(one: &Assignment, states: &[&str], rule: &str) -> Result<(), Failure> {
    if states.contains(&one.state.as_str()) {
        return Ok(());
    }
    let text = format!("assignment {} ({}) is {}: {rule}", one.id, safe(&one.config), one.state);
    Err(Failure::new(Kind::Conflict, text))
}

pub(super) async fn pause(args: AssignmentsPause, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let one = find(&client, &args.id).await?.value;
    only_when(&one, &["rolling"], "only a rollout in progress can be paused")?;
    let one = client.pause_assignment(&one.id, args.reason).await?;
    let what = format!("is {}", one.state);
    finish(&client, args.output.format, &what, one, None).await
}

pub(super) async fn resume(args: AssignmentsResume, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let limit = rollout::limit(&args.waiting)?;
    let one = find(&client, &args.id).await?.value;
    only_when(&one, &["paused"], "only a paused rollout can be resumed")?;
    let why = one
        .pause
        .as_ref()
        .map_or_else(String::new, |pause| format!(" Pause reason: {}.", rollout::pause_text(pause)));
    let question = format!(
        "Resume {} revision {} for {} waiting agents.{why}",
        safe(&one.config),
        one.revision,
        one.progress.waiting
    );
    if !agree(args.consent, &question)? {
        return Ok(());
    }
    let one = client.resume_assignment(&one.id).await?;
    let what = format!("is {}", one.state);
    finish(&client, args.output.format, &what, one, limit).await
}

pub(super) async fn approve(args: AssignmentsResume, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let limit = rollout::limit(&args.waiting)?;
    let found = find(&client, &args.id).await?;
    let one = client.assignment_status(&found.value.id).await?;
    if one.stage.phase.as_deref() != Some("awaiting approval") {
        let state = one.stage.phase.as_ref().unwrap_or(&one.state);
        let text = format!("assignment {} ({}) is {state}, not awaiting approval", one.id, safe(&one.config));
        return Err(Failure::new(Kind::Conflict, text));
    }
    let question = format!(
        "Approve stage {} of {}: {}.",
        one.stage.number + 1,
        safe(&one.config),
        rollout::progress(&one)
    );
    if !agree(args.consent, &question)? {
        return Ok(());
    }
    // Only for the version that was shown: another operator may have approved this stage meanwhile.
    let one = client.approve_stage(&one.id, found.tag.as_deref()).await?;
    finish(&client, args.output.format, "approved", one, limit).await
}

pub(super) async fn abort(args: AssignmentsAbort, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let one = find(&client, &args.id).await?.value;
    only_when(&one, &["rolling", "paused"], "there is no rollout to abort")?;
    let question = format!(
        "Abort the rollout of {} revision {}: {} released agents keep it, {} waiting ones do not get it.",
        safe(&one.config),
        one.revision,
        one.progress.released,
        one.progress.waiting
    );
    if !agree(args.consent, &question)? {
        return Ok(());
    }
    let one = client.abort_assignment(&one.id, args.reason).await?;
    let what = format!("is {}", one.state);
    finish(&client, args.output.format, &what, one, None).await
}

pub(super) async fn rm(args: AssignmentsRm, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let limit = rollout::limit(&args.waiting)?;
    let answer = find(&client, &args.id).await?;
    let one = &answer.value;
    if args.clear {
        let states = ["rolling", "paused", "done", "aborted", "rolling back", "rolled back"];
        only_when(one, &states, "omit --clear to remove it without waiting for its agents")?;
    }
    let is_layer = client.assignment_status(&one.id).await?.layer;
    let then = match args.clear {
        true if is_layer => "lose the layer at once, which deletes its Kubernetes resources",
        true if one.config.starts_with(PACKAGE_PREFIX) => "uninstall the package",
        true if one.config.starts_with(CONNECTION_PREFIX) => "stop sending their own telemetry",
        true => {
            "lose the configuration, which stops supervised Collectors and deletes its Kubernetes resources"
        }
        false => "fall back to the next matching assignment, or keep their configuration if there is none",
    };
    let mut question = format!(
        "Remove assignment {} ({}, {}): its {} agents {then}.",
        one.id,
        safe(&one.config),
        selector_text(&one.selector),
        one.progress.eligible
    );
    if args.clear {
        question.push_str(&named(&client, &one.id).await?);
        question =
            impact::lead(&impact::if_known(client.preview_clear(&one.id).await)?, args.consent, &question);
    }
    if !agree(args.consent, &question)? {
        return Ok(());
    }
    client.delete_assignment(&one.id, answer.tag.as_deref(), args.clear).await?;
    match (args.clear, limit) {
        (true, Some(limit)) => rollout::until_gone(&client, &one.id, limit).await?,
        (true, None) => return output::line(&format!("assignment/{} is clearing its agents", one.id)),
        (false, _) => {}
    }
    output::line(&format!("assignment/{} removed", one.id))
}

/// The first agents of an assignment, a line for each, and how many more there are.
async fn named(client: &Client, id: &str) -> Result<String, Failure> {
    let query = AssignedQuery { limit: Some(NAMED), ..AssignedQuery::default() };
    let page = client.assigned_agents(id, &query).await?;
    let mut text = String::new();
    for agent in &page.items {
        let shown = |text: &Option<String>| text.as_deref().map_or_else(|| "-".to_owned(), safe);
        let (name, host) = (shown(&agent.name), shown(&agent.host));
        text.push_str(&format!("\n  {} {name} on {host}, {}", agent.instance_uid, agent.connection));
    }
    let rest = page.total.saturating_sub(page.items.len() as u64);
    if rest > 0 {
        text.push_str(&format!("\n  and {rest} more"));
    }
    Ok(text)
}
