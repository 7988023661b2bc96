//! Keeps a source's state when its series changes, because its agent has other labels or an edit has renamed it. The
//! new series inherits the last hour, the age and the episodes. Stored counts stay with the labels of their time.

use std::collections::HashMap;
use std::time::Duration;

use model::chart::days;
use model::{RunningTime, WallTime};
use serde::{Deserialize, Serialize};

use super::catalog::{Catalog, GroupId, Series, SeriesId};
use super::watch::{EpisodeKind, RHYTHM_DAYS, WINDOW};
use super::{Dimension, Kind, Ledger, Now, Sender, Source};

/// An older past decides nothing. It is also too short for a series' ID to be used again.
const MEMORY: Duration = days(RHYTHM_DAYS + 2);
/// An agent that sends this much of a series takes its flood along.
const MAIN_SHARE: f64 = 0.75;
const MAX_RENAMES: usize = 8;

/// The series that another one continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Predecessor {
    series: SeriesId,
    pub(super) until: WallTime,
    pub(super) known_since: WallTime,
    /// Whether it was there when counting began.
    pub(super) is_original: bool,
}

/// The name that an edit has given a source, and the first agent that said so.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rename {
    to: Source,
    agent: [u8; 16],
}

/// Each agent's group in its latest report.
pub(super) type Memberships = HashMap<[u8; 16], (GroupId, RunningTime)>;

impl Series {
    /// When its source was first counted, under any name and labels.
    pub(super) fn known_since(&self) -> WallTime {
        self.predecessor.map_or(self.first_seen, |predecessor| predecessor.known_since.min(self.first_seen))
    }

    /// The series that has its counts of the last days.
    pub(super) fn recent_predecessor(&self, now: WallTime) -> Option<SeriesId> {
        self.predecessor.filter(|it| now.since(it.until) < MEMORY).map(|it| it.series)
    }
}

impl Catalog {
    /// The series that has a source's present name.
    pub(super) fn under_present_name<'c>(
        &'c self,
        id: SeriesId,
        series: &'c Series,
    ) -> (SeriesId, &'c Series) {
        let mut present = (id, series);
        for _ in 0..MAX_RENAMES {
            let next = present.1.rename.as_ref().and_then(|rename| self.find(series.group, &rename.to));
            match next.and_then(|id| Some((id, self.get(id)?))) {
                Some(next) => present = next,
                None => break,
            }
        }
        present
    }
}

impl Ledger {
    /// Rebuilds what only the memory had, once the catalog and the last hour are loaded.
    pub(super) fn load_successions(&mut self, now: Now) {
        for (id, series) in self.catalog.all() {
            let membership = (series.group, series.busiest.reported_at);
            let latest = self.memberships.entry(series.busiest.uid).or_insert(membership);
            if latest.1 < membership.1 {
                *latest = membership;
            }
            if let Some(predecessor) = series.predecessor.filter(|it| now.wall.since(it.until) < WINDOW) {
                self.watch.inherit(predecessor.series, id, predecessor.until);
            }
        }
    }

    pub(super) fn expire_memberships(&mut self, now: Now) {
        self.memberships.retain(|_, (_, at)| now.running.since(*at) < MEMORY);
    }

    /// Takes an agent's sources along if it has reported in another group before.
    pub(super) fn follow_labels(&mut self, sender: &Sender, group: GroupId, now: Now) {
        let Some((left, _)) = self.memberships.insert(sender.uid, (group, now.running)) else { return };
        if left == group {
            return;
        }
        let is_current = |series: &&Series| {
            let is_named =
                series.source.dimension() == Dimension::Sources && series.source.kind != Kind::Other;
            is_named && series.rename.is_none() && now.running.since(series.seen_at) < MEMORY
        };
        let is_its_own =
            |series: &&Series| series.busiest.uid == sender.uid || series.open_absence(sender.uid).is_some();
        let moving = self.catalog.of_group(left).filter(is_current).filter(is_its_own);
        let mut sources: Vec<_> = moving.map(|series| series.source.clone()).collect();
        // The group's order differs from run to run, and must not decide the IDs.
        sources.sort();
        for source in sources {
            let Some(old) = self.catalog.find(left, &source) else { continue };
            let new = self.catalog.series_for(group, &source, now.wall, now);
            self.succeed(old, new, sender, now);
        }
    }

    /// Joins a source's series under its old and its new name.
    pub(super) fn follow_rename(
        &mut self,
        sender: &Sender,
        group: GroupId,
        names: &(Source, Source),
        now: Now,
    ) {
        let Some(old) = self.catalog.find(group, &names.0) else { return };
        let new = self.catalog.series_for(group, &names.1, now.wall, now);
        if !self.succeed(old, new, sender, now) {
            return;
        }
        if let Some(series) = self.catalog.change(new) {
            series.rename = None;
        }
        if let Some(series) = self.catalog.change(old) {
            series.rename = Some(Rename { to: names.1.clone(), agent: sender.uid });
        }
    }

    /// Records under the old name, from the agent that has renamed it, undo the rename.
    pub(super) fn check_rename(&mut self, id: SeriesId, sender: &Sender) {
        let rename = self.catalog.get(id).and_then(|series| series.rename.as_ref());
        if rename.is_some_and(|rename| rename.agent == sender.uid)
            && let Some(series) = self.catalog.change(id)
        {
            series.rename = None;
        }
    }

    /// Lets `new` continue what an agent has sent as `old`. Returns `false` if it cannot, as beyond a limit.
    fn succeed(&mut self, old: SeriesId, new: SeriesId, sender: &Sender, now: Now) -> bool {
        let (Some(earlier), Some(later)) = (self.catalog.get(old), self.catalog.get(new)) else {
            return false;
        };
        if old == new || later.source.kind == Kind::Other {
            return false;
        }
        let (mut earlier, mut later) = (earlier.clone(), later.clone());
        if let Some(index) = earlier.open_absence(sender.uid) {
            let absence = earlier.absences.remove(index);
            // A source that sends under its new name is no longer absent.
            if later.source == earlier.source || later.source.kind == Kind::Receiver {
                later.add_absence(absence, now.wall);
            }
        }
        if earlier.busiest.uid == sender.uid {
            self.hand_over((old, &mut earlier), (new, &mut later), now);
        }
        for (id, changed) in [(old, earlier), (new, later)] {
            if let Some(series) = self.catalog.change(id) {
                *series = changed;
            }
        }
        true
    }

    fn hand_over(
        &mut self,
        (old, earlier): (SeriesId, &mut Series),
        (new, later): (SeriesId, &mut Series),
        now: Now,
    ) {
        let agent = earlier.busiest.uid;
        let is_shared = later.busiest.uid != agent && !later.busiest.host.is_empty();
        let others = if is_shared { self.watch.last_minute(new, now.wall) } else { [0.0; 2] };
        let [records, bytes] = self.watch.last_minute(old, now.wall);
        let [own_records, own_bytes] = earlier.busiest.per_minute();
        let is_main = own_records >= MAIN_SHARE * records || (bytes > 0.0 && own_bytes >= MAIN_SHARE * bytes);
        later.predecessor = Some(Predecessor {
            series: old,
            until: now.wall,
            known_since: earlier.known_since().min(later.known_since()),
            is_original: self.is_original(earlier),
        });
        later.record_bytes = later.record_bytes.or(earlier.record_bytes);
        if later.busiest.host.is_empty() {
            later.busiest = earlier.busiest.clone();
            later.busiest.reported_at = now.running;
        }
        if later.touches.is_empty() {
            later.touches.clone_from(&earlier.touches);
        }
        let open = earlier.episodes.pop_if(|episode| !episode.is_over);
        if later.episodes.is_empty() {
            later.episodes.clone_from(&earlier.episodes);
        }
        if let Some(mut episode) = open {
            // The agents that stay behind may be flooding too.
            if episode.kind == EpisodeKind::Flood && !is_main {
                earlier.episodes.push(episode.clone());
            }
            if episode.kind == EpisodeKind::Flood {
                episode.before += others[usize::from(episode.is_in_bytes)];
            }
            if later.open_episode().is_none() {
                later.add_episode(episode);
            }
        }
        self.watch.inherit(old, new, now.wall);
        self.watch.release(old, is_main.then_some(now.wall));
    }
}
