//! Tells Muster's supervisor which build and configuration belong together: see [`fleet_model::pair`].
//!
//! `decide` and `offers` each note their half before they read the agent's status, and learn whether a failure in it
//! counts. The target is sent once both have run.

use std::sync::Arc;
use std::time::Duration;

use agent_config::notes;
use fleet_model::AssignmentState;
use fleet_model::assignment::{Desired, DesiredSource};
use fleet_model::pair::{ACK_TYPE, Ack, Build, TARGET_TYPE, Target};
use fleet_model::remote_config::PAIR_CAPABILITY;
use model::{AssignmentId, RunningTime};
use opamp_proto::wire::CustomMessage;
use opamp_proto::{InstanceUid, Part};
use opamp_server::Server;
use server_base::lock;

use super::guard::Withheld;
use super::{ConfigTracker, Configs, Plan, offers};
use crate::opamp::{Endpoint, LiveAgent};

/// A custom message is lost with its connection, so a target without an answer is repeated.
const RESEND_AFTER: Duration = Duration::from_secs(30);

/// The state of an agent that has the capability.
#[derive(Debug, Default)]
pub(crate) struct PairState {
    config: Half<Vec<u8>>,
    build: Half<Build>,
    /// The guard holds the configuration, and the agent does not have it.
    is_config_held: bool,
    /// Its packages are not offered until it has reported them.
    is_build_unknown: bool,
    is_joint: bool,
    delivery: Delivery,
    /// Whether its rejection was stored before this session, and so is no news; `None` until that is checked.
    is_failure_known: Option<bool>,
    /// A failure has to be read again after the acknowledgement.
    has_doubts: bool,
}

#[derive(Debug)]
struct Half<T> {
    wanted: Option<T>,
    assignments: Vec<AssignmentId>,
    attempts: Vec<i64>,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Delivery {
    #[default]
    Due,
    /// At this age of the session.
    Sent(Duration),
    Acknowledged,
}

impl<T> Default for Half<T> {
    fn default() -> Self {
        Self { wanted: None, assignments: Vec::new(), attempts: Vec::new() }
    }
}

impl<T> Half<T> {
    fn set(&mut self, wanted: Option<T>, sources: &[Desired], attempts: Vec<i64>) {
        self.wanted = wanted;
        self.assignments = sources.iter().filter_map(|desired| desired.assignment()).collect();
        // The end of an attempt is not worth a message.
        if attempts.iter().any(|attempt| !self.attempts.contains(attempt)) {
            self.attempts = attempts;
        }
    }
}

/// When an operator last asked for this. A rollout that has not reached the agent asks nothing of it.
fn attempt(plan: &Plan, uid: InstanceUid, desired: Desired) -> Option<RunningTime> {
    if matches!(desired, Desired::Revision(DesiredSource::Override, _)) {
        return Some(plan.pinned(uid)?.created_at);
    }
    let assignment = plan.assignment(desired.assignment()?)?;
    if assignment.state == AssignmentState::Clearing {
        return Some(assignment.updated_at);
    }
    (Some(desired.revision()?) == assignment.goal()).then_some(assignment.rollout_started)
}

impl PairState {
    fn target(&self) -> Target {
        Target {
            // Only a build that must not run without it waits for a held configuration.
            config: self.config.wanted.clone().filter(|_| self.is_joint || !self.is_config_held),
            build: self.build.wanted.clone(),
            is_joint: self.is_joint,
            attempts: [&self.config.attempts[..], &self.build.attempts[..]].concat(),
        }
    }

    fn update(&mut self, plan: &Plan, change: impl FnOnce(&mut Self)) {
        let before = self.target();
        change(self);
        let moves = |package: &AssignmentId| {
            self.config.assignments.iter().any(|config| plan.moves_together(*config, *package))
        };
        let is_joint = self.build.assignments.iter().any(moves);
        self.is_joint = is_joint;
        if self.delivery != Delivery::Due && self.target() != before {
            self.delivery = Delivery::Due;
            self.is_failure_known = Some(false);
        }
    }

    /// The supervisor has started again within its session.
    pub(super) fn restarted(&mut self) {
        self.delivery = Delivery::Due;
    }
}

/// Whether the failure of a package may be that of another pair.
pub(super) fn doubts_package_failure(agent: &LiveAgent) -> bool {
    let mut guard = agent.data().pair();
    let Some(state) = guard.as_deref_mut() else { return false };
    let is_doubted = state.delivery != Delivery::Acknowledged;
    state.has_doubts |= is_doubted;
    is_doubted
}

/// The assignment that gives the agent its executable, or takes it away.
pub(super) fn build_assignment(agent: &LiveAgent) -> Option<AssignmentId> {
    agent.data().pair().as_ref()?.build.assignments.first().copied()
}

/// Why its build is not tried yet, if the cause is on the server.
pub(super) fn hold_of_build(agent: &LiveAgent) -> Option<Box<str>> {
    let is_held = agent.data().pair().as_ref().is_some_and(|state| state.is_joint && state.is_config_held);
    is_held.then(|| "the configuration that goes with it is held".into())
}

impl Configs {
    /// Notes the configuration that the guard has just judged; `None` if the agent keeps what it runs. Returns whether the
    /// agent's failure may be that of another pair.
    pub(super) fn note_config(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        tracker: &ConfigTracker,
        hash: Option<&[u8]>,
        was_rejection_stored: bool,
    ) -> bool {
        let mut guard = agent.data().pair();
        let Some(state) = guard.as_deref_mut() else { return false };
        let withheld = tracker.withheld.as_deref();
        let is_refused = matches!(withheld, Some(Withheld::Unsuitable(_) | Withheld::Unneeded));
        let wanted = hash.filter(|_| !is_refused && tracker.rolled_back.is_none());
        let is_held = matches!(withheld, Some(Withheld::Held(_))) && wanted != Some(tracker.reported_hash());
        let sources = tracker.sources();
        let attempts = self.attempts(agent, plan, &sources);
        state.update(plan, |state| {
            state.config.set(wanted.map(<[u8]>::to_vec), &sources, attempts);
            state.is_config_held = is_held;
        });
        if wanted.is_some() {
            state.is_failure_known.get_or_insert(was_rejection_stored);
        }
        let is_doubted = tracker.has_failed()
            && state.delivery != Delivery::Acknowledged
            && state.is_failure_known != Some(true);
        state.has_doubts |= is_doubted;
        is_doubted
    }

    /// Notes the executable that the agent should run, and why. `is_known` is false while its packages are awaited.
    pub(super) fn note_build(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        build: Option<(Build, Desired)>,
        is_known: bool,
    ) {
        let mut guard = agent.data().pair();
        let Some(state) = guard.as_deref_mut() else { return };
        let (wanted, source) = build.unzip();
        state.is_build_unknown = !is_known;
        let attempts = self.attempts(agent, plan, source.as_slice());
        state.update(plan, |state| state.build.set(wanted, source.as_slice(), attempts));
    }

    /// A restored database has older attempts, which would look like a retry.
    fn attempts(&self, agent: &LiveAgent, plan: &Plan, sources: &[Desired]) -> Vec<i64> {
        let lost_at = self.recovery().lost_at;
        let all = sources.iter().filter_map(|desired| attempt(plan, agent.instance_uid(), *desired));
        all.filter(|at| lost_at.is_none_or(|lost_at| *at >= lost_at)).map(|at| at.0).collect()
    }

    /// Sends the agent's target if it is new, or has had no answer.
    pub(super) fn send_pair(&self, agent: &LiveAgent) {
        let mut guard = agent.data().pair();
        let Some(state) = guard.as_deref_mut() else { return };
        let now = agent.data().connected_for();
        let is_due = match state.delivery {
            Delivery::Due => true,
            Delivery::Sent(at) => now >= at + RESEND_AFTER,
            Delivery::Acknowledged => return,
        };
        lock(&self.unacknowledged).insert(agent.instance_uid());
        // A provisional target would make the supervisor retry at every reconnect.
        if !is_due
            || state.is_build_unknown
            || agent.read(|session| session.part(Part::Description).is_none())
        {
            return;
        }
        let data = notes::encode(&state.target()).into();
        let message = CustomMessage { capability: PAIR_CAPABILITY.into(), r#type: TARGET_TYPE.into(), data };
        if agent.send_custom_message(&message).is_ok() {
            state.delivery = Delivery::Sent(now);
        }
    }

    pub(super) fn resend_pairs(&self, server: &Server<Endpoint>) {
        let unacknowledged = std::mem::take(&mut *lock(&self.unacknowledged));
        for agent in unacknowledged.into_iter().filter_map(|uid| server.agents().get(uid)) {
            self.send_pair(&agent);
        }
    }

    /// Repeats the offers that the supervisor asks for, and from now on believes its failures.
    pub(crate) fn handle_pair_ack(&self, agent: &Arc<LiveAgent>, message: &CustomMessage) {
        let Some(ack) = notes::decode_json::<Ack>(&message.data).filter(|_| message.r#type == ACK_TYPE)
        else {
            return;
        };
        let awaited =
            |state: &PairState| state.delivery != Delivery::Acknowledged && state.target() == ack.target;
        if ack.wants_config {
            resend_config(agent);
        }
        if !agent.data().pair().as_deref().is_some_and(awaited) {
            return;
        }
        // The withdrawn failure must be gone before any failure is believed.
        if ack.wants_build {
            offers::resend_packages(agent);
        }
        let mut has_doubts = false;
        if let Some(state) = agent.data().pair().as_deref_mut().filter(|state| awaited(state)) {
            state.delivery = Delivery::Acknowledged;
            state.is_failure_known = Some(false);
            has_doubts = std::mem::take(&mut state.has_doubts);
        }
        if has_doubts || ack.wants_build {
            self.reevaluate(agent);
        }
    }
}

/// The session would repeat the offer too, but only after a pause, and only a few times.
pub(super) fn resend_config(agent: &LiveAgent) {
    let _tracker = agent.data().config_tracker();
    let offer = agent.read(|session| {
        let (offer, _) = session.offered()?;
        (session.config_hash() != Some(&offer.hash()[..])).then(|| offer.clone())
    });
    if offer.is_some() {
        agent.offer_config(None);
        agent.offer_config(offer);
    }
}
