//! One rollout with default soak times over model Collectors, through the real window, gate and state machine. It
//! starts at second 0.

use std::time::Duration;

use model::time::RunningTime;
use opamp_proto::InstanceUid;

use super::collector::{Collector, Flaw, Outage, Pipeline, Traffic, at};
use crate::assignment::delivery::{Baseline, ChangedComponents, Edit, Expectations, Reading};
use crate::assignment::rollout::{APPLY_TIMEOUT, Doubt, batch_size};
use crate::assignment::strategy::VolumeDrop;
use crate::assignment::tests::assignment;
use crate::assignment::{ApplyStatus, Assignment, Grant, RevisionId, Rollout, Step, Strategy};
use crate::finding::{OnFindings, Review};

/// The seconds between two steps of the rollout. An agent reports APPLIED one step after its release.
const STEP: i64 = 5;
/// A rollout that has not ended by then counts as waiting.
const LAST_SECOND: i64 = 3000;

#[derive(Debug, Clone, Default)]
pub(super) struct Scenario {
    pub(super) seed: u64,
    pub(super) agents: usize,
    pub(super) batch_percent: u8,
    /// For how many seconds the agents have run before the rollout.
    pub(super) history: i64,
    pub(super) before: Vec<Pipeline>,
    /// What the first agent runs instead of `before`.
    pub(super) canary_before: Option<Vec<Pipeline>>,
    pub(super) after: Vec<Pipeline>,
    pub(super) outage: Outage,
    pub(super) accepted_drop: Option<VolumeDrop>,
    /// When the server restarts, which leaves only the assignment and the grants.
    pub(super) server_restart: Option<i64>,
    pub(super) on_findings: OnFindings,
    pub(super) edit: Edit,
    pub(super) changed: ChangedComponents,
    /// The size of every agent's requests once the rollout has started.
    pub(super) load: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum End {
    Done,
    /// Done, with agents that could not be judged.
    NotJudged,
    RolledBack(String),
    Waiting(Option<Doubt>),
}

#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) end: End,
    pub(super) second: i64,
    pub(super) released: usize,
    pub(super) observed_drop: VolumeDrop,
    /// The steps that needed no full scan.
    pub(super) rested: usize,
    pub(super) review: Review,
}

fn uid(index: usize) -> InstanceUid {
    InstanceUid::try_from_slice(&[index as u8 + 1; 16]).unwrap()
}

fn scan(rollout: &mut Rollout, released: &[Collector], unchanged: &[Collector], now: RunningTime) {
    for (index, collector) in released.iter().enumerate() {
        rollout.measure(uid(index), true, collector.window.reading(), now);
    }
    rollout.judge_delivery(|| unchanged.iter().filter_map(|it| it.window.reading().cloned()).collect(), now);
}

struct Fleet<'s> {
    scenario: &'s Scenario,
    collectors: Vec<Collector>,
    assignment: Assignment,
    grants: Vec<Grant>,
    rollout: Rollout,
    /// A copy that rests whenever it can, and the reading of each agent that it was last given.
    resting: Rollout,
    fed: Vec<Option<Reading>>,
    rested: usize,
}

impl Scenario {
    /// Two agents in two stages, with ten minutes of history.
    pub(super) fn new(before: &[Pipeline], after: &[Pipeline]) -> Self {
        let (before, after) = (before.to_vec(), after.to_vec());
        Self { agents: 2, batch_percent: 50, history: 600, before, after, ..Self::default() }
    }

    fn new_rollout(&self) -> Rollout {
        let longest = |seconds: fn(&Pipeline) -> i64| {
            Duration::from_secs(self.after.iter().map(seconds).max().unwrap_or(0) as u64)
        };
        let scrape = longest(|it| if let Traffic::Scraped(interval) = it.traffic { interval } else { 0 });
        let mut rollout = Rollout::new(1, Some(APPLY_TIMEOUT));
        let hold = longest(|it| if it.batch > 1 { it.batch } else { 0 });
        let exporters = |pipelines: &[Pipeline]| -> Vec<_> {
            let is_misconfigured = |flaw| matches!(flaw, Flaw::WrongKey | Flaw::DeadEndpoint);
            pipelines.iter().map(|it| (it.exporter, it.flaw.filter(|flaw| is_misconfigured(*flaw)))).collect()
        };
        let keeps_exporters = exporters(&self.before) == exporters(&self.after);
        rollout.set_expectations(Expectations {
            hold,
            scrape,
            keeps_exporters,
            edit: self.edit,
            reach: self.changed.reach(),
            has_pipelines: true,
        });
        rollout.changed = self.changed.clone();
        rollout
    }

    pub(super) fn run(&self) -> Outcome {
        let start = |index: usize| {
            let pipelines = self.canary_before.as_ref().filter(|_| index == 0).unwrap_or(&self.before);
            Collector::start(pipelines, -self.history - 7 * index as i64, self.seed * 100 + index as u64)
        };
        let assignment = Assignment {
            batch_size: batch_size(self.agents as u64, self.batch_percent),
            rollout_percent: self.batch_percent,
            rollout_strategy: Strategy {
                soak_seconds: Some(60),
                accepted_drop: self.accepted_drop,
                review: Some(Review { on_findings: self.on_findings, ..Review::default() }),
                ..Strategy::default()
            },
            ..assignment(1)
        };
        let collectors = (0..self.agents).map(start).collect();
        let mut fleet = Fleet {
            scenario: self,
            collectors,
            assignment,
            grants: Vec::new(),
            rollout: self.new_rollout(),
            resting: self.new_rollout(),
            fed: vec![None; self.agents],
            rested: 0,
        };
        let mut second = -self.history - 7 * self.agents as i64;
        let end = loop {
            second += 1;
            if let Some(items) = self.load.filter(|_| second > 0) {
                fleet.collectors.iter_mut().for_each(|collector| collector.set_load(items));
            }
            fleet.collectors.iter_mut().for_each(|collector| collector.tick(second, &self.outage));
            if self.server_restart == Some(second) {
                fleet.restart_server(second);
            }
            if second >= 0
                && second % STEP == 0
                && let Some(end) = fleet.step(second)
            {
                break end;
            }
        };
        Outcome {
            end,
            second,
            released: fleet.grants.len(),
            observed_drop: fleet.rollout.observed_drop(),
            rested: fleet.rested,
            review: fleet.assignment.rollout_strategy.review.unwrap(),
        }
    }
}

impl Fleet<'_> {
    fn restart_server(&mut self, second: i64) {
        self.collectors.iter_mut().for_each(|collector| collector.window = Default::default());
        self.rollout = self.scenario.new_rollout();
        for (index, grant) in self.grants.iter().enumerate() {
            self.rollout.release(uid(index), &Grant { at: at(second), ..*grant });
        }
        self.resting = self.rollout.clone();
    }

    /// Feeds the copy as the server does: only new readings while it rests.
    fn step_resting(&mut self, second: i64) {
        let (now, rollout) = (at(second), &mut self.resting);
        let (released, unchanged) = self.collectors.split_at(self.grants.len());
        rollout.configure(&self.assignment);
        for (index, collector) in released.iter().enumerate() {
            rollout.update_status(uid(index), ApplyStatus::Applied, Some(true));
            let reading = collector.window.reading();
            if self.fed[index].as_ref() != reading && rollout.is_resting(now) {
                rollout.measure(uid(index), true, reading, now);
            }
            self.fed[index] = reading.cloned();
        }
        if rollout.is_resting(now) {
            self.rested += 1;
        } else {
            scan(rollout, released, unchanged, now);
            rollout.mark_scanned();
        }
        rollout.waits(now);
    }

    fn step(&mut self, second: i64) -> Option<End> {
        self.step_resting(second);
        let (now, rollout) = (at(second), &mut self.rollout);
        let (released, unchanged) = self.collectors.split_at(self.grants.len());
        rollout.configure(&self.assignment);
        for index in 0..released.len() {
            rollout.update_status(uid(index), ApplyStatus::Applied, Some(true));
        }
        scan(rollout, released, unchanged, now);
        rollout.evaluate(now);
        let outcome = |rollout: &Rollout| (rollout.status(now), rollout.step(now, 1));
        assert_eq!(outcome(&self.resting), outcome(&*rollout), "at second {second} of {:?}", self.scenario);
        let step = rollout.step(now, unchanged.len() as u64);
        if !matches!(step, Step::Wait(_)) {
            self.assignment.rollout_strategy.review = Some(rollout.review());
        }
        match step {
            Step::Stop(fault) => {
                return Some(End::RolledBack(
                    rollout.delivery_fault(fault.agent.unwrap()).unwrap_or(fault.text),
                ));
            }
            Step::Finish if rollout.status(now).coverage.unjudged > 0 => return Some(End::NotJudged),
            Step::Finish => return Some(End::Done),
            _ if second >= LAST_SECOND => return Some(End::Waiting(rollout.status(now).doubt)),
            Step::Release(count) => self.release(count as usize, second),
            Step::Wait(_) | Step::AskApproval => {}
        }
        None
    }

    fn release(&mut self, count: usize, second: i64) {
        self.assignment.batches += 1;
        for (index, collector) in self.collectors.iter_mut().enumerate().skip(self.grants.len()).take(count) {
            let baseline = Baseline::of(&collector.window, at(second)).or(Some(Baseline::blank(at(second))));
            let baseline = baseline.map(|mut it| {
                it.is_compared = self.assignment.batches == 1 || self.scenario.edit.closes_listener;
                it
            });
            let grant =
                Grant { baseline, ..Grant::new(RevisionId(2), self.assignment.batches, true, at(second)) };
            self.rollout.release(uid(index), &grant);
            self.resting.release(uid(index), &grant);
            self.grants.push(grant);
            collector.restart(&self.scenario.after, second);
        }
    }
}
