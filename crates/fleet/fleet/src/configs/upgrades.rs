//! The parts of a package's plan and rollout that concern configurations: the check of the build, the renames that it
//! declares, and the revisions that move with it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use agent_config::renames::{self, Rename};
use agent_config::{ConfigFiles, Severity};
use fleet_api::assignments::{Preview, RevisionRef};
use fleet_api::upgrades::{
    BuildCheck, BuildCheckResult, BuildVerdict, CarriedConfig, ComponentRename, PairedRevision,
};
use fleet_core::preview::Proposal;
use fleet_core::preview::build_check::{Group, Verdict};
use fleet_core::preview::change::{Carried, Change, Draft};
use fleet_model::assignment::pairing::{BuildCheckState, Pair};
use fleet_model::{Assignment, Slot};
use fleet_plan::Plan;
use fleet_store::{AddRevisionOutcome, NewRevision, RevisionBase, RevisionRow};
use model::{AssignmentId, RevisionId, Role};
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use tokio::time::Instant;

use super::assignments::{assignment_id, revision_of};
use super::config_json::files_of;
use super::revisions::{self, config_not_found};
use crate::context::Context;

/// How long a plan waits for supervisors. The CLI gives a request 60 s.
const CHECK_TIMEOUT: Duration = Duration::from_secs(50);
const MAX_CARRIED: usize = 500;
const MAX_RENAMES: usize = 1024;

/// A rollout of one version of a package.
#[derive(Clone, Copy)]
pub(super) struct Upgrade<'a> {
    pub(super) context: &'a Context,
    pub(super) caller: &'a Caller,
    pub(super) proposal: Proposal<'a>,
    pub(super) version: &'a RevisionRow,
}

fn invalid(detail: impl Into<String>) -> ApiError {
    ApiError::unprocessable(Some("configs".to_owned()), detail.into())
}

/// The ID of a revision that is not saved.
fn draft_id(index: usize) -> RevisionId {
    RevisionId(i64::MAX - index as i64)
}

fn is_draft(id: RevisionId) -> bool {
    id >= draft_id(MAX_CARRIED)
}

impl Upgrade<'_> {
    /// Finds the assignments and revisions of the configurations that a request names. Saves nothing.
    pub(super) async fn resolve(&self, configs: &[CarriedConfig]) -> Result<Vec<Carried>, ApiError> {
        if configs.is_empty() {
            return Ok(Vec::new());
        }
        if !matches!(self.proposal.slot, Slot::Package(_)) {
            return Err(invalid("only the rollout of a package can carry configurations"));
        }
        if configs.len() > MAX_CARRIED {
            return Err(invalid(format!("configs can have at most {MAX_CARRIED} entries")));
        }
        self.caller.require(Role::Operator)?;
        let plan = self.context.configs.plan();
        let groups = self.groups(&plan).await?;
        let governing: BTreeSet<AssignmentId> =
            groups.iter().flat_map(|group| &group.parts).filter_map(|(id, _)| *id).collect();
        let mut carried = Vec::new();
        for (index, config) in configs.iter().enumerate() {
            let draft = self.draft(config, draft_id(index)).await?;
            let only = config.assignment.as_deref().map(assignment_id).transpose()?;
            let is_meant = |one: &&Assignment| {
                one.config == draft.row.config && only.is_none_or(|id| id == one.id) && self.may_change(one)
            };
            let assignments: Vec<_> =
                governing.iter().filter_map(|id| plan.assignment(*id)).filter(is_meant).collect();
            if assignments.is_empty() {
                let name = &draft.config;
                return Err(invalid(format!("no rollout gives {name} to the agents of this package")));
            }
            for assignment in assignments {
                carried.retain(|earlier: &Carried| earlier.assignment != assignment.id);
                carried.push(Carried { assignment: assignment.id, draft: draft.clone() });
            }
        }
        Ok(carried)
    }

    fn may_change(&self, assignment: &Assignment) -> bool {
        self.caller.scope().is_none_or(|scope| scope.allows_selector(&assignment.selector))
    }

    async fn groups(&self, plan: &Plan) -> Result<Vec<Group>, ApiError> {
        let rollout = (self.proposal, self.version.id);
        Ok(self.context.configs.upgrade_groups(plan, rollout, self.caller.scope()).await?)
    }

    /// The revision that an entry stands for. With renames it is a new one, which gets `id`.
    async fn draft(&self, config: &CarriedConfig, id: RevisionId) -> Result<Draft, ApiError> {
        let Self { context, caller, .. } = *self;
        let name = &config.config;
        revisions::require_config_name(name)?;
        let (row, _) = revision_of(context, caller, name, config.revision).await?;
        let stored = context.store.revision_by_id(row.id).await?;
        let (_, row, files) = stored.ok_or_else(|| config_not_found(name))?;
        let to_model = |it: &ComponentRename| Rename {
            section: it.section.clone(),
            from: it.from.clone(),
            to: it.to.clone(),
        };
        let all: Vec<_> = config.renames.iter().map(to_model).collect();
        if all.len() > MAX_RENAMES || !all.iter().all(Rename::is_valid) {
            return Err(invalid("a rename needs a section, such as exporters, and two component types"));
        }
        let Some((renamed, applied)) = renames::apply(&files_of(files.clone())?, &all) else {
            return Ok(Draft { config: name.clone(), row, files });
        };
        if let Some(problem) =
            agent_config::check(&renamed).into_iter().find(|it| it.severity == Severity::Error)
        {
            return Err(invalid(format!("{name} is invalid after the renames: {}", problem.message)));
        }
        let described: Vec<_> =
            applied.iter().take(8).map(|it| format!("{} to {}", it.from, it.to)).collect();
        let message = format!("Rename {} in revision {}", described.join(", "), row.number);
        let NewRevision { author, message, created_at, hash, files } =
            revisions::revision(caller, message, &renamed);
        let latest = revisions::find(context, name).await?.latest;
        if latest.hash == hash {
            return Ok(Draft { config: name.clone(), row: latest, files });
        }
        let number = latest.number + 1;
        let row = RevisionRow { id, config: row.config, number, author, message, created_at, hash };
        Ok(Draft { config: name.clone(), row, files })
    }

    /// Saves the revisions that the rollout is to carry, and pairs them with its build. Call it before the rollout starts.
    pub(super) async fn carry(&self, configs: &[CarriedConfig]) -> Result<(), ApiError> {
        let Self { context, caller, proposal, version } = *self;
        let carried = self.resolve(configs).await?;
        if carried.is_empty() {
            return Ok(());
        }
        // Fails, before anything is saved, if one of the assignments cannot take part.
        self.plan_after(&carried).await?;
        for Carried { assignment, draft } in carried {
            let revision = if is_draft(draft.row.id) { self.save(draft).await? } else { draft.row.id };
            let entry = caller.entry("assignment.pair", format!("assignment/{assignment}"));
            context
                .configs
                .pair(&context.server, (proposal, version.id), (assignment, revision), entry)
                .await?;
        }
        Ok(())
    }

    async fn save(&self, Draft { config, row, files }: Draft) -> Result<RevisionId, ApiError> {
        let RevisionRow { author, message, created_at, hash, .. } = row;
        let new = NewRevision { author, message, created_at, hash, files };
        let entry = self.caller.entry("config.revise", format!("config/{config}"));
        let added = self.context.store.add_revision(&config, RevisionBase::default(), new, entry).await?;
        let saved = match added.ok_or_else(|| config_not_found(&config))? {
            AddRevisionOutcome::Revision(row) | AddRevisionOutcome::Unchanged(row) => row,
            AddRevisionOutcome::Outdated(_) => {
                return Err(ApiError::conflict(format!("{config} was modified concurrently; plan again")));
            }
        };
        self.context.hub.configs_changed([config]);
        Ok(saved.id)
    }

    async fn plan_after(&self, carried: &[Carried]) -> Result<Plan, ApiError> {
        let change = Change::Upgrade(self.proposal, self.version, carried);
        Ok(self.context.configs.plan_after(change).await?)
    }

    /// Says in a package's plan that configurations change too.
    pub(super) fn note_configs(&self, preview: &mut Preview) {
        let impact = &mut preview.impact;
        if !self.proposal.slot.is_config() && impact.changed_agents > 0 {
            impact.data_notes.insert(0, format!("Together with the build: {}", impact.summary));
        }
    }

    /// Adds the check to the plan of a top-level package. `started` is when the request arrived.
    pub(super) async fn add_check(
        &self,
        preview: &mut Preview,
        (configs, carried): (&[CarriedConfig], &[Carried]),
        started: Instant,
    ) -> Result<(), ApiError> {
        let plan = self.context.configs.plan();
        let is_executable =
            plan.catalogue.builds.iter().any(|it| it.row.revision == self.version.id && !it.row.file.addon);
        if !is_executable {
            return Ok(());
        }
        // It runs a program on agents.
        if self.caller.role() < Role::Operator {
            preview.warnings.push("the build was not checked; that requires the operator role".to_owned());
            return Ok(());
        }
        preview.build_check = Some(self.check(configs, carried, started + CHECK_TIMEOUT).await?);
        Ok(())
    }

    /// Has supervisors validate what the agents would run with the build, and then what the renames would make of it.
    async fn check(
        &self,
        configs: &[CarriedConfig],
        carried: &[Carried],
        deadline: Instant,
    ) -> Result<BuildCheck, ApiError> {
        let (core, server) = (&self.context.configs, &self.context.server);
        let plan = self.plan_after(carried).await?;
        let groups = self.groups(&plan).await?;
        let all: Vec<_> = groups.iter().collect();
        let verdicts = core.check_groups(server, &plan, &all, deadline).await?;
        let renamed = self.renamed(&plan, &groups, &verdicts);
        let mut results = Vec::new();
        for (group, verdict) in groups.iter().zip(verdicts) {
            let loaded = group.parts.iter().filter_map(|(_, revision)| plan.revision(*revision));
            let configs =
                loaded.map(|it| RevisionRef { config: it.config.clone(), revision: it.number }).collect();
            results.push(BuildCheckResult {
                configs,
                agents: group.agents,
                verdict: json(verdict),
                with_offer: None,
            });
        }
        let current = core.plan();
        let rollout = self.proposal.id.and_then(|id| current.assignment(id));
        if renamed.is_empty() || rollout.is_some_and(|one| one.is_done_with(self.version.id)) {
            return Ok(finished(results, Vec::new()));
        }
        let is_renamed =
            |group: &Group| group.parts.iter().any(|(id, _)| id.is_some_and(|id| renamed.contains_key(&id)));
        let changed: Vec<usize> = (0..groups.len()).filter(|index| is_renamed(&groups[*index])).collect();
        let offer: Vec<_> = configs.iter().cloned().chain(renamed.into_values()).collect();
        let offered = self.plan_after(&self.resolve(&offer).await?).await?;
        let again: Vec<_> = changed.iter().map(|index| &groups[*index]).collect();
        let verdicts = core.check_groups(server, &offered, &again, deadline).await?;
        for (index, verdict) in changed.into_iter().zip(verdicts) {
            results[index].with_offer = Some(json(verdict));
        }
        Ok(finished(results, offer))
    }

    /// The entry for each assignment whose saved revision uses a type that the build has renamed.
    fn renamed(
        &self,
        plan: &Plan,
        groups: &[Group],
        verdicts: &[Verdict],
    ) -> BTreeMap<AssignmentId, CarriedConfig> {
        let mut found = BTreeMap::new();
        for (group, verdict) in groups.iter().zip(verdicts).filter(|(_, verdict)| !verdict.renames.is_empty())
        {
            for &(id, revision) in &group.parts {
                let Some(assignment) = id.and_then(|id| plan.assignment(id)) else { continue };
                let Some(loaded) = plan.revision(revision).filter(|_| !is_draft(revision)) else { continue };
                let is_allowed = self.may_change(assignment) && self.caller.can_access_config(&loaded.config);
                if !is_allowed
                    || assignment.resting_revision().is_none()
                    || found.contains_key(&assignment.id)
                {
                    continue;
                }
                let Some(applied) =
                    loaded.files.as_ref().and_then(|files| applicable(files, &verdict.renames))
                else {
                    continue;
                };
                let entry = CarriedConfig {
                    config: loaded.config.clone(),
                    revision: Some(loaded.number),
                    assignment: Some(assignment.id.to_string()),
                    renames: applied,
                };
                found.insert(assignment.id, entry);
            }
        }
        found
    }
}

/// The renames that change these files, unless the result could not be saved.
fn applicable(files: &ConfigFiles, declared: &[Rename]) -> Option<Vec<ComponentRename>> {
    let (renamed, applied) = renames::apply(files, declared)?;
    let is_valid = agent_config::check(&renamed).iter().all(|problem| problem.severity != Severity::Error);
    let json = applied.into_iter().map(|Rename { section, from, to }| ComponentRename { section, from, to });
    is_valid.then(|| json.collect())
}

fn json(Verdict { state, agent, detail, .. }: Verdict) -> BuildVerdict {
    BuildVerdict { state: state.into(), agent, detail }
}

fn finished(results: Vec<BuildCheckResult>, offer: Vec<CarriedConfig>) -> BuildCheck {
    let is_pending = |verdict: &BuildVerdict| verdict.state == BuildCheckState::Pending.as_str();
    let pending =
        results.iter().any(|it| is_pending(&it.verdict) || it.with_offer.as_ref().is_some_and(is_pending));
    BuildCheck { pending, results, offer }
}

/// The revisions that an assignment gives by build, the newest pair first. Empty without a pairing.
pub(super) fn paired_revisions(plan: &Plan, assignment: &Assignment) -> Vec<PairedRevision> {
    let Some(pairing) = assignment.active_pairing() else { return Vec::new() };
    let number = |id: RevisionId| plan.revision(id).map_or(0, |loaded| loaded.number);
    let entry = |pair: &Pair| {
        let build = plan.catalogue.builds.iter().find(|build| build.row.revision == pair.build);
        let name = build.map(|build| format!("{} {}", build.row.file.name, build.row.file.version));
        let build = Some(name.unwrap_or_else(|| "a deleted version".to_owned()));
        PairedRevision { revision: number(pair.revision), build }
    };
    let base = PairedRevision { revision: number(pairing.base), build: None };
    pairing.pairs.iter().rev().map(entry).chain([base]).collect()
}
