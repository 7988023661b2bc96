//! The effects of a data diff: the lines that lead a rollout's plan, and the drop that its telemetry gate then expects.

use fleet_model::assignment::strategy::VolumeDrop;
use fleet_model::data_diff::{DataDiff, DataEffect, noun};
use fleet_model::finding::{Change, Finding, describe_rates};

use super::totals::{Key, Totals, has_address, looks_masked};
use crate::outline::name;
use crate::records::Signal;

/// Maximum number of attributes that are named for one exporter and signal.
const MAX_NAMED: usize = 10;
/// Series and records must grow by half, and by this many, to be an effect.
const MIN_GROWTH: u64 = 5;
/// The factor for a changed receiver, which may well have been given another source.
const INPUT_GROWTH: u64 = 5;
/// Resource attributes by which backends tell sources apart.
const IDENTITIES: [&str; 6] = [
    "service.name",
    "service.namespace",
    "service.instance.id",
    "host.name",
    "k8s.namespace.name",
    "k8s.pod.name",
];

/// How alike the inputs of two configurations are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Precision {
    /// The same records.
    Exact,
    /// Two receivers read for the same time, which differs at its edges.
    Close,
    /// Two receivers read up to a limit.
    Rough,
}

/// What one exporter gets of one signal from each configuration.
pub(super) struct Sides<'r> {
    pub(super) signal: Signal,
    pub(super) before: Totals<'r>,
    pub(super) after: Totals<'r>,
    pub(super) precision: Precision,
    pub(super) is_live: bool,
    /// The time that the input covers, if that is known.
    pub(super) seconds: Option<f64>,
}

/// Each finding with the exporters that it applies to.
#[derive(Debug, Default)]
pub(super) struct Effects(Vec<(Finding, Vec<String>)>);

/// A share in percent that is 0 or 100 only if it is exactly that.
fn percent(part: u64, total: u64) -> u64 {
    match part {
        0 => 0,
        _ if part >= total => 100,
        _ => ((part * 100 + total / 2) / total).clamp(1, 99),
    }
}

impl Sides<'_> {
    pub(super) fn findings(&self) -> Vec<Finding> {
        let mut all = self.volumes();
        let lost = self.before.keys_lost_in(&self.after);
        let mut keys: Vec<_> = self
            .before
            .keys
            .iter()
            .filter_map(|(key, old)| self.key(*key, old, lost.contains(key)))
            .collect();
        keys.sort_by_key(|it| it.is_accepted);
        if let Some(next) = keys.get(MAX_NAMED) {
            let detail =
                format!("removes or changes {} more attributes of {}", keys.len() - MAX_NAMED, self.noun());
            let rest = Finding { is_accepted: next.is_accepted, ..self.finding(Change::Removed, 0, detail) };
            keys.truncate(MAX_NAMED);
            keys.push(rest);
        }
        all.extend(keys);
        let (before, after) = (&self.before, &self.after);
        let added = after.records.saturating_sub(before.records);
        let is_named = all.iter().any(|it| it.change == Change::Unmasked);
        if !is_named && self.falls(after.with_address, before.with_address + added) {
            let share = percent(after.with_address - before.with_address, after.records);
            let detail = format!("exposes e-mail addresses in {share} % of {}", self.noun());
            all.push(self.finding(Change::Unmasked, 0, detail));
        }
        all
    }

    fn noun(&self) -> &'static str {
        noun(self.signal.as_str())
    }

    fn finding(&self, change: Change, percent: u64, detail: String) -> Finding {
        let percent = u32::try_from(percent).unwrap_or(u32::MAX);
        Finding { change, signal: self.signal, subject: String::new(), percent, detail, is_accepted: false }
    }

    /// Whether a count is lower by more than the inputs differ.
    const fn falls(&self, before: u64, after: u64) -> bool {
        match self.precision {
            Precision::Exact => after < before,
            Precision::Close => after + 3 <= before && after * 5 < before * 4,
            Precision::Rough => before >= 8 && after * 4 <= before,
        }
    }

    fn fall(&self, change: Change, what: &str, before: u64, after: u64) -> Option<Finding> {
        let share = percent(before.saturating_sub(after), before);
        let detail = match self.seconds {
            Some(seconds) => describe_rates(what, before as f64 / seconds, after as f64 / seconds),
            None => format!("drops {share} % of {what}"),
        };
        self.falls(before, after).then(|| self.finding(change, 100 - share, detail))
    }

    fn growth(&self, change: Change, what: &str, before: u64, after: u64) -> Option<Finding> {
        let least = if self.precision == Precision::Exact { 15 } else { INPUT_GROWTH * 10 };
        let tenths =
            (after * 10).checked_div(before).filter(|it| *it >= least && after >= before + MIN_GROWTH)?;
        let detail = match tenths % 10 {
            decimal if decimal > 0 && tenths < 100 => {
                format!("multiplies {what} by {}.{decimal}", tenths / 10)
            }
            _ => format!("multiplies {what} by {}", tenths / 10),
        };
        Some(self.finding(change, tenths * 10, detail))
    }

    fn volumes(&self) -> Vec<Finding> {
        let (before, after, noun) = (&self.before, &self.after, self.noun());
        let mut kept = if self.signal == Signal::Metrics { 0 } else { after.records };
        let mut series = (0, 0);
        // A new metric is no growth, and does not make up for one that dashboards lose.
        for (old, new) in
            before.metrics.iter().filter_map(|(name, old)| Some((old, after.metrics.get(name)?)))
        {
            kept += if old.is_generated || new.is_generated { old.points } else { new.points };
            series = (series.0 + old.series.len() as u64, series.1 + new.series.len() as u64);
        }
        let errors = self.fall(Change::DroppedErrors, &format!("error {noun}"), before.errors, after.errors);
        let is_debug_only = before.debug > after.debug
            && !self.falls(before.records - before.debug, kept.saturating_sub(after.debug));
        let dropped = self.fall(Change::Dropped, noun, before.records, kept);
        // A plan says it once if only errors go. On live data, the counters will show the total too.
        let is_errors_only = errors.is_some() && before.records + after.errors == kept + before.errors;
        let dropped = dropped.filter(|_| !is_errors_only || self.is_live);
        let dropped = dropped.map(|it| Finding { is_accepted: is_debug_only, ..it });
        let grown = self.growth(Change::MoreSeries, "series", series.0, series.1);
        let grown = grown.or_else(|| self.growth(Change::Multiplied, noun, before.records, kept));
        [errors, dropped, grown].into_iter().flatten().collect()
    }

    /// What happens to a field or attribute, beyond what dropped records explain.
    fn key(&self, (place, key): (&'static str, &str), old: &Key<'_>, is_lost: bool) -> Option<Finding> {
        let (absent, noun) = (Key::default(), self.noun());
        let new = self.after.keys.get(&(place, key)).unwrap_or(&absent);
        let lost_metrics =
            self.before.metrics.iter().filter(|(name, _)| !self.after.metrics.contains_key(*name));
        let dropped = self
            .before
            .records
            .saturating_sub(self.after.records)
            .max(lost_metrics.map(|it| it.1.points).sum());
        let subject = format!("{place} {}", name(key));
        let is_masked = |side: &Key<'_>| side.values.iter().any(|it| looks_masked(it));
        let is_replaced = !new.values.is_subset(&old.values) && !old.values.is_subset(&new.values);
        let (change, detail) = if is_lost || self.falls(old.records.saturating_sub(dropped), new.records) {
            (Change::Removed, format!("removes the {subject} from {noun}"))
        } else if is_replaced
            && is_masked(old)
            && !is_masked(new)
            && self.falls(new.values.len() as u64, old.values.len() as u64)
        {
            (Change::Unmasked, format!("no longer masks the {subject} of {noun}"))
        } else if (is_replaced || dropped == 0)
            && !is_masked(new)
            && self.is_overwritten((place, key), old, new)
        {
            (Change::Overwritten, format!("overwrites the {subject} of {noun}"))
        } else {
            return None;
        };
        let is_private = place != "field"
            && (redact::names::is_secret(key) || old.values.iter().all(|it| has_address(it)));
        Some(Finding {
            subject,
            is_accepted: is_private && change != Change::Unmasked,
            ..self.finding(change, 0, detail)
        })
    }

    /// Whether a source gets another name, different values become one, or most of the text is cut.
    fn is_overwritten(&self, (place, key): (&str, &str), old: &Key<'_>, new: &Key<'_>) -> bool {
        let is_exact = self.precision == Precision::Exact;
        let is_new = new.records > 0 && new.values.is_disjoint(&old.values);
        let is_collapsed =
            old.values.len() > 1 && new.values.len() == 1 && (is_exact || (is_new && new.records > 3));
        match (place, key) {
            ("resource attribute", _) if IDENTITIES.contains(&key) => {
                is_new || (is_exact && !old.values.is_subset(&new.values))
            }
            // A parser moves text from the body into attributes.
            ("field", "body") if self.after.keys.len() <= self.before.keys.len() => {
                is_collapsed
                    || (is_new && new.bytes as u64 * old.records * 2 < old.bytes as u64 * new.records)
            }
            ("field", "name" | "severity_number") | ("attribute" | "resource attribute", _) => is_collapsed,
            _ => false,
        }
    }
}

impl Effects {
    pub(super) fn add(&mut self, exporter: &str, findings: Vec<Finding>) {
        for finding in findings {
            match self
                .0
                .iter_mut()
                .find(|(known, _)| known.id() == finding.id() && known.percent == finding.percent)
            {
                Some((_, exporters)) => exporters.push(name(exporter)),
                None => self.0.push((finding, vec![name(exporter)])),
            }
        }
    }

    pub(super) fn finish(mut self) -> (Vec<DataEffect>, Vec<Finding>) {
        self.0.sort_by_key(|(finding, _)| finding.change);
        let effect = |(finding, exporters): (Finding, Vec<String>)| {
            let detail = format!("{} for {}", finding.detail, exporters.join(", "));
            let id = format!("{}/{}", finding.id(), exporters.join(","));
            (
                DataEffect { kind: finding.change.kind().into(), id, detail: detail.clone() },
                Finding { detail, ..finding },
            )
        };
        self.0.into_iter().map(effect).unzip()
    }
}

/// By how much less the exporters together send of each signal.
pub fn volume_drop(diff: &DataDiff) -> VolumeDrop {
    super::SIGNALS.into_iter().fold(VolumeDrop::default(), |drop, signal| {
        let exporters = || diff.exporters.iter().filter(|it| it.signal == signal);
        let dropped = exporters().flat_map(|it| &it.severities).map(|it| it.dropped).sum();
        let share = percent(dropped, exporters().map(|it| it.records.before).sum());
        drop.with(signal, u32::try_from(share).unwrap_or(100)).unwrap_or(drop)
    })
}
