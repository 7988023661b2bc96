//! `muster configs rollout`: saves files as a revision, and rolls it out.

use cli_base::args::Global;
use cli_base::failure::Failure;
use cli_base::output::{self, sanitize};
use fleet_api::Client;
use fleet_api::assignments::{Assignment, Preview};
use serde::Serialize;

use super::{apply, assign, resources, rollout, selection};
use crate::args::assignments::{RolloutOptions, Target};
use crate::args::configs::{ConfigsApply, ConfigsRollout, Sources};
use crate::args::labels::SelectorArgs;
use crate::client;

pub(super) async fn roll_out(args: ConfigsRollout, global: &Global) -> Result<(), Failure> {
    let ConfigsRollout { name, files, message, content_type, layer, mut options } = args;
    let client = client(&options.connection, global)?;
    // A mistake in the flags should not leave a revision behind.
    rollout::wait_timeout(&options.waiting)?;
    if selection::optional_selector(options.selector_args.selector.as_deref(), options.selector_args.all)?
        .is_none()
    {
        options.selector_args = only_selector(&name, &resources::assignments(&client, &name).await?)?;
    }
    if files.is_empty() {
        let latest = client.config(&name).await?.value.summary.revision;
        return resources::roll_out(name, latest, layer, options, global).await;
    }
    let save = ConfigsApply {
        name: None,
        sources: Sources { files },
        file_name: None,
        content_type,
        message,
        dry_run: options.confirmation.dry_run,
        output: options.output,
        connection: options.connection.clone(),
    };
    let saved = apply::save(&client, &name, &save).await?;
    match saved.revision.filter(|_| saved.unsaved.is_empty()) {
        Some(revision) => {
            output::note(&saved.describe(save.dry_run));
            resources::roll_out(name, revision, layer, options, global).await
        }
        None => show_plan(&client, saved, layer, options).await,
    }
}

/// The output of a dry run with changed files.
#[derive(Serialize)]
struct DraftPlan {
    #[serde(flatten)]
    saved: apply::Outcome,
    plan: Preview,
}

async fn show_plan(
    client: &Client,
    mut saved: apply::Outcome,
    is_layer: bool,
    options: RolloutOptions,
) -> Result<(), Failure> {
    let RolloutOptions { selector_args, priority, batch_percent, strategy, output, .. } = options;
    let name = saved.config.clone();
    let all = resources::assignments(client, &name).await?;
    let existing = resources::with_selector(&all, &selector_args, priority)?;
    let layer = existing.map_or(is_layer || all.iter().any(|other| other.layer), |existing| existing.layer);
    let target = Target {
        config: name.clone(),
        revision: None,
        layer,
        selector_args,
        priority,
        batch_percent,
        strategy,
    };
    let (plan, text) =
        assign::plan_draft(client, &target, existing, std::mem::take(&mut saved.unsaved)).await?;
    let text = format!("{text}\n{}", saved.describe(true));
    output::value(output.format, &DraftPlan { saved, plan }, || text, || vec![name])
}

/// Several assignments may be staging and production, so none is chosen by default.
fn only_selector(name: &str, assignments: &[Assignment]) -> Result<SelectorArgs, Failure> {
    let name = sanitize(name);
    match assignments {
        // Of several with one selector, the first takes precedence.
        [first, others @ ..]
            if others.iter().all(|other| assign::is_same_selector(&first.selector, &other.selector)) =>
        {
            Ok(SelectorArgs { selector: Some(first.selector.clone()), all: first.selector.is_empty() })
        }
        [] => Err(Failure::usage(format!("{name} is not assigned to any agents"))
            .hint("Choose them with --selector, or --all for every agent.")),
        several => {
            let flag = |assignment: &Assignment| match assignment.selector.as_str() {
                "" => "--all".to_owned(),
                selector => format!("-l {}", model::shell::quote(&sanitize(selector))),
            };
            let flags: Vec<_> = several.iter().map(flag).collect();
            Err(Failure::usage(format!("{name} has {} rollouts", several.len()))
                .hint(format!("Choose one with {}.", flags.join(" or "))))
        }
    }
}
