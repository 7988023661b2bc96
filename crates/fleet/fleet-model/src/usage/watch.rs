//! Finds the sources that stop or flood, from their records and bytes of the last hour by the minute.
//!
//! Missing counts are no evidence, since their agents may be gone. A silence needs a *witness*: an agent that carried
//! the source last, still runs, and reports that it gets nothing. Each silence and flood becomes an [`Episode`] of its
//! series. The earlier episodes and the same hours of earlier days decide whether it is a problem.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::chart::days;
use model::{RunningTime, WallTime};
use serde::{Deserialize, Serialize};

use super::catalog::{Series, SeriesId};
use super::{HOURS, Kind, Ledger, MINUTES, Now, Records, Severity, add_records, frame, sum};

/// The minutes in memory.
const LENGTH: usize = 70;
pub const WINDOW: Duration = Duration::from_mins(LENGTH as u64);
/// A minute's reports have arrived by this time after its end.
pub const LAG: Duration = Duration::from_secs(30);

pub const MIN_SILENCE: Duration = Duration::from_mins(5);
const MAX_SILENCE: Duration = Duration::from_mins(30);
/// The minutes before a silence that show whether the source was steady.
const STEADY_MINUTES: usize = 30;
pub(super) const STEADY_TIME: Duration = Duration::from_mins(STEADY_MINUTES as u64);
/// As many suffice for a source that has sent since counting began.
pub(super) const FIRST_MINUTES: usize = 2;
/// With this many records in every minute, five empty minutes are no chance.
const BUSY_RECORDS: u32 = 5;
/// A source that sends at random must have missed this many records. Chance explains that once in 70 billion times.
pub(super) const MISSED_RECORDS: f64 = 25.0;
/// A witness counts for this long after its report.
pub(super) const WITNESS_LIFETIME: Duration = Duration::from_mins(4);
/// Reports are spread over their time, and an agent's last record may lie this far from the minute that has it.
pub(super) const BLUR: Duration = Duration::from_mins(2);

pub const FLOOD_FACTOR: u32 = 5;
/// A flood has lasted for this many minutes, and reached its rate within `RAMP_MINUTES`.
const FLOOD_MINUTES: usize = 3;
const RAMP_MINUTES: usize = 15;
const BASELINE_MINUTES: usize = 10;
/// Ten records a second. Less costs nobody anything.
const FLOOD_RECORDS: u32 = 600;
/// As many bytes as those records typically have.
const FLOOD_BYTES: u32 = FLOOD_RECORDS * 400;
/// The bytes of a minute are kept in this unit, so that they fit the type of its records.
const BYTE_UNIT: u32 = 64;
/// The last record of a steady source lies this close before the restart that ends it.
const MAX_STEADY_PAUSE: Duration = Duration::from_secs(150);
/// A flood that lasts this long is the source's new rate.
const MAX_FLOOD: Duration = days(7);

/// The days that show a source's rhythm.
pub(super) const RHYTHM_DAYS: u64 = 7;
/// Daylight saving time moves a schedule by an hour.
const SAME_TIME: Duration = Duration::from_mins(70);
/// A young source that stops twice within this time may be an hourly job.
const BRIEF_CYCLE: Duration = Duration::from_mins(70);
const MAX_EPISODES: usize = 32;

stored_states! {
    pub enum EpisodeKind {
        Silence = "silent",
        Flood = "flood",
    }

    pub enum EpisodeVerdict {
        Problem = "problem",
        /// The source is too young to tell.
        Notice = "notice",
        Usual = "usual",
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Episode {
    pub kind: EpisodeKind,
    pub since: WallTime,
    pub is_over: bool,
    pub verdict: EpisodeVerdict,
    /// Records or bytes a minute before it, and in it.
    pub before: f64,
    pub during: f64,
    /// Whether it is a flood of larger records, rather than of more.
    #[serde(default)]
    pub is_in_bytes: bool,
    /// The severity of most log records in a flood or before a silence, with its percentage.
    pub severity: Option<(Severity, u8)>,
    /// The mark of the rollout that touched its source when it began.
    pub rollout: Option<u32>,
}

impl Series {
    pub fn open_episode(&self) -> Option<&Episode> {
        self.episodes.last().filter(|episode| !episode.is_over)
    }

    /// Replaces its open episode, or adds one.
    pub(super) fn add_episode(&mut self, episode: Episode) {
        self.episodes.pop_if(|last| !last.is_over);
        if self.episodes.len() >= MAX_EPISODES {
            self.episodes.remove(0);
        }
        self.episodes.push(episode);
    }

    pub(super) fn is_silent(&self) -> bool {
        self.open_episode().is_some_and(|open| open.kind == EpisodeKind::Silence)
    }

    /// Its episodes of one kind in the days before a time.
    fn precedents(&self, kind: EpisodeKind, at: WallTime) -> impl Iterator<Item = &Episode> {
        self.episodes.iter().filter(move |it| it.kind == kind && at.since(it.since) < days(RHYTHM_DAYS + 1))
    }

    /// Whether it had such an episode at this time of an earlier day.
    fn is_scheduled(&self, kind: EpisodeKind, at: WallTime) -> bool {
        self.precedents(kind, at).any(|earlier| is_same_time_of_day(earlier.since, at))
    }
}

/// Whether one time is that of the other on an earlier day.
pub(super) fn is_same_time_of_day(earlier: WallTime, later: WallTime) -> bool {
    let ago = later.since(earlier) + SAME_TIME;
    ago >= days(1) && ago.as_secs() % days(1).as_secs() <= 2 * SAME_TIME.as_secs()
}

#[derive(Debug, Clone)]
struct Recent {
    /// Oldest first. The last is the current minute.
    minutes: [u32; LENGTH],
    /// Its latest records, halved with each minute that has any.
    severities: Records,
    /// The measured bytes of the same minutes, in [`BYTE_UNIT`].
    bytes: [u32; LENGTH],
    /// When its main agent went on as another series, which then has any flood up to that time.
    released_at: Option<WallTime>,
}

impl Recent {
    const EMPTY: Self = Self {
        minutes: [0; LENGTH],
        severities: [0; Severity::ALL.len()],
        bytes: [0; LENGTH],
        released_at: None,
    };

    /// The minutes in records or bytes, and what one unit of them is.
    fn measure(&self, is_in_bytes: bool) -> (&[u32; LENGTH], f64) {
        if is_in_bytes { (&self.bytes, f64::from(BYTE_UNIT)) } else { (&self.minutes, 1.0) }
    }

    fn has_debug(&self) -> bool {
        self.severities[Severity::Debug as usize] > 0
    }

    fn main_severity(&self) -> Option<(Severity, u8)> {
        let (severity, records) =
            Severity::ALL.into_iter().zip(self.severities).max_by_key(|(_, count)| *count)?;
        let percent = (records as f64 * 100.0 / sum(&self.severities).max(1) as f64).round() as u8;
        (!matches!(severity, Severity::None | Severity::Other) && percent > 50).then_some((severity, percent))
    }
}

#[derive(Debug, Clone, Copy)]
struct Witness {
    last_record: WallTime,
    idle: Duration,
    reported_at: RunningTime,
}

#[derive(Debug, Default)]
pub(super) struct Watch {
    current_minute: WallTime,
    recent: BTreeMap<SeriesId, Recent>,
    witnesses: BTreeMap<SeriesId, Witness>,
    /// The minutes before this time may lack the reports that agents are about to repeat.
    pub(super) loaded_at: WallTime,
}

/// A steady source that has stopped. [`Ledger::judge`] needs some frames of earlier days for it.
#[derive(Debug)]
pub struct Stop {
    series: SeriesId,
    episode: Episode,
}

impl Stop {
    /// For each earlier day, the two whole hours that followed this time.
    fn following_hours(&self) -> impl Iterator<Item = [WallTime; 2]> {
        let next = HOURS.step_start(self.episode.since).after(HOURS.step);
        (1..=RHYTHM_DAYS).map(move |day| [next, next.after(HOURS.step)].map(|hour| hour.before(days(day))))
    }
}

/// The starts of the hourly frames that [`Ledger::judge`] needs.
pub fn needed_hours(stops: &[Stop]) -> BTreeSet<WallTime> {
    stops.iter().flat_map(Stop::following_hours).flatten().collect()
}

impl Watch {
    pub(super) fn advance(&mut self, now: WallTime) {
        let minute = MINUTES.step_start(now);
        // Reports that other servers took arrive a little late.
        if minute <= self.current_minute && self.current_minute.since(minute) <= BLUR {
            return;
        }
        let steps = usize::try_from((minute.0 - self.current_minute.0) / MINUTES.step_ms());
        let steps = steps.unwrap_or(LENGTH).min(LENGTH);
        self.current_minute = minute;
        self.recent.retain(|_, recent| {
            if recent.minutes[LENGTH - 1] > 0 {
                recent.severities = recent.severities.map(|records| records.div_ceil(2));
            }
            for minutes in [&mut recent.minutes, &mut recent.bytes] {
                minutes.copy_within(steps.., 0);
                minutes[LENGTH - steps..].fill(0);
            }
            recent.minutes != [0; LENGTH]
        });
    }

    /// The position of the minute that holds a time; 0 for any earlier one.
    fn index(&self, at: WallTime) -> usize {
        let ago = self.current_minute.since(MINUTES.step_start(at)).as_secs() / 60;
        (LENGTH - 1).saturating_sub(ago as usize)
    }

    fn start_of(&self, index: usize) -> WallTime {
        self.current_minute.before(MINUTES.step * (LENGTH - 1 - index) as u32)
    }

    pub(super) fn add(&mut self, id: SeriesId, minute: WallTime, records: &Records, bytes: u64) {
        if sum(records) == 0 || minute < self.start_of(0) || minute > self.current_minute {
            return;
        }
        let index = self.index(minute);
        let recent = self.recent.entry(id).or_insert(Recent::EMPTY);
        let narrow = |value: u64| u32::try_from(value).unwrap_or(u32::MAX);
        recent.minutes[index] = recent.minutes[index].saturating_add(narrow(sum(records)));
        recent.bytes[index] = recent.bytes[index].saturating_add(narrow(bytes.div_ceil(BYTE_UNIT.into())));
        // Older minutes arrive only after a start or an outage.
        if index + FLOOD_MINUTES >= LENGTH {
            add_records(&mut recent.severities, records);
        }
    }

    /// Gives a series the minutes that its predecessor had up to a time, unless its own have more.
    pub(super) fn inherit(&mut self, old: SeriesId, new: SeriesId, until: WallTime) {
        let Some(earlier) = self.recent.get(&old).cloned() else { return };
        let last = self.index(until);
        let later =
            self.recent.entry(new).or_insert(Recent { severities: earlier.severities, ..Recent::EMPTY });
        for (own, inherited) in [(&mut later.minutes, earlier.minutes), (&mut later.bytes, earlier.bytes)] {
            for (own, inherited) in own.iter_mut().zip(inherited).take(last + 1) {
                *own = inherited.max(*own);
            }
        }
        later.released_at = None;
    }

    /// Forgets the witness of a series whose busiest agent has left it. `at` is set if that agent sent most of it.
    pub(super) fn release(&mut self, id: SeriesId, at: Option<WallTime>) {
        self.witnesses.remove(&id);
        if let Some(recent) = self.recent.get_mut(&id) {
            recent.released_at = at.or(recent.released_at);
        }
    }

    /// The records and the bytes of the last minute whose reports have arrived.
    pub(super) fn last_minute(&self, id: SeriesId, now: WallTime) -> [f64; 2] {
        let index = self.index(now.before(LAG)).saturating_sub(1);
        let recent = self.recent.get(&id).unwrap_or(&Recent::EMPTY);
        [false, true].map(|is_in_bytes| {
            let (minutes, unit) = recent.measure(is_in_bytes);
            f64::from(minutes[index]) * unit
        })
    }

    pub(super) fn has_records_after(&self, id: SeriesId, at: WallTime) -> bool {
        self.minutes(id)[self.index(at)..].iter().any(|records| *records > 0)
    }

    /// The records a minute shortly before a time, and shortly after it.
    pub(super) fn rates_around(&self, id: SeriesId, series: &Series, at: WallTime) -> [f64; 2] {
        let (minutes, index) = (self.minutes(id), self.index(at));
        let before = minutes.get(index.saturating_sub(3).max(self.first_whole(series))..index);
        let after = minutes.get(index + 1..(index + 4).min(LENGTH - 1));
        [before, after].map(|side| mean(side.unwrap_or_default()))
    }

    /// Records that an agent has had nothing from a series for a time. One that lost it earlier than another knows
    /// nothing about it.
    pub(super) fn witness(&mut self, id: SeriesId, idle: Duration, now: Now) {
        let last_record = now.wall.before(idle);
        if self.witnesses.get(&id).is_none_or(|known| known.last_record.before(BLUR) <= last_record) {
            self.witnesses.insert(id, Witness { last_record, idle, reported_at: now.running });
        }
    }

    /// When a series that has fallen silent last sent.
    pub(super) fn last_record(&self, id: SeriesId) -> Option<WallTime> {
        self.witnesses.get(&id).map(|witness| witness.last_record)
    }

    /// Whether an agent that had a series when it stopped still runs.
    pub(super) fn is_witnessed(&self, id: SeriesId, stop: WallTime, now: RunningTime) -> bool {
        self.witnesses.get(&id).is_some_and(|witness| {
            witness.last_record >= stop.before(2 * BLUR) && now.since(witness.reported_at) < WITNESS_LIFETIME
        })
    }

    fn minutes(&self, id: SeriesId) -> &[u32; LENGTH] {
        self.recent.get(&id).map_or(&[0; LENGTH], |recent| &recent.minutes)
    }

    /// The position of a series' first whole minute.
    fn first_whole(&self, series: &Series) -> usize {
        let known_since = series.known_since();
        if known_since < self.start_of(0) { 0 } else { self.index(known_since) + 1 }
    }
}

fn mean(minutes: &[u32]) -> f64 {
    minutes.iter().copied().map(f64::from).sum::<f64>() / minutes.len().max(1) as f64
}

/// How long a source with these minutes must be silent before that is no chance; `None` if it was not steady.
fn patience(minutes: &[u32]) -> Option<Duration> {
    let (usual, last) = (mean(minutes), &minutes[minutes.len().saturating_sub(5)..]);
    let mut sorted = minutes.to_vec();
    sorted.sort_unstable();
    // Traffic that ebbs away, as in the evening, has not stopped.
    if mean(last) < f64::from(sorted[sorted.len() / 2]) / 2.0 || usual == 0.0 {
        return None;
    }
    if sorted[0] >= BUSY_RECORDS {
        return Some(MIN_SILENCE);
    }
    // Random records have a variance as large as their mean. A timer has none, and bursts have more.
    let variance = minutes.iter().map(|records| (f64::from(*records) - usual).powi(2)).sum::<f64>()
        / minutes.len() as f64;
    let needed = Duration::from_secs_f64(60.0 * MISSED_RECORDS * variance / (usual * usual));
    (needed <= MAX_SILENCE).then_some(needed.max(MIN_SILENCE))
}

/// The time between the records of a source that has sent at least three times, at equal intervals of several minutes.
fn timer_period(minutes: &[u32]) -> Option<Duration> {
    // The records of one moment can be spread over two minutes.
    let starts =
        (0..minutes.len()).filter(|index| minutes[*index] > 0 && (*index == 0 || minutes[index - 1] == 0));
    let gaps: Vec<_> = Vec::from_iter(starts).windows(2).map(|pair| pair[1] - pair[0]).collect();
    let (shortest, longest) = (gaps.iter().min()?, gaps.iter().max()?);
    (gaps.len() >= 2 && longest - shortest <= 1).then(|| MINUTES.step * *longest as u32)
}

impl Ledger {
    /// Ends episodes and begins floods. Returns the sources that have stopped, for [`Self::judge`].
    pub fn review(&mut self, now: Now) -> Vec<Stop> {
        self.watch.advance(now.wall);
        self.watch.witnesses.retain(|_, witness| now.running.since(witness.reported_at) < WITNESS_LIFETIME);
        self.targets.retain(|_, down| now.running.since(down.reported.running) < WITNESS_LIFETIME);
        let whole = self.watch.index(now.wall.before(LAG));
        let mut changes = Vec::new();
        let mut stops = Vec::new();
        for (id, series) in self.catalog.all().filter(|(_, series)| series.source.kind != Kind::Other) {
            let stop = self.find_stop(id, series);
            match series.open_episode() {
                Some(open) => changes.extend(self.revise(id, open, stop.is_some(), now).map(|new| (id, new))),
                None if stop.is_some() => {}
                None => changes.extend(self.find_flood(id, series, whole).map(|flood| (id, flood))),
            }
            stops.extend(stop.map(|episode| Stop { series: id, episode }));
        }
        for (id, episode) in changes {
            self.record(id, episode);
        }
        self.review_hosts(now);
        stops
    }

    fn record(&mut self, id: SeriesId, episode: Episode) {
        if let Some(series) = self.catalog.change(id) {
            series.add_episode(episode);
        }
    }

    /// An open episode, if it has ended or its size has changed.
    fn revise(&self, id: SeriesId, open: &Episode, has_stopped: bool, now: Now) -> Option<Episode> {
        let over = Episode { is_over: true, ..open.clone() };
        if open.kind == EpisodeKind::Silence {
            return self.watch.has_records_after(id, open.since.after(2 * BLUR)).then_some(over);
        }
        let recent = self.watch.recent.get(&id).unwrap_or(&Recent::EMPTY);
        let Some(latest) = recent.minutes.iter().rposition(|records| *records > 0) else { return Some(over) };
        // No report is that late, so its agents have left.
        let has_left = now.wall.since(self.watch.start_of(latest).max(self.watch.loaded_at)) > MIN_SILENCE;
        if has_stopped || has_left || now.wall.since(open.since) > MAX_FLOOD {
            return Some(over);
        }
        // The last minute with records may be incomplete, and so may the empty ones after it.
        let whole = latest.min(self.watch.index(now.wall.before(LAG)));
        let (minutes, unit) = recent.measure(open.is_in_bytes);
        let last = &minutes[whole.saturating_sub(FLOOD_MINUTES)..whole];
        let during = f64::from(last.iter().copied().max().unwrap_or(0)) * unit;
        if during < 2.0 * open.before {
            return Some(over);
        }
        (during > 1.5 * open.during || during < open.during / 1.5).then(|| Episode { during, ..open.clone() })
    }

    pub(super) fn is_original(&self, series: &Series) -> bool {
        match series.predecessor {
            Some(predecessor) => predecessor.is_original,
            None => {
                series.first_seen
                    <= self.catalog.start_of_counting(series.group, series.source.kind == Kind::Receiver)
            }
        }
    }

    /// The rollout that can have ended a steady source with this last record.
    pub(super) fn cause_of_silence(
        &self,
        id: SeriesId,
        series: &Series,
        last_record: WallTime,
    ) -> Option<u32> {
        let has_debug = self.watch.recent.get(&id).is_some_and(Recent::has_debug);
        self.marks.cause(series, last_record..last_record.after(MAX_STEADY_PAUSE), has_debug)
    }

    fn find_stop(&self, id: SeriesId, series: &Series) -> Option<Episode> {
        let witness = self.watch.witnesses.get(&id).filter(|witness| witness.idle >= MIN_SILENCE)?;
        if series.is_silent() {
            return None;
        }
        let recent = self.watch.recent.get(&id)?;
        let last = recent.minutes.iter().rposition(|records| *records > 0)?;
        if self.watch.start_of(last) > witness.last_record.after(BLUR) {
            return None;
        }
        let end = self.watch.index(witness.last_record).min(last);
        let first = self.watch.first_whole(series);
        let before = recent.minutes.get(first.max(end.saturating_sub(STEADY_MINUTES))..end)?;
        let mut rollout = self.cause_of_silence(id, series, witness.last_record);
        let is_all = first > 0 && before.len() >= FIRST_MINUTES && self.is_original(series);
        let is_known = before.len() >= STEADY_MINUTES || is_all;
        if !is_known || patience(before).is_none_or(|patience| witness.idle < patience) {
            // A source that sends rarely says little by its silence, unless a rollout came when its next record was due.
            let period = timer_period(&recent.minutes[first.saturating_sub(1)..=last])?;
            let due = witness.last_record.after(period + MINUTES.step);
            rollout = Some(series.touch_in(witness.last_record..due).next()?);
            if witness.idle < period * 5 / 2 {
                return None;
            }
        }
        let rate = mean(&before[before.len().saturating_sub(5)..]).max(mean(before));
        let has_moved = self.gained_elsewhere(series, end) >= rate / 2.0;
        Some(Episode {
            kind: EpisodeKind::Silence,
            since: witness.last_record,
            is_over: false,
            verdict: if has_moved { EpisodeVerdict::Usual } else { EpisodeVerdict::Problem },
            before: rate,
            during: 0.0,
            is_in_bytes: false,
            severity: recent.main_severity(),
            rollout,
        })
    }

    /// By how many records a minute a source's successors have grown since a minute: the same source in other groups,
    /// and new ones whose names begin like its own, or that name its file with or without the directory.
    fn gained_elsewhere(&self, series: &Series, minute: usize) -> f64 {
        let (own, stop) = (&series.source, self.watch.start_of(minute));
        let is_successor = |other: &Series| {
            let is_new = other.first_seen >= stop.before(MIN_SILENCE) && other.source.signal == own.signal;
            let common =
                own.name.chars().zip(other.source.name.chars()).take_while(|(one, other)| one == other);
            let is_similar = 2 * common.count() >= own.name.chars().count()
                || own.name.rsplit('/').next() == other.source.name.rsplit('/').next();
            let is_renamed = is_new && other.source.kind == own.kind && is_similar;
            if other.source == *own { other.group != series.group } else { is_renamed }
        };
        let gain = |id| {
            let minutes = self.watch.minutes(id);
            let after = minutes.get(minute + 2..LENGTH - 1).unwrap_or_default();
            mean(after) - mean(&minutes[minute.saturating_sub(10)..minute.saturating_sub(2)])
        };
        self.catalog.all().filter(|(_, other)| is_successor(other)).map(|(id, _)| gain(id)).sum()
    }

    /// Begins the silences of stopped sources. `hours` are the stored frames of sources at [`needed_hours`].
    pub fn judge(&mut self, stops: Vec<Stop>, hours: &[(WallTime, Vec<u8>)]) {
        let with_predecessor = |ledger: &Self, stop: &Stop| {
            let series = ledger.catalog.get(stop.series);
            [
                stop.series,
                series.and_then(|it| it.recent_predecessor(stop.episode.since)).unwrap_or(stop.series),
            ]
        };
        let stopped: BTreeSet<_> = stops.iter().flat_map(|stop| with_predecessor(self, stop)).collect();
        let mut sent = BTreeSet::new();
        for (hour, stored) in hours {
            sent.extend(
                frame::entries(stored).filter(|(id, ..)| stopped.contains(id)).map(|(id, ..)| (id, *hour)),
            );
        }
        for mut stop in stops {
            if stop.episode.verdict == EpisodeVerdict::Problem
                && let Some(series) = self.catalog.get(stop.series)
            {
                let ids = with_predecessor(self, &stop);
                let has_sent = |hour: &WallTime| ids.iter().any(|id| sent.contains(&(*id, *hour)));
                let known = stop
                    .following_hours()
                    .filter(|[first, _]| first.after(HOURS.step) > series.known_since());
                let days: Vec<_> = known.map(|hours| hours.iter().all(has_sent)).collect();
                stop.episode.verdict = self.verdict(series, stop.episode.since, &days);
            }
            self.record(stop.series, stop.episode);
        }
    }

    /// `days` says for each earlier day of the series, from yesterday on, whether it went on sending at this time.
    fn verdict(&self, series: &Series, since: WallTime, days: &[bool]) -> EpisodeVerdict {
        let has_week = days.len() as u64 == RHYTHM_DAYS;
        let sending = days.iter().filter(|has_sent| **has_sent).count();
        // Five days of seven are a working week.
        let is_off_time = sending * 7 < days.len() * 5 || (has_week && days.last() == Some(&false));
        if is_off_time || series.is_scheduled(EpisodeKind::Silence, since) {
            return EpisodeVerdict::Usual;
        }
        if has_week {
            return EpisodeVerdict::Problem;
        }
        let pauses: Vec<_> = series.precedents(EpisodeKind::Silence, since).collect();
        // Until its first pause, nothing tells a job from a service.
        let is_brief = pauses.last().is_some_and(|last| since.since(last.since) < BRIEF_CYCLE);
        let is_like_job = is_brief
            || pauses.len() > 1
            || pauses.iter().any(|pause| pause.verdict != EpisodeVerdict::Problem);
        if is_like_job || (days.is_empty() && !self.is_original(series)) {
            return EpisodeVerdict::Notice;
        }
        EpisodeVerdict::Problem
    }

    /// `whole` is the position after the last minute whose reports have arrived.
    fn find_flood(&self, id: SeriesId, series: &Series, whole: usize) -> Option<Episode> {
        let recent = self.watch.recent.get(&id)?;
        [false, true]
            .into_iter()
            .find_map(|is_in_bytes| self.find_flood_in(series, recent, whole, is_in_bytes))
    }

    fn find_flood_in(
        &self,
        series: &Series,
        recent: &Recent,
        whole: usize,
        is_in_bytes: bool,
    ) -> Option<Episode> {
        let (minutes, unit) = recent.measure(is_in_bytes);
        let least = if is_in_bytes { FLOOD_BYTES / BYTE_UNIT } else { FLOOD_RECORDS };
        let last = minutes.get(whole.checked_sub(FLOOD_MINUTES)?..whole)?;
        let level = last.iter().copied().min().filter(|level| *level >= least)?;
        // The minute of the first measured size lacks bytes, like those before it.
        let unmeasured = (0..whole).rfind(|index| minutes[*index] == 0 && recent.minutes[*index] > 0);
        let first = self.watch.first_whole(series).max(unmeasured.map_or(0, |index| index + 2));
        let onset = first + minutes.get(first..)?.iter().position(|it| *it > level / FLOOD_FACTOR)?;
        let baseline = &minutes[first..onset];
        // A source that returns, or catches up after an outage, has empty minutes.
        if baseline.len() < FIRST_MINUTES || baseline.contains(&0) || onset + RAMP_MINUTES < whole {
            return None;
        }
        let since = self.watch.start_of(onset);
        if recent.released_at >= Some(since) {
            return None;
        }
        let is_young = since.since(series.known_since()) < days(1) && !self.is_original(series);
        if (is_young && baseline.len() < BASELINE_MINUTES) || self.has_fleet_grown(series, since.before(BLUR))
        {
            return None;
        }
        let is_habit = series.precedents(EpisodeKind::Flood, since).count() >= 3;
        let verdict = match is_habit || series.is_scheduled(EpisodeKind::Flood, since) {
            true => EpisodeVerdict::Usual,
            false if is_young => EpisodeVerdict::Notice,
            false => EpisodeVerdict::Problem,
        };
        Some(Episode {
            kind: EpisodeKind::Flood,
            since,
            is_over: false,
            verdict,
            // The flood may have begun in the last of these minutes.
            before: mean(&baseline[..baseline.len() - 1]) * unit,
            during: f64::from(last.iter().copied().max()?) * unit,
            is_in_bytes,
            severity: recent.main_severity().filter(|_| !is_in_bytes),
            rollout: self.marks.cause(series, since..since.after(MINUTES.step + LAG), recent.has_debug()),
        })
    }

    /// Whether most hosts of a series' group are new, as during a first rollout. They bring more of everything.
    fn has_fleet_grown(&self, series: &Series, since: WallTime) -> bool {
        // Its hosts are new only to this group.
        if series.predecessor.is_some() && series.first_seen > since {
            return false;
        }
        let is_host =
            |other: &&Series| other.source.kind == Kind::Host && other.source.signal == series.source.signal;
        let (new, old): (Vec<_>, Vec<_>) =
            self.catalog.of_group(series.group).filter(is_host).partition(|host| host.first_seen > since);
        new.len() > old.len()
    }
}
