//! Decides whether a loss is sustained. Its size does not matter, but a single outage or restart is not enough. The
//! agents of a group share an episode, so a loss that moves from one to the next is sustained too.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{RunningTime, WallTime};
use serde::{Deserialize, Serialize};

use super::{Component, Figures};
use crate::usage::Now;
use crate::usage::catalog::Tags;

/// Losses within this time are one burst.
const BURST: Duration = Duration::from_mins(1);
/// So many bursts are a sustained loss, if none is more than `MAX_GAP` after the last. That covers an hourly job.
const BURSTS: usize = 4;
const MAX_GAP: Duration = Duration::from_mins(75);
/// With little traffic, a steady loss of this share has few bursts. Two are then enough, if they are this far apart.
const STEADY_SHARE: f64 = 0.01;
const STEADY_SPAN: std::ops::RangeInclusive<Duration> = Duration::from_mins(3)..=Duration::from_mins(10);
/// The least time without a loss that ends a sustained one.
const MIN_QUIET: Duration = Duration::from_mins(5);
/// The most Collectors that an episode names.
pub(super) const MAX_COLLECTORS: usize = 1000;

/// The losses of one component on the agents of one group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Episode {
    pub(super) tags: Tags,
    pub(super) component: Component,
    pub(super) since: WallTime,
    /// From the first loss to the latest.
    pub(super) figures: Figures,
    /// Since the latest loss.
    since_last: Figures,
    /// The start of each of the latest bursts, oldest first.
    bursts: Vec<RunningTime>,
    last: RunningTime,
    is_sustained: bool,
    /// By their IDs in the history: since when each has lost records, and when it last did.
    collectors: BTreeMap<u32, (WallTime, RunningTime)>,
}

impl Episode {
    pub(super) fn new(tags: Tags, component: Component, since: WallTime, at: RunningTime) -> Self {
        Self {
            tags,
            component,
            since,
            figures: Figures::default(),
            since_last: Figures::default(),
            bursts: vec![at],
            last: at,
            is_sustained: false,
            collectors: BTreeMap::new(),
        }
    }

    /// Adds a Collector's figures of the time from `start` to `end`.
    pub(super) fn add(&mut self, collector: u32, figures: Figures, start: WallTime, end: Now) {
        self.since_last.add(figures);
        if figures.lost() == 0 {
            return;
        }
        self.figures.add(std::mem::take(&mut self.since_last));
        self.since = self.since.min(start);
        self.last = self.last.max(end.running);
        if self.collectors.len() < MAX_COLLECTORS || self.collectors.contains_key(&collector) {
            self.collectors.entry(collector).or_insert((start, end.running)).1 = end.running;
        }
        if self.bursts.last().is_none_or(|burst| end.running.since(*burst) >= BURST) {
            self.bursts.push(end.running);
            self.bursts.drain(..self.bursts.len().saturating_sub(BURSTS));
        }
        let has_lasted = self.bursts.iter().any(|burst| STEADY_SPAN.contains(&self.last.since(*burst)));
        let is_steady = has_lasted && self.figures.lost_share(self.component.role) >= STEADY_SHARE;
        self.is_sustained |= is_steady || self.bursts.len() == BURSTS;
    }

    /// The time without a loss that ends it. A loss that returns every half hour is not over after ten minutes.
    fn quiet_time(&self) -> Duration {
        if !self.is_sustained {
            return MAX_GAP;
        }
        let longest = self.bursts.windows(2).map(|pair| pair[1].since(pair[0])).max().unwrap_or_default();
        (longest * 3 / 2).max(MIN_QUIET)
    }

    pub(super) fn is_over(&self, now: RunningTime) -> bool {
        now.since(self.last) > self.quiet_time()
    }

    /// Whether it is a sustained loss that goes on.
    pub(super) fn is_ongoing(&self, now: RunningTime) -> bool {
        self.is_sustained && !self.is_over(now)
    }

    /// The Collectors that still lose records, each with the time of its first loss.
    pub(super) fn losing(&self, now: RunningTime) -> impl Iterator<Item = (u32, WallTime)> {
        let quiet_time = self.quiet_time();
        let recent = self.collectors.iter().filter(move |(_, (_, last))| now.since(*last) <= quiet_time);
        recent.map(|(id, (since, _))| (*id, *since))
    }
}
