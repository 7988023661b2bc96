//! Gathers what is needed to plan a change to what agents run, and stores the effects that were confirmed.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use agent_config::bridge;
use agent_config::effects::{Backlog, Effect, effects, lost_queues};
use agent_config::outline::Outline;
use fleet_model::{Assignment, AssignmentState, Slot};
use fleet_store::agents::affected::{Affected, Scope};
use fleet_store::outlines::Confirmed;
use fleet_store::{AssignmentChange, Override, RevisionRow, StoredFile};
use model::{AssignmentId, LabelChange, RevisionId, RunningTime};
use opamp_proto::InstanceUid;
use opamp_server::Server;
use server_base::clock;
use store::StoreError;

use super::render::StoredAgent;
use super::{Configs, Plan, Proposal, preview_query};
use crate::configs::error::{ChangeError, Refusal};
use crate::opamp::Endpoint;
use crate::peers::{Uid, route};

/// A change to what agents run.
#[derive(Clone, Copy)]
pub enum Change<'a> {
    /// A rollout of a revision, together with the rollouts that start with it.
    Rollout(Proposal<'a>, &'a RevisionRow, &'a [(Proposal<'a>, &'a RevisionRow)]),
    /// A rollout of files that are not saved. It is only ever planned.
    Draft(Proposal<'a>, &'a Draft),
    /// A rollout of a package's version, and the revisions that are to be paired with it.
    Upgrade(Proposal<'a>, &'a RevisionRow, &'a [Carried]),
    /// A new selector or priority.
    Retarget(&'a Assignment, Proposal<'a>),
    Remove(&'a Assignment),
    Clear(&'a Assignment),
    Pin(InstanceUid, Option<RevisionId>),
    Labels(&'a [InstanceUid], &'a LabelChange),
    /// A secret's name and its new value.
    Secret(&'a str, &'a str),
}

/// The revision that saving some files would create.
#[derive(Debug, Clone)]
pub struct Draft {
    pub config: String,
    pub row: RevisionRow,
    pub files: Vec<StoredFile>,
}

/// A revision, which need not be saved, that an assignment's agents get together with a build.
#[derive(Debug)]
pub struct Carried {
    pub assignment: AssignmentId,
    pub draft: Draft,
}

impl std::fmt::Debug for Change<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Change").finish_non_exhaustive()
    }
}

/// What a change is about.
#[derive(Debug, Clone, Copy)]
pub enum Subject {
    /// A revision is assigned or pinned, in place of the `previous` one of its assignment.
    Rollout {
        slot: Slot,
        revision: RevisionId,
        previous: Option<RevisionId>,
    },
    Clear(AssignmentId),
    Other,
}

/// What is needed to plan a change.
#[derive(Debug)]
pub struct Survey {
    pub before: Arc<Plan>,
    pub after: Plan,
    /// The two plans once the rollouts in progress have finished; `None` if there are none.
    pub finished: Option<(Plan, Plan)>,
    pub subject: Subject,
    /// The agents that it may alter, connected ones first.
    pub agents: Vec<(Affected, StoredAgent)>,
    /// What they last applied.
    pub outlines: HashMap<InstanceUid, Arc<Outline>>,
    pub backlogs: HashMap<InstanceUid, Vec<Backlog>>,
    /// The effects that are already confirmed for those with a backlog.
    pub confirmed: HashMap<InstanceUid, Vec<Effect>>,
}

/// Returns the set of agents that an assignment controls.
pub(super) fn controlled(plan: &Plan, proposal: Proposal<'_>) -> Scope {
    let query = preview_query(plan, proposal, RevisionId(0), 0);
    let higher_priority = query.higher_priority.into_iter().map(|(_, selector)| selector).collect();
    Scope::Assignment { selector: query.selector, higher_priority }
}

/// The assignment `id`, with `revision` paired to the build that a package's rollout is about to release.
pub(crate) fn paired(
    plan: &Plan,
    (package, build): (Proposal<'_>, RevisionId),
    (id, revision): (AssignmentId, RevisionId),
) -> Result<Assignment, ChangeError> {
    let assignment = plan.assignment(id).ok_or(ChangeError::Unknown(id))?;
    let Slot::Package(resource) = package.slot else { return Err(ChangeError::State(Refusal::NoRollout)) };
    // All its agents would get the revision at once, with no gate.
    if package.id.and_then(|id| plan.assignment(id)).is_some_and(|one| one.is_done_with(build)) {
        return Err(ChangeError::State(Refusal::BuildRolledOut));
    }
    let pair = plan.new_pair((resource, package.id), build, revision);
    assignment.with_pair(pair, clock::now()).ok_or(ChangeError::State(Refusal::NotAtRest(id)))
}

/// Changes a plan to what it is once a package's rollout has finished.
fn upgrade(
    plan: &mut Plan,
    proposal: Proposal<'_>,
    version: &RevisionRow,
    carried: &[Carried],
) -> Result<Subject, ChangeError> {
    for Carried { assignment, draft } in carried {
        plan.add_revision(draft.config.clone(), draft.row.clone(), draft.files.clone())?;
        let updated = paired(plan, (proposal, version.id), (*assignment, draft.row.id))?;
        plan.apply(&AssignmentChange { settle: true, ..AssignmentChange::of(updated.clone()) }, updated);
    }
    let settled = proposal.settled(version.config, version.id);
    plan.remove(settled.id);
    plan.put(settled);
    Ok(Subject::Other)
}

impl Configs {
    /// The plan as a change would leave it. It is for reading only.
    pub async fn plan_after(&self, change: Change<'_>) -> Result<Plan, ChangeError> {
        let before = self.plan();
        Ok(self.after(&before, change).await?.map_or_else(|| Plan::clone(&before), |(after, _)| after))
    }

    /// Surveys a change for the agents in a scope; `None` if it concerns no configuration.
    pub async fn survey(
        &self,
        change: Change<'_>,
        scope: Option<&model::Scope>,
    ) -> Result<Option<Survey>, ChangeError> {
        let before = self.plan();
        let Some((after, subject)) = self.after(&before, change).await? else { return Ok(None) };
        let mut agents = self.concerned_agents(&before, change).await?;
        let unlabelled = model::Labels::new();
        agents.retain(|it| {
            scope.is_none_or(|scope| scope.allows_agent(before.labels(it.uid).unwrap_or(&unlabelled)))
        });
        let uids: Vec<_> = agents.iter().map(|agent| agent.uid).collect();
        let outlines = {
            let ledger = self.ledger.lock();
            uids.iter().filter_map(|uid| Some((*uid, ledger.outline(*uid)?))).collect()
        };
        let mut stored = self.stored_agents(uids).await?;
        let agents =
            agents.into_iter().filter_map(|agent| stored.remove(&agent.uid).map(|it| (agent, it))).collect();
        let is_open = before.assignments().iter().any(Assignment::is_open);
        let finished = is_open.then(|| (before.finished(), after.finished()));
        let backlogs = self.backlogs().await;
        let confirmed = |uid: &InstanceUid| (*uid, self.ledger.lock().confirmed(Confirmed::Agent(*uid)));
        let confirmed = backlogs.keys().map(confirmed).collect();
        Ok(Some(Survey { before, after, finished, subject, agents, outlines, backlogs, confirmed }))
    }

    /// The effects to confirm for a change, if they are known without visiting its agents.
    pub async fn known_effects(&self, change: Change<'_>) -> Result<Option<BTreeSet<Effect>>, ChangeError> {
        let plan = self.plan();
        let is_blank = |id| plan.outline(id).is_some_and(|outline| outline.is_empty());
        let has_outlines = self.ledger.lock().has_outlines();
        let mut configs = plan.assignments().iter().filter(|it| it.slot.is_config());
        let runs_nothing =
            !has_outlines && configs.all(|it| !it.slot.is_layer() && it.goal().is_some_and(is_blank));
        match change {
            _ if self.recovery().lost_at.is_some() => Ok(None),
            Change::Rollout(proposal, ..) if runs_nothing && !proposal.slot.is_layer() => {
                Ok(Some(BTreeSet::new()))
            }
            Change::Secret(..) => Ok(self.backlogs().await.is_empty().then(BTreeSet::new)),
            Change::Rollout(proposal, row, []) => self.unchanged_effects(&plan, proposal, row).await,
            _ => Ok(None),
        }
    }

    /// For a revision with the outline of the settled one: what was confirmed for that, which offline agents still face.
    async fn unchanged_effects(
        &self,
        plan: &Plan,
        proposal: Proposal<'_>,
        row: &RevisionRow,
    ) -> Result<Option<BTreeSet<Effect>>, ChangeError> {
        let assignment = proposal.id.and_then(|id| plan.assignment(id)).filter(|it| it.target.is_none());
        let Some((id, settled)) = assignment.and_then(|it| Some((it.id, it.settled?))) else {
            return Ok(None);
        };
        let Some((after, _)) = self.after(plan, Change::Rollout(proposal, row, &[])).await? else {
            return Ok(None);
        };
        let outline = plan.outline(settled).filter(|it| !it.has_variable_ids() && settled != row.id);
        // A layer's outline by itself does not show what it does to the base.
        if proposal.slot.is_layer() || outline.is_none() || outline != after.outline(row.id) {
            return Ok(None);
        }
        let confirmed = self.ledger.lock().confirmed(Confirmed::Rollout(id, settled));
        Ok(Some(confirmed.into_iter().filter(|it| !matches!(it, Effect::LostQueue(_))).collect()))
    }

    /// The plan after a change; `None` if the change concerns no configuration.
    async fn after(&self, before: &Plan, change: Change<'_>) -> Result<Option<(Plan, Subject)>, ChangeError> {
        let mut after = before.clone();
        let subject = match change {
            Change::Draft(proposal, Draft { config, row, files }) => {
                after.add_revision(config.clone(), row.clone(), files.clone())?;
                return Box::pin(self.after(&after, Change::Rollout(proposal, row, &[]))).await;
            }
            Change::Rollout(Proposal { slot, .. }, ..) | Change::Retarget(_, Proposal { slot, .. })
                if !before.shapes_configs(slot) =>
            {
                return Ok(None);
            }
            Change::Remove(it) | Change::Clear(it) if !before.shapes_configs(it.slot) => return Ok(None),
            Change::Clear(it) if before.withdrawn.contains(&it.id) => return Ok(None),
            Change::Upgrade(proposal, version, carried) => upgrade(&mut after, proposal, version, carried)?,
            Change::Rollout(proposal, row, _) if !proposal.slot.is_config() => {
                upgrade(&mut after, proposal, row, &[])?
            }
            Change::Rollout(proposal, row, others) => {
                for (new_id, (proposal, row)) in
                    (i64::MAX - 1000..).zip([(proposal, row)].iter().chain(others))
                {
                    let id = proposal.id.or(Some(AssignmentId(new_id)));
                    let settled = Proposal { id, ..*proposal }.settled(row.config, row.id);
                    after.remove(settled.id);
                    after.put(settled);
                }
                let previous = proposal.id.and_then(|id| before.assignment(id)?.settled);
                Subject::Rollout { slot: proposal.slot, revision: row.id, previous }
            }
            Change::Retarget(it, Proposal { selector, priority, .. }) => {
                after.put(Assignment { selector: selector.clone(), priority, ..it.clone() });
                Subject::Other
            }
            Change::Remove(it) => {
                after.remove(it.id);
                Subject::Other
            }
            Change::Clear(it) => {
                after.put(Assignment { state: AssignmentState::Clearing, ..it.clone() });
                Subject::Clear(it.id)
            }
            Change::Pin(uid, revision) => {
                let pin = |revision| Override {
                    uid,
                    revision,
                    created_by: String::new(),
                    created_at: RunningTime(0),
                };
                after.pin(uid, revision.map(pin));
                revision.map_or(Subject::Other, |revision| Subject::Rollout {
                    slot: Slot::Config,
                    revision,
                    previous: None,
                })
            }
            Change::Labels(uids, change) => {
                let labels = |uid: &InstanceUid| before.labels(*uid).cloned().unwrap_or_default();
                after.label(uids.iter().filter_map(|uid| Some((*uid, change.apply(&labels(uid)).ok()?))));
                Subject::Other
            }
            Change::Secret(name, value) => {
                after =
                    self.with_secret(before, name.into(), value.to_owned().into(), String::new()).await?.1;
                Subject::Other
            }
        };
        after.load_revisions(&self.store).await?;
        Ok(Some((after, subject)))
    }

    /// The agents whose configuration a change may alter, connected ones first.
    async fn concerned_agents(&self, plan: &Plan, change: Change<'_>) -> Result<Vec<Affected>, StoreError> {
        let scopes = match change {
            Change::Rollout(proposal, ..) | Change::Upgrade(proposal, ..) | Change::Draft(proposal, _) => {
                vec![controlled(plan, proposal)]
            }
            Change::Retarget(it, proposal) => vec![controlled(plan, proposal), controlled(plan, it.into())],
            Change::Remove(it) | Change::Clear(it) => vec![controlled(plan, it.into())],
            Change::Labels(..) | Change::Secret(..) if plan.is_empty() => Vec::new(),
            Change::Pin(uid, _) | Change::Labels(&[uid], _) => vec![Scope::Agent(uid)],
            Change::Labels(..) | Change::Secret(..) => vec![Scope::All],
        };
        let (mut agents, mut seen) = (Vec::new(), HashSet::new());
        for scope in scopes {
            let found = self.store.affected_agents(scope, bridge::selectors(), true).await?;
            agents.extend(found.into_iter().filter(|agent| seen.insert(agent.uid)));
        }
        if let Change::Labels(uids, _) = change {
            let labelled: HashSet<_> = uids.iter().collect();
            agents.retain(|agent| labelled.contains(&agent.uid));
        }
        Ok(agents)
    }

    /// The agents that an assignment controls, and would not with another selector or priority.
    pub async fn leaving(
        &self,
        assignment: &Assignment,
        proposal: Proposal<'_>,
    ) -> Result<Vec<Affected>, StoreError> {
        if (&assignment.selector, assignment.priority) == (proposal.selector, proposal.priority) {
            return Ok(Vec::new());
        }
        let plan = self.plan();
        let staying = self.store.affected_agents(controlled(&plan, proposal), Vec::new(), true).await?;
        let staying: HashSet<_> = staying.into_iter().map(|agent| agent.uid).collect();
        let mut agents =
            self.store.affected_agents(controlled(&plan, assignment.into()), Vec::new(), true).await?;
        agents.retain(|agent| !staying.contains(&agent.uid));
        Ok(agents)
    }

    /// The agents among these that would lose queued data by restarting, each with its losses.
    pub async fn restart_losses(&self, uids: &[InstanceUid]) -> Vec<(InstanceUid, Vec<Effect>)> {
        let backlogs = self.backlogs().await;
        let losses = |uid: &InstanceUid| {
            let backlogs = backlogs.get(uid)?;
            let outline = self.ledger.lock().outline(*uid).unwrap_or_default();
            let lost = lost_queues(&outline, &outline, backlogs);
            (!lost.is_empty()).then_some((*uid, lost))
        };
        uids.iter().filter_map(losses).collect()
    }

    /// The agents on any server with queues that do not drain.
    async fn backlogs(&self) -> HashMap<InstanceUid, Vec<Backlog>> {
        let remote = self.peers.call_reachable::<Vec<(Uid, Vec<Backlog>)>>(route::BACKLOGS, &()).await;
        remote.into_iter().flatten().chain(self.local_backlogs()).map(|(uid, all)| (uid.0, all)).collect()
    }

    /// Stores the effects that the caller `confirms`, and lets held agents go on. Call it after the change: a failure
    /// then leaves a hold, and no confirmation without its change.
    pub async fn confirm(
        &self,
        server: &Server<Endpoint>,
        mut all: Vec<(Confirmed, BTreeSet<Effect>)>,
        confirms: impl Fn(&str) -> bool + Send,
    ) -> Result<(), StoreError> {
        for (subject, effects) in &mut all {
            let known = self.ledger.lock().confirmed(*subject);
            effects.retain(|effect| known.contains(effect) || confirms(&effect.id()));
            // A retry does not show the effects on agents that already have the revision.
            effects.extend(known.into_iter().filter(|_| matches!(subject, Confirmed::Rollout(..))));
        }
        all.retain(|(subject, effects)| !self.ledger.lock().confirmed(*subject).iter().eq(effects));
        if !all.is_empty() {
            self.ledger.confirm(&self.store, &self.peers, all).await?;
            self.offer_to_held(server).await;
        }
        Ok(())
    }

    /// The effects that an agent is held for.
    pub fn held_for(&self, uid: InstanceUid) -> Vec<Effect> {
        self.ledger.lock().open(uid)
    }

    /// What agents would lose by their offers, judged by the effective configurations that they report. For agents whose
    /// stored outlines are outdated, as after a restore. It includes what local files provide.
    pub async fn reported_losses(&self, uids: Vec<InstanceUid>) -> Result<Vec<Effect>, StoreError> {
        let (plan, effective) = (self.plan().finished(), self.effective_outlines(uids.clone()).await?);
        let mut losses = BTreeSet::new();
        for (uid, stored) in self.stored_agents(uids).await? {
            if let Some((current, next)) = effective.get(&uid).zip(stored.stack(&plan).outline(&plan)) {
                losses.extend(effects(current, &next));
            }
        }
        losses.retain(|it| !matches!(it, Effect::InvalidMerge(_) | Effect::Undefined(_)));
        Ok(losses.into_iter().collect())
    }

    /// Confirms these effects for held agents. Returns `false`, and confirms nothing, if one is an invalid
    /// merge that lacks something that this server provided.
    pub async fn release_held(
        &self,
        server: &Server<Endpoint>,
        uids: Vec<InstanceUid>,
        shown: &[Effect],
    ) -> Result<bool, StoreError> {
        self.ledger.load(&self.store, Some(uids.clone())).await?;
        let (plan, mut released) = (self.plan(), Vec::new());
        for (uid, stored) in self.stored_agents(uids).await? {
            let next = stored.stack(&plan).outline(&plan).unwrap_or_default();
            let mut ledger = self.ledger.lock();
            let current = ledger.outline(uid).unwrap_or_default();
            let mut effects = [ledger.effects(&current, &next), ledger.open(uid)].concat();
            effects.retain(|effect| shown.contains(effect));
            if effects.iter().any(|it| matches!(it, Effect::InvalidMerge(_)) && it.takes_from(&current)) {
                return Ok(false);
            }
            effects.extend(ledger.confirmed(Confirmed::Agent(uid)));
            released.push((Confirmed::Agent(uid), effects.into_iter().collect()));
        }
        self.confirm(server, released, |_| true).await.map(|()| true)
    }
}
