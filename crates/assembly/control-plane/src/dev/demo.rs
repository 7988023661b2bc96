//! The demo's configurations and assignments, and the rollout of its bad revision. All of it is ordinary API calls.

use std::time::Duration;

use api_base::ClientError;
use fleet_api::Client;
use fleet_api::agents::AgentQuery;
use fleet_api::assignments::{
    Assignment, AssignmentPatch, AssignmentQuery, NewAssignment, RolloutStrategy, SetRevision,
};
use fleet_api::configs::{NewConfig, NewFile, NewRevision};
use fleet_api::tokens::NewToken;
use model::Selector;
use opamp_proto::InstanceUid;

/// The route that starts the bad rollout, below `/api/v1`.
pub const BAD_ROLLOUT_PATH: &str = "/dev/demo/bad-rollout";

/// The label that the demo's enrolment tokens set. An agent cannot set it for itself.
const LABEL: &str = "demo";
/// Below the default, so that any assignment of the user's takes the demo's agents.
const PRIORITY: i32 = -100;
/// The telemetry gate confirms a failure for the soak time, so this is about how long the bad rollout takes.
const SOAK_SECONDS: u64 = 10;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_POLLS: usize = 200;

/// The bad revision's only change. It is valid, and an agent that runs it stays healthy.
const BAD_EDIT: (&str, &str) = ("https://traces.example:4318", "https://traces.invalid:4318");

/// The change that the demo previews. It masks addresses and drops health checks, and by mistake an error as well.
pub const DRAFT: &str = include_str!("draft.yaml");

/// The simulated agents.
pub const FLEET: Group = Group {
    name: "simulated-collector",
    label: "simulated",
    description: "Demo: runs on the simulated Collectors of muster dev",
    config: include_str!("fleet.yaml"),
};

/// The Collector that is installed on this machine.
pub const COLLECTOR: Group = Group {
    name: "local-collector",
    label: "local",
    description: "Demo: runs on this machine's Collector",
    config: include_str!("collector.yaml"),
};

/// Agents that `muster dev` starts, with a configuration of their own.
#[derive(Debug)]
pub struct Group {
    /// The agents' `service.name`, and the name of their configuration and token.
    pub name: &'static str,
    label: &'static str,
    description: &'static str,
    /// Revision 1.
    pub config: &'static str,
}

/// Why the demo cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum DemoError {
    #[error(transparent)]
    Api(#[from] ClientError),
    #[error("agent {0} matches the demo's rollout but is not simulated; remove its label {LABEL}")]
    ForeignAgent(String),
    #[error("no simulated agent follows rollout {0}; remove the rollouts and pins that outrank it")]
    NoAgents(String),
    #[error("rollout {0} is {1}; let it finish, or run: muster rollouts rollback {0} 1")]
    Busy(String, String),
    #[error("the bad revision is the settled one; run: muster rollouts rollback {0} 1")]
    Settled(String),
}

impl Group {
    fn selector(&self) -> String {
        format!("label:{LABEL}={},service.name={}", self.label, self.name)
    }

    /// Creates an enrolment token that labels its agents as members.
    pub async fn create_token(&self, client: &Client) -> Result<String, ClientError> {
        let agent_labels = [(LABEL.to_owned(), self.label.to_owned())].into();
        let new = NewToken { label: self.name.to_owned(), agent_labels, ..NewToken::default() };
        Ok(client.create_token(&new).await?.token)
    }

    /// The group's assignment. One whose selector was changed has become the user's, and is left alone.
    pub(super) async fn assignment(&self, client: &Client) -> Result<Option<Assignment>, ClientError> {
        let query = AssignmentQuery { config: Some(self.name.to_owned()), ..AssignmentQuery::default() };
        let selector = Selector::parse(&self.selector()).ok();
        let mut all = client.assignments(&query).await?.items.into_iter();
        Ok(all.find(|it| !it.layer && Selector::parse(&it.selector).ok() == selector))
    }

    /// Creates the configuration and its assignment, unless they exist.
    pub async fn assign(&self, client: &Client) -> Result<Assignment, ClientError> {
        if let Some(existing) = self.assignment(client).await? {
            return Ok(existing);
        }
        let config = self.name.to_owned();
        let revision = match client.config(self.name).await {
            Err(error) if error.status() == Some(404) => {
                let description = Some(self.description.to_owned());
                let new =
                    NewConfig { name: config.clone(), description, message: None, files: files(self.config) };
                client.create_config(&new).await?.summary.revision
            }
            Err(error) => return Err(error),
            // Its latest revision may be the bad one.
            Ok(_) => self.save(client, self.config, "Restore the demo's configuration").await?,
        };
        // A single batch without a rollback is settled from the start, so agents get it as they connect.
        let new = NewAssignment {
            config,
            revision: Some(revision),
            selector: self.selector(),
            priority: Some(PRIORITY),
            batch_percent: Some(100),
            configs: Vec::new(),
            strategy: RolloutStrategy { on_failure: Some("pause".to_owned()), ..RolloutStrategy::default() },
        };
        let id = client.create_assignment(&new).await?.id;
        poll(client, &id, |it| it.state != "rolling").await?;
        // The user's own rollouts of this assignment are staged.
        let patch = AssignmentPatch { strategy: strategy(), ..AssignmentPatch::default() };
        client.change_assignment(&id, None, &patch).await
    }

    /// Returns the number of the latest revision, which is created unless it has this text already.
    async fn save(&self, client: &Client, text: &str, message: &str) -> Result<u32, ClientError> {
        let new = NewRevision { message: Some(message.to_owned()), files: files(text), based_on: None };
        Ok(client.create_revision(self.name, &new).await?.value.number)
    }
}

fn files(text: &str) -> Vec<NewFile> {
    vec![NewFile { name: "collector.yaml".to_owned(), content_type: None, body: text.to_owned() }]
}

fn strategy() -> RolloutStrategy {
    RolloutStrategy {
        soak_seconds: Some(SOAK_SECONDS),
        stages: Some(vec![10, 50]),
        failure_budget: Some("0".to_owned()),
        on_failure: Some("rollback".to_owned()),
        telemetry_gate: Some(true),
        ..RolloutStrategy::default()
    }
}

/// Returns the assignment once it meets a condition, or else after ten seconds.
async fn poll(client: &Client, id: &str, is_met: fn(&Assignment) -> bool) -> Result<Assignment, ClientError> {
    for _ in 0..MAX_POLLS {
        let assignment = client.assignment_status(id).await?;
        if is_met(&assignment) {
            return Ok(assignment);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    client.assignment_status(id).await
}

/// Starts a rollout of the bad revision, or returns the one in progress. Refuses if its assignment matches any agent
/// but the `simulated` ones.
pub(super) async fn roll_out_bad_revision(
    client: &Client,
    simulated: &[InstanceUid],
) -> Result<Assignment, DemoError> {
    let id = FLEET.assign(client).await?.id;
    // One agent more than the simulated ones is enough to find a foreign one.
    let limit = Some(simulated.len() as u32 + 1);
    let query = AgentQuery { selector: Some(FLEET.selector()), limit, ..AgentQuery::default() };
    for agent in client.agents(&query).await?.items {
        if !agent.instance_uid.parse().is_ok_and(|uid| simulated.contains(&uid)) {
            return Err(DemoError::ForeignAgent(agent.instance_uid));
        }
    }
    let assignment = poll(client, &id, |it| it.state != "rolling back" && it.progress.applying == 0).await?;
    let bad = FLEET.config.replace(BAD_EDIT.0, BAD_EDIT.1);
    if !matches!(assignment.state.as_str(), "done" | "rolled back") {
        let target = client.revision(FLEET.name, assignment.revision).await?;
        let is_running = assignment.state == "rolling" && target.files.iter().any(|file| file.body == bad);
        return if is_running { Ok(assignment) } else { Err(DemoError::Busy(id, assignment.state)) };
    }
    if assignment.progress.eligible <= assignment.progress.offline {
        return Err(DemoError::NoAgents(id));
    }
    let revision = FLEET.save(client, &bad, "Send traces to a host that does not exist").await?;
    if assignment.settled_revision == Some(revision) {
        return Err(DemoError::Settled(id));
    }
    let rollout = SetRevision { revision, strategy: strategy(), ..SetRevision::default() };
    Ok(client.set_revision(&id, None, &rollout).await?)
}
