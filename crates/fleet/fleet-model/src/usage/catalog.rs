//! Names the series of the frames. A series is one source in one group, and a group is the agents that have the same
//! labels and the same few attributes. Scopes and selectors choose groups, so they see an agent's history under the
//! labels that it had at the time.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use model::chart::{RETENTION, days};
use model::selector::LABEL_PREFIX;
use model::{Attribute, Attributes, Labels, RunningTime, Selector, WallTime};
use serde::{Deserialize, Serialize};

use super::absence::Absence;
use super::ledger::Sender;
use super::rollout::Touch;
use super::succession::{Predecessor, Rename};
use super::watch::Episode;
use super::{Dimension, Kind, Now, Source, typical_bytes};

pub type GroupId = u32;
pub type SeriesId = u32;

/// Longer than the time between two reports of an agent.
const CARRIER_MEMORY: Duration = Duration::from_secs(150);
/// A key with more values than this names single agents. Further values are left out of groups.
pub const MAX_VALUES: usize = 200;
/// Agents beyond these share the group without labels.
pub const MAX_GROUPS: usize = 2000;
/// The most series of one dimension, and the most sources or exporters of one group. The rest is "other".
pub const MAX_SERIES: usize = 60_000;
pub const MAX_SOURCES: usize = 10_000;
/// Attributes with a dot describe one process, apart from these.
pub const KEPT_ATTRIBUTES: [&str; 4] =
    ["cloud.region", "deployment.environment", "deployment.environment.name", "k8s.cluster.name"];
const MAX_ATTRIBUTES: usize = 16;
const MAX_TAG_BYTES: usize = 128;
/// The time of a series' last count is stored this coarsely, so that a report rarely changes its row.
const SEEN_PRECISION: Duration = days(1);
/// Agents and their senders do not all start at once.
pub(super) const START_PERIOD: Duration = Duration::from_mins(15);

/// What the agents of a group share.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Tags {
    pub labels: Labels,
    pub attributes: BTreeMap<String, String>,
}

/// Whether groups know this key of a selector even if no label has it.
pub fn is_kept(key: &str) -> bool {
    key.starts_with(LABEL_PREFIX) || !key.contains('.') || KEPT_ATTRIBUTES.contains(&key)
}

impl Tags {
    pub fn new(labels: Labels, attributes: &Attributes) -> Self {
        let kept = attributes.iter().filter(|attribute| is_kept(&attribute.key));
        let texts = kept.map(|attribute| (attribute.key.clone(), attribute.value.to_string()));
        let short = texts.filter(|(key, value)| key.len().max(value.len()) <= MAX_TAG_BYTES);
        Self { labels, attributes: short.take(MAX_ATTRIBUTES).collect() }
    }

    pub fn matches(&self, selector: &Selector) -> bool {
        let attribute = |(key, value): (&String, &String)| Attribute::new(key, value.as_str().into());
        let non_identifying = self.attributes.iter().map(attribute).collect();
        selector.matches_labelled(&Attributes { identifying: Vec::new(), non_identifying }, &self.labels)
    }
}

/// The agent that has lately sent the most of a series.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Carrier {
    pub uid: [u8; 16],
    pub host: String,
    per_second: f64,
    #[serde(default)]
    bytes_per_second: f64,
    pub(super) reported_at: RunningTime,
}

impl Carrier {
    /// Its records and its bytes.
    pub(super) fn per_minute(&self) -> [f64; 2] {
        [self.per_second * 60.0, self.bytes_per_second * 60.0]
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Series {
    pub group: GroupId,
    #[serde(with = "crate::shared")]
    pub source: Arc<Source>,
    pub first_seen: WallTime,
    pub(super) seen_at: RunningTime,
    /// The latest measured size of its records.
    pub record_bytes: Option<u32>,
    pub busiest: Carrier,
    /// Its latest silences and floods, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub episodes: Vec<Episode>,
    /// Its latest silences on single hosts, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) absences: Vec<Absence>,
    /// The latest rollouts that changed how it is read or processed, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) touches: Vec<Touch>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) predecessor: Option<Predecessor>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) rename: Option<Rename>,
}

impl Series {
    /// The size that is assumed for a record that was not measured.
    pub fn bytes(&self) -> f64 {
        self.record_bytes.unwrap_or(typical_bytes(self.source.signal)).into()
    }
}

#[derive(Debug, Default)]
struct Group {
    tags: Tags,
    series: HashMap<Arc<Source>, SeriesId>,
    /// The number of series in each dimension.
    sizes: [usize; Dimension::ALL.len()],
}

#[derive(Debug, Default)]
pub struct Catalog {
    groups: BTreeMap<GroupId, Group>,
    group_ids: BTreeMap<Tags, GroupId>,
    /// The values of each label and, apart from those, of each attribute. Agents choose only the attributes.
    values: BTreeMap<(bool, String), BTreeSet<String>>,
    /// By ID. An ID is used again once its frames have expired, which keeps this list and their keys short.
    series: Vec<Option<Series>>,
    free: Vec<SeriesId>,
    sizes: [usize; Dimension::ALL.len()],
    /// What was added, changed or removed since the last flush.
    pub(super) changed_groups: BTreeSet<GroupId>,
    pub(super) changed_series: BTreeSet<SeriesId>,
}

impl Catalog {
    pub(super) fn load(groups: Vec<(GroupId, Tags)>, series: Vec<(SeriesId, Series)>) -> Self {
        let mut catalog = Self::default();
        for (id, tags) in groups {
            catalog.insert_group(id, tags);
        }
        for (id, series) in series {
            catalog.insert_series(id, series);
        }
        let unused = (0..).zip(&catalog.series).filter(|(_, series)| series.is_none());
        catalog.free = unused.map(|(id, _)| id).collect();
        catalog
    }

    fn insert_group(&mut self, id: GroupId, tags: Tags) {
        for (is_label, pairs) in [(true, &tags.labels), (false, &tags.attributes)] {
            for (key, value) in pairs {
                self.values.entry((is_label, key.clone())).or_default().insert(value.clone());
            }
        }
        self.group_ids.insert(tags.clone(), id);
        self.groups.entry(id).or_default().tags = tags;
    }

    fn insert_series(&mut self, id: SeriesId, series: Series) {
        let group = self.groups.entry(series.group).or_default();
        group.series.insert(series.source.clone(), id);
        group.sizes[series.source.dimension() as usize] += 1;
        self.sizes[series.source.dimension() as usize] += 1;
        if self.series.len() <= id as usize {
            self.series.resize(id as usize + 1, None);
        }
        self.series[id as usize] = Some(series);
    }

    /// The group of an agent with these tags, which is created if needed.
    pub(super) fn group_for(&mut self, mut tags: Tags) -> GroupId {
        if let Some(id) = self.group_ids.get(&tags) {
            return *id;
        }
        for (is_label, pairs) in [(true, &mut tags.labels), (false, &mut tags.attributes)] {
            pairs.retain(|key, value| {
                let known = self.values.get(&(is_label, key.clone()));
                known.is_none_or(|known| known.len() < MAX_VALUES || known.contains(value))
            });
        }
        // Attributes go first, so that no agent can take the room that a team's labels need.
        if self.groups.len() >= MAX_GROUPS / 2 && !self.group_ids.contains_key(&tags) {
            tags.attributes.clear();
        }
        if self.groups.len() >= MAX_GROUPS && !self.group_ids.contains_key(&tags) {
            tags.labels.clear();
        }
        if let Some(id) = self.group_ids.get(&tags) {
            return *id;
        }
        let id = self.groups.last_key_value().map_or(0, |(id, _)| id + 1);
        self.insert_group(id, tags);
        self.changed_groups.insert(id);
        id
    }

    /// The series that takes a source's records, which is created if needed. Some were sent from `since` on.
    pub(super) fn series_for(
        &mut self,
        group: GroupId,
        source: &Source,
        since: WallTime,
        now: Now,
    ) -> SeriesId {
        if let Some(id) = self.find(group, source) {
            if let Some(series) = &mut self.series[id as usize]
                && (since < series.first_seen || now.running.since(series.seen_at) > SEEN_PRECISION)
            {
                series.first_seen = series.first_seen.min(since);
                series.seen_at = now.running;
                self.changed_series.insert(id);
            }
            return id;
        }
        let dimension = source.dimension() as usize;
        let in_group = self.groups.get(&group).map_or(0, |group| group.sizes[dimension]);
        let is_full =
            self.sizes[dimension] >= MAX_SERIES || (in_group >= MAX_SOURCES && source.kind != Kind::Host);
        if is_full && *source != source.overflow() {
            return self.series_for(group, &source.overflow(), since, now);
        }
        let id = self.free.pop().unwrap_or(self.series.len() as SeriesId);
        let series = Series {
            group,
            source: Arc::new(source.clone()),
            first_seen: since,
            seen_at: now.running,
            record_bytes: None,
            busiest: Carrier::default(),
            episodes: Vec::new(),
            absences: Vec::new(),
            touches: Vec::new(),
            predecessor: None,
            rename: None,
        };
        self.insert_series(id, series);
        self.changed_series.insert(id);
        id
    }

    /// Notes an agent's rate. Among agents that send about the same, the busiest stays who it is. This is stored only
    /// with other changes, since the next reports tell it again.
    pub(super) fn carried(
        &mut self,
        id: SeriesId,
        sender: &Sender,
        (per_second, record_bytes): (f64, Option<u32>),
        now: RunningTime,
    ) {
        let Some(series) = &mut self.series[id as usize] else { return };
        let bytes_per_second = per_second * record_bytes.map_or(series.bytes(), f64::from);
        let busiest = &mut series.busiest;
        let is_gone = now.since(busiest.reported_at) > CARRIER_MEMORY;
        let is_busiest =
            busiest.uid == sender.uid || is_gone || bytes_per_second > 1.25 * busiest.bytes_per_second;
        if is_busiest {
            let host = sender.host.clone();
            *busiest = Carrier { uid: sender.uid, host, per_second, bytes_per_second, reported_at: now };
        }
        if let Some(bytes) = record_bytes
            && (is_busiest || series.record_bytes.is_none())
        {
            self.set_size(id, bytes);
        }
    }

    /// Samples measure slightly different sizes, and only a clear change is worth a write.
    fn set_size(&mut self, id: SeriesId, bytes: u32) {
        let known = self.get(id).and_then(|series| series.record_bytes);
        if known.is_none_or(|known| known.abs_diff(bytes) > known / 4)
            && let Some(series) = self.change(id)
        {
            series.record_bytes = Some(bytes);
        }
    }

    pub(super) fn find(&self, group: GroupId, source: &Source) -> Option<SeriesId> {
        self.groups.get(&group)?.series.get(source).copied()
    }

    pub fn get(&self, id: SeriesId) -> Option<&Series> {
        self.series.get(id as usize)?.as_ref()
    }

    /// A series that is stored again with the next flush.
    pub(super) fn change(&mut self, id: SeriesId) -> Option<&mut Series> {
        self.changed_series.insert(id);
        self.series.get_mut(id as usize)?.as_mut()
    }

    pub fn all(&self) -> impl Iterator<Item = (SeriesId, &Series)> {
        (0..).zip(&self.series).filter_map(|(id, series)| Some((id, series.as_ref()?)))
    }

    pub(super) fn of_group(&self, group: GroupId) -> impl Iterator<Item = &Series> {
        let ids = self.groups.get(&group).into_iter().flat_map(|group| group.series.values());
        ids.filter_map(|id| self.get(*id))
    }

    pub fn groups(&self) -> impl Iterator<Item = (GroupId, &Tags)> {
        self.groups.iter().map(|(id, group)| (*id, &group.tags))
    }

    pub fn tags(&self, group: GroupId) -> Option<&Tags> {
        Some(&self.groups.get(&group)?.tags)
    }

    /// Whether groups lack some values of this key.
    pub fn is_truncated(&self, key: &str) -> bool {
        let is_full = |is_label| {
            self.values.get(&(is_label, key.to_owned())).is_some_and(|all| all.len() >= MAX_VALUES)
        };
        is_full(true) || is_full(false) || self.groups.len() >= MAX_GROUPS
    }

    /// A series that first sent after this time was seen to start, as a job does. Earlier ones were there when counting
    /// began. Receivers are counted before a restart adds the names, so each kind has its own time.
    pub(super) fn start_of_counting(&self, group: GroupId, is_receiver: bool) -> WallTime {
        let alike = self.of_group(group).filter(|series| {
            series.source.dimension() == Dimension::Sources
                && (series.source.kind == Kind::Receiver) == is_receiver
        });
        alike.map(|series| series.first_seen).min().unwrap_or_default().after(START_PERIOD)
    }

    /// Removes the series whose frames have all expired, and the groups without series.
    pub(super) fn expire(&mut self, now: RunningTime) {
        let is_expired = |series: &mut Series| now.since(series.seen_at) > RETENTION + 2 * SEEN_PRECISION;
        for (id, slot) in (0..).zip(&mut self.series) {
            let Some(series) = slot.take_if(is_expired) else { continue };
            if let Some(group) = self.groups.get_mut(&series.group) {
                group.series.remove(&series.source);
                group.sizes[series.source.dimension() as usize] -= 1;
            }
            self.sizes[series.source.dimension() as usize] -= 1;
            self.free.push(id);
            self.changed_series.insert(id);
        }
        let empty: Vec<_> = self.groups.extract_if(.., |_, group| group.series.is_empty()).collect();
        if empty.is_empty() {
            return;
        }
        self.changed_groups.extend(empty.iter().map(|(id, _)| id));
        self.group_ids.clear();
        self.values.clear();
        for (id, tags) in Vec::from_iter(self.groups().map(|(id, tags)| (id, tags.clone()))) {
            self.insert_group(id, tags);
        }
    }
}
