//! The telemetry gate: whether an updated agent still delivers, compared with before the update and with the agents
//! that were not updated. It looks for delivery that has stopped, so a revision may filter or sample within limits.
//! The agent as a whole, each signal and each exporter are judged separately.

use std::collections::HashMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::time::UnixMillis;

/// The most samples that are kept per agent.
pub const MAX_SAMPLES: usize = 64;
/// The samples that a baseline is made of.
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
    /// The sum, which saturates.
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
    /// Its end.
    pub to: UnixMillis,
    /// For each of [`SIGNALS`].
    pub signals: [Flow; 4],
    /// How its exporters fared.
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

    const fn suspects(&self) -> u64 {
        self.exporters.stalled | self.exporters.losing | self.exporters.starved
    }

    /// Whether it says nothing about a scope, for lack of traffic.
    fn is_idle(&self, scope: Scope) -> bool {
        match scope {
            Scope::Exporter(_) => false,
            Scope::Signal(index) => self.signals[index].is_idle(),
            Scope::Agent => self.total().is_idle(),
        }
    }
}

/// The part of an agent that is judged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Scope {
    /// One exporter of one signal, by its [`bit`].
    Exporter(u64),
    /// One of [`SIGNALS`].
    Signal(usize),
    /// All of it.
    Agent,
}

/// The scopes for these exporters, the narrowest first.
fn scopes(exporters: u64) -> impl Iterator<Item = Scope> {
    bits(exporters).map(Scope::Exporter).chain((0..SIGNALS.len()).map(Scope::Signal)).chain([Scope::Agent])
}

/// How an agent or a signal delivered before the update.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Usual {
    /// Items sent per million accepted. 1 stands for any output at all.
    sent_per_million: u32,
    /// The share of lost items.
    lost_permille: u16,
    /// Whether it had no traffic at all.
    idle: bool,
    /// Whether it sent something in every interval.
    steady: bool,
}

impl Usual {
    const FLAWLESS: Self = Self { sent_per_million: 1, lost_permille: 0, idle: false, steady: true };

    /// `unknown` is the ratio if nothing was accepted.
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

    /// What is worse in `flow`. Missing output counts only if at least `least` items were to be expected.
    fn symptom(self, flow: Flow, least: f64) -> Option<Symptom> {
        let expected = f64::from(flow.accepted) * f64::from(self.sent_per_million) / 1e6;
        let is_telling = expected >= least || self.sent_per_million == 1;
        if flow.loss() > f64::from(self.lost_permille) / 1000.0 + LOSS_MARGIN {
            Some(Symptom::Loss)
        } else if is_telling && f64::from(flow.sent) < expected * STOPPED_BELOW {
            Some(Symptom::Undelivered)
        } else {
            (self.steady && flow.is_idle()).then_some(Symptom::Idle)
        }
    }
}

/// How an agent fared before its update. Stored with its grant, as JSON.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Baseline {
    #[serde(flatten)]
    total: Usual,
    /// Its reporting interval; 0 if it reported no metrics.
    interval_seconds: u16,
    /// `None` in a baseline of an earlier release, which has only the total.
    signals: Option<[Usual; 4]>,
    /// Whether any exporter was stalled; such a baseline does not say which.
    stalled: bool,
    stalled_exporters: u64,
    losing_exporters: u64,
    /// Those that sent something in every interval.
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
    /// Items come in, and next to nothing goes out.
    Undelivered,
    /// An exporter gets none of the data that comes in.
    Starved,
    /// A steady flow has ended.
    Idle,
    /// The agent's own metrics no longer arrive.
    Silent,
}

impl Symptom {
    /// The reason that an operator reads.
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

/// What the gate concludes about one agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// It delivers, or has nothing to deliver.
    Delivering,
    /// More evidence is needed.
    Pending,
    /// The update stopped its delivery.
    Failing(Symptom, Scope),
}

/// How the agents fare that were not updated.
#[derive(Debug, Clone, Default)]
pub struct Others {
    agents: u64,
    by_class: HashMap<(Scope, usize), u64>,
}

impl Others {
    /// Counts an agent by its latest sample.
    pub fn add(&mut self, last: &Sample, now: UnixMillis) {
        self.agents += 1;
        let mut count =
            |scope, symptom: Symptom| *self.by_class.entry((scope, symptom.class())).or_default() += 1;
        if now.since(last.to) > last.interval() * 2 + SILENCE_MARGIN / 3 {
            return count(Scope::Agent, Symptom::Silent);
        }
        let (total, signals) = (Usual::FLAWLESS, Some([Usual::FLAWLESS; 4]));
        let flawless = Baseline { total, signals, steady_exporters: u64::MAX, ..Baseline::default() };
        for scope in scopes(last.suspects()) {
            flawless.symptom(scope, last).into_iter().for_each(|symptom| count(scope, symptom));
        }
    }

    /// Whether at least half of them have such a symptom too, there or as a whole.
    fn share(&self, scope: Scope, symptom: Symptom) -> bool {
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
    /// Since when its verdict is pending.
    pub doubted: UnixMillis,
    /// How long a symptom must last.
    pub confirm: Duration,
    /// How long the revision may hold data back on purpose, as for a batch.
    pub hold: Duration,
}

impl Baseline {
    /// The baseline from an agent's samples, oldest first; `None` if it is not reporting.
    pub fn of(samples: &[Sample], now: UnixMillis) -> Option<Self> {
        let recent = &samples[samples.len().saturating_sub(BASELINE_SAMPLES)..];
        // A Collector that stops reports once more, early.
        let interval = recent.iter().map(Sample::interval).max()?;
        if now.since(recent.last()?.to) > interval * 3 + SILENCE_MARGIN {
            return None;
        }
        let exporters = || recent.iter().rev().map(|sample| sample.exporters);
        Some(Self {
            total: Usual::of(recent, Sample::total, 1),
            interval_seconds: interval.as_secs() as u16,
            // A new signal may only feed a connector.
            signals: Some(std::array::from_fn(|index| Usual::of(recent, |one| one.signals[index], 0))),
            stalled_exporters: exporters().take(2).fold(u64::MAX, |set, one| set & one.stalled),
            losing_exporters: exporters().fold(0, |set, one| set | one.losing),
            steady_exporters: exporters().fold(u64::MAX, |set, one| set & one.sending)
                * u64::from(recent.len() > 1),
            ..Self::default()
        })
    }

    /// `delivery` with the components that are unhealthy; `None` if there is nothing to remember.
    pub fn with_components(delivery: Option<Self>, unhealthy: u64) -> Option<Self> {
        Some(Self { unhealthy, ..delivery.unwrap_or_default() }).filter(|it| *it != Self::default())
    }

    /// Whether the agent reported metrics.
    pub const fn has_metrics(&self) -> bool {
        self.interval_seconds > 0
    }

    /// What is worse in a sample than in the baseline.
    fn symptom(&self, scope: Scope, sample: &Sample) -> Option<Symptom> {
        let Exporters { sending, stalled, losing, starved } = sample.exporters;
        match scope {
            Scope::Agent => self.total.symptom(sample.total(), 0.0),
            // Of a signal that is mostly filtered out, a few items may all be.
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

    /// Judges an agent by its samples, oldest first.
    pub fn judge(&self, samples: &[Sample], update: Update, others: &Others, now: UnixMillis) -> Verdict {
        let is_after = |sample: &Sample| sample.from >= update.released && sample.to > update.applied;
        let after = &samples[samples.iter().position(is_after).unwrap_or(samples.len())..];
        let heard = samples.last().map_or(update.applied, |last| last.to.max(update.applied));
        let patience = Duration::from_secs(u64::from(self.interval_seconds) * 3) + SILENCE_MARGIN;
        if now.since(heard) > patience.max(update.confirm) {
            return match others.share(Scope::Agent, Symptom::Silent) {
                true => Verdict::Pending,
                false => Verdict::Failing(Symptom::Silent, Scope::Agent),
            };
        }
        let verdicts = scopes(after.last().map_or(0, Sample::suspects));
        let verdicts = verdicts.map(|scope| self.judge_scope(scope, after, update, others));
        verdicts.fold(Verdict::Delivering, |worst, verdict| match (worst, verdict) {
            (Verdict::Failing(..), _) | (_, Verdict::Delivering) => worst,
            _ => verdict,
        })
    }

    fn judge_scope(&self, scope: Scope, after: &[Sample], update: Update, others: &Others) -> Verdict {
        let (Some(oldest), Some(newest)) = (after.first(), after.last()) else { return Verdict::Pending };
        // A symptom lasts from the first of an unbroken run of bad samples. Intervals without traffic do not break it.
        let telling = after.iter().rev().map(|sample| (sample, self.symptom(scope, sample)));
        let mut telling = telling.filter(|(sample, symptom)| symptom.is_some() || !sample.is_idle(scope));
        let lasts = |first: &Sample, hold: Duration| {
            let is_older = first == oldest && after.len() >= MAX_SAMPLES;
            let needed = update.confirm + hold;
            newest.to.since(first.from) >= needed
                || is_older && (hold.is_zero() || newest.to.since(update.doubted) >= needed)
        };
        let (last, symptom) = match telling.next() {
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
            telling.clone().take_while(|(_, symptom)| symptom.is_some()).last().map_or(last, |it| it.0);
        let hold =
            if matches!(symptom, Symptom::Loss | Symptom::Idle) { Duration::ZERO } else { update.hold };
        let is_batching =
            newest.to.since(first.from) <= hold && telling.any(|(_, symptom)| symptom.is_none());
        let is_isolated = first == last && scope != Scope::Agent && newest != last && lasts(first, hold);
        match (others.share(scope, symptom), symptom) {
            _ if is_batching || is_isolated => Verdict::Delivering,
            // The traffic ended for everybody.
            (true, Symptom::Idle | Symptom::Starved) => Verdict::Delivering,
            (false, _) if first != last && lasts(first, hold) => Verdict::Failing(symptom, scope),
            // An outage that the others have too is not the revision's fault, but could hide one.
            _ => Verdict::Pending,
        }
    }
}

#[cfg(test)]
mod tests;
