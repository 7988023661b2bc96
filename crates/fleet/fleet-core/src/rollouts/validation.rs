//! Validation on a real agent: a Muster supervisor runs its validation command on a candidate configuration. Runs on an
//! operator's request and before a rollout's first stage.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_config::{ConfigFile, ConfigFiles};
use fleet_api::commands::Validation;
use fleet_api::configs::NewFile;
use fleet_model::Assignment;
use fleet_model::assignment::{Fault, FaultKind};
use fleet_plan::Plan;
use model::{AssignmentId, RunningTime};
use opamp_proto::{InstanceUid, wire};
use opamp_server::Server;
use serde::{Deserialize, Serialize};
use server_base::http::problem::ApiError;
use tokio::sync::oneshot;

use super::{Candidate, Rollouts, render};
use crate::configs::Configs;
use crate::configs::config_tracker::sanitize_text;
use crate::configs::offers::lacks_its_build;
use crate::opamp::{Endpoint, LiveAgent};
use crate::peers::{TIMEOUT, Uid, route, wrap};

/// Timeout for an agent's response. A polling agent gets the request within 30 s by default.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(40);
/// Number of agents that must reject a revision, if that many are available. A single rejection may be a local fault.
const REJECTION_QUORUM: usize = 3;

/// Asks a server to validate a candidate on the first listed agent that it holds and that supports validation.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Validate {
    agents: Vec<Uid>,
    candidate: Subject,
}

#[derive(Debug, Serialize, Deserialize)]
enum Subject {
    Target(AssignmentId),
    /// A draft, and the name of its configuration.
    Files(Vec<NewFile>, Option<String>),
}

/// The agent that was asked, and its verdict if it responded.
pub(crate) type Validated = (Uid, Option<Result<(), String>>);

pub(super) type Validations = std::collections::HashMap<AssignmentId, ValidationRun>;

#[derive(Debug)]
pub(super) struct ValidationRun {
    rollout_started: RunningTime,
    receiver: Option<oneshot::Receiver<Outcome>>,
}

impl ValidationRun {
    /// Returns the result only once, so that resuming the rollout overrides a rejection.
    fn poll(&mut self) -> Outcome {
        let Some(receiver) = &mut self.receiver else { return Outcome::Passed(0) };
        let outcome = match receiver.try_recv() {
            Ok(outcome) => outcome,
            Err(oneshot::error::TryRecvError::Empty) => return Outcome::Pending,
            Err(oneshot::error::TryRecvError::Closed) => Outcome::Passed(0),
        };
        self.receiver = None;
        outcome
    }
}

/// Status of a rollout's validation.
#[derive(Debug)]
pub(super) enum Outcome {
    Pending,
    /// The number of agents that accepted the revision, or 0 if none could be asked.
    Passed(u64),
    Rejected(Fault),
}

fn check_files(plan: &Plan, files: &[NewFile]) -> Result<ConfigFiles, String> {
    let files = files
        .iter()
        .map(|file| ConfigFile::new(file.name.as_str(), file.content_type.clone(), file.body.as_str()));
    let files = ConfigFiles::try_new(files).map_err(|error| error.to_string())?;
    plan.secrets.check(&files).map(|()| files).map_err(|problem| problem.message)
}

impl Subject {
    /// What an agent would be offered.
    fn config(&self, plan: &Plan, agent: &LiveAgent) -> Result<wire::AgentConfigMap, String> {
        match self {
            Self::Files(files, name) => {
                render::render_files(plan, agent, &check_files(plan, files)?, name.as_deref())
            }
            Self::Target(id) => render::render_target(plan, agent, *id),
        }
    }
}

fn capable(server: &Server<Endpoint>, uid: Uid) -> Option<Arc<LiveAgent>> {
    server.agents().get(uid.0).filter(|agent| {
        let data = agent.data();
        data.validates.load(Ordering::Relaxed) && data.is_approved() && !data.is_silent()
    })
}

impl Configs {
    /// Validates on a local agent. Returns `None` if no agent on this server can validate.
    pub(crate) async fn validate_locally(server: &Server<Endpoint>, request: &Validate) -> Option<Validated> {
        let endpoint = server.handler();
        let plan = server.handler().configs.plan();
        let is_rollout = matches!(request.candidate, Subject::Target(_));
        // The verdict of a build that the agent is leaving must not stop a rollout.
        let is_fit = |agent: &Arc<LiveAgent>| !is_rollout || !lacks_its_build(agent);
        let agent = request.agents.iter().filter_map(|uid| capable(server, *uid)).find(is_fit)?;
        let config = match request.candidate.config(&plan, &agent) {
            Ok(config) => config,
            Err(reason) => return Some((Uid(agent.instance_uid()), Some(Err(reason)))),
        };
        let verdict = endpoint.custom_messages.validate(&agent, config, RESPONSE_TIMEOUT).await;
        let masked = |error: String| sanitize_text(&plan.secrets.scrubber.scrub_text(&error));
        Some((Uid(agent.instance_uid()), verdict.map(|verdict| verdict.map_err(masked))))
    }

    async fn validate(&self, server: &Server<Endpoint>, request: &Validate) -> Option<Validated> {
        let mut found = Self::validate_locally(server, request).await;
        for peer in self.peers.cluster.peers() {
            if found.is_none() {
                let response =
                    self.peers.cluster.call(&peer, route::VALIDATE, request, RESPONSE_TIMEOUT + TIMEOUT);
                found = response.await.ok().flatten();
            }
        }
        found
    }

    /// Validates unsaved files on one of the given agents.
    pub async fn validate_files(
        &self,
        server: &Server<Endpoint>,
        agents: Vec<InstanceUid>,
        files: Vec<NewFile>,
        name: Option<String>,
    ) -> Result<Validation, ApiError> {
        check_files(&self.plan(), &files)
            .map_err(|reason| ApiError::unprocessable(Some("files".to_owned()), reason))?;
        let request = Validate { agents: wrap(agents), candidate: Subject::Files(files, name) };
        let no_validator = "no connected agent that matches the selector can validate; that takes `muster supervisor` with \
                      accepts_remote_config and a validation command";
        let (Uid(uid), verdict) =
            self.validate(server, &request).await.ok_or_else(|| ApiError::conflict(no_validator))?;
        let timed_out =
            format!("agent {uid} did not respond within {RESPONSE_TIMEOUT:?}, or the files exceed 1 MiB");
        let error = verdict.ok_or_else(|| ApiError::conflict(timed_out))?.err();
        let host = self.store.get_agent(uid).await?.map(|agent| agent.summary.facts.host);
        let validation = Validation {
            instance_uid: uid.to_string(),
            host: host.filter(|host| !host.is_empty()),
            valid: error.is_none(),
            error,
        };
        Ok(validation)
    }

    async fn validate_target(&self, server: &Server<Endpoint>, mut request: Validate) -> Outcome {
        let mut outcome = Outcome::Passed(0);
        for _ in 0..REJECTION_QUORUM {
            let Some((uid, Some(verdict))) = self.validate(server, &request).await else { break };
            let Err(error) = verdict else { return Outcome::Passed(1) };
            let text = format!("the revision is invalid, so no agent was offered it: {error}");
            outcome = Outcome::Rejected(Fault { kind: FaultKind::Failed, agent: Some(uid.0), text });
            request.agents.retain(|other| *other != uid);
        }
        outcome
    }
}

impl Rollouts {
    /// Starts or polls the validation that precedes the first stage. It runs in a separate task.
    pub(super) fn validation(&mut self, assignment: &Assignment, candidates: &[Candidate]) -> Outcome {
        if assignment.batches > 0 || !assignment.slot.is_config() {
            return Outcome::Passed(0);
        }
        if let Some(run) = self.validations.get_mut(&assignment.id)
            && run.rollout_started == assignment.rollout_started
        {
            return run.poll();
        }
        let agents = wrap(candidates.iter().map(|candidate| candidate.uid));
        let server = self.server.clone();
        let configs = self.configs.clone();
        if configs.peers.cluster.peers().is_empty()
            && agents.iter().all(|uid| capable(&server, *uid).is_none())
        {
            return Outcome::Passed(0);
        }
        let request = Validate { agents, candidate: Subject::Target(assignment.id) };
        let (sender, receiver) = oneshot::channel();
        tokio::spawn(async move {
            let _ = sender.send(configs.validate_target(&server, request).await);
            configs.wake.notify_one();
        });
        self.validations.insert(
            assignment.id,
            ValidationRun { rollout_started: assignment.rollout_started, receiver: Some(receiver) },
        );
        Outcome::Pending
    }
}
