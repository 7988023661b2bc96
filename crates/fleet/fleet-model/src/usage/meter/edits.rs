//! What a new configuration or build does to a meter's sources: which of them it touches, and which it only names
//! differently. A name shows only in the counts, so a new source is matched with one that has not sent since the edit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::WallTime;

use super::{Known, Meter};
use crate::assignment::delivery::Signal;
use crate::usage::report::{MAX_EXTRAS, MAX_SOURCES, Touched, millis};
use crate::usage::{Dimension, Kind, Source};

/// A source that starts or resumes this soon after an edit may do so because of it.
const AFTERMATH: Duration = Duration::from_mins(2);
/// By then, a source that has kept its name has sent again, if it sends at least once a minute.
const CONFIRMATION: Duration = Duration::from_secs(70);
/// A source without a known period may still be sending after this time.
const MAX_PAUSE: Duration = Duration::from_mins(30);
const RELOAD: Duration = Duration::from_secs(5);
const JITTER: Duration = Duration::from_secs(10);

/// The difference between what a Collector ran and what it runs next.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Edit {
    /// The receivers whose data is read or processed differently, by their old and their new IDs.
    pub changed: BTreeSet<(Signal, String)>,
    /// The new IDs of the receivers that read the same input as before.
    pub renamed: BTreeMap<String, String>,
    /// The receivers that read files, and whether their records may get the name of a service.
    pub file_readers: BTreeMap<String, bool>,
    /// The scrape jobs that are new or have changed.
    pub jobs: BTreeSet<String>,
}

impl Edit {
    /// Those of a pipeline's receivers through which a source can have come.
    fn carriers<'r>(&self, source: &Source, receivers: &'r BTreeSet<String>) -> Vec<&'r String> {
        let fits = |id: &&String| match (source.kind, self.file_readers.get(*id)) {
            (Kind::File, reader) => reader.is_some(),
            (Kind::Service, Some(names_service)) => *names_service,
            _ => true,
        };
        let fitting: Vec<_> = receivers.iter().filter(fits).collect();
        if fitting.is_empty() { receivers.iter().collect() } else { fitting }
    }

    fn touches(&self, source: &Source, receivers: &BTreeSet<String>) -> bool {
        let carriers = self.carriers(source, receivers);
        carriers.into_iter().any(|id| self.changed.contains(&(source.signal, id.clone())))
    }

    fn new_id(&self, id: &str) -> String {
        self.renamed.get(id).map_or(id, String::as_str).to_owned()
    }
}

/// The latest edit.
#[derive(Debug)]
pub(super) struct Applied {
    edit: Edit,
    uptime: Duration,
    at: WallTime,
    /// The touched sources that no report has had yet.
    touched: BTreeSet<Source>,
}

/// A source that may be another one under an earlier or a later name.
struct Candidate {
    source: Source,
    /// Its name without a directory and an extension.
    stem: String,
    /// Its records in its last minute.
    records: u64,
    /// Whether it ended or began with the edit.
    is_at_edit: bool,
}

impl Candidate {
    fn new(source: &Source, known: &Known, is_at_edit: bool) -> Self {
        let mut stem = source.name.as_str();
        if source.kind == Kind::File {
            stem = stem.rsplit('/').next().unwrap_or(stem);
            stem = stem.rsplit_once('.').map_or(stem, |(name, _)| name);
        }
        let records = known.cadence.records_after(known.seen.saturating_sub(CONFIRMATION));
        Self { source: source.clone(), stem: stem.to_lowercase(), records, is_at_edit }
    }

    fn has_same_name(&self, new: &Self) -> bool {
        let (one, other) = (&self.source, &new.source);
        let differ = |one: &str, other: &str| !one.is_empty() && !other.is_empty() && one != other;
        let are_two_paths = one.name.contains('/') && other.name.contains('/') && one.name != other.name;
        let are_elsewhere = are_two_paths || differ(&one.environment, &other.environment);
        self.stem == new.stem && (!are_elsewhere || (self.is_at_edit && new.is_at_edit))
    }

    /// Two files with different names are two files.
    fn may_be_replaced_by(&self, new: &Self) -> bool {
        let are_files = self.source.kind == Kind::File && new.source.kind == Kind::File;
        self.is_at_edit && new.is_at_edit && !are_files
    }

    fn has_similar_name(&self, new: &Self) -> bool {
        self.may_be_replaced_by(new) && (self.stem.contains(&new.stem) || new.stem.contains(&self.stem))
    }

    fn has_similar_rate(&self, new: &Self) -> bool {
        self.may_be_replaced_by(new) && self.records.max(new.records) < 2 * self.records.min(new.records)
    }
}

type Relation = fn(&Candidate, &Candidate) -> bool;

/// Takes out the pairs of an old and a new source that are related only to each other.
fn take_pairs(
    old: &mut Vec<Candidate>,
    new: &mut Vec<Candidate>,
    relation: Relation,
) -> Vec<(Source, Source)> {
    let is_related =
        |old: &Candidate, new: &Candidate| old.source.signal == new.source.signal && relation(old, new);
    let mut pairs = Vec::new();
    for later in &*new {
        let mut related = old.iter().filter(|earlier| is_related(earlier, later));
        if let (Some(earlier), None) = (related.next(), related.next())
            && new.iter().filter(|other| is_related(earlier, other)).count() == 1
        {
            pairs.push((earlier.source.clone(), later.source.clone()));
        }
    }
    old.retain(|candidate| pairs.iter().all(|(earlier, _)| *earlier != candidate.source));
    new.retain(|candidate| pairs.iter().all(|(_, later)| *later != candidate.source));
    pairs
}

impl Meter {
    /// Notes that the Collector starts with another configuration or build.
    pub fn edited(&mut self, edit: Edit, now: WallTime) {
        self.tick(now, self.is_running);
        let (mut touched, mut renamed) = (BTreeSet::new(), Vec::new());
        for (source, known) in self.sources.iter_mut().filter(|(_, known)| !known.receivers.is_empty()) {
            if edit.touches(source, &known.receivers) {
                known.is_unconfirmed = true;
                // An edit is not the cause of a silence that began before it.
                let pause =
                    known.cadence.period(source.signal).map_or(MAX_PAUSE, |period| 2 * period + JITTER);
                if self.uptime.saturating_sub(known.seen) <= pause {
                    touched.insert(source.clone());
                }
            }
            let carriers = edit.carriers(source, &known.receivers);
            known.receivers = carriers.into_iter().map(|id| edit.new_id(id)).collect();
            if source.kind == Kind::Receiver {
                let name = Vec::from_iter(source.name.split(',').map(|id| edit.new_id(id))).join(",");
                if name != source.name {
                    renamed.push((source.clone(), Source { name, ..source.clone() }));
                }
            }
        }
        for (old, new) in renamed {
            self.rename(old, new);
        }
        self.applied = Some(Applied { edit, uptime: self.uptime, at: now, touched });
    }

    /// Whether counts may still be those of the configuration before the edit.
    pub(super) fn is_reloading(&self) -> bool {
        self.applied.as_ref().is_some_and(|applied| self.uptime.saturating_sub(applied.uptime) < RELOAD)
    }

    /// Notes the first records of a source, or its first since an edit.
    pub(super) fn appeared(&mut self, source: &Source) {
        if let Some(applied) = &mut self.applied
            && self.uptime.saturating_sub(applied.uptime) <= AFTERMATH
            && self.sources.get(source).is_some_and(|known| applied.edit.touches(source, &known.receivers))
        {
            applied.touched.insert(source.clone());
        }
    }

    /// Stops expecting a source under its old name.
    fn rename(&mut self, old: Source, new: Source) {
        let Some(earlier) = self.sources.get_mut(&old) else { return };
        let moved = Known { records: Default::default(), ..earlier.clone() };
        earlier.receivers.clear();
        self.sources.entry(new.clone()).or_insert(moved);
        self.renames.push((old, new));
    }

    /// Matches the new sources that have waited long enough.
    pub(super) fn find_renames(&mut self) {
        let edited = self.applied.as_ref().map(|applied| applied.uptime);
        let is_at_edit = |at: Duration| edited.is_some_and(|edited| edited.abs_diff(at) <= AFTERMATH);
        let (mut old, mut new) = (Vec::new(), Vec::new());
        for (source, known) in &mut self.sources {
            if source.dimension() != Dimension::Sources || source.kind == Kind::Other {
                continue;
            }
            if let Some(first) = known.new_since.take_if(|first| *first + CONFIRMATION <= self.uptime) {
                new.push(Candidate::new(source, known, is_at_edit(first)));
            } else if known.is_unconfirmed && !known.receivers.is_empty() {
                old.push(Candidate::new(source, known, is_at_edit(known.seen)));
            }
        }
        old.truncate(MAX_SOURCES);
        new.truncate(MAX_SOURCES);
        let relations: [Relation; 3] =
            [Candidate::has_same_name, Candidate::has_similar_name, Candidate::has_similar_rate];
        for relation in relations {
            for (earlier, later) in take_pairs(&mut old, &mut new, relation) {
                self.rename(earlier, later);
            }
        }
    }

    /// What the next report says about the latest edit.
    pub(super) fn take_touched(&mut self, now: WallTime) -> Option<Touched> {
        let applied = self.applied.as_mut()?;
        let sources: Vec<_> = std::iter::from_fn(|| applied.touched.pop_first()).take(MAX_SOURCES).collect();
        let jobs: Vec<_> = std::mem::take(&mut applied.edit.jobs).into_iter().take(MAX_EXTRAS).collect();
        let has_news = !sources.is_empty() || !jobs.is_empty();
        has_news.then(|| Touched { age_ms: millis(now.since(applied.at)), sources, jobs })
    }
}
