//! Computes a plan from the desired and actual states. A plan is data: the steps to run, and what is held back and why.
//! Its `Display` output is used in logs and tests. Each resource kind is planned in its own module; this
//! one defines the plan and the checks that every step passes.

mod display;
mod refusal;

use std::collections::BTreeMap;

use host_proto::desired::Section;
use host_proto::id::ReplicaId;
use host_proto::report::{ItemResult, ItemState};
use host_proto::{DesiredState, Moment};

pub use self::refusal::Refusal;
use crate::action::Action;
use crate::actual::{Actual, Container};
use crate::allowed::{AllowedActions, RefusedRemovals};
use crate::item::{Item, Phase};
use crate::retry::RetryState;
use crate::{containers, files, networks, takeover, volumes};

/// The result of planning.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Plan {
    /// Steps to run, in phase order.
    pub steps: Vec<Step>,
    /// Items that are held back.
    pub held: Vec<Held>,
    /// Removals beyond the budget (R33).
    pub refused: RefusedRemovals,
}

/// The actions for one item, run in order until one fails.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    pub item: Item,
    /// Display name.
    pub title: String,
    pub phase: Phase,
    /// Steps of this plan that must succeed first.
    pub needs: Vec<Item>,
    pub actions: Vec<Action>,
}

/// An item that differs from the desired state but is not acted on in this pass.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Held {
    pub item: Item,
    /// Display name.
    pub title: String,
    pub reason: HoldReason,
}

/// Why an item is held back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HoldReason {
    /// The action is destructive, and no state has arrived on this connection yet (STATE-5).
    NotFresh,
    /// It would be removed, but the host is adopting (STATE-7).
    Adopt,
    /// It would be removed, but the removal budget is exceeded (R33).
    Budget,
    /// It must not start on this host (R85).
    Fenced,
    /// A container that the control plane does not list holds a required resource.
    InUse {
        /// The resource, such as a volume or an address.
        resource: String,
        /// Name of that container.
        by: String,
        /// Whether the container is removed once adoption ends.
        adopting: bool,
    },
    /// Waiting for these to become ready or be removed.
    WaitingFor(Vec<String>),
    /// A dependency is unavailable.
    Needs {
        /// Display name of the dependency.
        title: String,
        reason: Box<Self>,
    },
    /// It failed and is backing off.
    Retry {
        /// Consecutive failures.
        failures: u32,
        /// Delay until the retry.
        in_ms: u64,
        /// The last error.
        error: String,
    },
    /// It cannot be applied in the current conditions.
    Refused(Refusal),
    /// Its state could not be observed.
    Unknown(String),
    /// A step for it is in progress.
    Busy,
}

/// Computes the plan for a host.
///
/// This is a pure function. No action touches an unlabelled object (STATE-8), except in a takeover. A satisfied state
/// yields an empty plan (STATE-11), and destructive actions are limited by `allowed`.
pub fn plan(
    desired: &DesiredState,
    actual: &Actual,
    allowed: &AllowedActions,
    retries: &RetryState,
    now: Moment,
) -> Plan {
    let mut planner =
        Planner { desired, actual, allowed, retries, now, plan: Plan::default(), decisions: BTreeMap::new() };
    networks::create(&mut planner);
    volumes::create(&mut planner);
    files::write(&mut planner);
    takeover::plan(&mut planner);
    containers::reconcile(&mut planner);
    networks::clean_up(&mut planner);
    volumes::delete(&mut planner);
    files::clean_up(&mut planner);
    planner.plan
}

/// Context shared by the planning modules.
pub(crate) struct Planner<'a> {
    pub(crate) desired: &'a DesiredState,
    pub(crate) actual: &'a Actual,
    pub(crate) allowed: &'a AllowedActions,
    pub(crate) retries: &'a RetryState,
    pub(crate) now: Moment,
    pub(crate) plan: Plan,
    /// What the plan does about each item so far. An item that is already as desired has no entry.
    decisions: BTreeMap<Item, Decision>,
}

enum Decision {
    Planned,
    Held { title: String, reason: HoldReason },
}

impl Planner<'_> {
    /// Adds a step, unless one is in progress for the item or it is backing off.
    pub(crate) fn step(&mut self, step: Step) {
        if let Some(reason) = self.retry_hold(&step.item) {
            return self.hold(step.item, step.title, reason);
        }
        self.decisions.entry(step.item.clone()).or_insert(Decision::Planned);
        self.plan.steps.push(step);
    }

    fn retry_hold(&self, item: &Item) -> Option<HoldReason> {
        if self.retries.is_busy(item) {
            return Some(HoldReason::Busy);
        }
        let attempts = self.retries.attempts(item).filter(|attempts| attempts.retry_at > self.now)?;
        if attempts.refused {
            return Some(HoldReason::Refused(Refusal::StepFailed(attempts.error.clone())));
        }
        let in_ms = attempts.retry_at.0.saturating_sub(self.now.0);
        Some(HoldReason::Retry { failures: attempts.failures, in_ms, error: attempts.error.clone() })
    }

    /// Records that an item is held back.
    pub(crate) fn hold(&mut self, item: Item, title: String, reason: HoldReason) {
        self.decisions.insert(item.clone(), Decision::Held { title: title.clone(), reason: reason.clone() });
        self.plan.held.push(Held { item, title, reason });
    }

    /// Whether this plan has a step for the item.
    pub(crate) fn is_planned(&self, item: &Item) -> bool {
        matches!(self.decisions.get(item), Some(Decision::Planned))
    }

    /// Returns the dependencies that this plan creates, or an error if one is held back.
    pub(crate) fn needs(&self, items: impl IntoIterator<Item = Item>) -> Result<Vec<Item>, HoldReason> {
        let mut needs = Vec::new();
        for item in items {
            match self.decisions.get(&item) {
                None => {}
                Some(Decision::Planned) => needs.push(item),
                Some(Decision::Held { title, reason }) => {
                    return Err(HoldReason::Needs { title: title.clone(), reason: Box::new(reason.clone()) });
                }
            }
        }
        Ok(needs)
    }

    /// Whether a replica is in the state only because the host is adopting (see `adoption`).
    pub(crate) fn is_unclaimed(&self, replica: &ReplicaId) -> bool {
        self.allowed.unclaimed.contains(replica)
    }

    /// Whether the server has listed a replica of the state on the current connection.
    pub(crate) fn is_confirmed(&self, replica: &ReplicaId) -> bool {
        self.allowed.fresh && !self.is_unclaimed(replica)
    }

    /// Returns the item whose step removes a container, if the plan has one so far.
    pub(crate) fn removal_of(&self, container: &Container) -> Option<Item> {
        let is_removal = |action: &Action| matches!(action, Action::RemoveContainer { container: id, .. } if *id == container.id);
        let step = self.plan.steps.iter().find(|step| step.actions.iter().any(is_removal))?;
        Some(step.item.clone())
    }

    /// Returns the items whose steps remove all these containers, or `None` if one of them stays.
    pub(crate) fn removals_of<'c>(
        &self,
        containers: impl Iterator<Item = &'c Container>,
    ) -> Option<Vec<Item>> {
        containers.map(|container| self.removal_of(container)).collect()
    }

    /// Like `removal_hold`, for `count` removals of one kind. Over the budget, all of them are held: the list may be
    /// empty because of a bug (R33).
    pub(crate) fn budgeted_removal_hold(&self, count: u32, budget: u32) -> Option<HoldReason> {
        if let Some(reason) = self.removal_hold() {
            return Some(reason);
        }
        (count > budget).then_some(HoldReason::Budget)
    }

    /// Returns why no removals are allowed in this pass, if so.
    pub(crate) const fn removal_hold(&self) -> Option<HoldReason> {
        if !self.allowed.fresh {
            Some(HoldReason::NotFresh)
        } else if self.allowed.adopt {
            Some(HoldReason::Adopt)
        } else {
            None
        }
    }
}

impl Plan {
    /// Whether the plan has no steps. Items may still be held.
    pub fn is_idle(&self) -> bool {
        self.steps.is_empty()
    }

    /// Whether the plan stops or removes a container that may be running.
    pub fn stops_any(&self) -> bool {
        self.steps.iter().flat_map(|step| &step.actions).any(Action::stops)
    }

    /// Whether the host matches the desired state.
    pub fn is_satisfied(&self) -> bool {
        self.steps.is_empty() && self.held.is_empty()
    }

    /// Whether the plan has a step or hold for the item. Other items need no retry state.
    pub fn mentions(&self, item: &Item) -> bool {
        self.steps.iter().any(|step| step.item == *item) || self.held.iter().any(|held| held.item == *item)
    }

    /// Returns the report entries of the held items (STATE-10). Call it on a plan computed after all steps of the
    /// previous one ended.
    pub fn items(&self, retries: &RetryState, now: Moment) -> Vec<ItemResult> {
        self.held.iter().map(|held| held.result(retries, now)).collect()
    }

    /// Whether the plan has a step or hold in this section.
    pub fn has_section(&self, section: Section) -> bool {
        self.steps.iter().any(|step| step.item.section() == section)
            || self.held.iter().any(|held| held.item.section() == section)
    }
}

impl Held {
    fn result(&self, retries: &RetryState, now: Moment) -> ItemResult {
        let attempts = retries.attempts(&self.item);
        let state = match &self.reason {
            HoldReason::Retry { .. } => ItemState::Failed,
            HoldReason::Refused(_) | HoldReason::Budget => ItemState::Refused,
            _ => ItemState::Held,
        };
        let error = match &self.reason {
            HoldReason::Retry { error, .. } => error.clone(),
            other => other.to_string(),
        };
        ItemResult {
            section: self.item.section(),
            id: self.item.id().to_owned(),
            name: self.title.clone(),
            state,
            error: Some(error),
            attempts: attempts.map_or(0, |attempts| attempts.failures),
            retry_in_ms: attempts.map(|attempts| attempts.retry_at.0.saturating_sub(now.0)),
        }
    }
}
