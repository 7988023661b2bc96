//! The conditions of an assignment. `Succeeded` says whether its agents run its revision. `Progressing` applies only to a
//! rollout that is under way, and says whether it can go on by itself.

use std::time::Duration;

use model::RunningTime;
use model::alert::Rule;
use model::condition::Condition;

use super::actions::Action;
use super::rollout::{Coverage, Doubt, Phase, Status};
use super::strategy::{RolloutRecord, VolumeDrop};
use super::{ApprovalState, Assignment, AssignmentState, FaultKind};

const SUCCEEDED: Rule = Rule::RolloutFailed;
const PROGRESSING: Rule = Rule::RolloutStalled;

/// For how long a rollback needs attention, and an ended rollout counts as waiting for its last agents.
pub const ATTENTION_SPAN: Duration = Duration::from_hours(24);
/// How long after its soak time a stage may wait for something that has no deadline.
const STALL_TIMEOUT: Duration = Duration::from_mins(15);

/// Reasons of a false `Succeeded` that fail no command, because the operator allowed for them: the plan counted the
/// agents that lack the capability, and the failures were within the budget, ignored or older than the rollout.
pub const TOLERATED: [&str; 3] = [PARTLY_SUPPORTED, PARTLY_FAILED, AGENTS_UNHEALTHY];
const PARTLY_SUPPORTED: &str = "partly_supported";
const PARTLY_FAILED: &str = "partly_failed";
const AGENTS_UNHEALTHY: &str = "agents_unhealthy";

/// Connected agents that have one kind of problem.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Affected {
    pub agents: u64,
    /// The masked reason of one of them.
    pub reason: String,
    /// The subject of that agent's alerts.
    pub subject: Option<String>,
}

/// How far an assignment's revision has reached its agents.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reach {
    /// Agents that match and that nothing else claims.
    pub matched: u64,
    /// Agents that a higher-priority assignment claims.
    pub outranked: u64,
    /// Agents that have applied it, connected or not.
    pub applied: u64,
    /// Disconnected agents that have not.
    pub offline: u64,
    /// Connected agents that are about to apply it.
    pub applying: u64,
    /// Agents that were sent it, and never report a status.
    pub unreported: u64,
    /// Agents from which a hold withholds it.
    pub held: u64,
    /// Agents that lack the capability.
    pub incapable: Affected,
    /// Agents that have the capability, but lack a build, a variable or a base.
    pub unsuitable: Affected,
    pub failed: Affected,
    /// Agents that have applied it and are unhealthy.
    pub unhealthy: Affected,
}

/// The reason of a package's removal that agents have refused.
pub const NOT_REMOVED: &str = "not_removed";
/// The reason of a rollout that was applied, but on agents with too little traffic for the telemetry gate.
pub const NOT_JUDGED: &str = "not_judged";
/// The reason of a rollout that was applied, but on Collectors whose own metrics the telemetry gate did not get.
pub const NOT_CHECKED: &str = "not_checked";

/// All that the server knows about an assignment.
#[derive(Debug, Clone, Copy)]
pub struct Facts<'a> {
    pub assignment: &'a Assignment,
    /// What it rolls out, such as `web revision 3`.
    pub title: &'a str,
    /// The masked text of the fault that stopped it.
    pub fault: &'a str,
    pub reach: &'a Reach,
    /// The latest status of its state machine.
    pub status: Option<&'a Status>,
    /// The subject of a released agent's alerts.
    pub released_subject: Option<&'a str>,
    /// Whether it stands still because the database lost changes.
    pub is_frozen: bool,
    /// Whether it rolls out the next value of a secret.
    pub is_staged_secret: bool,
    pub now: RunningTime,
}

/// Whether an assignment's conditions may depend on its [`Reach`], which takes a pass over all agents.
pub fn needs_reach(assignment: &Assignment, status: Option<&Status>) -> bool {
    match assignment.state {
        AssignmentState::Done | AssignmentState::RolledBack => true,
        AssignmentState::Clearing => assignment.allows(Action::Retry),
        AssignmentState::Rolling => !has_deadline(status),
        _ => false,
    }
}

fn has_deadline(status: Option<&Status>) -> bool {
    matches!(status.and_then(|status| status.phase), Some(Phase::Applying(_) | Phase::Soaking(_)))
}

/// Computes an assignment's conditions.
pub fn conditions(facts: Facts<'_>) -> Vec<Condition> {
    let Facts { assignment, title, .. } = facts;
    let succeeded = match assignment.state {
        AssignmentState::Rolling => {
            let message = format!("The rollout of {title} is in progress.");
            let succeeded = Condition::unknown(SUCCEEDED, "in_progress", message);
            let succeeded = succeeded.expected().since(assignment.rollout_started);
            return vec![facts.progressing(), succeeded.next_step(facts.command("show"))];
        }
        AssignmentState::Done => facts.shortfall().unwrap_or_else(|| facts.outcome()),
        AssignmentState::Clearing if facts.reach.failed.agents > 0 && assignment.allows(Action::Retry) => {
            facts
                .unmet_on(
                    &facts.reach.failed,
                    Rule::AgentsNotConfigured,
                    NOT_REMOVED,
                    "could not be removed from",
                )
                .next_step(facts.command("retry"))
        }
        AssignmentState::Clearing => {
            facts.pending("clearing", format!("{title} is being removed, and some agents have not answered."))
        }
        AssignmentState::Paused
        | AssignmentState::Aborted
        | AssignmentState::RollingBack
        | AssignmentState::RolledBack => facts.stopped().detail(facts.fault).since(assignment.updated_at),
    };
    vec![succeeded]
}

fn agents(count: u64) -> String {
    if count == 1 { "1 agent".to_owned() } else { format!("{count} agents") }
}

/// Lets the alert of the agents stand for the rollout's.
fn explained_by(condition: Condition, rule: Rule, subject: Option<&str>) -> Condition {
    match subject {
        Some(subject) => condition.caused_by(rule, subject),
        None => condition,
    }
}

/// Why a rollout has stopped.
#[derive(Clone, Copy)]
enum StopCause {
    Findings,
    VolumeDrop(VolumeDrop),
    Fault(FaultKind),
}

impl StopCause {
    fn of(assignment: &Assignment) -> Self {
        let kind = assignment.pause.as_ref().map_or(FaultKind::Operator, |fault| fault.kind);
        if kind == FaultKind::Telemetry && assignment.rollout_strategy.stopping_review().is_some() {
            return Self::Findings;
        }
        let drop = assignment.observed_drop();
        if drop.is_none() { Self::Fault(kind) } else { Self::VolumeDrop(drop) }
    }

    fn describe(self) -> String {
        match self {
            Self::Findings => "it changes the data; accept that if it is intended".to_owned(),
            Self::VolumeDrop(drop) => {
                format!("an agent's volume dropped ({drop}), which a retry can accept if it is intended")
            }
            Self::Fault(kind) => describe_fault(kind).to_owned(),
        }
    }
}

const fn describe_fault(kind: FaultKind) -> &'static str {
    match kind {
        FaultKind::Failed => "an agent could not apply it",
        FaultKind::HealthLost => "an agent became unhealthy",
        FaultKind::NoAnswer => "an agent did not respond",
        FaultKind::Left => "its agents left",
        FaultKind::Operator => "an operator asked for it",
        FaultKind::RestartLoop => "an agent kept restarting",
        FaultKind::Disconnected => "an agent disconnected",
        FaultKind::Telemetry => "an agent stopped delivering telemetry",
        FaultKind::NoCanary => "no connected agent matches its canary selector",
    }
}

impl Facts<'_> {
    fn command(&self, verb: &str) -> String {
        format!("muster rollouts {verb} {}", self.assignment.id)
    }

    fn is_recent(&self) -> bool {
        self.now.since(self.assignment.updated_at) < ATTENTION_SPAN
    }

    /// A result that depends on agents that may never answer. It needs no attention, and in the end is inactive.
    fn pending(&self, reason: &'static str, message: String) -> Condition {
        let condition = match self.is_recent() {
            true => Condition::unknown(SUCCEEDED, reason, message),
            false => Condition::unmet(SUCCEEDED, reason, message),
        };
        condition.expected().since(self.assignment.updated_at).next_step(self.command("agents"))
    }

    /// The hold is what needs attention.
    fn held(&self, rule: Rule) -> Condition {
        let message = format!("The rollout of {} waits for a hold.", self.title);
        Condition::unknown(rule, "held", message).expected().next_step("muster approve")
    }

    fn progressing(&self) -> Condition {
        if self.is_frozen {
            return self.held(PROGRESSING);
        }
        let Self { assignment, title, .. } = *self;
        let stage = assignment.batches;
        let waits = |what: &str| format!("The rollout of {title} waits for {what}.");
        if assignment.approval == ApprovalState::Pending && assignment.rollout_strategy.needs_approval(stage)
        {
            let message = waits(&format!("approval of stage {}", stage + 1));
            let condition = Condition::unmet(PROGRESSING, "awaiting_approval", message);
            return condition.since(assignment.updated_at).next_step(self.command("approve"));
        }
        let doubt = self.status.and_then(|status| status.doubt);
        if doubt == Some(Doubt::Outage) {
            let message = waits("the end of a backend outage, which could hide a fault of the revision");
            let way_out = format!("To go on without the gate: {} --telemetry-gate off", self.command("set"));
            let condition = Condition::unmet(PROGRESSING, "backend_outage", message).detail(way_out);
            return explained_by(condition, Rule::AgentsNotDelivering, self.released_subject)
                .next_step("muster status");
        }
        if has_deadline(self.status) {
            return Condition::met(PROGRESSING);
        }
        if doubt == Some(Doubt::Traffic) {
            let message = waits("a scrape or batch of each pipeline");
            let condition = Condition::unknown(PROGRESSING, "awaiting_traffic", message);
            return condition.expected().next_step(self.command("show"));
        }
        if self.reach.held > 0 {
            return self.held(PROGRESSING);
        }
        let soak = if stage == 0 { Duration::ZERO } else { assignment.soaks().longest() };
        let stalls_at = assignment.updated_at.after(soak + STALL_TIMEOUT);
        if self.now < stalls_at {
            return Condition::met(PROGRESSING);
        }
        let message =
            waits("agents that are disconnected, in doubt, draining a queue or busy with another rollout");
        Condition::unmet(PROGRESSING, "no_progress", message)
            .since(stalls_at)
            .next_step(self.command("agents"))
    }

    /// `Succeeded` of a rollout that was paused, aborted or rolled back.
    fn stopped(&self) -> Condition {
        let cause = StopCause::of(self.assignment);
        let unmet = |reason, verb: &str| {
            let message = format!("The rollout of {} {verb}, because {}.", self.title, cause.describe());
            Condition::unmet(SUCCEEDED, reason, message).next_step(self.step_after_stop(cause))
        };
        match self.assignment.state {
            AssignmentState::Paused => {
                let is_expected = matches!(cause, StopCause::Fault(FaultKind::Operator));
                Condition { is_expected, ..unmet("paused", "is paused") }
            }
            AssignmentState::Aborted => unmet("aborted", "was aborted").expected(),
            AssignmentState::RollingBack => unmet("rolling_back", "is being rolled back"),
            AssignmentState::RolledBack if self.reach.held > 0 => {
                unmet("rollback_held", "was rolled back except on held agents").next_step("muster approve")
            }
            _ => {
                let mut condition = unmet("rolled_back", "was rolled back");
                if matches!(cause, StopCause::Fault(_)) {
                    condition.message += match self.is_staged_secret {
                        true => " The secret keeps its value. Set another one, or remove this rollout.",
                        false => " Roll out an edited revision, or dismiss this one.",
                    };
                }
                Condition { is_expected: !self.is_recent(), ..condition }
            }
        }
    }

    fn step_after_stop(&self, cause: StopCause) -> String {
        let kind = match cause {
            StopCause::Findings => return self.command("show"),
            // A signal that has ended is far more often an outage than something to accept.
            StopCause::VolumeDrop(drop) if drop.0.contains(&100) => FaultKind::Telemetry,
            StopCause::VolumeDrop(drop) => return format!("{} --accept-drop {drop}", self.command("retry")),
            StopCause::Fault(kind) => kind,
        };
        self.command(match (self.assignment.state, kind) {
            (AssignmentState::Paused, FaultKind::Operator | FaultKind::NoCanary) => "resume",
            (AssignmentState::Paused, _) => "agents",
            (AssignmentState::Aborted, FaultKind::Operator) => "retry",
            // A retry would send the revision that has just failed.
            (AssignmentState::RolledBack, _) if self.assignment.settled.is_some() => "dismiss",
            _ if self.assignment.settled.is_some() => "rollback",
            (AssignmentState::RolledBack, _) => "rm",
            _ => "show",
        })
    }

    /// The worst problem of the connected agents of an assignment that is done.
    fn shortfall(&self) -> Option<Condition> {
        let Reach { applied, applying, unreported, held, incapable, unsuitable, failed, unhealthy, .. } =
            self.reach;
        let is_reached = applied + applying + unreported + held > 0;
        let not_configured = |affected: &Affected, reason, problem: &str, state: &str| {
            let condition = self.unmet_on(affected, Rule::AgentsNotConfigured, reason, problem);
            Some(condition.next_step(format!("{} --state {state}", self.command("agents"))))
        };
        if failed.agents > 0 && !is_reached {
            return not_configured(failed, "failed", "failed on", "failed");
        }
        if unsuitable.agents > 0 {
            return not_configured(unsuitable, "not_offered", "cannot be offered to", "not-configurable");
        }
        if failed.agents > 0 {
            return not_configured(failed, PARTLY_FAILED, "failed on", "failed");
        }
        if incapable.agents > 0 {
            let reason = if is_reached { PARTLY_SUPPORTED } else { "not_supported" };
            return not_configured(incapable, reason, "is not accepted by", "not-configurable");
        }
        // A package or connection profile is not the likely cause of an unhealthy agent.
        if unhealthy.agents > 0 && self.assignment.slot.is_config() {
            let condition =
                self.unmet_on(unhealthy, Rule::AgentsUnhealthy, AGENTS_UNHEALTHY, "is unhealthy on");
            return Some(condition.next_step(self.command("agents")));
        }
        None
    }

    /// A false `Succeeded`, for agents whose own alert has the rule `cause`.
    fn unmet_on(&self, affected: &Affected, cause: Rule, reason: &'static str, problem: &str) -> Condition {
        let matched = self.reach.matched.max(affected.agents);
        let message = format!("{} {problem} {} of {}.", self.title, affected.agents, agents(matched));
        let condition = Condition::unmet(SUCCEEDED, reason, message).detail(&affected.reason);
        explained_by(condition, cause, affected.subject.as_deref())
    }

    /// `Succeeded` of an assignment that is done, and none of whose connected agents has a problem.
    fn outcome(&self) -> Condition {
        let Self { assignment, title, reach, .. } = *self;
        let Coverage { unjudged, unseen, telemetry: judged, .. } =
            RolloutRecord::of(assignment).unwrap_or_default().coverage;
        let offline = format!("{} that did not get it will on reconnecting", agents(reach.offline));
        let review = assignment.rollout_strategy.review.clone().unwrap_or_default();
        if reach.held > 0 {
            self.held(SUCCEEDED)
        } else if review.open().next().is_some() && self.is_recent() {
            let message = format!("{title} changed the data, and its rollout was set to only report that.");
            self.pending("data_changed", message).detail(review.summary()).next_step(self.command("show"))
        } else if unseen > 0 && self.is_recent() {
            let message = format!(
                "Whether {title} delivers was not checked on {}. The telemetry gate needs a Collector's own \
                 metrics, and that it was healthy before.",
                agents(unseen)
            );
            let condition =
                Condition { is_expected: judged > 0, ..Condition::unknown(SUCCEEDED, NOT_CHECKED, message) };
            condition.since(assignment.updated_at).next_step(self.command("agents"))
        } else if unjudged > 0 && self.is_recent() {
            let message = format!(
                "The telemetry gate saw too little traffic to judge {title} on {}.",
                agents(unjudged)
            );
            // A fleet usually has some idle agents, and the others vouch for the revision.
            let condition =
                Condition { is_expected: judged > 0, ..Condition::unknown(SUCCEEDED, NOT_JUDGED, message) };
            condition
                .detail(review.remarks.lines().join(" "))
                .since(assignment.updated_at)
                .next_step(self.command("agents"))
        } else if reach.applying > 0 {
            let message = format!("{title} is on its way to {}.", agents(reach.applying));
            Condition::unknown(SUCCEEDED, "applying", message).expected().next_step(self.command("agents"))
        } else if reach.unreported > 0 {
            let message =
                format!("{title} was sent to {} that cannot report the result.", agents(reach.unreported));
            self.pending("unconfirmed", message)
        } else if reach.applied == 0 && reach.offline > 0 {
            self.pending(
                "agents_offline",
                format!("No agent has {title}, because all are offline; {offline}."),
            )
        } else if reach.applied == 0 {
            self.unused()
        } else if assignment.target.is_some() {
            let message = format!(
                "Too few agents were connected to prove {title}; agents that arrive get it in stages."
            );
            self.pending("unproven", message)
        } else if reach.offline > 0 && self.is_recent() {
            self.pending("agents_offline", format!("Every connected agent has {title}; {offline}."))
        } else {
            Condition::met(SUCCEEDED)
        }
    }

    /// `Succeeded` of an assignment that has no agent to reach. Assigning ahead of enrolment is ordinary.
    fn unused(&self) -> Condition {
        let list = "muster agents list".to_owned();
        let (reason, cause, next_step) = match (self.reach.matched, self.reach.outranked) {
            (0, 0) => ("no_agents", "no unpinned agent matches its selector", list),
            (0, _) => {
                let raise = format!(
                    "{} --priority {}",
                    self.command("set"),
                    self.assignment.priority.saturating_add(1)
                );
                ("outranked", "its agents have a rollout that is older or has a higher priority", raise)
            }
            _ => ("no_agents", "no approved agent that can take it is connected", list),
        };
        let message =
            format!("No agent has {}, because {cause}; agents that arrive later get it.", self.title);
        Condition::unmet(SUCCEEDED, reason, message).expected().next_step(next_step)
    }
}

#[cfg(test)]
mod tests;
