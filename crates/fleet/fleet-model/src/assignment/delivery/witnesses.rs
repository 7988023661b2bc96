//! What other agents show about a backend or a source of traffic. They only ever excuse a symptom: whether there is one
//! depends on the agent's own past alone.

use std::collections::{HashMap, HashSet};

use model::time::RunningTime;

use super::stream::Stream;
use super::{ComponentError, Reading, Role, Signal, Trial, WAIT_LIMIT};

/// An agent without traffic in this many reports cannot tell whether a backend rejects some.
const RECENT_REPORTS: u32 = 7;
/// A loss is shared if one in this many witnesses has it. A short outage misses those that sent nothing during it.
const SHARED_LOSS: usize = 5;

/// The streams that are compared between agents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Group {
    /// One receiver or exporter of one signal, by its key.
    Stream(u16),
    /// The exporters of one signal, which stand in for one that was renamed.
    Signal(Signal),
    /// All exporters.
    Exporters,
    /// The receivers and exporters of one signal, which fail if they lose items.
    Losses(Signal),
    /// The exporters of one signal, which fail if their backend discards items.
    Discards(Signal),
}

/// What the witnesses say about a backend.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Testimony {
    /// At least half of those that have tried it since the symptom began are failing.
    Outage,
    Working,
    /// None has had anything to send since.
    Undecided,
    NoWitness,
}

/// What one agent says about a group.
#[derive(Debug, Default)]
struct Vote {
    is_failing: bool,
    has_traffic: bool,
    success: Option<RunningTime>,
}

/// One vote per agent.
#[derive(Debug, Default)]
struct Tally {
    failing: usize,
    /// The start of each other agent's last successful interval, sorted.
    successes: Vec<RunningTime>,
    /// Agents whose successes are from before this server first heard of them.
    undated: usize,
}

impl Tally {
    fn working_since(&self, time: RunningTime) -> usize {
        self.successes.len() - self.successes.partition_point(|success| *success < time)
    }
}

#[derive(Debug, Default)]
struct RateSums {
    usual: f64,
    recent: f64,
}

/// The agents that have had a signal lately, and those of them that have lost some of it.
#[derive(Debug, Clone, Copy, Default)]
struct LossVotes {
    active: usize,
    losing: usize,
}

impl LossVotes {
    fn add(&mut self, reading: &Reading, signal: Signal) {
        let streams =
            || reading.streams.iter().filter(|stream| stream.signal == signal && stream.is_watched());
        let is_losing = streams().any(Stream::has_lost_lately);
        let has_traffic = streams().any(|stream| stream.history.trailing_zeros() < RECENT_REPORTS);
        self.active += usize::from(is_losing || has_traffic);
        self.losing += usize::from(is_losing);
    }
}

/// The evidence of an assignment's agents.
#[derive(Debug, Default)]
pub(crate) struct Witnesses {
    unchanged_votes: HashMap<Group, Tally>,
    /// Updated agents vote only on what they have delivered on the revision.
    updated_votes: HashMap<Group, Tally>,
    unchanged: usize,
    silent: usize,
    /// For each stream, the sums of the unchanged agents' usual and recent rates.
    rates: HashMap<u16, RateSums>,
    /// The sources that send much less than usual on some unchanged agent.
    low_sources: HashSet<u32>,
    unchanged_losses: [LossVotes; 4],
    /// Of the updated agents whose loss, if they have one, did not begin with their update.
    updated_losses: [LossVotes; 4],
}

impl Witnesses {
    pub(crate) fn new<'t>(
        unchanged: &[Reading],
        updated: impl Iterator<Item = &'t Trial>,
        now: RunningTime,
    ) -> Self {
        let mut witnesses = Self { unchanged: unchanged.len(), ..Self::default() };
        for reading in unchanged {
            if reading.is_silent(now) {
                witnesses.silent += 1;
            } else {
                witnesses.low_sources.extend(reading.notes.iter().flat_map(|notes| &notes.low_sources));
                add_votes(&mut witnesses.unchanged_votes, reading, now, |_, _| true);
                for signal in Signal::ALL {
                    witnesses.unchanged_losses[signal as usize].add(reading, signal);
                }
                for stream in reading.streams.iter() {
                    let RateSums { usual, recent } = witnesses.rates.entry(stream.key).or_default();
                    *usual += f64::from(stream.rate.usual);
                    *recent += f64::from(stream.rate.recent);
                }
            }
        }
        for trial in updated {
            if let Some(reading) = trial.reading().filter(|reading| !reading.is_silent(now)) {
                add_votes(&mut witnesses.updated_votes, reading, now, |group, stream| {
                    trial.vouches_for(group, stream)
                });
                for signal in Signal::ALL.into_iter().filter(|signal| trial.is_loss_witness(*signal)) {
                    witnesses.updated_losses[signal as usize].add(reading, signal);
                }
            }
        }
        let tallies = witnesses.unchanged_votes.values_mut().chain(witnesses.updated_votes.values_mut());
        tallies.for_each(|tally| tally.successes.sort_unstable());
        witnesses
    }

    fn tallies(&self, group: Group) -> impl Iterator<Item = &Tally> {
        self.unchanged_votes.get(&group).into_iter().chain(self.updated_votes.get(&group))
    }

    /// Whether a backend has worked for others since a time. The first of `groups` that has witnesses decides.
    pub(super) fn testimony(&self, groups: &[Group], since: RunningTime) -> Testimony {
        for group in groups {
            for tally in self.tallies(*group) {
                match (tally.failing, tally.working_since(since)) {
                    (0, 0) => {}
                    (failing, working) if failing >= working => return Testimony::Outage,
                    _ => return Testimony::Working,
                }
            }
            if self
                .tallies(*group)
                .any(|tally| tally.undated > 0 || tally.working_since(since.before(WAIT_LIMIT * 2)) > 0)
            {
                return Testimony::Undecided;
            }
        }
        Testimony::NoWitness
    }

    /// Whether an exporter of any updated agent has had a success on the revision.
    pub(super) fn has_revision_delivered(&self) -> bool {
        self.updated_votes.contains_key(&Group::Exporters)
    }

    /// Whether a stream has had no traffic since a time on at least half of the agents that had any.
    pub(super) fn share_quiet(&self, key: u16, since: RunningTime) -> bool {
        let tally = self.tallies(Group::Stream(key)).next();
        tally.is_some_and(|tally| tally.working_since(since) * 2 <= tally.successes.len())
    }

    /// Whether a stream's rate on the unchanged agents has gone at least half of the way to `factor` times the usual.
    pub(super) fn share_shift(&self, key: u16, factor: f64) -> bool {
        let Some(rates) = self.rates.get(&key) else { return false };
        if factor < 1.0 {
            rates.recent < rates.usual * f64::midpoint(1.0, factor)
        } else {
            rates.recent > rates.usual * factor.sqrt()
        }
    }

    /// Whether others lose items of a signal too. Updated agents count only if no unchanged one has that signal.
    pub(super) fn share_loss(&self, signal: Signal) -> bool {
        let unchanged = self.unchanged_losses[signal as usize];
        let votes = if unchanged.active > 0 { unchanged } else { self.updated_losses[signal as usize] };
        votes.losing > 0 && votes.losing * SHARED_LOSS >= votes.active
    }

    /// Whether a source has also shrunk on an unchanged agent.
    pub(super) fn share_fall(&self, source: u32) -> bool {
        self.low_sources.contains(&source)
    }

    /// Whether at least half of the unchanged agents have stopped reporting.
    pub(super) const fn share_silence(&self) -> bool {
        self.silent > 0 && self.silent * 2 >= self.unchanged
    }
}

/// Adds an agent's vote to each group in which it has a stream that `counts`.
fn add_votes(
    tallies: &mut HashMap<Group, Tally>,
    reading: &Reading,
    now: RunningTime,
    counts: impl Fn(Group, &Stream) -> bool,
) {
    let mut votes: HashMap<Group, Vote> = HashMap::new();
    for stream in reading.streams.iter().filter(|stream| stream.is_present && stream.is_watched()) {
        // An exporter that has had nothing to send for long cannot tell whether an outage has ended.
        let is_failing = stream.failure.is_some_and(|streak| now.since(streak.last.to) < WAIT_LIMIT * 2);
        let groups = [
            (Group::Stream(stream.key), is_failing),
            (Group::Losses(stream.signal), is_failing || (stream.is_lossy && stream.history != 0)),
            (Group::Signal(stream.signal), is_failing),
            (Group::Exporters, is_failing),
            (Group::Discards(stream.signal), reading.discards(stream.signal).any(ComponentError::is_recent)),
        ];
        let relevant = if stream.role == Role::Exporter { &groups[..] } else { &groups[..2] };
        for (group, is_failing) in relevant.iter().filter(|(group, _)| counts(*group, stream)) {
            let vote = votes.entry(*group).or_default();
            vote.is_failing |= is_failing;
            vote.has_traffic |= stream.has_succeeded && stream.history != 0;
            vote.success = vote.success.max(stream.success.map(|span| span.from));
        }
    }
    for (group, vote) in votes {
        if vote.is_failing {
            tallies.entry(group).or_default().failing += 1;
        } else if let Some(success) = vote.success {
            tallies.entry(group).or_default().successes.push(success);
        } else if vote.has_traffic {
            tallies.entry(group).or_default().undated += 1;
        }
    }
}
