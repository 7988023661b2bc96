//! Decides which of the offered configuration and the downloaded build a supervisor tries, and when each has its verdict.
//!
//! - Halves that are both at hand are tried together. If that fails, a joint pair has failed, and any other is tried
//!   half by half, so that a broken build keeps no configuration from the agent, nor the reverse.
//! - A half waits for the other one where that can change its verdict.
//! - A failure holds until the target changes or is retried. The failed half is then requested again.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::{Ack, Build, Target};

/// The last configuration that the server has offered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offer {
    pub hash: Vec<u8>,
    /// `None` until it has been applied or has failed.
    pub verdict: Option<Result<(), String>>,
}

/// The halves that a trial changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    pub config: Option<Vec<u8>>,
    pub build: Option<Build>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    ReportConfig(Vec<u8>, Result<(), String>),
    /// The verdict on the staged build.
    ReportBuild(Result<(), String>),
    /// Withdraw the configuration's failure, so that the server offers it again.
    RequestConfig,
    /// Let the next offer of packages retry those that have failed.
    RequestBuild,
}

/// What has to outlive the process. Store it before performing any action.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stored {
    target: Option<Target>,
    /// The last failure of each package. It may precede the target that names its build.
    failed_builds: Vec<(Build, String)>,
    /// Builds that the client may hold for failed, and that have not come since their request.
    requested_builds: Vec<Build>,
    /// The configuration only waits for its build, so it is not to blame if the process ends.
    pub is_config_waiting: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Wait,
    Try(Candidate),
    Fail(Candidate, String),
}

#[derive(Debug)]
pub struct PairMachine {
    stored: Stored,
    running: Build,
    offer: Option<Offer>,
    /// A build that is on disk and has no verdict.
    staged: Option<Build>,
    trial: Option<Candidate>,
    /// The failed trials of the halves that have no verdict.
    rejected: Vec<(Candidate, String)>,
    actions: VecDeque<Action>,
}

impl PairMachine {
    pub const fn new(stored: Stored, running: Build, offer: Option<Offer>) -> Self {
        Self {
            stored,
            running,
            offer,
            staged: None,
            trial: None,
            rejected: Vec::new(),
            actions: VecDeque::new(),
        }
    }

    pub fn stored(&self) -> Stored {
        let is_config_waiting =
            self.pending_config().is_some() && self.trial.is_none() && self.decide() == Decision::Wait;
        Stored { is_config_waiting, ..self.stored.clone() }
    }

    pub fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    /// What should be on trial. A trial of anything else is best withdrawn before it stops the agent.
    pub fn candidate(&self) -> Option<Candidate> {
        match self.decide() {
            Decision::Try(candidate) => Some(candidate),
            Decision::Wait | Decision::Fail(..) => None,
        }
    }

    pub const fn trial(&self) -> Option<&Candidate> {
        self.trial.as_ref()
    }

    /// Send the result after the actions have been performed.
    pub fn set_target(&mut self, target: Target) -> Ack {
        let previous = self.stored.target.replace(target.clone());
        let mut wants_config = false;
        if previous.as_ref().is_none_or(|previous| self.is_renewal(previous, &target)) {
            self.rejected.clear();
            wants_config = self.request_failed_config();
            // The offer of a build that was not wanted before comes by itself.
            let was_wanted = previous.is_none_or(|previous| previous.build == target.build);
            if was_wanted || self.build_failure().is_some() {
                self.request_build();
            }
        }
        let is_requested = self.stored.requested_builds.iter().any(|build| self.names_build(build));
        let wants_build = is_requested && self.is_build_missing();
        if wants_build {
            self.actions.push_back(Action::RequestBuild);
        }
        self.settle();
        Ack { target, wants_config, wants_build }
    }

    pub fn offer_config(&mut self, hash: Vec<u8>) {
        self.offer = Some(Offer { hash, verdict: None });
        self.rejected.retain(|(candidate, _)| candidate.config.is_none());
        self.settle();
    }

    /// A build is ready to run. There is no other one until it has its verdict.
    pub fn stage_build(&mut self, build: Build) {
        self.stored.failed_builds.retain(|(failed, _)| *failed != build);
        self.stored.requested_builds.retain(|requested| requested.package() != build.package());
        self.staged = Some(build);
        self.settle();
    }

    /// The running executable is also that of this build, which so needs no trial.
    pub fn set_running(&mut self, build: Build) {
        self.stored.failed_builds.retain(|(failed, _)| *failed != build);
        self.running = build;
        self.settle();
    }

    /// A package has failed before it could be staged.
    pub fn fail_download(&mut self, build: Build, error: String) {
        self.record_failure(build, error);
        self.settle();
    }

    pub fn begin_trial(&mut self, candidate: Candidate) {
        self.trial = Some(candidate);
    }

    /// Ends the trial without a result.
    pub fn withdraw_trial(&mut self) {
        self.trial = None;
        self.settle();
    }

    pub fn finish_trial(&mut self, result: Result<(), String>) {
        let Some(candidate) = self.trial.take() else { return };
        match result {
            Ok(()) => self.accept(candidate),
            Err(error) => self.rejected.push((candidate, error)),
        }
        self.settle();
    }

    /// Whether the failures under the previous target say nothing about the next one.
    fn is_renewal(&self, previous: &Target, next: &Target) -> bool {
        let previous_build = previous.build.as_ref().unwrap_or(&self.running);
        let next_build = next.build.as_ref().unwrap_or(&self.running);
        let is_retried = next.attempts.iter().any(|attempt| !previous.attempts.contains(attempt));
        previous.config != next.config || previous_build != next_build || is_retried
    }

    /// Returns whether there was one that the server still offers.
    fn request_failed_config(&mut self) -> bool {
        let Some(Offer { hash, verdict: Some(Err(_)) }) = &self.offer else { return false };
        if self.stored.target.is_some() && !self.names_config(hash) {
            return false;
        }
        self.offer = None;
        self.actions.push_back(Action::RequestConfig);
        true
    }

    /// Withdraws the failure of the target's build.
    fn request_build(&mut self) {
        let Some(build) = self.target_build().cloned() else { return };
        self.stored.failed_builds.retain(|(failed, _)| *failed != build);
        if self.is_build_missing() && !self.stored.requested_builds.contains(&build) {
            self.stored.requested_builds.push(build);
        }
    }

    fn accept(&mut self, candidate: Candidate) {
        // With one half applied, the other one would only repeat the trial of both.
        for (both, error) in std::mem::take(&mut self.rejected) {
            if both.config.is_none() || both.build.is_none() {
                continue;
            }
            if candidate.build.is_none() && candidate.config == both.config {
                self.rejected.push((Candidate { config: None, ..both }, error));
            } else if candidate.config.is_none() && candidate.build == both.build {
                self.rejected.push((Candidate { build: None, ..both }, error));
            }
        }
        if let Some(hash) = candidate.config {
            self.report_config(hash, Ok(()));
        }
        if let Some(build) = candidate.build {
            self.running = build;
            self.staged = None;
            self.actions.push_back(Action::ReportBuild(Ok(())));
            // It has failed with another build.
            self.request_failed_config();
        }
    }

    /// Gives the halves that have nothing left to try their verdicts. A trial may still succeed, so they wait for it.
    fn settle(&mut self) {
        if self.trial.is_some() {
            return;
        }
        while let Decision::Fail(candidate, error) = self.decide() {
            if let Some(hash) = candidate.config {
                self.rejected.retain(|(rejected, _)| rejected.config.is_none());
                self.report_config(hash, Err(error.clone()));
            }
            if let Some(build) = candidate.build {
                self.rejected.retain(|(rejected, _)| rejected.build.is_none());
                self.staged = None;
                self.record_failure(build, error.clone());
                self.actions.push_back(Action::ReportBuild(Err(error)));
            }
        }
    }

    fn report_config(&mut self, hash: Vec<u8>, result: Result<(), String>) {
        if let Some(offer) = self.offer.as_mut().filter(|offer| offer.hash == hash) {
            offer.verdict = Some(result.clone());
        }
        self.actions.push_back(Action::ReportConfig(hash, result));
    }

    fn record_failure(&mut self, build: Build, error: String) {
        self.stored.requested_builds.retain(|requested| requested.package() != build.package());
        self.stored.failed_builds.retain(|(failed, _)| failed.package() != build.package());
        self.stored.failed_builds.push((build, error));
    }

    fn decide(&self) -> Decision {
        let config = self.pending_config();
        let Some(build) = &self.staged else {
            return config.map_or(Decision::Wait, |config| self.decide_config(config));
        };
        let alone = Candidate { config: None, build: Some(build.clone()) };
        if self.names_build(build) && self.is_config_missing() {
            return Decision::Wait;
        }
        let Some(config) = config else {
            return match self.config_failure().filter(|_| self.is_joint() && self.names_build(build)) {
                Some(error) => Decision::Fail(alone, format!("its configuration has failed: {error}")),
                None => self.try_once(alone),
            };
        };
        // The build that belongs to the configuration cannot be staged until this one has its verdict.
        if self.names_config(config) && self.target_build().is_some_and(|wanted| wanted != build) {
            return self.try_once(alone);
        }
        let both = Candidate { config: Some(config.to_vec()), build: Some(build.clone()) };
        let Some(error) = self.rejection(&both) else { return Decision::Try(both) };
        if self.is_joint() && self.names_config(config) {
            return Decision::Fail(both, error.to_owned());
        }
        let halves = [Candidate { config: Some(config.to_vec()), build: None }, alone];
        match halves.into_iter().find(|half| self.rejection(half).is_none()) {
            Some(half) => Decision::Try(half),
            None => Decision::Fail(both, error.to_owned()),
        }
    }

    /// Decides for a configuration while no build is staged.
    fn decide_config(&self, config: &[u8]) -> Decision {
        let alone = Candidate { config: Some(config.to_vec()), build: None };
        if !self.names_config(config) || !self.is_build_missing() {
            return self.try_once(alone);
        }
        match self.build_failure() {
            Some(error) if self.is_joint() => Decision::Fail(alone, format!("its build has failed: {error}")),
            Some(_) => self.try_once(alone),
            // A download can take long, and the running build may do.
            None if !self.is_joint() && self.rejection(&alone).is_none() => Decision::Try(alone),
            None => Decision::Wait,
        }
    }

    fn try_once(&self, candidate: Candidate) -> Decision {
        match self.rejection(&candidate) {
            Some(error) => Decision::Fail(candidate, error.to_owned()),
            None => Decision::Try(candidate),
        }
    }

    fn rejection(&self, candidate: &Candidate) -> Option<&str> {
        self.rejected.iter().find(|(rejected, _)| rejected == candidate).map(|(_, error)| error.as_str())
    }

    fn pending_config(&self) -> Option<&[u8]> {
        self.offer.as_ref().filter(|offer| offer.verdict.is_none()).map(|offer| offer.hash.as_slice())
    }

    fn target_config(&self) -> Option<&[u8]> {
        self.stored.target.as_ref()?.config.as_deref()
    }

    fn target_build(&self) -> Option<&Build> {
        self.stored.target.as_ref()?.build.as_ref()
    }

    fn is_joint(&self) -> bool {
        self.stored.target.as_ref().is_some_and(|target| target.is_joint)
    }

    fn names_config(&self, hash: &[u8]) -> bool {
        self.target_config() == Some(hash)
    }

    fn names_build(&self, build: &Build) -> bool {
        self.target_build() == Some(build)
    }

    /// Whether the offer of the target's configuration is still to come.
    fn is_config_missing(&self) -> bool {
        let offered = self.offer.as_ref().map(|offer| offer.hash.as_slice());
        self.target_config().is_some_and(|wanted| offered != Some(wanted))
    }

    /// Whether the target's build neither runs nor is staged.
    fn is_build_missing(&self) -> bool {
        self.target_build()
            .is_some_and(|wanted| *wanted != self.running && self.staged.as_ref() != Some(wanted))
    }

    /// Why the target's configuration has failed.
    fn config_failure(&self) -> Option<&str> {
        match &self.offer {
            Some(Offer { hash, verdict: Some(Err(error)) }) if self.names_config(hash) => Some(error),
            _ => None,
        }
    }

    /// Why the target's build has failed.
    fn build_failure(&self) -> Option<&str> {
        let failure = self.stored.failed_builds.iter().find(|(build, _)| self.names_build(build));
        failure.map(|(_, error)| error.as_str())
    }
}
