//! What a revision does to the telemetry, whether a preview, a supervisor or a Collector's counters showed it. A
//! rollout keeps its findings in a [`Review`], and stops for those that nobody has accepted.

use serde::{Deserialize, Serialize};

use crate::assignment::delivery::Signal;
use crate::assignment::strategy::VolumeDrop;
use crate::states::EffectKind;

/// The most open findings, and the most notes, of one rollout.
pub const MAX_FINDINGS: usize = 64;

stored_states! {
    /// How the data changes, most serious first.
    pub enum Change {
        DroppedErrors = "dropped errors",
        Unmasked = "unmasked",
        Dropped = "dropped",
        InputFell = "input fell",
        Removed = "removed",
        Overwritten = "overwritten",
        MoreSeries = "more series",
        Multiplied = "multiplied",
        InputGrew = "input grew",
    }

    /// What a rollout does about a finding that nobody has accepted.
    #[derive(Default)]
    pub enum OnFindings {
        #[default]
        Report = "report",
        Stop = "stop",
    }
}

impl Change {
    pub const fn kind(self) -> EffectKind {
        match self {
            Self::DroppedErrors | Self::Dropped | Self::InputFell => EffectKind::DroppedRecords,
            Self::Unmasked => EffectKind::LostMasking,
            Self::Removed => EffectKind::RemovedAttribute,
            Self::Overwritten => EffectKind::ChangedValues,
            Self::MoreSeries => EffectKind::MoreSeries,
            Self::Multiplied | Self::InputGrew => EffectKind::MoreRecords,
        }
    }

    const fn is_fall(self) -> bool {
        matches!(self, Self::Dropped | Self::InputFell)
    }

    const fn is_growth(self) -> bool {
        matches!(self, Self::MoreSeries | Self::Multiplied | Self::InputGrew)
    }
}

/// One change in one signal. Stored, and sent by supervisors, as JSON.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Finding {
    pub change: Change,
    pub signal: Signal,
    /// The attribute or the receiver, if the change concerns one.
    pub subject: String,
    /// The amount with the revision, in percent of that without it.
    pub percent: u32,
    /// For people only. It quotes no values.
    pub detail: String,
    /// Whether a person has accepted it, or it needs nobody to, like a drop of debug logs alone.
    pub is_accepted: bool,
}

impl Finding {
    /// Identifies it, whatever its size and wording.
    pub fn id(&self) -> String {
        format!("{}/{}/{}", self.change.as_str(), self.signal.as_str(), self.subject)
    }

    /// Whether `other` is this change again. Two measurements never agree exactly, and counters see less than content.
    fn covers(&self, other: &Self) -> bool {
        let own = u64::from(self.percent);
        let seen = u64::from(other.percent);
        let is_same = self.change == other.change && self.subject == other.subject;
        match self.change {
            _ if self.signal != other.signal => false,
            change if change.is_growth() => other.change.is_growth() && seen <= own * 3,
            Change::Dropped | Change::DroppedErrors if other.change == Change::InputFell => true,
            Change::Dropped | Change::DroppedErrors | Change::InputFell => is_same && seen * 3 >= own * 2,
            _ => is_same,
        }
    }

    /// Whether it is no more than a drop in volume that an operator has accepted.
    fn is_within(&self, accepted: VolumeDrop) -> bool {
        let drop = u32::from(accepted.0[self.signal as usize]);
        let kept = 100u32.saturating_sub(drop);
        drop > 0 && self.change.kind() == EffectKind::DroppedRecords && self.percent >= kept * 2 / 3
    }
}

/// What is known about the data of one rollout.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Review {
    pub on_findings: OnFindings,
    pub findings: Vec<Finding>,
    /// What was compared, and what was not.
    pub notes: Vec<String>,
}

impl Review {
    /// Adds a finding, unless it is known.
    pub fn add(&mut self, mut finding: Finding, accepted: VolumeDrop) {
        finding.is_accepted |= finding.is_within(accepted);
        let is_known = self.findings.iter().any(|known| match known.is_accepted {
            true => known.covers(&finding),
            false => known.id() == finding.id(),
        });
        if !is_known && self.open().count() < MAX_FINDINGS {
            self.findings.push(finding);
            self.findings.sort();
        }
    }

    pub fn note(&mut self, note: String) {
        if self.notes.len() < MAX_FINDINGS && !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    /// The findings that nobody has accepted.
    pub fn open(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|finding| !finding.is_accepted)
    }

    pub fn stops(&self) -> bool {
        self.on_findings == OnFindings::Stop && self.open().next().is_some()
    }

    pub fn accept_all(&mut self) {
        self.findings.iter_mut().for_each(|finding| finding.is_accepted = true);
    }

    pub fn accept_within(&mut self, drop: VolumeDrop) {
        self.findings.iter_mut().for_each(|finding| finding.is_accepted |= finding.is_within(drop));
    }

    /// The drop in volume of the open findings.
    pub fn volume_drop(&self) -> VolumeDrop {
        let mut drop = VolumeDrop::default();
        for finding in self.open().filter(|finding| finding.change.is_fall()) {
            let percent = &mut drop.0[finding.signal as usize];
            *percent = (*percent).max(100u32.saturating_sub(finding.percent) as u8);
        }
        drop
    }

    /// The most serious open findings, in one line.
    pub fn summary(&self) -> String {
        let named: Vec<_> = self.open().take(3).map(|finding| finding.detail.as_str()).collect();
        match self.open().count() - named.len() {
            0 => named.join("; "),
            more => format!("{}; and {more} more", named.join("; ")),
        }
    }
}

/// Describes two rates, as in `error logs fell from 40 a second to 0`.
pub fn describe_rates(what: &str, before: f64, after: f64) -> String {
    let (unit, scale) = if before.max(after) < 1.0 { ("minute", 60.0) } else { ("second", 1.0) };
    let round = |rate: f64| if rate >= 10.0 { rate.round() } else { (rate * 10.0).round() / 10.0 };
    let verb = if after < before { "fell" } else { "rose" };
    format!("{what} {verb} from {} a {unit} to {}", round(before * scale), round(after * scale))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logs(change: Change, percent: u32) -> Finding {
        let (subject, detail) = Default::default();
        Finding { change, signal: Signal::Logs, subject, percent, detail, is_accepted: false }
    }

    #[test]
    fn an_accepted_finding_covers_only_the_same_change_of_a_similar_size() {
        for (seen, stops) in [
            (logs(Change::Dropped, 50), false),
            (logs(Change::Dropped, 10), true),
            (logs(Change::DroppedErrors, 60), true),
            (logs(Change::Multiplied, 200), true),
            (Finding { signal: Signal::Traces, ..logs(Change::Dropped, 60) }, true),
        ] {
            let mut review = Review { on_findings: OnFindings::Stop, ..Review::default() };
            review.add(logs(Change::Dropped, 60), VolumeDrop::default());
            assert!(review.stops());
            review.accept_all();
            review.add(seen, VolumeDrop::default());
            assert_eq!(review.stops(), stops, "{review:?}");
        }
    }

    #[test]
    fn an_accepted_drop_in_volume_does_not_cover_all_errors() {
        let mut review = Review::default();
        review.add(logs(Change::Dropped, 78), VolumeDrop([0, 0, 20, 0]));
        review.add(logs(Change::DroppedErrors, 0), VolumeDrop([0, 0, 20, 0]));
        assert_eq!(Vec::from_iter(review.open().map(|it| it.change)), [Change::DroppedErrors]);
    }

    #[test]
    fn slow_rates_are_given_per_minute() {
        assert_eq!(describe_rates("error logs", 40.2, 0.0), "error logs fell from 40 a second to 0");
        assert_eq!(describe_rates("spans", 0.025, 0.5), "spans rose from 1.5 a minute to 30");
    }
}
