//! Shared by `muster configs`, `packages` and `connections`: starting and showing the rollouts of a resource.

use cli_base::args::Global;
use cli_base::conditions;
use cli_base::failure::Failure;
use fleet_api::Client;
use fleet_api::assignments::{Assignment, AssignmentQuery};
use fleet_model::AssignmentState;

use super::assign::{self, TargetRevision};
use super::{rollout, selection};
use crate::args::assignments::{AssignmentsCreate, RolloutArgs, RolloutOptions, Target};
use crate::args::labels::SelectorArgs;
use crate::args::packages::UpgradeArgs;
use crate::client;

pub(super) async fn assignments(client: &Client, resource: &str) -> Result<Vec<Assignment>, Failure> {
    let query = AssignmentQuery { config: Some(resource.to_owned()), limit: Some(500), ..Default::default() };
    Ok(client.assignments(&query).await?.items)
}

/// The assignment that a rollout with this selector and priority would update.
pub(super) fn with_selector<'a>(
    all: &'a [Assignment],
    selector_args: &SelectorArgs,
    priority: Option<i32>,
) -> Result<Option<&'a Assignment>, Failure> {
    let selector = selection::selector(selector_args)?;
    Ok(all.iter().find(|assignment| {
        assign::is_same_selector(&selector, &assignment.selector)
            && priority.is_none_or(|priority| priority == assignment.priority)
    }))
}

/// Moves the resource's assignment with this selector to `revision`, or creates that assignment.
pub(super) async fn roll_out(
    resource: String,
    revision: u32,
    is_layer: bool,
    options: RolloutOptions,
    global: &Global,
) -> Result<(), Failure> {
    roll_out_with(resource, revision, is_layer, (options, &UpgradeArgs::default()), global).await
}

/// Like [`roll_out`], with the configurations that move with a package.
pub(super) async fn roll_out_with(
    resource: String,
    revision: u32,
    is_layer: bool,
    (options, upgrade): (RolloutOptions, &UpgradeArgs),
    global: &Global,
) -> Result<(), Failure> {
    let RolloutOptions {
        selector_args,
        priority,
        batch_percent,
        strategy,
        confirmation,
        waiting,
        output,
        connection,
    } = options;
    let all = assignments(&client(&connection, global)?, &resource).await?;
    let existing = with_selector(&all, &selector_args, priority)?;
    let Some(assignment) = existing else {
        let target = Target {
            config: resource,
            revision: Some(revision),
            // As a base, a layer would replace all that these agents run.
            layer: is_layer || all.iter().any(|assignment| assignment.layer),
            selector_args,
            priority,
            batch_percent,
            strategy,
        };
        return assign::create(
            AssignmentsCreate { target, confirmation, waiting, output, connection },
            upgrade,
            global,
        )
        .await;
    };
    if is_layer && !assignment.layer {
        let id = &assignment.id;
        return Err(Failure::usage(format!("rollout/{id} gives these agents {resource} as their base"))
            .hint("Leave out --layer to update it, or choose other agents with --selector."));
    }
    let args = RolloutArgs {
        id: assignment.id.clone(),
        batch_percent,
        strategy,
        confirmation,
        waiting,
        output,
        connection,
    };
    assign::set_revision_with(args, TargetRevision::Number(revision), upgrade, global).await
}

/// `muster rollouts create`. The same command after a rollback tries that rollout again, because a second one would leave
/// the first with its warning.
pub(super) async fn create_or_retry(args: AssignmentsCreate, global: &Global) -> Result<(), Failure> {
    // Invalid flags are reported without a server.
    rollout::wait_timeout(&args.waiting)?;
    selection::selector(&args.target.selector_args)?;
    let api = client(&args.connection, global)?;
    let all = assignments(&api, &args.target.config).await?;
    let existing = with_selector(&all, &args.target.selector_args, Some(args.target.priority.unwrap_or(0)))?;
    // Packages and connection profiles, whose names have a prefix, have their own commands for that.
    let failed = existing.filter(|it| {
        it.state == AssignmentState::RolledBack.as_str()
            && it.layer == args.target.layer
            && !args.target.config.contains('/')
    });
    let Some(failed) = failed else { return assign::create(args, &UpgradeArgs::default(), global).await };
    let AssignmentsCreate { target, confirmation, waiting, output, connection } = args;
    let Target { config, revision, batch_percent, strategy, .. } = target;
    let revision = match revision {
        Some(revision) => revision,
        None => api.config(&config).await?.value.summary.revision,
    };
    let id = failed.id.clone();
    let args = RolloutArgs { id, batch_percent, strategy, confirmation, waiting, output, connection };
    assign::set_revision(args, TargetRevision::Number(revision), global).await
}

/// The progress of each of the resource's assignments.
pub(super) async fn status(client: &Client, resource: &str) -> Result<String, Failure> {
    let line = |assignment: &Assignment| {
        let selector = selection::selector_text(&assignment.selector);
        let (state, progress) = (rollout::state_text(assignment), rollout::progress(assignment));
        let problems =
            conditions::lines(&assignment.conditions).into_iter().map(|line| format!("\n  {line}"));
        format!(
            "rollout/{} for {selector} {state}: {progress}{}",
            assignment.id,
            problems.collect::<String>()
        )
    };
    let lines: Vec<_> = assignments(client, resource).await?.iter().map(line).collect();
    Ok(if lines.is_empty() { "Not assigned to any agents.".to_owned() } else { lines.join("\n") })
}
