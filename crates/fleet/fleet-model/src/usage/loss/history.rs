//! The leader's side: names the Collectors and their components, and adds their figures to frames.
//!
//! A frame holds one step of time for one shard of the Collectors, so an agent's page reads only that shard. It is
//! stored like a frame of sources, with a key made of the Collector, the component and the figure.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use model::chart::{RETENTION, Tier, days};
use model::{RunningTime, WallTime};
use serde::{Deserialize, Serialize};

use super::{Component, Episode, FIGURES, Flows, PEAK, Process, combine};
use crate::assignment::delivery::MAX_STREAMS;
use crate::usage::catalog::{GroupId, Tags};
use crate::usage::{Batch, Now, Record, Sender, TIERS, frame};

pub type Shard = u32;

pub(super) const SHARD_SIZE: u32 = 256;
/// A Collector's first row is its process, and the others are its components.
const ROWS: u64 = 1024;
const KEYS_PER_ROW: u64 = 16;
/// The figures of a process. Its memory is the peak.
pub(super) const UPTIME: usize = 0;
pub(super) const CPU: usize = 1;
/// Further Collectors of a group are added up as one.
const MAX_COLLECTORS: usize = 200_000;
/// The time of a Collector's last report is stored this coarsely, so that a report rarely changes its record.
const SEEN_PRECISION: Duration = days(1);
/// A report's metrics may have been exported this long before its time began.
const EXPORT_LAG: Duration = Duration::from_mins(1);

/// Figures that are yet to be added to a stored frame.
#[derive(Debug, Default)]
pub struct FlowFrame(Vec<(u64, u64)>);

impl FlowFrame {
    pub fn size(&self) -> usize {
        self.0.len()
    }

    /// The stored form of this frame together with a stored one.
    pub fn added_to(&self, stored: &[u8]) -> Vec<u8> {
        let mut pairs: Vec<_> = frame::pairs(stored).chain(self.0.iter().copied()).collect();
        pairs.sort_by_key(|(key, _)| *key);
        let (mut bytes, mut previous) = (Vec::with_capacity(stored.len()), 0);
        for same in pairs.chunk_by(|one, other| one.0 == other.0) {
            let key = same[0].0;
            let figure = (key % KEYS_PER_ROW) as usize;
            frame::write(&mut bytes, key - previous);
            frame::write(&mut bytes, same.iter().fold(0, |total, (_, value)| combine(figure, total, *value)));
            previous = key;
        }
        bytes
    }
}

/// A stored frame's values, each with its Collector's place in the shard, its row and its figure.
pub(super) fn entries(stored: &[u8]) -> impl Iterator<Item = (u64, usize, usize, u64)> {
    frame::pairs(stored).map(|(key, value)| {
        let (row, figure) = (key / KEYS_PER_ROW, key % KEYS_PER_ROW);
        (row / ROWS, (row % ROWS) as usize, figure as usize, value)
    })
}

/// The stored form of a Collector.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CollectorRecord {
    uid: [u8; 16],
    host: String,
    tags: Tags,
    components: Vec<Component>,
    seen_at: RunningTime,
}

#[derive(Debug)]
pub(super) struct Collector {
    pub(super) uid: [u8; 16],
    pub(super) host: Box<str>,
    /// Those of its latest report, so its history follows it to another team.
    pub(super) tags: Arc<Tags>,
    /// In the order of their rows.
    pub(super) components: Vec<Arc<Component>>,
    seen_at: RunningTime,
    /// The uptime and CPU time in its last report.
    times: (u64, u64),
}

impl Collector {
    /// The figures of its process since its last report. The times are left out if they may cover more than this one.
    fn advance(&mut self, process: Process, length: Duration) -> [u64; FIGURES] {
        let (uptime, cpu) = std::mem::replace(&mut self.times, (process.uptime_ms, process.cpu_ms));
        let is_restart = process.uptime_ms < uptime || process.cpu_ms < cpu;
        let (uptime, cpu) = if is_restart { (0, 0) } else { (uptime, cpu) };
        let mut values = [0; FIGURES];
        if Duration::from_millis(process.uptime_ms - uptime) <= length + EXPORT_LAG {
            values[UPTIME] = process.uptime_ms - uptime;
            values[CPU] = process.cpu_ms - cpu;
        }
        values[PEAK] = process.memory_bytes;
        values
    }
}

/// The one shared copy of a value.
fn intern<T: Ord + Clone>(all: &mut BTreeSet<Arc<T>>, value: &T) -> Arc<T> {
    if let Some(known) = all.get(value) {
        return known.clone();
    }
    let new = Arc::new(value.clone());
    all.insert(new.clone());
    new
}

#[derive(Debug, Default)]
pub struct History {
    /// By ID. An ID is used again once its frames have expired.
    pub(super) collectors: Vec<Option<Collector>>,
    ids: HashMap<[u8; 16], u32>,
    free: Vec<u32>,
    tags: BTreeSet<Arc<Tags>>,
    components: BTreeSet<Arc<Component>>,
    pub(super) episodes: BTreeMap<u32, Episode>,
    episode_ids: BTreeMap<Arc<Tags>, BTreeMap<Component, u32>>,
    /// What was added, changed or removed since the last flush.
    changed_collectors: BTreeSet<u32>,
    changed_episodes: BTreeSet<u32>,
    frames: BTreeMap<(Shard, Tier, WallTime), FlowFrame>,
}

impl History {
    pub(in crate::usage) fn load(
        collectors: Vec<(u32, CollectorRecord)>,
        episodes: Vec<(u32, Episode)>,
    ) -> Self {
        let mut history = Self::default();
        for (id, record) in collectors {
            history.insert(id, record);
        }
        let unused = (0..).zip(&history.collectors).filter(|(_, collector)| collector.is_none());
        history.free = unused.map(|(id, _)| id).collect();
        for (id, episode) in episodes {
            history.insert_episode(id, episode);
        }
        history
    }

    fn insert(&mut self, id: u32, record: CollectorRecord) {
        let CollectorRecord { uid, host, tags, components, seen_at } = record;
        let tags = intern(&mut self.tags, &tags);
        let components = components.iter().map(|component| intern(&mut self.components, component)).collect();
        if self.collectors.len() <= id as usize {
            self.collectors.resize_with(id as usize + 1, || None);
        }
        self.collectors[id as usize] =
            Some(Collector { uid, host: host.into(), tags, components, seen_at, times: (0, 0) });
        self.ids.insert(uid, id);
    }

    fn insert_episode(&mut self, id: u32, episode: Episode) {
        let tags = intern(&mut self.tags, &episode.tags);
        self.episode_ids.entry(tags).or_default().insert(episode.component.clone(), id);
        self.episodes.insert(id, episode);
    }

    /// The ID of a report's Collector, whose record is brought up to date.
    fn enrol(&mut self, sender: &Sender, (group, tags): (GroupId, &Tags), now: RunningTime) -> u32 {
        let has_room = self.ids.len() < MAX_COLLECTORS || self.ids.contains_key(&sender.uid);
        let (uid, host) = if has_room {
            (sender.uid, sender.host.as_str())
        } else {
            (u128::from(group).to_be_bytes(), "other")
        };
        let Some(id) = self.ids.get(&uid).copied() else {
            let id = self.free.pop().unwrap_or(self.collectors.len() as u32);
            let (host, tags) = (host.to_owned(), tags.clone());
            self.insert(id, CollectorRecord { uid, host, tags, components: Vec::new(), seen_at: now });
            self.changed_collectors.insert(id);
            return id;
        };
        if let Some(known) = &mut self.collectors[id as usize]
            && (*known.host != *host || *known.tags != *tags || now.since(known.seen_at) > SEEN_PRECISION)
        {
            known.host = host.into();
            known.tags = intern(&mut self.tags, tags);
            known.seen_at = now;
            self.changed_collectors.insert(id);
        }
        id
    }

    /// Adds the figures of a report that covers `span` and has arrived at `now`.
    pub(in crate::usage) fn add(
        &mut self,
        sender: &Sender,
        group: (GroupId, &Tags),
        flows: &Flows,
        span: Range<WallTime>,
        now: Now,
    ) {
        if flows.is_empty() {
            return;
        }
        let id = self.enrol(sender, group, now.running);
        let Some(collector) = &mut self.collectors[id as usize] else { return };
        let mut rows = Vec::with_capacity(flows.streams.len() + 1);
        rows.extend(flows.process.map(|process| (0, collector.advance(process, span.end.since(span.start)))));
        for (component, figures) in &flows.streams {
            let known = collector.components.iter().position(|known| **known == *component);
            let row = known.unwrap_or(collector.components.len()) as u64 + 1;
            if row >= ROWS {
                continue;
            }
            if known.is_none() {
                collector.components.reserve_exact(1);
                collector.components.push(intern(&mut self.components, component));
                self.changed_collectors.insert(id);
            }
            rows.push((row, figures.values()));
        }
        self.spread(id, &rows, &span, now.wall);
        let end = Now { wall: span.end, running: now.running.before(now.wall.since(span.end)) };
        self.follow_losses(id, group.1, flows, span.start, end);
    }

    /// Shares counters among the steps that a span overlaps, without losing any to rounding.
    fn spread(&mut self, id: u32, rows: &[(u64, [u64; FIGURES])], span: &Range<WallTime>, now: WallTime) {
        let length = (span.end.0 - span.start.0).max(1);
        let until = |at: i64, total: u64| match at - span.start.0 {
            elapsed if elapsed <= 0 => 0,
            elapsed if elapsed >= length => total,
            elapsed => {
                (u128::from(total) * u128::from(elapsed.unsigned_abs()) / u128::from(length.unsigned_abs()))
                    as u64
            }
        };
        for tier in TIERS {
            let mut step = tier.step_start(span.start.max(now.before(tier.retention)));
            while step.0 < span.start.0 + length {
                let frame = self.frames.entry((id / SHARD_SIZE, tier, step)).or_default();
                for (row, values) in rows {
                    let first_key = (u64::from(id % SHARD_SIZE) * ROWS + row) * KEYS_PER_ROW;
                    for (figure, total) in values.iter().copied().enumerate().filter(|(_, total)| *total > 0)
                    {
                        let share = match figure {
                            PEAK => total,
                            _ => until(step.0 + tier.step_ms(), total) - until(step.0, total),
                        };
                        frame.0.extend((share > 0).then_some((first_key + figure as u64, share)));
                    }
                }
                step = step.after(tier.step);
            }
        }
    }

    fn follow_losses(&mut self, collector: u32, tags: &Tags, flows: &Flows, start: WallTime, end: Now) {
        for (component, figures) in &flows.streams {
            let of_group = self.episode_ids.get(tags);
            let known = of_group.and_then(|ids| ids.get(component)).copied();
            let is_open =
                |id: &u32| self.episodes.get(id).is_some_and(|episode| !episode.is_over(end.running));
            let has_room = known.is_some() || of_group.is_none_or(|ids| ids.len() < MAX_STREAMS);
            let open = known.filter(is_open);
            let id = match open {
                Some(id) => id,
                None if figures.lost() == 0 || !has_room => continue,
                None => {
                    let id = known.unwrap_or(self.episodes.last_key_value().map_or(0, |(id, _)| id + 1));
                    self.insert_episode(
                        id,
                        Episode::new(tags.clone(), component.clone(), start, end.running),
                    );
                    id
                }
            };
            if let Some(episode) = self.episodes.get_mut(&id) {
                episode.add(collector, *figures, start, end);
            }
            if figures.lost() > 0 {
                self.changed_episodes.insert(id);
            }
        }
    }

    /// The number of values that wait for a flush.
    pub(in crate::usage) fn pending(&self) -> usize {
        self.frames.values().map(FlowFrame::size).sum()
    }

    /// Removes the episodes that are over, and the Collectors whose frames have all expired.
    pub(in crate::usage) fn expire(&mut self, now: RunningTime) {
        for (id, episode) in self.episodes.extract_if(.., |_, episode| episode.is_over(now)) {
            if let Some(ids) = self.episode_ids.get_mut(&episode.tags) {
                ids.remove(&episode.component);
            }
            self.changed_episodes.insert(id);
        }
        self.episode_ids.retain(|_, ids| !ids.is_empty());
        let is_expired =
            |collector: &mut Collector| now.since(collector.seen_at) > RETENTION + 2 * SEEN_PRECISION;
        for (id, slot) in (0..).zip(&mut self.collectors) {
            if let Some(collector) = slot.take_if(is_expired) {
                self.ids.remove(&collector.uid);
                self.free.push(id);
                self.changed_collectors.insert(id);
            }
        }
        self.tags.retain(|tags| Arc::strong_count(tags) > 1);
        self.components.retain(|component| Arc::strong_count(component) > 1);
    }

    /// Moves everything that has changed since the last call into a batch.
    pub(in crate::usage) fn flush(&mut self, batch: &mut Batch) {
        batch.flows = std::mem::take(&mut self.frames);
        for id in std::mem::take(&mut self.changed_collectors) {
            let record = self.collectors[id as usize].as_ref().map(|collector| CollectorRecord {
                uid: collector.uid,
                host: collector.host.to_string(),
                tags: Tags::clone(&collector.tags),
                components: collector
                    .components
                    .iter()
                    .map(|component| Component::clone(component))
                    .collect(),
                seen_at: collector.seen_at,
            });
            batch.records.push((("collector", id), record.map(Record::Collector)));
        }
        for id in std::mem::take(&mut self.changed_episodes) {
            let episode = self.episodes.get(&id).cloned();
            batch.records.push((("loss", id), episode.map(|episode| Record::Loss(Box::new(episode)))));
        }
    }
}
