//! The conditions of sources and scrape targets. Each belongs to the labels of its group, as agents' conditions do.

use std::collections::BTreeMap;
use std::time::Duration;

use model::alert::{Owner, Rule};
use model::chart::days;
use model::condition::{Condition, Subject};
use model::selector::{LABEL_PREFIX, MAX_REQUIREMENTS, Predicate, Requirement};
use model::shell::quote;
use model::{Calendar, WallTime};

use opamp_proto::InstanceUid;

use super::absence::Absence;
use super::catalog::{GroupId, Series, SeriesId, Tags};
use super::meter::RETIRED_AFTER;
use super::rollout::Mark;
use super::watch::{Episode, EpisodeKind, EpisodeVerdict};
use super::{Ledger, Now};
use crate::assignment::delivery::Signal;
use crate::condition::summarize;

/// A pod that is replaced fails a scrape or two.
pub const MIN_OUTAGE: Duration = Duration::from_mins(2);
/// The most sources of one group with a condition. When a whole receiver fails, the largest say enough.
const MAX_PER_GROUP: usize = 50;
/// A young source that has stopped was probably a job.
const NOTICE_LIFETIME: Duration = Duration::from_hours(1);

impl Tags {
    /// Such as `env=prod,team=shop`.
    pub(super) fn name(&self) -> String {
        let pairs: BTreeMap<_, _> = self.attributes.iter().chain(&self.labels).collect();
        Vec::from_iter(pairs.iter().map(|(key, value)| format!("{key}={value}"))).join(",")
    }

    pub(super) fn selector(&self) -> String {
        let labels = self.labels.iter().map(|(key, value)| (format!("{LABEL_PREFIX}{key}"), value));
        let all = labels.chain(self.attributes.iter().map(|(key, value)| (key.clone(), value)));
        let requirements =
            all.filter_map(|(key, value)| Requirement::try_new(key, Predicate::Is(value.clone())).ok());
        Vec::from_iter(requirements.take(MAX_REQUIREMENTS).map(|term| term.to_string())).join(",")
    }
}

pub(super) const fn noun(signal: Signal) -> &'static str {
    match signal {
        Signal::Traces => "spans",
        Signal::Metrics => "metric points",
        Signal::Logs => "log records",
        Signal::Profiles => "profile samples",
    }
}

/// Such as `40 a second`.
fn rate(per_minute: f64) -> String {
    if per_minute < 1.0 {
        format!("{:.0} an hour", per_minute * 60.0)
    } else if per_minute < 120.0 {
        format!("{per_minute:.0} a minute")
    } else {
        format!("{:.0} a second", per_minute / 60.0)
    }
}

/// Such as `3.2 GB a day`.
fn volume(bytes_per_minute: f64) -> String {
    match bytes_per_minute * 1440.0 / 1e6 {
        megabytes if megabytes < 1000.0 => format!("{megabytes:.0} MB a day"),
        megabytes => format!("{:.1} GB a day", megabytes / 1000.0),
    }
}

fn preceded_by(mark: Option<&Mark>) -> String {
    mark.map(|mark| format!(" The rollout of {} preceded this.", mark.rollout.title)).unwrap_or_default()
}

/// By target: since when it is down, and its agent.
type DownTargets<'a> = BTreeMap<&'a str, (WallTime, [u8; 16])>;

impl Ledger {
    /// Such as ` on agents with env=prod`, if there are agents with other labels.
    fn place(&self, group: GroupId) -> String {
        let name = self.catalog.tags(group).map(Tags::name).filter(|name| !name.is_empty());
        let name = name.filter(|_| self.catalog.groups().nth(1).is_some());
        name.map(|name| format!(" on agents with {name}")).unwrap_or_default()
    }

    /// A series' open episode with what it amounts to now. `None` for a silence that no running agent confirms.
    pub(super) fn standing<'s>(
        &self,
        id: SeriesId,
        series: &'s Series,
        now: Now,
    ) -> Option<(&'s Episode, EpisodeVerdict)> {
        let episode = series.open_episode()?;
        if episode.kind == EpisodeKind::Flood {
            return Some((episode, episode.verdict));
        }
        if !self.watch.is_witnessed(id, episode.since, now.running) {
            return None;
        }
        Some((episode, self.present_verdict(series, episode, now)?))
    }

    /// What a witnessed silence amounts to now. `None` once its source counts as retired.
    fn present_verdict(&self, series: &Series, silence: &Episode, now: Now) -> Option<EpisodeVerdict> {
        let age = now.wall.since(silence.since);
        let is_intended =
            self.mark(silence.rollout).is_some_and(|mark| mark.intends(&series.source, silence))
                || self.marks.has_undone(series, silence.since);
        let is_stale = silence.verdict == EpisodeVerdict::Notice && age > NOTICE_LIFETIME;
        let verdict = if is_intended || is_stale { EpisodeVerdict::Usual } else { silence.verdict };
        (age <= RETIRED_AFTER).then_some(verdict)
    }

    /// The condition of a source that some of its hosts miss, and since when.
    fn absence_condition(&self, id: SeriesId, series: &Series, now: Now) -> Option<(Condition, WallTime)> {
        // A silence on all hosts has its own condition.
        if series.is_silent() {
            return None;
        }
        let mut standing = Vec::new();
        for Absence { agent, host, episode } in series.absences.iter().filter(|it| !it.episode.is_over) {
            let verdict =
                self.present_verdict(series, episode, now).filter(|it| *it != EpisodeVerdict::Usual);
            if let Some(verdict) = verdict.filter(|_| self.hosts.is_missed(id, *agent)) {
                standing.push((verdict, episode, host.clone()));
            }
        }
        standing.sort_by_key(|(verdict, episode, _)| (*verdict, episode.since));
        let &(verdict, first, _) = standing.first()?;
        let hosts: Vec<_> = standing.iter().map(|(_, _, host)| host.clone()).collect();
        let message = format!(
            "The {} has stopped sending {} on {}, where it sent {}. It still sends on other hosts.{}",
            series.source,
            noun(series.source.signal),
            summarize(&hosts, ", "),
            rate(standing.iter().map(|(_, episode, _)| episode.before).sum()),
            preceded_by(self.mark(first.rollout)),
        );
        let condition = Condition::unmet(Rule::SourceSilent, "silent_on_host", message);
        Some((if verdict == EpisodeVerdict::Notice { condition.notice() } else { condition }, first.since))
    }

    /// The sources and jobs with a condition that is not true. `path` builds the console's address from a source's
    /// name and a selector.
    pub fn subjects(
        &self,
        now: Now,
        calendar: &Calendar,
        path: impl Fn(&str, &str) -> String,
    ) -> Vec<Subject> {
        let subject = |group: GroupId,
                       (title, name): (String, &str),
                       condition: Condition,
                       since: WallTime,
                       own_step: Option<String>| {
            let tags = self.catalog.tags(group).cloned().unwrap_or_default();
            let selector = tags.selector();
            let flag = if selector.is_empty() { String::new() } else { format!(" -l {}", quote(&selector)) };
            let source = if name.starts_with('-') { "--source=" } else { "--source " };
            let step = format!("muster usage {source}{}{flag} --since 1h", quote(name));
            let condition =
                condition.next_step(own_step.unwrap_or(step)).since(calendar.to_running(since, now.running));
            let title = if selector.is_empty() { title } else { format!("{title} on {}", tags.name()) };
            Subject::new(title, Owner::Agents(tags.labels), path(name, &selector), vec![condition])
        };
        let standing =
            self.catalog.all().filter_map(|(id, series)| Some((series, self.standing(id, series, now)?)));
        let mut standing: Vec<_> =
            standing.filter(|(_, (_, verdict))| *verdict != EpisodeVerdict::Usual).collect();
        standing.sort_by_key(|(series, (episode, verdict))| {
            (series.group, *verdict, std::cmp::Reverse(episode.before.max(episode.during) as u64))
        });
        let mut subjects = Vec::new();
        for of_group in standing.chunk_by(|one, other| one.0.group == other.0.group) {
            for (series, (episode, verdict)) in of_group.iter().take(MAX_PER_GROUP) {
                let source = &series.source;
                let title = format!("{} of {source}", source.signal.as_str());
                let condition = self.condition(series, episode, *verdict);
                subjects.push(subject(series.group, (title, &source.name), condition, episode.since, None));
            }
        }
        let mut absent_by_group = BTreeMap::<GroupId, usize>::new();
        for (id, series) in self.catalog.all() {
            let Some((condition, since)) = self.absence_condition(id, series, now) else { continue };
            let (source, listed) = (&series.source, absent_by_group.entry(series.group).or_default());
            *listed += 1;
            if *listed <= MAX_PER_GROUP {
                let title = format!("{} of {source}", source.signal.as_str());
                subjects.push(subject(series.group, (title, &source.name), condition, since, None));
            }
        }
        for ((group, job), targets) in self.jobs_down() {
            let Some((since, agent)) = targets.values().copied().min() else { continue };
            // The receiver logs each failed scrape.
            let step =
                InstanceUid::try_from_slice(&agent).ok().map(|uid| format!("muster agents logs {uid}"));
            let names: Vec<_> = targets.keys().map(|instance| (*instance).to_owned()).collect();
            let message = match &names[..] {
                [instance] => format!("The target {instance} of the job {job} cannot be scraped."),
                _ => format!(
                    "{} targets of the job {job} cannot be scraped: {}.",
                    names.len(),
                    summarize(&names, ", ")
                ),
            };
            let cause = preceded_by(self.mark(self.marks.cause_of_outage(group, job, since)));
            let condition = Condition::unmet(Rule::ScrapeTargetDown, "target_down", message + &cause);
            let count = names.len() as u64;
            subjects.push(Subject {
                count,
                ..subject(group, (format!("job {job}"), job), condition, since, step)
            });
        }
        subjects
    }

    fn condition(&self, series: &Series, episode: &Episode, verdict: EpisodeVerdict) -> Condition {
        let (source, noun) = (&series.source, noun(series.source.signal));
        let place = self.place(series.group);
        let (rule, reason, mut message) = match episode.kind {
            EpisodeKind::Silence => {
                let message = format!(
                    "The {source} has stopped sending {noun}{place}. It sent {}.",
                    rate(episode.before)
                );
                (Rule::SourceSilent, "silent", message)
            }
            EpisodeKind::Flood if episode.is_in_bytes => {
                let (factor, now) = (episode.during / episode.before, volume(episode.during));
                let message = format!(
                    "The {source} sends {factor:.0} times as many bytes of {noun} as before{place}: {now}."
                );
                (Rule::SourceFlooding, "flooding", message)
            }
            EpisodeKind::Flood => {
                let (factor, now) = (episode.during / episode.before, rate(episode.during));
                let severity =
                    episode.severity.map(|(level, percent)| format!(", {percent}% {}", level.as_str()));
                let severity = severity.unwrap_or_default();
                let message = format!(
                    "The {source} sends {factor:.0} times as many {noun} as before{place}: {now}{severity}."
                );
                (Rule::SourceFlooding, "flooding", message)
            }
        };
        message += &preceded_by(self.mark(episode.rollout));
        if verdict == EpisodeVerdict::Notice {
            return Condition::unmet(rule, reason, message + " It is too new to tell whether that is usual.")
                .notice();
        }
        if episode.since.since(series.known_since()) < days(1) {
            message +=
                " Its counts go back less than a day; if it does this daily, that is reported only once.";
        }
        Condition::unmet(rule, reason, message)
    }

    /// For each group and job, the targets that are down.
    fn jobs_down(&self) -> BTreeMap<(GroupId, &str), DownTargets<'_>> {
        let mut jobs = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (agent, down) in &self.targets {
            for target in &down.targets {
                let length = Duration::from_millis(target.down_ms);
                if length >= MIN_OUTAGE {
                    let targets = jobs.entry((down.group, target.job.as_str())).or_default();
                    targets.insert(target.instance.as_str(), (down.reported.wall.before(length), *agent));
                }
            }
        }
        jobs
    }
}
