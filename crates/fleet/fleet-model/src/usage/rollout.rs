//! Remembers rollouts for as long as their counts: when they ran, which groups they reached, which drops somebody
//! accepted, and what they saved. An assignment itself knows only its last one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use model::chart::{RETENTION, Tier, days};
use model::{AssignmentId, RevisionId, RunningTime, WallTime};
use serde::{Deserialize, Serialize};

use super::catalog::{GroupId, SeriesId};
use super::watch::{Episode, LAG, WINDOW};
use super::{HOURS, Ledger, MINUTES, Now, Sender, Source, frame};
use crate::finding::{Change, Review, is_declared};

/// A silence or flood that begins this soon after a rollout's end names it.
const AFTERMATH: Duration = Duration::from_mins(10);
/// Reports are spread over their time, so the minutes this near to a rollout mix both sides.
const MARGIN: Duration = Duration::from_secs(15);
/// Short and near to each other, so that the time of day hardly matters.
pub const COMPARED_MINUTES: u32 = 5;
/// A smaller change is taken for the source's own.
const MIN_CHANGE: f64 = 0.1;
const MAX_CHANGES: usize = 500;
const MAX_MARKS: usize = 5000;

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
}

impl Rollout {
    fn undoes(&self, earlier: &Self) -> bool {
        self.assignment == earlier.assignment && self.revision < earlier.revision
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
    /// Whether more time would not change its savings.
    is_final: bool,
    created_at: RunningTime,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Savings {
    /// The time that was compared on the shorter side.
    pub minutes: u32,
    /// Each group's estimated bytes a minute, before.
    pub bytes_before: Vec<(GroupId, f64)>,
    /// The series that changed, with their records a minute before and after.
    pub changes: Vec<(SeriesId, f64, f64)>,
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
    /// The agents that recent marks have reached. After a restart, only their groups may be known.
    agents: BTreeMap<u32, BTreeSet<[u8; 16]>>,
}

impl Marks {
    /// Notes the assignments of an agent in a group.
    pub(super) fn reached(&mut self, group: GroupId, sender: &Sender) {
        for id in sender.assignments.iter().filter_map(|assignment| self.active.get(assignment)) {
            self.agents.entry(*id).or_default().insert(sender.uid);
            if self.all.get_mut(id).is_some_and(|mark| mark.groups.insert(group)) {
                self.changed.insert(*id);
            }
        }
    }

    /// The latest rollout that can have caused something on an agent in a group.
    pub(super) fn preceding(&self, group: GroupId, agent: [u8; 16], at: WallTime) -> Option<u32> {
        let can_be_cause = |(id, mark): &(&u32, &Mark)| {
            mark.groups.contains(&group)
                && self.agents.get(id).is_none_or(|agents| agents.contains(&agent))
                && mark.rollout.started_at <= at.after(MINUTES.step)
                && mark.rollout.ended_at.is_none_or(|end| at <= end.after(AFTERMATH))
        };
        self.all.iter().rev().find(can_be_cause).map(|(id, _)| *id)
    }

    pub(super) fn expire(&mut self, now: Now) {
        let is_recent = |mark: &Mark| mark.rollout.ended_at.is_none_or(|end| now.wall.since(end) < WINDOW);
        self.agents.retain(|id, _| self.all.get(id).is_some_and(is_recent));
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
        for Rollout { started_at, ended_at, .. } in others.map(|other| &other.rollout) {
            if Some(*started_at) >= mark.rollout.ended_at && started_at.before(MARGIN) < comparison.after.end
            {
                comparison.after.end = tier.step_start(started_at.before(MARGIN));
                comparison.is_final = true;
            }
            if let Some(end) = ended_at.filter(|end| *end <= mark.rollout.started_at) {
                // Its last minute is better than none: the agents changed at the start of its soak.
                let first = tier.step_start(end).min(comparison.before.end.before(tier.step));
                comparison.before.start = comparison.before.start.max(first);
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
        let mut steps = BTreeMap::<SeriesId, [Vec<f64>; 2]>::new();
        for (side, range) in ranges.iter().enumerate() {
            for (start, stored) in frames[side].iter().filter(|(start, _)| range.contains(start)) {
                let index = (start.since(range.start).as_secs() / tier.step.as_secs()) as usize;
                for (id, _, records) in frame::entries(stored) {
                    if self.catalog.get(id).is_some_and(|series| mark.groups.contains(&series.group)) {
                        let sides =
                            steps.entry(id).or_insert_with(|| lengths.map(|length| vec![0.0; length]));
                        sides[side][index] += records as f64 * 60.0 / tier.step.as_secs_f64();
                    }
                }
            }
        }
        let minutes = lengths[0].min(lengths[1]) as u32 * (tier.step.as_secs() / 60) as u32;
        let (mut bytes_before, mut changes) = (BTreeMap::new(), Vec::new());
        for (id, [before, after]) in steps.iter().filter(|_| minutes > 0) {
            let series = self.catalog.get(*id)?;
            let (before, after) = (latest_level(before), &after[..]);
            *bytes_before.entry(series.group).or_default() += mean(before) * series.bytes();
            let stop = self.watch.last_record(*id).filter(|_| mean(after) == 0.0);
            let has_stopped_before =
                stop.is_some_and(|at| at.after(MINUTES.step + MARGIN) < mark.rollout.started_at);
            changes.extend(
                (differs(before, after) && !has_stopped_before).then(|| (*id, mean(before), mean(after))),
            );
        }
        changes.sort_by(|one, other| (other.1 - other.2).abs().total_cmp(&(one.1 - one.2).abs()));
        changes.truncate(MAX_CHANGES);
        (!bytes_before.is_empty()).then(|| Savings {
            minutes,
            bytes_before: bytes_before.into_iter().collect(),
            changes,
        })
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
