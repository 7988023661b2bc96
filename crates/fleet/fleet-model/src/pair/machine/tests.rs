//! The machine between a model server, OpAMP client, package worker and Collector.

use super::*;

/// A build and a configuration. Build 0 is the local one, and configuration 0 is none.
type Pair = (u8, u8);

fn build(number: u8) -> Build {
    match number {
        0 => Build::Local,
        _ => Build::Package { name: "otelcol".to_owned(), version: number.to_string() },
    }
}

fn number(build: &Build) -> u8 {
    match build {
        Build::Local => 0,
        Build::Package { version, .. } => version.parse().unwrap(),
    }
}

/// What can happen next, in any order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Target,
    Config,
    Packages,
    Download,
    Begin,
    Withdraw,
    Finish,
}

const STEPS: [Step; 7] =
    [Step::Target, Step::Config, Step::Packages, Step::Download, Step::Begin, Step::Withdraw, Step::Finish];

struct World {
    wanted: Pair,
    is_joint: bool,
    attempt: i64,
    is_target_due: bool,
    is_package_retry_due: bool,

    machine: PairMachine,
    running: Pair,
    /// The client's status of the last configuration.
    status: Option<Offer>,
    /// The worker's last offer, its failure with that offer, and the build that it works on.
    offered_build: Option<u8>,
    failed_build: Option<u8>,
    active_build: Option<u8>,
    may_retry: bool,

    invalid: Vec<Pair>,
    is_port_taken: bool,
    is_download_broken: bool,
    tried: Vec<Pair>,
}

impl World {
    /// A new machine.
    fn new(invalid: &[Pair]) -> Self {
        Self {
            wanted: (0, 1),
            is_joint: false,
            attempt: 0,
            is_target_due: true,
            is_package_retry_due: false,
            machine: PairMachine::new(Stored::default(), Build::Local, None),
            running: (0, 0),
            status: None,
            offered_build: None,
            failed_build: None,
            active_build: None,
            may_retry: false,
            invalid: invalid.to_vec(),
            is_port_taken: false,
            is_download_broken: false,
            tried: Vec::new(),
        }
    }

    fn running(invalid: &[Pair]) -> Self {
        let mut world = Self::new(invalid);
        assert_eq!(world.run(), (0, 1));
        world.tried.clear();
        world
    }

    fn roll_out(&mut self, wanted: Pair, is_joint: bool) {
        self.wanted = wanted;
        self.is_joint = is_joint;
        self.is_target_due = true;
    }

    fn retry(&mut self) {
        self.attempt += 1;
        self.is_target_due = true;
    }

    /// Loses the trial and what had no verdict, and begins a new session.
    fn restart(&mut self) {
        self.status.take_if(|status| status.verdict.is_none());
        if self.active_build.take().is_some() || self.next_build().is_some() {
            self.offered_build = None;
            self.failed_build = None;
        }
        self.may_retry = false;
        self.is_package_retry_due = false;
        self.is_target_due = true;
        let stored = serde_json::from_str(&serde_json::to_string(&self.machine.stored()).unwrap()).unwrap();
        self.machine = PairMachine::new(stored, build(self.running.0), self.status.clone());
    }

    fn next_build(&self) -> Option<u8> {
        self.offered_build.filter(|offered| *offered != self.running.0 && self.failed_build != Some(*offered))
    }

    fn is_possible(&self, step: Step) -> bool {
        let (trial, candidate) = (self.machine.trial(), self.machine.candidate());
        match step {
            Step::Target => self.is_target_due,
            Step::Config => self.status.as_ref().is_none_or(|status| status.hash != [self.wanted.1]),
            Step::Packages => {
                let is_due = self.offered_build != Some(self.wanted.0) || self.is_package_retry_due;
                is_due && self.active_build.is_none()
            }
            Step::Download => self.active_build.is_none() && self.next_build().is_some(),
            Step::Begin => trial.is_none() && candidate.is_some(),
            Step::Withdraw => trial.is_some() && trial != candidate.as_ref(),
            Step::Finish => trial.is_some(),
        }
    }

    fn step(&mut self, step: Step) {
        assert!(self.is_possible(step), "{step:?} is impossible: {:?}", self.machine);
        match step {
            Step::Target => {
                let ack = self.machine.set_target(Target {
                    config: Some(vec![self.wanted.1]),
                    build: Some(build(self.wanted.0)),
                    is_joint: self.is_joint,
                    attempts: vec![self.attempt],
                });
                self.is_target_due = false;
                self.is_package_retry_due |= ack.wants_build;
            }
            Step::Config => {
                self.status = Some(Offer { hash: vec![self.wanted.1], verdict: None });
                self.machine.offer_config(vec![self.wanted.1]);
            }
            Step::Packages => {
                let is_new = self.offered_build.replace(self.wanted.0) != Some(self.wanted.0);
                if std::mem::take(&mut self.may_retry) || is_new {
                    self.failed_build = None;
                }
                self.is_package_retry_due = false;
            }
            Step::Download => {
                let next = self.next_build().unwrap();
                if self.is_download_broken && next != 0 {
                    self.failed_build = Some(next);
                    self.machine.fail_download(build(next), "no signature".to_owned());
                } else {
                    self.active_build = Some(next);
                    self.machine.stage_build(build(next));
                }
            }
            Step::Begin => self.machine.begin_trial(self.machine.candidate().unwrap()),
            Step::Withdraw => self.machine.withdraw_trial(),
            Step::Finish => self.finish_trial(),
        }
        self.perform_actions();
    }

    fn finish_trial(&mut self) {
        let trial = self.machine.trial().unwrap();
        let pair = (
            trial.build.as_ref().map_or(self.running.0, number),
            trial.config.as_ref().map_or(self.running.1, |hash| hash[0]),
        );
        self.tried.push(pair);
        if self.invalid.contains(&pair) || (self.is_port_taken && pair != self.running) {
            return self.machine.finish_trial(Err(format!("{pair:?} does not start")));
        }
        self.running = pair;
        self.machine.finish_trial(Ok(()));
    }

    fn perform_actions(&mut self) {
        while let Some(action) = self.machine.poll_action() {
            match action {
                Action::ReportConfig(hash, result) => {
                    assert!(result.is_err() || hash == [self.running.1], "applied, but it does not run");
                    if let Some(status) = self.status.as_mut().filter(|status| status.hash == hash) {
                        status.verdict = Some(result);
                    }
                }
                Action::ReportBuild(result) => {
                    let active = self.active_build.take().expect("one verdict for each staged build");
                    assert_eq!(result.is_ok(), active == self.running.0);
                    self.failed_build = result.is_err().then_some(active);
                }
                Action::RequestConfig => {
                    assert!(self.config_error().is_some(), "only a failure can be withdrawn");
                    self.status = None;
                }
                Action::RequestBuild => self.may_retry = true,
            }
        }
    }

    fn config_error(&self) -> Option<&str> {
        self.status.as_ref()?.verdict.as_ref()?.as_ref().err().map(String::as_str)
    }

    /// Runs until nothing is left to do. `choose` picks one of so many possible steps.
    fn run_with(&mut self, mut choose: impl FnMut(usize) -> usize) -> Pair {
        for _ in 0..200 {
            let possible = Vec::from_iter(STEPS.into_iter().filter(|step| self.is_possible(*step)));
            if possible.is_empty() {
                let has_verdict = self.status.as_ref().is_some_and(|status| status.verdict.is_some());
                assert!(has_verdict && self.active_build.is_none(), "it waits for ever: {:?}", self.machine);
                return self.running;
            }
            self.step(possible[choose(possible.len())]);
        }
        panic!("it never rests: {:?}", self.tried);
    }

    fn run(&mut self) -> Pair {
        self.run_with(|_| 0)
    }
}

/// Build 1 and configuration 2 need each other.
const RENAMED: [Pair; 2] = [(0, 2), (1, 1)];

#[test]
fn a_new_machine_with_the_old_build_gets_both_and_reports_no_failure_meanwhile() {
    let mut world = World::new(&RENAMED);
    world.roll_out((1, 2), false);
    for step in [Step::Target, Step::Config, Step::Begin, Step::Finish] {
        world.step(step);
    }
    assert_eq!(world.config_error(), None);
    assert!(world.machine.stored().is_config_waiting);
    assert_eq!(world.run(), (1, 2));
    assert_eq!(world.tried, [(0, 2), (1, 2)]);
}

#[test]
fn a_joint_pair_takes_one_trial_each_way_whichever_half_comes_first() {
    for seed in 0..50 {
        let (mut world, mut random) = (World::running(&RENAMED), fastrand::Rng::with_seed(seed));
        for pair in [(1, 2), (0, 1)] {
            world.roll_out(pair, true);
            world.step(Step::Target);
            assert_eq!(world.run_with(|count| random.usize(..count)), pair, "seed {seed}");
        }
        assert_eq!(world.tried, [(1, 2), (0, 1)], "seed {seed}");
    }
}

#[test]
fn a_joint_pair_that_fails_leaves_both_halves_as_they_were() {
    let mut world = World::running(&[(1, 2)]);
    world.roll_out((1, 2), true);
    assert_eq!(world.run(), (0, 1));
    assert_eq!(world.tried, [(1, 2)]);
    assert_eq!((world.config_error(), world.failed_build), (Some("(1, 2) does not start"), Some(1)));

    let mut world = World::running(&[]);
    world.is_download_broken = true;
    world.roll_out((1, 2), true);
    assert_eq!(world.run(), (0, 1));
    assert_eq!(world.config_error(), Some("its build has failed: no signature"));
}

#[test]
fn a_half_that_is_broken_does_not_hold_back_an_unrelated_one() {
    let mut world = World::running(&[(1, 1), (1, 2)]);
    world.roll_out((1, 2), false);
    assert_eq!(world.run(), (0, 2));
    assert_eq!(world.tried, [(1, 2), (0, 2)]);

    let mut world = World::running(&[(0, 2), (1, 2)]);
    world.roll_out((1, 2), false);
    assert_eq!(world.run(), (1, 1));
    assert_eq!(world.config_error(), Some("(1, 2) does not start"));

    let mut world = World::new(&[]);
    world.is_download_broken = true;
    world.roll_out((1, 2), false);
    assert_eq!(world.run(), (0, 2));
}

#[test]
fn a_failure_stands_through_restarts_until_it_is_retried() {
    for wanted in [(0, 2), (1, 1), (1, 2)] {
        let mut world = World::running(&[]);
        world.is_port_taken = true;
        world.roll_out(wanted, false);
        assert_eq!(world.run(), (0, 1));
        world.is_port_taken = false;
        world.restart();
        assert_eq!(world.run(), (0, 1));
        world.retry();
        assert_eq!(world.run(), wanted);
    }
}

#[test]
fn a_build_whose_rollback_failed_on_the_configuration_returns_with_the_old_configuration() {
    let mut world = World::running(&RENAMED);
    world.roll_out((1, 2), true);
    assert_eq!(world.run(), (1, 2));
    world.roll_out((0, 2), false);
    assert_eq!((world.run(), world.failed_build), ((1, 2), Some(0)));
    world.roll_out((0, 1), false);
    assert_eq!(world.run(), (0, 1));
}

#[test]
fn the_failures_of_a_supervisor_that_stored_no_target_are_tried_again() {
    let mut world = World::running(&RENAMED);
    world.roll_out((1, 2), false);
    world.status = Some(Offer { hash: vec![2], verdict: Some(Err("unknown type".to_owned())) });
    world.offered_build = Some(1);
    world.failed_build = Some(1);
    world.machine = PairMachine::new(Stored::default(), Build::Local, world.status.clone());
    assert_eq!(world.run(), (1, 2));
}

#[test]
fn without_a_target_a_failed_configuration_is_tried_again_with_the_next_build() {
    let mut world = World::new(&RENAMED);
    world.wanted = (1, 2);
    world.is_target_due = false;
    for step in [Step::Config, Step::Begin, Step::Finish] {
        world.step(step);
    }
    assert!(world.config_error().is_some());
    assert_eq!(world.run(), (1, 2));
}

/// An agent that is off takes no step while rollouts go on, and then restarts.
#[test]
fn after_any_order_of_events_the_agent_ends_on_the_wanted_pair() {
    for seed in 0..3000 {
        let mut random = fastrand::Rng::with_seed(seed);
        let all = (0..3).flat_map(|build| (1..4).map(move |config| (build, config)));
        let invalid: Vec<Pair> = all.filter(|_| random.bool()).collect();
        let mut world = World::new(&invalid);
        let has_faults = random.bool();
        for _ in 0..random.usize(..80) {
            match random.u8(..16) {
                0 | 1 => world.roll_out((random.u8(..3), random.u8(1..4)), random.bool()),
                2 => world.restart(),
                3 => world.retry(),
                4 if has_faults => world.is_port_taken = random.bool(),
                5 if has_faults => world.is_download_broken = random.bool(),
                _ => {
                    let possible = Vec::from_iter(STEPS.into_iter().filter(|step| world.is_possible(*step)));
                    random.choice(possible).into_iter().for_each(|step| world.step(step));
                }
            }
            assert!(!invalid.contains(&world.running), "seed {seed}");
        }
        world.run_with(|count| random.usize(..count));
        if has_faults {
            world.is_port_taken = false;
            world.is_download_broken = false;
            world.retry();
            world.run_with(|count| random.usize(..count));
        }
        let has_failure = world.config_error().is_some() || world.failed_build.is_some();
        if invalid.contains(&world.wanted) {
            assert!(has_failure, "seed {seed}: no failure is reported");
        } else {
            assert_eq!(world.running, world.wanted, "seed {seed}: {:?}", world.machine);
            assert!(!has_failure, "seed {seed}: a failure is reported: {:?}", world.machine);
        }
    }
}
