//! The agent process state machine: start, backoff, hang detection, and the trial of a candidate. It has no I/O and no
//! clock: inputs carry the time, and actions are emitted in order.
//!
//! ```text
//! Propose ─▶ Validating ─▶ Watching ─ healthy for the window, and still responsive ─▶ Committing ─▶ Accept
//!                 └────────────┴─ invalid, exit, hang, unhealthy or not stored ─▶ Reject, back to the current plan
//! ```

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;

use opamp_proto::Moment;

const BACKOFF: backoff::Exponential = backoff::Exponential::seconds(1, 30);
/// Lets the server replace a plan that takes the supervisor down with it.
const CRASH_PAUSE: Duration = Duration::from_secs(15);
/// A run this long resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(60);
/// Time between health checks while the agent is starting.
const STARTUP_POLL: Duration = Duration::from_millis(250);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Timing {
    /// How long the agent may take to become healthy, or to answer a check.
    pub(crate) startup: Duration,
    pub(crate) healthy_window: Duration,
    pub(crate) stop_grace: Duration,
    pub(crate) check_interval: Duration,
}

/// How to get from the current plan to a candidate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transition {
    /// They are equivalent.
    None,
    Reload,
    Restart,
    /// The candidate has nothing to run.
    Stop,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Slot {
    Current,
    Candidate,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Input {
    /// Valid only while `Machine::is_busy` is false.
    Propose(Transition),
    /// Valid only while `Machine::is_busy` is false.
    Restart,
    Validated(Result<(), String>),
    /// Ends a trial without a verdict. Valid only in place of `Validated`.
    Withdraw,
    Committed(Result<(), String>),
    Health(Result<(), String>),
    /// The agent sent a message, or a health check finished.
    Responded,
    ReloadFailed(String),
    /// The process and its whole process group have exited.
    Exited(String),
    Timer,
    Shutdown,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    Validate,
    Start(Slot),
    Reload(Slot),
    Terminate,
    Kill,
    /// Get a fresh [`Input::Responded`].
    Check,
    /// Store the candidate durably.
    Commit,
    /// The candidate is the current plan.
    Accept,
    Reject(String),
    /// Report the agent's own latest health.
    ForwardHealth,
    ReportDown(String),
    ReportIdle,
    Exit,
}

#[derive(Debug)]
enum Process {
    Down,
    Backoff(Moment),
    Up(Run),
    /// `kill_at` is `None` after SIGKILL. With `backoff`, the next start waits.
    Stopping {
        kill_at: Option<Moment>,
        backoff: bool,
    },
}

#[derive(Debug)]
struct Run {
    started: Moment,
    /// The time since which the agent has been healthy, or why it is unhealthy.
    health: Result<Moment, String>,
    /// End of the grace period, in which the agent may be unhealthy. `None` once it has expired or the healthy window
    /// has passed.
    grace: Option<Moment>,
    /// The agent has been healthy for a whole window.
    proven: bool,
    last_check: Moment,
    check_pending: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Validating,
    Watching,
    Committing,
}

#[derive(Debug)]
pub(crate) struct Machine {
    timing: Timing,
    process: Process,
    trial: Option<(Transition, Stage)>,
    /// The current plan has nothing to run.
    idle: bool,
    /// Restarts since the last stable run.
    restarts: u32,
    shutting_down: bool,
    actions: VecDeque<Action>,
}

impl Machine {
    /// Starts the current plan.
    pub(crate) fn new(now: Moment, timing: Timing, idle: bool) -> Self {
        let (process, actions) = (Process::Down, VecDeque::new());
        let mut machine =
            Self { timing, process, trial: None, idle, restarts: 0, shutting_down: false, actions };
        machine.launch(now);
        machine
    }

    /// Reports that the current plan crashed under the previous supervisor, and starts it after a pause.
    pub(crate) fn after_crash(now: Moment, timing: Timing, reason: String) -> Self {
        let actions = VecDeque::from([Action::ReportDown(reason)]);
        Self { process: Process::Backoff(now + CRASH_PAUSE), actions, ..Self::new(now, timing, false) }
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.trial.is_some() || self.shutting_down
    }

    /// Whether the process has been healthy for a whole window since its start, and still is.
    pub(crate) const fn is_running(&self) -> bool {
        matches!(&self.process, Process::Up(Run { proven: true, health: Ok(_), .. }))
    }

    pub(crate) fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    /// When [`Input::Timer`] is due.
    pub(crate) fn poll_timeout(&self) -> Option<Moment> {
        match &self.process {
            Process::Down => None,
            Process::Backoff(until) => Some(*until),
            Process::Stopping { kill_at, .. } => *kill_at,
            Process::Up(run) => Some(run.grace.into_iter().fold(run.next_check(&self.timing), Moment::min)),
        }
    }

    pub(crate) fn handle(&mut self, now: Moment, input: Input) {
        match (input, self.trial) {
            (Input::Propose(Transition::None), _) => self.watch(now, Transition::None),
            (Input::Propose(transition), _) => {
                self.trial = Some((transition, Stage::Validating));
                self.actions.push_back(Action::Validate);
            }
            (Input::Validated(Ok(())), Some((transition, Stage::Validating))) => self.watch(now, transition),
            (Input::Validated(Err(reason)), Some((_, Stage::Validating))) => {
                self.trial = None;
                self.actions.push_back(Action::Reject(reason));
            }
            (Input::Withdraw, _) => self.trial = None,
            (Input::Committed(Ok(())), Some((transition, Stage::Committing))) => self.accept(transition),
            (Input::Committed(Err(reason)), Some(_)) => self.reject(now, reason),
            // The agent most likely kept its old configuration, so it is reloaded regardless of its last health check.
            (Input::ReloadFailed(reason), Some((Transition::Reload, Stage::Watching))) => {
                self.trial = None;
                self.actions.push_back(Action::Reject(reason));
                self.switch(now, true);
            }
            // A rollback by reload failed, so it is unknown which configuration the agent runs.
            (Input::ReloadFailed(_), None) | (Input::Restart, _) => self.switch(now, false),
            (Input::Health(health), _) => self.health(now, health),
            (Input::Responded, _) => self.responded(now),
            (Input::Exited(reason), _) => self.exited(now, reason),
            (Input::Timer, _) => self.timer(now),
            (Input::Shutdown, _) => {
                self.shutting_down = true;
                self.trial = None;
                self.switch(now, false);
            }
            (Input::Validated(_) | Input::Committed(_) | Input::ReloadFailed(_), _) => {}
        }
    }

    /// The trial that the process's behaviour is attributed to.
    fn watched(&self) -> Option<Transition> {
        self.trial.filter(|(_, stage)| *stage != Stage::Validating).map(|(transition, _)| transition)
    }

    fn slot(&self) -> Slot {
        if self.watched().is_some() { Slot::Candidate } else { Slot::Current }
    }

    fn watch(&mut self, now: Moment, transition: Transition) {
        self.trial = Some((transition, Stage::Watching));
        match &mut self.process {
            Process::Up(run) if transition == Transition::None => {
                if run.proven && run.health.is_ok() {
                    self.commit();
                } else {
                    run.proven = false;
                    run.grace = Some(now + self.timing.startup);
                }
            }
            Process::Up(run) if transition == Transition::Reload && run.health.is_ok() => {
                self.switch(now, true)
            }
            _ => self.switch(now, false),
        }
    }

    /// Moves the process to the plan that should run.
    fn switch(&mut self, now: Moment, reload: bool) {
        match &mut self.process {
            Process::Up(_) if reload => {
                self.actions.push_back(Action::Reload(self.slot()));
                self.begin_run(now);
            }
            Process::Up(_) => {
                self.actions.push_back(Action::Terminate);
                self.process =
                    Process::Stopping { kill_at: Some(now + self.timing.stop_grace), backoff: false };
            }
            Process::Stopping { backoff, .. } => *backoff = false,
            Process::Down | Process::Backoff(_) => self.launch(now),
        }
    }

    fn launch(&mut self, now: Moment) {
        self.process = Process::Down;
        match self.watched() {
            _ if self.shutting_down => self.actions.push_back(Action::Exit),
            Some(Transition::Stop) => self.commit(),
            Some(Transition::None) if self.idle => self.commit(),
            None if self.idle => self.actions.push_back(Action::ReportIdle),
            _ => {
                self.actions.push_back(Action::Start(self.slot()));
                self.begin_run(now);
            }
        }
    }

    fn begin_run(&mut self, now: Moment) {
        self.process = Process::Up(Run {
            started: now,
            health: Err("it has not reported its health".to_owned()),
            grace: Some(now + self.timing.startup),
            proven: false,
            last_check: now,
            check_pending: true,
        });
        self.actions.push_back(Action::Check);
    }

    fn commit(&mut self) {
        if let Some((_, stage @ Stage::Watching)) = &mut self.trial {
            *stage = Stage::Committing;
            self.actions.push_back(Action::Commit);
        }
    }

    fn accept(&mut self, transition: Transition) {
        self.trial = None;
        self.actions.push_back(Action::Accept);
        if transition != Transition::None {
            self.idle = transition == Transition::Stop;
            self.restarts = 0;
        }
        if self.idle {
            self.actions.push_back(Action::ReportIdle);
        }
    }

    fn reject(&mut self, now: Moment, reason: String) {
        let Some((transition, _)) = self.trial.take() else { return };
        self.actions.push_back(Action::Reject(reason));
        if transition != Transition::None {
            self.switch(now, false);
        }
    }

    /// A planned restart is not an outage: the last report stands while the agent is within its grace period.
    fn health(&mut self, now: Moment, health: Result<(), String>) {
        let watched = self.watched().is_some();
        let Process::Up(run) = &mut self.process else { return };
        run.health = health.map(|()| *run.health.as_ref().unwrap_or(&now));
        match &run.health {
            Err(_) if run.grace.is_some() => {}
            Err(reason) if watched => {
                let reason = format!("the agent became unhealthy: {reason}");
                self.fail_unhealthy(now, reason);
            }
            _ => self.actions.push_back(Action::ForwardHealth),
        }
    }

    fn fail_unhealthy(&mut self, now: Moment, reason: String) {
        if self.watched().is_none_or(|transition| transition == Transition::None) {
            self.actions.push_back(Action::ReportDown(reason.clone()));
        }
        if self.watched().is_some() {
            self.reject(now, reason);
        }
    }

    fn responded(&mut self, now: Moment) {
        let Process::Up(run) = &mut self.process else { return };
        run.last_check = now;
        run.check_pending = false;
        if run.health.as_ref().is_ok_and(|since| now >= *since + self.timing.healthy_window) {
            run.proven = true;
            run.grace = None;
            self.commit();
        }
    }

    fn exited(&mut self, now: Moment, reason: String) {
        match self.process {
            Process::Up(_) => {
                self.reset_backoff_if_stable(now);
                self.process = Process::Down;
                if self.handle_failure(now, reason) {
                    self.back_off(now);
                }
            }
            Process::Stopping { backoff: true, .. } => self.back_off(now),
            Process::Stopping { .. } => self.launch(now),
            Process::Down | Process::Backoff(_) => {}
        }
    }

    /// Handles a crash or hang. Returns whether it was the current plan's, as opposed to a candidate's.
    fn handle_failure(&mut self, now: Moment, reason: String) -> bool {
        let current = self.watched().is_none_or(|transition| transition == Transition::None);
        self.fail_unhealthy(now, reason);
        current
    }

    fn reset_backoff_if_stable(&mut self, now: Moment) {
        if matches!(&self.process, Process::Up(run) if now - run.started >= STABLE_AFTER) {
            self.restarts = 0;
        }
    }

    fn back_off(&mut self, now: Moment) {
        self.process = Process::Backoff(now + BACKOFF.delay(self.restarts));
        self.restarts = self.restarts.saturating_add(1);
    }

    fn timer(&mut self, now: Moment) {
        match &mut self.process {
            Process::Backoff(until) if now >= *until => self.launch(now),
            Process::Stopping { kill_at, .. } if kill_at.is_some_and(|at| now >= at) => {
                *kill_at = None;
                self.actions.push_back(Action::Kill);
            }
            Process::Up(run) if now >= run.next_check(&self.timing) && run.check_pending => {
                self.reset_backoff_if_stable(now);
                self.process = Process::Stopping { kill_at: None, backoff: true };
                self.handle_failure(
                    now,
                    format!("the agent did not respond for {:?} and was killed", self.timing.startup),
                );
                self.actions.push_back(Action::Kill);
            }
            Process::Up(run) if run.grace.is_some_and(|until| now >= until) => {
                run.grace = None;
                if let Err(reason) = &run.health {
                    let reason =
                        format!("the agent is not healthy after {:?}: {reason}", self.timing.startup);
                    self.fail_unhealthy(now, reason);
                }
            }
            Process::Up(run) if now >= run.next_check(&self.timing) => {
                run.last_check = now;
                run.check_pending = true;
                self.actions.push_back(Action::Check);
            }
            _ => {}
        }
    }
}

impl Run {
    /// When the next check is due, or when the pending one counts as a hang.
    fn next_check(&self, timing: &Timing) -> Moment {
        let regular = self.last_check + timing.check_interval;
        match &self.health {
            _ if self.check_pending => self.last_check + timing.startup,
            Ok(since) if !self.proven => regular.min(*since + timing.healthy_window),
            Err(_) if self.grace.is_some() => regular.min(self.last_check + STARTUP_POLL),
            _ => regular,
        }
    }
}
