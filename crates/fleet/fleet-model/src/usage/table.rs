//! Sums stored frames into rows, for the groups that a request may see.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use model::WallTime;
use model::chart::{Tier, days};

use super::catalog::{Carrier, GroupId, Series, SeriesId};
use super::watch::{EpisodeKind, EpisodeVerdict};
use super::{Dimension, Kind, Ledger, Now, Records, Severity, Source, TIERS, frame, sum};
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
    /// A flood's present rate, in estimated bytes.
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

/// Records by series ID.
fn totals(frames: &Frames, length: usize) -> Vec<Records> {
    let mut totals = vec![Records::default(); length];
    for (id, severity, records) in frames.stored.iter().flat_map(|(_, stored)| frame::entries(stored)) {
        if let Some(total) = totals.get_mut(id as usize) {
            total[severity as usize] = total[severity as usize].saturating_add(records);
        }
    }
    totals
}

impl Part<'_> {
    fn records(&self, totals: &[Records]) -> u64 {
        totals[self.id as usize][self.severities.clone()].iter().copied().fold(0, u64::saturating_add)
    }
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
        let length = self.catalog.all().last().map_or(0, |(id, _)| id as usize + 1);
        let (current, previous) = (totals(frames, length), totals(earlier, length));
        // A period that counting covers only in part has other hours of the day.
        let is_comparable = earlier.period.range.start >= first_seen && !earlier.stored.is_empty();
        let scale = seconds(&frames.period) / seconds(&earlier.period).max(1.0);
        let mut table =
            Table { counted: Duration::from_secs_f64(seconds(&frames.period)), ..Table::default() };
        let mut rows = Vec::new();
        for (source, parts) in self.parts(query) {
            let mut row = row(source, &parts, &current);
            let expected = parts.iter().map(|part| part.records(&previous) as f64).sum::<f64>() * scale;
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
        table.points = chart(&mut rows, &charted, frames, &counted(&frames.period), length);
        table.omitted = rows.len() - listed.len();
        table.rows = listed.iter().map(|index| rows[*index].0.clone()).collect();
        table
    }

    fn parts(&self, query: &Query) -> BTreeMap<Source, Vec<Part<'_>>> {
        let mut rows = BTreeMap::<_, Vec<_>>::new();
        for (id, series) in self.catalog.all() {
            let source = &*series.source;
            let is_wanted = source.dimension() == query.by.dimension()
                && query.groups.contains(&series.group)
                && query.signal.is_none_or(|signal| signal == source.signal)
                && query.name.as_ref().is_none_or(|name| name.eq_ignore_ascii_case(&source.name));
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
                By::Source | By::Host | By::Exporter => add(source.clone(), 0..Severity::ALL.len()),
            }
        }
        rows
    }

    /// The most serious episode among a row's series.
    fn episode_change(&self, parts: &[Part<'_>], by: By, now: Now) -> Option<Change> {
        let standing =
            parts.iter().filter_map(|part| Some((self.standing(part.id, part.series, now)?, part.series)));
        // A usual pause in one group says little about a source that goes on in another.
        let is_everywhere = standing.clone().count() == parts.len();
        let standing = standing.filter(|((_, verdict), _)| {
            by != By::Severity && (is_everywhere || *verdict != EpisodeVerdict::Usual)
        });
        let ((episode, verdict), series) =
            standing.min_by_key(|((episode, verdict), _)| (*verdict, episode.since))?;
        let is_flood = episode.kind == EpisodeKind::Flood;
        Some(Change {
            kind: if is_flood { ChangeKind::Flood } else { ChangeKind::Silent },
            since: Some(episode.since),
            factor: is_flood.then(|| episode.during / episode.before),
            bytes_per_minute: is_flood.then(|| episode.during * series.bytes()),
            severity: episode.severity.filter(|_| is_flood),
            rollout: self.mark(episode.rollout).map(|mark| mark.rollout.title.clone()),
            needs_attention: verdict == EpisodeVerdict::Problem,
        })
    }
}

fn row(source: Source, parts: &[Part<'_>], totals: &[Records]) -> Row {
    let (mut records, mut bytes) = (Records::default(), 0.0);
    for part in parts {
        for index in part.severities.clone() {
            records[index] = records[index].saturating_add(totals[part.id as usize][index]);
        }
        bytes += part.records(totals) as f64 * part.series.bytes();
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

/// How a row compares with the records that the earlier period lets one expect.
fn trend(row: &Row, parts: &[Part<'_>], expected: Option<f64>, period: &Period) -> Option<Change> {
    let (records, expected) = (sum(&row.records) as f64, expected?);
    let change = |kind, since, factor| Change {
        kind,
        since,
        factor,
        bytes_per_minute: None,
        severity: None,
        rollout: None,
        needs_attention: false,
    };
    let first_seen = parts.iter().map(|part| part.series.first_seen).min()?;
    if first_seen > period.range.start {
        return Some(change(ChangeKind::New, Some(first_seen), None));
    }
    if records.max(expected) < NOTABLE_RECORDS || expected == 0.0 {
        return None;
    }
    let factor = records / expected;
    let kind = if factor > 1.0 { ChangeKind::Grew } else { ChangeKind::Fell };
    (factor >= NOTABLE_FACTOR || factor <= 1.0 / NOTABLE_FACTOR).then(|| change(kind, None, Some(factor)))
}

/// Fills the points of the charted rows, and returns those of all rows together.
fn chart(
    rows: &mut [(Row, Vec<Part<'_>>)],
    charted: &[usize],
    frames: &Frames,
    counted: &Range<WallTime>,
    length: usize,
) -> Vec<Option<f32>> {
    let period = &frames.period;
    // For each series and severity, its row and the size of a record.
    let mut owners = vec![[None; Severity::ALL.len()]; length];
    for (index, (_, parts)) in rows.iter().enumerate() {
        for part in parts {
            owners[part.id as usize][part.severities.clone()].fill(Some((index, part.series.bytes())));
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
    for (start, stored) in frames.stored.iter().filter(|(start, _)| period.index(*start) < steps) {
        let covered = start.after(period.tier.step).min(counted.end).since((*start).max(counted.start));
        let (step, seconds) = (period.index(*start), covered.as_secs_f64().max(1.0));
        let mut all = 0.0;
        for (id, severity, records) in frame::entries(stored) {
            let Some((index, bytes)) = owners.get(id as usize).and_then(|owner| owner[severity as usize])
            else {
                continue;
            };
            let rate = records as f64 * bytes / seconds;
            all += rate;
            if let Some(point) = rows[index].0.points.get_mut(step) {
                *point += rate as f32;
            }
        }
        total[step] = Some(all as f32).filter(|_| !covered.is_zero());
    }
    total
}
