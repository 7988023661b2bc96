//! The conditions of an agent. A condition that nothing can be known about by design is left out: `Healthy` for an
//! agent without the capability, `Delivering` for one whose own metrics have never shown traffic, and `Configured` and
//! `InSync` for one that has no assignment. A condition is unknown when evidence that was expected is missing.

pub mod groups;
pub mod monitor;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use model::alert::Rule;
use model::alert::notify::sanitize_line;
use model::condition::{Condition, Health, ObjectKind, Status};
use model::{Labels, RunningTime};
use opamp_proto::wire::AgentCapabilities as Bit;
use opamp_proto::{AgentCapabilities, InstanceUid};

use self::monitor::{DeliveryState, Findings};
use crate::assignment::delivery::{Cause, Failure};
use crate::trust::Approval;
use crate::{ConfigPlacement, ConfigState, ConnectionState};
use crate::{Reason, ReasonKind};

/// The health status of a Muster supervisor that has nothing to run.
pub const IDLE_STATUS: &str = "no configuration";

const COLLECT_METRICS: &str =
    "muster connections set metrics --metrics-to-server && muster connections rollout metrics --all";
/// Maximum number of exporters or layers in a message.
const MAX_NAMED: usize = 3;

/// Everything that an agent's conditions depend on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Agent {
    pub uid: InstanceUid,
    /// `service.name`; may be empty.
    pub name: String,
    /// `host.name`; may be empty.
    pub host: String,
    pub labels: Labels,
    pub state: ConnectionState,
    /// When it fell silent or disconnected.
    pub absent_since: Option<RunningTime>,
    /// Whether it sent a disconnect message.
    pub has_departed: bool,
    pub is_replaced: bool,
    /// Whether its enrolment token is for agents that come and go.
    pub is_ephemeral: bool,
    pub is_token_revoked: bool,
    pub approval: Approval,
    pub approval_since: Option<RunningTime>,
    pub capabilities: AgentCapabilities,
    /// As last reported.
    pub healthy: Option<bool>,
    /// Whether its health status is [`IDLE_STATUS`].
    pub is_idle: bool,
    /// When its reported health last changed.
    pub health_since: Option<RunningTime>,
    /// The error with which it became unhealthy.
    pub health_error: String,
    pub config: ConfigPlacement,
    /// The layers that it cannot be given, each with the reason.
    pub missing_layers: BTreeMap<String, Reason>,
    pub findings: Findings,
}

/// Selects agents by a condition that is false or unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConditionFilter {
    /// Any condition that needs attention.
    Any,
    /// One type, also while a change is in progress.
    Type(Rule),
}

impl ConditionFilter {
    /// The accepted values, for error messages.
    pub const CHOICES: &str = "Connected, Healthy, Delivering, Configured, InSync, Approved or any";

    /// Parses `any` or a condition's type, in any case.
    pub fn parse(text: &str) -> Option<Self> {
        let rule =
            Rule::of_kind(ObjectKind::Agent).find(|rule| rule.condition_type().eq_ignore_ascii_case(text));
        rule.map(Self::Type).or_else(|| text.eq_ignore_ascii_case("any").then_some(Self::Any))
    }

    pub fn matches(self, conditions: &[Condition]) -> bool {
        conditions.iter().any(|condition| match self {
            Self::Any => condition.health().needs_attention(),
            Self::Type(rule) => condition.rule == rule && condition.health() > Health::Inactive,
        })
    }
}

impl ConfigPlacement {
    /// Whether the agent has an offer that it has neither applied nor rejected, and that waits for no person.
    pub fn is_unapplied(&self) -> bool {
        matches!(self.state, ConfigState::Offered | ConfigState::Applying) && !self.is_held()
    }

    fn is_held(&self) -> bool {
        self.state == ConfigState::Offered && self.cause == ReasonKind::Held
    }
}

/// Returns an agent's conditions. Their details quote the agent, so mask known secrets before showing them.
pub fn conditions(agent: &Agent) -> Vec<Condition> {
    let name = &agent.display_name();
    if let Some((reason, text)) = agent.retirement() {
        let retired = Condition::unmet(Rule::AgentsGone, reason, format!("{name} {text}."));
        return vec![retired.since(agent.absent_since).next_step(agent.command("agents forget")).expected()];
    }
    if agent.is_stopped() {
        // Its last reports describe the shutdown, and are no faults of their own.
        let message = format!("{name} has shut down. Start it again, or forget it if it is retired.");
        let stopped = Condition::unmet(Rule::AgentsGone, "stopped", message);
        return vec![stopped.since(agent.absent_since).next_step(agent.command("agents forget"))];
    }
    let connected = agent.connected(name);
    if agent.approval == Approval::Pending {
        let pending =
            Condition::unmet(Rule::AgentsPending, "pending", format!("{name} is waiting for approval."));
        let pending = pending.since(agent.approval_since).next_step(agent.command("certificates approve"));
        return vec![connected, pending];
    }
    let delivering = agent.delivering(name);
    let mut configured = agent.configured(name);
    let mut healthy = agent.healthy(name, configured.as_ref());
    agent.inhibit(&mut configured, healthy.as_ref());
    agent.inhibit(&mut healthy, delivering.as_ref());
    let reported = [healthy, delivering, configured, agent.in_sync(name)].into_iter().flatten();
    let reported = reported.filter_map(|condition| match agent.state {
        ConnectionState::Connected => Some(condition),
        // An absent agent's reports are stale, but its absence has not ended a fault either.
        _ => condition.health().needs_attention().then(|| {
            let message = format!("When last seen: {}", condition.message);
            Condition::unknown(condition.rule, "not_connected", message)
                .since(agent.absent_since)
                .next_step(agent.command("agents timeline"))
        }),
    });
    [connected].into_iter().chain(reported).chain([Condition::met(Rule::AgentsPending)]).collect()
}

fn is_fault(condition: &Condition) -> bool {
    condition.status == Status::False && !condition.is_expected
}

/// Joins the first few items.
pub(crate) fn summarize(items: &[String], separator: &str) -> String {
    let named = sanitize_line(&items[..items.len().min(MAX_NAMED)].join(separator));
    if items.len() > MAX_NAMED { format!("{named} and others") } else { named }
}

impl Agent {
    fn display_name(&self) -> String {
        let name = if self.name.is_empty() { self.uid.to_string() } else { self.name.clone() };
        sanitize_line(&if self.host.is_empty() { name } else { format!("{name} on {}", self.host) })
    }

    fn command(&self, verb: &str) -> String {
        format!("muster {verb} {}", self.uid)
    }

    /// Keeps one fault from notifying twice.
    fn inhibit(&self, effect: &mut Option<Condition>, cause: Option<&Condition>) {
        if let (Some(effect), Some(cause)) = (effect, cause)
            && is_fault(effect)
            && is_fault(cause)
        {
            effect.cause = Some((cause.rule, groups::subject_name(&self.labels)));
        }
    }

    fn is_stopped(&self) -> bool {
        self.has_departed && self.state == ConnectionState::Disconnected
    }

    /// Whether telemetry goes missing while it is stopped.
    fn had_work(&self) -> bool {
        !self.is_idle && (self.config.state != ConfigState::Unmanaged || self.findings.delivery.is_some())
    }

    /// Why nobody expects the agent to work.
    fn retirement(&self) -> Option<(&'static str, &'static str)> {
        match self.approval {
            Approval::Rejected => Some(("rejected", "was rejected")),
            Approval::Revoked => Some(("revoked", "has had its access revoked")),
            _ if self.is_token_revoked => Some(("revoked", "has had its enrolment token revoked")),
            _ if self.state == ConnectionState::Connected => None,
            _ if self.is_replaced => Some(("replaced", "was replaced by another agent")),
            _ if self.is_stopped() && (self.is_ephemeral || !self.had_work()) => {
                Some(("stopped", "has shut down"))
            }
            _ if self.is_ephemeral => Some(("ephemeral", "is gone, and its token is for short-lived agents")),
            Approval::Pending => Some(("not_approved", "went away before it was approved")),
            Approval::Approved => None,
        }
    }

    fn connected(&self, name: &str) -> Condition {
        let (reason, text) = match self.state {
            ConnectionState::Connected => return Condition::met(Rule::AgentsGone),
            ConnectionState::Silent if self.capabilities.has(Bit::ReportsHeartbeat) => {
                ("silent", "is silent: its heartbeats are overdue")
            }
            ConnectionState::Silent => ("silent", "is silent: a report that it owes is overdue"),
            ConnectionState::Disconnected => ("gone", "is gone: it sent no disconnect message"),
        };
        Condition::unmet(Rule::AgentsGone, reason, format!("{name} {text}."))
            .since(self.absent_since)
            .next_step(self.command("agents timeline"))
    }

    fn healthy(&self, name: &str, configured: Option<&Condition>) -> Option<Condition> {
        let rule = Rule::AgentsUnhealthy;
        let show = || self.command("agents show");
        let not_running = |cause: &str| {
            Condition::unmet(rule, "not_running", format!("{name} is not running, because {cause}."))
        };
        let is_blocked = configured.is_some_and(|condition| is_fault(condition) || self.config.is_held());
        if self.is_idle
            && is_blocked
            && let Some(cause) = self.configured(&format!("{name} is not running, because it"))
        {
            let Condition { message, detail, next_step, .. } = cause;
            return Some(Condition { detail, next_step, ..Condition::unmet(rule, "not_running", message) });
        }
        if let (Some(DeliveryState::Unready(names)), Some(true)) = (&self.findings.delivery, self.healthy) {
            let message =
                format!("{name} is unhealthy: not all pods of {} are ready.", summarize(names, ", "));
            return Some(Condition::unmet(rule, "pods_not_ready", message).next_step(show()));
        }
        Some(match self.healthy {
            Some(false) => Condition::unmet(rule, "unhealthy", format!("{name} is unhealthy."))
                .detail(&self.health_error)
                .since(self.health_since)
                .next_step(show()),
            Some(true) if !self.is_idle => Condition::met(rule),
            Some(true) if matches!(self.config.state, ConfigState::InSync | ConfigState::Drifted) => {
                not_running("its configuration has nothing to run").next_step(self.command("configs render"))
            }
            Some(true) if configured.is_some() => {
                let message = format!("{name} is waiting for its first configuration.");
                Condition::unknown(rule, "starting", message).next_step(show()).expected()
            }
            Some(true) => {
                let message = format!("{name} runs nothing, because it has no configuration.");
                Condition::unmet(rule, "no_configuration", message)
                    .next_step("muster rollouts list")
                    .expected()
            }
            None if self.capabilities.has(Bit::ReportsHealth) => {
                Condition::unknown(rule, "no_report", format!("{name} has not reported its health."))
                    .next_step(self.command("agents messages"))
            }
            None => return None,
        })
    }

    /// The exporters that do not deliver, as far as that is known now.
    pub fn failing_exporters(&self) -> &[Failure] {
        match &self.findings.delivery {
            Some(DeliveryState::Failing(all))
                if self.state == ConnectionState::Connected && !self.is_idle =>
            {
                all
            }
            _ => &[],
        }
    }

    fn delivering(&self, name: &str) -> Option<Condition> {
        let rule = Rule::AgentsNotDelivering;
        let condition = match self.findings.delivery.as_ref().filter(|_| !self.is_idle)? {
            DeliveryState::Delivering => return Some(Condition::met(rule)),
            DeliveryState::Unready(_) => return None,
            DeliveryState::Unmeasured => {
                let message =
                    format!("Whether {name} delivers is unknown, because its own metrics are not collected.");
                let condition = Condition::unknown(rule, "no_metrics", message).next_step(COLLECT_METRICS);
                return Some(match self.capabilities.has(Bit::ReportsOwnMetrics) {
                    true => condition,
                    false => {
                        condition.detail("Also set capabilities.reports_own_metrics in its supervisor.yaml.")
                    }
                });
            }
            DeliveryState::Failing(all) => {
                let is_dropping = all.iter().any(|failure| failure.cause != Cause::Stalled);
                let causes = summarize(&Vec::from_iter(all.iter().map(Failure::to_string)), "; ");
                let reason = if is_dropping { "dropping_data" } else { "not_delivering" };
                Condition::unmet(rule, reason, format!("{name} is not delivering: {causes}."))
                    .detail(
                        all.iter()
                            .map(|failure| failure.error.as_str())
                            .find(|error| !error.is_empty())
                            .unwrap_or_default(),
                    )
                    .since(all.iter().map(|failure| failure.since).min())
            }
            DeliveryState::Stale(since) => {
                let cause = match self.healthy {
                    Some(false) => "it is unhealthy, and its own metrics show no traffic",
                    _ => "its own metrics have stopped arriving",
                };
                let message = format!("{name} may not be delivering: {cause}.");
                Condition::unknown(rule, "metrics_stopped", message).since(*since)
            }
        };
        Some(condition.next_step(self.command("agents show")))
    }

    /// Every message continues `name` with a verb, so that `healthy` can pass the start of its own sentence.
    fn configured(&self, name: &str) -> Option<Condition> {
        let rule = Rule::AgentsNotConfigured;
        let config = &self.config;
        let unmet = |reason, text: &str| Condition::unmet(rule, reason, format!("{name} {text}."));
        let waiting =
            |reason, text: &str| Condition::unknown(rule, reason, format!("{name} {text}.")).expected();
        let can_answer = self.capabilities.has(Bit::ReportsRemoteConfig);
        let condition = match (config.state, self.findings.unapplied_since) {
            // The hold raises the alert.
            _ if config.is_held() || config.is_kept() => {
                waiting("held", "has a configuration change on hold").next_step("muster approve")
            }
            (ConfigState::Failed, _) => unmet("failed", "could not apply its configuration"),
            (ConfigState::NotConfigurable, _) if !self.capabilities.has(Bit::AcceptsRemoteConfig) => {
                unmet("not_accepted", "has a rollout, but accepts no remote configuration").next_step(
                    config.assignment.map_or_else(
                        || self.command("agents show"),
                        |id| format!("muster rollouts show {id}"),
                    ),
                )
            }
            (ConfigState::NotConfigurable, _) => {
                return Some(self.refused(
                    "withheld",
                    format!("{name} lacks its configuration"),
                    &config.cause,
                    &config.reason,
                ));
            }
            (ConfigState::Offered, Some(since)) if can_answer => {
                unmet("unanswered", "has not started to apply its configuration").since(since)
            }
            (ConfigState::Offered, None) if can_answer && config.cause == ReasonKind::Unanswered => {
                unmet("unanswered", "has not started to apply its configuration")
            }
            (ConfigState::Applying, Some(since)) => {
                unmet("stuck", "has not finished applying its configuration").since(since)
            }
            _ if config.is_unapplied() && can_answer => waiting("applying", "is applying a configuration"),
            _ if config.cause == ReasonKind::AwaitsBatch => {
                waiting("waiting", "is waiting for its batch of a rollout")
            }
            (state, _) => {
                let is_applied = matches!(state, ConfigState::InSync | ConfigState::Drifted);
                return self.missing_layer(name).or_else(|| is_applied.then(|| Condition::met(rule)));
            }
        };
        let next_step = condition.next_step.clone().unwrap_or_else(|| self.command("agents show"));
        Some(condition.detail(&config.reason).next_step(next_step))
    }

    fn missing_layer(&self, name: &str) -> Option<Condition> {
        let Reason { cause, text } = self.missing_layers.values().next()?;
        let layers = summarize(&Vec::from_iter(self.missing_layers.keys().cloned()), ", ");
        let noun = if self.missing_layers.len() == 1 { "layer" } else { "layers" };
        Some(self.refused("missing_layer", format!("{name} lacks the {noun} {layers}"), cause, text))
    }

    /// The condition for something that the server does not offer. The message names only a missing value, because other
    /// causes can quote a file.
    fn refused(&self, reason: &'static str, text: String, cause: &ReasonKind, detail: &str) -> Condition {
        let summary = detail.split(';').next().unwrap_or_default();
        let is_value = matches!(
            cause,
            ReasonKind::MissingVariable(_) | ReasonKind::MissingAttribute | ReasonKind::UnusableSecret
        );
        let message =
            if is_value { format!("{text}: {}.", sanitize_line(summary)) } else { format!("{text}.") };
        let next_step = match cause {
            ReasonKind::MissingVariable(key) => format!("{} {key}=VALUE", self.command("agents label")),
            ReasonKind::UnusableSecret => "muster configs secrets list".to_owned(),
            _ => self.command("configs render"),
        };
        Condition::unmet(Rule::AgentsNotConfigured, reason, message).detail(detail).next_step(next_step)
    }

    fn in_sync(&self, name: &str) -> Option<Condition> {
        let rule = Rule::AgentsDrifted;
        match self.config.state {
            _ if self.is_idle || !self.capabilities.has(Bit::ReportsEffectiveConfig) => None,
            ConfigState::InSync => Some(Condition::met(rule)),
            ConfigState::Drifted => {
                let message =
                    format!("{name} has drifted: its effective configuration is not the assigned one.");
                Some(Condition::unmet(rule, "drifted", message).next_step(self.command("agents show")))
            }
            _ => None,
        }
    }
}
