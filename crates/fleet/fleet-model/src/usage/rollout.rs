//! Remembers rollouts for as long as their counts: when they ran, which groups they reached, which sources they
//! touched, which drops somebody accepted, and what they saved. An assignment itself knows only its last one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use model::chart::{RETENTION, Tier, days};
use model::{AssignmentId, RevisionId, RunningTime, WallTime};
use serde::{Deserialize, Serialize};

use super::catalog::{GroupId, Series, SeriesId};
use super::report::{MAX_EXTRAS, Touched};
use super::watch::{BLUR, Episode, LAG};
use super::{HOURS, Kind, Ledger, MINUTES, Now, Sender, Severity, Source, frame, sum};
use crate::assignment::delivery::Signal;
use crate::finding::{Change, Review, is_declared};

/// Reports about a rollout arrive within this time after its end.
const AFTERMATH: Duration = Duration::from_mins(10);
/// Reports are spread over their time, so the minutes this near to a rollout mix both sides.
const MARGIN: Duration = Duration::from_secs(15);
/// Short and near to each other, so that the time of day hardly matters.
pub const COMPARED_MINUTES: u32 = 5;
/// A smaller change is taken for the source's own.
const MIN_CHANGE: f64 = 0.1;
const MAX_CHANGES: usize = 500;
const MAX_MARKS: usize = 5000;
const MAX_TOUCHES: usize = 3;
/// A target that an edit has broken has failed a scrape within this time.
const FIRST_SCRAPE: Duration = Duration::from_mins(3);

/// A rollout as its assignment has it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Rollout {
    pub assignment: AssignmentId,
    pub revision: RevisionId,
    /// Such as `base revision 4`.
    pub title: String,
    pub started_at: WallTime,
    pub ended_at: Option<WallTime>,
    pub is_rolled_back: bool,
    /// Patterns for the IDs of the findings whose total loss somebody has accepted.
    pub cuts: Vec<String>,
    /// The subjects of all its findings.
    #[serde(default)]
    pub subjects: Vec<(Signal, String)>,
}

/// The time in which a rollout changed how agents read or process one series.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Touch {
    mark: u32,
    first: WallTime,
    last: WallTime,
}

impl Series {
    /// The marks that touched it in a span or shortly before, latest first.
    pub(super) fn touch_in(&self, span: Range<WallTime>) -> impl Iterator<Item = u32> {
        let is_near = move |touch: &&Touch| touch.first <= span.end && span.start <= touch.last.after(BLUR);
        self.touches.iter().rev().filter(is_near).map(|touch| touch.mark)
    }
}

impl Rollout {
    /// Whether it can have changed the number of records of a source whose pipeline it has changed. It cannot if its
    /// findings are all about other sources.
    fn can_affect(&self, source: &Source, has_debug: bool) -> bool {
        let debug = format!("{} {}", Kind::Severity.as_str(), Severity::Debug.as_str());
        let includes = |subject: &str| {
            // Such as `service cart`, or `attribute user.id of service cart`.
            let owner = subject.rsplit_once(" of ").map_or(subject, |(_, owner)| owner);
            match owner.split_once(' ').and_then(|(kind, name)| Some((Kind::of(kind)?, name))) {
                Some((Kind::Service | Kind::Container | Kind::File, name)) => stands_for(source, name),
                _ => has_debug || subject != debug,
            }
        };
        let mut subjects = self.subjects.iter().filter(|(signal, _)| *signal == source.signal).peekable();
        subjects.peek().is_none() || subjects.any(|(_, subject)| includes(subject))
    }

    fn undoes(&self, earlier: &Self) -> bool {
        self.assignment == earlier.assignment && self.revision < earlier.revision
    }
}

/// Whether a name in a finding is a source's, with the generated parts or the directory that the source lacks.
fn stands_for(source: &Source, name: &str) -> bool {
    let (start, end) = (source.name.split('*').next(), source.name.rsplit('*').next());
    match source.name.contains('*') {
        true => name.starts_with(start.unwrap_or_default()) && name.ends_with(end.unwrap_or_default()),
        false => name.split('/').any(|part| part == source.name) || name == source.name,
    }
}

/// The drops of a review that leave nothing of their subject, and were accepted.
pub fn accepted_cuts(review: &Review) -> Vec<String> {
    let mut cuts = review.declared.clone();
    let whole_signal = |signal: &str| format!("{}/{signal}/*", Change::Dropped.as_str());
    for finding in review.findings.iter().filter(|finding| finding.is_accepted && finding.percent == 0) {
        match finding.change {
            Change::Dropped | Change::InputFell
                if finding.exporters.is_empty() && finding.subject.is_empty() =>
            {
                cuts.push(whole_signal(finding.signal.as_str()));
            }
            Change::Dropped => cuts.push(finding.id()),
            _ => {}
        }
    }
    let ended = review.tolerated.by_signal().into_iter().filter(|(_, percent)| *percent == 100);
    cuts.extend(ended.map(|(signal, _)| whole_signal(&signal)));
    cuts
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Mark {
    pub rollout: Rollout,
    pub groups: BTreeSet<GroupId>,
    pub savings: Option<Savings>,
    /// The scrape jobs that it has changed.
    #[serde(default)]
    jobs: BTreeSet<String>,
    /// The minute in which it last changed an agent.
    #[serde(default)]
    last_change: Option<WallTime>,
    /// Whether more time would not change its savings.
    is_final: bool,
    created_at: RunningTime,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Savings {
    /// The time that was compared on the shorter side.
    pub minutes: u32,
    /// Each group's bytes a minute, before.
    pub bytes_before: Vec<(GroupId, f64)>,
    /// The series that changed, with their records a minute before and after.
    pub changes: Vec<(SeriesId, f64, f64)>,
    /// The bytes a minute that each of them no longer sends.
    #[serde(default)]
    pub saved_bytes: BTreeMap<SeriesId, f64>,
}

/// The frames that show what a rollout has saved.
#[derive(Debug, Clone)]
pub struct Comparison {
    mark: u32,
    pub tier: Tier,
    pub before: Range<WallTime>,
    pub after: Range<WallTime>,
    is_final: bool,
}

impl Mark {
    /// Whether its savings may still appear.
    pub const fn is_measuring(&self) -> bool {
        self.rollout.ended_at.is_some()
            && self.savings.is_none()
            && !self.is_final
            && !self.rollout.is_rolled_back
    }

    /// Whether somebody accepted the drop that has silenced a source.
    pub(super) fn intends(&self, source: &Source, silence: &Episode) -> bool {
        let is_cut = |subject: String| {
            let id = format!("{}/{}/{subject}", Change::Dropped.as_str(), source.signal.as_str());
            is_declared(&self.rollout.cuts, &id)
        };
        let only_severity = silence.severity.filter(|(_, percent)| *percent == 100);
        is_cut(source.subject())
            || self.rollout.cuts.iter().any(|cut| names_generated(cut, source))
            || only_severity.is_some_and(|(severity, _)| is_cut(format!("severity {}", severity.as_str())))
    }

    fn comparison(&self, mark: u32, now: WallTime) -> Option<Comparison> {
        let (start, end) = (self.rollout.started_at.before(MARGIN), self.rollout.ended_at?.after(MARGIN));
        let span = MINUTES.step * COMPARED_MINUTES;
        let is_long = end.since(start) + 6 * span > MINUTES.retention;
        let (tier, span) = if is_long { (HOURS, HOURS.step) } else { (MINUTES, span) };
        let first = tier.step_start(end).after(tier.step);
        let after = first..first.after(span).min(tier.step_start(now.before(LAG)));
        // Across a long rollout, only the same hour of an earlier day is comparable.
        let last = match is_long {
            true => first
                .after(span)
                .before(days(first.after(span).since(start).as_secs() / days(1).as_secs() + 1)),
            false => tier.step_start(start),
        };
        let is_final = after.end == first.after(span);
        (!after.is_empty()).then(|| Comparison {
            mark,
            tier,
            before: last.before(span)..last,
            after,
            is_final,
        })
    }
}

/// Whether a finding's ID names one of the sources whose generated parts became `*` in this one's name.
fn names_generated(id: &str, source: &Source) -> bool {
    let Some((start, _)) = source.name.split_once('*') else { return false };
    let end = source.name.rsplit('*').next().unwrap_or_default();
    let prefix =
        format!("{}/{}/{} {start}", Change::Dropped.as_str(), source.signal.as_str(), source.kind.as_str());
    id.strip_prefix(&prefix).is_some_and(|rest| rest.ends_with(end))
}

#[derive(Debug, Default)]
pub(super) struct Marks {
    pub(super) all: BTreeMap<u32, Mark>,
    pub(super) changed: BTreeSet<u32>,
    /// The marks that can still reach a group, by their assignment.
    active: BTreeMap<AssignmentId, u32>,
}

impl Marks {
    /// Notes the assignments of an agent in a group.
    pub(super) fn reached(&mut self, group: GroupId, sender: &Sender) {
        for id in sender.assignments.iter().filter_map(|assignment| self.active.get(assignment)) {
            if self.all.get_mut(id).is_some_and(|mark| mark.groups.insert(group)) {
                self.changed.insert(*id);
            }
        }
    }

    /// The rollout that was under way when an agent changed its configuration or build.
    fn applied_by(&self, sender: &Sender, at: WallTime) -> Option<u32> {
        let is_under_way = |id: &u32| {
            self.all.get(id).is_some_and(|Mark { rollout, .. }| {
                rollout.started_at <= at.after(MARGIN)
                    && rollout.ended_at.is_none_or(|end| at <= end.after(LAG))
            })
        };
        let active = sender.assignments.iter().filter_map(|assignment| self.active.get(assignment));
        active.copied().filter(is_under_way).max()
    }

    /// The latest rollout that can have caused what began to happen to a series in a span.
    pub(super) fn cause(&self, series: &Series, span: Range<WallTime>, has_debug: bool) -> Option<u32> {
        let can_affect = |id: &u32| {
            self.all.get(id).is_some_and(|mark| mark.rollout.can_affect(&series.source, has_debug))
        };
        series.touch_in(span).find(can_affect)
    }

    /// Whether a series began with a rollout and ended with its rollback, like a name that only that revision made.
    pub(super) fn has_undone(&self, series: &Series, last_record: WallTime) -> bool {
        // Reports are spread over their time.
        let spans = |rollout: &Rollout, at: WallTime| {
            rollout.started_at <= at.after(MINUTES.step)
                && rollout.ended_at.is_none_or(|end| at <= end.after(BLUR))
        };
        let rollouts =
            || self.all.values().filter(|mark| mark.groups.contains(&series.group)).map(|mark| &mark.rollout);
        rollouts().filter(|origin| spans(origin, series.first_seen)).any(|origin| {
            let is_rollback = |other: &Rollout| other.started_at > origin.started_at && other.undoes(origin);
            (origin.is_rolled_back && spans(origin, last_record))
                || rollouts().any(|other| is_rollback(other) && spans(other, last_record))
        })
    }

    /// The latest rollout that changed a group's scrape job when one of its targets went down.
    pub(super) fn cause_of_outage(&self, group: GroupId, job: &str, since: WallTime) -> Option<u32> {
        let can_be_cause = |(_, mark): &(&u32, &Mark)| {
            mark.jobs.contains(job)
                && mark.groups.contains(&group)
                && mark.rollout.started_at <= since.after(MARGIN)
                && mark.rollout.ended_at.is_none_or(|end| since <= end.after(FIRST_SCRAPE))
        };
        self.all.iter().rev().find(can_be_cause).map(|(id, _)| *id)
    }

    pub(super) fn expire(&mut self, now: Now) {
        // The latest one stays, so that no ID is used again while an episode names it.
        while self.all.len() > 1
            && let is_full = self.all.len() > MAX_MARKS
            && let Some(oldest) = self.all.first_entry()
            && (is_full || now.running.since(oldest.get().created_at) > RETENTION)
        {
            self.changed.insert(oldest.remove_entry().0);
        }
    }
}

impl Ledger {
    pub fn marks(&self) -> impl DoubleEndedIterator<Item = &Mark> {
        self.marks.all.values()
    }

    pub(super) fn mark(&self, id: Option<u32>) -> Option<&Mark> {
        self.marks.all.get(&id?)
    }

    /// Credits what an agent changed at a time to the rollout that was under way.
    pub(super) fn note_touched(&mut self, sender: &Sender, group: GroupId, touched: &Touched, at: WallTime) {
        let Some(id) = self.marks.applied_by(sender, at) else { return };
        if let Some(mark) = self.marks.all.get_mut(&id) {
            let minute = Some(MINUTES.step_start(at));
            if mark.last_change < minute {
                mark.last_change = minute;
                self.marks.changed.insert(id);
            }
            for job in &touched.jobs {
                if mark.jobs.len() < MAX_EXTRAS && mark.jobs.insert(job.clone()) {
                    self.marks.changed.insert(id);
                }
            }
        }
        let is_known = |touch: &Touch| touch.mark == id && touch.first <= at && at <= touch.last.after(LAG);
        for source in &touched.sources {
            let Some(series) = self.catalog.find(group, source) else { continue };
            // Each agent of a stage says the same, and one write is enough.
            if self.catalog.get(series).is_some_and(|series| series.touches.iter().any(is_known)) {
                continue;
            }
            let Some(Series { touches, .. }) = self.catalog.change(series) else { continue };
            match touches.iter_mut().find(|touch| touch.mark == id) {
                Some(touch) => {
                    *touch = Touch { mark: id, first: touch.first.min(at), last: touch.last.max(at) }
                }
                None => touches.push(Touch { mark: id, first: at, last: at }),
            }
            if touches.len() > MAX_TOUCHES {
                touches.remove(0);
            }
        }
    }

    /// Follows the current or last rollout of every assignment. A retry continues the rollout of its revision.
    pub fn observe(&mut self, rollouts: Vec<Rollout>, now: Now) {
        let Marks { all, changed, active, .. } = &mut self.marks;
        let latest: BTreeMap<_, _> = all.iter().map(|(id, mark)| (mark.rollout.assignment, *id)).collect();
        active.clear();
        for mut rollout in
            rollouts.into_iter().filter(|it| it.ended_at.is_none_or(|end| now.wall.since(end) < AFTERMATH))
        {
            let known =
                latest.get(&rollout.assignment).filter(|id| all[*id].rollout.revision == rollout.revision);
            let id = known.copied().unwrap_or(all.last_key_value().map_or(0, |(id, _)| id + 1));
            if known.is_none() {
                // A return to an earlier revision ends what the later ones saved.
                for (id, later) in all.iter_mut().filter(|(_, mark)| rollout.undoes(&mark.rollout)) {
                    later.rollout.is_rolled_back = true;
                    later.savings = None;
                    changed.insert(*id);
                }
            }
            let new = Mark {
                rollout: rollout.clone(),
                groups: BTreeSet::new(),
                savings: None,
                jobs: BTreeSet::new(),
                last_change: None,
                is_final: false,
                created_at: now.running,
            };
            let mark = all.entry(id).or_insert(new);
            // An edit of the assignment, or a late agent, does not start the rollout again.
            rollout.started_at = mark.rollout.started_at;
            if mark.is_final || (mark.rollout.ended_at.is_some() && rollout.ended_at.is_some()) {
                rollout.ended_at = mark.rollout.ended_at;
            }
            active.insert(rollout.assignment, id);
            if known.is_none() || mark.rollout != rollout {
                mark.rollout = rollout;
                changed.insert(id);
            }
        }
        let unfinished = all.iter_mut().filter(|(_, mark)| mark.rollout.ended_at.is_none());
        for (id, mark) in unfinished.filter(|(id, mark)| active.get(&mark.rollout.assignment) != Some(id)) {
            // Another revision has replaced it, or its assignment is gone.
            mark.rollout.ended_at = Some(now.wall);
            mark.is_final = true;
            changed.insert(*id);
        }
    }

    /// The comparisons that are due.
    pub fn comparisons(&self, now: WallTime) -> Vec<Comparison> {
        let open = self.marks.all.iter().filter(|(_, mark)| !mark.is_final);
        open.filter_map(|(id, mark)| Some(self.cut_at_neighbours(mark, mark.comparison(*id, now)?))).collect()
    }

    /// Leaves out the time in which another rollout has changed the same groups.
    fn cut_at_neighbours(&self, mark: &Mark, mut comparison: Comparison) -> Comparison {
        let tier = comparison.tier;
        let others = self.marks().filter(|other| *other != mark && !other.groups.is_disjoint(&mark.groups));
        for Mark { rollout: Rollout { assignment, started_at, ended_at, .. }, last_change, .. } in others {
            if Some(*started_at) >= mark.rollout.ended_at && started_at.before(MARGIN) < comparison.after.end
            {
                comparison.after.end = tier.step_start(started_at.before(MARGIN));
                comparison.is_final = true;
            }
            // The end of one that this rollout has replaced is noticed a moment later.
            let is_replaced = *assignment == mark.rollout.assignment && *started_at < mark.rollout.started_at;
            if let Some(end) = ended_at.filter(|end| is_replaced || *end <= mark.rollout.started_at) {
                // Its last minute is better than none, unless its agents were still restarting.
                let first = tier.step_start(end).min(comparison.before.end.before(tier.step));
                let calm = last_change.map_or(first, |at| tier.step_start(at).after(tier.step));
                comparison.before.start =
                    comparison.before.start.max(first).max(calm).min(comparison.before.end);
            }
        }
        comparison
    }

    /// Records the result of a comparison, given the stored frames of sources in its two ranges.
    pub fn compare(&mut self, comparison: &Comparison, frames: [&[(WallTime, Vec<u8>)]; 2]) {
        let Some(mark) = self.marks.all.get(&comparison.mark) else { return };
        let savings = self.savings(mark, comparison, frames).filter(|_| !mark.rollout.is_rolled_back);
        if let Some(mark) = self.marks.all.get_mut(&comparison.mark) {
            mark.savings = savings;
            mark.is_final = comparison.is_final;
            self.marks.changed.insert(comparison.mark);
        }
    }

    fn savings(
        &self,
        mark: &Mark,
        comparison: &Comparison,
        frames: [&[(WallTime, Vec<u8>)]; 2],
    ) -> Option<Savings> {
        let tier = comparison.tier;
        let all = mark.groups.iter().flat_map(|group| self.catalog.of_group(*group));
        // The step in which counting began is not whole.
        let first_whole = tier.step_start(all.map(|series| series.first_seen).min()?).after(tier.step);
        let ranges =
            [comparison.before.start.max(first_whole)..comparison.before.end, comparison.after.clone()];
        let lengths = ranges
            .clone()
            .map(|range| (range.end.since(range.start).as_secs() / tier.step.as_secs()) as usize);
        let per_minute = 60.0 / tier.step.as_secs_f64();
        let mut all_rates = BTreeMap::<SeriesId, Rates>::new();
        for (side, range) in ranges.iter().enumerate() {
            for (start, stored) in frames[side].iter().filter(|(start, _)| range.contains(start)) {
                let index = (start.since(range.start).as_secs() / tier.step.as_secs()) as usize;
                for (id, amount) in frame::amounts(stored) {
                    let Some(series) = self.catalog.get(id).filter(|it| mark.groups.contains(&it.group))
                    else {
                        continue;
                    };
                    let (present, _) = self.catalog.under_present_name(id, series);
                    let rates = all_rates.entry(present).or_insert_with(|| Rates::new(lengths));
                    rates.records[side][index] += sum(&amount.records) as f64 * per_minute;
                    rates.bytes[side][index] += amount.bytes(series.bytes()) * per_minute;
                    rates.has_debug |= amount.records[Severity::Debug as usize] > 0;
                    rates.is_touched |= series.touches.iter().any(|touch| touch.mark == comparison.mark);
                }
            }
        }
        let minutes = lengths[0].min(lengths[1]) as u32 * (tier.step.as_secs() / 60) as u32;
        let (mut bytes_before, mut changes) = (BTreeMap::<GroupId, f64>::new(), Vec::new());
        for (id, mut rates) in all_rates.into_iter().filter(|_| minutes > 0) {
            let series = self.catalog.get(id)?;
            rates.keep_latest_level();
            let [records, bytes] =
                [&rates.records, &rates.bytes].map(|[before, after]| [mean(before), mean(after)]);
            *bytes_before.entry(series.group).or_default() += bytes[0];
            let stop = self.watch.last_record(id).filter(|_| records[1] == 0.0);
            let has_stopped_before =
                stop.is_some_and(|at| at.after(MINUTES.step + MARGIN) < mark.rollout.started_at);
            if !rates.is_touched || has_stopped_before {
                continue;
            }
            let can_affect = records[0] == 0.0 || mark.rollout.can_affect(&series.source, rates.has_debug);
            if can_affect && differs(&rates.records[0], &rates.records[1]) {
                changes.push(((id, records[0], records[1]), bytes[0] - bytes[1]));
            } else if let Some(saved) = rates.saved_per_record() {
                changes.push(((id, records[1], records[1]), saved * records[1]));
            }
        }
        changes.sort_by(|(_, one), (_, other)| f64::abs(*other).total_cmp(&f64::abs(*one)));
        changes.truncate(MAX_CHANGES);
        (!bytes_before.is_empty()).then(|| Savings {
            minutes,
            bytes_before: bytes_before.into_iter().collect(),
            saved_bytes: changes.iter().map(|((id, ..), bytes)| (*id, *bytes)).collect(),
            changes: changes.into_iter().map(|(change, _)| change).collect(),
        })
    }
}

/// What one source sent a minute in each step, before a rollout and after it.
struct Rates {
    records: [Vec<f64>; 2],
    bytes: [Vec<f64>; 2],
    has_debug: bool,
    is_touched: bool,
}

impl Rates {
    fn new(lengths: [usize; 2]) -> Self {
        let empty = lengths.map(|length| vec![0.0; length]);
        Self { records: empty.clone(), bytes: empty, has_debug: false, is_touched: false }
    }

    fn keep_latest_level(&mut self) {
        let kept = latest_level(&self.records[0]).len().min(latest_level(&self.bytes[0]).len());
        for before in [&mut self.records[0], &mut self.bytes[0]] {
            before.drain(..before.len() - kept);
        }
    }

    /// By how many bytes a record has shrunk, if that is more than its size varies.
    fn saved_per_record(&self) -> Option<f64> {
        let [before, after] = [0_usize, 1].map(|side| {
            let steps =
                self.records[side].iter().zip(&self.bytes[side]).filter(|(records, _)| **records > 0.0);
            Vec::from_iter(steps.map(|(records, bytes)| bytes / records))
        });
        (!before.is_empty() && !after.is_empty() && differs(&before, &after))
            .then(|| mean(&before) - mean(&after))
    }
}

fn mean(rates: &[f64]) -> f64 {
    rates.iter().sum::<f64>() / rates.len().max(1) as f64
}

/// The steps since a source last began, stopped or jumped. A flood is often cut within minutes of its start.
fn latest_level(rates: &[f64]) -> &[f64] {
    let last = rates.last().copied().unwrap_or_default();
    let is_other = |rate: &f64| *rate > last * 4.0 || *rate < last / 4.0;
    // The step after the jump has some of both.
    let start = rates.iter().rposition(is_other).map_or(0, |index| (index + 2).min(rates.len() - 1));
    let is_sparse = rates[..start].iter().any(|rate| !is_other(rate)) && rates[..start].contains(&0.0);
    if is_sparse { rates } else { &rates[start..] }
}

/// Whether two runs of rates differ by more than each varies.
fn differs(one: &[f64], other: &[f64]) -> bool {
    let (low, high) = if mean(one) < mean(other) { (one, other) } else { (other, one) };
    let gap = mean(high) - mean(low);
    let chance = 3.0 * (mean(low) / low.len() as f64 + mean(high) / high.len() as f64).sqrt();
    let are_apart = low.iter().all(|less| high.iter().all(|more| less < more));
    are_apart && gap > chance && gap > MIN_CHANGE * mean(high)
}
