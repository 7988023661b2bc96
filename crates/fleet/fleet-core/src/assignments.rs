//! Operator changes to assignments, overrides and labels. Each is persisted, then applied to the plan, then pushed to
//! agents.

mod history;
mod pairing;

use std::collections::HashSet;

use fleet_model::assignment::actions::Action;
use fleet_model::assignment::recovery::{Answer, Recovery};
use fleet_model::assignment::rollout::batch_size;
use fleet_model::assignment::{ApprovalState, Fault, FaultKind, SlotContent, Strategy};
use fleet_model::finding::Review;
use fleet_model::{Assignment, AssignmentState, ConfigState, Grant, Slot};
use fleet_plan::Plan;
use fleet_store::{AssignmentChange, LabelReport, LabelTarget, Override};
use model::{AssignmentId, ConfigId, LabelChange, Labels, RevisionId, Selector};
use opamp_proto::InstanceUid;
use opamp_server::Server;
use serde_json::{Value, json};
use server_base::clock;
use store::{ActorKind, AuditEntry, Expected, StoreError};

use super::preview::Proposal;
use crate::configs::Configs;
use crate::configs::error::{ChangeError, Refusal};
use crate::configs::live::live_agents;
use crate::configs::offers::{retry_package, retry_unanswered};
use crate::opamp::Endpoint;
use crate::peers::{Notice, Uid, route, wrap};

/// Parameters of a new rollout.
#[derive(Debug, Clone)]
pub struct NewRollout {
    pub config: ConfigId,
    pub slot: Slot,
    pub revision: RevisionId,
    pub selector: Selector,
    pub priority: i32,
    pub batch_percent: u8,
    pub strategy: Strategy,
    pub author: String,
}

impl Configs {
    /// Creates an assignment and starts its rollout.
    pub async fn assign(
        &self,
        server: &Server<Endpoint>,
        new: NewRollout,
        audit: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        let _guard = self.change_lock.lock().await;
        let plan = self.plan();
        self.require_secrets(&plan, new.revision).await?;
        let proposal = Proposal { id: None, slot: new.slot, selector: &new.selector, priority: new.priority };
        let eligible = self.eligible(proposal, new.revision).await?;
        let now = clock::now();
        let rollout_strategy = new.strategy.for_new_rollout();
        let mut assignment = Assignment {
            id: AssignmentId(0),
            config: new.config,
            slot: new.slot,
            selector: new.selector,
            priority: new.priority,
            state: AssignmentState::Rolling,
            settled: rollout_strategy.is_immediate(new.batch_percent).then_some(new.revision),
            target: Some(new.revision),
            batch_percent: new.batch_percent,
            rollout_percent: new.batch_percent,
            batch_size: batch_size(eligible, new.batch_percent),
            batches: 0,
            rollout_strategy,
            strategy: Strategy { accepted_drop: None, review: None, ..new.strategy },
            rollout_started: now,
            approval: ApprovalState::NotRequested,
            pause: None,
            pairing: None,
            created_by: new.author,
            created_at: now,
            updated_at: now,
            version: 1,
        };
        self.recovery_for(&audit).start_rollout(&mut assignment);
        let created = self.store.create_assignment(assignment, audit).await?;
        let mut next = Plan::clone(&plan);
        next.put(created.clone());
        self.commit_plan(server, next, created.id, Affected::AllAgents).await?;
        Ok(created)
    }

    /// Rolls an assignment out to another revision, which may be older. Agents that rejected this revision and rolled
    /// themselves back are offered it again.
    pub async fn set_revision(
        &self,
        server: &Server<Endpoint>,
        id: AssignmentId,
        versions: Expected,
        revision: RevisionId,
        (percent, strategy): (u8, Strategy),
        audit: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        let _guard = self.change_lock.lock().await;
        let plan = self.plan();
        let current = find(&plan, id, &versions)?;
        if !current.allows(Action::RollOut) {
            return Err(ChangeError::State(Refusal::Clearing));
        }
        self.require_secrets(&plan, revision).await?;
        let eligible = self.eligible(current.into(), revision).await?;
        let ran = self.replaced_working_revision(server, current, revision).await?;
        let is_immediate = strategy.is_immediate(percent);
        let now = clock::now();
        // Agents that already have the revision from an earlier attempt stay part of the rollout.
        let retained = || plan.grants(id).filter(|(_, grant)| grant.is_for(revision) && !is_immediate);
        let mut updated = Assignment {
            state: AssignmentState::Rolling,
            settled: if is_immediate { Some(revision) } else { current.settled },
            target: Some(revision),
            rollout_percent: percent,
            batch_size: batch_size(eligible, percent),
            batches: retained().map(|(_, grant)| grant.batch).max().unwrap_or(0),
            rollout_strategy: Strategy { record: None, ..strategy },
            rollout_started: now,
            approval: ApprovalState::NotRequested,
            pause: None,
            updated_at: now,
            ..current.clone()
        };
        self.recovery_for(&audit).start_rollout(&mut updated);
        updated.restart_review();
        let retried = self.agents_to_retry(server, &plan, current, revision).await?;
        // Their response deadline restarts, and a second failure counts.
        let retried_uids: HashSet<_> = retried.iter().collect();
        let mut renewed = Vec::new();
        let paired_at = plan.followers(current.slot).map(|(follower, _)| follower.updated_at).max();
        for (uid, grant) in retained() {
            // It now gets another revision with its build than the one that was compared.
            let is_outdated = paired_at.is_some_and(|at| at > grant.at);
            if is_outdated {
                updated.forget_findings();
            }
            if is_outdated || retried_uids.contains(&uid) || grant.has_open_failure() {
                let baseline =
                    grant.baseline.map(|it| if is_outdated { it.without_comparison() } else { it });
                renewed.push((uid, Grant { at: now, forgiven: false, failure: None, baseline, ..*grant }));
            }
        }
        let change = AssignmentChange {
            settle: is_immediate || plan.withdrawn.contains(&id),
            grant: renewed,
            revoke: obsolete_grants(&plan, current),
            ran,
            ..AssignmentChange::of(updated)
        };
        self.change_and_retry(server, &plan, change, &retried, audit).await
    }

    /// Asks the agents that could not remove a package to try again.
    pub async fn retry_removal(
        &self,
        server: &Server<Endpoint>,
        id: AssignmentId,
        versions: Expected,
        audit: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        let _guard = self.change_lock.lock().await;
        let plan = self.plan();
        let current = find(&plan, id, &versions)?;
        let Some(revision) = current.goal().filter(|_| current.allows(Action::Retry)) else {
            return Err(ChangeError::State(Refusal::Clearing));
        };
        let retried = self.agents_to_retry(server, &plan, current, revision).await?;
        let change = AssignmentChange::of(Assignment { updated_at: clock::now(), ..current.clone() });
        self.change_and_retry(server, &plan, change, &retried, audit).await
    }

    /// The agents that have rejected a revision or never answered it, and would not be offered it again by themselves.
    async fn agents_to_retry(
        &self,
        server: &Server<Endpoint>,
        plan: &Plan,
        assignment: &Assignment,
        revision: RevisionId,
    ) -> Result<Vec<InstanceUid>, StoreError> {
        let Assignment { id, slot, .. } = *assignment;
        let mut agents = Vec::new();
        // Another revision is a new offer, whose attempts start by themselves.
        if matches!(slot, Slot::Package(_)) || assignment.goal() == Some(revision) {
            let remote = self.peers.call_reachable::<Vec<Uid>>(route::RETRY, &(id, revision)).await;
            let remote = remote.into_iter().flatten().map(|uid| uid.0);
            agents.extend(remote.chain(self.retry_offers(server, id, revision)));
        }
        // A composed offer has its own hash, so only the placement tells which revision was rejected.
        if slot.is_config() && plan.has_stacks() {
            for (uid, placement) in self.store.slot_placements(slot, self.rejections.all()).await? {
                if placement.state == ConfigState::Failed && placement.is_for(id, revision) {
                    agents.push(uid);
                }
            }
        }
        if let Some(offer) = plan.revision(revision).and_then(|loaded| loaded.offer()) {
            agents.extend(self.rejections.agents(id, offer.hash()));
        }
        Ok(agents)
    }

    /// Updates an assignment's targeting or rollout settings.
    pub async fn amend(
        &self,
        server: &Server<Endpoint>,
        id: AssignmentId,
        versions: Expected,
        amend: impl FnOnce(&mut Assignment) + Send,
        audit: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        let _guard = self.change_lock.lock().await;
        let plan = self.plan();
        let mut updated = find(&plan, id, &versions)?.clone();
        amend(&mut updated);
        self.recovery_for(&audit).unfreeze(&mut updated);
        if updated.is_open() {
            let target = updated.target.unwrap_or(RevisionId(0));
            let eligible = self.eligible((&updated).into(), target).await?;
            updated.batch_size = batch_size(eligible, updated.rollout_percent);
        }
        updated.updated_at = clock::now();
        self.change(server, &plan, AssignmentChange::of(updated), audit).await
    }

    /// Pauses a rollout until an operator resumes it.
    pub async fn pause(
        &self,
        server: &Server<Endpoint>,
        id: AssignmentId,
        versions: Expected,
        reason: String,
        audit: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        let _guard = self.change_lock.lock().await;
        let plan = self.plan();
        let current = find(&plan, id, &versions)?;
        if !current.allows(Action::Pause) {
            return Err(ChangeError::State(Refusal::NotRolling));
        }
        let pause = Some(Fault { kind: FaultKind::Operator, agent: None, text: reason });
        let updated =
            Assignment { state: AssignmentState::Paused, pause, updated_at: clock::now(), ..current.clone() };
        self.change(server, &plan, AssignmentChange::of(updated), audit).await
    }

    /// Resumes a paused rollout. Existing faults do not pause it again.
    pub async fn resume(
        &self,
        server: &Server<Endpoint>,
        id: AssignmentId,
        versions: Expected,
        audit: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        let _guard = self.change_lock.lock().await;
        let plan = self.plan();
        let current = find(&plan, id, &versions)?;
        if !current.allows(Action::Resume) {
            return Err(ChangeError::State(Refusal::NotPaused));
        }
        let faulty_agents = self.faulty(server, &plan, current);
        let mut updated = Assignment {
            state: AssignmentState::Rolling,
            pause: None,
            updated_at: clock::now(),
            ..current.clone()
        };
        updated.rollout_strategy.review.iter_mut().for_each(Review::accept_all);
        self.recovery_for(&audit).unfreeze(&mut updated);
        self.change(
            server,
            &plan,
            AssignmentChange { ignore_failures: faulty_agents, ..AssignmentChange::of(updated) },
            audit,
        )
        .await
    }

    /// Lets a rollout that awaits approval release its next stage.
    pub async fn approve(
        &self,
        server: &Server<Endpoint>,
        id: AssignmentId,
        versions: Expected,
        audit: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        let _guard = self.change_lock.lock().await;
        let plan = self.plan();
        let current = find(&plan, id, &versions)?;
        if !current.allows(Action::Approve) {
            return Err(ChangeError::State(Refusal::NotAwaitingApproval));
        }
        let mut updated =
            Assignment { approval: ApprovalState::Approved, updated_at: clock::now(), ..current.clone() };
        self.recovery_for(&audit).unfreeze(&mut updated);
        self.change(server, &plan, AssignmentChange::of(updated), audit).await
    }

    /// Aborts a rollout. Agents that have the new revision keep it, and no others are released.
    pub async fn abort(
        &self,
        server: &Server<Endpoint>,
        id: AssignmentId,
        versions: Expected,
        reason: String,
        audit: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        let _guard = self.change_lock.lock().await;
        let plan = self.plan();
        let current = find(&plan, id, &versions)?;
        if !current.allows(Action::Abort) {
            return Err(ChangeError::State(Refusal::NoRollout));
        }
        let state = AssignmentState::Aborted;
        let updated_at = clock::now();
        // Keep the original fault, which is more informative than the abort.
        let pause = Some(match current.pause.clone().filter(|fault| fault.kind != FaultKind::Operator) {
            Some(fault) => Fault { text: format!("{}; then: {reason}", fault.text), ..fault },
            None => Fault { kind: FaultKind::Operator, agent: None, text: reason },
        });
        let updated = Assignment { state, pause, updated_at, ..current.clone() };
        self.change(server, &plan, AssignmentChange::of(updated), audit).await
    }

    /// Removes an assignment. With `clear`, its agents are first offered the empty configuration. Otherwise they keep
    /// what they run.
    pub async fn unassign(
        &self,
        server: &Server<Endpoint>,
        id: AssignmentId,
        versions: Expected,
        clear: bool,
        audit: AuditEntry,
    ) -> Result<(), ChangeError> {
        let guard = self.change_lock.lock().await;
        let plan = self.plan();
        let current = find(&plan, id, &versions)?;
        // The value's other rollouts would take over the agents of this one.
        if let Some(secret) = plan.staged_by(current) {
            drop(guard);
            return self.unstage_secret(server, secret, audit).await;
        }
        if clear && current.state != AssignmentState::Clearing && !current.allows(Action::Clear) {
            return Err(ChangeError::State(Refusal::CannotWithdraw));
        }
        if clear {
            let state = AssignmentState::Clearing;
            let updated_at = clock::now();
            let mut updated = Assignment { state, pause: None, updated_at, ..current.clone() };
            let recovery = self.recovery_for(&audit);
            recovery.unfreeze(&mut updated);
            // Taking a layer off an agent would also send it the database's base.
            if !current.slot.is_layer() {
                recovery.set_answer(&mut updated, Answer::AtOnce);
            }
            // A withdrawn assignment has no configuration left to clear.
            let change =
                AssignmentChange { settle: plan.withdrawn.contains(&id), ..AssignmentChange::of(updated) };
            self.change(server, &plan, change, audit).await?;
            return Ok(());
        }
        if is_merged_layer(&plan, current) {
            return Err(ChangeError::State(Refusal::LayerInUse));
        }
        self.store.delete_assignment(id, audit.with(Some(audit_json(&plan, current)), None)).await?;
        let mut next = Plan::clone(&plan);
        next.remove(id);
        self.commit_plan(server, next, id, Affected::AllAgents).await?;
        Ok(())
    }

    /// Records what happens to an assignment's agents that differ from a database that lost changes.
    pub async fn answer(
        &self,
        server: &Server<Endpoint>,
        id: AssignmentId,
        answer: Answer,
        audit: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        let _guard = self.change_lock.lock().await;
        let plan = self.plan();
        let mut updated = plan.assignment(id).ok_or(ChangeError::Unknown(id))?.clone();
        self.recovery_for(&audit).set_answer(&mut updated, answer);
        updated.updated_at = clock::now();
        self.change(server, &plan, AssignmentChange::of(updated), audit).await
    }

    /// The loss and the freeze that a change can answer. An unattended actor answers neither.
    fn recovery_for(&self, audit: &AuditEntry) -> Recovery {
        if audit.actor.kind == ActorKind::System { Recovery::default() } else { self.recovery() }
    }

    /// Drops a removed agent's pin from the plan. The stored pin was deleted with its row.
    pub(crate) async fn forget_pin(&self, uid: InstanceUid) {
        let _guard = self.change_lock.lock().await;
        let mut next = Plan::clone(&self.plan());
        next.pin(uid, None);
        self.set_plan(next);
    }

    /// Pins an agent to a revision, or unpins it. Returns `false` if there was no pin to remove.
    pub async fn pin(
        &self,
        server: &Server<Endpoint>,
        uid: InstanceUid,
        pin: Option<Override>,
        audit: AuditEntry,
    ) -> Result<bool, ChangeError> {
        let _guard = self.change_lock.lock().await;
        let was_pinned = match &pin {
            Some(pin) => {
                self.require_secrets(&self.plan(), pin.revision).await?;
                self.store.set_override(pin.clone(), audit).await?;
                self.rejections.set(uid, None);
                self.peers.publish(Notice::Retry(Slot::Config, vec![Uid(uid)]));
                true
            }
            None => self.store.remove_override(uid, audit).await?,
        };
        let mut next = Plan::clone(&self.plan());
        next.pin(uid, pin);
        next.load_revisions(&self.store).await?;
        self.set_plan(next);
        self.reevaluate_agents(server, &[uid]);
        Ok(was_pinned)
    }

    /// Changes agents' labels and re-evaluates their assignments.
    pub async fn label(
        &self,
        server: &Server<Endpoint>,
        target: LabelTarget,
        change: LabelChange,
        entry: AuditEntry,
    ) -> Result<LabelReport, StoreError> {
        let _guard = self.change_lock.lock().await;
        let report = self.store.label_agents(target, change, entry).await?;
        if !report.changed.is_empty() {
            let uids: Vec<_> = report.changed.iter().map(|(uid, _)| *uid).collect();
            let mut next = Plan::clone(&self.plan());
            next.label(report.changed.iter().cloned());
            self.set_plan(next);
            self.reevaluate_agents(server, &uids);
        }
        Ok(report)
    }

    /// Drops the labels and rejections of removed agents.
    pub(crate) async fn forget_labels(&self, uids: &[InstanceUid]) {
        let _guard = self.change_lock.lock().await;
        uids.iter().for_each(|uid| self.rejections.set(*uid, None));
        if let Err(error) = self.ledger.forget(&self.store, uids).await {
            tracing::warn!(error = %server_base::error_chain(&error), "cannot store what forgotten agents run");
        }
        if self.plan().has_labels(uids) {
            let mut next = Plan::clone(&self.plan());
            next.label(uids.iter().map(|uid| (*uid, Labels::new())));
            self.set_plan(next);
        }
    }

    /// Persists an assignment change and applies it to the plan.
    async fn change(
        &self,
        server: &Server<Endpoint>,
        plan: &Plan,
        change: AssignmentChange,
        audit: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        self.change_and_retry(server, plan, change, &[], audit).await
    }

    /// Like `change`, but clears the rejections of `retried` before the rollout can see them and pause again.
    async fn change_and_retry(
        &self,
        server: &Server<Endpoint>,
        plan: &Plan,
        change: AssignmentChange,
        retried: &[InstanceUid],
        audit: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        let mut next = Plan::clone(plan);
        next.put(change.assignment.clone());
        next.load_revisions(&self.store).await?;
        let before = plan.assignment(change.assignment.id).map(|current| audit_json(plan, current));
        let entry = audit.with(before, Some(audit_json(&next, &change.assignment)));
        let changed =
            self.store.change_assignment(change.clone(), entry).await?.ok_or(ChangeError::Conflict)?;
        self.clear_failures(server, changed.slot, retried);
        if !retried.is_empty() {
            self.peers.publish(Notice::Retry(changed.slot, wrap(retried.iter().copied())));
        }
        next.apply(&change, changed.clone());
        let has_same_agents = plan
            .assignment(changed.id)
            .is_some_and(|before| before.selector == changed.selector && before.priority == changed.priority);
        let affected = if has_same_agents { Affected::AssignedAgents } else { Affected::AllAgents };
        self.commit_plan(server, next, changed.id, affected).await?;
        Ok(changed)
    }

    /// Lets agents that failed try again.
    pub(crate) fn clear_failures(&self, server: &Server<Endpoint>, slot: Slot, uids: &[InstanceUid]) {
        if slot.is_config() {
            uids.iter().for_each(|uid| self.rejections.set(*uid, None));
        }
        // An agent that still reports its failure gets another fault here, which belongs to the old attempt too.
        self.reevaluate_agents(server, uids);
        for uid in uids {
            for mut all in [self.updates(), server_base::lock(&self.relay.updates)] {
                all.entry((*uid, slot)).and_modify(|update| update.fault = None);
            }
        }
    }

    /// Offers a revision again to this server's agents that failed to install it or never answered, and returns them.
    pub(crate) fn retry_offers(
        &self,
        server: &Server<Endpoint>,
        id: AssignmentId,
        revision: RevisionId,
    ) -> Vec<InstanceUid> {
        let plan = self.plan();
        let failed = live_agents(server)
            .into_iter()
            .filter(|agent| retry_package(agent, &plan, id, revision) || retry_unanswered(agent, id));
        failed.map(|agent| agent.instance_uid()).collect()
    }

    async fn commit_plan(
        &self,
        server: &Server<Endpoint>,
        mut next: Plan,
        id: AssignmentId,
        affected: Affected,
    ) -> Result<(), StoreError> {
        next.load_revisions(&self.store).await?;
        let affected = if next.withdrawn == self.plan().withdrawn { affected } else { Affected::AllAgents };
        self.set_plan(next);
        self.hub.assignments_changed([id]);
        match affected {
            Affected::AllAgents => Self::decide_all(server).await,
            Affected::AssignedAgents => Self::refresh_all(server, id).await,
        }
        Ok(())
    }

    fn reevaluate_agents(&self, server: &Server<Endpoint>, uids: &[InstanceUid]) {
        for agent in uids.iter().filter_map(|uid| server.agents().get(*uid)) {
            self.reevaluate(&agent);
        }
        self.wake.notify_one();
    }
}

/// Whether deleting an assignment would remove a layer from agents. A Bridge keeps resources that an offer omits.
fn is_merged_layer(plan: &Plan, assignment: &Assignment) -> bool {
    if !assignment.slot.is_layer() || assignment.state == AssignmentState::Clearing {
        return false;
    }
    let has_delivered = assignment.settled.is_some()
        || plan.grants(assignment.id).any(|(_, grant)| grant.content().revision().is_some());
    let contents = assignment.goal().and_then(|id| plan.contents(id));
    let is_for_collectors = contents.is_none_or(|contents| contents.rejection_reason(false).is_none());
    has_delivered && is_for_collectors
}

/// The agents that were rolled back to the settled revision, which they also get without a grant.
fn obsolete_grants(plan: &Plan, assignment: &Assignment) -> Vec<InstanceUid> {
    let settled = assignment.settled.map_or(SlotContent::Unknown, SlotContent::Revision);
    let obsolete =
        plan.grants(assignment.id).filter(|(_, grant)| grant.reverted && grant.previous == settled);
    obsolete.map(|(uid, _)| uid).collect()
}

/// Returns an assignment's representation in the audit log.
pub(super) fn audit_json(plan: &Plan, assignment: &Assignment) -> Value {
    let number = |id: Option<RevisionId>| id.and_then(|id| plan.revision(id)).map(|known| known.number);
    let mut json = json!({
        "selector": assignment.selector.to_string(),
        "priority": assignment.priority,
        "state": assignment.state.as_str(),
        "revision": number(assignment.goal()),
        "settled_revision": number(assignment.settled),
        "batch_percent": assignment.batch_percent,
        "rollout_batch_percent": assignment.rollout_percent,
        "strategy": fleet_api::strategy::with_defaults(&assignment.rollout_strategy, assignment.rollout_percent),
        "pause": assignment.pause.as_ref().map(|fault| json!({
            "kind": fault.kind.as_str(),
            "agent": fault.agent.map(|uid| uid.to_string()),
            "text": fault.text,
        })),
    });
    if let Some(review) =
        assignment.rollout_strategy.review.as_ref().filter(|review| !review.findings.is_empty())
    {
        json["findings"] = json!(fleet_api::strategy::findings(review));
    }
    if let Some(pairing) = assignment.active_pairing() {
        let revisions: Vec<_> = pairing.pairs.iter().map(|pair| number(Some(pair.revision))).collect();
        json["paired_revisions"] = json!(revisions);
    }
    if let Some(drop) = assignment.rollout_strategy.accepted_drop {
        json["accepted_drop"] = json!(drop.by_signal());
    }
    json
}

/// The agents affected by an assignment change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Affected {
    /// All agents, because the set of matching agents changed.
    AllAgents,
    /// Only the agents that the assignment already controls.
    AssignedAgents,
}

fn find<'p>(plan: &'p Plan, id: AssignmentId, versions: &Expected) -> Result<&'p Assignment, ChangeError> {
    let found = plan.assignment(id).ok_or(ChangeError::Unknown(id))?;
    versions.check(found.version, "the assignment").map_err(|_| ChangeError::Conflict)?;
    Ok(found)
}
