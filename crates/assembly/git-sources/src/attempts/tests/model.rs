//! A repository, its CI, a project and a person, all of whom act at random. The model keeps its own account of what was
//! checked, approved and deployed, and compares every action of `next` with it.

use std::collections::{BTreeMap, BTreeSet};

use hosting_api::services::source::Commit;
use hosting_model::hosting::{Risk, RiskKind};
use hosting_model::states::{CheckState, SourcePhase};
use model::RunningTime;
use serde_json::json;

use crate::attempts::machine::{Action, Event, Poll, Rules, Task, next};
use crate::attempts::{Attempts, Stage, Watched};
use crate::forge::ForgeError;
use crate::forge::checks::Check;
use crate::git::Tip;
use crate::running::Running;
use crate::{SyncError, SyncRequest};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Deployment {
    Running,
    Done,
    RolledBack,
}

struct World {
    seed: u64,
    random: fastrand::Rng,
    /// Without faults, every check passes and every task succeeds.
    has_faults: bool,
    waits_for_ci: bool,
    is_fork: bool,
    now: i64,
    tip: u32,
    variables: u32,
    request: Option<SyncRequest>,
    stored: Attempts,
    deployments: BTreeMap<String, Deployment>,
    /// Whether the last answer of the forge was a pass, and nothing has waited since.
    has_passed: bool,
    /// What a person has approved, with the commit that they saw.
    approvals: Vec<(String, Risk)>,
    /// The commit that last had an outcome that no poll retries.
    finished: Option<String>,
    /// The commits that took effect, oldest first, each with the deployment that it depends on.
    effective: Vec<(String, Option<String>)>,
    /// The subjects of the approvals that must outlast their attempt.
    secrets: BTreeSet<Vec<String>>,
    removals: Vec<Risk>,
    phases: BTreeSet<SourcePhase>,
}

fn risk(kind: RiskKind, subject: u32) -> Risk {
    kind.to(&[&subject.to_string()], String::new())
}

impl World {
    fn new(seed: u64) -> Self {
        Self {
            seed,
            random: fastrand::Rng::with_seed(seed),
            has_faults: true,
            waits_for_ci: seed % 2 == 1,
            is_fork: seed % 3 == 1,
            now: 0,
            tip: 0,
            variables: 0,
            request: None,
            stored: Attempts::default(),
            deployments: BTreeMap::new(),
            has_passed: false,
            approvals: Vec::new(),
            finished: None,
            effective: Vec::new(),
            secrets: BTreeSet::new(),
            removals: Vec::new(),
            phases: BTreeSet::new(),
        }
    }

    fn happens(&mut self, percent: u8) -> bool {
        self.has_faults && self.random.u8(..100) < percent
    }

    fn next(&self, attempts: &mut Attempts, event: Event<'_>) -> Action {
        let required_checks = self.waits_for_ci.then_some(&[][..]);
        let rules = Rules { required_checks, is_preview: self.is_fork, is_fork: self.is_fork };
        next(attempts, event, &rules, RunningTime(self.now))
    }

    /// Everything goes through the stored form, as after a restart.
    fn save(&mut self, attempts: &Attempts) {
        self.stored = Attempts::parse(&json!(attempts).to_string(), &attempts.rows()).unwrap();
        assert_eq!(self.stored, *attempts, "seed {}", self.seed);
        let expected = self.effective.last().map(|(commit, _)| commit);
        assert_eq!(attempts.synced_commit(), expected, "seed {}: {attempts:#?}", self.seed);
        // The current one, the synced one, its fallback, and those of the approvals.
        assert!(attempts.rows().len() <= 6 + self.secrets.len(), "seed {}: {attempts:#?}", self.seed);
        self.phases.insert(attempts.state().1);
    }

    fn record(&mut self, event: Event<'_>) {
        let mut attempts = self.stored.clone();
        assert_eq!(self.next(&mut attempts, event), Action::Wait);
        self.save(&attempts);
    }

    fn step(&mut self) {
        self.now += self.random.i64(1000..200_000);
        let attempt = self.stored.current.clone();
        match self.random.u8(..20) {
            0..=2 => self.tip += 1,
            3 => self.variables += 1,
            4 => {
                let commit = attempt.commit.clone().unwrap_or_default();
                let is_repeated = attempt.was_applied();
                self.request = Some(SyncRequest { commit, is_repeated, ..SyncRequest::default() });
            }
            5..=7 => self.approve(),
            8 if attempt.question().is_some() => {
                self.record(Event::Discarded("ann".to_owned()));
                self.finished = attempt.commit;
            }
            9 => {
                self.end_attempt();
                self.stored.restart();
                self.finished = None;
            }
            10 => self.record(Event::Unreachable("it is down".to_owned())),
            11..=14 => self.observe(),
            _ => self.poll(),
        }
    }

    fn approve(&mut self) {
        let attempt = &self.stored.current;
        let (Some(commit), Some(question)) = (attempt.commit.clone(), attempt.question()) else { return };
        self.approvals.extend(question.risks.iter().map(|risk| (commit.clone(), risk.clone())));
        self.request =
            Some(SyncRequest { commit, approved: question.risks.clone(), ..SyncRequest::default() });
    }

    fn end_attempt(&mut self) {
        if *self.stored.current.stage() == Stage::Synced {
            self.removals.clear();
        }
    }

    /// A deployment goes on whether or not the source watches it.
    fn observe(&mut self) {
        let fails = self.happens(25);
        if let Some(state) = self.stored.applied_deployment().and_then(|id| self.deployments.get_mut(id)) {
            *state = match *state {
                _ if fails => Deployment::RolledBack,
                Deployment::Running => Deployment::Done,
                same => same,
            };
        }
        let (stage, deployment) = match self.stored.watched(false) {
            None => return,
            Some(Watched::Rollouts) => (Stage::Synced, None),
            Some(Watched::Deployment(id)) => match self.deployments[&id] {
                Deployment::Running => (Stage::Deploying, Some(id)),
                Deployment::Done => (Stage::Synced, Some(id)),
                Deployment::RolledBack => {
                    (Stage::Failed { reasons: Vec::new(), culprit: None, is_rolled_back: true }, Some(id))
                }
            },
        };
        if stage == Stage::Synced {
            let commit = self.stored.current.commit.clone().unwrap();
            self.effective.push((commit, self.stored.applied_deployment().cloned()));
        } else if *self.stored.current.stage() == Stage::Synced {
            self.effective.retain(|(_, depends_on)| *depends_on != deployment);
        }
        self.record(Event::Observed { stage, deployment, is_paused: false });
    }

    fn poll(&mut self) {
        let (request, mut attempts) = (self.request.take(), self.stored.clone());
        let tip = Tip { commit: self.tip.to_string(), branch: "main".to_owned(), url: String::new() };
        let variables = Some(self.variables.to_string());
        let (applied, deployment) =
            (attempts.applied_commit().cloned(), attempts.applied_deployment().cloned());
        let is_deployed = deployment.as_ref().is_some_and(|id| self.deployments[id] == Deployment::Done);
        let mut running = Running { has_services: true, ..Running::default() };
        running.origin.commit = applied.clone().map(|id| Commit { id, subject: String::new() });
        let has_new_variables =
            attempts.current.depends_on_variables() && attempts.current.variables != variables;
        let poll = Poll {
            tip: &tip,
            variables,
            has_new_variables,
            request: request.as_ref(),
            running: &running,
            is_deployed,
        };
        let action = self.next(&mut attempts, Event::Polled(poll));
        if request.is_none() && !has_new_variables && self.finished.as_ref() == Some(&tip.commit) {
            assert_eq!(action, Action::Wait, "seed {}: a finished commit is tried again", self.seed);
        }
        if action == Action::Wait {
            assert!(request.is_none() && attempts.current.commit == Some(tip.commit), "seed {}", self.seed);
            return self.save(&attempts);
        }
        self.end_attempt();
        // The deployment has ended after the source turned away from it.
        if let Some(applied) = applied.filter(|applied| is_deployed && *applied != tip.commit)
            && self.effective.last().is_none_or(|(commit, _)| *commit != applied)
        {
            self.effective.push((applied, deployment));
        }
        self.attempt(attempts, request);
    }

    fn attempt(&mut self, mut attempts: Attempts, request: Option<SyncRequest>) {
        self.tip += u32::from(self.happens(5));
        self.has_passed = false;
        self.finished = None;
        let commit = self.tip.to_string();
        if let Some(request) = request.as_ref().filter(|request| request.commit == commit) {
            let secrets = request.approved.iter().filter(|risk| risk.kind == RiskKind::SecretInImage);
            self.secrets.extend(secrets.map(|risk| risk.subject.clone()));
        }
        let fetched =
            Event::Fetched { commit: commit.clone(), subject: String::new(), request: request.as_ref() };
        let mut action = self.next(&mut attempts, fetched);
        loop {
            let event = match action {
                Action::AskCi(task) => Event::Checked(self.checks(), task),
                Action::Run(task) => {
                    self.assert_allowed(&attempts, &commit);
                    self.run(&mut attempts, task).unwrap_or_else(Event::Stopped)
                }
                Action::Restart => {
                    self.request = request;
                    return self.save(&attempts);
                }
                Action::End(_) => break,
                other => panic!("seed {}: {other:?} in an attempt", self.seed),
            };
            action = self.next(&mut attempts, event);
        }
        if !attempts.current.is_retried() {
            self.finished = Some(commit);
        }
        self.save(&attempts);
    }

    fn checks(&mut self) -> Result<Vec<Check>, ForgeError> {
        self.has_passed = false;
        if self.happens(10) {
            return Err(ForgeError::RateLimited);
        }
        let state = match self.happens(40) {
            true => self.random.choice([CheckState::Running, CheckState::Failed]).unwrap(),
            false => CheckState::Passed,
        };
        self.has_passed = state == CheckState::Passed;
        Ok(vec![Check::new("test", state)])
    }

    fn assert_allowed(&self, attempts: &Attempts, commit: &String) {
        let is_approved =
            |kind| self.approvals.iter().any(|(seen, risk)| seen == commit && risk.kind == kind);
        let runs = self.effective.last().is_some_and(|(running, _)| running == commit);
        let is_waived = is_approved(RiskKind::UncheckedCommit) || is_approved(RiskKind::ForkCommit);
        assert!(
            !self.waits_for_ci || runs || self.has_passed || is_waived,
            "seed {}: it has not passed CI: {attempts:#?}",
            self.seed
        );
        assert!(!self.is_fork || is_approved(RiskKind::ForkCommit), "seed {}: {attempts:#?}", self.seed);
    }

    fn run(&mut self, attempts: &mut Attempts, task: Task) -> Result<Event<'static>, SyncError> {
        if self.happens(15) {
            let errors = [
                SyncError::Permanent(String::new()),
                SyncError::Temporary(String::new()),
                SyncError::Outdated,
            ];
            return Err(self.random.choice(errors).unwrap());
        }
        if task == Task::Prepare {
            self.plan(attempts)?;
            let has_waited = self.happens(40);
            if has_waited {
                self.next(attempts, Event::Waits(SourcePhase::Building));
                self.has_passed = false;
                self.save(attempts);
            }
            return Ok(Event::Prepared { has_waited });
        }
        // A commit that changes no service starts no deployment, and shares the fate of the one before it.
        let shared =
            attempts.applied_deployment().filter(|id| self.deployments[*id] != Deployment::RolledBack);
        if shared.is_none() || !self.happens(40) {
            let id = self.deployments.len().to_string();
            self.deployments.insert(id.clone(), Deployment::Running);
            attempts.current.deployment = Some(id.clone());
            attempts.services.get_or_insert_default().deployment = Some(id);
        }
        attempts.services.get_or_insert_default().commit = attempts.current.commit.clone();
        Ok(Event::Applied)
    }

    /// Some commits put a secret into an image, or remove a service. A fork's have no risk but their origin.
    fn plan(&mut self, attempts: &mut Attempts) -> Result<(), SyncError> {
        let secret = risk(RiskKind::SecretInImage, self.tip % 2);
        assert_eq!(attempts.approves(&secret), self.secrets.contains(&secret.subject), "seed {}", self.seed);
        assert_eq!(attempts.approved_removals(), self.removals, "seed {}: {attempts:#?}", self.seed);
        if self.is_fork {
            return Ok(());
        }
        let mut risks = Vec::from_iter((self.tip % 5 == 4).then_some(secret));
        let removal = (self.tip % 8 > 4).then(|| risk(RiskKind::RemovedService, self.tip / 8));
        let is_approved = |removal: &Risk| removal.is_among(&self.removals) || attempts.approves(removal);
        let (approved, open): (Vec<_>, Vec<_>) = removal.into_iter().partition(is_approved);
        attempts.current.approved_removals = Some(approved.clone());
        self.removals = approved;
        risks.extend(open);
        attempts.require_approval(risks, false)
    }
}

#[test]
fn no_order_of_events_breaks_a_rule_and_the_newest_commit_runs_in_the_end() {
    let mut phases = BTreeSet::new();
    for seed in 0..48 {
        let mut world = World::new(seed);
        for _ in 0..120 {
            world.step();
        }
        world.record(Event::Paused("ann".to_owned()));
        world.record(Event::Resumed);
        world.has_faults = false;
        world.tip += 1;
        for _ in 0..6 {
            world.now += 60_000;
            world.poll();
            world.observe();
            if matches!(world.stored.current.stage(), Stage::Held(_)) {
                world.approve();
            }
        }
        assert_eq!(world.stored.synced_commit(), Some(&world.tip.to_string()), "seed {seed}");
        phases.append(&mut world.phases);
    }
    let missed = Vec::from_iter(SourcePhase::ALL.into_iter().filter(|phase| !phases.contains(phase)));
    assert_eq!(
        missed,
        [SourcePhase::CopyingData, SourcePhase::WaitingForDeployment],
        "it waits only to build"
    );
}
