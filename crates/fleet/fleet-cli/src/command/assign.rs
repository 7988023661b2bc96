//! `muster assignments create|set-revision|rollback|retry|set`. Each previews the affected agents before it changes
//! anything, and warns if there are none.

use cli_base::args::{Consent, Format, Global};
use cli_base::consent::confirm_changes_as;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use fleet_api::Client;
use fleet_api::assignments::{
    Assignment, AssignmentPatch, NewAssignment, Preview, PreviewRequest, RolloutStrategy, SetRevision,
};
use fleet_api::configs::DiffQuery;
use fleet_api::packages::PackageVersion;
use fleet_model::assignment::slot::{LAYER_PREFIX, PACKAGE_PREFIX};
use model::Selector;

use super::assignments::{find, plan, request};
use super::configs::format_diff;
use super::impact::with_impact;
use super::rollout::{self, finish};
use super::selection;
use super::selection::selector_text;
use crate::args::assignments::{AssignmentsCreate, AssignmentsSet, RolloutArgs};
use crate::client;

/// Maximum number of agents listed in a plan.
const MAX_LISTED_AGENTS: u32 = 10;
/// Maximum attempts after version conflicts, which occur because a rollout updates its assignment with every batch.
const MAX_ATTEMPTS: usize = 5;

async fn fetch_preview(client: &Client, preview_request: &PreviewRequest) -> Result<Preview, Failure> {
    let preview = client.preview(preview_request).await?;
    super::components::warn(&preview.missing_components);
    if let Some(text) = selection::no_agents_warning(&preview) {
        output::warning(&text);
    }
    if preview.strategy.canary.as_ref().is_some_and(|canary| !canary.is_empty())
        && preview.stages.first() == Some(&0)
    {
        output::warning("no connected agent matches the canary selector, so the rollout will pause");
    }
    Ok(preview)
}

/// Shows the plan, with `head` between its destructive effects and the affected agents, and asks for confirmation.
fn confirm_plan(consent: Consent, format: Format, preview: &Preview, head: &str) -> Result<bool, Failure> {
    let gates = rollout::stages::gates(preview.gates.as_ref(), "can validate it first");
    let plan = with_impact(&preview.impact, consent, &format!("{head}\n{}{gates}", plan(preview)));
    let agreed = confirm_changes_as(consent, format, preview, &plan)?;
    preview.gates.iter().for_each(rollout::stages::warn_of_uncovered_gates);
    Ok(agreed)
}

/// The versions of a package, newest first; empty for any other resource.
async fn versions(client: &Client, resource: &str) -> Result<Vec<PackageVersion>, Failure> {
    let Some(name) = resource.strip_prefix(PACKAGE_PREFIX) else { return Ok(Vec::new()) };
    Ok(client.package(name).await?.versions)
}

fn label(versions: &[PackageVersion], revision: u32) -> String {
    let version = versions.iter().find(|one| one.revision == revision);
    version.map_or_else(|| format!("revision {revision}"), |one| format!("version {}", one.version))
}

pub(super) async fn create(args: AssignmentsCreate, global: &Global) -> Result<(), Failure> {
    let limit = rollout::limit(&args.waiting)?;
    let preview_request = request(&args.target, MAX_LISTED_AGENTS)?;
    let client = client(&args.connection, global)?;
    let versions = versions(&client, &preview_request.config).await?;
    let latest = match versions.first() {
        Some(version) => version.revision,
        None => {
            client
                .config(preview_request.config.trim_start_matches(LAYER_PREFIX))
                .await?
                .value
                .summary
                .revision
        }
    };
    let revision = preview_request.revision.unwrap_or(latest);
    let preview_request = PreviewRequest { revision: Some(revision), ..preview_request };
    let preview = fetch_preview(&client, &preview_request).await?;
    let to = selector_text(&preview_request.selector);
    let head =
        format!("Assign {} {} to {to}.", sanitize(&preview_request.config), label(&versions, revision));
    if !confirm_plan(args.consent, args.output.format, &preview, &head)? {
        return Ok(());
    }
    let PreviewRequest {
        config,
        revision,
        selector,
        priority,
        batch_percent,
        strategy,
        assignment: _,
        limit: _,
    } = preview_request;
    let new = NewAssignment { config, revision, selector, priority, batch_percent, strategy };
    let created = client.create_assignment(&new).await?;
    finish(&client, args.output.format, "created", created, limit).await
}

/// The revision that a rollout goes to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TargetRevision {
    Number(u32),
    Previous,
    Current,
}

impl TargetRevision {
    fn resolve(self, one: &Assignment) -> Result<u32, Failure> {
        match self {
            Self::Number(number) => Ok(number),
            Self::Current => Ok(one.revision),
            Self::Previous if one.revision <= 1 => {
                let text = format!("assignment {} is at revision 1; there is no earlier revision", one.id);
                Err(Failure::new(Kind::Conflict, text)
                    .hint(format!("To remove it: muster assignments rm {}", one.id)))
            }
            Self::Previous => Ok(one.settled_revision.unwrap_or(u32::MAX).min(one.revision - 1)),
        }
    }
}

pub(super) async fn set_revision(
    args: RolloutArgs,
    goal: TargetRevision,
    global: &Global,
) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let limit = rollout::limit(&args.waiting)?;
    let one = ensure_changeable(find(&client, &args.id).await?.value)?;
    let versions = versions(&client, &one.config).await?;
    let (from, mut revision) = (one.revision, goal.resolve(&one)?);
    if goal == TargetRevision::Previous {
        // Deleted versions leave gaps in a package's revisions.
        revision =
            versions.iter().map(|one| one.revision).find(|number| *number <= revision).unwrap_or(revision);
    }
    // The server rolls back in a single batch by default.
    let is_rollback = revision < from;
    let strategy = args.strategy.request();
    let default = match goal {
        _ if strategy.stages.is_some() => None,
        TargetRevision::Current => {
            let status = client.assignment_status(&one.id).await?;
            status
                .rollout_batch_percent
                .filter(|_| status.rollout_strategy.stages.as_ref().is_none_or(Vec::is_empty))
        }
        _ => is_rollback.then_some(100),
    };
    let batch_percent = args.batch_percent.or(default);
    let preview_request =
        PreviewRequest { revision: Some(revision), batch_percent, strategy, ..preview_of(&one) };
    let preview = fetch_preview(&client, &preview_request).await?;
    let subject = format!("assignment {} ({})", one.id, sanitize(&one.config));
    let head = if !versions.is_empty() {
        format!(
            "Roll out {} for {subject}, which is at {}.",
            label(&versions, revision),
            label(&versions, from)
        )
    } else if goal == TargetRevision::Current {
        format!(
            "Retry {subject}: offer revision {revision} again to failed agents that rolled themselves back."
        )
    } else {
        let diff =
            client.diff_revisions(&one.config, DiffQuery { from: Some(from), to: Some(revision) }).await?;
        let verb = if is_rollback { "Roll back" } else { "Bring" };
        format!("{verb} {subject} from revision {from} to {revision}.\n{}", format_diff(&diff))
    };
    if !confirm_plan(args.consent, args.output.format, &preview, &(head + "\n"))? {
        return Ok(());
    }
    let set = SetRevision { revision, batch_percent, strategy: preview_request.strategy };
    // No `If-Match`: a running rollout changes the version with each batch, and a rollback must not wait.
    let changed = client.set_revision(&one.id, None, &set).await?;
    let status_text = format!("is {}", changed.state);
    finish(&client, args.output.format, &status_text, changed, limit).await
}

/// Builds a preview request from an assignment's current settings.
fn preview_of(one: &Assignment) -> PreviewRequest {
    PreviewRequest {
        config: one.config.clone(),
        revision: Some(one.revision),
        selector: one.selector.clone(),
        priority: Some(one.priority),
        batch_percent: None,
        strategy: RolloutStrategy::default(),
        assignment: Some(one.id.clone()),
        limit: Some(MAX_LISTED_AGENTS),
    }
}

fn ensure_changeable(one: Assignment) -> Result<Assignment, Failure> {
    if one.state == "clearing" {
        let text = format!("assignment {} is being cleared and can no longer be changed", one.id);
        return Err(Failure::new(Kind::Conflict, text).hint("Create a new one: muster assignments create"));
    }
    Ok(one)
}

pub(super) async fn set(args: AssignmentsSet, global: &Global) -> Result<(), Failure> {
    let selector = selection::optional_selector(args.selector.as_deref(), args.all)?;
    let client = client(&args.connection, global)?;
    let response = find(&client, &args.id).await?;
    let (tag, one) = (response.tag, ensure_changeable(response.value)?);
    let status = client.assignment_status(&one.id).await?;
    let has_stages = [&status.strategy, &status.rollout_strategy]
        .iter()
        .any(|strategy| strategy.stages.iter().flatten().next().is_some());
    let in_effect = status.rollout_batch_percent.unwrap_or(one.batch_percent);
    let patch = AssignmentPatch {
        selector: selector.filter(|text| !is_same_selector(text, &one.selector)),
        priority: args.priority.filter(|priority| *priority != one.priority),
        batch_percent: args
            .batch_percent
            .filter(|percent| *percent != one.batch_percent || *percent != in_effect || has_stages),
        strategy: args.strategy.request(),
    };
    if patch == AssignmentPatch::default() {
        return finish(&client, args.output.format, "unchanged", one, None).await;
    }
    let before = preview_of(&one);
    let preview_request = PreviewRequest {
        selector: patch.selector.clone().unwrap_or(before.selector),
        priority: patch.priority.or(before.priority),
        batch_percent: patch.batch_percent,
        strategy: patch.strategy.clone(),
        ..preview_of(&one)
    };
    let preview = fetch_preview(&client, &preview_request).await?;
    if !confirm_plan(args.consent, args.output.format, &preview, &describe_patch(&one, &patch, status.layer))?
    {
        return Ok(());
    }
    let changed = change(&client, &one, tag, &patch).await?;
    finish(&client, args.output.format, "changed", changed, None).await
}

pub(super) fn is_same_selector(text: &str, selector: &str) -> bool {
    Selector::parse(text).is_ok_and(|parsed| Selector::parse(selector) == Ok(parsed))
}

/// Describes a patch, one line per changed setting.
fn describe_patch(one: &Assignment, patch: &AssignmentPatch, is_layer: bool) -> String {
    let AssignmentPatch { selector, priority, batch_percent, strategy } = patch;
    let mut lines = vec![format!("Change assignment {} ({}).", one.id, sanitize(&one.config))];
    if let Some(selector) = selector {
        lines.push(format!("selector: {} -> {}", selector_text(&one.selector), selector_text(selector)));
        lines.push(String::from(match is_layer {
            true => "Agents that no longer match lose the layer at once, unless it is all that they run.",
            false => "Agents that no longer match keep their configuration, unless another assignment matches them.",
        }));
    }
    if let Some(priority) = priority {
        lines.push(format!("priority: {} -> {priority}", one.priority));
    }
    if let Some(percent) = batch_percent {
        lines.push(format!("batches: {} % -> {percent} %", one.batch_percent));
    }
    if !strategy.is_empty() {
        lines.push(format!("strategy: {}", rollout::stages::strategy(strategy)));
    }
    lines.join("\n")
}

/// Applies the patch to the version that was shown. Retries if only the rollout progressed in the meantime, and fails
/// if someone changed the settings.
async fn change(
    client: &Client,
    shown: &Assignment,
    mut tag: Option<String>,
    patch: &AssignmentPatch,
) -> Result<Assignment, Failure> {
    for _ in 1..MAX_ATTEMPTS {
        match client.change_assignment(&shown.id, tag.as_deref(), patch).await {
            Err(error) if error.status() == Some(412) => {
                let current = client.assignment(&shown.id).await?;
                if !has_same_settings(shown, &current.value) {
                    return Err(error.into());
                }
                tag = current.tag;
            }
            other => return Ok(other?),
        }
    }
    Ok(client.change_assignment(&shown.id, tag.as_deref(), patch).await?)
}

fn has_same_settings(shown: &Assignment, current: &Assignment) -> bool {
    let settings = |one: &Assignment| (one.selector.clone(), one.priority, one.batch_percent, one.revision);
    settings(shown) == settings(current)
}
