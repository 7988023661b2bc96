//! Sums stored frames into rows, for the groups that a request may see.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use model::WallTime;
use model::chart::{Tier, days};

use super::catalog::{Carrier, GroupId, Series, SeriesId};
use super::frame::Block;
use super::watch::{EpisodeKind, EpisodeVerdict};
use super::{Dimension, Kind, Ledger, Now, Records, Severity, Source, TIERS, add_records, frame, sum};
use crate::assignment::delivery::Signal;

/// The largest rows get points for a chart.
const CHARTED_ROWS: usize = 10;
/// The most rows that are listed for their episode alone.
const MAX_EXTRA_ROWS: usize = 50;
/// A smaller change from the earlier period is not worth a mention.
const NOTABLE_FACTOR: f64 = 2.0;
const NOTABLE_RECORDS: f64 = 1000.0;

states! {
    /// What a row stands for.
    pub enum By {
        Source = "source",
        /// A source in all of its environments.
        Service = "service",
        Host = "host",
        Severity = "severity",
        Exporter = "exporter",
        /// What each receiver takes in, before the processors.
        Receiver = "receiver",
    }

    pub enum ChangeKind {
        Silent = "silent",
        Flood = "flood",
        New = "new",
        Grew = "grew",
        Fell = "fell",
    }
}

impl By {
    pub const fn dimension(self) -> Dimension {
        match self {
            Self::Source | Self::Service | Self::Severity => Dimension::Sources,
            Self::Host => Dimension::Hosts,
            Self::Exporter => Dimension::Exporters,
            Self::Receiver => Dimension::Inputs,
        }
    }
}

/// A range in whole steps of the tier that suits it.
#[derive(Debug, Clone)]
pub struct Period {
    pub tier: Tier,
    pub range: Range<WallTime>,
}

impl Period {
    pub fn new(since: WallTime, until: WallTime, now: WallTime) -> Self {
        let tier = Tier::for_range(TIERS, since, until, now);
        let end = tier.step_start(WallTime(until.0 - 1).max(since)).after(tier.step);
        Self { tier, range: tier.step_start(since)..end }
    }

    /// The same hours of earlier days, so that a comparison shows no daily rhythm.
    pub fn earlier(&self, now: WallTime) -> Self {
        // The range was extended to whole steps.
        let length = self.range.end.since(self.range.start).saturating_sub(self.tier.step);
        let shift = days(length.as_secs().div_ceil(days(1).as_secs()).max(1));
        Self::new(self.range.start.before(shift), self.range.end.min(now).before(shift), now)
    }

    fn index(&self, start: WallTime) -> usize {
        ((start.0 - self.range.start.0) / self.tier.step_ms()) as usize
    }
}

/// The stored frames of a period.
#[derive(Debug)]
pub struct Frames {
    pub period: Period,
    pub stored: Vec<(WallTime, Vec<u8>)>,
}

#[derive(Debug, Clone)]
pub struct Query {
    pub by: By,
    pub groups: BTreeSet<GroupId>,
    pub signal: Option<Signal>,
    pub name: Option<String>,
    pub limit: usize,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Change {
    pub kind: ChangeKind,
    pub since: Option<WallTime>,
    pub factor: Option<f64>,
    /// A flood's present rate, in bytes.
    pub bytes_per_minute: Option<f64>,
    pub severity: Option<(Severity, u8)>,
    pub rollout: Option<String>,
    pub needs_attention: bool,
}

#[derive(Debug, Clone)]
pub struct Row {
    pub source: Source,
    pub records: Records,
    pub bytes: f64,
    pub is_size_measured: bool,
    pub change: Option<Change>,
    pub busiest: Option<Carrier>,
    /// Bytes a second in each step.
    pub points: Vec<f32>,
}

#[derive(Debug, Clone, Default)]
pub struct Table {
    /// The part of the period since the first count.
    pub counted: Duration,
    pub rows: Vec<Row>,
    pub omitted: usize,
    pub records: u64,
    pub bytes: f64,
    pub points: Vec<Option<f32>>,
    /// Whether some sources are beyond a limit.
    pub has_other: bool,
}

/// One series and severity of a row.
struct Part<'l> {
    id: SeriesId,
    series: &'l Series,
    severities: Range<usize>,
}

/// What one series has in a period.
#[derive(Debug, Clone, Copy, Default)]
struct Total {
    records: Records,
    bytes: f64,
}

impl Part<'_> {
    fn records(&self, totals: &[Total]) -> u64 {
        totals[self.id as usize].records[self.severities.clone()].iter().copied().fold(0, u64::saturating_add)
    }

    /// Sizes are measured for a series, so its severities share its bytes by their records.
    fn bytes(&self, totals: &[Total]) -> f64 {
        let total = &totals[self.id as usize];
        total.bytes * (self.records(totals) as f64 / sum(&total.records).max(1) as f64)
    }
}

/// What the series of a table have in a period.
struct Totals<'f> {
    /// By series ID.
    series: Vec<Total>,
    frames: Vec<ScannedFrame<'f>>,
}

struct ScannedFrame<'f> {
    start: WallTime,
    /// Of all series of the table.
    bytes: f64,
    /// A chart needs few series, and which ones is known only once every frame has been read.
    blocks: Vec<Block<'f>>,
}

impl<'f> Totals<'f> {
    /// `sizes` are the [`assumed_sizes`].
    fn new(frames: &'f Frames, sizes: &[Option<f64>]) -> Self {
        let mut totals = Self { series: vec![Total::default(); sizes.len()], frames: Vec::new() };
        for (start, stored) in &frames.stored {
            let mut frame_bytes = 0.0;
            let blocks = frame::scan(stored, |id, amount| {
                let Some(&Some(size)) = sizes.get(id as usize) else { return };
                let bytes = amount.bytes(size);
                let total = &mut totals.series[id as usize];
                add_records(&mut total.records, &amount.records);
                total.bytes += bytes;
                frame_bytes += bytes;
            });
            totals.frames.push(ScannedFrame { start: *start, bytes: frame_bytes, blocks });
        }
        totals
    }
}

/// The size of an unmeasured record by series ID, for the series of these rows. Every frame needs them all, and the
/// catalog is too large for the CPU's cache.
fn assumed_sizes(rows: &BTreeMap<Source, Vec<Part<'_>>>) -> Vec<Option<f64>> {
    let length = rows.values().flatten().map(|part| part.id as usize + 1).max().unwrap_or(0);
    let mut sizes = vec![None; length];
    for part in rows.values().flatten() {
        sizes[part.id as usize] = Some(part.series.bytes());
    }
    sizes
}

impl Ledger {
    /// `earlier` are the frames of [`Period::earlier`].
    pub fn table(&self, query: &Query, frames: &Frames, earlier: &Frames, now: Now) -> Table {
        let in_groups = || self.catalog.all().filter(|(_, series)| query.groups.contains(&series.group));
        let Some(first_seen) = in_groups().map(|(_, series)| series.first_seen).min() else {
            return Table::default();
        };
        let counted = |period: &Period| {
            period.range.start.max(first_seen)..period.range.end.min(self.counted_until.unwrap_or(now.wall))
        };
        let seconds = |period| counted(period).end.since(counted(period).start).as_secs_f64();
        let parts_by_row = self.parts(query);
        let sizes = assumed_sizes(&parts_by_row);
        let current = Totals::new(frames, &sizes);
        let previous = Totals::new(earlier, &sizes).series;
        // A period that counting covers only in part has other hours of the day.
        let is_comparable = earlier.period.range.start >= first_seen && !earlier.stored.is_empty();
        let scale = seconds(&frames.period) / seconds(&earlier.period).max(1.0);
        let mut table =
            Table { counted: Duration::from_secs_f64(seconds(&frames.period)), ..Table::default() };
        let mut rows = Vec::new();
        for (source, parts) in parts_by_row {
            let mut row = row(source, &parts, &current.series);
            let expected = (
                parts.iter().map(|part| part.records(&previous) as f64).sum::<f64>() * scale,
                parts.iter().map(|part| part.bytes(&previous)).sum::<f64>() * scale,
            );
            let episode = self
                .episode_change(&parts, query.by, now)
                .filter(|it| it.since < Some(frames.period.range.end));
            row.change =
                episode.or_else(|| trend(&row, &parts, is_comparable.then_some(expected), &frames.period));
            if row.bytes > 0.0 || row.change.as_ref().is_some_and(|change| change.needs_attention) {
                table.records = table.records.saturating_add(sum(&row.records));
                table.bytes += row.bytes;
                table.has_other |= row.source == row.source.overflow();
                rows.push((row, parts));
            }
        }
        rows.sort_by(|(one, _), (other, _)| other.bytes.total_cmp(&one.bytes));
        let is_episode = |row: &Row| row.change.as_ref().is_some_and(|change| change.needs_attention);
        let extra =
            (query.limit..rows.len()).filter(|index| is_episode(&rows[*index].0)).take(MAX_EXTRA_ROWS);
        let listed: Vec<_> = (0..query.limit.min(rows.len())).chain(extra).collect();
        let charted = listed.iter().filter(|index| **index < CHARTED_ROWS || is_episode(&rows[**index].0));
        let charted: Vec<_> = charted.copied().collect();
        table.points = chart(&mut rows, &charted, &frames.period, &counted(&frames.period), &current.frames);
        table.omitted = rows.len() - listed.len();
        table.rows = listed.iter().map(|index| rows[*index].0.clone()).collect();
        table
    }

    fn parts(&self, query: &Query) -> BTreeMap<Source, Vec<Part<'_>>> {
        let mut rows = BTreeMap::<_, Vec<_>>::new();
        for (id, series) in self.catalog.all() {
            let source = &*self.catalog.under_present_name(id, series).1.source;
            let has_name = |name: &String| {
                [&source.name, &series.source.name].iter().any(|it| name.eq_ignore_ascii_case(it))
            };
            let is_wanted = source.dimension() == query.by.dimension()
                && query.groups.contains(&series.group)
                && query.signal.is_none_or(|signal| signal == source.signal)
                && query.name.as_ref().is_none_or(has_name);
            if !is_wanted {
                continue;
            }
            let mut add =
                |key, severities| rows.entry(key).or_default().push(Part { id, series, severities });
            match query.by {
                By::Severity if source.signal != Signal::Logs => {}
                By::Severity => {
                    for (index, severity) in Severity::ALL.into_iter().enumerate() {
                        add(Source::new(source.signal, Kind::Severity, severity.as_str()), index..index + 1);
                    }
                }
                By::Service => {
                    add(Source::new(source.signal, source.kind, &source.name), 0..Severity::ALL.len())
                }
                By::Source | By::Host | By::Exporter | By::Receiver => {
                    add(source.clone(), 0..Severity::ALL.len())
                }
            }
        }
        rows
    }

    /// The most serious episode among a row's series.
    fn episode_change(&self, parts: &[Part<'_>], by: By, now: Now) -> Option<Change> {
        let standing =
            parts.iter().filter_map(|part| Some((self.standing(part.id, part.series, now)?, part.series)));
        // A usual pause in one group says little about a source that goes on in another.
        let is_everywhere =
            standing.clone().count() >= parts.iter().filter(|it| it.series.rename.is_none()).count();
        let standing = standing.filter(|((_, verdict), _)| {
            by != By::Severity && (is_everywhere || *verdict != EpisodeVerdict::Usual)
        });
        let ((episode, verdict), series) =
            standing.min_by_key(|((episode, verdict), _)| (*verdict, episode.since))?;
        let is_flood = episode.kind == EpisodeKind::Flood;
        let unit = if episode.is_in_bytes { 1.0 } else { series.bytes() };
        Some(Change {
            kind: if is_flood { ChangeKind::Flood } else { ChangeKind::Silent },
            since: Some(episode.since),
            factor: is_flood.then(|| episode.during / episode.before),
            bytes_per_minute: is_flood.then_some(episode.during * unit),
            severity: episode.severity.filter(|_| is_flood),
            rollout: self.mark(episode.rollout).map(|mark| mark.rollout.title.clone()),
            needs_attention: verdict == EpisodeVerdict::Problem,
        })
    }
}

fn row(source: Source, parts: &[Part<'_>], totals: &[Total]) -> Row {
    let (mut records, mut bytes) = (Records::default(), 0.0);
    for part in parts {
        for index in part.severities.clone() {
            records[index] = records[index].saturating_add(totals[part.id as usize].records[index]);
        }
        bytes += part.bytes(totals);
    }
    let largest = parts.iter().max_by_key(|part| part.records(totals)).map(|part| part.series);
    Row {
        source,
        records,
        bytes,
        is_size_measured: largest.is_some_and(|series| series.record_bytes.is_some()),
        change: None,
        busiest: largest.map(|series| series.busiest.clone()),
        points: Vec::new(),
    }
}

/// How a row compares with the records and the bytes that the earlier period lets one expect.
fn trend(row: &Row, parts: &[Part<'_>], expected: Option<(f64, f64)>, period: &Period) -> Option<Change> {
    let (expected_records, expected_bytes) = expected?;
    let change = |kind, since, factor| Change {
        kind,
        since,
        factor,
        bytes_per_minute: None,
        severity: None,
        rollout: None,
        needs_attention: false,
    };
    let first_seen = parts.iter().map(|part| part.series.known_since()).min()?;
    if first_seen > period.range.start {
        return Some(change(ChangeKind::New, Some(first_seen), None));
    }
    if expected_records.max(sum(&row.records) as f64) < NOTABLE_RECORDS || expected_bytes == 0.0 {
        return None;
    }
    let factor = row.bytes / expected_bytes;
    let kind = if factor > 1.0 { ChangeKind::Grew } else { ChangeKind::Fell };
    (factor >= NOTABLE_FACTOR || factor <= 1.0 / NOTABLE_FACTOR).then(|| change(kind, None, Some(factor)))
}

/// For each severity of a charted series, its row and the size that is assumed for a record.
type Owners = [Option<(usize, f64)>; Severity::ALL.len()];

/// Fills the points of the charted rows, and returns those of all rows together.
fn chart(
    rows: &mut [(Row, Vec<Part<'_>>)],
    charted: &[usize],
    period: &Period,
    counted: &Range<WallTime>,
    frames: &[ScannedFrame<'_>],
) -> Vec<Option<f32>> {
    let mut owners = BTreeMap::<SeriesId, Owners>::new();
    for &index in charted {
        for part in &rows[index].1 {
            let by_severity = owners.entry(part.id).or_insert([None; Severity::ALL.len()]);
            by_severity[part.severities.clone()].fill(Some((index, part.series.bytes())));
        }
    }
    // The reports of the last minute are still arriving.
    let whole = counted.end.before(super::watch::LAG).max(period.range.start);
    let steps =
        period.index(whole) + usize::from(whole.since(period.tier.step_start(whole)) >= super::watch::LAG);
    let steps = if counted.end == period.range.end { period.index(counted.end) } else { steps };
    for index in charted {
        rows[*index].0.points = vec![0.0; steps];
    }
    let mut total = vec![None; steps];
    for ScannedFrame { start, bytes, blocks } in frames {
        if period.index(*start) >= steps {
            continue;
        }
        let covered = start.after(period.tier.step).min(counted.end).since((*start).max(counted.start));
        let (step, seconds) = (period.index(*start), covered.as_secs_f64().max(1.0));
        let wanted = blocks.iter().filter(|block| owners.range(block.ids.clone()).next().is_some());
        for (id, amount) in wanted.flat_map(|block| block.amounts()) {
            let Some(owners) = owners.get(&id) else { continue };
            for (owner, records) in owners.iter().zip(amount.records).filter(|(_, records)| *records > 0) {
                let Some((index, assumed)) = *owner else { continue };
                let rate = amount.bytes(assumed) * records as f64 / sum(&amount.records) as f64 / seconds;
                if let Some(point) = rows[index].0.points.get_mut(step) {
                    *point += rate as f32;
                }
            }
        }
        total[step] = Some((bytes / seconds) as f32).filter(|_| !covered.is_zero());
    }
    total
}
