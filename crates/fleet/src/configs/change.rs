//! What operators do with assignments, overrides and labels: written durably, then taken into the plan, then told to
//! the agents.

use std::collections::HashSet;

use model::assignment::{ApprovalState, Fault, FaultKind, Given, Strategy, rollout::batch_size};
use model::{
    Assignment, AssignmentId, AssignmentState, ConfigId, ConfigState, Grant, LabelChange, Labels, RevisionId,
    Selector, Slot,
};
use opamp_proto::InstanceUid;
use opamp_server::Server;
use serde_json::{Value, json};
use server_base::clock;
use server_base::secrets::SealError;
use store::{AssignmentChange, AuditEntry, Expected, LabelReport, LabelTarget, Override, StoreError};

use super::live::live;
use super::offers::retry_package;
use super::preview::Proposal;
use super::{Configs, Plan};
use crate::opamp::Endpoint;
use crate::peers::{Notice, Uid, route, wrap};

/// Why an operator's change was not made.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChangeError {
    /// The database did not take it.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// There is no such assignment.
    #[error("there is no assignment {0}")]
    Unknown(AssignmentId),
    /// It was changed since the caller looked.
    #[error("the assignment was modified concurrently; reload it and retry")]
    Meanwhile,
    /// The assignment is in a state in which this makes no sense.
    #[error("{0}")]
    State(&'static str),
    /// A secret is missing, unusable or still in use.
    #[error("{0}")]
    Secret(String),
    /// A secret cannot be sealed.
    #[error(transparent)]
    Seal(#[from] SealError),
}

/// What is to be rolled out.
#[derive(Debug, Clone)]
pub(crate) struct NewRollout {
    pub(crate) config: ConfigId,
    pub(crate) slot: Slot,
    pub(crate) revision: RevisionId,
    pub(crate) selector: Selector,
    pub(crate) priority: i32,
    pub(crate) batch_percent: u8,
    pub(crate) strategy: Strategy,
    pub(crate) author: String,
}

impl Configs {
    /// Assigns a revision to agents that nobody assigned this way before: a rollout begins.
    pub(crate) async fn assign(
        &self,
        server: &Server<Endpoint>,
        new: NewRollout,
        by: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        let _changing = self.changing.lock().await;
        let plan = self.plan();
        self.require_secrets(&plan, new.revision).await?;
        let proposal = Proposal { id: None, slot: new.slot, selector: &new.selector, priority: new.priority };
        let eligible = self.eligible(proposal, new.revision).await?;
        let now = clock::now();
        let made = self
            .store
            .create_assignment(
                Assignment {
                    id: AssignmentId(0),
                    config: new.config,
                    slot: new.slot,
                    selector: new.selector,
                    priority: new.priority,
                    state: AssignmentState::Rolling,
                    settled: new.strategy.is_at_once(new.batch_percent).then_some(new.revision),
                    target: Some(new.revision),
                    batch_percent: new.batch_percent,
                    rollout_percent: new.batch_percent,
                    batch_size: batch_size(eligible, new.batch_percent),
                    batches: 0,
                    rollout_strategy: new.strategy.clone(),
                    strategy: new.strategy,
                    rollout_started: now,
                    approval: ApprovalState::NotAsked,
                    pause: None,
                    created_by: new.author,
                    created_at: now,
                    updated_at: now,
                    version: 1,
                },
                by,
            )
            .await?;
        let mut next = Plan::clone(&plan);
        next.put(made.clone());
        self.take_over(server, next, made.id, Reach::Everybody).await?;
        Ok(made)
    }

    /// Brings an assignment to another revision, an older one too. Agents that rejected this revision and rolled
    /// themselves back are offered it again.
    pub(crate) async fn set_revision(
        &self,
        server: &Server<Endpoint>,
        id: AssignmentId,
        versions: Expected,
        revision: RevisionId,
        (percent, strategy): (u8, Strategy),
        by: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        let _changing = self.changing.lock().await;
        let plan = self.plan();
        let from = find(&plan, id, &versions)?;
        if from.state == AssignmentState::Clearing {
            return Err(ChangeError::State("the assignment is being cleared; create a new one"));
        }
        self.require_secrets(&plan, revision).await?;
        let eligible = self.eligible(from.into(), revision).await?;
        let (at_once, now) = (strategy.is_at_once(percent), clock::now());
        // Agents that already have the revision from an earlier attempt stay part of the rollout.
        let kept = || plan.grants(id).filter(|(_, grant)| grant.is_for(revision) && !at_once);
        let to = Assignment {
            state: AssignmentState::Rolling,
            settled: if at_once { Some(revision) } else { from.settled },
            target: Some(revision),
            rollout_percent: percent,
            batch_size: batch_size(eligible, percent),
            batches: kept().map(|(_, grant)| grant.batch).max().unwrap_or(0),
            rollout_strategy: strategy,
            rollout_started: now,
            approval: ApprovalState::NotAsked,
            pause: None,
            updated_at: now,
            ..from.clone()
        };
        let retried: Vec<_> = match plan.revision(revision).and_then(|known| known.offer()) {
            // An offer of several parts has a hash of its own.
            offer if from.slot.is_config() && plan.has_stacks() => {
                let places = self.store.slot_places(from.slot, self.rejections.all()).await?;
                let failed = places.into_iter().filter(|(_, it)| {
                    (it.state, it.assignment, it.revision) == (ConfigState::Failed, Some(id), Some(revision))
                });
                let plain = offer.map(|offer| self.rejections.agents(id, offer.hash())).unwrap_or_default();
                failed.map(|(uid, _)| uid).chain(plain).collect()
            }
            Some(offer) => self.rejections.agents(id, offer.hash()),
            None if matches!(from.slot, Slot::Package(_)) => {
                let remote = self.peers.ask::<Vec<Uid>>(route::RETRY, &(id, revision)).await;
                let remote = remote.into_iter().flatten().map(|uid| uid.0);
                remote.chain(self.retry_packages(server, id, revision)).collect()
            }
            None => Vec::new(),
        };
        // Their time to answer starts again, and a second failure counts.
        let again: HashSet<_> = retried.iter().collect();
        let renewed =
            kept().filter(|(uid, grant)| again.contains(uid) || (grant.failure.is_some() && !grant.forgiven));
        let grant =
            renewed.map(|(uid, grant)| (uid, Grant { at: now, forgiven: false, failure: None, ..*grant }));
        // A grant that was rolled back to the settled revision says nothing any more.
        let is_spent = |grant: &Grant| grant.previous == from.settled.map_or(Given::Unknown, Given::Revision);
        let revoke =
            plan.grants(id).filter(|(_, grant)| grant.reverted && is_spent(grant)).map(|(uid, _)| uid);
        let (grant, revoke) = (grant.collect(), revoke.collect());
        let change = AssignmentChange {
            settle: at_once || plan.withdrawn.contains(&id),
            grant,
            revoke,
            ..AssignmentChange::of(to)
        };
        self.change_and_retry(server, &plan, change, &retried, by).await
    }

    /// Changes to whom an assignment applies, or how it goes on.
    pub(crate) async fn amend(
        &self,
        server: &Server<Endpoint>,
        id: AssignmentId,
        versions: Expected,
        amend: impl FnOnce(&mut Assignment) + Send,
        by: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        let _changing = self.changing.lock().await;
        let plan = self.plan();
        let mut to = find(&plan, id, &versions)?.clone();
        amend(&mut to);
        if to.state == AssignmentState::Rolling || to.state == AssignmentState::Paused {
            let target = to.target.unwrap_or(RevisionId(0));
            let eligible = self.eligible((&to).into(), target).await?;
            to.batch_size = batch_size(eligible, to.rollout_percent);
        }
        to.updated_at = clock::now();
        self.change(server, &plan, AssignmentChange::of(to), by).await
    }

    /// Stops a rollout until somebody resumes it.
    pub(crate) async fn pause(
        &self,
        server: &Server<Endpoint>,
        id: AssignmentId,
        versions: Expected,
        reason: String,
        by: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        let _changing = self.changing.lock().await;
        let plan = self.plan();
        let from = find(&plan, id, &versions)?;
        if from.state != AssignmentState::Rolling {
            return Err(ChangeError::State("only a rollout in progress can be paused"));
        }
        let pause = Some(Fault { kind: FaultKind::Operator, agent: None, text: reason });
        let to =
            Assignment { state: AssignmentState::Paused, pause, updated_at: clock::now(), ..from.clone() };
        self.change(server, &plan, AssignmentChange::of(to), by).await
    }

    /// Goes on with a rollout that is paused. Faults that were seen so far do not stop it again.
    pub(crate) async fn resume(
        &self,
        server: &Server<Endpoint>,
        id: AssignmentId,
        versions: Expected,
        by: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        let _changing = self.changing.lock().await;
        let plan = self.plan();
        let from = find(&plan, id, &versions)?;
        if from.state != AssignmentState::Paused {
            return Err(ChangeError::State("only a paused rollout can be resumed"));
        }
        let forgive = self.faulty(server, &plan, from);
        let to = Assignment {
            state: AssignmentState::Rolling,
            pause: None,
            updated_at: clock::now(),
            ..from.clone()
        };
        self.change(server, &plan, AssignmentChange { forgive, ..AssignmentChange::of(to) }, by).await
    }

    /// Lets a rollout that awaits approval release its next stage.
    pub(crate) async fn approve(
        &self,
        server: &Server<Endpoint>,
        id: AssignmentId,
        versions: Expected,
        by: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        let _changing = self.changing.lock().await;
        let plan = self.plan();
        let from = find(&plan, id, &versions)?;
        if (from.state, from.approval) != (AssignmentState::Rolling, ApprovalState::Pending) {
            return Err(ChangeError::State("the rollout is not awaiting approval"));
        }
        let to = Assignment { approval: ApprovalState::Given, updated_at: clock::now(), ..from.clone() };
        self.change(server, &plan, AssignmentChange::of(to), by).await
    }

    /// Ends a rollout where it is: who has the new revision keeps it, nobody else gets it.
    pub(crate) async fn abort(
        &self,
        server: &Server<Endpoint>,
        id: AssignmentId,
        versions: Expected,
        reason: String,
        by: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        let _changing = self.changing.lock().await;
        let plan = self.plan();
        let from = find(&plan, id, &versions)?;
        if !matches!(from.state, AssignmentState::Rolling | AssignmentState::Paused) {
            return Err(ChangeError::State("no rollout is in progress"));
        }
        let (state, updated_at) = (AssignmentState::Aborted, clock::now());
        // What stopped it before is worth more than that it was stopped.
        let pause = Some(match from.pause.clone().filter(|fault| fault.kind != FaultKind::Operator) {
            Some(fault) => Fault { text: format!("{}; then: {reason}", fault.text), ..fault },
            None => Fault { kind: FaultKind::Operator, agent: None, text: reason },
        });
        let to = Assignment { state, pause, updated_at, ..from.clone() };
        self.change(server, &plan, AssignmentChange::of(to), by).await
    }

    /// Takes an assignment away. With `clear` its agents are offered the empty configuration first; without, they
    /// run on.
    pub(crate) async fn unassign(
        &self,
        server: &Server<Endpoint>,
        id: AssignmentId,
        versions: Expected,
        clear: bool,
        by: AuditEntry,
    ) -> Result<(), ChangeError> {
        let _changing = self.changing.lock().await;
        let plan = self.plan();
        let from = find(&plan, id, &versions)?;
        if clear && matches!(from.slot, Slot::Opamp | Slot::Other) {
            return Err(ChangeError::State(
                "OpAMP cannot withdraw these connection settings; roll out other settings, or remove the assignment without clearing",
            ));
        }
        if clear {
            let (state, updated_at) = (AssignmentState::Clearing, clock::now());
            let to = Assignment { state, pause: None, updated_at, ..from.clone() };
            // A withdrawn assignment has given nothing that it could take back.
            let change =
                AssignmentChange { settle: plan.withdrawn.contains(&id), ..AssignmentChange::of(to) };
            self.change(server, &plan, change, by).await?;
            return Ok(());
        }
        if is_merged_layer(&plan, from) {
            return Err(ChangeError::State(
                "agents cannot keep a layer without its assignment; remove it with --clear, which takes it off them",
            ));
        }
        self.store.delete_assignment(id, by.with(Some(told(&plan, from)), None)).await?;
        let mut next = Plan::clone(&plan);
        next.remove(id);
        self.take_over(server, next, id, Reach::Everybody).await?;
        Ok(())
    }

    /// An agent was forgotten: what it alone was given went with its row.
    pub(crate) async fn forgotten(&self, uid: InstanceUid) {
        let _changing = self.changing.lock().await;
        let mut next = Plan::clone(&self.plan());
        next.pin(uid, None);
        self.set_plan(next);
    }

    /// Pins an agent to a revision, or lets it go; whether anything was there to let go.
    pub(crate) async fn pin(
        &self,
        server: &Server<Endpoint>,
        uid: InstanceUid,
        to: Option<Override>,
        by: AuditEntry,
    ) -> Result<bool, ChangeError> {
        let _changing = self.changing.lock().await;
        let was_pinned = match &to {
            Some(to) => {
                self.require_secrets(&self.plan(), to.revision).await?;
                self.store.set_override(to.clone(), by).await?;
                self.rejections.set(uid, None);
                self.peers.publish(Notice::Retry(Slot::Config, vec![Uid(uid)]));
                true
            }
            None => self.store.remove_override(uid, by).await?,
        };
        let mut next = Plan::clone(&self.plan());
        next.pin(uid, to);
        next.learn(&self.store).await?;
        self.set_plan(next);
        self.decide_some(server, &[uid]);
        Ok(was_pinned)
    }

    /// Changes labels of agents, and what follows for them.
    pub(crate) async fn label(
        &self,
        server: &Server<Endpoint>,
        target: LabelTarget,
        change: LabelChange,
        entry: AuditEntry,
    ) -> Result<LabelReport, StoreError> {
        let _changing = self.changing.lock().await;
        let report = self.store.label_agents(target, change, entry).await?;
        if !report.changed.is_empty() {
            let uids: Vec<_> = report.changed.iter().map(|(uid, _)| *uid).collect();
            let mut next = Plan::clone(&self.plan());
            next.label(report.changed.iter().cloned());
            self.set_plan(next);
            self.decide_some(server, &uids);
        }
        Ok(report)
    }

    /// Agents were forgotten, and their labels and rejections with them.
    pub(crate) async fn forget_labels(&self, uids: &[InstanceUid]) {
        let _changing = self.changing.lock().await;
        uids.iter().for_each(|uid| self.rejections.set(*uid, None));
        if self.plan().has_labels(uids) {
            let mut next = Plan::clone(&self.plan());
            next.label(uids.iter().map(|uid| (*uid, Labels::new())));
            self.set_plan(next);
        }
    }

    /// Writes a change of an assignment and takes it over.
    async fn change(
        &self,
        server: &Server<Endpoint>,
        plan: &Plan,
        change: AssignmentChange,
        by: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        self.change_and_retry(server, plan, change, &[], by).await
    }

    /// The same, and clears the rejections of `retried` before the rollout can see them and pause again.
    async fn change_and_retry(
        &self,
        server: &Server<Endpoint>,
        plan: &Plan,
        change: AssignmentChange,
        retried: &[InstanceUid],
        by: AuditEntry,
    ) -> Result<Assignment, ChangeError> {
        let mut next = Plan::clone(plan);
        next.put(change.assignment.clone());
        next.learn(&self.store).await?;
        let before = plan.assignment(change.assignment.id).map(|from| told(plan, from));
        let entry = by.with(before, Some(told(&next, &change.assignment)));
        let changed =
            self.store.change_assignment(change.clone(), entry).await?.ok_or(ChangeError::Meanwhile)?;
        self.clear_failures(server, changed.slot, retried);
        if !retried.is_empty() {
            self.peers.publish(Notice::Retry(changed.slot, wrap(retried.iter().copied())));
        }
        next.apply(&change, changed.clone());
        let before = plan.assignment(changed.id).map(|one| (&one.selector, one.priority));
        let reach = match before == Some((&changed.selector, changed.priority)) {
            true => Reach::ItsOwn,
            false => Reach::Everybody,
        };
        self.take_over(server, next, changed.id, reach).await?;
        Ok(changed)
    }

    /// Lets agents that failed try again.
    pub(crate) fn clear_failures(&self, server: &Server<Endpoint>, slot: Slot, uids: &[InstanceUid]) {
        for uid in uids {
            if slot.is_config() {
                self.rejections.set(*uid, None);
            }
            for mut all in [self.news(), server_base::lock(&self.relay.news)] {
                all.entry((*uid, slot)).and_modify(|news| news.fault = None);
            }
        }
        self.decide_some(server, uids);
    }

    /// Offers a version again to this server's agents that failed to install it, and returns them.
    pub(crate) fn retry_packages(
        &self,
        server: &Server<Endpoint>,
        id: AssignmentId,
        revision: RevisionId,
    ) -> Vec<InstanceUid> {
        let plan = self.plan();
        let failed = live(server).into_iter().filter(|agent| retry_package(agent, &plan, id, revision));
        failed.map(|agent| agent.instance_uid()).collect()
    }

    async fn take_over(
        &self,
        server: &Server<Endpoint>,
        mut next: Plan,
        id: AssignmentId,
        reach: Reach,
    ) -> Result<(), StoreError> {
        next.learn(&self.store).await?;
        let reach = if next.withdrawn == self.plan().withdrawn { reach } else { Reach::Everybody };
        self.set_plan(next);
        self.hub.assignments_changed([id]);
        match reach {
            Reach::Everybody => Self::decide_all(server).await,
            Reach::ItsOwn => Self::refresh_all(server, id).await,
        }
        Ok(())
    }

    fn decide_some(&self, server: &Server<Endpoint>, uids: &[InstanceUid]) {
        for agent in uids.iter().filter_map(|uid| server.agents().get(*uid)) {
            self.reconsider(&agent);
        }
        self.wake.notify_one();
    }
}

/// Whether deleting an assignment would take a layer off agents. A Bridge keeps the resources that nobody names.
fn is_merged_layer(plan: &Plan, one: &Assignment) -> bool {
    let contents = one.goal().and_then(|id| plan.revision(id)?.contents.as_ref());
    let has_given =
        one.settled.is_some() || plan.grants(one.id).any(|(_, grant)| grant.given().revision().is_some());
    one.slot.is_layer()
        && one.state != AssignmentState::Clearing
        && has_given
        && contents.is_none_or(|contents| contents.refusal(false).is_none())
}

/// An assignment in the audit trail.
pub(super) fn told(plan: &Plan, assignment: &Assignment) -> Value {
    let number = |id: Option<RevisionId>| id.and_then(|id| plan.revision(id)).map(|known| known.number);
    json!({
        "selector": assignment.selector.to_string(),
        "priority": assignment.priority,
        "state": assignment.state.as_str(),
        "revision": number(assignment.goal()),
        "settled_revision": number(assignment.settled),
        "batch_percent": assignment.batch_percent,
        "rollout_batch_percent": assignment.rollout_percent,
        "strategy": super::routes::strategy::in_effect(&assignment.rollout_strategy, assignment.rollout_percent),
        "pause": assignment.pause.as_ref().map(|fault| json!({
            "kind": fault.kind.as_str(),
            "agent": fault.agent.map(|uid| uid.to_string()),
            "text": fault.text,
        })),
    })
}

/// Whom a change of an assignment concerns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reach {
    /// Anybody: whom it matches changed.
    Everybody,
    /// The agents about which it decides already.
    ItsOwn,
}

fn find<'p>(plan: &'p Plan, id: AssignmentId, versions: &Expected) -> Result<&'p Assignment, ChangeError> {
    let found = plan.assignment(id).ok_or(ChangeError::Unknown(id))?;
    versions.check(found.version, "the assignment").map_err(|_| ChangeError::Meanwhile)?;
    Ok(found)
}
