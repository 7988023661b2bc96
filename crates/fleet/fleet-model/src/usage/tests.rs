//! Tests of meters and the ledger together, on a virtual clock and with a store in memory.

mod bytes;
mod identity;
mod month;
mod rules;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use model::alert::Rule;
use model::chart::{Tier, days};
use model::condition::Subject;
use model::{AssignmentId, Calendar, RevisionId, RunningTime, WallTime};

use super::catalog::{self, Tags};
use super::meter::{Edit, Meter, Saved};
use super::report::{self, Ack, Count, Report};
use super::rollout::Rollout;
use super::table::{By, Frames, Period, Query, Table};
use super::*;

/// A Monday at midnight.
const MONDAY: WallTime = WallTime(1_799_020_800_000);

fn logs(name: &str) -> Source {
    Source::new(Signal::Logs, Kind::Service, name)
}

fn records(severity: Severity, count: u64) -> Records {
    Severity::ALL.map(|each| if each == severity { count } else { 0 })
}

struct Agent {
    sender: Sender,
    meter: Meter,
}

/// A server with its store, and agents that are always connected.
struct World {
    now: WallTime,
    ledger: Ledger,
    frames: BTreeMap<(Dimension, Tier, WallTime), Vec<u8>>,
    records: BTreeMap<RecordKey, String>,
    receipts: Vec<u8>,
    agents: BTreeMap<u8, Agent>,
    rollouts: Vec<Rollout>,
}

impl World {
    fn new(now: WallTime) -> Self {
        Self {
            now,
            ledger: Ledger::default(),
            frames: BTreeMap::new(),
            records: BTreeMap::new(),
            receipts: Vec::new(),
            agents: BTreeMap::new(),
            rollouts: Vec::new(),
        }
    }

    fn now(&self) -> Now {
        Now { wall: self.now, running: RunningTime(self.now.0) }
    }

    fn join(&mut self, number: u8, env: &str) {
        let tags = Tags { labels: [("env".to_owned(), env.to_owned())].into(), ..Tags::default() };
        let sender = Sender {
            uid: [number; 16],
            host: format!("host-{number}"),
            tags,
            assignments: vec![AssignmentId(1)],
        };
        let mut meter = Meter::new(Saved::new(7), self.now);
        meter.tick(self.now, true);
        self.agents.insert(number, Agent { sender, meter });
    }

    fn meter(&mut self, agent: u8) -> &mut Meter {
        &mut self.agents.get_mut(&agent).unwrap().meter
    }

    fn send(&mut self, agent: u8, name: &str, severity: Severity, count: u64) {
        let now = self.now;
        if count > 0 {
            self.meter(agent).add(logs(name), &records(severity, count), &["otlp"], now);
        }
    }

    /// Lets half a minute pass on the agents.
    fn pass(&mut self) {
        self.now = self.now.after(Duration::from_secs(30));
        self.agents.values_mut().for_each(|agent| agent.meter.tick(self.now, true));
    }

    fn receive(&mut self) {
        let now = self.now();
        self.ledger.observe(self.rollouts.clone(), now);
        for agent in self.agents.values_mut() {
            for report in agent.meter.poll(now.wall) {
                self.ledger.add(&agent.sender, &report.checked(str::to_owned).unwrap(), now);
            }
        }
    }

    fn store(&mut self) -> BTreeMap<[u8; 16], u64> {
        let batch = self.ledger.flush();
        for (key, frame) in batch.frames {
            let stored = self.frames.entry(key).or_default();
            *stored = frame.added_to(stored);
        }
        for (key, record) in batch.records {
            match record {
                Some(record) => self.records.insert(key, serde_json::to_string(&record).unwrap()),
                None => self.records.remove(&key),
            };
        }
        self.receipts = batch.receipts.unwrap_or(std::mem::take(&mut self.receipts));
        batch.acks
    }

    fn read(&self, dimension: Dimension, tier: Tier, range: Range<WallTime>) -> Vec<(WallTime, Vec<u8>)> {
        let keys =
            (dimension, tier, tier.step_start(range.start))..(dimension, tier, range.end.max(range.start));
        self.frames.range(keys).map(|((.., start), stored)| (*start, stored.clone())).collect()
    }

    /// What the server's task does with each tick.
    fn serve(&mut self) {
        self.receive();
        let stops = self.ledger.review(self.now());
        let hours = watch::needed_hours(&stops).into_iter();
        let hours: Vec<_> = hours
            .flat_map(|hour| self.read(Dimension::Sources, HOURS, hour..hour.after(HOURS.step)))
            .collect();
        self.ledger.judge(stops, &hours);
        for (uid, id) in self.store() {
            self.agents
                .get_mut(&uid[0])
                .into_iter()
                .for_each(|agent| agent.meter.acknowledge(Ack { id, interval_ms: 0 }));
        }
        for comparison in self.ledger.comparisons(self.now) {
            let [before, after] = [&comparison.before, &comparison.after]
                .map(|range| self.read(Dimension::Sources, comparison.tier, range.clone()));
            self.ledger.compare(&comparison, [&before, &after]);
        }
    }

    /// Runs for some minutes, in which `traffic` is called twice a minute.
    fn run(&mut self, minutes: u64, mut traffic: impl FnMut(&mut Self)) {
        for _ in 0..2 * minutes {
            self.pass();
            traffic(self);
            self.serve();
        }
    }

    fn restart_server(&mut self) {
        let records =
            self.records.iter().map(|((_, id), body)| (*id, serde_json::from_str(body).unwrap())).collect();
        let minutes = self.read(
            Dimension::Sources,
            MINUTES,
            self.now.before(watch::WINDOW)..self.now.after(MINUTES.step),
        );
        self.ledger = Ledger::load(records, &self.receipts, &minutes, self.now());
        self.agents.values_mut().for_each(|agent| agent.meter.reconnected());
    }

    fn subjects(&self) -> Vec<Subject> {
        self.ledger.subjects(self.now(), &Calendar::default(), |_, _| String::new())
    }

    /// The rule and message of each condition that can raise an alert.
    fn problems(&self) -> Vec<(Rule, String)> {
        self.subjects()
            .iter()
            .flat_map(Subject::problems)
            .map(|problem| (problem.rule, problem.summary))
            .collect()
    }

    fn table(&self, by: By, length: Duration) -> Table {
        let period = Period::new(self.now.before(length), self.now, self.now);
        let frames = |period: Period| Frames {
            stored: self.read(by.dimension(), period.tier, period.range.clone()),
            period,
        };
        let groups = self.ledger.catalog.groups().map(|(id, _)| id).collect();
        let query = Query { by, groups, signal: None, name: None, limit: usize::MAX };
        self.ledger.table(&query, &frames(period.clone()), &frames(period.earlier(self.now)), self.now())
    }

    fn totals(&self, by: By, length: Duration) -> Vec<(String, u64)> {
        self.table(by, length).rows.into_iter().map(|row| (row.source.name, sum(&row.records))).collect()
    }

    /// Starts a rollout that changes the pipeline of all logs on every agent.
    fn start_rollout(&mut self, revision: i64, cuts: &[&str]) {
        let changed = [(Signal::Logs, "otlp".to_owned())].into();
        self.start_rollout_of(&Edit { changed, ..Edit::default() }, revision, cuts);
    }

    fn start_rollout_of(&mut self, edit: &Edit, revision: i64, cuts: &[&str]) {
        self.agents.values_mut().for_each(|agent| agent.meter.edited(edit.clone(), self.now));
        self.rollouts = vec![Rollout {
            is_rolled_back: false,
            assignment: AssignmentId(1),
            revision: RevisionId(revision),
            title: format!("base revision {revision}"),
            started_at: self.now,
            ended_at: None,
            cuts: cuts.iter().map(|cut| (*cut).to_owned()).collect(),
            subjects: Vec::new(),
        }];
    }

    fn end_rollout(&mut self) {
        self.rollouts[0].ended_at = Some(self.now);
    }
}

#[test]
fn every_record_is_counted_once_whatever_fails_in_between() {
    for seed in 0..20 {
        let mut random = fastrand::Rng::with_seed(seed);
        let (mut world, mut sent) = (World::new(MONDAY.after(Duration::from_secs(random.u64(..3600)))), 0);
        world.join(1, "prod");
        for _ in 0..200 {
            world.pass();
            let count = random.u64(1..1000);
            world.send(1, "cart", Severity::Info, count);
            sent += count;
            match random.u8(..10) {
                // The server is away, loses a report, loses an acknowledgement, or never hears of a last report.
                0 => {}
                1 | 2 => {
                    world.receive();
                    random.bool().then(|| world.store());
                    world.restart_server();
                }
                3 => drop(world.agents.get_mut(&1).unwrap().meter.poll(world.now)),
                4 => {
                    let (now, agent) = (world.now(), world.agents.get_mut(&1).unwrap());
                    let (reports, saved) = agent.meter.stop(now.wall);
                    for report in &reports[..random.usize(..=reports.len())] {
                        world.ledger.add(&agent.sender, report, now);
                    }
                    agent.meter =
                        Meter::new(serde_json::from_value(serde_json::json!(saved)).unwrap(), now.wall);
                }
                _ => world.serve(),
            }
        }
        world.run(5, |_| {});
        for length in [Duration::from_hours(3), days(1), days(7), days(30)] {
            assert_eq!(world.totals(By::Source, length), [("cart".to_owned(), sent)], "seed {seed}");
            assert_eq!(world.totals(By::Host, length), [("host-1".to_owned(), sent)], "seed {seed}");
        }
    }
}

#[test]
fn sources_beyond_the_limits_are_other_and_no_record_is_lost() {
    let mut world = World::new(MONDAY);
    world.join(1, "prod");
    world.join(2, "staging");
    let (mut names, mut sent) = (0..u64::MAX, 0);
    world.run(6, |world| {
        for number in names.by_ref().take(report::MAX_SOURCES + 10) {
            world.send(1, &format!("pod-{number}"), Severity::Info, 2);
            sent += 2;
        }
    });
    world.run(1, |world| world.send(2, "cart", Severity::Info, 1));
    let table = world.table(By::Source, days(1));
    assert_eq!((table.records, table.rows[0].source.kind, table.has_other), (sent + 2, Kind::Other, true));
    assert!(table.rows.len() <= catalog::MAX_SOURCES + 2);
    assert!(table.rows.iter().any(|row| row.source.name == "cart"), "another team has its own limit");

    world.now = world.now.after(days(33));
    world.ledger.expire(world.now());
    world.store();
    assert_eq!(world.records, BTreeMap::new());
}

#[test]
fn a_label_that_names_single_agents_splits_no_more_than_the_limit() {
    let mut world = World::new(MONDAY);
    let report = Report { counts: vec![Count::new(logs("cart"), unclassified(1))], ..Report::default() };
    for number in 0..1000 {
        let labels = [("env", "prod".to_owned()), ("node", number.to_string())]
            .map(|(key, value)| (key.to_owned(), value));
        let sender = Sender { tags: Tags { labels: labels.into(), ..Tags::default() }, ..Sender::default() };
        world.ledger.add(&sender, &report, world.now());
    }
    let catalog = &world.ledger.catalog;
    assert_eq!(catalog.groups().count(), catalog::MAX_VALUES + 1);
    assert!(catalog.groups().all(|(_, tags)| tags.labels["env"] == "prod"));
    assert!(catalog.is_truncated("node") && !catalog.is_truncated("env"));
}

#[test]
fn a_report_is_bounded_or_refused() {
    let count =
        |kind, name: &str, records| Count::new(Source::new(Signal::Logs, kind, name), unclassified(records));
    let check =
        |counts| Report { counts, length_ms: u64::MAX, ..Report::default() }.checked(str::to_uppercase);
    let checked = check(vec![count(Kind::File, &"a".repeat(500), 1)]).unwrap();
    assert_eq!(checked.counts[0].source.name, "A".repeat(report::MAX_NAME_CHARS));
    assert_eq!(Duration::from_millis(checked.length_ms), days(30));
    for counts in [
        vec![count(Kind::Host, "other-host", 1)],
        vec![count(Kind::Service, "", 1)],
        vec![count(Kind::Service, "a", u64::MAX)],
        vec![count(Kind::Service, "a", 1); 2000],
    ] {
        assert!(check(counts).is_err());
    }
}
