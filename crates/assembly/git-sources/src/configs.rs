//! Applies the configurations and assignments that a commit's `muster.yaml` lists. Everything is validated before the first
//! revision is saved, and previewed before the first rollout starts. Nothing is ever deleted.

mod declarations;

use std::collections::BTreeMap;

use fleet_api::assignments::{
    Assignment, AssignmentPage, AssignmentPatch, Companion, NewAssignment, Preview, PreviewRequest,
    SetRevision,
};
use fleet_api::configs::{Check, CheckRequest, ConfigDetail, NewFile};
use fleet_api::impact::Impact;
use fleet_model::AssignmentState;
use fleet_model::states::EffectKind;
use hosting_model::hosting::{Risk, RiskKind};
use http::Method;
use model::condition::Health;
use model::{Scope, Selector};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::declarations::Declarations;
use super::SyncError;
use super::attempts::Stage;
use super::calls::{LocalApi, temporary};
use super::follow::attempt::Work;
use super::manifest::{self, MANIFEST, ManifestAssignment};

/// What the commits of a source last asked for. Only a commit that asks for something else is applied, so a rollback,
/// an abort or an edit by an operator lasts until then.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct AppliedConfigs {
    /// For each configuration, a keyed hash of its files and the revision that has them.
    revisions: BTreeMap<String, (String, u32)>,
    /// By the assignment's ID.
    assignments: BTreeMap<String, NewAssignment>,
    /// The revision that was last rolled out, by the assignment's ID.
    pub(super) offered: BTreeMap<String, u32>,
    declarations: Declarations,
}

/// An assignment of the manifest.
struct Step {
    desired: NewAssignment,
    existing: Option<Assignment>,
    /// The ID under which exactly this was applied before.
    applied_as: Option<String>,
    needs_rollout: bool,
    /// What a new assignment starts with, if the commit's revision was rolled back.
    fallback: Option<u32>,
}

impl Step {
    fn revision(&self) -> Option<u32> {
        self.fallback.or(self.desired.revision)
    }

    /// An operator may have edited the selector.
    fn selector(&self) -> &str {
        self.existing.as_ref().map_or(&self.desired.selector, |assignment| &assignment.selector)
    }
}

impl AppliedConfigs {
    /// Takes the step's assignment out of `unmatched`. With `retry`, a rollout that was aborted or rolled back restarts.
    fn step(
        &mut self,
        mut desired: NewAssignment,
        all: &[Assignment],
        unmatched: &mut Vec<Assignment>,
        retry: bool,
    ) -> Step {
        let is_same =
            |other: &NewAssignment| other.config == desired.config && other.selector == desired.selector;
        let known = self.assignments.iter().find(|(_, applied)| is_same(applied));
        let matches = |assignment: &Assignment| {
            let prefix = if assignment.layer { "layer/" } else { "" };
            desired.config == format!("{prefix}{}", assignment.config)
                && assignment.selector == desired.selector
        };
        let by_id = known.and_then(|(id, _)| unmatched.iter().position(|assignment| assignment.id == *id));
        let existing =
            by_id.or_else(|| unmatched.iter().position(matches)).map(|index| unmatched.remove(index));
        self.declarations.remove_spent(&mut desired, existing.as_ref());
        let mut applied_as = known.filter(|(_, applied)| **applied == desired).map(|(id, _)| id.clone());
        if let Some(ended) = existing.as_ref().filter(|assignment| retry && has_ended(assignment)) {
            self.assignments.remove(&ended.id);
            self.offered.remove(&ended.id);
            applied_as = None;
        }
        let needs_rollout = applied_as.is_none()
            && existing.as_ref().is_none_or(|assignment| {
                self.needs_rollout(assignment, desired.revision) || declarations::answer(&desired, assignment)
            });
        let is_new = existing.is_none() && applied_as.is_none() && !retry;
        let fallback =
            if is_new { all.iter().find_map(|other| self.rolled_back_to(other, &desired)) } else { None };
        Step { desired, existing, applied_as, needs_rollout, fallback }
    }

    /// The older revision that an assignment runs, although an earlier commit gave it the desired one.
    fn rolled_back_to(&self, assignment: &Assignment, desired: &NewAssignment) -> Option<u32> {
        let applied = self.assignments.get(&assignment.id)?;
        if applied.config != desired.config || applied.revision != desired.revision {
            return None;
        }
        let running = if has_ended(assignment) { assignment.settled_revision? } else { assignment.revision };
        (Some(running) < desired.revision).then_some(running)
    }

    fn needs_rollout(&self, existing: &Assignment, revision: Option<u32>) -> bool {
        // A revision is offered once, so that an operator's rollback or abort lasts.
        if self.offered.get(&existing.id) == revision.as_ref() {
            return false;
        }
        if Some(existing.revision) != revision {
            return true;
        }
        has_ended(existing) && existing.settled_revision != revision
    }

    fn record(&mut self, id: &str, desired: NewAssignment) {
        self.assignments
            .retain(|_, applied| applied.config != desired.config || applied.selector != desired.selector);
        self.offered.insert(id.to_owned(), desired.revision.unwrap_or_default());
        self.assignments.insert(id.to_owned(), desired);
    }
}

pub(super) async fn apply(work: &mut Work<'_>) -> Result<(), SyncError> {
    let api = &work.api.clone();
    let directory = work.checkout.root.join(&work.source.settings.path);
    let git = work.task.git().map_err(temporary)?;
    let loaded = work.checkout.clone().read(git, move |origin| manifest::load(origin, &directory)).await?;
    let mut configs = loaded.map_err(SyncError::Permanent)?;
    let mut exists = Vec::new();
    for (name, config) in &mut configs {
        exists.push(check(api, name, &mut config.contents).await?);
    }
    let all = list_assignments(api).await?;
    let mut unmatched = all.clone();
    let (mut steps, is_repeated) = (Vec::new(), work.attempts.current.is_repeated);
    for ((name, config), exists) in configs.into_iter().zip(exists) {
        let revision = Some(revision_for(work, &name, config.contents, exists).await?);
        for ManifestAssignment { selector, layer, priority, batch_percent, strategy } in config.assignments {
            let config = if layer { format!("layer/{name}") } else { name.clone() };
            let selector = narrowed(api.caller.scope(), selector);
            let desired = NewAssignment {
                config,
                revision,
                selector,
                priority,
                batch_percent,
                configs: Vec::new(),
                strategy,
            };
            steps.push(work.attempts.configs.step(desired, &all, &mut unmatched, is_repeated));
        }
    }
    let orphaned = unmatched.iter().filter(|assignment| assignment.created_by == api.caller.name());
    let orphaned = orphaned.map(|Assignment { id, config, .. }| {
        format!("assignment {id} of {config} is no longer in {MANIFEST} and was left as it is")
    });
    work.attempts.current.warnings = orphaned.collect();
    let mut risks = Vec::new();
    let mut confirmed = work.attempts.current.approved.clone();
    for step in steps.iter().filter(|step| step.applied_as.is_none()) {
        for risk in effects(api, step, &steps, &mut confirmed).await? {
            if !risk.is_among(&risks) {
                risks.push(risk);
            }
        }
    }
    work.attempts.require_approval(risks, false)?;
    // An agent is held until the rollout's author has confirmed what it loses.
    let api = &api.with_rights(work.source.scope.clone(), &confirmed)?;
    // A layer must not reach an agent before the base that it relies on.
    steps.sort_by_key(|step| step.desired.config.starts_with("layer/"));
    let mut started = Vec::new();
    for step in steps {
        let id = match &step.applied_as {
            Some(id) => id.clone(),
            None => roll_out(api, &step).await?,
        };
        started.push((id.clone(), step.desired.revision.unwrap_or_default()));
        work.attempts.configs.record(&id, step.desired);
    }
    // An assignment that returns to the manifest is a change.
    let applied = &mut work.attempts.configs;
    applied.assignments.retain(|id, _| started.iter().any(|(started_id, _)| started_id == id));
    applied.offered.retain(|id, _| applied.assignments.contains_key(id));
    work.attempts.current.assignments = started;
    Ok(())
}

/// The selector as the server stores it for a caller with this scope.
fn narrowed(scope: Option<&Scope>, selector: String) -> String {
    let narrowed = scope.and_then(|scope| scope.restrict_selector(&Selector::parse(&selector).ok()?));
    narrowed.map_or(selector, |narrowed| narrowed.to_string())
}

/// Returns the revision with a commit's files. Unchanged files are not saved again over a later revision by an operator.
async fn revision_for(
    work: &mut Work<'_>,
    name: &str,
    files: Vec<NewFile>,
    exists: bool,
) -> Result<u32, SyncError> {
    let bodies: Vec<_> = files.iter().map(|file| (&file.name, &file.body)).collect();
    let hash = work.sources.keyed_hash(name, &json!(bodies));
    if let Some((_, number)) = work.attempts.configs.revisions.get(name).filter(|(old, _)| *old == hash)
        && work.api.get::<Value>(&format!("/configs/{name}/revisions/{number}")).await?.is_some()
    {
        return Ok(*number);
    }
    let number = save(work, name, files, exists).await?;
    work.attempts.configs.revisions.insert(name.to_owned(), (hash, number));
    Ok(number)
}

/// Validates a configuration's files, and returns whether it already exists. If the stored configuration has a single
/// unnamed file, a single new file stays unnamed.
async fn check(api: &LocalApi, name: &str, files: &mut [NewFile]) -> Result<bool, SyncError> {
    let stored: Option<ConfigDetail> = api.get(&format!("/configs/{name}")).await?;
    if let ([file], Some([old])) = (&mut *files, stored.as_ref().map(|revision| revision.files.as_slice()))
        && old.name.is_empty()
    {
        file.name = String::new();
        file.content_type = Some(old.content_type.clone());
    }
    let request = CheckRequest { files: files.to_vec(), config: Some(name.to_owned()) };
    let check: Check = api.post("/configs/check", &request).await?;
    if let Some(problem) = check.problems.iter().find(|problem| problem.severity == "error") {
        let text = format!("{name}: {}:{}: {}", problem.file, problem.line, problem.message);
        return Err(SyncError::Permanent(text));
    }
    Ok(stored.is_some())
}

/// Saves the files as a revision, creating the configuration if needed, and returns the revision number.
async fn save(work: &Work<'_>, name: &str, files: Vec<NewFile>, exists: bool) -> Result<u32, SyncError> {
    let mut body = json!({ "message": work.checkout.message(), "files": files });
    if exists {
        let path = format!("/configs/{name}/revisions");
        return Ok(work.api.post::<fleet_api::configs::Revision>(&path, &body).await?.number);
    }
    body["name"] = name.into();
    Ok(work.api.post::<ConfigDetail>("/configs", &body).await?.summary.revision)
}

async fn list_assignments(api: &LocalApi) -> Result<Vec<Assignment>, SyncError> {
    let (mut all, mut path) = (Vec::new(), "/assignments?limit=500".to_owned());
    while let Some(page) = api.get::<AssignmentPage>(&path).await? {
        all.extend(page.items);
        let Some(cursor) = page.next_cursor else { break };
        path = format!("/assignments?limit=500&cursor={cursor}");
    }
    Ok(all)
}

fn has_ended(assignment: &Assignment) -> bool {
    use AssignmentState::{Aborted, RolledBack, RollingBack};
    matches!(assignment.state.parse(), Ok(Aborted | RolledBack | RollingBack))
}

/// Describes what a step would delete, stop or newly override, when all steps of the commit are merged.
/// What the commit declares is added to `confirmed` instead.
async fn effects(
    api: &LocalApi,
    step: &Step,
    all: &[Step],
    confirmed: &mut Vec<Risk>,
) -> Result<Vec<Risk>, SyncError> {
    let (desired, existing) = (&step.desired, step.existing.as_ref());
    let moves = existing
        .is_some_and(|assignment| desired.priority.is_some_and(|priority| priority != assignment.priority));
    if !step.needs_rollout && !moves {
        return Ok(Vec::new());
    }
    let others =
        all.iter().filter(|other| other.needs_rollout && other.desired != *desired).map(|other| Companion {
            config: other.desired.config.clone(),
            revision: other.revision().unwrap_or_default(),
            selector: other.selector().to_owned(),
            priority: other.desired.priority,
            assignment: other.existing.as_ref().map(|assignment| assignment.id.clone()),
        });
    let request = PreviewRequest {
        config: desired.config.clone(),
        revision: if step.needs_rollout { step.revision() } else { existing.map(|it| it.revision) },
        selector: step.selector().to_owned(),
        priority: desired.priority,
        batch_percent: desired.batch_percent,
        assignment: existing.map(|assignment| assignment.id.clone()),
        limit: None,
        strategy: desired.strategy.clone(),
        with: others.collect(),
        ..PreviewRequest::default()
    };
    let mut impact = preview(api, &request).await?;
    // Conflicts that the agents already run with have been accepted.
    let current = existing.and_then(|assignment| {
        if has_ended(assignment) { assignment.settled_revision } else { Some(assignment.revision) }
    });
    if current.is_some() && !impact.conflicts.is_empty() {
        let running = PreviewRequest { revision: current, priority: None, with: Vec::new(), ..request };
        let known = preview(api, &running).await?.conflicts;
        impact.conflicts.retain(|new| known.iter().all(|conflict| conflict.id != new.id));
    }
    // An agent that arrives later and would lose something is held then.
    impact.effects.retain(|effect| effect.agents > 0);
    let declared = impact.effects.extract_if(.., |effect| declarations::cover(desired, &effect.id));
    confirmed.extend(declared.map(|effect| RiskKind::Telemetry.to(&[&effect.id], effect.detail)));
    let name = &desired.config;
    if let Some(invalid) =
        impact.effects.iter().find(|effect| effect.kind == EffectKind::InvalidMerge.as_str())
    {
        return Err(SyncError::Permanent(format!("{name}: {}", invalid.detail)));
    }
    impact.effects.retain(|effect| effect.kind != EffectKind::WaitsForQueue.as_str());
    let conflicts = impact.conflicts.into_iter().map(|conflict| (conflict.id, conflict.detail));
    let found = conflicts.chain(impact.effects.into_iter().map(|effect| (effect.id, effect.detail)));
    let mut risks: Vec<_> = found.map(|(id, detail)| RiskKind::Telemetry.to(&[&id], detail)).collect();
    for resource in &impact.deleted_resources.items {
        let (detail, agent) = (&resource.detail, &resource.instance_uid);
        let text = format!("{name} deletes the Kubernetes resource {detail} on {agent}");
        risks.push(RiskKind::Telemetry.to(&[name, detail, agent], text));
    }
    let stopped = impact.stopped_collectors.total;
    if stopped > 0 {
        let text = format!("{name} stops {stopped} of its Collectors from collecting");
        risks.push(RiskKind::Telemetry.to(&[name, &stopped.to_string()], text));
    }
    Ok(risks)
}

async fn preview(api: &LocalApi, request: &PreviewRequest) -> Result<Impact, SyncError> {
    Ok(api.post::<Preview>("/assignments/preview", request).await?.impact)
}

/// Creates or updates the assignment, and returns its ID.
async fn roll_out(api: &LocalApi, step: &Step) -> Result<String, SyncError> {
    let (desired, revision) = (&step.desired, step.desired.revision.unwrap_or_default());
    let Some(existing) = &step.existing else {
        let new = NewAssignment { revision: step.revision(), ..desired.clone() };
        return Ok(api.post::<Assignment>("/assignments", &new).await?.id);
    };
    let (path, strategy) = (format!("/assignments/{}", existing.id), desired.strategy.clone());
    let (priority, batch_percent) = (desired.priority, desired.batch_percent);
    // The revision comes first, so that a higher priority does not hand the old one to more agents in the meantime.
    if step.needs_rollout {
        let change = SetRevision { revision, batch_percent, configs: Vec::new(), strategy: strategy.clone() };
        api.post::<Value>(&format!("{path}/revision"), &change).await?;
    }
    // A declaration belongs to one rollout, and not to the assignment.
    let strategy = fleet_api::assignments::RolloutStrategy { accept: Vec::new(), ..strategy };
    let (requested, current_strategy) = (json!(strategy), json!(existing.strategy));
    let differs = priority.is_some_and(|priority| priority != existing.priority)
        || batch_percent.is_some_and(|percent| percent != existing.batch_percent)
        || requested.as_object().into_iter().flatten().any(|(key, value)| current_strategy[key] != *value);
    if differs {
        let patch = AssignmentPatch { selector: None, priority, batch_percent, strategy };
        api.send::<Value>(Method::PATCH, &path, &patch).await?;
    }
    Ok(existing.id.clone())
}

/// The stage of a commit, given its rollouts. Once they have succeeded, it warns of those that left agents out.
pub(super) async fn stage(
    api: &LocalApi,
    started: &[(String, u32)],
    warnings: &mut Vec<String>,
) -> Result<Stage, SyncError> {
    let mut reasons = Vec::new();
    let mut is_running = false;
    let mut is_replaced = false;
    let mut caveats = Vec::new();
    let mut stopped = None;
    for (id, revision) in started {
        let Some(current) = api.get::<Assignment>(&format!("/assignments/{id}")).await? else {
            is_replaced = true;
            continue;
        };
        let state = current.state.parse::<AssignmentState>().ok();
        if current.revision == *revision && state == Some(AssignmentState::Done) {
            reasons.extend(
                current.failure().map(|failure| format!("{} See muster rollouts show {id}", failure.message)),
            );
            // Configurations are often committed before their agents exist, which the assignment itself says.
            let worst = current
                .conditions
                .first()
                .filter(|condition| Health::of(&condition.health) > Some(Health::Inactive));
            caveats.extend(worst.map(|condition| format!("when its rollout ended: {}", condition.message)));
        } else if state == Some(AssignmentState::RollingBack) {
            is_running = true;
        } else if has_ended(&current) || state == Some(AssignmentState::Paused) {
            let Assignment { config, state: name, .. } = &current;
            reasons.push(format!("the rollout of {config} is {name}; see muster rollouts show {id}"));
            reasons.extend(declarations::advice(&current));
            stopped = stopped.or(Some((id, state)));
        } else if current.revision == *revision && state == Some(AssignmentState::Rolling) {
            is_running = true;
        } else {
            is_replaced = true;
        }
    }
    let culprit = stopped.map(|(id, _)| format!("assignment/{id}"));
    let is_rolled_back = stopped.is_some_and(|(_, state)| state == Some(AssignmentState::RolledBack));
    Ok(match (reasons.is_empty(), is_running, is_replaced) {
        (false, ..) => Stage::Failed { reasons, culprit, is_rolled_back },
        (_, true, _) => Stage::Deploying,
        (.., true) => Stage::Superseded { reasons },
        _ => {
            warnings.append(&mut caveats);
            Stage::Synced
        }
    })
}
