//! What a revision does to the telemetry, whether a preview, a supervisor or a Collector's counters showed it. A
//! rollout keeps its findings in a [`Review`], and stops for those that nobody has accepted.

use serde::{Deserialize, Serialize};

use crate::assignment::delivery::Signal;
use crate::assignment::strategy::VolumeDrop;
use crate::states::EffectKind;

/// The most open findings, and the most notes, of one rollout.
pub const MAX_FINDINGS: usize = 64;
/// The subject of a drop that takes a share of the records, and of no group all.
pub const SOME: &str = "some";
/// Stands in an ID for the subject of a finding that counters show only for a whole signal.
const TOTAL: &str = "total";
const MAX_LISTED: usize = 3;
/// However few records showed a drop, accepting it accepts at most this many percentage points more.
const MAX_ACCEPTED_MARGIN: u32 = 25;

stored_states! {
    /// How the data changes, most serious first.
    pub enum Change {
        Lost = "lost",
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
            Self::Lost | Self::DroppedErrors | Self::Dropped | Self::InputFell => EffectKind::DroppedRecords,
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
    /// What changes, such as `service cart` or `attribute user.id of service cart`; for counters, a receiver or nothing.
    pub subject: String,
    /// The subject's amount with the revision, in percent of that without it.
    pub percent: u32,
    /// For people only. It quotes names, and no records.
    pub detail: String,
    /// Whether a person has accepted it, or it needs nobody to, like a drop of debug logs alone.
    pub is_accepted: bool,
    /// The exporters whose content showed it; none if counters did.
    #[serde(default)]
    pub exporters: Vec<String>,
    /// The number of records behind `percent`; 0 if that is unknown.
    #[serde(default)]
    pub records: u32,
    /// Like `percent`, but of all that the exporter gets of the signal, which is what its counters show.
    #[serde(default)]
    pub volume_percent: Option<u32>,
}

/// By how many percentage points a share of this many records varies by chance: three standard deviations.
pub fn margin(records: u32) -> u32 {
    150u32.checked_div(records.isqrt()).unwrap_or(0)
}

/// Whether `id` is `general`, or the same for only one source or exporter.
fn is_case_of(id: &str, general: &str) -> bool {
    let is_narrower = |rest: &str| rest.is_empty() || rest.starts_with(" of ") || rest.starts_with(" for ");
    id.strip_prefix(general).is_some_and(is_narrower)
}

/// Whether the ID of a finding or of a plan's effect is among those that a person has declared. A final `*` stands for
/// any text.
pub fn is_declared(declared: &[String], id: &str) -> bool {
    declared.iter().any(|pattern| match pattern.strip_suffix('*') {
        Some(start) => id.starts_with(start),
        None if pattern.ends_with('/') && id.strip_prefix(pattern.as_str()) == Some(TOTAL) => true,
        None => is_case_of(id, pattern),
    })
}

/// Whether a declaration starts like an ID, so that a typo is noticed and no pattern accepts everything.
pub fn is_valid_declaration(pattern: &str) -> bool {
    let Some((kind, rest)) = pattern.split_once('/').filter(|_| pattern.len() <= 512) else { return false };
    if Change::of(kind).is_some() {
        return rest.split_once('/').is_some_and(|(signal, _)| Signal::of(signal).is_some());
    }
    match EffectKind::of(kind) {
        Some(
            EffectKind::ChangedDestination
            | EffectKind::LostMasking
            | EffectKind::LostState
            | EffectKind::LostProtection,
        ) => true,
        Some(EffectKind::LostPipeline | EffectKind::LostExporter | EffectKind::LostReceiver) => rest != "*",
        _ => false,
    }
}

impl Finding {
    pub const fn new(change: Change, signal: Signal, detail: String) -> Self {
        Self {
            change,
            signal,
            subject: String::new(),
            percent: 0,
            detail,
            is_accepted: false,
            exporters: Vec::new(),
            records: 0,
            volume_percent: None,
        }
    }

    const fn is_named(&self) -> bool {
        !self.exporters.is_empty()
    }

    fn volume(&self) -> u32 {
        self.volume_percent.unwrap_or(self.percent)
    }

    /// Identifies it, whatever its size and wording.
    pub fn id(&self) -> String {
        let subject = if self.subject.is_empty() { TOTAL } else { self.subject.as_str() };
        format!("{}/{}/{subject}", self.change.as_str(), self.signal.as_str())
    }

    /// Whether `other` is this change again. Two measurements never agree exactly.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        if self.signal != other.signal {
            return false;
        }
        if !other.is_named() {
            return self.explains(other);
        }
        // A sampler takes its share of every service, errors included, and each stage sees other services.
        let is_same_sampling = self.change == Change::Dropped
            && matches!(other.change, Change::Dropped | Change::DroppedErrors)
            && self.is_accepted
            && self.subject == SOME
            && self.percent > 0
            && is_case_of(&other.subject, SOME);
        if !is_same_sampling && (self.change != other.change || !is_case_of(&other.subject, &self.subject)) {
            return false;
        }
        if !other.exporters.iter().all(|exporter| self.exporters.contains(exporter)) {
            return false;
        }
        let own = u64::from(self.percent);
        let seen = u64::from(other.percent);
        match self.change.is_growth() {
            true => seen <= own * 3,
            false => {
                seen + u64::from(margin(self.records).min(MAX_ACCEPTED_MARGIN).max(margin(other.records)))
                    >= own * 9 / 10
            }
        }
    }

    /// Whether counters, which see only totals, would show this change as `other`.
    fn explains(&self, other: &Self) -> bool {
        let own = u64::from(self.volume());
        let seen = u64::from(other.percent);
        let is_same = self.change == other.change && self.subject == other.subject;
        match (self.change, other.change) {
            (change, _) if change.is_growth() => other.change.is_growth() && seen <= own * 3,
            (Change::Dropped | Change::DroppedErrors, Change::InputFell) => true,
            (Change::Dropped | Change::DroppedErrors, Change::Dropped) if self.is_named() => {
                seen * 3 >= own * 2
            }
            (Change::Dropped | Change::DroppedErrors | Change::InputFell, _) => {
                is_same && seen * 3 >= own * 2
            }
            _ => is_same,
        }
    }

    /// Whether it is no more than a drop in volume that an operator has accepted.
    fn is_within(&self, accepted: VolumeDrop) -> bool {
        // Whoever accepts a filter or a sampler has not accepted failed requests.
        if self.change == Change::Lost {
            return false;
        }
        let drop = u32::from(accepted.0[self.signal as usize]);
        let kept = 100u32.saturating_sub(drop);
        let seen = if self.change == Change::DroppedErrors { self.percent } else { self.volume() };
        drop > 0 && self.change.kind() == EffectKind::DroppedRecords && seen >= kept * 2 / 3
    }
}

/// The drop in volume that findings amount to.
pub(crate) fn volume_drop<'f>(findings: impl IntoIterator<Item = &'f Finding>) -> VolumeDrop {
    let mut drop = VolumeDrop::default();
    for finding in findings {
        if finding.change.is_fall() || finding.volume_percent.is_some() {
            let percent = &mut drop.0[finding.signal as usize];
            *percent = (*percent).max(100u32.saturating_sub(finding.volume()) as u8);
        }
    }
    drop
}

/// How much of the data a rollout has compared.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Share {
    pub records: u64,
    pub sources: u64,
    /// The agents that reported those records.
    pub reporting: u64,
    /// The agents that were asked to report only findings.
    pub quiet: u64,
    pub released: u64,
}

impl std::fmt::Display for Share {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { records, sources, reporting, quiet, released } = *self;
        write!(f, "Compared {records} live records")?;
        if sources > 1 {
            write!(f, " from {sources} sources")?;
        }
        write!(f, " on {reporting} of {released} updated agents.")?;
        if quiet > 0 {
            write!(
                f,
                " Another {quiet} were asked to compare any other source, and to report only findings."
            )?;
        }
        Ok(())
    }
}

/// What a rollout says about its data besides its findings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Remarks {
    /// Whole sentences.
    pub notes: Vec<String>,
    /// What could not be compared, each with the reason.
    pub gaps: Vec<String>,
    /// The sources that sent nothing in time, each with its host.
    pub unseen: Vec<String>,
}

impl Remarks {
    pub fn extend(&mut self, more: Self) {
        for (all, more) in
            [(&mut self.notes, more.notes), (&mut self.gaps, more.gaps), (&mut self.unseen, more.unseen)]
        {
            for text in more {
                if let Err(index) = all.binary_search(&text)
                    && all.len() < MAX_FINDINGS
                    && !all.contains(&text)
                {
                    all.insert(index, text);
                }
            }
        }
    }

    /// The notes, and one line each for what was not seen and not compared.
    pub fn lines(&self) -> Vec<String> {
        let unseen = (!self.unseen.is_empty()).then(|| format!("Not seen: {}.", list(&self.unseen)));
        let gaps = (!self.gaps.is_empty()).then(|| format!("Not compared: {}.", self.gaps.join("; ")));
        self.notes.iter().cloned().chain(unseen).chain(gaps).collect()
    }
}

/// The first few items, and the number of the others.
fn list(items: &[impl AsRef<str>]) -> String {
    let named: Vec<_> = items.iter().take(MAX_LISTED).map(AsRef::as_ref).collect();
    match items.len() - named.len() {
        0 => named.join("; "),
        more => format!("{}; and {more} more", named.join("; ")),
    }
}

/// What is known about the data of one rollout.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Review {
    pub on_findings: OnFindings,
    pub findings: Vec<Finding>,
    #[serde(flatten)]
    pub remarks: Remarks,
    pub share: Share,
    /// The IDs of the findings that a person has accepted in advance.
    pub declared: Vec<String>,
    /// The drop that a person has accepted by its size, whatever it consists of.
    pub tolerated: VolumeDrop,
}

impl Review {
    /// Adds a finding, unless it is known. `expected` is the drop in the counters that accepted findings explain.
    pub fn add(&mut self, mut finding: Finding, expected: VolumeDrop) {
        finding.is_accepted |= finding.is_within(if finding.is_named() { self.tolerated } else { expected });
        finding.is_accepted |= is_declared(&self.declared, &finding.id());
        // Patterns accept any number of findings, and the list is stored.
        if finding.is_accepted && self.findings.len() >= 4 * MAX_FINDINGS {
            return;
        }
        let is_known = self.findings.iter().any(|known| match known.is_accepted || known.is_named() {
            true => known.covers(&finding),
            false => known.id() == finding.id(),
        });
        if !is_known && self.open().count() < MAX_FINDINGS {
            self.findings.push(finding);
            self.findings.sort();
        }
    }

    /// What was compared, and what was not.
    pub fn lines(&self) -> Vec<String> {
        let share = (self.share.records > 0).then(|| self.share.to_string());
        share.into_iter().chain(self.remarks.lines()).collect()
    }

    /// Accepts the findings with these IDs, now and later. Without any, the earlier ones stand.
    pub fn declare(&mut self, ids: Vec<String>) {
        if ids.is_empty() {
            return;
        }
        self.findings.iter_mut().for_each(|finding| finding.is_accepted |= is_declared(&ids, &finding.id()));
        self.declared = ids;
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
        self.tolerated = drop;
        self.findings.iter_mut().for_each(|finding| finding.is_accepted |= finding.is_within(drop));
    }

    /// The drop in volume of the open findings.
    pub fn volume_drop(&self) -> VolumeDrop {
        volume_drop(self.open())
    }

    /// The most serious open findings, in one line.
    pub fn summary(&self) -> String {
        list(&Vec::from_iter(self.open().map(|finding| &finding.detail)))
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

    #[test]
    fn a_finding_without_a_subject_has_a_whole_id() {
        let id = Finding::new(Change::Dropped, Signal::Logs, String::new()).id();
        assert_eq!(id, "dropped/logs/total");
        for pattern in ["dropped/logs/total", "dropped/logs/*", "dropped/logs/"] {
            assert!(is_declared(&[pattern.to_owned()], &id), "{pattern}");
        }
        assert!(!is_declared(&["dropped/logs/".to_owned()], "dropped/logs/some"));
    }

    fn logs(change: Change, percent: u32) -> Finding {
        Finding { percent, ..Finding::new(change, Signal::Logs, String::new()) }
    }

    fn named(subject: &str, percent: u32) -> Finding {
        Finding {
            subject: subject.to_owned(),
            exporters: vec!["otlp".to_owned()],
            records: 900,
            volume_percent: Some(70),
            ..logs(Change::Dropped, percent)
        }
    }

    #[test]
    fn accepting_a_named_finding_accepts_nothing_else_of_the_same_size() {
        let elsewhere = Finding { exporters: vec!["archive".to_owned()], ..named("service cart", 0) };
        for (accepted, seen, stops) in [
            (named("service cart", 0), named("service cart", 0), false),
            (named("service cart", 0), logs(Change::Dropped, 65), false),
            (named("service cart", 0), logs(Change::Dropped, 20), true),
            (named("service cart", 0), named("service cart-db", 0), true),
            (named("service cart", 0), elsewhere, true),
            (named("some", 70), named("some of service cart", 66), false),
            (named("some", 70), named("some of service cart", 50), true),
            (named("some of service cart", 70), named("some", 70), true),
            (logs(Change::Dropped, 70), named("service cart", 0), true),
        ] {
            let mut review = Review { on_findings: OnFindings::Stop, ..Review::default() };
            review.add(accepted, VolumeDrop::default());
            let expected = review.volume_drop();
            review.accept_all();
            review.add(seen, expected);
            assert_eq!(review.stops(), stops, "{review:?}");
        }
    }

    #[test]
    fn a_declaration_accepts_only_what_it_names() {
        let mut review = Review::default();
        review.add(named("service cart", 0), VolumeDrop::default());
        review.declare(vec!["dropped/logs/service cart".to_owned(), "dropped/logs/file tmp*".to_owned()]);
        for subject in ["service cart-db", "file tmp-1.log"] {
            review.add(named(subject, 0), VolumeDrop::default());
        }
        assert_eq!(Vec::from_iter(review.open().map(Finding::id)), ["dropped/logs/service cart-db"]);
        assert!(review.declared.iter().all(|id| is_valid_declaration(id)));
        assert!(
            !["", "*", "dropped/*", "droped/logs/some", "dropped/spans/some", "lost pipeline/*"]
                .into_iter()
                .any(is_valid_declaration)
        );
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
    fn an_accepted_drop_in_volume_does_not_cover_all_errors_or_a_loss() {
        let mut review = Review::default();
        review.add(logs(Change::Dropped, 78), VolumeDrop([0, 0, 20, 0]));
        review.add(logs(Change::DroppedErrors, 0), VolumeDrop([0, 0, 20, 0]));
        review.add(logs(Change::Lost, 98), VolumeDrop([0, 0, 20, 0]));
        assert_eq!(Vec::from_iter(review.open().map(|it| it.change)), [Change::Lost, Change::DroppedErrors]);
    }

    #[test]
    fn slow_rates_are_given_per_minute() {
        assert_eq!(describe_rates("error logs", 40.2, 0.0), "error logs fell from 40 a second to 0");
        assert_eq!(describe_rates("spans", 0.025, 0.5), "spans rose from 1.5 a minute to 30");
    }
}
