//! The machine on a virtual clock, with a scripted agent.

use super::Action::*;
use super::*;

const TIMING: Timing = Timing {
    startup: Duration::from_secs(30),
    healthy_window: Duration::from_secs(5),
    stop_grace: Duration::from_secs(10),
    check_interval: Duration::from_secs(20),
};

struct Sim {
    machine: Machine,
    now: Moment,
    /// Whether the agent answers checks.
    responsive: bool,
}

impl Sim {
    fn starting() -> Self {
        let mut sim =
            Self { machine: Machine::new(Moment(0), TIMING, false), now: Moment(0), responsive: true };
        assert_eq!(sim.drain(), [Start(Slot::Current)]);
        sim
    }

    fn running() -> Self {
        let mut sim = Self::starting();
        sim.feed(Input::Health(Ok(())));
        sim.wait(100_000);
        sim
    }

    /// A valid candidate has just been started in place of a healthy agent.
    fn trying() -> Self {
        let mut sim = Self::running();
        assert_eq!(sim.feed(Input::Propose(Transition::Restart)), [Validate]);
        assert_eq!(sim.feed(Input::Validated(Ok(()))), [Terminate]);
        assert_eq!(sim.exit(), [Start(Slot::Candidate)]);
        sim
    }

    /// The actions so far, except checks.
    fn drain(&mut self) -> Vec<Action> {
        let mut actions = Vec::new();
        while let Some(action) = self.machine.poll_action() {
            match action {
                Check if self.responsive => self.machine.handle(self.now, Input::Responded),
                Check => {}
                action => actions.push(action),
            }
        }
        actions
    }

    fn feed(&mut self, input: Input) -> Vec<Action> {
        self.machine.handle(self.now, input);
        self.drain()
    }

    fn exit(&mut self) -> Vec<Action> {
        self.feed(Input::Exited("exit 1".into()))
    }

    fn wait(&mut self, millis: u64) -> Vec<Action> {
        let (end, mut actions) = (Moment(self.now.0 + millis), Vec::new());
        for _ in 0..10_000 {
            let Some(due) = self.machine.poll_timeout().filter(|due| *due <= end) else {
                self.now = end;
                return actions;
            };
            self.now = self.now.max(due);
            actions.extend(self.feed(Input::Timer));
        }
        panic!("the timer spins: {:?}", self.machine);
    }

    /// Asserts that nothing happens before `millis`, and returns the actions at that time.
    fn after(&mut self, millis: u64) -> Vec<Action> {
        assert_eq!(self.wait(millis - 1), []);
        self.wait(1)
    }
}

#[test]
fn restarts_back_off_and_a_stable_run_resets_the_backoff() {
    let mut sim = Sim::starting();
    for seconds in [1, 2, 4, 8, 16, 30, 30] {
        assert_eq!(sim.exit(), [ReportDown("exit 1".into())]);
        assert_eq!(sim.after(seconds * 1000), [Start(Slot::Current)]);
    }
    sim.feed(Input::Health(Ok(())));
    sim.wait(60_000);
    sim.exit();
    assert_eq!(sim.after(1000), [Start(Slot::Current)]);
}

#[test]
fn starting_agent_is_not_reported_unhealthy_until_the_startup_timeout() {
    let mut sim = Sim::starting();
    assert_eq!(sim.feed(Input::Health(Err("starting".into()))), []);
    assert_eq!(sim.after(30_000), [ReportDown("the agent is not healthy after 30s: starting".into())]);
    assert_eq!(sim.feed(Input::Health(Ok(()))), [ForwardHealth]);
}

#[test]
fn a_candidate_is_accepted_only_after_an_unbroken_healthy_window_and_its_commit() {
    let mut sim = Sim::trying();
    sim.feed(Input::Health(Ok(())));
    assert_eq!(sim.wait(4000), []);
    assert_eq!(sim.feed(Input::Health(Err("blip".into()))), []);
    sim.feed(Input::Health(Ok(())));
    assert_eq!(sim.after(5000), [Commit]);
    assert_eq!(sim.feed(Input::Committed(Ok(()))), [Accept]);
    assert!(!sim.machine.is_busy());
}

#[test]
fn crash_within_the_window_is_rejected_and_rolled_back_immediately() {
    let mut sim = Sim::trying();
    sim.feed(Input::Health(Ok(())));
    sim.wait(4999);
    assert_eq!(sim.exit(), [Reject("exit 1".into()), Start(Slot::Current)]);
}

#[test]
fn an_invalid_candidate_does_not_touch_the_agent() {
    let mut sim = Sim::running();
    sim.feed(Input::Propose(Transition::Restart));
    assert_eq!(sim.feed(Input::Validated(Err("bad key".into()))), [Reject("bad key".into())]);
    assert_eq!(sim.wait(100_000), []);
}

#[test]
fn a_withdrawn_candidate_gets_no_verdict_and_does_not_touch_the_agent() {
    let mut sim = Sim::running();
    sim.feed(Input::Propose(Transition::Restart));
    assert_eq!(sim.feed(Input::Withdraw), []);
    assert!(!sim.machine.is_busy());
    assert_eq!(sim.wait(100_000), []);
}

#[test]
fn a_candidate_that_hangs_after_a_healthy_report_is_killed_and_rolled_back() {
    let mut sim = Sim::trying();
    sim.feed(Input::Health(Ok(())));
    sim.responsive = false;
    assert_eq!(sim.after(35_000), [Reject("the agent did not respond for 30s and was killed".into()), Kill]);
    assert_eq!(sim.exit(), [Start(Slot::Current)]);
}

#[test]
fn a_candidate_that_never_becomes_healthy_is_rolled_back() {
    let mut sim = Sim::trying();
    sim.feed(Input::Health(Err("503".into())));
    assert_eq!(sim.after(30_000), [Reject("the agent is not healthy after 30s: 503".into()), Terminate]);
    assert_eq!(sim.exit(), [Start(Slot::Current)]);
}

#[test]
fn a_candidate_that_cannot_be_stored_is_rolled_back() {
    let mut sim = Sim::trying();
    sim.feed(Input::Health(Ok(())));
    sim.wait(5000);
    assert_eq!(sim.feed(Input::Committed(Err("disk full".into()))), [Reject("disk full".into()), Terminate]);
    assert_eq!(sim.exit(), [Start(Slot::Current)]);
}

#[test]
fn a_hung_agent_is_killed_and_restarted_with_backoff() {
    let mut sim = Sim::running();
    sim.responsive = false;
    assert!(matches!(sim.wait(50_000)[..], [ReportDown(_), Kill]));
    assert_eq!(sim.exit(), []);
    assert_eq!(sim.after(1000), [Start(Slot::Current)]);
}

#[test]
fn equivalent_candidate_takes_the_outcome_of_the_running_agent() {
    assert_eq!(Sim::running().feed(Input::Propose(Transition::None)), [Commit]);

    let mut sim = Sim::starting();
    sim.feed(Input::Health(Ok(())));
    assert_eq!(sim.feed(Input::Propose(Transition::None)), []);
    assert_eq!(sim.after(5000), [Commit]);

    let mut sim = Sim::starting();
    sim.feed(Input::Propose(Transition::None));
    assert_eq!(sim.exit(), [ReportDown("exit 1".into()), Reject("exit 1".into())]);
    assert_eq!(sim.after(1000), [Start(Slot::Current)]);
}

#[test]
fn a_crash_during_validation_is_not_blamed_on_the_candidate() {
    let mut sim = Sim::running();
    sim.feed(Input::Propose(Transition::Restart));
    assert_eq!(sim.exit(), [ReportDown("exit 1".into())]);
    assert_eq!(sim.feed(Input::Validated(Ok(()))), [Start(Slot::Candidate)]);
}

#[test]
fn a_failed_reload_is_undone_by_a_reload_and_then_by_a_restart() {
    let mut sim = Sim::running();
    sim.feed(Input::Propose(Transition::Reload));
    assert_eq!(sim.feed(Input::Validated(Ok(()))), [Reload(Slot::Candidate)]);
    assert_eq!(sim.feed(Input::ReloadFailed("bind".into())), [Reject("bind".into()), Reload(Slot::Current)]);
    assert_eq!(sim.feed(Input::ReloadFailed("again".into())), [Terminate]);
    assert_eq!(sim.exit(), [Start(Slot::Current)]);
}

#[test]
fn empty_candidate_stops_the_agent_permanently() {
    let mut sim = Sim::running();
    sim.feed(Input::Propose(Transition::Stop));
    assert_eq!(sim.feed(Input::Validated(Ok(()))), [Terminate]);
    assert_eq!(sim.exit(), [Commit]);
    assert_eq!(sim.feed(Input::Committed(Ok(()))), [Accept, ReportIdle]);
    assert_eq!(sim.feed(Input::Restart), [ReportIdle]);
    assert_eq!(sim.machine.poll_timeout(), None);
}

#[test]
fn an_agent_that_ignores_the_signal_is_killed_and_its_successor_waits_for_its_exit() {
    let mut sim = Sim::running();
    assert_eq!(sim.feed(Input::Restart), [Terminate]);
    assert_eq!(sim.after(10_000), [Kill]);
    assert_eq!(sim.wait(100_000), []);
    assert_eq!(sim.exit(), [Start(Slot::Current)]);
}

#[test]
fn a_shutdown_and_an_exit_in_either_order_end_without_a_restart() {
    let mut sim = Sim::running();
    sim.exit();
    assert_eq!(sim.feed(Input::Shutdown), [Exit]);

    let mut sim = Sim::trying();
    assert_eq!(sim.feed(Input::Shutdown), [Terminate]);
    assert_eq!(sim.feed(Input::Shutdown), []);
    assert_eq!(sim.exit(), [Exit]);
}

/// Random inputs, restricted only by what a driver can deliver.
#[test]
fn any_order_of_events_runs_one_process_and_settles_every_trial_once() {
    for seed in 0..300 {
        let (mut random, mut sim) = (fastrand::Rng::with_seed(seed), Sim::starting());
        let (mut alive, mut trial_open, mut pending) = (true, false, None);
        for _ in 0..300 {
            let result = if random.u8(..4) == 0 { Err("no".to_owned()) } else { Ok(()) };
            let transitions = [Transition::None, Transition::Reload, Transition::Restart, Transition::Stop];
            let actions = match (pending.take(), random.u8(..7)) {
                (Some(Commit), _) => sim.feed(Input::Committed(result)),
                (Some(_), _) => sim.feed(Input::Validated(result)),
                (_, 0) if !trial_open => {
                    trial_open = true;
                    sim.feed(Input::Propose(transitions[random.usize(..4)]))
                }
                (_, 1) if std::mem::take(&mut alive) => sim.exit(),
                (_, 2 | 3) => sim.feed(Input::Health(result)),
                (_, 4) if !trial_open => sim.feed(Input::Restart),
                (_, 5) => sim.feed(Input::ReloadFailed("no".into())),
                _ => {
                    sim.responsive = random.u8(..8) != 0;
                    sim.wait(random.u64(..8000))
                }
            };
            for action in actions {
                match action {
                    Start(_) => assert!(!std::mem::replace(&mut alive, true), "seed {seed}: two processes"),
                    Accept | Reject(_) => {
                        assert!(std::mem::take(&mut trial_open), "seed {seed}: two verdicts")
                    }
                    Validate | Commit => pending = Some(action),
                    _ => {}
                }
            }
            assert_eq!(sim.machine.is_busy(), trial_open, "seed {seed}");
            let is_waiting = pending.is_some() || sim.machine.poll_timeout().is_some() || alive;
            assert!(
                is_waiting || (sim.machine.idle && !trial_open),
                "seed {seed}: stuck in {:?}",
                sim.machine
            );
        }
    }
}
