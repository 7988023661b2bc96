//! The holds of agents that differ from a database that lost changes: one per assignment, and one for pinned agents.

use std::collections::HashSet;
use std::time::Duration;

use agent_config::effects::Effect;
use agent_config::restore::with_secret_references;
use fleet_core::agents::sessions::EffectiveConfig;
use fleet_model::Assignment;
use fleet_model::assignment::recovery::Answer;
use fleet_plan::Plan;
use fleet_store::Override;
use model::AssignmentId;
use model::alert::Owner;
use model::hold::{Decision, Hold, HoldKind};
use opamp_proto::InstanceUid;
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use store::Expected;

use crate::configs::import_files;
use crate::context::Context;

const PREFIX: &str = "restored-";
/// Maximum number of configurations that one discard imports. With variables, every agent can run another one.
const MAX_IMPORTS: usize = 5;
/// Maximum number of configurations that are searched for what a release would stop.
const MAX_COMPARED: usize = 20;
/// The longest part of an import's name that is taken from its configuration.
const MAX_STEM: usize = 48;
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) async fn list(context: &Context) -> Result<Vec<Hold>, ApiError> {
    let (plan, recovery) = (context.configs.plan(), context.configs.recovery());
    if recovery.lost_at.is_none() {
        return Ok(Vec::new());
    }
    let mut holds = Vec::new();
    for (id, agents) in context.store.kept_counts().await? {
        let mut hold = match id.map(|id| plan.assignment(id)) {
            None => pins_hold(agents),
            Some(Some(one)) if recovery.needs_answer(one) => assignment_hold(&plan, one, agents),
            Some(_) => continue,
        };
        let losses = losses(context, id).await?;
        hold.effects.extend(losses.iter().map(|loss| format!("{loss}, unless it comes from local files")));
        holds.push(Hold { since: recovery.lost_at, ..hold });
    }
    Ok(holds)
}

/// What a hold's agents would lose, judged by their effective configurations.
async fn losses(context: &Context, id: Option<AssignmentId>) -> Result<Vec<Effect>, ApiError> {
    let plan = context.configs.plan();
    if id.and_then(|id| plan.assignment(id)).is_some_and(|assignment| !assignment.slot.is_config()) {
        return Ok(Vec::new());
    }
    Ok(context.configs.reported_losses(samples(context, id, MAX_COMPARED).await?).await?)
}

/// One of a hold's agents for each configuration that they run.
async fn samples(
    context: &Context,
    id: Option<AssignmentId>,
    limit: usize,
) -> Result<Vec<InstanceUid>, ApiError> {
    let (agents, mut hashes) = (context.store.kept_agents(id).await?, HashSet::new());
    Ok(agents.into_iter().filter_map(|(uid, hash)| hashes.insert(hash).then_some(uid)).take(limit).collect())
}

fn summary(subject: &str, agents: u64) -> String {
    let agents = if agents == 1 { "1 agent runs".to_owned() } else { format!("{agents} agents run") };
    format!("The database lost changes, and {agents} something other than it has for {subject}.")
}

fn pins_hold(agents: u64) -> Hold {
    Hold {
        kind: HoldKind::Agents,
        subject: format!("{PREFIX}pins"),
        owner: Owner::Server,
        summary: summary("their pins", agents),
        effects: vec!["pinned agents return to the revisions and secrets in the database".to_owned()],
        since: None,
        on_release:
            "They get their pinned revisions at once. To keep what one runs, import it and pin it to that."
                .to_owned(),
        on_discard: None,
    }
}

fn resource_name<'p>(plan: &'p Plan, assignment: &Assignment) -> &'p str {
    assignment.goal().and_then(|id| plan.revision(id)).map_or("", |loaded| &loaded.config)
}

fn assignment_hold(plan: &Plan, assignment: &Assignment, agents: u64) -> Hold {
    let (id, name) = (assignment.id, resource_name(plan, assignment));
    let (effect, on_release) = match assignment.return_revision().and_then(|id| plan.revision(id)) {
        Some(loaded) => {
            let version = loaded.version().unwrap_or_else(|| format!("revision {}", loaded.number));
            (format!("agents return to {name} {version}"), "They return in stages.")
        }
        None => (format!("agents return to what rollout {id} left them with"), "They return at once."),
    };
    let (companions, import) = match assignment.slot.is_config() {
        true => (
            ", with the layers and secrets in the database",
            ", and what the connected ones run is imported as a new configuration",
        ),
        false => ("", ""),
    };
    Hold {
        kind: HoldKind::Agents,
        subject: format!("{PREFIX}{id}"),
        owner: Owner::Server,
        summary: summary(&format!("{name} (rollout {id})"), agents),
        effects: vec![effect + companions],
        since: None,
        on_release: format!("{on_release} First set again any secret that was rotated since."),
        on_discard: Some(format!("They keep what they run until your next rollout{import}.")),
    }
}

/// Whether a hold is one of these.
pub(crate) fn owns(hold: &Hold) -> bool {
    hold.subject.starts_with(PREFIX)
}

pub(crate) async fn decide(
    context: &Context,
    caller: &Caller,
    hold: &Hold,
    decision: Decision,
) -> Result<(), ApiError> {
    let id = hold.subject.trim_start_matches(PREFIX).parse().map(AssignmentId).ok();
    decide_for(context, caller, id, decision).await
}

async fn decide_for(
    context: &Context,
    caller: &Caller,
    id: Option<AssignmentId>,
    decision: Decision,
) -> Result<(), ApiError> {
    let losses = losses(context, id).await?;
    if matches!(decision, Decision::Discard) || losses.is_empty() {
        return answer(context, caller, id, decision).await;
    }
    let uids = context.store.kept_agents(id).await?.into_iter().map(|(uid, _)| uid).collect();
    answer(context, caller, id, decision).await?;
    context.configs.release_held(&context.server, uids, &losses).await?;
    Ok(())
}

/// Records a loss that only these agents show, and answers for their assignments.
pub(crate) async fn decide_unnoticed(
    context: &Context,
    caller: &Caller,
    (agents, effects): (Vec<InstanceUid>, Vec<Effect>),
    decision: Decision,
) -> Result<(), ApiError> {
    caller.require_unscoped("treating the database as restored")?;
    let placements = context.store.agent_placements(agents.clone()).await?;
    let assignments: std::collections::BTreeSet<_> =
        placements.values().filter_map(|it| it.assignment).collect();
    context.history.report_rollback("agents run configurations that the database does not know").await?;
    // An answer reads which agents keep what they run. They are compared in the background.
    let mut ticks = server_base::tasks::every(Duration::from_millis(250));
    let compared = async {
        loop {
            ticks.tick().await;
            let held: HashSet<_> = context.store.held_agents().await?.into_iter().collect();
            if !agents.iter().any(|it| held.contains(it)) {
                return Ok::<_, ApiError>(());
            }
        }
    };
    tokio::time::timeout(COMPARISON_TIMEOUT, compared).await.map_err(|_| {
        ApiError::conflict("the agents are still being compared; their new hold will be in `muster approve`")
    })??;
    for id in assignments {
        decide_for(context, caller, Some(id), decision).await?;
    }
    if decision == Decision::Release {
        context.configs.release_held(&context.server, agents, &effects).await?;
    }
    Ok(())
}

/// Answers for an assignment, or else for the pinned agents.
async fn answer(
    context: &Context,
    caller: &Caller,
    id: Option<AssignmentId>,
    decision: Decision,
) -> Result<(), ApiError> {
    let (configs, server, plan) = (&context.configs, &context.server, context.configs.plan());
    let Some(id) = id else {
        return match decision {
            Decision::Release => renew_pins(context, caller, &plan).await,
            Decision::Discard => {
                Err(ApiError::conflict("pin these agents to another revision, or unpin them"))
            }
        };
    };
    let assignment =
        plan.assignment(id).ok_or_else(|| ApiError::not_found(format!("there is no rollout {id}")))?;
    let entry = |action| caller.entry(action, format!("assignment/{id}"));
    match (decision, assignment.return_revision()) {
        (Decision::Release, Some(revision)) => {
            let (batch, entry) = (assignment.return_strategy(), entry("assignment.set-revision"));
            configs.set_revision(server, id, Expected::default(), revision, batch, entry).await?;
        }
        (Decision::Release, None) => {
            configs.answer(server, id, Answer::AtOnce, entry("assignment.change")).await?;
        }
        (Decision::Discard, _) => {
            if assignment.slot.is_config() {
                import(context, caller, &plan, assignment).await?;
            }
            configs.answer(server, id, Answer::Keep, entry("assignment.change")).await?;
        }
    }
    Ok(())
}

/// A pin that is newer than the loss releases its agent.
async fn renew_pins(context: &Context, caller: &Caller, plan: &Plan) -> Result<(), ApiError> {
    for (uid, _) in context.store.kept_agents(None).await? {
        let Some(old) = plan.pinned(uid) else { continue };
        let pin = Override { created_by: caller.name(), created_at: clock::now(), ..old.clone() };
        let entry = caller.entry("agent.pin", format!("agent/{uid}"));
        context.configs.pin(&context.server, uid, Some(pin), entry).await?;
    }
    Ok(())
}

/// One of a hold's agents for each configuration that they have reported in their present session. Any older report may
/// be the backup's.
async fn reporting_samples(context: &Context, id: AssignmentId) -> Result<Vec<InstanceUid>, ApiError> {
    let too_early =
        || ApiError::conflict("the agents are still reporting what they run; try again in a moment");
    let uids = context.store.kept_agents(Some(id)).await?.into_iter().map(|(uid, _)| uid).collect();
    let reports = context.fleet.store_effective_configs(uids).await.ok_or_else(too_early)?;
    // Their hashes are stored with those reports.
    let agents = context.store.kept_agents(Some(id)).await?;
    let mut hashes = HashSet::new();
    let mut samples = Vec::new();
    for (uid, hash) in &agents {
        if reports.get(uid) == Some(&EffectiveConfig::Reported) && hashes.insert(hash) {
            samples.push(*uid);
        }
    }
    if agents
        .iter()
        .any(|(uid, hash)| reports.get(uid) == Some(&EffectiveConfig::Awaited) && !hashes.contains(hash))
    {
        return Err(too_early());
    }
    samples.truncate(MAX_IMPORTS);
    Ok(samples)
}

/// Saves what the agents run as new configurations. Nothing is offered, because a report can lack settings and secrets.
async fn import(
    context: &Context,
    caller: &Caller,
    plan: &Plan,
    assignment: &Assignment,
) -> Result<(), ApiError> {
    let written = assignment.goal().and_then(|id| plan.revision(id)?.files.as_ref());
    let stem: String = resource_name(plan, assignment).chars().take(MAX_STEM).collect();
    let mut number = 1;
    for uid in reporting_samples(context, assignment.id).await? {
        while context.store.config(&format!("{stem}-recovered-{number}")).await?.is_some() {
            number += 1;
        }
        let name = format!("{stem}-recovered-{number}");
        let without_secrets = |files| with_secret_references(files, written);
        // An agent keeps what it runs even if that cannot be imported.
        if let Err(error) = import_files(context, caller, uid, name, None, without_secrets).await {
            tracing::warn!(agent = %uid, "cannot import what agent {uid} runs: {}", plan.secrets.mask(error.detail()));
        }
    }
    Ok(())
}
