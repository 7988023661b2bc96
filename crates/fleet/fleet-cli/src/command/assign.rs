//! `muster rollouts create|set-revision|rollback|dismiss|retry|set`. Each previews the affected agents before it
//! changes anything, and warns if there are none.

use std::collections::BTreeMap;

use cli_base::args::{ConfirmFlags, Format, Global};
use cli_base::confirmation::confirm_changes_as;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use fleet_api::Client;
use fleet_api::assignments::{
    Assignment, AssignmentPatch, NewAssignment, Preview, PreviewRequest, Retry, RolloutStrategy, SetRevision,
};
use fleet_api::configs::{DiffQuery, Draft, DraftDiff, NewFile};
use fleet_api::packages::PackageVersion;
use fleet_model::AssignmentState;
use fleet_model::assignment::actions::Action;
use fleet_model::assignment::slot::{LAYER_PREFIX, PACKAGE_PREFIX};
use model::Selector;

use super::assignments::{find, plan, preview_request_from_args};
use super::configs::format_diff;
use super::impact::with_impact;
use super::rollout::{self, finish};
use super::selection;
use super::selection::selector_text;
use crate::args::assignments::{
    AssignmentsCreate, AssignmentsResume, AssignmentsSet, RolloutArgs, StrategyArgs, Target,
};
use crate::args::packages::UpgradeArgs;
use crate::client;

/// Maximum number of agents listed in a plan.
const MAX_LISTED_AGENTS: u32 = 10;
/// Maximum attempts after version conflicts, which occur because a rollout updates its assignment with every batch.
const MAX_ATTEMPTS: usize = 5;

async fn fetch_preview(client: &Client, preview_request: &PreviewRequest) -> Result<Preview, Failure> {
    Ok(with_warnings(client.preview(preview_request).await?))
}

/// Plans a rollout, and for a package checks its build. Returns the lines about that too, which `--yes` prints at once.
async fn fetch_checked(
    client: &Client,
    request: &mut PreviewRequest,
    upgrade: Option<&UpgradeArgs>,
    confirmation: ConfirmFlags,
) -> Result<(Preview, String), Failure> {
    let Some(upgrade) = upgrade.filter(|_| request.config.starts_with(PACKAGE_PREFIX)) else {
        return Ok((fetch_preview(client, request).await?, String::new()));
    };
    let preview = with_warnings(super::upgrade::plan(client, request, upgrade).await?);
    let text = super::upgrade::text(preview.build_check.as_ref(), &request.configs);
    if confirmation.yes && !confirmation.dry_run {
        text.lines().for_each(output::note);
    }
    Ok((preview, text))
}

fn with_warnings(preview: Preview) -> Preview {
    super::components::warn(&preview.missing_components);
    preview.warnings.iter().for_each(|warning| output::warning(&sanitize(warning)));
    if let Some(text) = selection::no_agents_warning(&preview) {
        output::warning(&text);
    }
    if preview.strategy.canary.as_ref().is_some_and(|canary| !canary.is_empty())
        && preview.stages.first() == Some(&0)
    {
        output::warning("no connected agent matches the canary selector, so the rollout will pause");
    }
    preview
}

/// A plan, with `heading` between its destructive effects and the affected agents.
fn plan_text(confirmation: ConfirmFlags, preview: &Preview, heading: &str) -> String {
    let gates = rollout::stages::gates(preview.gates.as_ref(), "can validate it first");
    with_impact(&preview.impact, confirmation, &format!("{heading}\n{}{gates}", plan(preview)))
}

/// Shows the plan, and asks for confirmation.
fn confirm_plan(
    confirmation: ConfirmFlags,
    format: Format,
    preview: &Preview,
    heading: &str,
) -> Result<bool, Failure> {
    let confirmed =
        confirm_changes_as(confirmation, format, preview, &plan_text(confirmation, preview, heading))?;
    preview.gates.iter().for_each(rollout::stages::warn_of_uncovered_gates);
    Ok(confirmed)
}

/// The versions of a package, newest first; empty for any other resource.
async fn versions(client: &Client, resource: &str) -> Result<Vec<PackageVersion>, Failure> {
    let Some(name) = resource.strip_prefix(PACKAGE_PREFIX) else { return Ok(Vec::new()) };
    Ok(client.package(name).await?.versions)
}

fn label(versions: &[PackageVersion], revision: u32) -> String {
    let version = versions.iter().find(|version| version.revision == revision);
    version.map_or_else(|| format!("revision {revision}"), |version| format!("version {}", version.version))
}

pub(super) async fn create(
    args: AssignmentsCreate,
    upgrade: &UpgradeArgs,
    global: &Global,
) -> Result<(), Failure> {
    let limit = rollout::wait_timeout(&args.waiting)?;
    let preview_request = preview_request_from_args(&args.target, MAX_LISTED_AGENTS)?;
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
    let mut preview_request = PreviewRequest { revision: Some(revision), ..preview_request };
    let (preview, check) =
        fetch_checked(&client, &mut preview_request, Some(upgrade), args.confirmation).await?;
    let selector_label = selector_text(&preview_request.selector);
    let heading = format!(
        "{check}Assign {} {} to {selector_label}.",
        sanitize(&preview_request.config),
        label(&versions, revision)
    );
    if !confirm_plan(args.confirmation, args.output.format, &preview, &heading)? {
        return Ok(());
    }
    let PreviewRequest { config, revision, selector, priority, batch_percent, configs, strategy, .. } =
        preview_request;
    let new = NewAssignment { config, revision, selector, priority, batch_percent, configs, strategy };
    let created = client.create_assignment(&new).await?;
    finish(&client, args.output.format, "created", created, limit).await
}

/// Plans the rollout of unsaved files, by an existing assignment or a new one. Returns the plan and its text.
pub(super) async fn plan_draft(
    client: &Client,
    target: &Target,
    existing: Option<&Assignment>,
    files: Vec<NewFile>,
) -> Result<(Preview, String), Failure> {
    let mut request = PreviewRequest { files, ..preview_request_from_args(target, MAX_LISTED_AGENTS)? };
    if let Some(assignment) = existing {
        request.assignment = Some(assignment.id.clone());
        request.selector.clone_from(&assignment.selector);
    }
    let preview = fetch_preview(client, &request).await?;
    let name = sanitize(&target.config);
    let heading = match existing {
        None => format!("Assign {name} to {}.", selector_text(&request.selector)),
        Some(assignment) => {
            let from = preview.base_revision.unwrap_or(assignment.revision);
            let to = Draft { files: request.files };
            let sides =
                DraftDiff { from: None, config: Some(target.config.clone()), revision: Some(from), to };
            let diff = format_diff(&client.diff_drafts(&sides).await?);
            format!("Bring rollout {} ({name}) from revision {from} to these files.\n{diff}\n", assignment.id)
        }
    };
    let text = plan_text(ConfirmFlags { yes: false, dry_run: true }, &preview, &heading);
    Ok((preview, text))
}

/// The revision that a rollout goes to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum TargetRevision {
    Number(u32),
    Previous,
    /// The one that an automatic rollback returned the agents to.
    Restored,
    /// A retry, with the drop in volume that it accepts.
    Current(BTreeMap<String, u32>),
}

impl TargetRevision {
    fn resolve(&self, assignment: &Assignment) -> Result<u32, Failure> {
        match self {
            Self::Number(number) => Ok(*number),
            Self::Restored => restored_revision(assignment),
            Self::Current(_) => Ok(assignment.revision),
            Self::Previous => assignment.rollback_revision.ok_or_else(|| no_rollback_target(assignment)),
        }
    }
}

/// Fails in any other state, so that the command from an old alert cannot undo a later rollout.
fn restored_revision(assignment: &Assignment) -> Result<u32, Failure> {
    let Assignment { id, state, .. } = assignment;
    if *state != AssignmentState::RolledBack.as_str() {
        let text = format!("rollout {id} is {state}; only one that was rolled back can be dismissed");
        return Err(Failure::new(Kind::Conflict, text).hint(format!("See `muster rollouts show {id}`.")));
    }
    assignment.settled_revision.ok_or_else(|| no_rollback_target(assignment))
}

pub(super) async fn dismiss(args: AssignmentsResume, global: &Global) -> Result<(), Failure> {
    let AssignmentsResume { id, confirmation, waiting, output, connection } = args;
    let strategy = StrategyArgs::default();
    let args = RolloutArgs { id, batch_percent: None, strategy, confirmation, waiting, output, connection };
    set_revision(args, TargetRevision::Restored, global).await
}

fn no_rollback_target(assignment: &Assignment) -> Failure {
    let Assignment { id, revision, .. } = assignment;
    if *revision <= 1 {
        let text = format!("rollout {id} is at revision 1; there is no earlier revision");
        return Failure::new(Kind::Conflict, text).hint(format!("To remove it: muster rollouts rm {id}"));
    }
    let text =
        format!("rollout {id} is at revision {revision}, and no earlier revision is known to have run");
    Failure::new(Kind::Conflict, text).hint(format!("Choose one: muster rollouts rollback {id} REVISION"))
}

pub(super) async fn set_revision(
    args: RolloutArgs,
    target: TargetRevision,
    global: &Global,
) -> Result<(), Failure> {
    set_revision_with(args, target, &UpgradeArgs::default(), global).await
}

/// Like [`set_revision`], with the configurations that move with a package.
pub(super) async fn set_revision_with(
    args: RolloutArgs,
    target: TargetRevision,
    upgrade: &UpgradeArgs,
    global: &Global,
) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let limit = rollout::wait_timeout(&args.waiting)?;
    let assignment = find(&client, &args.id).await?.value;
    let is_clearing = assignment.state == AssignmentState::Clearing.as_str();
    let removes_again = matches!(target, TargetRevision::Current(_) | TargetRevision::Previous);
    if is_clearing && removes_again && assignment.allows(Action::Retry) {
        let retried = client.retry_assignment(&assignment.id, &Retry::default()).await?;
        return finish_withdrawal(&client, &args, retried).await;
    }
    let assignment = ensure_changeable(assignment)?;
    let versions = versions(&client, &assignment.config).await?;
    if target == TargetRevision::Previous && assignment.allows(Action::Withdraw) {
        return withdraw(&client, &args, &label(&versions, assignment.revision), assignment).await;
    }
    let revision = target.resolve(&assignment)?;
    let is_rollback = revision < assignment.revision;
    let strategy = args.strategy.request();
    let batch_percent = args.batch_percent;
    let mut request = PreviewRequest {
        revision: Some(revision),
        batch_percent,
        strategy,
        ..preview_request_for(&assignment)
    };
    // No download may delay the way back.
    let upgrade =
        (args.confirmation.dry_run || matches!(target, TargetRevision::Number(_))).then_some(upgrade);
    let (preview, check) = fetch_checked(&client, &mut request, upgrade, args.confirmation).await?;
    let subject = format!("rollout {} ({})", assignment.id, sanitize(&assignment.config));
    let from = preview.base_revision.unwrap_or(assignment.revision);
    let heading = if let TargetRevision::Current(accept_drop) = &target {
        retry_heading(&assignment, &format!("{} of {subject}", label(&versions, revision)), accept_drop)
    } else if is_rollback && from == revision {
        let rejected = label(&versions, assignment.revision);
        format!("Dismiss {rejected} of {subject}. Its agents are back at {}.", label(&versions, from))
    } else if !versions.is_empty() {
        format!(
            "Roll out {} for {subject}, which is at {}.",
            label(&versions, revision),
            label(&versions, from)
        )
    } else {
        let diff = client
            .diff_revisions(&assignment.config, DiffQuery { from: Some(from), to: Some(revision) })
            .await?;
        let verb = if is_rollback { "Roll back" } else { "Bring" };
        format!("{verb} {subject} from revision {from} to {revision}.\n{}", format_diff(&diff))
    };
    if !confirm_plan(args.confirmation, args.output.format, &preview, &format!("{check}{heading}\n"))? {
        return Ok(());
    }
    let PreviewRequest { configs, strategy, .. } = request;
    // No `If-Match`: a running rollout changes the version with each batch, and a rollback must not wait.
    let changed = match target {
        // Only this route accepts drops.
        TargetRevision::Current(accept_drop) if !accept_drop.is_empty() => {
            let retry = Retry {
                revision: Some(revision),
                accept_drop,
                accept_findings: false,
                batch_percent,
                strategy,
            };
            client.retry_assignment(&assignment.id, &retry).await?
        }
        _ => {
            let change = SetRevision { revision, batch_percent, configs, strategy };
            client.set_revision(&assignment.id, None, &change).await?
        }
    };
    let status_text = format!("is {}", changed.state);
    finish(&client, args.output.format, &status_text, changed, limit).await
}

/// Rolls back an assignment that has run no earlier revision. `current` names its revision.
async fn withdraw(
    client: &Client,
    args: &RolloutArgs,
    current: &str,
    assignment: Assignment,
) -> Result<(), Failure> {
    let id = assignment.id.clone();
    if args.batch_percent.is_some_and(|percent| percent < 100) || !args.strategy.request().is_empty() {
        let text =
            format!("rollout {id} has run no earlier revision, so it can only be rolled back all at once");
        return Err(Failure::usage(text).hint("Omit the batch size and the strategy."));
    }
    let impact = client.preview_clear(&id).await?;
    let heading = format!(
        "Roll back {} {current} on {}, and remove rollout {id}, which has run no earlier revision.",
        sanitize(&assignment.config),
        output::pluralize(assignment.progress.released, "agent", "agents")
    );
    let plan = super::impact::plan(&impact, args.confirmation, &heading);
    if !confirm_changes_as(args.confirmation, args.output.format, &impact, &plan)? {
        return Ok(());
    }
    // The version changes with each batch, so it cannot tell whether someone has started another rollout.
    if !has_same_settings(&assignment, &client.assignment(&id).await?.value) {
        let text = format!("rollout {id} has changed since the plan was shown");
        return Err(Failure::new(Kind::Conflict, text).hint("Run the command again."));
    }
    client.delete_assignment(&id, None, true).await?;
    finish_withdrawal(client, args, assignment).await
}

async fn finish_withdrawal(
    client: &Client,
    args: &RolloutArgs,
    assignment: Assignment,
) -> Result<(), Failure> {
    let id = assignment.id.clone();
    let mut status = "is being rolled back".to_owned();
    if let Some(limit) = rollout::wait_timeout(&args.waiting)? {
        let remark = rollout::wait_for_removal(client, &id, limit).await?;
        status = remark.unwrap_or_else(|| "was rolled back and removed".to_owned());
    }
    let cleared =
        Assignment { state: AssignmentState::Clearing.to_string(), actions: Some(Vec::new()), ..assignment };
    output::value(args.output.format, &cleared, || format!("rollout/{id} {status}"), || vec![id.clone()])
}

fn retry_heading(assignment: &Assignment, subject: &str, accept_drop: &BTreeMap<String, u32>) -> String {
    let mut accepted = assignment.stage.accepted_drop.clone();
    accepted.extend(accept_drop.clone());
    accepted.retain(|_, percent| *percent > 0);
    let heading = format!("Retry {subject}: offer it again to the agents that do not run it.");
    if accepted.is_empty() {
        return heading;
    }
    let drop = rollout::stages::volume_drop(&accepted);
    format!("{heading}\nThe telemetry gate will accept {drop}, for this revision only.")
}

/// Builds a preview request from an assignment's current settings.
fn preview_request_for(assignment: &Assignment) -> PreviewRequest {
    PreviewRequest {
        config: assignment.config.clone(),
        revision: Some(assignment.revision),
        selector: assignment.selector.clone(),
        priority: Some(assignment.priority),
        batch_percent: None,
        strategy: RolloutStrategy::default(),
        assignment: Some(assignment.id.clone()),
        limit: Some(MAX_LISTED_AGENTS),
        with: Vec::new(),
        ..PreviewRequest::default()
    }
}

fn ensure_changeable(assignment: Assignment) -> Result<Assignment, Failure> {
    if !assignment.allows(Action::RollOut) {
        let text = format!("rollout {} is being cleared and can no longer be changed", assignment.id);
        return Err(Failure::new(Kind::Conflict, text).hint("Create a new one: muster rollouts create"));
    }
    Ok(assignment)
}

pub(super) async fn set(args: AssignmentsSet, global: &Global) -> Result<(), Failure> {
    let selector = selection::optional_selector(args.selector.as_deref(), args.all)?;
    let client = client(&args.connection, global)?;
    let response = find(&client, &args.id).await?;
    let (tag, assignment) = (response.etag, ensure_changeable(response.value)?);
    let status = client.assignment_status(&assignment.id).await?;
    let has_stages = [&status.strategy, &status.rollout_strategy]
        .iter()
        .any(|strategy| strategy.stages.iter().flatten().next().is_some());
    let in_effect = status.rollout_batch_percent.unwrap_or(assignment.batch_percent);
    let patch = AssignmentPatch {
        selector: selector.filter(|text| !is_same_selector(text, &assignment.selector)),
        priority: args.priority.filter(|priority| *priority != assignment.priority),
        batch_percent: args
            .batch_percent
            .filter(|percent| *percent != assignment.batch_percent || *percent != in_effect || has_stages),
        strategy: args.strategy.request(),
    };
    if patch == AssignmentPatch::default() {
        return finish(&client, args.output.format, "unchanged", assignment, None).await;
    }
    let before = preview_request_for(&assignment);
    let preview_request = PreviewRequest {
        selector: patch.selector.clone().unwrap_or(before.selector),
        priority: patch.priority.or(before.priority),
        batch_percent: patch.batch_percent,
        strategy: patch.strategy.clone(),
        ..preview_request_for(&assignment)
    };
    let preview = fetch_preview(&client, &preview_request).await?;
    let mut heading = describe_patch(&assignment, &patch);
    if patch.selector.is_some() || patch.priority.is_some() {
        heading = format!("{heading}\n{}", sanitize(&preview.impact.summary));
    }
    if !confirm_plan(args.confirmation, args.output.format, &preview, &heading)? {
        return Ok(());
    }
    let changed = apply_patch(&client, &assignment, tag, &patch).await?;
    finish(&client, args.output.format, "changed", changed, None).await
}

pub(super) fn is_same_selector(text: &str, selector: &str) -> bool {
    Selector::parse(text).is_ok_and(|parsed| Selector::parse(selector) == Ok(parsed))
}

/// Describes a patch, one line per changed setting.
fn describe_patch(assignment: &Assignment, patch: &AssignmentPatch) -> String {
    let AssignmentPatch { selector, priority, batch_percent, strategy } = patch;
    let mut lines = vec![format!("Change rollout {} ({}).", assignment.id, sanitize(&assignment.config))];
    if let Some(selector) = selector {
        lines.push(format!(
            "selector: {} -> {}",
            selector_text(&assignment.selector),
            selector_text(selector)
        ));
    }
    if let Some(priority) = priority {
        lines.push(format!("priority: {} -> {priority}", assignment.priority));
    }
    if let Some(percent) = batch_percent {
        lines.push(format!("batches: {} % -> {percent} %", assignment.batch_percent));
    }
    if !strategy.is_empty() {
        lines.push(format!("strategy: {}", rollout::stages::strategy(strategy)));
    }
    lines.join("\n")
}

/// Applies the patch to the version that was shown. Retries if only the rollout progressed in the meantime, and fails
/// if someone changed the settings.
async fn apply_patch(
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
                tag = current.etag;
            }
            other => return Ok(other?),
        }
    }
    Ok(client.change_assignment(&shown.id, tag.as_deref(), patch).await?)
}

fn has_same_settings(shown: &Assignment, current: &Assignment) -> bool {
    let settings = |assignment: &Assignment| {
        (assignment.selector.clone(), assignment.priority, assignment.batch_percent, assignment.revision)
    };
    settings(shown) == settings(current)
}
