//! `muster assignments create|set-revision|rollback|retry|set`: who gets what from now on. Each shows whom it reaches before anything is
//! changed, and says so when that is nobody.

use api::Client;
use api::assignments::{
    Assignment, RolloutStrategy, StagedAssignment, StagedPatch, StagedPreview, StagedRevision,
};
use api::configs::DiffQuery;
use api::impact::ImpactPreview;
use api::packages::PackageVersion;
use model::Selector;
use model::assignment::slot::{LAYER_PREFIX, PACKAGE_PREFIX};

use super::assignments::{find, plan, request};
use super::configs::difference;
use super::consent::agree_as;
use super::impact::lead;
use super::reach::{self, selector_text};
use super::rollout::{self, finish};
use crate::cli::{AssignmentsCreate, AssignmentsSet, Consent, Format, Global, RolloutArgs};
use crate::context::client;
use crate::failure::{Failure, Kind};
use crate::output::{self, safe};

/// Agents that a plan names.
const NAMED: u32 = 10;
/// A rollout changes its assignment with every batch: so often a change is tried on the newer version.
const TRIES: usize = 5;

async fn looked_at(client: &Client, asked: &StagedPreview) -> Result<ImpactPreview, Failure> {
    let preview = client.impact_preview(asked).await?;
    let checked = &preview.checked;
    super::components::warn(&checked.missing_components);
    if let Some(text) = reach::nobody(&checked.preview) {
        output::warning(&text);
    }
    if checked.strategy.canary.as_ref().is_some_and(|canary| !canary.is_empty())
        && checked.stages.first() == Some(&0)
    {
        output::warning("no connected agent matches the canary selector, so the rollout will pause");
    }
    Ok(preview)
}

/// Shows the plan, with `head` between what it destroys and whom it reaches, and asks.
fn agree(consent: Consent, format: Format, preview: &ImpactPreview, head: &str) -> Result<bool, Failure> {
    let gates = rollout::stages::gates(preview.gates.as_ref(), "can validate it first");
    let plan = lead(&preview.impact, consent, &format!("{head}\n{}{gates}", plan(&preview.checked)));
    let agreed = agree_as(consent, format, preview, &plan)?;
    preview.gates.iter().for_each(rollout::stages::warn_of_blind_gates);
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
    let asked = request(&args.target, NAMED)?;
    let client = client(&args.connection, global)?;
    let versions = versions(&client, &asked.config).await?;
    let latest = match versions.first() {
        Some(version) => version.revision,
        None => client.config(asked.config.trim_start_matches(LAYER_PREFIX)).await?.value.summary.revision,
    };
    let revision = asked.revision.unwrap_or(latest);
    let asked = StagedPreview { revision: Some(revision), ..asked };
    let preview = looked_at(&client, &asked).await?;
    let to = selector_text(&asked.selector);
    let head = format!("Assign {} {} to {to}.", safe(&asked.config), label(&versions, revision));
    if !agree(args.consent, args.output.format, &preview, &head)? {
        return Ok(());
    }
    let StagedPreview {
        config,
        revision,
        selector,
        priority,
        batch_percent,
        strategy,
        assignment: _,
        limit: _,
    } = asked;
    let new = StagedAssignment { config, revision, selector, priority, batch_percent, strategy };
    let made = client.create_staged_assignment(&new).await?;
    finish(&client, args.output.format, "created", made, limit).await
}

/// The revision that a rollout goes to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    Number(u32),
    Previous,
    Current,
}

impl Goal {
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

pub(super) async fn set_revision(args: RolloutArgs, goal: Goal, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let limit = rollout::limit(&args.waiting)?;
    let one = changeable(find(&client, &args.id).await?.value)?;
    let versions = versions(&client, &one.config).await?;
    let (from, mut revision) = (one.revision, goal.resolve(&one)?);
    if goal == Goal::Previous {
        // Deleted versions leave gaps in a package's revisions.
        revision =
            versions.iter().map(|one| one.revision).find(|number| *number <= revision).unwrap_or(revision);
    }
    // The server goes back all at once unless told otherwise.
    let is_back = revision < from;
    let strategy = args.strategy.request();
    let default = match goal {
        _ if strategy.stages.is_some() => None,
        Goal::Current => {
            let status = client.assignment_status(&one.id).await?;
            status
                .rollout_batch_percent
                .filter(|_| status.rollout_strategy.stages.as_ref().is_none_or(Vec::is_empty))
        }
        _ => is_back.then_some(100),
    };
    let batch_percent = args.batch_percent.or(default);
    let asked = StagedPreview { revision: Some(revision), batch_percent, strategy, ..as_it_is(&one) };
    let preview = looked_at(&client, &asked).await?;
    let subject = format!("assignment {} ({})", one.id, safe(&one.config));
    let head = if !versions.is_empty() {
        format!(
            "Roll out {} for {subject}, which is at {}.",
            label(&versions, revision),
            label(&versions, from)
        )
    } else if goal == Goal::Current {
        format!(
            "Retry {subject}: offer revision {revision} again to failed agents that rolled themselves back."
        )
    } else {
        let diff =
            client.diff_revisions(&one.config, DiffQuery { from: Some(from), to: Some(revision) }).await?;
        let verb = if is_back { "Roll back" } else { "Bring" };
        format!("{verb} {subject} from revision {from} to {revision}.\n{}", difference(&diff))
    };
    if !agree(args.consent, args.output.format, &preview, &(head + "\n"))? {
        return Ok(());
    }
    let set = StagedRevision { revision, batch_percent, strategy: asked.strategy };
    // Not for one version only: a rollout that moves changes it with each batch, and a roll back must not wait.
    let changed = client.set_staged_revision(&one.id, &set).await?;
    let what = format!("is {}", changed.state);
    finish(&client, args.output.format, &what, changed, limit).await
}

/// What would happen if an assignment were made anew as it is.
fn as_it_is(one: &Assignment) -> StagedPreview {
    StagedPreview {
        config: one.config.clone(),
        revision: Some(one.revision),
        selector: one.selector.clone(),
        priority: Some(one.priority),
        batch_percent: None,
        strategy: RolloutStrategy::default(),
        assignment: Some(one.id.clone()),
        limit: Some(NAMED),
    }
}

fn changeable(one: Assignment) -> Result<Assignment, Failure> {
    if one.state == "clearing" {
        let text = format!("assignment {} is being cleared and can no longer be changed", one.id);
        return Err(Failure::new(Kind::Conflict, text).hint("Create a new one: muster assignments create"));
    }
    Ok(one)
}

pub(super) async fn set(args: AssignmentsSet, global: &Global) -> Result<(), Failure> {
    let selector = reach::chosen(args.selector.as_deref(), args.all)?;
    let client = client(&args.connection, global)?;
    let answer = find(&client, &args.id).await?;
    let (tag, one) = (answer.tag, changeable(answer.value)?);
    let status = client.assignment_status(&one.id).await?;
    let has_stages = [&status.strategy, &status.rollout_strategy]
        .iter()
        .any(|how| how.stages.iter().flatten().next().is_some());
    let in_effect = status.rollout_batch_percent.unwrap_or(one.batch_percent);
    let patch = StagedPatch {
        selector: selector.filter(|text| !is_same(text, &one.selector)),
        priority: args.priority.filter(|priority| *priority != one.priority),
        batch_percent: args
            .batch_percent
            .filter(|percent| *percent != one.batch_percent || *percent != in_effect || has_stages),
        strategy: args.strategy.request(),
    };
    if patch == StagedPatch::default() {
        return finish(&client, args.output.format, "unchanged", one, None).await;
    }
    let before = as_it_is(&one);
    let asked = StagedPreview {
        selector: patch.selector.clone().unwrap_or(before.selector),
        priority: patch.priority.or(before.priority),
        batch_percent: patch.batch_percent,
        strategy: patch.strategy.clone(),
        ..as_it_is(&one)
    };
    let preview = looked_at(&client, &asked).await?;
    if !agree(args.consent, args.output.format, &preview, &told(&one, &patch, status.layer))? {
        return Ok(());
    }
    let changed = change(&client, &one, tag, &patch).await?;
    finish(&client, args.output.format, "changed", changed, None).await
}

pub(super) fn is_same(text: &str, selector: &str) -> bool {
    Selector::parse(text).is_ok_and(|parsed| Selector::parse(selector) == Ok(parsed))
}

/// What an assignment was and is to be, a line for each.
fn told(one: &Assignment, patch: &StagedPatch, is_layer: bool) -> String {
    let StagedPatch { selector, priority, batch_percent, strategy } = patch;
    let mut lines = vec![format!("Change assignment {} ({}).", one.id, safe(&one.config))];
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

/// Makes the change on the version that was shown. A rollout that went on meanwhile is no reason to refuse it, another
/// change by somebody is.
async fn change(
    client: &Client,
    shown: &Assignment,
    mut tag: Option<String>,
    patch: &StagedPatch,
) -> Result<Assignment, Failure> {
    for _ in 1..TRIES {
        match client.change_staged_assignment(&shown.id, tag.as_deref(), patch).await {
            Err(error) if error.status() == Some(412) => {
                let now = client.assignment(&shown.id).await?;
                if !is_as_shown(shown, &now.value) {
                    return Err(error.into());
                }
                tag = now.tag;
            }
            other => return Ok(other?),
        }
    }
    Ok(client.change_staged_assignment(&shown.id, tag.as_deref(), patch).await?)
}

fn is_as_shown(shown: &Assignment, now: &Assignment) -> bool {
    let said = |one: &Assignment| (one.selector.clone(), one.priority, one.batch_percent, one.revision);
    said(shown) == said(now)
}
