//! Finds a source that has stopped on one of its hosts and goes on elsewhere. The server keeps no counts by source and
//! host, so the host's meter says how steadily it had the source.

use std::collections::BTreeMap;
use std::time::Duration;

use model::WallTime;
use model::chart::days;
use serde::{Deserialize, Serialize};

use super::catalog::{Series, SeriesId};
use super::report::{Count, Run};
use super::watch::{
    BLUR, Episode, EpisodeKind, EpisodeVerdict, FIRST_MINUTES, MIN_SILENCE, MISSED_RECORDS, RHYTHM_DAYS,
    STEADY_TIME, WINDOW, WITNESS_LIFETIME, is_same_time_of_day,
};
use super::{Ledger, MINUTES, Now, Sender, Source};

const MAX_ABSENCES: usize = 16;
/// The total of a source varies by more than a smaller host's part of it.
const MIN_SHARE: f64 = 0.05;
/// A source that has left this many hosts within a week comes and goes, as pods do.
const HABIT: usize = 3;

/// The silence of a source on one host.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Absence {
    pub(super) agent: [u8; 16],
    pub(super) host: String,
    pub(super) episode: Episode,
}

/// A running agent that no longer gets a source which it had steadily.
#[derive(Debug)]
struct IdleHost {
    host: String,
    run: Run,
    last_record: WallTime,
    reported: Now,
}

impl IdleHost {
    fn per_minute(&self) -> f64 {
        self.run.records as f64 * 60_000.0 / self.run.length_ms.max(1) as f64
    }

    fn is_overdue(&self) -> bool {
        let idle = self.reported.wall.since(self.last_record);
        (MIN_SILENCE..WINDOW).contains(&idle)
            && self.per_minute() * idle.as_secs_f64() / 60.0 >= MISSED_RECORDS
    }
}

#[derive(Debug, Default)]
pub(super) struct Hosts {
    idle: BTreeMap<(SeriesId, [u8; 16]), IdleHost>,
    /// When each series last began on a host, and when a report last had it.
    arrivals: BTreeMap<SeriesId, (WallTime, Now)>,
}

impl Hosts {
    /// Whether an agent still runs, and still misses a series.
    pub(super) fn is_missed(&self, id: SeriesId, agent: [u8; 16]) -> bool {
        self.idle.contains_key(&(id, agent))
    }
}

impl Series {
    pub(super) fn open_absence(&self, agent: [u8; 16]) -> Option<usize> {
        self.absences.iter().position(|absence| absence.agent == agent && !absence.episode.is_over)
    }

    /// Makes room by dropping an absence that has ended, or is too old to be found again.
    pub(super) fn add_absence(&mut self, absence: Absence, now: WallTime) {
        let is_settled = |it: &Absence| it.episode.is_over || now.since(it.episode.since) > WINDOW;
        if self.absences.len() == MAX_ABSENCES
            && let Some(index) = self.absences.iter().position(is_settled)
        {
            self.absences.remove(index);
        }
        if self.absences.len() < MAX_ABSENCES {
            self.absences.push(absence);
        }
    }
}

impl Ledger {
    /// Notes what an agent says about a series in a report that ends at `reported`.
    pub(super) fn note_host(&mut self, id: SeriesId, sender: &Sender, count: &Count, reported: Now) {
        let last_record = reported.wall.before(Duration::from_millis(count.idle_ms));
        let length = count.run.map(|run| Duration::from_millis(run.length_ms));
        let open = self.catalog.get(id).and_then(|series| series.open_absence(sender.uid));
        if !count.is_zero() {
            self.hosts.idle.remove(&(id, sender.uid));
            let began = length.map(|length| last_record.before(length)).unwrap_or_default();
            let arrival = self.hosts.arrivals.entry(id).or_default();
            *arrival = (arrival.0.max(began), reported);
            if let Some(index) = open
                && let Some(series) = self.catalog.change(id)
            {
                series.absences[index].episode.is_over = true;
            }
            return;
        }
        let Some(run) = count.run else { return };
        let needed = if run.is_first { MINUTES.step * FIRST_MINUTES as u32 } else { STEADY_TIME };
        let is_news = length >= Some(needed) && reported.wall.since(last_record) < WINDOW;
        if is_news || open.is_some() {
            let idle = IdleHost { host: sender.host.clone(), run, last_record, reported };
            self.hosts.idle.insert((id, sender.uid), idle);
        }
    }

    /// Begins the absences that are due.
    pub(super) fn review_hosts(&mut self, now: Now) {
        let is_fresh = |reported: &Now| now.running.since(reported.running) < WITNESS_LIFETIME;
        self.hosts.idle.retain(|_, idle| is_fresh(&idle.reported));
        self.hosts.arrivals.retain(|_, (_, reported)| is_fresh(reported));
        let mut arrivals = None;
        let mut found = Vec::new();
        for (&(id, agent), idle) in self.hosts.idle.iter().filter(|(_, idle)| idle.is_overdue()) {
            let Some(series) = self.catalog.get(id) else { continue };
            // Only the reports of the other hosts can tell that it has moved there.
            let goes_on = self.hosts.arrivals.contains_key(&id)
                && self.watch.has_records_after(id, idle.last_record.after(2 * BLUR));
            if !goes_on || series.open_absence(agent).is_some() {
                continue;
            }
            let arrivals = arrivals.get_or_insert_with(|| self.latest_arrivals());
            let arrival = arrivals.get(&*series.source).copied().unwrap_or_default();
            let episode = Episode {
                kind: EpisodeKind::Silence,
                since: idle.last_record,
                is_over: false,
                verdict: self.absence_verdict(id, series, idle, arrival),
                before: idle.per_minute(),
                during: 0.0,
                is_in_bytes: false,
                severity: None,
                rollout: self.cause_of_silence(id, series, idle.last_record),
            };
            found.push((id, Absence { agent, host: idle.host.clone(), episode }));
        }
        for (id, absence) in found {
            if let Some(series) = self.catalog.change(id) {
                series.add_absence(absence, now.wall);
            }
        }
    }

    /// When each source last began on a host of any group.
    fn latest_arrivals(&self) -> BTreeMap<&Source, WallTime> {
        let mut all = BTreeMap::new();
        for (id, (began, _)) in &self.hosts.arrivals {
            if let Some(series) = self.catalog.get(*id) {
                let latest = all.entry(&*series.source).or_insert(*began);
                *latest = (*began).max(*latest);
            }
        }
        all
    }

    fn absence_verdict(
        &self,
        id: SeriesId,
        series: &Series,
        idle: &IdleHost,
        arrival: WallTime,
    ) -> EpisodeVerdict {
        let stop = idle.last_record;
        let began = stop.before(Duration::from_millis(idle.run.length_ms));
        // Hosts that started together do not replace each other.
        if arrival > began.after(MINUTES.step) && arrival >= stop.before(MIN_SILENCE) {
            return EpisodeVerdict::Usual;
        }
        let earlier = series.absences.iter().map(|absence| absence.episode.since);
        let earlier: Vec<_> =
            earlier.filter(|at| (WINDOW..days(RHYTHM_DAYS + 1)).contains(&stop.since(*at))).collect();
        if earlier.len() >= HABIT || earlier.iter().any(|at| is_same_time_of_day(*at, stop)) {
            return EpisodeVerdict::Usual;
        }
        // If the other hosts have taken over its traffic, it may have been scaled in, and nothing is missing.
        let [before, after] = self.watch.rates_around(id, series, stop);
        let has_fallen = before - after >= idle.per_minute() / 2.0 && idle.per_minute() >= MIN_SHARE * before;
        if has_fallen { EpisodeVerdict::Problem } else { EpisodeVerdict::Notice }
    }
}
