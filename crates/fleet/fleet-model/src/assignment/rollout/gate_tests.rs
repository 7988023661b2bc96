//! Stages, gates and budgets: whole rollouts over a simulated fleet, on a virtual clock that ticks once a second.

use std::collections::BTreeMap;

use proptest::prelude::{ProptestConfig, prop, prop_assert, prop_assert_eq, proptest};

use super::super::delivery::{Baseline, Counts, Report, Role, Signal, Window};
use super::super::strategy::{Approval, Budget};
use super::super::tests::assignment;
use super::super::{ApplyStatus, ApprovalState, Assignment, Grant, RevisionId, Strategy};
use super::tests::uid;
use super::*;

/// How the revision breaks an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FailureMode {
    Fails,
    Unhealthy,
    /// Unhealthy for one second.
    Flaps,
    RestartsEvery(i64),
    Disconnects,
    LosesComponent,
    StopsDelivering,
}

#[derive(Debug, Clone, Copy)]
struct Agent {
    was_healthy: bool,
    /// The failure, and its delay in seconds after the release.
    failure: Option<(FailureMode, i64)>,
}

const HEALTHY: Agent = Agent { was_healthy: true, failure: None };

const fn failing(failure: FailureMode, after: i64) -> Agent {
    Agent { was_healthy: true, failure: Some((failure, after)) }
}

/// The rollout task and what it stores.
struct Simulation {
    agents: Vec<Agent>,
    assignment: Assignment,
    grants: BTreeMap<u64, Grant>,
    rollout: Rollout,
    windows: BTreeMap<u64, Window>,
    second: i64,
    /// The second and size of each stage.
    stages: Vec<(i64, u64)>,
}

/// Records the report of an agent that has accepted ten records a second since a minute before the rollout.
fn record(window: &mut Window, second: i64, stopped_at: Option<i64>) {
    let uptime = |second: i64| (second + 60) as u64;
    let accepted = Counts { accepted: 10 * uptime(second), ..Counts::default() };
    let sent = Counts { sent: 10 * uptime(stopped_at.unwrap_or(second)), ..Counts::default() };
    let series = [(Role::Receiver, accepted), (Role::Exporter, sent)];
    let series = series.map(|(role, counts)| ((role, "otlp".into(), Signal::Logs), counts)).into();
    let report = Report { start: 0, time: uptime(second) * 1_000_000_000, is_delta: false, series };
    window.record(report, RunningTime(second * 1000));
}

impl Simulation {
    fn new(agents: Vec<Agent>, percent: u8, strategy: Strategy) -> Self {
        let batch_size = batch_size(agents.len() as u64, percent);
        let assignment =
            Assignment { batch_size, rollout_percent: percent, rollout_strategy: strategy, ..assignment(1) };
        let rollout = Rollout::new(batch_size, Some(APPLY_TIMEOUT));
        Self {
            agents,
            assignment,
            grants: BTreeMap::new(),
            rollout,
            windows: BTreeMap::new(),
            second: 0,
            stages: Vec::new(),
        }
    }

    fn now(&self) -> RunningTime {
        RunningTime(self.second * 1000)
    }

    /// A server crash: only the assignment and the grants are left.
    fn restart(&mut self) {
        self.rollout = Rollout::new(self.assignment.batch_size, Some(APPLY_TIMEOUT));
        self.grants.iter().for_each(|(number, grant)| self.rollout.release(uid(*number), grant));
    }

    fn report(&mut self, number: u64, granted: i64) {
        let (agent, now, uid) = (self.agents[number as usize], self.now(), uid(number));
        let failure = agent
            .failure
            .map(|(failure, after)| (failure, self.second - granted - after))
            .filter(|(_, age)| *age >= 0);
        let has_failure = |expected| failure.is_some_and(|(failure, _)| failure == expected);
        let healthy = agent.was_healthy
            && !has_failure(FailureMode::Unhealthy)
            && failure != Some((FailureMode::Flaps, 0));
        self.rollout.update_status(
            uid,
            if has_failure(FailureMode::Fails) { ApplyStatus::Failed } else { ApplyStatus::Applied },
            Some(healthy),
        );
        self.rollout.update_presence(uid, !has_failure(FailureMode::Disconnects), None, now);
        let restarts =
            if let Some((FailureMode::RestartsEvery(period), age)) = failure { 1 + age / period } else { 0 };
        self.rollout.observe(uid, Incarnation { started: 1 + restarts as u64, session: 1 }, now);
        if !has_failure(FailureMode::Disconnects) {
            self.rollout.check_components(
                uid,
                Some(1 | (u64::from(has_failure(FailureMode::LosesComponent)) * 2)),
                now,
            );
            let stopped_at = failure
                .filter(|_| has_failure(FailureMode::StopsDelivering))
                .map(|(_, age)| self.second - age);
            let window = self.windows.entry(number).or_default();
            record(window, self.second, stopped_at);
            self.rollout.measure(uid, true, window.reading(), now);
        }
    }

    fn tick(&mut self) -> Step {
        self.second += 1;
        let (now, released) = (self.now(), self.grants.len() as u64);
        self.rollout.configure(&self.assignment);
        (0..released).for_each(|number| self.report(number, self.grants[&number].at.0 / 1000));
        self.rollout.judge_delivery(Vec::new, now);
        let failed = self.rollout.evaluate(now);
        let step = self.rollout.step(now, self.agents.len() as u64 - released);
        for (number, grant) in &mut self.grants {
            if let Some((uid, kind)) = failed.iter().find(|(failed, _)| *failed == uid(*number)) {
                grant.failure = Some(*kind);
                self.rollout.record(*uid, *kind);
            }
        }
        match step {
            Step::AskApproval => self.assignment.approval = ApprovalState::Pending,
            Step::Release(size) => {
                self.assignment.batches += 1;
                self.assignment.approval = ApprovalState::NotRequested;
                self.stages.push((self.second, size));
                for number in released..released + size {
                    let grant = Grant::new(
                        RevisionId(2),
                        self.assignment.batches,
                        self.agents[number as usize].was_healthy,
                        now,
                    );
                    let window = self.windows.entry(number).or_default();
                    (self.second - 5..=self.second).for_each(|second| record(window, second, None));
                    let grant =
                        Grant { baseline: Baseline::with_components(Baseline::of(window, now), 1), ..grant };
                    self.rollout.release(uid(number), &grant);
                    self.grants.insert(number, grant);
                }
            }
            _ => {}
        }
        step
    }

    /// Runs until the rollout ends or needs an operator, for at most `seconds`.
    fn run(&mut self, seconds: i64) -> Option<Step> {
        (0..seconds).map(|_| self.tick()).find(|step| !matches!(step, Step::Wait(_) | Step::Release(_)))
    }

    fn run_until_fault(&mut self) -> FaultKind {
        match self.run(3600) {
            Some(Step::Stop(fault)) => fault.kind,
            other => panic!("{other:?} after {:?}", self.stages),
        }
    }
}

fn budget(budget: Budget) -> Strategy {
    Strategy { failure_budget: Some(budget), ..Strategy::default() }
}

#[test]
fn first_stage_soaks_60s_and_later_stages_15s() {
    let mut sim =
        Simulation::new(vec![HEALTHY; 20], 10, Strategy { stages: Some(vec![5, 25]), ..Strategy::default() });
    assert_eq!(sim.run(3600), Some(Step::Finish));
    assert_eq!((&sim.stages[..], sim.second), (&[(1, 1), (62, 4), (78, 15)][..], 94));
}

#[test]
fn each_late_failure_stops_the_first_stage() {
    for (failure, after, kind) in [
        (FailureMode::Fails, 55, FaultKind::Failed),
        (FailureMode::Unhealthy, 5, FaultKind::HealthLost),
        (FailureMode::LosesComponent, 59, FaultKind::HealthLost),
        (FailureMode::Flaps, 59, FaultKind::HealthLost),
        (FailureMode::RestartsEvery(50), 50, FaultKind::RestartLoop),
        (FailureMode::Disconnects, 59, FaultKind::Disconnected),
        (FailureMode::StopsDelivering, 0, FaultKind::Telemetry),
        (FailureMode::StopsDelivering, 55, FaultKind::Telemetry),
    ] {
        let mut sim = Simulation::new(vec![failing(failure, after); 50], 10, Strategy::default());
        assert_eq!((sim.run_until_fault(), sim.grants.len()), (kind, 5), "{failure:?}");
    }
}

#[test]
fn earlier_stages_stay_watched_and_the_last_one_soaks_too() {
    let mut sim = Simulation::new(vec![failing(FailureMode::Unhealthy, 70); 4], 50, Strategy::default());
    assert_eq!((sim.run_until_fault(), sim.grants.len()), (FaultKind::HealthLost, 4));
}

#[test]
fn one_restart_repeats_the_soak_and_is_no_failure() {
    let mut sim = Simulation::new(
        vec![failing(FailureMode::RestartsEvery(9999), 30), HEALTHY],
        50,
        Strategy::default(),
    );
    assert_eq!((sim.run(3600), sim.stages[1].0), (Some(Step::Finish), 91));
}

#[test]
fn agents_that_were_unhealthy_do_not_count_and_do_not_shorten_the_next_soak() {
    for failure in [
        FailureMode::Unhealthy,
        FailureMode::RestartsEvery(2),
        FailureMode::Disconnects,
        FailureMode::StopsDelivering,
    ] {
        let unhealthy = Agent { was_healthy: false, ..failing(failure, 3) };
        let mut sim = Simulation::new(vec![unhealthy, HEALTHY, HEALTHY], 33, Strategy::default());
        assert_eq!(sim.run(3600), Some(Step::Finish), "{failure:?}");
        assert_eq!(sim.stages, [(1, 1), (62, 1), (123, 1)], "{failure:?}");
    }
}

#[test]
fn the_budget_counts_agents_that_recovered_and_survives_a_restart() {
    let mut agents = vec![HEALTHY; 20];
    agents[0] = failing(FailureMode::Flaps, 5);
    assert_eq!(
        Simulation::new(agents.clone(), 50, budget(Budget::Percent(10))).run(3600),
        Some(Step::Finish)
    );
    assert_eq!(
        Simulation::new(agents.clone(), 25, budget(Budget::Percent(10))).run_until_fault(),
        FaultKind::HealthLost
    );
    agents[15] = failing(FailureMode::Fails, 1);
    let mut sim = Simulation::new(agents, 50, budget(Budget::Agents(1)));
    assert_eq!(sim.run(30), None);
    sim.restart();
    assert_eq!(sim.run_until_fault(), FaultKind::Failed, "the failure that exceeded the budget is named");
}

#[test]
fn no_budget_covers_a_first_stage_that_failed_as_a_whole() {
    let mut sim = Simulation::new(vec![failing(FailureMode::Fails, 1); 20], 10, budget(Budget::Agents(50)));
    assert_eq!((sim.run_until_fault(), sim.grants.len()), (FaultKind::Failed, 2));
}

#[test]
fn server_restart_repeats_the_soak() {
    let mut sim = Simulation::new(vec![HEALTHY; 2], 50, Strategy::default());
    assert_eq!(sim.run(50), None);
    sim.restart();
    assert_eq!((sim.run(3600), sim.stages[1].0), (Some(Step::Finish), 111));
}

#[test]
fn agent_that_another_rollout_released_still_gates_its_stage_after_a_server_restart() {
    let mut sim = Simulation::new(vec![failing(FailureMode::Unhealthy, 30); 2], 50, Strategy::default());
    assert_eq!(sim.run(5), None);
    sim.restart();
    sim.rollout.configure(&sim.assignment);
    sim.rollout.supersede(uid(0));
    assert_eq!((sim.run_until_fault(), sim.grants.len()), (FaultKind::HealthLost, 1));
}

#[test]
fn approval_is_asked_after_the_soak_and_the_gates_keep_watching() {
    let strategy = |approval| Strategy { approval: Some(approval), ..Strategy::default() };
    for (approval, expected) in [(Approval::First, 1), (Approval::Every, 2)] {
        let (mut sim, mut asked) = (Simulation::new(vec![HEALTHY; 3], 33, strategy(approval)), 0);
        while sim.run(3600) == Some(Step::AskApproval) {
            asked += 1;
            assert!(sim.second > 60);
            sim.restart();
            assert_eq!((sim.run(500), sim.grants.len()), (None, asked));
            sim.assignment.approval = ApprovalState::Approved;
            assert_eq!(sim.tick(), Step::Release(1));
        }
        assert_eq!(asked, expected);
    }
    let mut sim =
        Simulation::new(vec![failing(FailureMode::Unhealthy, 900); 3], 33, strategy(Approval::First));
    assert_eq!(sim.run(3600), Some(Step::AskApproval));
    assert_eq!((sim.run_until_fault(), sim.grants.len()), (FaultKind::HealthLost, 1));
}

#[test]
fn an_agent_that_reports_no_status_may_be_unhealthy_while_it_restarts() {
    for (failure, finishes) in [(FailureMode::Flaps, true), (FailureMode::Unhealthy, false)] {
        let mut sim = Simulation::new(vec![failing(failure, 1)], 100, Strategy::default());
        sim.tick();
        sim.rollout.set_assumed(uid(0), true);
        assert_eq!(sim.run(3600) == Some(Step::Finish), finishes);
        assert_eq!(sim.second, if finishes { 3 } else { 17 });
    }
}

#[test]
fn the_status_counts_agents_and_what_each_gate_covers() {
    let agents =
        vec![HEALTHY, HEALTHY, failing(FailureMode::Fails, 1), Agent { was_healthy: false, ..HEALTHY }];
    let mut sim =
        Simulation::new(agents, 100, Strategy { soak_seconds: Some(60), ..budget(Budget::Agents(2)) });
    assert_eq!(sim.run(10), None);
    let coverage =
        Coverage { agents: 4, health: 3, components: 2, telemetry: 3, unjudged: 0, unseen: 0, validation: 0 };
    let phase = Some(Phase::Soaking(RunningTime(62_000)));
    let expected =
        Status { phase, doubt: None, released: 4, healthy: 3, failed: 1, allowed: 2, measured: 3, coverage };
    assert_eq!(sim.rollout.status(sim.now()), expected);
    sim.rollout.ignore_agent(uid(2));
    assert_eq!(sim.rollout.watched().len(), 3);
}

#[test]
fn a_component_that_recovers_with_the_revision_is_no_failure() {
    let mut sim =
        Simulation::new(vec![HEALTHY], 100, Strategy { soak_seconds: Some(60), ..Strategy::default() });
    assert_eq!(sim.run(3), None);
    sim.rollout.check_components(uid(0), Some(0), sim.now());
    assert_eq!(sim.rollout.evaluate(RunningTime(30_000)), []);
}

#[test]
fn departures_stop_a_rollout_only_above_background_churn() {
    for (others, stops) in [(0, true), (80, false)] {
        let mut sim = Simulation::new(vec![HEALTHY; 100], 10, Strategy::default());
        assert_eq!(sim.run(5), None);
        sim.rollout.set_others_departed(others);
        for number in 0..5 {
            sim.rollout.update_presence(uid(number), false, None, sim.now());
            sim.rollout.set_departed(uid(number), true);
        }
        let step = sim.rollout.step(RunningTime(70_000), 90);
        assert_eq!(matches!(step, Step::Stop(_)), stops, "{step:?}");
    }
}

#[test]
fn the_telemetry_gate_can_be_switched_off() {
    let off = Strategy { telemetry_gate: Some(false), ..Strategy::default() };
    assert_eq!(
        Simulation::new(vec![failing(FailureMode::StopsDelivering, 0); 2], 50, off).run(3600),
        Some(Step::Finish)
    );
}

#[test]
fn a_few_late_joiners_do_not_keep_a_rollout_from_finishing() {
    let mut sim = Simulation::new(vec![HEALTHY; 20], 50, Strategy::default());
    assert_eq!(sim.run(3600), Some(Step::Finish));
    sim.rollout.drain();
    assert_eq!(sim.rollout.step(sim.now(), 2), Step::Finish);
    assert_eq!(sim.rollout.step(sim.now(), 3), Step::Release(3));
}

fn any_failure() -> impl proptest::strategy::Strategy<Value = FailureMode> {
    let failures = [
        FailureMode::Fails,
        FailureMode::Unhealthy,
        FailureMode::RestartsEvery(7),
        FailureMode::Disconnects,
        FailureMode::StopsDelivering,
    ];
    prop::sample::select(failures.to_vec())
}

fn any_stages() -> impl proptest::strategy::Strategy<Value = Vec<u8>> {
    proptest::strategy::Strategy::prop_map(prop::collection::btree_set(1..100u8, 0..4), Vec::from_iter)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: prop::test_runner::RngSeed::Fixed(17), ..Default::default() })]

    #[test]
    fn a_failure_within_the_soak_never_leaves_the_first_stage(
        (failure, after, count) in (any_failure(), 1..18i64, 2..30usize),
        (percent, stages, allowed) in (1..50u8, any_stages(), 0..40u32),
        crashes in prop::collection::vec(1..25i64, 0..4),
    ) {
        let strategy = Strategy { soak_seconds: Some(20), stages: Some(stages), ..budget(Budget::Agents(allowed)) };
        let mut sim = Simulation::new(vec![failing(failure, after); count], percent, strategy);
        let early = crashes.into_iter().find_map(|seconds| {
            let end = sim.run(seconds);
            sim.restart();
            end
        });
        prop_assert!(matches!(early.or_else(|| sim.run(600)), Some(Step::Stop(_))));
        prop_assert_eq!(sim.stages.len(), 1);
    }

    #[test]
    fn a_rollout_finishes_in_the_previewed_stages_exactly_if_the_budget_holds(
        failures in prop::collection::vec(prop::option::weighted(0.15, (any_failure(), 1..4i64)), 1..16),
        (percent, stages, allowed) in (10..=100u8, any_stages(), 0..4u32),
    ) {
        let strategy = Strategy { soak_seconds: Some(10), later_soak_seconds: Some(10), stages: Some(stages), ..budget(Budget::Agents(allowed)) };
        let agents = [None].iter().chain(&failures).map(|failure| Agent { failure: *failure, ..HEALTHY }).collect::<Vec<_>>();
        let previewed = strategy.stage_sizes(percent, agents.len() as u64, 0);
        let mut sim = Simulation::new(agents, percent, strategy);
        let end = sim.run(3600);
        if failures.iter().flatten().count() <= allowed as usize {
            prop_assert_eq!(end, Some(Step::Finish));
            prop_assert_eq!(sim.stages.iter().map(|(_, size)| *size).collect::<Vec<_>>(), previewed);
        } else {
            prop_assert!(matches!(end, Some(Step::Stop(_))), "{:?}", end);
        }
    }
}
