//! Converts configurations, assignments and previews to API types.

use std::collections::HashMap;
use std::sync::Arc;

use agent_config::diff::{Difference, LineKind};
use agent_config::{ConfigFile, ConfigFiles, Problem};
use api_base::problem::ConfigProblem;
use fleet_api::assignments::{Assignment as AssignmentJson, Pause, Progress};
use fleet_api::configs::{
    Change, ConfigDetail, ConfigSummary, Diff, DiffLine, File, FileDiff, FileSummary, Revision,
    RevisionSummary,
};
use fleet_model::assignment::conditions::needs_reach;
use fleet_model::assignment::rollout::Status;
use fleet_model::{Assignment, AssignmentState, ConfigState};
use fleet_plan::{Plan, to_config_files};
use fleet_store::{AgentName, AssignmentCount, ConfigRow, HistoryRow, MatchCounts, RevisionRow, StoredFile};
use model::AssignmentId;
use model::condition::Condition;
use opamp_proto::InstanceUid;
use redact::redact_message;
use server_base::clock::rfc3339;
use server_base::http::problem::ApiError;
use store::StoreError;

use super::conditions::{Evidence, subject_name};
use super::strategy;
use crate::context::Context;

pub(crate) fn summary(row: &ConfigRow) -> ConfigSummary {
    ConfigSummary {
        name: row.name.clone(),
        description: redact_message(&row.description),
        revision: row.latest.number,
        updated_at: rfc3339(row.latest.created_at),
        author: row.latest.author.clone(),
        assignments: row.assignments,
        agents: row.agents,
    }
}

pub(crate) fn detail(row: &ConfigRow, files: &ConfigFiles) -> ConfigDetail {
    ConfigDetail {
        summary: summary(row),
        created_at: rfc3339(row.created_at),
        files: files_json(files),
        hash: hex::encode(&row.latest.hash),
    }
}

pub(crate) fn revision(config: &str, row: RevisionRow, files: &ConfigFiles) -> Revision {
    Revision {
        config: config.to_owned(),
        number: row.number,
        author: row.author,
        message: redact_message(&row.message),
        created_at: rfc3339(row.created_at),
        hash: hex::encode(row.hash),
        files: files_json(files),
    }
}

fn files_json(files: &ConfigFiles) -> Vec<File> {
    let file_json = |file: &ConfigFile| File {
        name: file.name.clone(),
        content_type: file.content_type.clone(),
        body: file.body.clone(),
    };
    files.iter().map(file_json).collect()
}

pub(crate) fn history(row: HistoryRow) -> RevisionSummary {
    let HistoryRow { revision, files, assignments } = row;
    let file = |(name, content_type, size)| FileSummary { name, content_type, size };
    RevisionSummary {
        number: revision.number,
        author: revision.author,
        message: redact_message(&revision.message),
        created_at: rfc3339(revision.created_at),
        hash: hex::encode(revision.hash),
        files: files.into_iter().map(file).collect(),
        assignments,
    }
}

pub(crate) fn problem(problem: Problem) -> ConfigProblem {
    let Problem { file, line, column, severity, message } = problem;
    ConfigProblem { file, line, column, severity: severity.as_str().to_owned(), message }
}

/// Converts stored files, which were validated on write.
pub(crate) fn files_of(stored: Vec<StoredFile>) -> Result<ConfigFiles, ApiError> {
    to_config_files(&stored).map_err(|error| ApiError::internal(&error))
}

pub(crate) fn diff(difference: Difference) -> Diff {
    let line = |line: agent_config::diff::Line| {
        let (old, new) = match line.kind {
            LineKind::Same { old, new } => (Some(old), Some(new)),
            LineKind::Added { new } => (None, Some(new)),
            LineKind::Removed { old } => (Some(old), None),
        };
        DiffLine { kind: line.kind.as_str().to_owned(), old, new, text: line.text }
    };
    let files = difference.files.into_iter().map(|file| FileDiff {
        name: file.name,
        change: file.change.as_str().to_owned(),
        lines: file.lines.into_iter().map(line).collect(),
    });
    let changes = difference.changes.into_iter().map(|change| Change {
        area: change.area.as_str().to_owned(),
        name: change.name,
        change: change.change.as_str().to_owned(),
        detail: change.detail,
    });
    Diff { from: None, files: files.collect(), changes: changes.collect() }
}

/// Snapshot of the data needed to render assignments.
pub(crate) struct AssignmentStats {
    plan: Arc<Plan>,
    counts: Vec<AssignmentCount>,
    matches: HashMap<AssignmentId, MatchCounts>,
    agents: HashMap<InstanceUid, AgentName>,
    statuses: HashMap<AssignmentId, Status>,
    awaited_sources: HashMap<AssignmentId, Vec<String>>,
    rollback_revisions: HashMap<AssignmentId, u32>,
    evidence: Evidence,
    base: server_base::Context,
}

impl AssignmentStats {
    /// Loads the data for the given assignments.
    pub(crate) async fn load<'a>(
        context: &Context,
        plan: &Arc<Plan>,
        assignments: impl IntoIterator<Item = &'a Assignment>,
    ) -> Result<Self, StoreError> {
        let assignments: Vec<_> = assignments.into_iter().collect();
        let counts = context.store.assignment_counts().await?;
        let statuses = server_base::lock(&context.configs.statuses).clone();
        let stats = Self::load_with(context, plan, assignments, counts, statuses).await?;
        Ok(Self { rollback_revisions: context.store.rollback_revisions().await?, ..stats })
    }

    /// Loads only what the conditions of all assignments depend on.
    pub(super) async fn for_conditions(context: &Context, plan: &Arc<Plan>) -> Result<Self, StoreError> {
        let statuses = server_base::lock(&context.configs.statuses).clone();
        let counted: Vec<_> =
            plan.assignments().iter().filter(|one| needs_reach(one, statuses.get(&one.id))).collect();
        let counts = if counted.is_empty() { Vec::new() } else { context.store.assignment_counts().await? };
        Self::load_with(context, plan, counted, counts, statuses).await
    }

    async fn load_with(
        context: &Context,
        plan: &Arc<Plan>,
        assignments: Vec<&Assignment>,
        counts: Vec<AssignmentCount>,
        statuses: HashMap<AssignmentId, Status>,
    ) -> Result<Self, StoreError> {
        let slots = assignments.iter().map(|one| one.slot).collect();
        let stopped_by = assignments.iter().filter_map(|one| one.pause.as_ref()?.agent).collect();
        Ok(Self {
            plan: plan.clone(),
            matches: context.configs.match_counts(plan, slots).await?,
            agents: context.store.agent_names(stopped_by).await?,
            evidence: Evidence::load(context, plan, &counts, &statuses).await?,
            base: context.base.clone(),
            awaited_sources: server_base::lock(&context.configs.awaited_sources).clone(),
            rollback_revisions: HashMap::new(),
            counts,
            statuses,
        })
    }

    fn actions(&self, one: &Assignment) -> Vec<String> {
        let revisions =
            super::base::revisions(&self.plan, one, self.rollback_revisions.get(&one.id).copied());
        let mut rivals =
            self.plan.assignments().iter().filter(|other| other.slot == one.slot && other.id != one.id);
        let outranks_another =
            rivals.any(|other| self.matches.get(&other.id).is_some_and(|counts| counts.outranked > 0));
        one.actions(revisions, outranks_another)
            .into_iter()
            .map(|action| action.as_str().to_owned())
            .collect()
    }

    pub(super) fn conditions(&self, one: &Assignment) -> Vec<Condition> {
        let matches = self.matches.get(&one.id).copied().unwrap_or_default();
        let reach = self.evidence.reach(&self.plan, one, (progress(one, &self.counts, matches), matches));
        self.evidence.conditions(&self.plan, one, &reach, self.statuses.get(&one.id))
    }
}

/// Renders an assignment with its progress.
pub(crate) fn assignment(stats: &AssignmentStats, one: &Assignment) -> AssignmentJson {
    let AssignmentStats { plan, counts, matches, agents, statuses, base, .. } = stats;
    let stopped_by = one.pause.as_ref().and_then(|fault| agents.get(&fault.agent?));
    let non_empty = |text: &String| (!text.is_empty()).then(|| text.clone());
    let number =
        |id: Option<model::RevisionId>| id.and_then(|id| plan.revision(id)).map(|loaded| loaded.number);
    let loaded = one.goal().and_then(|id| plan.revision(id));
    let has_applied = |count: &&AssignmentCount| {
        count.assignment == one.id
            && (count.revision == one.goal() || one.is_paired_to(count.revision))
            && matches!(count.state, ConfigState::InSync | ConfigState::Drifted)
    };
    AssignmentJson {
        id: one.id.to_string(),
        config: loaded.map(|loaded| loaded.config.clone()).unwrap_or_default(),
        selector: one.selector.to_string(),
        priority: one.priority,
        state: one.state.as_str().to_owned(),
        revision: loaded.map_or(0, |loaded| loaded.number),
        settled_revision: number(one.settled),
        rollback_revision: stats.rollback_revisions.get(&one.id).copied(),
        actions: Some(stats.actions(one)),
        batch_percent: one.batch_percent.into(),
        pause: one.pause.as_ref().map(|fault| Pause {
            kind: fault.kind.as_str().to_owned(),
            agent: fault.agent.map(|uid| uid.to_string()),
            agent_name: stopped_by.and_then(|agent| non_empty(&agent.name)),
            host: stopped_by.and_then(|agent| non_empty(&agent.host)),
            text: plan.secrets.mask(&fault.text),
        }),
        progress: progress(one, counts, matches.get(&one.id).copied().unwrap_or_default()),
        created_by: one.created_by.clone(),
        created_at: rfc3339(one.created_at),
        updated_at: rfc3339(one.updated_at),
        kind: one.slot.kind().to_owned(),
        layer: one.slot.is_layer(),
        staged_secret: plan.staged_by(one).map(str::to_owned),
        paired_revisions: super::upgrades::paired_revisions(plan, one),
        version: loaded.and_then(|loaded| loaded.version()),
        unhealthy: counts.iter().filter(has_applied).map(|count| count.unhealthy).sum(),
        rollout_batch_percent: Some(one.rollout_percent.into()),
        strategy: fleet_api::strategy::json(&one.strategy),
        rollout_strategy: fleet_api::strategy::with_defaults(&one.rollout_strategy, one.rollout_percent),
        stage: strategy::stage(plan, one, statuses.get(&one.id), stats.awaited_sources.get(&one.id)),
        gates: strategy::recorded_coverage(plan, one, statuses.get(&one.id)),
        effects: Vec::new(),
        conditions: base.status.json(&subject_name(one), stats.conditions(one)),
    }
}

/// Computes the progress of the agents that an assignment controls.
fn progress(one: &Assignment, counts: &[AssignmentCount], matches: MatchCounts) -> Progress {
    let is_clearing = one.state == AssignmentState::Clearing;
    let goal = one.goal().filter(|_| !is_clearing);
    let mut progress = Progress { outranked: matches.outranked, ..Progress::default() };
    let mut offline = matches.offline;
    for count in counts.iter().filter(|count| count.assignment == one.id) {
        let agents = count.agents;
        progress.matched += agents;
        if count.state == ConfigState::NotConfigurable {
            progress.incapable += agents;
            continue;
        }
        progress.eligible += agents;
        if !count.connected {
            offline = offline.saturating_sub(agents);
        }
        let is_paired = !is_clearing && one.is_paired_to(count.revision);
        if count.revision != goal && !is_paired {
            match count.connected {
                true => progress.waiting += agents,
                false => progress.offline += agents,
            }
            continue;
        }
        let is_cleared = is_clearing && count.state == ConfigState::Unmanaged;
        let has_answered = is_cleared
            || matches!(count.state, ConfigState::InSync | ConfigState::Drifted | ConfigState::Failed);
        if !count.connected && !has_answered {
            progress.offline += agents;
            continue;
        }
        progress.released += agents;
        match count.state {
            ConfigState::InSync | ConfigState::Drifted => progress.applied += agents,
            ConfigState::Unmanaged if is_cleared => progress.applied += agents,
            ConfigState::Failed => progress.failed += agents,
            _ => progress.applying += agents,
        }
    }
    // `counts` lacks agents that matched a moment ago, and those that have been offline ever since.
    if !is_clearing {
        // `matches` considers only capabilities, not platforms, signals or variables.
        let unsupported = progress.incapable.saturating_sub(matches.incapable);
        let missing = (matches.connected + matches.offline).saturating_sub(progress.eligible + unsupported);
        progress.offline += missing.min(offline);
        progress.waiting += missing.saturating_sub(offline);
        progress.eligible += missing;
        progress.incapable = progress.incapable.max(matches.incapable);
        progress.matched = progress.eligible + progress.incapable;
    }
    progress
}
