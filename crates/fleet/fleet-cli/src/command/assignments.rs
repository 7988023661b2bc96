//! `muster rollouts`: the read-only commands. Changes are in `super::assign`, and rollout control is in
//! `super::rollout_control`.

use api_base::TaggedResponse;
use cli_base::args::Global;
use cli_base::failure::{Failure, Kind};
use cli_base::output::{pluralize, sanitize};
use cli_base::runtime::runtime;
use cli_base::{conditions, output};
use fleet_api::Client;
use fleet_api::assignments::{
    AssignedAgent, AssignedPage, AssignedQuery, Assignment, AssignmentPage, AssignmentQuery, Preview,
    PreviewRequest, Progress,
};
use fleet_model::assignment::actions::Action;
use fleet_model::assignment::slot::LAYER_PREFIX;

use super::assign::TargetRevision;
use super::configs::ensure_config_exists;
use super::selection::selector_text;
use super::{assign, impact, resources, rollout, rollout_control, selection};
use crate::args::assignments::{
    AssignmentsAgents, AssignmentsArgs, AssignmentsList, AssignmentsPreview, AssignmentsShow,
    AssignmentsVerb, Target,
};
use crate::client;

/// Maximum page size of the API.
const MAX_PAGE_SIZE: u32 = 500;

pub fn assignments(args: AssignmentsArgs, global: &Global) -> Result<(), Failure> {
    let runtime = runtime()?;
    match args.verb {
        AssignmentsVerb::List(args) => runtime.block_on(list(args, global)),
        AssignmentsVerb::Show(args) => runtime.block_on(show(args, global)),
        AssignmentsVerb::Agents(args) => runtime.block_on(agents(args, global)),
        AssignmentsVerb::Preview(args) => runtime.block_on(preview(args, global)),
        AssignmentsVerb::Create(args) => runtime.block_on(resources::create_or_retry(args, global)),
        AssignmentsVerb::SetRevision(args) => runtime.block_on(assign::set_revision(
            args.rollout,
            TargetRevision::Number(args.revision),
            global,
        )),
        AssignmentsVerb::Rollback(args) => {
            let target_revision = args.revision.map_or(TargetRevision::Previous, TargetRevision::Number);
            runtime.block_on(assign::set_revision(args.rollout, target_revision, global))
        }
        AssignmentsVerb::Dismiss(args) => runtime.block_on(assign::dismiss(args, global)),
        AssignmentsVerb::Retry(args) => {
            let target = TargetRevision::Current(args.accept_drop.into_iter().collect());
            runtime.block_on(assign::set_revision(args.rollout, target, global))
        }
        AssignmentsVerb::Set(args) => runtime.block_on(assign::set(args, global)),
        AssignmentsVerb::Accept(args) => runtime.block_on(rollout_control::accept(args, global)),
        AssignmentsVerb::Policy(args) => runtime.block_on(rollout_control::policy(args, global)),
        AssignmentsVerb::Pause(args) => runtime.block_on(rollout_control::pause(args, global)),
        AssignmentsVerb::Resume(args) => runtime.block_on(rollout_control::resume(args, global)),
        AssignmentsVerb::Approve(args) => runtime.block_on(rollout_control::approve(args, global)),
        AssignmentsVerb::Abort(args) => runtime.block_on(rollout_control::abort(args, global)),
        AssignmentsVerb::Rm(args) => runtime.block_on(rollout_control::rm(args, global)),
    }
}

async fn list(args: AssignmentsList, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    if !args.watch {
        return print(&args, &fetch(&client, &args).await?);
    }
    loop {
        // Subscribe before fetching, so that no change is missed in between.
        let mut events = client.events().await?;
        print(&args, &fetch(&client, &args).await?)?;
        while events.changed().await {
            output::line("")?;
            print(&args, &fetch(&client, &args).await?)?;
        }
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
}

/// Finds an assignment by ID, or by configuration name if exactly one assignment uses it.
pub(super) async fn find(client: &Client, text: &str) -> Result<TaggedResponse<Assignment>, Failure> {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Ok(client.assignment(text).await?);
    }
    let query = AssignmentQuery { config: Some(text.to_owned()), ..AssignmentQuery::default() };
    let found = client.assignments(&query).await?.items;
    match found.as_slice() {
        [assignment] => Ok(client.assignment(&assignment.id).await?),
        [] => {
            let text = format!("rollout {text:?} not found by ID or configuration name");
            Err(Failure::new(Kind::NotFound, text).hint("See `muster rollouts list`."))
        }
        several => {
            let ids: Vec<_> = several.iter().map(|assignment| assignment.id.as_str()).collect();
            let text = format!("several rollouts use {}: {}", sanitize(text), ids.join(", "));
            Err(Failure::usage(text).hint("Specify the rollout ID."))
        }
    }
}

async fn fetch(client: &Client, args: &AssignmentsList) -> Result<AssignmentPage, Failure> {
    let (config, state) = (args.config.clone(), args.state.clone());
    let mut query = AssignmentQuery { config, state, limit: Some(MAX_PAGE_SIZE), cursor: None };
    let mut all = client.assignments(&query).await?;
    while all.next_cursor.is_some() {
        query.cursor = all.next_cursor.take();
        let page = client.assignments(&query).await?;
        all.items.extend(page.items);
        all.next_cursor = page.next_cursor;
    }
    if let (true, Some(config)) = (all.items.is_empty(), &args.config) {
        ensure_config_exists(client, config).await?;
    }
    Ok(all)
}

fn print(args: &AssignmentsList, page: &AssignmentPage) -> Result<(), Failure> {
    let table = || {
        if page.items.is_empty() {
            return match (&args.config, &args.state) {
                (None, None) => "No rollouts yet. Start one: muster rollouts create CONFIG -l SELECTOR",
                _ => "No rollouts match.",
            }
            .to_owned();
        }
        let headers = [
            "id", "config", "revision", "state", "health", "applied", "failed", "offline", "priority",
            "selector",
        ];
        output::table(&headers, page.items.iter().map(row))
    };
    let names = || page.items.iter().map(|assignment| assignment.id.clone()).collect();
    output::value(args.output.format, page, table, names)
}

fn config_text(assignment: &Assignment) -> String {
    sanitize(&assignment.config) + if assignment.layer { " (layer)" } else { "" }
}

fn row(assignment: &Assignment) -> Vec<String> {
    let Progress { eligible, applied, failed, offline, .. } = assignment.progress;
    vec![
        assignment.id.clone(),
        config_text(assignment),
        assignment.revision.to_string(),
        assignment
            .stage
            .phase
            .clone()
            .filter(|phase| phase == "awaiting approval")
            .unwrap_or_else(|| assignment.state.clone()),
        conditions::cell(&assignment.conditions),
        format!("{applied}/{eligible}{}", rollout::count_suffix(assignment.unhealthy, "unhealthy")),
        failed.to_string(),
        offline.to_string(),
        assignment.priority.to_string(),
        selector_text(&assignment.selector),
    ]
}

async fn show(args: AssignmentsShow, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let assignment = client.assignment_status(&find(&client, &args.id).await?.value.id).await?;
    let usage = client.assignment_usage(&assignment.id).await?.rollout;
    let effect =
        usage.filter(|it| it.is_measuring || it.savings.is_some()).map(|it| super::usage::effect(&it));
    output::value(
        args.output.format,
        &assignment,
        || cli_base::terminal::wrap(&detail_text(&assignment, effect.clone())),
        || vec![assignment.id.clone()],
    )
}

fn rollback_text(assignment: &Assignment) -> String {
    match assignment.rollback_revision {
        Some(revision) => format!("to revision {revision}"),
        None if assignment.allows(Action::Withdraw) => "takes it off its agents".to_owned(),
        None => "-".to_owned(),
    }
}

fn detail_text(assignment: &Assignment, effect: Option<String>) -> String {
    let settled = assignment.settled_revision.map_or_else(|| "-".to_owned(), |number| number.to_string());
    let batches =
        match assignment.rollout_batch_percent.filter(|percent| *percent != assignment.batch_percent) {
            _ if assignment.rollout_strategy.stages.as_ref().is_some_and(|stages| !stages.is_empty()) => {
                "growing stages".to_owned()
            }
            Some(percent) => {
                format!("{percent} % each in this rollout (default: {} %)", assignment.batch_percent)
            }
            None => format!("{} % each", assignment.batch_percent),
        };
    let mut lines = vec![
        ("id", assignment.id.clone()),
        ("config", config_text(assignment)),
        ("selector", selector_text(&assignment.selector)),
        ("priority", assignment.priority.to_string()),
        ("state", assignment.state.clone()),
        ("health", conditions::cell(&assignment.conditions)),
        ("revision", format!("{} (settled: {settled})", assignment.revision)),
        ("rollback", rollback_text(assignment)),
        ("batches", batches),
        ("strategy", rollout::stages::strategy(&assignment.rollout_strategy)),
        ("progress", rollout::progress(assignment)),
        ("created", format!("{} by {}", assignment.created_at, sanitize(&assignment.created_by))),
        ("updated", assignment.updated_at.clone()),
    ];
    lines.extend(effect.map(|effect| ("usage", effect)));
    for paired in &assignment.paired_revisions {
        let build = paired
            .build
            .as_deref()
            .map_or_else(|| "other builds".to_owned(), |it| format!("{} and later", sanitize(it)));
        lines.push(("paired", format!("revision {} with {build}", paired.revision)));
    }
    if let Some(pause) = &assignment.pause {
        lines.insert(
            6,
            (if assignment.is_reverted() { "reason" } else { "paused" }, rollout::pause_text(pause)),
        );
    }
    if let Some(stage) = rollout::stages::stage(assignment) {
        lines.insert(6, ("stage", stage));
    }
    if !assignment.stage.accepted_drop.is_empty() {
        lines.push(("accepted", rollout::stages::volume_drop(&assignment.stage.accepted_drop)));
    }
    let lines = lines.iter().map(|(name, value)| format!("{name:<10} {value}"));
    lines
        .chain(conditions::lines(&assignment.conditions))
        .chain(rollout::findings(assignment))
        .chain(rollout::choice(assignment))
        .collect::<Vec<_>>()
        .join("\n")
}

async fn agents(args: AssignmentsAgents, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let id = find(&client, &args.id).await?.value.id;
    let mut query = AssignedQuery { state: args.state.clone(), limit: Some(MAX_PAGE_SIZE), cursor: None };
    let mut all: AssignedPage = client.assigned_agents(&id, &query).await?;
    while all.next_cursor.is_some() {
        query.cursor = all.next_cursor.take();
        let page = client.assigned_agents(&id, &query).await?;
        all.items.extend(page.items);
        all.next_cursor = page.next_cursor;
    }
    let table = || {
        if all.items.is_empty() {
            return "No agents match.".to_owned();
        }
        let headers = ["name", "host", "connection", "state", "revision", "error", "instance_uid"];
        output::table(&headers, all.items.iter().map(agent_row))
    };
    let names = || all.items.iter().map(|agent| agent.instance_uid.clone()).collect();
    output::value(args.output.format, &all, table, names)
}

fn agent_row(agent: &AssignedAgent) -> Vec<String> {
    let text = |value: &Option<String>| value.as_deref().map_or_else(|| "-".to_owned(), sanitize);
    vec![
        text(&agent.name),
        text(&agent.host),
        agent.connection.clone(),
        agent.state.clone(),
        agent.revision.map_or_else(|| "-".to_owned(), |number| number.to_string()),
        text(&agent.error),
        agent.instance_uid.clone(),
    ]
}

pub(super) fn preview_request_from_args(target: &Target, limit: u32) -> Result<PreviewRequest, Failure> {
    Ok(PreviewRequest {
        config: match target.layer && !target.config.starts_with(LAYER_PREFIX) {
            true => format!("{LAYER_PREFIX}{}", target.config),
            false => target.config.clone(),
        },
        revision: target.revision,
        selector: selection::selector(&target.selector_args)?,
        priority: target.priority,
        batch_percent: target.batch_percent,
        assignment: None,
        limit: Some(limit),
        strategy: target.strategy.request(),
        with: Vec::new(),
        ..PreviewRequest::default()
    })
}

async fn preview(args: AssignmentsPreview, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let preview = &client.preview(&preview_request_from_args(&args.target, args.limit)?).await?;
    super::components::warn(&preview.missing_components);
    preview.warnings.iter().for_each(|warning| output::warning(&sanitize(warning)));
    if let Some(text) = selection::no_agents_warning(preview) {
        output::warning(&text);
    }
    let names = || preview.agents.iter().map(|agent| agent.instance_uid.clone()).collect();
    output::value(args.output.format, preview, || impact::text(&preview.impact) + &plan(preview), names)
}

/// Summarises a preview in one sentence, followed by a table of the listed agents.
pub(super) fn plan(preview: &Preview) -> String {
    if preview.matched == 0 {
        return "No agents currently match.".to_owned();
    }
    let Preview {
        matched,
        gets,
        changes,
        offline,
        incapable,
        outranked,
        overridden,
        batches,
        agents,
        total,
        ..
    } = preview;
    let offline_text = ("is offline and gets it on reconnect", "are offline and get it on reconnect");
    let mut text = format!(
        "{}: {}, {}, in {}. {}, {incapable} cannot be configured, {}, {}.",
        pluralize(*matched, "agent matches", "agents match"),
        pluralize(*gets, "gets it", "get it"),
        pluralize(*changes, "of them changes", "of them change"),
        pluralize(*batches, "batch", "batches"),
        pluralize(*offline, offline_text.0, offline_text.1),
        pluralize(*outranked, "has a higher-priority rollout", "have a higher-priority rollout"),
        pluralize(*overridden, "is pinned", "are pinned"),
    );
    text.push_str(&rollout::stages::plan(&preview.stages, &preview.strategy));
    if agents.is_empty() {
        return text;
    }
    let rows = agents.iter().map(|agent| {
        let text = |value: &Option<String>| value.as_deref().map_or_else(|| "-".to_owned(), sanitize);
        let current = agent.now.as_ref().map_or_else(
            || "-".to_owned(),
            |current| format!("{} {}", sanitize(&current.config), current.revision),
        );
        let (name, host, reason) = (text(&agent.name), text(&agent.host), text(&agent.reason));
        vec![
            name,
            host,
            agent.connection.clone(),
            agent.outcome.clone(),
            current,
            reason,
            agent.instance_uid.clone(),
        ]
    });
    let headers = ["name", "host", "connection", "outcome", "now", "reason", "instance_uid"];
    text.push_str(&format!("\n\n{}", output::table(&headers, rows)));
    let rest = total.saturating_sub(agents.len() as u64);
    if rest > 0 {
        text.push_str(&format!("\n… and {rest} more"));
    }
    text
}
