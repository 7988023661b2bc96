//! What the wall clock showed at each moment of running time. Downtime, a suspend or a step begins a new period.

use std::sync::Arc;
use std::time::Duration;

use super::{RunningTime, WallTime};

/// A smaller difference from the expected wall time is noise from reading two clocks.
const TOLERANCE: Duration = Duration::from_millis(250);
/// Beyond this, the oldest periods are forgotten.
const MAX_CHANGES: usize = 10_000;

/// Converts between running time and wall time. In the default calendar they are equal. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Calendar {
    /// In order: from this time on, the wall clock is this many milliseconds ahead.
    changes: Arc<[(RunningTime, i64)]>,
}

/// A span of running time in which the wall clock did not step.
#[derive(Debug, Clone, Copy)]
pub struct Period {
    pub start: RunningTime,
    pub end: RunningTime,
    offset_ms: i64,
}

impl Period {
    pub const fn to_wall(self, at: RunningTime) -> WallTime {
        WallTime(at.0.saturating_add(self.offset_ms))
    }

    /// The result may lie outside the period.
    pub const fn to_running(self, at: WallTime) -> RunningTime {
        RunningTime(at.0.saturating_sub(self.offset_ms))
    }
}

impl Calendar {
    pub fn new(changes: Vec<(RunningTime, i64)>) -> Self {
        Self { changes: changes.into() }
    }

    /// The stored form.
    pub fn changes(&self) -> &[(RunningTime, i64)] {
        &self.changes
    }

    /// Records a reading of both clocks. Returns whether it begins a new period.
    pub fn observe(&mut self, now: RunningTime, wall: WallTime) -> bool {
        let expected = self.to_wall(now);
        let is_step = wall.since(expected).max(expected.since(wall)) > TOLERANCE;
        if is_step {
            let kept = self.changes.iter().copied().skip(usize::from(self.changes.len() >= MAX_CHANGES));
            self.changes =
                kept.filter(|it| it.0 < now).chain([(now, wall.0.saturating_sub(now.0))]).collect();
        }
        is_step
    }

    pub fn to_wall(&self, at: RunningTime) -> WallTime {
        self.period(self.index_of(at)).to_wall(at)
    }

    /// When the wall clock last showed `at`. Failing that, when it skipped over `at`, or when it will get there.
    pub fn to_running(&self, at: WallTime, now: RunningTime) -> RunningTime {
        let current = self.index_of(now);
        let newest_first = || (0..=current).rev().map(|index| self.period(index));
        let shown = newest_first().find_map(|period| {
            Some(period.to_running(at)).filter(|it| (period.start..period.end).contains(it) && *it <= now)
        });
        let skipped = || newest_first().take_while(|it| it.to_wall(it.start) > at).last().map(|it| it.start);
        shown.or_else(skipped).unwrap_or_else(|| self.period(current).to_running(at))
    }

    /// The period of `at`, and all later ones.
    pub fn periods_from(&self, at: RunningTime) -> impl Iterator<Item = Period> {
        (self.index_of(at)..=self.changes.len()).map(|index| self.period(index))
    }

    fn index_of(&self, at: RunningTime) -> usize {
        self.changes.partition_point(|it| it.0 <= at)
    }

    fn period(&self, index: usize) -> Period {
        let (start, offset_ms) =
            index.checked_sub(1).map_or((RunningTime(i64::MIN), 0), |it| self.changes[it]);
        Period { start, end: self.changes.get(index).map_or(RunningTime(i64::MAX), |it| it.0), offset_ms }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn converts_both_ways_across_downtime_and_a_corrected_clock() {
        let mut calendar = Calendar::default();
        // Down for 50 s, then far ahead for 10 s.
        for (now, wall, is_step) in
            [(5, 5, false), (10, 60, true), (20, 900, true), (30, 80, true), (35, 85, false)]
        {
            assert_eq!(calendar.observe(RunningTime(now * 1000), WallTime(wall * 1000)), is_step);
        }
        let running = |wall: i64| calendar.to_running(WallTime(wall * 1000), RunningTime(40_000)).0 / 1000;
        for (at, wall) in [(9, 9), (10, 60), (25, 905), (40, 90), (100, 150)] {
            assert_eq!(calendar.to_wall(RunningTime(at * 1000)), WallTime(wall * 1000));
            assert_eq!(running(wall), at);
        }
        assert_eq!(running(30), 10, "the server was down");
    }
}
