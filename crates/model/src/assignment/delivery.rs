//! The telemetry gate: whether an updated agent still delivers, compared with before the update and with the agents
//! that were not updated. It looks for delivery that has stopped, so a revision may filter or sample within limits.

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

/// What an agent's receivers and exporters counted between two reports.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Sample {
    /// The start of the interval, on the server's clock.
    pub from: UnixMillis,
    /// Its end.
    pub to: UnixMillis,
    /// Items that receivers accepted.
    pub accepted: u64,
    /// Items that exporters sent.
    pub sent: u64,
    /// Items that receivers refused or exporters dropped.
    pub lost: u64,
    /// Whether an exporter sent nothing and has a queue. While it retries, it counts no failures.
    pub stalled: bool,
}

impl Sample {
    fn loss(&self) -> f64 {
        self.lost as f64 / (self.lost as f64 + self.sent as f64).max(1.0)
    }

    const fn is_idle(&self) -> bool {
        self.accepted == 0 && self.sent == 0 && self.lost == 0
    }

    /// Items sent per second.
    pub fn sent_per_second(&self) -> f64 {
        self.sent as f64 / self.to.since(self.from).as_secs_f64().max(0.1)
    }

    fn interval(&self) -> Duration {
        self.to.since(self.from).clamp(Duration::from_secs(1), Duration::from_secs(120))
    }
}

/// How an agent delivered before its update. Stored with its grant, as JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Baseline {
    /// Items sent per million accepted.
    sent_per_million: u32,
    /// The share of lost items.
    lost_permille: u16,
    /// Its reporting interval.
    interval_seconds: u16,
    /// Whether it had no traffic at all.
    idle: bool,
    /// Whether it sent something in every interval.
    steady: bool,
    stalled: bool,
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
            Self::Idle => "it stopped delivering: its receivers no longer get data",
            Self::Silent => "it stopped reporting its own metrics",
        }
    }

    /// Symptoms of one class can have one cause, such as a backend that is down.
    const fn class(self) -> usize {
        match self {
            Self::Stalled | Self::Loss | Self::Undelivered => 0,
            Self::Idle => 1,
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
    Failing(Symptom),
}

/// How the agents fare that were not updated.
#[derive(Debug, Clone, Copy, Default)]
pub struct Others {
    agents: u64,
    by_class: [u64; 3],
}

impl Others {
    /// Counts an agent by its latest sample.
    pub fn add(&mut self, last: &Sample, now: UnixMillis) {
        let symptom = match now.since(last.to) > last.interval() * 2 + SILENCE_MARGIN / 3 {
            true => Some(Symptom::Silent),
            false => Baseline::FLAWLESS.symptom(last),
        };
        self.agents += 1;
        if let Some(symptom) = symptom {
            self.by_class[symptom.class()] += 1;
        }
    }

    /// Whether at least half of them have such a symptom too.
    const fn share(&self, symptom: Symptom) -> bool {
        self.agents > 0 && self.by_class[symptom.class()] * 2 >= self.agents
    }
}

/// The times that a verdict depends on.
#[derive(Debug, Clone, Copy)]
pub struct Update {
    /// When the agent was released.
    pub released: UnixMillis,
    /// When it had applied the revision, or last reconnected.
    pub applied: UnixMillis,
    /// How long a symptom must last.
    pub confirm: Duration,
}

impl Baseline {
    const FLAWLESS: Self = Self {
        sent_per_million: 1,
        lost_permille: 0,
        interval_seconds: 0,
        idle: false,
        steady: true,
        stalled: false,
    };

    /// The baseline from an agent's samples, oldest first; `None` if it is not reporting.
    pub fn of(samples: &[Sample], now: UnixMillis) -> Option<Self> {
        let recent = &samples[samples.len().saturating_sub(BASELINE_SAMPLES)..];
        // A Collector that stops reports once more, early.
        let interval = recent.iter().map(Sample::interval).max()?;
        if now.since(recent.last()?.to) > interval * 3 + SILENCE_MARGIN {
            return None;
        }
        let sum = |count: fn(&Sample) -> u64| recent.iter().map(count).fold(0, u64::saturating_add);
        let total = Sample {
            accepted: sum(|sample| sample.accepted),
            sent: sum(|sample| sample.sent),
            lost: sum(|sample| sample.lost),
            ..Sample::default()
        };
        Some(Self {
            sent_per_million: match total.accepted {
                0 => 1,
                accepted => (1e6 * total.sent as f64 / accepted as f64).ceil() as u32,
            },
            lost_permille: (1000.0 * total.loss()) as u16,
            interval_seconds: interval.as_secs() as u16,
            idle: total.is_idle(),
            steady: recent.len() > 1 && recent.iter().all(|sample| sample.sent > 0),
            stalled: recent.iter().rev().take(2).all(|sample| sample.stalled),
        })
    }

    /// What is worse in a sample than in the baseline.
    fn symptom(&self, sample: &Sample) -> Option<Symptom> {
        let expected = sample.accepted as f64 * f64::from(self.sent_per_million) / 1e6;
        if sample.stalled && !self.stalled {
            Some(Symptom::Stalled)
        } else if sample.loss() > f64::from(self.lost_permille) / 1000.0 + LOSS_MARGIN {
            Some(Symptom::Loss)
        } else if (sample.sent as f64) < expected * STOPPED_BELOW {
            Some(Symptom::Undelivered)
        } else {
            (self.steady && sample.is_idle()).then_some(Symptom::Idle)
        }
    }

    /// Judges an agent by its samples, oldest first.
    pub fn judge(&self, samples: &[Sample], update: Update, others: &Others, now: UnixMillis) -> Verdict {
        let is_after = |sample: &Sample| sample.from >= update.released && sample.to > update.applied;
        let after = &samples[samples.iter().position(is_after).unwrap_or(samples.len())..];
        let heard = samples.last().map_or(update.applied, |last| last.to.max(update.applied));
        let patience = Duration::from_secs(u64::from(self.interval_seconds) * 3) + SILENCE_MARGIN;
        // A symptom lasts from the first of an unbroken run of bad samples. Intervals without traffic do not break it.
        let telling = after.iter().rev().filter(|sample| !sample.is_idle() || self.symptom(sample).is_some());
        let run: Vec<_> = telling.clone().map_while(|sample| Some((sample, self.symptom(sample)?))).collect();
        let lasts = |first: &Sample| {
            heard.since(first.from) >= update.confirm || first == &after[0] && after.len() >= MAX_SAMPLES
        };
        let (symptom, confirmed) = match (run.first(), run.last()) {
            _ if now.since(heard) > patience.max(update.confirm) => (Symptom::Silent, true),
            (Some((_, symptom)), Some((first, _))) => (*symptom, run.len() > 1 && lasts(first)),
            _ if telling.count() > 0 => return Verdict::Delivering,
            _ if after.first().is_some_and(|first| self.idle || lasts(first)) => return Verdict::Delivering,
            _ => return Verdict::Pending,
        };
        match (others.share(symptom), symptom) {
            // The traffic ended for everybody.
            (true, Symptom::Idle) => Verdict::Delivering,
            (false, _) if confirmed => Verdict::Failing(symptom),
            // An outage that the others have too is not the revision's fault, but could hide one.
            _ => Verdict::Pending,
        }
    }
}

#[cfg(test)]
mod tests;
