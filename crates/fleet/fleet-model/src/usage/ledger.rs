//! The leader's state: adds reports to frames, and hands over what has changed as one batch. A report and its receipt
//! are stored together, so after any failure the ledger is loaded again and agents repeat what it lacks.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::time::Duration;

use model::chart::{RETENTION, Tier};
use model::{AssignmentId, RunningTime, WallTime};
use serde::{Deserialize, Serialize};

use super::absence::Hosts;
use super::catalog::{Catalog, GroupId, Series, SeriesId, Tags};
use super::frame::{self, Frame};
use super::loss::{self, CollectorRecord, FlowFrame, History, Shard};
use super::report::{Count, Report, Shortfall, Target, mean_size};
use super::rollout::{Mark, Marks};
use super::succession::Memberships;
use super::watch::{WITNESS_LIFETIME, Watch};
use super::{Dimension, Kind, MINUTES, Now, Severity, Source, TIERS, sum, unclassified};

/// The counts of a longer report are spread over only this time, which bounds the work for one.
const MAX_SPREAD: Duration = Duration::from_hours(24);
/// Beyond this many pending entries, a flush is due.
const MAX_PENDING: usize = 1_000_000;
/// An agent's ID, its last report's, and the running time.
const RECEIPT_BYTES: usize = 32;
/// Beyond this many receipts, the oldest go. An agent that stopped without its acknowledgement may return much later.
const MAX_RECEIPTS: usize = 200_000;

/// The agent that has sent a report.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Sender {
    pub uid: [u8; 16],
    pub host: String,
    pub tags: Tags,
    /// The assignments that apply to it.
    pub assignments: Vec<AssignmentId>,
}

/// A stored part of the ledger, as JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Record {
    Group(Tags),
    Series(Series),
    Rollout(Mark),
    Collector(CollectorRecord),
    Loss(Box<loss::Episode>),
}

/// A record's kind and ID.
pub type RecordKey = (&'static str, u32);

/// What one transaction stores.
#[derive(Debug, Default)]
pub struct Batch {
    /// To be added to the stored frames.
    pub frames: BTreeMap<(Dimension, Tier, WallTime), Frame>,
    pub flows: BTreeMap<(Shard, Tier, WallTime), FlowFrame>,
    /// `None` deletes a record.
    pub records: Vec<(RecordKey, Option<Record>)>,
    /// All receipts, if any has changed.
    pub receipts: Option<Vec<u8>>,
    /// The agents to acknowledge afterwards, each with its report.
    pub acks: BTreeMap<[u8; 16], u64>,
}

impl Batch {
    pub fn is_empty(&self) -> bool {
        self.frames.is_empty() && self.flows.is_empty() && self.records.is_empty() && self.receipts.is_none()
    }
}

/// The targets that one agent cannot scrape.
#[derive(Debug)]
pub(super) struct TargetsDown {
    pub(super) group: GroupId,
    pub(super) reported: Now,
    pub(super) targets: Vec<Target>,
}

#[derive(Debug, Default)]
pub struct Ledger {
    pub catalog: Catalog,
    pub losses: History,
    pub(super) watch: Watch,
    pub(super) marks: Marks,
    pub(super) targets: BTreeMap<[u8; 16], TargetsDown>,
    pub(super) hosts: Hosts,
    pub(super) memberships: Memberships,
    /// What agents cannot measure, each with its group, its host and the time of its report.
    shortfalls: BTreeMap<[u8; 16], (Shortfall, GroupId, String, RunningTime)>,
    /// Each agent's last report, and when it came.
    receipts: HashMap<[u8; 16], (u64, RunningTime)>,
    batch: Batch,
    reported_until: Option<WallTime>,
    /// The end of the latest report that was flushed.
    pub(super) counted_until: Option<WallTime>,
}

impl Ledger {
    /// `minutes` are the stored frames of sources in [`super::watch::WINDOW`].
    pub fn load(
        records: Vec<(u32, Record)>,
        receipts: &[u8],
        minutes: &[(WallTime, Vec<u8>)],
        now: Now,
    ) -> Self {
        let (mut groups, mut series, mut ledger) = (Vec::new(), Vec::new(), Self::default());
        let (mut collectors, mut losses) = (Vec::new(), Vec::new());
        for (id, record) in records {
            match record {
                Record::Group(tags) => groups.push((id, tags)),
                Record::Series(one) => series.push((id, one)),
                Record::Rollout(mark) => drop(ledger.marks.all.insert(id, mark)),
                Record::Collector(collector) => collectors.push((id, collector)),
                Record::Loss(episode) => losses.push((id, *episode)),
            }
        }
        ledger.catalog = Catalog::load(groups, series);
        ledger.losses = History::load(collectors, losses);
        ledger.receipts = receipts.as_chunks::<RECEIPT_BYTES>().0.iter().filter_map(read_receipt).collect();
        ledger.watch.advance(now.wall);
        ledger.watch.loaded_at = now.wall;
        for (minute, stored) in minutes {
            for (id, amount) in frame::amounts(stored) {
                ledger.watch.add(id, *minute, &amount.records, amount.measured_bytes);
            }
        }
        ledger.load_successions(now);
        ledger
    }

    /// Adds a report that arrived at `now`, unless it is a repetition.
    pub fn add(&mut self, sender: &Sender, report: &Report, now: Now) {
        if let Some(id) = report.id {
            let last = self.receipts.get(&sender.uid).map(|(last, _)| *last);
            if let Some(last) = last.filter(|last| last.wrapping_sub(id) < 2) {
                self.batch.acks.insert(sender.uid, last);
                return;
            }
            self.receipts.insert(sender.uid, (id, now.running));
            self.batch.acks.insert(sender.uid, id);
            self.batch.receipts = Some(Vec::new());
        }
        let end = now.wall.before(Duration::from_millis(report.age_ms));
        let start = end.before(Duration::from_millis(report.length_ms).min(MAX_SPREAD));
        let group = self.catalog.group_for(sender.tags.clone());
        if let Some(tags) = self.catalog.tags(group) {
            self.losses.add(sender, (group, tags), &report.flows, start..end, now);
        }
        self.marks.reached(group, sender);
        self.watch.advance(now.wall);
        self.reported_until = self.reported_until.max(Some(end));
        self.follow_labels(sender, group, now);
        let host_counts = host_counts(&sender.host, &report.counts);
        for count in report.counts.iter().chain(&host_counts) {
            let record_bytes = match count.source.kind {
                Kind::Exporter => mean_size(sources(&report.counts, &count.source)),
                _ => count.record_bytes,
            };
            self.add_count((sender, group), count, record_bytes, start..end, now);
        }
        if let Some(touched) = &report.touched {
            self.note_touched(sender, group, touched, end.before(Duration::from_millis(touched.age_ms)));
        }
        for names in &report.renames {
            self.follow_rename(sender, group, names, now);
        }
        if let Some(shortfall) = report.shortfall {
            self.shortfalls.insert(sender.uid, (shortfall, group, sender.host.clone(), now.running));
        } else {
            self.shortfalls.remove(&sender.uid);
        }
        if report.targets_down.is_empty() {
            self.targets.remove(&sender.uid);
        } else {
            let (reported, targets) = (Now { wall: end, ..now }, report.targets_down.clone());
            self.targets.insert(sender.uid, TargetsDown { group, reported, targets });
        }
    }

    fn add_count(
        &mut self,
        (sender, group): (&Sender, GroupId),
        count: &Count,
        record_bytes: Option<u32>,
        span: Range<WallTime>,
        now: Now,
    ) {
        let (idle, reported) = (Duration::from_millis(count.idle_ms), Now { wall: span.end, ..now });
        if count.is_zero() {
            if let Some(id) = self.catalog.find(group, &count.source) {
                self.watch.witness(id, idle, reported);
                self.note_host(id, sender, count, reported);
            }
            return;
        }
        let id = self.catalog.series_for(group, &count.source, span.start, now);
        let per_second = sum(&count.records) as f64 / span.end.since(span.start).as_secs_f64().max(1.0);
        self.catalog.carried(id, sender, (per_second, record_bytes), now.running);
        if count.source.dimension() == Dimension::Sources {
            self.note_host(id, sender, count, reported);
            self.check_rename(id, sender);
        }
        let record_bytes = record_bytes.or(self.catalog.get(id).and_then(|series| series.record_bytes));
        // A source that stopped during a long report has sent nothing in the rest of it.
        let last = if idle > MINUTES.step { span.end.before(idle).max(span.start) } else { span.end };
        self.spread(id, count, record_bytes, span.start..last, now.wall);
    }

    /// The hosts in these groups whose Collectors cannot measure something.
    pub fn hosts_with(&self, shortfall: Shortfall, groups: &BTreeSet<GroupId>) -> Vec<&str> {
        let all =
            self.shortfalls.values().filter(|(own, group, ..)| *own == shortfall && groups.contains(group));
        all.map(|(_, _, host, _)| host.as_str()).collect()
    }

    /// Shares records among the steps that a span overlaps, without losing any to rounding.
    fn spread(
        &mut self,
        id: SeriesId,
        count: &Count,
        record_bytes: Option<u32>,
        span: Range<WallTime>,
        now: WallTime,
    ) {
        let dimension = count.source.dimension();
        let length = (span.end.0 - span.start.0).max(1);
        let until = |at: i64, total: u64| {
            let elapsed = (at - span.start.0).clamp(0, length).unsigned_abs();
            (u128::from(total) * u128::from(elapsed) / u128::from(length.unsigned_abs())) as u64
        };
        for tier in TIERS {
            let mut step = tier.step_start(span.start.max(now.before(tier.retention)));
            while step.0 < span.start.0 + length {
                let frame = self.batch.frames.entry((dimension, tier, step)).or_default();
                let share = |total| match total {
                    0 => 0,
                    _ => until(step.0 + tier.step_ms(), total) - until(step.0, total),
                };
                let shares = count.records.map(share);
                for (severity, records) in Severity::ALL.into_iter().zip(shares) {
                    frame.add(id, severity, records);
                }
                frame.add_size(id, sum(&shares), record_bytes);
                if tier == MINUTES && dimension == Dimension::Sources {
                    let bytes = sum(&shares).saturating_mul(record_bytes.unwrap_or(0).into());
                    self.watch.add(id, step, &shares, bytes);
                }
                step = step.after(tier.step);
            }
        }
    }

    /// Whether the pending counts should not wait for the next regular flush.
    pub fn is_full(&self) -> bool {
        self.batch.frames.values().map(Frame::size).sum::<usize>() + self.losses.pending() > MAX_PENDING
    }

    /// Removes what has expired.
    pub fn expire(&mut self, now: Now) {
        self.catalog.expire(now.running);
        self.losses.expire(now.running);
        self.marks.expire(now);
        self.expire_memberships(now);
        self.shortfalls.retain(|_, (.., at)| now.running.since(*at) < 2 * WITNESS_LIFETIME);
        self.receipts.retain(|_, (_, at)| now.running.since(*at) < RETENTION);
        if self.receipts.len() > MAX_RECEIPTS {
            let mut times: Vec<_> = self.receipts.values().map(|(_, at)| *at).collect();
            let (_, oldest, _) = times.select_nth_unstable(self.receipts.len() - MAX_RECEIPTS);
            self.receipts.retain(|_, (_, at)| at >= oldest);
        }
    }

    /// Takes everything that has changed since the last call.
    pub fn flush(&mut self) -> Batch {
        let mut batch = std::mem::take(&mut self.batch);
        self.counted_until = self.reported_until;
        self.losses.flush(&mut batch);
        if let Some(bytes) = &mut batch.receipts {
            for (uid, (id, at)) in &self.receipts {
                bytes.extend(uid.iter().chain(&id.to_le_bytes()).chain(&at.0.to_le_bytes()));
            }
        }
        for id in std::mem::take(&mut self.catalog.changed_groups) {
            batch.records.push((("group", id), self.catalog.tags(id).cloned().map(Record::Group)));
        }
        for id in std::mem::take(&mut self.catalog.changed_series) {
            batch.records.push((("series", id), self.catalog.get(id).cloned().map(Record::Series)));
        }
        for id in std::mem::take(&mut self.marks.changed) {
            batch.records.push((("rollout", id), self.marks.all.get(&id).cloned().map(Record::Rollout)));
        }
        batch
    }
}

fn read_receipt(bytes: &[u8; RECEIPT_BYTES]) -> Option<([u8; 16], (u64, RunningTime))> {
    let (uid, rest) = bytes.split_first_chunk()?;
    let (id, at) = rest.split_first_chunk()?;
    Some((*uid, (u64::from_le_bytes(*id), RunningTime(i64::from_le_bytes(at.try_into().ok()?)))))
}

/// The counts of a report's sources that have the signal of `like`.
fn sources<'r>(counts: &'r [Count], like: &Source) -> impl Iterator<Item = &'r Count> + use<'r> {
    let signal = like.signal;
    counts.iter().filter(move |it| it.source.signal == signal && it.source.dimension() == Dimension::Sources)
}

fn host_counts(host: &str, counts: &[Count]) -> Vec<Count> {
    let signals: BTreeSet<_> = counts.iter().map(|count| count.source.signal).collect();
    let total = |signal| {
        let source = Source::new(signal, Kind::Host, host);
        let records = sources(counts, &source).map(|count| sum(&count.records)).sum();
        Count {
            record_bytes: mean_size(sources(counts, &source)),
            ..Count::new(source, unclassified(records))
        }
    };
    signals.into_iter().map(total).filter(|count| !count.is_zero()).collect()
}
