//! Has one supervisor for each distinct configuration validate it with a build that is not rolled out yet. The server
//! keeps nothing: a supervisor that is still downloading says so, and the client asks again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use agent_config::build_check::{Request, Response};
use agent_config::renames::Rename;
use agent_config::{ConfigFile, ConfigFiles};
use fleet_model::assignment::pairing::BuildCheckState;
use fleet_store::agents::affected::Affected;
use futures_util::future::join_all;
use model::{AssignmentId, RevisionId};
use opamp_proto::InstanceUid;
use opamp_proto::wire::AgentConfigMap;
use opamp_server::Server;
use serde::{Deserialize, Serialize};
use server_base::clock;
use store::StoreError;
use tokio::time::{Instant, timeout_at};

use super::change::controlled;
use super::view::View;
use super::{Configs, Plan, Proposal};
use crate::opamp::Endpoint;
use crate::peers::{TIMEOUT, Uid, route};

/// An agent that polls gets the request within 30 s by default.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(45);
/// Maximum number of configurations that one plan checks. Each is a download on another agent.
const MAX_CHECKED: usize = 64;
/// Maximum number of agents that are tried for one configuration.
const MAX_CANDIDATES: usize = 8;
/// Maximum number of agents without a revision whose own files are told apart.
const MAX_LOCAL: usize = 500;
const MAX_RENAMES: usize = 1024;
const MAX_ERROR_BYTES: usize = 4096;
const NO_CHECKER: &str = "no connected agent with this configuration can check a build; that takes a current \
                          `muster supervisor` that validates configurations";

/// The agents that would run the same files with the same build.
#[derive(Debug, Default)]
pub struct Group {
    /// The base and the layers, each with the assignment that gives it. A pin has none.
    pub parts: Vec<(Option<AssignmentId>, RevisionId)>,
    pub agents: u64,
    /// Some of the connected agents.
    candidates: Vec<Affected>,
    build: [u8; 32],
}

#[derive(Debug)]
pub struct Verdict {
    pub state: BuildCheckState,
    /// The name of the agent that was asked.
    pub agent: Option<String>,
    pub detail: Option<String>,
    pub renames: Vec<Rename>,
}

impl Verdict {
    fn unchecked(agent: Option<String>, reason: &str) -> Self {
        Self {
            state: BuildCheckState::Unchecked,
            agent,
            detail: Some(reason.to_owned()),
            renames: Vec::new(),
        }
    }

    fn of(agent: Option<String>, response: Response) -> Self {
        let Response { is_pending, build_error, validation_error, renames } = response;
        let state = match (&build_error, &validation_error) {
            _ if is_pending => BuildCheckState::Pending,
            (Some(_), _) => BuildCheckState::NotInstallable,
            (None, Some(_)) => BuildCheckState::Invalid,
            (None, None) => BuildCheckState::Valid,
        };
        let renames = renames.into_iter().filter(Rename::is_valid).take(MAX_RENAMES).collect();
        Self { state, agent, detail: build_error.or(validation_error), renames }
    }
}

/// Asks a server for a check on the first listed agent that it holds and that supports one.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CheckBuild {
    build: [u8; 32],
    candidates: Vec<Candidate>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Candidate {
    uid: Uid,
    /// The name, content type and body of each file, with references in place of secrets. `None` keeps what it runs.
    files: Option<Vec<(String, String, String)>>,
}

impl Candidate {
    fn config(&self, plan: &Plan) -> Result<Option<AgentConfigMap>, String> {
        let Some(files) = self.files.clone() else { return Ok(None) };
        let files =
            files.into_iter().map(|(name, content_type, body)| ConfigFile { name, content_type, body });
        let files = ConfigFiles::try_new(files).map_err(|error| error.to_string())?;
        Ok(Some(plan.secrets.render(&files).map_err(|problem| problem.message)?.to_wire()))
    }
}

/// The agent that was asked, and its response if one came.
pub(crate) type Checked = (Uid, Option<Response>);

impl Configs {
    /// Groups the agents that a package's rollout would give `version` by what they run under `plan`, largest first.
    pub async fn upgrade_groups(
        &self,
        plan: &Plan,
        (proposal, version): (Proposal<'_>, RevisionId),
        scope: Option<&model::Scope>,
    ) -> Result<Vec<Group>, StoreError> {
        let mut agents = self.store.package_agents(controlled(&self.plan(), proposal)).await?;
        let unlabelled = model::Labels::new();
        agents.retain(|it| {
            scope.is_none_or(|scope| scope.allows_agent(plan.labels(it.uid).unwrap_or(&unlabelled)))
        });
        let stored = self.stored_agents(agents.iter().map(|agent| agent.uid).collect()).await?;
        let plan = plan.clone();
        let describe = move || {
            let member = |agent: Affected| {
                let stored = stored.get(&agent.uid)?;
                let build = plan.build_for(version, &stored.attributes)?.hash;
                let stack = stored.stack(&plan);
                let parts =
                    stack.parts.iter().filter_map(|part| Some((part.desired.assignment(), part.revision?)));
                let parts: Vec<_> = if stored.accepts_config { parts.collect() } else { Vec::new() };
                Some((agent, build, parts))
            };
            agents.into_iter().filter_map(member).collect::<Vec<_>>()
        };
        let members = server_base::tasks::blocking(describe).await.map_err(|_| StoreError::Closed)?;
        let unmanaged = members.iter().filter(|(_, _, parts)| parts.is_empty());
        let unmanaged: Vec<_> = unmanaged.map(|(agent, ..)| agent.uid).take(MAX_LOCAL).collect();
        let local = self.effective_outlines(unmanaged).await?;
        let mut groups = BTreeMap::new();
        for (agent, build, parts) in members {
            let key = (parts.clone(), build, local.get(&agent.uid).map(|outline| outline.digest()));
            let group = groups.entry(key).or_insert_with(|| Group { parts, build, ..Group::default() });
            group.agents += 1;
            if agent.connected && group.candidates.len() < MAX_CANDIDATES {
                group.candidates.push(agent);
            }
        }
        let mut groups: Vec<_> = groups.into_values().collect();
        groups.sort_by_key(|group| std::cmp::Reverse(group.agents));
        Ok(groups)
    }

    /// Checks what each group would run under `plan`. A check that has not ended by the deadline is pending.
    pub async fn check_groups(
        &self,
        server: &Server<Endpoint>,
        plan: &Plan,
        groups: &[&Group],
        deadline: Instant,
    ) -> Result<Vec<Verdict>, StoreError> {
        let checked = &groups[..groups.len().min(MAX_CHECKED)];
        let uids: BTreeSet<InstanceUid> =
            checked.iter().flat_map(|group| &group.candidates).map(|agent| agent.uid).collect();
        let stored = self.stored_agents(uids.into_iter().collect()).await?;
        let mut checks = Vec::new();
        for group in checked {
            let mut candidates = Vec::new();
            for agent in &group.candidates {
                let Some(stored) = stored.get(&agent.uid) else { continue };
                let files = View::new(plan, agent.uid, stored).files(plan);
                let files = files.filter(|_| stored.accepts_config).map(ConfigFiles::into_vec);
                let files =
                    files.map(|all| all.into_iter().map(|it| (it.name, it.content_type, it.body)).collect());
                candidates.push(Candidate { uid: Uid(agent.uid), files });
            }
            checks.push(self.check_group(
                server,
                group,
                CheckBuild { build: group.build, candidates },
                deadline,
            ));
        }
        let mut verdicts = join_all(checks).await;
        let too_many = format!("one plan checks at most {MAX_CHECKED} configurations");
        verdicts.resize_with(groups.len(), || Verdict::unchecked(None, &too_many));
        Ok(verdicts)
    }

    async fn check_group(
        &self,
        server: &Server<Endpoint>,
        group: &Group,
        request: CheckBuild,
        deadline: Instant,
    ) -> Verdict {
        let Ok(found) = timeout_at(deadline, self.check_build(server, &request)).await else {
            return Verdict::of(None, Response { is_pending: true, ..Response::default() });
        };
        let Some((Uid(uid), response)) = found else { return Verdict::unchecked(None, NO_CHECKER) };
        let host =
            group.candidates.iter().find(|agent| agent.uid == uid).and_then(|agent| agent.host.clone());
        let agent = Some(host.unwrap_or_else(|| uid.to_string()));
        match response {
            Some(response) => Verdict::of(agent, response),
            None => Verdict::unchecked(agent, "the agent did not respond"),
        }
    }

    async fn check_build(&self, server: &Server<Endpoint>, request: &CheckBuild) -> Option<Checked> {
        let mut found = Self::check_build_locally(server, request).await;
        for peer in self.peers.cluster.peers() {
            if found.is_none() {
                let response =
                    self.peers.cluster.call(&peer, route::CHECK_BUILD, request, RESPONSE_TIMEOUT + TIMEOUT);
                found = response.await.ok().flatten();
            }
        }
        found
    }

    /// `None` if no agent on this server can check.
    pub(crate) async fn check_build_locally(
        server: &Server<Endpoint>,
        request: &CheckBuild,
    ) -> Option<Checked> {
        let endpoint = server.handler();
        let plan = endpoint.configs.plan();
        let build = plan.catalogue.by_hash(&request.build)?;
        for candidate in &request.candidates {
            let Some(agent) = server.agents().get(candidate.uid.0) else { continue };
            if !agent.data().is_approved() || agent.data().is_silent() {
                continue;
            }
            let config = match candidate.config(&plan) {
                Ok(config) => config,
                Err(reason) => {
                    let response = Response { validation_error: Some(reason), ..Response::default() };
                    return Some((candidate.uid, Some(response)));
                }
            };
            let url = endpoint.configs.download_endpoint(&agent);
            let message = Request {
                build: build.for_check(&url, &plan.secrets.sealer, clock::wall()),
                config,
                name: build.row.file.name.clone(),
            };
            // The request cannot be sent to an agent without the capability.
            let Ok(response) = endpoint.custom_messages.check_build(&agent, &message, RESPONSE_TIMEOUT).await
            else {
                continue;
            };
            let mask = |error: String| redact::abbreviate(&plan.secrets.mask(&error), MAX_ERROR_BYTES);
            let response = response.map(|response| Response {
                build_error: response.build_error.map(mask),
                validation_error: response.validation_error.map(mask),
                ..response
            });
            return Some((candidate.uid, response));
        }
        None
    }
}
