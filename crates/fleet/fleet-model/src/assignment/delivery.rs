//! The telemetry gate: whether an updated agent still delivers, compared with before the update and with the agents
//! that were not updated. It detects delivery that has stopped, so a revision may filter or sample within limits. The
//! agent as a whole, each signal and each exporter are evaluated separately.

use std::collections::HashMap;
use std::time::Duration;

use model::time::UnixMillis;
use serde::{Deserialize, Serialize};

/// Maximum number of samples kept per agent.
pub const MAX_SAMPLES: usize = 64;
/// Number of samples in a baseline.
const BASELINE_SAMPLES: usize = 5;
/// Sending less than this fraction of the earlier output per accepted item counts as stopped.
const STOPPED_BELOW: f64 = 0.1;
/// The tolerated rise in the share of refused and failed items.
const LOSS_MARGIN: f64 = 0.1;
/// Added to three reporting intervals before an agent counts as silent.
const SILENCE_MARGIN: Duration = Duration::from_secs(15);

/// The signals, in the order of [`Sample::signals`].
pub const SIGNALS: [&str; 4] = ["traces", "metrics", "logs", "profiles"];

/// A name's bit in a set of exporters or components. Such sets have a fixed size, since there is one for each sample.
/// Two names that share a bit can hide a fault of one of them, but cause no false alarm.
pub fn bit(parts: &[&str]) -> u64 {
    let bytes = parts.iter().flat_map(|part| part.bytes().chain([0]));
    let hash = bytes
        .fold(0xcbf2_9ce4_8422_2325u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3));
    1 << (hash.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 58)
}

fn bits(set: u64) -> impl Iterator<Item = u64> {
    (0..if set == 0 { 0 } else { 64 }).map(|index| 1 << index).filter(move |bit| set & bit != 0)
}

/// Items counted in one interval.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flow {
    /// Accepted by receivers.
    pub accepted: u32,
    /// Sent by exporters.
    pub sent: u32,
    /// Refused by receivers or dropped by exporters.
    pub lost: u32,
}

impl Flow {
    /// Saturating addition.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            accepted: self.accepted.saturating_add(other.accepted),
            sent: self.sent.saturating_add(other.sent),
            lost: self.lost.saturating_add(other.lost),
        }
    }

    fn loss(self) -> f64 {
        f64::from(self.lost) / (f64::from(self.lost) + f64::from(self.sent)).max(1.0)
    }

    fn is_idle(self) -> bool {
        self == Self::default()
    }
}

/// Sets of exporters in one interval, each by the [`bit`] of its ID and signal.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exporters {
    /// Those that sent something.
    pub sending: u64,
    /// Those that sent nothing and have a queue. While one retries, it counts no failures.
    pub stalled: u64,
    /// Those that dropped more than they sent.
    pub losing: u64,
    /// Those that got nothing, although their signal was accepted.
    pub starved: u64,
}

/// What an agent's receivers and exporters counted between two reports.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sample {
    /// The start of the interval, on the server's clock.
    pub from: UnixMillis,
    /// The end of the interval.
    pub to: UnixMillis,
    /// For each of [`SIGNALS`].
    pub signals: [Flow; 4],
    /// The state of its exporters.
    pub exporters: Exporters,
}

impl Sample {
    fn total(&self) -> Flow {
        self.signals.into_iter().fold(Flow::default(), Flow::plus)
    }

    /// Items sent per second.
    pub fn sent_per_second(&self) -> f64 {
        f64::from(self.total().sent) / self.to.since(self.from).as_secs_f64().max(0.1)
    }

    fn interval(&self) -> Duration {
        self.to.since(self.from).clamp(Duration::from_secs(1), Duration::from_secs(120))
    }

    const fn suspect_exporters(&self) -> u64 {
        self.exporters.stalled | self.exporters.losing | self.exporters.starved
    }

    /// Whether a scope had no traffic, so that the sample is inconclusive for it.
    fn is_idle(&self, scope: Scope) -> bool {
        match scope {
            Scope::Exporter(_) => false,
            Scope::Signal(index) => self.signals[index].is_idle(),
            Scope::Agent => self.total().is_idle(),
        }
    }
}

/// The part of an agent that is evaluated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Scope {
    /// One exporter of one signal, by its [`bit`].
    Exporter(u64),
    /// One of [`SIGNALS`].
    Signal(usize),
    /// The whole agent.
    Agent,
}

/// The scopes for these exporters, the narrowest first.
fn scopes(exporters: u64) -> impl Iterator<Item = Scope> {
    bits(exporters).map(Scope::Exporter).chain((0..SIGNALS.len()).map(Scope::Signal)).chain([Scope::Agent])
}

/// How an agent or a signal delivered before the update.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
struct FlowBaseline {
    /// Items sent per million accepted. 1 stands for any output at all.
    sent_per_million: u32,
    /// The share of lost items.
    lost_permille: u16,
    /// Whether it had no traffic at all.
    idle: bool,
    /// Whether it sent something in every interval.
    steady: bool,
}

impl FlowBaseline {
    const IDEAL: Self = Self { sent_per_million: 1, lost_permille: 0, idle: false, steady: true };

    /// `unknown` is the ratio to use if nothing was accepted.
    fn of(recent: &[Sample], flow: impl Fn(&Sample) -> Flow, unknown: u32) -> Self {
        let total = recent.iter().map(&flow).fold(Flow::default(), Flow::plus);
        Self {
            sent_per_million: match total.accepted {
                0 => unknown,
                accepted => (1e6 * f64::from(total.sent) / f64::from(accepted)).ceil() as u32,
            },
            lost_permille: (1000.0 * total.loss()) as u16,
            idle: total.is_idle(),
            steady: recent.len() > 1 && recent.iter().all(|sample| flow(sample).sent > 0),
        }
    }

    /// Returns how `flow` is worse than the baseline. Missing output counts only if at least `min_expected` items were
    /// expected.
    fn symptom(self, flow: Flow, min_expected: f64) -> Option<Symptom> {
        let expected = f64::from(flow.accepted) * f64::from(self.sent_per_million) / 1e6;
        let is_significant = expected >= min_expected || self.sent_per_million == 1;
        if flow.loss() > f64::from(self.lost_permille) / 1000.0 + LOSS_MARGIN {
            Some(Symptom::Loss)
        } else if is_significant && f64::from(flow.sent) < expected * STOPPED_BELOW {
            Some(Symptom::Undelivered)
        } else {
            (self.steady && flow.is_idle()).then_some(Symptom::Idle)
        }
    }
}

/// An agent's delivery and health before its update. Stored with its grant, as JSON.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Baseline {
    #[serde(flatten)]
    total: FlowBaseline,
    /// Its reporting interval; 0 if it reported no metrics.
    interval_seconds: u16,
    /// `None` in a baseline of an earlier release, which has only the total.
    signals: Option<[FlowBaseline; 4]>,
    /// Whether any exporter was stalled, in an earlier release's baseline, which does not record which one.
    stalled: bool,
    stalled_exporters: u64,
    losing_exporters: u64,
    /// Exporters that sent something in every interval.
    steady_exporters: u64,
    /// Its unhealthy components, each by the [`bit`] of its path.
    pub unhealthy: u64,
}

/// How delivery has stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Symptom {
    /// An exporter's queue does not drain.
    Stalled,
    /// Items are refused or dropped.
    Loss,
    /// Items are accepted, but almost none are sent.
    Undelivered,
    /// An exporter gets none of the data that comes in.
    Starved,
    /// A steady flow has ended.
    Idle,
    /// The agent's own metrics no longer arrive.
    Silent,
}

impl Symptom {
    /// Returns the reason shown to operators.
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Stalled => "it stopped delivering: an exporter queues data and sends none",
            Self::Loss => "it refuses or drops more data than before the update",
            Self::Undelivered => {
                "it stopped delivering: it accepts data and sends under 10% of what it did before"
            }
            Self::Starved => "it stopped delivering: an exporter no longer gets data",
            Self::Idle => "it stopped delivering: its receivers no longer get data",
            Self::Silent => "it stopped reporting its own metrics",
        }
    }

    /// Symptoms of one class can have one cause, such as a backend that is down.
    const fn class(self) -> usize {
        match self {
            Self::Stalled | Self::Loss | Self::Undelivered => 0,
            Self::Starved | Self::Idle => 1,
            Self::Silent => 2,
        }
    }
}

/// The gate's verdict on one agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// It delivers, or has nothing to deliver.
    Delivering,
    /// More evidence is needed.
    Pending,
    /// The update stopped its delivery.
    Failing(Symptom, Scope),
}

/// The symptoms of the agents that were not updated.
#[derive(Debug, Clone, Default)]
pub struct ControlGroup {
    agents: u64,
    by_class: HashMap<(Scope, usize), u64>,
}

impl ControlGroup {
    /// Counts an agent by its latest sample.
    pub fn add(&mut self, last: &Sample, now: UnixMillis) {
        self.agents += 1;
        let mut count =
            |scope, symptom: Symptom| *self.by_class.entry((scope, symptom.class())).or_default() += 1;
        if now.since(last.to) > last.interval() * 2 + SILENCE_MARGIN / 3 {
            return count(Scope::Agent, Symptom::Silent);
        }
        let (total, signals) = (FlowBaseline::IDEAL, Some([FlowBaseline::IDEAL; 4]));
        let ideal = Baseline { total, signals, steady_exporters: u64::MAX, ..Baseline::default() };
        for scope in scopes(last.suspect_exporters()) {
            ideal.symptom(scope, last).into_iter().for_each(|symptom| count(scope, symptom));
        }
    }

    /// Whether at least half of them have a symptom of the same class, in this scope or overall.
    fn shares(&self, scope: Scope, symptom: Symptom) -> bool {
        let count = |scope| self.by_class.get(&(scope, symptom.class())).copied().unwrap_or(0);
        self.agents > 0 && count(scope).max(count(Scope::Agent)) * 2 >= self.agents
    }
}

/// The times that a verdict depends on.
#[derive(Debug, Clone, Copy)]
pub struct Update {
    /// When the agent was released.
    pub released: UnixMillis,
    /// When it had applied the revision, or last reconnected.
    pub applied: UnixMillis,
    /// When its verdict became pending.
    pub pending_since: UnixMillis,
    /// How long a symptom must last.
    pub confirm: Duration,
    /// How long the revision may buffer data by design, as in batching.
    pub hold: Duration,
}

impl Baseline {
    /// The baseline from an agent's samples, oldest first; `None` if it is not reporting.
    pub fn of(samples: &[Sample], now: UnixMillis) -> Option<Self> {
        let recent = &samples[samples.len().saturating_sub(BASELINE_SAMPLES)..];
        // A Collector sends one early, final report when it stops.
        let interval = recent.iter().map(Sample::interval).max()?;
        if now.since(recent.last()?.to) > interval * 3 + SILENCE_MARGIN {
            return None;
        }
        let exporters = || recent.iter().rev().map(|sample| sample.exporters);
        Some(Self {
            total: FlowBaseline::of(recent, Sample::total, 1),
            interval_seconds: interval.as_secs() as u16,
            // A new signal may only feed a connector.
            signals: Some(std::array::from_fn(|index| FlowBaseline::of(recent, |one| one.signals[index], 0))),
            stalled_exporters: exporters().take(2).fold(u64::MAX, |set, one| set & one.stalled),
            losing_exporters: exporters().fold(0, |set, one| set | one.losing),
            steady_exporters: exporters().fold(u64::MAX, |set, one| set & one.sending)
                * u64::from(recent.len() > 1),
            ..Self::default()
        })
    }

    /// Adds the unhealthy components to a delivery baseline. Returns `None` if there is nothing to store.
    pub fn with_components(delivery: Option<Self>, unhealthy: u64) -> Option<Self> {
        Some(Self { unhealthy, ..delivery.unwrap_or_default() }).filter(|it| *it != Self::default())
    }

    /// Whether the agent reported metrics.
    pub const fn has_metrics(&self) -> bool {
        self.interval_seconds > 0
    }

    /// Returns how a sample is worse than the baseline.
    fn symptom(&self, scope: Scope, sample: &Sample) -> Option<Symptom> {
        let Exporters { sending, stalled, losing, starved } = sample.exporters;
        match scope {
            Scope::Agent => self.total.symptom(sample.total(), 0.0),
            // If a signal is mostly filtered out, a small interval may have no output at all.
            Scope::Signal(index) => self.signals?[index].symptom(sample.signals[index], 0.9),
            Scope::Exporter(bit) => [
                (if self.stalled { 0 } else { stalled & !self.stalled_exporters }, Symptom::Stalled),
                (if self.signals.is_some() { losing & !self.losing_exporters } else { 0 }, Symptom::Loss),
                (starved & !sending & self.steady_exporters, Symptom::Starved),
            ]
            .into_iter()
            .find_map(|(set, symptom)| (set & bit != 0).then_some(symptom)),
        }
    }

    /// Evaluates an agent from its samples, oldest first.
    pub fn evaluate(
        &self,
        samples: &[Sample],
        update: Update,
        others: &ControlGroup,
        now: UnixMillis,
    ) -> Verdict {
        let is_after = |sample: &Sample| sample.from >= update.released && sample.to > update.applied;
        let after = &samples[samples.iter().position(is_after).unwrap_or(samples.len())..];
        let last_seen = samples.last().map_or(update.applied, |last| last.to.max(update.applied));
        let timeout = Duration::from_secs(u64::from(self.interval_seconds) * 3) + SILENCE_MARGIN;
        if now.since(last_seen) > timeout.max(update.confirm) {
            return match others.shares(Scope::Agent, Symptom::Silent) {
                true => Verdict::Pending,
                false => Verdict::Failing(Symptom::Silent, Scope::Agent),
            };
        }
        let verdicts = scopes(after.last().map_or(0, Sample::suspect_exporters));
        let verdicts = verdicts.map(|scope| self.evaluate_scope(scope, after, update, others));
        verdicts.fold(Verdict::Delivering, |worst, verdict| match (worst, verdict) {
            (Verdict::Failing(..), _) | (_, Verdict::Delivering) => worst,
            _ => verdict,
        })
    }

    fn evaluate_scope(
        &self,
        scope: Scope,
        after: &[Sample],
        update: Update,
        others: &ControlGroup,
    ) -> Verdict {
        let (Some(oldest), Some(newest)) = (after.first(), after.last()) else { return Verdict::Pending };
        // A symptom lasts from the first of an unbroken run of bad samples. Intervals without traffic do not break it.
        let evidence = after.iter().rev().map(|sample| (sample, self.symptom(scope, sample)));
        let mut evidence = evidence.filter(|(sample, symptom)| symptom.is_some() || !sample.is_idle(scope));
        let lasts = |first: &Sample, hold: Duration| {
            let is_older = first == oldest && after.len() >= MAX_SAMPLES;
            let needed = update.confirm + hold;
            newest.to.since(first.from) >= needed
                || is_older && (hold.is_zero() || newest.to.since(update.pending_since) >= needed)
        };
        let (last, symptom) = match evidence.next() {
            Some((last, Some(symptom))) => (last, symptom),
            Some((_, None)) => return Verdict::Delivering,
            None => {
                let was_idle = match scope {
                    Scope::Signal(index) => self.signals.is_none_or(|all| all[index].idle),
                    _ => self.total.idle,
                };
                let is_quiet = was_idle || lasts(oldest, Duration::ZERO);
                return if is_quiet { Verdict::Delivering } else { Verdict::Pending };
            }
        };
        let first =
            evidence.clone().take_while(|(_, symptom)| symptom.is_some()).last().map_or(last, |it| it.0);
        let hold =
            if matches!(symptom, Symptom::Loss | Symptom::Idle) { Duration::ZERO } else { update.hold };
        let is_batching =
            newest.to.since(first.from) <= hold && evidence.any(|(_, symptom)| symptom.is_none());
        let is_isolated = first == last && scope != Scope::Agent && newest != last && lasts(first, hold);
        match (others.shares(scope, symptom), symptom) {
            _ if is_batching || is_isolated => Verdict::Delivering,
            // Traffic stopped for all agents.
            (true, Symptom::Idle | Symptom::Starved) => Verdict::Delivering,
            (false, _) if first != last && lasts(first, hold) => Verdict::Failing(symptom, scope),
            // An outage shared with the control group is not the revision's fault, but could hide one.
            _ => Verdict::Pending,
        }
    }
}

#[cfg(test)]
mod tests;
