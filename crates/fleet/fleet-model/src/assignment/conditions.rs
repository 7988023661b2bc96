//! The conditions of an assignment. `Succeeded` says whether its agents run its revision. `Progressing` applies only to a
//! rollout that is under way, and says whether it can go on by itself.

use std::time::Duration;

use model::RunningTime;
use model::alert::Rule;
use model::condition::Condition;

use super::rollout::{Coverage, Doubt, Phase, Status};
use super::strategy::RolloutRecord;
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
    pub now: RunningTime,
}

/// Whether an assignment's conditions may depend on its [`Reach`], which takes a pass over all agents.
pub fn needs_reach(assignment: &Assignment, status: Option<&Status>) -> bool {
    let has_deadline =
        matches!(status.and_then(|status| status.phase), Some(Phase::Applying(_) | Phase::Soaking(_)));
    matches!(assignment.state, AssignmentState::Done | AssignmentState::RolledBack)
        || (assignment.state == AssignmentState::Rolling && !has_deadline)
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

const fn cause(kind: FaultKind) -> &'static str {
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
        format!("muster assignments {verb} {}", self.assignment.id)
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
        Condition::unknown(rule, "held", message).expected().next_step("muster holds")
    }

    fn progressing(&self) -> Condition {
        let Self { assignment, title, status, .. } = *self;
        let (stage, strategy) = (assignment.batches, &assignment.rollout_strategy);
        let (first, later) = strategy.soaks(assignment.rollout_percent);
        let soak = if stage == 0 { Duration::ZERO } else { first.max(later) };
        let stalls_at = assignment.updated_at.after(soak + STALL_TIMEOUT);
        let waits = |what: &str| format!("The rollout of {title} waits for {what}.");
        match (status.and_then(|status| status.phase), status.and_then(|status| status.doubt)) {
            _ if self.is_frozen => self.held(PROGRESSING),
            _ if assignment.approval == ApprovalState::Pending && strategy.needs_approval(stage) => {
                let message = waits(&format!("approval of stage {}", stage + 1));
                let condition = Condition::unmet(PROGRESSING, "awaiting_approval", message);
                condition.since(assignment.updated_at).next_step(self.command("approve"))
            }
            (_, Some(Doubt::Outage)) => {
                let message = waits("the end of a backend outage, which could hide a fault of the revision");
                let way_out =
                    format!("To go on without the gate: {} --telemetry-gate off", self.command("set"));
                let condition = Condition::unmet(PROGRESSING, "backend_outage", message).detail(way_out);
                explained_by(condition, Rule::AgentsNotDelivering, self.released_subject)
                    .next_step("muster status")
            }
            (Some(Phase::Applying(_) | Phase::Soaking(_)), _) => Condition::met(PROGRESSING),
            (_, Some(Doubt::Traffic)) => {
                let message = waits("a scrape or batch of each pipeline");
                let condition = Condition::unknown(PROGRESSING, "awaiting_traffic", message);
                condition.expected().next_step(self.command("show"))
            }
            _ if self.reach.held > 0 => self.held(PROGRESSING),
            _ if self.now < stalls_at => Condition::met(PROGRESSING),
            _ => {
                let message = waits(
                    "agents that are disconnected, in doubt, draining a queue or busy with another rollout",
                );
                Condition::unmet(PROGRESSING, "no_progress", message)
                    .since(stalls_at)
                    .next_step(self.command("agents"))
            }
        }
    }

    /// `Succeeded` of a rollout that was paused, aborted or rolled back.
    fn stopped(&self) -> Condition {
        let Self { assignment, title, .. } = *self;
        let kind = assignment.pause.as_ref().map_or(FaultKind::Operator, |fault| fault.kind);
        let is_held = assignment.state == AssignmentState::RolledBack && self.reach.held > 0;
        let (reason, verb, is_expected) = match assignment.state {
            AssignmentState::Paused => ("paused", "is paused", kind == FaultKind::Operator),
            AssignmentState::Aborted => ("aborted", "was aborted", true),
            AssignmentState::RollingBack => ("rolling_back", "is being rolled back", false),
            _ if is_held => ("rollback_held", "was rolled back except on held agents", false),
            _ => ("rolled_back", "was rolled back", !self.is_recent()),
        };
        let drop = Some(assignment.observed_drop()).filter(|drop| !drop.is_none());
        let has_findings =
            kind == FaultKind::Telemetry && assignment.rollout_strategy.stopping_review().is_some();
        let cause = match drop {
            _ if has_findings => "it changes the data; accept that or roll back".to_owned(),
            Some(drop) => {
                format!("an agent's volume dropped ({drop}), which a retry can accept if it is intended")
            }
            None => cause(kind).to_owned(),
        };
        let next_step = match (assignment.state, kind, drop) {
            _ if is_held => "muster holds".to_owned(),
            _ if has_findings => self.command("show"),
            (.., Some(drop)) => format!("{} --accept-drop {drop}", self.command("retry")),
            (AssignmentState::Paused, FaultKind::Operator | FaultKind::NoCanary, _) => self.command("resume"),
            (AssignmentState::Paused, ..) => self.command("agents"),
            (AssignmentState::Aborted, FaultKind::Operator, _) => self.command("retry"),
            // A retry would send the revision that has just failed.
            _ if assignment.settled.is_some() => self.command("rollback"),
            _ if assignment.state == AssignmentState::RolledBack => self.command("rm"),
            _ => self.command("show"),
        };
        let mut message = format!("The rollout of {title} {verb}, because {cause}.");
        if assignment.state == AssignmentState::RolledBack && !is_held && !has_findings && drop.is_none() {
            message += " Roll out an edited revision, or dismiss this one.";
        }
        Condition { is_expected, ..Condition::unmet(SUCCEEDED, reason, message).next_step(next_step) }
    }

    /// The worst problem of the connected agents of an assignment that is done.
    fn shortfall(&self) -> Option<Condition> {
        let Reach { applied, applying, unreported, held, incapable, unsuitable, failed, unhealthy, .. } =
            self.reach;
        let is_reached = applied + applying + unreported + held > 0;
        // A package or connection profile is not the likely cause of an unhealthy agent.
        let judges_health = self.assignment.slot.is_config();
        let (affected, reason, problem) = if failed.agents > 0 && !is_reached {
            (failed, "failed", "failed on")
        } else if unsuitable.agents > 0 {
            (unsuitable, "not_offered", "cannot be offered to")
        } else if failed.agents > 0 {
            (failed, PARTLY_FAILED, "failed on")
        } else if incapable.agents > 0 {
            (incapable, if is_reached { PARTLY_SUPPORTED } else { "not_supported" }, "is not accepted by")
        } else if unhealthy.agents > 0 && judges_health {
            (unhealthy, AGENTS_UNHEALTHY, "is unhealthy on")
        } else {
            return None;
        };
        let (title, matched) = (self.title, self.reach.matched.max(affected.agents));
        let message = format!("{title} {problem} {} of {}.", affected.agents, agents(matched));
        let (rule, next_step) = match reason {
            AGENTS_UNHEALTHY => (Rule::AgentsUnhealthy, "muster status".to_owned()),
            "failed" | PARTLY_FAILED => {
                (Rule::AgentsNotConfigured, self.command("agents") + " --state failed")
            }
            _ => (Rule::AgentsNotConfigured, self.command("agents") + " --state not-configurable"),
        };
        let condition =
            Condition::unmet(SUCCEEDED, reason, message).detail(&affected.reason).next_step(next_step);
        Some(explained_by(condition, rule, affected.subject.as_deref()))
    }

    /// `Succeeded` of an assignment that is done, and none of whose connected agents has a problem.
    fn outcome(&self) -> Condition {
        let Self { assignment, title, reach, .. } = *self;
        let Coverage { unjudged, telemetry: judged, .. } =
            RolloutRecord::of(assignment).unwrap_or_default().coverage;
        let offline = format!("{} that did not get it will on reconnecting", agents(reach.offline));
        let review = assignment.rollout_strategy.review.clone().unwrap_or_default();
        if reach.held > 0 {
            self.held(SUCCEEDED)
        } else if review.open().next().is_some() && self.is_recent() {
            let message = format!("{title} changed the data, and its rollout was set to only report that.");
            self.pending("data_changed", message).detail(review.summary()).next_step(self.command("show"))
        } else if unjudged > 0 && self.is_recent() {
            let message = format!(
                "The telemetry gate saw too little traffic to judge {title} on {}.",
                agents(unjudged)
            );
            // A fleet usually has some idle agents, and the others vouch for the revision.
            let condition =
                Condition { is_expected: judged > 0, ..Condition::unknown(SUCCEEDED, "not_judged", message) };
            condition
                .detail(review.notes.join(" "))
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
        let (reason, cause, next_step) = match (self.reach.matched, self.reach.outranked) {
            (0, 0) => ("no_agents", "no unpinned agent matches its selector", "muster agents list"),
            (0, _) => {
                ("outranked", "its agents have a higher-priority assignment", "muster assignments list")
            }
            _ => ("no_agents", "no approved agent that can take it is connected", "muster agents list"),
        };
        let message =
            format!("No agent has {}, because {cause}; agents that arrive later get it.", self.title);
        Condition::unmet(SUCCEEDED, reason, message).expected().next_step(next_step)
    }
}

#[cfg(test)]
mod tests;
