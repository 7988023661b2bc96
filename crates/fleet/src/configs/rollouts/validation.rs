//! Validation on a real agent: one of our supervisors runs its own validation command on a candidate. An operator can
//! ask for it, and a rollout does it before its first stage.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_config::{ConfigFile, ConfigFiles};
use api::commands::Validation;
use api::configs::NewFile;
use model::assignment::{Fault, FaultKind};
use model::{Assignment, AssignmentId, UnixMillis};
use opamp_proto::{InstanceUid, wire};
use opamp_server::Server;
use serde::{Deserialize, Serialize};
use server_base::http::problem::ApiError;
use tokio::sync::oneshot;

use super::super::placed::fit_for_people;
use super::super::{Configs, Plan, candidate};
use super::Rollouts;
use crate::opamp::{Endpoint, LiveAgent};
use crate::peers::{TIMEOUT, Uid, route, wrap};

/// How long an agent has for its response: an agent that polls gets the request within 30 s by default.
const RESPONSE_WITHIN: Duration = Duration::from_secs(40);
/// How many agents must reject a revision, if there are so many: one alone may have a fault of its own.
const OPINIONS: usize = 3;

/// Asks a server to have the first of these agents validate that it holds and that can.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Validate {
    agents: Vec<Uid>,
    candidate: Candidate,
}

#[derive(Debug, Serialize, Deserialize)]
enum Candidate {
    Target(AssignmentId),
    Files(Vec<NewFile>),
}

/// The agent that was asked, and its verdict if it responded.
pub(crate) type Validated = (Uid, Option<Result<(), String>>);

/// The validation of the rollout that started at this time. Once it has ended, an operator who resumes overrules it.
pub(super) type Validations =
    std::collections::HashMap<AssignmentId, (UnixMillis, Option<oneshot::Receiver<Outcome>>)>;

/// Where a rollout's validation stands.
#[derive(Debug)]
pub(super) enum Outcome {
    Pending,
    /// So many agents accepted the revision; 0 if none could be asked.
    Passed(u64),
    Rejected(Fault),
}

fn checked(plan: &Plan, files: &[NewFile]) -> Result<ConfigFiles, String> {
    let files =
        files.iter().map(|it| ConfigFile::new(it.name.as_str(), it.content_type.clone(), it.body.as_str()));
    let files = ConfigFiles::try_new(files).map_err(|error| error.to_string())?;
    plan.secrets.check(&files).map(|()| files).map_err(|problem| problem.message)
}

impl Candidate {
    /// What an agent would be offered.
    fn config(&self, plan: &Plan, agent: &LiveAgent) -> Result<wire::AgentConfigMap, String> {
        match self {
            Self::Files(files) => candidate::of_files(plan, agent, &checked(plan, files)?),
            Self::Target(id) => candidate::of_target(plan, agent, *id),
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
    /// `None` if this server holds no agent that can validate.
    pub(crate) async fn validate_here(server: &Server<Endpoint>, request: &Validate) -> Option<Validated> {
        let (endpoint, plan) = (server.handler(), server.handler().configs.plan());
        let agent = request.agents.iter().find_map(|uid| capable(server, *uid))?;
        let config = match request.candidate.config(&plan, &agent) {
            Ok(config) => config,
            Err(why) => return Some((Uid(agent.instance_uid()), Some(Err(why)))),
        };
        let verdict = endpoint.custom_messages.validate(&agent, config, RESPONSE_WITHIN).await;
        let masked = |error: String| fit_for_people(&plan.secrets.scrubber.text(&error));
        Some((Uid(agent.instance_uid()), verdict.map(|verdict| verdict.map_err(masked))))
    }

    async fn validate(&self, server: &Server<Endpoint>, request: &Validate) -> Option<Validated> {
        let mut found = Self::validate_here(server, request).await;
        for peer in self.peers.cluster.peers() {
            if found.is_none() {
                let answer =
                    self.peers.cluster.call(&peer, route::VALIDATE, request, RESPONSE_WITHIN + TIMEOUT);
                found = answer.await.ok().flatten();
            }
        }
        found
    }

    /// Has one of these agents validate files that are not saved.
    pub(crate) async fn validate_files(
        &self,
        server: &Server<Endpoint>,
        agents: Vec<InstanceUid>,
        files: Vec<NewFile>,
    ) -> Result<Validation, ApiError> {
        checked(&self.plan(), &files)
            .map_err(|why| ApiError::unprocessable(Some("files".to_owned()), why))?;
        let request = Validate { agents: wrap(agents), candidate: Candidate::Files(files) };
        let nobody = "no connected agent that matches the selector can validate; that takes `muster supervisor` with \
                      accepts_remote_config and a validation command";
        let (Uid(uid), verdict) =
            self.validate(server, &request).await.ok_or_else(|| ApiError::conflict(nobody))?;
        let silent =
            format!("agent {uid} did not respond within {RESPONSE_WITHIN:?}, or the files exceed 1 MiB");
        let error = verdict.ok_or_else(|| ApiError::conflict(silent))?.err();
        let host = self.store.get_agent(uid).await?.map(|agent| agent.summary.facts.host);
        let mut validation = Validation::default();
        (validation.instance_uid, validation.host) = (uid.to_string(), host.filter(|host| !host.is_empty()));
        (validation.valid, validation.error) = (error.is_none(), error);
        Ok(validation)
    }

    async fn validate_target(&self, server: &Server<Endpoint>, mut request: Validate) -> Outcome {
        let mut outcome = Outcome::Passed(0);
        for _ in 0..OPINIONS {
            let Some((uid, Some(verdict))) = self.validate(server, &request).await else { break };
            let Err(error) = verdict else { return Outcome::Passed(1) };
            let text = format!("it rejected the revision in advance, so no agent was offered it: {error}");
            outcome = Outcome::Rejected(Fault { kind: FaultKind::Failed, agent: Some(uid.0), text });
            request.agents.retain(|other| *other != uid);
        }
        outcome
    }
}

impl Rollouts {
    /// Starts the validation that precedes a first stage, or looks at it. It runs beside the rollout task.
    pub(super) fn validation(
        &mut self,
        assignment: &Assignment,
        candidates: &[(InstanceUid, bool)],
    ) -> Outcome {
        if assignment.batches > 0 || !assignment.slot.is_config() {
            return Outcome::Passed(0);
        }
        let known =
            self.validations.get_mut(&assignment.id).filter(|(at, _)| *at == assignment.rollout_started);
        if let Some((_, running)) = known {
            let outcome = match running.as_mut().map(oneshot::Receiver::try_recv) {
                Some(Err(oneshot::error::TryRecvError::Empty)) => return Outcome::Pending,
                Some(Ok(outcome)) => outcome,
                _ => Outcome::Passed(0),
            };
            *running = None;
            return outcome;
        }
        let agents = wrap(candidates.iter().map(|(uid, _)| *uid));
        let (server, configs) = (self.server.clone(), self.configs.clone());
        if configs.peers.cluster.peers().is_empty()
            && agents.iter().all(|uid| capable(&server, *uid).is_none())
        {
            return Outcome::Passed(0);
        }
        let (request, (sender, outcome)) =
            (Validate { agents, candidate: Candidate::Target(assignment.id) }, oneshot::channel());
        tokio::spawn(async move {
            let _ = sender.send(configs.validate_target(&server, request).await);
            configs.wake.notify_one();
        });
        self.validations.insert(assignment.id, (assignment.rollout_started, Some(outcome)));
        Outcome::Pending
    }
}
